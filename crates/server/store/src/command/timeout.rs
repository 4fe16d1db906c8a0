//! Parsing of the timeouts of blocking commands.

use super::long_double::LongDouble;

const OUT_OF_RANGE: &str = "ERR timeout is out of range";

/// Parses a timeout in seconds into milliseconds; 0 means no timeout.
pub(super) fn parse(word: &[u8], now: u64) -> Result<u64, &'static str> {
    let seconds = LongDouble::parse(word).ok_or("ERR timeout is not a float or out of range")?;
    within_range(seconds.times_1000_up().ok_or(OUT_OF_RANGE)?, now)
}

/// Parses a timeout in milliseconds.
pub(super) fn parse_millis(word: &[u8], now: u64) -> Result<u64, &'static str> {
    let millis = wire::number::parse_i64(word);
    within_range(millis.ok_or("ERR timeout is not an integer or out of range")?, now)
}

fn within_range(millis: i64, now: u64) -> Result<u64, &'static str> {
    let millis = u64::try_from(millis).map_err(|_| "ERR timeout is negative")?;
    let end = millis.checked_add(now).filter(|end| *end <= i64::MAX as u64);
    end.map(|_| millis).ok_or(OUT_OF_RANGE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fractions_are_accepted_and_invalid_timeouts_reported() {
        assert_eq!(parse(b"0", 5), Ok(0));
        assert_eq!(parse(b"1.5", 5), Ok(1500));
        assert_eq!(parse(b"0.0001", 5), Ok(1));
        assert_eq!(parse(b"1e2", 5), Ok(100_000));
        assert_eq!(parse(b"-0.1", 5), Err("ERR timeout is negative"));
        for word in ["", "x", "nan", "1 "] {
            let error = "ERR timeout is not a float or out of range";
            assert_eq!(parse(word.as_bytes(), 5), Err(error), "{word}");
        }
        for word in ["inf", "1e300", "9223372036854775"] {
            assert_eq!(
                parse(word.as_bytes(), 1 << 50),
                Err("ERR timeout is out of range"),
                "{word}"
            );
        }
    }
}
