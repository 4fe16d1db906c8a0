//! The append-only file (AOF): manifest, base encoding and validation.
//!
//! Since Redis 7 the AOF is a directory with a base file, incremental files, and a manifest that
//! lists them in order. This module does no I/O and reads no clock.

pub mod check;
pub mod checksum;
mod encoder;
mod manifest;
mod stream;

pub use encoder::Encoder;
pub use manifest::{AofFile, Manifest, ManifestError};

/// Begins the annotation that `check-aof --truncate-to-timestamp` appends, so that the server can
/// tell a deliberate truncation from lost writes. A unique number follows.
pub const RESTORE_ANNOTATION: &str = "#RESTORE:";
