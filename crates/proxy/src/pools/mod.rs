//! What stands in for twemproxy (nutcracker 0.5): its file, where it puts keys, what it counts.
//!
//! [`Settings`] is a nutcracker.yml. A [`Pool`] of it listens at one place, and a [`Ring`] says
//! which of its servers has a key: the very one that nutcracker would take, since data lies there
//! already. [`counts`] holds what its stats port tells.

pub mod counts;
pub(crate) mod filter;
mod hash;
mod ring;
mod settings;

pub use hash::Hash;
pub use ring::{Distribution, Ring};
pub use settings::{Eject, Listen, Place, Pool, Server, Settings, Wrong};
