//! A small filesystem for one server, in a private mount namespace.

use anyhow::{Result, ensure};
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use testkit::{Script, TIMEOUT, run_checked};

/// Adds the directories of administration tools.
const PATH: &str = "PATH=$PATH:/sbin:/usr/sbin";

/// See the module's documentation. Gone when it is dropped.
pub(super) struct Disk {
    /// The namespace lasts as long as it does.
    holder: Script,
    dir: PathBuf,
    image: PathBuf,
}

impl Disk {
    /// An in-memory filesystem, mounted on `dir`.
    pub(super) fn small(dir: &Path) -> Result<Self> {
        Self::new(dir, "mount -t tmpfs -o size=4m none \"$0\"")
    }

    /// A journaling filesystem, which can simulate a disk failure.
    pub(super) fn with_journal(dir: &Path) -> Result<Self> {
        let script = "truncate -s 64m \"$1\" && mkfs.ext4 -q \"$1\" && \
                      mount -o loop,errors=remount-ro \"$1\" \"$0\"";
        Self::new(dir, script)
    }

    fn new(dir: &Path, mount: &str) -> Result<Self> {
        let (dir, image) = (dir.to_path_buf(), dir.with_extension("disk"));
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-c", &format!("{PATH}; {mount} && echo && exec cat")]);
        let holder = Script::start(command.args([&dir, &image]))?;
        ensure!(holder.next(TIMEOUT).is_some(), "cannot mount a disk; this test needs root");
        Ok(Disk { holder, dir, image })
    }

    /// A process that sees it.
    pub(super) fn holder(&self) -> u32 {
        self.holder.process.id()
    }

    /// A program that sees it.
    pub(super) fn command(&self, program: &Command) -> Command {
        let mut command = Command::new("nsenter");
        command.args(["--mount", "--target", &self.holder().to_string()]);
        command.arg(program.get_program()).args(program.get_args());
        command
    }

    /// Changes how it is mounted: `size=64m`; `ro`, if nobody writes to it; `abort`, as the system
    /// does by itself when a real disk fails.
    pub(super) fn remount(&self, how: &str) -> Result<()> {
        self.run(&format!("mount -o remount,{how} \"$0\""))
    }

    /// Remounts a failed filesystem, which must not be in use.
    pub(super) fn repair(&self) -> Result<()> {
        self.run("umount \"$0\" && mount -o loop,errors=remount-ro \"$1\" \"$0\"")
    }

    /// Blocks all writes while `meanwhile` runs.
    pub(super) fn stall(&self, meanwhile: impl FnOnce() -> Result<()>) -> Result<()> {
        self.run("fsfreeze --freeze \"$0\"")?;
        let done = meanwhile();
        self.run("fsfreeze --unfreeze \"$0\"")?;
        done
    }

    fn run(&self, script: &str) -> Result<()> {
        let script = &format!("{PATH}; {script}");
        let mut shell = Command::new("sh");
        run_checked(&mut self.command(shell.args(["-c", script]).args([&self.dir, &self.image])))
    }

    /// Fills the free space with a file.
    pub(super) fn fill(&self) -> Result<()> {
        let mut file = fs::File::create(self.seen().join("ballast"))?;
        // The last bytes one by one.
        for len in [64 << 10, 1 << 10, 1] {
            while file.write_all(&vec![0; len]).is_ok() {}
        }
        Ok(())
    }

    /// Frees the space that [`Self::fill`] used.
    pub(super) fn empty(&self) -> Result<()> {
        Ok(fs::remove_file(self.seen().join("ballast"))?)
    }

    /// Whether the filesystem has a temporary file, in any directory.
    pub(super) fn has_temporary_file(&self) -> Result<bool> {
        let mut find = Command::new("find");
        find.arg(self.seen()).args(["-name", "temp-*", "-o", "-name", "*.tmp"]);
        let output = find.output()?;
        // `find` also fails if a file is deleted while it runs.
        Ok(!output.status.success() || !output.stdout.is_empty())
    }

    /// The path of the filesystem from outside the namespace.
    fn seen(&self) -> PathBuf {
        let dir = self.dir.strip_prefix("/").unwrap_or(&self.dir);
        Path::new("/proc").join(self.holder().to_string()).join("root").join(dir)
    }
}
