//! Consumer groups and their pending entries lists (PELs).

use super::ordered_map::{HeapSize, OrderedMap};
use super::{Id, Log};
use smallvec::SmallVec;
use triomphe::Arc;

/// A group or consumer name.
pub type Name = Arc<[u8]>;

/// An `Option<u64>` in one word. As in RDB files, the greatest value means that there is none.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct OptionalU64(u64);

impl OptionalU64 {
    /// The number, if there is one.
    pub fn get(self) -> Option<u64> {
        (self.0 != u64::MAX).then_some(self.0)
    }
}

impl From<Option<u64>> for OptionalU64 {
    fn from(number: Option<u64>) -> Self {
        OptionalU64(number.unwrap_or(u64::MAX))
    }
}

impl Default for OptionalU64 {
    fn default() -> Self {
        None.into()
    }
}

/// A consumer group. Each pending entry is in the group's PEL and, unless it was released, in its
/// consumer's.
#[derive(Clone, Default)]
pub struct Group {
    /// The last delivered ID.
    pub last_id: Id,
    /// `entries-read`, if known.
    pub read: OptionalU64,
    pending: OrderedMap<Id, Pending>,
    consumers: OrderedMap<Name, Consumer>,
    /// Absent until XNACK or XREADGROUP CLAIM needs it.
    claim_order: Option<Box<ClaimOrder>>,
}

/// The pending entries in the order in which XREADGROUP CLAIM takes them: released ones first, then
/// the others by delivery time.
#[derive(Clone, Default)]
struct ClaimOrder {
    entries: OrderedMap<ClaimRank, ()>,
    /// The number of entries that are released now, and that ever were.
    released: usize,
    releases: u64,
}

/// Whether an entry has an owner, its [`Pending::delivered`], and its ID.
type ClaimRank = (bool, u64, Id);

impl ClaimOrder {
    fn replace(&mut self, id: Id, old: Option<&Pending>, new: Option<&Pending>) {
        if let Some(old) = old {
            self.entries.remove(&(old.consumer.is_some(), old.delivered, id));
            self.released -= usize::from(old.consumer.is_none());
        }
        if let Some(new) = new {
            self.entries.insert((new.consumer.is_some(), new.delivered, id), ());
            self.released += usize::from(new.consumer.is_none());
        }
    }
}

/// An entry that was delivered and not acknowledged.
#[derive(Clone)]
pub struct Pending {
    /// The current owner; `None` if XNACK has released the entry.
    pub consumer: Option<Name>,
    /// The last delivery time in Unix milliseconds, or the serial number of the release.
    delivered: u64,
    /// Delivery count.
    pub count: u64,
}

/// A member of a group.
#[derive(Clone, Default)]
pub struct Consumer {
    /// When it last asked for entries, in Unix milliseconds.
    pub seen: u64,
    /// When it last got one.
    pub active: OptionalU64,
    /// What it has not acknowledged.
    pub pending: OrderedMap<Id, ()>,
}

impl Pending {
    /// The delivery count at which counting stops, and which XNACK FATAL sets.
    pub const MAX_COUNT: u64 = i64::MAX as u64;

    /// An entry that was delivered to `consumer` at this time.
    pub fn new(consumer: Name, delivered: u64, count: u64) -> Self {
        Pending { consumer: Some(consumer), delivered, count }
    }

    /// The last delivery time in Unix milliseconds; 0 for a released entry.
    pub fn delivered(&self) -> u64 {
        if self.consumer.is_some() { self.delivered } else { 0 }
    }

    /// The owner's name; empty for a released entry.
    pub fn owner(&self) -> &[u8] {
        self.consumer.as_deref().unwrap_or_default()
    }

    /// For how many milliseconds it has been with its consumer; the maximum for a released entry.
    pub fn idle(&self, now: u64) -> u64 {
        if self.consumer.is_some() { now.saturating_sub(self.delivered) } else { u64::MAX }
    }

    /// The delivery count after one more delivery.
    pub fn next_count(&self) -> u64 {
        self.count.saturating_add(1).min(Pending::MAX_COUNT)
    }

