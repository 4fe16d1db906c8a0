//! Persistence of nodes.conf: locked and loaded at startup, replaced atomically, one save at a
//! time.

use crate::cluster::Cluster;
use crate::grant_duration::GrantDuration;
use crate::members::{NodeAddress, NodeLabels};
use crate::nodes_conf::{parse, render};
use crate::version::Version;
use alloc::format;
use alloc::vec::Vec;
use machine::{
    Action, FileError, FileErrorKind, FileId, FileOp, FileOutput, Instant, Level, Now, OpenMode,
    Out, Span, Ticket,
};
use wire::text_file::{MAX_BYTES, TOO_LARGE};

/// The first of the two file IDs that the control plane uses.
pub const FILES: u32 = 1 << 24;
const CONFIG: FileId = FileId(FILES);
const LOCK: FileId = FileId(FILES + 1);

/// The epochs and promises that must survive a restart.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Epochs {
    pub(crate) current: u64,
    pub(crate) last_vote: u64,
    /// The config epoch of this node's claim, once that is acknowledged: see [`crate::lease`].
    pub(crate) acknowledged: Option<u64>,
    /// The longest duration of an outstanding grant: see [`crate::grant_duration`].
    pub(crate) longest_grant: Option<Span>,
}

#[derive(Debug, Default)]
enum Step {
    #[default]
    Idle,
    Locking(Ticket),
    Opening(Ticket),
    Reading(Ticket),
    /// Saves this version, with these epochs.
    Saving(Ticket, u64, Epochs),
}

/// Slot migrations that nodes.conf does not have yet.
#[derive(Debug)]
struct UnsavedMigrations {
    /// Since when the oldest of them has waited for version `first`.
    since: Instant,
    first: u64,
    /// The version that holds all of them.
    last: u64,
}

/// The load and save state of nodes.conf, and the epochs that it holds.
#[derive(Debug, Default)]
pub(crate) struct ConfigStore {
    step: Step,
    pub(crate) epochs: Epochs,
    /// The configuration version last written.
    as_of: Version,
    /// The version of the open slots last written.
    moves: u64,
    /// Forces a save even if those versions are unchanged.
    pub(crate) dirty: bool,
    /// The last save failed.
    pub(crate) failing: bool,
    /// Set after a failed save, until the cron allows a retry.
    pub(crate) retry_delayed: bool,
    /// Incremented when a save starts.
    version: u64,
    /// The version the file holds.
    pub(crate) saved: u64,
    /// The version that includes the latest claim of an elected node.
    pub(crate) claimed: u64,
    /// Unsaved ownership changes other than failovers.
    moved: Option<UnsavedMigrations>,
    /// The highest saved epoch. No higher one is announced.
    pub(crate) durable_epoch: u64,
    pub(crate) grant_duration: GrantDuration,
}

impl ConfigStore {
    /// Whether nodes.conf lacks a failover, or has lacked a slot migration for more than
    /// `timeout`. The file always lags during a resharding, which is tolerable because the source
    /// knows what it has released.
    pub(crate) fn is_behind(&self, now: Instant, timeout: Span) -> bool {
        let late = |moved: &UnsavedMigrations| now.since(moved.since) > timeout;
        self.claimed > self.saved || self.moved.as_ref().is_some_and(late)
    }

    /// Records that `version` is saved.
    fn mark_saved(&mut self, now: Instant, version: u64) {
        self.saved = version;
        self.moved = self.moved.take().and_then(|moved| match moved {
            UnsavedMigrations { last, .. } if last <= version => None,
            // Later migrations have waited no longer than this save took.
            UnsavedMigrations { first, last, .. } if first <= version => {
                Some(UnsavedMigrations { since: now, first: last, last })
            }
            moved => Some(moved),
        });
    }

    fn awaits(&self) -> Option<Ticket> {
        match self.step {
            Step::Idle => None,
            Step::Locking(t) | Step::Opening(t) | Step::Reading(t) | Step::Saving(t, ..) => Some(t),
        }
    }
}

impl Cluster {
    /// Whether a file operation belongs to the control plane.
    pub fn owns_ticket(&self, ticket: Ticket) -> bool {
        self.config_store.awaits() == Some(ticket)
    }

    /// Takes the lock. The file itself is replaced at every save and cannot hold one.
    pub(crate) fn open_store(&mut self, out: &mut Out) {
        let path = format!("{}.lock", self.config.config_file);
        self.config_store.step = Step::Locking(out.file(FileOp::Lock { file: LOCK, path }));
    }

