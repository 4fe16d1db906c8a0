//! `cargo systest failover/sentinel`: repeatedly kills, pauses or manually fails over a primary
//! with two replicas and three Sentinels, under continuous writes. Reports the longest write outage
//! and the lost acknowledged writes, for Holdfast and for Redis.
//!
//! A killed server restarts with its old configuration, as under a service manager, and the
//! Sentinels make it a replica. Holdfast must stay within [`Fault::target`].

use super::Options;
use super::servers::server;
use anyhow::{Context, Result, ensure};
use rustix::process::Signal;
use std::time::{Duration, Instant};
use testkit::connection::Connection;
use testkit::measured::median;
use testkit::sentinel::{self, NAME};
use testkit::{Program, Server, ServerOptions, Writers, eventually, lossless, replication};

/// The programs under test, and their names in the table.
const PROGRAMS: [(Program, &str); 2] =
    [(Program::Holdfast, "holdfast"), (Program::Redis, "redis 7.0")];
/// Time enough for every client to find its pace.
const WRITES: usize = 200;
/// How long a client waits for a reply before it asks the Sentinels again.
const REPLY_TIMEOUT: Duration = Duration::from_millis(100);

/// What happens to the primary.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    /// Its process is gone at once.
    Kill,
    /// The process is paused, and resumes after the failover.
    Stop,
    /// A manual failover.
    HandOver,
}

impl Fault {
    const ALL: [Fault; 3] = [Fault::Kill, Fault::Stop, Fault::HandOver];

    fn name(self) -> &'static str {
        match self {
            Fault::Kill => "kill -9",
            Fault::Stop => "SIGSTOP",
            Fault::HandOver => "SENTINEL FAILOVER",
        }
    }

    /// The maximum write outage in seconds, and whether writes may be lost.
    fn target(self, lossless: bool) -> (f64, bool) {
        match self {
            Fault::Kill if lossless => (0.3, false),
            Fault::Stop if lossless => (1.6, false),
            Fault::Kill => (1.0, true),
            Fault::Stop => (3.6, true),
            Fault::HandOver => (0.3, false),
        }
    }
}

/// Runs all faults, and prints a row for each.
pub(crate) fn run(options: &Options) -> Result<()> {
    Program::Redis.locate()?;
    let faults: Vec<Fault> =
        Fault::ALL.into_iter().filter(|fault| fault.name().contains(&options.only)).collect();
    ensure!(!faults.is_empty(), "there is no such row");
    let head: String = PROGRAMS.iter().map(|(_, name)| format!("  {name:>25}")).collect();
    println!("{:<17}{:>7}{head}", "", "");
    let head = format!("  {:>9}{:>9}{:>7}", "median", "worst", "lost").repeat(PROGRAMS.len());
    println!("{:<17}{:>7}{head}", "no writes after", "times");
    let mut misses = Vec::new();
    for fault in faults {
        let rounds = options.rounds.div_ceil(if fault == Fault::Stop { 4 } else { 1 });
        let mut row = format!("{:<17}{rounds:>7}", fault.name());
        for (program, _) in PROGRAMS {
            let lossless = options.lossless && program == Program::Holdfast;
            let (gaps, lost) = play(program, lossless, fault, rounds)
                .with_context(|| format!("{} under {}", fault.name(), program.name()))?;
            let worst = gaps.iter().copied().fold(0.0, f64::max);
            row += &format!("  {:>7.3} s{worst:>7.3} s{lost:>7}", median(gaps));
            let (longest, may_lose) = fault.target(lossless);
            if program == Program::Holdfast && (worst > longest || lost > 0 && !may_lose) {
                let losses = if may_lose { "" } else { ", and no lost write" };
                misses.push(format!("{}: the target is {longest} s at most{losses}", fault.name()));
            }
        }
        println!("{row}");
    }
    super::report(&misses)
}

