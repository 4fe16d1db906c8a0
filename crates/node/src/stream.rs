//! The stream of changes: which history it is in, how far it has come, and its last part.
//!
//! Nothing else writes it. On a primary it takes what commands did, on a replica what its own
//! primary sent; either way replicas, and whoever else reads it, find whole commands, and
//! transactions in one piece. Before somebody wants it, it only counts.

use crate::asides::Asides;
use machine::{Instant, Span};
use replication::{Backlog, Identity, Replicas, ReplicationId};
use std::ops::Range;
use store::effects::Taken;
use store::random::Random;
use wire::command::{self, CommandId};
use wire::request::encode;

const MULTI: &[u8] = b"*1\r\n$5\r\nMULTI\r\n";
const EXEC: &[u8] = b"*1\r\n$4\r\nEXEC\r\n";
/// Begins the argument of a PING that names the next command: `renamed USUAL NEW`.
const RENAMED: &[u8] = b"renamed ";

/// The name of a history that begins.
pub(crate) fn new_id(random: &mut Random) -> ReplicationId {
    ReplicationId::random(|| random.number())
}

/// See the module's documentation.
pub(crate) struct Stream {
    identity: Identity,
    /// Its end while nothing of it is kept.
    position: u64,
    /// Its last part, from the first replica, or the first link, on.
    backlog: Option<Backlog>,
    /// The database that it has selected; `None` before the next change selects one.
    selected: Option<u32>,
    /// What earlier commands of the primary or the AOF mean for the next one. It outlives the link.
    followed: Followed,
    /// Our data is what its history makes it: a partial resync may be asked for.
    placed: bool,
    /// It had a place once: what was saved then says so.
    was_placed: bool,
    /// The history our data was in when it was saved, until the stream goes on from there.
    restored: Option<ReplicationId>,
    /// Where it had something that we could not apply: until the next snapshot our data is not our
    /// primary's.
    level: Option<u64>,
    /// What clients have published in this turn: it is no data, and comes behind it.
    messages: Vec<u8>,
    /// Where such messages stand in it.
    asides: Asides,
    /// What the transaction that runs has done so far.
    transaction: Option<Transaction>,
    /// Position after the last of our primary's that changed data: heartbeats move the position
    /// too, but are no loss.
    settled: u64,
    /// The part of it at hand changes data.
    changing: bool,
    /// Since when nobody has wanted it.
    unwanted: Option<Instant>,
}

#[derive(Default)]
struct Followed {
    /// The selected database.
    db: u32,
    /// What the last note has said about the name of the next command.
    rename: Option<(Vec<u8>, CommandId)>,
}

#[derive(Default)]
struct Transaction {
    bytes: Vec<u8>,
    /// Selects the database of its first command. It stands before the brackets.
    select: Vec<u8>,
    /// Commands in it, those that only select a database not counted.
    commands: u32,
    /// What changes now is not to be in it.
    muted: bool,
}

/// What a command did.
pub(crate) struct Change<'c> {
    pub(crate) db: u32,
    pub(crate) taken: Taken,
    /// Its effects, encoded.
    pub(crate) effects: &'c [u8],
    /// The request, which may be an effect itself.
    pub(crate) args: &'c [&'c [u8]],
    /// The same as it was received, if it came in one piece.
    pub(crate) raw: &'c [u8],
}

impl Stream {
    /// A history that begins here.
    pub(crate) fn new(id: ReplicationId) -> Self {
        Stream {
            identity: Identity::new(id),
            position: 0,
            backlog: None,
            selected: None,
            followed: Followed::default(),
            placed: false,
            was_placed: false,
            restored: None,
            level: None,
            messages: Vec::new(),
            asides: Asides::default(),
            transaction: None,
            settled: 0,
            changing: false,
            unwanted: None,
        }
    }

    /// The names of its history.
    pub(crate) fn identity(&self) -> Identity {
        self.identity
    }

    /// Position after its last byte.
    #[inline]
    pub(crate) fn end(&self) -> u64 {
        self.backlog.as_ref().map_or(self.position, Backlog::end)
    }

    /// How far we have what our primary has: what it may count on.
    pub(crate) fn confirmed(&self) -> u64 {
        self.level.unwrap_or_else(|| self.end())
    }

