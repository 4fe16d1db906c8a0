//! Daemonizing, the process title and the pid file.

use config::Config;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Environment variable with the original arguments, which the process title replaces.
const ARGUMENTS: &str = "HOLDFAST_ARGUMENTS";
/// Environment variable that marks a daemonized process.
const DETACHED: &str = "HOLDFAST_DETACHED";

/// Variables that are meant for this process alone. A program that inherited them would take this
/// process's arguments for its own.
pub(crate) const PRIVATE_VARIABLES: &[&str] = &[ARGUMENTS, DETACHED];

/// Shortens the process title of a long-running tool whose arguments may contain a password.
pub(crate) fn hide_passwords(args: &[String]) {
    let is_secret = |arg: &String| {
        let is_option = arg.starts_with('-') && (arg.contains("pass") || arg.contains("auth"));
        is_option || arg.starts_with("-a") || arg.contains("://") && arg.contains('@')
    };
    if let Some(first) = args.iter().position(is_secret) {
        driver::set_title(&args[..first].join(" "));
    }
}

/// Returns the arguments passed through the environment by [`retitle`] or [`detach`].
pub(crate) fn inherited_args() -> Option<Vec<Vec<u8>>> {
    let text = std::env::var(ARGUMENTS).ok()?;
    let (pid, text) = text.split_once(' ').unwrap_or((&text, ""));
    // The arguments apply only to the intended process, not to its children.
    let is_own_pid = pid == std::process::id().to_string()
        || (pid == "child" && std::env::var_os(DETACHED).is_some());
    // Binary bytes are escaped in the variable.
    wire::words::split(text.as_bytes()).ok().filter(|_| is_own_pid)
}

/// Builds the command that re-executes this program with its process title.
fn reexec_command(owner: &str, args: &[Vec<u8>], config: &Config) -> std::io::Result<Command> {
    let mut text = Vec::from(owner.as_bytes());
    for arg in args {
        text.push(b' ');
        wire::words::quote(arg, &mut text);
    }
    let mut command = Command::new(std::env::current_exe()?);
    if config.process.system.set_title {
        command.arg0(config::title(config));
    }
    command.env(ARGUMENTS, String::from_utf8_lossy(&text).as_ref());
    Ok(command)
}

/// Re-executes this program in place to get Redis's process title. Returns if `exec` fails.
pub(crate) fn retitle(args: &[Vec<u8>], config: &Config) {
    if let Ok(mut command) = reexec_command(&std::process::id().to_string(), args, config) {
        let _ = command.exec();
    }
}

/// Spawns this program as a daemon.
pub(crate) fn detach(args: &[Vec<u8>], config: &Config) -> std::io::Result<()> {
    let mut command = reexec_command("child", args, config)?;
    command.env(DETACHED, "1");
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
    Ok(())
}

/// After [`retitle`] or [`detach`]: sets the name that `killall` matches and, in a daemon, detaches
/// from the terminal.
pub(crate) fn finish_reexec(config: &Config) {
    let name = if config.process.system.sentinel { "redis-sentinel" } else { "redis-server" };
    // Both are best effort: the server works without them.
    let _ = std::fs::write("/proc/self/comm", name);
    if std::env::var_os(DETACHED).is_some() {
        let _ = rustix::process::setsid();
    }
}

/// The pid file; removed on drop.
pub(crate) struct PidFile(PathBuf);

impl PidFile {
    /// Writes the pid file if the configuration asks for one.
    pub(crate) fn write(config: &Config) -> Result<Option<PidFile>, String> {
        let path = match (&config.process.pidfile[..], config.process.daemonize) {
            (b"", false) => return Ok(None),
            (b"", true) => b"/var/run/redis.pid",
            (path, _) => path,
        };
        let path = path_of(path);
        let failed = |error| format!("Failed to write PID file {path:?}: {error}");
        Self::at(path).map(Some).map_err(failed)
    }

    /// Writes the pid file at `path`.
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

/// Converts bytes, which need not be UTF-8, to a path.
pub(crate) fn path_of(bytes: &[u8]) -> &Path {
    Path::new(OsStr::from_bytes(bytes))
}
