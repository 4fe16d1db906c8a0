//! The tokens of Lua 5.1.

use super::SyntaxError;

const KEYWORDS: [&str; 21] = [
    "and", "break", "do", "else", "elseif", "end", "false", "for", "function", "if", "in", "local",
    "nil", "not", "or", "repeat", "return", "then", "true", "until", "while",
];

#[derive(Clone, PartialEq, Debug)]
pub(super) enum Kind {
    Name,
    /// A keyword, an operator or any other character.
    Symbol,
    Number(f64),
    String(Vec<u8>),
    End,
    /// The translation leaves it out.
    Removed,
}

#[derive(Debug)]
pub(super) struct Token<'s> {
    pub(super) kind: Kind,
    pub(super) text: &'s [u8],
    /// The line on which it ends.
    pub(super) line: u32,
    /// What the translation puts around it.
    pub(super) before: String,
    pub(super) after: String,
}

pub(super) struct Lexer<'s> {
    source: &'s [u8],
    at: usize,
    line: u32,
}

impl<'s> Lexer<'s> {
    pub(super) fn new(source: &'s [u8]) -> Self {
        Lexer { source, at: 0, line: 1 }
    }

    pub(super) fn next(&mut self) -> Result<Token<'s>, SyntaxError> {
        self.skip_blanks()?;
        let (start, rest) = (self.at, &self.source[self.at..]);
        let kind = match rest {
            [] => Kind::End,
            [quote @ (b'"' | b'\''), ..] => Kind::String(self.short_string(*quote)?),
            [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] => self.number()?,
            [b'a'..=b'z' | b'A'..=b'Z' | b'_', ..] => {
                self.skip_while(is_word);
                let word = &self.source[start..self.at];
                let is_keyword = KEYWORDS.iter().any(|keyword| keyword.as_bytes() == word);
                if is_keyword { Kind::Symbol } else { Kind::Name }
            }
            _ => match self.long_bracket(b'[') {
                Some(level) => Kind::String(self.long_string(level, "string")?),
                None => {
                    let symbols = ["...", "..", "==", "~=", "<=", ">="];
                    let symbol = symbols.iter().find(|symbol| rest.starts_with(symbol.as_bytes()));
                    self.at += symbol.map_or(1, |symbol| symbol.len());
                    Kind::Symbol
                }
            },
        };
        let (text, line) = (&self.source[start..self.at], self.line);
        Ok(Token { kind, text, line, before: String::new(), after: String::new() })
    }

    fn peek(&self) -> Option<u8> {
        self.source.get(self.at).copied()
    }

    fn skip_while(&mut self, wanted: impl Fn(u8) -> bool) {
        while self.peek().is_some_and(&wanted) {
            self.at += 1;
        }
    }

    /// Skips a line break, if one follows: CR, LF, or both in either order.
    fn skip_line_break(&mut self) -> bool {
        self.at += match self.source[self.at..] {
            [b'\r', b'\n', ..] | [b'\n', b'\r', ..] => 2,
            [b'\r' | b'\n', ..] => 1,
            _ => return false,
        };
        self.line += 1;
        true
    }

    fn skip_blanks(&mut self) -> Result<(), SyntaxError> {
        loop {
            self.skip_while(|byte| matches!(byte, b' ' | b'\t' | 0x0B | 0x0C));
            if self.source[self.at..].starts_with(b"--") {
                self.at += 2;
                match self.long_bracket(b'[') {
                    Some(level) => drop(self.long_string(level, "comment")?),
                    None => self.skip_while(|byte| !matches!(byte, b'\r' | b'\n')),
                }
            } else if !self.skip_line_break() {
                return Ok(());
            }
        }
    }

    fn error(&self, message: &str, near: &[u8]) -> SyntaxError {
        let near = String::from_utf8_lossy(&near[..near.len().min(80)]);
        SyntaxError { line: self.line, message: format!("{message} near '{near}'") }
    }

    /// The number of `=` in the long bracket that follows, if one does.
    fn long_bracket(&self, bracket: u8) -> Option<usize> {
        let rest = self.source[self.at..].strip_prefix(&[bracket])?;
        let level = rest.iter().take_while(|byte| **byte == b'=').count();
        (rest.get(level) == Some(&bracket)).then_some(level)
    }

    fn long_string(&mut self, level: usize, what: &str) -> Result<Vec<u8>, SyntaxError> {
        self.at += level + 2;
        self.skip_line_break();
        let mut bytes = Vec::new();
        while self.long_bracket(b']') != Some(level) {
            if self.skip_line_break() {
                bytes.push(b'\n');
                continue;
            }
            let unfinished = || self.error(&format!("unfinished long {what}"), b"<eof>");
            bytes.push(self.peek().ok_or_else(unfinished)?);
            self.at += 1;
        }
        self.at += level + 2;
        Ok(bytes)
    }

    fn short_string(&mut self, quote: u8) -> Result<Vec<u8>, SyntaxError> {
        let (start, mut bytes) = (self.at, Vec::new());
        self.at += 1;
        loop {
            let byte = match self.peek() {
                None => return Err(self.error("unfinished string", b"<eof>")),
                Some(b'\r' | b'\n') => {
                    return Err(self.error("unfinished string", &self.source[start..self.at]));
                }
                Some(byte) => byte,
            };
            self.at += 1;
            match byte {
                _ if byte == quote => return Ok(bytes),
                b'\\' => bytes.extend(self.escape(start)?),
                _ => bytes.push(byte),
            }
        }
    }

    /// What follows a backslash. Before any other character, a backslash means nothing.
    fn escape(&mut self, start: usize) -> Result<Option<u8>, SyntaxError> {
        if self.skip_line_break() {
            return Ok(Some(b'\n'));
        }
        let rest = &self.source[self.at..];
        let digits = rest.iter().take(3).take_while(|byte| byte.is_ascii_digit()).count();
        if digits > 0 {
            let code =
                rest[..digits].iter().fold(0, |code, digit| code * 10 + u32::from(digit - b'0'));
            let large =
                |_| self.error("escape sequence too large", &self.source[start..self.at - 1]);
            let byte = u8::try_from(code).map_err(large)?;
            self.at += digits;
            return Ok(Some(byte));
        }
        let Some(byte) = self.peek() else { return Ok(None) };
        self.at += 1;
        let control = b"abtnvfr".iter().position(|letter| *letter == byte);
        Ok(Some(control.map_or(byte, |index| index as u8 + 7)))
    }

    fn number(&mut self) -> Result<Kind, SyntaxError> {
        let start = self.at;
        self.skip_while(|byte| byte.is_ascii_digit() || byte == b'.');
        if let [b'e' | b'E', b'+' | b'-', ..] = self.source[self.at..] {
            self.at += 2;
        }
        self.skip_while(is_word);
        let text = &self.source[start..self.at];
        // Unlike a command, a script may write a number that is too large or too small.
        let decimal = str::from_utf8(text).ok().and_then(|text| text.parse().ok());
        let number = decimal.or_else(|| wire::number::parse_f64(text));
        number.map(Kind::Number).ok_or_else(|| self.error("malformed number", text))
    }
}

fn is_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_'
}
