//! Enforces `maxmemory` and client buffer limits: evicts keys and clients, or reports OOM.

use crate::clients::LimitContext;
use crate::member::Taint;
use crate::memory::{Memory, MemoryUsers, QueueEffect, eviction_rule};
use crate::node::Node;
use crate::request::RequestContext;
use machine::{ConnId, Level, Now, Out};
use session::{Session, gate};
use store::events::Event;
use store::evict::EvictionOrder;

/// Each command may always evict this many keys, or writes would outrun eviction.
const MIN_KEYS_PER_COMMAND: u32 = 16;
/// Keys evicted in one unit of background work.
const KEYS_PER_UNIT: u32 = 4;
/// Segment pairs that are checked for merging before evicting at the end of an iteration.
const PAIRS: u32 = 16;
/// A REPLAY client may exceed `maxmemory` by a quarter, and at least by this many bytes. The writes
/// of a full cache come before the deletions that make room for them.
const REPLAY_MARGIN: u64 = 16 << 20;

/// The result of an eviction pass.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum EvictionResult {
    /// Memory use is within the limit.
    WithinLimit,
    /// Still over the limit, but more can be freed.
    InProgress,
    /// Over the limit, with nothing left to evict.
    Exhausted,
}

impl Node {
    /// Applies the memory directives. Warns if a changed `maxmemory` is below the current usage.
    pub(crate) fn apply_memory_config(&mut self, changed: bool, out: &mut Out) {
        self.evict_clients(out);
        if changed {
            self.memory.set_raised_limit(0);
            // A running server that is adopted gets its first limit.
            if self.config.has_deployment_default("maxmemory") && !self.recovery.is_loading() {
                self.protect_inherited_keys(out);
            }
        }
        let memory = &self.config.memory;
        let counters = &mut self.data.counters;
        counters.frequency.log_factor = memory.lfu_factor;
        counters.frequency.decay = memory.lfu_decay;
        let by_use = matches!(memory.policy.order, Some(EvictionOrder::Lru | EvictionOrder::Lfu));
        counters.unshared = by_use && memory.limit > 0;
        self.memory.set_tenacity(memory.tenacity);
        let (used, limit) = (Memory::used(&self.data.keyspace, out), memory.limit);
        if changed && limit > 0 && self.excess(out) > 0 {
            out.log(
                Level::Warning,
                format_args!(
                    "WARNING: maxmemory is {limit} bytes, and {used} are in use: keys will be \
                     evicted, or writes rejected, according to maxmemory-policy"
                ),
            );
        }
    }

    /// Evicts keys if needed, and returns whether a command that may allocate can run.
    pub(crate) fn ensure_memory(&mut self, session: &Session, cx: &mut RequestContext<'_>) -> bool {
        let (now, out) = (cx.now, &mut *cx.out);
        let mut excess = self.excess(out);
        if excess > 0 && self.limits_client_memory() {
            // Clients are evicted for this part when the session's requests have run.
            let (limits, clients) = self.limited();
            excess -= limits.surplus(session, cx.buffer.capacity(), &clients, out).min(excess);
        }
        if excess == 0 {
            self.memory.set_exceeded(false, now);
            return true;
        }
        // Its transaction does not count: a mirror would retry the same one for ever.
        let margin = || {
            REPLAY_MARGIN.max(self.config.memory.limit / 4) + session.transaction.footprint() as u64
        };
        if session.modes.replays && excess <= margin() {
            return true;
        }
        let left = self.memory.take_budget();
        let (room, keys) =
            self.perform_evictions(excess, MIN_KEYS_PER_COMMAND.saturating_add(left), now);
        self.memory.set_budget(left.saturating_sub(keys.saturating_sub(MIN_KEYS_PER_COMMAND)));
        room != EvictionResult::Exhausted
    }

    /// Whether a command may run although [`Node::ensure_memory`] has found no room.
    #[cold]
    pub(crate) fn fits_in_reserve(&mut self, effect: QueueEffect, out: &Out) -> bool {
        let (excess, maxmemory) = (self.excess(out), self.config.memory.limit);
        self.is_member() && self.memory.reserve_mut().admits(effect, excess, maxmemory)
    }

    /// The most that the allocator may hand out before the kernel might kill this server. The
    /// process also takes memory that the allocator does not count, such as partly used pages.
    pub(crate) fn memory_ceiling(&self) -> Option<u64> {
        let uncounted = self.metrics.memory_resident.saturating_sub(self.metrics.memory_allocated);
        Some(self.config.memory_ceiling()?.saturating_sub(uncounted))
    }

