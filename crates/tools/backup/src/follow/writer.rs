//! The thread that merges the feeds and writes the log, one generation after another.

use super::merge::{self, Gap, Log, Stream};
use super::shards::{Shard, Shards};
use super::uploader::Uploader;
use super::{ClockSetBack, Event, Follower, note, now};
use crate::segment::Header;
use crate::{Error, Result, clock, create};
use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};
use survey::{name, units};

/// A segment is written as soon as it has this many bytes.
const SEGMENT_BYTES: usize = 8 << 20;
const TICK: Duration = Duration::from_millis(50);
/// For how long after a GIVE its target is looked for at a high rate.
const URGENT_MS: u64 = 1000;
/// After a gap, the slots must stay in place for this long: resharding would cause the next one.
const QUIET_TIME: Duration = Duration::from_secs(1);
/// By how many milliseconds the times of a backup's log may be ahead of the system clock.
const MAX_AHEAD_MS: u64 = 5000;

pub(super) struct Writer<'w> {
    follower: &'w Follower,
    events: Receiver<Event>,
    uploader: Uploader,
    /// The last segment, which the location may not have yet.
    last: Header,
    written_at: Instant,
    /// The segments that no `end` covers yet, with the latest time in each.
    unconfirmed: VecDeque<(u64, u64)>,
}

impl<'w> Writer<'w> {
    pub(super) fn new(
        follower: &'w Follower,
        events: Receiver<Event>,
        uploader: Uploader,
        last: Header,
    ) -> Self {
        let (written_at, unconfirmed) = (Instant::now(), [(last.number, now())].into());
        Writer { follower, events, uploader, last, written_at, unconfirmed }
    }

    pub(super) fn run(&mut self) -> Result<Infallible> {
        let mut shards = match self.last.cursors.clone() {
            cursors if cursors.is_empty() => self.start()?,
            cursors => Shards::new(cursors, self.follower.events.clone()),
        };
        loop {
            let gap = self.follow(shards)?;
            self.uploader.flush()?;
            if self.uploader.is_stopping() {
                return self.uploader.flush_and_exit();
            }
            if self.follower.state().generation == 0 {
                self.yield_to_other_writer()?;
            }
            self.follower.update(|state| state.gaps += 1);
            let time = units::exact_date(self.follower.state().end);
            note(format_args!("The log has a gap after {time}: {gap}."));
            if self.is_clock_set_back() {
                self.reset_clock();
            }
            let mut reported = String::new();
            shards = loop {
                match self.start_when_quiet() {
                    Ok(shards) => break shards,
                    Err(error) if error.to_string() == reported => {}
                    Err(error) => {
                        reported = error.to_string();
                        note(format_args!("Cannot continue yet: {reported}."));
                    }
                }
            };
        }
    }

    fn is_clock_set_back(&self) -> bool {
        self.follower.on_clock_set_back == ClockSetBack::NewGeneration
            && clock::ahead() > MAX_AHEAD_MS
    }

    /// Returns to the system's time. The lag stays what it is.
    fn reset_clock(&self) {
        self.follower.update(|state| {
            let step = clock::reset();
            for time in [&mut state.end, &mut state.idle_until, &mut state.restorable_until] {
                *time = time.saturating_sub(step);
            }
        });
    }

    /// This may be another deployment's log. If its writer is running, that adds a segment soon.
    fn yield_to_other_writer(&self) -> Result<()> {
        let age = Duration::from_millis(now().saturating_sub(self.last.end));
        std::thread::sleep((self.follower.intervals[1] + QUIET_TIME).saturating_sub(age));
        let archive = &self.follower.archive;
        let is_alone = archive.last_segment()?.is_none_or(|number| number <= self.last.number);
        is_alone.then_some(()).ok_or_else(|| archive.other_writer())
    }

    fn start_when_quiet(&mut self) -> Result<Shards> {
        // Requests to locate a snapshot are refused.
        self.events.try_iter().for_each(drop);
        let before = self.follower.seed.primaries();
        std::thread::sleep(QUIET_TIME);
        if !before?.is_unchanged(&self.follower.seed.primaries()?) {
            return Err(Error::Refused("slots are being migrated".into()));
        }
        self.start()
    }

    /// Begins a generation.
    fn start(&mut self) -> Result<Shards> {
        let Follower { seed, archive, events, .. } = self.follower;
        let primaries = seed.primaries()?;
        create::check_source(archive, &primaries.name)?;
        let mut shards = Shards::new(Vec::new(), events.clone());
        shards.start(&primaries, seed).map_err(Error::Server)?;
        (self.last.generation, self.last.end) = (self.last.number + 1, 0);
        self.last.transfers.clear();
        self.unconfirmed.clear();
        Ok(shards)
    }

