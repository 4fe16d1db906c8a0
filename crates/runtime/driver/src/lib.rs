//! The production driver: it owns the sockets, files, clocks, threads and signals.
//!
//! A [`Driver`] runs one [`Machine`](machine::Machine) on the calling thread, with the guarantees
//! documented in the `machine` crate. Several drivers in one process run on separate threads and
//! exchange messages through a [`Mailboxes`].
//!
//! One event-loop iteration: poll, read both clocks, deliver what is ready (messages from other
//! threads, connections in batches, then the deadline), deliver `TurnEnd`, write. If reading takes
//! more than half a millisecond, an extra `TurnEnd` splits it. Other threads do file I/O, DNS
//! lookups, TLS handshakes and offloaded jobs and report through one channel; they never touch a
//! state machine. With [`Options::io_threads`], further threads serve the clients and take turns
//! with the calling thread at running the state machine.
#![allow(unsafe_code)]

mod accept;
mod actions;
pub mod affinity;
pub mod allocator;
mod aof_writer;
mod buffer;
mod children;
mod clock;
mod closing;
mod conn;
mod connect;
pub mod crash;
mod driver;
mod executor;
mod file_removal;
mod files;
mod handshakes;
mod io_threads;
mod log;
mod mailbox;
mod memory_keeper;
mod net;
mod notifications;
mod offload;
mod options;
mod pipe;
mod process_metrics;
mod read_batch;
mod reading;
mod resolver;
mod scheduling;
mod seccomp;
mod signals;
mod silence;
mod stream;
mod sys;
mod title;
mod tls_conns;
mod tsc;
mod tunnel;
mod work_budget;
mod writing;

pub use children::ChildOptions;
pub use clock::stopwatch;
pub use driver::Driver;
pub use log::{LogStyle, RedisLog};
pub use mailbox::Mailboxes;
pub use net::tcp_listener;
pub use options::{Allocator, LogSink, MetricsServer, Options};
pub use process_metrics::memory_capacity;
pub use sys::{
    SPARE_FILES, max_open_files, preallocate_fd_table, raise_open_files, shutdown_sockets,
};
pub use title::show as set_title;
pub use tls::Context as TlsContext;
