//! I/O threads: they read, decrypt and parse the requests of clients, and write the replies.
//!
//! The state machine and the rest of the driver, together the *executor*, are behind a lock that an
//! I/O thread only tries. If it gets the lock it executes its batch itself; otherwise the holder
//! does. `docs/internals/threads.md` has the rules.

mod batch;
mod clients;
mod commands;
mod execution;
mod inbox;
mod lock;
mod placement;
mod pool;
mod worker;

pub(crate) use placement::Threaded;
pub(crate) use pool::{IoThreads, SharedExecutor};

/// The primitives of `lock` and `inbox`. Their tests explore every interleaving with loom's.
mod sync {
    #[cfg(test)]
    pub(super) use loom::sync::{Condvar, Mutex, MutexGuard, atomic::AtomicBool};
    #[cfg(not(test))]
    pub(super) use std::sync::{Condvar, Mutex, MutexGuard, atomic::AtomicBool};
}
