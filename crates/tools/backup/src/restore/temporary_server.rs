//! The server into which a rehearsal restores. It writes no data to a disk, has a random password,
//! and ends with the rehearsal.

use crate::primaries::Seed;
use crate::{Error, Result};
use client::{Connector, Credentials};
use std::io::{self, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use survey::Access;
use tempfile::TempDir;

const START_TIMEOUT: Duration = Duration::from_secs(60);
/// The log may use more databases than the snapshots.
const MIN_DATABASES: u32 = 1024;
const LOG_FILE: &str = "server.log";

pub(super) struct TemporaryServer {
    pub(super) seed: Seed,
    process: Child,
    dir: TempDir,
}

fn failed(error: io::Error) -> Error {
    Error::File("the temporary server".into(), error)
}

/// Replaces this process with a server that reads its configuration from standard input, and that
/// is killed when the parent process ends.
pub(crate) fn exec() -> Error {
    #[cfg(target_os = "linux")]
    if let Err(error) =
        rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL))
    {
        return failed(error.into());
    }
    let program = std::env::current_exe();
    failed(
        program.map_or_else(|error| error, |path| Command::new(path).args(["server", "-"]).exec()),
    )
}

impl TemporaryServer {
    pub(super) fn start(highest_database: u32) -> Result<Self> {
        let random = || getrandom::u64().map_err(Error::refused);
        let password = format!("{:016x}{:016x}", random()?, random()?);
        let address =
            TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).and_then(|port| port.local_addr());
        let (address, dir) = (address.map_err(failed)?, tempfile::tempdir().map_err(failed)?);
        let configuration = format!(
            "bind {}\nport {}\nrequirepass {password}\nsave \"\"\ndatabases {}\n\
             enable-debug-command yes\nlogfile {LOG_FILE}\n",
            address.ip(),
            address.port(),
            MIN_DATABASES.max(highest_database.saturating_add(1)),
        );
        let mut command = Command::new(std::env::current_exe().map_err(failed)?);
        command.args(["backup", "temporary-server"]).current_dir(&dir);
        // The server is not the service that systemd waits for.
        command.env_remove("NOTIFY_SOCKET").stdin(Stdio::piped()).stdout(Stdio::null());
        let credentials = Credentials { user: None, password: password.into() };
        let access = Access::new(&Connector::new(Some(credentials), START_TIMEOUT), None);
        let seed = Seed::at((address.ip().to_string(), address.port()), access, None, false);
        let mut server = TemporaryServer { seed, process: command.spawn().map_err(failed)?, dir };
        let mut input = server.process.stdin.take().expect("the input is a pipe");
        input.write_all(configuration.as_bytes()).map_err(failed)?;
        drop(input);
        client::wait_until(START_TIMEOUT, || server.has_ended() || server.seed.primaries().is_ok());
        Ok(server)
    }

    fn has_ended(&mut self) -> bool {
        matches!(self.process.try_wait(), Ok(Some(_)))
    }

    /// Adds the cause to an error if the server has ended.
    pub(super) fn explain(&mut self, error: Error) -> Error {
        let may_have_ended = matches!(error, Error::Server(_));
        if !may_have_ended || !client::wait_until(Duration::from_secs(1), || self.has_ended()) {
            return error;
        }
        let log = std::fs::read_to_string(self.dir.path().join(LOG_FILE)).unwrap_or_default();
        Error::Server(format!(
            "the temporary server has ended. Its log ends with: {}\nIf that names no cause, check \
             that this host has enough memory for all data",
            log.lines().next_back().unwrap_or_default()
        ))
    }
}

impl Drop for TemporaryServer {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
