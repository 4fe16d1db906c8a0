//! The lock on a name of data. Its file stays, and says which ports the data was served at.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::{Read, Seek, Write};
use std::path::PathBuf;

/// More than any server is moved about; tests draw their ports.
const MOST_PORTS: usize = 16;

const LEAVES: &str = "ending";

/// Held until it is dropped, or the process ends in whatever way.
pub(super) struct Lock {
    file: File,
    path: PathBuf,
    /// The ports of its holders so far, the last one first.
    pub(super) ports: Vec<u16>,
    /// The process that held it last.
    pub(super) before: String,
}

/// Who holds a lock.
pub(super) struct Holder {
    pub(super) pid: String,
    /// The present one first.
    ports: Vec<u16>,
    /// It has said that it ends.
    pub(super) leaves: bool,
}

impl Holder {
    /// Its port; none: it was not said.
    pub(super) fn port(&self) -> Option<u16> {
        self.ports.first().copied()
    }

    /// Whether the server of a port goes on with what this one has: it had that port itself once.
    pub(super) fn is_before(&self, port: u16) -> bool {
        self.ports.is_empty() || self.ports.contains(&port)
    }
}

/// What came of taking a lock.
pub(super) enum Taken {
    Ours(Lock),
    Theirs(Holder),
    /// Nothing can be written there.
    Nowhere,
}

impl Lock {
    pub(super) fn take(path: PathBuf) -> Taken {
        let file =
            OpenOptions::new().read(true).write(true).create(true).truncate(false).open(&path);
        let Ok(mut file) = file else { return Taken::Nowhere };
        let held = matches!(file.try_lock(), Err(TryLockError::WouldBlock));
        let mut text = String::new();
        // What cannot be read says nothing, like an empty one.
        let _ = file.read_to_string(&mut text);
        let mut lines = text.lines();
        let pid = lines.next().unwrap_or_default().trim().to_string();
        let ports = lines.next().unwrap_or_default().split(' ');
        let ports = ports.filter_map(|port| port.parse().ok()).collect();
        let leaves = lines.next() == Some(LEAVES);
        match held {
            true => Taken::Theirs(Holder { pid, ports, leaves }),
            false => Taken::Ours(Lock { file, path, ports, before: pid }),
        }
    }

    /// Says who holds it now; `goes_on`: with keys of the holders before.
    pub(super) fn sign(&mut self, port: u16, goes_on: bool) {
        self.ports.retain(|before| goes_on && *before != port);
        self.ports.insert(0, port);
        self.ports.truncate(MOST_PORTS);
        let ports: Vec<String> = self.ports.iter().map(u16::to_string).collect();
        let text = format!("{}\n{}\n", std::process::id(), ports.join(" "));
        // Unsigned it is a lock as well.
        let _ = self.file.set_len(0);
        let _ = self.file.rewind();
        let _ = self.file.write_all(text.as_bytes());
    }

    /// Says that its holder ends, behind what [`Lock::sign`] wrote.
    pub(super) fn say_end(&mut self) {
        let _ = writeln!(self.file, "{LEAVES}");
    }

    /// Gives it back, and leaves no file.
    pub(super) fn remove(self) {
        let _ = std::fs::remove_file(&self.path);
    }
}
