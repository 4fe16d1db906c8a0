//! Outgoing connections for state machines: connecting, authenticating and reading reply lines.
//!
//! [`ConnectAttempt`] is one attempt to connect to a [`Target`]. [`Credentials`] encodes AUTH, and
//! [`line()`] splits replies. Retries, timeouts and the meaning of replies are up to the caller.
//!
//! A Sentinel sends a [`Route`] to tell the proxy which server a port forwards to.
#![no_std]
#![forbid(unsafe_code)]
extern crate alloc;

mod connect;
mod drain;
mod protocol;
mod route;

pub use connect::{ConnectAttempt, Target};
pub use drain::{
    ClientsMoved, DRAIN_TIME, KeepClients, MaintenanceAddress, MoveClients, is_blocking_pop,
};
pub use protocol::{Credentials, LineTooLong, line};
pub use route::{
    DeploymentMap, HoldRoute, ProxyTransport, ReplicaSetRoute, Route, RouteTls, ShardRoute, SlotMap,
};
