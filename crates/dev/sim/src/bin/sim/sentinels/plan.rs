//! Generates a Sentinel run from a seed: the deployment and its faults.

use super::bounds;
use crate::lossless::Spec;
use config::Aof;
use machine::Span;
use sim::SimRng;
use std::fmt;

/// The most servers: a primary and its replicas.
const SERVERS: usize = 3;
/// How many clients write. The first one is never cut off alone.
pub(super) const CLIENTS: usize = 3;
/// The only save point that a run reaches.
pub(super) const FREQUENT_SAVES: &str = "2 1";

/// The deployment and faults for one seed.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(super) seed: u64,
    pub(crate) shape: DeploymentSpec,
    /// Faults come one at a time into a healthy group, and are of those that must lose nothing.
    pub(super) single: bool,
    pub(super) faults: Vec<Fault>,
    /// Further clients check the results of WAIT.
    pub(super) waits: bool,
}

/// The size, latencies and settings of a Sentinel deployment.
#[derive(Clone, Debug)]
pub(crate) struct DeploymentSpec {
    pub(super) servers: usize,
    pub(super) sentinels: usize,
    pub(super) quorum: usize,
    /// Sentinels run on the servers' hosts, as far as there are any.
    pub(super) colocated: bool,
    /// Servers have a configuration file that CONFIG REWRITE updates. Otherwise a start script asks
    /// a Sentinel for the primary.
    pub(super) files: bool,
    pub(super) save: &'static str,
    pub(super) down_after: Span,
    pub(super) failover_timeout: Span,
    /// The longest latency of a link between hosts.
    pub(super) latency: Span,
    /// The longest rest of a client between two writes.
    pub(super) think_time: Span,
    pub(super) aof: Aof,
    pub(crate) lossless: Option<Spec>,
}

/// A fault, how long after the one before it begins, and how long it lasts.
#[derive(Clone, Debug)]
pub(super) struct Fault {
    pub(super) pause: Span,
    pub(super) kind: FaultKind,
    pub(super) target: Target,
    pub(super) lasts: Span,
}

/// The process that a fault hits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Target {
    /// The server that clients write to when it begins.
    Primary,
    Server(usize),
    Sentinel(usize),
}

/// The kind of a fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum FaultKind {
    /// The process is killed and starts again; a server may have lost its disk by then.
    Kill { wiped: bool },
    /// The process is killed and starts again within 200 ms, in the middle of its failover.
    Restart,
    /// The process is killed, and restarts on a disk that stays full for a while.
    RestartOnFullDisk,
    /// The process is paused.
    Pause,
    /// The host loses power.
    Power,
    /// The host is cut off, together with those whose bits are set.
    Partition { with: u64 },
    /// Packets get lost in one direction.
    HalfOpen { inward: bool },
    /// Packets to and from it take far longer.
    Slow,
    /// All its connections are reset.
    Reset,
    /// An operator types SENTINEL FAILOVER at a Sentinel.
    Failover,
    /// An operator runs FLUSHALL, perhaps while a replica is disconnected.
    Flush { replica_away: bool },
    /// An operator restores a backup.
    Restore,
}

impl FaultKind {
    /// Whether its target stops responding to all others.
    pub(super) fn is_silence(self) -> bool {
        matches!(self, FaultKind::Pause | FaultKind::Power | FaultKind::Partition { with: 0 })
    }
}

impl Plan {
    /// Generates the plan for a seed.
    pub(crate) fn new(seed: u64) -> Self {
        let mut rng = SimRng::new(seed ^ 0x7365_6e74_696e_656c);
        let mut shape = shape(&mut rng);
        let calm = rng.one_in(3);
        if calm && rng.one_in(2) {
            // Redis's default, with which a needless delay of a failover cannot go unnoticed.
            shape.failover_timeout = Span::secs(180);
        }
        if calm && rng.one_in(3) {
            // Clients that write often enough to meet a race of a few milliseconds.
            shape.think_time = Span::millis(40);
        }
        let count = rng.between(1, 5);
        let faults = (0..count).map(|_| fault(&mut rng, &shape, calm)).collect();
        Plan { seed, shape, single: calm, faults, waits: false }
    }

    /// Adds restarts of the primary on a full and on an empty disk, unless faults must come one at
    /// a time, and clients that send WAIT, unless an operator deletes their keys.
    pub(crate) fn with_full_disks_and_waits(mut self) -> Self {
        self.waits = !self.faults.iter().any(|fault| matches!(fault.kind, FaultKind::Flush { .. }));
        let rng = &mut SimRng::new(self.seed ^ 0x6675_6c6c);
        let quick = Span::millis(rng.between(0, 50));
        let kind = FaultKind::Kill { wiped: true };
        let wiped = Fault { kind, lasts: quick, ..fault(rng, &self.shape, false) };
        let full = Fault { kind: FaultKind::RestartOnFullDisk, ..fault(rng, &self.shape, false) };
        for fault in [full, wiped].into_iter().filter(|_| !self.single) {
            let at = rng.below(self.faults.len() + 1);
            self.faults.insert(at, Fault { target: Target::Primary, ..fault });
        }
        self
    }
}

