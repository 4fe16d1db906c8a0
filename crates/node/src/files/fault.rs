//! Why the saved state cannot be loaded, and what its owner can do about it.

use crate::config::Config;
use store::rdb::LoadError;

/// What keeps a file from being loaded.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Fault {
    pub(crate) why: String,
    pub(crate) remedy: Remedy,
}

/// Why a command of the append-only file cannot be applied.
pub(crate) struct Refused {
    pub(crate) why: String,
    /// The database that it wants, if there is none of that number.
    pub(crate) database: Option<u32>,
}

/// What helps.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Remedy {
    /// Another copy of the file: no tool mends a snapshot.
    Copy,
    /// To cut off what is no command at the end of the append-only file.
    Cut,
    /// The same, once the files are gone that follow.
    CutBefore,
    /// To have this database.
    Database(u32),
    /// To have the file written without a command, or to do without what it has from this offset
    /// on.
    Without(u64),
}

impl Fault {
    /// One in a snapshot.
    pub(super) fn of_snapshot(why: String) -> Self {
        Fault { why, remedy: Remedy::Copy }
    }

    /// One among commands; `last`: no file follows.
    pub(super) fn of_commands(why: String, last: bool) -> Self {
        Fault { why, remedy: if last { Remedy::Cut } else { Remedy::CutBefore } }
    }

    /// A command at this offset is refused, or one of the transaction that begins there.
    pub(super) fn of_command(refused: Refused, path: &str, at: u64) -> Self {
        let Refused { why, database } = refused;
        Fault {
            why: format!("{why} reading the append only file {path}, at offset {at}"),
            remedy: database.map_or(Remedy::Without(at), Remedy::Database),
        }
    }

    /// What to do about one in this dump.
    pub(crate) fn advice_for_dump(&self, config: &Config) -> String {
        match self.remedy {
            Remedy::Database(db) => database(db, config),
            _ => String::from(
                "Move the file away to start without data, or put a whole copy in its place.",
            ),
        }
    }

    /// The same for one in this part of the append-only file.
    pub(crate) fn advice_for_part(&self, path: &str, config: &Config) -> String {
        // The single file of Redis before 7 has no manifest, and is outside the folder.
        let (manifest, folder) = match path == config.aof.filename {
            true => (path.to_owned(), path),
            false => (config.aof.manifest(), config.aof.folder.as_str()),
        };
        let fix = format!("holdfast check-aof --fix {manifest}");
        match self.remedy {
            Remedy::Copy => format!(
                "Put a whole copy of {path} in its place: nothing mends a snapshot. Without a \
                 copy, move {folder} away: then the server starts from {}, or empty if that is \
                 not there.",
                config.dbfilename
            ),
            Remedy::Cut => format!("To mend it, make a copy of the folder, then: {fix}"),
            Remedy::CutBefore => format!(
                "Put a whole copy of {path} in its place. Or do without all that was written from \
                 there on: make a copy of the folder, take the lines of the files after this one \
                 out of {manifest}, then: {fix}"
            ),
            Remedy::Database(db) => database(db, config),
            Remedy::Without(_) if !config.replicaof.is_empty() => {
                format!("Move {folder} away: a replica is sent all data anew.")
            }
            Remedy::Without(at) => format!(
                "Start the server that wrote the file, remove the keys that need this command, \
                 and have it write the file anew: BGREWRITEAOF. Or do without all that the file \
                 has from there on: make a copy of the folder, then: truncate -s {at} {path}"
            ),
        }
    }
}

impl From<LoadError> for Fault {
    fn from(error: LoadError) -> Self {
        let remedy = match error {
            LoadError::NoDatabase { db, .. } => Remedy::Database(db),
            LoadError::Duplicate { .. } => Remedy::Copy,
        };
        Fault { why: error.to_string(), remedy }
    }
}

fn database(db: u32, config: &Config) -> String {
    match config.cluster.enabled {
        true => String::from(
            "A cluster has only database 0. Start without 'cluster-enabled yes' to move the keys \
             there.",
        ),
        false => format!("Set 'databases' to {} or more.", u64::from(db) + 1),
    }
}
