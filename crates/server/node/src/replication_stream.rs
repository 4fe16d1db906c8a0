//! The replication stream: its replication ID, offset and backlog.
//!
//! This is its only writer. A primary appends the effects of commands, and a replica appends what
//! its primary sent. Either way, replicas and the AOF see only complete commands and transactions.
//! Until there is a reader, only the offset is kept.

use crate::pubsub_ranges::PubsubRanges;
use crate::reply_table::BEGIN_GROUP;
use lossless::DataTerm;
use machine::{Instant, Span};
use replication::{Backlog, EarlierIds, Replicas, ReplicationId, ReplicationIds};
use std::ops::Range;
use store::effects::EffectsSummary;
use store::random::Random;
use wire::command::{self, CommandId};
use wire::request::encode;

pub(crate) const MULTI: &[u8] = b"*1\r\n$5\r\nMULTI\r\n";
pub(crate) const EXEC: &[u8] = b"*1\r\n$4\r\nEXEC\r\n";
/// Begins the argument of a PING that names the next command: `renamed USUAL NEW`.
const RENAMED: &[u8] = b"renamed ";

/// Generates a random replication ID.
pub(crate) fn new_id(random: &mut Random) -> ReplicationId {
    ReplicationId::random(|| random.number())
}

/// This node's replication stream, which feeds its replicas and the AOF.
pub(crate) struct ReplicationStream {
    identity: ReplicationIds,
    earlier_ids: EarlierIds,
    /// The offset while there is no backlog.
    offset: u64,
    /// Created when the first reader or link to a primary needs it.
    backlog: Option<Backlog>,
    /// The selected database. `None`: the next write emits a SELECT.
    selected: Option<u32>,
    /// State carried between commands of the primary or the AOF. It outlives the link.
    apply_state: ApplyState,
    /// The dataset matches the replication ID and offset, so a partial resync may be requested.
    synced: bool,
    /// `synced` was true earlier, which files saved at that time still show.
    was_synced: bool,
    /// The replication ID in the loaded file, until the stream moves on from it.
    restored: Option<ReplicationId>,
    /// The offset of the first command that could not be applied. The dataset differs from the
    /// primary's until the next full sync.
    diverged_at: Option<u64>,
    /// Pub/sub messages of this event-loop iteration. They are appended after its writes.
    messages: Vec<u8>,
    /// The offsets of pub/sub messages in the stream.
    pubsub_ranges: PubsubRanges,
    /// The effects of the running transaction so far.
    transaction: Option<Transaction>,
    /// The offset after the primary's last write. PINGs also advance the offset, but losing them
    /// loses no data.
    last_write_offset: u64,
    /// The offset at which the last write begins that this process has accepted as a primary.
    last_own_write: Option<u64>,
    /// The chunk being applied contains a write.
    changing: bool,
    /// Since when the backlog has had no reader.
    unused_since: Option<Instant>,
    group: Group,
}

/// Writes that a replica applies together with the note that has their replies.
#[derive(Default)]
struct Group {
    is_open: bool,
    request: LoggedRequest,
}

/// What the running request has to do with a group.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum LoggedRequest {
    /// Its reply is not logged.
    #[default]
    None,
    Running,
    HasWritten,
}

#[derive(Default)]
struct ApplyState {
    /// The selected database.
    db: u32,
    /// The next command's name, as given by the last note.
    rename: Option<(Vec<u8>, CommandId)>,
    /// In lossless mode, the term of the last note in the stream.
    term: Option<DataTerm>,
}

#[derive(Default)]
struct Transaction {
    bytes: Vec<u8>,
    /// The SELECT for the first command, which goes before MULTI.
    select: Vec<u8>,
    /// The number of commands, excluding SELECT.
    commands: u32,
    /// Effects are currently not propagated.
    muted: bool,
    /// The length of the queued pub/sub messages that were published before it began.
    earlier_messages: usize,
}

/// The effects of one command.
pub(crate) struct Change<'c> {
    pub(crate) db: u32,
    pub(crate) taken: EffectsSummary,
    /// Its effects, encoded.
    pub(crate) effects: &'c [u8],
    /// The request, which may be an effect itself.
    pub(crate) args: &'c [&'c [u8]],
    /// The request as received, if it arrived in one piece.
    pub(crate) raw: &'c [u8],
}

