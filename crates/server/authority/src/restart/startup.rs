//! Classifies the data files found at startup.

use crate::restart::Mode;

/// How the previous process ended, according to its restart record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Shutdown {
    /// There is no record.
    Unrecorded,
    /// The record shows no shutdown.
    Crash,
    /// By SHUTDOWN or a signal. The file that was loaded may lack writes.
    Unsaved,
    /// By SHUTDOWN or a signal, with every write in the file that was loaded.
    Saved,
}

/// The data file that was loaded, compared with the record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Files {
    /// It is the file that the previous process left.
    pub unchanged: bool,
    /// There is none, or it has neither a key nor a replication ID. A start with `appendonly yes`
    /// in an empty directory creates such a file, which must not pass for a backup later.
    pub blank: bool,
}

/// The state of a node's data at startup: `startup_data` in INFO.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StartupData {
    /// The files hold every write of the previous process.
    Clean,
    /// The operator has put the files there.
    Restored,
    /// The files may lack writes that replicas have.
    Incomplete,
    /// There is no data.
    Missing,
}

impl StartupData {
    /// Whether the data is authoritative, regardless of what replicas have.
    pub fn is_authoritative(self) -> bool {
        matches!(self, StartupData::Clean | StartupData::Restored)
    }

    /// The value in INFO.
    pub fn name(self) -> &'static str {
        match self {
            StartupData::Clean => "clean",
            StartupData::Restored => "restored",
            StartupData::Incomplete => "incomplete",
            StartupData::Missing => "missing",
        }
    }
}

/// Decides what the loaded files are.
pub fn classify(mode: Mode, shutdown: Shutdown, files: Files) -> StartupData {
    match (shutdown, files) {
        (Shutdown::Saved, Files { unchanged: true, .. }) => StartupData::Clean,
        (_, Files { blank: true, .. }) => StartupData::Missing,
        (Shutdown::Saved | Shutdown::Unsaved, Files { unchanged: false, .. }) => {
            StartupData::Restored
        }
        // A cluster node may come from Redis or from a version without the record, and its
        // nodes.conf still names replicas: there a missing record proves no intent.
        (Shutdown::Unrecorded, _) if mode == Mode::Standalone => StartupData::Restored,
        _ => StartupData::Incomplete,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use StartupData::{Clean, Incomplete, Missing, Restored};

    #[test]
    fn every_combination_of_shutdown_and_files() {
        let files = [(true, false), (false, false), (true, true), (false, true)]
            .map(|(unchanged, blank)| Files { unchanged, blank });
        for mode in [Mode::Standalone, Mode::Cluster] {
            let unrecorded = if mode == Mode::Cluster { Incomplete } else { Restored };
            for (shutdown, expected) in [
                (Shutdown::Saved, [Clean, Restored, Clean, Missing]),
                (Shutdown::Unsaved, [Incomplete, Restored, Missing, Missing]),
                (Shutdown::Crash, [Incomplete, Incomplete, Missing, Missing]),
                (Shutdown::Unrecorded, [unrecorded, unrecorded, Missing, Missing]),
            ] {
                let starts = files.map(|files| classify(mode, shutdown, files));
                assert_eq!(starts, expected, "{mode:?} {shutdown:?}");
            }
        }
    }
}
