//! Fixtures for the tests in the modules named `failover`.

use crate::support::cluster::Up;
use std::process::Command;
use testkit::holdfast;

pub(crate) fn benchmark(program: &str, up: &Up) -> Command {
    let mut command = Command::new(program);
    if program == holdfast() {
        command.arg("bench");
    }
    // The last node is a replica: the load is not tied to the one that is killed.
    let port = (up.port + 5).to_string();
    command.args(["-h", "127.0.0.1", "-p", &port, "--cluster", "-c", "6", "-t", "set"]);
    command.args(["-r", "1000", "-n"]);
    command
}

pub(crate) fn total(up: &Up) -> u64 {
    let dbsize = |index| up.query(index, &["dbsize"]).trim().parse::<u64>().unwrap_or(0);
    (0..3).map(dbsize).sum()
}
