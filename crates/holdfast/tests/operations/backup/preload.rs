//! Runs `holdfast` with a wrong clock or a failing file operation, by way of `preload.c`.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use testkit::{TestDir, holdfast_command, run_checked, tree};

/// What the library prints at its fault.
pub(super) const INJECTED: &str = "Injected fault";

fn command(words: &[&str]) -> Command {
    static LIBRARY: OnceLock<PathBuf> = OnceLock::new();
    let library = LIBRARY.get_or_init(|| {
        let library = Path::new(env!("CARGO_TARGET_TMPDIR")).join("preload.so");
        // Another test process may be using the library.
        let new = library.with_extension(std::process::id().to_string());
        let source = tree::root().join("crates/holdfast/tests/operations/backup/preload.c");
        let mut compiler = Command::new("cc");
        compiler.args(["-shared", "-fPIC", "-o"]).arg(&new).arg(source).arg("-ldl");
        run_checked(&mut compiler).expect("it compiles");
        fs::rename(new, &library).expect("a file");
        library
    });
    let mut command = holdfast_command(words);
    command.env("LD_PRELOAD", library);
    command
}

/// A system clock that can be set while a process is running.
pub(super) struct Clock(TestDir);

impl Clock {
    /// Seconds after the real time.
    pub(super) fn at(offset: i64) -> Self {
        let clock = Clock(TestDir::new());
        clock.set(offset);
        clock
    }

    pub(super) fn set(&self, offset: i64) {
        symlink(offset.to_string(), self.0.file("new")).expect("a link");
        fs::rename(self.0.file("new"), self.0.file("offset")).expect("a link");
    }

    pub(super) fn command(&self, words: &[&str]) -> Command {
        let mut command = command(words);
        command.env("CLOCK_LINK", self.0.file("offset"));
        command
    }
}

/// The operations on a location's files that are failed in turn.
#[derive(Clone, Copy, Debug)]
pub(super) enum FileFault {
    /// Any operation returns EIO.
    Error,
    /// The process is killed before an operation that changes a file.
    Kill,
    DeletionError,
    DeletionKill,
}

impl FileFault {
    /// A command whose operation with this index fails.
    pub(super) fn command(self, location: &str, index: usize, words: &[&str]) -> Command {
        let calls = match self {
            FileFault::Error => "open64 listing read write fsync mkdir rename linkat cleanup",
            FileFault::Kill => "write rename linkat cleanup",
            FileFault::DeletionError | FileFault::DeletionKill => "unlink",
        };
        let mut command = command(words);
        command.env("FAULT_DIRECTORY", location).env("FAULT_CALLS", calls);
        command.env("FAULT_INDEX", index.to_string());
        if matches!(self, FileFault::Kill | FileFault::DeletionKill) {
            command.env("FAULT_KILLS", "yes");
        }
        command
    }
}
