//! Going to the background. Whoever asked for it waits until the proxy serves, or has failed: a
//! script that goes on finds the ports and the pid file, or an exit status and the reason.

use std::ffi::OsString;
use std::io::{self, BufRead, BufReader};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

/// Set for a process that is in the background already. Its standard input is a socket to the one
/// that started it: nothing else ever writes there, so it does no harm once that one has left.
const DETACHED: &str = "NUTCRACKER_DETACHED";
/// The last line over that socket, if all went well.
const SERVES: &str = "\0";

/// Starts this program again in the background; whether it serves.
pub(super) fn detach(words: &[OsString]) -> io::Result<bool> {
    let (ours, theirs) = UnixStream::pair()?;
    // Scripts look for the command line that they gave.
    let name = std::env::args_os().next().unwrap_or_else(|| "nutcracker".into());
    Command::new(std::env::current_exe()?)
        .arg0(name)
        .args(words)
        .env(DETACHED, "1")
        .stdin(OwnedFd::from(theirs))
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()?;
    for line in BufReader::new(ours).lines() {
        match line?.as_str() {
            SERVES => return Ok(true),
            line => eprintln!("{line}"),
        }
    }
    Ok(false)
}

/// Whether [`detach`] has started this process.
pub(super) fn is_detached() -> bool {
    std::env::var_os(DETACHED).is_some()
}

/// Leaves the terminal, and takes the name that `killall` looks for.
pub(super) fn settle() {
    // Without either the proxy serves as well.
    let _ = std::fs::write("/proc/self/comm", "nutcracker");
    let _ = rustix::process::setsid();
}

/// A line for whoever has started the proxy.
pub(super) fn tell(line: &str) {
    if is_detached() {
        // He may not have waited.
        let _ = rustix::io::write(io::stdin(), format!("{line}\n").as_bytes());
    } else {
        eprintln!("{line}");
    }
}

/// Lets him go on.
pub(super) fn release() {
    if is_detached() {
        tell(SERVES);
    }
}