impl ReplicationStream {
    /// Creates an empty stream with this replication ID.
    pub(crate) fn new(id: ReplicationId) -> Self {
        ReplicationStream {
            identity: ReplicationIds::new(id),
            earlier_ids: EarlierIds::default(),
            offset: 0,
            backlog: None,
            selected: None,
            apply_state: ApplyState::default(),
            synced: false,
            was_synced: false,
            restored: None,
            diverged_at: None,
            messages: Vec::new(),
            pubsub_ranges: PubsubRanges::default(),
            transaction: None,
            last_write_offset: 0,
            last_own_write: None,
            changing: false,
            unused_since: None,
            group: Group::default(),
        }
    }

    /// Returns the current and previous replication IDs.
    pub(crate) fn identity(&self) -> ReplicationIds {
        self.identity
    }

    pub(crate) fn earlier_ids(&self) -> &EarlierIds {
        &self.earlier_ids
    }

    /// Returns the offset after the last byte.
    #[inline]
    pub(crate) fn end(&self) -> u64 {
        self.backlog.as_ref().map_or(self.offset, Backlog::end)
    }

    /// Returns the offset to acknowledge to the primary. It stops advancing after a divergence.
    pub(crate) fn confirmed(&self) -> u64 {
        self.diverged_at.unwrap_or_else(|| self.end())
    }

    /// Whether the dataset belongs to the replication ID, even if it has diverged since.
    pub(crate) fn is_synced(&self) -> bool {
        self.synced
    }

    /// The replication ID and offset of the dataset, if it belongs to one.
    pub(crate) fn position(&self) -> Option<(ReplicationId, u64)> {
        self.synced.then(|| (self.identity.id, self.end()))
    }

    /// Whether the dataset matches the replication ID and the current offset exactly.
    pub(crate) fn can_partial_resync(&self) -> bool {
        self.synced && self.diverged_at.is_none()
    }

    /// Whether a command of the primary could not be applied since the last snapshot.
    #[inline]
    pub(crate) fn has_diverged(&self) -> bool {
        self.diverged_at.is_some()
    }

    /// Whether the dataset belongs, or ever belonged, to a replication ID.
    pub(crate) fn was_synced(&self) -> bool {
        self.synced || self.was_synced
    }

    /// Whether there is a backlog.
    #[inline]
    pub(crate) fn has_backlog(&self) -> bool {
        self.backlog.is_some()
    }

    /// Returns the backlog.
    pub(crate) fn backlog(&self) -> Option<&Backlog> {
        self.backlog.as_ref()
    }

    /// Returns the database that is selected at the end of the stream.
    pub(crate) fn db(&self) -> u32 {
        self.selected.unwrap_or(0)
    }

    /// Returns the database that the primary's stream has selected.
    pub(crate) fn applied_db(&self) -> u32 {
        self.apply_state.db
    }

    /// Records a SELECT in the primary's stream.
    pub(crate) fn set_applied_db(&mut self, db: u32) {
        self.apply_state.db = db;
    }

    /// The term of lossless mode to which the data belongs.
    pub(crate) fn term(&self) -> Option<DataTerm> {
        self.apply_state.term
    }

    /// Records the term of a note in the stream, or of a loaded snapshot.
    pub(crate) fn set_term(&mut self, term: Option<DataTerm>) {
        self.apply_state.term = term;
    }

    /// Makes the next write emit a SELECT, for a new reader.
    pub(crate) fn force_select(&mut self) {
        self.selected = None;
    }
}

