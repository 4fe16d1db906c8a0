//! Downloads an upstream test suite, runs its files and parses their output.

use anyhow::{Context, Result, bail};
use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Mutex;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process_group};
use testkit::{checked_output, peers, ports, run_checked, strip_control_sequences};

const OBTAIN: &str = include_str!("suite.sh");
/// The test wrapper for the suites in [`DEPLOYMENTS`].
const DEPLOYMENT_TEST: &str = include_str!("deployment.tcl");
/// Appended to the suite's assertion helpers.
const ENCODING: &str = include_str!("encoding.tcl");
/// The directories of the `runtest-cluster` and `runtest-sentinel` suites.
const DEPLOYMENTS: [&str; 2] = ["cluster", "sentinel"];
/// The prefix of Valkey's test files.
const VALKEY: &str = "valkey/";
/// The file whose tests exist only when the suite runs with `--tls`.
const TLS_FILE: &str = "unit/tls";
/// Time limit for one test file.
const FILE_TIMEOUT: Duration = Duration::from_secs(900);
/// Time limit without any output.
const IDLE_TIMEOUT: Duration = Duration::from_secs(240);

/// The project whose suite has a test file.
pub(crate) fn project_of(file: &str) -> &'static str {
    if file.starts_with(VALKEY) { "valkey" } else { "redis" }
}

/// A private copy of a suite, because a run cleans up the files of all runs in its directory.
pub(crate) struct Suite {
    dir: PathBuf,
    /// The first of [`ports::BLOCK`] ports.
    first_port: u16,
}

impl Drop for Suite {
    fn drop(&mut self) {
        // Cleanup is best effort.
        let _ = fs::remove_dir_all(&self.dir);
    }
}

/// Tests of a file that are not expected to pass.
#[derive(Default)]
pub(crate) struct ExpectedFailures {
    /// The file continues after these fail, even where the suite would abort.
    pub(crate) may_fail: BTreeSet<String>,
    /// They are not run.
    pub(crate) skipped: BTreeSet<String>,
}

/// The result of one test.
pub(crate) enum Outcome {
    Passed,
    Failed(String),
}

/// The results of one test file.
pub(crate) struct Report {
    pub(crate) tests: Vec<(String, Outcome)>,
    /// Why the file aborted, if it did.
    pub(crate) aborted: Option<String>,
    pub(crate) took: Duration,
}

impl Suite {
    /// Downloads the suite unless cached, copies it, and links Holdfast under the expected names.
    pub(crate) fn obtain(project: &str, ours: &Path) -> Result<Self> {
        let ours = ours.canonicalize().with_context(|| format!("{}", ours.display()))?;
        let mut obtain = Command::new("bash");
        obtain.args(["-c", OBTAIN, "suite"]).arg(peers::cache_dir()?).arg(project);
        // One thread downloads, and the others find the result.
        static DOWNLOAD: Mutex<()> = Mutex::new(());
        let cached = DOWNLOAD.lock().map(|_held| checked_output(&mut obtain)).expect("no panic")?;
        let first_port = ports::reserve_range(ports::BLOCK);
        let name = format!("holdfast-suite-{}-{first_port}", std::process::id());
        let directory = std::env::temp_dir().join(name);
        run_checked(Command::new("cp").args(["-r", cached.trim()]).arg(&directory))?;
        if project == "redis" {
            adapt(&directory)?;
        }
        // The cached suite may contain temporary files of an earlier run.
        let _ = fs::remove_dir_all(directory.join("tests/tmp"));
        for name in ["server", "cli", "benchmark", "check-rdb", "check-aof", "sentinel"] {
            let link = directory.join("src").join(format!("redis-{name}"));
            // It may be there from another build.
            let _ = fs::remove_file(&link);
            symlink(&ours, &link).with_context(|| format!("{}", link.display()))?;
            if project == "valkey" {
                wrap(&link, &directory.join("src").join(format!("valkey-{name}")))?;
            }
        }
        fs::create_dir_all(directory.join("tests/tmp"))?;
        Ok(Self { dir: directory, first_port })
    }

    /// Runs one test file in its own process group.
    pub(crate) fn run(&self, file: &str, excused: &ExpectedFailures, loud: bool) -> Result<Report> {
        let began = Instant::now();
        let mut command = match file.split_once('/') {
            Some((kind, name)) if DEPLOYMENTS.contains(&kind) => {
                self.deployment_command(kind, name, excused)?
            }
            _ => self.command(file.trim_start_matches(VALKEY), excused)?,
        };
        command.current_dir(&self.dir).env("TERM", "dumb").process_group(0);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut child = command.spawn().context("starting tclsh (Debian: tcl)")?;
        let mut reading = OutputParser::default();
        let cut = read_lines(&mut child, |line| {
            if loud {
                println!("    {line}");
            }
            reading.line(line);
        });
        // Kills any processes that the suite left running.
        let group = Pid::from_raw(child.id() as i32).context("a child has a pid")?;
        let _ = kill_process_group(group, Signal::KILL);
        let status = child.wait()?;
        let aborted = cut.or_else(|| reading.aborted(status.success()));
        Ok(Report { tests: reading.tests, aborted, took: began.elapsed() })
    }