    /// Whether our data has a place in its history.
    pub(crate) fn is_placed(&self) -> bool {
        self.placed
    }

    /// Whether our data is what its history makes it at its end.
    pub(crate) fn has_place(&self) -> bool {
        self.placed && self.level.is_none()
    }

    /// Whether a command of the primary could not be applied since the last snapshot.
    #[inline]
    pub(crate) fn has_diverged(&self) -> bool {
        self.level.is_some()
    }

    /// Whether our data has, or ever had, a place in a history.
    pub(crate) fn was_placed(&self) -> bool {
        self.placed || self.was_placed
    }

    /// Whether somebody may want it.
    #[inline]
    pub(crate) fn is_kept(&self) -> bool {
        self.backlog.is_some()
    }

    /// Its last part.
    pub(crate) fn backlog(&self) -> Option<&Backlog> {
        self.backlog.as_ref()
    }

    /// The database that it has selected, for who reads on from its end.
    pub(crate) fn db(&self) -> u32 {
        self.selected.unwrap_or(0)
    }

    /// The database that our primary's has selected.
    pub(crate) fn followed_db(&self) -> u32 {
        self.followed.db
    }

    /// Our primary's selects a database.
    pub(crate) fn follow_db(&mut self, db: u32) {
        self.followed.db = db;
    }

    /// The next change names its database: a reader begins who knows none.
    pub(crate) fn select_anew(&mut self) {
        self.selected = None;
    }
}

/// What it consists of.
impl Stream {
    /// Takes what a command did.
    pub(crate) fn write(&mut self, change: &Change<'_>) {
        if self.is_muted() {
            return;
        }
        let Some(backlog) = &mut self.backlog else { return };
        let Taken { verbatim, apart, .. } = change.taken;
        let commands = change.taken.commands + u32::from(verbatim);
        let mut select = Vec::new();
        if self.selected != Some(change.db) {
            self.selected = Some(change.db);
            encode::<[u8]>(&[b"SELECT", change.db.to_string().as_bytes()], &mut select);
        }
        if let Some(transaction) = &mut self.transaction {
            return transaction.add(&select, commands, change);
        }
        backlog.push(&select);
        let bracket = commands > 1 && !apart;
        if bracket {
            backlog.push(MULTI);
        }
        backlog.push(change.effects);
        if verbatim && change.raw.is_empty() {
            let mut request = Vec::new();
            encode(change.args, &mut request);
            backlog.push(&request);
        } else if verbatim {
            backlog.push(change.raw);
        }
        if bracket {
            backlog.push(EXEC);
        }
    }

    /// Takes a renamed command. It is written under its new name, which a Redis replica with the
    /// same settings needs, after a note that lets Holdfast apply it without those settings.
    #[cold]
    pub(crate) fn write_renamed(&mut self, change: &Change<'_>, name: &[u8]) {
        let mut effects = change.effects.to_vec();
        encode::<[u8]>(&[b"PING", &[RENAMED, change.args[0], b" ", name].concat()], &mut effects);
        let args = [&[name], &change.args[1..]].concat();
        let taken = Taken { commands: change.taken.commands + 1, apart: false, ..change.taken };
        self.write(&Change { db: change.db, taken, effects: &effects, args: &args, raw: &[] });
    }

    /// Reads a PING of the primary or the AOF, which may be such a note.
    pub(crate) fn note_rename(&mut self, ping: &[&[u8]]) {
        let note = ping.get(1).and_then(|word| word.strip_prefix(RENAMED));
        self.followed.rename = note.and_then(|note| {
            let (usual, new) = note.split_at(note.iter().position(|byte| *byte == b' ')?);
            Some((new[1..].to_vec(), command::lookup(usual)?.id))
        });
    }

    /// The command that the last note has given this name.
    #[inline]
    pub(crate) fn take_rename(&mut self, name: &[u8]) -> Option<CommandId> {
        self.followed.rename.take_if(|(new, _)| new == name).map(|(_, id)| id)
    }

    /// Whether what changes from here on is left out of the transaction: a script has asked for it.
    pub(crate) fn set_muted(&mut self, muted: bool) {
        if let Some(transaction) = &mut self.transaction {
            transaction.muted = muted;
        }
    }

