//! The primary's replicas as the protocol sees them, and telling them the record.

use super::LosslessMode;
use crate::primary::ReplicaLinks;
use crate::replication_stream::ReplicationStream;
use crate::stream_note::StreamNote;
use authority::capacity::MemoryUse;
use cluster::{NodeId, Topology};
use lossless::{
    Address, CopyId, DataTerm, Identity, ProcessId, Record, ReplacementRequest, ReplicaProgress,
    ShardId, Term,
};
use machine::{ConnId, Instant, Span};
use replication::{ReplicaState, Replicas};
use session::Sessions;

/// The replicas that have a copy ID.
#[derive(Default)]
pub(super) struct Followers {
    progress: Vec<ReplicaProgress>,
    /// The connection of each.
    conns: Vec<ConnId>,
    /// Another replica is a node that this one's cluster does not know.
    has_unknown: bool,
    /// The record that the replication stream last announced.
    announced: Option<(ShardId, (Term, u64))>,
    /// The online Holdfast replicas at that time. Later ones may have missed the note.
    audience: Vec<ConnId>,
    announced_at: Instant,
}

impl Followers {
    pub(super) fn progress(&self) -> &[ReplicaProgress] {
        &self.progress
    }

    pub(super) fn is_connected(&self, copy: CopyId) -> bool {
        self.progress.iter().any(|replica| replica.copy == copy)
    }
}

impl LosslessMode {
    /// Lists the replicas again.
    pub(crate) fn list_replicas(
        &mut self,
        links: &ReplicaLinks,
        sessions: &Sessions,
        cluster: Option<&Topology>,
        memory: MemoryUse,
    ) {
        let Followers { progress, conns, has_unknown, .. } = &mut self.followers;
        *has_unknown = false;
        progress.clear();
        conns.clear();
        let mut replicas: Vec<_> = links.replicas().iter().collect();
        // After a reconnect, the old connection may stay open until it times out.
        replicas.sort_by_key(|(_, replica)| std::cmp::Reverse(replica.sync_requested_at));
        for (conn, replica) in replicas {
            let Some(report) = replica.handshake.copy else { continue };
            let (copy, host) = (CopyId(report.id), links.host(conn, sessions));
            let mut members = self.protocol.record().into_iter().flat_map(|record| &record.members);
            let listed = members.find(|member| member.copy == copy);
            let node_id = report.node_id.as_ref().and_then(|id| str::from_utf8(id).ok());
            let node_id = node_id.or(listed.and_then(|member| member.identity.node_id.as_deref()));
            // A replica from outside a deployment must never become its primary.
            if self.membership.is_some() && node_id.is_none() && listed.is_none() {
                continue;
            }
            // Nor must a node that the cluster has forgotten: no other node would follow it.
            let id = node_id.and_then(|id| NodeId::parse(id.as_bytes()));
            if cluster.is_some_and(|cluster| id.and_then(|id| cluster.node(id)).is_none()) {
                *has_unknown = true;
                continue;
            }
            let address = Address::new(&host, replica.handshake.port);
            let identity = address.and_then(|address| Identity::new(address, node_id));
            if let Some(identity) =
                identity.filter(|_| progress.iter().all(|other| other.copy != copy))
            {
                let needs_snapshot = replica.stage != ReplicaState::Online;
                // It stands last, and is the last choice for a handover.
                let is_small = report.priority != 0 && memory.is_too_much_for(replica.max_memory);
                progress.push(ReplicaProgress {
                    copy,
                    process: report.process.map(ProcessId),
                    identity,
                    acknowledged: report.offset,
                    needs_snapshot,
                    priority: if is_small { u32::MAX } else { report.priority },
                });
                conns.push(conn);
            }
        }
    }

    /// Whether a replica cannot join the in-sync set, because the cluster does not know it.
    pub(crate) fn has_unknown_replica(&self) -> bool {
        self.followers.has_unknown
    }

