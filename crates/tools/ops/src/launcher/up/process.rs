//! Supervision of the processes that `up` starts.

use super::HOST;
use client::reply::info_field;
use client::{Connection, Connector, Error, wait_until};
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// How long a process may take to end.
const STOP: Duration = Duration::from_secs(20);
const LONGEST_PAUSE: Duration = Duration::from_secs(30);
/// A process that ran this long has recovered: its next restart waits the shortest pause again.
const STEADY: Duration = Duration::from_secs(60);

/// A server or Sentinel process that is restarted, with backoff, when it exits.
pub(super) struct Process {
    /// The kind of process, for messages.
    what: &'static str,
    pub(super) port: u16,
    pub(super) dir: PathBuf,
    args: Vec<String>,
    /// Extra arguments that may change between starts.
    pub(super) extra_args: Vec<String>,
    /// Directives that it reads from standard input, which the process list does not show.
    secrets: Vec<u8>,
    child: Option<Child>,
    pub(super) started: Instant,
    /// The first restart delay; it doubles with each restart.
    first_pause: Duration,
    pause: Duration,
    /// When to start it again.
    due: Option<Instant>,
}

impl Process {
    /// Creates the process's directory without starting it.
    pub(super) fn new(
        what: &'static str,
        port: u16,
        dir: PathBuf,
        args: Vec<String>,
        pause: Duration,
    ) -> Result<Self, String> {
        fs::create_dir_all(&dir)
            .map_err(|error| format!("cannot create {}: {error}", dir.display()))?;
        Ok(Process {
            what,
            port,
            dir,
            args,
            extra_args: Vec::new(),
            secrets: Vec::new(),
            child: None,
            started: Instant::now(),
            first_pause: pause,
            pause,
            due: None,
        })
    }

    /// Sets each of these directives to the password, if there is one.
    pub(super) fn with_password(mut self, directives: &[&str], connector: &Connector) -> Self {
        let Some(credentials) = &connector.credentials else { return self };
        for directive in directives {
            self.secrets.extend(format!("{directive} ").bytes());
            wire::words::quote(&credentials.password, &mut self.secrets);
            self.secrets.push(b'\n');
        }
        self
    }

    /// Starts it.
    pub(super) fn spawn(&mut self) -> io::Result<()> {
        let mut child = Command::new(std::env::current_exe()?)
            .args(&self.args)
            .args(&self.extra_args)
            .args((!self.secrets.is_empty()).then_some("-"))
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(File::options().create(true).append(true).open(self.dir.join("node.err"))?)
            .spawn()?;
        // The write fails only if the process has exited, which `exit_reason` reports.
        let _ = child.stdin.take().map(|mut input| input.write_all(&self.secrets));
        self.child = Some(child);
        self.started = Instant::now();
        self.due = None;
        Ok(())
    }

    /// Whether it was started and its exit has not been observed yet.
    pub(super) fn was_started(&self) -> bool {
        self.child.is_some()
    }

    /// Its pid, or a dash.
    pub(super) fn pid(&self) -> String {
        self.child.as_ref().map_or(String::from("-"), |child| child.id().to_string())
    }

    /// Connects to it. Another server may have taken its port while it was not running.
    pub(super) fn connect(&self, connector: &Connector) -> client::Result<Connection> {
        let mut connection = connector.connect((HOST, self.port))?;
        let info = connection.query_text(&["INFO", "server"])?;
        if info_field(&info, "process_id") != Some(&self.pid()) {
            let text = format!("a process other than {} has this port", self.pid());
            return Err(Error::Unexpected(connection.endpoint().clone(), text));
        }
        Ok(connection)
    }

    /// Why the process is not running, if it is not.
    pub(super) fn exit_reason(&mut self) -> Option<String> {
        let Some(child) = &mut self.child else {
            return Some(format!("{} {} is not running", self.what, self.port));
        };
        let status = child.try_wait().ok()??;
        self.child = None;
        // A server that rejects its configuration exits before it opens the log.
        let log = Some(self.dir.join("node.log")).filter(|log| log.exists());
        let log = log.unwrap_or_else(|| self.dir.join("node.err"));
        Some(format!("{} {} ended ({status}); see {}", self.what, self.port, log.display()))
    }

    /// Checks the process and restarts it when due. Returns a message if its state changed.
    pub(super) fn supervise(&mut self, restart: bool) -> Option<String> {
        if self.child.is_some() {
            let why = self.exit_reason()?;
            if !restart {
                return Some(why);
            }
            if self.started.elapsed() >= STEADY {
                self.pause = self.first_pause;
            }
            self.due = Some(Instant::now() + self.pause);
            let text = format!("{why}; restarting in {} s", self.pause.as_secs());
            self.pause = (self.pause * 2).min(LONGEST_PAUSE);
            return Some(text);
        }
        if self.due? > Instant::now() {
            return None;
        }
        Some(match self.spawn() {
            Ok(()) => format!("{} {} restarted", self.what, self.port),
            Err(error) => {
                self.due = Some(Instant::now() + self.pause);
                format!("{} {} cannot be started: {error}", self.what, self.port)
            }
        })
    }
}

/// Shuts the processes down gracefully and concurrently.
pub(super) fn stop(processes: &mut [Process]) {
    for child in processes.iter().filter_map(|process| process.child.as_ref()) {
        if let Some(pid) = rustix::process::Pid::from_raw(child.id() as i32) {
            // One that is gone already needs no signal.
            let _ = rustix::process::kill_process(pid, rustix::process::Signal::TERM);
        }
    }
    wait_until(STOP, || processes.iter_mut().all(|process| process.exit_reason().is_some()));
    for child in processes.iter_mut().filter_map(|process| process.child.as_mut()) {
        let _ = child.kill();
        let _ = child.wait();
    }
}
