//! Client sessions, admission checks, ACL, pub/sub, tracking, the connection commands, and the
//! event history.
//!
//! A session belongs to one client connection and holds its decoder, protocol, database, name and
//! permissions. This crate knows nothing of data, replication or sockets.
#![forbid(unsafe_code)]

pub mod acl;
pub mod admission;
mod client;
mod client_filter;
mod client_settings;
mod client_tracking;
mod connection;
mod deferred;
pub mod event_log;
mod fieldsets;
pub mod gate;
mod introspect;
mod patterns;
mod prefix_lengths;
mod pubsub;
mod renames;
mod reply_log;
mod session;
pub mod tls;
mod tracking;
mod transaction;

pub use admission::{Admission, Allowed};
pub use client::{ClientStats, ClientType, client_info, describe};
pub use client_filter::ClientFilter;
pub use client_settings::ClientSettings;
pub use client_tracking::track;
pub use connection::{
    Handled, Mode, ServerContext, connection_command, hello_options, unknown_command,
    unknown_subcommand, wrong_arity,
};
pub use fieldsets::Fieldsets;
pub use introspect::{command, exists};
pub use patterns::literal_prefix;
pub use pubsub::{Delivery, Subscribed, Subscriptions, Topic};
pub use renames::Renames;
pub use reply_log::{MAX_LOG_LEN, ReplyLog, ReplyRecorder, ReplyRun, Resumable};
pub use session::{
    Activity, Awaited, Label, LastWrite, Modes, PushState, Replies, Session, Sessions, Side,
    Waiting, is_local,
};
pub use tracking::{Tracking, TrackingMode, TrackingState};
pub use transaction::{Queue, Requests, Transaction, WatchedKey, WatchedKeys};
