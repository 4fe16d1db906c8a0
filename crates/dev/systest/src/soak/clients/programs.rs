//! The applications, and what their output says about a run.
//!
//! Each prints a line for every event: `counted N` with the reply to INCR, `sent N` for a job that
//! has been enqueued, `done N` from its worker, and `error` with an exception.

use super::servers::CLIENT;
use crate::lan::Lan;
use anyhow::{Context, Result, ensure};
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};
use testkit::{Process, TestDir, eventually, npm, pip};

/// The remaining jobs count as lost when the worker has done none of them for this long.
const WORKER_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of requests that show that an application is working.
const PROGRESS: usize = 5;
const DEBIAN_PACKAGES: &str = "ruby-sidekiq php-cli php-redis";

pub(super) struct Application {
    name: &'static str,
    /// The command that sends requests, and that of the worker of a job queue.
    commands: &'static [&'static str],
    /// Its transactions and scripts stay within one slot.
    pub(super) suits_clusters: bool,
}

const fn application(
    name: &'static str,
    commands: &'static [&'static str],
    suits_clusters: bool,
) -> Application {
    Application { name, commands, suits_clusters }
}

/// The Ruby and PHP packages are Debian's.
pub(super) const ALL: [Application; 9] = [
    application("redis-py", &["/usr/bin/python3 programs.py redis-py"], true),
    application("ioredis", &["node programs.js ioredis"], true),
    application("node-redis", &["node programs.js node-redis"], true),
    application("redis-rb", &["ruby programs.rb redis-rb"], true),
    application("phpredis", &["php programs.php"], true),
    application(
        "Celery",
        &[
            "/usr/bin/python3 programs.py celery",
            "/usr/bin/python3 -m celery --app programs worker --concurrency 1",
        ],
        false,
    ),
    application(
        "RQ",
        &["/usr/bin/python3 programs.py rq", "/usr/bin/python3 -m rq.cli worker"],
        false,
    ),
    application("BullMQ", &["node programs.js bullmq", "node programs.js bullmq-worker"], true),
    application("Sidekiq", &["ruby programs.rb sidekiq", "sidekiq --require ./programs.rb"], false),
];

pub(super) struct Packages {
    node: PathBuf,
    python: PathBuf,
}

impl Packages {
    pub(super) fn install() -> Result<Self> {
        for program in ["ruby", "sidekiq", "php"] {
            let missing = || format!("{program} is missing; install {DEBIAN_PACKAGES}");
            Command::new(program).arg("--version").output().with_context(missing)?;
        }
        let cache = testkit::tree::target_dir().join("tmp");
        let node = npm::modules(&cache, &["ioredis@6.2.0", "redis@6.4.0", "bullmq@6.9.10"])?;
        let python = pip::packages(&cache, &["redis==8.2.1", "celery==5.7.0", "rq==3.1.0"])?;
        Ok(Packages { node, python })
    }
}

#[derive(Default, PartialEq, Eq, Debug)]
pub(super) struct Figures {
    pub(super) requests: u64,
    pub(super) errors: u64,
    pub(super) duplicates: u64,
    /// Acknowledged increments or jobs.
    pub(super) lost: u64,
    pub(super) exits: u64,
}

impl Figures {
    pub(super) fn is_clean(&self) -> bool {
        *self == Figures { requests: self.requests, ..Figures::default() }
    }

    fn of_output(output: &str) -> Self {
        let (mut figures, mut jobs) = (Figures::default(), BTreeMap::new());
        // A request that has failed may have run.
        let (mut counter, mut failed) = (0_u64, 0);
        for (event, rest) in output.lines().filter_map(|line| line.split_once(' ')) {
            match (event, rest.parse::<u64>()) {
                ("counted", Ok(value)) => {
                    figures.duplicates += value.saturating_sub(counter + 1 + failed);
                    figures.lost += (counter + 1).saturating_sub(value);
                    (counter, failed) = (value, 0);
                    figures.requests += 1;
                }
                ("sent", Ok(job)) => {
                    jobs.entry(job).or_insert(0);
                    figures.requests += 1;
                }
                ("done", Ok(job)) => *jobs.entry(job).or_insert(0_u64) += 1,
                ("error", _) => (figures.errors, failed) = (figures.errors + 1, failed + 1),
                _ => {}
            }
        }
        figures.duplicates += jobs.values().map(|runs| runs.saturating_sub(1)).sum::<u64>();
        figures.lost += jobs.values().filter(|runs| **runs == 0).count() as u64;
        figures
    }
}

