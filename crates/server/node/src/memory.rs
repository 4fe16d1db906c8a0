//! `maxmemory` accounting: what counts towards the limit, the eviction budget, and background
//! freeing.
//!
//! Over the limit, keys are evicted according to the policy: a few for the current command, more
//! from the event-loop iteration's budget, and the rest at the end of this and later iterations.
//! The node's eviction code performs the deletions.

mod allowance;
mod defrag;
mod doctor;
mod growth;
mod info;
mod oom_score;
mod reserve;

pub(crate) use allowance::{Allowance, is_far_above, with_slack};
use defrag::Defragmenter;
use growth::Growth;
pub(crate) use info::MemoryStats;
pub(crate) use oom_score::{OomScore, ScoreResult};
pub(crate) use reserve::QueueEffect;
use reserve::Reserve;

use crate::primary::ReplicaLinks;
use crate::replication_stream::ReplicationStream;
use crate::scripting::Scripting;
use crate::slot_jobs::ExportLink;
use crate::snapshot::Snapshot;
use machine::{AnyMessage, Instant, Job, Now, Out, Span, Ticket};
use store::evict::EvictionPolicy;
use store::keyspace::Keyspace;
use store::table::Table;

/// More samples only slow eviction down without improving it.
const MAX_SAMPLES: u32 = 64;
/// Background freeing is assumed complete after this many allocator reports.
const SETTLE_REPORTS: u8 = 3;
/// This many bytes of spare buffers always count as used, so that their turnover does not move the
/// limit.
const ORDINARY_SPARE: usize = 64 * 1024;

/// The node's `maxmemory` state and counters.
#[derive(Default)]
pub(crate) struct Memory {
    /// `evicted_keys`.
    evicted: u64,
    /// `used_memory_startup`.
    startup: u64,
    /// When the limit was exceeded, if it still is, and the total duration of earlier periods.
    exceeded: Option<Instant>,
    exceeded_before: Span,
    /// How many more keys may be evicted in this event-loop iteration, beyond each command's own.
    eviction_budget: u32,
    /// The memory of clients closed in this event-loop iteration and the previous one.
    leaving: [u64; 2],
    /// Bytes held by an aborted snapshot, and the allocator reports left until they count as freed.
    settling: (u64, u8),
    /// Background free jobs, with their sizes in bytes.
    freeing: Vec<(Ticket, u64)>,
    /// How many such jobs have ended: `lazyfreed_objects`.
    freed: u64,
    defrag: Defragmenter,
    reserve: Reserve,
    growth: Growth,
    /// The bytes that counted against `maxmemory` at the last measurement.
    counted: u64,
    /// A limit that applies instead of a lower `maxmemory`, or 0.
    raised_limit: u64,
}

/// The components other than the keyspace that use memory.
pub(crate) struct MemoryUsers<'n> {
    pub(crate) stream: &'n ReplicationStream,
    pub(crate) replica_links: &'n ReplicaLinks,
    pub(crate) snapshot: &'n Snapshot,
    pub(crate) scripting: &'n Scripting,
    /// Bytes that wait to be written to the AOF.
    pub(crate) aof_buffer: u64,
    /// Bytes that wait to be sent on the cluster bus.
    pub(crate) cluster_links: u64,
    /// Bytes that the long requests are expected to take while they run.
    pub(crate) long_read: u64,
    /// The link of an outgoing slot migration.
    pub(crate) export_link: Option<&'n ExportLink>,
}

/// Memory usage.
impl Memory {
    /// The state of active defragmentation.
    #[inline]
    pub(crate) fn defrag(&self) -> &Defragmenter {
        &self.defrag
    }

    /// The same, to advance it.
    pub(crate) fn defrag_mut(&mut self) -> &mut Defragmenter {
        &mut self.defrag
    }

    /// The memory above `maxmemory` for the consumers of queues.
    #[inline]
    pub(crate) fn reserve_mut(&mut self) -> &mut Reserve {
        &mut self.reserve
    }

    /// Which keys are growing.
    pub(crate) fn growth(&self) -> &Growth {
        &self.growth
    }

    /// Measures that while over a quarter of `limit` is in use, ten times a second.
    pub(crate) fn measure_growth(
        &mut self,
        limit: u64,
        keyspace: &Keyspace,
        now: Instant,
        out: &Out,
    ) {
        if limit > 0 && Memory::used(keyspace, out) > limit / 4 {
            self.growth.tick(keyspace, now);
        } else {
            self.growth = Growth::default();
        }
    }

