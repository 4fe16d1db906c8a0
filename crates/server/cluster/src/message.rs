//! The messages between the control plane and the data plane of one server.
//!
//! Three rules make any message delay safe (see ARCHITECTURE.md). Authority expires by itself: a
//! lease runs out, so a late message can only cause a rejection. A change is announced to peers
//! only after the data plane has applied it ([`ToCluster::Applied`]). Facts about the data are
//! requested behind a fence ([`ToNode::Freeze`]), never cached.

use crate::markers::Job;
use crate::topology::{Lease, NodeId, Topology};
use crate::{BusAccess, Config};
use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use machine::Instant;
use wire::bus::SlotSet;

/// From the control plane to the data plane.
#[derive(Clone, Debug)]
pub enum ToNode {
    /// The topology to serve from now on. A new generation is answered by [`ToCluster::Applied`].
    Topology(Arc<Topology>),
    /// Until when this primary may write. Sent on every change.
    Lease(Lease),
    /// Drain the link to the primary, apply nothing more from it, and answer
    /// [`ToCluster::Frozen`]. Holds until the next [`ToNode::ReplicateFrom`] or
    /// [`ToNode::Promote`], or [`ToNode::Thaw`].
    Freeze {
        /// The election it is for.
        epoch: u64,
        /// The primary's process has exited: answer only once its stream has ended.
        to_the_end: bool,
    },
    /// Run an [external election](ExternalElection) in place of a vote. Answered by
    /// [`ToCluster::Elected`] or [`ToCluster::NotElected`].
    RequestElection {
        /// An operator has requested the failover, so the primary may be working.
        is_manual: bool,
    },
    /// The election was not won: resume applying the replication stream.
    Thaw,
    /// Pause all writes, including expiry and replication PINGs, and answer
    /// [`ToCluster::PausedAt`].
    PauseWrites,
    /// Resume writes.
    ResumeWrites,
    /// Send a [`ToCluster::State`] now.
    ReportState,
    /// Replicate from this primary, which owns the shard's slots.
    ReplicateFrom {
        /// The primary.
        id: NodeId,
        /// Its address.
        ip: String,
        /// Its client port.
        port: u16,
        /// This node was a primary, or a replica in another shard. Its data counts for no election
        /// until it has synced.
        is_new_shard: bool,
        /// How this node's data is related to the primary's.
        lineage: Lineage,
    },
    /// A recovering primary is to copy lost writes from its best replica.
    CopyFromReplica,
    /// Replicas from which a copy has failed may be tried again.
    RetryCopies,
    /// Stop replicating and become a primary.
    Promote(Promotion),
    /// This replica has failed to replace its primary.
    FailoverAborted {
        /// Why, for the event history.
        reason: String,
    },
    /// This replica has left its shard: stop replicating and discard the former primary's data.
    Leave,
    /// Append a slot migration note to the replication stream for the replicas' control planes, and
    /// answer [`ToCluster::Noted`] when they have it.
    Note {
        /// The command that waits for the note, or zero.
        number: u64,
        /// The note.
        text: String,
    },
    /// According to nodes.conf, this primary had given slots away. Precedes the first topology.
    ResumeGive(Box<Job>),
    /// An answer to [`ToCluster::Migration`]: at once, and again when nodes.conf is saved.
    MigrationApplied {
        /// The number of the report.
        number: u64,
        /// Whether nodes.conf has it.
        is_saved: bool,
        /// This node's config epoch when it applied the report. No later one claims given slots.
        epoch: u64,
    },
    /// The answer to [`ToCluster::Claim`], once the claim is saved and announced. The topology
    /// shows which slots this node got.
    Claimed {
        /// The request ID.
        number: u64,
        /// False if a later attempt may get more of them.
        is_decided: bool,
    },
    /// All nodes that recoveries have given up, as nodes.conf has them. This node may be one.
    GivenUp(Vec<NodeId>),
    // UPGRADE(0.4): it does not authenticate.
    /// A node of the cluster has not authenticated, and may have been rolled back to an older
    /// release. Answered by [`ToCluster::Exempt`] if a poll shows that.
    RefusedNode,
    /// A Pub/Sub message published on another node.
    Message(Message),
    /// Progress with [`ToCluster::Messages`], reported in steps of [`REPORT_STEP`].
    Forwarded {
        /// The size of the messages that were put on the links since the last report.
        bytes: u64,
        /// The memory that the send buffers of all links take, at most.
        queued: u64,
    },
    /// The RESP-encoded reply to [`ToCluster::Command`]. It is the same in RESP2 and RESP3 except
    /// for LINKS, whose second argument is the protocol version.
    Reply {
        /// The request ID.
        number: u64,
        /// Encoded reply.
        reply: Vec<u8>,
    },
}

