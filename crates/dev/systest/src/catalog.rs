//! All system tests, and their selection by name.

use crate::options::Options;
use crate::soak::{
    aof_kill, aof_load, aof_rewrite, applications, backups, chain, clients, collections,
    deployments, disk_faults, full_sync, layouts, lossless, many_clients, mixed, new_seeds,
    primary_restart, proxy_load, reply_logs, sentinels, slow_backup, twemproxy, upgrade,
};
use crate::tutorials;
use anyhow::{Result, bail};

/// One system test.
pub(crate) struct Test {
    /// `group/test`.
    pub(crate) name: String,
    pub(crate) what: &'static str,
    /// The default of `--rounds`.
    pub(crate) rounds: u32,
    pub(crate) run: Box<Run>,
}

type Run = dyn Fn(&Options) -> Result<()>;

/// Name, default of `--rounds`, function and description.
type Row = (&'static str, u32, fn(&Options) -> Result<()>, &'static str);

#[rustfmt::skip]
const LONG_RUNS: &[Row] = &[
    ("latency/full-sync", 3, full_sync::run,
        "no event-loop iteration takes over 2 ms during a full sync"),
    ("latency/large-collections", 3, collections::run,
        "event-loop latency while very large collections are saved"),
    ("latency/many-clients", 3, many_clients::run,
        "no wait exceeds 5 ms while 10,000 clients connect and disconnect"),
    ("latency/aof-rewrite", 3, aof_rewrite::run,
        "the longest wait and the memory during an AOF rewrite and saves, without a fork"),
    ("latency/aof-load", 3, aof_load::run,
        "startup time with a large AOF"),
    ("load/proxy", 3, proxy_load::run,
        "10,000 proxy clients, one of which never reads"),
    ("load/reply-logs", 3, reply_logs::run,
        "the memory of 10,000 clients of a deployment's proxy, which go through two failovers"),
    ("durability/aof-kill", 3, aof_kill::run,
        "kill -9 under load loses nothing from the AOF"),
    ("durability/disk-faults", 3, disk_faults::run,
        "full, stalled and failing disks (needs root)"),
    ("durability/primary-restart", 3, primary_restart::run,
        "a killed primary restarts without losing writes"),
    ("durability/migration-kill", 6, mixed::migration::by_hand,
        "the source or target of a slot migration is killed"),
    ("durability/atomic-migration", 200, mixed::migration::atomic,
        "the source, target, tool or link of an atomic slot migration is killed"),
    ("durability/cluster-fix", 5, mixed::migration::with_fix,
        "`cluster fix` completes interrupted migrations"),
    ("durability/lossless", 200, lossless::run,
        "lossless mode through kills, pauses, partitions and restarts (needs root, 10 min)"),
    ("durability/deployments", 100, deployments::run,
        "replica sets and clusters repair themselves after random events (needs root, 15 min)"),
    ("durability/backup", 100, backups::run,
        "restores and a mirror equal a model through kills and resharding (15 min)"),
    ("durability/slow-backup", 1, slow_backup::run,
        "a client that stops reading for 75 s gets its whole snapshot"),
    ("failover/cluster", 3, mixed::failovers,
        "downtime when a cluster loses primaries or a host"),
    ("failover/lossless", 50, lossless::downtime::run,
        "downtime of lossless shards with default timeouts (needs root, 45 min)"),
    ("failover/clients", 20, clients::run,
        "what client libraries and job queues see in failovers (needs root, 35 min)"),
    ("failover/sick-hosts", 1, deployments::sick_hosts::run,
        "pauses of writes while one host has a bad disk or link (needs root, 20 min)"),
    ("failover/saturation", 1, deployments::saturation::run,
        "saturating load with snapshots and full syncs causes no failover (needs root, 1 h)"),
    ("failover/sentinel", 20, sentinels::run,
        "downtime and lost writes under Sentinels, compared with Redis (17 min)"),
    ("failover/sentinel-layouts", 3, layouts::run,
        "what each of examples/sentinel survives (needs root)"),
    ("interop/replication", 3, chain::run,
        "every chain of three of Holdfast, Redis and Valkey (10 min)"),
    ("interop/cluster", 3, mixed::with_peers,
        "clusters that mix Holdfast with Redis or Valkey (6 min)"),
    ("interop/applications", 3, applications::run,
        "queues, locks, caches and sessions through a failover (10 min)"),
    ("interop/twemproxy", 3, twemproxy::run,
        "twemproxy's own tests, on nutcracker and on Holdfast"),
    ("upgrade/rolling", 1, upgrade::run,
        "each topology goes from the last release to this tree and back"),
    ("simulation/new-seeds", 3, new_seeds::run,
        "the property tests and the simulator with new seeds"),
];

fn all() -> Vec<Test> {
    let test = |&(name, rounds, run, what): &Row| Test {
        name: name.into(),
        what,
        rounds,
        run: Box::new(run),
    };
    let mut tests: Vec<Test> = LONG_RUNS.iter().map(test).collect();
    tests.extend(tutorials::ALL.iter().map(|tutorial| Test {
        name: format!("tutorial/{}", tutorial.name),
        what: tutorial.what,
        rounds: 5,
        run: Box::new(|options| tutorials::run(tutorial, options)),
    }));
    tests
}

/// The tests with these names or in these groups; all if there is no name.
pub(crate) fn select(names: &[String]) -> Result<Vec<Test>> {
    let is = |test: &Test, name: &String| {
        test.name == *name || test.name.split('/').next() == Some(name)
    };
    let mut tests = all();
    if let Some(name) = names.iter().find(|name| !tests.iter().any(|test| is(test, name))) {
        bail!("there is no test or group '{name}'; `cargo systest` lists them");
    }
    tests.retain(|test| names.is_empty() || names.iter().any(|name| is(test, name)));
    Ok(tests)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_selects_one_test_or_one_group() {
        let count = |name: &str| select(&[name.to_string()]).map(|tests| tests.len()).ok();
        assert!(all().iter().all(|test| count(&test.name) == Some(1)));
        assert_eq!(count("tutorial"), Some(tutorials::ALL.len()));
        assert_eq!(count("failover/sent"), None);
    }
}
