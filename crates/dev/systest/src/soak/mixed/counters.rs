//! Clients that increment counters in migrating slots, and detect lost increments.

use anyhow::{Result, ensure};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread::sleep;
use std::time::Duration;
use testkit::connection::{Address, Connection, text};
use testkit::{in_parallel, try_wait_until, with_load};
use wire::slot::slot;

/// The slots that are moved are the first ones, since these are taken first.
pub(super) const SLOTS: u16 = 16;
/// Counters in each of them.
pub(super) const KEYS: usize = 60;
/// Clients, each with counters of its own.
const CLIENTS: usize = 4;

/// What the clients count.
#[derive(Default)]
pub(super) struct Counts {
    pub(super) writes: AtomicU64,
    lost: AtomicU64,
}

impl Counts {
    /// Waits until the clients have had time to increment every counter, and checks for losses.
    pub(super) fn check(&self) -> Result<()> {
        let goal = self.writes.load(Relaxed) + u64::from(SLOTS) * KEYS as u64 * 4;
        try_wait_until("clients write", || Ok(self.writes.load(Relaxed) > goal))?;
        let lost = self.lost.load(Relaxed);
        ensure!(lost == 0, "{lost} acknowledged writes are lost");
        Ok(())
    }

    /// Has the clients write to a cluster while `action` runs.
    pub(super) fn during<T>(
        &self,
        nodes: &[Address],
        action: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        let load = |stop: &AtomicBool| {
            in_parallel(0..CLIENTS, |number| {
                Client::new(nodes, number).run(self, stop);
                Ok(())
            })
        };
        Ok(with_load(load, action)?.1)
    }
}

/// A hash tag of this slot.
pub(super) fn tag(wanted: u16) -> u32 {
    (0..u32::MAX).find(|tag| slot(tag.to_string().as_bytes()) == wanted).expect("a tag")
}

/// A client that increments counters in the migrating slots, and records the replies.
struct Client {
    nodes: Vec<Address>,
    links: BTreeMap<Address, Connection>,
    owners: BTreeMap<u16, Address>,
    /// Each with its slot and the last answer.
    counters: Vec<(String, u16, u64)>,
}

impl Client {
    fn new(nodes: &[Address], number: usize) -> Self {
        let (tags, mut counters) = (Vec::from_iter((0..SLOTS).map(tag)), Vec::new());
        for key in (number..KEYS).step_by(CLIENTS) {
            counters.extend(
                tags.iter().zip(0..).map(|(tag, slot)| (format!("{{{tag}}}{key}"), slot, 0)),
            );
        }
        let nodes = nodes.to_vec();
        Client { nodes, links: BTreeMap::new(), owners: BTreeMap::new(), counters }
    }

    fn run(mut self, counts: &Counts, stop: &AtomicBool) {
        let mut next = 0;
        while !stop.load(Relaxed) {
            let at = next % self.counters.len();
            let (key, slot, last) = self.counters[at].clone();
            match self.raise(&key, slot) {
                Some(value) => {
                    counts.writes.fetch_add(1, Relaxed);
                    // More than one above is a write whose answer was lost.
                    counts.lost.fetch_add((last + 1).saturating_sub(value), Relaxed);
                    self.counters[at].2 = value;
                    next += 1;
                }
                // The increment was rejected, or its outcome is unknown.
                None => sleep(Duration::from_millis(2)),
            }
        }
    }

    /// Increments a counter, and returns its value if there is a reply.
    fn raise(&mut self, key: &str, slot: u16) -> Option<u64> {
        let mut asking = false;
        let mut at = self.owners.get(&slot).copied().unwrap_or(self.nodes[0]);
        for _ in 0..8 {
            let lines = [String::from("ASKING"), format!("INCR {key}")];
            let said = self.query(at, &lines[usize::from(!asking)..]);
            let Some(said) = said else {
                self.owners.remove(&slot);
                // The first may be the one that is gone.
                self.nodes.rotate_left(1);
                return None;
            };
            let mut words = said.split(' ');
            match (words.next(), words.nth(1)) {
                (Some("-MOVED"), Some(to)) => {
                    at = Address(to.parse().ok()?);
                    self.owners.insert(slot, at);
                    asking = false;
                }
                (Some("-ASK"), Some(to)) => (at, asking) = (Address(to.parse().ok()?), true),
                (Some(value), None) => return value.parse().ok(),
                _ => return None,
            }
        }
        None
    }

    fn query(&mut self, at: Address, lines: &[String]) -> Option<String> {
        let link = match self.links.entry(at) {
            Entry::Occupied(link) => link.into_mut(),
            Entry::Vacant(place) => place.insert(Connection::open(at).ok()?),
        };
        let replies = link.pipeline(lines);
        if replies.is_err() {
            self.links.remove(&at);
        }
        replies.ok()?.last().map(text)
    }
}
