//! The idempotent IDs that XADD IDMP remembers, so that a producer can retry without adding an
//! entry twice.

use super::ordered_map::{HeapSize, OrderedMap};
use super::{Id, Name};

/// How long and how many idempotent IDs a stream remembers per producer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct IdempotencyLimits {
    /// Seconds from the time in the entry's ID.
    pub duration: u64,
    /// IDs per producer.
    pub max_size: u64,
}

impl IdempotencyLimits {
    /// The greatest limits. The least are 1.
    pub const MAX: IdempotencyLimits = IdempotencyLimits { duration: 86_400, max_size: 10_000 };

    /// The last millisecond in which the ID of this entry is remembered.
    fn deadline(self, id: Id) -> u64 {
        id.ms.saturating_add(self.duration * 1000 - 1)
    }
}

/// A stream's idempotent IDs.
#[derive(Clone)]
pub struct Idempotency {
    limits: IdempotencyLimits,
    /// The limits are the stream's own rather than the server's, so they must be saved.
    pub is_custom: bool,
    /// `iids-added`.
    pub added: u64,
    /// `iids-duplicates`.
    pub duplicates: u64,
    producers: OrderedMap<Name, Producer>,
    /// The oldest entry ID of each producer, with its name.
    oldest: OrderedMap<(Id, Name), ()>,
    len: usize,
}

/// The idempotent IDs of one producer, which has at least one.
#[derive(Clone, Default)]
pub struct Producer {
    ids: OrderedMap<Name, Id>,
    order: OrderedMap<(Id, Name), ()>,
}

impl Idempotency {
    /// Creates an empty set with the server's limits.
    pub fn new(limits: IdempotencyLimits) -> Self {
        let (producers, oldest) = Default::default();
        Idempotency { limits, is_custom: false, added: 0, duplicates: 0, producers, oldest, len: 0 }
    }

    /// Its limits.
    pub fn limits(&self) -> IdempotencyLimits {
        self.limits
    }

    /// Gives the stream limits of its own. As in Redis, that forgets all IDs.
    pub fn set_limits(&mut self, limits: IdempotencyLimits) {
        let Idempotency { added, duplicates, .. } = *self;
        *self = Idempotency { is_custom: true, added, duplicates, ..Idempotency::new(limits) };
    }

    /// The producers by name.
    pub fn producers(&self) -> &OrderedMap<Name, Producer> {
        &self.producers
    }

    /// The number of IDs of all producers.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether it has no ID.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The entry that a producer added under an idempotent ID, unless that has expired.
    pub fn get(&self, [producer, iid]: [&[u8]; 2], now: u64) -> Option<Id> {
        let id = *self.producers.get(producer)?.ids.get(iid)?;
        (self.limits.deadline(id) >= now).then_some(id)
    }

    /// Remembers an idempotent ID, and forgets the producer's oldest if it has too many.
    pub fn insert(&mut self, [producer, iid]: [&[u8]; 2], id: Id) {
        let most = self.limits.max_size;
        self.added = self.added.wrapping_add(1);
        self.edit(producer, |producer| {
            let iid = Name::from(iid);
            if let Some(old) = producer.ids.insert(iid.clone(), id) {
                producer.order.remove(&(old, iid.clone()));
            }
            producer.order.insert((id, iid), ());
            if producer.len() as u64 > most {
                producer.remove_oldest();
            }
        });
    }

    /// The last millisecond in which all its IDs are remembered.
    pub(super) fn next_expiry(&self) -> Option<u64> {
        self.oldest.first().map(|(id, _)| self.limits.deadline(*id))
    }

    /// Forgets up to `most` expired IDs, and returns their number.
    pub(super) fn expire(&mut self, now: u64, most: usize) -> usize {
        let mut count = 0;
        while count < most
            && let Some((id, producer)) = self.oldest.first().cloned()
            && self.limits.deadline(id) < now
        {
            self.edit(&producer, Producer::remove_oldest);
            count += 1;
        }
        count
    }

    /// Changes a producer, which exists only while it has IDs.
    fn edit(&mut self, name: &[u8], change: impl FnOnce(&mut Producer)) {
        if self.producers.get(name).is_none() {
            self.producers.insert(name.into(), Producer::default());
        }
        let is_empty = self.producers.edit(name, |name, producer| {
            let oldest = |producer: &Producer| Some((producer.order.first()?.0, name.clone()));
            let (before, len) = (oldest(producer), producer.len());
            change(producer);
            self.len = self.len + producer.len() - len;
            if before != oldest(producer) {
                before.and_then(|key| self.oldest.remove(&key));
                oldest(producer).and_then(|key| self.oldest.insert(key, ()));
            }
            producer.len() == 0
        });
        if is_empty == Some(true) {
            self.producers.remove(name);
        }
    }
}

impl Producer {
    pub(crate) fn len(&self) -> usize {
        self.ids.len()
    }

    /// Entry IDs and idempotent IDs, oldest first, without the first `count`.
    pub(super) fn skipping(&self, count: usize) -> impl Iterator<Item = &(Id, Name)> {
        self.order.skipping(count).map(|(pair, ())| pair)
    }

    fn remove_oldest(&mut self) {
        if let Some(oldest) = self.order.first().cloned() {
            self.order.remove(&oldest);
            self.ids.remove(&oldest.1);
        }
    }
}

/// The name is shared with a map that accounts for it.
impl HeapSize for (Id, Name) {}

impl HeapSize for Producer {
    fn footprint(&self) -> usize {
        self.ids.footprint() + self.order.footprint()
    }

    fn take_copied(&mut self) -> usize {
        self.ids.take_copied() + self.order.take_copied()
    }

    fn free(self, pause: &mut dyn FnMut()) -> usize {
        self.order.free(pause) + self.ids.free(pause)
    }
}

impl HeapSize for Idempotency {
    fn footprint(&self) -> usize {
        size_of::<Idempotency>() + self.producers.footprint() + self.oldest.footprint()
    }

    fn take_copied(&mut self) -> usize {
        self.producers.take_copied() + self.oldest.take_copied()
    }

    fn free(self, pause: &mut dyn FnMut()) -> usize {
        size_of::<Idempotency>() + self.oldest.free(pause) + self.producers.free(pause)
    }
}