    /// Records `used_memory_startup`.
    pub(crate) fn start(&mut self, used: u64) {
        self.startup = used;
    }

    /// Returns the bytes in use according to the allocator, or the dataset size if it does not
    /// report.
    pub(crate) fn used(keyspace: &Keyspace, out: &Out) -> u64 {
        out.memory().unwrap_or_else(|| data_bytes(keyspace))
    }

    /// Measures the bytes that count against `maxmemory`.
    pub(crate) fn count(&self, keyspace: &Keyspace, users: &MemoryUsers<'_>, out: &Out) -> u64 {
        self.excess(0, keyspace, users, out)
    }

    pub(crate) fn counted(&self) -> u64 {
        self.counted
    }

    pub(crate) fn set_counted(&mut self, bytes: u64) {
        self.counted = bytes;
    }

    #[inline]
    pub(crate) fn raised_limit(&self) -> u64 {
        self.raised_limit
    }

    pub(crate) fn set_raised_limit(&mut self, bytes: u64) {
        self.raised_limit = bytes;
    }

    /// By how many bytes the limit is exceeded.
    pub(crate) fn excess(
        &self,
        limit: u64,
        keyspace: &Keyspace,
        users: &MemoryUsers<'_>,
        out: &Out,
    ) -> u64 {
        match out.memory() {
            Some(used) if used <= limit => 0,
            Some(used) => used.saturating_sub(self.not_counted(keyspace, users, out) + limit),
            None => data_bytes(keyspace).saturating_sub(limit),
        }
    }

    /// Returns `mem_not_counted_for_evict`, the memory that eviction cannot reduce or that is
    /// released anyway: backlog retained for slow replicas, snapshot data, the AOF buffer, cluster
    /// bus packets, spare reply buffers, a reply that is being built, pending frees and, as in
    /// Redis, the Lua VMs.
    fn not_counted(&self, keyspace: &Keyspace, users: &MemoryUsers<'_>, out: &Out) -> u64 {
        let stream = users.stream.backlog().map_or(0, |backlog| {
            let kept = backlog.footprint() as u64;
            // Slow replicas' queues may hold chunks that have left the backlog. The queues of
            // replicas that receive a snapshot are counted with the snapshot.
            let replicas = users.replica_links.replicas().readers();
            let replicas = replicas.filter(|(conn, _)| !users.snapshot.feeds(*conn));
            let queued = replicas.map(|(conn, _)| out.exclusive(conn) as u64);
            kept.saturating_sub(backlog.limit()) + queued.sum::<u64>()
        });
        let held = keyspace.held_for_snapshot() + keyspace.spare_for_snapshot();
        let held = held + users.snapshot.waiting(out);
        let snapshot = held as u64 + self.settling.0;
        let freeing: u64 = self.freeing.iter().map(|(_, bytes)| bytes).sum();
        // Memory released at the end of this iteration counts as freed.
        let freeing = freeing + keyspace.dropped_bytes() as u64;
        let leaving: u64 = self.leaving.iter().sum();
        let spare = out.spare().saturating_sub(ORDINARY_SPARE) as u64;
        let links = users.cluster_links + users.export_link.map_or(0, |link| link.memory(out));
        let lua = users.scripting.vm_bytes() as u64;
        let buffers = users.aof_buffer + users.long_read;
        stream + snapshot + buffers + links + freeing + leaving + spare + lua
    }
}

/// Eviction.
impl Memory {
    /// Resets the eviction budget at the end of an event-loop iteration. Returns the unused budget.
    pub(crate) fn next_turn(&mut self, tenacity: u32) -> u32 {
        self.leaving = [0, self.leaving[0]];
        std::mem::replace(&mut self.eviction_budget, keys_per_turn(tenacity))
    }

    /// Resets the eviction budget after a configuration change.
    pub(crate) fn set_tenacity(&mut self, tenacity: u32) {
        self.eviction_budget = keys_per_turn(tenacity);
    }

    /// Takes the remaining eviction budget.
    pub(crate) fn take_budget(&mut self) -> u32 {
        std::mem::take(&mut self.eviction_budget)
    }

    /// Sets the remaining eviction budget.
    pub(crate) fn set_budget(&mut self, left: u32) {
        self.eviction_budget = left;
    }

    /// Records the memory of clients that were just closed.
    pub(crate) fn closed(&mut self, bytes: u64) {
        self.leaving[0] += bytes;
    }

    /// Counts evicted keys and records whether the limit is still exceeded.
    pub(crate) fn evicted(&mut self, keys: u32, exceeded: bool, now: Now) {
        self.evicted += u64::from(keys);
        self.set_exceeded(exceeded, now);
    }

