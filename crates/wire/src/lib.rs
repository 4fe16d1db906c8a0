//! What both ends of a socket must agree on.
//!
//! Pure and `no_std`: bytes in, values out, and back. It knows nothing of sockets, clocks or data.
#![no_std]
#![forbid(unsafe_code)]
extern crate alloc;
#[cfg(test)]
extern crate std;

pub mod bus;
pub mod command;
mod error;
pub mod extent;
pub mod glob;
pub mod number;
pub mod reply;
pub mod request;
pub mod saved;
pub mod sentinel;
pub mod slot;
pub mod value;
pub mod words;

pub use error::ProtocolError;

/// The version of Redis whose behaviour clients find here.
pub const REDIS_VERSION: &str = "7.2.4";

/// The version of Holdfast.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
