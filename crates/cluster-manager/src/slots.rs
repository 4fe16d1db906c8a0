//! Moves slots with their keys to one primary: several side by side, unless they have many keys.

use super::carry::{Carrier, Progress};
use super::talk::Talk;
use crate::error::Result;
use admin::reshard::Move;
use admin::{ABREAST, Node, Slots, Step, Twice, abreast, move_slot};
use std::collections::BTreeMap;
use std::slice;

/// Slots with more keys than this between them do not go side by side: in an open slot requests may
/// be sent from one end to the other, and that shall not last.
const KEYS: u64 = 1000;

/// Where slots go, and how that is shown.
pub(super) struct Mover<'m> {
    pub(super) to: &'m Node,
    /// All nodes of the cluster.
    pub(super) nodes: &'m [Node],
    /// Said before the keys of a slot are moved.
    pub(super) begin: &'m dyn Fn(&Talk, &Move<'_>),
    /// Said once they are.
    pub(super) end: &'m dyn Fn(&Talk),
}

impl Mover<'_> {
    /// Moves them all, or those before the first that fails.
    pub(super) fn run(
        &self,
        carrier: &mut Carrier<'_>,
        progress: &mut Progress,
        moves: &[Move<'_>],
    ) -> Result<()> {
        let counts = counts(carrier, moves)?;
        let mut rest = moves;
        while !rest.is_empty() {
            progress.goes_on()?;
            let (some, later) = rest.split_at(together(rest, &counts));
            rest = later;
            self.some(carrier, some).map_err(|error| {
                let slots: Slots = some.iter().map(|(slot, _)| *slot).collect();
                progress.stopped(error, &slots)
            })?;
            some.iter().for_each(|_| progress.step(carrier.talk, carrier.keys));
        }
        Ok(())
    }

    fn some(&self, carrier: &mut Carrier<'_>, moves: &[Move<'_>]) -> Result<()> {
        let plan = |(slot, from): &Move<'_>| {
            move_slot(*slot, from, self.to, Twice::Compare, self.nodes.iter())
        };
        let steps = abreast(&moves.iter().map(plan).collect::<Vec<_>>());
        let opened = steps.iter().take_while(|step| !matches!(step, Step::MoveKeys { .. })).count();
        let (open, rest) = steps.split_at(opened);
        let (keys, close) = rest.split_at(moves.len());
        carrier.run(open)?;
        // From here on the source gets no new ones.
        let counts = counts(carrier, moves)?;
        for (one, step) in moves.iter().zip(keys) {
            (self.begin)(carrier.talk, one);
            if counts[&one.0] > 0 {
                carrier.run(slice::from_ref(step)).inspect_err(|_| carrier.talk.part("\n"))?;
            }
            (self.end)(carrier.talk);
        }
        carrier.run(close)
    }
}

/// How many of the first moves go side by side: those from one node with few keys.
fn together(moves: &[Move<'_>], counts: &BTreeMap<u16, u64>) -> usize {
    let mut keys = 0;
    let few = moves.iter().take(ABREAST).take_while(|(slot, from)| {
        keys += counts[slot];
        from.id == moves[0].1.id && keys <= KEYS
    });
    few.count().max(1)
}

/// How many keys each of the slots has now.
fn counts(carrier: &mut Carrier<'_>, moves: &[Move<'_>]) -> Result<BTreeMap<u16, u64>> {
    let mut counts = BTreeMap::new();
    for some in moves.chunk_by(|one, next| one.1.id == next.1.id) {
        let slots: Vec<u16> = some.iter().map(|(slot, _)| *slot).collect();
        let found = carrier.session.counts(&some[0].1.address(), &slots)?;
        counts.extend(slots.into_iter().zip(found));
    }
    Ok(counts)
}
