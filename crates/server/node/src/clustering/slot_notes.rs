//! Replicates slot migration state. The control plane's *notes* travel in the replication stream as
//! the argument of a PING, which Redis and Valkey replicas ignore.
//!
//! A replica that comes online is sent all open slots, because it may have missed earlier notes.
//! A snapshot has the same list, because its reader may be elected before it receives any note.

use super::ClusterState;
use crate::primary::ReplicaLinks;
use crate::replication_stream::ReplicationStream;
use crate::stream_note::StreamNote;
use authority::commit::migration::{InSyncSet, Outcome, Shard};
use cluster::message::ToCluster;
use cluster::notes::{Note, SlotState};
use machine::{Instant, Level, Out, Span};
use replication::ReplicaState;
use session::Sessions;

/// A slot state change. It is kept until its command is answered and the topology reflects it.
pub(super) struct SlotNote {
    number: u64,
    text: String,
    /// The commit that covers it, once it is in the replication stream.
    commit: Option<u64>,
}

/// The replication state needed to send notes and decide commits.
pub(crate) struct ReplicationContext<'n> {
    pub(crate) stream: &'n mut ReplicationStream,
    pub(crate) replica_links: &'n mut ReplicaLinks,
    /// This node is a replica or has not been elected, and must not add to the replication stream.
    pub(crate) replica: bool,
    /// A pause is on, during which the replication offset must not move.
    pub(crate) paused: bool,
    pub(crate) node_timeout: Span,
    /// Present in lossless mode.
    pub(crate) in_sync_set: Option<InSyncSet>,
}

impl ReplicationContext<'_> {
    fn put(&mut self, text: &str) {
        if !self.replica && self.stream.has_backlog() {
            self.stream.append_raw(&StreamNote::Slots(text.as_bytes()).command());
        }
    }
}

impl ClusterState {
    /// Drops the note of a command that the control plane has answered.
    pub(super) fn forget_note(&mut self, number: u64) {
        self.notes.retain(|note| note.number != number);
    }

    /// Queues a note from the control plane.
    pub(crate) fn queue_note(&mut self, number: u64, text: String) {
        self.notes.push(SlotNote { number, text, commit: None });
    }

    /// At the end of an event-loop iteration, adds notes to the replication stream and ends the
    /// commits that are decided.
    pub(crate) fn advance_notes(
        &mut self,
        mut to: ReplicationContext<'_>,
        sessions: &Sessions,
        now: Instant,
        out: &mut Out,
    ) {
        if !to.paused {
            self.put_notes(&mut to);
        }
        if to.replica {
            self.commits.forget_replicas();
        }
        if self.commits.is_idle() {
            return;
        }
        self.commits.start(to.stream.end(), now);
        // Redis and Valkey replicas acknowledge only once a second.
        let online = || {
            let replicas = to.replica_links.replicas().iter().map(|(_, replica)| replica);
            replicas.filter(|replica| replica.stage == ReplicaState::Online)
        };
        let acknowledged: Vec<u64> =
            online().filter(|replica| replica.holdfast).map(|replica| replica.acked).collect();
        let others = online().count() - acknowledged.len();
        let shard = Shard {
            acknowledged: &acknowledged,
            expected: self.live_replicas().saturating_sub(others),
            is_primary: !to.replica,
            lease_end: self.lease_end(),
            node_timeout: to.node_timeout,
            in_sync_set: to.in_sync_set,
        };
        let left_behind = self.commits.left_behind();
        while let Some((commit, outcome)) = self.commits.next_outcome(&shard, now) {
            self.end_commit(commit, outcome, sessions, out);
        }
        if self.commits.left_behind() > left_behind {
            out.log(
                Level::Warning,
                format_args!(
                    "Slot migration continues without {} of {} replicas, which acknowledged \
                     nothing for cluster-node-timeout. Check their replication links.",
                    self.commits.left_behind(),
                    shard.expected
                ),
            );
        }
    }

    /// How many replicas of this node are not marked as failed.
    pub(crate) fn live_replicas(&self) -> usize {
        let Some(topology) = &self.topology else { return 0 };
        topology.replicas(topology.me().id).filter(|replica| !replica.fail).count()
    }

    /// Whether [`Self::open_slots`] lists any slot.
    pub(crate) fn has_open_slots(&self) -> bool {
        let has_released = self.topology.iter().any(|topology| !topology.released.is_empty());
        self.moving().is_some() || has_released || !self.notes.is_empty()
    }

    /// The replication offset from which a replica that has come online knows the open slots.
    pub(crate) fn open_slots_offset(&self, replica_links: &ReplicaLinks) -> u64 {
        if !self.has_open_slots() {
            0
        } else if replica_links.has_joined() {
            u64::MAX
        } else {
            self.open_slots_end
        }
    }

