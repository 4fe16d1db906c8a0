//! The load generator of one thread: many connections, each with one pipeline in flight.

use super::error::Error;
use super::options::{Load, Target};
use super::reply::{self, Reply, next};
use super::targets::{Node, TargetNodes, open_connection, register};
use super::workload::Template;
use client::Stream;
use hdrhistogram::Histogram;
use machine::Rng;
use mio::{Events, Interest, Poll};
use std::io::{self, Read, Write};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// A server that does not reply within this time has failed.
const REPLY_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a cluster may take to serve again.
const FAILOVER: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(100);
/// Latencies are kept up to a minute, in microseconds.
const LONGEST: u64 = 60_000_000;

/// What one thread is to do.
pub(crate) struct Work<'a> {
    pub(crate) target: &'a Target,
    pub(crate) load: &'a Load,
    pub(crate) template: &'a Template,
    pub(crate) clients: usize,
    /// Connections of earlier threads, used to spread all connections evenly over the nodes.
    pub(crate) before: usize,
    pub(crate) requests: u64,
    /// Significant digits of latencies.
    pub(crate) digits: u8,
    pub(crate) tally: &'a Tally,
    pub(crate) stop: &'a AtomicBool,
}

/// What all threads have done so far.
#[derive(Default)]
pub(crate) struct Tally {
    pub(crate) requests: AtomicU64,
    /// The sum of their latencies, in microseconds.
    pub(crate) micros: AtomicU64,
}

/// The results of a run.
pub(crate) struct Outcome {
    /// Microseconds.
    pub(crate) latencies: Histogram<u64>,
    /// Requests retried after a redirect or a lost connection.
    pub(crate) repeated: u64,
    /// From the first request to the last reply.
    pub(crate) took: Duration,
}

impl Outcome {
    /// Creates an empty result.
    pub(crate) fn new(digits: u8) -> Self {
        let latencies = Histogram::new_with_max(LONGEST, digits).expect("the bounds are in order");
        Outcome { latencies, repeated: 0, took: Duration::ZERO }
    }
}

struct Link {
    stream: Stream,
    /// Which of the nodes it leads to.
    node: usize,
    out: Vec<u8>,
    written: usize,
    /// Replies still to come.
    awaited: usize,
    input: Vec<u8>,
    sent_at: Instant,
}

/// The state of a pipeline after a read.
enum Progress {
    Waiting,
    /// The pipeline is answered.
    Done,
    /// The topology changed; this many requests must be retried.
    Moved(usize),
}

/// Runs the work.
pub(crate) fn run(work: &Work<'_>) -> Result<Outcome, Error> {
    Generator::new(work)?.run()
}

struct Generator<'a> {
    work: &'a Work<'a>,
    spread: TargetNodes,
    poll: Poll,
    links: Vec<Option<Link>>,
    /// Requests not sent yet.
    left: u64,
    done: u64,
    rng: Rng,
    outcome: Outcome,
    last_reply: Instant,
    /// The slot map is out of date.
    stale: bool,
}

impl<'a> Generator<'a> {
    fn new(work: &'a Work<'a>) -> Result<Self, Error> {
        Ok(Generator {
            work,
            spread: TargetNodes::new(work.target)?,
            poll: Poll::new()?,
            links: Vec::new(),
            left: work.requests,
            done: 0,
            rng: Rng::new(getrandom::u64().map_err(io::Error::other)?),
            outcome: Outcome::new(work.digits),
            last_reply: Instant::now(),
            stale: false,
        })
    }

