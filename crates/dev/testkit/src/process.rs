//! Processes that do not outlive their test.

use crate::Outcome;
use crate::connection::{Address, Connection};
use crate::wait::{or_panic, try_until};
use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::thread::{self, JoinHandle};

/// How many lines of a log are shown after a failure.
const TAIL_LINES: usize = 60;

/// A child process. Dropping it kills it and, if the test has panicked, prints the end of its log.
pub struct Process {
    pub(crate) child: Child,
    /// The log file, and its length before this process started.
    log: Option<(PathBuf, usize)>,
    is_running: bool,
    terminates: bool,
}

impl Process {
    /// Starts a command with the standard streams that it was given.
    pub fn spawn(command: &mut Command) -> Result<Self> {
        let child = command.spawn().with_context(|| format!("starting {command:?}"))?;
        Ok(Process { child, log: None, is_running: true, terminates: false })
    }

    /// Starts a command that appends its output to the file `log`.
    pub fn spawn_logged(command: &mut Command, log: &Path) -> Result<Self> {
        let file = File::options().create(true).append(true).open(log)?;
        let offset = file.metadata()?.len() as usize;
        command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file);
        let mut process = Self::spawn(command)?;
        process.log = Some((log.into(), offset));
        Ok(process)
    }

    /// Starts a command whose output [`Process::output`] will return.
    pub fn capture(command: &mut Command) -> Self {
        or_panic(Self::spawn(command.stdout(Stdio::piped()).stderr(Stdio::piped())))
    }

    /// Makes dropping send SIGTERM first, so that a supervisor can stop its own children.
    pub fn terminate_on_drop(mut self) -> Self {
        self.terminates = true;
        self
    }

    /// The process ID.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// The process ID, for system calls.
    pub fn pid(&self) -> Pid {
        Pid::from_child(&self.child)
    }

    /// Sends a signal.
    pub fn signal(&self, signal: Signal) {
        assert!(self.is_running, "process {} has exited", self.id());
        kill_process(self.pid(), signal).expect("the signal is sent");
    }

    /// Sends SIGKILL, unless the process has exited, and waits for the exit.
    pub fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        self.is_running = false;
    }

    /// True until the process has been killed, or its exit has been observed.
    pub fn is_running(&self) -> bool {
        self.is_running
    }

    /// The exit status, if the process has exited.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        let status = self.child.try_wait().expect("the child's status");
        self.is_running = status.is_none();
        status
    }

    /// Waits for the exit.
    #[track_caller]
    pub fn wait(&mut self) -> ExitStatus {
        or_panic(self.try_wait())
    }

    /// Like [`Process::wait`], but returns an error at the timeout.
    pub fn try_wait(&mut self) -> Result<ExitStatus> {
        try_until("the process exits", || Ok(self.exit_status()))
    }

    /// Waits for the exit, and returns what the process wrote to its pipes.
    #[track_caller]
    pub fn output(self) -> Output {
        or_panic(self.try_output())
    }

    /// Like [`Process::output`], but returns an error at the timeout.
    pub fn try_output(mut self) -> Result<Output> {
        let readers = [drain(self.child.stdout.take()), drain(self.child.stderr.take())];
        let status = self.try_wait()?;
        let [stdout, stderr] = readers.map(|reader| reader.join().expect("reading does not panic"));
        Ok(Output { status, stdout: stdout?, stderr: stderr? })
    }

    /// What has been logged since this process started.
    pub fn log(&self) -> String {
        self.log.as_ref().map(|(path, offset)| read_log(path, *offset)).unwrap_or_default()
    }

    /// The last lines of the log file, including those of earlier processes.
    pub fn log_tail(&self) -> String {
        let log = self.log.as_ref().map(|(path, _)| read_log(path, 0)).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n")
    }

    /// Waits until the process logs a line that contains `text`, and returns the line.
    pub fn wait_for_log(&mut self, text: &str) -> Result<String> {
        self.poll(&format!("the process logs '{text}'"), |process| {
            let log = process.log();
            let mut lines = log.split_inclusive('\n');
            lines.find(|line| line.contains(text) && line.ends_with('\n')).map(String::from)
        })
    }

    /// Waits until this very process listens on a port. It makes no connection, which would
    /// change the server's statistics.
    pub fn wait_until_listening(&mut self, port: u16) -> Result<()> {
        let what = format!("the server listens on port {port}");
        self.poll(&what, |process| listens(process.id(), port).then_some(()))
    }

    /// Waits until the process listens, and replies to PING with anything but `-LOADING`.
    pub fn wait_until_loaded(&mut self, address: impl Into<Address>) -> Result<()> {
        let address = address.into();
        self.wait_until_listening(address.0.port())?;
        self.poll("the data is loaded", |_| {
            let mut probe = Connection::open(address).ok()?;
            let reply = probe.show("PING").ok()?;
            probe.close();
            (!reply.starts_with("-LOADING")).then_some(())
        })
    }

    /// Polls for as long as the process runs. An error includes the end of the log.
    fn poll<T>(&mut self, what: &str, mut poll: impl FnMut(&Self) -> Option<T>) -> Result<T> {
        let result = try_until(what, || match self.exit_status() {
            Some(status) => bail!("the process has exited ({status})"),
            None => Ok(poll(self)),
        });
        result.or_else(|error| bail!("{error:#}; the log ends:\n{}", self.log_tail()))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if thread::panicking() && self.log.is_some() {
            eprintln!("--- the log of process {} ends:\n{}\n---", self.id(), self.log_tail());
        }
        if self.terminates && self.is_running {
            let _ = kill_process(self.pid(), Signal::TERM);
            let _ = self.try_wait();
        }
        self.kill();
    }
}

