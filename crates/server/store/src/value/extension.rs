//! State of a value that RDB version 10 cannot store.

/// A kind of such state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Extension {
    /// Hash fields with an expiry.
    FieldExpiry,
    /// A stream's idempotent IDs and their limits, or pending entries that XNACK has released.
    StreamState,
}

/// The extensions that some values use.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Extensions {
    /// [`Extension::FieldExpiry`].
    pub field_expiry: bool,
    /// [`Extension::StreamState`].
    pub stream_state: bool,
}

impl Extensions {
    /// The union of both.
    pub fn and(self, other: Extensions) -> Extensions {
        Extensions {
            field_expiry: self.field_expiry || other.field_expiry,
            stream_state: self.stream_state || other.stream_state,
        }
    }
}

impl From<Extension> for Extensions {
    fn from(extension: Extension) -> Self {
        Extensions {
            field_expiry: extension == Extension::FieldExpiry,
            stream_state: extension == Extension::StreamState,
        }
    }
}

/// What a table records about a value with an extension.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Tracking {
    pub(crate) extension: Extension,
    /// When a part of the value expires next, in Unix milliseconds.
    pub(crate) due: Option<u64>,
}