    pub(crate) fn file_done(
        &mut self,
        now: Now,
        ticket: Ticket,
        result: Result<FileOutput, FileError>,
        out: &mut Out,
    ) {
        if !self.owns_ticket(ticket) {
            return;
        }
        match (core::mem::take(&mut self.config_store.step), result) {
            (Step::Locking(_), Ok(_)) => {
                let path = self.config.config_file.clone();
                let mode = OpenMode::Read;
                let ticket = out.file(FileOp::Open { file: CONFIG, path, mode });
                self.config_store.step = Step::Opening(ticket);
            }
            (step @ Step::Opening(_), Ok(FileOutput::Opened { len })) if len > MAX_BYTES => {
                let why = FileError { kind: FileErrorKind::Other, text: TOO_LARGE.into() };
                self.refuse(&step, Some(why), out);
            }
            (Step::Opening(_), Ok(FileOutput::Opened { len })) if len > 0 => {
                let len = len as usize;
                self.config_store.step =
                    Step::Reading(out.file(FileOp::Read { file: CONFIG, len }));
                out.file(FileOp::Close { file: CONFIG });
            }
            (Step::Opening(_), Ok(_)) => {
                out.file(FileOp::Close { file: CONFIG });
                self.fresh(now, out);
            }
            (Step::Opening(_), Err(why)) if why.kind == FileErrorKind::NotFound => {
                self.fresh(now, out);
            }
            (Step::Reading(_), Ok(FileOutput::Bytes(text))) => self.load(now, &text, out),
            (Step::Saving(_, version, epochs), Ok(_)) => {
                self.cluster_view.dirty |= core::mem::take(&mut self.config_store.failing);
                self.config_store.mark_saved(now.mono, version);
                self.config_store.durable_epoch =
                    self.config_store.durable_epoch.max(epochs.current);
                self.config_store.grant_duration.on_saved(epochs.longest_grant.unwrap_or_default());
            }
            (Step::Saving(..), Err(why)) => {
                // Deferred actions keep waiting, and the cron retries within a second.
                let text = "Could not save the cluster config file";
                out.log(Level::Warning, format_args!("{text}: {why}"));
                self.config_store.dirty = true;
                self.cluster_view.dirty |=
                    !core::mem::replace(&mut self.config_store.failing, true);
                self.config_store.retry_delayed = true;
            }
            (step, result) => self.refuse(&step, result.err(), out),
        }
    }

    fn refuse(&self, step: &Step, why: Option<FileError>, out: &mut Out) {
        let path = &self.config.config_file;
        let locked = why.as_ref().is_some_and(|why| why.kind == FileErrorKind::Locked);
        let reason = why.map_or_else(Default::default, |why| why.text);
        if matches!(step, Step::Locking(_)) && locked {
            out.log(
                Level::Warning,
                format_args!(
                    "Sorry, the cluster configuration file {path} is already used by a different \
                     Redis Cluster node. Please make sure that different nodes use different \
                     cluster configuration files."
                ),
            );
        } else {
            let text = "Loading the cluster node config from";
            out.log(Level::Warning, format_args!("{text} {path}: {reason}"));
        }
        out.act(Action::Exit { status: 1 });
    }

    fn fresh(&mut self, now: Now, out: &mut Out) {
        let id = self.members.me().id();
        out.log(Level::Notice, format_args!("No cluster configuration found, I'm {id}"));
        self.begin(now, out);
    }

    fn load(&mut self, now: Now, text: &[u8], out: &mut Out) {
        let blank = self.members.me().clone();
        let loaded = match parse(text, &blank, self.config.transport.tls, now.mono) {
            Ok(loaded) => loaded,
            Err(line) => {
                out.log(
                    Level::Warning,
                    format_args!(
                        "Unrecoverable error: corrupted cluster config file. \
                         (line {line} of {})",
                        self.config.config_file
                    ),
                );
                return out.act(Action::Exit { status: 1 });
            }
        };
        self.members = loaded.members;
        self.slots = loaded.slots;
        self.config_store.epochs = loaded.epochs;
        self.config_store.durable_epoch = loaded.epochs.current;
        let me = self.members.me_mut();
        me.boot = blank.boot;
        me.set(wire::bus::flag::NO_FAILOVER, self.config.replica_no_failover);
        let (address, label) = (blank.address().clone(), blank.label().clone());
        let ip = if address.ip.is_empty() { me.address().ip.clone() } else { address.ip };
        me.set_address(NodeAddress { ip, ..address });
        me.set_label(NodeLabels { shard: me.label().shard.or(label.shard), ..label });
        let id = me.id();
        out.log(Level::Notice, format_args!("Node configuration loaded, I'm {id}"));
        self.begin(now, out);
    }

    /// Whether the file has to be rewritten.
    fn file_is_stale(&self) -> bool {
        let ConfigStore { dirty, as_of, moves, .. } = self.config_store;
        dirty || as_of != self.version() || moves != self.slots.open.version()
    }

    /// The save that will hold the present state.
    pub(crate) fn next_save(&self) -> u64 {
        self.config_store.version + u64::from(self.file_is_stale())
    }

    /// Records a slot migration that has to be saved.
    pub(crate) fn slot_moved(&mut self, now: Now) {
        let last = self.next_save();
        match &mut self.config_store.moved {
            Some(moved) => moved.last = last,
            none => *none = Some(UnsavedMigrations { since: now.mono, first: last, last }),
        }
    }

    /// Begins a save if one is wanted and none is under way.
    pub(crate) fn save(&mut self, out: &mut Out) {
        if !self.file_is_stale()
            || self.config_store.retry_delayed
            || !matches!(self.config_store.step, Step::Idle)
        {
            return;
        }
        self.config_store.dirty = false;
        self.config_store.as_of = self.version();
        self.config_store.moves = self.slots.open.version();
        self.config_store.version += 1;
        let data: Vec<u8> =
            render(&self.members, &self.slots, self.config_store.epochs, self.config.transport.tls)
                .into_bytes();
        let path = self.config.config_file.clone();
        let ticket = out.file(FileOp::Replace { path, data });
        let ConfigStore { version, epochs, .. } = self.config_store;
        self.config_store.grant_duration.on_saving(epochs.longest_grant.unwrap_or_default());
        self.config_store.step = Step::Saving(ticket, version, epochs);
    }
}
