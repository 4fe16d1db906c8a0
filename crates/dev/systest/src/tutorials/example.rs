//! The tutorial's example program, which writes consecutive numbers in an endless loop.

use super::sandbox::{PORTS, Sandbox, covered, until};
use anyhow::{Context, Result, ensure};
use std::process::Command;
use testkit::Pty;

fn example(sandbox: &Sandbox, nodes: &[&str]) -> Result<Pty> {
    let mut command = Command::new(&sandbox.ours);
    command.arg("example").args(nodes);
    Pty::spawn(command)
}

pub(super) fn run(sandbox: &mut Sandbox) -> Result<()> {
    sandbox.cluster()?;
    let both = ["127.0.0.1:7000", "127.0.0.1:7001"];
    let mut program = example(sandbox, &both)?;
    program.expect("1\r\n2\r\n3\r\n")?;
    program.interrupt()?;
    // A signal is its only end.
    ensure!(program.finish().is_err(), "it ends by itself");
    let last: u64 = sandbox.sh("redis-cli -c -p 7000 get __last__")?.1.trim().parse()?;
    ensure!(last >= 3, "it remembers {last}");

    let mut program = example(sandbox, &["127.0.0.1:7999", both[1]])?;
    program.expect(&format!("{}\r\n{}\r\n", last + 1, last + 2))?;
    // A replica that has no data yet cannot take over.
    for port in PORTS {
        until("replicas follow", || {
            Ok(!sandbox.query(port, "info replication")?.contains("master_link_status:down"))
        })?;
    }
    sandbox.kill(7002);
    let before = program.expect("error ")?;
    // It continues with the next number after the failover.
    let failed =
        before.lines().filter_map(|line| line.parse().ok()).next_back().unwrap_or(last + 2);
    program.expect(&format!("\r\n{}\r\n", failed + 20))?;
    program.interrupt()?;
    let _ = program.finish();
    let last: u64 = sandbox.sh("redis-cli -c -p 7000 get __last__")?.1.trim().parse()?;
    let gets = format!("for n in $(seq 1 {last}); do echo get foo$n; done | redis-cli -c -p 7000");
    let said = sandbox.sh(&gets)?.1;
    let found: Vec<&str> = said.lines().filter(|line| !line.starts_with("->")).collect();
    let wanted: Vec<String> = (1..=last).map(|n| n.to_string()).collect();
    ensure!(found == wanted, "not all are readable: {found:?}");
    sandbox.serve_node(7002, &[])?;
    covered().context("after the old primary is back")
}
