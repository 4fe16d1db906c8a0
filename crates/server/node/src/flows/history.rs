//! Records starts and role changes in the event history.

use crate::file_owner::FileOwner;
use crate::node::Node;
use cluster::message::{FailoverCause, Promotion};
use machine::{Instant, Now, Out, Span};
use replication::{ReplicationId, Target};
use session::event_log::{self, Entry};

impl Node {
    /// Starts to read the events of earlier processes.
    pub(crate) fn open_history(&mut self, out: &mut Out) {
        let (path, id) = (event_log::file_name(self.config.main_port()), self.file_ids.next());
        self.event_log.open(path, id, |op, out| FileOwner::EventLog.submit(op, out), out);
    }

    /// Brings the history's file up to date.
    pub(crate) fn save_history(&mut self, now: Now, out: &mut Out) {
        self.event_log.set_path(event_log::file_name(self.config.main_port()));
        self.event_log.save(now.mono, out);
    }

    /// The saved state has been loaded. The event stays in memory unless the node has a restart
    /// record, so that a server that never replicates creates no file.
    pub(super) fn record_start(&mut self, now: Now) {
        let previous = self
            .recovery
            .was_shut_down()
            .map(|is_clean| if is_clean { "shutdown" } else { "crash" });
        let entry = Entry::new("started", now).with_some("previous", previous);
        self.event_log.record(with_position(entry, self.stream.restored_position()));
    }

    /// This replica is about to be promoted by a command. FAILOVER does not tell the replica when
    /// its primary paused writes.
    pub(crate) fn record_requested_promotion(&mut self, cause: FailoverCause, now: Now) {
        if self.role.is_replicating() {
            let contact = self.last_sign_of_primary().filter(|_| cause != FailoverCause::Manual);
            self.event_log.record(self.promotion(cause, now).with_last_contact(contact, now));
        }
    }

    /// This replica is about to be promoted by the cluster's control plane.
    pub(super) fn record_cluster_promotion(&mut self, promotion: &Promotion, now: Now) {
        let contact = match promotion.cause {
            FailoverCause::Manual => promotion.last_contact,
            _ => promotion.last_contact.max(self.last_sign_of_primary()),
        };
        let entry = self.promotion(promotion.cause, now).with_last_contact(contact, now);
        // In lossless mode the witnesses replace the votes.
        let votes = (!self.member.is_elected()).then_some((promotion.votes, promotion.quorum));
        let (votes, quorum) = votes.unzip();
        let entry = entry.with("epoch", promotion.epoch).with_some("votes", votes);
        self.event_log.record(entry.with_some("quorum", quorum));
    }

    /// An idle primary rarely sends anything to its replicas, but keeps renewing its lease.
    fn last_sign_of_primary(&self) -> Option<Instant> {
        let renewal = self.member.last_renewal_by_other(Span::millis(self.config.lossless.lease));
        self.primary_link.last_alive().max(renewal)
    }

    fn promotion(&self, cause: FailoverCause, now: Now) -> Entry {
        let entry = Entry::new("promoted", now).with_some("old-primary", self.primary_address());
        let is_in_sync = self.member.is_elected() && cause != FailoverCause::LosslessTakeover;
        let entry = entry.with_some("in-sync", is_in_sync.then_some("yes"));
        with_position(entry.with("cause", cause.name()), self.stream.position())
            .with_some("slots", self.shard_label())
    }

    /// This primary has become a replica, and still has its own data. In a manual failover, it has
    /// `paused` its writes at that time.
    pub(super) fn record_demotion(&mut self, paused: Option<Instant>, now: Now, out: &mut Out) {
        let entry = Entry::new("demoted", now).with_some("new-primary", self.primary_address());
        let entry = entry.with_last_contact(paused, now);
        self.event_log.record(with_position(entry, self.stream.position()));
        self.save_history(now, out);
    }

    /// The dataset is about to be discarded for the primary's.
    pub(super) fn record_full_resync(&mut self, now: Now, out: &mut Out) {
        let has_data = self.stream.is_synced() || !self.data.keyspace.is_empty();
        // A primary that copies lost writes from its replica discards nothing.
        if has_data && !self.role.is_copying() {
            let entry = Entry::new("full-resync", now).with_some("primary", self.primary_address());
            self.event_log.record(with_position(entry, self.stream.position()));
            self.save_history(now, out);
        }
    }

    /// This replica has failed to replace its primary.
    pub(crate) fn record_aborted_failover(&mut self, reason: &str, now: Now, out: &mut Out) {
        let entry = Entry::new("failover-aborted", now);
        let entry = entry.with_some("old-primary", self.primary_address());
        self.event_log.record(entry.with("reason", reason).with_some("slots", self.shard_label()));
        self.save_history(now, out);
    }

    /// The first slot ranges of this node's shard, which name it.
    fn shard_label(&self) -> Option<String> {
        const SHOWN: usize = 3;
        let slots = self.clustering.as_ref()?.shard_slots();
        let range = |(first, last): (u16, u16)| {
            if first == last { first.to_string() } else { format!("{first}-{last}") }
        };
        let shown = slots.runs().take(SHOWN).map(range).collect::<Vec<_>>().join(",");
        match slots.runs().count() {
            0 => None,
            1..=SHOWN => Some(shown),
            count => Some(format!("{shown} and {} more", count - SHOWN)),
        }
    }

    fn primary_address(&self) -> Option<String> {
        let Target { host, port } = self.primary_link.target()?;
        Some(if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") })
    }
}

fn with_position(entry: Entry, position: Option<(ReplicationId, u64)>) -> Entry {
    let (id, offset) = position.unzip();
    entry.with_some("replid", id).with_some("offset", offset)
}
