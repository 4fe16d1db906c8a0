//! The plan for `rebalance`: moves slots until each primary's share matches its weight.

use crate::{Node, Topology, reshard};
use std::collections::BTreeMap;
use wire::slot::SLOTS;

/// The options of a rebalance.
#[derive(Clone, PartialEq, Debug)]
pub struct RebalanceOptions {
    /// Node ID prefixes and their weights. Other nodes have weight 1.
    pub weights: Vec<(String, f32)>,
    /// Primaries without slots take part.
    pub use_empty: bool,
    /// How far a primary must be from its share, in percent, before any slot moves.
    pub threshold: f32,
}

/// Slots that move from one primary to another.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Transfer<'n> {
    /// The source.
    pub from: &'n Node,
    /// The target.
    pub to: &'n Node,
    /// The slots to move.
    pub slots: Vec<u16>,
}

/// The result of planning a rebalance.
#[derive(Clone, PartialEq, Debug)]
pub struct Plan<'n> {
    /// The transfers in order; empty if all primaries are within the threshold.
    pub transfers: Vec<Transfer<'n>>,
    /// Each participating primary and its surplus of slots (negative for a deficit).
    pub balances: Vec<(&'n Node, i64)>,
    /// The sum of the weights.
    pub total: f32,
}

/// A primary and its weight.
pub(crate) type Weighted<'n> = (&'n Node, f32);

/// The primaries that take part with their weights, and the sum of these.
pub(crate) fn weighted_primaries<'p>(
    topology: &'p Topology,
    options: &RebalanceOptions,
) -> Result<(Vec<Weighted<'p>>, f32), String> {
    let mut weights: BTreeMap<&str, f32> = BTreeMap::new();
    for (begin, weight) in &options.weights {
        // A replica's weight is accepted and ignored, as in redis-cli.
        let node = topology.find_prefix(begin);
        let node = node.ok_or_else(|| format!("*** No such master node {begin}"))?;
        if !weight.is_finite() || *weight < 0.0 {
            return Err(format!("*** invalid input {begin}={weight}"));
        }
        weights.insert(&node.id, *weight);
    }
    let involved = topology.primaries().filter(|node| options.use_empty || !node.slots.is_empty());
    let involved: Vec<(&Node, f32)> =
        involved.map(|node| (node, weights.get(&node.id[..]).copied().unwrap_or(1.0))).collect();
    let total: f32 = involved.iter().map(|(_, weight)| weight).sum();
    if total <= 0.0 {
        return Err(String::from("*** All weights are zero: no master could take the slots."));
    }
    Ok((involved, total))
}

/// Plans transfers from primaries with a surplus to those with a deficit.
pub fn plan<'p>(topology: &'p Topology, options: &RebalanceOptions) -> Result<Plan<'p>, String> {
    let (involved, total) = weighted_primaries(topology, options)?;
    let expected = |weight: f32| (SLOTS as f32 / total * weight) as i64;
    let mut balances: Vec<(&Node, i64)> = involved
        .iter()
        .map(|(node, weight)| (*node, node.slots.len() as i64 - expected(*weight)))
        .collect();
    // With a threshold of zero nothing moves, as in redis-cli.
    let off = |(node, weight): &(&Node, f32)| match node.slots.len() {
        _ if options.threshold <= 0.0 => false,
        0 => expected(*weight) > 1,
        n => (100.0 - 100.0 * expected(*weight) as f32 / n as f32).abs() > options.threshold,
    };
    if !involved.iter().any(off) {
        return Ok(Plan { transfers: Vec::new(), balances, total });
    }
    distribute_remainder(&mut balances);
    let transfers = transfers(&balances);
    Ok(Plan { transfers, balances, total })
}

/// Plans the transfers that empty one primary, in favour of those with the fewest slots.
pub fn drain<'p>(topology: &'p Topology, node: &Node) -> Result<Vec<Transfer<'p>>, String> {
    let use_empty = topology.primaries().all(|other| other.id == node.id || other.slots.is_empty());
    let weights = vec![(node.id.clone(), 0.0)];
    let mut transfers = plan(topology, &RebalanceOptions { weights, use_empty, threshold: 1.0 })
        .map_err(|_| "[ERR] No other primary could take the slots.")?
        .transfers;
    transfers.retain(|transfer| transfer.from.id == node.id);
    Ok(transfers)
}

/// Gives the slots left over by rounding to the primaries without a surplus, one each.
fn distribute_remainder(balances: &mut [(&Node, i64)]) {
    let mut over: i64 = balances.iter().map(|(_, balance)| balance).sum();
    while over > 0 {
        let before = over;
        for (_, balance) in balances.iter_mut().filter(|(_, balance)| *balance <= 0) {
            if over > 0 {
                *balance -= 1;
                over -= 1;
            }
        }
        // If no primary has a deficit, those with a surplus keep it.
        if over == before {
            break;
        }
    }
    balances.sort_by_key(|(_, balance)| *balance);
}