/// A daemonized process, which is not a child of the test. Dropping it sends the signal.
pub struct Daemon(pub Pid, pub Signal);

impl Drop for Daemon {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = kill_process(self.0, self.1);
    }
}

/// Runs a command with this standard input, and returns its output.
#[track_caller]
pub fn run_with_input(command: &mut Command, input: impl AsRef<[u8]>) -> Output {
    let mut process = Process::capture(command.stdin(Stdio::piped()));
    let (mut stdin, input) = (process.child.stdin.take().expect("a pipe"), input.as_ref().to_vec());
    // The command may exit without reading its input.
    thread::spawn(move || stdin.write_all(&input));
    process.output()
}

/// Runs a command to its end. If it fails, the error has its output.
pub fn run_checked(command: &mut Command) -> Result<()> {
    checked_output(command).map(drop)
}

/// Like [`run_checked`], and returns the standard output.
pub fn checked_output(command: &mut Command) -> Result<String> {
    let outcome = Outcome::from(command.output().with_context(|| format!("starting {command:?}"))?);
    ensure!(
        outcome.code == Some(0),
        "{command:?} exited with {:?}: {}",
        outcome.code,
        outcome.text()
    );
    Ok(outcome.stdout)
}

pub(crate) fn read_log(path: &Path, offset: usize) -> String {
    let bytes = fs::read(path).unwrap_or_default();
    String::from_utf8_lossy(bytes.get(offset..).unwrap_or_default()).into_owned()
}

fn drain(pipe: Option<impl Read + Send + 'static>) -> JoinHandle<io::Result<Vec<u8>>> {
    thread::spawn(move || {
        let mut bytes = Vec::new();
        pipe.map_or(Ok(0), |mut pipe| pipe.read_to_end(&mut bytes)).map(|_| bytes)
    })
}

/// Whether a process has a listening IPv4 socket on a port, in its own network namespace.
fn listens(pid: u32, port: u16) -> bool {
    let Ok(table) = File::open(format!("/proc/{pid}/net/tcp")) else { return false };
    let port = format!(":{port:04X}");
    let mut sockets = Vec::new();
    for line in BufReader::new(table).lines().skip(1).map_while(Result::ok) {
        let words: Vec<&str> = line.split_whitespace().collect();
        // The listening sockets come first. Formatting the others, of which the tests leave tens
        // of thousands in TIME_WAIT, would take the kernel most of the tests' time.
        if words.get(3) != Some(&"0A") {
            break;
        } else if words.len() > 9 && words[1].ends_with(&port) {
            sockets.push(PathBuf::from(format!("socket:[{}]", words[9])));
        }
    }
    let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    descriptors.filter_map(|fd| fs::read_link(fd.path()).ok()).any(|to| sockets.contains(&to))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{TestDir, ports};

    #[test]
    fn a_process_that_exits_early_is_reported_with_its_log() {
        let (dir, mut command) = (TestDir::new(), Command::new("sh"));
        command.args(["-c", "echo bad directive; exit 3"]);
        let error = dir.spawn(command).wait_until_listening(ports::reserve()).unwrap_err();
        let error = error.to_string();
        assert!(error.contains("exit status: 3") && error.contains("bad directive"), "{error}");
    }
}
