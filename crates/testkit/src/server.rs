//! Starts a server as its users do, in a folder of its own, and ends it.

use crate::client::Client;
use anyhow::{Context, Result, ensure};
use std::env;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::LazyLock;
use std::thread;
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// The most time that anything may take.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// The program under test: the one that the variable `HOLDFAST` names, or the one that Cargo has
/// built with the tests.
pub fn holdfast() -> &'static str {
    static PATH: LazyLock<String> = LazyLock::new(|| {
        // A test is PROFILE/deps/NAME.
        let built = || env::current_exe().expect("the test's path").with_file_name("../holdfast");
        let path = env::var_os("HOLDFAST").map_or_else(built, PathBuf::from);
        let found = path.canonicalize();
        let found = found.unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        found.into_os_string().into_string().expect("a path of text")
    });
    &PATH
}

/// Which program to start.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Program {
    /// Ours.
    Holdfast,
    /// The one to be compared with: `redis-server` as the system has it.
    Redis,
    /// Ours, where no file may grow beyond that many blocks of 512 bytes.
    SmallFiles(u32),
}

impl Program {
    /// The command that starts a server, without arguments.
    pub fn command(self) -> Command {
        match self {
            Program::Holdfast => {
                let mut command = Command::new(holdfast());
                command.arg("server");
                command
            }
            Program::Redis => Command::new("redis-server"),
            Program::SmallFiles(blocks) => {
                let mut command = Command::new("sh");
                // Without the trap the signal for a file too large would end the process.
                let script = format!("trap '' XFSZ; ulimit -f {blocks}; exec \"$0\" server \"$@\"");
                command.args(["-c", &script, holdfast()]);
                command
            }
        }
    }
}

/// A folder with a server's data and what it printed.
pub struct TestDir {
    folder: TempDir,
}

impl Default for TestDir {
    fn default() -> Self {
        TestDir::new()
    }
}

impl TestDir {
    /// An empty one.
    pub fn new() -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder");
        fs::create_dir(folder.path().join("data")).expect("a folder for data");
        TestDir { folder }
    }

    /// The folder that `--dir` names.
    pub fn data(&self) -> PathBuf {
        self.folder.path().join("data")
    }

    /// A file of the data folder.
    pub fn file(&self, name: &str) -> PathBuf {
        self.data().join(name)
    }

    /// What is in the data folder, but for hidden files, which say whose it is.
    pub fn file_names(&self) -> Vec<String> {
        let entries = fs::read_dir(self.data()).expect("a folder").flatten();
        let names = entries.map(|entry| entry.file_name().to_string_lossy().into_owned());
        names.filter(|name| !name.starts_with('.')).collect()
    }

    /// A path beside the data.
    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// All that servers of this home have printed.
    pub fn log(&self) -> String {
        let bytes = fs::read(self.path("printed")).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Starts a program here, without waiting for it.
    pub fn spawn(&self, command: Command) -> Process {
        Process::spawn(command, &self.path("printed")).expect("it starts")
    }
}

/// A child that ends with its owner.
pub struct Process {
    child: Child,
}

impl From<Child> for Process {
    fn from(child: Child) -> Self {
        Process { child }
    }
}

