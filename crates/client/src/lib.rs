//! How a machine reaches another server, logs in and speaks to it.
//!
//! [`Reach`] is one attempt to connect to a [`Target`]. Over the connection go requests, AUTH with
//! [`Credentials`] first, and replies come back by the [`line()`]. When to try again, how long to
//! wait and what a reply means is the caller's business.
//!
//! Whoever watches over servers tells by a [`Route`] which of them a port stands for.
//!
//! Knows no clock, and nothing of what is asked for.
#![no_std]
#![forbid(unsafe_code)]
extern crate alloc;

mod reach;
mod route;
mod speech;

pub use reach::{Reach, Target};
pub use route::{Route, SlotMap};
pub use speech::{Credentials, Endless, line};
