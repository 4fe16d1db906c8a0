//! Keyspace notifications from command handlers. Each costs one branch when disabled.

use super::Data;
use crate::events::Event;
use crate::table::Hash;

impl Data<'_> {
    /// Records an event for a key.
    #[inline(always)]
    pub fn happened(&mut self, event: Event, key: &[u8]) {
        self.effects.happened(event, self.place.db(), key);
    }

    /// Records a write event, preceded by `new` if the write created the key.
    #[inline(always)]
    pub(super) fn filled(&mut self, event: Event, key: &[u8], new: bool) {
        if self.effects.tells(event.class.and(Event::NEW.class)) {
            self.tell_filled(event, key, new);
        }
    }

    #[cold]
    #[inline(never)]
    fn tell_filled(&mut self, event: Event, key: &[u8], new: bool) {
        if new {
            self.happened(Event::NEW, key);
        }
        self.happened(event, key);
    }

    /// Records a removal of elements, followed by `del` if that deleted the key.
    #[inline(always)]
    pub(super) fn emptied(&mut self, event: Event, hash: Hash, key: &[u8]) {
        if self.effects.tells(event.class.and(Event::DEL.class)) {
            self.tell_emptied(event, hash, key);
        }
    }

    /// Records the event of a STORE variant, or `del` if an empty result deleted the key.
    pub(super) fn stored(&mut self, event: Event, key: &[u8], existed: bool, len: usize) {
        if len > 0 {
            self.filled(event, key, !existed);
        } else if existed {
            self.happened(Event::DEL, key);
        }
    }

    #[cold]
    #[inline(never)]
    fn tell_emptied(&mut self, event: Event, hash: Hash, key: &[u8]) {
        self.happened(event, key);
        if self.keyspace.get(self.place, hash, key).is_none() {
            self.happened(Event::DEL, key);
        }
    }
}
