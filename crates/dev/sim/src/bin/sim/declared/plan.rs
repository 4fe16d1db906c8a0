//! What a seed selects: the declaration, and the events that follow its founding.

use super::exactly_once::Failure;
use super::sick_host::{CASES, Fault, Victim};
use crate::lossless::Persistence;
use deployment::Shape;
use sim::SimRng;
use std::fmt;

#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) seed: u64,
    pub(super) has_operator: bool,
    /// The nodes of a cluster have proxy ports, as those of a replica set always do.
    pub(super) has_cluster_proxies: bool,
    pub(super) has_subscriber: bool,
    pub(super) has_search: bool,
    pub(super) shape: Shape,
    /// Servers beyond those that hold data.
    pub(super) spares: usize,
    pub(super) persistence: Persistence,
    /// The servers have an AOF with `appendfsync everysec`.
    pub(super) has_lazy_aof: bool,
    /// `deployment-peers` is one name for all servers, and not one for each.
    pub(super) has_one_name: bool,
    /// How many zones the servers are in.
    pub(super) zones: usize,
    /// The longest delay of a link, in microseconds, and of a change in DNS, in milliseconds.
    pub(super) latency: u64,
    pub(super) dns_delay: u64,
    /// Each event, and whether further faults occur while it is handled.
    pub(super) events: Vec<(Event, bool)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Event {
    /// All servers start for the first time.
    Found,
    /// A host loses its power and its disk, and is replaced after this many milliseconds.
    ReplaceHost(u64),
    /// One server after the other is stopped, and started at another address.
    RollingRestart { keeps_disks: bool },
    /// All servers stop together, and return at each other's addresses.
    RestartAll,
    /// The declaration changes, by CONFIG SET or by a rolling restart.
    Scale { shape: Shape, by_restart: bool },
    /// Only faults occur.
    Faults,
    /// Most witnesses are lost at once, and the operator runs `holdfast lossless recover`.
    LoseMajority,
    /// The operator starts another server from a copy of a running server's directory.
    CloneServer,
    /// All hosts lose power, and one of them is restored from an earlier snapshot.
    RestoreSnapshot,
    /// The operator sends CLUSTER FORGET for a running replica.
    ForgetReplica,
    /// The operator changes `deployment-name`.
    Rename,
    /// A server is cut off from all others.
    Isolation,
    /// Hosts keep running with a bad disk or a bad link, and recover.
    Sickness(Fault, Victim),
    /// These servers stop, and one of them starts with a damaged file.
    DamagedFile(Victim),
    /// A value changes in the memory of one copy.
    CorruptCopy(Victim),
    /// A primary fails while one of its replicas has less memory than the data needs.
    SmallReplica,
    /// The primary fails behind a proxy that stays up.
    FailedPrimary(Failure),
    /// The same while a cluster goes from one shard to two, or back.
    FailedMigration(Failure),
    /// The operator moves the lowest slots to other shards, several times.
    MoveFirstSlots,
}

fn draw_shape(is_cluster: bool, rng: &mut SimRng) -> Shape {
    let shards = if is_cluster { rng.between(1, 5) as usize } else { 1 };
    let most = if shards > 2 { 1 } else { 3 - usize::from(is_cluster) };
    Shape { is_cluster, shards, replicas: rng.between(1, most as u64 + 1) as usize }
}

impl Plan {
    pub(super) fn new(seed: u64) -> Self {
        let mut rng = SimRng::new(seed ^ 0x6465_706c_6f79);
        let shape = draw_shape(rng.one_in(4), &mut rng);
        let persistence = match rng.below(4) {
            0 => Persistence::None,
            1 => Persistence::AtShutdown,
            _ => Persistence::Always,
        };
        let mut events = vec![(Event::Found, rng.one_in(2))];
        for _ in 0..rng.between(1, 4) {
            let event = match rng.between(0, 7) {
                0 | 1 => Event::ReplaceHost(rng.pick(&[10, 1000, 4000, 14_000])),
                2 => Event::RollingRestart { keeps_disks: !rng.one_in(3) },
                3 if persistence != Persistence::None => Event::RestartAll,
                4 | 5 => Event::Scale {
                    shape: draw_shape(shape.is_cluster, &mut rng),
                    by_restart: rng.one_in(3),
                },
                _ => Event::Faults,
            };
            events.push((event, event == Event::Faults || rng.one_in(2)));
        }
        Plan {
            seed,
            has_operator: false,
            has_cluster_proxies: false,
            has_subscriber: false,
            has_search: false,
            shape,
            spares: usize::from(rng.one_in(3)),
            persistence,
            has_lazy_aof: false,
            has_one_name: rng.one_in(2),
            zones: rng.pick(&[1, 3]),
            latency: rng.pick(&[200, 2000, 20_000]),
            dns_delay: rng.pick(&[1, 500, 4000]),
            events,
        }
    }

