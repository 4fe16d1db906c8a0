//! A session's transaction: what it has queued since MULTI, and the keys it watches.

use std::collections::BTreeSet;
use std::sync::Arc;
use wire::command::Command;

/// Owned copies of requests that run later.
///
/// Small arguments share one buffer; those that arrived in allocations of their own stay there.
#[derive(Default)]
pub struct Requests {
    bytes: Vec<u8>,
    /// Where in `bytes` each argument ends.
    ends: Vec<usize>,
    kept: Vec<StoredRequest>,
    /// Bytes of arguments outside `bytes`.
    apart: usize,
}

struct StoredRequest {
    row: &'static Command,
    /// Its first argument among `ends`, and how many there are.
    first: usize,
    count: usize,
    bodies: Vec<Arc<[u8]>>,
}

/// A stored request: its command, its arguments, and their shared allocations if they have any.
type Borrowed<'r> = (&'static Command, Vec<&'r [u8]>, &'r [Arc<[u8]>]);

impl Requests {
    /// Stores a request. `bodies` holds its arguments if they arrived in allocations of their own.
    pub fn push(&mut self, row: &'static Command, args: &[&[u8]], bodies: &[Arc<[u8]>]) {
        let first = self.ends.len();
        let mut count = 0;
        if bodies.is_empty() {
            count = args.len();
            for arg in args {
                self.bytes.extend_from_slice(arg);
                self.ends.push(self.bytes.len());
            }
        } else {
            self.apart += bodies.iter().map(|body| body.len()).sum::<usize>();
        }
        self.kept.push(StoredRequest { row, first, count, bodies: bodies.to_vec() });
    }

    /// Returns the number of requests.
    pub fn len(&self) -> usize {
        self.kept.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.kept.is_empty()
    }

    /// Returns the request at `index`.
    pub fn get(&self, index: usize) -> Borrowed<'_> {
        let kept = &self.kept[index];
        if !kept.bodies.is_empty() {
            let args = kept.bodies.iter().map(|body| &body[..]).collect();
            return (kept.row, args, &kept.bodies);
        }
        let mut start = kept.first.checked_sub(1).map_or(0, |before| self.ends[before]);
        let args = self.ends[kept.first..kept.first + kept.count].iter().map(|end| {
            let arg = &self.bytes[start..*end];
            start = *end;
            arg
        });
        (kept.row, args.collect(), &[])
    }

    /// Bytes of all arguments.
    pub fn bytes(&self) -> usize {
        self.bytes.len() + self.apart
    }

    /// Returns the memory use in bytes.
    pub fn footprint(&self) -> usize {
        self.bytes.capacity()
            + self.ends.capacity() * size_of::<usize>()
            + self.kept.capacity() * size_of::<StoredRequest>()
            + self.apart
    }
}

/// The commands queued since MULTI.
#[derive(Default)]
pub struct Queue {
    /// The queued requests.
    pub requests: Requests,
    /// The union of their admission checks (see [`crate::gate`]).
    pub demands: u32,
    /// A request was rejected, so EXEC will fail.
    pub aborted: bool,
    /// The cost of a request depends on the size of its keys.
    pub may_be_long: bool,
    /// The database of the last queued SELECT.
    pub db: Option<u32>,
}

/// A key that a session watches.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct WatchedKey {
    /// Database.
    pub db: u32,
    /// Key.
    pub key: Box<[u8]>,
    /// The key's modification count at WATCH.
    pub touched: u64,
    /// The key existed and had not expired at WATCH.
    pub live: bool,
    /// In a cluster, the node's shard owned the key's slot at WATCH.
    pub was_owned: bool,
}

/// The keys that a session watches.
#[derive(Default)]
pub struct WatchedKeys {
    keys: BTreeSet<WatchedKey>,
    /// Their total length.
    bytes: usize,
}

