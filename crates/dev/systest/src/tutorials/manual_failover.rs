//! Manual failovers, in both directions and for a rolling upgrade, while the consistency check
//! runs.

use super::checker::Check;
use super::sandbox::{PORTS, Sandbox, covered, until};
use super::view::{linked, nodes, only_replica};
use anyhow::{Context, Result, ensure};

/// What the log of the replica says, in this order; the first number behind `#` is an offset.
const STORY: [&str; 6] = [
    "Manual failover user request accepted.",
    "Received replication offset for paused master manual failover: #",
    "All master replication stream processed, manual failover can start.",
    "Start of election delayed for 0 milliseconds (rank #0, offset #",
    "Starting a failover election for epoch ",
    "Failover election won: I'm the new master.",
];

pub(super) fn run(sandbox: &mut Sandbox) -> Result<()> {
    sandbox.cluster()?;
    let check = Check::patient(sandbox)?;
    let said = sandbox.query(7000, "cluster failover")?;
    ensure!(said == "ERR You should send CLUSTER FAILOVER to a replica", "{said}");
    sandbox.fact("to a primary", said);
    let other = only_replica(sandbox, 7000)?;
    for (from, to) in [(7000, other), (other, 7000)].into_iter().cycle().take(5) {
        hand_over(sandbox, from, to).with_context(|| format!("from {from} to {to}"))?;
    }
    sandbox.fact("back and forth", "five times");
    for port in PORTS {
        upgrade(sandbox, port).with_context(|| format!("{port} is upgraded"))?;
    }
    covered()?;
    sandbox.fact("upgraded", "all six");
    check.end_clean().context("the check")
}

/// Runs a manual failover, after which the old primary is a replica.
fn hand_over(sandbox: &Sandbox, from: u16, to: u16) -> Result<()> {
    linked(sandbox, to)?;
    let begin = sandbox.log(to)?.len();
    sandbox.expect(to, "cluster failover", "OK")?;
    until("the roles have changed", || Ok(sandbox.query(to, "role")?.starts_with("master")))?;
    linked(sandbox, from)?;
    let log = sandbox.log(to)?;
    let offsets = told(log.get(begin..).unwrap_or_default())?;
    ensure!(offsets.len() == 2 && offsets[0] == offsets[1], "the offsets are {offsets:?}");
    // Tools look for roles at any node.
    until("everybody knows", || {
        let sees = |port: u16| -> Result<bool> {
            let nodes = nodes(sandbox, port)?;
            let is = |port, flag| nodes.iter().any(|node| node.port == port && node.is(flag));
            Ok(is(from, "slave") && is(to, "master"))
        };
        PORTS.map(sees).try_fold(true, |all, one| Ok(all && one?))
    })
}

/// Finds the lines of [`STORY`] in a log, and returns their offsets.
fn told(log: &str) -> Result<Vec<u64>> {
    let mut offsets = Vec::new();
    let mut rest = log;
    for line in STORY {
        let (text, number) = line.strip_suffix('#').map_or((line, false), |text| (text, true));
        let at = rest.find(text).with_context(|| format!("no {text:?} in its turn in {log}"))?;
        rest = &rest[at + text.len()..];
        if number {
            let digits: String = rest.chars().take_while(char::is_ascii_digit).collect();
            offsets.push(digits.parse().context("an offset")?);
        }
    }
    Ok(offsets)
}

/// A new process takes the place of the old one, which is a replica by then.
fn upgrade(sandbox: &mut Sandbox, port: u16) -> Result<()> {
    let old = sandbox.pid(port)?;
    if sandbox.query(port, "role")?.starts_with("master") {
        let heir = only_replica(sandbox, port)?;
        hand_over(sandbox, port, heir)?;
    }
    let (code, said) = sandbox.sh(&format!("redis-cli -p {port} shutdown"))?;
    ensure!(code == 0 && said.trim().is_empty(), "shutdown: rc {code}: {said}");
    sandbox.kill(port);
    sandbox.serve_node(port, &[])?;
    ensure!(sandbox.pid(port)? != old, "it is the old process");
    linked(sandbox, port)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failover_log_lines_must_appear_in_order() {
        let log = |offset: &str| {
            let lines = STORY.map(|line| match line.strip_suffix('#') {
                Some(text) => format!("1:M 1 Jan # {text}{offset}).\n"),
                None => format!("1:M 1 Jan # {line}\n"),
            });
            lines.concat()
        };
        assert_eq!(told(&log("42")).unwrap(), [42, 42]);
        assert!(told(&log("")).is_err());
        let mut backwards: Vec<&str> = STORY.into();
        backwards.reverse();
        assert!(told(&backwards.concat()).is_err());
    }
}
