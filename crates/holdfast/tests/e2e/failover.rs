//! Cluster clients keep working when a primary is killed.

use crate::support::cluster::Up;
use crate::support::failover::{benchmark, total};
use rustix::process::{Signal, kill_process};
use testkit::{Outcome, Process, holdfast};

#[test]
fn holdfast_bench_survives_a_failover() {
    let up = Up::start();
    // The run cannot end before the kill, since the requests to this node are not answered.
    assert_eq!(up.query(0, &["client", "pause", "600000", "write"]).trim(), "OK");
    let mut command = benchmark(holdfast(), &up);
    command.args(["3000", "--json"]);
    let load = Process::capture(&mut command);
    // Each of the three threads has 1000 requests, so all have connected by then.
    up.wait("load", |up| total(up) > 2000);
    kill_process(up.pid(0), Signal::KILL).expect("it runs");
    let printed = Outcome::from(load.output()).assert_code(0).stdout;
    assert!(printed.contains("\"requests\":3000,"), "{printed}");
    assert!(!printed.contains("\"repeated\":0,"), "nothing was killed: {printed}");
}
