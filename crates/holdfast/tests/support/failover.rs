//! Fixtures for the tests in the modules named `failover`.

use crate::support::cluster::Up;
use std::io::Read;
use std::process::{Child, Command, Output};
use testkit::server::{Process, holdfast};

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

/// Waits for its end, for a bounded time.
pub(crate) fn finish(mut child: Child) -> Output {
    let mut pipes = (child.stdout.take(), child.stderr.take());
    let readers = (
        std::thread::spawn(move || text(pipes.0.as_mut())),
        std::thread::spawn(move || text(pipes.1.as_mut())),
    );
    let status = Process::from(child).wait();
    let stdout = readers.0.join().expect("its output");
    Output { status, stdout, stderr: readers.1.join().expect("its errors") }
}

pub(crate) fn text(pipe: Option<&mut impl Read>) -> Vec<u8> {
    let mut bytes = Vec::new();
    pipe.expect("it is piped").read_to_end(&mut bytes).expect("it can be read");
    bytes
}

pub(crate) fn total(up: &Up) -> u64 {
    let dbsize = |index| up.query(index, &["dbsize"]).trim().parse::<u64>().unwrap_or(0);
    (0..3).map(dbsize).sum()
}
