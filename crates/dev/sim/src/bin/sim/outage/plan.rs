//! Generates an outage run from a seed: standalone servers or a cluster, AOF settings and faults.

use crate::deployment::DeploymentSpec;
use crate::lossless::{Change, Spec};
use crate::server::Settings;
use config::Aof;
use machine::Span;
use sim::SimRng;
use std::fmt;

/// The deployment and the sequence of outages for one seed.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) seed: u64,
    pub(crate) shape: DeploymentSpec,
    pub(crate) outages: Vec<Outage>,
}

/// One fault, injected into a healthy deployment.
#[derive(Clone, Debug)]
pub(crate) struct Outage {
    pub(crate) pause: Span,
    /// A value of this size is written just before; 0: none.
    pub(crate) value: usize,
    /// A rewrite is asked for just before.
    pub(crate) rewrite: bool,
    pub(crate) kind: Kind,
    /// The affected server; `None` means all.
    pub(crate) server: Option<usize>,
    pub(crate) lasts: Span,
    /// Delay between the restarts of the affected servers.
    pub(crate) gap: Span,
}

/// The kind of an outage.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// Power fails when a server has had so many more file operations done.
    Power { operations: u64 },
    /// Processes are killed.
    Kill,
    /// Processes are asked to end, and then the power fails.
    Terminate,
    /// Disks have room for so many more bytes; processes may be killed meanwhile, and start again.
    Full { room: u64, killed: bool },
    /// Disks return I/O errors; processes may be killed and restarted meanwhile.
    Failing { killed: bool },
    /// Disks are slow.
    Slow,
    /// AOF is turned off and on again, and power fails after the rewrite.
    Switch,
}

impl Plan {
    /// Generates the plan for a seed.
    pub(crate) fn new(seed: u64) -> Self {
        let mut rng = SimRng::new(seed ^ 0x6f75_7461_6765);
        let shape = deployment(&mut rng);
        let count = rng.between(3, 9);
        let outages = (0..count).map(|_| outage(&mut rng, &shape)).collect();
        Plan { seed, shape, outages }
    }

    /// Makes the servers a deployment of three shards.
    pub(crate) fn with_lossless(mut self) -> Self {
        self.shape.primaries = 3;
        self.shape.settings.standalone = false;
        self.shape.fit_to_deployment();
        // The lossless clients provide the load.
        (self.shape.clients, self.shape.think_time) = (2, Span::millis(20));
        let layout = self.shape.layout(false, self.outages.len());
        let mut spec = Spec::new(&mut Spec::rng(self.seed), &layout);
        // The outages include power failures, and know what those may lose.
        for change in &mut spec.changes {
            change.take_if(|(change, _)| *change == Change::PowerFailure);
        }
        self.shape.lossless = Some(spec);
        self
    }

    /// Whether replies wait for the disk, also during a save.
    pub(crate) fn is_strict(&self) -> bool {
        let aof = &self.shape.settings.aof;
        aof.fsync == "always" && !aof.no_fsync_on_rewrite
    }
}

fn deployment(rng: &mut SimRng) -> DeploymentSpec {
    let apart = !rng.one_in(3);
    let aof = Aof {
        on: true,
        fsync: rng.pick(&["always", "always", "everysec", "no"]).into(),
        no_fsync_on_rewrite: rng.one_in(6),
        timestamps: rng.one_in(4),
        // So small that it is rewritten all the time, or when it is asked for.
        growth: rng.pick(&[0, 20, 100]),
        min_size: rng.pick(&[1, 4 << 10, 64 << 10]),
        preamble: !rng.one_in(4),
        ..Aof::default()
    };
    let settings = Settings {
        node_timeout: rng.pick(&[1000, 2000]),
        save: rng.pick(&["", "", "2 1"]).into(),
        backlog: rng.pick(&[16 << 10, 1 << 20]),
        aof,
        standalone: apart,
        ..DeploymentSpec::default().settings
    };
    DeploymentSpec {
        primaries: if apart { rng.between(1, 3) as usize } else { 3 },
        replicas: if apart { 0 } else { rng.below(2) },
        clients: rng.between(2, 7) as usize,
        latency: rng.pick(&[Span::micros(200), Span::millis(2)]),
        message_delay: rng.pick(&[Span::micros(50), Span::millis(2)]),
        think_time: rng.pick(&[Span::millis(1), Span::millis(10)]),
        reads: true,
        settings,
        ..DeploymentSpec::default()
    }
}

fn outage(rng: &mut SimRng, shape: &DeploymentSpec) -> Outage {
    let killed = rng.one_in(2);
    let kind = match rng.between(0, 13) {
        0..=4 => Kind::Power { operations: rng.between(1, 60) },
        5 | 6 => Kind::Kill,
        7 => Kind::Terminate,
        8 | 9 => Kind::Full { room: rng.pick(&[0, 100, 1000, 20_000]), killed },
        10 => Kind::Failing { killed },
        11 => Kind::Switch,
        _ => Kind::Slow,
    };
    let one = rng.one_in(2);
    Outage {
        pause: Span::micros(rng.between(1, 1_500_000)),
        value: rng.pick(&[0, 0, 300, 70_000]),
        rewrite: rng.one_in(2),
        kind,
        server: one.then(|| rng.below(shape.founders())),
        lasts: Span::millis(rng.pick(&[10, 300, 3000])),
        gap: Span::millis(rng.pick(&[0, 0, 30, 700])),
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (shape, aof) = (&self.shape, &self.shape.settings.aof);
        let kind =
            if shape.settings.standalone { "servers apart" } else { "primaries of a cluster" };
        writeln!(
            f,
            "{} {kind} with {} replicas each, appendfsync {}{}, rewritten by {} % from {} bytes \
             on, save '{}', {} clients",
            shape.primaries,
            shape.replicas,
            aof.fsync,
            if aof.no_fsync_on_rewrite { " but during saves" } else { "" },
            aof.growth,
            aof.min_size,
            shape.settings.save,
            shape.clients
        )?;
        shape.lossless.iter().try_for_each(|spec| write!(f, "{spec}"))?;
        self.outages.iter().try_for_each(|outage| writeln!(f, "  {outage}"))
    }
}

impl fmt::Display for Outage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let whom = self.server.map_or(String::from("all"), |server| format!("server {server}"));
        write!(f, "after {} ms: ", self.pause.as_millis())?;
        if self.value > 0 {
            write!(f, "a value of {} bytes, ", self.value)?;
        }
        if self.rewrite {
            write!(f, "a rewrite, ")?;
        }
        write!(f, "{:?} of {whom}, {} ms", self.kind, self.lasts.as_millis())?;
        match self.gap.as_millis() {
            0 => Ok(()),
            gap => write!(f, ", back every {gap} ms"),
        }
    }
}
