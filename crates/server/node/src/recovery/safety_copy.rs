//! Copies of data that a recovery, a resync or the manager is about to replace.
//!
//! | file | content |
//! |---|---|
//! | `dump-discarded-1.rdb` to `-3.rdb` | writes that lost against other data, newest first |
//! | `dump-kept-<time>.rdb` | the operator's file, or the last copy of data; never removed |

use crate::file_owner::FileOwner;
use config::Config;
use machine::{FileError, FileOp, FileOutput, Instant, Level, Now, Out, Span, Ticket};
use replication::ReplicationId;

/// How many files of discarded writes are kept.
const DISCARDED_FILES: u32 = 3;
/// The pause after a save has failed.
const RETRY_PAUSE: Span = Span::secs(5);

/// Changes whenever a server that serves no client may have received data.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct DataVersion {
    pub(crate) id: ReplicationId,
    /// The offset of the last write that came from a primary.
    pub(crate) last_write: u64,
}

/// Why the dataset is saved.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Purpose {
    /// A primary accepted writes before it learned that it had lost its data.
    AcceptedWrites,
    /// A cluster replica has writes that its primary lost.
    LateReplica,
    /// A replica was promoted to keep such writes, and is made a replica again.
    RepointedReplica,
    /// The dataset came from an AOF that the operator put in place.
    OperatorAof,
    /// A cluster primary has lost its slots to another shard, which has not received its keys.
    LostSlots,
    /// The manager is to empty this server, and no primary is known to have its data.
    Released,
    /// A lossless shard has continued from a copy that may lack some of this one's writes.
    Overruled,
    /// This copy differs from most copies of its shard.
    Outvoted,
    /// An asynchronous primary has been replaced by a replica that may lack some of its writes.
    Demoted,
    /// The same, by an operator or a script. They may do that often, and may mean to discard the
    /// writes, so the files are limited in number and the resync does not depend on them.
    DemotedByOperator,
}

impl Purpose {
    /// Whether the link to the primary stays down until the save has succeeded.
    fn blocks_resync(self) -> bool {
        matches!(
            self,
            Purpose::RepointedReplica
                | Purpose::LostSlots
                | Purpose::Overruled
                | Purpose::Demoted
                | Purpose::Outvoted
        )
    }
}

/// Saves the dataset or an RDB file under another name before it is replaced.
#[derive(Default)]
pub(crate) struct SafetyCopy {
    wanted: Option<Purpose>,
    /// The node was promoted while it refused to resync.
    holds_lost_writes: bool,
    /// The node was a primary, and has neither resynced nor saved its data since.
    is_demoted: bool,
    /// The running snapshot is this one, and gets this name.
    running: Option<String>,
    /// The last save has failed, and no other starts before this time.
    retry_at: Option<Instant>,
    /// The data that the running or the last save has, if only the operator deletes its file.
    kept: Option<DataVersion>,
    /// The operation that gives a copy its final name, and what the copy is.
    naming: Vec<(Ticket, String, &'static str)>,
}

fn name(config: &Config, suffix: std::fmt::Arguments<'_>) -> String {
    let stem = config.dbfilename.strip_suffix(".rdb").unwrap_or(&config.dbfilename);
    format!("{stem}-{suffix}.rdb")
}

fn kept(config: &Config, now: Now) -> String {
    name(config, format_args!("kept-{}", now.wall.millis()))
}

fn discarded(config: &Config, number: u32) -> String {
    name(config, format_args!("discarded-{number}"))
}

impl SafetyCopy {
    /// Hard-links the RDB file, so that replacing it does not destroy its contents.
    pub(crate) fn keep_dump(&mut self, config: &Config, now: Now, out: &mut Out) {
        let to = kept(config, now);
        let ticket = FileOwner::Rescue
            .submit(FileOp::Link { from: config.dbfilename.clone(), to: to.clone() }, out);
        self.naming.push((ticket, to, "the RDB file found at startup"));
    }

    /// Asks for a save of the dataset.
    pub(crate) fn request(&mut self, purpose: Purpose) {
        self.wanted.get_or_insert(purpose);
    }

    /// The operator promotes a replica that refuses to resync, in order to keep its data.
    pub(crate) fn guard_next_resync(&mut self) {
        self.holds_lost_writes = true;
    }

    /// Saves such data when the node becomes a replica again. Sentinels do that within seconds.
    pub(crate) fn before_replicaof(&mut self) {
        if std::mem::take(&mut self.holds_lost_writes) {
            self.request(Purpose::RepointedReplica);
        }
    }

    /// Records whether the dataset is that of a former primary, and has not been saved.
    pub(crate) fn set_demoted(&mut self, is_demoted: bool) {
        self.is_demoted = is_demoted;
    }

    pub(crate) fn is_demoted(&self) -> bool {
        self.is_demoted
    }

    /// Whether the dataset must not be replaced yet.
    #[inline]
    pub(crate) fn is_pending(&self) -> bool {
        self.wanted.is_some()
    }

    /// Whether a snapshot of the primary may be received, but must not be loaded yet.
    pub(crate) fn delays_switch(&self) -> bool {
        self.wanted == Some(Purpose::DemotedByOperator)
    }

