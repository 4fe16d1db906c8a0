//! The groups of a report's fields. In the text form, each field has only its own name.

use super::field::Field;
use super::states::{Lifecycle, Service};
use crate::declaration::Shape;
use crate::settings::{Login, Stamp, Version};
use lossless::{ShardId, Sickness, WitnessId, WitnessRef};
use planner::Slots;
use std::fmt;
use wire::words::one_line;

macro_rules! group {
    (
        $(#[$group_doc:meta])* $group:ident;
        $($(#[$doc:meta])* $name:ident: $type:ty,)*
        $(; $(#[$state_doc:meta])* $state:ident: $state_type:ty,)?
    ) => {
        $(#[$group_doc])*
        #[derive(Clone, PartialEq, Eq, Debug, Default)]
        pub struct $group {
            $($(#[$doc])* pub $name: $type,)*
            $($(#[$state_doc])* pub $state: $state_type,)?
        }

        impl $group {
            /// Sets the field of this name, if it has one. Returns `None` if the value is invalid.
            pub(super) fn read(&mut self, name: &str, value: &str) -> Option<()> {
                match name {
                    $(stringify!($name) => self.$name = Field::parse(value)?,)*
                    _ => {
                        $(self.$state.read(name, value)?;)?
                    }
                }
                Some(())
            }
        }

        impl fmt::Display for $group {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                $(writeln!(f, "{}:{}", stringify!($name), one_line(&self.$name.show()))?;)*
                $(self.$state.fmt(f)?;)?
                Ok(())
            }
        }
    };
}

group! {
    /// The directives that the manager needs.
    Directives;
    /// `deployment-host`.
    host: String,
    /// `availability-zone`.
    zone: String,
    /// The topology that it declares.
    shape: Shape,
    /// A checksum of each entry of its `deployment-peers`.
    peers: Vec<u64>,
    /// `deployment-witness-only`.
    is_witness_only: bool,
    /// `deployment-paused`.
    is_paused: bool,
    /// `lossless-auto-takeover`.
    may_take_over: bool,
}

group! {
    /// What the server is doing.
    Activity;
    /// The node that it wants as the manager while no primary is.
    vote: Option<String>,
    /// It is the manager by its lease: it serves the replica set, or the lowest slot.
    is_leader: bool,
    /// It is loading its files, or has no ID as a witness yet.
    is_starting: bool,
    /// It is migrating slots, failing over, shutting down or saving data that it is to discard.
    is_busy: bool,
    /// It is going to be removed if it holds no data: see [`Order`](crate::Order).
    expects_removal: bool,
    /// It has job workers, and holds their blocking pops because a member has asked for that.
    holds_pops: bool,
    ;
    /// Whether it is stopping.
    lifecycle: Lifecycle,
}

group! {
    /// Its data and its role.
    Replication;
    /// It has keys or functions.
    has_data: bool,
    /// Its previous process had a data file that this one has not found.
    has_lost_files: bool,
    /// It is a replica.
    is_replica: bool,
    /// The node ID of its primary, in a cluster.
    primary: Option<String>,
    /// Its replication link is up.
    is_linked: bool,
    /// Its configuration lets it replace a primary.
    is_electable: bool,
    /// Its replication ID, and the previous one.
    replication_ids: Vec<String>,
    /// Its replication offset.
    offset: u64,
}

group! {
    /// Its copy of a lossless shard.
    Lossless;
    /// Its lossless shard.
    shard: Option<ShardId>,
    /// The term of its record.
    term: u64,
    /// The term of its data; 0 if it has none from this shard.
    data_term: u64,
    /// It holds the shard's lease.
    is_serving: bool,
    /// Its copy is in the in-sync set, as far as it knows.
    is_in_sync: bool,
    /// The node IDs in the in-sync set.
    copies: Vec<String>,
    /// The fewest copies with which its shard accepts writes and keeps its data in a restart.
    needed_copies: u16,
    /// What is wrong with its disk or its network.
    sickness: Option<Sickness>,
    /// The shard's witnesses. Without a shard, the configured ones with ID 0.
    witnesses: Vec<WitnessRef>,
    /// These are being changed.
    is_changing_witnesses: bool,
    /// The shard's witnesses, while a majority of them answers and knows of no later record.
    current_witnesses: Vec<WitnessRef>,
    ;
    /// What the witnesses report about its shard.
    service: Service,
}

group! {
    /// Its memory.
    Memory;
    /// `maxmemory`, or the memory of its host if the data exceeds that.
    max_memory: u64,
    /// The bytes that count against that limit.
    used_memory: u64,
    /// It has evicted keys, as a full cache does.
    has_evicted: bool,
    /// It is a primary that exceeds that limit, and has not evicted keys yet.
    has_raised_limit: bool,
}

group! {
    /// What it stores as a witness.
    AsWitness;
    /// Its ID as a witness.
    witness: Option<WitnessId>,
    /// As a witness, it stores a shard that has had a replica.
    has_records: bool,
    /// The shards that it stores as a witness, and does not know to have slots in its cluster.
    slotless_shards: Vec<ShardId>,
}

group! {
    /// Its view of the cluster.
    Cluster;
    /// Its slots.
    slots: Slots,
    /// One of the other cluster nodes that it knows.
    neighbour: Option<String>,
    /// The nodes that it knows and cannot reach.
    failed_nodes: Vec<String>,
    /// The number of nodes in its CLUSTER NODES.
    known_nodes: u16,
    /// Its client port and its bus port, as the cluster knows them.
    cluster_ports: Vec<u16>,
    // UPGRADE(0.4): its reports lack this field, which exempts it on the cluster bus.
    /// Its release authenticates the links of the cluster bus.
    authenticates_bus: bool,
    /// The number of shards for which the slots were last balanced; 0 before they are assigned.
    balanced_for: u16,
}

group! {
    /// Its function libraries.
    Functions;
    // UPGRADE(0.4): the version is optional only because its reports have none.
    /// The latest update of the function libraries that it has seen; `None` if its release takes
    /// no updates.
    library_version: Option<Version>,
    /// The number of its function libraries.
    library_count: u64,
    /// A hash of their code.
    library_digest: String,
    /// It has no update to send, and its libraries have not changed for longer than a proxy tries
    /// to deliver a command.
    has_settled_libraries: bool,
}

group! {
    /// Its search indexes.
    Search;
    // UPGRADE(0.4): the digest is optional only because its reports have none.
    /// A hash of their definitions; `None` if its release has no search.
    index_digest: Option<String>,
}

group! {
    /// The shared settings and users, and what proves them current.
    Shared;
    /// The settings that it has applied.
    settings: Stamp,
    /// The settings that it has on disk.
    saved_settings: Stamp,
    /// A recovery has given it up, or it has not finished asking its peers whether one has.
    may_be_superseded: bool,
    /// They include users.
    overrides_users: bool,
    /// Its files define no user except `default` and the servers' own.
    lacks_users: bool,
    /// It is turning its users into settings, which a new server has to find when it joins.
    is_sharing_users: bool,
    /// The node IDs of the servers that have lately polled it, except those in its CLUSTER NODES.
    /// Processes that share a node ID are listed by their run IDs.
    pollers: Vec<String>,
    /// A replica has stopped acknowledging, but its authenticated connection may still recover.
    has_silent_replica: bool,
    /// How it authenticates to the others. The last is used only where the others do not suffice.
    logins: Vec<Login>,
    /// The same after its next restart.
    saved_logins: Vec<Login>,
}