/// Appending to the stream.
impl ReplicationStream {
    /// Appends the effects of a command.
    pub(crate) fn write(&mut self, change: &Change<'_>) {
        if self.is_muted() {
            return;
        }
        if self.transaction.is_none() {
            self.on_effect();
        }
        let Some(backlog) = &mut self.backlog else { return };
        self.last_own_write = Some(backlog.end());
        let EffectsSummary { verbatim, independent: apart, .. } = change.taken;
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

    /// Appends a renamed command. It is written under its new name, which a Redis replica with the
    /// same settings needs, after a note that lets Holdfast apply it without those settings.
    #[cold]
    pub(crate) fn write_renamed(&mut self, change: &Change<'_>, name: &[u8]) {
        let mut effects = change.effects.to_vec();
        encode::<[u8]>(&[b"PING", &[RENAMED, change.args[0], b" ", name].concat()], &mut effects);
        let args = [&[name], &change.args[1..]].concat();
        let taken = EffectsSummary {
            commands: change.taken.commands + 1,
            independent: false,
            ..change.taken
        };
        self.write(&Change { db: change.db, taken, effects: &effects, args: &args, raw: &[] });
    }

    /// Reads a PING of the primary or the AOF, which may be such a note.
    pub(crate) fn note_rename(&mut self, ping: &[&[u8]]) {
        let note = ping.get(1).and_then(|word| word.strip_prefix(RENAMED));
        self.apply_state.rename = note.and_then(|note| {
            let (usual, new) = note.split_at(note.iter().position(|byte| *byte == b' ')?);
            Some((new[1..].to_vec(), command::lookup(usual)?.id))
        });
    }

    /// The command that the last note has given this name.
    #[inline]
    pub(crate) fn take_rename(&mut self, name: &[u8]) -> Option<CommandId> {
        self.apply_state.rename.take_if(|(new, _)| new == name).map(|(_, id)| id)
    }

    /// Suspends or resumes propagation within the transaction, for `redis.set_repl`.
    pub(crate) fn set_muted(&mut self, muted: bool) {
        if let Some(transaction) = &mut self.transaction {
            transaction.muted = muted;
        }
    }

    /// Whether propagation is suspended, so that current writes will never reach the AOF.
    #[inline]
    pub(crate) fn is_muted(&self) -> bool {
        self.transaction.as_ref().is_some_and(|transaction| transaction.muted)
    }

    /// Starts buffering effects as one transaction.
    pub(crate) fn begin_transaction(&mut self) {
        let earlier_messages = self.messages.len();
        self.transaction = Some(Transaction { earlier_messages, ..Transaction::default() });
    }

    /// Appends the buffered effects, in MULTI/EXEC if there are several commands. Returns whether
    /// anything was appended.
    pub(crate) fn end_transaction(&mut self) -> bool {
        let Some(transaction) = self.transaction.take().filter(|all| all.commands > 0) else {
            return false;
        };
        self.on_effect();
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

    /// Queues a pub/sub message for subscribers on replicas.
    pub(crate) fn queue_message(&mut self, args: &[&[u8]]) {
        encode(args, &mut self.messages);
    }

    /// Whether there are messages to be emitted.
    #[inline]
    pub(crate) fn has_messages(&self) -> bool {
        !self.messages.is_empty()
    }

    /// Appends the pub/sub messages of this event-loop iteration. They follow its writes, so that a
    /// subscriber on a replica can read the data that a message refers to. For the same reason, the
    /// messages of a script that has yielded stay queued.
    #[inline]
    pub(crate) fn emit_messages(&mut self) {
        let earlier =
            self.transaction.as_mut().map(|own| std::mem::take(&mut own.earlier_messages));
        let len = earlier.unwrap_or(self.messages.len());
        if len > 0 {
            self.append_messages(len);
        }
    }

    fn append_messages(&mut self, len: usize) {
        let later = self.messages.split_off(len);
        let (messages, start) = (std::mem::replace(&mut self.messages, later), self.end());
        if self.selected.is_none() {
            // As in Redis, no command precedes the first SELECT. The AOF omits this one, so the
            // next write emits its own.
            self.append_raw(b"*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n");
        }
        self.append_raw(&messages);
        self.pubsub_ranges.add(start..self.end());
    }

    /// Marks a range that is about to be forwarded from the primary as a pub/sub message.
    pub(crate) fn note_message(&mut self, range: Range<u64>) {
        self.pubsub_ranges.add(range);
    }

    /// The offset that a data file has reached if it holds every write. An AOF omits messages.
    pub(crate) fn end_of_data(&self) -> u64 {
        let last = self.next_pubsub_range(self.end().saturating_sub(1));
        last.map_or(self.end(), |messages| messages.start)
    }

    /// Returns the first range of pub/sub messages that ends after `position`.
    pub(crate) fn next_pubsub_range(&self, position: u64) -> Option<&Range<u64>> {
        self.pubsub_ranges.after(position)
    }

    /// Appends bytes unchanged: an applied chunk of the primary's stream, or a PING, GETACK or
    /// note.
    pub(crate) fn append_raw(&mut self, bytes: &[u8]) {
        if let Some(backlog) = &mut self.backlog {
            backlog.push(bytes);
        }
    }

    /// Records whether a command in the chunk being applied is a write.
    pub(crate) fn note_change(&mut self, changes: bool) {
        self.changing |= changes;
    }

    /// Ends a chunk that has been applied and forwarded.
    pub(crate) fn finish_chunk(&mut self) {
        if std::mem::take(&mut self.changing) {
            self.last_write_offset = self.end();
        }
    }

    /// Returns the offset after the last write received from the primary.
    pub(crate) fn last_write_offset(&self) -> u64 {
        self.last_write_offset
    }

    /// Whether this former primary may have writes that its successor lacks. The successor's
    /// replication ID begins at `branch`, which only a Holdfast server states.
    pub(crate) fn has_writes_after(&self, branch: Option<u64>) -> bool {
        match branch.filter(|branch| *branch <= self.end()) {
            Some(branch) => branch < self.last_write_offset || Some(branch) <= self.last_own_write,
            // After a second failover, the offset says nothing about the first.
            None => self.last_own_write.is_some(),
        }
    }

    /// The writes so far are in the primary's data, or were expiries while loading.
    pub(crate) fn forget_own_writes(&mut self) {
        self.last_own_write = None;
    }

    /// Sends pending bytes to the replicas and trims the backlog.
    pub(crate) fn feed(&mut self, replicas: &mut Replicas, out: &mut machine::Out) {
        if let Some(backlog) = &mut self.backlog {
            replicas.feed(backlog, out);
            backlog.trim(replicas.min_needed_offset());
            self.pubsub_ranges.trim(backlog.start());
        }
    }
}

/// Groups of writes.
impl ReplicationStream {
    /// A request begins, possibly inside another one, whose state is returned.
    #[inline]
    pub(crate) fn begin_request(&mut self, is_logged: bool) -> LoggedRequest {
        let request = if is_logged { LoggedRequest::Running } else { LoggedRequest::None };
        std::mem::replace(&mut self.group.request, request)
    }

    /// Returns whether the request is logged, and has had an effect.
    #[inline]
    pub(crate) fn end_request(&mut self, outer: LoggedRequest) -> bool {
        std::mem::replace(&mut self.group.request, outer) == LoggedRequest::HasWritten
    }

    /// The running request is about to have an effect. If it is logged, that belongs to a group.
    #[inline]
    pub(crate) fn on_effect(&mut self) {
        if self.group.request != LoggedRequest::None {
            self.group.request = LoggedRequest::HasWritten;
            self.begin_group();
        }
    }

    #[inline]
    pub(crate) fn begin_group(&mut self) {
        if !std::mem::replace(&mut self.group.is_open, true) {
            self.append_raw(BEGIN_GROUP);
        }
    }

    #[inline]
    pub(crate) fn has_open_group(&self) -> bool {
        self.group.is_open
    }

    pub(crate) fn end_group(&mut self) {
        self.group.is_open = false;
    }
}

/// Replication ID and backlog.
impl ReplicationStream {
    /// Creates the backlog if there is none. Returns whether it did.
    pub(crate) fn create_backlog(&mut self, limit: u64) -> bool {
        let new = self.backlog.is_none();
        if new {
            self.backlog = Some(Backlog::new(self.offset, limit));
        }
        new
    }

    /// Sets the backlog size in bytes.
    pub(crate) fn set_limit(&mut self, limit: u64) {
        if let Some(backlog) = &mut self.backlog {
            backlog.set_limit(limit);
        }
    }

    /// Sets what the backlog keeps beyond its size.
    pub(crate) fn extend_backlog(&mut self, extension: replication::Extension, now: Instant) {
        if let Some(backlog) = &mut self.backlog {
            backlog.extend(extension, now);
        }
    }

    /// Trims the backlog to its size, without regard to readers.
    pub(crate) fn trim(&mut self) {
        if let Some(backlog) = &mut self.backlog {
            backlog.trim(None);
        }
    }

    /// Marks the dataset as matching the stream. Returns whether it already did.
    pub(crate) fn mark_synced(&mut self) -> bool {
        std::mem::replace(&mut self.synced, true)
    }

    /// Marks the dataset as no longer matching the stream.
    pub(crate) fn mark_unsynced(&mut self) {
        self.was_synced |= std::mem::take(&mut self.synced);
    }

    /// Records that a command could not be applied. Later offsets are not acknowledged.
    pub(crate) fn diverge(&mut self) {
        let end = self.end();
        self.diverged_at.get_or_insert(end);
    }

    /// Switches to a new replication ID with no previous one.
    pub(crate) fn begin(&mut self, id: ReplicationId) {
        self.restored = None;
        self.set_unrelated(ReplicationIds::unrelated(id, self.end()));
    }

    fn set_unrelated(&mut self, identity: ReplicationIds) {
        (self.identity, self.earlier_ids) = (identity, EarlierIds::default());
    }

    /// Switches to the primary's new replication ID, keeping the old one as the previous ID.
    pub(crate) fn shift_id(&mut self, id: ReplicationId) {
        self.earlier_ids.push(self.identity.id, self.end());
        self.identity = self.identity.branch(id, self.end());
    }

    /// Switches to a new replication ID on promotion.
    pub(crate) fn branch(&mut self, id: ReplicationId) {
        if self.can_partial_resync() {
            self.shift_id(id);
        } else {
            self.set_unrelated(ReplicationIds::unrelated(id, self.end()));
        }
        self.diverged_at = None;
        self.restored = None;
        self.selected = None;
    }

    /// Continues from a full sync whose snapshot was taken at `position` with `db` selected.
    pub(crate) fn adopt(&mut self, id: ReplicationId, position: u64, db: u32, limit: u64) {
        self.set_unrelated(ReplicationIds::new(id));
        self.apply_state.db = db;
        self.last_write_offset = position;
        self.diverged_at = None;
        self.synced = true;
        self.backlog = Some(Backlog::new(position, limit));
        self.pubsub_ranges = PubsubRanges::default();
    }

    /// Returns whether the backlog has been unused for `ttl` seconds. 0 keeps it forever.
    pub(crate) fn is_backlog_expired(&mut self, wanted: bool, ttl: u64, now: Instant) -> bool {
        if wanted {
            self.unused_since = None;
            return false;
        }
        let since = *self.unused_since.get_or_insert(now);
        let over = now.since(since) > Span::secs(ttl.min(u64::from(u32::MAX)));
        ttl > 0 && over && self.has_backlog()
    }

    /// Starts the `repl-backlog-ttl` timer.
    pub(crate) fn set_unused_since(&mut self, now: Instant) {
        self.unused_since = Some(now);
    }

    /// Frees the backlog. Later writes do not advance the offset, so the replication ID must
    /// change.
    pub(crate) fn free_backlog(&mut self, id: ReplicationId) {
        self.offset = self.end();
        self.backlog = None;
        self.pubsub_ranges = PubsubRanges::default();
        self.mark_unsynced();
        self.begin(id);
    }

    /// Whether the replication ID has already been restored from a file.
    pub(crate) fn is_restored(&self) -> bool {
        self.restored.is_some()
    }

    /// The replication ID and offset in the loaded file, until the stream moves on from them.
    pub(crate) fn restored_position(&self) -> Option<(ReplicationId, u64)> {
        let id = self.restored?;
        self.identity.previous.filter(|(previous, _)| *previous == id).or(Some((id, self.end())))
    }

    /// Restores the offset from a file that has no replication ID.
    pub(crate) fn resume(&mut self, position: u64) {
        self.offset = position;
        self.pubsub_ranges = PubsubRanges::default();
        self.set_unrelated(ReplicationIds::unrelated(self.identity.id, position));
    }

    /// Restores the replication ID and offset from a file. A primary continues under a `new` ID: it
    /// may have lost writes that replicas received, and will reuse their offsets.
    pub(crate) fn restore(
        &mut self,
        saved: ReplicationId,
        new: Option<ReplicationId>,
        position: u64,
        db: u32,
        limit: u64,
    ) {
        self.restored = Some(saved);
        self.last_write_offset = position;
        self.synced = true;
        self.apply_state.db = db;
        self.selected = None;
        self.set_unrelated(ReplicationIds::new(saved));
        self.backlog = Some(Backlog::new(position, limit));
        self.pubsub_ranges = PubsubRanges::default();
        if let Some(new) = new {
            self.shift_id(new);
        }
    }

    /// Adds what has led to the position that has just been restored.
    pub(crate) fn restore_history(&mut self, mut ids: EarlierIds, bytes: &[u8], limit: u64) {
        if let Some((id, end)) = self.identity.previous {
            ids.push(id, end);
        }
        self.earlier_ids = ids;
        self.backlog = Some(Backlog::restored(bytes, self.end(), limit));
    }

    /// Reverts to the loaded replication ID, which the new primary knows, if nothing was written
    /// since loading. `alone`: no replica uses the new ID.
    /// `is_starting`: the startup has yet to check the loaded position against the restart record.
    pub(crate) fn revert_to_restored_id(&mut self, alone: bool, is_starting: bool) {
        let unchanged = self.identity.previous.filter(|(_, upto)| *upto == self.end());
        let restored = if is_starting { self.restored } else { self.restored.take() };
        if let Some(id) = restored
            && alone
            && unchanged.is_some_and(|(previous, _)| previous == id)
        {
            self.identity = ReplicationIds::new(id);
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

    const ALONE: EffectsSummary =
        EffectsSummary { changes: 1, verbatim: true, commands: 0, independent: false };

    fn id(digit: char) -> ReplicationId {
        ReplicationId::parse(String::from(digit).repeat(40).as_bytes()).expect("an id")
    }

    fn kept() -> ReplicationStream {
        let mut stream = ReplicationStream::new(id('a'));
        assert!(stream.create_backlog(1 << 20));
        stream
    }

    fn change<'c>(
        db: u32,
        args: &'c [&'c [u8]],
        taken: EffectsSummary,
        effects: &'c [u8],
    ) -> Change<'c> {
        Change { db, taken, effects, args, raw: b"" }
    }

    /// What was written from a position on, with the command's names only.
    fn names(stream: &ReplicationStream) -> Vec<String> {
        let (mut bytes, mut at) = (Vec::new(), 0);
        while let Some(piece) = stream.backlog().and_then(|backlog| backlog.at(at)) {
            let piece = match &piece {
                replication::BacklogSlice::Fresh(bytes) => bytes.to_vec(),
                replication::BacklogSlice::Shared(chunk, range) => chunk[range.clone()].to_vec(),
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
    fn select_is_sent_once_per_database_change() {
        let mut stream = kept();
        for db in [0, 0, 3] {
            stream.write(&change(db, &[b"SET", b"a", b"1"], ALONE, b""));
        }
        assert_eq!(names(&stream), ["SELECT", "SET", "SET", "SELECT", "SET"]);
        stream.force_select();
        stream.write(&change(3, &[b"GETDEL", b"a"], ALONE, b""));
        assert_eq!(names(&stream)[5..], ["SELECT", "GETDEL"]);
    }

    #[test]
    fn only_transactions_of_several_commands_get_multi_and_exec() {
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
    fn a_script_that_has_yielded_holds_back_only_its_own_messages() {
        let mut stream = kept();
        stream.queue_message(&[b"PUBLISH", b"a", b"1"]);
        stream.begin_transaction();
        stream.write(&change(0, &[b"SET", b"a", b"1"], ALONE, b""));
        stream.queue_message(&[b"SPUBLISH", b"a", b"2"]);
        stream.emit_messages();
        stream.emit_messages();
        assert_eq!(names(&stream), ["PUBLISH"]);
        stream.end_transaction();
        stream.emit_messages();
        assert_eq!(names(&stream), ["PUBLISH", "SELECT", "SET", "SPUBLISH"]);
    }

    #[test]
    fn a_promoted_replica_keeps_its_old_replication_id_unless_it_diverged() {
        let mut stream = kept();
        stream.adopt(id('b'), 100, 0, 1 << 20);
        stream.append_raw(b"12345");
        stream.branch(id('c'));
        assert!(stream.identity().shares(id('b'), 105) && stream.identity().shares(id('c'), 105));
        stream.adopt(id('b'), 100, 0, 1 << 20);
        stream.diverge();
        stream.append_raw(b"12345");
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
            stream.append_raw(part.as_bytes());
            stream.finish_chunk();
            assert_eq!(stream.last_write_offset(), settled);
        }
    }

    #[test]
    fn loaded_data_keeps_its_replication_id_until_the_first_write() {
        let restored = || {
            let mut stream = ReplicationStream::new(id('a'));
            stream.restore(id('s'), Some(id('n')), 50, 0, 1 << 20);
            stream
        };
        let mut stream = restored();
        stream.revert_to_restored_id(true, false);
        assert_eq!(stream.identity().id, id('s'));
        let mut stream = restored();
        stream.write(&change(0, &[b"SET", b"a", b"1"], ALONE, b""));
        stream.revert_to_restored_id(true, false);
        assert_eq!(stream.identity().id, id('n'));
    }

    #[test]
    fn the_loaded_position_outlasts_a_change_of_primary_during_the_startup() {
        for new in [None, Some(id('n'))] {
            let mut stream = ReplicationStream::new(id('a'));
            stream.restore(id('s'), new, 50, 0, 1 << 20);
            stream.revert_to_restored_id(true, true);
            assert_eq!(stream.restored_position(), Some((id('s'), 50)));
        }
    }
}
