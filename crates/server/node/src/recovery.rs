//! Startup recovery: collects the facts for the [restart policy](authority::restart) and tracks its
//! progress.
//!
//! ```text
//! loading ─┬─► waiting ◄─► copying
//!          │    │   ▲
//!          ▼    ▼   └── a replica of the previous process, soon after a start without files
//!          recording ─► reconnecting ─► done
//! ```
//!
//! A primary copies lost writes by replicating from its own replica for a moment. In a cluster the
//! control plane decides when to copy and when to serve, because a failover may come first.

mod attempt;
mod group;
mod known_replicas;
mod late_replicas;
mod newest_file;
mod record;
mod record_file;
mod record_updates;
mod role_check;
mod safety_copy;

pub(crate) use group::{GroupId, parse_group_id};
pub(crate) use known_replicas::REFUSAL_HINT;
pub use newest_file::newer_data_file;
pub use record::{DataFile, Stamp};
pub use record_file::restart_record_name;
pub(crate) use record_updates::{FileStatus, Role};
pub(crate) use safety_copy::{DataVersion, Purpose, SafetyCopy};

use crate::replica::PrimaryLink;
use crate::replication_stream::ReplicationStream;
use attempt::Attempt;
use authority::restart::{
    Files, Mode, RecoveryState, Relation, Retained, STANDALONE_WAIT_MS, Shutdown, StartupData, Step,
};
use cluster::message::RecoveryReport;
use config::Config;
use known_replicas::KnownReplicas;
use machine::{FileId, Instant, Level, Out, Span};
use record_file::RecordFile;
use replication::{Handshake, Link, ReplicationId, ReplicationIds, Target};
use std::fmt::Display;

const WAIT: Span = Span::millis(STANDALONE_WAIT_MS);
/// A copy fails when it makes no progress for this long.
const COPY_TIMEOUT: Span = Span::secs(3);
/// It also fails when the replica has rejected or broken off this many resyncs.
const COPY_ATTEMPTS: u32 = 4;
/// How long writes wait for replicas to reconnect, so that neither a second crash nor a failover
/// that happened during the restart loses them.
const RECONNECT: Span = Span::millis(1500);

/// The startup recovery state machine.
pub(crate) struct Recovery {
    mode: Mode,
    stage: Stage,
    disk: RecordFile,
    roster: KnownReplicas,
    role_check: role_check::RoleCheck,
    /// The data file that was loaded at startup.
    loaded: Option<DataFile>,
    /// The deliberate truncation of that file, if no earlier process has started from it.
    new_restore: Option<u64>,
    start: StartupData,
    /// None after a start that needs no recovery, and once the operator has overridden it.
    attempt: Option<Attempt>,
    /// The attempt while the witnesses of a lossless shard decide instead.
    suspended: Option<Attempt>,
    /// Until when a primary that started without files still recovers from a replica.
    window: Option<Instant>,
    /// While the node has this replication ID, any other ID may be that of its previous process,
    /// of whose writes it has retained this much.
    unrecorded: Option<(ReplicationId, Retained)>,
    /// The node started as a replica, and its first link has not been related to its data yet.
    started_as_replica: bool,
    /// How many replicas Sentinels could have promoted during a clean restart.
    candidates: usize,
    /// The group ID that this server's primary was going to create.
    inherited_group: Option<GroupId>,
}

enum Stage {
    Loading,
    /// Waiting for replicas; outside a cluster, until this deadline.
    Waiting(Option<Instant>),
    Copying(Transfer),
    /// The record must show the new replication ID before any write is accepted under it.
    Recording,
    /// Reads are served. Writes wait for a replica until this deadline.
    Reconnecting(Instant),
    Done,
}

/// A copy from a replica.
struct Transfer {
    source: Target,
    /// The offset that the replica reported.
    goal: u64,
    /// This node's offset, once it is in the replica's replication stream.
    reached: Option<u64>,
    progressed: Instant,
    /// A resync is under way, and how many have begun.
    resyncing: bool,
    attempts: u32,
}

/// What the node has to do.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum Task {
    None,
    /// Replicate from this replica.
    StartCopy(Target),
    /// Become a primary again, for this reason.
    EndCopy(&'static str),
    /// Update the record.
    Record,
    /// Accept clients, and delay their writes if `hold_writes` is set.
    Serve {
        hold_writes: bool,
    },
    ReleaseWrites,
}

