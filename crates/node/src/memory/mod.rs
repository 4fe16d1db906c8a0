//! The limit on memory: what counts towards it, how far it is exceeded, and what is being freed.
//!
//! Where there is too much, keys go by the policy: a few for the command at hand, more from what
//! the turn may spend, and the rest at the ends of this turn and the next ones. `changes/room.rs`
//! evicts them.

mod doctor;
mod oom;
mod report;

pub(crate) use oom::{Granted, Oom};
pub(crate) use report::Figures;

use crate::config;
use crate::scripting::Scripting;
use crate::serving::Serving;
use crate::snapshot::Snapshot;
use crate::stream::Stream;
use machine::{Instant, Letter, Now, Out, Span, Ticket};
use store::evict::Rule;
use store::keyspace::Keyspace;
use store::table::Table;

/// With more samples a choice gets no better, only later.
const MOST_SAMPLES: u32 = 64;
/// After so many reports of the allocator, other threads have freed what they were handed.
const REPORTS: u8 = 3;
/// A few buffers come and go all the time, and count as used either way: what a buffer is at the
/// moment should not move the limit.
const ORDINARY_SPARE: usize = 64 * 1024;

/// What a node knows of its limit on memory.
#[derive(Default)]
pub(crate) struct Memory {
    /// `evicted_keys`.
    evicted: u64,
    /// `used_memory_startup`.
    startup: u64,
    /// Since when there has been too much, if there is, and for how long there was before that.
    exceeded: Option<Instant>,
    exceeded_before: Span,
    /// Keys that may still go in this turn, beyond each command's own.
    left: u32,
    /// When clients were last weighed.
    weighed: Instant,
    /// What the clients take that were closed in this turn and in the last one.
    leaving: [u64; 2],
    /// What a snapshot held that was dropped, and for how many more reports of the allocator other
    /// threads may take to free it.
    settling: (u64, u8),
    /// What other threads are freeing, with its bytes.
    freeing: Vec<(Ticket, u64)>,
    /// How many such jobs have ended: `lazyfreed_objects`.
    freed: u64,
}

/// What takes memory beside the data.
pub(crate) struct Beside<'n> {
    pub(crate) stream: &'n Stream,
    pub(crate) serving: &'n Serving,
    pub(crate) snapshot: &'n Snapshot,
    pub(crate) scripting: &'n Scripting,
    /// Bytes that wait to be written to the AOF.
    pub(crate) aof_buffer: u64,
    /// Bytes that wait to be sent on the cluster bus.
    pub(crate) cluster_links: u64,
}

/// How much there is.
impl Memory {
    /// Notes what is in use before anything is loaded.
    pub(crate) fn start(&mut self, used: u64) {
        self.startup = used;
    }

    /// Bytes in use: what the allocator says or, where it does not tell, what the data takes.
    pub(crate) fn used(keyspace: &Keyspace, out: &Out) -> u64 {
        out.memory().unwrap_or_else(|| data_bytes(keyspace))
    }

    /// By how many bytes the limit is exceeded.
    pub(crate) fn excess(
        &self,
        limit: u64,
        keyspace: &Keyspace,
        beside: &Beside<'_>,
        out: &Out,
    ) -> u64 {
        match out.memory() {
            Some(used) if used <= limit => 0,
            Some(used) => used.saturating_sub(self.not_counted(keyspace, beside, out) + limit),
            None => data_bytes(keyspace).saturating_sub(limit),
        }
    }

    /// Of what the allocator says, what evicting keys would not lessen, or what goes by itself: the
    /// stream that slow replicas need, what a snapshot holds, the AOF buffer, packets for the
    /// cluster bus, buffers kept for later replies, and what is being freed.
    fn not_counted(&self, keyspace: &Keyspace, beside: &Beside<'_>, out: &Out) -> u64 {
        let stream = beside.stream.backlog().map_or(0, |backlog| {
            let kept = backlog.footprint() as u64;
            // Part of it may have left the backlog for the connections of slow replicas. What
            // those queue that are being sent a snapshot is the snapshot's.
            let replicas = beside.serving.replicas().iter();
            let replicas = replicas.filter(|(conn, _)| !beside.snapshot.feeds(*conn));
            let queued = replicas.map(|(conn, _)| out.exclusive(conn) as u64);
            kept.saturating_sub(backlog.limit()) + queued.sum::<u64>()
        });
        let held = keyspace.held_for_snapshot() + keyspace.spare_for_snapshot();
        let held = held + beside.snapshot.waiting(out);
        let snapshot = held as u64 + self.settling.0;
        let freeing: u64 = self.freeing.iter().map(|(_, bytes)| bytes).sum();
        // What goes at this turn's end is as good as gone.
        let freeing = freeing + keyspace.dropped_bytes() as u64;
        let leaving: u64 = self.leaving.iter().sum();
        let spare = out.spare().saturating_sub(ORDINARY_SPARE) as u64;
        stream + snapshot + beside.aof_buffer + beside.cluster_links + freeing + leaving + spare
    }
}

/// What may go.
impl Memory {
    /// At a turn's end: keys may go in the next one, too. How many this one has left.
    pub(crate) fn next_turn(&mut self, tenacity: u32) -> u32 {
        self.leaving = [0, self.leaving[0]];
        std::mem::replace(&mut self.left, keys_a_turn(tenacity))
    }

    /// Changed settings say how many keys may go in this turn.
    pub(crate) fn obey(&mut self, tenacity: u32) {
        self.left = keys_a_turn(tenacity);
    }

    /// Takes what keys may still go in this turn.
    pub(crate) fn take_left(&mut self) -> u32 {
        std::mem::take(&mut self.left)
    }

