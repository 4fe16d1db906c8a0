//! Consumer groups and their pending entries lists (PELs).

use super::ordered_map::{HeapSize, OrderedMap};
use super::{Id, Log};
use std::sync::Arc;

/// A group or consumer name.
pub type Name = Arc<[u8]>;

/// A consumer group. Each pending entry is in both the group's and its consumer's PEL.
#[derive(Clone, Default)]
pub struct Group {
    /// The last delivered ID.
    pub last_id: Id,
    /// `entries-read`, if known.
    pub read: Option<u64>,
    pending: OrderedMap<Id, Pending>,
    consumers: OrderedMap<Name, Consumer>,
}

/// An entry that was delivered and not acknowledged.
#[derive(Clone)]
pub struct Pending {
    /// The current owner.
    pub consumer: Name,
    /// Last delivery time in Unix milliseconds.
    pub delivered: u64,
    /// Delivery count.
    pub count: u64,
}

/// A member of a group.
#[derive(Clone, Default)]
pub struct Consumer {
    /// When it last asked for entries, in Unix milliseconds.
    pub seen: u64,
    /// When it last got one.
    pub active: Option<u64>,
    /// What it has not acknowledged.
    pub pending: OrderedMap<Id, ()>,
}

impl Pending {
    /// For how many milliseconds it has been with its consumer.
    pub fn idle(&self, now: u64) -> u64 {
        now.saturating_sub(self.delivered)
    }

    /// Passes `emit` the XCLAIM that recreates this entry and advances the group to `last_id`.
    pub(crate) fn as_claim(
        &self,
        [key, group]: [&[u8]; 2],
        id: Id,
        last_id: Id,
        emit: impl FnOnce(&[&[u8]]),
    ) {
        let [mut time, mut count] = [itoa::Buffer::new(); 2];
        let time = time.format(self.delivered as i64).as_bytes();
        let count = count.format(self.count as i64).as_bytes();
        let (name, id, last) = (&self.consumer, &id.text(), &last_id.text());
        emit(&[
            b"XCLAIM",
            key,
            group,
            name,
            b"0",
            id,
            b"TIME",
            time,
            b"RETRYCOUNT",
            count,
            b"FORCE",
            b"JUSTID",
            b"LASTID",
            last,
        ]);
    }
}

impl Group {
    /// One without consumers.
    pub fn new(last_id: Id, read: Option<u64>) -> Self {
        Group { last_id, read, ..Group::default() }
    }

    /// Returns [`Group::read`], or -1 if unknown.
    pub(crate) fn read_or_unknown(&self) -> i64 {
        self.read.and_then(|read| read.try_into().ok()).unwrap_or(-1)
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
        self.consumers.insert(Arc::clone(&name), Consumer { seen, active, ..Consumer::default() });
        name
    }

    /// Removes a consumer and its pending entries. Returns their count.
    pub fn remove_consumer(&mut self, name: &[u8]) -> Option<usize> {
        let consumer = self.consumers.remove(name)?;
        consumer.pending.iter().for_each(|(id, ())| drop(self.pending.remove(id)));
        Some(consumer.pending.len())
    }

    /// Assigns a pending entry to an existing consumer, taking it from any previous owner.
    /// `active`, if set, becomes the consumer's active time.
    pub fn assign(&mut self, id: Id, pending: Pending, active: Option<u64>) {
        let gained = self.consumers.edit(&*pending.consumer, |_, consumer| {
            consumer.active = active.or(consumer.active);
            consumer.pending.insert(id, ()).is_none()
        });
        if let Some(old) = self.pending.insert(id, pending).filter(|_| gained == Some(true)) {
            self.consumers.edit(&*old.consumer, |_, consumer| consumer.pending.remove(&id));
        }
    }

    /// Removes an entry from the PEL and returns it.
    pub fn acknowledge(&mut self, id: Id) -> Option<Pending> {
        let old = self.pending.remove(&id)?;
        self.consumers.edit(&*old.consumer, |_, consumer| consumer.pending.remove(&id));
        Some(old)
    }

    /// Records delivery of the next entry.
    pub fn advance(&mut self, id: Id, log: &Log) {
        let missed_none = self.last_id >= log.first_id() && !log.has_gaps_from(self.last_id);
        let counted = self.read.filter(|_| missed_none).map(|read| read.wrapping_add(1));
        (self.last_id, self.read) = (id, counted.or_else(|| log.added_through(id)));
    }

    /// How many entries it has still to read, if that is known.
    pub fn lag(&self, log: &Log) -> Option<i64> {
        let counted = self.read.filter(|_| log.added > 0 && !log.has_gaps_from(self.last_id));
        let read = counted.or_else(|| log.added_through(self.last_id))?;
        Some(log.added.wrapping_sub(read) as i64)
    }
}

impl HeapSize for () {}
impl HeapSize for Id {}
impl HeapSize for Pending {}

impl HeapSize for Name {
    fn footprint(&self) -> usize {
        2 * size_of::<usize>() + self.len()
    }

    fn free(self, _: &mut dyn FnMut()) -> usize {
        if Arc::strong_count(&self) == 1 { self.footprint() } else { 0 }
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
        self.pending.footprint() + self.consumers.footprint()
    }

    fn take_copied(&mut self) -> usize {
        self.pending.take_copied() + self.consumers.take_copied()
    }

    fn free(self, pause: &mut dyn FnMut()) -> usize {
        self.pending.free(pause) + self.consumers.free(pause)
    }
}
