//! The JSON decoder. As in Redis, a NUL byte ends the input, and all of C's number formats are
//! accepted unless `decode_invalid_numbers` is off.

use super::settings::{REFUSED, Settings};
use crate::library::arguments::error;
use crate::library::{SLOTS_MAX, strtod};
use crate::raw::Plan;
use mlua::{Error, Result};

/// Parses JSON into a plan for building the Lua value.
pub(super) fn decode<'a>(text: &'a [u8], settings: &Settings) -> Result<Plan<'a>> {
    if let [0, _, ..] | [_, 0, ..] = text {
        return Err(error("JSON parser does not support UTF-16 or UTF-32"));
    }
    let depth_max = settings.decode_depth.get() as usize;
    let lax = settings.decode_invalid.get() != REFUSED;
    let mut decoder =
        Decoder { text, at: 0, lax, depth_max, plan: Plan::new(text), open: vec![], slots: 1 };
    decoder.run()?;
    Ok(decoder.plan)
}

struct Decoder<'a> {
    text: &'a [u8],
    at: usize,
    lax: bool,
    depth_max: usize,
    plan: Plan<'a>,
    /// For each enclosing table, whether it is an object.
    open: Vec<bool>,
    /// Lua 5.1 stack slots that the enclosing tables would use, one or two each.
    slots: usize,
}

/// A JSON token, corresponding to the token names in Redis's errors.
#[derive(Clone, Copy, PartialEq)]
enum Token {
    ObjectBegin,
    ObjectEnd,
    ArrayBegin,
    ArrayEnd,
    /// The offset after the closing quote, and whether the string has no escapes.
    String {
        end: usize,
        plain: bool,
    },
    Number(f64),
    Boolean(bool),
    Null,
    Colon,
    Comma,
    End,
    Invalid(&'static str),
}

/// What may come next.
#[derive(Clone, Copy, PartialEq)]
enum Next {
    Value,
    /// A value, or the end of an array that has none.
    First,
    /// A comma or the end of the table, or of the text.
    Separator,
}

impl Decoder<'_> {
    fn run(&mut self) -> Result<()> {
        let mut next = Next::Value;
        loop {
            let (start, token) = self.token();
            next = match (next, token) {
                (Next::First, Token::ArrayEnd) => self.end(),
                (Next::First | Next::Value, _) => self.value(start, token)?,
                (Next::Separator, _) => match (self.open.last(), token) {
                    (None, Token::End) => return Ok(()),
                    (Some(false), Token::ArrayEnd) | (Some(true), Token::ObjectEnd) => self.end(),
                    (Some(false), Token::Comma) => Next::Value,
                    (Some(true), Token::Comma) => {
                        let (start, token) = self.token();
                        self.key(start, token)?
                    }
                    (None, _) => return Err(wrong("the end", start, token)),
                    (Some(false), _) => return Err(wrong("comma or array end", start, token)),
                    (Some(true), _) => return Err(wrong("comma or object end", start, token)),
                },
            };
        }
    }

    fn value(&mut self, start: usize, token: Token) -> Result<Next> {
        match token {
            Token::String { end, plain } => self.string(start, end, plain),
            Token::Number(value) => self.plan.number(value),
            Token::Boolean(value) => self.plan.boolean(value),
            Token::Null => self.plan.null(),
            Token::ArrayBegin => {
                self.begin(false)?;
                return Ok(Next::First);
            }
            Token::ObjectBegin => {
                self.begin(true)?;
                let (start, token) = self.token();
                return match token {
                    Token::ObjectEnd => Ok(self.end()),
                    _ => self.key(start, token),
                };
            }
            _ => return Err(wrong("value", start, token)),
        }
        Ok(Next::Separator)
    }

    fn begin(&mut self, object: bool) -> Result<()> {
        let depth = self.open.len() + 1;
        let needed = if object { 3 } else { 2 };
        if depth > self.depth_max || self.slots + needed > SLOTS_MAX {
            let (what, at) = ("Found too many nested data structures", self.at);
            return Err(error(format!("{what} ({depth}) at character {at}")));
        }
        self.slots += needed - 1;
        self.open.push(object);
        if object {
            self.plan.map()
        } else {
            self.plan.array()
        }
        Ok(())
    }

    fn end(&mut self) -> Next {
        let object = self.open.pop().expect("what ends was begun");
        self.slots -= if object { 2 } else { 1 };
        self.plan.end();
        Next::Separator
    }

    /// A key and its colon.
    fn key(&mut self, start: usize, token: Token) -> Result<Next> {
        let Token::String { end, plain } = token else {
            return Err(wrong("object key string", start, token));
        };
        self.string(start, end, plain);
        match self.token() {
            (_, Token::Colon) => Ok(Next::Value),
            (start, token) => Err(wrong("colon", start, token)),
        }
    }

    /// A string between these quotes.
    fn string(&mut self, start: usize, end: usize, plain: bool) {
        if plain {
            return self.plan.text(start + 1..end - 1);
        }
        let inner = &self.text[start + 1..end - 1];
        self.plan.write(|out| unescape(inner, out));
    }

