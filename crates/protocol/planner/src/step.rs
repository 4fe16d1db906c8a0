//! The steps of a plan. They run in order, each only if the previous one succeeded.

use crate::{Address, Node};

/// One step.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Print a line for the operator.
    Print(String),
    /// A command to a node, which must succeed.
    Command(Address, Vec<String>),
    /// A command to a node that may have become unnecessary, so errors are ignored.
    Try(Address, Vec<String>),
    /// Pipelined commands to a node.
    Pipeline {
        /// The node.
        node: Address,
        /// The commands.
        commands: Vec<Vec<String>>,
        /// All must succeed; otherwise an error is no failure, as with [`Step::Try`].
        must: bool,
    },
    /// Commands to a node in one transaction. "Already unassigned" errors are ignored.
    Transaction(Address, Vec<Vec<String>>),
    /// Migrate all keys of a slot to a node that accepts them.
    MoveKeys {
        /// The slot.
        slot: u16,
        /// The source.
        from: Address,
        /// The target.
        to: Address,
        /// How to handle keys that exist on the target already.
        twice: KeyConflict,
    },
}

/// How to resolve a key that exists on both source and target.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeyConflict {
    /// Replace the target's copy if the values are equal; otherwise the operator must decide.
    Compare,
    /// The source's copy wins. The owner of an open slot serves every key that it has, so the
    /// target's copy is left over from an interrupted MIGRATE.
    Source,
    /// The target's copy wins, because the source serves no clients. The source's copy is deleted
    /// if equal and otherwise kept, so that nothing is lost before the operator has seen it.
    Target,
}

impl Step {
    /// A command that must succeed, given as space-separated words.
    pub fn command(node: &Node, line: &str) -> Step {
        Step::Command(node.address(), words(line))
    }

    /// A command whose errors are ignored.
    pub fn attempt(node: &Node, line: &str) -> Step {
        Step::Try(node.address(), words(line))
    }

    /// SETSLOT with a state and a node.
    pub(crate) fn set(at: &Node, slot: u16, state: &str, other: &Node) -> Step {
        Step::command(at, &format!("CLUSTER SETSLOT {slot} {state} {}", other.id))
    }

    /// SETSLOT STABLE.
    pub(crate) fn stable(at: &Node, slot: u16) -> Step {
        Step::command(at, &format!("CLUSTER SETSLOT {slot} STABLE"))
    }

    /// A step that migrates the keys of a slot.
    pub(crate) fn keys(slot: u16, from: &Node, to: &Node, twice: KeyConflict) -> Step {
        Step::MoveKeys { slot, from: from.address(), to: to.address(), twice }
    }
}

fn words(line: &str) -> Vec<String> {
    line.split(' ').map(String::from).collect()
}

/// Plans migrating a slot while clients are served. The target is set to IMPORTING first, so that
/// it serves redirected clients. It also gets SETSLOT NODE first, because an owner that does not
/// know of its slot serves no one. Errors of the remaining SETSLOTs are ignored: the source may
/// have become a replica with its last slot, and the other nodes also learn by gossip.
pub fn move_slot<'n>(
    slot: u16,
    from: &'n Node,
    to: &'n Node,
    twice: KeyConflict,
    others: impl Iterator<Item = &'n Node>,
) -> Vec<Step> {
    let mut steps = vec![
        Step::set(to, slot, "IMPORTING", from),
        Step::set(from, slot, "MIGRATING", to),
        Step::keys(slot, from, to, twice),
        Step::set(to, slot, "NODE", to),
    ];
    let owner = format!("CLUSTER SETSLOT {slot} NODE {}", to.id);
    let rest = others.filter(|node| node.id != from.id && node.id != to.id && node.is_primary());
    steps.push(Step::attempt(from, &owner));
    steps.extend(rest.map(|node| Step::attempt(node, &owner)));
    steps
}

/// The maximum number of slots migrated in one batch. Holdfast servers take this many pipelined
/// commands at once, and it bounds the slots that a killed tool leaves open.
pub const MAX_BATCH_SLOTS: usize = 16;

/// Merges plans of the same shape step by step, pipelining their commands to each node. Keys are
/// still migrated slot by slot.
pub fn merge_plans(plans: &[Vec<Step>]) -> Vec<Step> {
    let Some(first) = plans.first() else { return Vec::new() };
    let mut steps = Vec::new();
    for (at, step) in first.iter().enumerate() {
        let all = plans.iter().filter_map(|plan| plan.get(at));
        let commands = all.clone().filter_map(|step| match step {
            Step::Command(_, words) | Step::Try(_, words) => Some(words.clone()),
            _ => None,
        });
        match step {
            Step::Command(node, _) | Step::Try(node, _) => steps.push(Step::Pipeline {
                node: node.clone(),
                commands: commands.collect(),
                must: matches!(step, Step::Command(..)),
            }),
            _ => steps.extend(all.cloned()),
        }
    }
    steps
}

/// Makes a node claim unserved slots with a new epoch, so that it wins over any other claim.
pub fn claim_slots(node: &Node, slots: &[u16]) -> Step {
    // The node may still list a lost node as the owner. For an unowned slot only DELSLOTS fails.
    let mut lines: Vec<String> =
        slots.iter().map(|slot| format!("CLUSTER DELSLOTS {slot}")).collect();
    let list: Vec<String> = slots.iter().map(u16::to_string).collect();
    lines.push(format!("CLUSTER ADDSLOTS {}", list.join(" ")));
    lines.push(String::from("CLUSTER BUMPEPOCH"));
    Step::Transaction(node.address(), lines.iter().map(|line| words(line)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topology::tests::cluster;

    #[test]
    fn several_slots_migrate_concurrently() {
        let topology = cluster(&["0-8000", "8001-16383", ""]);
        let nodes: Vec<&Node> = topology.nodes().collect();
        let plan =
            |slot| move_slot(slot, nodes[0], nodes[2], KeyConflict::Compare, topology.nodes());
        let (one, other) = (plan(7), plan(9));
        let steps = merge_plans(&[one.clone(), other]);
        assert_eq!(steps.len(), one.len() + 1, "keys are brought slot by slot");
        let Step::Pipeline { node, commands, must } = &steps[4] else { panic!("{steps:?}") };
        assert_eq!((node.1, *must), (7002, true), "the target hears first that it owns them");
        let slots: Vec<&str> = commands.iter().map(|words| &*words[2]).collect();
        assert_eq!((slots, &*commands[0][3]), (vec!["7", "9"], "NODE"));
        assert!(merge_plans(&[]).is_empty());
    }
}