/// Repeats a fault on a new group. Returns each round's outage in seconds, and the lost writes.
fn play(program: Program, lossless: bool, fault: Fault, rounds: u32) -> Result<(Vec<f64>, usize)> {
    let mut group = Group::start(program, lossless)?;
    let (mut gaps, mut total_lost) = (Vec::new(), 0);
    for round in 1..=rounds {
        let (gap, lost) = once(&mut group, fault).with_context(|| format!("round {round}"))?;
        gaps.push(gap.as_secs_f64());
        total_lost += lost;
    }
    Ok((gaps, total_lost))
}

/// The longest time without a write, and how many were lost.
fn once(group: &mut Group, fault: Fault) -> Result<(Duration, usize)> {
    let old = group.settle()?;
    group.servers[old].query("FLUSHALL")?;
    let sentinels: Vec<_> = group.sentinels.iter().map(Server::address).collect();
    let connect = |address| Connection::with_timeout(REPLY_TIMEOUT, address);
    let writers = Writers::new(|_| sentinel::connect_to_primary(&sentinels, connect))
        .count(4)
        .pause(Duration::from_millis(1));
    let (history, (primary, period)) = writers.during(|history| {
        history.wait_for_writes(WRITES)?;
        let began = Instant::now();
        match fault {
            Fault::Kill => group.servers[old].process.kill(),
            Fault::Stop => group.servers[old].process.signal(Signal::STOP),
            Fault::HandOver => eventually("a manual failover begins", || {
                group.sentinels[0].query(&format!("SENTINEL FAILOVER {NAME}")).map(drop)
            })?,
        }
        for sentinel in &group.sentinels {
            eventually("the Sentinel names another primary", || {
                let named = sentinel::primary_address(&mut sentinel.connect()?)?;
                ensure!(named != group.servers[old].address(), "it names {named:?}");
                Ok(())
            })?;
        }
        history.wait_for_writes(WRITES)?;
        match fault {
            Fault::Kill => group.servers[old].try_restart()?,
            Fault::Stop => group.servers[old].process.signal(Signal::CONT),
            Fault::HandOver => {}
        }
        // Whoever still writes to the old primary learns of the new one by now.
        let primary = group.settle()?;
        history.wait_for_writes(WRITES)?;
        Ok((primary, began..Instant::now()))
    })?;
    let lost = history.count_lost(&mut group.servers[primary].connect()?)?;
    Ok((history.longest_outage(period), lost))
}

/// A primary with two replicas, and three Sentinels.
struct Group {
    servers: Vec<Server>,
    sentinels: Vec<Server>,
    is_lossless: bool,
}

impl Group {
    /// Starts a group without data. In lossless mode, the Sentinels are the witnesses.
    fn start(program: Program, is_lossless: bool) -> Result<Self> {
        // The shared options disable replication PINGs, which keep idle links alive.
        let start = |_| server(program).args(&["--repl-ping-replica-period", "10"]).try_start();
        let servers: Vec<Server> = (0..3).map(start).collect::<Result<_>>()?;
        // A Sentinel asks for a primary's replicas only every ten seconds.
        replication::form(&servers)?;
        let config = format!(
            "sentinel monitor {NAME} 127.0.0.1 {} 2\n\
             sentinel down-after-milliseconds {NAME} 3000\n\
             sentinel failover-timeout {NAME} 10000",
            servers[0].port
        );
        let start = |_| ServerOptions::new(program).sentinel(&config).try_start();
        let sentinels: Vec<Server> = (0..3).map(start).collect::<Result<_>>()?;
        if is_lossless {
            lossless::enable(NAME, 1, &Vec::from_iter(&servers), &[])?;
        }
        Ok(Group { servers, sentinels, is_lossless })
    }

    /// Waits until all servers and Sentinels agree on the primary, and returns its index.
    fn settle(&self) -> Result<usize> {
        eventually("the group recovers", || {
            let primary = replication::primary(&self.servers)?;
            sentinel::check_agreement(&self.sentinels, &self.servers[primary], 2)?;
            if self.is_lossless {
                lossless::check_complete(&self.servers)?;
            }
            Ok(primary)
        })
    }
}