/// From the data plane to the control plane.
#[derive(Clone, Debug)]
pub enum ToCluster {
    /// The data plane serves the topology of this generation.
    Applied {
        /// [`Topology::generation`].
        generation: u64,
    },
    /// The answer to [`ToNode::Freeze`].
    Frozen {
        /// The election it is for.
        epoch: u64,
        /// The replication offset applied so far.
        offset: u64,
        /// How long ago the link to the primary last carried anything, in milliseconds; `None`
        /// when this node never had the primary's data.
        data_age_ms: Option<u64>,
    },
    /// The answer to [`ToNode::PauseWrites`].
    PausedAt {
        /// The replication offset at which writes stopped.
        offset: u64,
    },
    /// Sent instead of [`ToCluster::State`] while data is being loaded.
    Loading,
    /// Sent ten times a second, and when the link goes up or down.
    State {
        /// The replication offset, produced or applied.
        offset: u64,
        /// Whether the replication link is up (true on a primary).
        linked: bool,
        /// How long ago the link last carried anything, in milliseconds.
        data_age_ms: Option<u64>,
        /// Whether this is a replica that cannot serve clients yet.
        loading: bool,
        /// Whether the shard is elected externally.
        external_election: ExternalElection,
        /// It is sick or short of memory, so an eligible sibling should replace the primary.
        is_last_choice: bool,
        /// When the lease from its external election ends or has ended.
        external_lease_end: Instant,
    },
    /// This replica has won an external election, whether or not the control plane has requested
    /// one. It claims the slots without votes.
    Elected {
        /// The primary that it replaces.
        primary: NodeId,
        /// The cause, unless the control plane has asked.
        cause: Option<FailoverCause>,
    },
    /// It has lost that election.
    NotElected {
        /// Why, for the log and the event history.
        reason: String,
    },
    /// Follows each [`ToCluster::State`] of a recovering primary.
    Recovery(RecoveryReport),
    /// The process is about to exit.
    Leaving,
    /// Directives were changed.
    Settings(Box<Config>),
    /// A CLUSTER subcommand that changes something: MEET, ADDSLOTS, ADDSLOTSRANGE, DELSLOTS,
    /// DELSLOTSRANGE, FLUSHSLOTS, SETSLOT, REPLICATE, FORGET, RESET, SET-CONFIG-EPOCH, BUMPEPOCH,
    /// SAVECONFIG, COUNT-FAILURE-REPORTS; and LINKS. Answered by [`ToNode::Reply`] once it is done.
    Command {
        /// The request ID.
        number: u64,
        /// The arguments after CLUSTER.
        words: Vec<Vec<u8>>,
        /// The data plane's state when it sent the command.
        held: DataPlaneState,
    },
    /// The outcome of the note that a command waits for.
    Noted {
        /// That command's request ID.
        number: u64,
        /// The replicas that are in sync have it. Otherwise one of them is silent and the lease has
        /// expired.
        committed: bool,
        /// A replica has it, so it survives this node even if nodes.conf lacks it.
        kept: bool,
    },
    /// A slot migration note from the primary's replication stream.
    Note {
        /// The note.
        text: String,
    },
    /// The shard's atomic slot migrations have changed. Answered by [`ToNode::MigrationApplied`].
    Migration {
        /// Rises with each report.
        number: u64,
        /// The new state.
        report: Box<MigrationReport>,
    },
    /// This replica has applied a marker that changes which slots its shard has.
    Ownership {
        /// Slots that were given away, and that the primary has seen claimed.
        passed_on: Box<SlotSet>,
        /// Slots that the shard has taken.
        taken: Box<SlotSet>,
    },
    /// Claim the slots of a committed TAKE marker. Answered by [`ToNode::Claimed`].
    Claim {
        /// The request ID.
        number: u64,
        /// The job in the marker.
        job: Box<Job>,
        /// The source has just shown that it still waits for this claim.
        is_offered: bool,
    },
    /// Pub/Sub messages published on this node.
    Messages(Vec<Message>),
    /// Progress with [`ToNode::Message`], reported in steps of [`REPORT_STEP`].
    Delivered {
        /// The size of the messages that were delivered since the last report.
        bytes: u64,
    },
    /// Close the links to a node, from it, or both.
    Unlink {
        /// The node.
        id: NodeId,
        /// This node's outbound link to the peer.
        to: bool,
        /// Its link to us.
        from: bool,
    },
    /// A member of this node's deployment has answered at this address.
    Introduce {
        /// Its node ID.
        id: NodeId,
        /// Its IP address.
        ip: String,
        /// Its client port and its bus port.
        ports: (u16, u16),
    },
    /// The passwords or the membership have changed.
    Access(BusAccess),
    // UPGRADE(0.4): it does not authenticate.
    /// This server of the deployment has reported a release that cannot authenticate on the bus.
    Exempt(NodeId),
    /// Remove these nodes from the cluster for good. Answered by [`ToNode::GivenUp`].
    GiveUp(Vec<NodeId>),
    /// Sets the DEBUG filter for bus packets.
    Filter(PacketFilter),
    /// A barrier: answered with OK by [`ToNode::Reply`] once the data plane has applied all earlier
    /// changes. It does not wait for the disk.
    Fence {
        /// The request ID.
        number: u64,
    },
    /// The CLUSTER subcommands of a transaction, run together and answered with one array.
    Transaction {
        /// The request ID.
        number: u64,
        /// Each command's arguments after CLUSTER, and the data plane's state.
        commands: Vec<(Vec<Vec<u8>>, DataPlaneState)>,
    },
}

