//! Room in memory: what goes when the limit is reached, and what is refused when nothing may.

use crate::clients::Limited;
use crate::memory::{Beside, Memory, rule};
use crate::node::Node;
use front::gate;
use machine::{ConnId, Level, Now, Out};
use store::events::Event;
use store::evict::Order;

/// A command may evict so many keys in any case, or writes would outrun eviction.
const OWN_KEYS: u32 = 16;
/// Keys evicted in one unit of background work.
const KEYS_A_UNIT: u32 = 4;
/// Pairs of segments looked at before a key goes, at the end of a turn.
const PAIRS: u32 = 16;

/// Whether there is room.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Room {
    /// There is.
    Enough,
    /// There will be: more keys may go.
    Soon,
    /// There is not, and no key may go.
    Nowhere,
}

impl Node {
    /// Takes over changed settings about memory; says so when a changed limit is too low for what
    /// is in use.
    pub(crate) fn obey_memory(&mut self, changed: bool, out: &mut Out) {
        let memory = &self.config.memory;
        let counters = &mut self.data.counters;
        counters.frequency.log_factor = memory.lfu_factor;
        counters.frequency.decay = memory.lfu_decay;
        let by_use = matches!(memory.policy.order, Some(Order::Idle | Order::Seldom));
        counters.unshared = by_use && memory.limit > 0;
        self.memory.obey(memory.tenacity);
        let (used, limit) = (Memory::used(&self.data.keyspace, out), memory.limit);
        if changed && limit > 0 && self.excess(out) > 0 {
            out.log(
                Level::Warning,
                format_args!(
                    "WARNING: maxmemory is {limit} bytes, and {used} are in use: keys will be \
                     evicted, or writes refused, as maxmemory-policy says"
                ),
            );
        }
    }

    /// Whether a command that may need memory has it: if not, keys go first.
    pub(crate) fn has_room(&mut self, now: Now, out: &mut Out) -> bool {
        let excess = self.excess(out);
        if excess == 0 {
            self.memory.set_exceeded(false, now);
            return true;
        }
        let left = self.memory.take_left();
        let (room, keys) = self.make_room(excess, OWN_KEYS.saturating_add(left), now, out);
        self.memory.set_left(left.saturating_sub(keys.saturating_sub(OWN_KEYS)));
        room != Room::Nowhere
    }

    /// At a turn's end: makes room on account of whatever the turn brought, commands or not.
    pub(crate) fn keep_limit(&mut self, units: u32, now: Now, out: &mut Out) {
        let left = self.memory.next_turn(self.config.memory.tenacity);
        let excess = if self.closed & gate::MEMORY == 0 { 0 } else { self.excess(out) };
        if excess == 0 {
            return self.memory.set_exceeded(false, now);
        }
        if self.tracking.has_post() {
            // What clients are told of keys that have gone takes memory until it is sent: other
            // keys must not go for that.
            return out.more_work(25);
        }
        // Where most keys are gone, buckets are what takes memory.
        let saved = self.data.keyspace.shrink(PAIRS.saturating_add(units), true) as u64;
        let excess = excess.saturating_sub(saved);
        if excess == 0 {
            return;
        }
        let keys = left.saturating_add(units.saturating_mul(KEYS_A_UNIT));
        if self.make_room(excess, keys, now, out).0 == Room::Soon {
            out.more_work(25);
        }
    }

    /// Ten times a second: tables give buckets back that they do not need any more.
    pub(crate) fn shrink_tables(&mut self) {
        // A snapshot would have to take what is moved.
        if !self.snapshot.is_on() {
            self.data.keyspace.shrink(4 * PAIRS, false);
        }
    }

    /// What takes memory beside the data.
    pub(crate) fn beside(&self) -> Beside<'_> {
        Beside {
            stream: &self.stream,
            serving: &self.serving,
            snapshot: &self.snapshot,
            scripting: &self.scripting,
            aof_buffer: self.files.aof().buffered() as u64,
            cluster_links: self.clustering.as_ref().map_or(0, |it| it.bus_memory()),
        }
    }

    fn excess(&self, out: &Out) -> u64 {
        let limit = self.config.memory.limit;
        self.memory.excess(limit, &self.data.keyspace, &self.beside(), out)
    }

    /// Evicts clients, or up to `most` keys; how many.
    fn make_room(&mut self, excess: u64, most: u32, now: Now, out: &mut Out) -> (Room, u32) {
        // Nothing may change the data now.
        if self.pause.is_on() {
            return (Room::Enough, 0);
        }
        if self.memory.may_weigh(self.sessions.len(), now.mono) {
            let closed = self.evict_clients(out);
            self.memory.closed(closed);
            if closed > 0 {
                return (Room::Soon, 0);
            }
        }
        let Some(rule) = rule(&self.config, now) else {
            self.memory.set_exceeded(true, now);
            return (Room::Nowhere, 0);
        };
        let heard = self.stream.is_kept() || self.data.effects.tells(Event::EVICTED.class);
        let mut gone = Vec::new();
        let evicted = self.data.keyspace.evict(&rule, excess as usize, most, |place, key| {
            if heard {
                gone.push((place.db(), key.to_vec()));
            }
        });
        let name: &[u8] = if self.config.memory.lazy_eviction { b"UNLINK" } else { b"DEL" };
        for (db, key) in gone {
            self.data.effects.happened(Event::EVICTED, db, &key);
            self.data.effects.command(0, &[name, &key]);
            self.log_local_removal(db, &key);
            self.commit(db, &[], &[]);
        }
        let room = match (evicted.bytes as u64 >= excess, evicted.exhausted) {
            (true, _) => Room::Enough,
            (false, true) if self.data.keyspace.shrink(PAIRS, true) == 0 => Room::Nowhere,
            (false, _) => Room::Soon,
        };
        self.memory.evicted(evicted.keys, room != Room::Enough, now);
        (room, evicted.keys)
    }
}

/// Clients that take too much.
impl Node {
    fn limited(&mut self) -> (&mut crate::clients::Limits, Limited<'_>) {
        let clients = Limited {
            sessions: &mut self.sessions,
            serving: &self.serving,
            config: &self.config,
            end: self.stream.end(),
        };
        (&mut self.limits, clients)
    }

    /// What is looked after a few times a second.
    pub(crate) fn check_clients(&mut self, now: Now, out: &mut Out) {
        let (limits, mut clients) = self.limited();
        limits.check(&mut clients, now.mono, out);
    }

    /// After a client's requests: whether their replies are beyond the hard limit at once.
    #[cold]
    pub(crate) fn check_output(&mut self, conn: ConnId, out: &mut Out) {
        let (limits, mut clients) = self.limited();
        limits.check_output(conn, &mut clients, out);
    }

    fn evict_clients(&mut self, out: &mut Out) -> u64 {
        let (limits, mut clients) = self.limited();
        limits.evict(&mut clients, out)
    }

    /// A portion of the list of clients that was asked for first.
    pub(crate) fn advance_listing(&mut self, units: u32, now: Now, out: &mut Out) {
        let (sessions, serving) = (&mut self.sessions, &self.serving);
        let sent = self.listings.advance(units, sessions, serving, now.mono, out);
        if let Some(conn) = sent.filter(|_| self.config.clients.output.normal.hard != 0) {
            self.check_output(conn, out);
        }
    }
}
