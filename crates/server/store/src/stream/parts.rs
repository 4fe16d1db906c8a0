//! Resumable traversal of a stream in RDB order, for incremental encoding.

use super::{Consumer, Group, Id, Idempotency, Node, Pending, Stream};
use crate::tree::Chunk;

/// One serializable part of a stream. Names are the group's, then the consumer's.
#[derive(Clone, Copy)]
pub(crate) enum Part<'s> {
    Node(&'s Node),
    /// All nodes have come; groups follow.
    Summary,
    Group(&'s [u8], &'s Group),
    Pending(&'s [u8], Id, &'s Pending),
    /// Ends a group's pending entries; its consumers follow.
    Consumers(&'s Group),
    Consumer([&'s [u8]; 2], &'s Consumer),
    /// An entry is pending for the consumer before.
    Owned(Id),
    /// Ends a group's consumers; its released entries follow.
    ReleasedEntries(&'s Group),
    Released(&'s [u8], Id, &'s Pending),
    /// Ends the groups of a stream that has [`Stream::tracking`]; its producers follow.
    Idempotency(&'s Idempotency),
    /// This many of a producer's idempotent IDs follow.
    Producer(&'s [u8], usize),
    /// A producer, its idempotent ID, and the entry that was added under it.
    IdempotentId([&'s [u8]; 2], Id),
    /// Ends the producers.
    Counters(&'s Idempotency),
}

/// Traversal state. A node takes one position per entry; any other part takes one.
struct PartVisitor<F> {
    from: usize,
    at: usize,
    /// Steps that it took to get to `from`, less [`STEPS`] for each part that was visited since.
    debt: usize,
    visit: F,
}

/// Resuming skips groups and consumers one by one. To avoid quadratic time, each call visits at
/// least one part per this many skips.
const STEPS: usize = 16;

impl Stream {
    /// Visits parts from position `from` while `visit` returns true. Returns the position to resume
    /// at, or `None` at the end.
    pub(crate) fn visit_parts(
        &self,
        from: u64,
        visit: impl FnMut(Part<'_>) -> bool,
    ) -> Option<u64> {
        let mut tour = PartVisitor { from: from as usize, at: 0, debt: 0, visit };
        tour.stream(self).is_none().then_some(tour.at as u64)
    }
}

impl<F: FnMut(Part<'_>) -> bool> PartVisitor<F> {
    fn stream(&mut self, stream: &Stream) -> Option<()> {
        for node in stream.log.nodes.walk(self.skip(stream.log.len())).0 {
            self.at += node.len() - 1;
            self.part(Part::Node(node))?;
        }
        self.part(Part::Summary)?;
        stream.groups.iter().try_for_each(|(name, group)| self.group(name, group))?;
        let idempotency = stream.tracking().and(stream.idempotency());
        idempotency.map_or(Some(()), |idempotency| self.idempotency(idempotency))
    }

    fn idempotency(&mut self, idempotency: &Idempotency) -> Option<()> {
        self.part(Part::Idempotency(idempotency))?;
        for (name, producer) in idempotency.producers().iter() {
            self.part(Part::Producer(name, producer.len()))?;
            for (id, iid) in producer.skipping(self.skip(producer.len())) {
                self.part(Part::IdempotentId([name, iid], *id))?;
            }
        }
        self.part(Part::Counters(idempotency))
    }

    fn group(&mut self, name: &[u8], group: &Group) -> Option<()> {
        let (pending, consumers) = (group.pending(), group.consumers());
        let end = self.at + 3 + 2 * pending.len() + consumers.len();
        if end <= self.from {
            (self.at, self.debt) = (end, self.debt + 1);
            return Some(());
        }
        self.part(Part::Group(name, group))?;
        for (id, pending) in pending.skipping(self.skip(pending.len())) {
            self.part(Part::Pending(name, *id, pending))?;
        }
        self.part(Part::Consumers(group))?;
        for (own, consumer) in consumers.iter() {
            self.part(Part::Consumer([name, own], consumer))?;
            let skipped = self.skip(consumer.pending.len());
            if skipped < consumer.pending.len() {
                let mut rest = consumer.pending.skipping(skipped);
                rest.try_for_each(|(id, ())| self.part(Part::Owned(*id)))?;
            }
        }
        self.part(Part::ReleasedEntries(group))?;
        let mut released = group.released_from(self.skip(group.released()));
        released.try_for_each(|(id, pending)| self.part(Part::Released(name, id, pending)))
    }

    /// Skips those of the next `count` positions that were already visited; returns their count.
    fn skip(&mut self, count: usize) -> usize {
        let skipped = self.from.saturating_sub(self.at).min(count);
        self.at += skipped;
        skipped
    }

    fn part(&mut self, part: Part<'_>) -> Option<()> {
        self.at += 1;
        if self.at <= self.from {
            self.debt += 1;
            return Some(());
        }
        self.debt = self.debt.saturating_sub(STEPS);
        ((self.visit)(part) || self.debt > 0).then_some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn visiting_many_consumers_takes_few_calls() {
        let (mut stream, mut group) = (Stream::default(), Group::default());
        (0..20_000u32).for_each(|n| drop(group.touch_consumer(&n.to_be_bytes(), 0)));
        stream.groups.insert(b"g"[..].into(), group);
        let mut parts = 0;
        let mut least = |_: Part<'_>| {
            parts += 1;
            false
        };
        let tours =
            std::iter::successors(Some(0), |at| stream.visit_parts(*at, &mut least)).count();
        assert!(parts == 20_004 && tours < 200, "{parts} parts in {tours} tours");
    }
}
