//! Restores that are interrupted, and continue.

use super::SourceAndTarget;
use crate::search::CLUSTER;
use crate::support::backup::{at, backup, fill, location, wait_for_archive};
use rustix::process::Signal;
use testkit::deployment::{Deployment, connect, tool};
use testkit::{Fault, Faults, Outcome, holdfast_command, wait_until};

const KEYS: u32 = 35_000;
const READ: [&str; 5] = ["DBSIZE", "GET count", "LRANGE queue 0 -1", "GET session", "GET key:1"];

/// A backup whose log cannot be replayed twice, and renews a key that has expired since.
fn archived() -> SourceAndTarget {
    let pair = SourceAndTarget::new();
    fill(pair.source.port, "key:", KEYS);
    let mut client = pair.source.client();
    client.lines(&["SET count 1", "SET session open"]);
    let mut follower = pair.follow(&[]);
    let log = ["INCR count", "RPUSH queue a", "APPEND key:1 x", "MULTI", "PEXPIRE session 1000"];
    client.lines(&log);
    client.lines(&["LPUSH queue b", "PERSIST session", "EXEC", "DEL key:2"]);
    wait_for_archive(&pair.dir);
    follower.kill();
    pair
}

#[test]
fn a_second_run_writes_only_what_the_target_lacks() {
    let (pair, faults) = (archived(), Faults::default());
    let relay = faults.relay(pair.target.port).expect("a relay");
    let (location, mut target) = (location(&pair.dir), pair.target.client());
    // A marker, which leaves 15,000 keys or fewer, and a command of the log after its check.
    for (start, passing, most_batches) in [("SET holdfast-mirror:", 3, 70), ("LPUSH", 1, 5)] {
        target.ok("FLUSHALL");
        faults.fail_among(passing, Fault::Outage, move |line| line.starts_with(start));
        let first =
            Outcome::of(&mut holdfast_command(&["backup", "restore", &location, &at(relay.port)]));
        assert!(first.assert_code(1).text().contains("without --replace to continue"));
        let (direct, other) = (at(pair.target.port), "--snapshot-only");
        assert!(backup(&["restore", &location, &direct, other], 1).contains("the target has data"));
        target.ok("CONFIG RESETSTAT");
        assert!(backup(&["restore", &location, &direct], 0).contains("continue the interrupted"));
        assert_eq!(target.lines(&READ), pair.source.client().lines(&READ), "{start}");
        // An MSET has up to 256 keys. One is a check, and the log uses four keys.
        let statistics = target.info("cmdstat_mset");
        let batches = client::info::number(&statistics, "calls");
        assert!(batches <= most_batches, "{start}: {statistics}");
    }
}

#[test]
fn a_restore_continues_through_a_failover_of_its_target() {
    let pair = archived();
    for (count, directives, signal) in [(3, "", Signal::TERM), (4, CLUSTER, Signal::KILL)] {
        let target = Deployment::start(count, directives);
        let (primary, replica) = (target.with_role("primary")[0], target.with_role("replica")[0]);
        // The tools take the proxy port only of a replica set.
        let seed = if count == 3 { target.proxy(replica) } else { target.servers[primary].port };
        let words = ["backup", "restore", &location(&pair.dir), &at(seed)];
        let mut server = connect(target.servers[primary].port);
        let mut restore = pair.dir.spawn(tool(&words));
        while server.integer("DBSIZE") < 100 {
            assert!(restore.exit_status().is_none(), "{}", restore.log());
        }
        restore.signal(Signal::STOP);
        target.signal(&[primary], signal);
        wait_until("the primary is gone", || !target.with_role("primary").contains(&primary));
        restore.signal(Signal::CONT);
        assert!(restore.wait().success(), "{}", restore.log());
        assert!(restore.log().contains("Continuing after an error"), "{}", restore.log());
        assert_eq!(connect(target.proxy(replica)).lines(&READ), pair.source.client().lines(&READ));
    }
}
