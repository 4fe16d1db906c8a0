//! Delivery of entries to a consumer, propagated as deterministic XCLAIM and XGROUP commands.

use super::{Key, change_group};
use crate::command::Data;
use crate::effects::Effects;
use crate::events::Event;
use crate::stream::{Group, Id, Log, Name, Pending};

/// The first deliveries of a command get an XCLAIM each, as in Redis.
const SINGLE_CLAIMS: usize = 100;
/// Further ones share an XCLAIM, which takes a tenth of the bytes.
const MAX_IDS_PER_CLAIM: usize = 1000;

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
    claims: usize,
    /// The deliveries that have not been propagated yet, and what they have in common.
    batch: Option<(Pending, Vec<Id>)>,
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
            claims: 0,
            batch: None,
        };
        work(&mut delivery);
        delivery.propagate_batch();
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
                self.propagate_batch();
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
        self.claims += 1;
        if self.claims <= SINGLE_CLAIMS {
            let emit = |words: &[&[u8]]| self.effects.command(1, words);
            return pending.as_claim(self.names, &[id], self.group.last_id, emit);
        }
        match &mut self.batch {
            Some((same, ids)) if same.has_same_claim(pending) && ids.len() < MAX_IDS_PER_CLAIM => {
                ids.push(id);
            }
            _ => {
                self.propagate_batch();
                self.batch = Some((pending.clone(), vec![id]));
            }
        }
    }

    fn propagate_batch(&mut self) {
        if let Some((pending, ids)) = self.batch.take() {
            let emit = |words: &[&[u8]]| self.effects.command(ids.len() as u64, words);
            pending.as_claim(self.names, &ids, self.propagated.0, emit);
        }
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
