//! Repair plans for `fix`: close open slots, give every slot exactly one owner, and move each key
//! to the owner of its slot.

use crate::{KeyConflict, Node, Slots, Step, Topology, claim_slots, move_slot};
use std::collections::BTreeMap;

/// The number of keys in one slot, by node ID. Nodes without keys may be omitted.
pub type KeyCounts = BTreeMap<String, u64>;

fn count(keys: &KeyCounts, node: &Node) -> u64 {
    keys.get(&node.id).copied().unwrap_or(0)
}

/// Returns a warning if unreachable primaries make a repair dangerous: they may own slots that look
/// uncovered, or hold migrated keys that clients would recreate. A replaced primary owns and holds
/// nothing, so it does not count.
pub fn unreachable_warning(
    topology: &Topology,
    what: &str,
    keys: &BTreeMap<u16, KeyCounts>,
) -> Option<String> {
    let brought = |owner: &Node, slot: &u16| {
        keys.get(slot).is_some_and(|keys| keys.iter().any(|(id, n)| *id != owner.id && *n > 0))
    };
    let receives = |gone: &Node| {
        topology.nodes().any(|node| {
            let mut open = node.migrating.iter();
            open.any(|(slot, id)| *id == gone.id && !brought(node, slot))
        })
    };
    let silent = topology.unreachable_nodes.iter().filter(|node| node.is_primary());
    let silent = silent.filter(|node| !node.slots.is_empty() || receives(node)).count();
    (silent > 0).then(|| {
        format!(
            "*** Fixing {what} with {silent} unreachable masters is dangerous: redis-cli will \
             assume that slots about masters that are not reachable are not covered, and will try \
             to reassign them to the reachable nodes. This can cause data loss and is rarely what \
             you want to do. If you really want to proceed use the \
             --cluster-fix-with-unreachable-masters option."
        )
    })
}

/// Plans closing an open slot while clients write to it. A migration in progress is completed;
/// otherwise keys move to the owner. Without a single owner, the node with the most keys becomes
/// it.
pub fn open_slot(topology: &Topology, slot: u16, keys: &KeyCounts) -> Result<Vec<Step>, String> {
    let mut steps = vec![Step::Print(format!(">>> Fixing open slot {slot}"))];
    let primaries: Vec<&Node> = topology.primaries().collect();
    let owners: Vec<&Node> =
        primaries.iter().copied().filter(|node| node.slots.contains(slot)).collect();
    for node in &primaries {
        if !node.slots.contains(slot) && count(keys, node) > 0 {
            steps.push(Step::Print(format!(
                "*** Found keys about slot {slot} in non-owner node {node}!"
            )));
        }
    }
    let names = |open: &dyn Fn(&Node) -> bool| {
        let nodes = primaries.iter().filter(|node| open(node));
        nodes.map(|node| node.to_string()).collect::<Vec<_>>().join(",")
    };
    for (state, names) in [
        ("migrating", names(&|node| node.migrating.contains_key(&slot))),
        ("importing", names(&|node| node.importing.contains_key(&slot))),
    ] {
        if !names.is_empty() {
            steps.push(Step::Print(format!("Set as {state} in: {names}")));
        }
    }
    match owners[..] {
        [owner] => steps.extend(one_owner(slot, owner, &primaries, keys)),
        _ => {
            steps.push(Step::Print(
                ">>> No single clear owner for the slot, selecting an owner by # of keys...".into(),
            ));
            steps.extend(make_owner(slot, &primaries, keys)?);
        }
    }
    Ok(steps)
}

/// Closes a slot that has exactly one owner, completing its migration if there is one.
fn one_owner(slot: u16, owner: &Node, primaries: &[&Node], keys: &KeyCounts) -> Vec<Step> {
    let mut steps = Vec::new();
    let Some(to) = migration_target(slot, owner, primaries, keys) else {
        if owner.migrating.contains_key(&slot) {
            steps.push(Step::Print(format!(">>> Case 4: Closing slot {slot} on {owner}")));
        }
        if owner.migrating.contains_key(&slot) || owner.importing.contains_key(&slot) {
            steps.push(Step::stable(owner, slot));
        }
        let rest = gather(slot, owner, primaries, keys);
        if rest.iter().any(|step| matches!(step, Step::MoveKeys { .. })) {
            steps.push(Step::Print(format!(
                ">>> Case 2: Moving all the {slot} slot keys to its owner {owner}"
            )));
        }
        steps.extend(rest);
        return steps;
    };
    let concerned = |node: &&Node| {
        node.importing.contains_key(&slot)
            || node.migrating.contains_key(&slot)
            || count(keys, node) > 0
    };
    let third = |node: &&Node| node.id != owner.id && node.id != to.id;
    let closing = primaries.iter().copied().filter(third).any(|node| concerned(&node));
    steps.push(Step::Print(if closing {
        format!(
            ">>> Case 3: Moving slot {slot} from {owner} to {to} and closing it on all the other \
             importing nodes."
        )
    } else {
        format!(">>> Case 1: Moving slot {slot} from {owner} to {to}")
    }));
    steps.extend(complete(slot, owner, to, primaries, keys));
    steps
}