/// The state of the node that a recovery depends on.
pub(crate) struct RecoveryContext<'n> {
    pub(crate) following: &'n PrimaryLink,
    pub(crate) stream: &'n ReplicationStream,
    /// A replica receives the replication stream.
    pub(crate) has_replica: bool,
    /// How many replicas have asked for it.
    pub(crate) replicas: usize,
    /// The dataset is being saved before a copy replaces it.
    pub(crate) rescuing: bool,
    /// The cluster's control plane has ended the recovery.
    pub(crate) released: bool,
}

/// Startup.
impl Recovery {
    pub(crate) fn new(mode: Mode) -> Self {
        Recovery {
            mode,
            stage: Stage::Loading,
            disk: RecordFile::default(),
            roster: KnownReplicas::default(),
            role_check: role_check::RoleCheck::default(),
            loaded: None,
            new_restore: None,
            start: StartupData::Missing,
            attempt: None,
            suspended: None,
            window: None,
            unrecorded: None,
            started_as_replica: false,
            candidates: 0,
            inherited_group: None,
        }
    }

    /// Reads the record. To be called before the data is loaded.
    pub(crate) fn begin(&mut self, file: FileId, config: &Config, out: &mut Out) {
        self.disk.begin(file, config, out);
    }

    /// The configuration, or nodes.conf, makes this node a replica.
    pub(crate) fn start_as_replica(&mut self) {
        self.started_as_replica = true;
    }

    /// The data came from this file.
    pub(crate) fn note_loaded(&mut self, file: DataFile) {
        self.loaded = Some(file);
    }

    /// The loaded AOF may end with a deliberate truncation, which is a restore only once.
    pub(crate) fn note_restore(&mut self, id: Option<u64>) {
        self.new_restore = id.filter(|_| id != self.disk.record.restore);
    }

    /// The data is loaded, on a node that is a replica and needs no recovery.
    pub(crate) fn skip(&mut self, stream: &ReplicationStream, has_keys: bool) {
        (self.start, self.stage) = (self.classify_files(stream, has_keys), Stage::Done);
        self.disk.record.awaits_takeover = false;
    }

    fn classify_files(&mut self, stream: &ReplicationStream, has_keys: bool) -> StartupData {
        if let Some(file) = self.loaded {
            self.disk.recognize(file, stream.restored_position());
        }
        if self.new_restore.is_some() {
            let record = &mut self.disk.record;
            record.restore = self.new_restore;
            // If this node has been replaced meanwhile, it keeps a copy of the data.
            if let Some(version) = &mut record.files[DataFile::Aof as usize] {
                version.external = true;
            }
            return StartupData::Restored;
        }
        let files =
            Files { unchanged: self.is_unchanged(), blank: !has_keys && !stream.is_synced() };
        authority::restart::classify(self.mode, self.disk.shutdown(self.loaded), files)
    }

    /// Whether the loaded AOF ends before the offset at which it was closed.
    pub(crate) fn is_aof_truncated(&self) -> bool {
        self.disk.is_aof_truncated
    }

    /// Whether the previous process has fsynced this AOF in a clean shutdown.
    pub(crate) fn was_aof_closed(&self) -> bool {
        self.disk.shutdown(Some(DataFile::Aof)) == Shutdown::Saved
            && self.disk.was_unchanged(DataFile::Aof)
    }

    /// Whether the loaded file is as the previous process left it.
    pub(crate) fn is_unchanged(&self) -> bool {
        self.loaded.is_some_and(|file| self.disk.was_unchanged(file))
    }