    fn run(mut self) -> Result<Outcome, Error> {
        for index in 0..self.work.clients {
            // In a cluster, a primary may have failed since the previous test.
            let link =
                self.connect(index).map(Some).or_else(|error| self.lost(error).map(|()| None))?;
            self.links.push(link);
        }
        let began = Instant::now();
        self.last_reply = began;
        if !self.stale {
            self.begin_all()?;
        }
        self.recover()?;
        let mut events = Events::with_capacity(1024);
        while self.done < self.work.requests && !self.work.stop.load(Relaxed) {
            match self.poll.poll(&mut events, Some(Duration::from_millis(250))) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                result => result?,
            }
            let ready: Vec<usize> = events.iter().map(|event| event.token().0).collect();
            for index in ready {
                self.serve(index)?;
                if self.stale {
                    self.recover()?;
                    break;
                }
            }
            if self.last_reply.elapsed() > REPLY_TIMEOUT {
                return Err(Error::Timeout(REPLY_TIMEOUT.as_secs()));
            }
        }
        self.outcome.took = began.elapsed();
        Ok(self.outcome)
    }

    fn connect(&mut self, index: usize) -> Result<Link, Error> {
        let node = (self.work.before + index) % self.spread.nodes.len();
        let connection = open_connection(self.work.target, &self.spread.nodes[node].endpoint)?;
        let stream =
            register(connection, &self.poll, index, Interest::READABLE | Interest::WRITABLE)?;
        let (out, input) = (Vec::new(), Vec::new());
        Ok(Link { stream, node, out, written: 0, awaited: 0, input, sent_at: Instant::now() })
    }

    /// Sends the next pipeline over a connection, if anything is left to be sent.
    fn begin(&mut self, index: usize) -> Result<(), Error> {
        let count = self.left.min(self.work.load.pipeline as u64);
        self.left -= count;
        let Some(link) = &mut self.links[index] else { return Ok(()) };
        link.out.clear();
        link.written = 0;
        link.awaited = count as usize;
        let Node { tags, .. } = &self.spread.nodes[link.node];
        for _ in 0..count {
            let rng = &mut self.rng;
            let tag = (!tags.is_empty()).then(|| tags[rng.below(tags.len() as u64) as usize]);
            let draw = self.work.load.range.map(|range| move || rng.below(range));
            self.work.template.append(&mut link.out, tag.as_ref(), draw);
        }
        link.sent_at = Instant::now();
        self.write(index)
    }

    fn serve(&mut self, index: usize) -> Result<(), Error> {
        self.write(index)?;
        let Some(link) = &mut self.links[index] else { return Ok(()) };
        if link.awaited == 0 {
            return Ok(());
        }
        let before = link.awaited;
        let cluster = self.work.target.cluster;
        let mut micros = 0;
        let result = link.read(cluster, |latency| {
            self.outcome.latencies.saturating_record(latency);
            micros += latency;
        });
        let answered = before - link.awaited;
        let again = if let Ok(Progress::Moved(again)) = &result { *again } else { 0 };
        let counted = (answered - again) as u64;
        self.done += counted;
        self.work.tally.requests.fetch_add(counted, Relaxed);
        self.work.tally.micros.fetch_add(micros, Relaxed);
        if counted > 0 {
            self.last_reply = Instant::now();
        }
        match result {
            Ok(Progress::Waiting) => Ok(()),
            Ok(Progress::Done) if self.work.load.keep_alive || self.left == 0 => self.begin(index),
            Ok(Progress::Done) => {
                self.links[index] = None;
                match self.connect(index) {
                    Ok(link) => self.links[index] = Some(link),
                    Err(error) => return self.lost(error),
                }
                self.begin(index)
            }
            Ok(Progress::Moved(_)) => {
                self.stale = true;
                Ok(())
            }
            Err(error) => self.lost(error),
        }
    }

    fn write(&mut self, index: usize) -> Result<(), Error> {
        self.links[index].as_mut().map_or(Ok(()), Link::write).or_else(|error| self.lost(error))
    }

    /// Handles a lost connection, which is fatal without `--cluster`.
    fn lost(&mut self, error: Error) -> Result<(), Error> {
        if !self.work.target.cluster || matches!(error, Error::Reply(_) | Error::Protocol(_)) {
            return Err(error);
        }
        self.stale = true;
        Ok(())
    }

    fn begin_all(&mut self) -> Result<(), Error> {
        (0..self.links.len()).try_for_each(|index| self.begin(index))
    }

    /// Reloads the slot map, reconnects and retries the requests that were in flight.
    fn recover(&mut self) -> Result<(), Error> {
        while self.stale {
            let late = self.last_reply.elapsed() > FAILOVER || self.work.stop.load(Relaxed);
            self.stale = false;
            self.links.iter_mut().for_each(|link| *link = None);
            let repeated = self.work.requests - self.done - self.left;
            self.outcome.repeated += repeated;
            self.left += repeated;
            // CLUSTERDOWN replies are immediate, so avoid a busy loop.
            std::thread::sleep(PAUSE);
            match self.reconnect() {
                Ok(()) => self.begin_all()?,
                Err(error) if late => return Err(error),
                Err(_) => self.stale = true,
            }
        }
        Ok(())
    }

    fn reconnect(&mut self) -> Result<(), Error> {
        self.spread.refresh(self.work.target)?;
        for index in 0..self.links.len() {
            self.links[index] = Some(self.connect(index)?);
        }
        Ok(())
    }
}

impl Link {
    fn write(&mut self) -> Result<(), Error> {
        while self.written < self.out.len() {
            match self.stream.write(&self.out[self.written..]) {
                Ok(n) => self.written += n,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(Error::Write(error)),
            }
        }
        Ok(())
    }

    /// Reads replies and calls `answered` with the latency of each success, in microseconds.
    fn read(&mut self, cluster: bool, mut answered: impl FnMut(u64)) -> Result<Progress, Error> {
        let mut buffer = [0; 64 << 10];
        let mut again = 0;
        loop {
            match self.stream.read(&mut buffer) {
                Ok(0) => return Err(Error::Closed),
                Ok(n) => self.input.extend_from_slice(&buffer[..n]),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) => return Err(error.into()),
            }
            let micros = self.sent_at.elapsed().as_micros() as u64;
            let mut at = 0;
            while let Some((reply, length)) = next(&self.input[at..])? {
                match reply {
                    Reply::Push => {}
                    _ if self.awaited == 0 => {
                        return Err(Error::Protocol("a reply too many"));
                    }
                    Reply::Good => {
                        self.awaited -= 1;
                        answered(micros);
                    }
                    Reply::Moved if cluster => {
                        self.awaited -= 1;
                        again += 1;
                    }
                    Reply::Moved | Reply::Error => {
                        return Err(Error::Reply(reply::error(&self.input[at..at + length])));
                    }
                }
                at += length;
            }
            self.input.drain(..at);
            if self.awaited == 0 && self.input.is_empty() {
                break;
            }
        }
        match (again, self.awaited) {
            (0, 0) => Ok(Progress::Done),
            (0, _) => Ok(Progress::Waiting),
            (again, _) => Ok(Progress::Moved(again)),
        }
    }
}
