//! Runs the three programs of one client library, and checks their output.

use super::libraries::Library;
use crate::tutorials::sandbox::Sandbox;
use anyhow::{Context, Result, bail};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::{Duration, Instant};
use testkit::Script;

/// How far off the end of a session may be: programs look at their clocks late on a busy machine.
const NEAR_MS: u64 = 2_000;
/// How old sessions must be before anything happens: a time that begins anew is seen then.
const OLD: Duration = Duration::from_secs(5);
/// All keys have the slot of this, so that whatever happens to its primary happens to all.
pub(super) const TAG: &str = "{shop}";
/// The number of jobs that counts as progress.
const ROUNDS: u64 = 20;

/// Numbers that rise, and how long they have stood still.
struct Counter {
    last: u64,
    at: Instant,
    longest: Duration,
}

impl Counter {
    fn new() -> Self {
        Counter { last: 0, at: Instant::now(), longest: Duration::ZERO }
    }

    fn reach(&mut self, number: u64) {
        if number > self.last {
            self.last = number;
            self.longest = self.longest.max(self.at.elapsed());
            self.at = Instant::now();
        }
    }
}

/// See the module's documentation.
pub(super) struct Runner {
    /// Of the library, with its version.
    pub(super) name: String,
    /// With which its keys begin, and its channel.
    pub(super) key: String,
    scripts: Vec<Script>,
    began: Instant,
    pushed: BTreeSet<u64>,
    popped: BTreeSet<u64>,
    /// Pushed, popped, heard.
    counters: [Counter; 3],
    /// From where all have to get on.
    mark: u64,
    /// When its session ends, as it was at first and as it was furthest from that, in Unix time.
    ends: Option<(u64, u64)>,
    /// How often the program has subscribed by itself.
    subscribed: usize,
    /// What it had to try again for, and how often.
    errors: BTreeMap<String, usize>,
}

impl Runner {
    /// Starts its programs, and tells them these ports.
    pub(super) fn start(
        sandbox: &Sandbox,
        modules: &Path,
        (library, version): (&Library, &str),
        mode: &str,
        ports: &[u16],
    ) -> Result<Self> {
        let key = format!("{TAG}{}:", library.name);
        let start = |role| {
            let mut command = library.program(sandbox, modules);
            command.args([role, mode, &key]).args(ports.iter().map(u16::to_string));
            Script::start(&mut command)
        };
        let scripts = ["push", "pop", "hear"].into_iter().map(start).collect::<Result<_>>()?;
        let name = format!("{} {version}", library.name);
        Ok(Runner {
            name,
            key,
            scripts,
            began: Instant::now(),
            pushed: BTreeSet::new(),
            popped: BTreeSet::new(),
            counters: [Counter::new(), Counter::new(), Counter::new()],
            mark: 0,
            ends: None,
            subscribed: 0,
            errors: BTreeMap::new(),
        })
    }

    /// Takes in what the programs have said since.
    pub(super) fn read(&mut self) -> Result<()> {
        let mut lines = Vec::new();
        for script in &self.scripts {
            lines.extend(std::iter::from_fn(|| script.next(Duration::ZERO)));
        }
        for line in lines {
            self.take(&line).with_context(|| format!("{} says {line:?}", self.name))?;
        }
        Ok(())
    }

    fn take(&mut self, line: &str) -> Result<()> {
        let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
        match word {
            "error" => *self.errors.entry(rest.to_string()).or_default() += 1,
            "subscribed" => self.subscribed += 1,
            "ends" => {
                let end = rest.parse()?;
                let (first, furthest) = self.ends.get_or_insert((end, end));
                if end.abs_diff(*first) > furthest.abs_diff(*first) {
                    *furthest = end;
                }
            }
            "pushed" => {
                self.pushed.insert(rest.parse()?);
                self.counters[0].reach(rest.parse()?);
            }
            "popped" => {
                self.popped.insert(rest.parse()?);
                self.counters[1].reach(rest.parse()?);
            }
            "heard" => self.counters[2].reach(rest.parse()?),
            _ => bail!("an unknown word"),
        }
        Ok(())
    }

    /// Starts measuring progress and pauses from this point.
    pub(super) fn mark(&mut self) -> Result<()> {
        self.read()?;
        self.mark = self.counters.iter().map(|counter| counter.last).max().unwrap_or(0);
        for counter in &mut self.counters {
            counter.longest = Duration::ZERO;
        }
        Ok(())
    }

    /// The parts that make no progress. With `deaf`, the subscriber is exempt.
    pub(super) fn stuck(&self, deaf: bool) -> Vec<&'static str> {
        let parts = ["push", "pop", "hear"].into_iter().zip(&self.counters);
        let parts = parts.take(if deaf { 2 } else { 3 });
        let stuck = parts.filter(|(_, counter)| counter.last < self.mark + ROUNDS);
        let mut stuck: Vec<&str> = stuck.map(|(name, _)| name).collect();
        if self.began.elapsed() < OLD {
            stuck.push("grow old");
        }
        stuck
    }

    /// How long each part has stood still since the mark, in seconds; `-`: it still does.
    pub(super) fn pauses(&self) -> [String; 3] {
        self.counters.each_ref().map(|counter| {
            let seconds = counter.longest.as_secs_f64();
            if counter.last > self.mark { format!("{seconds:.2}") } else { String::from("-") }
        })
    }

    /// Stops the producer.
    pub(super) fn close(&mut self) {
        self.scripts.remove(0);
    }

    /// Whether it has taken this job.
    pub(super) fn has(&self, job: u64) -> bool {
        self.popped.contains(&job)
    }

    /// Prints the library's results, and returns its failures.
    pub(super) fn judge(&self) -> Vec<String> {
        let lost = self.pushed.difference(&self.popped).count();
        let (first, furthest) = self.ends.unwrap_or_default();
        let off = furthest.abs_diff(first);
        let commonest = self.errors.iter().max_by_key(|(_, count)| **count);
        println!(
            "{:<20} {:>6} {lost:>6} {off:>6} {:>10} {:>6}  {:.100}",
            self.name,
            self.pushed.len(),
            self.subscribed,
            self.errors.values().sum::<usize>(),
            commonest.map_or("", |(error, _)| error),
        );
        let mut faults = Vec::new();
        if lost > 0 {
            faults.push(format!("{} loses {lost} jobs", self.name));
        }
        if self.ends.is_none() || off > NEAR_MS {
            faults.push(format!("{}: the end of its session moves by {off} ms", self.name));
        }
        faults
    }
}
