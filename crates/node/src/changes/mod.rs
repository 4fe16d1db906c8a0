//! What concerns several parts at once: each file is one flow through them.
//!
//! `commit` is the funnel that every change of the data passes. `role` is whom we follow, `link`
//! what our primary says, `syncs` are snapshots from it and to our replicas, `saving` and `loading`
//! files, `aof` is the append-only one, `room` makes place in memory, `settings` takes over other
//! ones, `mail` is the control plane's, `telling` is what clients are told unasked, `busy` what
//! goes on beside a script, `recovery` applies the restart policy, `ending` is the end of the
//! process.

mod aof;
mod apply;
mod busy;
mod commit;
mod ending;
mod flushing;
mod hooks;
pub(crate) mod link;
mod loading;
mod mail;
mod recovery;
mod reloading;
mod role;
mod room;
mod saving;
mod settings;
mod syncs;
mod telling;
mod verbatim;

pub(crate) use ending::Over;
