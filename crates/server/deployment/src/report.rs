//! What a server reports about itself: the reply to DEPLOYMENT REPORT.

mod field;

use crate::declaration::Shape;
use crate::settings::{Login, Stamp, Version};
use field::Field;
use lossless::{Address, DeploymentId, ShardId, Sickness, WitnessId, WitnessRef};
use planner::Slots;
use std::fmt;
use wire::words::one_line;

/// A field that the previous release sends, and no release before it.
const REQUIRED_FIELD: &str = "settings";

/// Why a report is refused. Its text completes a sentence that names the sender.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReportError {
    /// The text is not a report.
    Invalid,
    /// The sender is older than the [previous release](wire::release::PREVIOUS).
    OlderRelease,
}

impl fmt::Display for ReportError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ReportError::Invalid => "has sent an invalid report",
            ReportError::OlderRelease => wire::release::TOO_OLD,
        })
    }
}

macro_rules! report {
    ($($(#[$doc:meta])* $name:ident: $type:ty,)*) => {
        /// A server's state. Its text form has one `name:value` line per field. Readers ignore
        /// unknown lines, and give missing fields their defaults.
        #[derive(Clone, PartialEq, Eq, Debug, Default)]
        pub struct Report {
            $($(#[$doc])* pub $name: $type,)*
        }

        impl Report {
            /// Parses the text form.
            ///
            /// # Errors
            /// Why the sender cannot be a peer.
            pub fn parse(text: &str) -> Result<Self, ReportError> {
                let mut report = Report::default();
                let fields = text.lines().filter_map(|line| line.split_once(':'));
                for (name, value) in fields.clone() {
                    match name {
                        $(stringify!($name) => {
                            report.$name = Field::parse(value).ok_or(ReportError::Invalid)?;
                        })*
                        _ => {}
                    }
                }
                let is_node_id = report.node.bytes().all(|byte| byte.is_ascii_alphanumeric());
                if !is_node_id || report.node.is_empty() {
                    Err(ReportError::Invalid)
                } else if fields.map(|(name, _)| name).all(|name| name != REQUIRED_FIELD) {
                    Err(ReportError::OlderRelease)
                } else {
                    Ok(report)
                }
            }
        }

        impl fmt::Display for Report {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                $(writeln!(f, "{}:{}", stringify!($name), one_line(&self.$name.show()))?;)*
                Ok(())
            }
        }
    };
}

report! {
    // Identity.
    /// `deployment-name`.
    name: String,
    /// The deployment that it has joined. Each generation has an ID of its own.
    deployment: Option<DeploymentId>,
    /// The IDs of that deployment's earlier generations.
    former_ids: Vec<DeploymentId>,
    /// It has stopped for good: see `authority::mode::Supersession`.
    is_superseded: bool,
    /// Its node ID.
    node: String,
    /// Its run ID.
    run: String,
    /// Its monotonic time in milliseconds, which an order has to repeat.
    clock: u64,
    /// Where the other servers reach it, once it knows that.
    address: Option<Address>,
    /// The name of its host, which orders the addresses of one entry of `deployment-peers`.
    hostname: String,

    // Directives.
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

    // Activity.
    /// The node that it wants as the manager while no primary is.
    vote: Option<String>,
    /// It is the manager by its lease: it serves the replica set, or the lowest slot.
    is_leader: bool,
    /// It is loading its files, or has no ID as a witness yet.
    is_starting: bool,
    /// It is migrating slots, failing over, shutting down or saving data that it is to discard.
    is_busy: bool,
    /// It has been asked to stop.
    is_stopping: bool,
    /// It delays that until the manager has replaced it: see [`Need`](crate::Need).
    is_retained: bool,
    /// It is going to be removed if it holds no data: see [`Order::ExpectRemoval`](crate::Order).
    expects_removal: bool,
    /// It has job workers, and holds their blocking pops because a member has asked for that.
    holds_pops: bool,

    // Replication.
    /// It has keys or functions.
    has_data: bool,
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

    // Lossless mode.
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
    /// The witnesses report that some copy holds the lease.
    is_served: bool,
    /// It is out of sync, and the witnesses report that no copy is serving.
    is_lost: bool,
    /// The node IDs in the in-sync set.
    copies: Vec<String>,
    /// The fewest copies with which its shard accepts writes and keeps its data in a restart.
    needed_copies: u16,
    /// What is wrong with its disk or its network.
    sickness: Option<Sickness>,

    // Memory and files.
    /// `maxmemory`, or the memory of its host if the data exceeds that.
    max_memory: u64,
    /// The bytes that count against that limit.
    used_memory: u64,
    /// It has evicted keys, as a full cache does.
    has_evicted: bool,
    /// It is a primary that exceeds that limit, and has not evicted keys yet.
    has_raised_limit: bool,
    /// Its previous process had a data file that this one has not found.
    has_lost_files: bool,
    /// `lossless-auto-takeover`.
    may_take_over: bool,

    // Witnesses.
    /// The shard's witnesses. Without a shard, the configured ones with ID 0.
    witnesses: Vec<WitnessRef>,
    /// These are being changed.
    is_changing_witnesses: bool,
    /// The shard's witnesses, while a majority of them answers and knows of no later record.
    current_witnesses: Vec<WitnessRef>,
    /// Its ID as a witness.
    witness: Option<WitnessId>,
    /// As a witness, it stores a shard that has had a replica.
    has_records: bool,
    /// The shards that it stores as a witness, and does not know to have slots in its cluster.
    slotless_shards: Vec<ShardId>,

    // The cluster.
    /// Its slots.
    slots: Slots,
    /// One of the other cluster nodes that it knows.
    neighbour: Option<String>,
    /// The nodes that it knows and cannot reach.
    failed_nodes: Vec<String>,
    /// Its client port and its bus port, as the cluster knows them.
    cluster_ports: Vec<u16>,
    // UPGRADE(0.4): its reports lack this field, which exempts it on the cluster bus.
    /// Its release authenticates the links of the cluster bus.
    authenticates_bus: bool,
    /// The number of shards for which the slots were last balanced; 0 before they are assigned.
    balanced_for: u16,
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

    // Settings.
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
    /// The number of nodes in its CLUSTER NODES.
    known_nodes: u16,
    /// A replica has stopped acknowledging, but its authenticated connection may still recover.
    has_silent_replica: bool,
    /// How it authenticates to the others. The last is used only where the others do not suffice.
    logins: Vec<Login>,
    /// The same after its next restart.
    saved_logins: Vec<Login>,
}

impl Report {
    /// Whether both servers have joined the same generation of one deployment.
    pub fn shares_deployment(&self, other: &Report) -> bool {
        self.deployment.is_some() && self.deployment == other.deployment
    }

    /// Whether it is in a shard or a witness of one. Any other member may have replaced a server
    /// that was lost together with a change of the settings.
    pub(crate) fn is_established(&self) -> bool {
        self.shard.is_some() || self.has_records
    }

    /// How many copies of its shard have to stay while others stop. One of the declared copies may
    /// always stop, because the shard could otherwise never be updated.
    pub(crate) fn copies_to_stay(&self) -> usize {
        usize::from(self.needed_copies).min(self.shape.replicas).max(1)
    }

    /// Whether it is in no shard, and is known to have no data.
    pub(crate) fn is_empty_spare(&self) -> bool {
        self.shard.is_none() && !self.has_data && !self.is_starting
    }

    /// Whether this server is in a later generation of `other`'s deployment.
    pub fn supersedes(&self, other: &Report) -> bool {
        other.deployment.is_some_and(|id| self.former_ids.contains(&id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_survives_its_text_form() {
        let report = Report {
            node: "ab12".into(),
            deployment: Some(DeploymentId(7)),
            address: Address::parse("[::1]:7000"),
            zone: "west: 1".into(),
            shape: Shape { is_cluster: true, shards: 3, replicas: 1 },
            slots: (0..10).chain([16383]).collect(),
            witnesses: WitnessRef::parse("5@w:1").into_iter().collect(),
            is_serving: true,
            ..Report::default()
        };
        assert_eq!(Report::parse(&format!("{report}later:1\n")), Ok(report));
    }

    #[test]
    fn a_report_without_settings_is_from_an_older_release() {
        assert_eq!(Report::parse("name:shop\nnode:ab12\n"), Err(ReportError::OlderRelease));
    }

    #[test]
    fn text_cannot_add_a_field() {
        let report =
            Report { node: "a".into(), zone: "x\nis_leader:true".into(), ..Report::default() };
        assert!(!report.to_string().lines().any(|line| line == "is_leader:true"));
        for damaged in ["", "node:a b", "node:a\nslots:9 1", "node:a\nslots:0 16384"] {
            assert_eq!(Report::parse(damaged), Err(ReportError::Invalid), "{damaged}");
        }
    }
}
