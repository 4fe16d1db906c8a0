//! Kills a primary with one replica under writes and restarts it at once, as a supervisor does,
//! with a stale RDB file or none. In every second round the replica is paused, so that the primary
//! serves stale data. The replica must then keep its dataset, however much is written.

use super::Options;
use super::servers::server;
use anyhow::{Context, Result, ensure};
use rustix::process::Signal;
use std::thread::sleep;
use std::time::{Duration, Instant};
use testkit::connection::Connection;
use testkit::{Program, Server, Writers, try_until};

/// A round kills within this time, in milliseconds.
const LIFE: u64 = 900;
/// How long a refused primary is written to.
const STEADFAST: Duration = Duration::from_secs(4);

/// Runs `--rounds` rounds.
pub(crate) fn run(options: &Options) -> Result<()> {
    let mut primary = server(Program::Holdfast).try_start()?;
    let replica = server(Program::Holdfast).try_start()?;
    let (mut told, mut back) = (0, Duration::ZERO);
    follow(&replica, &primary)?;
    for round in 1..=options.rounds {
        // Derives the kill time from the round number, to spread kills over the interval.
        let life = Duration::from_millis(u64::from(round) * 619 % LIFE);
        told = told.max(count_for(&mut primary, life, round % 3 == 0)?);
        let killed = Instant::now();
        primary.try_restart()?;
        let count = try_until("it serves", || Ok(count(&primary)))?;
        back = back.max(killed.elapsed());
        ensure!(
            count >= told,
            "round {round}: {count} of {told} acknowledged writes are left; the primary says:\n{}\n\
             and its replica:\n{}",
            primary.process.log_tail(),
            replica.process.log_tail()
        );
        if round % 2 == 0 {
            keeps_what_it_has(&mut primary, &replica, count)
                .with_context(|| format!("round {round}"))?;
        }
    }
    println!("{} rounds, {told} acknowledged writes, 0 lost", options.rounds);
    println!("served again at most {:.1} s after each kill", back.as_secs_f64());
    Ok(())
}

/// The primary comes back with nothing while its replica does not answer, and is written to: the
/// replica keeps its data, and gives it back when it is asked to.
fn keeps_what_it_has(primary: &mut Server, replica: &Server, count: u64) -> Result<()> {
    try_until(
        "the replica has all",
        || Ok(self::count(replica).filter(|theirs| *theirs >= count)),
    )?;
    replica.process.signal(Signal::STOP);
    primary.try_restart()?;
    try_until("it serves", || Ok(self::count(primary)))?;
    replica.process.signal(Signal::CONT);
    let end = Instant::now() + STEADFAST;
    let mut connection = primary.connect()?;
    let lines: Vec<String> =
        (0..100).map(|n| format!("SET other:{n} {}", "x".repeat(400))).collect();
    while Instant::now() < end {
        connection.pipeline(&lines)?;
    }
    let kept = self::count(replica).unwrap_or(0);
    ensure!(kept >= count, "the replica has {kept} of {count} left");
    // An operator has the replica take over, and the other follow it for a moment.
    replica.connect()?.ask("REPLICAOF NO ONE")?;
    follow(primary, replica)?;
    primary.connect()?.ask("REPLICAOF NO ONE")?;
    follow(replica, primary)
}

fn follow(replica: &Server, primary: &Server) -> Result<()> {
    replica.connect()?.ask(&format!("REPLICAOF 127.0.0.1 {}", primary.port))?;
    replica.try_wait_for_info("master_link_status", "up")?;
    // A moment later the primary has noted that it has a replica.
    let id = primary.connect()?.info("master_replid")?;
    let mark = format!("replicas-{}.conf", primary.port);
    let read = || std::fs::read_to_string(primary.dir.file(&mark));
    try_until("it is noted", || Ok(read().ok().filter(|text| text.contains(&id)).map(drop)))
}

/// What the counter says, if it can be read.
fn count(server: &Server) -> Option<u64> {
    let reply = server.connect().and_then(|mut connection| connection.ask("GET count")).ok()?;
    if reply.starts_with('-') { None } else { Some(reply.parse().unwrap_or(0)) }
}

/// Counts up until the server is killed; the last answer.
fn count_for(primary: &mut Server, life: Duration, saves: bool) -> Result<u64> {
    let at = primary.address();
    let writers = Writers::new(|_| Connection::open(at)).increment(["count"]);
    let (history, ()) = writers.stay_after_error_reply().during(|_| {
        sleep(life / 2);
        if saves {
            primary.connect()?.ask("BGSAVE")?;
        }
        sleep(life / 2);
        primary.process.kill();
        Ok(())
    })?;
    Ok(history.counter("count"))
}