    /// So many may still go.
    pub(crate) fn set_left(&mut self, left: u32) {
        self.left = left;
    }

    /// Whether clients may be weighed again. With many of them it takes long: it gets a small part
    /// of the time.
    pub(crate) fn may_weigh(&mut self, clients: usize, now: Instant) -> bool {
        let due = now.since(self.weighed) > Span::micros(clients as u64);
        if due {
            self.weighed = now;
        }
        due
    }

    /// Clients were closed that take so much.
    pub(crate) fn closed(&mut self, bytes: u64) {
        self.leaving[0] += bytes;
    }

    /// Keys were evicted, and there is still too much, or there is not.
    pub(crate) fn evicted(&mut self, keys: u32, exceeded: bool, now: Now) {
        self.evicted += u64::from(keys);
        self.set_exceeded(exceeded, now);
    }

    /// There is too much, or there is not any more.
    pub(crate) fn set_exceeded(&mut self, exceeded: bool, now: Now) {
        match (exceeded, self.exceeded) {
            (true, None) => self.exceeded = Some(now.mono),
            (false, Some(since)) => {
                self.exceeded_before.0 += now.mono.since(since).0;
                self.exceeded = None;
            }
            _ => {}
        }
    }
}

/// What is being freed.
impl Memory {
    /// A snapshot was dropped that held so much. Other threads free part of it, some time later.
    pub(crate) fn settle(&mut self, held: u64) {
        self.settling = (held, REPORTS);
    }

    /// The allocator has reported.
    pub(crate) fn reported(&mut self) {
        self.settling.1 = self.settling.1.saturating_sub(1);
        if self.settling.1 == 0 {
            self.settling.0 = 0;
        }
    }

    /// At a turn's end: has another thread free the tables and collections that the data has let go
    /// of. With millions of entries that takes long.
    pub(crate) fn free(&mut self, keyspace: &mut Keyspace, out: &mut Out) {
        let discarded = keyspace.take_discarded();
        if !discarded.is_empty() {
            let bytes = discarded.iter().map(bytes_of).sum();
            let job = out.offload(move |pause| {
                let stayed: usize = discarded.into_iter().map(|table| table.free(pause)).sum();
                Box::new(stayed)
            });
            self.freeing.push((job, bytes));
        }
        let dropped = keyspace.take_dropped();
        if !dropped.is_empty() {
            let bytes = dropped.bytes() as u64;
            let job = out.offload(move |pause| Box::new(dropped.free(pause)));
            self.freeing.push((job, bytes));
        }
    }

    /// Has another thread free something that is no data.
    pub(crate) fn dispose(&mut self, garbage: impl Send + 'static, out: &mut Out) {
        let job = out.offload(move |_| {
            drop(garbage);
            Box::new(0_usize)
        });
        self.freeing.push((job, 0));
    }

    /// Takes the result of a job that was to free something; any other is given back.
    pub(crate) fn freed(
        &mut self,
        ticket: Ticket,
        result: Letter,
        keyspace: &mut Keyspace,
    ) -> Option<Letter> {
        let before = self.freeing.len();
        self.freeing.retain(|(job, _)| *job != ticket);
        if self.freeing.len() == before {
            return Some(result);
        }
        self.freed += 1;
        if let Ok(stayed) = result.downcast::<usize>() {
            keyspace.snapshot().note_orphaned(*stayed);
        }
        None
    }
}

/// What INFO counts.
impl Memory {
    /// `evicted_keys`.
    pub(crate) fn evicted_keys(&self) -> u64 {
        self.evicted
    }

    /// `total_eviction_exceeded_time` and `current_eviction_exceeded_time`, in milliseconds.
    pub(crate) fn exceeded_millis(&self, now: Now) -> [u64; 2] {
        let current = self.exceeded.map_or(Span::default(), |since| now.mono.since(since));
        [(self.exceeded_before.0 + current.0) / 1_000_000, current.0 / 1_000_000]
    }

    /// Starts counting anew, as CONFIG RESETSTAT does.
    pub(crate) fn reset(&mut self) {
        (self.evicted, self.freed) = (0, 0);
        self.exceeded_before = Span::default();
    }
}

/// Which keys go, if any may.
pub(crate) fn rule(config: &config::Config, now: Now) -> Option<Rule> {
    let memory = &config.memory;
    Some(Rule {
        order: memory.policy.order?,
        volatile: memory.policy.volatile,
        samples: memory.samples.min(MOST_SAMPLES),
        stamp: config.stamp(now),
        decay: memory.lfu_decay,
    })
}

fn data_bytes(keyspace: &Keyspace) -> u64 {
    let tables = (0..keyspace.databases()).flat_map(|db| keyspace.tables(db));
    tables.map(|(_, table)| bytes_of(table)).sum()
}

fn bytes_of(table: &Table) -> u64 {
    (table.footprint() + table.overhead()) as u64
}

/// `maxmemory-eviction-tenacity` as keys evicted in a turn: Redis says it in microseconds, fifty a
/// step up to ten and 15 % more a step beyond, of which a key takes about two.
fn keys_a_turn(tenacity: u32) -> u32 {
    match tenacity {
        0..=10 => tenacity * 25,
        11..=99 => (250.0 * 1.15f64.powi(tenacity as i32 - 10)) as u32,
        _ => u32::MAX,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tenacity_grows_and_ends_with_no_bound() {
        let keys: Vec<u32> = (0..=100).map(keys_a_turn).collect();
        assert!(keys.is_sorted());
        assert_eq!((keys[0], keys[10], keys[100]), (0, 250, u32::MAX));
        assert!((900..1100).contains(&keys[20]));
    }
}
