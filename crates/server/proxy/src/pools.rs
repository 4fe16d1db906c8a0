//! Compatibility with twemproxy (nutcracker 0.5): configuration, key distribution and statistics.
//!
//! [`NutcrackerConfig`] is a parsed nutcracker.yml. Each [`Pool`] listens on one address, and its
//! [`Ring`] maps a key to the same server as nutcracker would, so existing data is found.
//! [`stats`] holds the counters of the stats port.

mod config;
pub(crate) mod filter;
mod hash;
mod ring;
pub mod stats;

pub use config::{
    EjectPolicy, Listen, NutcrackerConfig, Pool, PoolAddress, PoolConfigError, Server,
};
pub use hash::Hash;
pub use ring::{Distribution, Ring};