    fn command(&self, file: &str, excused: &ExpectedFailures) -> Result<Command> {
        let mut command = Command::new("tclsh");
        // The suite itself listens in the 32 ports below the servers.
        let port = (self.first_port + 32).to_string();
        command.args(["tests/test_helper.tcl", "--durable", "--clients", "1", "--single", file]);
        command.args(["--baseport", &port, "--portcount", &(ports::BLOCK - 33).to_string()]);
        for test in excused.skipped.iter().filter(|test| *test != "*") {
            command.args(["--skiptest", test]);
        }
        if file == TLS_FILE {
            self.generate_certificates()?;
            command.arg("--tls");
        }
        Ok(command)
    }

    /// Runs the suite's own script, which writes to `tests/tls`.
    fn generate_certificates(&self) -> Result<()> {
        // The script would search for new DH parameters, which can take minutes.
        let script = "mkdir -p tests/tls && openssl genpkey -genparam -algorithm DH \
            -pkeyopt group:ffdhe2048 -out tests/tls/redis.dh && bash -e utils/gen-test-certs.sh";
        run_checked(Command::new("sh").args(["-c", script]).current_dir(&self.dir))
            .context("cannot generate the suite's certificates (Debian: openssl)")
    }

    /// The command for a file of [`DEPLOYMENTS`], each of which has its own runner.
    fn deployment_command(
        &self,
        kind: &str,
        name: &str,
        excused: &ExpectedFailures,
    ) -> Result<Command> {
        let dir = self.dir.join("tests").join(kind);
        if !dir.join("tests").join(format!("{name}.tcl")).exists() {
            bail!("no such test file: {kind}/{name}");
        }
        let program = fs::read_to_string(dir.join("run.tcl")).context("run.tcl")?;
        let program = program.replacen("proc main", "source ../ours.tcl\nproc main", 1);
        fs::write(dir.join("run-ours.tcl"), program)?;
        fs::write(dir.join("ours.tcl"), DEPLOYMENT_TEST)?;
        // The suite's processes look for each other's directories in `tmp`.
        fs::create_dir_all(dir.join("tmp"))?;
        let lines = |tests: &BTreeSet<String>| {
            tests.iter().map(String::as_str).collect::<Vec<&str>>().join("\n")
        };
        let mut command = Command::new("tclsh");
        command.arg(format!("tests/{kind}/run-ours.tcl"));
        command.args(["--single", &format!("/{name}.tcl")]);
        if (kind, name) == ("cluster", "27-endpoints") {
            // It restarts a primary and expects it to keep its role, as it does in Redis.
            command.args(["--config", "cluster-fast-failover", "no"]);
        }
        command.env("HOLDFAST_PORT", self.first_port.to_string());
        command.env("HOLDFAST_MAY_FAIL", lines(&excused.may_fail));
        command.env("HOLDFAST_LEFT_OUT", lines(&excused.skipped));
        Ok(command)
    }
}

/// Writes a wrapper script, so that the program keeps its own `argv[0]`.
fn wrap(program: &Path, name: &Path) -> Result<()> {
    let script = format!("#!/bin/sh\nexec '{}' \"$@\"\n", program.display());
    fs::write(name, script).with_context(|| format!("{}", name.display()))?;
    Ok(fs::set_permissions(name, fs::Permissions::from_mode(0o755))?)
}

/// Patches the parts of Redis's suite that would prevent tests from running.
fn adapt(dir: &Path) -> Result<()> {
    let change = |file: &str, change: &dyn Fn(String) -> String| -> Result<()> {
        let path = dir.join("tests").join(file);
        let text = fs::read_to_string(&path).with_context(|| format!("{}", path.display()))?;
        fs::write(&path, change(text)).with_context(|| format!("{}", path.display()))
    };
    change("support/test.tcl", &|text| text + ENCODING)?;
    // This line starts the Lua debugger outside any test, which would abort the file.
    change("unit/scripting.tcl", &|text| text.replacen("    r script debug sync\n", "", 1))?;
    // This undocumented directive is only for runs under Valgrind.
    change("integration/corrupt-dump.tcl", &|text| text.replace("use-exit-on-panic yes", ""))
}

