//! The fields of CLUSTER NODES in a healthy cluster, during a slot migration and while nodes hang.
//! redis-py must be able to parse them.

use super::sandbox::{PORTS, Sandbox, until};
use super::view::{flagged, node, nodes, only_replica, whole};
use crate::cluster_nodes::Node;
use anyhow::{Context, Result, ensure};
use rustix::process::Signal;
use std::collections::BTreeSet;
use std::time::UNIX_EPOCH;
use testkit::eventually;

const PARSER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/tutorials/fields.py");
const FLAGS: [&str; 9] =
    ["myself", "master", "slave", "fail?", "fail", "handshake", "noaddr", "nofailover", "noflags"];

pub(super) fn run(sandbox: &mut Sandbox) -> Result<()> {
    sandbox.cluster()?;
    let all: Vec<u16> = PORTS.collect();
    read_everywhere(sandbox, &all)?;
    let nodes = nodes(sandbox, 7000)?.into_iter();
    let mut flags: Vec<String> =
        nodes.map(|node| format!("{} {}", node.port, node.flags)).collect();
    flags.sort();
    sandbox.fact("flags", flags.join("; "));
    open(sandbox, &all).context("a slot is open")?;
    hanging_replica(sandbox).context("a replica hangs")?;
    hanging_primaries(sandbox).context("two primaries hang")
}

/// Checks every field at these nodes, and that redis-py reads the same.
fn read_everywhere(sandbox: &Sandbox, ports: &[u16]) -> Result<()> {
    for port in ports {
        let all = nodes(sandbox, *port)?;
        for node in &all {
            check_fields(node).with_context(|| format!("at {port}: {node:?}"))?;
        }
        ensure!(all.iter().filter(|node| node.is("myself")).count() == 1, "at {port}: {all:?}");
        // The node's view may change between the two reads.
        eventually("redis-py reads the same", || {
            let parsed = sandbox.sh_ok(&format!("/usr/bin/python3 {PARSER} {port}"))?;
            let shown: BTreeSet<String> =
                nodes(sandbox, *port)?.iter().map(|node| as_parsed(*port, node)).collect();
            ensure!(
                shown == parsed.lines().map(String::from).collect(),
                "{parsed}, not {shown:#?}"
            );
            Ok(())
        })?;
    }
    Ok(())
}

/// How the script prints a node.
fn as_parsed(at: u16, node: &Node) -> String {
    let some = |words: Vec<String>| if words.is_empty() { "-".into() } else { words.join(",") };
    let (open, runs): (Vec<&String>, Vec<&String>) =
        node.slots.iter().partition(|word| word.starts_with('['));
    let open = open.iter().map(|word| {
        let word = word.trim_matches(['[', ']']);
        let moving = word.replace("->-", ":migrating:");
        moving.replace("-<-", ":importing:")
    });
    let connected = if node.link == "connected" { "True" } else { "False" };
    let (runs, open) = (some(runs.into_iter().cloned().collect()), some(open.collect()));
    let Node { address, id, flags, primary, .. } = node;
    format!("{at} {address} {id} {flags} {primary} {connected} {runs} {open}")
}

/// Every field is as the protocol has it.
fn check_fields(node: &Node) -> Result<()> {
    let is_id = |word: &str| word.len() == 40 && word.bytes().all(|b| b.is_ascii_hexdigit());
    ensure!(is_id(&node.id), "the ID");
    ensure!(node.address.starts_with("127.0.0.1:") && node.bus_port == node.port + 10_000);
    ensure!(node.flags.split(',').all(|flag| FLAGS.contains(&flag)), "the flags");
    ensure!(if node.is("slave") { is_id(&node.primary) } else { node.primary == "-" });
    let now = UNIX_EPOCH.elapsed()?.as_millis();
    for time in [node.ping_sent, node.pong_received] {
        ensure!(time == 0 || now.abs_diff(time) < 600_000, "the time {time}");
    }
    ensure!(["connected", "disconnected"].contains(&node.link.as_str()), "the link state");
    // `open` compares the open slots exactly.
    let ranges = node.slots.iter().filter(|word| !word.starts_with('['));
    for slot in ranges.flat_map(|range| range.splitn(2, '-')) {
        ensure!(slot.parse::<u16>()? < 16384, "slot {slot}");
    }
    Ok(())
}

/// The source and the target each show an open slot only in their own line. In Holdfast, so do
/// their replicas.
fn open(sandbox: &Sandbox, all: &[u16]) -> Result<()> {
    let (from, to) = (sandbox.query(7000, "cluster myid")?, sandbox.query(7001, "cluster myid")?);
    sandbox.query(7001, &format!("cluster setslot 866 importing {from}"))?;
    sandbox.query(7000, &format!("cluster setslot 866 migrating {to}"))?;
    read_everywhere(sandbox, all)?;
    let mut told = Vec::new();
    for port in PORTS {
        for node in nodes(sandbox, port)? {
            if node.is("myself") && node.is("slave") {
                continue;
            }
            let open = node.slots.iter().filter(|word| word.starts_with('['));
            told.extend(open.map(|word| format!("{port} of {}: {word}", node.port)));
        }
    }
    let wanted = [format!("7000 of 7000: [866->-{to}]"), format!("7001 of 7001: [866-<-{from}]")];
    ensure!(told == wanted, "{told:?}");
    (7000..7002).try_for_each(|port| sandbox.expect(port, "cluster setslot 866 stable", "OK"))
}

/// An unresponsive node first has a pending ping, then `fail?`, then `fail` once a majority agrees.
fn hanging_replica(sandbox: &Sandbox) -> Result<()> {
    let replica = only_replica(sandbox, 7001)?;
    let others: Vec<u16> = PORTS.filter(|port| *port != replica).collect();
    let ping_sent = || node(sandbox, 7000, replica).map(|node| node.ping_sent);
    sandbox.signal(&[replica], Signal::STOP);
    until("a ping is pending", || Ok(ping_sent()? > 0))?;
    let since = ping_sent()?;
    flagged(sandbox, &others, replica, "slave,fail")?;
    ensure!(ping_sent()? >= since, "the time of the ping goes backwards");
    read_everywhere(sandbox, &others)?;
    sandbox.signal(&[replica], Signal::CONT);
    whole(sandbox, PORTS)
}

/// Without a majority, no node can be flagged `fail`.
fn hanging_primaries(sandbox: &Sandbox) -> Result<()> {
    let primaries = [7001, 7002];
    let others: Vec<u16> = PORTS.filter(|port| !primaries.contains(port)).collect();
    sandbox.signal(&primaries, Signal::STOP);
    for primary in primaries {
        flagged(sandbox, &others, primary, "master,fail?")?;
    }
    read_everywhere(sandbox, &others)?;
    sandbox.signal(&primaries, Signal::CONT);
    whole(sandbox, PORTS)
}
