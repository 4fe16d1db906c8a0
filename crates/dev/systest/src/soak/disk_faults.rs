//! Servers whose disk fills up, stalls or becomes read-only. Writers must see the fault and readers
//! must not; acknowledged writes must survive a kill; and writes must resume once there is space.
//! Errors must match those of redis-server, if it is installed.
//!
//! Each server has a small filesystem in a mount namespace, which requires root. `--only full`,
//! `read-only`, `stalled`, `saves` and `words` select one case.

use super::Options;
use super::disk::Disk;
use super::ledger::{Ledger, settle_all, write_all, write_and_kill};
use super::rng::Rng;
use super::servers::server;
use anyhow::{Context, Result, ensure};
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;
use testkit::connection::Connection;
use testkit::{Program, Server, TestDir, try_until, try_wait_until};

const FULL: &str = "-MISCONF Errors writing to the AOF file: No space left on device";
/// What was being written when the disk failed, or came after that.
const READ_ONLY: [&str; 2] = [
    "-MISCONF Errors writing to the AOF file: Input/output error",
    "-MISCONF Errors writing to the AOF file: Read-only file system",
];
/// Writes nothing, and is refused where writes are.
const PROBE: &str = "DEL probe";

type Case = fn(&mut Rng) -> Result<()>;

const CASES: [(&str, Case); 5] = [
    ("full", fill_up),
    ("read-only", turn_read_only),
    ("stalled", stall),
    ("saves", save_on_a_full_disk),
    ("words", compare_words),
];

/// Runs the selected cases for `--rounds` rounds.
pub(crate) fn run(options: &Options) -> Result<()> {
    let mut rng = Rng::new(options.seed);
    let cases = CASES.iter().filter(|(name, _)| name.contains(&options.only));
    for (name, case) in cases {
        for round in 1..=options.rounds {
            case(&mut rng).with_context(|| format!("{name}, round {round}"))?;
        }
        println!("{name}: {} rounds, nothing lost", options.rounds);
    }
    Ok(())
}

/// A server with a disk of its own.
struct Fixture {
    server: Server,
    disk: Disk,
}

impl Fixture {
    fn new(program: Program, arguments: &[&str], disk: fn(&Path) -> Result<Disk>) -> Result<Self> {
        let dir = TestDir::new();
        let disk = disk(&dir.data())?;
        let nsenter = ["nsenter", "--mount", "--target", &disk.holder().to_string()];
        let server = server(program).wrapper(&nsenter).args(arguments).try_start_in(dir)?;
        Ok(Fixture { server, disk })
    }

    fn ask(&self, line: &str) -> Result<String> {
        self.server.connect()?.ask(line)
    }

    /// Waits until writes are taken, or until they are refused in such words.
    fn wait_for(&self, replies: &[&str]) -> Result<()> {
        let mut said = String::new();
        let answered = try_wait_until(&format!("the answer to a write is {replies:?}"), || {
            // The server disconnects a client whose write has an unknown outcome.
            said = self.ask(PROBE).unwrap_or_default();
            Ok(replies.contains(&said.as_str()))
        });
        answered
            .with_context(|| format!("it is {said}; the log:\n{}", self.server.process.log_tail()))
    }

    /// Clients write for a moment, and the server is killed.
    fn live(&mut self, ledgers: &mut [Ledger]) -> Result<()> {
        write_and_kill(ledgers, &mut self.server, |_| {
            sleep(Duration::from_millis(50));
            Ok(())
        })?;
        self.server.try_restart()?;
        settle_all(ledgers, self.server.address())
    }
}

fn fill_up(rng: &mut Rng) -> Result<()> {
    let all = ["everysec", "always", "no"];
    all.iter().try_for_each(|fsync| fill_up_with(fsync, rng).context(*fsync))
}

fn fill_up_with(fsync: &'static str, rng: &mut Rng) -> Result<()> {
    let directives = ["--appendonly", "yes", "--appendfsync", fsync];
    let mut fixture = Fixture::new(Program::Holdfast, &directives, Disk::small)?;
    let (mut ledgers, at) = (Ledger::several(3, rng), fixture.server.address());
    fixture.live(&mut ledgers)?;
    // Writes until every client is rejected or disconnected.
    write_all(&mut ledgers, at, || Ok(()))?;
    fixture.wait_for(&[FULL])?;
    fixture.server.try_wait_for_info("aof_last_write_status", "err")?;
    let size = fixture.ask("DBSIZE")?;
    // What was written last may not be shown.
    let reads = size.parse::<u64>().is_ok() || fsync == "always" && size == FULL;
    ensure!(reads, "DBSIZE: {size}");
    if rng.below(2) == 0 {
        fixture.server.try_restart()?;
        settle_all(&mut ledgers, at).context("started on the full disk")?;
    }
    fixture.disk.remount("size=64m")?;
    fixture.wait_for(&["0"])?;
    settle_all(&mut ledgers, at).context("with room")?;
    fixture.live(&mut ledgers).context("with room, and killed")
}

