//! The clients of a round, and the check of their history.
//!
//! Each server has a writer and two readers on its own host. They never look for another server,
//! so they use theirs whenever it acts as a primary, rightly or not. Every write creates a new key.

use super::shard::{HASH_TAG, HOSTS, PASSWORD};
use crate::lan::Lan;
use anyhow::Result;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::sleep;
use std::time::{Duration, Instant};
use testkit::connection::{Address, Connection, text};
use testkit::{Server, in_parallel, try_wait_until, with_load};
use wire::value::Value;

/// The pause after a request that a primary has served, and after any other.
const PAUSE: Duration = Duration::from_millis(5);
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// The result of a round.
#[derive(Clone, Copy, Debug)]
pub(super) struct Outcome {
    /// The acknowledged writes, and how many of them are missing.
    pub(super) writes: usize,
    pub(super) lost: usize,
    /// Keys that a primary returned, and that are missing.
    pub(super) read_then_lost: usize,
    /// Reads on a primary that missed a key which had already been acknowledged or read.
    pub(super) stale_reads: usize,
    /// The longest time between two acknowledged writes.
    pub(super) outage: Duration,
}

impl Outcome {
    /// Whether the guarantee held.
    pub(super) fn is_clean(self) -> bool {
        self.lost + self.read_then_lost + self.stale_reads == 0
    }
}

/// What the clients of a round have seen.
#[derive(Default)]
pub(super) struct History {
    acknowledged: Vec<(Instant, String)>,
    read: BTreeSet<String>,
    stale_reads: usize,
    /// The key that was last acknowledged or read.
    newest: Option<String>,
    /// By server, the key that its writer sent last.
    pending: [Option<String>; 3],
}

impl History {
    /// Looks for every key on the primary.
    pub(super) fn check(&self, primary: &Server) -> Result<Outcome> {
        let gaps = self.acknowledged.windows(2).map(|pair| pair[1].0 - pair[0].0);
        let written: Vec<_> = self.acknowledged.iter().map(|(_, key)| key).collect();
        let mut primary = primary.connect()?;
        Ok(Outcome {
            writes: self.acknowledged.len(),
            lost: primary.count_missing(&written)?,
            read_then_lost: primary.count_missing(&Vec::from_iter(&self.read))?,
            stale_reads: self.stale_reads,
            outage: gaps.max().unwrap_or_default(),
        })
    }
}

/// Runs the clients of these servers for as long as `action` takes.
pub(super) fn during(
    lan: &Lan,
    servers: &[Address],
    round: u32,
    action: impl FnOnce(&Clients) -> Result<()>,
) -> Result<History> {
    let clients = Clients { round, history: Mutex::default() };
    let jobs = [Job::Write, Job::ReadPending, Job::ReadNewest];
    let all = (0..servers.len()).flat_map(|server| jobs.map(|job| (server, job)));
    let load = |stop: &AtomicBool| {
        in_parallel(all, |(server, job)| {
            lan.inside(HOSTS[server], || {
                clients.run(job, server, servers[server], stop);
                Ok(())
            })
        })
    };
    with_load(load, || action(&clients))?;
    Ok(clients.history.into_inner().unwrap_or_else(PoisonError::into_inner))
}

/// The state that the running clients share.
pub(super) struct Clients {
    round: u32,
    history: Mutex<History>,
}

/// What a client does repeatedly.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Job {
    Write,
    /// Reads the key that is being written, which must survive if the server returns it.
    ReadPending,
    /// Reads the newest key that any client has seen, which the server must have.
    ReadNewest,
}

impl Job {
    fn timeout(self) -> Duration {
        match self {
            // Outlasts the fault, in case a deposed primary releases the replies that it held.
            Job::Write | Job::ReadPending => Duration::from_secs(10),
            // Leaves a deposed primary a request that is newer than its successor's first write.
            Job::ReadNewest => Duration::from_millis(200),
        }
    }
}

impl Clients {
    /// Waits until so many more writes are acknowledged.
    pub(super) fn wait_for_writes(&self, more: usize) -> Result<()> {
        let target = self.history().acknowledged.len() + more;
        try_wait_until(
            "writes are acknowledged",
            || Ok(self.history().acknowledged.len() >= target),
        )
    }

    fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn run(&self, job: Job, server: usize, address: Address, stop: &AtomicBool) {
        let mut link = Link::new(address, job.timeout());
        for count in (0_u64..).take_while(|_| !stop.load(Relaxed)) {
            let served = match job {
                Job::Write => self.write(&mut link, server, count),
                Job::ReadPending | Job::ReadNewest => self.read(&mut link, job, server),
            };
            sleep(if served.is_some() { PAUSE } else { RETRY_PAUSE });
        }
    }

    fn write(&self, link: &mut Link, server: usize, count: u64) -> Option<()> {
        let key = format!("{HASH_TAG}{}:{server}:{count}", self.round);
        self.history().pending[server] = Some(key.clone());
        let [reply] = link.pipeline([&format!("SET {key} 1")])?;
        (text(&reply) == "OK").then(|| {
            let mut history = self.history();
            history.newest = Some(key.clone());
            history.acknowledged.push((Instant::now(), key));
        })
    }

    fn read(&self, link: &mut Link, job: Job, server: usize) -> Option<()> {
        let key = match job {
            Job::ReadNewest => self.history().newest.clone(),
            _ => self.history().pending[server].clone(),
        }?;
        // A replica may return stale data, so only reads on a primary count.
        let [before, value, after] = link.pipeline(["ROLE", &format!("GET {key}"), "ROLE"])?;
        if !is_primary(&before) || !is_primary(&after) {
            return None;
        }
        let mut history = self.history();
        match value {
            Value::Null => history.stale_reads += usize::from(job == Job::ReadNewest),
            Value::Bulk(_) => {
                if job == Job::ReadPending {
                    history.newest = Some(key.clone());
                }
                history.read.insert(key);
            }
            _ => return None,
        }
        Some(())
    }
}

fn is_primary(role: &Value) -> bool {
    matches!(role, Value::Array(words) if words.first().is_some_and(|word| text(word) == "master"))
}

/// A connection that is reopened after a failure.
struct Link {
    address: Address,
    timeout: Duration,
    connection: Option<Connection>,
}

impl Link {
    fn new(address: Address, timeout: Duration) -> Self {
        Link { address, timeout, connection: None }
    }

    /// Returns the replies, unless the connection fails. AUTH is part of the first pipeline, so
    /// that a paused server has the requests when it resumes.
    fn pipeline<const N: usize>(&mut self, lines: [&str; N]) -> Option<[Value; N]> {
        let auth = format!("AUTH {PASSWORD}");
        let mut lines = lines.to_vec();
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => {
                lines.insert(0, &auth);
                Connection::with_timeout(self.timeout, self.address).ok()?
            }
        };
        let mut replies = connection.pipeline(&lines).ok()?;
        self.connection = Some(connection);
        replies.split_off(lines.len() - N).try_into().ok()
    }
}
