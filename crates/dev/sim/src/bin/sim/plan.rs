//! Generates a cluster run from a seed: the deployment and its faults.

use crate::deployment::DeploymentSpec;
use crate::lossless::{Layout, Spec};
use crate::server::{Settings, Tuning};
use crate::slot_jobs::Method;
use machine::Span;
use sim::SimRng;
use std::fmt;

/// The deployment, workloads and faults for one seed.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) seed: u64,
    pub(crate) shape: DeploymentSpec,
    /// Faults hit a healthy cluster one at a time, and none of them may lose a write.
    pub(crate) single: bool,
    /// An operator moves slots meanwhile.
    pub(crate) resharding: Option<Method>,
    /// Pub/sub and caching clients run.
    pub(crate) pubsub: bool,
    /// There are clients behind proxies.
    pub(crate) proxies: bool,
    /// Clients add to streams and read them.
    pub(crate) streams: bool,
    pub(crate) faults: Vec<Fault>,
}

/// A fault, how long after the one before it begins, and how long it lasts.
#[derive(Clone, Debug)]
pub(crate) struct Fault {
    pub(crate) pause: Span,
    pub(crate) kind: FaultKind,
    pub(crate) target: Target,
    pub(crate) lasts: Span,
}

/// The server that a fault hits, resolved when the fault starts.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Target {
    /// One more than the last of the original shards is the one that was added.
    pub(crate) shard: usize,
    /// None: its primary.
    pub(crate) replica: Option<usize>,
}

/// The kind of a fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FaultKind {
    /// The process is killed, optionally after `writes` more socket writes, and restarts with or
    /// without its RDB file.
    Kill { dump: bool, writes: u64 },
    /// The process is paused.
    Pause,
    /// Only the data plane is paused.
    Stall,
    /// The host is partitioned, optionally together with its shard or a client.
    Partition { shard: bool, client: bool },
    /// Packets get lost in one direction.
    HalfOpen { inward: bool },
    /// Packets to and from it take far longer.
    Slow,
    /// All its connections are reset.
    Reset,
    /// The machine loses power.
    Crash,
    /// The disk has no room.
    FullDisk,
    /// The disk is slow.
    SlowDisk,
    /// The wall clock steps.
    Clock { forward: bool },
    /// An operator runs CLUSTER FAILOVER on a replica of the shard.
    ManualFailover { force: bool },
    /// The same by CLUSTER FAILOVER TAKEOVER.
    Takeover,
    /// The process is shut down cleanly, and started again.
    Restart,
    /// An operator runs FLUSHALL, with or without a replica that is disconnected meanwhile.
    Flush { replica_away: bool },
    /// An operator restores a backup of the shard.
    Restore,
    /// An operator sets `cluster-node-timeout`, which lasts until the server restarts.
    SetTimeout { millis: u64 },
    /// The process is killed, and a new node has its address until it returns.
    Displace,
    /// The process is killed, and restarts on a disk that stays full for a while.
    RestartOnFullDisk,
}

impl Plan {
    /// Generates the plan for a seed.
    pub(crate) fn new(seed: u64) -> Self {
        Self::with_max_primaries(seed, usize::MAX)
    }

    fn with_max_primaries(seed: u64, most: usize) -> Self {
        let mut rng = SimRng::new(seed ^ 0x686f_6c64_6661_7374);
        let mut shape = shape(&mut rng);
        (shape.primaries, shape.spare) = (shape.primaries.min(most), shape.spare.min(most - 1));
        let single = shape.replicas > 0 && rng.one_in(3);
        let count = rng.between(2, if single { 5 } else { 12 });
        let faults = (0..count).map(|_| fault(&mut rng, &shape, single)).collect();
        // A separate RNG, so that existing seeds keep their faults.
        let moves = SimRng::new(seed ^ 0x736c_6f74).one_in(3);
        let (resharding, pubsub, proxies, streams) =
            (moves.then_some(Method::KeyByKey), false, false, false);
        let mut plan = Plan { seed, shape, single, resharding, pubsub, proxies, streams, faults };
        plan.add_operations(&mut SimRng::new(seed ^ 0x6f70_7321));
        plan
    }

