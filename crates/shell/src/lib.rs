//! The production driver: it owns the sockets, files, clocks, threads and signals.
//!
//! A [`Driver`] runs one [`Machine`](machine::Machine) on the calling thread, with the guarantees
//! documented in the `machine` crate. Several drivers in one process run on separate threads and
//! exchange messages through a [`Post`].
//!
//! One event-loop iteration: poll, read both clocks, deliver what is ready (messages from other
//! threads, connections in batches, then the deadline), deliver `TurnEnd`, write. If reading takes
//! more than half a millisecond, an extra `TurnEnd` splits it. Other threads do file I/O, DNS
//! lookups and offloaded jobs and report through one channel; they never touch a state machine.
#![allow(unsafe_code)]

mod accept;
mod actions;
pub mod allocator;
mod background;
mod buffer;
mod clock;
mod conn;
mod connect;
mod courtesy;
pub mod crash;
mod driver;
mod files;
mod keeper;
mod log;
mod logs;
mod net;
mod notes;
mod offload;
mod options;
mod permitted;
mod post;
mod programs;
mod reading;
mod resolver;
mod round;
mod signals;
mod stream;
mod sys;
mod title;
mod tsc;
mod vitals;
mod writing;

pub use clock::stopwatch;
pub use driver::Driver;
pub use log::{RedisLog, Role};
pub use options::{Allocator, LogSink, Options};
pub use post::Post;
pub use programs::ChildOptions;
pub use sys::{SPARE_FILES, hang_up, make_room_for_files, most_open_files, raise_open_files};
