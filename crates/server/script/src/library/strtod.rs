//! Parses numbers like C's `strtod`, as Lua 5.1 and cjson do.

/// Parses the number at the start of `text`, and returns it with its length.
pub(super) fn read(text: &[u8]) -> Option<(f64, usize)> {
    let sign = usize::from(matches!(text.first(), Some(b'+' | b'-')));
    let rest = &text[sign..];
    let (number, len) = match rest {
        [b'0', b'x' | b'X', hex @ ..] => match hexadecimal(hex) {
            Some((number, len)) => (number, len + 2),
            None => (0.0, 1),
        },
        [b'0'..=b'9' | b'.', ..] => decimal(rest)?,
        _ => word(rest)?,
    };
    Some((if text[0] == b'-' { -number } else { number }, sign + len))
}

/// Digits, with a point among them and an exponent.
fn decimal(text: &[u8]) -> Option<(f64, usize)> {
    let whole = digits(text);
    // Fifteen digits are exact.
    if whole < 16 && !matches!(text.get(whole), Some(b'.' | b'e' | b'E')) {
        let number = text[..whole].iter().fold(0, |sum, digit| sum * 10 + u64::from(digit - b'0'));
        return (whole > 0).then_some((number as f64, whole));
    }
    let mut len = whole;
    if text.get(len) == Some(&b'.') {
        let fraction = digits(&text[len + 1..]);
        if whole + fraction == 0 {
            return None;
        }
        len += 1 + fraction;
    }
    len += exponent(&text[len..], b'e').map_or(0, |(_, len)| len);
    let text = std::str::from_utf8(&text[..len]).expect("digits are ASCII");
    Some((text.parse().expect("digits with a point and an exponent"), len))
}

/// How many digits a text begins with.
fn digits(text: &[u8]) -> usize {
    text.iter().take_while(|byte| byte.is_ascii_digit()).count()
}

/// Parses an exponent introduced by `letter`, and returns it (saturated) with its length.
fn exponent(text: &[u8], letter: u8) -> Option<(i32, usize)> {
    text.first().filter(|first| first.eq_ignore_ascii_case(&letter))?;
    let sign = usize::from(matches!(text.get(1), Some(b'+' | b'-')));
    let digits = &text[1 + sign..][..digits(&text[1 + sign..])];
    let value = digits.iter().fold(0, |sum: i32, digit| {
        (sum.saturating_mul(10).saturating_add(i32::from(digit - b'0'))).min(1 << 30)
    });
    let value = if text.get(1) == Some(&b'-') { -value } else { value };
    (!digits.is_empty()).then_some((value, 1 + sign + digits.len()))
}

/// What follows `0x`: digits, a point among them, and an exponent of two.
fn hexadecimal(text: &[u8]) -> Option<(f64, usize)> {
    let (mut bits, mut scale, mut point) = (0u64, 0i64, None);
    let mut len = 0;
    for &byte in text {
        match (byte as char).to_digit(16) {
            // A sticky low bit records dropped digits, for rounding.
            Some(digit) if bits >> 60 != 0 => {
                bits |= u64::from(digit != 0);
                scale += 4;
            }
            Some(digit) => bits = bits << 4 | u64::from(digit),
            None if byte == b'.' && point.is_none() => point = Some(len),
            None => break,
        }
        len += 1;
    }
    let fraction = point.map_or(0, |point| len - point - 1);
    if len == usize::from(point.is_some()) {
        return None;
    }
    let (exponent, exponent_len) = exponent(&text[len..], b'p').unwrap_or_default();
    let scale = (scale - 4 * fraction as i64 + i64::from(exponent)).clamp(-1200, 1100) as i32;
    // In two steps, each of which has a finite factor.
    let number = bits as f64 * 2f64.powi(scale / 2) * 2f64.powi(scale - scale / 2);
    Some((number, len + exponent_len))
}

/// `inf`, `infinity` or `nan`, which may have letters in brackets.
fn word(text: &[u8]) -> Option<(f64, usize)> {
    let begins = |word: &[u8]| text.get(..word.len()).is_some_and(|w| w.eq_ignore_ascii_case(word));
    if begins(b"infinity") {
        return Some((f64::INFINITY, 8));
    }
    if begins(b"inf") {
        return Some((f64::INFINITY, 3));
    }
    if !begins(b"nan") {
        return None;
    }
    let inner = text.get(4..).unwrap_or_default();
    let letters = inner.iter().take_while(|byte| byte.is_ascii_alphanumeric() || **byte == b'_');
    let end = 4 + letters.count();
    let bracketed = text.get(3) == Some(&b'(') && text.get(end) == Some(&b')');
    Some((f64::NAN, if bracketed { end + 1 } else { 3 }))
}

#[cfg(test)]
mod tests {
    use super::read;

    #[test]
    fn parsing_stops_at_the_first_invalid_character() {
        for (text, number, len) in [
            ("12", 12.0, 2),
            ("12,3", 12.0, 2),
            ("-0.5e1x", -5.0, 6),
            ("+7", 7.0, 2),
            ("5.", 5.0, 2),
            (".5.5", 0.5, 2),
            ("1e", 1.0, 1),
            ("1e+", 1.0, 1),
            ("1e400", f64::INFINITY, 5),
            ("123456789012345678", 123_456_789_012_345_680.0, 18),
            ("9007199254740993", 9_007_199_254_740_992.0, 16),
            ("007", 7.0, 3),
            ("0x", 0.0, 1),
            ("0x.", 0.0, 1),
            ("0x10", 16.0, 4),
            ("-0X1.8p1", -3.0, 8),
            ("0x1p-1074", f64::from_bits(1), 9),
            ("0x20000000000001", 9_007_199_254_740_993.0, 16),
            ("0x1ffffffffffffffff", 36_893_488_147_419_103_232.0, 19),
            ("InFinity", f64::INFINITY, 8),
            ("-infinite", f64::NEG_INFINITY, 4),
        ] {
            assert_eq!(read(text.as_bytes()), Some((number, len)), "{text}");
        }
        for (text, len) in [("nan", 3), ("-nan(", 4), ("NaN(a_1)", 8)] {
            let (number, found) = read(text.as_bytes()).expect("a number, or none");
            assert!(number.is_nan() && found == len, "{text}");
        }
        for text in ["", "-", ".", "-.e1", "in", "x", "e5"] {
            assert_eq!(read(text.as_bytes()), None, "{text}");
        }
    }
}