    /// Whether what changes now is left out: no file will ever have it.
    #[inline]
    pub(crate) fn is_muted(&self) -> bool {
        self.transaction.as_ref().is_some_and(|transaction| transaction.muted)
    }

    /// What is written from here on belongs together.
    pub(crate) fn begin_transaction(&mut self) {
        self.transaction = Some(Transaction::default());
    }

    /// Ends what belongs together: in brackets, if it is more than one command. Whether it was
    /// anything.
    pub(crate) fn end_transaction(&mut self) -> bool {
        let Some(transaction) = self.transaction.take().filter(|all| all.commands > 0) else {
            return false;
        };
        let Some(backlog) = &mut self.backlog else { return false };
        let bracket = transaction.commands > 1;
        backlog.push(&transaction.select);
        if bracket {
            backlog.push(MULTI);
        }
        backlog.push(&transaction.bytes);
        if bracket {
            backlog.push(EXEC);
        }
        true
    }

    /// Takes a message for those who listen at our replicas.
    pub(crate) fn say(&mut self, args: &[&[u8]]) {
        encode(args, &mut self.messages);
    }

    /// Whether there are messages to be emitted.
    #[inline]
    pub(crate) fn has_messages(&self) -> bool {
        !self.messages.is_empty()
    }

    /// Puts the messages of the turn at its end.
    pub(crate) fn emit_messages(&mut self) {
        let (messages, start) = (std::mem::take(&mut self.messages), self.end());
        if self.selected.is_none() {
            // As in Redis no command comes before a database is selected. The next change selects
            // its own: the append-only file has nothing of this.
            self.pass_on(b"*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n");
        }
        self.pass_on(&messages);
        self.asides.add(start..self.end());
    }

    /// A command of our primary's that is about to be passed on is such a message.
    pub(crate) fn note_message(&mut self, range: Range<u64>) {
        self.asides.add(range);
    }

    /// Where the next messages stand, or go on, behind a position.
    pub(crate) fn aside(&self, position: u64) -> Option<&Range<u64>> {
        self.asides.after(position)
    }

    /// Takes a part of our primary's that has been applied: our own replicas get it as it is. Also
    /// what changes no data: heartbeats, questions and notes.
    pub(crate) fn pass_on(&mut self, bytes: &[u8]) {
        if let Some(backlog) = &mut self.backlog {
            backlog.push(bytes);
        }
    }

    /// A command of the part of our primary's at hand: whether it changes data.
    pub(crate) fn note_change(&mut self, changes: bool) {
        self.changing |= changes;
    }

    /// That part has been applied and passed on.
    pub(crate) fn settle(&mut self) {
        if std::mem::take(&mut self.changing) {
            self.settled = self.end();
        }
    }

    /// Position after the last change of data that came from our primary.
    pub(crate) fn settled(&self) -> u64 {
        self.settled
    }

    /// Hands replicas what there is, and forgets what nobody needs.
    pub(crate) fn feed(&mut self, replicas: &mut Replicas, out: &mut machine::Out) {
        if let Some(backlog) = &mut self.backlog {
            replicas.feed(backlog, out);
            backlog.trim(replicas.needed());
            self.asides.trim(backlog.start());
        }
    }
}

/// Which history it is in.
impl Stream {
    /// Keeps its last part from here on; whether it did not before.
    pub(crate) fn keep(&mut self, limit: u64) -> bool {
        let new = self.backlog.is_none();
        if new {
            self.backlog = Some(Backlog::new(self.position, limit));
        }
        new
    }

    /// Keeps so much from here on.
    pub(crate) fn set_limit(&mut self, limit: u64) {
        if let Some(backlog) = &mut self.backlog {
            backlog.set_limit(limit);
        }
    }

    /// Nobody needs what has been written so far.
    pub(crate) fn trim(&mut self) {
        if let Some(backlog) = &mut self.backlog {
            backlog.trim(None);
        }
    }

    /// Its data has a place in it from here on; whether it had one before.
    pub(crate) fn take_place(&mut self) -> bool {
        std::mem::replace(&mut self.placed, true)
    }

    /// Our data is no longer what it makes.
    pub(crate) fn lose_place(&mut self) {
        self.was_placed |= std::mem::take(&mut self.placed);
    }

