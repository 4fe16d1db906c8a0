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

/// Like [`slot_number`], with the error reply.
pub(crate) fn parse_slot(word: &[u8]) -> Result<u16, &'static str> {
    slot_number(word).ok_or("ERR Invalid or out of range slot")
}

/// Validates and removes Valkey's TIMEOUT option of SETSLOT. `cluster-node-timeout` limits the wait
/// for replicas instead.
pub(crate) fn without_timeout<'a>(args: &'a [&'a [u8]]) -> Result<&'a [&'a [u8]], &'static str> {
    let [_, name, _, action, ..] = args else { return Ok(args) };
    let end = if action.eq_ignore_ascii_case(b"stable") { 4 } else { 5 };
    let is_timeout = args.get(end).is_some_and(|word| word.eq_ignore_ascii_case(b"timeout"));
    if !is_timeout || !name.eq_ignore_ascii_case(b"setslot") {
        return Ok(args);
    }
    match args[end + 1..] {
        [] => Err("ERR Missing timeout value"),
        [millis] => match number::parse_i64(millis) {
            Some(0..) => Ok(&args[..end]),
            Some(_) => Err("ERR timeout is negative"),
            None => Err("ERR timeout is not an integer or out of range"),
        },
        _ => Ok(args),
    }
}
