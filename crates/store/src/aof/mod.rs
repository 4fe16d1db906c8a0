//! The append-only file: which files it consists of, and whether they are sound.
//!
//! Since Redis 7 it is a folder: a snapshot (the base), what was written since (the increments),
//! and a manifest that names them in order. Nothing here knows a file or a clock.

pub mod check;
mod encoder;
mod manifest;
mod stream;

pub use encoder::Encoder;
pub use manifest::{Flaw, Manifest, Part};
