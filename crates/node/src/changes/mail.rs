//! What the control plane says, and what it is told of replication.

use crate::clustering::{Carrier, Clustering, common_slot};
use crate::config;
use crate::node::Node;
use crate::waiting::hold;
use cluster::Topology;
use cluster::mail::{Filter, ToCluster, ToNode};
use cluster::topology::Lease;
use front::Topic;
use machine::{Letter, Now, Out, Span};
use replication::{Link, Target};
use std::sync::Arc;
use store::events::Event;
use wire::slot::slot;

/// How long writers wait for the lease of a primary that has just taken over, or begins to serve;
/// without that they would be told in every failover that the cluster is down, and at the start
/// that it is although CLUSTER INFO says it is not.
const LEASE_COMES: Span = Span::millis(3000);

impl Node {
    /// A message of the control plane.
    pub(crate) fn mail(&mut self, letter: Letter, now: Now, out: &mut Out) {
        let Ok(message) = letter.downcast::<ToNode>() else { return };
        let urgent = matches!(*message, ToNode::Lease(_) | ToNode::Tell);
        if !urgent && self.scripting.paused().is_some() {
            // It is about the data as a whole, which there is when the script has ended.
            return self.scripting.keep_letter(*message);
        }
        let Some(clustering) = &mut self.clustering else { return };
        match *message {
            ToNode::Topology(topology) => self.serve_by(topology, now, out),
            ToNode::Lease(lease) => self.take_lease(lease, now),
            ToNode::Freeze { epoch, to_the_end } => {
                // Whoever only greets us is another process by now, or has sent nothing yet.
                let streams = |link: &Link| link.is_following() || link.is_syncing();
                let open = self.following.link().is_some_and(streams);
                if to_the_end && open && !clustering.is_frozen() {
                    clustering.drain(epoch);
                } else {
                    self.freeze(epoch, now, out);
                }
            }
            ToNode::Thaw => self.thaw(out),
            ToNode::PauseWrites => {
                self.pause.hold(hold::MANUAL, true);
                clustering.tell(ToCluster::PausedAt { offset: self.stream.end() }, out);
            }
            ToNode::ResumeWrites => {
                // A primary that nobody replaced has to ask for its lease anew.
                if !self.following.is_on() {
                    self.await_lease(now);
                }
                self.pause.hold(hold::MANUAL, false);
            }
            ToNode::Tell => self.tell_state(now, out),
            ToNode::Follow { ip, port, .. } => {
                self.take_primary(Target { host: ip, port }, now, out)
            }
            ToNode::CopyFromReplica => self.copy_from_replica(now, out),
            ToNode::RetryCopies => self.recovery.retry_copies(),
            ToNode::Promote => {
                self.await_lease(now);
                self.take_role(now, out);
                self.tell_state(now, out);
            }
            ToNode::Leave => {
                self.take_role(now, out);
                // As FLUSHALL does, replicas' keys too.
                self.data.clear();
                self.data.effects.happened(Event::FLUSHED, 0, b"");
                self.data.effects.command(1, &[b"FLUSHALL"]);
                self.commit(0, &[], b"");
                self.tell_state(now, out);
            }
            ToNode::Message(it) => {
                let topic = if it.sharded { Topic::Shard } else { Topic::Channel };
                self.subscriptions.publish(topic, &it.channel, &it.message, false);
                clustering.delivered(&it, out);
            }
            ToNode::Forwarded { bytes, queued } => clustering.forwarded(bytes, queued),
            ToNode::Note { number, text } => clustering.take_note(number, text),
            ToNode::Reply { number, reply } => {
                self.migrations.open_slot(number);
                clustering.answer(number, &reply, &mut self.sessions, out);
            }
        }
    }

    fn take_primary(&mut self, target: Target, now: Now, out: &mut Out) {
        self.pause.lease_settled();
        self.thaw(out);
        if self.following.target() != Some(&target) {
            self.follow(target, now, out);
        } else if self.recovery.is_copying() {
            // The source of the copy has been elected meanwhile.
            self.defer_to_primary(now, out);
        }
    }

    fn take_role(&mut self, now: Now, out: &mut Out) {
        self.thaw(out);
        self.promote("user request", now, out);
    }

    /// There is another picture.
    fn serve_by(&mut self, topology: Arc<Topology>, now: Now, out: &mut Out) {
        let Some(clustering) = &mut self.clustering else { return };
        let generation = topology.generation;
        let first = clustering.topology().is_none();
        if first && topology.me().primary.is_some() {
            self.recovery.start_as_replica();
        }
        let before = clustering.topology().cloned();
        let (served, serves) = clustering.show(topology);
        clustering.tell(ToCluster::Applied { generation }, out);
        clustering.send_proxy_slots(&self.config, out);
        if serves && !served {
            self.await_lease(now);
        } else if served && !serves {
            self.pause.lease_settled();
        }
        if first {
            self.listeners.listen(&self.config, out);
        }
        self.advance_recovery(now, out);
        self.redirect_blocked(out);
        self.redirect_listeners(before.as_deref(), out);
    }

    /// Those who listen to a channel of a slot that has got another owner are told to listen there.
    fn redirect_listeners(&mut self, before: Option<&Topology>, out: &mut Out) {
        let Some(after) = self.clustering.as_ref().and_then(Clustering::topology) else { return };
        let Some(before) = before.filter(|before| !Arc::ptr_eq(&before.owners, &after.owners))
        else {
            return;
        };
        let owner = |topology: &Topology, slot| topology.owner(slot).map(|owner| owner.id);
        let is_lost = |name: &[u8]| {
            let slot = slot(name);
            owner(before, slot) != owner(after, slot)
        };
        self.subscriptions.lose(is_lost, &mut self.sessions, out);
    }

