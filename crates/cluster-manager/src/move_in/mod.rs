//! `import --proxy`: brings the data of several servers into a cluster while clients write to them
//! through proxies, which then switch.
//!
//! Each server is followed as a replica follows it. Its snapshot is restored in the cluster; its
//! stream only tells which keys have changed, and these are copied again, round after round.
//! Running the stream's commands instead would fail for keys of several slots, and lose keys that
//! expire in the cluster before their new time to live arrives. The last round runs while the
//! proxies hold their clients: see [`proxy::Marks`].

mod changes;
mod peer;
mod plan;
mod source;
mod switch;
mod target;

use super::talk::Talk;
use super::{Desk, import};
use crate::Error;
use admin::Address;
use plan::Plan;
use serde_json::json;
use source::{Source, Tally};
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::{Duration, Instant};
use switch::Switch;
use target::Target;

/// After a round as short as this, clients are held for the next one.
const SHORT: Duration = Duration::from_millis(50);
/// Or after one as short as this, if rounds do not get shorter.
const BEARABLE: Duration = Duration::from_secs(5);
/// So many rounds may fail to get shorter.
const STALLED: usize = 3;
/// How often progress is drawn.
const FRAME: Duration = Duration::from_millis(100);

/// Moves a pool into the cluster of this node.
pub(super) fn run(desk: &mut Desk<'_>, seed: &Address) -> Result<bool, Error> {
    let options = desk.options;
    let plan = Plan::new(options)?;
    let (pool, cluster) = (&plan.pool, admin::text(seed));
    desk.talk.line(format!(">>> Moving pool {pool} into cluster {cluster}"));
    let picture = import::sound_picture(desk, seed)?;
    let target = || Target::open(&picture, &options.access);
    let mut switch = Switch::new(&plan, target()?)?;
    let sources = (0..plan.servers.len()).map(|index| Source::open(&plan, index, target()?));
    let mut sources = sources.collect::<Result<Vec<_>, Error>>()?;
    let width = sources.iter().map(|source| source.name().len()).max().unwrap_or(0);
    for source in &sources {
        desk.talk.line(format!("    {:width$} {:>12} keys", source.name(), source.size));
    }
    if options.manner.dry_run {
        return Ok(true);
    }
    let unswitched =
        |error| Error::Finding(format!("[ERR] {error}\n*** The pool's servers go on serving."));
    switch.rehearse().map_err(unswitched)?;
    let tally = copy(&mut sources, options.transfer.replace, &desk.talk).map_err(unswitched)?;
    let (keys, strays) = (tally.keys.into_inner(), tally.strays.into_inner());
    if strays > 0 {
        desk.talk.line(format!("*** Left behind: {strays} keys where the pool does not look."));
    }
    catch_up(&mut sources, &desk.talk).map_err(unswitched)?;
    let began = Instant::now();
    let held = switch.hold().map_err(unswitched)?;
    each(&mut sources, Source::finish).map_err(unswitched)?;
    switch.commit(held).map_err(Error::Finding)?;
    let waited = began.elapsed().as_millis() as u64;
    desk.talk.line(format!("[OK] The cluster serves pool {pool}. Clients waited {waited} ms."));
    desk.talk.line("*** Now take 'servers' out of the pool in each proxy's file, and send SIGHUP.");
    desk.result(|| json!({ "imported": keys, "left": strays, "held_ms": waited }));
    Ok(true)
}

/// Restores all snapshots.
fn copy(sources: &mut [Source<'_>], replace: bool, talk: &Talk) -> Result<Tally, String> {
    talk.line(">>> Copying their snapshots");
    let (tally, began) = (Tally::default(), Instant::now());
    let total: u64 = sources.iter().map(|source| source.size).sum();
    let draw = |end| {
        let done = tally.keys.load(Relaxed) + tally.strays.load(Relaxed);
        let rate = done as f64 / began.elapsed().as_secs_f64().max(0.001);
        let bar = super::talk::bar(done as usize, total as usize);
        talk.part(&format!("\r{bar} {done}/{total} keys, {rate:.0} keys/s  {end}"));
    };
    thread::scope(|scope| {
        let work = scope.spawn(|| each(sources, |source| source.copy_snapshot(replace, &tally)));
        while talk.draws() {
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

/// Copies what has changed until that takes no longer than clients can be held.
fn catch_up(sources: &mut [Source<'_>], talk: &Talk) -> Result<(), String> {
    talk.line(">>> Copying what has changed meanwhile");
    let (mut best, mut stalled) = (Duration::MAX, 0);
    loop {
        let began = Instant::now();
        let keys: usize = each(sources, Source::copy_changes)?.into_iter().sum();
        let took = began.elapsed();
        talk.line(format!("    {keys:>12} keys in {} ms", took.as_millis()));
        stalled = if took < best / 10 * 9 { 0 } else { stalled + 1 };
        best = best.min(took);
        if took <= SHORT || stalled == STALLED && took <= BEARABLE {
            return Ok(());
        }
        if stalled == STALLED {
            let why = "Clients change more than can be copied in five seconds";
            return Err(format!("{why}. Try again when they write less."));
        }
    }
}

/// Does something for all servers at the same time.
fn each<'p, T: Send>(
    sources: &mut [Source<'p>],
    work: impl Fn(&mut Source<'p>) -> Result<T, String> + Sync,
) -> Result<Vec<T>, String> {
    thread::scope(|scope| {
        let all: Vec<_> = sources.iter_mut().map(|source| scope.spawn(|| work(source))).collect();
        all.into_iter().map(|one| one.join().expect("a panic ends the process")).collect()
    })
}
