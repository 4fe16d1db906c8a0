//! Flows that involve several components of the node, one per file.
//!
//! Every change of the dataset passes through `commit`. The other files cover replication (role
//! changes, the link to the primary, full syncs), persistence (saving, loading, the AOF, restart
//! recovery), eviction, reconfiguration, control plane messages, push messages and shutdown.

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
