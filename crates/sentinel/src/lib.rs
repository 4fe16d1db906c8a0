//! Watchers that agree that a primary is dead, and appoint the next.
//!
//! A [`Sentinel`] watches *groups*: a primary, the replicas that it names, and the other Sentinels
//! that watch it too, which are found by what they say on a channel of the servers. It speaks to
//! redis-sentinel and redis-server as one of theirs.
//!
//! ```text
//! settings   what sentinel.conf says     file       the same, with what was learnt since
//! link       connections to one server   server     what is known of one server
//! group      a primary and its own       watch      who is down, for us and for all
//! learn      what servers answer         hello      what Sentinels say to each other
//! vote       who leads a failover        failover   its steps
//! handover   a manual failover           backoff    when a failover is retried
//! pause      CLIENT PAUSE on a primary   old_primary  one that returns during its failover
//! names      host name look-ups          identity   one entry for each server
//! routes     where plain clients go
//! serve      clients                     commands   SENTINEL
//! ```
//!
//! Knows no socket, file or clock: see `machine`.
#![forbid(unsafe_code)]

mod address;
mod backoff;
mod checks;
mod commands;
mod events;
mod failover;
mod file;
mod group;
mod handover;
mod hello;
mod identity;
mod info;
mod learn;
mod link;
mod monitor;
mod names;
mod old_primary;
mod overview;
mod pause;
mod periods;
mod pulse;
mod replies;
mod routes;
mod scripts;
mod sentinel;
mod serve;
mod server;
mod set;
mod settings;
mod vote;
mod watch;

pub use sentinel::{Place, Sentinel, Setup};
pub use settings::{Settings, Words};