    /// Records whether the limit is exceeded.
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

/// Background freeing.
impl Memory {
    /// Records the bytes held by an aborted snapshot, which background threads free later.
    pub(crate) fn settle(&mut self, held: u64) {
        self.settling = (held, SETTLE_REPORTS);
    }

    /// Records an allocator report.
    pub(crate) fn reported(&mut self) {
        self.settling.1 = self.settling.1.saturating_sub(1);
        if self.settling.1 == 0 {
            self.settling.0 = 0;
        }
    }

    /// Frees discarded tables and collections on a background thread, because millions of entries
    /// take long. Called at the end of an event-loop iteration.
    pub(crate) fn free(&mut self, keyspace: &mut Keyspace, out: &mut Out) {
        if let Some((job, bytes)) = freeing_of_tables(keyspace) {
            self.freeing.push((out.offload_job(job), bytes));
        }
        let dropped = keyspace.take_dropped();
        if !dropped.is_empty() {
            let bytes = dropped.bytes() as u64;
            let job = out.offload(move |pause| Box::new(dropped.free(pause)));
            self.freeing.push((job, bytes));
        }
    }

    /// Frees the discarded tables before a load that starts next, if the server has no room for two
    /// datasets. The awaited jobs run in order, and a load consists of such jobs.
    pub(crate) fn make_room_for_load(
        &mut self,
        keyspace: &mut Keyspace,
        ceiling: u64,
        out: &mut Out,
    ) {
        if Memory::used(keyspace, out) > ceiling / 4
            && let Some((job, bytes)) = freeing_of_tables(keyspace)
        {
            self.freeing.push((out.offload_job(job.awaited()), bytes));
        }
    }

    /// Drops a value that is not part of the dataset on a background thread.
    pub(crate) fn dispose(&mut self, garbage: impl Send + 'static, out: &mut Out) {
        let job = out.offload(move |_| {
            drop(garbage);
            Box::new(0_usize)
        });
        self.freeing.push((job, 0));
    }

    /// Handles a finished free job. Returns the result if it belongs to another component.
    pub(crate) fn freed(
        &mut self,
        ticket: Ticket,
        result: AnyMessage,
        keyspace: &mut Keyspace,
    ) -> Option<AnyMessage> {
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

/// A job that frees the discarded tables, and their size.
fn freeing_of_tables(keyspace: &mut Keyspace) -> Option<(Job, u64)> {
    let discarded = Some(keyspace.take_discarded()).filter(|tables| !tables.is_empty())?;
    let bytes = discarded.iter().map(bytes_of).sum();
    let job = Job::new(move |pause| {
        let stayed: usize = discarded.into_iter().map(|table| table.free(pause)).sum();
        Box::new(stayed)
    });
    Some((job, bytes))
}

/// INFO counters.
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

    /// Resets the counters for CONFIG RESETSTAT.
    pub(crate) fn reset(&mut self) {
        (self.evicted, self.freed) = (0, 0);
        self.exceeded_before = Span::default();
        self.defrag.reset_stats();
    }
}

/// Returns the eviction rule, or `None` for `noeviction`.
pub(crate) fn eviction_rule(config: &config::Config, now: Now) -> Option<EvictionPolicy> {
    let memory = &config.memory;
    Some(EvictionPolicy {
        order: memory.policy.order?,
        volatile: memory.policy.volatile,
        samples: memory.samples.min(MAX_SAMPLES),
        stamp: config.stamp(now),
        decay: memory.lfu_decay,
    })
}

fn data_bytes(keyspace: &Keyspace) -> u64 {
    let tables = (0..keyspace.databases()).flat_map(|db| keyspace.tables(db));
    tables.map(|(_, table)| bytes_of(table)).sum::<u64>() + keyspace.index_bytes() as u64
}

fn bytes_of(table: &Table) -> u64 {
    (table.footprint() + table.overhead()) as u64
}

/// Converts `maxmemory-eviction-tenacity` to keys per event-loop iteration. Redis allows 50 µs per
/// step up to 10 and 15% more per step above; one key takes about 2 µs.
fn keys_per_turn(tenacity: u32) -> u32 {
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
        let keys: Vec<u32> = (0..=100).map(keys_per_turn).collect();
        assert!(keys.is_sorted());
        assert_eq!((keys[0], keys[10], keys[100]), (0, 250, u32::MAX));
        assert!((900..1100).contains(&keys[20]));
    }
}
