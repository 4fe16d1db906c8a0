//! Servers whose disk fills up, stalls or cannot be written to. Who writes hears of it, who reads
//! does not; nothing acknowledged is missing after a kill; and with room again writes go on by
//! themselves. What is refused is refused in Redis's words, if there is a redis-server to compare
//! with.
//!
//! Each server has a small disk of its own, in a mount namespace, for which one has to be root.
//! `--only full`, `read-only`, `stalled`, `saves` and `words` play one of the cases.

use super::Options;
use super::chance::Chance;
use super::disk::Disk;
use super::ledger::{Ledger, settle_all, write_all};
use super::member::{Kind, Member, Programs};
use anyhow::{Context, Result, ensure};
use std::thread::sleep;
use std::time::Duration;
use testkit::connection::Connection;
use testkit::ports;
use testkit::server::try_until;

const FULL: &str = "-MISCONF Errors writing to the AOF file: No space left on device";
/// What was being written when the disk failed, or came after that.
const READ_ONLY: [&str; 2] = [
    "-MISCONF Errors writing to the AOF file: Input/output error",
    "-MISCONF Errors writing to the AOF file: Read-only file system",
];
/// Writes nothing, and is refused where writes are.
const PROBE: &str = "DEL probe";

type Case = fn(&Options, &mut Chance) -> Result<()>;

const CASES: [(&str, Case); 5] = [
    ("full", fill_up),
    ("read-only", turn_read_only),
    ("stalled", stall),
    ("saves", save_on_a_full_disk),
    ("words", compare_words),
];

/// Plays each case as often as the options want, or those that they name.
pub(crate) fn run(options: &Options) -> Result<()> {
    let mut chance = Chance::new(options.seed);
    let cases = CASES.iter().filter(|(name, _)| name.contains(&options.only));
    for (name, case) in cases {
        for round in 1..=options.rounds {
            case(options, &mut chance).with_context(|| format!("{name}, round {round}"))?;
        }
        println!("{name}: {} rounds, nothing lost", options.rounds);
    }
    Ok(())
}

/// A server with a disk of its own, and what it was started with.
struct Place {
    server: Member,
    programs: Programs,
    directives: Vec<&'static str>,
    disk: Disk,
}

