//! `nutcracker -d`. The parent waits until the daemon is ready or has failed, so a calling script
//! finds either the ports and the pid file, or an exit status and an error message.

use std::ffi::OsString;
use std::io::{self, BufRead, BufReader};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

/// Environment variable that marks the daemon. Its standard input is a socket to the parent;
/// nothing else writes there, so the socket is harmless after the parent exits.
const DETACHED: &str = "NUTCRACKER_DETACHED";
/// The last line sent to the parent after a successful start.
const READY: &str = "\0";

/// Spawns this program as a daemon. Returns whether it became ready.
pub(super) fn detach(words: &[OsString]) -> io::Result<bool> {
    let (own_end, peer_end) = UnixStream::pair()?;
    // Scripts look for the command line that they gave.
    let name = std::env::args_os().next().unwrap_or_else(|| "nutcracker".into());
    Command::new(std::env::current_exe()?)
        .arg0(name)
        .args(words)
        .env(DETACHED, "1")
        .stdin(OwnedFd::from(peer_end))
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()?;
    for line in BufReader::new(own_end).lines() {
        match line?.as_str() {
            READY => return Ok(true),
            line => eprintln!("{line}"),
        }
    }
    Ok(false)
}

/// Whether [`detach`] has started this process.
pub(super) fn is_detached() -> bool {
    std::env::var_os(DETACHED).is_some()
}

/// Detaches from the terminal and sets the name that `killall` matches.
pub(super) fn init_daemon() {
    // Both are best effort.
    let _ = std::fs::write("/proc/self/comm", "nutcracker");
    let _ = rustix::process::setsid();
}

/// Prints a line on the standard error of the process that the user started.
pub(super) fn report(line: &str) {
    if is_detached() {
        // The parent may have exited.
        let _ = rustix::io::write(io::stdin(), format!("{line}\n").as_bytes());
    } else {
        eprintln!("{line}");
    }
}

/// Tells the parent that the proxy is ready.
pub(super) fn notify_ready() {
    if is_detached() {
        report(READY);
    }
}
