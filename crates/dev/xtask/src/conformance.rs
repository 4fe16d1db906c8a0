//! `cargo xtask conformance`: runs the test suite of Redis 7.0.15, and some of Valkey's tests,
//! against Holdfast.
//!
//! The suite starts the servers itself. A failing test must be on the exception list with a reason,
//! and a listed test that passes must be removed: the list only shrinks.

mod exceptions;
mod suite;

use anyhow::{Result, bail};
use std::collections::btree_map::{BTreeMap, Entry};
use std::path::PathBuf;
use std::sync::Mutex;

use exceptions::Exceptions;
use suite::{Outcome, Report, Suite};

/// The options of `cargo xtask conformance`.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Test files, such as `unit/type/string`, `cluster/00-base`, `sentinel/00-base` or
    /// `valkey/unit/wait`. Default: all files that must pass
    files: Vec<String>,
    /// Only the files that `cargo xtask test` runs
    #[arg(long, conflicts_with = "files")]
    fast: bool,
    /// Also the files that `cargo xtask test --exhaustive` adds
    #[arg(long, requires = "fast")]
    heavy: bool,
    /// Number of files to run in parallel
    #[arg(long, short, default_value_t = 1)]
    jobs: usize,
    /// The `holdfast` binary to test
    #[arg(long, value_name = "PATH", default_value = "target/release/holdfast")]
    ours: PathBuf,
    /// Remove passing tests from the exception list
    #[arg(long)]
    shrink: bool,
    /// Print the suite's output
    #[arg(long)]
    verbose: bool,
}

/// The files that `cargo xtask test` runs.
///
/// Those of `runtest-cluster` start twenty nodes each, those of `runtest-sentinel` five servers and
/// five Sentinels. Neither list has the files that Redis has disabled (cluster/20 and 21) or
/// that have no tests (sentinel/04).
const FAST: &[&str] = &[
    "unit/auth",
    "unit/acl",
    "unit/acl-v2",
    "unit/tls",
    "unit/quit",
    "unit/type/incr",
    "unit/keyspace",
    "unit/protocol",
    "unit/type/string",
    "unit/type/hash",
    "unit/type/set",
    "unit/type/zset",
    "unit/type/list-2",
    "unit/type/list",
    "unit/bitops",
    "unit/bitfield",
    "unit/sort",
    "unit/other",
    "unit/scan",
    "unit/info",
    "unit/introspection-2",
    "unit/limits",
    "unit/obuf-limits",
    "unit/client-eviction",
    "unit/querybuf",
    "unit/networking",
    "unit/slowlog",
    "unit/latency-monitor",
    "unit/shutdown",
    "unit/wait",
    "unit/pubsub",
    "unit/pubsubshard",
    "unit/tracking",
    "unit/cluster/misc",
    "unit/cluster-scripting",
    "unit/functions",
    "unit/scripting",
    "unit/expire",
    "unit/multi",
    "unit/introspection",
    "unit/pause",
    "unit/dump",
    "unit/type/stream",
    "unit/type/stream-cgroups",
    "integration/replication-2",
    "integration/replication-3",
    "integration/psync2-pingoff",
    "integration/psync2-reg",
    "integration/psync2-master-restart",
    "integration/block-repl",
    "integration/failover",
    "integration/aof",
    "integration/aof-multi-part",
    "integration/rdb",
    "integration/convert-zipmap-hash-on-load",
    "integration/convert-ziplist-hash-on-load",
    "integration/convert-ziplist-zset-on-load",
    "unit/cluster/links",
    "unit/cluster/announced-endpoints",
    "cluster/00-base",
    "cluster/01-faildet",
    "cluster/02-failover",
    "cluster/09-pubsub",
    "cluster/16-transactions-on-replica",
    "cluster/18-info",
    "cluster/19-cluster-nodes-slots",
    "cluster/23-multiple-slot-operations",
    "cluster/25-pubsubshard-slot-migration",
    "cluster/26-pubsubshard",
    "sentinel/00-base",
    "sentinel/01-conf-update",
    "sentinel/02-slaves-reconf",
    "sentinel/03-runtime-reconf",
    "sentinel/05-manual",
    "sentinel/06-ckquorum",
    "sentinel/07-down-conditions",
    "sentinel/08-hostname-conf",
    "sentinel/09-acl-support",
    "sentinel/10-replica-priority",
    "sentinel/11-port-0",
    "sentinel/12-master-reboot",
    "sentinel/13-info-command",
];
/// The further files of `cargo xtask test --exhaustive`, which need the most CPU time.
const HEAVY: &[&str] = &[
    "unit/hyperloglog",
    "unit/geo",
    "unit/aofrw",
    "integration/replication-4",
    "cluster/05-slave-selection",
    "cluster/06-slave-stop-cond",
    "cluster/08-update-msg",
    "cluster/11-manual-takeover",
    "cluster/13-no-failover-option",
    "cluster/27-endpoints",
    "cluster/29-slot-migration-response",
];