    /// Makes the cluster a deployment, with an AOF in half of the seeds.
    pub(crate) fn with_lossless(mut self) -> Self {
        let rng = &mut Spec::rng(self.seed);
        self.shape.settings.aof = Spec::aof(rng);
        // The lossless clients provide the load.
        self.shape.think_time = Span::millis(50);
        self.shape.fit_to_deployment();
        let layout = self.shape.layout(self.single, self.faults.len());
        let mut spec =
            Spec::new(rng, &Layout { is_resharded: self.resharding.is_some(), ..layout });
        let tuning = &mut self.shape.settings.tuning;
        spec.manual_failover_only = tuning.replica_no_failover;
        // A primary whose last replica has migrated could never satisfy `min-replicas-to-write`.
        tuning.migration_barrier = tuning.migration_barrier.max(spec.min_replicas as u64);
        self.shape.lossless = Some(spec);
        self
    }

    /// Generates a plan with atomic slot migration, and in some seeds an AOF and other kinds of
    /// clients. With few shards, a fault is likely to hit an end of a job.
    pub(crate) fn of_migrations(seed: u64) -> Self {
        Self::with_max_primaries(seed, 4).with_atomic_migration()
    }

    fn with_atomic_migration(mut self) -> Self {
        let rng = &mut SimRng::new(self.seed ^ 0x6174_6f6d);
        self.resharding = Some(if rng.one_in(4) { Method::Both } else { Method::Atomic });
        if self.shape.joiners == 0 && rng.one_in(4) {
            self.add_shard(rng);
        }
        // A restore needs a server without an AOF.
        if rng.one_in(2) && self.faults.iter().all(|fault| fault.kind != FaultKind::Restore) {
            self.shape.settings.aof = Spec::aof(rng);
        }
        let clients = rng.between(0, 16);
        (self.pubsub, self.proxies, self.streams) = (clients == 0, clients == 1, clients == 2);
        self
    }

    /// Whether an operator discards data on purpose.
    pub(crate) fn replaces_data(&self) -> bool {
        self.faults
            .iter()
            .any(|fault| matches!(fault.kind, FaultKind::Flush { .. } | FaultKind::Restore))
    }

    /// Adds an empty shard, and a fault for it.
    fn add_shard(&mut self, rng: &mut SimRng) {
        self.shape.joiners = 1 + self.shape.replicas.min(1);
        let mut fault = fault(rng, &self.shape, self.single);
        fault.target.shard = self.shape.primaries;
        self.faults.insert(0, fault);
    }

    /// Gives the servers different settings, and adds the faults that change a server's settings
    /// or surroundings.
    pub(crate) fn with_mixed_settings(mut self) -> Self {
        let rng = &mut SimRng::new(self.seed ^ 0x6469_6666);
        let timeout = self.shape.settings.node_timeout;
        let other_timeout = |rng: &mut SimRng| timeout * rng.pick(&[1, 1, 1, 8]);
        let servers = self.shape.founders() + self.shape.joiners;
        let directives = |_| {
            vec![
                ("cluster-node-timeout", other_timeout(rng).to_string()),
                ("repl-backlog-size", rng.pick(&["16kb", "1mb"]).into()),
                ("repl-ping-replica-period", rng.pick(&["1", "10"]).into()),
            ]
        };
        self.shape.settings.overrides = (0..servers).map(directives).collect();
        let mut kinds = vec![FaultKind::Displace, FaultKind::RestartOnFullDisk];
        kinds.extend((0..3).map(|_| FaultKind::SetTimeout { millis: other_timeout(rng) }));
        kinds.extend([FaultKind::Partition { shard: false, client: true }; 2]);
        let may_lose = |kind: &FaultKind| {
            matches!(kind, FaultKind::Partition { .. } | FaultKind::RestartOnFullDisk)
        };
        kinds.retain(|kind| !self.single || !may_lose(kind));
        self.shape.settings.tuning.fast_failover &= rng.one_in(2);
        for kind in kinds {
            if rng.one_in(2) {
                let lasts = Span::millis(rng.between(timeout, 8 * timeout));
                let fault = Fault { kind, lasts, ..fault(rng, &self.shape, self.single) };
                self.faults.insert(rng.below(self.faults.len() + 1), fault);
            }
        }
        self
    }

