//! Errors in loading an RDB file or AOF, with repair instructions for the operator.

use config::Config;
use store::rdb::LoadError;

/// Why a file cannot be loaded, and how to repair it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct LoadFailure {
    pub(crate) why: String,
    pub(crate) remedy: Remedy,
}

/// Why a command of the append-only file cannot be applied.
pub(crate) struct RejectedCommand {
    pub(crate) why: String,
    /// The database that it selects, if that is out of range.
    pub(crate) database: Option<u32>,
}

/// How to repair a file that cannot be loaded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Remedy {
    /// Restore a backup: no tool repairs an RDB file.
    RestoreBackup,
    /// Remove what Holdfast does not support, on the server that wrote the file.
    RemoveUnsupported,
    /// Truncate the invalid end of the AOF.
    TruncateTail,
    /// Truncate it after removing the later files from the manifest.
    TruncateEarlierFile,
    /// Configure enough databases for this index.
    Database(u32),
    /// Rewrite the file without the command, or truncate it at this offset.
    DropCommand(u64),
}

impl LoadFailure {
    /// An error in RDB data.
    pub(super) fn of_snapshot(why: String) -> Self {
        LoadFailure { why, remedy: Remedy::RestoreBackup }
    }

    /// A format error in AOF commands. `last` means that no file follows.
    pub(super) fn of_commands(why: String, last: bool) -> Self {
        LoadFailure {
            why,
            remedy: if last { Remedy::TruncateTail } else { Remedy::TruncateEarlierFile },
        }
    }

    /// A rejected command at offset `at`, or in the transaction that begins there.
    pub(super) fn of_command(refused: RejectedCommand, path: &str, at: u64) -> Self {
        let RejectedCommand { why, database } = refused;
        LoadFailure {
            why: format!("{why} reading the append only file {path}, at offset {at}"),
            remedy: database.map_or(Remedy::DropCommand(at), Remedy::Database),
        }
    }

    /// Whether the file is damaged. Otherwise it does not suit this server or its configuration,
    /// and nor would another copy of the data.
    pub(crate) fn is_damage(&self) -> bool {
        !matches!(self.remedy, Remedy::RemoveUnsupported | Remedy::Database(_))
    }

    /// Returns repair instructions for the RDB file.
    pub(crate) fn advice_for_dump(&self, config: &Config) -> String {
        match self.remedy {
            Remedy::Database(db) => database(db, config),
            Remedy::RemoveUnsupported => UNSUPPORTED.into(),
            _ => String::from(
                "Move the file away to start without data, or restore it from a backup.",
            ),
        }
    }

    /// Returns repair instructions for the AOF file at `path`.
    pub(crate) fn advice_for_part(&self, path: &str, config: &Config) -> String {
        // A pre-7.0 single-file AOF has no manifest and is outside the AOF directory.
        let (manifest, dir) = if path == config.aof.filename {
            (path.to_owned(), path)
        } else {
            (config.aof.manifest(), config.aof.dirname.as_str())
        };
        let fix = format!("holdfast check-aof --fix {manifest}");
        match self.remedy {
            Remedy::RestoreBackup => format!(
                "Restore {path} from a backup: RDB data cannot be repaired. Without a backup, \
                 move {dir} away: the server then starts from {}, or empty if that file does \
                 not exist.",
                config.dbfilename
            ),
            Remedy::TruncateTail => format!("To repair it, back up the directory, then run: {fix}"),
            Remedy::TruncateEarlierFile => format!(
                "Restore {path} from a backup. Or discard all writes from that offset on: back up \
                 the directory, remove the lines of all later files from {manifest}, then run: \
                 {fix}"
            ),
            Remedy::Database(db) => database(db, config),
            Remedy::RemoveUnsupported => UNSUPPORTED.into(),
            Remedy::DropCommand(_) if !config.replicaof.is_empty() => {
                format!("Move {dir} away: a replica gets its data by a full resync.")
            }
            Remedy::DropCommand(at) => format!(
                "Start the server that wrote the file, remove the keys that need this command, \
                 and run BGREWRITEAOF. Or discard the rest of the file from that offset on: back \
                 up the directory, then run: truncate -s {at} {path}"
            ),
        }
    }
}

const UNSUPPORTED: &str = "Start the server that wrote the file, remove what 'holdfast preflight' \
    reports about it, and save again.";

impl From<store::rdb::Error> for LoadFailure {
    fn from(error: store::rdb::Error) -> Self {
        let is_unsupported = error.kind.is_unsupported();
        let remedy = if is_unsupported { Remedy::RemoveUnsupported } else { Remedy::RestoreBackup };
        LoadFailure { why: error.to_string(), remedy }
    }
}

impl From<LoadError> for LoadFailure {
    fn from(error: LoadError) -> Self {
        let remedy = match error {
            LoadError::NoDatabase { db, .. } => Remedy::Database(db),
            LoadError::Duplicate { .. } | LoadError::Index(_) => Remedy::RestoreBackup,
        };
        LoadFailure { why: error.to_string(), remedy }
    }
}

fn database(db: u32, config: &Config) -> String {
    let directive = if config.cluster.enabled { "cluster-databases" } else { "databases" };
    format!("Set '{directive}' to {} or more.", u64::from(db) + 1)
}
