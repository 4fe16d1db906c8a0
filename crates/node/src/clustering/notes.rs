//! What the control plane notes for our replicas': it travels in the stream, as the argument of a
//! PING, which other makes swallow.
//!
//! A replica that joins is told all that is open: what was noted before it came it may have missed.

use super::Clustering;
use super::commits::{Outcome, Shard};
use crate::serving::Serving;
use crate::stream::Stream;
use cluster::mail::ToCluster;
use front::Sessions;
use machine::{Instant, Level, Out, Span};
use replication::Stage;
use wire::request::encode;

/// What a note begins with.
const MARK: &[u8] = b"slots ";

/// A note, kept until the command that waits for it is answered: then the picture shows it.
pub(super) struct Note {
    number: u64,
    text: String,
    /// The commit that covers it, once it is in the replication stream.
    commit: Option<u64>,
}

/// The stream that notes travel in, and who reads it.
pub(crate) struct Carrier<'n> {
    pub(crate) stream: &'n mut Stream,
    pub(crate) serving: &'n mut Serving,
    /// We are a replica, whose stream is our primary's.
    pub(crate) replica: bool,
    /// A pause is on, during which the replication offset must not move.
    pub(crate) paused: bool,
    pub(crate) node_timeout: Span,
}

impl Carrier<'_> {
    fn put(&mut self, text: &str) {
        if !self.replica && self.stream.is_kept() {
            let mut bytes = Vec::new();
            encode::<[u8]>(&[b"PING", &[MARK, text.as_bytes()].concat()], &mut bytes);
            self.stream.pass_on(&bytes);
        }
    }
}

impl Clustering {
    /// A command of the control plane was answered.
    pub(super) fn forget_note(&mut self, number: u64) {
        self.notes.retain(|note| note.number != number);
    }

    /// Takes a note of the control plane.
    pub(crate) fn take_note(&mut self, number: u64, text: String) {
        self.notes.push(Note { number, text, commit: None });
    }

    /// At a turn's end: puts notes into the replication stream, and ends the commits that are
    /// decided.
    pub(crate) fn advance_notes(
        &mut self,
        mut to: Carrier<'_>,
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
            let replicas = to.serving.replicas().iter().map(|(_, replica)| replica);
            replicas.filter(|replica| replica.stage == Stage::Online)
        };
        let acknowledged: Vec<u64> = online().filter(|it| it.holdfast).map(|it| it.acked).collect();
        let others = online().count() - acknowledged.len();
        let shard = Shard {
            acknowledged: &acknowledged,
            expected: self.live_replicas().saturating_sub(others),
            is_primary: !to.replica,
            lease: self.lease,
            node_timeout: to.node_timeout,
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

    fn put_notes(&mut self, to: &mut Carrier<'_>) {
        if to.serving.take_joined() {
            to.put(&self.open_slots());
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
            self.tell(ToCluster::Noted { number: note.number, committed, kept }, out);
        }
        if !committed {
            // Their queued replies promise what a successor may not have.
            let waiting = sessions.iter().filter(|session| session.written.commit >= commit);
            waiting.for_each(|session| out.close(session.conn));
        }
        out.replicated(commit);
    }

    /// All that is open, as one note.
    fn open_slots(&self) -> String {
        let mut text = String::from("none");
        if let Some(moving) = self.moving() {
            let to = moving.to.iter().map(|(slot, id)| format!(",{slot} migrating {id}"));
            let from = moving.from.iter().map(|(slot, id)| format!(",{slot} importing {id}"));
            text.extend(to.chain(from));
        }
        // The picture may not show these yet.
        text.extend(self.notes.iter().map(|note| format!(",{}", note.text)));
        text
    }

    /// Our primary's stream has a CLUSTER command. Valkey 8 and later tell replicas of a SETSLOT
    /// so; what else they tell is of imports that do not concern the data here.
    pub(crate) fn heed_setslot(&self, args: &[&[u8]], out: &mut Out) {
        if let Some(text) = note_of(args) {
            self.tell(ToCluster::Note { text }, out);
        }
    }

    /// Our primary's stream has a PING: maybe with a note for the control plane.
    pub(crate) fn heed_note(&self, args: &[&[u8]], out: &mut Out) {
        if let Some(text) = args.get(1).and_then(|word| word.strip_prefix(MARK)) {
            let text = String::from_utf8_lossy(text).into_owned();
            self.tell(ToCluster::Note { text }, out);
        }
    }
}

/// What one of our primaries would have noted for this CLUSTER command; none: it is no SETSLOT.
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
    fn a_setslot_of_valkey_is_a_note() {
        let note = |line: &str| note_of(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
        assert_eq!(note("CLUSTER SETSLOT 7 NODE AB TIMEOUT 5").as_deref(), Some("7 node ab"));
        assert_eq!(note("CLUSTER SETSLOT 7 migrating ab").as_deref(), Some("7 migrating ab"));
        assert_eq!(note("cluster setslot 7 STABLE TIMEOUT 5").as_deref(), Some("7 stable"));
        assert_eq!(note("CLUSTER SYNCSLOTS FINISH STATE success NAME x"), None);
        assert_eq!(note("CLUSTER"), None);
    }
}