    /// The data is loaded, on a primary: decides whether it needs a recovery. In lossless mode the
    /// witnesses decide whose data is current.
    pub(crate) fn classify(
        &mut self,
        stream: &ReplicationStream,
        has_keys: bool,
        is_lossless: bool,
        now: Instant,
        out: &mut Out,
    ) {
        self.start = self.classify_files(stream, has_keys);
        let awaits_takeover = std::mem::take(&mut self.disk.record.awaits_takeover);
        if awaits_takeover && is_lossless && self.start != StartupData::Missing {
            self.start = StartupData::Restored;
        }
        self.roster.update(self.disk.record.replicas.clone(), 0, now);
        self.stage = Stage::Recording;
        match self.start {
            StartupData::Clean if is_lossless => self.end_attempt(),
            StartupData::Restored if is_lossless => {
                self.make_authoritative();
                self.disk.record.awaits_takeover = true;
            }
            StartupData::Clean if self.disk.record.monitored && self.mode == Mode::Standalone => {
                self.candidates = self.disk.record.replica_count;
            }
            StartupData::Clean => {}
            StartupData::Restored => {
                self.disk.record.gaps.clear();
                let why = match self.disk.was_found() {
                    _ if self.new_restore.is_some() => {
                        "The AOF was truncated to a timestamp".into()
                    }
                    true => String::from("The data files were replaced after a clean shutdown"),
                    false => format!("There is no '{}'", self.disk.path()),
                };
                let text = "serving the loaded data; replicas with other data will resync";
                out.log(Level::Notice, format_args!("{why}: {text}"));
            }
            StartupData::Incomplete | StartupData::Missing => {
                let retained = self.retained_by_files(stream);
                let (history, own) = (self.disk.record.history, stream.identity().id);
                self.attempt = Some(Attempt::new(history, retained, own));
                if is_lossless { self.suspend() } else { self.begin_wait(now, out) }
            }
        }
    }

    fn retained_by_files(&self, stream: &ReplicationStream) -> Retained {
        let unchanged = self.is_unchanged();
        let shared = |(id, offset): (ReplicationId, u64)| {
            let shares =
                |ids: ReplicationIds| ids.shares(id, offset) || ids.shares(id.flushed(), offset);
            self.disk.record.history.is_none_or(shares)
        };
        match stream.identity().previous.filter(|_| stream.is_synced()) {
            _ if self.start == StartupData::Missing => Retained::Nothing,
            // Not the end of the stream, which deletions of expired keys have moved.
            Some(saved) if unchanged || shared(saved) => Retained::UpTo(saved.1),
            // An AOF has every write, also those made before there was a replication stream.
            None if unchanged && self.loaded == Some(DataFile::Aof) => Retained::UpTo(stream.end()),
            _ => Retained::Unknown,
        }
    }

    fn begin_wait(&mut self, now: Instant, out: &mut Out) {
        let count = self.disk.record.replica_count;
        if self.mode == Mode::Cluster {
            self.stage = Stage::Waiting(None);
        } else if count > 0 {
            self.stage = Stage::Waiting(Some(now + WAIT));
            out.log(
                Level::Notice,
                format_args!(
                    "Waiting up to {STANDALONE_WAIT_MS} ms for {count} replicas, which may have \
                     newer data than the files"
                ),
            );
        } else {
            self.conclude();
            self.window = (self.start == StartupData::Missing).then_some(now + WAIT);
        }
    }

    /// Ends the recovery because the node is or becomes a replica, whose primary is authoritative.
    pub(crate) fn demote(&mut self) {
        if !self.is_loading() {
            self.make_authoritative();
            (self.stage, self.roster) = (Stage::Done, KnownReplicas::default());
        }
    }

    /// Keeps a restart record from now on. Returns whether that is new.
    pub(crate) fn keep_record(&mut self) -> bool {
        !std::mem::replace(&mut self.disk.wanted, true)
    }

    /// Stops the recovery because the node is in a lossless shard. Returns whether it was active.
    pub(crate) fn yield_to_witnesses(&mut self, now: Instant) -> bool {
        let is_active =
            matches!(self.stage, Stage::Waiting(_) | Stage::Copying(_)) || self.is_in_window(now);
        if self.is_in_window(now) {
            // After another crash, the replicas' data must not look unrelated.
            self.disk.record.history = None;
        }
        if is_active {
            self.suspend();
        }
        is_active
    }

    fn suspend(&mut self) {
        let attempt = self.attempt.take();
        self.end_attempt();
        (self.stage, self.suspended) = (Stage::Recording, attempt);
    }

    /// Whether the node has restarted in a lossless shard, and has not been elected or replaced.
    pub(crate) fn is_suspended(&self) -> bool {
        self.suspended.is_some()
    }

    /// Such a node has left its shard, so its replicas may have writes that it lacks.
    pub(crate) fn resume(&mut self, now: Instant, out: &mut Out) {
        self.disk.record.awaits_takeover = false;
        if let Some(attempt) = self.suspended.take() {
            self.attempt = Some(attempt);
            if self.mode == Mode::Standalone && self.disk.record.replica_count == 0 {
                // The restart record may have been lost with the data.
                (self.stage, self.window) = (Stage::Waiting(Some(now + WAIT)), Some(now + WAIT));
            } else {
                self.begin_wait(now, out);
            }
        }
    }