    fn put_notes(&mut self, to: &mut ReplicationContext<'_>) {
        if to.replica_links.take_joined() {
            to.put(&self.open_slots());
            self.open_slots_end = to.stream.end();
        }
        for note in self.notes.iter_mut().filter(|note| note.commit.is_none()) {
            to.put(&note.text);
            note.commit = Some(self.commits.request());
        }
        // No command waits for a note without a number.
        self.notes.retain(|note| note.number > 0);
    }

    fn end_commit(&self, commit: u64, outcome: Outcome, sessions: &Sessions, out: &mut Out) {
        let committed = outcome != Outcome::Failed;
        let kept = outcome == Outcome::Committed { replicated: true };
        for note in self.notes.iter().filter(|note| note.commit == Some(commit)) {
            self.send_to_control_plane(
                ToCluster::Noted { number: note.number, committed, kept },
                out,
            );
        }
        if !committed {
            // Their queued replies acknowledge changes that a promoted replica may lack.
            let waiting = sessions.iter().filter(|session| session.written.commit >= commit);
            waiting.for_each(|session| out.close(session.conn));
        }
        out.replicated(commit);
    }

    /// Returns one note that lists all released, migrating and importing slots.
    pub(crate) fn open_slots(&self) -> String {
        let mut text = String::from("none");
        let released = self.topology.iter().flat_map(|topology| &topology.released);
        text.extend(released.map(|(slot, id)| format!(",{slot} node {id}")));
        if let Some(moving) = self.moving() {
            let to = moving.to.iter().map(|(slot, id)| format!(",{slot} migrating {id}"));
            let from = moving.from.iter().map(|(slot, id)| format!(",{slot} importing {id}"));
            text.extend(to.chain(from));
        }
        // The topology may not reflect these yet.
        text.extend(self.notes.iter().map(|note| format!(",{}", note.text)));
        text
    }

    /// Handles a CLUSTER command in the replication stream. Valkey 8 and later replicate SETSLOT
    /// this way.
    pub(crate) fn apply_replicated_setslot(&mut self, args: &[&[u8]], out: &mut Out) {
        if let Some(text) = note_of(args) {
            self.apply_note(text, out);
        }
    }

    /// Passes notes of the primary to the control plane.
    pub(crate) fn apply_note(&mut self, text: String, out: &mut Out) {
        for note in Note::parse_list(&text) {
            match note {
                Note::Slot(slot, SlotState::Migrating(to)) => {
                    _ = self.noted_targets.insert(slot, to);
                }
                Note::Slot(slot, SlotState::Assigned(owner)) => {
                    self.noted_targets.remove(&slot);
                    let is_own = self.topology.as_ref().is_some_and(|topology| {
                        topology.node(owner).is_some_and(|node| node.shard == topology.me().shard)
                    });
                    if is_own {
                        self.passed_on.remove(slot);
                    } else if self.shard_slots.contains(slot) {
                        self.passed_on.insert(slot);
                    }
                }
                Note::Slot(slot, _) => _ = self.noted_targets.remove(&slot),
                Note::Clear => self.noted_targets.clear(),
            }
        }
        self.send_to_control_plane(ToCluster::Note { text }, out);
    }
}

/// Converts a replicated CLUSTER SETSLOT into a note. Returns `None` for other subcommands.
fn note_of(args: &[&[u8]]) -> Option<String> {
    let [_, name, slot, how, other @ ..] = args else { return None };
    let id = other.first().filter(|word| !word.eq_ignore_ascii_case(b"TIMEOUT"));
    let words: Vec<_> = [*slot, how].into_iter().chain(id.copied()).collect();
    let text = String::from_utf8_lossy(&words.join(&b' ')).to_ascii_lowercase();
    name.eq_ignore_ascii_case(b"SETSLOT").then_some(text)
}

#[cfg(test)]
mod tests {
    use super::note_of;

    #[test]
    fn a_replicated_valkey_setslot_becomes_a_slot_note() {
        let note = |line: &str| note_of(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
        assert_eq!(note("CLUSTER SETSLOT 7 NODE AB TIMEOUT 5").as_deref(), Some("7 node ab"));
        assert_eq!(note("CLUSTER SETSLOT 7 migrating ab").as_deref(), Some("7 migrating ab"));
        assert_eq!(note("cluster setslot 7 STABLE TIMEOUT 5").as_deref(), Some("7 stable"));
        assert_eq!(note("CLUSTER SYNCSLOTS FINISH STATE success NAME x"), None);
        assert_eq!(note("CLUSTER"), None);
    }
}
