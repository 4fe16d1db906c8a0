//! Mixed clusters of Holdfast and Redis 7.0 or Valkey 9.1 nodes under `holdfast check`: automatic
//! failover, manual failover, slot migration and rolling replacement, in both directions.
//!
//! A row shows the longest slot outage and the check's counters. It fails if the outage exceeds its
//! limit, if acknowledged writes were lost (except the last writes of a Redis or Valkey process
//! that died or hung), or if the cluster does not converge with replicas equal to their primaries.

pub(super) mod cluster;
mod counters;
mod faults;
pub(crate) mod migration;
mod replace;
mod security;

use super::Options;
use anyhow::{Result, ensure};
use cluster::Settings;
use faults::Fault;
use testkit::{CheckReport, Program};

/// `cluster-node-timeout` as it is by default, and a short one, in milliseconds.
const USUAL: u16 = 15_000;
const SHORT: u16 = 2000;
/// The maximum outage in a mixed cluster after a process exits, if another Holdfast node confirms
/// the failure, and during a manual failover or a migration.
const QUICK: f64 = 1.0;
/// The maximum outage after a hang: detection, election, and a margin for a busy machine.
const SLOW: f64 = Settings::DEFAULT.node_timeout as f64 / 1000.0 + 3.0;

/// A cluster, and what happens to it.
struct Row {
    name: String,
    /// A slot may be unserved for so many seconds.
    within: f64,
    fault: Fault,
    settings: Settings,
    primaries: Vec<Program>,
    /// The replicas of the first primaries.
    replicas: Vec<Program>,
}

/// Clusters of Holdfast nodes alone.
pub(crate) fn failovers(options: &Options) -> Result<()> {
    let Options { tls, lossless, .. } = *options;
    // In lossless mode, the successor of a hung primary also waits for its read lease to expire.
    let (after_kill, after_hang) = if lossless { (0.3, 4.0) } else { (1.0, 3.0) };
    let mut cases = vec![
        ("kill -9", after_kill, Fault::Kill(1), USUAL, 3),
        ("kill -9, back without data after 100 ms", 1.0, Fault::Restart, USUAL, 3),
        ("SIGSTOP, then SIGCONT", after_hang, Fault::Hang, SHORT, 3),
        ("host cut off in network namespaces", 3.5, Fault::Partition, SHORT, 3),
        ("4 of 10 primaries killed at once", 3.0, Fault::Kill(4), USUAL, 10),
        ("50 handovers, slowest write", 0.05, Fault::ManyHandovers, USUAL, 3),
    ];
    // The partition measures how long an isolated primary acknowledges writes. A lossless one does
    // not, as durability/lossless checks.
    cases.retain(|(_, _, fault, ..)| !lossless || *fault != Fault::Partition);
    let mut rows = Vec::new();
    for (title, within, fault, node_timeout, shards) in cases.repeat(options.rounds as usize) {
        let name = format!("{title} ({} s)", node_timeout / 1000);
        let settings = Settings { node_timeout, tls, lossless };
        let nodes = vec![Program::Holdfast; shards];
        rows.push(Row { name, within, fault, settings, primaries: nodes.clone(), replicas: nodes });
    }
    run(options, rows)
}

/// Clusters with Redis nodes, and clusters with Valkey nodes.
pub(crate) fn with_peers(options: &Options) -> Result<()> {
    use Fault::{Handover, Hang, Kill, MoveSlots, Replace};
    let (ours, settings, mut rows) = (Program::Holdfast, Settings::DEFAULT, Vec::new());
    for peer in [Program::Redis, Program::Valkey] {
        peer.locate()?;
        let (peer_first, ours_first) = ([peer, ours, peer], [ours, peer, ours]);
        let (all_peers, all_ours, one_ours) = ([peer; 3], [ours; 3], [ours, peer, peer]);
        let cases: [(_, _, _, _, &[Program]); _] = [
            ("ours replaces a killed PEER", QUICK, Kill(1), peer_first, &[ours]),
            ("ours replaces a killed PEER, all others PEER", SLOW, Kill(1), all_peers, &[ours]),
            ("ours replaces a hung PEER", SLOW, Hang, peer_first, &[ours]),
            ("PEER replaces a killed one of ours", SLOW, Kill(1), ours_first, &[peer]),
            ("PEER replaces the only one of ours, killed", SLOW, Kill(1), one_ours, &[peer]),
            ("PEER replaces a hung one of ours", SLOW, Hang, ours_first, &[peer]),
            ("PEER hands over to ours", QUICK, Handover, peer_first, &[ours]),
            ("ours hands over to PEER", QUICK, Handover, ours_first, &[peer]),
            ("slots go from PEER to ours", QUICK, MoveSlots, peer_first, &[ours, peer]),
            ("slots go from ours to PEER", QUICK, MoveSlots, ours_first, &[peer, ours]),
            ("a cluster of PEER becomes ours", QUICK, Replace(ours), all_peers, &all_peers),
            ("a cluster of ours becomes PEER", QUICK, Replace(peer), all_ours, &all_ours),
        ];
        for (title, within, fault, primaries, replicas) in cases {
            let name = title.replace("PEER", peer.name());
            let (primaries, replicas) = (primaries.into(), replicas.into());
            rows.push(Row { name, within, fault, settings, primaries, replicas });
        }
    }
    run(options, rows)
}

/// Runs the rows that the options select.
fn run(options: &Options, mut rows: Vec<Row>) -> Result<()> {
    rows.retain(|row| row.name.contains(&options.only));
    ensure!(!rows.is_empty(), "there is no such row");
    let width = rows.iter().map(|row| row.name.len()).max().unwrap_or(0);
    println!("{:<width$}  back within  at most  lost  no ack  errors  writes", "row");
    let mut failures = Vec::new();
    for row in &rows {
        let (name, within) = (&row.name, row.within);
        let result = faults::play(row).inspect_err(|_| println!("{name:<width$}  failed"));
        let result = result.and_then(|report| {
            let CheckReport { gap, lost, unacknowledged, errors, writes, .. } = report;
            let counts = format!("{lost:>4}  {unacknowledged:>6}  {errors:>6}  {writes:>6}");
            println!("{name:<width$}  {gap:>9.3} s  {within:>5.1} s  {counts}");
            ensure!(lost <= row.may_lose(), "{lost} acknowledged writes are lost");
            ensure!(gap <= within, "slots went unserved for {gap} s");
            Ok(())
        });
        failures.extend(result.err().map(|error| format!("{name}: {error:#}")));
    }
    super::report(&failures)
}

impl Row {
    /// How many acknowledged writes may be lost.
    fn may_lose(&self) -> u64 {
        match self.fault {
            _ if self.primaries[0] == Program::Holdfast => 0,
            // Redis and Valkey reply to clients before they write to replicas, so a kill may lose
            // the last write of each client.
            Fault::Kill(_) => 4,
            // When they resume after a pause, they accept writes until they learn of the failover.
            Fault::Hang => 50,
            _ => 0,
        }
    }
}
