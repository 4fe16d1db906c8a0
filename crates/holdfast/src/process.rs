//! The server as a process: in the background, by its title, with its pid in a file.

use node::config::Config;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The arguments that a process was started with before its title took their place.
const ARGUMENTS: &str = "HOLDFAST_ARGUMENTS";
/// Set for a process that goes to the background.
const DETACHED: &str = "HOLDFAST_DETACHED";

/// Variables that are meant for this process alone. A program that inherited them would take this
/// process's arguments for its own.
pub(crate) const PRIVATE_VARIABLES: &[&str] = &[ARGUMENTS, DETACHED];

/// The arguments handed over by [`retitle`] or [`detach`].
pub(crate) fn handed_over() -> Option<Vec<Vec<u8>>> {
    let text = std::env::var(ARGUMENTS).ok()?;
    let (pid, text) = text.split_once(' ').unwrap_or((&text, ""));
    // Only for the process that it was meant for, not for what that starts in turn.
    let ours = pid == std::process::id().to_string()
        || (pid == "child" && std::env::var_os(DETACHED).is_some());
    // Whatever is no text is escaped in it.
    wire::words::split(text.as_bytes()).ok().filter(|_| ours)
}

/// The command that is this program again, under its title.
fn again(owner: &str, args: &[Vec<u8>], config: &Config) -> std::io::Result<Command> {
    let mut text = Vec::from(owner.as_bytes());
    for arg in args {
        text.push(b' ');
        wire::words::quote(arg, &mut text);
    }
    let mut command = Command::new(std::env::current_exe()?);
    if config.process.face.set_title {
        command.arg0(node::config::title(config));
    }
    command.env(ARGUMENTS, String::from_utf8_lossy(&text).as_ref());
    Ok(command)
}

/// Starts this program again in its own place, so that its title is Redis's. It goes on as it is
/// if the system does not let it.
pub(crate) fn retitle(args: &[Vec<u8>], config: &Config) {
    if let Ok(mut command) = again(&std::process::id().to_string(), args, config) {
        let _ = command.exec();
    }
}

/// Starts this program again in the background.
pub(crate) fn detach(args: &[Vec<u8>], config: &Config) -> std::io::Result<()> {
    let mut command = again("child", args, config)?;
    command.env(DETACHED, "1");
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
    Ok(())
}

/// In a process begun by [`retitle`] or [`detach`]: takes the name that `killall` looks for, and
/// leaves the terminal.
pub(crate) fn settle(config: &Config) {
    let name = if config.process.face.sentinel { "redis-sentinel" } else { "redis-server" };
    // Both are for the eyes of others: without them the server serves as well.
    let _ = std::fs::write("/proc/self/comm", name);
    if std::env::var_os(DETACHED).is_some() {
        let _ = rustix::process::setsid();
    }
}

/// The file with the process's number, removed at the end.
pub(crate) struct PidFile(PathBuf);

impl PidFile {
    /// Writes it, if the settings ask for one; an error is no reason not to serve.
    pub(crate) fn write(config: &Config) -> Option<PidFile> {
        let path = match (&config.process.pidfile[..], config.process.daemonize) {
            (b"", false) => return None,
            (b"", true) => b"/var/run/redis.pid",
            (path, _) => path,
        };
        Self::at(path_of(path)).ok()
    }

    /// Writes it to a path.
    pub(crate) fn at(path: &Path) -> std::io::Result<PidFile> {
        let path = std::path::absolute(path)?;
        std::fs::write(&path, format!("{}\n", std::process::id()))?;
        Ok(PidFile(path))
    }
}

impl Drop for PidFile {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.0);
    }
}

/// The path that these bytes are, text or not.
pub(crate) fn path_of(bytes: &[u8]) -> &Path {
    Path::new(OsStr::from_bytes(bytes))
}
