//! Messages between the node and the cluster's control plane.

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

/// How long writes wait for the lease after a promotion or startup. Otherwise clients would get
/// CLUSTERDOWN in every failover, and at startup while CLUSTER INFO already reports `ok`.
const LEASE_COMES: Span = Span::millis(3000);

impl Node {
    /// Handles a message from the control plane.
    pub(crate) fn mail(&mut self, letter: Letter, now: Now, out: &mut Out) {
        let Ok(message) = letter.downcast::<ToNode>() else { return };
        let urgent = matches!(*message, ToNode::Lease(_) | ToNode::Tell);
        if !urgent && self.scripting.paused().is_some() {
            // The message needs a consistent dataset, so it waits until the script has ended.
            return self.scripting.keep_letter(*message);
        }
        let Some(clustering) = &mut self.clustering else { return };
        match *message {
            ToNode::Topology(topology) => self.serve_by(topology, now, out),
            ToNode::Lease(lease) => self.take_lease(lease, now),
            ToNode::Freeze { epoch, to_the_end } => {
                // A peer that is still in the handshake has restarted, or has sent no data yet.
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
                // A primary that was not replaced has to acquire its lease again.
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
                // Like FLUSHALL, this also empties the replicas.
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

    /// Applies a new topology.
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

    /// Unsubscribes clients from shard channels whose slot has a new owner.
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

    /// Redirects clients blocked on keys that this node no longer serves. They stay blocked until
    /// the slot has its new owner: the command that pushes elements checks the write lease and the
    /// migration state.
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
    /// Makes writes wait for the lease, if this node has none.
    fn await_lease(&mut self, now: Now) {
        if self.clustering.as_ref().is_some_and(|clustering| !clustering.is_leased(now.mono)) {
            self.pause.await_lease(now.mono + LEASE_COMES);
        }
    }

    /// Applies a lease update and resumes waiting writes. If the lease was withdrawn (nodes that
    /// have just met reconnect, which resets it), writes wait for the next one.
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

/// Freezing the replication offset for an election.
impl Node {
    /// Stops applying the primary's stream and reports the offset reached.
    fn freeze(&mut self, epoch: u64, now: Now, out: &mut Out) {
        let (offset, data_age_ms) = (self.stream.confirmed(), self.data_age(now));
        self.following.stop_reading(out);
        if let Some(clustering) = &mut self.clustering {
            clustering.freeze();
            clustering.tell(ToCluster::Frozen { epoch, offset, data_age_ms }, out);
        }
    }

    /// Completes a pending freeze once the link has closed and its stream is drained.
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

    /// Returns the age of the replicated data in ms, or `None` if there is none.
    fn data_age(&self, now: Now) -> Option<u64> {
        let copy = self.following.is_on() && self.stream.is_placed();
        let since = self.following.fresh().filter(|_| copy)?;
        Some(now.mono.since(since).as_millis())
    }
}

/// Messages to the control plane.
impl Node {
    /// Reports the replication state to the control plane.
    pub(crate) fn tell_state(&mut self, now: Now, out: &mut Out) {
        let Some(clustering) = &self.clustering else { return };
        if self.files.is_loading() || self.recovery.is_copying() {
            return clustering.tell(ToCluster::Loading, out);
        }
        let data_age_ms = self.data_age(now);
        // A replica with data only from a file is no candidate, so others must not wait for it.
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

    /// Sends the changed configuration to the control plane and the proxy.
    pub(super) fn tell_settings(&self, out: &mut Out) {
        if let Some(clustering) = &self.clustering {
            let config = config::cluster::control(&self.config);
            clustering.tell(ToCluster::Settings(Box::new(config)), out);
            clustering.send_proxy_settings(&self.config, out);
        }
    }

    /// Tells the control plane which bus packets to drop, for DEBUG.
    pub(crate) fn tell_filter(&self, filter: Filter, out: &mut Out) {
        if let Some(clustering) = &self.clustering {
            clustering.tell(ToCluster::Filter(filter), out);
        }
    }

    /// Replicates notes for the replicas' control planes, and releases replies that waited for
    /// them.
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
