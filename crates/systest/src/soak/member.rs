//! A server of a chain: it is started, ended as its operators do, and started again.

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process};
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use testkit::connection::{Address, Connection};
use testkit::peers::{cached_valkey, on_path};
use testkit::ports;
use testkit::server::Process;
use testkit::server::try_until;

/// Whose program it is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub(crate) enum Kind {
    Holdfast,
    Redis,
    Valkey,
}

impl Kind {
    /// All of them.
    pub(super) const ALL: [Kind; 3] = [Kind::Holdfast, Kind::Redis, Kind::Valkey];

    /// What the table calls it.
    pub(super) fn name(self) -> &'static str {
        match self {
            Kind::Holdfast => "holdfast",
            Kind::Redis => "redis",
            Kind::Valkey => "valkey",
        }
    }

    /// Why a snapshot of ours, if we are this, is of no use to the other.
    pub(super) fn cannot_feed(self, replica: Kind) -> Option<&'static str> {
        let refused = self == Kind::Valkey && replica == Kind::Redis;
        refused.then_some("Valkey 9.1 sends RDB version 11, which redis-server 7.0 does not read")
    }
}

/// Where the programs are.
#[derive(Clone)]
pub(super) struct Programs {
    pub(super) holdfast: PathBuf,
    redis: PathBuf,
    valkey: PathBuf,
    by_file: bool,
    /// Servers see the disks of this process.
    disks_of: Option<u32>,
}

impl Programs {
    /// Finds them; Valkey is built when it is not there.
    pub(super) fn find(ours: &Path, by_file: bool) -> Result<Self> {
        let holdfast = ours.canonicalize().with_context(|| format!("{}", ours.display()))?;
        let redis = on_path("redis-server").context("no redis-server on the PATH")?;
        let valkey = cached_valkey(true)?.context("no Valkey")?;
        Ok(Self { holdfast, redis, valkey, by_file, disks_of: None })
    }

    /// Ours alone, for clusters without a server of another make.
    pub(super) fn only_ours(ours: &Path) -> Result<Self> {
        let holdfast = ours.canonicalize().with_context(|| format!("{}", ours.display()))?;
        let (redis, valkey) = (PathBuf::new(), PathBuf::new());
        Ok(Self { holdfast, redis, valkey, by_file: false, disks_of: None })
    }

    /// One kind alone; `ours` is where our program is.
    pub(super) fn only(kind: Kind, ours: &Path) -> Result<Self> {
        let none = PathBuf::new;
        let mut programs = Self {
            holdfast: none(),
            redis: none(),
            valkey: none(),
            by_file: false,
            disks_of: None,
        };
        match kind {
            Kind::Holdfast => return Self::only_ours(ours),
            Kind::Redis => {
                programs.redis = on_path("redis-server").context("no redis-server on the PATH")?;
            }
            Kind::Valkey => programs.valkey = cached_valkey(true)?.context("no Valkey")?,
        }
        Ok(programs)
    }

    /// The same for servers that see the disks of a process, and Redis's server if there is one.
    pub(super) fn on_disks_of(ours: &Path, process: u32) -> Result<Self> {
        let redis = on_path("redis-server").unwrap_or_default();
        Ok(Self { redis, disks_of: Some(process), ..Self::only_ours(ours)? })
    }

    /// Whether there is a program of this kind.
    pub(super) fn has(&self, kind: Kind) -> bool {
        !self.path(kind).as_os_str().is_empty()
    }

    fn path(&self, kind: Kind) -> &Path {
        match kind {
            Kind::Holdfast => &self.holdfast,
            Kind::Redis => &self.redis,
            Kind::Valkey => &self.valkey,
        }
    }

    /// What starts a server of this kind, without arguments.
    pub(super) fn command(&self, kind: Kind) -> Command {
        let mut command = Command::new(self.path(kind));
        if let Some(process) = self.disks_of {
            command = Command::new("nsenter");
            command.args(["--mount", "--target", &process.to_string()]).arg(self.path(kind));
        }
        if kind == Kind::Holdfast {
            command.arg("server");
        }
        command
    }
}

/// More than is written while a chain is played, in bytes.
pub(super) const BACKLOG: &str = "67108864";

/// What all of them are told. Heartbeats would put a primary ahead of its replicas when nobody
/// writes, and whoever is ahead cannot go on in the other's history.
const DIRECTIVES: &[&str] = &[
    "--protected-mode",
    "no",
    "--save",
    "",
    "--repl-backlog-size",
    BACKLOG,
    "--repl-ping-replica-period",
    "3600",
    "--repl-diskless-sync-delay",
    "0",
];

/// A running server; ended when dropped.
pub(super) struct Member {
    /// Whose program it is.
    pub(super) kind: Kind,
    /// Where it listens; another after it was started again.
    pub(super) port: u16,
    ip: Ipv4Addr,
    dir: PathBuf,
    child: Process,
}

