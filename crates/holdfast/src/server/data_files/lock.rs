//! The lock file for an RDB or AOF name. It persists and records the ports of its holders.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::{Read, Seek, Write};
use std::path::PathBuf;

/// Limit on recorded ports. Only tests, which use random ports, reach it.
const MOST_PORTS: usize = 16;

const EXIT_MARKER: &str = "ending";

/// An exclusive lock, held until it is dropped or the process exits.
pub(super) struct Lock {
    file: File,
    path: PathBuf,
    /// Ports of its holders, most recent first.
    pub(super) ports: Vec<u16>,
    /// Pid of the previous holder.
    pub(super) previous_pid: String,
}

/// The process that holds a lock.
pub(super) struct Holder {
    pub(super) pid: String,
    /// Recorded ports, the current one first.
    ports: Vec<u16>,
    /// The holder has announced that it is exiting.
    pub(super) exiting: bool,
}

impl Holder {
    /// The holder's port, if recorded.
    pub(super) fn port(&self) -> Option<u16> {
        self.ports.first().copied()
    }

    /// Whether the holder is the predecessor of a server on `port`: it once used that port.
    pub(super) fn is_predecessor_of(&self, port: u16) -> bool {
        self.ports.is_empty() || self.ports.contains(&port)
    }
}

/// The result of trying to take a lock.
pub(super) enum LockOutcome {
    Acquired(Lock),
    HeldBy(Holder),
    /// The lock file cannot be opened for writing.
    Nowhere,
}

impl Lock {
    pub(super) fn take(path: PathBuf) -> LockOutcome {
        let file =
            OpenOptions::new().read(true).write(true).create(true).truncate(false).open(&path);
        let Ok(mut file) = file else { return LockOutcome::Nowhere };
        let held = matches!(file.try_lock(), Err(TryLockError::WouldBlock));
        let mut text = String::new();
        // An unreadable file is treated as empty.
        let _ = file.read_to_string(&mut text);
        let mut lines = text.lines();
        let pid = lines.next().unwrap_or_default().trim().to_string();
        let ports = lines.next().unwrap_or_default().split(' ');
        let ports = ports.filter_map(|port| port.parse().ok()).collect();
        let leaves = lines.next() == Some(EXIT_MARKER);
        if held {
            LockOutcome::HeldBy(Holder { pid, ports, exiting: leaves })
        } else {
            LockOutcome::Acquired(Lock { file, path, ports, previous_pid: pid })
        }
    }

    /// Records this pid and port. `continues` keeps earlier ports, because their keys are
    /// inherited.
    pub(super) fn record_holder(&mut self, port: u16, continues: bool) {
        self.ports.retain(|before| continues && *before != port);
        self.ports.insert(0, port);
        self.ports.truncate(MOST_PORTS);
        let ports: Vec<String> = self.ports.iter().map(u16::to_string).collect();
        let text = format!("{}\n{}\n", std::process::id(), ports.join(" "));
        // The lock works even if these writes fail.
        let _ = self.file.set_len(0);
        let _ = self.file.rewind();
        let _ = self.file.write_all(text.as_bytes());
    }

    /// Appends the exit marker to what [`Lock::record_holder`] wrote.
    pub(super) fn mark_exiting(&mut self) {
        let _ = writeln!(self.file, "{EXIT_MARKER}");
    }

    /// Releases the lock and removes its file.
    pub(super) fn remove(self) {
        let _ = std::fs::remove_file(&self.path);
    }
}
