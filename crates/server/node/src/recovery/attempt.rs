//! One recovery: which replicas have answered, and which of them can supply lost writes.

use super::record::Record;
use authority::restart::{Retained, is_last_resort, is_source};
use machine::{Level, Out};
use replication::{Handshake, ReplicationId, ReplicationIds, Target};

/// A replica's first handshake after the restart.
struct ReplicaReport {
    replica: Target,
    /// Its replication ID and offset, if it may supply data.
    data: Option<(ReplicationId, u64)>,
    /// A copy from it has failed.
    failed: bool,
}

/// The state of one recovery: this node's retained writes and the replicas' reports.
pub(super) struct Attempt {
    /// The replication IDs of the previous process, if they were recorded.
    history: Option<ReplicationIds>,
    /// How much this node has of that history.
    pub(super) retained: Retained,
    answers: Vec<ReplicaReport>,
    /// The replication ID of this process. What replicas have under it came from this node.
    own: ReplicationId,
}

impl Attempt {
    pub(super) fn new(
        history: Option<ReplicationIds>,
        retained: Retained,
        own: ReplicationId,
    ) -> Self {
        Attempt { history, retained, answers: Vec::new(), own }
    }

    /// Whether the replication IDs of the previous process are unknown, even from its replicas.
    pub(super) fn lacks_history(&self) -> bool {
        self.history.is_none() && self.answers.iter().all(|answer| answer.data.is_none())
    }

    /// A replica's replication ID and offset, if it may supply data.
    pub(super) fn usable_data(&self, handshake: &Handshake) -> Option<(ReplicationId, u64)> {
        let relation = handshake.claim?.holding.relation;
        handshake.data_offset.filter(|(id, _)| *id != self.own).filter(|(id, offset)| {
            is_source(relation, self.shares_history(*id, *offset))
                || is_last_resort(relation, self.retained)
        })
    }

    fn shares_history(&self, id: ReplicationId, offset: u64) -> Option<bool> {
        self.history.map(|history| history.shares(id, offset))
    }

    /// Notes a handshake. It replaces an earlier one: the replica may have restarted since.
    pub(super) fn answer(&mut self, replica: Target, handshake: &Handshake, out: &mut Out) {
        let data = self.usable_data(handshake);
        let earlier = self.answers.iter().position(|answer| answer.replica == replica);
        let earlier: Option<ReplicaReport> =
            earlier.map(|at| self.answers.remove(at)).filter(|answer| answer.data == data);
        if let (None, Some((id, offset))) = (&earlier, data) {
            let Target { host, port } = &replica;
            out.log(
                Level::Notice,
                format_args!("Replica {host}:{port} is at offset {offset} of replication ID {id}"),
            );
        }
        self.answers.push(earlier.unwrap_or(ReplicaReport { replica, data, failed: false }));
    }

    /// How many replicas have answered.
    pub(super) fn answered(&self) -> usize {
        self.answers.len()
    }

    /// Whether a replica in the record has not answered.
    pub(super) fn awaits(&self, record: &Record) -> bool {
        let answered =
            |replica: &Target| self.answers.iter().any(|answer| answer.replica == *replica);
        self.answers.len() < record.replica_count || !record.replicas.iter().all(answered)
    }

    /// The answers of replicas that are ahead of this node, with their IDs and offsets.
    fn ahead(&self) -> impl Iterator<Item = (&ReplicaReport, ReplicationId, u64)> {
        let all = self
            .answers
            .iter()
            .filter_map(|answer| answer.data.map(|(id, offset)| (answer, id, offset)));
        all.filter(|(.., offset)| self.retained.is_behind(*offset))
    }

    /// The replica to copy from, and its offset.
    pub(super) fn source(&self) -> Option<(Target, u64)> {
        let candidates = self.ahead().filter(|(answer, ..)| !answer.failed);
        // Offsets of another history cannot be compared with those of the recorded one.
        let best =
            candidates.max_by_key(|&(_, id, offset)| (self.shares_history(id, offset), offset));
        best.map(|(answer, _, offset)| (answer.replica.clone(), offset))
    }

    /// A copy from this replica has failed.
    pub(super) fn fail(&mut self, replica: &Target) {
        let answers = self.answers.iter_mut();
        answers.filter(|answer| answer.replica == *replica).for_each(|answer| answer.failed = true);
    }

    /// Whether a replica has newer data that could not be copied.
    pub(super) fn has_failed(&self) -> bool {
        self.ahead().any(|(answer, ..)| answer.failed)
    }

    /// Forgets failed copies from some replicas, which may then be tried again.
    pub(super) fn forget_failures(&mut self, of: impl Fn(&Target) -> bool) {
        self.answers.retain(|answer| !(answer.failed && of(&answer.replica)));
    }

    /// Records under which replication IDs a late replica may hold writes that this node lacks.
    pub(super) fn record_gaps(&self, record: &mut Record) {
        let mut ids: Vec<ReplicationId> = Vec::new();
        match self.history {
            Some(ReplicationIds { id, previous, .. }) => {
                let previous = previous.filter(|(_, upto)| self.retained.is_behind(*upto));
                ids.extend(previous.map(|(id, _)| id).into_iter().chain([id]));
            }
            None => ids.extend(self.answers.iter().filter_map(|answer| Some(answer.data?.0))),
        }
        for id in ids {
            record.add_gap(id, self.retained);
        }
    }
}
