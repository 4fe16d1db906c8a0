//! The lexical level of the query language.

use crate::{Error, words};

/// The punctuation that means something. Any other only separates words.
const OPERATORS: &[u8] = b"()[]{}|-~*%@$:;\"";

/// A place in the text of a query.
pub(super) struct Scanner<'a> {
    text: &'a [u8],
    pub(super) offset: usize,
    /// Whether `'` quotes a phrase, as it does from dialect 2 on.
    has_single_quotes: bool,
}

impl<'a> Scanner<'a> {
    pub(super) fn new(text: &'a [u8], has_single_quotes: bool) -> Scanner<'a> {
        Scanner { text, offset: 0, has_single_quotes }
    }

    pub(super) fn rest(&self) -> &'a [u8] {
        &self.text[self.offset..]
    }

    /// Skips to the next word or operator, and returns its first byte.
    pub(super) fn next_token(&mut self) -> Option<u8> {
        loop {
            let rest = self.rest();
            let byte = *rest.first()?;
            if words::is_word_byte(byte)
                || OPERATORS.contains(&byte)
                || (byte == b'\\' && rest.len() > 1)
                || rest.starts_with(b"=>")
                || (byte == b'\'' && self.opens_single_quote())
            {
                return Some(byte);
            }
            self.offset += 1;
        }
    }

    /// An apostrophe within a word, as in `don't`, opens nothing.
    fn opens_single_quote(&self) -> bool {
        let is_in_word = self.text[..self.offset].last().copied().is_some_and(words::is_word_byte);
        self.has_single_quotes && !is_in_word && quoted_len(self.rest()).is_some()
    }

    pub(super) fn skip_spaces(&mut self) {
        self.offset = self.text.len() - self.rest().trim_ascii_start().len();
    }

    /// Consumes `symbol` if the text goes on with it at once.
    pub(super) fn accept_adjacent(&mut self, symbol: &str) -> bool {
        let start = self.rest().get(..symbol.len());
        let found = start.is_some_and(|start| start.eq_ignore_ascii_case(symbol.as_bytes()));
        if found {
            self.offset += symbol.len();
        }
        found
    }

    /// Consumes `symbol` if only spaces precede it.
    pub(super) fn accept(&mut self, symbol: &str) -> bool {
        self.skip_spaces();
        self.accept_adjacent(symbol)
    }

    pub(super) fn expect(&mut self, symbol: &str) -> Result<(), Error> {
        if self.accept(symbol) { Ok(()) } else { Err(self.error()) }
    }

    pub(super) fn take(&mut self, len: usize) -> &'a [u8] {
        let taken = &self.rest()[..len];
        self.offset += len;
        taken
    }

    /// Reads a word with its backslashes.
    pub(super) fn word(&mut self) -> Result<&'a [u8], Error> {
        match words::word_len(self.rest()) {
            0 => Err(self.error()),
            len => Ok(self.take(len)),
        }
    }

    /// Reads up to the first unescaped byte that `is_end` accepts.
    pub(super) fn until(&mut self, is_end: impl Fn(u8) -> bool) -> &'a [u8] {
        self.take(len_until(self.rest(), is_end))
    }

    /// Reads from a quote to the next one of its kind, and returns what is between them.
    pub(super) fn quoted(&mut self) -> Result<&'a [u8], Error> {
        let len = quoted_len(self.rest()).ok_or_else(|| self.error())?;
        Ok(&self.take(len)[1..len - 1])
    }

    /// Returns the length of the number that comes next, if no letter follows it.
    pub(super) fn number_len(&self) -> Option<usize> {
        let rest = self.rest();
        let digits = |from: usize| rest[from..].iter().take_while(|byte| byte.is_ascii_digit());
        let sign = usize::from(rest.starts_with(b"-"));
        let mut len = sign + digits(sign).count();
        if len == sign {
            return None;
        }
        if rest.get(len) == Some(&b'.') && digits(len + 1).next().is_some() {
            len += 1 + digits(len + 1).count();
        }
        (words::word_len(&rest[len..]) == 0).then_some(len)
    }

    pub(super) fn error(&self) -> Error {
        Error::syntax(self.text, self.offset)
    }
}

fn quoted_len(text: &[u8]) -> Option<usize> {
    let (&quote, inner) = text.split_first()?;
    let len = len_until(inner, |byte| byte == quote);
    (len < inner.len()).then_some(len + 2)
}

fn len_until(text: &[u8], is_end: impl Fn(u8) -> bool) -> usize {
    let mut len = 0;
    while len < text.len() && !is_end(text[len]) {
        len += if text[len] == b'\\' { 2 } else { 1 };
    }
    len.min(text.len())
}