    /// Something in it could not be applied: from here on nothing counts as confirmed.
    pub(crate) fn diverge(&mut self) {
        let end = self.end();
        self.level.get_or_insert(end);
    }

    /// Begins a history that nobody else shares.
    pub(crate) fn begin(&mut self, id: ReplicationId) {
        self.restored = None;
        self.identity = Identity::anew(id, self.end());
    }

    /// Our primary's goes on under another name.
    pub(crate) fn rename(&mut self, id: ReplicationId) {
        self.identity = self.identity.branch(id, self.end());
    }

    /// Goes on under a name of its own: we are a primary now.
    pub(crate) fn branch(&mut self, id: ReplicationId) {
        if self.has_place() {
            self.rename(id);
        } else {
            self.identity = Identity::anew(id, self.end());
        }
        self.level = None;
        self.restored = None;
        self.selected = None;
    }

    /// Is that of a snapshot, which was taken at `position` with `db` selected.
    pub(crate) fn adopt(&mut self, id: ReplicationId, position: u64, db: u32, limit: u64) {
        self.identity = Identity::new(id);
        self.followed.db = db;
        self.settled = position;
        self.level = None;
        self.placed = true;
        self.backlog = Some(Backlog::new(position, limit));
        self.asides = Asides::default();
    }

    /// Whether nobody has wanted what is kept of it for `ttl` seconds; 0: it is kept for ever.
    pub(crate) fn check_use(&mut self, wanted: bool, ttl: u64, now: Instant) -> bool {
        if wanted {
            self.unwanted = None;
            return false;
        }
        let since = *self.unwanted.get_or_insert(now);
        let over = now.since(since) > Span::secs(ttl.min(u64::from(u32::MAX)));
        ttl > 0 && over && self.is_kept()
    }

    /// Nobody may have wanted it since then.
    pub(crate) fn unwanted_since(&mut self, now: Instant) {
        self.unwanted = Some(now);
    }

    /// Keeps nothing more. What changes from here on is not in it, so its end must not be asked for
    /// under the old name.
    pub(crate) fn forget(&mut self, id: ReplicationId) {
        self.position = self.end();
        self.backlog = None;
        self.asides = Asides::default();
        self.lose_place();
        self.begin(id);
    }

    /// Whether it goes on from saved data already.
    pub(crate) fn is_restored(&self) -> bool {
        self.restored.is_some()
    }

    /// Our data was saved at this position, in no history that anybody knows.
    pub(crate) fn resume(&mut self, position: u64) {
        self.position = position;
        self.asides = Asides::default();
        self.identity = Identity::anew(self.identity.id, position);
    }

    /// Our data was saved at this place of a history. A primary goes on in a `new` one: what it
    /// told replicas after that may be lost, and the positions are used again.
    pub(crate) fn restore(
        &mut self,
        saved: ReplicationId,
        new: Option<ReplicationId>,
        position: u64,
        db: u32,
        limit: u64,
    ) {
        self.restored = Some(saved);
        self.settled = position;
        self.placed = true;
        self.followed.db = db;
        self.selected = None;
        self.identity = Identity::new(saved);
        if let Some(new) = new {
            self.identity = self.identity.branch(new, position);
        }
        self.backlog = Some(Backlog::new(position, limit));
        self.asides = Asides::default();
    }

    /// Saved data that nothing has changed since is still in the history it was saved in, and that
    /// is the name a primary knows it by. `alone`: nobody follows us under the new one.
    pub(crate) fn take_up_restored(&mut self, alone: bool) {
        let unchanged = self.identity.previous.filter(|(_, upto)| *upto == self.end());
        if let Some(id) = self.restored.take()
            && alone
            && unchanged.is_some_and(|(previous, _)| previous == id)
        {
            self.identity = Identity::new(id);
        }
    }
}