impl WatchedKeys {
    /// Adds a key unless it is watched already. `state` gives its `touched` and `live`.
    pub fn add(
        &mut self,
        db: u32,
        key: &[u8],
        was_owned: bool,
        state: impl FnOnce() -> (u64, bool),
    ) {
        let mut new = WatchedKey { db, key: key.into(), touched: 0, live: false, was_owned };
        if self.keys.range(&new..).next().is_none_or(|next| next.db != db || next.key != new.key) {
            (new.touched, new.live) = state();
            self.bytes += key.len();
            self.keys.insert(new);
        }
    }

    /// Removes and returns all keys.
    pub fn take(&mut self) -> impl Iterator<Item = WatchedKey> + use<> {
        std::mem::take(self).keys.into_iter()
    }

    /// The keys, in no significant order.
    pub fn iter(&self) -> impl Iterator<Item = &WatchedKey> {
        self.keys.iter()
    }

    /// Returns the number of keys.
    pub fn len(&self) -> usize {
        self.keys.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }
}

/// A session's transaction.
#[derive(Default)]
pub struct Transaction {
    /// Between MULTI and EXEC.
    pub queue: Option<Box<Queue>>,
    /// Keys on which the next EXEC depends.
    pub watched: WatchedKeys,
    /// The node has missed changes of the watched keys, or may have.
    pub is_watch_broken: bool,
    /// The number of requests that the running EXEC has. None of them may block.
    pub running: Option<usize>,
}

impl Transaction {
    /// How many requests are queued, as CLIENT LIST shows it; `None` outside a transaction.
    pub fn depth(&self) -> Option<usize> {
        self.queue.as_ref().map(|queue| queue.requests.len()).or(self.running)
    }

    /// Returns the memory use in bytes.
    pub fn footprint(&self) -> usize {
        // The keyspace stores a watched key too.
        let watched = 2 * (self.watched.bytes + self.watched.len() * size_of::<WatchedKey>());
        watched + self.queue.as_ref().map_or(0, |queue| queue.requests.footprint())
    }

    /// Makes EXEC fail, because a request was rejected.
    pub fn abort(&mut self) {
        if let Some(queue) = &mut self.queue {
            queue.aborted = true;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use wire::command::{CommandId, get};

    /// A search through all keys would take minutes.
    #[test]
    fn each_of_many_keys_is_watched_once_per_database() {
        let (mut watched, mut added) = (WatchedKeys::default(), 0);
        for (db, number) in [0, 1, 0].into_iter().flat_map(|db| (0..100_000).map(move |n| (db, n)))
        {
            watched.add(db, format!("{number:05}").as_bytes(), false, || {
                added += 1;
                (added, added % 2 == 0)
            });
        }
        assert_eq!((added, watched.len(), watched.bytes), (200_000, 200_000, 1_000_000));
        assert_eq!((watched.take().count(), watched.bytes), (200_000, 0));
    }

    #[test]
    fn requests_come_back_as_they_were() {
        let mut requests = Requests::default();
        let big: Vec<Arc<[u8]>> = [&b"SET"[..], b"k", b"large"].map(Arc::from).to_vec();
        let args: Vec<&[u8]> = big.iter().map(|arg| &arg[..]).collect();
        requests.push(get(CommandId::Ping), &[b"PING"], &[]);
        requests.push(get(CommandId::Set), &args, &big);
        requests.push(get(CommandId::Set), &[b"set", b"", b"v"], &[]);
        assert_eq!((requests.len(), requests.bytes()), (3, 4 + 9 + 4));
        let (spec, args, bodies) = requests.get(2);
        assert_eq!(
            (spec.id, args, bodies.len()),
            (CommandId::Set, vec![&b"set"[..], b"", b"v"], 0)
        );
        let (_, args, bodies) = requests.get(1);
        assert_eq!(args, [&b"SET"[..], b"k", b"large"]);
        assert!(Arc::ptr_eq(&bodies[2], &big[2]));
        assert_eq!(requests.get(0).1, [b"PING"]);
    }
}