/// Passes each line of a child's output to `each`. Returns the reason if it timed out.
fn read_lines(child: &mut Child, mut each: impl FnMut(&str)) -> Option<String> {
    let stdout = child.stdout.take()?;
    let (sender, lines) = mpsc::channel();
    thread::spawn(move || {
        // The output is not always UTF-8.
        let mut lines = BufReader::new(stdout).split(b'\n').map_while(Result::ok);
        lines.try_for_each(|line| sender.send(line))
    });
    let deadline = Instant::now() + FILE_TIMEOUT;
    while Instant::now() < deadline {
        match lines.recv_timeout(IDLE_TIMEOUT) {
            Ok(line) => each(String::from_utf8_lossy(&line).trim_end()),
            Err(RecvTimeoutError::Disconnected) => return None,
            Err(RecvTimeoutError::Timeout) => {
                return Some(format!("no output for {IDLE_TIMEOUT:.0?}"));
            }
        }
    }
    Some(format!("timed out after {FILE_TIMEOUT:.0?}"))
}

/// Prefixes of lines that report an aborted file.
const ENDS: &[&str] =
    &["[exception]: ", "FAILED: caught an error in the test", ">>>>>>>> Problems starting"];
/// Text in the final line of either runner.
const DONE: &[&str] =
    &["All tests passed", "following tests failed", "GOOD! No errors.", "test(s) failed."];

/// The parser state for one file's output.
#[derive(Default)]
struct OutputParser {
    tests: Vec<(String, Outcome)>,
    done: bool,
    /// Lines of an exception that ends the file.
    exception: Option<String>,
    /// The last line belongs to a failure whose reason follows.
    explaining: bool,
}

impl OutputParser {
    fn line(&mut self, line: &str) {
        let (line, _) = strip_control_sequences(line.as_bytes());
        if std::mem::take(&mut self.explaining)
            && let Some((_, Outcome::Failed(why))) = self.tests.last_mut()
        {
            why.push_str(line.trim());
        }
        if let Some(rest) = line.strip_prefix("[ok]: ") {
            let name = rest.rsplit_once(" (").map_or(rest, |(name, _)| name);
            self.tests.push((name.to_string(), Outcome::Passed));
        } else if let Some(rest) = line.strip_prefix("[err]: ") {
            match rest.rsplit_once(" in tests/") {
                Some((name, _)) => {
                    self.tests.push((name.to_string(), Outcome::Failed(String::new())));
                    self.explaining = true;
                }
                // An error between tests aborts the file.
                None => self.exception = Some(rest.to_string()),
            }
        } else if let Some(rest) = ENDS.iter().find_map(|begin| line.strip_prefix(begin)) {
            self.exception.get_or_insert_with(|| rest.to_string());
        }
        self.done |= DONE.iter().any(|end| line.contains(end));
    }

    fn aborted(&self, success: bool) -> Option<String> {
        match &self.exception {
            Some(exception) => Some(exception.clone()),
            None if !self.done => Some(format!("exited without a summary (success: {success})")),
            None => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outcomes_are_read_with_their_reasons() {
        let mut reading = OutputParser::default();
        let lines = [
            "\x1b[0;32m[ok]\x1b[0m: SET and GET (an item) (3 ms)",
            "[\x1b[0;32mok\x1b[0m]: not so",
            "[err]: INCR fails in tests/unit/type/incr.tcl",
            "Expected 'a' to equal or match 'b'",
            "[ok]: last (0 ms)",
            "!!! WARNING The following tests failed:",
        ];
        for line in lines {
            reading.line(line);
        }
        let shown: Vec<_> = reading
            .tests
            .iter()
            .map(|(name, outcome)| match outcome {
                Outcome::Passed => name.clone(),
                Outcome::Failed(why) => format!("{name}: {why}"),
            })
            .collect();
        let failed = "INCR fails: Expected 'a' to equal or match 'b'";
        assert_eq!(shown, ["SET and GET (an item)", "not so", failed, "last"]);
        assert_eq!(reading.aborted(true), None);
        reading.line("[exception]: Executing test client: gone.");
        assert!(reading.aborted(true).is_some());
        // The other program's last words.
        for (last, done) in [("WARNING 1 test(s) failed.", true), ("Cleaning up...", false)] {
            let mut reading = OutputParser::default();
            reading.line("[err]: Cluster is up in tests/cluster");
            reading.line("assertion:no");
            reading.line(last);
            assert_eq!(reading.aborted(true).is_none(), done);
        }
        // An error between two tests is none of a test.
        let mut reading = OutputParser::default();
        reading.line("[err]: n command 'hset', with args beginning with: '898'");
        reading.line("!!! WARNING The following tests failed:");
        assert!(reading.tests.is_empty());
        assert!(reading.aborted(true).is_some_and(|why| why.contains("hset")));
    }
}