    /// Adds what operators do: other settings, a new shard, restarts, FLUSHALL and restores.
    fn add_operations(&mut self, rng: &mut SimRng) {
        if rng.one_in(4) {
            self.shape.settings.validity = rng.pick(&[0, 10]);
            self.shape.settings.tuning = Tuning {
                replica_no_failover: rng.one_in(3),
                fast_failover: rng.one_in(2),
                allow_replica_migration: rng.one_in(2),
                migration_barrier: rng.between(0, 3),
                allow_reads_when_down: rng.one_in(2),
            };
        }
        if self.resharding.is_some() && rng.one_in(3) {
            self.add_shard(rng);
        }
        for _ in 0..rng.between(0, 3) {
            let operation = operation(rng, &self.shape, self.single);
            self.faults.insert(rng.below(self.faults.len() + 1), operation);
        }
    }
}

fn shape(rng: &mut SimRng) -> DeploymentSpec {
    let settings = Settings {
        node_timeout: rng.pick(&[500, 1000, 2000, 5000]),
        save: rng.pick(&["", "2 1", "3600 1"]).into(),
        full_coverage: !rng.one_in(3),
        backlog: rng.pick(&[16 << 10, 1 << 20]),
        ..DeploymentSpec::default().settings
    };
    // Most are small: a larger one costs by the square of its size.
    let primaries = if rng.one_in(6) { rng.between(4, 10) as usize } else { 3 };
    let replicas = match rng.between(0, 16) {
        0 => 0,
        1..=10 => 1,
        11..=14 => 2,
        _ => 3,
    };
    DeploymentSpec {
        primaries,
        replicas,
        spare: if rng.one_in(4) { rng.between(1, primaries as u64) as usize } else { 0 },
        latency: rng.pick(&[Span::micros(200), Span::millis(2), Span::millis(20)]),
        message_delay: rng.pick(&[Span::micros(50), Span::millis(2), Span::millis(20)]),
        think_time: rng.pick(&[Span::millis(10), Span::millis(50)]),
        settings,
        ..DeploymentSpec::default()
    }
}

fn fault(rng: &mut SimRng, shape: &DeploymentSpec, single: bool) -> Fault {
    let flip = |rng: &mut SimRng| rng.one_in(2);
    let timeout = shape.settings.node_timeout;
    let kind = match rng.between(0, if single { 5 } else { 19 }) {
        4 if single => FaultKind::ManualFailover { force: false },
        15 | 16 => FaultKind::ManualFailover { force: flip(rng) },
        0 | 1 => FaultKind::Kill { dump: flip(rng), writes: rng.between(0, 12) },
        2 => FaultKind::Pause,
        3 => FaultKind::Stall,
        4..=7 => FaultKind::Partition { shard: rng.one_in(3), client: flip(rng) },
        8 | 9 => FaultKind::HalfOpen { inward: flip(rng) },
        10 => FaultKind::Reset,
        11 | 12 => FaultKind::Crash,
        13 => FaultKind::FullDisk,
        17 => FaultKind::Slow,
        18 => FaultKind::SlowDisk,
        _ => FaultKind::Clock { forward: flip(rng) },
    };
    let replica = (!single || rng.one_in(4)) && rng.one_in(3);
    let most = shape.replicas as u64 + u64::from(shape.spare > 0);
    let replica = replica.then(|| rng.between(0, most.max(1)) as usize);
    // A supervisor starts a killed process again after a while.
    let lasts = match kind {
        FaultKind::Kill { .. } => rng.pick(&[50, 100, 300, 1000, 5000]),
        _ => rng.between(timeout / 10, timeout * 4),
    };
    let pause = if single { 500 } else { 3 * timeout };
    Fault {
        pause: Span::millis(rng.between(50, pause)),
        kind,
        target: Target { shard: rng.below(shape.primaries), replica },
        lasts: Span::millis(lasts),
    }
}

