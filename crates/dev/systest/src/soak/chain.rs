//! Chained replication across three servers under writes, with broken links, restarts, a promotion
//! and a manual failover.

use super::compare;
use super::servers::{BACKLOG, FullSync, sync_obstacle};
use super::writer::Writer;
use anyhow::{Context, Result, ensure};
use testkit::connection::Connection;
use testkit::{Program, Relay, Server, try_wait_until};

/// The number of full and partial syncs that a server served.
type Syncs = [u64; 2];

/// A fault or role change, and the syncs that it must cause.
struct Step {
    name: &'static str,
    /// Given by the first server, and by the second.
    syncs: [Syncs; 2],
    /// The second server may serve full syncs instead, unless it is Holdfast.
    lenient: bool,
    /// The first server needs a snapshot of the second.
    feeds: bool,
    /// The servers that restart, which resets their counters.
    anew: [bool; 2],
    run: fn(&mut Chain) -> Result<()>,
}

const NONE: Syncs = [0, 0];
const FULL: Syncs = [1, 0];
const PARTIAL: Syncs = [0, 1];
const TWICE: Syncs = [0, 2];
const BOTH: Syncs = [1, 1];

const STEPS: &[Step] = &[
    Step::new("join", [FULL, FULL], Chain::join),
    Step::new("cut upper", [PARTIAL, NONE], |chain| chain.cut(&[Place::Upper])),
    Step::new("cut lower", [NONE, PARTIAL], |chain| chain.cut(&[Place::Lower])),
    Step::new("cut both", [PARTIAL, PARTIAL], |chain| chain.cut(&[Place::Upper, Place::Lower])),
    Step::new("outgrown", [FULL, FULL], Chain::outgrow),
    // A server that saves and exits under load may have received more than it has forwarded.
    Step {
        lenient: true,
        anew: [false, true],
        ..Step::new("middle again", [PARTIAL, PARTIAL], Chain::restart_middle)
    },
    Step {
        anew: [true, false],
        ..Step::new("primary again", [PARTIAL, PARTIAL], Chain::restart_top)
    },
    Step::new("promotion", [NONE, TWICE], Chain::promote),
    Step::new("FAILOVER", [PARTIAL, PARTIAL], Chain::hand_over),
    Step { feeds: true, ..Step::new("split", [NONE, BOTH], Chain::split) },
];

impl Step {
    const fn new(name: &'static str, syncs: [Syncs; 2], run: fn(&mut Chain) -> Result<()>) -> Self {
        Self { name, syncs, lenient: false, feeds: false, anew: [false; 2], run }
    }

    fn allows(&self, got: [Syncs; 2], middle: Program) -> bool {
        let lenient = self.lenient && middle != Program::Holdfast;
        got == self.syncs || lenient && got[0] == self.syncs[0] && sum(got[1]) == sum(self.syncs[1])
    }
}

fn sum(syncs: Syncs) -> u64 {
    syncs.iter().sum()
}

/// The columns of the table.
pub(super) fn names() -> Vec<String> {
    STEPS.iter().map(|step| step.name.to_string()).chain([String::from("keys")]).collect()
}

/// What the columns must show.
pub(super) fn expectations() -> Vec<String> {
    STEPS.iter().map(|step| show(step.syncs)).chain([String::from("equal")]).collect()
}

/// Full and partial syncs by the first server, then by the second.
fn show(syncs: [Syncs; 2]) -> String {
    let [[a, b], [c, d]] = syncs;
    format!("{a}+{b} {c}+{d}")
}

/// A link of the chain.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Upper,
    Lower,
}

/// See the module's documentation.
struct Chain {
    sync: FullSync,
    top: Server,
    middle: Server,
    leaf: Server,
    upper: Relay,
    lower: Relay,
    writer: Writer,
    /// How many keys were compared last.
    keys: usize,
}

