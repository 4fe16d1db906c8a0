//! The definition of one directive.

use super::Config;
use super::kind::Kind;
use super::scope::Local;

/// The maximum of Redis's `int`.
pub(crate) const INT: i64 = i32::MAX as i64;
/// The largest memory size.
pub(crate) const MEMORY: u64 = i64::MAX as u64;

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
pub struct FieldAccess {
    /// Returns the normalised value.
    pub get: fn(&Config) -> Vec<u8>,
    /// Stores a normalised value.
    pub set: fn(&mut Config, &[u8]),
}

/// How far a directive is supported.
#[derive(Clone, Copy)]
pub enum Support {
    /// It works as documented.
    Supported(FieldAccess),
    /// It has no effect; a non-default value is logged at startup.
    Ignored,
    /// It does not apply to Holdfast, for this reason.
    NotApplicable(&'static str),
    /// Only its default is accepted, for this reason.
    Rejected(&'static str),
}

/// One directive.
#[derive(Clone, Copy)]
pub struct Directive {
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
    pub support: Support,
    /// CONFIG GET shows it only by its full name.
    pub hidden: bool,
    /// Why each server of a deployment has its own value. `None`: the servers share one.
    pub(crate) local: Option<Local>,
}

impl Directive {
    /// The reason for rejecting this normalised value, if it is unsupported.
    pub(crate) fn rejection(&self, value: &[u8]) -> Option<&'static str> {
        match self.support {
            Support::Rejected(why) if value != self.default.as_bytes() => Some(why),
            _ => None,
        }
    }
}

/// A row of the table that has yet to state its scope, which each of the last four methods does.
pub(crate) struct Row(Directive);

impl Row {
    /// Adds an alias.
    pub(crate) const fn or(self, alias: &'static str) -> Self {
        Row(Directive { alias: Some(alias), ..self.0 })
    }

    /// Shown only by its full name.
    pub(crate) const fn hidden(self) -> Self {
        Row(Directive { hidden: true, ..self.0 })
    }

    /// A deployment sets it for all its servers.
    pub(crate) const fn shared(self) -> Directive {
        self.0
    }

    /// Each server has its own value, for this reason.
    pub(crate) const fn local(self, why: Local) -> Directive {
        Directive { local: Some(why), ..self.0 }
    }

    /// Makes it [`Access::Fixed`], and so local.
    pub(crate) const fn fixed(self) -> Directive {
        Directive { access: Access::Fixed, ..self.local(Local::Startup) }
    }

    /// Makes it [`Access::Protected`], and so local.
    pub(crate) const fn protected(self) -> Directive {
        Directive { access: Access::Protected, ..self.local(Local::Address) }
    }
}

type Name = &'static str;

pub(crate) const fn supported(name: Name, kind: Kind, default: Name, slot: FieldAccess) -> Row {
    row(name, kind, default, Support::Supported(slot))
}

pub(crate) const fn ignored(name: Name, kind: Kind, default: Name) -> Row {
    row(name, kind, default, Support::Ignored)
}

pub(crate) const fn not_applicable(name: Name, kind: Kind, default: Name, why: Name) -> Row {
    row(name, kind, default, Support::NotApplicable(why))
}

pub(crate) const fn rejected(name: Name, kind: Kind, default: Name, why: Name) -> Row {
    row(name, kind, default, Support::Rejected(why))
}

const fn row(name: Name, kind: Kind, default: Name, support: Support) -> Row {
    let access = Access::Mutable;
    Row(Directive { name, alias: None, kind, default, access, support, hidden: false, local: None })
}

/// The accessors of a field of [`Config`]. A second field receives a copy of the value.
macro_rules! slot {
    ($($field:ident).+) => {
        crate::directive::FieldAccess {
            get: |config| crate::field::Field::show(&config.$($field).+),
            set: |config, value| crate::field::Field::take(&mut config.$($field).+, value),
        }
    };
    ($($field:ident).+, $($copy:ident).+) => {
        crate::directive::FieldAccess {
            set: |config, value| {
                crate::field::Field::take(&mut config.$($field).+, value);
                config.$($copy).+ = config.$($field).+;
            },
            ..slot!($($field).+)
        }
    };
}
