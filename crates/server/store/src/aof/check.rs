//! Validates an AOF command file and finds the length of its valid prefix.
//!
//! ```text
//! record ─► "*2"   ─► "$3" ─► an argument ─► "$1" ─► an argument ─► record
//!       └─► "#..." ─► record
//! ```
//!
//! Lines are parsed exactly as by redis-check-aof, including where long lines are split, so both
//! accept the same files. Arguments are never buffered, whatever their declared length.

use wire::number::leading;

/// Maximum length of a `*` or `$` line.
const HEADER: usize = 127;
/// Maximum length of a `#` annotation; the excess is read as the next line.
const NOTE: usize = 1023;
/// Bytes kept of a command name, enough to recognize MULTI and EXEC.
const NAME: usize = 6;
const CRLF: [u8; 2] = *b"\r\n";

/// An incremental AOF validator; input may be split at any byte.
pub struct Checker {
    /// File offset of the next byte.
    at: u64,
    /// File offset of the current or last line or argument.
    part: u64,
    /// End offset of the last complete command or transaction.
    valid_up_to: u64,
    /// Lines and arguments read completely.
    lines: u64,
    /// Stop at the first timestamp annotation later than this.
    until: Option<i64>,
    in_transaction: bool,
    /// How many arguments the command has, and how many of them have been read.
    args: (i64, i64),
    state: State,
    /// The beginning of a line of which more is to come, or of a command's name.
    held: Vec<u8>,
}

#[derive(Clone, Copy)]
enum State {
    /// A command comes next, or a line that begins with `#`.
    Record,
    /// How many arguments there are.
    Count,
    Annotation,
    /// How long the next argument is.
    Length,
    Argument(Argument),
}

#[derive(Clone, Copy)]
struct Argument {
    /// Length in bytes, including CRLF.
    len: u64,
    left: u64,
    /// The last two bytes.
    end: [u8; 2],
}

/// Where and why validation stopped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Stop {
    /// File offset of the offending line or argument.
    pub at: u64,
    /// The reason.
    pub why: Reason,
}

/// Why validation stopped before the end of a complete file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reason {
    /// A record starts with this byte instead of `*` or `#`.
    UnexpectedByte(u8),
    /// These two bytes were found instead of CRLF; zeros if missing.
    MissingCrlf([u8; 2]),
    /// This byte was found instead of `$`.
    NoLength(u8),
    /// The argument length is invalid.
    BadLength(i64),
    /// The file ends in an argument.
    Short {
        /// Expected bytes, including CRLF.
        len: u64,
        /// Bytes present.
        got: u64,
    },
    /// The file ends between two arguments.
    TruncatedCommand,
    /// The file ends in a transaction.
    UnclosedMulti,
    /// Nested MULTI.
    Multi,
    /// EXEC without MULTI.
    Exec,
    /// A `#TS:` annotation is malformed.
    BadTime,
    /// A `#TS:` annotation is later than the requested time.
    PastTimestamp,
}

impl Checker {
    /// Creates a checker for commands that start at file offset `at`. It stops at the first
    /// timestamp after `until` (Unix seconds).
    pub fn new(at: u64, until: Option<i64>) -> Self {
        Checker {
            at,
            part: at,
            valid_up_to: at,
            lines: 0,
            until,
            in_transaction: false,
            args: (0, 0),
            state: State::Record,
            held: Vec::new(),
        }
    }

    /// Returns the end offset of the last complete command or transaction.
    pub fn valid_up_to(&self) -> u64 {
        self.valid_up_to
    }

    /// Returns the number of lines and arguments read completely.
    pub fn lines(&self) -> u64 {
        self.lines
    }

    /// Validates the next bytes.
    ///
    /// # Errors
    /// Where and why validation stopped. Do not feed the checker afterwards.
    pub fn take(&mut self, mut bytes: &[u8]) -> Result<(), Stop> {
        while let Some(&first) = bytes.first() {
            match self.state {
                State::Record => self.record(first)?,
                State::Count | State::Length => self.gather(&mut bytes, HEADER)?,
                State::Annotation => self.gather(&mut bytes, NOTE)?,
                State::Argument(argument) => self.argument(argument, &mut bytes)?,
            }
        }
        Ok(())
    }

    /// Signals the end of the file.
    ///
    /// # Errors
    /// If the file ends inside a command or transaction.
    pub fn finish(&mut self) -> Result<(), Stop> {
        match self.state {
            State::Argument(Argument { len, left, .. }) => {
                return self.stop(Reason::Short { len, got: len - left });
            }
            State::Length if self.held.is_empty() => {
                self.part = self.at;
                return self.stop(if self.in_transaction {
                    Reason::UnclosedMulti
                } else {
                    Reason::TruncatedCommand
                });
            }
            State::Record => {}
            State::Count | State::Annotation | State::Length => {
                let line = std::mem::take(&mut self.held);
                self.line(&line)?;
            }
        }
        if self.in_transaction {
            return self.stop(Reason::UnclosedMulti);
        }
        self.valid_up_to = self.at;
        Ok(())
    }