    /// Those who wait for keys that are no longer here are told where to go. Until a slot has its
    /// new owner, they stay where they came to: the lease of writers, and which keys are on which
    /// side of a move, are looked at by whoever brings elements.
    fn redirect_blocked(&mut self, out: &mut Out) {
        let Some(clustering) = &self.clustering else { return };
        let mut moved = Vec::new();
        for (conn, requests) in self.blocking.waiters() {
            let (row, args, _) = requests.get(0);
            let Some(session) = self.sessions.get(conn) else { continue };
            let Ok(Some(slot)) = common_slot(row, &args) else { continue };
            if let Err(why) = clustering.may_wait(row, slot, session, &self.config.cluster) {
                moved.push((conn, format!("-{why}\r\n").into_bytes()));
            }
        }
        for (conn, answer) in moved {
            let answering = (&mut self.sessions, &mut self.statistics);
            self.blocking.end(conn, Some(&answer), answering, out);
        }
    }
}

/// The lease.
impl Node {
    /// Writers wait for it, if we have none.
    fn await_lease(&mut self, now: Now) {
        if self.clustering.as_ref().is_some_and(|clustering| !clustering.is_leased(now.mono)) {
            self.pause.await_lease(now.mono + LEASE_COMES);
        }
    }

    /// Writers that wait for a lease go on with it. If there was one and is none any more (of nodes
    /// that have just met, links are made anew, and the lease with them), they wait for the next.
    fn take_lease(&mut self, lease: Lease, now: Now) {
        let Some(clustering) = &mut self.clustering else { return };
        let served = clustering.take_lease(lease, now.mono);
        if clustering.is_leased(now.mono) {
            self.pause.lease_settled();
        } else if served {
            self.await_lease(now);
        }
    }
}

/// How far the primary's stream is applied.
impl Node {
    /// Applies nothing more of it, and says how far it was applied.
    fn freeze(&mut self, epoch: u64, now: Now, out: &mut Out) {
        let (offset, data_age_ms) = (self.stream.confirmed(), self.data_age(now));
        self.following.stop_reading(out);
        if let Some(clustering) = &mut self.clustering {
            clustering.freeze();
            clustering.tell(ToCluster::Frozen { epoch, offset, data_age_ms }, out);
        }
    }

    /// The stream has been read to its end, since the link has ended.
    pub(super) fn stream_read_out(&mut self, now: Now, out: &mut Out) {
        if let Some(epoch) = self.clustering.as_ref().and_then(Clustering::draining) {
            self.freeze(epoch, now, out);
        }
    }

    fn thaw(&mut self, out: &mut Out) {
        if self.clustering.as_mut().is_some_and(Clustering::thaw) {
            self.following.go_on_reading(out);
        }
    }

    /// How old our copy of the primary's data is; `None`: we have no copy.
    fn data_age(&self, now: Now) -> Option<u64> {
        let copy = self.following.is_on() && self.stream.is_placed();
        let since = self.following.fresh().filter(|_| copy)?;
        Some(now.mono.since(since).as_millis())
    }
}

/// What it is told.
impl Node {
    /// How replication stands.
    pub(crate) fn tell_state(&mut self, now: Now, out: &mut Out) {
        let Some(clustering) = &self.clustering else { return };
        if self.files.is_loading() || self.recovery.is_copying() {
            return clustering.tell(ToCluster::Loading, out);
        }
        let data_age_ms = self.data_age(now);
        // A replica with data from a file does not stand for election, so nobody must wait for it.
        let replica = self.following.is_on();
        let offset = if replica && data_age_ms.is_none() { 0 } else { self.stream.confirmed() };
        let aside = self.following.reads_aside() == Some(false);
        let state = ToCluster::State {
            offset,
            linked: self.following.is_up(),
            data_age_ms,
            loading: replica && (!self.stream.has_place() || aside),
        };
        clustering.tell(state, out);
        if clustering.is_recovering()
            && let Some(report) = self.recovery.report(self.config.is_persistent())
        {
            clustering.tell(ToCluster::Recovery(report), out);
        }
    }

    /// Changed directives.
    pub(super) fn tell_settings(&self, out: &mut Out) {
        if let Some(clustering) = &self.clustering {
            let config = config::cluster::control(&self.config);
            clustering.tell(ToCluster::Settings(Box::new(config)), out);
            clustering.send_proxy_settings(&self.config, out);
        }
    }

    /// Which packets to drop.
    pub(crate) fn tell_filter(&self, filter: Filter, out: &mut Out) {
        if let Some(clustering) = &self.clustering {
            clustering.tell(ToCluster::Filter(filter), out);
        }
    }

    /// At a turn's end: notes for the replicas' control planes, and replies that wait for replicas.
    pub(crate) fn advance_notes(&mut self, now: Now, out: &mut Out) {
        let Some(clustering) = &mut self.clustering else { return };
        let to = Carrier {
            stream: &mut self.stream,
            serving: &mut self.serving,
            replica: self.following.is_on(),
            paused: self.pause.is_on(),
            node_timeout: Span::millis(self.config.cluster.node_timeout),
        };
        clustering.advance_notes(to, &self.sessions, now.mono, out);
    }
}