    /// Ends the recovery of a lossless primary. Its witnesses know nothing of writes that it lost
    /// before the shard was founded, so a replica that holds those still refuses to resync.
    pub(crate) fn end_attempt(&mut self) {
        (self.attempt, self.suspended, self.window) = (None, None, None);
        self.disk.record.awaits_takeover = false;
    }

    /// The operator has determined the data, so no replica holds anything that is missing.
    pub(crate) fn make_authoritative(&mut self) {
        self.end_attempt();
        self.unrecorded = None;
        self.disk.record.gaps.clear();
        self.roster.clear_refusals();
    }

    /// Once, for a node that started as a replica: how its data is related to this primary.
    pub(crate) fn take_relation(&mut self, primary: &Target, persistent: bool) -> Option<Relation> {
        if self.is_loading() || !std::mem::take(&mut self.started_as_replica) {
            return None;
        }
        // A replica's files are its primary's to replace.
        for file in DataFile::ALL {
            self.disk.take_external(file);
        }
        Some(match &self.disk.record.primary {
            _ if self.disk.record.dump_from_sync && !persistent => Relation::Leftover,
            Some(recorded) if recorded == primary => Relation::Stored,
            Some(_) => Relation::New,
            None => Relation::Unverified,
        })
    }

    /// Which files are the operator's and have no copy yet: the dump, and the loaded AOF.
    pub(crate) fn take_external(&mut self) -> (bool, bool) {
        if self.is_loading() {
            return (false, false);
        }
        let aof = self.disk.take_external(DataFile::Aof) && self.loaded == Some(DataFile::Aof);
        (self.disk.take_external(DataFile::Rdb), aof)
    }
}

/// State queries.
impl Recovery {
    /// Whether the data has not been loaded and classified yet.
    pub(crate) fn is_loading(&self) -> bool {
        matches!(self.stage, Stage::Loading)
    }

    /// Whether the previous process was shut down cleanly; unknown without a restart record.
    pub(crate) fn was_shut_down(&self) -> Option<bool> {
        self.disk.was_found().then(|| self.disk.shutdown(None) != Shutdown::Crash)
    }

    /// What the data was at startup.
    pub(crate) fn startup_data(&self) -> StartupData {
        self.start
    }

    /// The data file that was loaded at startup.
    pub(crate) fn loaded(&self) -> Option<DataFile> {
        self.loaded
    }

    /// Whether the file with the previous process's newest data has disappeared.
    pub(crate) fn has_lost_files(&self) -> bool {
        self.disk.record.lost_file.is_some()
    }

    /// Whether the node keeps a restart record.
    pub(crate) fn has_record(&self) -> bool {
        self.disk.wanted
    }

    /// Whether a restart record is on disk. Without one, the next process would take the data
    /// files for a backup that the operator has restored.
    pub(crate) fn has_saved_record(&self) -> bool {
        self.disk.exists()
    }

    /// Whether the node has been a replica since its start, and has yet to use its first link.
    pub(crate) fn starts_as_replica(&self) -> bool {
        self.started_as_replica
    }

    /// Whether other data may still replace what was loaded.
    pub(crate) fn is_undecided(&self) -> bool {
        matches!(self.stage, Stage::Loading | Stage::Waiting(_) | Stage::Copying(_))
    }

    /// Whether a primary that started without files, and serves, still recovers from a replica.
    pub(crate) fn is_in_window(&self, now: Instant) -> bool {
        self.window.is_some_and(|until| now < until)
    }

    /// Whether running replicas of such a primary may not have reconnected yet.
    pub(crate) fn expects_replicas(&self, now: Instant) -> bool {
        self.window.is_some_and(|until| until.since(now).0 > WAIT.0 - RECONNECT.0)
    }

    /// Whether clients get `-LOADING`. A waiting cluster primary answers `-CLUSTERDOWN` instead,
    /// and takes the operator's commands.
    pub(crate) fn blocks_clients(&self) -> bool {
        match self.stage {
            Stage::Loading | Stage::Copying(_) | Stage::Recording => true,
            Stage::Waiting(_) => self.mode == Mode::Standalone,
            Stage::Reconnecting(_) | Stage::Done => false,
        }
    }

    /// Whether it blocks clients until a file operation completes.
    pub(crate) fn awaits_files(&self) -> bool {
        matches!(self.stage, Stage::Loading | Stage::Recording)
    }

