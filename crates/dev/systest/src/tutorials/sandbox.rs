//! The environment of a tutorial: a directory, the programs under their Redis names, and servers
//! on the tutorial's ports.

use super::view::{linked, whole};
use anyhow::{Context, Result, ensure};
use rustix::process::Signal;
use std::ffi::OsString;
use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use testkit::connection::field;
use testkit::{Process, Program, Pty, TestDir, holdfast, run_checked};

pub(crate) use testkit::try_wait_until as until;

/// The Redis program names under which Holdfast is installed.
const NAMES: &[&str] = &[
    "redis-server",
    "redis-sentinel",
    "redis-cli",
    "redis-benchmark",
    "redis-trib.rb",
    "redis-trib",
    "create-cluster",
    "nutcracker",
    "holdfast",
];
/// The cluster of the tutorials.
pub(crate) const PORTS: std::ops::Range<u16> = 7000..7006;

/// A tutorial's environment. Dropping it stops its processes.
pub(crate) struct Sandbox {
    pub(crate) side: Program,
    /// How often to measure.
    pub(crate) rounds: usize,
    /// What the tutorial found, for the comparison.
    pub(crate) facts: Vec<(&'static str, String)>,
    servers: Vec<(u16, Process)>,
    dir: TestDir,
}

impl Sandbox {
    /// An empty sandbox.
    pub(crate) fn new(side: Program, rounds: usize) -> Result<Self> {
        let dir = TestDir::new();
        fs::create_dir(dir.file("bin"))?;
        for name in NAMES {
            std::os::unix::fs::symlink(holdfast(), dir.file("bin").join(name))?;
        }
        let (facts, servers) = (Vec::new(), Vec::new());
        Ok(Self { side, rounds, facts, dir, servers })
    }

    /// Records a fact, which must be equal on Holdfast and Redis unless the tutorial exempts it.
    pub(crate) fn fact(&mut self, name: &'static str, value: impl Into<String>) {
        self.facts.push((name, value.into()));
    }

    /// A program by the name a reader types, of one side.
    pub(crate) fn program(&self, side: Program, name: &str) -> Command {
        let mut command = match side {
            Program::Holdfast => Command::new(self.dir.file("bin").join(name)),
            _ => Command::new(name),
        };
        command.current_dir(self.dir.data());
        command
    }

    /// The `PATH` by which the names lead to the programs of this side.
    pub(crate) fn search_path(&self) -> OsString {
        let mut path = OsString::new();
        if self.side == Program::Holdfast {
            path.push(self.dir.file("bin"));
            path.push(":");
        }
        path.push(std::env::var_os("PATH").unwrap_or_default());
        path
    }

    /// A shell on a terminal, where the names lead to the programs of this side.
    pub(crate) fn shell(&self) -> Result<Pty> {
        let mut command = Command::new("sh");
        command.current_dir(self.dir.data()).env("PS1", "$ ");
        command.env("PATH", self.search_path());
        command.arg("-i");
        Pty::spawn(command)
    }

    /// Copies the tutorial's directory to `to`, replacing an earlier copy.
    pub(crate) fn keep(&self, to: &Path) -> Result<()> {
        let _ = fs::remove_dir_all(to);
        fs::create_dir_all(to)?;
        run_checked(Command::new("cp").arg("-r").arg(self.path(".")).arg(to))
    }

    /// A path in the tutorial's directory.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.file(name)
    }

    /// Runs a shell command in the tutorial's directory. Returns its exit status and output.
    pub(crate) fn sh(&self, line: &str) -> Result<(i32, String)> {
        let mut command = Command::new("sh");
        command.args(["-c", line]).current_dir(self.dir.data()).stdin(Stdio::null());
        // Without colours.
        command.env("TERM", "dumb");
        command.env("PATH", self.search_path());
        let output = command.output()?;
        let text = [output.stdout, output.stderr].concat();
        let code = output.status.code().unwrap_or(-1);
        Ok((code, String::from_utf8_lossy(&text).into_owned()))
    }

    /// Like [`Sandbox::sh`], for a command that must succeed.
    pub(crate) fn sh_ok(&self, line: &str) -> Result<String> {
        let (code, said) = self.sh(line)?;
        ensure!(code == 0, "{line}: rc {code}: {said}");
        Ok(said)
    }

    /// The redis-trib.rb command line, or its equivalent on Redis: Debian's redis-trib.rb only
    /// prints the replacement command.
    pub(crate) fn trib(&self, line: &str) -> String {
        match self.side {
            Program::Holdfast => format!("redis-trib.rb {line}"),
            _ => format!("redis-cli --cluster {}", line.replace(" --", " --cluster-")),
        }
    }

    /// Runs redis-trib.rb, which must succeed and print `text`.
    pub(crate) fn trib_succeeds(&self, line: &str, text: &str) -> Result<String> {
        let (code, said) = self.sh(&self.trib(line))?;
        ensure!(code == 0 && said.contains(text), "{line}: rc {code}, no {text:?} in: {said}");
        Ok(said)
    }

    /// Runs redis-trib.rb, which must fail and print `text`.
    pub(crate) fn trib_fails(&self, line: &str, text: &str) -> Result<String> {
        let (code, said) = self.sh(&self.trib(line))?;
        ensure!(code == 1 && said.contains(text), "{line}: rc {code}, no {text:?} in: {said}");
        Ok(said)
    }