/// The node to complete an open slot's migration to: its target or, if that is no longer a primary
/// or the owner has forgotten the migration, the node with the migrated keys. Closing the slot
/// before those keys were back would let clients recreate them on the owner, so the slot stays open
/// at both ends until the migration is complete.
fn migration_target<'n>(
    slot: u16,
    owner: &Node,
    nodes: &[&'n Node],
    keys: &KeyCounts,
) -> Option<&'n Node> {
    let given = owner.migrating.get(&slot);
    let takes = |node: &Node| node.importing.contains_key(&slot);
    let others = || nodes.iter().copied().filter(|node| node.id != owner.id);
    let named = others().find(|node| given == Some(&node.id));
    named.filter(|node| takes(node) || count(keys, node) > 0).or_else(|| {
        let holds = |node: &&Node| count(keys, node) > 0 && (takes(node) || given.is_some());
        others().filter(holds).max_by_key(|node| count(keys, node))
    })
}

/// Completes a migration, and closes the slot on all other nodes.
fn complete(slot: u16, from: &Node, to: &Node, nodes: &[&Node], keys: &KeyCounts) -> Vec<Step> {
    let mut steps = Vec::new();
    if from.importing.contains_key(&slot) {
        steps.push(Step::stable(from, slot));
    }
    steps.push(Step::Print(format!("Moving slot {slot} from {from} to {to}: ")));
    steps.extend(move_slot(slot, from, to, KeyConflict::Source, nodes.iter().copied()));
    let third = |node: &&Node| node.id != from.id && node.id != to.id;
    let others: Vec<&Node> = nodes.iter().copied().filter(third).collect();
    steps.extend(gather(slot, to, &others, keys));
    steps
}

/// Gives a slot with no owner, or several, to the node with the most keys. If another node also has
/// keys, that node first owns the slot and then migrates it, so that clients find every key.
fn make_owner(slot: u16, nodes: &[&Node], keys: &KeyCounts) -> Result<Vec<Step>, String> {
    let mut to = with_most_keys(nodes, slot, keys)
        .ok_or("[ERR] Can't select a slot owner. Impossible to fix.")?;
    let others = nodes.iter().copied().filter(|node| node.id != to.id && count(keys, node) > 0);
    let mut from = others.max_by_key(|node| (node.slots.contains(slot), count(keys, node)));
    if let Some(other) = from.filter(|from| from.importing.contains_key(&slot))
        && !to.importing.contains_key(&slot)
    {
        // The source's keys take precedence over those of an importing node.
        (from, to) = (Some(to), other);
    }
    let mut steps = vec![Step::Print(format!("*** Configuring {to} as the slot owner"))];
    let Some(from) = from else {
        if to.migrating.contains_key(&slot) || to.importing.contains_key(&slot) {
            steps.push(Step::stable(to, slot));
        }
        steps.push(if to.slots.contains(slot) {
            Step::attempt(to, "CLUSTER BUMPEPOCH")
        } else {
            claim_slots(to, &[slot])
        });
        steps.extend(gather(slot, to, nodes, keys));
        return Ok(steps);
    };
    if to.slots.contains(slot) {
        // It keeps serving its clients until it releases the slot.
        steps.push(Step::set(from, slot, "MIGRATING", to));
        steps.push(Step::attempt(to, &format!("CLUSTER DELSLOTS {slot}")));
        steps.push(Step::set(to, slot, "NODE", from));
    }
    if !from.slots.contains(slot) {
        steps.push(Step::set(to, slot, "IMPORTING", from));
        steps.push(claim_slots(from, &[slot]));
    }
    steps.extend(complete(slot, from, to, nodes, keys));
    Ok(steps)
}

