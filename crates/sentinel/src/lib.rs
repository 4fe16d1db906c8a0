//! Redis Sentinel: monitors primaries, agrees with its peers that one is down, and promotes a
//! replica.
//!
//! A [`Sentinel`] monitors *groups*: a primary, the replicas that it lists, and the peer Sentinels
//! discovered on the servers' hello channel. It interoperates with redis-sentinel and redis-server.
//!
//! | Topic | Modules |
//! |---|---|
//! | sentinel.conf | `settings` (parsing), `file` (rewriting) |
//! | Monitored state | `group`, `server`, `identity`, `names` (DNS) |
//! | Monitoring | `link`, `watch` (SDOWN, ODOWN), `learn` (replies), `hello` |
//! | Failover | `vote`, `failover`, `handover`, `pause`, `old_primary`, `backoff` |
//! | Clients | `serve`, `commands`, `routes` (proxy ports) |
//!
//! The crate does no I/O and reads no clock: see `machine`.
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
