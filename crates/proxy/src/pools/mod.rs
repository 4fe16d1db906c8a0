//! Compatibility with twemproxy (nutcracker 0.5): configuration, key distribution and statistics.
//!
//! [`Settings`] is a parsed nutcracker.yml. Each [`Pool`] listens on one address, and its [`Ring`]
//! maps a key to the same server as nutcracker would, so existing data is found. [`counts`] holds
//! the counters of the stats port.

pub mod counts;
pub(crate) mod filter;
mod hash;
mod ring;
mod settings;

pub use hash::Hash;
pub use ring::{Distribution, Ring};
pub use settings::{Eject, Listen, Place, Pool, Server, Settings, Wrong};