    /// Whether a write may run without an eviction before it. A cache is always full, so it may
    /// exceed its limit by a sixteenth for a while.
    pub(crate) fn may_defer_eviction(&self, out: &Out) -> bool {
        let memory = &self.config.memory;
        let margin = if memory.policy.order.is_some() { memory.limit / 16 } else { 0 };
        memory.limit == 0 || self.excess(out) <= margin
    }

    /// Evicts at the end of an event-loop iteration, whatever caused memory use to grow.
    pub(crate) fn enforce_maxmemory(&mut self, units: u32, now: Now, out: &mut Out) {
        let left = self.memory.next_turn(self.config.memory.tenacity);
        self.check_output_memory(out);
        let excess = if self.active_gates & gate::MEMORY == 0 { 0 } else { self.excess(out) };
        if excess == 0 {
            return self.memory.set_exceeded(false, now);
        }
        if self.tracking.has_pending() {
            // Pending invalidations use memory until they are sent. Do not evict more keys for
            // them.
            return out.more_work(25);
        }
        // After most keys are evicted, empty buckets account for the memory.
        let saved = self.data.keyspace.shrink(PAIRS.saturating_add(units), true) as u64;
        let excess = excess.saturating_sub(saved);
        if excess == 0 {
            return;
        }
        let keys = left.saturating_add(units.saturating_mul(KEYS_PER_UNIT));
        if self.perform_evictions(excess, keys, now).0 == EvictionResult::InProgress {
            out.more_work(25);
        }
    }

    /// Shrinks sparse hash tables. Called from cron.
    pub(crate) fn shrink_tables(&mut self) {
        // A running snapshot would have to capture the moved entries.
        if !self.snapshot.is_running() {
            self.data.keyspace.shrink(4 * PAIRS, false);
        }
    }

    /// Continues a pass of active defragmentation.
    #[inline]
    pub(crate) fn defragment(&mut self, units: u32, now: Now, out: &mut Out) {
        // A snapshot shares the collections, which could then not be moved.
        if self.memory.defrag().percent() > 0 && !self.snapshot.is_running() && !self.is_loading() {
            self.memory.defrag_mut().advance(&mut self.data.keyspace, units, now.mono, out);
        }
    }

    /// Returns the components that use memory outside the dataset.
    pub(crate) fn memory_overhead(&self) -> MemoryUsers<'_> {
        MemoryUsers {
            stream: &self.stream,
            replica_links: &self.replica_links,
            snapshot: &self.snapshot,
            scripting: &self.scripting,
            aof_buffer: self.files.aof().buffered() as u64,
            cluster_links: self.clustering.as_ref().map_or(0, |cluster| cluster.bus_memory()),
            long_read: self.long_reads.running_bytes()
                + self.long_writes.bytes()
                + self.data.keyspace.listing_bytes(),
            export_link: self.slot_export.as_ref().and_then(|export| export.link()),
        }
    }

    fn excess(&self, out: &Out) -> u64 {
        let limit = self.config.memory.limit.max(self.memory.raised_limit());
        self.memory.excess(limit, &self.data.keyspace, &self.memory_overhead(), out)
    }

    /// Whether `bytes` more would exceed `maxmemory`.
    pub(crate) fn lacks_room(&self, bytes: u64, out: &Out) -> bool {
        let (limit, users) = (self.config.memory.limit, self.memory_overhead());
        limit > 0
            && (bytes > limit
                || self.memory.excess(limit - bytes, &self.data.keyspace, &users, out) > 0)
    }

    /// Evicts up to `most` keys. Returns the result and the number of evicted keys.
    fn perform_evictions(&mut self, excess: u64, most: u32, now: Now) -> (EvictionResult, u32) {
        // The dataset must not change during a pause, and no key is evicted for a slot migration.
        if self.pause.is_on() || self.has_discardable_slots() {
            return (EvictionResult::WithinLimit, 0);
        }
        let Some(rule) = eviction_rule(&self.config, now).filter(|_| !self.is_importing()) else {
            self.memory.set_exceeded(true, now);
            return (EvictionResult::Exhausted, 0);
        };
        let is_observed =
            self.stream.has_backlog() || self.data.effects.records_any(Event::EVICTED.class);
        let mut gone = Vec::new();
        let evicted = self.data.keyspace.evict(&rule, excess as usize, most, |db_slot, key| {
            if is_observed {
                gone.push((db_slot.db(), key.to_vec()));
            }
        });
        let name: &[u8] = if self.config.memory.lazy_eviction { b"UNLINK" } else { b"DEL" };
        for (db, key) in gone {
            self.data.effects.notify(Event::EVICTED, db, &key);
            self.data.effects.command(0, &[name, &key]);
            self.log_local_removal(db, &key);
            self.commit(db, &[], &[]);
        }
        if evicted.keys > 0 && self.role.is_replicating() {
            self.member.taint(Taint::LocalChange);
        } else if evicted.keys > 0 {
            self.member.record_change();
        }
        let room = match (evicted.bytes as u64 >= excess, evicted.exhausted) {
            (true, _) => EvictionResult::WithinLimit,
            (false, true) if self.data.keyspace.shrink(PAIRS, true) == 0 => {
                EvictionResult::Exhausted
            }
            (false, _) => EvictionResult::InProgress,
        };
        self.memory.evicted(evicted.keys, room != EvictionResult::WithinLimit, now);
        (room, evicted.keys)
    }
}

