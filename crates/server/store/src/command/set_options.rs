//! The options of SET, MSETEX and GETEX.

use super::Args;
use super::args::{is, text};
use super::conditional::Comparison;
use wire::number;

/// The command being parsed; each accepts different options.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ForCommand {
    Set,
    Msetex,
    Getex,
}

/// Parsed options. At most one of `keep`, `persist` and `time` is set.
#[derive(Default)]
pub(super) struct Options<'a> {
    /// NX.
    pub(super) only_new: bool,
    /// XX.
    pub(super) only_old: bool,
    /// IFEQ, IFNE, IFDEQ or IFDNE, and its argument.
    pub(super) condition: Option<(Comparison, &'a [u8])>,
    /// GET.
    pub(super) get: bool,
    /// KEEPTTL.
    pub(super) keep: bool,
    /// PERSIST.
    pub(super) persist: bool,
    /// EX, PX, EXAT or PXAT.
    pub(super) time: Option<Time<'a>>,
}

/// An expiry unit and its unparsed value, which is validated after all options.
pub(super) struct Time<'a> {
    pub(super) unit: Unit,
    pub(super) word: &'a [u8],
}

/// The unit of an expiry and what it counts from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Unit {
    /// Seconds from now.
    Ex,
    /// Milliseconds from now.
    Px,
    /// Unix seconds.
    Exat,
    /// Unix milliseconds.
    Pxat,
}

impl Unit {
    /// Parses EX, PX, EXAT or PXAT.
    pub(super) fn of(word: &[u8]) -> Option<Unit> {
        let units =
            [("ex", Unit::Ex), ("px", Unit::Px), ("exat", Unit::Exat), ("pxat", Unit::Pxat)];
        units.into_iter().find(|(name, _)| is(word, name)).map(|(_, unit)| unit)
    }

    /// Whether it counts from a fixed point.
    pub(super) fn is_absolute(self) -> bool {
        matches!(self, Unit::Exat | Unit::Pxat)
    }

    /// Its length in milliseconds.
    #[inline]
    fn millis(self) -> i64 {
        if matches!(self, Unit::Ex | Unit::Exat) { 1000 } else { 1 }
    }

    /// Converts a time in this unit to Unix milliseconds; `None` on overflow.
    #[inline]
    pub(super) fn to_unix(self, value: i64, now: u64) -> Option<i64> {
        let base = if self.is_absolute() { 0 } else { now as i64 };
        value.checked_mul(self.millis())?.checked_add(base)
    }

    /// Converts Unix milliseconds to the nearest time in this unit.
    #[inline]
    pub(super) fn of_unix(self, at: u64, now: u64) -> i64 {
        let (base, unit) = (if self.is_absolute() { 0 } else { now }, self.millis() as u64);
        ((at.saturating_sub(base) + unit / 2) / unit) as i64
    }
}

impl Time<'_> {
    /// Returns the expiry in Unix milliseconds, or `invalid` if out of range.
    pub(super) fn at(&self, now: u64, invalid: &'static str) -> Result<u64, &'static str> {
        let value = number::parse_i64(self.word).ok_or(text::NOT_INTEGER)?;
        self.unit.to_unix(value, now).filter(|_| value > 0).map(|at| at as u64).ok_or(invalid)
    }
}

impl<'a> Options<'a> {
    /// Parses the options. Conflicting options are a syntax error; a repeated option is allowed and
    /// the last value wins.
    pub(super) fn parse(words: &'a [&'a [u8]], of: ForCommand) -> Result<Self, &'static str> {
        let mut args = Args::new(words);
        let mut options = Options::default();
        let set = of != ForCommand::Getex;
        while let Some(word) = args.next() {
            let timed = options.time.is_some();
            if set && is(word, "nx") && !options.only_old {
                options.only_new = true;
            } else if set && is(word, "xx") && !options.only_new {
                options.only_old = true;
            } else if of == ForCommand::Set && is(word, "get") {
                options.get = true;
            } else if set && is(word, "keepttl") && !timed {
                options.keep = true;
            } else if !set && is(word, "persist") && !timed {
                options.persist = true;
            } else if let Some(unit) = Unit::of(word)
                && !options.keep
                && !options.persist
                && options.time.as_ref().is_none_or(|time| time.unit == unit)
            {
                options.time = Some(Time { unit, word: args.required() });
            } else if let Some(comparison) = Comparison::parse(word)
                && of == ForCommand::Set
                // As in Redis, NX and XX may follow a comparison but not precede it.
                && !(options.only_new || options.only_old)
                && options.condition.is_none_or(|(old, _)| old == comparison)
            {
                options.condition = Some((comparison, args.required()));
            } else {
                args.fail(text::SYNTAX);
            }
        }
        args.finish().map(|()| options)
    }
}