fn operation(rng: &mut SimRng, shape: &DeploymentSpec, single: bool) -> Fault {
    let kind = match rng.between(0, if single { 6 } else { 7 }) {
        0 | 1 => FaultKind::Kill { dump: rng.one_in(2), writes: 0 },
        2 | 3 => FaultKind::Restart,
        4 => FaultKind::Flush { replica_away: rng.one_in(2) },
        5 => FaultKind::Restore,
        _ => FaultKind::Takeover,
    };
    let pause = Span::millis(rng.between(50, if single { 500 } else { 2000 }));
    let target = Target { shard: rng.below(shape.primaries), replica: None };
    Fault { pause, kind, target, lasts: Span::millis(rng.between(0, 201)) }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (shape, settings) = (&self.shape, &self.shape.settings);
        writeln!(
            f,
            "{} primaries with {} replicas each and {} more, node-timeout {} ms, save '{}', full \
             coverage {}, backlog {} KiB,\nlinks up to {} us, mail up to {} us, {} clients resting \
             up to {} ms",
            shape.primaries,
            shape.replicas,
            shape.spare,
            settings.node_timeout,
            settings.save,
            settings.full_coverage,
            settings.backlog >> 10,
            shape.latency.as_micros(),
            shape.message_delay.as_micros(),
            shape.clients,
            shape.think_time.as_millis()
        )?;
        if settings.tuning != Tuning::default() || settings.validity == 0 {
            writeln!(f, "validity factor {}, {:?}", settings.validity, settings.tuning)?;
        }
        for (server, directives) in settings.overrides.iter().enumerate() {
            writeln!(f, "server {server}: {directives:?}")?;
        }
        if shape.joiners > 0 {
            writeln!(f, "an empty shard of {} is added", shape.joiners)?;
        }
        if let Some(method) = self.resharding {
            writeln!(f, "slots are moved all the time: {method:?}")?;
        }
        let workloads = [
            (self.pubsub, "clients listen, speak and cache"),
            (self.proxies, "clients know only a proxy"),
            (self.streams, "clients add to streams and read them"),
        ];
        for (_, line) in workloads.iter().filter(|(is_used, _)| *is_used) {
            writeln!(f, "{line}")?;
        }
        shape.lossless.iter().try_for_each(|spec| write!(f, "{spec}"))?;
        if self.single {
            writeln!(f, "single faults, each into a whole cluster:")?;
        }
        self.faults.iter().try_for_each(|fault| writeln!(f, "  {fault}"))
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match self.kind {
            FaultKind::Kill { dump: true, .. } => "kill -9, restart with the dump",
            FaultKind::Kill { dump: false, .. } => "kill -9, restart without a dump",
            FaultKind::Pause => "stop",
            FaultKind::Stall => "stall the data plane of",
            FaultKind::Partition { shard: true, client: true } => {
                "cut off with its shard and a client"
            }
            FaultKind::Partition { shard: true, client: false } => "cut off with its shard",
            FaultKind::Partition { shard: false, client: true } => "cut off with a client",
            FaultKind::Partition { shard: false, client: false } => "cut off alone",
            FaultKind::HalfOpen { inward: true } => "lose all packets to",
            FaultKind::HalfOpen { inward: false } => "lose all packets from",
            FaultKind::Slow => "slow the links of",
            FaultKind::Reset => "reset the streams of",
            FaultKind::Crash => "crash the machine of",
            FaultKind::FullDisk => "fill the disk of",
            FaultKind::SlowDisk => "slow the disk of",
            FaultKind::ManualFailover { force: true } => "have a replica take over, without asking",
            FaultKind::ManualFailover { force: false } => "have a replica take over from",
            FaultKind::Takeover => "have a replica take over, without votes, from",
            FaultKind::Restart => "shut down and start",
            FaultKind::Flush { replica_away: true } => "disconnect a replica and flush",
            FaultKind::Flush { replica_away: false } => "flush",
            FaultKind::Restore => "restore a backup of",
            FaultKind::SetTimeout { millis } => &format!("set a node timeout of {millis} ms on"),
            FaultKind::Displace => "start another node at the address of",
            FaultKind::RestartOnFullDisk => "kill -9, fill the disk and restart",
            FaultKind::Clock { forward: true } => "step the clock forward at",
            FaultKind::Clock { forward: false } => "step the clock back at",
        };
        let whom = self.target.replica.map_or("the primary".into(), |n| format!("replica {n}"));
        let (pause, lasts) = (self.pause.as_millis(), self.lasts.as_millis());
        write!(f, "after {pause} ms: {what} {whom} of shard {}, {lasts} ms", self.target.shard)?;
        match self.kind {
            FaultKind::Kill { writes, .. } if writes > 0 => {
                write!(f, ", in its turn's write {writes}")
            }
            _ => Ok(()),
        }
    }
}
