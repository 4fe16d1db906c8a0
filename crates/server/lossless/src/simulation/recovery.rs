//! The operator, who helps only a shard that has lost all its copies, and the end of a run.

use super::World;
use super::network::Message;
use super::server::Process;
use crate::{Motive, Record, WitnessId, WitnessRef};
use machine::Span;

const INTERVAL: Span = Span::millis(300);

impl World {
    pub(super) fn inspect(&mut self) {
        self.net.schedule(INTERVAL, Message::Inspect);
        let processes = self.servers.iter().map(|server| server.process.as_deref());
        let Some(processes) = processes.collect::<Option<Vec<&Process>>>() else { return };
        let has_recovered = self.schedule.has_ended() && self.is_complete(&processes);
        if let Some(server) = self.takeover_needed(&processes) {
            let (now, process) = (self.net.now, self.servers[server].process.as_mut().unwrap());
            process.protocol.stand(Motive::Takeover { is_forced: true }, now);
            self.log(format_args!("the operator runs LOSSLESS TAKEOVER on server {server}"));
        }
        self.checker.has_recovered = has_recovered;
    }

    /// Whether a primary serves with all copies and witnesses, or every server has left the shard.
    fn is_complete(&self, processes: &[&Process]) -> bool {
        let Some(agreed) = &self.checker.agreed else { return false };
        // A disabling that no quorum has agreed on ends the shard if its servers lose their files.
        let mut records = self.witnesses.iter().filter_map(|host| host.peek(agreed.shard)?.1);
        let is_findable = records.any(|record| record.is_enabled);
        if !agreed.is_enabled || self.checker.is_disabling && !is_findable {
            return processes.iter().all(|process| process.protocol.record().is_none());
        }
        let serves = |process: &&Process| {
            process.has_lease(self.net.now)
                && process.protocol.tenure().is_some_and(|tenure| {
                    tenure.record() == agreed && tenure.committed() >= Some(process.promoted_at)
                })
        };
        let intact = self.witnesses.iter().filter_map(|host| Some(host.peek(agreed.shard)?.0));
        let intact: Vec<WitnessId> = intact.collect();
        processes.iter().any(serves)
            && processes.iter().all(|process| agreed.lists(process.copy.id()))
            && agreed.members.len() == processes.len()
            && agreed.witness_sets.len() == 1
            && agreed.all_witnesses().all(|witness| intact.contains(&witness.id))
    }

    /// The server on which to run LOSSLESS TAKEOVER, if the shard need not recover without it.
    fn takeover_needed(&self, processes: &[&Process]) -> Option<usize> {
        let is_busy = |process: &&Process| {
            process.protocol.tenure().is_some()
                || matches!(process.protocol.electing(), Some(Motive::Takeover { .. }))
        };
        if processes.iter().any(is_busy) {
            return None;
        }
        let Some(agreed) = &self.checker.agreed else {
            // The founder has lost its copy after storing the first record.
            let (protocol, copy) = (&processes[0].protocol, processes[0].copy.id());
            return (protocol.is_vacant() && !protocol.is_listed(copy)).then_some(0);
        };
        let has_copy = processes.iter().any(|process| agreed.lists(process.copy.id()));
        if !agreed.is_enabled || has_copy && self.is_readable(agreed) {
            return None;
        }
        // A server that has never been part of the shard could not find it.
        let knows_shard = |server: &usize| {
            processes[*server].protocol.record().is_some()
                || agreed.names(&self.servers[*server].identity.name())
        };
        (0..processes.len()).filter(knows_shard).max_by_key(|server| processes[*server].log.len())
    }

    /// Whether a majority still has no newer record. Two interrupted changes can prevent that.
    fn is_readable(&self, agreed: &Record) -> bool {
        let newer = self.newer_witnesses(agreed);
        let is_intact = |witness: &WitnessRef| {
            let host = self.witnesses.iter().find(|host| host.address == witness.address);
            host.and_then(|host| host.peek(agreed.shard)).is_some_and(|(id, _)| id == witness.id)
        };
        newer.is_empty()
            || agreed.has_quorum(|witness| is_intact(witness) && !newer.contains(&witness.id))
    }

    /// The witnesses that have a newer record than this one.
    pub(super) fn newer_witnesses(&self, record: &Record) -> Vec<WitnessId> {
        let states = self.witnesses.iter().filter_map(|host| host.peek(record.shard));
        let is_newer = |held: &Record| held.position() > record.position();
        states.filter(|(_, held)| held.as_ref().is_some_and(is_newer)).map(|(id, _)| id).collect()
    }
}
