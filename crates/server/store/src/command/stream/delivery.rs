//! Delivery of entries to a consumer, propagated as deterministic XCLAIM and XGROUP commands.

use super::{Key, change_group};
use crate::command::Data;
use crate::effects::Effects;
use crate::events::Event;
use crate::stream::{Group, Id, Log, Name, Pending};

/// The group and consumer that one command delivers to.
pub(super) struct Delivery<'d> {
    pub(super) group: &'d mut Group,
    pub(super) log: &'d Log,
    pub(super) now: u64,
    /// Of the key and the group.
    names: [&'d [u8]; 2],
    consumer: Name,
    effects: &'d mut Effects,
    /// Whether replicas know the consumer, and the group state last propagated.
    consumer_propagated: bool,
    propagated: (Id, Option<u64>),
}

/// Runs `work` for a consumer of an existing group, creating the consumer if needed.
pub(super) fn visit(
    data: &mut Data<'_>,
    key: Key<'_>,
    [name, consumer]: [&[u8]; 2],
    work: impl FnOnce(&mut Delivery<'_>),
) {
    let (now, names) = (data.now, [key.1, name]);
    let new = change_group(data, key, name, |group, log, effects| {
        let ((consumer, new), previous) =
            (group.touch_consumer(consumer, now), (group.last_id, group.read.get()));
        let mut delivery = Delivery {
            group,
            log,
            now,
            names,
            consumer,
            effects,
            consumer_propagated: !new,
            propagated: previous,
        };
        work(&mut delivery);
        delivery.propagate_group_state();
        new
    });
    if new {
        data.notify(Event::XGROUP_CREATECONSUMER, key.1);
    }
}

impl Delivery<'_> {
    /// Assigns an entry to the consumer with this delivery time and count.
    pub(super) fn assign(&mut self, id: Id, delivered: u64, count: u64) {
        let pending = Pending::new(Name::clone(&self.consumer), delivered, count);
        self.propagate_claim(id, &pending);
        self.consumer_propagated = true;
        self.group.assign(id, pending, Some(self.now));
    }

    /// Records redelivery of an entry that the consumer owns.
    pub(super) fn repeat(&mut self, id: Id, old: &Pending) {
        let pending = Pending::new(Name::clone(&self.consumer), self.now, old.next_count());
        self.propagate_claim(id, &pending);
        self.group.assign(id, pending, None);
    }

    /// Removes a deleted entry from the PEL. The propagated XCLAIM does the same on replicas.
    pub(super) fn forget(&mut self, id: Id) {
        match self.group.acknowledge(id) {
            Some(Pending { consumer: None, .. }) => {
                self.effects.command(1, &[b"XACK", self.names[0], self.names[1], &id.text()]);
            }
            Some(pending) => self.propagate_claim(id, &pending),
            None => {}
        }
    }

    fn propagate_claim(&mut self, id: Id, pending: &Pending) {
        self.propagated.0 = self.group.last_id;
        if !self.effects.is_recording() {
            return self.effects.verbatim(1);
        }
        let emit = |words: &[&[u8]]| self.effects.command(1, words);
        pending.as_claim(self.names, id, self.group.last_id, emit);
    }

    fn propagate_group_state(self) {
        let Delivery { group, effects, names: [key, name], .. } = self;
        if !self.consumer_propagated {
            effects.command(1, &[b"XGROUP", b"CREATECONSUMER", key, name, &self.consumer]);
        }
        // A SETID that only accompanies claims does not count as a change.
        let changes = u64::from(self.propagated.0 != group.last_id);
        if changes > 0 || self.propagated.1 != group.read.get() && effects.is_recording() {
            let (last, mut digits) = (group.last_id.text(), itoa::Buffer::new());
            let read = digits.format(group.read_or_unknown()).as_bytes();
            effects
                .command(changes, &[b"XGROUP", b"SETID", key, name, &last, b"ENTRIESREAD", read]);
        }
    }
}
