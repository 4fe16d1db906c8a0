//! Redis Sentinel: monitors primaries, agrees with its peers that one is down, and promotes a
//! replica.
//!
//! A [`Sentinel`] monitors *groups*: a primary, the replicas that it lists, and the peer Sentinels
//! discovered on the servers' hello channel. It interoperates with redis-sentinel and redis-server.
//!
//! | Topic | Modules |
//! |---|---|
//! | sentinel.conf | `settings` (parsing), `config_rewrite`, `saved_state` |
//! | Monitored state | `group`, `group_id`, `server`, `identity`, `dns` |
//! | Monitoring | `link`, `down_detection`, `reply_handlers`, `hello`, `notices` |
//! | Failover | `vote`, `failover`, `manual_failover`, `pause`, `old_primary`, `backoff` |
//! | Clients | `clients`, `commands`, `acl`, `proxy_routes` |
//! | Servers of a deployment | `lossless_failover` |
//!
//! The crate does no I/O and reads no clock: see `machine`.
#![forbid(unsafe_code)]

mod acl;
mod address;
mod backoff;
mod checks;
mod clients;
mod commands;
mod config_rewrite;
mod dns;
mod down_detection;
mod events;
mod failover;
mod group;
mod group_id;
mod heartbeat;
mod hello;
mod history;
mod identity;
mod info_command;
mod instance_fields;
mod link;
mod lossless_failover;
mod manual_failover;
mod monitor;
mod notices;
mod old_primary;
mod pause;
mod periods;
mod proxy_routes;
mod reply_handlers;
mod saved_state;
mod scripts;
mod sentinel;
mod server;
mod server_info;
mod set;
mod settings;
mod status;
mod timer;
mod tls;
mod vote;

pub use saved_state::merge_state;
pub use sentinel::{Sentinel, ServerConfig, Setup};
pub use session::event_log::file_name as history_file_name;
pub use settings::{Settings, Words};
pub use tls::Tls;
