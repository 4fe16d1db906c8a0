//! Archives a deployment's writes continuously, for `backup create --follow` and `mirror`.
//!
//! ```text
//! primary ─► feed ─┐
//! primary ─► feed ─┴► merge ─► writer ─► uploader ─► log segments
//! ```
//!
//! A snapshot is taken over other connections, and tied to a position in the log.

mod feed;
mod merge;
mod shards;
mod spool;
mod stop;
mod uploader;
mod writer;

use super::archive::Archive;
use super::encryption::Keys;
use super::manifest::{LogState, Manifest};
use super::primaries::Seed;
use super::segment::{Cursor, Header};
use super::snapshot::Located;
use super::{Error, Result, clock, create};
use merge::{Chunk, Locate};
use std::sync::mpsc::{self, Sender};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use stop::Stop;
use survey::units;
use uploader::Uploader;
use writer::Writer;

pub(super) use clock::now;

const WAIT_INTERVAL: Duration = Duration::from_millis(20);
/// A snapshot is not begun while the log is further behind than this many milliseconds.
const MAX_LAG_FOR_SNAPSHOT: u64 = 5000;

enum Event {
    Chunk(u64, Chunk),
    Closed(u64, feed::Failure),
    Locate(Locate),
}

/// What happens when the system clock is set back behind the times in the log.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ClockSetBack {
    /// A new generation begins with the system's time, so that a restore can select a time.
    NewGeneration,
    /// The log's times stay ahead. A mirror would need a new copy for a new generation.
    StayAhead,
}

/// How far the log has been written.
#[derive(Clone, Copy, Default)]
pub(super) struct State {
    /// That of the last segment that this process has written; before the first, 0.
    pub(super) generation: u64,
    /// The `end` of that segment.
    pub(super) end: u64,
    /// All commands up to this segment are valid. It may belong to an earlier generation.
    pub(super) confirmed: u64,
    pub(super) gaps: u64,
    /// There has been no write between `end` and this time.
    idle_until: u64,
    /// A snapshot waits for this `end`.
    awaited: u64,
    /// The generation that has a backup. Without one, its writes cannot be restored.
    pub(super) restorable_generation: Option<u64>,
    /// A restore has all writes up to this time.
    pub(super) restorable_until: u64,
}

impl State {
    /// The age of the oldest write that the log may lack, in milliseconds.
    pub(super) fn lag(&self) -> u64 {
        now().saturating_sub(self.end.max(self.idle_until))
    }
}

pub(super) struct Follower {
    pub(super) seed: Seed,
    pub(super) archive: Archive,
    /// See [`Header::log`].
    pub(super) log: u32,
    /// The time between segments, with and without writes.
    intervals: [Duration; 2],
    on_clock_set_back: ClockSetBack,
    /// See [`Header::uptime`]: its value when this process started, and that instant.
    started: (u64, Instant),
    events: Sender<Event>,
    state: Mutex<State>,
    failure: Mutex<Option<Error>>,
}

/// Prints a line of the log of a command that keeps running.
pub(super) fn note(text: std::fmt::Arguments<'_>) {
    let text = text.to_string();
    let line = format!("{}  {}.\n", units::date(clock::system()), text.trim_end_matches('.'));
    // A closed standard output stops nothing.
    drop(std::io::Write::write_all(&mut std::io::stdout(), line.as_bytes()));
}

impl Follower {
    /// Continues the location's log, or begins one.
    pub(super) fn spawn(
        seed: Seed,
        archive: Archive,
        intervals: [Duration; 2],
        on_clock_set_back: ClockSetBack,
    ) -> Result<Arc<Self>> {
        let stop = Stop::register().map_err(Error::refused)?;
        let mut state = State::default();
        let last = spool::upload_left_over(&archive, resume(&archive, &mut state)?)?;
        clock::advance_to(last.end.max(last.latest) + 1);
        state.end = if last.end == 0 { now() } else { last.end };
        let (events, receiver) = mpsc::channel();
        let follower = Arc::new(Follower {
            seed,
            archive,
            log: last.log,
            intervals,
            on_clock_set_back,
            started: (last.uptime, Instant::now()),
            events,
            state: Mutex::new(state),
            failure: Mutex::default(),
        });
        let shared = Arc::clone(&follower);
        std::thread::spawn(move || {
            let uploader = Uploader::spawn(Arc::clone(&shared), stop);
            let Err(error) = Writer::new(&shared, receiver, uploader, last).run();
            *shared.failure.lock().unwrap_or_else(PoisonError::into_inner) = Some(error);
        });
        Ok(follower)
    }

