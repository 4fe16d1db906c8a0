//! Parsing of numeric options. Like redis-cli, it ignores trailing text, so `60000ms` is 60000.
//! Unlike redis-cli, it rejects a word without a number instead of reading it as zero.

use wire::number::leading;

/// Parses an integer of at least `least`. An empty word, as from an unset shell variable, is zero.
pub(super) fn integer(option: &str, word: &str, least: i64) -> Result<i64, String> {
    let digits = word.trim_start().trim_start_matches(['+', '-']);
    let number = leading(word.as_bytes()).value;
    if (word.is_empty() || digits.starts_with(|c: char| c.is_ascii_digit())) && number >= least {
        return Ok(number);
    }
    let limit = if least > i64::MIN { format!(" >= {least}") } else { String::new() };
    Err(format!("{option} expects an integer{limit}, not '{word}'"))
}

/// Parses a non-negative integer.
pub(super) fn count(option: &str, word: &str) -> Result<usize, String> {
    integer(option, word, 0).map(|number| usize::try_from(number).unwrap_or(usize::MAX))
}

/// Parses a decimal number.
pub(super) fn decimal(word: &str) -> Option<f32> {
    let word = word.trim_start();
    let ends = word.char_indices().map(|(at, c)| at + c.len_utf8()).rev();
    ends.into_iter().find_map(|end| word[..end].parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_ignore_trailing_text() {
        for (word, number) in [("7", 7), ("60000ms", 60_000), (" +5", 5), ("", 0), ("1e5", 1)] {
            assert_eq!(integer("--x", word, 0), Ok(number), "{word:?}");
        }
        assert_eq!(integer("--x", "-5", i64::MIN), Ok(-5));
        assert_eq!(integer("--x", "-5", 0).unwrap_err(), "--x expects an integer >= 0, not '-5'");
        assert_eq!(integer("--x", "y1", i64::MIN).unwrap_err(), "--x expects an integer, not 'y1'");
        assert_eq!(count("--x", "99999999999999999999"), Ok(i64::MAX as usize));
        for (word, number) in [("2.5%", 2.5), ("1e1x", 10.0), ("-3", -3.0), (" .5 ", 0.5)] {
            assert_eq!(decimal(word), Some(number), "{word:?}");
        }
        assert_eq!((decimal("x"), decimal("")), (None, None));
    }
}
