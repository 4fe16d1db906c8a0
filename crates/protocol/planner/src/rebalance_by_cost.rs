//! The plan for `rebalance --cluster-by`: moves slots until each primary's share of a cost, such as
//! memory, matches its weight.

use crate::rebalance::{Plan, RebalanceOptions, Transfer, weighted_primaries};
use crate::{Node, Topology};

/// Plans transfers for these `costs`, which are indexed by slot. The balances are in their unit.
pub fn plan<'p>(
    topology: &'p Topology,
    options: &RebalanceOptions,
    costs: &[u64],
) -> Result<Plan<'p>, String> {
    let (primaries, total) = weighted_primaries(topology, options)?;
    let cost = |slot: u16| costs.get(usize::from(slot)).map_or(0, |cost| *cost as i64);
    let held = |node: &Node| node.slots.iter().map(cost).sum::<i64>();
    let sum: i64 = primaries.iter().map(|(node, _)| held(node)).sum();
    let share = |weight: f32| sum as f64 * f64::from(weight / total);
    let balances: Vec<(&Node, i64)> = primaries
        .iter()
        .map(|(node, weight)| (*node, held(node) - share(*weight) as i64))
        .collect();
    let is_off = |(node, weight): &(&Node, f32)| {
        let excess = (held(node) as f64 - share(*weight)).abs();
        *weight == 0.0 && !node.slots.is_empty()
            || excess * 100.0 > f64::from(options.threshold) * share(*weight)
    };
    let mut plan = Plan { transfers: Vec::new(), balances, total };
    if options.threshold > 0.0 && primaries.iter().any(is_off) {
        let mut balances: Vec<i64> = plan.balances.iter().map(|(_, balance)| *balance).collect();
        for source in 0..primaries.len() {
            plan.transfers.extend(give_away(&primaries, source, &mut balances, cost));
        }
    }
    Ok(plan)
}

/// Gives the surplus of one primary to those with a deficit. Slots are taken in order, and each
/// target is filled in turn, which keeps the ranges long.
fn give_away<'n>(
    primaries: &[(&'n Node, f32)],
    source: usize,
    balances: &mut [i64],
    cost: impl Fn(u16) -> i64,
) -> Vec<Transfer<'n>> {
    let (from, must_empty) = (primaries[source].0, primaries[source].1 == 0.0);
    let mut given = vec![Vec::new(); primaries.len()];
    let (mut kept, mut current) = (from.slots.len(), None);
    for slot in from.slots.iter() {
        let cost = cost(slot);
        // A slot fits if it brings the target closer to its share.
        let fits = |target: &usize| cost < -2 * balances[*target];
        let targets =
            (0..primaries.len()).filter(|target| *target != source && primaries[*target].1 > 0.0);
        let neediest = targets.min_by_key(|target| balances[*target]);
        let Some(target) = current.filter(fits).or(neediest) else { break };
        // A primary that gives away its last slot becomes a replica.
        if must_empty || cost > 0 && cost < 2 * balances[source] && fits(&target) && kept > 1 {
            given[target].push(slot);
            (balances[source], balances[target]) =
                (balances[source] - cost, balances[target] + cost);
            (kept, current) = (kept - 1, Some(target));
        }
    }
    let transfers = primaries.iter().zip(given).filter(|(_, slots)| !slots.is_empty());
    transfers.map(|((to, _), slots)| Transfer { from, to, slots }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topology::tests::cluster;
    use wire::slot::SLOTS;

    /// The slots and the cost of each of three equal primaries after a rebalance.
    fn after(weights: &[(&str, f32)], cost: impl Fn(usize) -> u64) -> Vec<(usize, u64)> {
        let topology = cluster(&["0-5460", "5461-10922", "10923-16383"]);
        let weights = weights.iter().map(|(id, weight)| (id.to_string(), *weight)).collect();
        let options = RebalanceOptions { weights, use_empty: false, threshold: 2.0 };
        let costs: Vec<u64> = (0..SLOTS).map(cost).collect();
        let mut owned: Vec<Vec<u16>> =
            topology.nodes().map(|node| node.slots.iter().collect()).collect();
        for Transfer { from, to, slots } in plan(&topology, &options, &costs).unwrap().transfers {
            assert!(slots.iter().all(|slot| from.slots.contains(*slot)));
            owned[usize::from(from.port - 7000)].retain(|slot| slots.binary_search(slot).is_err());
            owned[usize::from(to.port - 7000)].extend(slots);
        }
        let sum = |slots: &[u16]| slots.iter().map(|slot| costs[usize::from(*slot)]).sum();
        owned.iter().map(|slots| (slots.len(), sum(slots))).collect()
    }

    #[test]
    fn only_slots_with_a_cost_move_until_the_costs_are_equal() {
        let costs = |slot| if slot < 300 { 10 } else { 0 };
        assert_eq!(after(&[], costs), [(5261, 1000), (5562, 1000), (5561, 1000)]);
    }

    #[test]
    fn a_slot_above_any_share_stays_and_its_neighbours_move() {
        let costs = |slot| match slot {
            0 => 100_000,
            1..=100 => 10,
            _ => 0,
        };
        let costs: Vec<u64> = after(&[], costs).iter().map(|(_, cost)| *cost).collect();
        assert_eq!((costs[0], costs[1] + costs[2]), (100_000, 1000));
    }

    #[test]
    fn weight_zero_empties_a_primary_even_without_costs() {
        assert_eq!(after(&[("a", 0.0)], |_| 1), [(0, 0), (8192, 8192), (8192, 8192)]);
        assert_eq!(after(&[("a", 0.0)], |_| 0)[0], (0, 0));
    }

    #[test]
    fn within_the_threshold_nothing_moves() {
        for costs in [|slot| if slot < 50 { 2 } else { 1 }, |_| 0] {
            let slots: Vec<usize> = after(&[], costs).iter().map(|(slots, _)| *slots).collect();
            assert_eq!(slots, [5461, 5462, 5461]);
        }
    }
}