    /// Skips whitespace and returns the next token with its offset.
    fn token(&mut self) -> (usize, Token) {
        let mut start = self.at;
        while let Some(b' ' | b'\t' | b'\n' | b'\r') = self.text.get(start) {
            start += 1;
        }
        let rest = &self.text[start..];
        let (len, token) = match rest.first() {
            None | Some(0) => (0, Token::End),
            Some(b'{') => (1, Token::ObjectBegin),
            Some(b'}') => (1, Token::ObjectEnd),
            Some(b'[') => (1, Token::ArrayBegin),
            Some(b']') => (1, Token::ArrayEnd),
            Some(b',') => (1, Token::Comma),
            Some(b':') => (1, Token::Colon),
            Some(b'"') => quoted(rest, start),
            Some(b'-' | b'0'..=b'9') => number(rest, self.lax),
            _ if rest.starts_with(b"true") => (4, Token::Boolean(true)),
            _ if rest.starts_with(b"false") => (5, Token::Boolean(false)),
            _ if rest.starts_with(b"null") => (4, Token::Null),
            Some(b'+' | b'i' | b'I' | b'n' | b'N') if self.lax && is_non_json_number(rest) => {
                number(rest, true)
            }
            _ => (0, Token::Invalid("invalid token")),
        };
        self.at = start + len;
        // An error inside a string is where it was found, not where the string begins.
        (if let Token::Invalid(_) = token { self.at } else { start }, token)
    }
}

/// Scans and validates a string up to its closing quote.
fn quoted(text: &[u8], start: usize) -> (usize, Token) {
    let (mut at, mut plain) = (1, true);
    loop {
        let rest = &text[at..];
        let special = rest.iter().position(|byte| matches!(byte, b'"' | b'\\' | 0));
        at += special.unwrap_or(rest.len());
        match text.get(at) {
            Some(b'"') => return (at + 1, Token::String { end: start + at + 1, plain }),
            Some(b'\\') => match escape(&text[at..]) {
                Ok((_, len)) => (at, plain) = (at + len, false),
                Err(why) => return (at, Token::Invalid(why)),
            },
            _ => return (at, Token::Invalid("unexpected end of string")),
        }
    }
}

/// Appends a string that was checked.
fn unescape(mut text: &[u8], out: &mut Vec<u8>) {
    while let Some(plain) = text.iter().position(|&byte| byte == b'\\') {
        out.extend_from_slice(&text[..plain]);
        let (letter, len) = escape(&text[plain..]).expect("a checked string");
        out.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes());
        text = &text[plain + len..];
    }
    out.extend_from_slice(text);
}

/// Decodes the escape sequence at the start of `text`, and returns its length too.
fn escape(text: &[u8]) -> std::result::Result<(char, usize), &'static str> {
    let letter = match text.get(1) {
        Some(&byte @ (b'"' | b'\\' | b'/')) => byte.into(),
        Some(b'b') => '\u{8}',
        Some(b't') => '\t',
        Some(b'n') => '\n',
        Some(b'f') => '\u{C}',
        Some(b'r') => '\r',
        Some(b'u') => return unicode(text).ok_or("invalid unicode escape code"),
        _ => return Err("invalid escape code"),
    };
    Ok((letter, 2))
}

/// Decodes `\u00e4`, or a surrogate pair.
fn unicode(text: &[u8]) -> Option<(char, usize)> {
    let high = unit(text)?;
    if !(0xD800..0xE000).contains(&high) {
        return Some((char::from_u32(high)?, 6));
    }
    let low = text.get(6..).and_then(unit)?;
    let pair = high < 0xDC00 && (0xDC00..0xE000).contains(&low);
    let letter = pair.then(|| 0x10000 + ((high - 0xD800) << 10) + (low - 0xDC00))?;
    Some((char::from_u32(letter)?, 12))
}

/// The 16 bits of `\u00e4`.
fn unit(text: &[u8]) -> Option<u32> {
    let digits = text.strip_prefix(b"\\u")?.get(..4)?;
    digits.iter().try_fold(0, |sum, &digit| Some(sum << 4 | (digit as char).to_digit(16)?))
}

fn number(text: &[u8], lax: bool) -> (usize, Token) {
    match strtod::read(text) {
        Some((value, len)) if lax || !is_non_json_number(text) => (len, Token::Number(value)),
        _ => (0, Token::Invalid("invalid number")),
    }
}

/// Returns whether the text starts with a number that C accepts but JSON does not: a plus sign,
/// hexadecimal, leading zeros, infinity or NaN.
fn is_non_json_number(text: &[u8]) -> bool {
    match text.strip_prefix(b"-").unwrap_or(text) {
        [b'+', ..] => !text.starts_with(b"-"),
        [b'0', b'x' | b'X' | b'0'..=b'9', ..] => true,
        letters => {
            let word = letters.get(..3).unwrap_or_default();
            word.eq_ignore_ascii_case(b"inf") || word.eq_ignore_ascii_case(b"nan")
        }
    }
}

fn wrong(expected: &str, at: usize, found: Token) -> Error {
    let found = match found {
        Token::ObjectBegin => "T_OBJ_BEGIN",
        Token::ObjectEnd => "T_OBJ_END",
        Token::ArrayBegin => "T_ARR_BEGIN",
        Token::ArrayEnd => "T_ARR_END",
        Token::String { .. } => "T_STRING",
        Token::Number(_) => "T_NUMBER",
        Token::Boolean(_) => "T_BOOLEAN",
        Token::Null => "T_NULL",
        Token::Colon => "T_COLON",
        Token::Comma => "T_COMMA",
        Token::End => "T_END",
        Token::Invalid(why) => why,
    };
    error(format!("Expected {expected} but found {found} at character {}", at + 1))
}