fn turn_read_only(rng: &mut Rng) -> Result<()> {
    let directives = ["--appendonly", "yes", "--appendfsync", "always"];
    let mut fixture = Fixture::new(Program::Holdfast, &directives, Disk::with_journal)?;
    let (mut ledgers, at) = (Ledger::several(3, rng), fixture.server.address());
    write_all(&mut ledgers, at, || {
        sleep(Duration::from_millis(100));
        fixture.ask("CLIENT KILL TYPE normal")?;
        Ok(())
    })?;
    // Waits for pending fsyncs: Linux would report success for data that this fault discards.
    fixture.server.try_wait_for_info("aof_pending_bio_fsync", "0")?;
    fixture.disk.remount("abort")?;
    let said = fixture.ask("SET probe 1");
    ensure!(said.is_err(), "expected a disconnect, but got: {said:?}");
    fixture.wait_for(&READ_ONLY)?;
    fixture.server.process.kill();
    fixture.disk.repair()?;
    fixture.disk.remount("ro")?;
    fixture.server.respawn()?;
    let (status, log) = (fixture.server.process.try_wait()?, fixture.server.process.log_tail());
    ensure!(!status.success(), "it must not start where it may not write");
    ensure!(log.contains("Read-only file system"), "{log}");
    fixture.disk.remount("rw")?;
    fixture.server.try_restart()?;
    settle_all(&mut ledgers, at)?;
    fixture.live(&mut ledgers)
}

/// Reads must succeed while the disk is stalled.
fn stall(rng: &mut Rng) -> Result<()> {
    let mut fixture =
        Fixture::new(Program::Holdfast, &["--appendonly", "yes"], Disk::with_journal)?;
    let (mut ledgers, at) = (Ledger::several(3, rng), fixture.server.address());
    write_and_kill(&mut ledgers, &mut fixture.server, |server| {
        sleep(Duration::from_millis(50));
        fixture.disk.stall(|| {
            // By now all who write wait for it.
            sleep(Duration::from_millis(50));
            let said = server.query("EXISTS nothing")?;
            ensure!(said == "0", "{said}");
            Ok(())
        })?;
        sleep(Duration::from_millis(50));
        Ok(())
    })?;
    fixture.server.try_restart()?;
    settle_all(&mut ledgers, at)
}

/// A failed save must leave no files that keep the disk full.
fn save_on_a_full_disk(_: &mut Rng) -> Result<()> {
    let mut fixture = Fixture::new(Program::Holdfast, &["--appendonly", "yes"], Disk::small)?;
    write(&mut fixture.server.connect()?, 10)?;
    for (begin, failed) in [
        (&["BGREWRITEAOF"][..], "aof_last_bgrewrite_status"),
        (&["BGSAVE"], "rdb_last_bgsave_status"),
        (&["CONFIG SET appendonly no", "CONFIG SET appendonly yes"], "aof_last_bgrewrite_status"),
    ] {
        fixture.disk.fill()?;
        for line in begin {
            let said = fixture.ask(line)?;
            ensure!(!said.starts_with('-'), "{line}: {said}");
        }
        fixture.server.try_wait_for_info(failed, "err").with_context(|| format!("{begin:?}"))?;
        try_wait_until("nothing half-written is left", || {
            Ok(!fixture.disk.has_temporary_file()?)
        })?;
        fixture.disk.empty()?;
    }
    fixture.server.try_wait_for_info("aof_rewrite_scheduled", "0")?;
    fixture.server.try_wait_for_info("aof_rewrite_in_progress", "0")?;
    fixture.server.try_restart()?;
    let size = fixture.ask("DBSIZE")?;
    ensure!(size == "10", "{size} keys of 10 are there");
    Ok(())
}

fn compare_words(_: &mut Rng) -> Result<()> {
    let ours = Some(refusals(Program::Holdfast)?);
    let redis = Program::Redis.locate().ok().map(|_| refusals(Program::Redis)).transpose()?;
    if redis.is_none() {
        println!("there is no redis-server to compare with");
    }
    ensure!(redis.is_none() || ours == redis, "{ours:#?} is not what Redis says: {redis:#?}");
    Ok(())
}

/// What a server answers to writes when it cannot save, or write its append-only file.
fn refusals(program: Program) -> Result<[String; 4]> {
    let directives = ["--appendonly", "no", "--save", "3600 1"];
    let fixture = Fixture::new(program, &directives, Disk::small)?;
    write(&mut fixture.server.connect()?, 10)?;
    fixture.disk.fill()?;
    fixture.ask("BGSAVE")?;
    fixture.server.try_wait_for_info("rdb_last_bgsave_status", "err")?;
    let unsaved = fixture.ask(PROBE)?;
    fixture.disk.empty()?;
    fixture.ask("BGSAVE")?;
    fixture.server.try_wait_for_info("rdb_last_bgsave_status", "ok")?;
    let saved = fixture.ask(PROBE)?;
    fixture.ask("CONFIG SET appendonly yes")?;
    fixture.server.try_wait_for_info("aof_rewrite_scheduled", "0")?;
    fixture.server.try_wait_for_info("aof_rewrite_in_progress", "0")?;
    fixture.disk.fill()?;
    let unwritten = try_until("a write is refused", || {
        let said = fixture.server.connect().and_then(|mut connection| write(&mut connection, 1));
        Ok(said.ok().filter(|said| said.starts_with('-')))
    })?;
    fixture.disk.empty()?;
    fixture.wait_for(&["0"])?;
    Ok([unsaved, saved, unwritten, fixture.ask("DBSIZE")?])
}

/// Sets so many keys to large values; the last answer.
fn write(connection: &mut Connection, keys: usize) -> Result<String> {
    let value = "x".repeat(30_000);
    let mut said = String::new();
    for key in 0..keys {
        said = connection.ask(&format!("SET {key} {value}"))?;
    }
    Ok(said)
}
