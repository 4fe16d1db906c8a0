//! Wire formats and shared definitions: RESP, the cluster bus, the command table and hash slots.
//!
//! The crate is `no_std` and only encodes and decodes. It does no I/O and reads no clock.
#![no_std]
#![forbid(unsafe_code)]
extern crate alloc;
#[cfg(test)]
extern crate std;

pub mod bus;
pub mod command;
mod error;
pub mod glob;
pub mod maintenance;
pub mod number;
pub mod percent;
pub mod proxied;
pub mod release;
pub mod reply;
pub mod reply_scanner;
pub mod request;
pub mod resumable;
pub mod sentinel;
pub mod slot;
pub mod text_file;
pub mod value;
pub mod words;

pub use error::ProtocolError;

/// The Redis version that Holdfast reports to clients. Libraries refuse client-side caching below
/// 7.4. From 8.0 on they expect the modules and data types that come with Redis 8.
pub const REDIS_VERSION: &str = "7.4.0";

/// The Valkey version whose commands and files Holdfast supports. Valkey sends a replica that does
/// not report it an older RDB format, and fails if that cannot hold the data.
pub const VALKEY_VERSION: &str = "9.1.0";

/// The version of Holdfast.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