/// Repeatedly pairs the largest deficit with the largest surplus.
fn transfers<'n>(balances: &[(&'n Node, i64)]) -> Vec<Transfer<'n>> {
    let mut balances = balances.to_vec();
    let mut given: BTreeMap<&str, usize> = BTreeMap::new();
    let mut out = Vec::new();
    let (mut needy, mut rich) = (0, balances.len().saturating_sub(1));
    while needy < rich {
        let (to, lacks) = balances[needy];
        let (from, has) = balances[rich];
        let count = (-lacks).min(has).max(0);
        if count > 0 {
            let already = given.entry(&from.id).or_default();
            let all = reshard::plan(&[from], *already + count as usize);
            let slots: Vec<u16> = all.iter().skip(*already).map(|(slot, _)| *slot).collect();
            *already += count as usize;
            out.push(Transfer { from, to, slots });
        }
        balances[needy].1 += count;
        balances[rich].1 -= count;
        if balances[needy].1 >= 0 {
            needy += 1;
        }
        if balances[rich].1 <= 0 {
            rich = rich.saturating_sub(1);
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topology::tests::cluster;

    fn defaults() -> RebalanceOptions {
        RebalanceOptions { weights: Vec::new(), use_empty: false, threshold: 2.0 }
    }

    /// How many slots each has afterwards.
    fn after(slots: &[&str], options: &RebalanceOptions) -> Vec<usize> {
        let topology = cluster(slots);
        let plan = plan(&topology, options).unwrap();
        let mut counts: BTreeMap<u16, usize> =
            topology.nodes().map(|node| (node.port, node.slots.len())).collect();
        let mut seen = std::collections::BTreeSet::new();
        for transfer in &plan.transfers {
            for slot in &transfer.slots {
                assert!(transfer.from.slots.contains(*slot) && seen.insert(*slot), "{slot}");
            }
            *counts.get_mut(&transfer.from.port).unwrap() -= transfer.slots.len();
            *counts.get_mut(&transfer.to.port).unwrap() += transfer.slots.len();
        }
        counts.into_values().collect()
    }

    #[test]
    fn shares_become_equal() {
        let slots = ["0-6460", "6461-10922", "10923-16383"];
        assert_eq!(after(&slots, &defaults()), [5461, 5462, 5461]);
        let topology = cluster(&slots);
        let plan = plan(&topology, &defaults()).unwrap();
        let first = &plan.transfers[0];
        assert_eq!((first.from.port, first.to.port, first.slots.len()), (7000, 7001, 1000));
    }

    #[test]
    fn empty_primaries_take_part_when_told_to() {
        let slots = ["0-8191", "8192-16383", ""];
        assert_eq!(after(&slots, &defaults()), [8192, 8192, 0]);
        let options = RebalanceOptions { use_empty: true, ..defaults() };
        assert_eq!(after(&slots, &options), [5461, 5461, 5462]);
    }

    #[test]
    fn weights_are_applied_and_weight_zero_empties_a_node() {
        let slots = ["0-5460", "5461-10922", "10923-16383"];
        let weights = vec![(String::from("a"), 0.0), (String::from("b"), 3.0)];
        assert_eq!(after(&slots, &RebalanceOptions { weights, ..defaults() }), [0, 12288, 4096]);
        let unknown = RebalanceOptions { weights: vec![(String::from("x"), 1.0)], ..defaults() };
        assert!(plan(&cluster(&slots), &unknown).unwrap_err().contains("No such master node x"));
        let weights = ["a", "b", "c"].map(|name| (name.to_string(), 0.0)).to_vec();
        assert!(plan(&cluster(&slots), &RebalanceOptions { weights, ..defaults() }).is_err());
    }

    #[test]
    fn a_drain_moves_all_slots_of_one_primary_and_no_others() {
        for slots in [&["0-999", "1000-15000", "15001-16383"][..], &["0-16383", ""]] {
            let topology = cluster(slots);
            let node = topology.nodes().next().unwrap();
            let transfers = drain(&topology, node).unwrap();
            assert!(transfers.iter().all(|transfer| transfer.to.port == 6999 + slots.len() as u16));
            let moved: crate::Slots =
                transfers.into_iter().flat_map(|transfer| transfer.slots).collect();
            assert_eq!(moved, node.slots);
        }
        let alone = cluster(&["0-16383"]);
        assert!(drain(&alone, alone.nodes().next().unwrap()).is_err());
    }

    #[test]
    fn within_the_threshold_nothing_moves() {
        let slots = ["0-5500", "5501-10922", "10923-16383"];
        assert_eq!(after(&slots, &defaults()), [5501, 5422, 5461]);
        assert_eq!(
            after(&slots, &RebalanceOptions { threshold: 0.5, ..defaults() }),
            [5461, 5462, 5461]
        );
    }
}