impl Transaction {
    fn add(&mut self, select: &[u8], commands: u32, change: &Change<'_>) {
        let first = if self.commands == 0 { &mut self.select } else { &mut self.bytes };
        first.extend_from_slice(select);
        self.commands += commands;
        self.bytes.extend_from_slice(change.effects);
        if change.taken.verbatim {
            encode(change.args, &mut self.bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALONE: Taken = Taken { changes: 1, verbatim: true, commands: 0, apart: false };

    fn id(digit: char) -> ReplicationId {
        ReplicationId::parse(String::from(digit).repeat(40).as_bytes()).expect("an id")
    }

    fn kept() -> Stream {
        let mut stream = Stream::new(id('a'));
        assert!(stream.keep(1 << 20));
        stream
    }

    fn change<'c>(db: u32, args: &'c [&'c [u8]], taken: Taken, effects: &'c [u8]) -> Change<'c> {
        Change { db, taken, effects, args, raw: b"" }
    }

    /// What was written from a position on, with the command's names only.
    fn names(stream: &Stream) -> Vec<String> {
        let (mut bytes, mut at) = (Vec::new(), 0);
        while let Some(piece) = stream.backlog().and_then(|backlog| backlog.at(at)) {
            let piece = match &piece {
                replication::Piece::Fresh(bytes) => bytes.to_vec(),
                replication::Piece::Shared(chunk, range) => chunk[range.clone()].to_vec(),
            };
            at += piece.len() as u64;
            bytes.extend(piece);
        }
        let text = String::from_utf8(bytes).expect("text");
        text.split('*')
            .skip(1)
            .map(|command| command.split("\r\n").nth(2).unwrap().into())
            .collect()
    }

    #[test]
    fn a_change_names_its_database_once() {
        let mut stream = kept();
        for db in [0, 0, 3] {
            stream.write(&change(db, &[b"SET", b"a", b"1"], ALONE, b""));
        }
        assert_eq!(names(&stream), ["SELECT", "SET", "SET", "SELECT", "SET"]);
        stream.select_anew();
        stream.write(&change(3, &[b"GETDEL", b"a"], ALONE, b""));
        assert_eq!(names(&stream)[5..], ["SELECT", "GETDEL"]);
    }

    #[test]
    fn a_transaction_stands_in_brackets_if_it_is_more_than_one_command() {
        let mut stream = kept();
        stream.begin_transaction();
        assert!(!stream.end_transaction(), "it was empty");
        stream.begin_transaction();
        stream.write(&change(0, &[b"SET", b"a", b"1"], ALONE, b""));
        assert_eq!(stream.end(), 0, "nobody reads half of it");
        assert!(stream.end_transaction());
        stream.begin_transaction();
        for _ in 0..2 {
            stream.write(&change(0, &[b"SET", b"a", b"1"], ALONE, b""));
        }
        assert!(stream.end_transaction());
        assert_eq!(names(&stream), ["SELECT", "SET", "MULTI", "SET", "SET", "EXEC"]);
    }

    #[test]
    fn who_is_promoted_shares_its_past_unless_it_lost_its_place() {
        let mut stream = kept();
        stream.adopt(id('b'), 100, 0, 1 << 20);
        stream.pass_on(b"12345");
        stream.branch(id('c'));
        assert!(stream.identity().shares(id('b'), 105) && stream.identity().shares(id('c'), 105));
        stream.adopt(id('b'), 100, 0, 1 << 20);
        stream.diverge();
        stream.pass_on(b"12345");
        assert_eq!((stream.confirmed(), stream.end()), (100, 105));
        stream.branch(id('d'));
        assert!(!stream.identity().shares(id('b'), 105));
        assert_eq!(stream.confirmed(), 105);
    }

    #[test]
    fn heartbeats_are_no_loss() {
        let mut stream = kept();
        stream.adopt(id('b'), 100, 0, 1 << 20);
        for (part, changes, settled) in
            [("ping", false, 100), ("set", true, 107), ("ping", false, 107)]
        {
            stream.note_change(changes);
            stream.pass_on(part.as_bytes());
            stream.settle();
            assert_eq!(stream.settled(), settled);
        }
    }

    #[test]
    fn saved_data_is_known_by_its_old_name_until_something_changes() {
        let restored = || {
            let mut stream = Stream::new(id('a'));
            stream.restore(id('s'), Some(id('n')), 50, 0, 1 << 20);
            stream
        };
        let mut stream = restored();
        stream.take_up_restored(true);
        assert_eq!(stream.identity().id, id('s'));
        let mut stream = restored();
        stream.write(&change(0, &[b"SET", b"a", b"1"], ALONE, b""));
        stream.take_up_restored(true);
        assert_eq!(stream.identity().id, id('n'));
    }
}
