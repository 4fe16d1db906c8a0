//! Clients that increment counters in migrating slots, and detect lost increments.

use anyhow::{Result, bail, ensure};
use std::collections::BTreeMap;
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
            let (key, slot, last) = self.counters[next].clone();
            let Ok(value) = self.increment(&key, slot) else {
                // The increment was rejected, or its outcome is unknown.
                sleep(Duration::from_millis(2));
                continue;
            };
            counts.writes.fetch_add(1, Relaxed);
            // More than one above is a write whose answer was lost.
            counts.lost.fetch_add((last + 1).saturating_sub(value), Relaxed);
            self.counters[next].2 = value;
            next = (next + 1) % self.counters.len();
        }
    }

    /// Increments a counter, follows redirects, and returns the new value.
    fn increment(&mut self, key: &str, slot: u16) -> Result<u64> {
        let mut at = self.owners.get(&slot).copied().unwrap_or(self.nodes[0]);
        let (lines, mut is_asking) = (["ASKING", &format!("INCR {key}")], false);
        for _ in 0..8 {
            let reply = self.query(at, &lines[usize::from(!is_asking)..]).inspect_err(|_| {
                self.owners.remove(&slot);
                // The first may be the one that is gone.
                self.nodes.rotate_left(1);
            })?;
            let [kind @ ("-MOVED" | "-ASK"), _, to] = reply.split(' ').collect::<Vec<_>>()[..]
            else {
                return Ok(reply.parse()?);
            };
            (at, is_asking) = (Address(to.parse()?), kind == "-ASK");
            if !is_asking {
                self.owners.insert(slot, at);
            }
        }
        bail!("too many redirects")
    }

    /// Returns the last reply. A connection that has failed is not kept.
    fn query(&mut self, at: Address, lines: &[&str]) -> Result<String> {
        let mut link = self.links.remove(&at).map_or_else(|| Connection::open(at), Ok)?;
        let replies = link.pipeline(lines)?;
        self.links.insert(at, link);
        Ok(text(&replies[lines.len() - 1]))
    }
}