    /// The files that were being loaded when a save was requested have turned out to be empty.
    pub(crate) fn on_empty_dataset(&mut self) {
        self.wanted.take_if(|purpose| matches!(purpose, Purpose::LostSlots | Purpose::Released));
    }

    /// Whether the last save has failed.
    pub(crate) fn has_failed(&self) -> bool {
        self.retry_at.is_some()
    }

    /// Whether this data has been saved for [`Purpose::Released`] or [`Purpose::Overruled`].
    pub(crate) fn has_kept(&self, data: DataVersion) -> bool {
        self.wanted.is_none() && self.kept == Some(data)
    }

    /// The path for the snapshot of `data` that the caller now starts.
    pub(crate) fn start(&mut self, data: DataVersion, config: &Config, now: Now) -> Option<String> {
        let purpose = self.wanted?;
        let is_retry = self.retry_at.is_some() && purpose.blocks_resync();
        // A server without persistence may have no disk that it can write to.
        let is_optional =
            matches!(purpose, Purpose::Demoted | Purpose::Outvoted) && !config.is_persistent();
        if is_retry && (is_optional || config.replica.accept_empty_primary) {
            (self.wanted, self.retry_at) = (None, None);
            return None;
        } else if is_retry && self.retry_at > Some(now.mono) {
            return None;
        }
        self.kept = matches!(purpose, Purpose::Released | Purpose::Overruled).then_some(data);
        let path = match purpose {
            Purpose::LostSlots | Purpose::Released | Purpose::Overruled | Purpose::Demoted => {
                kept(config, now)
            }
            Purpose::OperatorAof => name(config, format_args!("kept-aof-{}", now.wall.millis())),
            // The older files move up only when this one is complete.
            _ => discarded(config, 0),
        };
        self.running = Some(path.clone());
        Some(path)
    }

    /// Whether the running snapshot is this one.
    pub(crate) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// The snapshot was abandoned for another. It starts again afterwards.
    pub(crate) fn interrupt(&mut self) {
        self.running = None;
    }

    /// The snapshot is on disk.
    pub(crate) fn saved(&mut self, config: &Config, out: &mut Out) -> Option<Purpose> {
        let (path, purpose) = (self.running.take()?, self.wanted.take()?);
        self.retry_at = None;
        let what = match purpose {
            Purpose::LostSlots | Purpose::Released | Purpose::Overruled | Purpose::Demoted => {
                log_kept("this server's data, which no other server may have,", &path, out);
                return Some(purpose);
            }
            Purpose::OperatorAof => {
                log_kept("the data of the AOF found at startup", &path, out);
                return Some(purpose);
            }
            Purpose::DemotedByOperator => "this former primary's data",
            Purpose::Outvoted => "the data that differs from the other copies",
            Purpose::AcceptedWrites => "the writes accepted since startup",
            Purpose::LateReplica | Purpose::RepointedReplica => "this replica's data",
        };
        for number in (1..DISCARDED_FILES).rev() {
            let (from, to) = (discarded(config, number), discarded(config, number + 1));
            FileOwner::Rescue.submit(FileOp::Rename { from, to }, out);
        }
        let to = discarded(config, 1);
        self.naming.push((
            FileOwner::Rescue.submit(FileOp::Rename { from: path, to: to.clone() }, out),
            to,
            what,
        ));
        Some(purpose)
    }

    /// The snapshot has failed.
    pub(crate) fn failed(&mut self, why: &str, now: Instant, out: &mut Out) {
        let Some((path, purpose)) = self.running.take().zip(self.wanted.take()) else { return };
        (self.retry_at, self.kept) = (Some(now + RETRY_PAUSE), None);
        // A late replica and the manager ask again by themselves.
        self.wanted = Some(purpose).filter(|purpose| purpose.blocks_resync());
        let next = match purpose {
            Purpose::LateReplica
            | Purpose::RepointedReplica
            | Purpose::LostSlots
            | Purpose::Overruled
            | Purpose::Outvoted
            | Purpose::Demoted => {
                "Retrying; CONFIG SET replica-accept-empty-primary yes resyncs without a copy"
            }
            Purpose::Released => {
                "The server keeps its data. Make room on the disk, or restart the server in an \
                 empty directory"
            }
            // A primary that stayed down for want of disk space would cost more.
            Purpose::AcceptedWrites | Purpose::OperatorAof | Purpose::DemotedByOperator => {
                "Continuing without this copy"
            }
        };
        out.log(
            Level::Warning,
            format_args!("Cannot save the dataset to '{path}': {why}. {next}."),
        );
    }

    /// Handles a completed file operation, if it belongs to a copy.
    pub(crate) fn step(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        out: &mut Out,
    ) {
        let Some(at) = self.naming.iter().position(|(pending, ..)| *pending == ticket) else {
            return;
        };
        let (_, path, what) = self.naming.remove(at);
        match result {
            Ok(_) => log_kept(what, &path, out),
            Err(error) => {
                out.log(Level::Warning, format_args!("Cannot keep {what} as '{path}': {error}"));
            }
        }
    }
}

fn log_kept(what: &str, path: &str, out: &mut Out) {
    out.log(
        Level::Warning,
        format_args!("Kept {what} as '{path}'. Delete it if it is not needed."),
    );
}
