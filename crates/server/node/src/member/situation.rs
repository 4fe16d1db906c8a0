//! The node's state, as the lossless protocol and INFO need it.

use crate::clustering::ClusterState;
use crate::lossless_mode::{AofIds, HeldReplies, InfoContext, LinkState, Situation};
use crate::node::Node;
use authority::mode::Requirement;
use authority::restart::StartupData;
use lossless::{Address, DataOffsets, Disk, Identity};
use machine::{Instant, Now, Span};
use replication::{Link, Replica, ReplicaState};
use std::fmt::Display;

/// A Holdfast replica that reports no copy for this long does not support lossless mode.
const COPY_TIMEOUT: Span = Span::secs(5);

impl Node {
    pub(super) fn aof_ids(&self) -> AofIds {
        let (ids, fsynced) = (self.stream.identity(), self.files.aof().fsynced_offset());
        let previous = ids.previous.filter(|(_, end)| fsynced.is_none_or(|offset| offset <= *end));
        [Some(ids.id), previous.map(|(id, _)| id)]
    }

    pub(super) fn situation(&self, now: Now) -> Situation {
        let link = self.primary_link.link().filter(|_| !self.role.is_copying());
        let is_being_replaced =
            self.files.is_loading() || self.primary_link.link().is_some_and(Link::is_syncing);
        // A copy that looks restored after a crash would stop its shard until an operator acts.
        let may_acknowledge = !is_being_replaced && self.recovery.has_saved_record();
        let (aof, clustering) = (&self.config.aof, self.clustering.as_ref());
        Situation {
            link: link.map(|link| LinkState {
                is_up: link.is_streaming(),
                is_invited: self.is_invited(link),
            }),
            is_clustered: clustering.is_some(),
            data: DataOffsets {
                applied: may_acknowledge.then(|| self.stream.confirmed()),
                fsynced: self.files.aof().fsynced_offset(),
                fsyncs_always: aof.is_durable(),
            },
            data_term: self.stream.term(),
            end: self.stream.end(),
            last_write: self.last_write_offset(),
            join_offset: clustering.map_or(0, |state| state.open_slots_offset(&self.replica_links)),
            min_replicas: self.min_replicas(),
            has_held_replies: self.member.held().is_some_and(HeldReplies::is_waiting)
                || clustering.is_some_and(ClusterState::awaits_commit),
            needs_shard: self.requirement() == Requirement::Shard,
            may_found: self.may_found_shard(now.mono),
            is_paused: self.pause.stops_stream(),
            runs_script: self.scripting.paused().is_some(),
            disk: self.disk(now.mono),
        }
    }

    pub(super) fn disk(&self, now: Instant) -> Disk {
        let has_failed = self.files.aof().write_error().is_some()
            || self.files.is_misconfigured(&self.config)
            || !self.unsaved_state_files().is_empty();
        Disk { has_failed, wait: self.files.aof().wait(now) }
    }

    /// The offset after the last write, or a later one. Only a replica tells writes from PINGs.
    pub(super) fn last_write_offset(&self) -> u64 {
        if self.role.is_replica() && !self.role.is_deposed() {
            self.stream.last_write_offset()
        } else {
            self.stream.end()
        }
    }

    /// Whether this replica is to replace a primary that has lost its copy.
    fn is_invited(&self, link: &Link) -> bool {
        // A primary without slots that has lost its files does not ask the witnesses, so it cannot
        // know that it should invite its replicas.
        let is_orphaned = self.member.get().lossless.upstream().awaits_resync()
            && self.clustering.as_ref().is_some_and(|cluster| cluster.shard_slots().is_empty());
        let may_take_over =
            self.config.repl.priority != 0 && !self.config.cluster.replica_no_failover;
        (link.shard().is_copy_lost || is_orphaned) && may_take_over
    }

    fn may_found_shard(&self, now: Instant) -> bool {
        // A replaced primary may not know yet that its slots have moved, but gets no write lease.
        let has_current_slots =
            |cluster: &ClusterState| !cluster.is_recovering() && !cluster.lacks_lease(now);
        !self.recovery.is_undecided()
            && !self.recovery.role_check().is_on()
            && !self.recovery.expects_replicas(now)
            && !self.member.get().lossless.is_founding_barred(now)
            && self.clustering.as_ref().is_none_or(has_current_slots)
    }

