//! Generates the lossless settings and changes for a seed, from a random sequence of their own.

use super::directives::{Lines, declaration};
use super::{Directives, Persistence};
use config::Aof;
use machine::Span;
use sim::SimRng;
use std::fmt;

/// The deployment to which a [`Spec`] has to fit.
pub(crate) struct Layout {
    pub(crate) servers: usize,
    pub(crate) shards: usize,
    /// Of each shard.
    pub(crate) replicas: usize,
    pub(crate) aof: Aof,
    pub(crate) persistence: Persistence,
    /// The operator moves slots by hand, which the manager would undo.
    pub(crate) is_resharded: bool,
    /// Faults come one at a time, so no run may need the operator.
    pub(crate) single: bool,
    /// How many faults there are.
    pub(crate) faults: usize,
}

/// The lossless settings of a run.
#[derive(Clone, Default, Debug)]
pub(crate) struct Spec {
    /// The `deployment-*` directives, which the operator gives to the running servers.
    pub(super) declaration: Lines,
    /// The operator sets `deployment-paused yes` once the manager has adopted the servers.
    pub(super) pauses_manager: bool,
    pub(crate) min_replicas: usize,
    /// The control experiment: the servers stay asynchronous, and the history is still checked.
    pub(crate) is_control: bool,
    /// Writers run on the clients' hosts rather than on the servers'.
    pub(super) remote_writers: bool,
    /// A server of a replica set that loses its data files also loses `lossless-PORT.conf`.
    pub(super) loses_state_file: bool,
    pub(crate) aof: Aof,
    pub(super) persistence: Persistence,
    pub(super) single: bool,
    /// `cluster-replica-no-failover yes`: only the operator may promote a replica.
    pub(crate) manual_failover_only: bool,
    /// For each fault, the change that precedes it and by how long.
    pub(crate) changes: Vec<Option<(Change, Span)>>,
    /// The `lossless-lease` of each server; 0 for the default.
    pub(crate) leases_ms: Vec<u64>,
}

/// An operation or fault that only lossless runs have.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Change {
    /// The servers are declared as a deployment, whose manager adopts them.
    Enable,
    /// The servers leave their deployment.
    Disable,
    /// The witness with this number is killed, and restarts at once without `witness-PORT.conf`.
    LoseWitnessFile(usize),
    /// The hosts of all servers and Sentinels lose power.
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
        Spec {
            declaration: declaration(0..layout.servers, layout.shards, layout.replicas),
            pauses_manager: layout.is_resharded,
            min_replicas: usize::from(rng.one_in(3)),
            remote_writers: rng.one_in(2),
            loses_state_file: rng.one_in(2),
            aof: layout.aof.clone(),
            persistence: layout.persistence,
            single: layout.single,
            changes: changes(rng, layout),
            leases_ms: leases_ms(rng, layout.servers),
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
        change.filter(|(change, _)| {
            is_calm || !matches!(change, Change::PowerFailure | Change::Disable)
        })
    }

    /// The directives with which a server first starts.
    pub(crate) fn directives(&self, server: usize) -> Directives {
        let mut directives = Directives::new(&self.aof);
        directives.permanent.push(("min-replicas-to-write", self.min_replicas.to_string()));
        if self.leases_ms[server] > 0 {
            directives.permanent.push(("lossless-lease", self.leases_ms[server].to_string()));
        }
        directives
    }
}

/// In half of the seeds, the servers differ.
fn leases_ms(rng: &mut SimRng, servers: usize) -> Vec<u64> {
    let choices: &[u64] = if rng.one_in(2) { &[0] } else { &[0, 300, 300, 2000] };
    (0..servers).map(|_| rng.pick(choices)).collect()
}

/// Half of the seeds have no changes.
fn changes(rng: &mut SimRng, layout: &Layout) -> Vec<Option<(Change, Span)>> {
    let (has_changes, mut is_on) = (rng.one_in(2), true);
    let mut next = |rng: &mut SimRng| match rng.between(0, 20) {
        _ if !has_changes => None,
        _ if !is_on => {
            is_on = true;
            Some(Change::Enable)
        }
        _ if layout.single => None,
        // A paused manager replaces no witness, and adopts no server.
        0..=11 if layout.is_resharded => None,
        0..=6 => Some(Change::LoseWitnessFile(rng.below(layout.servers))),
        7..=11 => {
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
            "a deployment{}, persistence {:?}, min-replicas-to-write {}",
            if self.pauses_manager { " with a paused manager" } else { "" },
            self.persistence,
            self.min_replicas,
        )?;
        for (fault, change) in self.changes.iter().enumerate() {
            if let Some((change, lead)) = change {
                writeln!(f, "  {} us before fault {fault}: {change:?}", lead.as_micros())?;
            }
        }
        Ok(())
    }
}