/// Tests a chain of these programs, and returns its table cells and failures.
pub(super) fn play(sync: FullSync, programs: [Program; 3]) -> (Vec<String>, Vec<String>) {
    let (mut cells, mut faults) = (Vec::new(), Vec::new());
    let mut chain = match Chain::new(sync, programs) {
        Ok(chain) => chain,
        Err(error) => return (cells, vec![format!("{error:#}")]),
    };
    for step in STEPS {
        if step.feeds && sync_obstacle(programs[1], programs[0]).is_some() {
            cells.push(String::from("-"));
            continue;
        }
        match chain.step(step) {
            Ok(got) if step.allows(got, chain.middle.options.program) => cells.push(show(got)),
            Ok(got) => {
                cells.push(format!("{} !", show(got)));
                let wanted = show(step.syncs);
                faults.push(format!("{}: {} instead of {wanted}", step.name, show(got)));
            }
            Err(error) => {
                cells.push(String::from("!"));
                faults.push(format!("{}: {error:#}", step.name));
                return (cells, faults);
            }
        }
    }
    cells.push(chain.keys.to_string());
    for server in [&chain.top, &chain.middle, &chain.leaf] {
        let log = server.dir.log();
        let complaint = log.lines().find(|line| line.contains("CRITICAL"));
        faults.extend(complaint.map(|line| format!("{}: {line}", server.options.program.name())));
    }
    (cells, faults)
}

impl Chain {
    fn new(sync: FullSync, programs: [Program; 3]) -> Result<Self> {
        let start = |program| sync.server(program).try_start();
        let [top, middle, leaf] = programs.map(start);
        let (top, middle, leaf) = (top?, middle?, leaf?);
        let (upper, lower) = (Relay::to(top.port)?, Relay::to(middle.port)?);
        let writer = Writer::start();
        let chain = Self { sync, top, middle, leaf, upper, lower, writer, keys: 0 };
        chain.aim(&chain.top);
        Ok(chain)
    }

    /// Lets the writer write to this member.
    fn aim(&self, head: &Server) {
        let servers = [&self.top, &self.middle, &self.leaf];
        let old = servers.iter().any(|server| server.options.program == Program::Redis);
        self.writer.aim(head.port, head.options.program == Program::Valkey && !old);
    }

    /// Does a step under load, waits until all are linked again, and compares the data.
    fn step(&mut self, step: &Step) -> Result<[Syncs; 2]> {
        let mut before = self.syncs()?;
        self.writer.go_on()?;
        (step.run)(self)?;
        for (counts, anew) in before.iter_mut().zip(step.anew) {
            if anew {
                *counts = NONE;
            }
        }
        let since = |chain: &Self| -> Result<[Syncs; 2]> {
            let now = chain.syncs()?;
            Ok([0, 1].map(|i| [0, 1].map(|j| now[i][j].saturating_sub(before[i][j]))))
        };
        let linked = try_wait_until("all are linked again", || {
            let got = since(self)?;
            let enough = [0, 1].into_iter().all(|i| sum(got[i]) >= sum(step.syncs[i]));
            Ok(enough && self.are_linked()?)
        });
        linked.with_context(|| format!("syncs {}", since(self).map(show).unwrap_or_default()))?;
        self.writer.go_on()?;
        self.compare()?;
        // What comes later than it should is counted all the same.
        since(self)
    }

    fn compare(&mut self) -> Result<()> {
        let head = self.head()?.port;
        self.writer.rest();
        let servers = [&self.top, &self.middle, &self.leaf];
        let replicas: Vec<u16> =
            servers.iter().map(|server| server.port).filter(|port| *port != head).collect();
        self.keys = compare::check(head, &replicas)?;
        self.aim(self.head()?);
        Ok(())
    }

    /// Returns the primary.
    fn head(&self) -> Result<&Server> {
        let mut servers = [&self.top, &self.middle].into_iter();
        servers.find(|server| server.has_role("master")).context("no server is the primary")
    }

    fn syncs(&self) -> Result<[Syncs; 2]> {
        let count = |server: &Server| -> Result<Syncs> {
            let mut connection = server.connect()?;
            Ok([
                connection.info("sync_full")?.parse()?,
                connection.info("sync_partial_ok")?.parse()?,
            ])
        };
        Ok([count(&self.top)?, count(&self.middle)?])
    }