    /// Starts a server of this side and waits until it answers.
    pub(crate) fn serve(&mut self, port: u16, arguments: &[&str]) -> Result<()> {
        self.serve_with(self.side, port, None, arguments)
    }

    /// As [`Sandbox::serve`], for either side and with a configuration file.
    pub(crate) fn serve_with(
        &mut self,
        side: Program,
        port: u16,
        file: Option<&str>,
        arguments: &[&str],
    ) -> Result<()> {
        free(port)?;
        let mut command = self.program(side, "redis-server");
        command.args(file).args(["--port", &port.to_string()]).args(arguments);
        self.spawn(port, command)?.wait_until_loaded(port)
    }

    /// Starts a command, and waits until it listens on `port`.
    pub(crate) fn launch(&mut self, port: u16, command: Command) -> Result<()> {
        self.spawn(port, command)?.wait_until_listening(port)
    }

    /// Starts a command in the directory of `port`, which also holds its log.
    pub(crate) fn spawn(&mut self, port: u16, mut command: Command) -> Result<&mut Process> {
        let dir = self.path(&port.to_string());
        fs::create_dir_all(&dir)?;
        let process = Process::spawn_logged(command.current_dir(&dir), &dir.join("log"))?;
        self.servers.push((port, process));
        Ok(&mut self.servers.last_mut().expect("it was just added").1)
    }

    /// What redis-cli prints for a line at a port, its last newline left out.
    pub(crate) fn query(&self, port: u16, line: &str) -> Result<String> {
        let (_, said) = self.sh(&format!("redis-cli -p {port} {line}"))?;
        Ok(said.replace('\r', "").trim_end().to_string())
    }

    /// Fails unless [`Sandbox::query`] returns this text.
    pub(crate) fn expect(&self, port: u16, line: &str, text: &str) -> Result<()> {
        let said = self.query(port, line)?;
        ensure!(said == text, "{line} at {port}: {said:?}, not {text:?}");
        Ok(())
    }

    /// Waits until [`Sandbox::query`] returns a text that contains `part`.
    pub(crate) fn wait_for(&self, port: u16, line: &str, part: &str) -> Result<()> {
        until(&format!("{line} at {port} shows {part}"), || {
            Ok(self.query(port, line)?.contains(part))
        })
    }

    /// A field of INFO at a port; empty: there is none.
    pub(crate) fn field(&self, port: u16, name: &str) -> Result<String> {
        let info = self.query(port, "info everything")?;
        Ok(field(&info, name).unwrap_or_default().into())
    }

    /// Sends a signal to the servers at these ports.
    pub(crate) fn signal(&self, ports: &[u16], signal: Signal) {
        for (_, process) in self.servers.iter().filter(|(port, _)| ports.contains(port)) {
            process.signal(signal);
        }
    }

    /// What the server at a port has logged.
    pub(crate) fn log(&self, port: u16) -> Result<String> {
        Ok(fs::read_to_string(self.path(&port.to_string()).join("log"))?)
    }

    /// Ends the server at a port.
    pub(crate) fn kill(&mut self, port: u16) {
        self.servers.retain(|(at, _)| *at != port);
    }

    /// Starts a server of a cluster, with these directives as well.
    pub(crate) fn serve_node(&mut self, port: u16, more: &[&str]) -> Result<()> {
        let directives = ["--cluster-enabled", "yes", "--cluster-node-timeout", "5000"];
        free(port + 10_000)?;
        self.serve(port, &[&directives[..], &["--enable-debug-command", "local"], more].concat())
    }

    /// Starts a replica of the server at `primary`, and waits until it has that server's data.
    pub(crate) fn serve_replica(&mut self, port: u16, primary: u16, more: &[&str]) -> Result<()> {
        self.serve(port, &[&["--slaveof", "127.0.0.1", &primary.to_string()], more].concat())?;
        linked(self, port)
    }

    /// Creates a six-node cluster without prompts.
    pub(crate) fn cluster(&mut self) -> Result<()> {
        PORTS.into_iter().try_for_each(|port| self.serve_node(port, &[]))?;
        let mut command = self.program(self.side, "redis-cli");
        command.args(["--cluster", "create"]);
        command.args(PORTS.map(|port| format!("127.0.0.1:{port}")));
        command.args(["--cluster-replicas", "1", "--cluster-yes"]);
        run_checked(&mut command)?;
        whole(self, PORTS)
    }
}

/// Accepts the plan of `create` on a terminal, waits for its success, and returns the plan.
pub(crate) fn confirm_creation(shell: &mut Pty) -> Result<String> {
    let plan = shell.expect("Can I set the above configuration? (type 'yes' to accept): ")?;
    shell.enter("yes")?;
    shell.expect("[OK] All nodes agree about slots configuration.")?;
    shell.expect("[OK] All 16384 slots covered.")?;
    shell.enter("echo rc=$?")?;
    shell.expect("rc=0")?;
    Ok(plan)
}

/// Fails if a port is in use: the tutorials use fixed ports.
pub(crate) fn free(port: u16) -> Result<()> {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port))
        .with_context(|| format!("port {port}, which the tutorial uses, is not free"))?;
    Ok(())
}