impl Place {
    /// None: there is no program of this kind.
    fn new(
        options: &Options,
        kind: Kind,
        directives: &[&'static str],
        disk: impl FnOnce(u16) -> Result<Disk>,
    ) -> Result<Option<Self>> {
        let port = ports::reserve();
        let disk = disk(port)?;
        let programs = Programs::on_disks_of(&options.ours, disk.holder())?;
        if !programs.has(kind) {
            return Ok(None);
        }
        let server = Member::start_at(&programs, kind, port, directives)?;
        Ok(Some(Place { server, programs, directives: directives.to_vec(), disk }))
    }

    fn ours(
        options: &Options,
        directives: &[&'static str],
        disk: impl FnOnce(u16) -> Result<Disk>,
    ) -> Result<Self> {
        Self::new(options, Kind::Holdfast, directives, disk)?.context("ours is there")
    }

    fn ask(&self, line: &str) -> Result<String> {
        self.server.connect()?.ask(line)
    }

    /// Waits until a field of INFO is as said.
    fn wait(&self, field: &str, value: &str) -> Result<()> {
        try_until(&format!("{field} is {value}"), || {
            Ok((self.server.connect()?.info(field)? == value).then_some(()))
        })
    }

    /// Waits until writes are taken, or until they are refused in such words.
    fn wait_for(&self, replies: &[&str]) -> Result<()> {
        let mut said = String::new();
        let answered = try_until(&format!("the answer to a write is {replies:?}"), || {
            // Who cannot know what became of a write is hung up on.
            said = self.ask(PROBE).unwrap_or_default();
            Ok(replies.contains(&said.as_str()).then_some(()))
        });
        answered.with_context(|| format!("it is {said}; the log:\n{}", self.server.tail()))
    }

    fn kill_and_start(&mut self) -> Result<()> {
        self.server.kill()?;
        self.server.again_here(&self.programs, &self.directives)
    }

    /// Clients write for a moment, and the server is killed.
    fn live(&mut self, ledgers: &mut [Ledger]) -> Result<()> {
        let at = self.server.at();
        let refused = write_all(ledgers, at, || {
            sleep(Duration::from_millis(50));
            self.server.kill()
        })?;
        ensure!(refused.is_none(), "a write was refused: {refused:?}");
        self.server.again_here(&self.programs, &self.directives)?;
        settle_all(ledgers, at)
    }
}

fn ledgers(chance: &mut Chance) -> Vec<Ledger> {
    (0..3).map(|writer| Ledger::new(format!("w{writer}"), chance.fork())).collect()
}

fn fill_up(options: &Options, chance: &mut Chance) -> Result<()> {
    let all = ["everysec", "always", "no"];
    all.iter().try_for_each(|fsync| fill_up_with(options, fsync, chance).context(*fsync))
}

fn fill_up_with(options: &Options, fsync: &'static str, chance: &mut Chance) -> Result<()> {
    let directives = ["--appendonly", "yes", "--appendfsync", fsync];
    let mut place = Place::ours(options, &directives, Disk::small)?;
    let (mut ledgers, at) = (ledgers(chance), place.server.at());
    place.live(&mut ledgers)?;
    // Until all are refused, or hung up on.
    write_all(&mut ledgers, at, || Ok(()))?;
    place.wait_for(&[FULL])?;
    place.wait("aof_last_write_status", "err")?;
    let size = place.ask("DBSIZE")?;
    // What was written last may not be shown.
    let reads = size.parse::<u64>().is_ok() || fsync == "always" && size == FULL;
    ensure!(reads, "DBSIZE: {size}");
    if chance.below(2) == 0 {
        place.kill_and_start()?;
        settle_all(&mut ledgers, at).context("started on the full disk")?;
    }
    place.disk.remount("size=64m")?;
    place.wait_for(&["0"])?;
    settle_all(&mut ledgers, at).context("with room")?;
    place.live(&mut ledgers).context("with room, and killed")
}

fn turn_read_only(options: &Options, chance: &mut Chance) -> Result<()> {
    let directives = ["--appendonly", "yes", "--appendfsync", "always"];
    let mut place = Place::ours(options, &directives, Disk::with_journal)?;
    let (mut ledgers, at) = (ledgers(chance), place.server.at());
    write_all(&mut ledgers, at, || {
        sleep(Duration::from_millis(100));
        place.ask("CLIENT KILL TYPE normal")?;
        Ok(())
    })?;
    // Nothing is being synced meanwhile: Linux confirms what comes to nothing because of this.
    place.wait("aof_pending_bio_fsync", "0")?;
    place.disk.remount("abort")?;
    let said = place.ask("SET probe 1");
    ensure!(said.is_err(), "nobody knows what became of it, but: {said:?}");
    place.wait_for(&READ_ONLY)?;
    place.server.kill()?;
    place.disk.mend()?;
    place.disk.remount("ro")?;
    place.server.begin_again(&place.programs, &place.directives)?;
    ensure!(!place.server.wait()?.success(), "it must not start where it may not write");
    ensure!(place.server.tail().contains("Read-only file system"), "{}", place.server.tail());
    place.disk.remount("rw")?;
    place.server.again_here(&place.programs, &place.directives)?;
    settle_all(&mut ledgers, at)?;
    place.live(&mut ledgers)
}

/// While the disk does not answer, reads do.
fn stall(options: &Options, chance: &mut Chance) -> Result<()> {
    let mut place = Place::ours(options, &["--appendonly", "yes"], Disk::with_journal)?;
    let (mut ledgers, at) = (ledgers(chance), place.server.at());
    let refused = write_all(&mut ledgers, at, || {
        sleep(Duration::from_millis(50));
        place.disk.stall(|| {
            // By now all who write wait for it.
            sleep(Duration::from_millis(50));
            let said = place.ask("EXISTS nothing")?;
            ensure!(said == "0", "{said}");
            Ok(())
        })?;
        sleep(Duration::from_millis(50));
        place.server.kill()
    })?;
    ensure!(refused.is_none(), "a write was refused: {refused:?}");
    place.server.again_here(&place.programs, &place.directives)?;
    settle_all(&mut ledgers, at)
}

/// What fails leaves nothing that keeps the disk full.
fn save_on_a_full_disk(options: &Options, _: &mut Chance) -> Result<()> {
    let mut place = Place::ours(options, &["--appendonly", "yes"], Disk::small)?;
    write(&mut place.server.connect()?, 10)?;
    for (begin, failed) in [
        (&["BGREWRITEAOF"][..], "aof_last_bgrewrite_status"),
        (&["BGSAVE"], "rdb_last_bgsave_status"),
        (&["CONFIG SET appendonly no", "CONFIG SET appendonly yes"], "aof_last_bgrewrite_status"),
    ] {
        place.disk.fill()?;
        for line in begin {
            let said = place.ask(line)?;
            ensure!(!said.starts_with('-'), "{line}: {said}");
        }
        place.wait(failed, "err").with_context(|| format!("{begin:?}"))?;
        try_until("nothing half-written is left", || {
            let names = place.disk.names()?;
            let left = |name: &String| name.starts_with("temp-") || name.ends_with(".tmp");
            Ok((!names.iter().any(left)).then_some(()))
        })?;
        place.disk.empty()?;
    }
    place.wait("aof_rewrite_scheduled", "0")?;
    place.wait("aof_rewrite_in_progress", "0")?;
    place.kill_and_start()?;
    let size = place.ask("DBSIZE")?;
    ensure!(size == "10", "{size} keys of 10 are there");
    Ok(())
}

fn compare_words(options: &Options, _: &mut Chance) -> Result<()> {
    let (ours, redis) = (refusals(options, Kind::Holdfast)?, refusals(options, Kind::Redis)?);
    if redis.is_none() {
        println!("there is no redis-server to compare with");
    }
    ensure!(redis.is_none() || ours == redis, "{ours:#?} is not what Redis says: {redis:#?}");
    Ok(())
}

/// What a server answers to writes when it cannot save, or write its append-only file; none if
/// there is no such server.
fn refusals(options: &Options, kind: Kind) -> Result<Option<[String; 4]>> {
    let directives = ["--appendonly", "no", "--save", "3600 1"];
    let Some(place) = Place::new(options, kind, &directives, Disk::small)? else {
        return Ok(None);
    };
    write(&mut place.server.connect()?, 10)?;
    place.disk.fill()?;
    place.ask("BGSAVE")?;
    place.wait("rdb_last_bgsave_status", "err")?;
    let unsaved = place.ask(PROBE)?;
    place.disk.empty()?;
    place.ask("BGSAVE")?;
    place.wait("rdb_last_bgsave_status", "ok")?;
    let saved = place.ask(PROBE)?;
    place.ask("CONFIG SET appendonly yes")?;
    place.wait("aof_rewrite_scheduled", "0")?;
    place.wait("aof_rewrite_in_progress", "0")?;
    place.disk.fill()?;
    let unwritten = try_until("a write is refused", || {
        let said = place.server.connect().and_then(|mut talk| write(&mut talk, 1));
        Ok(said.ok().filter(|said| said.starts_with('-')))
    })?;
    place.disk.empty()?;
    place.wait_for(&["0"])?;
    Ok(Some([unsaved, saved, unwritten, place.ask("DBSIZE")?]))
}

/// Sets so many keys to large values; the last answer.
fn write(talk: &mut Connection, keys: usize) -> Result<String> {
    let value = "x".repeat(30_000);
    let mut said = String::new();
    for key in 0..keys {
        said = talk.ask(&format!("SET {key} {value}"))?;
    }
    Ok(said)
}
