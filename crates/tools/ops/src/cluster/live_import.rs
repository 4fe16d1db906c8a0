//! `import --proxy`: live import of a pool of servers into a cluster. Clients keep writing through
//! proxies, which switch to the cluster at the end.
//!
//! The tool connects to each server as a replica and restores its snapshot in the cluster. The
//! replication stream only identifies changed keys, which are copied again in rounds. Replaying its
//! commands would fail for cross-slot keys, and would lose keys that expire in the cluster before
//! their new TTL arrives. The last round runs while the proxies pause their clients: see
//! [`proxy::MigrationMarkers`].

mod changes;
mod plan;
mod source;
mod switch;

use super::console::Console;
use super::{Context, inspect};
use crate::cluster::Error;
use plan::Plan;
use planner::Address;
use serde::Serialize;
use source::{Source, Tally};
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::{Duration, Instant};
use switch::Switch;
use transfer::discard::Proof;
use transfer::target::Target;

/// After a round this short, clients are paused for the final one.
const SHORT_ROUND: Duration = Duration::from_millis(50);
/// The longest acceptable round once rounds have stopped getting shorter.
const MAX_FINAL_ROUND: Duration = Duration::from_secs(5);
/// How many consecutive rounds may fail to get shorter.
const MAX_STALLED_ROUNDS: usize = 3;
/// How often progress is drawn.
const FRAME: Duration = Duration::from_millis(100);

/// The output of `--cluster-json`.
#[derive(Serialize)]
struct ImportJson {
    imported: u64,
    left: u64,
    held_ms: u64,
}

/// Imports a pool into the cluster that `seed` belongs to.
pub(super) fn run(cx: &mut Context<'_>, seed: &Address) -> Result<bool, Error> {
    let options = cx.options;
    let plan = Plan::new(options)?;
    let (pool, cluster) = (&plan.pool, planner::text(seed));
    cx.console.line(format!(">>> Moving pool {pool} into cluster {cluster}"));
    let topology = inspect::load_checked(cx, seed, "importing")?;
    let connector = options.access.connector(options.access.nodes.clone());
    let shards =
        || topology.primaries().map(|node| (cx.session.endpoint(&node.address()), &node.slots));
    let target = || Target::open("import", shards(), &connector);
    let mut switch = Switch::new(&plan, target()?)?;
    let sources = (0..plan.servers.len()).map(|index| Source::open(&plan, index, target()?));
    let mut sources = sources.collect::<Result<Vec<_>, Error>>()?;
    let width = sources.iter().map(|source| source.name().len()).max().unwrap_or(0);
    for source in &sources {
        cx.console.line(format!("    {:width$} {:>12} keys", source.name(), source.size));
    }
    if options.output.dry_run {
        return Ok(true);
    }
    let unswitched =
        |error| Error::Finding(format!("[ERR] {error}\n*** The pool's servers keep serving."));
    switch.check_proxies().map_err(unswitched)?;
    let replace = Proof::requested(options.transfer.replace);
    let tally = copy(&mut sources, replace.as_ref(), &cx.console).map_err(unswitched)?;
    let (keys, strays) = (tally.keys.into_inner(), tally.strays.into_inner());
    if strays > 0 {
        cx.console.line(format!("*** Left behind: {strays} keys stored on the wrong server."));
    }
    catch_up(&mut sources, &cx.console).map_err(unswitched)?;
    let began = Instant::now();
    let held = switch.hold().map_err(unswitched)?;
    each(&mut sources, Source::finish).map_err(unswitched)?;
    switch.commit(held).map_err(Error::Finding)?;
    let waited = began.elapsed().as_millis() as u64;
    cx.console.line(format!("[OK] The cluster serves pool {pool}. Clients waited {waited} ms."));
    cx.console
        .line("*** Now take 'servers' out of the pool in each proxy's file, and send SIGHUP.");
    cx.result(|| ImportJson { imported: keys, left: strays, held_ms: waited });
    Ok(true)
}

/// Restores all snapshots.
fn copy(
    sources: &mut [Source<'_>],
    replace: Option<&Proof>,
    console: &Console,
) -> Result<Tally, String> {
    console.line(">>> Copying their snapshots");
    let (tally, began) = (Tally::default(), Instant::now());
    let total: u64 = sources.iter().map(|source| source.size).sum();
    let draw = |end| {
        let done = tally.keys.load(Relaxed) + tally.strays.load(Relaxed);
        let rate = done as f64 / began.elapsed().as_secs_f64().max(0.001);
        let bar = client::table::bar(done as usize, total as usize);
        console.part(&format!("\r{bar} {done}/{total} keys, {rate:.0} keys/s  {end}"));
    };
    thread::scope(|scope| {
        let work = scope.spawn(|| each(sources, |source| source.copy_snapshot(replace, &tally)));
        while console.can_draw_progress() {
            thread::sleep(FRAME);
            if work.is_finished() {
                draw("\n");
                break;
            }
            draw("");
        }
        work.join().expect("a panic ends the process")
    })?;
    Ok(tally)
}

/// Copies changed keys in rounds, until a round is short enough to pause clients for.
fn catch_up(sources: &mut [Source<'_>], console: &Console) -> Result<(), String> {
    console.line(">>> Copying what has changed meanwhile");
    let (mut best, mut stalled) = (Duration::MAX, 0);
    loop {
        let began = Instant::now();
        let keys: usize = each(sources, Source::copy_changes)?.into_iter().sum();
        let took = began.elapsed();
        console.line(format!("    {keys:>12} keys in {} ms", took.as_millis()));
        stalled = if took < best / 10 * 9 { 0 } else { stalled + 1 };
        best = best.min(took);
        if took <= SHORT_ROUND || stalled == MAX_STALLED_ROUNDS && took <= MAX_FINAL_ROUND {
            return Ok(());
        }
        if stalled == MAX_STALLED_ROUNDS {
            let why = "Catching up with client writes takes more than 5 seconds";
            return Err(format!("{why}. Try again when the write load is lower."));
        }
    }
}

/// Runs `work` on all sources in parallel.
fn each<'p, T: Send>(
    sources: &mut [Source<'p>],
    work: impl Fn(&mut Source<'p>) -> Result<T, String> + Sync,
) -> Result<Vec<T>, String> {
    thread::scope(|scope| {
        let all: Vec<_> = sources.iter_mut().map(|source| scope.spawn(|| work(source))).collect();
        all.into_iter().map(|one| one.join().expect("a panic ends the process")).collect()
    })
}
