//! Kills a server with AOF at random times under a mixed write load, and restarts it. Every
//! acknowledged write must survive, no unsent write may appear, and transactions must be atomic.
//!
//! Half of the kills occur during a rewrite or a save, as shown by the log; some occur during
//! startup. The seed determines the random choices, but not process timing.

use super::Options;
use super::ledger::{self, Ledger};
use super::rng::Rng;
use super::servers::server;
use anyhow::{Context, Result};
use std::thread::sleep;
use std::time::{Duration, Instant};
use testkit::{Program, ServerOptions};

/// The number of concurrent writers.
const WRITERS: usize = 4;
/// The maximum duration of the initial writes to a server, in microseconds.
const LIFE: usize = 60_000;
/// The delay per key during a rewrite or a save, in microseconds.
const SLOW: [&str; 3] = ["0", "20", "100"];
/// About as many keys as there are.
const KEYS: usize = 2000;
/// A rewrite takes about this long besides, in microseconds.
const REWRITE: usize = 6000;
/// The approximate startup time, in microseconds.
const START: usize = 15_000;

/// The log lines at the start and end of a rewrite or a save.
const REWRITES: [&str; 2] = ["Creating AOF incr file", "AOF rewrite finished successfully"];
const SAVES: [&str; 2] = ["Background saving started", "Background saving terminated"];

/// Counts of what the kills interrupted.
#[derive(Default)]
struct Totals {
    rewrites: u32,
    saves: u32,
    starts: u32,
    /// Automatic rewrites.
    automatic: usize,
    slowest: Duration,
}

/// Runs `--rounds` rounds.
pub(crate) fn run(options: &Options) -> Result<()> {
    let mut rng = Rng::new(options.seed);
    let mut ledgers = Ledger::several(WRITERS, &mut rng);
    let (mut slow, mut totals) = (SLOW[0], Totals::default());
    let mut server = server_options(0, slow).try_start()?;
    for round in 1..=options.rounds {
        let seen = server.dir.log().len();
        ledger::write_and_kill(&mut ledgers, &mut server, |server| {
            sleep(Duration::from_micros(rng.below(LIFE) as u64));
            if (totals.rewrites + totals.saves) * 2 < round {
                server.connect()?.ask(totals.rarer())?;
                let time = REWRITE + slow.parse::<usize>()? * KEYS;
                sleep(Duration::from_micros(rng.below(time) as u64));
            }
            Ok(())
        })?;
        totals.note(&server.dir.log()[seen..]);
        slow = SLOW[rng.below(SLOW.len())];
        server.options = server_options(round, slow);
        if rng.below(8) == 0 {
            server.respawn()?;
            sleep(Duration::from_micros(rng.below(START) as u64));
            server.process.kill();
            totals.starts += 1;
        }
        let began = Instant::now();
        server.try_restart()?;
        totals.slowest = totals.slowest.max(began.elapsed());
        let settled = ledger::settle_all(&mut ledgers, server.address());
        settled.with_context(|| {
            format!("round {round}; the server says:\n{}", server.process.log_tail())
        })?;
        if round % 100 == 0 {
            totals.print(round, &ledgers);
        }
    }
    println!("the whole:");
    totals.print(options.rounds, &ledgers);
    Ok(())
}

fn server_options(round: u32, slow: &str) -> ServerOptions {
    let fsync = ["everysec", "always", "no"][round as usize % 3];
    let [log, sync] = [["--appendonly", "yes"], ["--appendfsync", fsync]];
    let [size, slow] = [["--auto-aof-rewrite-min-size", "300kb"], ["--rdb-key-save-delay", slow]];
    server(Program::Holdfast).args(&[log, sync, size, slow].concat())
}

impl Totals {
    /// Updates the counts from the log of one server process.
    fn note(&mut self, log: &str) {
        let in_the_middle = |[begins, ends]: [&str; 2]| log.rfind(begins) > log.rfind(ends);
        self.rewrites += u32::from(in_the_middle(REWRITES));
        self.saves += u32::from(in_the_middle(SAVES));
        self.automatic += log.matches("Starting automatic rewriting").count();
    }

    /// The command whose operation has been interrupted less often.
    fn rarer(&self) -> &'static str {
        if self.saves < self.rewrites { "BGSAVE" } else { "BGREWRITEAOF" }
    }

    fn print(&self, rounds: u32, ledgers: &[Ledger]) {
        let sum = |count: fn(&Ledger) -> u64| ledgers.iter().map(count).sum::<u64>();
        let (writes, more) = (sum(|ledger| ledger.acknowledged), sum(|ledger| ledger.unanswered));
        let Totals { rewrites, saves, starts, automatic, slowest } = self;
        println!(
            "{rounds} kills, {rewrites} of them in a rewrite and {saves} in a save; {starts} more \
             in a start; {automatic} automatic rewrites; {writes} acknowledged writes, 0 lost, and \
             {more} that were not answered; served again after at most {:.2} s",
            slowest.as_secs_f64()
        );
    }
}
