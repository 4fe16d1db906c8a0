//! Loads and saves nodes.conf.

use crate::cluster::Cluster;
use crate::members::{NodeAddress, NodeLabels};
use crate::storage::nodes_conf::{parse, render, render_given_up};
use crate::storage::{FILES, Step, Storage, UnsavedMigrations};
use alloc::format;
use alloc::vec::Vec;
use machine::{
    Action, FileError, FileErrorKind, FileId, FileOp, FileOutput, Level, Now, OpenMode, Out, Ticket,
};
use wire::text_file::{MAX_BYTES, TOO_LARGE};

const CONFIG: FileId = FileId(FILES);
const LOCK: FileId = FileId(FILES + 1);

impl Cluster {
    /// Whether a file operation belongs to the control plane.
    pub fn owns_ticket(&self, ticket: Ticket) -> bool {
        self.storage.awaits() == Some(ticket)
    }

    /// Takes the lock. The file itself is replaced at every save and cannot hold one.
    pub(crate) fn open_store(&mut self, out: &mut Out) {
        let path = format!("{}.lock", self.config.config_file);
        self.storage.step = Step::Locking(out.file(FileOp::Lock { file: LOCK, path }));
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
        match (core::mem::take(&mut self.storage.step), result) {
            (Step::Locking(_), Ok(_)) => {
                let path = self.config.config_file.clone();
                let mode = OpenMode::Read;
                let ticket = out.file(FileOp::Open { file: CONFIG, path, mode });
                self.storage.step = Step::Opening(ticket);
            }
            (step @ Step::Opening(_), Ok(FileOutput::Opened { len })) if len > MAX_BYTES => {
                let why = FileError { kind: FileErrorKind::Other, text: TOO_LARGE.into() };
                self.refuse(&step, Some(why), out);
            }
            (Step::Opening(_), Ok(FileOutput::Opened { len })) if len > 0 => {
                let len = len as usize;
                self.storage.step = Step::Reading(out.file(FileOp::Read { file: CONFIG, len }));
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
                self.view.dirty |= core::mem::take(&mut self.storage.failing);
                self.storage.mark_saved(now.mono, version);
                self.storage.durable_epoch = self.storage.durable_epoch.max(epochs.current);
                self.storage.durable_vote = epochs.last_vote;
                self.grantor.duration_mut().on_saved(epochs.longest_grant.unwrap_or_default());
            }
            (Step::Saving(..), Err(why)) => {
                // Deferred actions keep waiting, and the cron retries within a second.
                let text = "Could not save the cluster config file";
                out.log(Level::Warning, format_args!("{text}: {why}"));
                self.storage.dirty = true;
                self.view.dirty |= !core::mem::replace(&mut self.storage.failing, true);
                self.storage.retry_delayed = true;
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
        self.epochs = loaded.epochs;
        self.forgotten.give_up(loaded.given_up, self.members.me().id());
        self.storage.durable_epoch = loaded.epochs.current;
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
        let Storage { dirty, as_of, moves, .. } = self.storage;
        dirty || as_of != self.version() || moves != self.slots.open_version()
    }

    /// The save that will hold the present state.
    pub(crate) fn next_save(&self) -> u64 {
        self.storage.version + u64::from(self.file_is_stale())
    }

    /// Records a slot migration that has to be saved.
    pub(crate) fn slot_moved(&mut self, now: Now) {
        let last = self.next_save();
        match &mut self.storage.moved {
            Some(moved) => moved.last = last,
            none => *none = Some(UnsavedMigrations { since: now.mono, first: last, last }),
        }
    }

    /// Whether a save is wanted and none is under way.
    pub(crate) fn can_save(&self) -> bool {
        self.file_is_stale()
            && !self.storage.retry_delayed
            && matches!(self.storage.step, Step::Idle)
    }

    pub(crate) fn save(&mut self, out: &mut Out) {
        if !self.can_save() {
            return;
        }
        self.storage.dirty = false;
        self.storage.as_of = self.version();
        self.storage.moves = self.slots.open_version();
        self.storage.version += 1;
        let text = render(&self.members, &self.slots, self.epochs, self.config.transport.tls);
        let data: Vec<u8> = (text + &render_given_up(self.forgotten.given_up())).into_bytes();
        let path = self.config.config_file.clone();
        let ticket = out.file(FileOp::Replace { path, data });
        let (version, epochs) = (self.storage.version, self.epochs);
        self.grantor.duration_mut().on_saving(epochs.longest_grant.unwrap_or_default());
        self.storage.step = Step::Saving(ticket, version, epochs);
    }
}