    /// Whether this primary cannot be elected, so that an in-sync replica should replace it.
    /// Restored data waits for the operator instead.
    pub(crate) fn invites_replicas(&self) -> bool {
        self.member.is_enrolled()
            && !self.is_superseded()
            && (!self.member.is_in_sync() || self.member.get().lossless.is_unable_to_stand())
            && self.member.get().lossless.protocol().electing().is_none()
            && self.recovery.startup_data() != StartupData::Restored
    }

    /// Whether the shard's last primary has restarted with a `replicaof` from before its promotion.
    /// The servers then replicate from each other, usually without a link.
    pub(crate) fn has_outdated_role(&self) -> bool {
        if self.member.is_absent() {
            return false;
        }
        let has_no_primary =
            !self.primary_link.is_up() || self.member.get().lossless.protocol().is_vacant();
        self.clustering.is_none() && has_no_primary && self.member.get().lossless.is_named_primary()
    }

    /// Whether a recovery has left the shard with its primary as the only witness.
    pub(super) fn is_own_witness(&self) -> bool {
        self.member.record().is_some_and(|record| record.witnesses().len() == 1)
    }

    /// Whether all other servers accept a primary that has stood by itself.
    pub(crate) fn has_witness_failover(&self) -> bool {
        let accepts = |cluster: &ClusterState| {
            cluster.topology().is_some_and(|topology| topology.has_only_holdfast_nodes)
        };
        self.clustering.as_ref().is_none_or(accepts)
    }

    pub(super) fn is_exiting(&self) -> bool {
        self.shutdown.is_in_progress() || self.recovery.is_closing()
    }

    /// How the other members of the shard know this node.
    pub(crate) fn identity(&self) -> Option<Identity> {
        let me = match &self.clustering {
            Some(clustering) => Some(clustering.topology()?.me()),
            None => None,
        };
        let surveyed = self.member.get().manager.local_ip().map(|ip| self.reachable_ip(ip));
        let announced = [
            Some(&self.config.repl.announce_ip),
            me.map(|_| &self.config.cluster.announce.ip),
            surveyed.as_ref(),
            me.map(|me| &me.at.ip),
        ];
        let host = announced.into_iter().flatten().find(|host| !host.is_empty()).cloned();
        let host =
            host.or_else(|| Some(self.reachable_ip(self.member.get().lossless.local_ip()?)))?;
        self.identity_at(Address::new(&host, self.config.announced_replication_port())?)
    }

    /// The identity that this node has at an address.
    pub(super) fn identity_at(&self, address: Address) -> Option<Identity> {
        let node_id = match &self.clustering {
            Some(clustering) => Some(clustering.topology()?.me().id.as_str()),
            None => self.member.membership().map(|membership| membership.node.as_str()),
        };
        Identity::new(address, node_id)
    }

    /// Writes the INFO fields of lossless mode.
    pub(crate) fn lossless_fields(&self, now: Instant, line: &mut dyn FnMut(&str, &dyn Display)) {
        if self.member.is_absent() {
            line("lossless", &"off");
        } else {
            self.member.get().lossless.info(&self.lossless_context(now), line);
            if self.member.is_enrolled() {
                self.member.get().comparison.info(now, line);
            }
        }
    }

    /// What the INFO fields of lossless mode depend on.
    pub(super) fn lossless_context(&self, now: Instant) -> InfoContext<'_> {
        InfoContext {
            held: &self.member.get().held,
            is_primary: !self.role.is_replica(),
            needs_lease: matches!(self.requirement(), Requirement::Lease | Requirement::Shard),
            given_up: self.clustering.as_ref().map_or(&[], ClusterState::given_up),
            is_saved: !self.rewriting.starts_asynchronous_primary(),
            has_witness_failover: self.has_witness_failover(),
            has_foreign_replica: self.has_foreign_replica(now),
            is_disk_stalled: self.disk(now).is_blocking(),
            min_replicas: self.min_replicas(),
            end: self.stream.end(),
            data_term: self.stream.term(),
            now,
        }
    }

    /// Whether a replica that knows nothing of lossless mode could be promoted by Sentinels.
    fn has_foreign_replica(&self, now: Instant) -> bool {
        let is_foreign = |replica: &Replica| {
            let is_server = replica.stage == ReplicaState::Online && replica.handshake.port != 0;
            let has_had_time = !replica.holdfast
                || self.member.get().lossless.has_announced_for(COPY_TIMEOUT, now);
            is_server && replica.handshake.copy.is_none() && has_had_time
        };
        self.is_monitored_by_sentinels()
            && self.replica_links.replicas().iter().any(|(_, replica)| is_foreign(replica))
    }
}