    /// Passes `emit` the XCLAIM that recreates such entries and advances the group to `last_id`.
    pub(crate) fn as_claim(
        &self,
        [key, group]: [&[u8]; 2],
        ids: &[Id],
        last_id: Id,
        emit: impl FnOnce(&[&[u8]]),
    ) {
        let [mut time, mut count] = [itoa::Buffer::new(); 2];
        let time = time.format(self.delivered() as i64).as_bytes();
        let count = count.format(self.count as i64).as_bytes();
        let texts: SmallVec<_, 1> = ids.iter().map(|id| id.text()).collect();
        let last = last_id.text();
        let mut words = SmallVec::<&[u8], 14>::new();
        words.extend([b"XCLAIM", key, group, self.owner(), b"0"]);
        words.extend(texts.iter().map(|text| &text[..]));
        words.extend([b"TIME", time, b"RETRYCOUNT", count, b"FORCE", b"JUSTID", b"LASTID", &last]);
        emit(&words);
    }

    /// Whether one XCLAIM can recreate both entries.
    pub(crate) fn has_same_claim(&self, other: &Pending) -> bool {
        (self.owner(), self.delivered(), self.count)
            == (other.owner(), other.delivered(), other.count)
    }
}

impl Group {
    /// One without consumers.
    pub fn new(last_id: Id, read: Option<u64>) -> Self {
        Group { last_id, read: read.into(), ..Group::default() }
    }

    /// Returns [`Group::read`], or -1 if unknown.
    pub(crate) fn read_or_unknown(&self) -> i64 {
        self.read.get().and_then(|read| read.try_into().ok()).unwrap_or(-1)
    }

    /// The pending entries of all consumers.
    pub fn pending(&self) -> &OrderedMap<Id, Pending> {
        &self.pending
    }

    /// Its consumers.
    pub fn consumers(&self) -> &OrderedMap<Name, Consumer> {
        &self.consumers
    }

    /// The pending entries of one consumer, from an ID on.
    pub fn pending_of(&self, name: &[u8], from: Id) -> impl Iterator<Item = (Id, &Pending)> {
        let own = self.consumers.get(name).into_iter().flat_map(move |own| own.pending.from(from));
        own.filter_map(|(id, ())| Some((*id, self.pending.get(id)?)))
    }

    /// Updates a consumer's seen time, creating it if needed. Returns its name and whether it is
    /// new.
    pub fn touch_consumer(&mut self, name: &[u8], now: u64) -> (Name, bool) {
        let known = self.consumers.edit(name, |name, consumer| {
            consumer.seen = now;
            (Arc::clone(name), false)
        });
        known.unwrap_or_else(|| (self.add_consumer(name, now, None), true))
    }

    /// Adds a consumer that is not there.
    pub fn add_consumer(&mut self, name: &[u8], seen: u64, active: Option<u64>) -> Name {
        let name = Name::from(name);
        let consumer = Consumer { seen, active: active.into(), ..Consumer::default() };
        self.consumers.insert(Arc::clone(&name), consumer);
        name
    }

    /// Removes a consumer and its pending entries. Returns their count.
    pub fn remove_consumer(&mut self, name: &[u8]) -> Option<usize> {
        let consumer = self.consumers.remove(name)?;
        consumer.pending.iter().for_each(|(id, ())| drop(self.acknowledge(*id)));
        Some(consumer.pending.len())
    }

    /// Assigns a pending entry to an existing consumer, taking it from any previous owner.
    /// `active`, if set, becomes the consumer's active time.
    pub fn assign(&mut self, id: Id, pending: Pending, active: Option<u64>) {
        let is_kept = pending.consumer.as_deref().and_then(|name| {
            self.consumers.edit(name, |_, consumer| {
                consumer.active = active.or(consumer.active.get()).into();
                consumer.pending.insert(id, ()).is_some()
            })
        });
        if let Some(order) = &mut self.claim_order {
            order.replace(id, self.pending.get(&id), Some(&pending));
        }
        if let Some(old) = self.pending.insert(id, pending).filter(|_| is_kept != Some(true)) {
            self.disown(id, &old);
        }
    }

    /// Makes an entry pending without an owner, after those that were released before.
    pub fn release(&mut self, id: Id, count: u64) {
        let order = self.order_claims();
        order.releases += 1;
        let pending = Pending { consumer: None, delivered: order.releases, count };
        self.assign(id, pending, None);
    }

    /// Removes an entry from the PEL and returns it.
    pub fn acknowledge(&mut self, id: Id) -> Option<Pending> {
        let old = self.pending.remove(&id)?;
        if let Some(order) = &mut self.claim_order {
            order.replace(id, Some(&old), None);
        }
        self.disown(id, &old);
        Some(old)
    }