    fn are_linked(&self) -> Result<bool> {
        for server in [&self.top, &self.middle, &self.leaf] {
            if server.connect()?.info("master_link_status")? == "down" {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn join(&mut self) -> Result<()> {
        follow(&self.middle, self.upper.port)?;
        self.middle.try_wait_for_info("master_link_status", "up")?;
        follow(&self.leaf, self.lower.port)
    }

    /// Cuts the upper link for longer than the backlog lasts.
    fn outgrow(&mut self) -> Result<()> {
        self.top.query("CONFIG SET repl-backlog-size 16384")?;
        self.cut(&[Place::Upper])?;
        self.top.query(&format!("CONFIG SET repl-backlog-size {BACKLOG}")).map(drop)
    }

    /// Breaks links, and restores them after a while.
    fn cut(&mut self, places: &[Place]) -> Result<()> {
        let ends =
            [(Place::Upper, &self.upper, &self.middle), (Place::Lower, &self.lower, &self.leaf)];
        let cut: Vec<_> = ends.iter().filter(|(place, ..)| places.contains(place)).collect();
        for (_, relay, _) in &cut {
            relay.cut();
        }
        for (_, _, replica) in &cut {
            replica.try_wait_for_info("master_link_status", "down")?;
        }
        // Much more than the smallest backlog holds.
        (0..5).try_for_each(|_| self.writer.go_on())?;
        for (_, relay, _) in &cut {
            relay.restore();
        }
        Ok(())
    }

    fn restart_middle(&mut self) -> Result<()> {
        self.middle.shut_down(&mut self.middle.connect()?, "SHUTDOWN SAVE")?;
        self.writer.go_on()?;
        let port = self.upper.port.to_string();
        restart(&mut self.middle, self.sync, &["--replicaof", "127.0.0.1", &port])?;
        self.lower.redirect(self.middle.port);
        Ok(())
    }

    fn restart_top(&mut self) -> Result<()> {
        self.top.shut_down(&mut self.top.connect()?, "SHUTDOWN SAVE")?;
        restart(&mut self.top, self.sync, &[])?;
        self.upper.redirect(self.top.port);
        self.aim(&self.top);
        self.writer.go_on()
    }

    /// Promotes the middle server with writes paused: a primary that is ahead of it could not
    /// resync partially.
    fn promote(&mut self) -> Result<()> {
        self.writer.rest();
        compare::check(self.top.port, &[self.middle.port, self.leaf.port])?;
        self.middle.query("REPLICAOF NO ONE")?;
        self.aim(&self.middle);
        self.writer.go_on()?;
        follow(&self.top, self.lower.port)
    }

    /// Fails over manually from the middle server to the old primary; WAIT must then count it.
    fn hand_over(&mut self) -> Result<()> {
        let words = format!("FAILOVER TO 127.0.0.1 {} TIMEOUT 20000", self.top.port);
        self.middle.query(&words)?;
        self.middle.try_wait_for_info("master_failover_state", "no-failover")?;
        self.aim(&self.top);
        let mut connection: Connection = self.top.connect()?;
        let written = connection.ask("SET waited 1")?;
        let have = connection.ask("WAIT 1 20000")?;
        ensure!((written.as_str(), have.as_str()) == ("OK", "1"), "SET: {written}, WAIT: {have}");
        Ok(())
    }

    /// Promotes the middle server while the client still writes to the old primary, whose last
    /// writes diverge.
    fn split(&mut self) -> Result<()> {
        self.middle.query("REPLICAOF NO ONE")?;
        self.writer.go_on()?;
        self.aim(&self.middle);
        self.writer.go_on()?;
        follow(&self.top, self.lower.port)
    }
}

/// Restarts a server with its data, on another port.
fn restart(server: &mut Server, sync: FullSync, arguments: &[&str]) -> Result<()> {
    server.port = testkit::ports::reserve();
    server.options = sync.server(server.options.program).args(arguments);
    server.try_restart()
}

fn follow(replica: &Server, port: u16) -> Result<()> {
    replica.query(&format!("REPLICAOF 127.0.0.1 {port}")).map(drop)
}
