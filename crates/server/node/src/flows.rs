//! Flows that involve several components of the node, one per file.
//!
//! Every change of the dataset passes through `commit`, and every change of the role through
//! `role`. `access` decides whether the node may read or write. The other files cover replication
//! (the link to the primary, full syncs), persistence (saving, loading, the AOF, restart recovery),
//! eviction, reconfiguration, control plane messages, atomic slot migration, push messages, the
//! event history and shutdown.

mod access;
mod aof;
mod aof_reload;
mod apply;
mod busy_script;
mod capacity;
mod commit;
mod control_plane;
mod cron;
mod damaged_files;
mod delete_slots;
mod eviction;
mod flushall;
mod foreign_indexes;
mod full_sync;
mod hash_seed;
mod history;
mod hooks;
mod loading;
mod long_write;
mod notifications;
pub(crate) mod primary_link;
mod reconfigure;
mod recovery;
mod replicated_scripts;
mod role;
mod saving;
mod sentinels;
mod shared_scripts;
mod shutdown;
mod slot_migration;
mod stream_notes;

pub(crate) use hooks::earliest;
pub(crate) use shutdown::ExitTiming;
