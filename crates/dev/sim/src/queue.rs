//! Events in the order of their times; those of one time in the order in which they were added.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// Time, sequence number, and index of the event.
type Entry = Reverse<(u64, u64, usize)>;

/// The heap holds only keys, because events are large and a heap moves its entries often.
pub(crate) struct Queue<T> {
    heap: BinaryHeap<Entry>,
    events: Vec<Option<T>>,
    free: Vec<usize>,
    sequence: u64,
}

impl<T> Queue<T> {
    pub(crate) fn new() -> Self {
        Queue { heap: BinaryHeap::new(), events: Vec::new(), free: Vec::new(), sequence: 0 }
    }

    pub(crate) fn push(&mut self, time: u64, event: T) {
        let index = self.free.pop().unwrap_or_else(|| {
            self.events.push(None);
            self.events.len() - 1
        });
        self.events[index] = Some(event);
        self.sequence += 1;
        self.heap.push(Reverse((time, self.sequence, index)));
    }

    /// The time of the next event.
    pub(crate) fn next_time(&self) -> Option<u64> {
        self.heap.peek().map(|Reverse((time, ..))| *time)
    }

    /// Removes the next event.
    pub(crate) fn pop(&mut self) -> Option<(u64, T)> {
        let Reverse((time, _, index)) = self.heap.pop()?;
        self.free.push(index);
        Some((time, self.events[index].take()?))
    }

    /// The result for the first event that has one.
    pub(crate) fn find_map<'a, R>(&'a self, map: impl Fn(&'a T) -> Option<R>) -> Option<R> {
        let found = |Reverse(entry): &Entry| Some((*entry, map(self.events[entry.2].as_ref()?)?));
        self.heap.iter().filter_map(found).min_by_key(|(entry, _)| *entry).map(|(_, result)| result)
    }

    /// Removes the events that match, and returns them in order.
    pub(crate) fn extract(&mut self, matches: impl Fn(&T) -> bool) -> Vec<T> {
        let mut entries = Vec::new();
        self.heap.retain(|&Reverse(entry)| {
            let is_match = self.events[entry.2].as_ref().is_some_and(&matches);
            entries.extend(is_match.then_some(entry));
            !is_match
        });
        entries.sort_unstable();
        self.free.extend(entries.iter().map(|entry| entry.2));
        entries.into_iter().filter_map(|(.., index)| self.events[index].take()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::Queue;

    #[test]
    fn events_leave_by_time_and_then_by_arrival() {
        let mut queue = Queue::new();
        for (time, event) in [(5, 'a'), (3, 'b'), (5, 'c'), (3, 'D'), (1, 'E')] {
            queue.push(time, event);
        }
        assert_eq!(queue.find_map(|event| event.is_lowercase().then_some(*event)), Some('b'));
        assert_eq!(queue.extract(char::is_ascii_uppercase), ['E', 'D']);
        queue.push(3, 'f');
        assert_eq!(queue.next_time(), Some(3));
        let rest: Vec<_> = std::iter::from_fn(|| queue.pop()).collect();
        assert_eq!(rest, [(3, 'b'), (3, 'f'), (5, 'a'), (5, 'c')]);
    }
}