    /// Takes the latest acknowledgements of the listed replicas.
    pub(crate) fn read_acknowledgements(&mut self, replicas: &Replicas) {
        let Followers { progress, conns, .. } = &mut self.followers;
        for (progress, conn) in progress.iter_mut().zip(conns) {
            let report = replicas.get(*conn).and_then(|replica| replica.handshake.copy);
            let report = report.filter(|report| report.id == progress.copy.0);
            progress.acknowledged = report.and_then(|report| report.offset);
        }
    }

    /// A replica's connection has ended.
    pub(crate) fn replica_closed(&mut self, conn: ConnId) {
        self.followers.audience.retain(|other| *other != conn);
        if self.is_enrolled() {
            self.wake();
        }
    }

    /// On a primary, adds a note to the replication stream if a replica may not know the record.
    /// Redis and Valkey replicas ignore it.
    pub(crate) fn announce_record(
        &mut self,
        replicas: &Replicas,
        stream: &mut ReplicationStream,
        now: Instant,
    ) {
        let record = self.protocol.tenure().map(|tenure| tenure.record());
        if record.is_none() && self.protocol.record().is_some() {
            let has_old_term = self.awaits_first_term() && stream.term().is_some();
            let has_grown = stream.restored_position().is_some_and(|(_, at)| at != stream.end());
            debug_assert!(!(has_old_term && has_grown), "the offset has grown before the election");
            return;
        }
        let online = replicas
            .iter()
            .filter(|(_, replica)| replica.holdfast && replica.stage == ReplicaState::Online);
        let online: Vec<ConnId> = online.map(|(conn, _)| conn).collect();
        let Followers { announced, audience, announced_at, .. } = &mut self.followers;
        let current = record.map(|record| (record.shard, record.position()));
        let has_newcomer = record.is_some() && online.iter().any(|conn| !audience.contains(conn));
        if std::mem::replace(announced, current) != current || has_newcomer {
            let text = record.map_or_else(|| "-".into(), Record::to_string);
            stream.append_raw(&Self::note(&text));
            stream.set_term(record.map(DataTerm::of));
            *announced_at = now;
        }
        *audience = online;
    }

    /// Whether this server is in a shard, and has not been its primary since it started.
    ///
    /// The rule *no offset before the election*: until then, the server adds nothing to the
    /// replication stream. Copies are compared by term and offset, so further bytes under the
    /// loaded term would hide that an old snapshot lacks writes.
    #[inline]
    pub(crate) fn awaits_first_term(&self) -> bool {
        self.followers.announced.is_none() && self.is_enrolled() && self.tenure().is_none()
    }

    /// On a sick primary, asks the replicas to replace it.
    pub(crate) fn request_replacement(&mut self, stream: &mut ReplicationStream, now: Instant) {
        if self.is_serving()
            && let Some(request) = self.protocol.next_replacement_request(now)
        {
            stream.append_raw(&StreamNote::ReplacePrimary(request).command());
        }
    }

    /// Takes such a request of the primary.
    pub(crate) fn apply_replacement_request(&mut self, request: ReplacementRequest, now: Instant) {
        self.protocol.on_replacement_request(request, now);
        self.wake();
    }

    /// Whether the last note was sent at least `span` ago.
    pub(crate) fn has_announced_for(&self, span: Span, now: Instant) -> bool {
        now.since(self.followers.announced_at) >= span
    }

    /// Whether replicas have yet to be told that this primary has left its shard.
    pub(super) fn owes_note(&self) -> bool {
        self.followers.announced.is_some() && !self.is_enrolled()
    }

    /// This node has become a replica, whose replication stream is its primary's.
    pub(crate) fn stop_announcing(&mut self) {
        self.followers.announced = None;
    }

    /// Encodes the PING that carries a record or a term.
    pub(crate) fn note(text: &impl std::fmt::Display) -> Vec<u8> {
        StreamNote::Lossless(text.to_string().as_bytes()).command()
    }

    /// Reads such a note. Returns the record in it, or `Some(None)` if the primary has none.
    pub(crate) fn parse_note(text: &[u8]) -> Option<Option<Record>> {
        match str::from_utf8(text).ok()? {
            "-" => Some(None),
            text => Record::parse(text).map(Some),
        }
    }
}
