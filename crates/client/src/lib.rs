//! Outgoing connections for state machines: connecting, authenticating and reading reply lines.
//!
//! [`Reach`] is one attempt to connect to a [`Target`]. [`Credentials`] encodes AUTH, and
//! [`line()`] splits replies. Retries, timeouts and the meaning of replies are up to the caller.
//!
//! A Sentinel sends a [`Route`] to tell the proxy which server a port forwards to.
#![no_std]
#![forbid(unsafe_code)]
extern crate alloc;

mod reach;
mod route;
mod speech;

pub use reach::{Reach, Target};
pub use route::{Route, SlotMap};
pub use speech::{Credentials, Endless, line};
