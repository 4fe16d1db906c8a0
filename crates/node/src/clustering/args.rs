//! Classifies and parses the CLUSTER subcommands that change the cluster.

use wire::command::CommandId;
use wire::number;
use wire::slot::SLOTS;

/// Whether a subcommand changes the cluster and so runs in the control plane. A transaction of only
/// such commands is forwarded as a whole, as `redis-cli --cluster fix` requires. Mixed with other
/// commands they are rejected, because their replies would arrive out of order.
pub(crate) fn is_change(id: CommandId) -> bool {
    matches!(
        id,
        CommandId::ClusterAddslots
            | CommandId::ClusterAddslotsrange
            | CommandId::ClusterBumpepoch
            | CommandId::ClusterDelslots
            | CommandId::ClusterDelslotsrange
            | CommandId::ClusterFailover
            | CommandId::ClusterFlushslots
            | CommandId::ClusterForget
            | CommandId::ClusterMeet
            | CommandId::ClusterReplicate
            | CommandId::ClusterReset
            | CommandId::ClusterSaveconfig
            | CommandId::ClusterSetConfigEpoch
            | CommandId::ClusterSetslot
    )
}

/// Whether a pipelined command is the same SETSLOT as the previous one, for a higher slot. Such
/// commands are independent, so they are forwarded together and nodes.conf is saved once.
pub(crate) fn continues_setslot_run(before: &[&[u8]], next: &[&[u8]]) -> bool {
    let [cluster, name, slot, rest @ ..] = before else { return false };
    name.eq_ignore_ascii_case(b"setslot")
        && next.len() == before.len()
        && next[0].eq_ignore_ascii_case(cluster)
        && next[1].eq_ignore_ascii_case(name)
        && next[3..] == *rest
        && slot_number(slot).is_some_and(|slot| Some(slot) < slot_number(next[2]))
}

/// Returns the slot of a `CLUSTER SETSLOT <slot> NODE <id>` command.
pub(crate) fn assigned_slot(args: &[&[u8]]) -> Option<u16> {
    let [_, name, slot, how, _] = args else { return None };
    let is = name.eq_ignore_ascii_case(b"setslot") && how.eq_ignore_ascii_case(b"node");
    slot_number(slot).filter(|_| is)
}

/// Parses a slot number.
pub(crate) fn slot_number(word: &[u8]) -> Option<u16> {
    let slot = number::parse_i64(word)?;
    u16::try_from(slot).ok().filter(|slot| usize::from(*slot) < SLOTS)
}
