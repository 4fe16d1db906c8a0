//! Addresses that stay, for clients that know nothing of deployments.
//!
//! A [`Forwarder`] listens on ports, and passes each connection on, byte by byte, to the server
//! that the port stands for at the moment. Whoever watches over these servers tells it by
//! [`Route`](client::Route)s: a Sentinel, or a [`Scout`] that asks Sentinels.
//!
//! A [`Relay`] passes requests on, one by one: each to the server that has its keys, of a cluster
//! or of a pool, over connections that clients share. The replies come back in order.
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