    fn disown(&mut self, id: Id, old: &Pending) {
        if let Some(name) = old.consumer.as_deref() {
            self.consumers.edit(name, |_, consumer| consumer.pending.remove(&id));
        }
    }

    /// The number of released entries.
    pub fn released(&self) -> usize {
        self.claim_order.as_ref().map_or(0, |order| order.released)
    }

    /// The released entries in the order of their release, without the first `count`.
    pub(super) fn released_from(&self, count: usize) -> impl Iterator<Item = (Id, &Pending)> {
        let ranks = self.claim_order.iter().flat_map(move |order| order.entries.skipping(count));
        let released = ranks.take_while(|((is_owned, ..), ())| !is_owned);
        released.filter_map(|((.., id), ())| Some((*id, self.pending.get(id)?)))
    }

    /// Prepares for [`Group::claimable`]. The first call takes time for each pending entry.
    pub fn prepare_claims(&mut self) {
        self.order_claims();
    }

    fn order_claims(&mut self) -> &mut ClaimOrder {
        self.claim_order.get_or_insert_with(|| {
            let mut order = Box::<ClaimOrder>::default();
            self.pending.iter().for_each(|(id, pending)| order.replace(*id, None, Some(pending)));
            order
        })
    }

    /// The pending entries that still exist and have been idle for `least_idle` milliseconds, the
    /// longest first. `None` before [`Group::prepare_claims`].
    pub fn claimable<'g>(
        &'g self,
        log: &'g Log,
        least_idle: u64,
        now: u64,
    ) -> Option<impl Iterator<Item = (Id, &'g Pending)>> {
        let ranks = self.claim_order.as_ref()?.entries.iter();
        let all = ranks.filter_map(|((.., id), ())| Some((*id, self.pending.get(id)?)));
        let idle =
            all.take_while(move |(_, entry)| now.saturating_sub(entry.delivered()) >= least_idle);
        Some(idle.filter(|(id, _)| log.get(*id).is_some()))
    }

    /// Records delivery of the next entry.
    pub fn advance(&mut self, id: Id, log: &Log) {
        let missed_none = self.last_id >= log.first_id() && !log.has_gaps_from(self.last_id);
        let counted = self.read.get().filter(|_| missed_none).map(|read| read.wrapping_add(1));
        (self.last_id, self.read) = (id, counted.or_else(|| log.added_through(id)).into());
    }

    /// How many entries it has still to read, if that is known.
    pub fn lag(&self, log: &Log) -> Option<i64> {
        // The counter does not know of entries that were trimmed before the group read them.
        let first = log.first_id();
        if !log.is_empty() && self.last_id < first && !log.has_gaps_from(first) {
            return Some(log.len() as i64);
        }
        let counted = self.read.get().filter(|_| log.added > 0 && !log.has_gaps_from(self.last_id));
        let read = counted.or_else(|| log.added_through(self.last_id))?;
        Some(log.added.wrapping_sub(read) as i64)
    }
}

impl HeapSize for () {}
impl HeapSize for Id {}
impl HeapSize for Pending {}
impl HeapSize for ClaimRank {}

impl HeapSize for Name {
    fn footprint(&self) -> usize {
        size_of::<usize>() + self.len()
    }

    fn free(self, _: &mut dyn FnMut()) -> usize {
        if self.is_unique() { self.footprint() } else { 0 }
    }
}

impl HeapSize for Consumer {
    fn footprint(&self) -> usize {
        self.pending.footprint()
    }

    fn take_copied(&mut self) -> usize {
        self.pending.take_copied()
    }

    fn free(self, pause: &mut dyn FnMut()) -> usize {
        self.pending.free(pause)
    }
}

impl HeapSize for Group {
    fn footprint(&self) -> usize {
        let order = self.claim_order.as_ref().map_or(0, |order| order.entries.footprint());
        self.pending.footprint() + self.consumers.footprint() + order
    }

    fn take_copied(&mut self) -> usize {
        let order = self.claim_order.as_mut().map_or(0, |order| order.entries.take_copied());
        self.pending.take_copied() + self.consumers.take_copied() + order
    }

    fn free(self, pause: &mut dyn FnMut()) -> usize {
        let order = self.claim_order.map_or(0, |order| order.entries.free(pause));
        self.pending.free(pause) + self.consumers.free(pause) + order
    }
}
