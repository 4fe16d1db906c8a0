//! Keeps the restart record current while the node runs, and closes it at a shutdown.

use super::{DataFile, Recovery};
use crate::memory::Allowance;
use authority::restart::Mode;
use config::Config;
use machine::{FileError, FileOutput, Instant, Out, Ticket};
use replication::{ReplicationIds, Target};

/// The node's replication role.
pub(crate) enum Role {
    Primary {
        /// Its connected Holdfast replicas.
        connected: Vec<Target>,
        /// A Sentinel is connected.
        monitored: bool,
    },
    /// With its primary, once its data has come from there.
    Replica(Option<Target>),
}

/// What a member of a deployment knows about its data files.
pub(crate) struct FileStatus {
    /// The AOF is complete, and gets every write.
    pub(crate) is_aof_on: bool,
    /// The node has every acknowledged write, or is a spare, so that it misses no lost file.
    pub(crate) is_up_to_date: bool,
}

impl Recovery {
    /// Records which file has the [newest data](super::newer_data_file).
    pub(crate) fn note_files(&mut self, status: FileStatus, config: &Config) {
        if self.is_loading() {
            return;
        }
        let has_new_dump = std::mem::take(&mut self.disk.has_new_dump);
        let record = &mut self.disk.record;
        let mut set_newest = |file: DataFile| {
            (record.newest, record.newest_label) = (Some(file), file.label(config));
        };
        if status.is_aof_on {
            set_newest(DataFile::Aof);
        } else if !config.is_persistent() {
            // The files only get older from now on.
            record.newest = None;
        } else if has_new_dump {
            set_newest(DataFile::Rdb);
        }
        record.lost_file.take_if(|_| status.is_up_to_date);
    }

    /// Brings the record up to date. Until the recovery is decided, it still describes the
    /// previous process, so that another crash leads to the same recovery.
    pub(crate) fn update_record(
        &mut self,
        history: ReplicationIds,
        role: Role,
        config: &Config,
        now: Instant,
        out: &mut Out,
    ) {
        if self.is_loading() {
            return;
        }
        if !self.is_undecided() && !self.is_suspended() {
            // `start_offset` is not in the file, and must not make it look outdated.
            self.disk.record.history = Some(ReplicationIds { start_offset: 0, ..history });
            self.update_role(role, config.repl.backlog_ttl, now);
        }
        self.disk.wanted |= self.mode == Mode::Cluster;
        self.disk.write(config.main_port(), out);
    }

    fn update_role(&mut self, role: Role, ttl: u64, now: Instant) {
        let disk = &mut self.disk;
        match role {
            Role::Primary { connected, monitored } => {
                disk.record.monitored = monitored;
                disk.wanted |= monitored;
                if !connected.is_empty() {
                    disk.wanted = true;
                    // The AOF is in use now, and no longer what the operator put there.
                    disk.take_external(DataFile::Aof);
                }
                if let Some(attempt) = &mut self.attempt {
                    // These replicas have discarded their own data.
                    attempt.forget_failures(|replica| connected.contains(replica));
                }
                self.roster.update(connected, ttl, now);
                // In a cluster the role may arrive after the data.
                disk.record.primary.take_if(|_| !self.started_as_replica);
            }
            Role::Replica(primary) => {
                (disk.wanted, disk.record.monitored) = (true, false);
                disk.record.primary = primary.or(disk.record.primary.take());
            }
        }
        disk.record.replicas = self.roster.replicas();
        disk.record.replica_count = disk.record.replicas.len();
    }

    pub(crate) fn allowance_mut(&mut self) -> &mut Option<Allowance> {
        &mut self.disk.record.allowance
    }

    /// Lets a failed write of the record be repeated.
    pub(crate) fn allow_retry(&mut self) {
        self.disk.allow_retry();
    }

    /// The server has requested an operation that may replace a data file.
    pub(crate) fn file_replaced(&mut self, file: DataFile, config: &Config, out: &mut Out) {
        self.disk.record.dump_from_sync &= file != DataFile::Rdb;
        self.disk.refresh(file, config, out);
    }

    /// The server has requested that the file of a full sync becomes the dump.
    pub(crate) fn sync_file_kept(&mut self, config: &Config, out: &mut Out) {
        self.file_replaced(DataFile::Rdb, config, out);
        self.disk.record.dump_from_sync = true;
    }

    /// Handles a completed file operation. Returns whether it belonged to the record.
    pub(crate) fn file_step(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        out: &mut Out,
    ) -> bool {
        self.disk.step(ticket, result, out)
    }

    /// Whether a shutdown has to be recorded. Before the data is loaded nothing has changed, so the
    /// record of the previous process still holds.
    pub(crate) fn needs_closing(&self) -> bool {
        self.disk.wanted && !self.is_loading() && !self.is_closing()
    }

    /// Records a clean shutdown, with the files that hold every write, up to offset `end`. The AOF
    /// does so only after `aof_sync`.
    pub(crate) fn close(&mut self, complete: Vec<DataFile>, end: u64, aof_sync: Option<Ticket>) {
        (self.disk.record.shutdown, self.disk.record.final_offset) = (Some(complete), Some(end));
        self.disk.allow_retry();
        if let Some(ticket) = aof_sync {
            self.disk.await_aof_sync(ticket);
        }
    }

    /// A last write to the AOF has failed.
    pub(crate) fn aof_failed(&mut self) {
        self.disk.aof_failed();
    }

    /// Whether the process exits as soon as the record is written.
    pub(crate) fn is_closing(&self) -> bool {
        self.disk.record.shutdown.is_some()
    }

    /// Whether the shutdown is recorded, so that the process may exit.
    pub(crate) fn is_closed(&self) -> bool {
        self.is_closing() && self.disk.is_settled()
    }
}
