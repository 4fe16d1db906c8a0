//! Client sessions, admission checks, pub/sub, tracking, and the connection commands.
//!
//! A session belongs to one client connection and holds its decoder, protocol, database, name and
//! permissions. This crate knows nothing of data, replication or sockets.
#![forbid(unsafe_code)]

pub mod admission;
mod client;
pub mod gate;
mod introspect;
mod late;
mod lengths;
mod patterns;
mod renames;
mod session;
mod speak;
mod subscriptions;
mod tracking;
mod transaction;
mod wishes;

pub use admission::{Admission, Allowed};
pub use client::{Figures, Filter, Kind, describe};
pub use introspect::{command, exists};
pub use renames::Renames;
pub use session::{
    Awaited, Hearing, Label, Modes, Replies, Session, Sessions, Side, Times, Waiting, Written,
    is_local,
};
pub use speak::{Login, Mode, Spoken, speak, unknown_command, unknown_subcommand, wrong_arity};
pub use subscriptions::{Subscribed, Subscriptions, Topic};
pub use tracking::{Caches, Tracked, Tracking};
pub use transaction::{Queue, Requests, Transaction, Watching};
pub use wishes::track;