/// Client limits.
impl Node {
    fn limited(&mut self) -> (&mut crate::clients::ClientLimits, LimitContext<'_>) {
        let clients = LimitContext {
            sessions: &mut self.sessions,
            replica_links: &self.replica_links,
            config: &self.config,
            end: self.stream.end(),
            is_short_of_memory: self.metrics.is_short_of_memory(),
            backlog_limit: self.stream.backlog().map_or(0, replication::Backlog::extended_limit),
            exempt_bytes: self
                .member
                .held()
                .map_or(0, |held| held.exempt_bytes(self.stream.end(), self.turn_began)),
        };
        (&mut self.limits, clients)
    }

    /// Checks client timeouts and buffer limits. Called from cron.
    pub(crate) fn check_clients(&mut self, now: Now, out: &mut Out) {
        let (limits, mut clients) = self.limited();
        limits.check(&mut clients, now.mono, out);
        self.evict_clients(out);
    }

    /// Checks the hard output buffer limit right after a client's requests.
    #[cold]
    pub(crate) fn check_output(&mut self, conn: ConnId, out: &mut Out) {
        let (limits, mut clients) = self.limited();
        limits.check_output(conn, &mut clients, out);
    }

    /// Checks the hard output buffer limit of the replicas, after they have been fed.
    #[inline]
    pub(crate) fn check_replica_output(&mut self, out: &mut Out) {
        if !self.replica_links.replicas().is_empty() {
            let (limits, mut clients) = self.limited();
            limits.check_replicas(&mut clients, out);
        }
    }

    #[inline]
    fn limits_client_memory(&self) -> bool {
        self.config.clients.max_memory.bytes(self.config.memory.limit) != 0
    }

    /// Enforces `maxmemory-clients` after a client's memory use may have grown. That has to precede
    /// the eviction of keys, or they would make room for the client.
    #[inline]
    pub(crate) fn check_client_memory(&mut self, conn: ConnId, out: &mut Out) {
        if self.limits_client_memory() {
            let (limits, clients) = self.limited();
            if limits.measure(conn, &clients, out) {
                self.evict_clients(out);
            }
        }
    }

    /// The same for all clients that have got output, such as push messages.
    #[inline]
    pub(crate) fn check_output_memory(&mut self, out: &mut Out) {
        if self.limits_client_memory() {
            let (limits, clients) = self.limited();
            let measure = |_, conn: &ConnId| limits.measure(*conn, &clients, out);
            if out.touched().iter().fold(false, measure) {
                self.evict_clients(out);
            }
        }
    }

    /// Measures all clients, and enforces `maxmemory-clients`.
    #[cold]
    pub(super) fn evict_clients(&mut self, out: &mut Out) {
        if self.limits_client_memory() {
            let (limits, mut clients) = self.limited();
            let closed = limits.evict(&mut clients, out);
            self.memory.closed(closed);
        }
    }

    /// Advances the oldest pending CLIENT LIST.
    pub(crate) fn advance_listing(&mut self, units: u32, now: Now, out: &mut Out) {
        let (sessions, replica_links) = (&mut self.sessions, &self.replica_links);
        let sent = self.listings.advance(units, sessions, replica_links, now.mono, out);
        if let Some(conn) = sent.filter(|_| self.config.clients.output.normal.hard != 0) {
            self.check_output(conn, out);
        }
    }
}
