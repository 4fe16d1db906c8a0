//! Status notification (`supervised`): datagrams for systemd, SIGSTOP for upstart.

use rustix::process::{Signal, getpid, kill_process};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// Environment variable with systemd's notification socket (sd_notify(3)).
const SOCKET: &str = "NOTIFY_SOCKET";
/// Environment variable that upstart sets.
const JOB: &str = "UPSTART_JOB";

/// The service managers that a value of `supervised` selects.
#[derive(Clone, Copy)]
pub(crate) struct Supervisor {
    systemd: bool,
    upstart: bool,
}

impl Supervisor {
    pub(crate) fn new(supervised: &str) -> Self {
        let given = |name| supervised == "auto" && std::env::var_os(name).is_some();
        let systemd = supervised == "systemd" || given(SOCKET);
        Supervisor { systemd, upstart: supervised == "upstart" || given(JOB) }
    }

    fn report(self, text: &str) {
        if self.systemd {
            // A missing supervisor must not stop the server.
            let _ = notify(text);
        }
    }

    pub(crate) fn loading(self) -> Self {
        self.report("STATUS=Redis is loading...\n");
        self
    }

    pub(crate) fn ready(self) {
        self.report("STATUS=Ready to accept connections\nREADY=1\n");
        if self.upstart {
            let _ = kill_process(getpid(), Signal::STOP);
        }
    }

    /// Only once the shutdown can no longer fail: systemd kills a process that does not exit then.
    pub(crate) fn stopping(self) {
        self.report("STOPPING=1\n");
    }
}

fn notify(text: &str) -> std::io::Result<()> {
    let Some(name) = std::env::var_os(SOCKET) else { return Ok(()) };
    let address = match name.as_bytes() {
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name)?,
        path => SocketAddr::from_pathname(std::ffi::OsStr::from_bytes(path))?,
    };
    UnixDatagram::unbound()?.send_to_addr(text.as_bytes(), &address)?;
    Ok(())
}
