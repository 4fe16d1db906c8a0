//! Arguments of the commands that take `FIELDS numfields field ...`.
//!
//! Errors are Valkey's. Options may also follow the fields, as Redis 8 allows.

use crate::command::args::{is, text};
use crate::command::set_options::Unit;
use std::ops::Range;
use wire::number::parse_i64;

pub(super) const WRONG_COUNT: &str =
    "ERR numfields should be greater than 0 and match the provided number of fields";

/// The parts of a request around its fields.
pub(super) struct FieldList<'a> {
    /// The indexes of the fields, with their values if they have any.
    pub(super) fields: Range<usize>,
    /// The options before the fields and after them.
    pub(super) options: [&'a [&'a [u8]]; 2],
}

impl<'a> FieldList<'a> {
    /// Finds FIELDS from argument `from` on, and validates the options before it with `check`. Each
    /// field takes `width` arguments.
    pub(super) fn find<E: From<&'static str>>(
        args: &'a [&'a [u8]],
        from: usize,
        width: usize,
        check: impl Fn(&[&[u8]]) -> Result<(), E>,
    ) -> Result<Self, E> {
        let at = (from..args.len() - 1).find(|at| is(args[*at], "fields")).ok_or(WRONG_COUNT)?;
        check(&args[from..at])?;
        let count = parse_i64(args[at + 1]).ok_or(text::NOT_INTEGER)?;
        let len = usize::try_from(count).ok().and_then(|count| count.checked_mul(width));
        let len = len.filter(|len| (1..=args.len() - at - 2).contains(len)).ok_or(WRONG_COUNT)?;
        let fields = at + 2..at + 2 + len;
        let options = [&args[from..at], &args[fields.end..]];
        // Arguments that are not options are more likely fields that were not counted.
        if !options[1].is_empty() && check(&options.concat()).is_err() {
            return Err(WRONG_COUNT.into());
        }
        Ok(FieldList { fields, options })
    }

    /// Parses the options with `parse`.
    pub(super) fn parse<T>(&self, parse: impl Fn(&[&'a [u8]]) -> T) -> T {
        match self.options {
            [before, []] => parse(before),
            both => parse(&both.concat()),
        }
    }
}

/// The fields of `COMMAND key FIELDS numfields field ...`, which has no options.
pub(super) fn only_fields<'a>(
    args: &'a [&'a [u8]],
    wrong_count: &'static str,
) -> Result<&'a [&'a [u8]], &'static str> {
    if !is(args[2], "fields") {
        return Err(text::SYNTAX);
    }
    let count = parse_i64(args[3]).ok_or(text::NOT_INTEGER)?;
    if count == args.len() as i64 - 4 { Ok(&args[4..]) } else { Err(wrong_count) }
}

/// Converts an argument of `command` to Unix milliseconds.
pub(super) fn parse_time(
    unit: Unit,
    word: &[u8],
    now: u64,
    command: &[u8],
) -> Result<u64, Vec<u8>> {
    let value = parse_i64(word).ok_or(text::NOT_INTEGER)?;
    // 0 means "no expiry" in both vendors' files. A millisecond later has passed as well.
    unit.to_unix(value, now).filter(|_| value >= 0).map(|at| at.max(1) as u64).ok_or_else(|| {
        [b"ERR invalid expire time in '", &command.to_ascii_lowercase()[..], b"' command"].concat()
    })
}

/// What HGETEX or HSETEX does with the expiry of its fields.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum ExpiryOption<'a> {
    #[default]
    Absent,
    /// PERSIST or KEEPTTL, whichever the command has.
    Keyword,
    Time(Unit, &'a [u8]),
}

/// The options of HGETEX and HSETEX.
#[derive(Default)]
pub(super) struct ExOptions<'a> {
    pub(super) expiry: ExpiryOption<'a>,
    /// NX or XX: whether the key must exist.
    pub(super) key_exists: Option<bool>,
    /// FNX or FXX: whether the fields must exist.
    pub(super) fields_exist: Option<bool>,
}

impl<'a> ExOptions<'a> {
    /// Parses the options of HSETEX if `sets`, else those of HGETEX. An option may be repeated.
    pub(super) fn parse(mut words: &[&'a [u8]], sets: bool) -> Result<Self, &'static str> {
        let mut options = ExOptions::default();
        let require = |slot: &mut Option<bool>, value| sets && slot.replace(value) != Some(!value);
        while let Some(word) = words.split_off_first() {
            let unit = match &word.to_ascii_lowercase()[..] {
                b"nx" if require(&mut options.key_exists, false) => continue,
                b"xx" if require(&mut options.key_exists, true) => continue,
                b"fnx" if require(&mut options.fields_exist, false) => continue,
                b"fxx" if require(&mut options.fields_exist, true) => continue,
                b"keepttl" if sets => None,
                b"persist" if !sets => None,
                _ => Some(Unit::of(word).ok_or(text::SYNTAX)?),
            };
            options.expiry = match (options.expiry, unit) {
                (ExpiryOption::Absent | ExpiryOption::Keyword, None) => ExpiryOption::Keyword,
                (ExpiryOption::Time(old, _), Some(new)) if old != new => return Err(text::SYNTAX),
                (ExpiryOption::Absent | ExpiryOption::Time(..), Some(new)) => {
                    ExpiryOption::Time(new, words.split_off_first().ok_or(text::SYNTAX)?)
                }
                _ => return Err(text::SYNTAX),
            };
        }
        Ok(options)
    }
}
