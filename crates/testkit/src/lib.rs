//! What tests of whole programs share, whoever runs them.
//!
//! A program is started as its users start it, and every wait for it is bounded.

pub mod client;
pub mod connection;
pub mod cores;
pub mod measured;
pub mod npm;
mod package_cache;
pub mod peers;
pub mod pip;
pub mod ports;
mod pty;
mod relay;
mod script;
pub mod server;
pub mod tree;

pub use pty::Pty;
pub use relay::Relay;
pub use script::Script;

/// Does something again that was interrupted: a machine that is suspended interrupts whoever waits
/// with a time limit, and every reader here does.
pub fn retry_interrupted<T>(mut action: impl FnMut() -> std::io::Result<T>) -> std::io::Result<T> {
    loop {
        match action() {
            Err(error) if error.kind() == std::io::ErrorKind::Interrupted => {}
            result => return result,
        }
    }
}
