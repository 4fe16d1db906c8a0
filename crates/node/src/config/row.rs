//! The definition of one directive.

use super::Config;
use super::kind::Kind;

/// The maximum of Redis's `int`.
pub(super) const INT: i64 = i32::MAX as i64;
/// The largest memory size.
pub(super) const MEMORY: u64 = i64::MAX as u64;

/// Whether CONFIG SET may change a directive.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Access {
    /// CONFIG SET may change it.
    Mutable,
    /// It is read only at startup.
    Fixed,
    /// It decides where files are written, so it needs `enable-protected-configs`.
    Protected,
}

/// The accessors of a supported directive's field in [`Config`].
#[derive(Clone, Copy)]
pub struct Slot {
    /// Returns the normalised value.
    pub get: fn(&Config) -> Vec<u8>,
    /// Stores a normalised value.
    pub set: fn(&mut Config, &[u8]),
}

/// How far a directive is supported.
#[derive(Clone, Copy)]
pub enum State {
    /// It works as documented.
    Obeyed(Slot),
    /// It has no effect; a non-default value is logged at startup.
    Ignored,
    /// It does not apply to Holdfast, for this reason.
    Moot(&'static str),
    /// Only its default is accepted, for this reason.
    Refused(&'static str),
}

/// One directive.
#[derive(Clone, Copy)]
pub struct Row {
    /// Its name.
    pub name: &'static str,
    /// Its alias.
    pub alias: Option<&'static str>,
    /// What values it takes.
    pub kind: Kind,
    /// Its default value.
    pub default: &'static str,
    /// Whether CONFIG SET may change it.
    pub access: Access,
    /// How far it is supported.
    pub state: State,
    /// CONFIG GET shows it only by its full name.
    pub hidden: bool,
}

impl Row {
    /// The reason for rejecting this normalised value, if it is unsupported.
    pub(super) fn refuses(&self, value: &[u8]) -> Option<&'static str> {
        match self.state {
            State::Refused(why) if value != self.default.as_bytes() => Some(why),
            _ => None,
        }
    }

    /// Adds an alias.
    pub(super) const fn or(self, alias: &'static str) -> Self {
        Row { alias: Some(alias), ..self }
    }

    /// Shown only by its full name.
    pub(super) const fn hidden(self) -> Self {
        Row { hidden: true, ..self }
    }
}

type Name = &'static str;

pub(super) const fn obeyed(
    name: Name,
    kind: Kind,
    default: Name,
    access: Access,
    slot: Slot,
) -> Row {
    let state = State::Obeyed(slot);
    Row { name, alias: None, kind, default, access, state, hidden: false }
}

pub(super) const fn ignored(name: Name, kind: Kind, default: Name, access: Access) -> Row {
    Row { name, alias: None, kind, default, access, state: State::Ignored, hidden: false }
}

pub(super) const fn moot(name: Name, kind: Kind, default: Name, access: Access, why: Name) -> Row {
    Row { name, alias: None, kind, default, access, state: State::Moot(why), hidden: false }
}

pub(super) const fn refused(
    name: Name,
    kind: Kind,
    default: Name,
    access: Access,
    why: Name,
) -> Row {
    Row { name, alias: None, kind, default, access, state: State::Refused(why), hidden: false }
}

/// The accessors of a field of [`Config`].
macro_rules! slot {
    ($($field:ident).+) => {
        crate::config::row::Slot {
            get: |config| crate::config::field::Field::show(&config.$($field).+),
            set: |config, value| crate::config::field::Field::take(&mut config.$($field).+, value),
        }
    };
}