impl Member {
    /// Starts one without data.
    pub(super) fn start(programs: &Programs, kind: Kind) -> Result<Self> {
        Self::start_at(programs, kind, ports::reserve(), &[])
    }

    /// The same at this port, with more directives.
    pub(super) fn start_at(
        programs: &Programs,
        kind: Kind,
        port: u16,
        more: &[&str],
    ) -> Result<Self> {
        Self::start_on(programs, kind, (Ipv4Addr::LOCALHOST, port), more)
    }

    /// The same at this address of the host that the thread is on.
    pub(super) fn start_on(
        programs: &Programs,
        kind: Kind,
        (ip, port): (Ipv4Addr, u16),
        more: &[&str],
    ) -> Result<Self> {
        let dir = dir_of(port);
        fs::create_dir_all(&dir)?;
        let child = spawn(programs, kind, &dir, (ip, port), more)?;
        let mut member = Self { kind, port, ip, dir, child };
        member.wait_until_up()?;
        Ok(member)
    }

    /// Saves and ends, as `SHUTDOWN` does for an operator who keeps the data.
    pub(super) fn shut_down(&mut self) -> Result<()> {
        // The connection ends instead of a reply.
        let reply = self.connect()?.ask("SHUTDOWN SAVE");
        if let Ok(reply) = reply {
            bail!("{} at SHUTDOWN: {reply}", self.kind.name());
        }
        let status = self.wait()?;
        if !status.success() {
            bail!("{} ended with {status}", self.kind.name());
        }
        Ok(())
    }

    /// Waits until its process has ended by itself.
    pub(super) fn wait(&mut self) -> Result<ExitStatus> {
        try_until("a server ends", || Ok(self.child.exit_status()))
    }

    /// Sends its process a signal.
    pub(super) fn signal(&self, signal: Signal) -> Result<()> {
        kill_process(self.pid(), signal)?;
        Ok(())
    }

    /// Its process.
    pub(super) fn pid(&self) -> Pid {
        Pid::from_raw(self.child.id() as i32).expect("a process ID")
    }

    /// Its process ends without a chance to do anything.
    pub(super) fn kill(&mut self) -> Result<()> {
        self.child.kill();
        Ok(())
    }

    /// Starts again with its data, at another port.
    pub(super) fn again(&mut self, programs: &Programs, more: &[&str]) -> Result<()> {
        self.port = ports::reserve();
        self.again_here(programs, more)
    }

    /// Starts again with its data, at the same port.
    pub(super) fn again_here(&mut self, programs: &Programs, more: &[&str]) -> Result<()> {
        self.begin_again(programs, more)?;
        self.wait_until_up()
    }

    /// The same, without waiting for it.
    pub(super) fn begin_again(&mut self, programs: &Programs, more: &[&str]) -> Result<()> {
        self.child = spawn(programs, self.kind, &self.dir, (self.ip, self.port), more)?;
        Ok(())
    }

    /// A connection to it.
    pub(super) fn connect(&self) -> Result<Connection> {
        Connection::open(self.at())
    }

    /// Where it listens.
    pub(super) fn at(&self) -> Address {
        Address((self.ip, self.port).into())
    }

    /// Its log.
    pub(super) fn log(&self) -> String {
        self.file("log")
    }

    /// The end of its log.
    pub(super) fn tail(&self) -> String {
        let log = self.log();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(60)..].join("\n")
    }

    /// A text in its folder; empty if there is none.
    pub(super) fn file(&self, name: &str) -> String {
        fs::read_to_string(self.dir.join(name)).unwrap_or_default()
    }

    fn wait_until_up(&mut self) -> Result<()> {
        try_until("a server comes up", || {
            if self.child.exit_status().is_some() {
                bail!("{} does not come up; it says:\n{}", self.kind.name(), self.log());
            }
            let reply = self.connect().and_then(|mut connection| connection.ask("PING"));
            Ok(reply.ok().filter(|reply| !reply.starts_with("-LOADING")))
        })?;
        Ok(())
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.child.kill();
        let _ = fs::remove_dir_all(&self.dir);
    }
}

fn spawn(
    programs: &Programs,
    kind: Kind,
    dir: &Path,
    (ip, port): (Ipv4Addr, u16),
    more: &[&str],
) -> Result<Process> {
    let straight = if programs.by_file { "no" } else { "yes" };
    let mut command = programs.command(kind);
    command.args(["--bind", &ip.to_string(), "--port", &port.to_string()]);
    command.arg("--dir").arg(dir).args(DIRECTIVES);
    command.args(["--repl-diskless-sync", straight]).args(more);
    Process::spawn(command, &dir.join("log"))
}

/// Where the server of a port has its data.
pub(super) fn dir_of(port: u16) -> PathBuf {
    std::env::temp_dir().join(format!("holdfast-pairs-{}-{port}", std::process::id()))
}
