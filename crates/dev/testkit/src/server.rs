//! A server, a Sentinel or a proxy with its port and its directory.

use crate::client::Client;
use crate::connection::{Address, Connection, field};
use crate::server_options::CONFIG_FILE;
use crate::wait::{or_panic, try_wait_until};
use crate::{Process, Program, ServerOptions, TestDir, ports};
use anyhow::{Context, Result, ensure};
use rustix::process::Signal;
use std::fs;
use std::path::PathBuf;
use std::process::{Command, ExitStatus};

/// A server that can be stopped and restarted. A restart uses the current values of the fields.
pub struct Server {
    /// The current process. It is dropped before its directory.
    pub process: Process,
    /// The name in tables; by default that of the program.
    pub name: String,
    /// The port that it listens on.
    pub port: u16,
    /// Its data and its log.
    pub dir: TestDir,
    /// How it is started.
    pub options: ServerOptions,
}

impl Server {
    /// Starts Holdfast without save points.
    #[track_caller]
    pub fn start() -> Self {
        Program::Holdfast.start()
    }

    /// Starts Holdfast with these arguments.
    #[track_caller]
    pub fn with(arguments: &[&str]) -> Self {
        Program::Holdfast.start_with(arguments)
    }

    /// Starts a program in a directory, and waits until it has loaded its data.
    #[track_caller]
    pub fn of(program: Program, dir: TestDir, arguments: &[&str]) -> Self {
        or_panic(ServerOptions::new(program).no_sync_delay().args(arguments).try_start_in(dir))
    }

    /// Like [`Server::of`], but the server may still be loading.
    #[track_caller]
    pub fn listening(program: Program, dir: TestDir, arguments: &[&str]) -> Self {
        or_panic(Self::listen(ServerOptions::new(program).no_sync_delay().args(arguments), dir))
    }

    /// Starts any command line on a reserved port, and waits until it listens.
    #[track_caller]
    pub fn run(dir: TestDir, command: impl FnOnce(&TestDir, u16) -> Command) -> Self {
        or_panic(Self::try_run(dir, command))
    }

    /// Like [`Server::run`], but returns an error.
    pub fn try_run(dir: TestDir, command: impl FnOnce(&TestDir, u16) -> Command) -> Result<Self> {
        let port = ports::reserve();
        Self::listen(ServerOptions::custom(command(&dir, port), port), dir)
    }

    fn listen(options: ServerOptions, dir: TestDir) -> Result<Self> {
        let mut server = options.spawn_in(dir)?;
        server.process.wait_until_listening(server.port)?;
        Ok(server)
    }

    /// Kills the process if it runs, starts a new one, and waits until it has loaded its data.
    #[track_caller]
    pub fn restart(&mut self) {
        or_panic(self.try_restart());
    }

    /// Like [`Server::restart`], but returns an error.
    pub fn try_restart(&mut self) -> Result<()> {
        self.respawn()?;
        self.wait_until_loaded()
    }

    /// Like [`Server::try_restart`], without waiting.
    pub fn respawn(&mut self) -> Result<()> {
        self.process.kill();
        self.process = self.options.spawn_process(&self.dir, self.port)?;
        Ok(())
    }

    pub(crate) fn wait_until_loaded(&mut self) -> Result<()> {
        self.process.wait_until_loaded(self.address())
    }

    /// Sends a SHUTDOWN command. The server must exit successfully, without a reply.
    pub fn shut_down(&mut self, connection: &mut Connection, command: &str) -> Result<()> {
        let reply = connection.show(command);
        ensure!(reply.is_err(), "{} on port {}: {command}: {reply:?}", self.name, self.port);
        let status = self.process.try_wait()?;
        ensure!(status.success(), "{} on port {}: {status}", self.name, self.port);
        Ok(())
    }

    /// Sends a signal, waits for the exit, and returns the directory.
    pub fn stop(mut self, signal: Signal) -> (ExitStatus, TestDir) {
        self.process.signal(signal);
        (self.process.wait(), self.dir)
    }

    /// Kills the process if it runs, and returns the directory.
    pub fn into_dir(self) -> TestDir {
        self.dir
    }

    /// The address that it listens on.
    pub fn address(&self) -> Address {
        Address((self.options.ip, self.port).into())
    }

    /// A new connection that panics on errors.
    pub fn client(&self) -> Client {
        Client::connect(self.port)
    }

    /// A new connection that returns errors.
    pub fn connect(&self) -> Result<Connection> {
        let mut connection = Connection::with_timeout(self.options.reply_timeout, self.address())?;
        if let Some(password) = &self.options.password {
            connection.expect_ok(&["AUTH", password])?;
        }
        Ok(connection)
    }

    /// [`Connection::query`] on a new connection, since a change of role closes the existing ones.
    pub fn query(&self, line: &str) -> Result<String> {
        let reply = self.connect().and_then(|mut connection| connection.query(line));
        reply.with_context(|| format!("port {}", self.port))
    }

    /// Whether the server replies, and INFO has this `role`.
    pub fn has_role(&self, role: &str) -> bool {
        self.query("INFO replication").is_ok_and(|info| field(&info, "role") == Some(role))
    }

    /// Waits until a field of INFO has this value. Each attempt has its own connection.
    pub fn try_wait_for_info(&self, field: &str, value: &str) -> Result<()> {
        let what = format!("port {} has {field}:{value}", self.port);
        try_wait_until(&what, || Ok(self.connect()?.info(field)? == value))
    }

    /// The file of [`ServerOptions::config`].
    pub fn config_file(&self) -> PathBuf {
        self.dir.path(CONFIG_FILE)
    }

    /// The process ID.
    pub fn pid(&self) -> u32 {
        self.process.id()
    }

    /// The content of a file in the process's `/proc` directory.
    pub fn proc(&self, name: &str) -> String {
        fs::read_to_string(format!("/proc/{}/{name}", self.pid())).expect("a file under /proc")
    }

    /// The resident memory, in bytes.
    pub fn resident(&self) -> u64 {
        self.kibibytes("VmRSS:") << 10
    }

    /// The peak resident memory.
    pub fn peak_mebibytes(&self) -> u64 {
        self.kibibytes("VmHWM:") >> 10
    }

    /// Lowers that peak to the present resident memory, and returns it.
    pub fn reset_peak_memory(&self) -> Result<u64> {
        fs::write(format!("/proc/{}/clear_refs", self.pid()), "5")?;
        Ok(self.peak_mebibytes())
    }

    /// The peak without the program's code, whose resident part depends on the page cache.
    pub fn peak_data_mebibytes(&self) -> u64 {
        self.kibibytes("VmHWM:").saturating_sub(self.kibibytes("RssFile:")) >> 10
    }

    fn kibibytes(&self, field: &str) -> u64 {
        let status = self.proc("status");
        let line = status.lines().find_map(|line| line.strip_prefix(field)).expect("the field");
        line.trim_end_matches("kB").trim().parse().expect("a number")
    }
}