    pub(super) fn state(&self) -> State {
        *self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// See [`Header::uptime`].
    pub(super) fn uptime(&self) -> u64 {
        let (before, instant) = self.started;
        before + instant.elapsed().as_millis() as u64
    }

    pub(super) fn update(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.state.lock().unwrap_or_else(PoisonError::into_inner));
    }

    /// Fails if the log can no longer be written.
    pub(super) fn wait_until(&self, is_done: impl Fn(&State) -> bool) -> Result<State> {
        loop {
            if let Some(error) = self.failure.lock().unwrap_or_else(PoisonError::into_inner).take()
            {
                return Err(Error::Fatal(Box::new(error)));
            }
            match self.state() {
                state if is_done(&state) => return Ok(state),
                _ => std::thread::sleep(WAIT_INTERVAL),
            }
        }
    }

    /// Makes a backup that the log continues, and returns it with its ID.
    pub(super) fn snapshot(&self, scope: create::Scope) -> Result<(String, Manifest)> {
        let is_ready = |state: &State| state.generation > 0 && state.lag() < MAX_LAG_FOR_SNAPSHOT;
        let State { generation, gaps, .. } = self.wait_until(is_ready)?;
        let confirm = |manifest: &mut Manifest| {
            let time = manifest.time();
            self.update(|state| state.awaited = time);
            let state = self.wait_until(|state| state.end >= time || state.gaps != gaps);
            self.update(|state| state.awaited = 0);
            let state = state?;
            manifest.generation = Some(generation);
            manifest.log = Some(LogState { id: self.log, end: state.end, uptime: self.uptime() });
            Ok((state.generation, state.gaps) == (generation, gaps))
        };
        let locate = |cursor| self.locate(cursor);
        create::attempt((&self.seed, scope), &self.archive, Some(&locate), confirm)?
            .ok_or_else(|| Error::Refused("slots have moved or a shard has failed over".into()))
    }

    /// The writer drops a request that it cannot answer.
    fn locate(&self, cursor: Cursor) -> Option<Located> {
        let (answer, located) = mpsc::channel();
        self.events.send(Event::Locate(Locate { cursor, answer })).ok()?;
        located.recv().ok()
    }
}

/// Uploads the segments that an earlier process has left, for a command that cannot reach its
/// source. If the source is gone, they have the only copy of its last writes.
pub(super) fn store_left_over(location: &str) {
    // A directory that does not exist has no log.
    let Ok(archive) = Archive::open(location, false, Keys::default()) else { return };
    let last = resume(&archive, &mut State::default());
    if let Err(error) = last.and_then(|last| spool::upload_left_over(&archive, last)) {
        note(format_args!("Cannot store the writes that may wait in TMPDIR: {error}"));
    }
}

/// The segment after which the log continues. If it has no cursors, a new generation begins.
///
/// That is also the case if the last segments are damaged or missing. Their numbers are not used
/// again, because a backup may refer to positions in them.
fn resume(archive: &Archive, state: &mut State) -> Result<Header> {
    let followed = archive.newest_manifest(|manifest| manifest.generation.is_some())?;
    let needed = followed.map_or(0, |manifest| manifest.positions().1.segment);
    let number = archive.last_segment()?.unwrap_or(0).max(needed);
    let last = match archive.tail(number, 1)? {
        Some(tail) => tail.header,
        None => Header { log: getrandom::u32().map_err(Error::refused)?, ..Header::default() },
    };
    if last.number == number {
        return Ok(last);
    }
    state.gaps += 1;
    note(format_args!("The log has a gap: its segment {} is damaged or missing", last.number + 1));
    Ok(Header { number, cursors: Vec::new(), ..last })
}