    /// Whether [`Recovery::advance`] has anything left to do.
    #[inline]
    pub(crate) fn is_pending(&self) -> bool {
        !matches!(self.stage, Stage::Done)
    }

    /// Whether this primary replicates from its own replica.
    pub(crate) fn is_copying(&self) -> bool {
        matches!(self.stage, Stage::Copying(_))
    }

    /// Whether it does so after starting without a data file.
    pub(crate) fn copies_without_dump(&self) -> bool {
        self.is_copying() && self.loaded.is_none()
    }

    /// Whether the source of a copy had reported more than this offset.
    pub(crate) fn expects_more(&self, offset: u64) -> bool {
        matches!(&self.stage, Stage::Copying(transfer) if offset < transfer.goal)
    }

    /// Returns the next timer deadline.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        match &self.stage {
            Stage::Waiting(until) => *until,
            Stage::Copying(transfer) => Some(transfer.progressed + COPY_TIMEOUT),
            Stage::Reconnecting(until) => Some(*until),
            Stage::Loading | Stage::Recording | Stage::Done => None,
        }
    }

    /// What the cluster's control plane needs for its decision; none while that would be stale.
    pub(crate) fn report(&self, persistent: bool) -> Option<RecoveryReport> {
        let attempt = self.attempt.as_ref();
        (!self.is_loading() && !self.is_copying()).then(|| RecoveryReport {
            start: self.start,
            persistent,
            answered: attempt.map_or(0, Attempt::answered),
            source: attempt.is_some_and(|attempt| attempt.source().is_some()),
            failed: attempt.is_some_and(Attempt::has_failed),
        })
    }

    /// Emits the INFO fields.
    pub(crate) fn info(&self, line: &mut dyn FnMut(&str, &dyn Display)) {
        let state = match self.stage {
            Stage::Loading => return,
            Stage::Waiting(_) => "waiting",
            Stage::Copying(_) => "copying",
            _ if self.attempt.as_ref().is_some_and(Attempt::has_failed) => "failed",
            _ => "done",
        };
        line("startup_data", &self.start.name());
        line("startup_recovery", &state);
        self.roster.info(line);
    }
}

/// State transitions.
impl Recovery {
    /// Handles the handshake of a Holdfast replica. Returns true if it makes a primary that is
    /// already serving start a recovery.
    pub(crate) fn handshake(
        &mut self,
        replica: Target,
        says: &Handshake,
        now: Instant,
        out: &mut Out,
    ) -> bool {
        let (undecided, is_in_window) = (self.is_undecided(), self.is_in_window(now));
        let Some(attempt) = &mut self.attempt else { return false };
        let has_keys = says.claim.is_some_and(|claim| claim.holding.has_keys);
        let reopens = !undecided && is_in_window && has_keys && attempt.usable_data(says).is_some();
        if reopens {
            let Target { host, port } = &replica;
            out.log(
                Level::Warning,
                format_args!(
                    "This primary started without data, but its replica {host}:{port} has some. \
                     Rejecting commands until the data is copied from the best replica."
                ),
            );
            self.stage = Stage::Waiting(self.window);
            self.disk.wanted = true;
            // After another crash the files may hold the few accepted writes and nothing else.
            self.disk.record.history = None;
        }
        if undecided || reopens {
            attempt.answer(replica, says, out);
        }
        reopens
    }

    /// Takes the next step, if one is due.
    pub(crate) fn advance(
        &mut self,
        node: &RecoveryContext<'_>,
        now: Instant,
        out: &mut Out,
    ) -> Task {
        match self.stage {
            Stage::Waiting(None) if node.released => self.conclude(),
            Stage::Waiting(Some(until)) => match self.next_step(until <= now) {
                Step::Serve => self.conclude(),
                Step::Copy => self.start_copy(now, out),
                Step::Wait | Step::AwaitFailover | Step::AwaitOperator => Task::None,
            },
            Stage::Copying(_) => self.advance_copy(node, now, out),
            // A node without a record has nothing on disk that could mislead its next process.
            Stage::Recording if self.disk.is_settled() || !self.disk.was_found() => {
                let answered = self.attempt.as_ref().is_some_and(|attempt| attempt.answered() > 0);
                let hold_writes = answered && self.mode == Mode::Standalone || self.candidates > 0;
                if let Some(attempt) =
                    self.attempt.as_ref().filter(|attempt| attempt.lacks_history())
                {
                    self.unrecorded = Some((node.stream.identity().id, attempt.retained));
                }
                self.stage =
                    if hold_writes { Stage::Reconnecting(now + RECONNECT) } else { Stage::Done };
                Task::Serve { hold_writes }
            }
            Stage::Reconnecting(until) if self.are_replicas_back(node) || until <= now => {
                self.stage = Stage::Done;
                Task::ReleaseWrites
            }
            _ => Task::None,
        }
    }

