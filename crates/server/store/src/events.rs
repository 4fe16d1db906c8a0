//! Key events, with the names and classes of Redis's keyspace notifications.

/// Classes of events. Each has a letter in `notify-keyspace-events`.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct EventClasses(u32);

impl EventClasses {
    /// No events.
    pub const NONE: EventClasses = EventClasses(0);
    /// All events that are changes: what `A` stands for.
    pub const CHANGES: EventClasses = EventClasses((1 << Self::CHANGING) - 1);
    /// Every class that has a letter.
    pub const ALL: EventClasses = EventClasses((1 << Self::LETTERS.len()) - 1);
    /// Events that affect a whole database. Redis sends no notification for these.
    pub const DATABASE: EventClasses = EventClasses(1 << Self::LETTERS.len());
    /// Changes to a key that invalidate client-side caches, but have no notification.
    pub const SILENT: EventClasses = EventClasses(2 << Self::LETTERS.len());
    /// No event has this class. It asks for the fields that the events of hashes concern.
    pub const FIELDS: EventClasses = EventClasses(4 << Self::LETTERS.len());

    /// The first `CHANGING` letters are the classes of changes.
    const LETTERS: [u8; 14] = *b"g$lshzxetdmnoc";
    const CHANGING: usize = 10;

    /// Returns the class for a `notify-keyspace-events` letter.
    pub const fn of(letter: u8) -> Option<EventClasses> {
        let mut index = 0;
        while index < Self::LETTERS.len() {
            if Self::LETTERS[index] == letter {
                return Some(EventClasses(1 << index));
            }
            index += 1;
        }
        None
    }

    /// The letter of a single class.
    pub fn letter(self) -> u8 {
        Self::LETTERS.get(self.0.trailing_zeros() as usize).copied().unwrap_or_default()
    }

    /// Returns the union of both sets.
    #[inline]
    pub const fn and(self, others: EventClasses) -> EventClasses {
        EventClasses(self.0 | others.0)
    }

    /// Whether the two sets intersect.
    #[inline]
    pub const fn overlap(self, others: EventClasses) -> bool {
        self.0 & others.0 != 0
    }
}

/// A type of keyspace notification.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Event {
    /// Its only class.
    pub class: EventClasses,
    /// Its name, as clients see it.
    pub name: &'static str,
}

const fn event(letter: u8, name: &'static str) -> Event {
    match EventClasses::of(letter) {
        Some(class) => Event { class, name },
        None => panic!("there is no such class"),
    }
}

/// The events, as Redis 7.0 names them.
#[allow(missing_docs)]
impl Event {
    pub const COPY_TO: Event = event(b'g', "copy_to");
    pub const DEL: Event = event(b'g', "del");
    pub const EXPIRE: Event = event(b'g', "expire");
    pub const MOVE_FROM: Event = event(b'g', "move_from");
    pub const MOVE_TO: Event = event(b'g', "move_to");
    pub const PERSIST: Event = event(b'g', "persist");
    pub const RENAME_FROM: Event = event(b'g', "rename_from");
    pub const RENAME_TO: Event = event(b'g', "rename_to");
    pub const RESTORE: Event = event(b'g', "restore");

    pub const APPEND: Event = event(b'$', "append");
    pub const INCRBY: Event = event(b'$', "incrby");
    pub const INCRBYFLOAT: Event = event(b'$', "incrbyfloat");
    pub const PFADD: Event = event(b'$', "pfadd");
    pub const SET: Event = event(b'$', "set");
    pub const SETBIT: Event = event(b'$', "setbit");
    pub const SETRANGE: Event = event(b'$', "setrange");

    pub const LINSERT: Event = event(b'l', "linsert");
    pub const LPOP: Event = event(b'l', "lpop");
    pub const LPUSH: Event = event(b'l', "lpush");
    pub const LREM: Event = event(b'l', "lrem");
    pub const LSET: Event = event(b'l', "lset");
    pub const LTRIM: Event = event(b'l', "ltrim");
    pub const RPOP: Event = event(b'l', "rpop");
    pub const RPUSH: Event = event(b'l', "rpush");
    pub const SORTSTORE: Event = event(b'l', "sortstore");

