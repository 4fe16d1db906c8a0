//! Tests that the driver implements the contract of crate `machine`.

mod conformance;
mod connect;
mod event_loop;
mod process;
mod tls_links;

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Serialises the tests. A new driver's file thread copies the descriptor table, which would
/// briefly keep the sockets of another test open.
fn run_alone() -> MutexGuard<'static, ()> {
    static RUNNING: Mutex<()> = Mutex::new(());
    RUNNING.lock().unwrap_or_else(PoisonError::into_inner)
}