/// Files that run for minutes, use random seeds or assert durations. Valkey's cover ACL, hash field
/// expiry, WAITAOF and consumer groups, which are new or have changed since Redis 7.0.
const SLOW: &[&str] = &[
    "unit/maxmemory",
    "unit/memefficiency",
    "unit/type/list-3",
    "integration/corrupt-dump",
    "integration/replication",
    "integration/replication-buffer",
    "integration/replication-psync",
    "integration/psync2",
    "integration/logging",
    "integration/redis-cli",
    "integration/redis-benchmark",
    "unit/cluster",
    "valkey/unit/acl",
    "valkey/unit/acl-v2",
    "valkey/unit/hashexpire",
    "valkey/unit/wait",
    "valkey/unit/type/stream-cgroups",
    "cluster/03-failover-loop",
    "cluster/04-resharding",
    "cluster/07-replica-migration",
    "cluster/10-manual-failover",
    "cluster/12-replica-migration-2",
    "cluster/12.1-replica-migration-3",
    "cluster/14-consistency-check",
    "cluster/15-cluster-slots",
    "cluster/17-diskless-load-swapdb",
    "cluster/22-replica-in-sync",
    "cluster/24-links",
    "cluster/28-cluster-shards",
];

/// Runs the files and compares with the exceptions.
pub(crate) fn run(options: &Options) -> Result<()> {
    let named: Vec<&str> = options.files.iter().map(String::as_str).collect();
    let files = match (named.is_empty(), options.fast) {
        (false, _) => named,
        (true, true) if options.heavy => [FAST, HEAVY].concat(),
        (true, true) => FAST.to_vec(),
        (true, false) => [FAST, HEAVY, SLOW].concat(),
    };
    let files = Mutex::new(files.into_iter());
    let exceptions = Exceptions::read()?;
    let tally = Mutex::new(Tally { exceptions, passed: 0, excused: 0, unexpected: Vec::new() });
    let next = || files.lock().expect("no panic").next();
    testkit::in_parallel(0..options.jobs.max(1), |_| work(next, &tally, options))?;
    let Tally { exceptions, passed, excused, unexpected } = tally.into_inner().expect("no panic");
    if options.shrink {
        exceptions.write()?;
    }
    println!("{passed} passed, {excused} expected failures, {} unexpected", unexpected.len());
    if !unexpected.is_empty() {
        // Repeated, because a CI system may keep only the end of the log.
        bail!("unexpected test results:\n{}", unexpected.join("\n"));
    }
    Ok(())
}

/// Runs one file after the other, in copies of the suites that no other worker uses.
fn work<'f>(
    next: impl Fn() -> Option<&'f str>,
    tally: &Mutex<Tally>,
    options: &Options,
) -> Result<()> {
    let mut suites = BTreeMap::new();
    while let Some(file) = next() {
        let project = suite::project_of(file);
        let suite = match suites.entry(project) {
            Entry::Occupied(suite) => suite.into_mut(),
            Entry::Vacant(entry) => entry.insert(Suite::obtain(project, &options.ours)?),
        };
        let excused = tally.lock().expect("no panic").exceptions.excused(file);
        let report = suite.run(file, &excused, options.verbose)?;
        tally.lock().expect("no panic").add(file, &report, options.shrink);
    }
    Ok(())
}

/// The outcomes so far.
struct Tally {
    exceptions: Exceptions,
    passed: usize,
    excused: usize,
    unexpected: Vec<String>,
}

impl Tally {
    /// Counts and prints the outcomes of a file.
    fn add(&mut self, file: &str, report: &Report, shrink: bool) {
        let mut unexpected = Vec::new();
        for (test, outcome) in &report.tests {
            match (outcome, self.exceptions.reason(file, test)) {
                (Outcome::Passed, None) => self.passed += 1,
                (Outcome::Passed, Some(_)) if shrink => self.exceptions.remove(file, test),
                (Outcome::Passed, Some(_)) => {
                    unexpected.push(format!("PASSED but listed as an exception: {test}"));
                }
                (Outcome::Failed(_), Some(_)) => self.excused += 1,
                (Outcome::Failed(why), None) => {
                    unexpected.push(format!("FAILED {test}\n         {why}"));
                }
            }
        }
        if let Some(why) = &report.aborted
            && self.exceptions.reason(file, "*").is_none()
        {
            unexpected.push(format!("ABORTED: {why}"));
        }
        let (count, took) = (report.tests.len(), report.took);
        println!("{file}: {count} tests in {took:.0?}, {} unexpected", unexpected.len());
        for line in &unexpected {
            println!("  {line}");
        }
        self.unexpected.extend(unexpected.iter().map(|line| format!("{file}: {line}")));
    }
}