    pub const SADD: Event = event(b's', "sadd");
    pub const SDIFFSTORE: Event = event(b's', "sdiffstore");
    pub const SINTERSTORE: Event = event(b's', "sinterstore");
    pub const SPOP: Event = event(b's', "spop");
    pub const SREM: Event = event(b's', "srem");
    pub const SUNIONSTORE: Event = event(b's', "sunionstore");

    pub const HDEL: Event = event(b'h', "hdel");
    pub const HEXPIRE: Event = event(b'h', "hexpire");
    pub const HEXPIRED: Event = event(b'h', "hexpired");
    pub const HINCRBY: Event = event(b'h', "hincrby");
    pub const HINCRBYFLOAT: Event = event(b'h', "hincrbyfloat");
    pub const HPERSIST: Event = event(b'h', "hpersist");
    pub const HSET: Event = event(b'h', "hset");

    pub const GEORADIUSSTORE: Event = event(b'z', "georadiusstore");
    pub const GEOSEARCHSTORE: Event = event(b'z', "geosearchstore");
    pub const ZADD: Event = event(b'z', "zadd");
    pub const ZDIFFSTORE: Event = event(b'z', "zdiffstore");
    pub const ZINCR: Event = event(b'z', "zincr");
    pub const ZINTERSTORE: Event = event(b'z', "zinterstore");
    pub const ZPOPMAX: Event = event(b'z', "zpopmax");
    pub const ZPOPMIN: Event = event(b'z', "zpopmin");
    pub const ZRANGESTORE: Event = event(b'z', "zrangestore");
    pub const ZREM: Event = event(b'z', "zrem");
    pub const ZREMRANGEBYLEX: Event = event(b'z', "zremrangebylex");
    pub const ZREMRANGEBYRANK: Event = event(b'z', "zremrangebyrank");
    pub const ZREMRANGEBYSCORE: Event = event(b'z', "zremrangebyscore");
    pub const ZUNIONSTORE: Event = event(b'z', "zunionstore");

    pub const XADD: Event = event(b't', "xadd");
    pub const XDEL: Event = event(b't', "xdel");
    pub const XGROUP_CREATE: Event = event(b't', "xgroup-create");
    pub const XGROUP_CREATECONSUMER: Event = event(b't', "xgroup-createconsumer");
    pub const XGROUP_DELCONSUMER: Event = event(b't', "xgroup-delconsumer");
    pub const XGROUP_DESTROY: Event = event(b't', "xgroup-destroy");
    pub const XGROUP_SETID: Event = event(b't', "xgroup-setid");
    pub const XSETID: Event = event(b't', "xsetid");
    pub const XTRIM: Event = event(b't', "xtrim");

    pub const JSON_ARRAPPEND: Event = event(b'd', "json.arrappend");
    pub const JSON_ARRINSERT: Event = event(b'd', "json.arrinsert");
    pub const JSON_ARRPOP: Event = event(b'd', "json.arrpop");
    pub const JSON_ARRTRIM: Event = event(b'd', "json.arrtrim");
    pub const JSON_CLEAR: Event = event(b'd', "json.clear");
    pub const JSON_DEL: Event = event(b'd', "json.del");
    pub const JSON_MERGE: Event = event(b'd', "json.merge");
    pub const JSON_MSET: Event = event(b'd', "json.mset");
    pub const JSON_NUMINCRBY: Event = event(b'd', "json.numincrby");
    pub const JSON_NUMMULTBY: Event = event(b'd', "json.nummultby");
    pub const JSON_NUMPOWBY: Event = event(b'd', "json.numpowby");
    pub const JSON_SET: Event = event(b'd', "json.set");
    pub const JSON_STRAPPEND: Event = event(b'd', "json.strappend");
    pub const JSON_TOGGLE: Event = event(b'd', "json.toggle");

    /// The database was emptied; there is no key to name.
    pub const FLUSHED: Event = Event { class: EventClasses::DATABASE, name: "flushed" };
    /// SWAPDB replaced the database's keys.
    pub const SWAPPED: Event = Event { class: EventClasses::DATABASE, name: "swapped" };