/// Moves the remains of a slot to its owner: other nodes drop their claims, send their keys, and
/// close the slot.
fn gather(slot: u16, owner: &Node, nodes: &[&Node], keys: &KeyCounts) -> Vec<Step> {
    let mut steps = Vec::new();
    for node in nodes.iter().filter(|node| node.id != owner.id) {
        let claims = node.slots.contains(slot);
        let open = node.importing.contains_key(&slot) || node.migrating.contains_key(&slot);
        let has = count(keys, node) > 0;
        if claims {
            steps.push(Step::attempt(node, &format!("CLUSTER DELSLOTS {slot}")));
        }
        if claims || open || has {
            steps.push(Step::set(node, slot, "NODE", owner));
        }
        if has {
            // Otherwise it would answer MIGRATE with a redirect to the owner.
            steps.push(Step::set(node, slot, "IMPORTING", owner));
            steps.push(Step::keys(slot, node, owner, KeyConflict::Target));
        }
        if claims || open || has {
            steps.push(Step::Print(format!(">>> Setting {slot} as STABLE in {node}")));
            steps.push(Step::stable(node, slot));
        }
    }
    steps
}

/// The node with the most keys. Ties go to the claim with the highest epoch, then to an importer.
fn with_most_keys<'n>(nodes: &[&'n Node], slot: u16, keys: &KeyCounts) -> Option<&'n Node> {
    let rank = |node: &Node| {
        let claim = if node.slots.contains(slot) { node.epoch + 1 } else { 0 };
        (count(keys, node), claim, node.importing.contains_key(&slot))
    };
    // Reversed, so that the first of equal nodes wins.
    nodes.iter().copied().rev().max_by_key(|node| rank(node))
}

/// Slots without an owner, grouped by how many nodes have keys in them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Uncovered {
    /// No node has keys.
    pub none: Slots,
    /// One node has keys.
    pub single: Slots,
    /// Several nodes have keys.
    pub multiple: Slots,
}

/// Groups the slots without an owner. `keys` has the key counts of each slot.
pub fn uncovered(topology: &Topology, keys: &BTreeMap<u16, KeyCounts>) -> Uncovered {
    let slots = Slots::all().without(&topology.covered());
    let holders = |slot: u16| {
        keys.get(&slot).map_or(0, |keys| keys.values().filter(|count| **count > 0).count())
    };
    Uncovered {
        none: slots.iter().filter(|slot| holders(*slot) == 0).collect(),
        single: slots.iter().filter(|slot| holders(*slot) == 1).collect(),
        multiple: slots.iter().filter(|slot| holders(*slot) > 1).collect(),
    }
}

/// Plans covering slots without an owner. Each goes to the node with the most keys in it; empty
/// ones go in ranges to the nodes with the fewest slots. A node takes all its slots at once.
pub fn cover(
    topology: &Topology,
    slots: &Slots,
    keys: &BTreeMap<u16, KeyCounts>,
) -> Result<Vec<Step>, String> {
    let primaries: Vec<&Node> = topology.primaries().collect();
    if primaries.is_empty() {
        return Err(String::from("[ERR] There is no master to cover the slots."));
    }
    let held = |slot: &u16| keys.get(slot).is_some_and(|keys| keys.values().any(|n| *n > 0));
    let empty = slots.iter().filter(|slot| !held(slot)).count();
    let mut shares = even_shares(&primaries, empty).into_iter().zip(&primaries);
    let mut share = shares.next();
    let mut taken: BTreeMap<&str, (&Node, Vec<u16>)> = BTreeMap::new();
    let (mut steps, mut moved) = (Vec::new(), Vec::new());
    for slot in slots.iter() {
        let none = KeyCounts::new();
        let keys = keys.get(&slot).unwrap_or(&none);
        let holders = keys.values().filter(|count| **count > 0).count();
        while holders == 0 && share.as_ref().is_some_and(|(left, _)| *left == 0) {
            share = shares.next();
        }
        let owner = match &mut share {
            Some((left, node)) if holders == 0 => {
                *left -= 1;
                **node
            }
            _ => with_most_keys(&primaries, slot, keys).unwrap_or(primaries[0]),
        };
        let how = if holders > 1 { "moving keys to" } else { "with" };
        steps.push(Step::Print(format!(">>> Covering slot {slot} {how} {owner}")));
        if holders > 1 {
            moved.extend(make_owner(slot, &primaries, keys)?);
        } else {
            taken.entry(&owner.id).or_insert((owner, Vec::new())).1.push(slot);
            moved.extend(gather(slot, owner, &primaries, keys));
        }
    }
    steps.extend(taken.values().map(|(node, slots)| claim_slots(node, slots)));
    steps.extend(moved);
    Ok(steps)
}

