//! Generates the lossless settings and changes for a seed, from a random sequence of their own.

use super::{Directives, Persistence};
use machine::Span;
use node::config::Aof;
use sim::SimRng;
use std::fmt;
use std::net::SocketAddr;

/// The deployment to which a [`Spec`] has to fit.
pub(crate) struct Layout {
    /// The address of every process that can be a witness, beginning with the servers.
    pub(crate) addresses: Vec<SocketAddr>,
    /// The initial shard of each server.
    pub(crate) shards: Vec<usize>,
    pub(crate) persistence: Persistence,
    /// Faults come one at a time, so no run may need the operator.
    pub(crate) single: bool,
    /// How many faults there are.
    pub(crate) faults: usize,
}

/// The lossless settings of a run.
#[derive(Clone, Default, Debug)]
pub(crate) struct Spec {
    /// The initial `lossless-witnesses` of each server.
    pub(crate) witnesses: Vec<String>,
    pub(crate) min_replicas: usize,
    /// The servers start with `lossless yes`; otherwise the operator enables it under load.
    pub(crate) from_start: bool,
    /// The control experiment: the servers keep `lossless no`, and the history is still checked.
    pub(crate) is_control: bool,
    /// Writers run on the clients' hosts rather than on the servers'.
    pub(super) remote_writers: bool,
    /// A server that loses its data files also loses `lossless-PORT.conf`.
    pub(super) loses_state_file: bool,
    pub(super) persistence: Persistence,
    pub(super) single: bool,
    /// `cluster-replica-no-failover yes`: only the operator may promote a replica.
    pub(crate) manual_failover_only: bool,
    /// No Sentinel or cluster assigns the roles.
    pub(crate) is_plain: bool,
    /// For each fault, the change that precedes it and by how long.
    pub(crate) changes: Vec<Option<(Change, Span)>>,
    /// The `lossless-lease` of each server; 0 for the default.
    pub(crate) leases_ms: Vec<u64>,
}

/// An operation or fault that only lossless runs have.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Change {
    Enable,
    Disable,
    /// A new value of `lossless-witnesses` for all shards.
    Witnesses(String),
    /// These processes are killed, and restart at once without `witness-PORT.conf`.
    LoseWitnessFiles(Vec<usize>),
    /// The hosts of all servers and witnesses lose power.
    PowerFailure,
}

impl Spec {
    /// Returns the generator for everything that `--lossless` adds to the plan of a seed.
    pub(crate) fn rng(seed: u64) -> SimRng {
        SimRng::new(seed ^ 0x6c6f_7373_6c65_7373)
    }

    /// Selects the AOF settings for a mode that otherwise has no AOF.
    pub(crate) fn aof(rng: &mut SimRng) -> Aof {
        let fsync = match rng.between(0, 6) {
            0 | 1 => "always",
            2 => "everysec",
            _ => return Aof::default(),
        };
        Aof { on: true, fsync: fsync.into(), ..Aof::default() }
    }

    pub(crate) fn new(rng: &mut SimRng, layout: &Layout) -> Self {
        let (count, inside) = (witness_count(rng, layout), rng.one_in(2));
        let shards = 0..=layout.shards.iter().copied().max().unwrap_or(0);
        let members = |shard| layout.shards.iter().filter(|other| **other == shard).count();
        let has_replicas = shards.clone().all(|shard| members(shard) > 1);
        let sets: Vec<Vec<usize>> = shards
            .map(|shard| {
                let mut all = shuffled(rng, layout.addresses.len());
                all.sort_by_key(|process| (layout.shards.get(*process) == Some(&shard)) != inside);
                all[..count].to_vec()
            })
            .collect();
        Spec {
            witnesses: layout.shards.iter().map(|shard| layout.list(&sets[*shard])).collect(),
            min_replicas: usize::from(rng.one_in(3) && has_replicas),
            from_start: rng.one_in(2),
            remote_writers: rng.one_in(2),
            loses_state_file: rng.one_in(2),
            persistence: layout.persistence,
            single: layout.single,
            changes: changes(rng, layout, sets[0].clone()),
            leases_ms: leases_ms(rng, layout.shards.len()),
            ..Spec::default()
        }
    }