impl Process {
    /// Starts a program, whose output is appended to `log`.
    pub fn spawn(mut command: Command, log: &Path) -> Result<Self> {
        let file = File::options().create(true).append(true).open(log)?;
        command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file);
        Ok(command.spawn().with_context(|| format!("starting {command:?}"))?.into())
    }

    /// Ends it with SIGKILL, unless it has ended.
    pub fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Its id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Its status, if it has ended.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().expect("the child's status")
    }

    /// Waits for its end.
    pub fn wait(&mut self) -> ExitStatus {
        until("the process ends", || self.exit_status())
    }

    /// Sends it a signal.
    pub fn signal(&self, signal: rustix::process::Signal) {
        let pid = rustix::process::Pid::from_child(&self.child);
        rustix::process::kill_process(pid, signal).expect("a signal");
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// A running server.
pub struct Server {
    process: Process,
    /// Where it listens on 127.0.0.1.
    pub port: u16,
    /// Its folder.
    pub dir: TestDir,
}

impl Server {
    /// Ours, with a folder of its own and no save points.
    pub fn start() -> Self {
        Self::with(&["--save", ""])
    }

    /// Ours, with these directives.
    pub fn with(arguments: &[&str]) -> Self {
        Self::of(Program::Holdfast, TestDir::new(), arguments)
    }

    /// A program in a folder, answering.
    pub fn of(program: Program, dir: TestDir, arguments: &[&str]) -> Self {
        let server = Self::listening(program, dir, arguments);
        until("the data is loaded", || {
            let reply = server.client().call(&["PING"]);
            (!reply.starts_with("-LOADING")).then_some(())
        });
        server
    }

    /// A program in a folder that accepts connections; it may still be loading.
    pub fn listening(program: Program, dir: TestDir, arguments: &[&str]) -> Self {
        Self::run(dir, |dir, port| {
            let mut command = program.command();
            command.args(["--port", &port.to_string(), "--bind", "127.0.0.1", "--dir"]);
            // By default a first replica waits five seconds for others.
            command.arg(dir.data()).args(["--repl-diskless-sync-delay", "0"]).args(arguments);
            command
        })
    }

    /// Whatever command starts a server at a port.
    pub fn run(dir: TestDir, command: impl Fn(&TestDir, u16) -> Command) -> Self {
        let port = crate::ports::reserve();
        let mut process = dir.spawn(command(&dir, port));
        until("the server listens", || {
            assert_eq!(process.exit_status(), None, "the server ended at once:\n{}", dir.log());
            owns(process.id(), port).then_some(())
        });
        Server { process, port, dir }
    }

    /// A new connection.
    pub fn client(&self) -> Client {
        Client::connect(self.port)
    }

    /// The ID of its process.
    pub fn pid(&self) -> u32 {
        self.process.id()
    }

    /// Its process.
    pub fn process(&mut self) -> &mut Process {
        &mut self.process
    }

    /// A path under its process in `/proc`, as text.
    pub fn proc(&self, name: &str) -> String {
        fs::read_to_string(Path::new("/proc").join(self.process.id().to_string()).join(name))
            .expect("a file under /proc")
    }

    /// Its resident memory, in bytes.
    pub fn resident(&self) -> u64 {
        self.kibibytes("VmRSS:") << 10
    }

    /// The most resident memory that it has had.
    pub fn peak_mebibytes(&self) -> u64 {
        self.kibibytes("VmHWM:") >> 10
    }

    fn kibibytes(&self, field: &str) -> u64 {
        let status = self.proc("status");
        let line = status.lines().find_map(|line| line.strip_prefix(field)).expect("the field");
        line.trim_end_matches("kB").trim().parse().expect("a number")
    }

    /// Ends it by a signal and waits; its folder remains.
    pub fn stop(mut self, signal: rustix::process::Signal) -> (ExitStatus, TestDir) {
        self.process.signal(signal);
        let status = self.process.wait();
        (status, self.into_dir())
    }

    /// Kills it, if it still runs; its folder remains.
    pub fn into_dir(mut self) -> TestDir {
        std::mem::take(&mut self.dir)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if thread::panicking() {
            let printed = self.dir.log();
            let from = printed.len().saturating_sub(4000);
            let tail = String::from_utf8_lossy(&printed.as_bytes()[from..]).into_owned();
            eprintln!("--- the server at port {} printed:\n{tail}\n---", self.port);
        }
    }
}

/// Asks for a result until there is one, for a bounded time.
pub fn until<T>(what: &str, mut ask: impl FnMut() -> Option<T>) -> T {
    try_until(what, || Ok(ask())).unwrap_or_else(|error| panic!("{error}"))
}

/// As [`until`], where asking may fail.
pub fn try_until<T>(what: &str, mut ask: impl FnMut() -> Result<Option<T>>) -> Result<T> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(result) = ask().with_context(|| what.to_string())? {
            return Ok(result);
        }
        ensure!(Instant::now() < deadline, "not within {TIMEOUT:?}: {what}");
        thread::park_timeout(Duration::from_millis(5));
    }
}

/// Whether a process listens at a port. Connecting would change its statistics.
fn owns(pid: u32, port: u16) -> bool {
    let addresses = ["0100007F", "00000000"].map(|ip| format!("{ip}:{port:04X}"));
    let table = fs::read_to_string("/proc/net/tcp").expect("the table of sockets");
    let Some(inode) = table.lines().find_map(|line| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let local = words.get(1).is_some_and(|word| addresses.iter().any(|ours| ours == word));
        let listens = local && words.get(3) == Some(&"0A");
        listens.then(|| words.get(9).map(|word| format!("socket:[{word}]"))).flatten()
    }) else {
        return false;
    };
    let Ok(descriptors) = fs::read_dir(format!("/proc/{pid}/fd")) else { return false };
    descriptors
        .flatten()
        .filter_map(|entry| fs::read_link(entry.path()).ok())
        .any(|target| target.as_os_str() == inode.as_str())
}
