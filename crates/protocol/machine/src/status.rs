//! What a state machine reports about itself for the metrics port.

use alloc::string::String;
use core::fmt::{Display, Write};

/// How much a [`Status`] must contain.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Detail {
    /// No fields. This takes constant time.
    Readiness,
    /// The fields too.
    Statistics,
}

/// The answer of [`Machine::status`](crate::Machine::status).
#[derive(Clone, Debug, Default)]
pub struct Status {
    /// Why clients should use another process, if they should.
    pub not_ready: Option<&'static str>,
    /// Whether remote clients are rejected, as in protected mode.
    pub local_only: bool,
    /// Whether a client has to have a [private](crate::is_private_address) address.
    pub private_only: bool,
    /// Lines of `name:value`, as in INFO.
    pub fields: String,
}

impl Status {
    /// Appends a field.
    pub fn field(&mut self, name: &str, value: impl Display) {
        let value = alloc::format!("{value}").replace(char::is_control, " ");
        // Writing to a String cannot fail.
        let _ = writeln!(self.fields, "{name}:{value}");
    }
}
