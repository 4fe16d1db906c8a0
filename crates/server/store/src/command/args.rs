//! A cursor over a command's arguments that remembers the first error.

use wire::number;

/// Error replies for invalid arguments.
pub(super) mod text {
    /// Words in the wrong place.
    pub(in crate::command) const SYNTAX: &str = "ERR syntax error";
    /// Not a 64-bit integer.
    pub(in crate::command) const NOT_INTEGER: &str = "ERR value is not an integer or out of range";
    /// The one 64-bit integer that has no opposite.
    pub(in crate::command) const OUT_OF_SYMMETRIC_RANGE: &str = "ERR value is out of range, \
         value must between -9223372036854775807 and 9223372036854775807";
    /// Not a finite number.
    pub(in crate::command) const NOT_FLOAT: &str = "ERR value is not a valid float";
    /// Keys that must differ are the same.
    pub(in crate::command) const SAME_OBJECT: &str =
        "ERR source and destination objects are the same";
    /// No such database.
    pub(in crate::command) const NO_DATABASE: &str = "ERR DB index is out of range";
    /// Longer than any string may be.
    pub(in crate::command) const TOO_LONG: &str =
        "ERR string exceeds maximum allowed size (proto-max-bulk-len)";
    /// Another type than the command works on.
    pub(in crate::command) const WRONG_TYPE: &str =
        "WRONGTYPE Operation against a key holding the wrong kind of value";
}

/// Whether a word is this keyword, in any case.
#[inline]
pub(super) fn is(word: &[u8], keyword: &str) -> bool {
    word.eq_ignore_ascii_case(keyword.as_bytes())
}

/// Whether a number is negative, and its text without a sign.
pub(super) fn split_sign(text: &[u8]) -> (bool, &[u8]) {
    match text {
        [sign @ (b'-' | b'+'), rest @ ..] => (*sign == b'-', rest),
        _ => (false, text),
    }
}

/// Parses an integer above zero.
pub(super) fn positive(word: &[u8]) -> Option<usize> {
    usize::try_from(number::parse_i64(word)?).ok().filter(|count| *count > 0)
}

/// The ranks from `start` to `end`, both included and counted from the end if negative.
pub(super) fn clip(start: i64, end: i64, len: usize) -> std::ops::Range<usize> {
    let len = len as i64;
    let from_start = |at: i64| if at < 0 { len + at } else { at };
    let (start, end) = (from_start(start).max(0), from_start(end).min(len - 1));
    if start > end { 0..0 } else { start as usize..end as usize + 1 }
}

/// The arguments of LMPOP or ZMPOP: `numkeys key ... end [COUNT count]`.
pub(super) struct MultiPop<'a, E> {
    pub(super) keys: &'a [&'a [u8]],
    pub(super) end: E,
    pub(super) count: usize,
}

impl<'a, E> MultiPop<'a, E> {
    pub(super) fn parse(
        mut words: &'a [&'a [u8]],
        parse_end: fn(&[u8]) -> Option<E>,
    ) -> Result<Self, &'static str> {
        let numkeys = positive(words.split_off_first().ok_or(text::SYNTAX)?);
        let numkeys = numkeys.ok_or("ERR numkeys should be greater than 0")?;
        let keys = words.split_off(..numkeys).ok_or(text::SYNTAX)?;
        let end = words.split_off_first().and_then(|word| parse_end(word)).ok_or(text::SYNTAX)?;
        let (count, rest) = match words {
            [name, count, rest @ ..] if is(name, "count") => {
                (positive(count).ok_or("ERR count should be greater than 0")?, rest)
            }
            rest => (1, rest),
        };
        if rest.is_empty() { Ok(MultiPop { keys, end, count }) } else { Err(text::SYNTAX) }
    }
}

/// Reads arguments one by one. After the first error all reads are empty, and [`Args::finish`]
/// returns the error.
pub struct Args<'a> {
    rest: &'a [&'a [u8]],
    error: Option<&'static str>,
}

impl<'a> Iterator for Args<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        if self.error.is_some() {
            return None;
        }
        let (first, rest) = self.rest.split_first()?;
        self.rest = rest;
        Some(first)
    }
}

impl<'a> Args<'a> {
    /// Reads `args`, without the command's name.
    pub fn new(args: &'a [&'a [u8]]) -> Self {
        Args { rest: args, error: None }
    }

    /// The next argument, which must be there.
    pub fn required(&mut self) -> &'a [u8] {
        self.next().unwrap_or_else(|| {
            self.fail(text::SYNTAX);
            &[]
        })
    }

    /// The next argument as an integer.
    pub fn integer(&mut self) -> i64 {
        let word = self.required();
        number::parse_i64(word).unwrap_or_else(|| {
            self.fail(text::NOT_INTEGER);
            0
        })
    }

    /// The next argument as a 32-bit integer.
    pub fn small_integer(&mut self) -> i32 {
        let value = self.integer();
        i32::try_from(value).unwrap_or_else(|_| {
            self.fail("ERR value is out of range, value must between -2147483648 and 2147483647");
            0
        })
    }

    /// Whether nothing is left.
    pub fn is_empty(&self) -> bool {
        self.rest.is_empty() || self.error.is_some()
    }

    /// Whether an error is noted.
    pub fn has_failed(&self) -> bool {
        self.error.is_some()
    }

    /// Records an error unless one is already recorded.
    pub fn fail(&mut self, error: &'static str) {
        self.error.get_or_insert(error);
    }

    /// Ends parsing.
    ///
    /// # Errors
    /// The first recorded error, or a syntax error if arguments remain.
    pub fn finish(self) -> Result<(), &'static str> {
        match self.error {
            Some(error) => Err(error),
            None if self.rest.is_empty() => Ok(()),
            None => Err(text::SYNTAX),
        }
    }
}
