//! The state that LOSSLESS RECOVER changes, and that of a server which has been superseded.

use super::{IDLE_PERIOD, LosslessMode};
use cluster::NodeId;
use lossless::{Address, DeploymentId, Generation, Identity, Member, Motive, Record};
use lossless::{ShardId, State, WitnessId, WitnessRef};
use machine::Instant;

/// The arguments of LOSSLESS RECOVER.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct GenerationOrder {
    pub(crate) generation: Generation,
    pub(crate) step: GenerationStep,
    /// The cluster nodes to give up.
    pub(crate) given_up: Vec<NodeId>,
}

/// What becomes of the server's shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum GenerationStep {
    /// It stays as it is.
    Enter,
    /// This server's copy founds its successor. The address is that at which the command has
    /// arrived, for a server that knows no other.
    Keep(Option<Address>),
    /// This server joins the successor with this record.
    Follow(Record),
}

impl LosslessMode {
    /// The content of the state file, unless a change has yet to be saved.
    pub(crate) fn saved_state(&self) -> Option<&State> {
        self.file.as_ref().filter(|file| file.is_saved()).map(|file| file.state())
    }

    /// The deployment's IDs in earlier generations. Peers stop when they find theirs among them, so
    /// they are reported only once they are saved.
    pub(crate) fn saved_former_ids(&self) -> &[DeploymentId] {
        &self.saved_former_ids
    }

    /// Updates those IDs if the state file is up to date.
    pub(super) fn record_saved_former_ids(&mut self) {
        let saved = self.saved_state().and_then(|state| state.membership.as_ref());
        if let Some(saved) = saved.filter(|saved| Some(*saved) == self.membership.as_ref()) {
            self.saved_former_ids = saved.former_ids.clone();
        }
    }

    pub(crate) fn add_former_ids(&mut self, ids: &[DeploymentId]) {
        let Some(membership) = self.membership_mut() else { return };
        for id in ids {
            if *id != membership.deployment && !membership.former_ids.contains(id) {
                membership.former_ids.push(*id);
            }
        }
    }

    /// Checks that an order does not take this server back, or into an unrelated shard.
    ///
    /// # Errors
    /// Why it is rejected.
    pub(crate) fn check_order(&self, order: &GenerationOrder) -> Result<(), &'static str> {
        let record = self.protocol.record();
        let own = record.map(Record::generation).unwrap_or_default();
        let id = DeploymentId(order.generation.nonce);
        let is_former = self.membership.as_ref().is_some_and(|own| own.former_ids.contains(&id));
        if is_former || order.generation.number < own.number {
            return Err("this server is in a later generation");
        }
        match (&order.step, record) {
            (GenerationStep::Enter, _) => Ok(()),
            (_, None) => Err("this server has no copy of a lossless shard"),
            (GenerationStep::Keep(_), _)
                if order.generation.number == own.number && order.generation != own =>
            {
                Err("a new generation needs a higher number than the shard's")
            }
            (GenerationStep::Follow(new), Some(old))
                if new.shard != old.shard && !new.supersedes(old) =>
            {
                Err("that shard has not superseded this server's")
            }
            _ => Ok(()),
        }
    }

    /// Makes this copy the only one of a new shard, and this server its only witness. The election
    /// waits until the state file has the record, because the witness learns of it only then.
    pub(crate) fn found_successor(
        &mut self,
        generation: Generation,
        identity: Identity,
        witness: WitnessId,
        now: Instant,
    ) {
        let Some(old) = self.protocol.record() else { return };
        let witness = WitnessRef { id: witness, address: identity.address.clone() };
        let keeper = Member { copy: self.copy.id(), identity };
        let record = old.successor(generation, ShardId(self.rng.next_u64()), keeper, witness);
        // The copy keeps its ID, so that a durable one resumes after a crash.
        self.protocol.learn(record);
        self.upstream.on_record();
        self.stand(Motive::Takeover { is_forced: true }, now);
    }

    /// Takes the generation's nonce as the deployment ID. Returns whether the ID has changed.
    pub(crate) fn enter_generation(&mut self, generation: Generation) -> bool {
        let id = DeploymentId(generation.nonce);
        let Some(membership) = self.membership_mut() else { return false };
        let old = std::mem::replace(&mut membership.deployment, id);
        self.add_former_ids(&[old]);
        old != id
    }

    /// Takes the place of a step of the protocol on a server that has been superseded.
    pub(crate) fn idle(&mut self, now: Instant) {
        self.protocol.disconnect();
        self.lease.is_held = false;
        self.due = Some(now + IDLE_PERIOD);
    }
}
