//! The temporary directory of a test.

use crate::process::{Process, read_log};
use crate::wait::{or_panic, wait_until};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// A temporary directory with a data directory and a log. It is removed when dropped.
pub struct TestDir(TempDir);

impl Default for TestDir {
    fn default() -> Self {
        TestDir::new()
    }
}

impl TestDir {
    /// Creates an empty one.
    pub fn new() -> Self {
        let dir = TestDir(tempfile::tempdir().expect("a temporary directory"));
        fs::create_dir(dir.data()).expect("a data directory");
        dir
    }

    /// The data directory, for `--dir`.
    pub fn data(&self) -> PathBuf {
        self.path("data")
    }

    /// A path in the data directory.
    pub fn file(&self, name: &str) -> PathBuf {
        self.data().join(name)
    }

    /// The names in the data directory, except hidden files such as locks.
    pub fn file_names(&self) -> Vec<String> {
        let entries = fs::read_dir(self.data()).expect("the data directory").flatten();
        let names = entries.map(|entry| entry.file_name().to_string_lossy().into_owned());
        names.filter(|name| !name.starts_with('.')).collect()
    }

    /// A path outside the data directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// The output of all processes that were started in this directory.
    pub fn log(&self) -> String {
        read_log(&self.log_path(), 0)
    }

    /// Waits until [`TestDir::log`] contains this text.
    #[track_caller]
    pub fn wait_for_log(&self, text: &str) {
        wait_until(&format!("the log has '{text}'"), || self.log().contains(text));
    }

    /// Starts a process that appends its output to the log.
    pub fn spawn(&self, mut command: Command) -> Process {
        or_panic(Process::spawn_logged(&mut command, &self.log_path()))
    }

    pub(crate) fn log_path(&self) -> PathBuf {
        self.path("output.log")
    }
}

/// The files below a directory, in the order of their paths.
pub fn files(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    let mut all: Vec<_> =
        entries.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect();
    all.sort();
    all
}
