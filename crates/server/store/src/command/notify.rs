//! Keyspace notifications from command handlers. Each costs one branch when disabled.

use super::Data;
use crate::events::Event;
use crate::table::Hash;

impl Data<'_> {
    /// Records an event for a key.
    #[inline(always)]
    pub fn notify(&mut self, event: Event, key: &[u8]) {
        self.effects.notify(event, self.db_slot.db(), key);
    }

    /// Records a write event, preceded by `new` if the write created the key.
    #[inline(always)]
    pub(super) fn notify_write(&mut self, event: Event, key: &[u8], new: bool) {
        if self.effects.records_any(event.class.and(Event::NEW.class)) {
            self.notify_write_slow(event, key, new);
        }
    }

    #[cold]
    #[inline(never)]
    fn notify_write_slow(&mut self, event: Event, key: &[u8], new: bool) {
        if new {
            self.notify(Event::NEW, key);
        }
        self.notify(event, key);
    }

    /// Records a removal of elements, followed by `del` if that deleted the key.
    #[inline(always)]
    pub(super) fn notify_removal(&mut self, event: Event, hash: Hash, key: &[u8]) {
        if self.effects.records_any(event.class.and(Event::DEL.class)) {
            self.notify_removal_slow(event, hash, key);
        }
    }

    /// Records that a write has replaced or removed hash fields that had expired.
    #[inline]
    pub(super) fn note_expired_fields(&mut self, key: &[u8], fields: &[&[u8]]) {
        if !fields.is_empty() {
            self.counters.expired_fields += fields.len() as u64;
            self.notify(Event::HEXPIRED, key);
            self.effects.name_fields(Event::HEXPIRED, fields);
        }
    }

    /// Records the event of a STORE variant, or `del` if an empty result deleted the key.
    pub(super) fn notify_store(&mut self, event: Event, key: &[u8], existed: bool, len: usize) {
        if len > 0 {
            self.notify_write(event, key, !existed);
        } else if existed {
            self.notify(Event::DEL, key);
        }
    }

    #[cold]
    #[inline(never)]
    fn notify_removal_slow(&mut self, event: Event, hash: Hash, key: &[u8]) {
        self.notify(event, key);
        if self.keyspace.get(self.db_slot, hash, key).is_none() {
            self.notify(Event::DEL, key);
        }
    }
}
