//! Clients that increment counters in migrating slots, and detect lost increments.

use anyhow::Result;
use testkit::connection::{Address, Connection};
use testkit::{WriteHistory, Writers};
use wire::slot::slot;

/// The slots that are moved are the first ones, since these are taken first.
pub(super) const SLOTS: u16 = 16;
/// Counters in each of them.
pub(super) const KEYS: usize = 60;
/// Clients, each with counters of its own in every slot.
const CLIENTS: usize = 4;

/// The clients of a cluster with these nodes, any of which may be down.
pub(super) fn writers(nodes: &[Address]) -> Writers<'_> {
    let tags = Vec::from_iter((0..SLOTS).map(tag));
    let mut counters = Vec::new();
    // Each client changes to another slot after every write.
    for first in (0..KEYS).step_by(CLIENTS) {
        for tag in &tags {
            counters.extend((first..first + CLIENTS).map(|key| format!("{{{tag}}}{key}")));
        }
    }
    Writers::new(|attempt| Connection::open(nodes[attempt % nodes.len()]))
        .follow_redirects(Connection::open)
        .stay_after_error_reply()
        .count(CLIENTS)
        .increment(counters)
}

/// Waits until the clients have incremented every counter several times, and checks for losses.
pub(super) fn check(history: &WriteHistory) -> Result<()> {
    history.wait_for_writes(4 * usize::from(SLOTS) * KEYS / CLIENTS)?;
    history.check_increments()
}

/// A hash tag of this slot.
pub(super) fn tag(wanted: u16) -> u32 {
    (0..u32::MAX).find(|tag| slot(tag.to_string().as_bytes()) == wanted).expect("a tag")
}