/// How many of `slots` additional slots each node gets, to even out their totals.
fn even_shares(nodes: &[&Node], slots: usize) -> Vec<usize> {
    let mut got = vec![0; nodes.len()];
    for _ in 0..slots {
        if let Some(least) = (0..nodes.len()).min_by_key(|i| nodes[*i].slots.len() + got[*i]) {
            got[least] += 1;
        }
    }
    got
}

/// The slots that more than one node owns or has keys in.
pub fn multiple_owners<'p>(
    topology: &'p Topology,
    keys: &BTreeMap<u16, KeyCounts>,
) -> BTreeMap<u16, Vec<&'p Node>> {
    let primaries: Vec<&Node> = topology.primaries().collect();
    let mut out = BTreeMap::new();
    for slot in Slots::all().iter() {
        let keys = keys.get(&slot);
        let part = |node: &&Node| {
            node.slots.contains(slot) || keys.is_some_and(|keys| count(keys, node) > 0)
        };
        let owners: Vec<&Node> = primaries.iter().copied().filter(part).collect();
        if owners.len() > 1 {
            out.insert(slot, owners);
        }
    }
    out
}

/// Plans reducing a slot to one owner: the only node that claims it, or else the one with the most
/// keys.
pub fn reduce_to_one_owner(
    topology: &Topology,
    slot: u16,
    keys: &KeyCounts,
) -> Result<Vec<Step>, String> {
    let primaries: Vec<&Node> = topology.primaries().collect();
    let mut steps = vec![Step::Print(format!(">>> Fixing multiple owners for slot {slot}..."))];
    let mut claims = primaries.iter().copied().filter(|node| node.slots.contains(slot));
    match (claims.next(), claims.next()) {
        (Some(owner), None) => {
            steps.push(Step::Print(format!(">>> Setting slot {slot} owner: {owner}")));
            steps.extend(gather(slot, owner, &primaries, keys));
        }
        _ => steps.extend(make_owner(slot, &primaries, keys)?),
    }
    Ok(steps)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topology::tests::cluster;

    const SLOTS: [&str; 3] = ["0-5460", "5461-10922", "10923-16383"];

    fn id(topology: &Topology, i: usize) -> String {
        topology.members[i].node.id.clone()
    }

    fn keys(topology: &Topology, counts: [u64; 3]) -> KeyCounts {
        (0..3).map(|i| (id(topology, i), counts[i])).collect()
    }

    fn opened(from: Option<usize>, to: Option<usize>) -> Topology {
        let mut topology = cluster(&SLOTS);
        let (a, b) = (id(&topology, from.unwrap_or(0)), id(&topology, to.unwrap_or(1)));
        if let Some(from) = from {
            topology.members[from].node.migrating.insert(7, b);
        }
        if let Some(to) = to {
            topology.members[to].node.importing.insert(7, a);
        }
        topology
    }

    /// The steps in short: the port and what it is told, or whose keys go where.
    fn short(steps: &[Step]) -> Vec<String> {
        let line = |port: &u16, words: &[String]| {
            let rest = words[1..].join(" ");
            let name = rest.rsplit(' ').next().map_or("", |id| &id[..id.len().min(1)]);
            let long = rest.len() > 40;
            let text = if long { format!("{}{name}", &rest[..rest.len() - 40]) } else { rest };
            format!("{port} {text}")
        };
        let one = |step: &Step| match step {
            Step::Print(_) => vec![],
            Step::Command((_, port), words) | Step::Try((_, port), words) => {
                vec![line(port, words)]
            }
            Step::Transaction((_, port), all)
            | Step::Pipeline { node: (_, port), commands: all, .. } => {
                all.iter().map(|words| line(port, words)).collect()
            }
            Step::MoveKeys { from, to, twice, .. } => {
                vec![format!("{} keys to {}, {twice:?} counts", from.1, to.1)]
            }
        };
        steps.iter().flat_map(one).collect()
    }

    fn told(steps: &[Step], text: &str) -> bool {
        steps.iter().any(|step| matches!(step, Step::Print(line) if line.contains(text)))
    }

    #[test]
    fn an_open_migration_is_completed() {
        let topology = opened(Some(0), Some(1));
        let steps = open_slot(&topology, 7, &keys(&topology, [3, 4, 0])).unwrap();
        assert!(told(&steps, "Case 1: Moving slot 7 from h:7000 to h:7001"));
        assert_eq!(
            short(&steps),
            [
                "7001 SETSLOT 7 IMPORTING a",
                "7000 SETSLOT 7 MIGRATING b",
                "7000 keys to 7001, Source counts",
                "7001 SETSLOT 7 NODE b",
                "7000 SETSLOT 7 NODE b",
                "7002 SETSLOT 7 NODE b"
            ]
        );
    }

    #[test]
    fn an_importing_node_with_keys_gets_the_slot_although_the_owner_is_not_migrating() {
        let topology = opened(None, Some(1));
        let steps = open_slot(&topology, 7, &keys(&topology, [3, 4, 0])).unwrap();
        assert!(told(&steps, "Case 1"));
        let moved = [
            "7001 SETSLOT 7 IMPORTING a",
            "7000 SETSLOT 7 MIGRATING b",
            "7000 keys to 7001, Source counts",
            "7001 SETSLOT 7 NODE b",
            "7000 SETSLOT 7 NODE b",
            "7002 SETSLOT 7 NODE b",
        ];
        assert_eq!(short(&steps), moved, "clients miss no key meanwhile");
        let steps = open_slot(&topology, 7, &keys(&topology, [3, 0, 0])).unwrap();
        assert_eq!(short(&steps), ["7001 SETSLOT 7 NODE a", "7001 SETSLOT 7 STABLE"]);

        // The target was restarted without knowing of the move; or its successor has the keys.
        let topology = opened(Some(0), None);
        let steps = open_slot(&topology, 7, &keys(&topology, [3, 4, 0])).unwrap();
        assert_eq!(short(&steps), moved);
        let mut topology = opened(Some(0), None);
        topology.members[1].node.primary = Some(id(&topology, 2));
        let steps = open_slot(&topology, 7, &keys(&topology, [3, 0, 4])).unwrap();
        assert!(short(&steps).contains(&String::from("7000 SETSLOT 7 MIGRATING c")));
    }

    #[test]
    fn a_migrating_slot_without_an_importing_node_is_closed() {
        let topology = opened(Some(0), None);
        let steps = open_slot(&topology, 7, &keys(&topology, [3, 0, 0])).unwrap();
        assert!(told(&steps, "Case 4: Closing slot 7 on h:7000"));
        assert_eq!(short(&steps), ["7000 SETSLOT 7 STABLE"]);
    }

    #[test]
    fn of_two_owners_the_one_with_more_keys_stays() {
        let mut topology = opened(Some(0), None);
        topology.members[1].node.slots = (7..=7).chain(5461..=10922).collect();
        let steps = open_slot(&topology, 7, &keys(&topology, [0, 4, 0])).unwrap();
        assert!(told(&steps, "Configuring h:7001 as the slot owner"));
        assert_eq!(
            short(&steps),
            ["7001 BUMPEPOCH", "7000 DELSLOTS 7", "7000 SETSLOT 7 NODE b", "7000 SETSLOT 7 STABLE"]
        );
        // If both have keys, one goes on serving what the other has not yet.
        let steps = short(&open_slot(&topology, 7, &keys(&topology, [3, 4, 0])).unwrap());
        let begin = ["7000 SETSLOT 7 MIGRATING b", "7001 DELSLOTS 7", "7001 SETSLOT 7 NODE a"];
        assert_eq!(steps[..3], begin);
        assert!(steps.contains(&String::from("7000 keys to 7001, Source counts")), "{steps:?}");
        // Without keys, who claims it with the greater epoch.
        let steps = open_slot(&topology, 7, &KeyCounts::new()).unwrap();
        assert!(told(&steps, "Configuring h:7001 as the slot owner"));
    }

    #[test]
    fn a_third_importing_node_is_closed_as_well() {
        let mut topology = opened(Some(0), Some(1));
        let source = id(&topology, 0);
        topology.members[2].node.importing.insert(7, source);
        let steps = open_slot(&topology, 7, &keys(&topology, [3, 0, 1])).unwrap();
        assert!(told(&steps, "Case 3"));
        let end = [
            "7002 SETSLOT 7 IMPORTING b",
            "7002 keys to 7001, Target counts",
            "7002 SETSLOT 7 STABLE",
        ];
        assert!(short(&steps).ends_with(&end.map(String::from)), "{:?}", short(&steps));
    }

    #[test]
    fn uncovered_slots_go_to_the_node_that_has_their_keys() {
        let mut topology = cluster(&["0-5459", "5461-10922", "10923-16380"]);
        let per_slot: BTreeMap<u16, KeyCounts> = [
            (5460, keys(&topology, [0, 0, 2])),
            (16381, keys(&topology, [1, 2, 0])),
            (16382, keys(&topology, [0, 0, 0])),
        ]
        .into();
        let found = uncovered(&topology, &per_slot);
        assert_eq!(found.none.plain(), "16382-16383");
        assert_eq!((found.single.plain(), found.multiple.plain()), ("5460".into(), "16381".into()));
        let steps = cover(&topology, &found.none, &per_slot).unwrap();
        assert!(told(&steps, "Covering slot 16382 with h:7002"), "it has the fewest slots");
        let steps = short(&cover(&topology, &found.single, &per_slot).unwrap());
        assert!(steps.contains(&String::from("7002 ADDSLOTS 5460")), "{steps:?}");
        let steps = short(&cover(&topology, &found.multiple, &per_slot).unwrap());
        let brought = [
            "7001 SETSLOT 16381 IMPORTING a",
            "7000 DELSLOTS 16381",
            "7000 ADDSLOTS 16381",
            "7000 BUMPEPOCH",
            "7001 SETSLOT 16381 IMPORTING a",
            "7000 SETSLOT 16381 MIGRATING b",
            "7000 keys to 7001, Source counts",
        ];
        assert_eq!(steps[..7], brought, "it is served only where no key is missed");
        let gone = Node { id: "gone".into(), flags: vec!["master".into()], ..Node::default() };
        topology.unreachable_nodes.push(gone);
        assert_eq!(
            unreachable_warning(&topology, "slots coverage", &per_slot),
            None,
            "it was replaced"
        );
        topology.unreachable_nodes[0].slots = [16381].into_iter().collect();
        let why = unreachable_warning(&topology, "slots coverage", &per_slot).unwrap();
        assert!(why.contains("slots coverage with 1 unreachable masters is dangerous"));
        // What it has received is missing, unless its successor has it.
        topology.unreachable_nodes[0].slots = Slots::default();
        topology.members[0].node.migrating.insert(5, "gone".into());
        assert!(unreachable_warning(&topology, "open slots", &per_slot).is_some());
        let per_slot = [(5, keys(&topology, [3, 0, 2]))].into();
        assert_eq!(unreachable_warning(&topology, "open slots", &per_slot), None);
    }

    #[test]
    fn a_lost_shard_is_covered_at_once_and_in_runs() {
        let topology = cluster(&["0-5460", "5461-10922", ""]);
        let lost: Slots = (10923..16384).collect();
        let steps = cover(&topology, &lost, &BTreeMap::new()).unwrap();
        let taken: Vec<(u16, usize, &String)> = steps
            .iter()
            .filter_map(|step| match step {
                Step::Transaction((_, port), all) => {
                    Some((*port, all.len(), &all[all.len() - 2][2]))
                }
                _ => None,
            })
            .collect();
        assert_eq!(taken, [(7002, 5463, &String::from("10923"))]);
        assert!(told(&steps, ">>> Covering slot 16383 with h:7002"));
        let mut load: Vec<&Node> = topology.primaries().collect();
        load.truncate(2);
        assert_eq!(even_shares(&load, 5), [3, 2]);
    }

    #[test]
    fn a_node_with_keys_of_a_slot_counts_as_a_second_owner() {
        let topology = cluster(&SLOTS);
        let per_slot: BTreeMap<u16, KeyCounts> = [(9, keys(&topology, [5, 0, 1]))].into();
        let owners = multiple_owners(&topology, &per_slot);
        let ports: Vec<u16> = owners[&9].iter().map(|node| node.port).collect();
        assert_eq!((owners.len(), ports), (1, vec![7000, 7002]));
        let steps = reduce_to_one_owner(&topology, 9, &per_slot[&9]).unwrap();
        assert!(short(&steps).contains(&String::from("7002 keys to 7000, Target counts")));
    }
}
