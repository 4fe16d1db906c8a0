//! Proxies that give a stable address to clients without Sentinel or cluster support.
//!
//! A [`Forwarder`] is a TCP proxy: it forwards each connection to the current target of its port.
//! It receives the targets as [`Route`](client::Route) messages from a Sentinel in the same
//! process, or from a [`Scout`] that polls Sentinels.
//!
//! A [`Relay`] is a request-level proxy: it routes each request by key to a server of a cluster or
//! a twemproxy pool, over connections that clients share. Replies keep the order of the requests.
#![forbid(unsafe_code)]

mod forwarder;
mod marks;
mod pairs;
mod poller;
pub mod pools;
mod ports;
mod relay;
mod scout;

pub use forwarder::{Forwarder, Setup};
pub use marks::Marks;
pub use relay::{Front, Relay, Seeds, Servers, Setup as RelaySetup};
pub use scout::{Quest, Scout};
