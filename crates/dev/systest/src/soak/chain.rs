//! Runs every three-server replication chain of Holdfast, Redis 7.0 and Valkey 9.1 under writes,
//! with broken links, restarts, a promotion and a manual failover.
//!
//! A table cell shows the full and partial syncs served by the first server, then by the second.
//! The datasets are compared after every step.

use super::servers::{BACKLOG, server, sync_obstacle};
use super::writer::Writer;
use super::{Options, compare};
use anyhow::{Context, Result, ensure};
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

/// The indexes of the servers.
const TOP: usize = 0;
const MIDDLE: usize = 1;
const LEAF: usize = 2;

const NONE: Syncs = [0, 0];
const FULL: Syncs = [1, 0];
const PARTIAL: Syncs = [0, 1];
const TWICE: Syncs = [0, 2];
const BOTH: Syncs = [1, 1];

const STEPS: &[Step] = &[
    Step::new("join", [FULL, FULL], Chain::join),
    Step::new("cut upper", [PARTIAL, NONE], |chain| chain.cut(&[TOP])),
    Step::new("cut lower", [NONE, PARTIAL], |chain| chain.cut(&[MIDDLE])),
    Step::new("cut both", [PARTIAL, PARTIAL], |chain| chain.cut(&[TOP, MIDDLE])),
    Step::new("outgrown", [FULL, FULL], Chain::outgrow),
    // A server that saves and exits under load may have received more than it has forwarded.
    Step {
        lenient: true,
        anew: [false, true],
        ..Step::new("middle again", [PARTIAL, PARTIAL], |chain| chain.restart(MIDDLE))
    },
    Step {
        anew: [true, false],
        ..Step::new("primary again", [PARTIAL, PARTIAL], |chain| chain.restart(TOP))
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

/// Full and partial syncs by the first server, then by the second.
fn show(syncs: [Syncs; 2]) -> String {
    let [[a, b], [c, d]] = syncs;
    format!("{a}+{b} {c}+{d}")
}

/// Runs the selected chains, and prints a row for each.
pub(crate) fn run(options: &Options) -> Result<()> {
    Program::ALL.into_iter().try_for_each(|program| program.locate().map(drop))?;
    let print = |name: &str, cells: Vec<String>| {
        let cells: String = cells.iter().map(|cell| format!(" {cell:<13}")).collect();
        println!("{name:<26}{}", cells.trim_end());
    };
    println!("full+partial syncs given by the first, and by the second; then the keys compared");
    print("first>second>third", STEPS.iter().map(|step| step.name.into()).collect());
    print("expected", STEPS.iter().map(|step| show(step.syncs)).collect());
    let pairs = Program::ALL.into_iter().flat_map(|top| Program::ALL.map(|middle| (top, middle)));
    let chains = pairs.flat_map(|(top, middle)| Program::ALL.map(|leaf| [top, middle, leaf]));
    let (mut rows, mut failures) = (0, Vec::new());
    for programs in chains {
        let name = programs.map(Program::name).join(">");
        if !name.contains(&options.only) {
            continue;
        }
        if let Some(reason) = programs.windows(2).find_map(|pair| sync_obstacle(pair[0], pair[1])) {
            println!("{name:<26} skipped: {reason}");
            continue;
        }
        let mut cells = Vec::new();
        failures.extend(play(programs, &mut cells).err().map(|error| format!("{name}: {error:#}")));
        print(&name, cells);
        rows += 1;
    }
    ensure!(rows != 0, "there is no such chain");
    super::report(&failures)
}

/// Tests a chain of these programs up to its first failure, and adds a cell for each step.
fn play(programs: [Program; 3], cells: &mut Vec<String>) -> Result<()> {
    let [top, middle, leaf] = programs.map(|program| server(program).try_start());
    let servers = [top?, middle?, leaf?];
    let relays = [Relay::to(servers[TOP].port)?, Relay::to(servers[MIDDLE].port)?];
    let mut chain = Chain { servers, relays, writer: Writer::start(), keys: 0 };
    chain.aim(TOP);
    for step in STEPS {
        if step.feeds && sync_obstacle(programs[MIDDLE], programs[TOP]).is_some() {
            cells.push(String::from("-"));
            continue;
        }
        let syncs = chain.step(step).context(step.name)?;
        cells.push(show(syncs));
        let is_allowed = step.allows(syncs, programs[MIDDLE]);
        ensure!(is_allowed, "{}: {} instead of {}", step.name, show(syncs), show(step.syncs));
    }
    cells.push(chain.keys.to_string());
    for server in &chain.servers {
        ensure!(!server.dir.log().contains("CRITICAL"), "{}: {}", server.name, server.dir.log());
    }
    Ok(())
}

/// Three servers, each of which replicates from the one before it.
struct Chain {
    servers: [Server; 3],
    /// The links to the first two servers.
    relays: [Relay; 2],
    writer: Writer,
    /// How many keys were compared last.
    keys: usize,
}

impl Chain {
    /// Lets the writer write to this server.
    fn aim(&self, primary: usize) {
        let programs = self.servers.each_ref().map(|server| server.options.program);
        let newer = programs[primary] == Program::Valkey && !programs.contains(&Program::Redis);
        self.writer.aim(self.servers[primary].port, newer);
    }

    /// Does a step under load, waits until all are linked again, and compares the data.
    fn step(&mut self, step: &Step) -> Result<[Syncs; 2]> {
        let before = self.syncs()?;
        let before = [TOP, MIDDLE].map(|index| if step.anew[index] { NONE } else { before[index] });
        self.writer.go_on()?;
        (step.run)(self)?;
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
        let primary = self.pause_and_compare()?;
        self.aim(primary);
        // What comes later than it should is counted all the same.
        since(self)
    }

    /// Returns the index of the primary.
    fn pause_and_compare(&mut self) -> Result<usize> {
        let primary = self.servers[..LEAF].iter().position(|server| server.has_role("master"));
        let primary = primary.context("no server is the primary")?;
        self.writer.rest();
        let mut replicas = Vec::from_iter(self.servers.iter().map(Server::address));
        self.keys = compare::check(replicas.remove(primary), &replicas)?;
        Ok(primary)
    }

    fn syncs(&self) -> Result<[Syncs; 2]> {
        let count = |server: &Server| -> Result<Syncs> {
            let mut client = server.connect()?;
            Ok([client.info("sync_full")?.parse()?, client.info("sync_partial_ok")?.parse()?])
        };
        Ok([count(&self.servers[TOP])?, count(&self.servers[MIDDLE])?])
    }

    fn are_linked(&self) -> Result<bool> {
        for server in &self.servers {
            if server.connect()?.info("master_link_status")? == "down" {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn replicate(&self, replica: usize, primary: usize) -> Result<()> {
        let port = self.relays[primary].port;
        self.servers[replica].query(&format!("REPLICAOF 127.0.0.1 {port}")).map(drop)
    }

    fn join(&mut self) -> Result<()> {
        self.replicate(MIDDLE, TOP)?;
        self.servers[MIDDLE].try_wait_for_info("master_link_status", "up")?;
        self.replicate(LEAF, MIDDLE)
    }

    /// Cuts the upper link for longer than the backlog lasts.
    fn outgrow(&mut self) -> Result<()> {
        self.servers[TOP].query("CONFIG SET repl-backlog-size 16384")?;
        self.cut(&[TOP])?;
        self.servers[TOP].query(&format!("CONFIG SET repl-backlog-size {BACKLOG}")).map(drop)
    }

    /// Breaks the links to these servers, and restores them after a while.
    fn cut(&mut self, primaries: &[usize]) -> Result<()> {
        for primary in primaries {
            self.relays[*primary].cut();
        }
        for primary in primaries {
            self.servers[primary + 1].try_wait_for_info("master_link_status", "down")?;
        }
        // Much more than the smallest backlog holds.
        (0..5).try_for_each(|_| self.writer.go_on())?;
        for relay in &self.relays {
            relay.restore();
        }
        Ok(())
    }

    /// Restarts one of the first two servers with its data, on another port.
    fn restart(&mut self, index: usize) -> Result<()> {
        let stopped = &mut self.servers[index];
        stopped.shut_down(&mut stopped.connect()?, "SHUTDOWN SAVE")?;
        let mut options = server(stopped.options.program);
        if index == MIDDLE {
            self.writer.go_on()?;
            options =
                options.args(&["--replicaof", "127.0.0.1", &self.relays[TOP].port.to_string()]);
        }
        stopped.options = options;
        stopped.port = testkit::ports::reserve();
        stopped.try_restart()?;
        self.relays[index].redirect(stopped.port);
        self.aim(TOP);
        self.writer.go_on()
    }

    /// Promotes the middle server with writes paused: a primary that is ahead of it could not
    /// resync partially.
    fn promote(&mut self) -> Result<()> {
        self.pause_and_compare()?;
        self.servers[MIDDLE].query("REPLICAOF NO ONE")?;
        self.aim(MIDDLE);
        self.writer.go_on()?;
        self.replicate(TOP, MIDDLE)
    }

    /// Fails over manually from the middle server to the old primary; WAIT must then count it.
    fn hand_over(&mut self) -> Result<()> {
        let [top, middle, _] = &self.servers;
        middle.query(&format!("FAILOVER TO 127.0.0.1 {} TIMEOUT 20000", top.port))?;
        middle.try_wait_for_info("master_failover_state", "no-failover")?;
        self.aim(TOP);
        let mut connection = top.connect()?;
        connection.expect_ok(&["SET", "waited", "1"])?;
        let replicas = connection.ask("WAIT 1 20000")?;
        ensure!(replicas == "1", "WAIT: {replicas}");
        Ok(())
    }

    /// Promotes the middle server while the client still writes to the old primary, whose last
    /// writes diverge.
    fn split(&mut self) -> Result<()> {
        self.servers[MIDDLE].query("REPLICAOF NO ONE")?;
        self.writer.go_on()?;
        self.aim(MIDDLE);
        self.writer.go_on()?;
        self.replicate(TOP, MIDDLE)
    }
}