    /// The plan of this seed, with one or two of the operator's events in place of later ones.
    pub(super) fn with_operator(seed: u64) -> Self {
        let mut plan = Plan::new(seed);
        let mut rng = SimRng::new(seed ^ 0x6f70_6572_6174);
        plan.has_operator = true;
        plan.events.truncate(rng.between(1, 3) as usize);
        for _ in 0..rng.between(1, 3) {
            let is_durable = plan.persistence == Persistence::Always;
            let event = match rng.between(0, 10) {
                0 | 1 => Event::CloneServer,
                2 | 3 if is_durable => Event::RestoreSnapshot,
                4 | 5 if plan.shape.is_cluster => Event::ForgetReplica,
                6 => Event::Rename,
                _ => Event::LoseMajority,
            };
            let position = rng.between(1, plan.events.len() as u64 + 1) as usize;
            plan.events.insert(position, (event, rng.one_in(4)));
        }
        plan.events.push((Event::Isolation, false));
        plan
    }

    /// Shards of three copies on a local network, with one fault at a time. Consecutive seeds
    /// take turns through all faults of disks and links.
    pub(super) fn with_sick_host(seed: u64) -> Self {
        let mut rng = SimRng::new(seed ^ 0x7369_636b);
        let (fault, victim) = CASES[seed as usize % CASES.len()];
        let is_cluster = rng.one_in(2);
        let shards = if is_cluster { rng.pick(&[1, 2, 3]) } else { 1 };
        let has_lazy_aof = rng.one_in(3);
        let latency = rng.pick(&[200, 2000]);
        // Only `appendfsync always` survives a power failure of all hosts.
        let victims = [Victim::Primary, Victim::Replica, Victim::All];
        let stopped = rng.pick(&victims[..if has_lazy_aof { 2 } else { 3 }]);
        let events = [
            Event::Found,
            Event::Sickness(fault, victim),
            Event::DamagedFile(stopped),
            Event::CorruptCopy(rng.pick(&victims[..2])),
            Event::SmallReplica,
        ];
        Plan {
            shape: Shape { is_cluster, shards, replicas: 2 },
            spares: 0,
            persistence: if has_lazy_aof { Persistence::AtShutdown } else { Persistence::Always },
            has_lazy_aof,
            latency,
            events: events.map(|event| (event, false)).into(),
            ..Plan::new(seed)
        }
    }

    /// Three copies, and a spare whose proxy port has the clients that must notice no failover.
    pub(super) fn with_failovers(seed: u64) -> Self {
        let failures = [&Failure::COMMON[..], &Failure::DISKS].concat();
        Plan::with_failures(seed, &failures)
    }

    fn with_failures(seed: u64, failures: &[Failure]) -> Self {
        let mut rng = SimRng::new(seed ^ 0x6f6e_6365);
        let failures = (0..3).map(|_| Event::FailedPrimary(rng.pick(failures)));
        Plan {
            shape: Shape { is_cluster: false, shards: 1, replicas: 2 },
            spares: 1,
            has_subscriber: true,
            events: [Event::Found]
                .into_iter()
                .chain(failures)
                .map(|event| (event, false))
                .collect(),
            ..Plan::new(seed)
        }
    }

    /// The same for a cluster. Some of its primaries fail while their slots migrate.
    pub(super) fn with_cluster_failovers(seed: u64) -> Self {
        let mut rng = SimRng::new(seed ^ 0x736c_6f74);
        let mut plan =
            Plan { has_cluster_proxies: true, ..Plan::with_failures(seed, &Failure::COMMON) };
        plan.shape = Shape { is_cluster: true, shards: rng.pick(&[1, 2]), replicas: 2 };
        for (event, _) in &mut plan.events {
            if let Event::FailedPrimary(failure) = *event
                && rng.one_in(4)
            {
                *event = Event::FailedMigration(failure);
            }
        }
        plan
    }

    /// Half of the seeds have the failovers of a replica set or a cluster. The others reshape a
    /// cluster under faults.
    pub(super) fn with_search(seed: u64) -> Self {
        let plan = match seed % 4 {
            0 => Plan::with_failovers(seed),
            2 => Plan::with_cluster_failovers(seed),
            _ => Plan::with_moving_slots(seed),
        };
        Plan { has_search: true, ..plan }
    }

    fn with_moving_slots(seed: u64) -> Self {
        let mut rng = SimRng::new(seed ^ 0x0069_6e64_6578);
        let shape = Shape { is_cluster: true, shards: rng.pick(&[2, 3]), replicas: 1 };
        let scale = Event::Scale { shape: draw_shape(true, &mut rng), by_restart: false };
        let last = rng.pick(&[Event::Faults, Event::ReplaceHost(1000), Event::MoveFirstSlots]);
        let events = [Event::Found, Event::MoveFirstSlots, scale, last];
        Plan {
            has_cluster_proxies: true,
            shape,
            events: events.map(|event| (event, event == Event::Faults || rng.one_in(2))).into(),
            ..Plan::new(seed)
        }
    }

    /// How many servers a shape has.
    pub(super) fn servers(&self, shape: Shape) -> usize {
        (shape.data_nodes() + self.spares).max(3)
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Plan { shape, persistence, zones, latency, dns_delay, .. } = self;
        let names = if self.has_one_name { "one name" } else { "a name each" };
        writeln!(f, "{} servers with {names} in {zones} zones: {shape}", self.servers(*shape))?;
        writeln!(
            f,
            "persistence {persistence:?}, links up to {latency} us, DNS up to {dns_delay} ms late"
        )?;
        self.events.iter().try_for_each(|(event, has_faults)| {
            writeln!(f, "  {event:?}{}", if *has_faults { ", with faults" } else { "" })
        })
    }
}