    /// The value changed as a side effect, such as the cached cardinality of a HyperLogLog.
    pub const MODIFIED: Event = Event { class: EventClasses::SILENT, name: "modified" };

    /// The key expired.
    pub const EXPIRED: Event = event(b'x', "expired");
    /// The key was evicted.
    pub const EVICTED: Event = event(b'e', "evicted");
    /// A read found no such key.
    pub const KEYMISS: Event = event(b'm', "keymiss");
    /// The key was created; the event of the creating command follows.
    pub const NEW: Event = event(b'n', "new");
    /// The key's whole value was replaced. The server derives this from other events.
    pub const OVERWRITTEN: Event = event(b'o', "overwritten");
    /// The value that replaced it has another type.
    pub const TYPE_CHANGED: Event = event(b'c', "type_changed");
}

/// An ordered list of events with their keys.
#[derive(Default, Debug)]
pub struct KeyEvents {
    list: Vec<KeyEvent>,
    /// All keys, one after the other.
    keys: Vec<u8>,
    /// Fields of hashes, each with the index of its event, in ascending order of that.
    fields: Vec<(usize, Vec<u8>)>,
}

#[derive(Clone, Copy, Debug)]
struct KeyEvent {
    event: Event,
    db: u32,
    /// End offset of the key, which starts where the previous one ends.
    end: usize,
}

impl KeyEvents {
    /// Appends an event.
    #[cold]
    #[inline(never)]
    pub(crate) fn push(&mut self, event: Event, db: u32, key: &[u8]) {
        self.keys.extend_from_slice(key);
        self.list.push(KeyEvent { event, db, end: self.keys.len() });
    }

    /// Adds fields to the last event of this type.
    #[cold]
    pub(crate) fn name_fields(&mut self, event: Event, fields: impl Iterator<Item = Vec<u8>>) {
        if let Some(index) = self.list.iter().rposition(|queued| queued.event == event) {
            self.fields.extend(fields.map(|field| (index, field)));
        }
    }

    /// The fields that the event at this index concerns.
    pub fn fields(&self, index: usize) -> Vec<&[u8]> {
        let rest = &self.fields[self.fields.partition_point(|field| field.0 < index)..];
        rest.iter().take_while(|field| field.0 == index).map(|field| &field.1[..]).collect()
    }

    /// Whether there are no events.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// Removes all events and keeps the capacity.
    pub fn clear(&mut self) {
        self.list.clear();
        self.keys.clear();
        self.fields.clear();
    }

    /// Iterates over (event, database, key), oldest first.
    pub fn iter(&self) -> impl Iterator<Item = (Event, u32, &[u8])> {
        let mut start = 0;
        self.list.iter().map(move |one| {
            let key = &self.keys[start..one.end];
            start = one.end;
            (one.event, one.db, key)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn classes_are_identified_by_their_letters() {
        for letter in EventClasses::LETTERS {
            let class = EventClasses::of(letter).expect("a class");
            assert_eq!(class.letter(), letter);
            assert!(EventClasses::ALL.overlap(class) && !EventClasses::NONE.overlap(class));
            assert_eq!(EventClasses::CHANGES.overlap(class), !b"mnoc".contains(&letter));
        }
        assert_eq!(EventClasses::of(b'K'), None);
    }

    #[test]
    fn each_event_has_its_key() {
        let mut key_events = KeyEvents::default();
        key_events.push(Event::DEL, 0, b"one");
        key_events.push(Event::SET, 3, b"");
        key_events.push(Event::EXPIRE, 1, b"two");
        let all: Vec<_> = key_events.iter().collect();
        let expected: [(Event, u32, &[u8]); 3] =
            [(Event::DEL, 0, b"one"), (Event::SET, 3, b""), (Event::EXPIRE, 1, b"two")];
        assert_eq!(all, expected);
        key_events.clear();
        assert!(key_events.is_empty() && key_events.iter().next().is_none());
    }
}