    fn are_replicas_back(&self, node: &RecoveryContext<'_>) -> bool {
        match self.candidates {
            0 => node.has_replica,
            // The one that is missing may be the new primary.
            all => node.replicas >= all,
        }
    }

    fn next_step(&self, expired: bool) -> Step {
        let Some(attempt) = &self.attempt else { return Step::Serve };
        authority::restart::next_step(RecoveryState {
            mode: self.mode,
            start: self.start,
            persistent: false,
            successor: false,
            source: attempt.source().is_some(),
            // In the window it is unknown how many replicas there are.
            outstanding: self.window.is_some() || attempt.awaits(&self.disk.record),
            expired,
        })
    }

    /// Starts to copy from the replica that is furthest ahead, if there is one.
    pub(crate) fn start_copy(&mut self, now: Instant, out: &mut Out) -> Task {
        let source = self.attempt.as_ref().and_then(Attempt::source);
        let (Stage::Waiting(_), Some((source, goal))) = (&self.stage, source) else {
            return Task::None;
        };
        let Target { host, port } = &source;
        out.log(
            Level::Notice,
            format_args!("Copying lost writes from replica {host}:{port}, up to offset {goal}"),
        );
        let transfer = Transfer {
            source: source.clone(),
            goal,
            reached: None,
            progressed: now,
            resyncing: false,
            attempts: 0,
        };
        self.stage = Stage::Copying(transfer);
        Task::StartCopy(source)
    }

    fn advance_copy(&mut self, node: &RecoveryContext<'_>, now: Instant, out: &mut Out) -> Task {
        let (Stage::Copying(transfer), Some(attempt)) = (&mut self.stage, &mut self.attempt) else {
            return Task::None;
        };
        let link = |is: fn(&Link) -> bool| node.following.link().is_some_and(is);
        let reached = link(Link::is_streaming).then(|| node.stream.confirmed());
        // A replica that is saving delays its answer to PSYNC.
        let resyncing = link(Link::awaits_psync_reply) || link(Link::is_syncing);
        transfer.attempts += u32::from(resyncing && !transfer.resyncing);
        transfer.resyncing = resyncing;
        if node.rescuing || resyncing || reached > transfer.reached {
            (transfer.reached, transfer.progressed) = (reached.max(transfer.reached), now);
        }
        let complete = transfer.reached >= Some(transfer.goal);
        let exhausted = transfer.attempts >= COPY_ATTEMPTS && !resyncing && reached.is_none();
        let stalled = now.since(transfer.progressed) >= COPY_TIMEOUT;
        if !complete && !node.released && !exhausted && !stalled {
            return Task::None;
        }
        attempt.retained = transfer.reached.map_or(attempt.retained, Retained::UpTo);
        if !complete {
            attempt.fail(&transfer.source);
            let Target { host, port } = &transfer.source;
            out.log(
                Level::Warning,
                format_args!(
                    "Could not copy lost writes from replica {host}:{port}. Check that it accepts \
                     connections from this node (masterauth, protected-mode, bind)."
                ),
            );
        }
        self.stage = Stage::Waiting((self.mode == Mode::Standalone).then_some(now));
        Task::EndCopy(if complete { "lost writes were copied" } else { "the copy failed" })
    }

    /// This node could not store a snapshot. That says nothing about the replica, whose writes it
    /// must not give up for a full disk of its own.
    pub(crate) fn on_disk_error(&mut self) {
        if let Stage::Copying(transfer) = &mut self.stage {
            transfer.attempts = 0;
        }
    }

    /// Lets replicas from which a copy has failed be tried again.
    pub(crate) fn retry_copies(&mut self) {
        if let (Stage::Waiting(_), Some(attempt)) = (&self.stage, &mut self.attempt) {
            attempt.forget_failures(|_| true);
        }
    }

    fn conclude(&mut self) -> Task {
        (self.stage, self.window) = (Stage::Recording, None);
        if let Some(attempt) = &self.attempt {
            attempt.record_gaps(&mut self.disk.record);
        }
        Task::Record
    }
}