fn shape(rng: &mut SimRng) -> DeploymentSpec {
    let sentinels = rng.pick(&[3, 3, 5]);
    let majority = sentinels / 2 + 1;
    DeploymentSpec {
        servers: SERVERS,
        sentinels,
        quorum: if rng.one_in(4) { rng.between(1, 4) as usize } else { 2 }.min(majority),
        colocated: rng.one_in(2),
        files: !rng.one_in(4),
        save: rng.pick(&["", FREQUENT_SAVES, "3600 1"]),
        down_after: Span::millis(rng.pick(&[1000, 2000, 3000])),
        failover_timeout: Span::millis(rng.pick(&[3000, 3000, 5000])),
        latency: rng.pick(&[Span::micros(200), Span::millis(2), Span::millis(20)]),
        think_time: rng.pick(&[Span::millis(300), Span::millis(800)]),
        aof: Aof::default(),
        lossless: None,
    }
}

fn fault(rng: &mut SimRng, shape: &DeploymentSpec, calm: bool) -> Fault {
    let sentinel = Target::Sentinel(rng.below(shape.sentinels));
    let server = Target::Server(rng.below(SERVERS));
    let whom = rng.pick(&[Target::Primary, Target::Primary, server, sentinel]);
    let kind = match rng.between(0, 21) {
        0..=3 => FaultKind::Kill { wiped: whom == Target::Primary && rng.one_in(3) },
        4 | 5 => FaultKind::Pause,
        6 => FaultKind::Power,
        7 => FaultKind::Partition { with: 0 },
        8..=10 => FaultKind::Partition { with: rng.next_u64() & rng.next_u64() },
        11 => FaultKind::HalfOpen { inward: rng.one_in(2) },
        12 => FaultKind::Slow,
        13 => FaultKind::Reset,
        14..=16 => FaultKind::Restart,
        17 => FaultKind::Flush { replica_away: rng.one_in(2) },
        18 => FaultKind::Restore,
        _ => FaultKind::Failover,
    };
    let (kind, whom) = match kind {
        FaultKind::Flush { .. } | FaultKind::Restore => (kind, Target::Primary),
        FaultKind::Failover => (kind, sentinel),
        _ if !calm => (kind, whom),
        FaultKind::Restart | FaultKind::Partition { .. } => (FaultKind::Restart, Target::Primary),
        FaultKind::Kill { .. } => (FaultKind::Kill { wiped: false }, Target::Primary),
        _ => (FaultKind::Failover, sentinel),
    };
    // Now and then things stay as they are for so long that there must be a primary again.
    let lasts = match rng.between(0, 50) {
        _ if kind == FaultKind::Restart => rng.between(0, 201),
        _ if calm => rng.between(200, 10_000),
        0 => bounds::availability(shape).as_millis() + 1000,
        1..=20 => rng.between(20, shape.down_after.as_millis()),
        _ => rng.between(1000, shape.down_after.as_millis() * 4),
    };
    let pause = Span::millis(rng.between(10, 4000));
    Fault { pause, kind, target: whom, lasts: Span::millis(lasts) }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shape = &self.shape;
        writeln!(
            f,
            "{} servers{}, save '{}', {} Sentinels{}, quorum {}, down after {} ms, \
             failover-timeout {} ms,\nlinks up to {} us, {CLIENTS} clients resting up to {} ms",
            shape.servers,
            if shape.files { " with files" } else { "" },
            shape.save,
            shape.sentinels,
            if shape.colocated { " beside them" } else { "" },
            shape.quorum,
            shape.down_after.as_millis(),
            shape.failover_timeout.as_millis(),
            shape.latency.as_micros(),
            shape.think_time.as_millis()
        )?;
        shape.lossless.iter().try_for_each(|spec| write!(f, "{spec}"))?;
        if self.single {
            writeln!(f, "one at a time, and nothing may be lost:")?;
        }
        self.faults.iter().try_for_each(|fault| writeln!(f, "  {fault}"))
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match self.kind {
            FaultKind::Kill { wiped: false } => "kill -9",
            FaultKind::Kill { wiped: true } => "kill -9, and take the disk from",
            FaultKind::Restart => "kill -9 and restart",
            FaultKind::RestartOnFullDisk => "kill -9, fill the disk and restart",
            FaultKind::Pause => "stop",
            FaultKind::Power => "crash the machine of",
            FaultKind::Partition { with: 0 } => "cut off alone",
            FaultKind::Partition { .. } => "cut off with others",
            FaultKind::HalfOpen { inward: true } => "lose all packets to",
            FaultKind::HalfOpen { inward: false } => "lose all packets from",
            FaultKind::Slow => "slow the links of",
            FaultKind::Reset => "reset the streams of",
            FaultKind::Failover => "ask for a failover at",
            FaultKind::Flush { replica_away: false } => "FLUSHALL on",
            FaultKind::Flush { replica_away: true } => "disconnect a replica, and FLUSHALL on",
            FaultKind::Restore => "restore a backup on",
        };
        let whom = match self.target {
            Target::Primary => String::from("the primary"),
            Target::Server(number) => format!("server {number}"),
            Target::Sentinel(number) => format!("Sentinel {number}"),
        };
        let (pause, lasts) = (self.pause.as_millis(), self.lasts.as_millis());
        write!(f, "after {pause} ms: {what} {whom}, {lasts} ms")
    }
}