/// What the control plane needs to know of the shard's atomic slot migrations.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MigrationReport {
    /// The job whose slots the shard has given away, until it sees them claimed.
    pub given: Option<Job>,
    /// The name of this node's outgoing job.
    pub export: Option<NodeId>,
    /// The name of the last job whose slots the shard is importing or has taken.
    pub import: Option<NodeId>,
}

/// Whether a shard's primary is elected outside the control plane, and whether this node can win.
///
/// The data plane then runs the election, and the winner claims the slots without votes. The
/// control plane does not know how that election works. It relies on two properties: every
/// eligible node has all acknowledged writes, and two winners never serve at the same time.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ExternalElection {
    /// The cluster's primaries vote, as in Redis.
    #[default]
    Off,
    /// This node can win.
    Eligible,
    /// It may lack acknowledged writes, and cannot be promoted.
    Ineligible,
}

impl ExternalElection {
    /// Whether the shard is elected externally.
    pub fn is_on(self) -> bool {
        self != ExternalElection::Off
    }
}

/// How a replica came to replace its primary, for the event history.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Promotion {
    /// Why the primary was replaced.
    pub cause: FailoverCause,
    /// When it last sent a bus packet or, in a manual failover, was asked to pause writes.
    pub last_contact: Option<Instant>,
    /// The new config epoch.
    pub epoch: u64,
    /// The votes received.
    pub votes: usize,
    /// The votes needed.
    pub quorum: usize,
}

/// Why a replica replaces its primary.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FailoverCause {
    /// The primary's process has exited.
    Crash,
    /// The primary stopped answering.
    Timeout,
    /// The primary restarted, and its data may be stale.
    Restart,
    /// The primary has asked to be replaced, because of its disk or its network.
    Sick,
    /// CLUSTER FAILOVER or FAILOVER.
    Manual,
    /// CLUSTER FAILOVER FORCE.
    Force,
    /// CLUSTER FAILOVER TAKEOVER.
    Takeover,
    /// REPLICAOF NO ONE, outside a cluster.
    Replicaof,
    /// LOSSLESS TAKEOVER.
    LosslessTakeover,
}

impl FailoverCause {
    /// The name in the event history.
    pub fn name(self) -> &'static str {
        match self {
            FailoverCause::Crash => "crash",
            FailoverCause::Timeout => "timeout",
            FailoverCause::Restart => "restart",
            FailoverCause::Sick => "sick",
            FailoverCause::Manual => "manual",
            FailoverCause::Force => "force",
            FailoverCause::Takeover => "takeover",
            FailoverCause::Replicaof => "replicaof",
            FailoverCause::LosslessTakeover => "lossless-takeover",
        }
    }
}

/// What the data plane of a restarted primary knows of its files and its replicas.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RecoveryReport {
    /// The state of its data.
    pub start: authority::restart::StartupData,
    /// It is configured with save points or an AOF.
    pub persistent: bool,
    /// How many Holdfast replicas have made a replication handshake.
    pub answered: usize,
    /// One of them has newer data to copy.
    pub source: bool,
    /// One of them has newer data, and the copy has failed.
    pub failed: bool,
}

/// A Pub/Sub message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Message {
    /// Whether the channel belongs to a slot.
    pub sharded: bool,
    /// Channel.
    pub channel: Vec<u8>,
    /// Payload.
    pub message: Vec<u8>,
}

impl Message {
    /// The memory that it takes, in bytes.
    pub fn size(&self) -> u64 {
        (size_of::<Self>() + self.channel.len() + self.message.len()) as u64
    }
}

/// Progress with messages is reported after so many bytes.
pub const REPORT_STEP: u64 = 256 << 10;

/// Which received packets to drop, for tests.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PacketFilter {
    /// The packet type to drop, if any.
    pub packet_type: Option<u16>,
    /// Whether to drop every type.
    pub drops_all: bool,
    /// Whether to also close the link that the packet arrived on.
    pub closes: bool,
}

/// The data plane's state at the time it sends a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct DataPlaneState {
    /// The keyspace is empty.
    pub no_keys: bool,
    /// The number of keys in the slot of a SETSLOT NODE. Clients cannot add any until the reply.
    pub keys_in_slot: u64,
    /// No replica is connected or expected, so the command need not be replicated first.
    pub no_replicas: bool,
}

/// How a node's data is related to that of the primary from which it is to replicate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Lineage {
    /// The node was that shard's primary, or one of its replicas.
    SameShard,
    /// The node was a primary, and no successor is known to have its keys.
    Displaced,
    /// The node was a replica in another shard.
    OtherShard,
}
