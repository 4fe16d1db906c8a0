//! Archives a deployment's writes continuously, for `backup create --follow` and `mirror`.
//!
//! ```text
//! primary ─► feed ─┐
//! primary ─► feed ─┴► merge ─► writer ─► log segments
//! ```
//!
//! A snapshot is taken over other connections, and tied to a position in the log.

mod feed;
mod merge;
mod shards;
mod writer;

use super::archive::Archive;
use super::manifest::Manifest;
use super::primaries::Seed;
use super::segment::{Cursor, Header, Position};
use super::{Error, Result, create};
use crate::doctor::units;
use merge::{Chunk, Locate};
use signal_hook::consts::{SIGINT, SIGTERM};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{self, Sender};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};
use writer::Writer;

const WAIT_INTERVAL: Duration = Duration::from_millis(20);
/// A snapshot is not begun while the log is further behind than this many milliseconds.
const MAX_LAG_FOR_SNAPSHOT: u64 = 5000;

enum Event {
    Chunk(u64, Chunk),
    Closed(u64, feed::Failure),
    Locate(Locate),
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
    events: Sender<Event>,
    state: Mutex<State>,
    failure: Mutex<Option<Error>>,
}

static CLOCK: AtomicU64 = AtomicU64::new(0);

/// Unix milliseconds, which never decrease.
pub(super) fn now() -> u64 {
    let time = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
    CLOCK.fetch_max(time, Relaxed).max(time)
}

/// Prints a line of the log of a command that keeps running.
pub(super) fn note(text: std::fmt::Arguments<'_>) {
    // A closed standard output stops nothing.
    let line = format!("{}  {}.\n", units::date(now()), text.to_string().trim_end_matches('.'));
    drop(std::io::Write::write_all(&mut std::io::stdout(), line.as_bytes()));
}

impl Follower {
    /// Continues the location's log, or begins one.
    pub(super) fn spawn(
        seed: Seed,
        archive: Archive,
        intervals: [Duration; 2],
    ) -> Result<Arc<Self>> {
        let refused = |error: &dyn std::error::Error| Error::Refused(error.to_string());
        // It may be killed at any time, but as the first process of a container it needs a handler.
        for signal in [SIGINT, SIGTERM] {
            signal_hook::flag::register_conditional_shutdown(
                signal,
                0,
                Arc::new(AtomicBool::new(true)),
            )
            .map_err(|error| refused(&error))?;
        }
        let last = match archive.last_segment()? {
            Some(number) => archive.segment(number)?.header,
            None => {
                Header { log: getrandom::u32().map_err(|it| refused(&it))?, ..Header::default() }
            }
        };
        CLOCK.fetch_max(last.end + 1, Relaxed);
        let (events, receiver) = mpsc::channel();
        let end = if last.end == 0 { now() } else { last.end };
        let (state, failure) = (Mutex::new(State { end, ..State::default() }), Mutex::default());
        let log = last.log;
        let follower = Arc::new(Follower { seed, archive, log, intervals, events, state, failure });
        let shared = Arc::clone(&follower);
        std::thread::spawn(move || {
            let Err(error) = Writer::new(&shared, receiver, last).run();
            *shared.failure.lock().unwrap_or_else(PoisonError::into_inner) = Some(error);
        });
        Ok(follower)
    }

    pub(super) fn state(&self) -> State {
        *self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn update(&self, change: impl FnOnce(&mut State)) {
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
    pub(super) fn snapshot(&self) -> Result<(String, Manifest)> {
        let is_ready = |it: &State| it.generation > 0 && it.lag() < MAX_LAG_FOR_SNAPSHOT;
        let State { generation, gaps, .. } = self.wait_until(is_ready)?;
        let confirm = |manifest: &mut Manifest| {
            let time = manifest.time();
            self.update(|state| state.awaited = time);
            let state = self.wait_until(|it| it.end >= time || it.gaps != gaps)?;
            let is_continued = (state.generation, state.gaps) == (generation, gaps);
            manifest.generation = Some(generation);
            Ok(is_continued)
        };
        create::attempt(&self.seed, &self.archive, Some(&|it| self.locate(it)), confirm)?
            .ok_or_else(|| Error::Refused("slots have moved or a shard has failed over".into()))
    }

    fn locate(&self, cursor: Cursor) -> Option<Position> {
        let (answer, position) = mpsc::channel();
        self.events.send(Event::Locate(Locate { cursor, answer })).ok()?;
        position.recv().ok()
    }
}