    fn stop<T>(&self, why: Reason) -> Result<T, Stop> {
        Err(Stop { at: self.part, why })
    }

    fn record(&mut self, first: u8) -> Result<(), Stop> {
        if !self.in_transaction {
            self.valid_up_to = self.at;
        }
        self.state = match first {
            b'*' => State::Count,
            b'#' => State::Annotation,
            _ => return Err(Stop { at: self.at, why: Reason::UnexpectedByte(first) }),
        };
        Ok(())
    }

    /// Reads a line, or as much of it as there is.
    fn gather(&mut self, bytes: &mut &[u8], longest: usize) -> Result<(), Stop> {
        if self.held.is_empty() {
            self.part = self.at;
        }
        let room = &bytes[..bytes.len().min(longest - self.held.len())];
        let end = room.iter().position(|byte| *byte == b'\n').map(|end| end + 1);
        let (taken, rest) = bytes.split_at(end.unwrap_or(room.len()));
        *bytes = rest;
        self.at += taken.len() as u64;
        let whole = end.is_some() || self.held.len() + taken.len() == longest;
        if whole && self.held.is_empty() {
            return self.line(taken);
        }
        self.held.extend_from_slice(taken);
        if whole {
            let line = std::mem::take(&mut self.held);
            return self.line(&line);
        }
        Ok(())
    }

    fn line(&mut self, line: &[u8]) -> Result<(), Stop> {
        if let State::Annotation = self.state {
            self.state = State::Record;
            return self.note(line);
        }
        if let State::Length = self.state
            && line[0] != b'$'
        {
            return self.stop(Reason::NoLength(line[0]));
        }
        let number = leading(&line[1..]);
        let end = [0, 1].map(|at| number.rest.get(at).copied().unwrap_or_default());
        self.ended(end)?;
        if let State::Count = self.state {
            self.args = (number.value, 0);
            self.next_argument();
            return Ok(());
        }
        // The length including CRLF must not overflow.
        let Some(len) = number.value.checked_add(2).filter(|len| *len >= 2) else {
            return self.stop(Reason::BadLength(number.value));
        };
        let len = len.unsigned_abs();
        self.part = self.at;
        self.state = State::Argument(Argument { len, left: len, end: [0; 2] });
        Ok(())
    }

    fn next_argument(&mut self) {
        let (all, read) = self.args;
        self.state = if read < all { State::Length } else { State::Record };
    }

    /// Continues reading an argument.
    fn argument(&mut self, argument: Argument, bytes: &mut &[u8]) -> Result<(), Stop> {
        let Argument { len, left, end } = argument;
        let count = usize::try_from(left).map_or(bytes.len(), |left| left.min(bytes.len()));
        let (taken, rest) = bytes.split_at(count);
        *bytes = rest;
        self.at += count as u64;
        if self.args.1 == 0 {
            let room = NAME - self.held.len();
            self.held.extend_from_slice(&taken[..room.min(count)]);
        }
        let end = match taken {
            [.., first, last] => [*first, *last],
            [last] => [end[1], *last],
            [] => end,
        };
        let left = left - count as u64;
        if left > 0 {
            self.state = State::Argument(Argument { len, left, end });
            return Ok(());
        }
        self.ended(end)?;
        if self.args.1 == 0 {
            self.name(len - 2)?;
        }
        self.args.1 += 1;
        self.next_argument();
        Ok(())
    }

    fn ended(&mut self, end: [u8; 2]) -> Result<(), Stop> {
        if end != CRLF {
            return self.stop(Reason::MissingCrlf(end));
        }
        self.lines += 1;
        Ok(())
    }

    /// A command's name has been read; `len`: its bytes.
    fn name(&mut self, len: u64) -> Result<(), Stop> {
        let mut name = std::mem::take(&mut self.held);
        name.truncate(usize::try_from(len).unwrap_or(NAME));
        let begins = name.eq_ignore_ascii_case(b"multi");
        let ends = name.eq_ignore_ascii_case(b"exec");
        match (self.in_transaction, begins, ends) {
            (true, true, _) => self.stop(Reason::Multi),
            (false, _, true) => self.stop(Reason::Exec),
            (before, ..) => {
                self.in_transaction = (before || begins) && !ends;
                Ok(())
            }
        }
    }

