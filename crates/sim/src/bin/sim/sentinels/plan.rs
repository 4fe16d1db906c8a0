//! Generates a Sentinel run from a seed: the deployment and its faults.

use super::bounds;
use machine::Span;
use sim::Chance;
use std::fmt;

/// How many servers there are: a primary and its replicas.
pub(super) const SERVERS: usize = 3;
/// How many clients write. The first one is never cut off alone.
pub(super) const CLIENTS: usize = 3;

/// The deployment and faults for one seed.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(super) seed: u64,
    pub(super) shape: Shape,
    /// Faults come one at a time into a healthy group, and are of those that must lose nothing.
    pub(super) calm: bool,
    pub(super) faults: Vec<Fault>,
}

/// The size, latencies and settings of a Sentinel deployment.
#[derive(Clone, Debug)]
pub(super) struct Shape {
    pub(super) sentinels: usize,
    pub(super) quorum: usize,
    /// Sentinels run on the servers' hosts, as far as there are any.
    pub(super) beside: bool,
    /// Servers have a configuration file that CONFIG REWRITE updates. Otherwise a start script asks
    /// a Sentinel for the primary.
    pub(super) files: bool,
    pub(super) save: &'static str,
    pub(super) down_after: Span,
    pub(super) failover_timeout: Span,
    /// The longest latency of a link between hosts.
    pub(super) latency: Span,
    /// The longest rest of a client between two writes.
    pub(super) rest: Span,
}

/// A fault, how long after the one before it begins, and how long it lasts.
#[derive(Clone, Debug)]
pub(super) struct Fault {
    pub(super) pause: Span,
    pub(super) kind: Kind,
    pub(super) whom: Whom,
    pub(super) lasts: Span,
}

/// The process that a fault hits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Whom {
    /// The server that clients write to when it begins.
    Primary,
    Server(usize),
    Sentinel(usize),
}

/// The kind of a fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    /// The process is killed and starts again; a server may have lost its disk by then.
    Kill { wiped: bool },
    /// The process is killed and starts again within 200 ms, in the middle of its failover.
    Restart,
    /// The process is paused.
    Pause,
    /// The host loses power.
    Power,
    /// The host is cut off, together with those whose bits are set.
    Cut { with: u64 },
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

impl Plan {
    /// Generates the plan for a seed.
    pub(crate) fn new(seed: u64) -> Self {
        let mut chance = Chance::new(seed ^ 0x7365_6e74_696e_656c);
        let mut shape = shape(&mut chance);
        let calm = chance.one_in(3);
        if calm && chance.one_in(2) {
            // Redis's default, with which a needless delay of a failover cannot go unnoticed.
            shape.failover_timeout = Span::secs(180);
        }
        if calm && chance.one_in(3) {
            // Clients that write often enough to meet a race of a few milliseconds.
            shape.rest = Span::millis(40);
        }
        let count = chance.between(1, 5);
        let faults = (0..count).map(|_| fault(&mut chance, &shape, calm)).collect();
        Plan { seed, shape, calm, faults }
    }
}

fn pick<T: Copy>(chance: &mut Chance, of: &[T]) -> T {
    of[chance.between(0, of.len() as u64) as usize]
}

fn shape(chance: &mut Chance) -> Shape {
    let sentinels = pick(chance, &[3, 3, 5]);
    let majority = sentinels / 2 + 1;
    Shape {
        sentinels,
        quorum: if chance.one_in(4) { chance.between(1, 4) as usize } else { 2 }.min(majority),
        beside: chance.one_in(2),
        files: !chance.one_in(4),
        save: pick(chance, &["", "2 1", "3600 1"]),
        down_after: Span::millis(pick(chance, &[1000, 2000, 3000])),
        failover_timeout: Span::millis(pick(chance, &[3000, 3000, 5000])),
        latency: pick(chance, &[Span::micros(200), Span::millis(2), Span::millis(20)]),
        rest: pick(chance, &[Span::millis(300), Span::millis(800)]),
    }
}