    /// The change that precedes a fault, and its lead. `is_calm`: no other fault is active.
    pub(crate) fn change_before(
        spec: &Option<Spec>,
        fault: usize,
        is_calm: bool,
    ) -> Option<&(Change, Span)> {
        let change = spec.as_ref()?.changes[fault].as_ref();
        change.filter(|(change, _)| is_calm || *change != Change::PowerFailure)
    }

    /// The directives with which a server first starts.
    pub(crate) fn directives(&self, server: usize) -> Directives {
        let on = self.from_start && !self.is_control;
        let witnesses = if on { self.witnesses[server].clone() } else { String::new() };
        Directives {
            on,
            witnesses,
            min_replicas: self.min_replicas,
            lease_ms: self.leases_ms[server],
        }
    }
}

impl Layout {
    fn list(&self, processes: &[usize]) -> String {
        let addresses = processes.iter().map(|process| self.addresses[*process].to_string());
        addresses.collect::<Vec<_>>().join(" ")
    }
}

fn witness_count(rng: &mut SimRng, layout: &Layout) -> usize {
    if rng.one_in(3) && layout.addresses.len() >= 5 { 5 } else { 3 }
}

/// In half of the seeds, the servers differ.
fn leases_ms(rng: &mut SimRng, servers: usize) -> Vec<u64> {
    let choices: &[u64] = if rng.one_in(2) { &[0] } else { &[0, 300, 300, 2000] };
    (0..servers).map(|_| rng.pick(choices)).collect()
}

fn shuffled(rng: &mut SimRng, count: usize) -> Vec<usize> {
    let mut numbers: Vec<usize> = (0..count).collect();
    numbers.sort_by_cached_key(|_| rng.next_u64());
    numbers
}

/// Half of the seeds have no changes. `witnesses` are those of the first shard.
fn changes(
    rng: &mut SimRng,
    layout: &Layout,
    mut witnesses: Vec<usize>,
) -> Vec<Option<(Change, Span)>> {
    let (has_changes, mut is_on) = (rng.one_in(2), true);
    let mut next = |rng: &mut SimRng| match rng.between(0, 20) {
        _ if !has_changes => None,
        _ if !is_on => {
            is_on = true;
            Some(Change::Enable)
        }
        0..=5 => {
            witnesses = shuffled(rng, layout.addresses.len());
            witnesses.truncate(witness_count(rng, layout));
            Some(Change::Witnesses(layout.list(&witnesses)))
        }
        _ if layout.single => None,
        6..=9 => {
            let count = if rng.one_in(4) { witnesses.len() / 2 + 1 } else { 1 };
            let chosen = shuffled(rng, witnesses.len()).into_iter().take(count);
            Some(Change::LoseWitnessFiles(chosen.map(|at| witnesses[at]).collect()))
        }
        10 | 11 => {
            is_on = false;
            Some(Change::Disable)
        }
        12 => Some(Change::PowerFailure),
        13 | 14 if layout.persistence == Persistence::Always => Some(Change::PowerFailure),
        _ => None,
    };
    // Leads of all orders of magnitude, so that faults hit every step of a change.
    let lead = |rng: &mut SimRng| {
        let longest = 10_u64.pow(rng.between(3, 7) as u32);
        Span::micros(rng.between(0, longest))
    };
    (0..layout.faults).map(|_| next(rng).map(|change| (change, lead(rng)))).collect()
}

impl fmt::Display for Spec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "lossless {}, persistence {:?}, min-replicas-to-write {}, witnesses of server 0: {}",
            if self.from_start { "from the start" } else { "enabled under load" },
            self.persistence,
            self.min_replicas,
            self.witnesses[0]
        )?;
        for (fault, change) in self.changes.iter().enumerate() {
            if let Some((change, lead)) = change {
                writeln!(f, "  {} us before fault {fault}: {change:?}", lead.as_micros())?;
            }
        }
        Ok(())
    }
}
