//! LOSSLESS RECOVER, and what a server does once it has been superseded
//! (docs/internals/lossless.md#generations).

use super::Member;
use crate::lossless_mode::{GenerationOrder, GenerationStep, Goal, supersession_reason};
use crate::node::Node;
use authority::mode::{ModeChange, Supersession};
use cluster::NodeId;
use cluster::message::ToCluster;
use lossless::{Identity, Record};
use machine::{Level, Now, Out};

/// Entering a generation.
impl Node {
    /// Carries out the waiting LOSSLESS RECOVER commands that the server is ready for.
    pub(super) fn enter_generations(&mut self, now: Now, out: &mut Out) {
        for mut request in
            self.member.get_mut().lossless.take_requests(|goal| matches!(goal, Goal::Generation(_)))
        {
            let Goal::Generation(order) = &request.goal else { continue };
            // The tool was interrupted, and its next run plans for the state that it finds. Once
            // nodes are being given up, however, the shard must not keep them as its witnesses.
            if request.conn.is_none() && order.given_up.is_empty() {
                continue;
            }
            if let Err(why) = self.member.get().lossless.check_order(order) {
                self.fail_requests(vec![request], why, out);
                continue;
            }
            if self.has_given_up(&order.given_up) && self.enter_generation(order, now, out) {
                request.goal = Goal::SavedGeneration;
            }
            self.member.get_mut().lossless.resume_request(request);
        }
    }

    /// Whether nodes.conf has these nodes as given up, and not this one.
    fn has_given_up(&self, nodes: &[NodeId]) -> bool {
        self.clustering.as_ref().is_none_or(|cluster| {
            !cluster.is_given_up() && nodes.iter().all(|id| cluster.given_up().contains(id))
        })
    }

    /// Returns false if the server cannot be its own witness yet.
    fn enter_generation(&mut self, order: &GenerationOrder, now: Now, out: &mut Out) -> bool {
        let generation = order.generation;
        let record = self.member.record();
        match &order.step {
            GenerationStep::Keep(fallback)
                if record.map(Record::generation) != Some(generation) =>
            {
                self.member.get_mut().witness.prepare(now.mono, out);
                let identity = self.identity().or_else(|| self.identity_at(fallback.clone()?));
                let Some((identity, witness)) = identity.zip(self.member.get().witness.id()) else {
                    return false;
                };
                let text = "this server's data is to replace that of all other copies";
                out.log(Level::Warning, format_args!("Starting generation {generation}: {text}"));
                self.change_mode(ModeChange::Readmit);
                self.member
                    .get_mut()
                    .lossless
                    .found_successor(generation, identity, witness, now.mono);
            }
            GenerationStep::Follow(new) if record.is_some_and(|own| own.shard != new.shard) => {
                let primary = &new.primary().identity;
                let text =
                    format!("Entering generation {generation} as a replica of {}", primary.address);
                out.log(Level::Warning, format_args!("{text}"));
                self.disconnect_held("a recovery has chosen another copy", out);
                self.member.get_mut().lossless.learn(new.clone());
                self.follow_keeper(primary, now, out);
            }
            _ => {}
        }
        self.change_mode(ModeChange::Readmit);
        if self.member.get_mut().lossless.enter_generation(generation) {
            self.member.get_mut().manager.leave();
        }
        self.primary_link.retry_now(now.mono);
        true
    }

    /// Replicates from the primary of a recovered shard. In a cluster the control plane does that
    /// when the primary claims the slots.
    fn follow_keeper(&mut self, primary: &Identity, now: Now, out: &mut Out) {
        if self.clustering.is_some() || self.member.get().lossless.is_named_primary() {
            return;
        }
        self.cancel_failover("a recovery has chosen another copy", out);
        let target = primary.address.target();
        match primary.node_id.as_ref().and_then(|id| NodeId::parse(id.as_bytes())) {
            Some(id) => self.replicate_from_node(id, target, now, out),
            None => self.replicate_from(target, now, out),
        }
    }

    /// Takes the steps that have waited for the state file, if that is up to date.
    pub(super) fn on_state_saved(&mut self, now: Now, out: &mut Out) {
        let Member { lossless, witness, .. } = self.member.get_mut();
        let Some(state) = lossless.saved_state() else { return };
        if let Some(record) = state.record.as_ref().filter(|record| record.lineage.is_some()) {
            witness.learn(record, now.mono, out);
        }
        let requests = lossless.take_requests(|goal| *goal == Goal::SavedGeneration);
        if !requests.is_empty() {
            self.complete_requests(requests, now, out);
        }
    }
}

/// Being superseded.
impl Node {
    /// Stops this server for good. It keeps its data and its files.
    pub(super) fn supersede(&mut self, cause: Supersession, out: &mut Out) {
        let before = self.member.mode().supersession();
        self.change_mode(ModeChange::Supersede(cause));
        if self.member.mode().supersession() == before {
            return;
        }
        out.log(Level::Warning, format_args!("{}", supersession_reason(cause)));
        self.member.get_mut().lossless.step_down();
        self.member.wake_shard();
        self.member.wake_manager();
        // On the bus, a clone would make its peers move the original's address back and forth.
        if let Some(clustering) = &self.clustering
            && let Some(topology) = clustering.topology()
            && cause == Supersession::Duplicate
        {
            clustering.send_to_control_plane(ToCluster::GiveUp(vec![topology.me().id]), out);
        }
    }

    pub(super) fn stay_superseded(&mut self, now: Now, out: &mut Out) {
        self.member.get_mut().lossless.idle(now.mono);
        self.disconnect_held("this server has been superseded", out);
        self.replica_links.drop_all(out);
        if self.primary_link.is_up() {
            self.drop_link(now, out);
        }
    }

    /// Returns whether this replica may take its primary's record and data. It changes its
    /// generation only by LOSSLESS RECOVER, and never goes back to an earlier one.
    pub(super) fn accepts_generation_of(&mut self, primary: &Record, out: &mut Out) -> bool {
        let Some(own) = self.member.record() else { return true };
        let (is_earlier, is_later) = (own.supersedes(primary), primary.supersedes(own));
        if is_later {
            self.supersede(Supersession::Recovery, out);
        }
        !is_earlier && !is_later
    }
}