fn fault(chance: &mut Chance, shape: &Shape, calm: bool) -> Fault {
    let sentinel = Whom::Sentinel(chance.between(0, shape.sentinels as u64) as usize);
    let server = Whom::Server(chance.between(0, SERVERS as u64) as usize);
    let whom = pick(chance, &[Whom::Primary, Whom::Primary, server, sentinel]);
    let kind = match chance.between(0, 21) {
        0..=3 => Kind::Kill { wiped: whom == Whom::Primary && chance.one_in(3) },
        4 | 5 => Kind::Pause,
        6 => Kind::Power,
        7 => Kind::Cut { with: 0 },
        8..=10 => Kind::Cut { with: chance.draw() & chance.draw() },
        11 => Kind::HalfOpen { inward: chance.one_in(2) },
        12 => Kind::Slow,
        13 => Kind::Reset,
        14..=16 => Kind::Restart,
        17 => Kind::Flush { replica_away: chance.one_in(2) },
        18 => Kind::Restore,
        _ => Kind::Failover,
    };
    let (kind, whom) = match kind {
        Kind::Flush { .. } | Kind::Restore => (kind, Whom::Primary),
        Kind::Failover => (kind, sentinel),
        _ if !calm => (kind, whom),
        Kind::Restart | Kind::Cut { .. } => (Kind::Restart, Whom::Primary),
        Kind::Kill { .. } => (Kind::Kill { wiped: false }, Whom::Primary),
        _ => (Kind::Failover, sentinel),
    };
    // Now and then things stay as they are for so long that there must be a primary again.
    let lasts = match chance.between(0, 50) {
        _ if kind == Kind::Restart => chance.between(0, 201),
        _ if calm => chance.between(200, 10_000),
        0 => bounds::serves(shape).as_millis() + 1000,
        1..=20 => chance.between(20, shape.down_after.as_millis()),
        _ => chance.between(1000, shape.down_after.as_millis() * 4),
    };
    Fault { pause: Span::millis(chance.between(10, 4000)), kind, whom, lasts: Span::millis(lasts) }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shape = &self.shape;
        writeln!(
            f,
            "{SERVERS} servers{}, save '{}', {} Sentinels{}, quorum {}, down after {} ms, \
             failover-timeout {} ms,\nlinks up to {} us, {CLIENTS} clients resting up to {} ms",
            if shape.files { " with files" } else { "" },
            shape.save,
            shape.sentinels,
            if shape.beside { " beside them" } else { "" },
            shape.quorum,
            shape.down_after.as_millis(),
            shape.failover_timeout.as_millis(),
            shape.latency.as_micros(),
            shape.rest.as_millis()
        )?;
        if self.calm {
            writeln!(f, "one at a time, and nothing may be lost:")?;
        }
        self.faults.iter().try_for_each(|fault| writeln!(f, "  {fault}"))
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match self.kind {
            Kind::Kill { wiped: false } => "kill -9",
            Kind::Kill { wiped: true } => "kill -9, and take the disk from",
            Kind::Restart => "kill -9 and restart",
            Kind::Pause => "stop",
            Kind::Power => "crash the machine of",
            Kind::Cut { with: 0 } => "cut off alone",
            Kind::Cut { .. } => "cut off with others",
            Kind::HalfOpen { inward: true } => "lose all packets to",
            Kind::HalfOpen { inward: false } => "lose all packets from",
            Kind::Slow => "slow the links of",
            Kind::Reset => "reset the streams of",
            Kind::Failover => "ask for a failover at",
            Kind::Flush { replica_away: false } => "FLUSHALL on",
            Kind::Flush { replica_away: true } => "disconnect a replica, and FLUSHALL on",
            Kind::Restore => "restore a backup on",
        };
        let whom = match self.whom {
            Whom::Primary => String::from("the primary"),
            Whom::Server(number) => format!("server {number}"),
            Whom::Sentinel(number) => format!("Sentinel {number}"),
        };
        let (pause, lasts) = (self.pause.as_millis(), self.lasts.as_millis());
        write!(f, "after {pause} ms: {what} {whom}, {lasts} ms")
    }
}
