//! What an import and a restore share: connections that carry values, and pipelined writes.

pub(crate) mod peer;
pub(crate) mod target;