    /// A line that begins with `#` has been read.
    fn note(&mut self, line: &[u8]) -> Result<(), Stop> {
        let (Some(until), Some(text)) = (self.until, line.strip_prefix(b"#TS:")) else {
            return Ok(());
        };
        let time = leading(text);
        if !time.exact || time.rest.first() != Some(&b'\r') {
            return self.stop(Reason::BadTime);
        }
        if time.value > until { self.stop(Reason::PastTimestamp) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What a check says of a file that comes in pieces of that many bytes: the bytes that are
    /// sound, the lines, and why there are no more.
    fn check(file: &[u8], piece: usize, until: Option<i64>) -> (u64, u64, Option<Stop>) {
        let mut checker = Checker::new(0, until);
        let taken = file.chunks(piece).try_for_each(|piece| checker.take(piece));
        let stop = taken.and_then(|()| checker.finish()).err();
        (checker.valid_up_to(), checker.lines(), stop)
    }

    /// The same, whatever the pieces are.
    fn checked(file: &[u8], until: Option<i64>) -> (u64, u64, Option<Stop>) {
        let whole = check(file, file.len().max(1), until);
        for piece in 1..file.len().min(8) {
            assert_eq!(check(file, piece, until), whole, "pieces of {piece}");
        }
        whole
    }

    fn stop(at: u64, why: Reason) -> Option<Stop> {
        Some(Stop { at, why })
    }

    const PING: &[u8] = b"*1\r\n$4\r\nPING\r\n";
    const MULTI: &[u8] = b"*1\r\n$5\r\nMulti\r\n";
    const EXEC: &[u8] = b"*1\r\n$4\r\nEXEC\r\n";

    #[test]
    fn complete_commands_are_valid() {
        assert_eq!(checked(b"", None), (0, 0, None));
        let all = [PING, b"#TS:12\r\n#any\n*0\r\n", MULTI, PING, EXEC].concat();
        assert_eq!(checked(&all, None), (all.len() as u64, 13, None));
        // What C reads as a number is one.
        let odd = b"* +1\r\n$\r\n\r\n";
        assert_eq!(checked(odd, None), (odd.len() as u64, 3, None));
    }

    #[test]
    fn truncation_is_reported_with_its_offset() {
        let two = PING.repeat(2);
        for (cut, at, why) in [
            (1, 14, Reason::MissingCrlf([0, 0])),
            (3, 14, Reason::MissingCrlf([b'\r', 0])),
            (4, 18, Reason::TruncatedCommand),
            (6, 18, Reason::MissingCrlf([0, 0])),
            (8, 22, Reason::Short { len: 6, got: 0 }),
            (13, 22, Reason::Short { len: 6, got: 5 }),
        ] {
            let (is_valid, _, reason) = checked(&two[..14 + cut], None);
            assert_eq!((is_valid, reason), (14, stop(at, why)), "cut after {cut}");
        }
        let open = [PING, MULTI, PING].concat();
        assert_eq!(checked(&open, None), (14, 9, stop(37, Reason::UnclosedMulti)));
        assert_eq!(checked(&open[..33], None), (14, 7, stop(33, Reason::UnclosedMulti)));
    }

    #[test]
    fn corruption_is_reported_with_its_offset() {
        for (text, at, why) in [
            (&b"?"[..], 14, Reason::UnexpectedByte(b'?')),
            (b"*1\n", 14, Reason::MissingCrlf([b'\n', 0])),
            (b"*x\r\n", 14, Reason::MissingCrlf(*b"x\r")),
            (b"*1\r\n:1\r\n", 18, Reason::NoLength(b':')),
            (b"*1\r\n$-1\r\n", 18, Reason::BadLength(-1)),
            (b"*1\r\n$9223372036854775806\r\n", 18, Reason::BadLength(i64::MAX - 1)),
            (b"*1\r\n$1\r\nabc\r\n", 22, Reason::MissingCrlf(*b"bc")),
            (EXEC, 22, Reason::Exec),
            (&[MULTI, MULTI].concat(), 37, Reason::Multi),
        ] {
            let file = [PING, text].concat();
            let (is_valid, _, reason) = checked(&file, None);
            assert_eq!((is_valid, reason), (14, stop(at, why)), "{}", text.escape_ascii());
        }
    }

    #[test]
    fn a_declared_length_allocates_no_memory() {
        let len = i64::MAX as u64;
        let mut checker = Checker::new(7, None);
        checker.take(b"*1\r\n$9223372036854775805\r\n").expect("it may be that long");
        for _ in 0..100 {
            checker.take(&[b'x'; 1000]).expect("there is more to come");
        }
        assert!(checker.held.capacity() <= 64);
        let why = Reason::Short { len, got: 100_000 };
        assert_eq!(checker.finish(), Err(Stop { at: 33, why }));
        assert_eq!(checker.valid_up_to(), 7);
    }

    #[test]
    fn checking_stops_at_the_requested_timestamp() {
        let file = [b"#TS:10\r\n", PING, b"#TS:11\r\n", PING].concat();
        assert_eq!(checked(&file, Some(11)), (file.len() as u64, 6, None));
        assert_eq!(checked(&file, Some(10)), (22, 3, stop(22, Reason::PastTimestamp)));
        assert_eq!(checked(&file, Some(9)), (0, 0, stop(0, Reason::PastTimestamp)));
        assert_eq!(checked(b"#TS:1\n", Some(9)).2, stop(0, Reason::BadTime));
        // What a transaction did came with its end.
        let inside = [PING, MULTI, b"#TS:11\r\n", PING, EXEC].concat();
        assert_eq!(checked(&inside, Some(10)), (14, 6, stop(29, Reason::PastTimestamp)));
    }
}