/// A running application. Like a supervisor, it restarts the processes that exit.
pub(super) struct Run<'r> {
    application: &'static Application,
    lan: &'r Lan,
    packages: &'r Packages,
    processes: Vec<Process>,
    /// The output of the processes that have exited, and their number.
    earlier_output: String,
    exits: u64,
    dir: TestDir,
}

impl<'r> Run<'r> {
    pub(super) fn start(
        application: &'static Application,
        lan: &'r Lan,
        packages: &'r Packages,
    ) -> Result<Self> {
        let (processes, earlier_output, dir) = (Vec::new(), String::new(), TestDir::new());
        let mut run = Run { application, lan, packages, processes, earlier_output, exits: 0, dir };
        for index in 0..application.commands.len() {
            run.processes.push(run.spawn(index)?);
        }
        Ok(run)
    }

    fn spawn(&self, index: usize) -> Result<Process> {
        let mut words = self.application.commands[index].split(' ');
        let mut program = Command::new(words.next().unwrap_or_default());
        let mut command = self.lan.command(CLIENT, program.args(words));
        command.current_dir(testkit::tree::root().join("crates/dev/systest/src/soak/clients"));
        command.env("NODE_PATH", &self.packages.node).env("PYTHONPATH", &self.packages.python);
        command.env("PYTHONDONTWRITEBYTECODE", "1");
        let log = self.dir.path(&format!("{index}-{}.log", self.exits));
        Ok(Process::spawn_logged(&mut command, &log)?.terminate_on_drop())
    }

    fn output(&self) -> String {
        self.processes.iter().fold(self.earlier_output.clone(), |all, own| all + &own.log())
    }

    /// Waits until it has completed some more requests or jobs.
    pub(super) fn await_progress(&mut self) -> Result<()> {
        let count = |run: &Self| {
            let is_progress =
                |line: &&str| line.starts_with("counted ") || line.starts_with("done ");
            run.output().lines().filter(is_progress).count()
        };
        let (name, before) = (self.application.name, count(self));
        eventually(&format!("{name} works"), || {
            std::thread::sleep(Duration::from_millis(20));
            self.restart_exited()?;
            ensure!(count(self) >= before + PROGRESS, "{}", self.log_tails());
            Ok(())
        })
    }

    fn log_tails(&self) -> String {
        self.processes.iter().map(Process::log_tail).collect()
    }

    fn restart_exited(&mut self) -> Result<()> {
        for index in 0..self.processes.len() {
            if self.processes[index].exit_status().is_some() {
                self.earlier_output += &self.processes[index].log();
                self.exits += 1;
                self.processes[index] = self.spawn(index)?;
            }
        }
        Ok(())
    }

    pub(super) fn stop_requests(&mut self) {
        self.processes[0].signal(Signal::KILL);
    }

    /// Waits for the remaining jobs, and returns the application's name and figures.
    pub(super) fn finish(self) -> (&'static str, Figures) {
        let (mut progressed, mut missing) = (Instant::now(), u64::MAX);
        while self.processes.len() > 1 && missing > 0 && progressed.elapsed() < WORKER_TIMEOUT {
            std::thread::sleep(Duration::from_millis(100));
            let left = Figures::of_output(&self.output()).lost;
            if std::mem::replace(&mut missing, left) > left {
                progressed = Instant::now();
            }
        }
        (self.application.name, Figures { exits: self.exits, ..Figures::of_output(&self.output()) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_output_shows_duplicates_and_losses() {
        let figures = |text: &str| {
            let Figures { errors, duplicates, lost, .. } =
                Figures::of_output(&text.replace(';', "\n"));
            [errors, duplicates, lost]
        };
        assert_eq!(figures("counted 1;counted 3;counted 4;counted 2"), [0, 1, 3]);
        assert_eq!(figures("counted 1;error reset;counted 3;counted 4"), [1, 0, 0]);
        assert_eq!(figures("sent 1;sent 2;sent 3;done 1;done 1;done 3;done 4"), [0, 1, 1]);
    }
}