    fn follow(&mut self, mut shards: Shards) -> Result<Gap> {
        let (number, transfers) = (self.last.number + 1, self.last.transfers.clone());
        let mut log = Log { number, transfers, latest: now(), ..Log::default() };
        loop {
            let merged = self.merge(&mut shards, &mut log);
            let end = merge::end(shards.streams(), &log).max(self.last.end);
            let has_news = log.body.count > 0 || end > self.last.end;
            let is_awaited = log.latest.max(self.follower.state().awaited) > self.last.end;
            // Fewer and larger segments let a slow location catch up.
            let interval =
                self.follower.intervals[usize::from(!is_awaited || !self.uploader.is_idle()?)];
            let is_stopping = self.uploader.is_stopping();
            let is_due = self.written_at.elapsed() >= interval || merged.is_err() || is_stopping;
            if has_news && is_due || log.body.bytes.len() >= SEGMENT_BYTES {
                self.write(&shards, &mut log, end)?;
            }
            if is_stopping {
                self.uploader.flush_and_exit()?;
            }
            let idle_until =
                if !self.uploader.is_idle()? || is_awaited || merged.is_err() { 0 } else { end };
            self.publish(idle_until);
            if let Err(gap) = merged {
                return Ok(gap);
            }
            // The first segment shows that the later times are not those of another writer.
            if self.is_clock_set_back() && self.last.number >= number {
                return Ok(Gap::Clock(units::duration(clock::ahead())));
            }
        }
    }

    fn publish(&self, idle_until: u64) {
        self.follower.update(|state| {
            state.idle_until = idle_until;
            if state.restorable_generation == Some(self.last.generation) {
                let stored = self.last.end.min(state.end);
                state.restorable_until = state.restorable_until.max(stored).max(idle_until);
            }
        });
    }

    /// Handles the next event.
    fn merge(&mut self, shards: &mut Shards, log: &mut Log) -> std::result::Result<(), Gap> {
        match self.events.recv_timeout(TICK) {
            Ok(Event::Chunk(id, chunk)) => {
                if let Some(Shard { stream, link: Some(link) }) = shards.by_link(id) {
                    link.is_waiting = true;
                    stream.receive(chunk);
                }
            }
            Ok(Event::Closed(id, failure)) => {
                if let Some(Shard { stream, link }) = shards.by_link(id) {
                    stream.locate = None;
                    let address = link.take().map(|link| name(&link.address)).unwrap_or_default();
                    note(format_args!("Lost {address}: {failure}."));
                }
            }
            Ok(Event::Locate(locate)) => {
                let is_source = |shard: &&mut Shard| {
                    shard.link.is_some() && shard.stream.cursor.replid == locate.cursor.replid
                };
                if let Some(shard) = shards.all.iter_mut().find(is_source) {
                    shard.stream.locate = Some(locate);
                }
            }
            // The tick has passed.
            Err(_) => {}
        }
        let mut streams: Vec<_> = shards.all.iter_mut().map(|shard| &mut shard.stream).collect();
        merge::advance(&mut streams, log)?;
        for shard in shards.all.iter_mut().filter(|shard| !shard.stream.is_waiting()) {
            if let Some(link) = shard.link.as_mut().filter(|link| link.is_waiting) {
                // A feed that has ended sends `Closed`.
                link.is_waiting = link.credits.send(()).is_err();
            }
        }
        let is_urgent = log.transfers.iter().any(|transfer| now() < transfer.time + URGENT_MS);
        shards.repair(&self.follower.seed, is_urgent)
    }

    fn write(&mut self, shards: &Shards, log: &mut Log, end: u64) -> Result<()> {
        let header = Header {
            number: log.number,
            end,
            latest: log.latest,
            uptime: self.follower.uptime(),
            memory: shards.streams().map(|stream| stream.poll.memory).sum(),
            keys: shards.streams().map(Stream::keys).sum(),
            recipients: self.follower.archive.keys.recipients(),
            events: std::mem::take(&mut log.events),
            cursors: shards.streams().map(|stream| stream.cursor.clone()).collect(),
            transfers: log.transfers.clone(),
            ..self.last
        };
        let bytes = std::mem::take(&mut log.body).encode(&header, &self.follower.archive.keys);
        let bytes = bytes.map_err(|error| Error::File("a new segment".into(), error))?;
        self.written_at = Instant::now();
        self.unconfirmed.push_back((header.number, log.latest));
        let count = self.unconfirmed.iter().take_while(|(_, latest)| *latest <= end).count();
        let confirmed = self.unconfirmed.drain(..count).next_back().map(|(number, _)| number);
        self.uploader.send(header.clone(), confirmed, bytes)?;
        (self.last, log.number) = (header, log.number + 1);
        Ok(())
    }
}
