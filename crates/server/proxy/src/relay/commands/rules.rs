//! How the proxy treats each command of the command table.

use crate::relay::merge::MergePolicy;
use wire::command::{Command, CommandId, flag};
use wire::number;

pub(crate) const CROSSSLOT: &str = "CROSSSLOT Keys in request don't hash to the same slot";

/// Returns whether a command can be split by key. MSETNX cannot, because it is all-or-nothing.
pub(crate) fn can_be_split(spec: &Command) -> bool {
    use CommandId::{Del, Exists, Mget, Mset, Touch, Unlink};
    matches!(spec.id, Mget | Mset | Del | Unlink | Exists | Touch)
}

/// Returns whether a request may block.
pub(crate) fn may_block(spec: &Command, args: &[&[u8]]) -> bool {
    let reads = matches!(spec.id, CommandId::Xread | CommandId::Xreadgroup);
    spec.flags.has(flag::BLOCKING)
        && (!reads || args.iter().any(|word| word.eq_ignore_ascii_case(b"block")))
}

/// The policy for SLOWLOG GET and COMMANDLOG GET: ten entries by default, and all for -1.
pub(crate) fn newest(args: &[&[u8]]) -> MergePolicy {
    let count = args.get(2).map_or(10, |count| number::parse_usize(count).unwrap_or(usize::MAX));
    MergePolicy::Newest(count)
}

/// Returns whether a non-data command has no side effects and is safe to retry.
pub(crate) fn is_side_effect_free(spec: &Command) -> bool {
    use CommandId::{
        ConfigGet, Info, ModuleList, Pubsub, ScriptExists, ScriptLoad, ScriptShow, Time,
    };
    matches!(spec.id, Info | Time | ConfigGet | ModuleList | ScriptExists | ScriptLoad | ScriptShow)
        || matches!(spec.parent.unwrap_or(spec.id), CommandId::Command | Pubsub)
}

/// Returns whether a command needs the replies of all servers.
pub(crate) fn is_for_all(spec: &Command) -> bool {
    spec.id == CommandId::Scan
        || !matches!(spec.id, CommandId::Info | CommandId::Ping) && merge_policy(spec).is_some()
}

/// Returns how the servers' replies are merged, or `None` if one server is enough.
pub(crate) fn merge_policy(spec: &Command) -> Option<MergePolicy> {
    match spec.id {
        CommandId::Info => return Some(MergePolicy::Info),
        // EVAL caches a script on one server only.
        CommandId::ScriptShow => return Some(MergePolicy::OneSucceeds),
        CommandId::Keys => return Some(MergePolicy::Union),
        CommandId::Randomkey => return Some(MergePolicy::NotNull),
        _ => {}
    }

    let everywhere = ["request_policy:all_shards", "request_policy:all_nodes"];
    if !everywhere.iter().any(|policy| spec.tips.contains(policy)) {
        return None;
    }
    let policy = spec.tips.iter().find_map(|tip| tip.strip_prefix("response_policy:"));
    Some(match policy {
        None => MergePolicy::Concat,
        Some("all_succeeded") => MergePolicy::AllSucceed,
        Some("one_succeeded") => MergePolicy::OneSucceeds,
        Some("agg_sum") => MergePolicy::Sum,
        Some("agg_min") => MergePolicy::Min,
        Some("agg_logical_and") => MergePolicy::MinOfEach,
        // One server's reply is enough.
        Some(_) => return None,
    })
}

/// Returns the error for a command that is not supported through a proxy.
pub(crate) fn unsupported_error(spec: &Command) -> Option<String> {
    use CommandId::{AclDeluser, AclLoad, AclSave, AclSetuser};
    let why = match spec.parent.unwrap_or(spec.id) {
        CommandId::Wait | CommandId::Waitaof => {
            "it would count other clients' writes. Set min-replicas-to-write instead"
        }
        CommandId::Cluster | CommandId::Trimslots => "the proxy hides the cluster topology",
        CommandId::Module if spec.id == CommandId::ModuleList => return None,
        CommandId::Acl if matches!(spec.id, AclSetuser | AclDeluser | AclLoad | AclSave) => {
            "replicas would keep their users. Send it to each server directly"
        }
        CommandId::Script if spec.id != CommandId::ScriptDebug => return None,
        CommandId::Himport if spec.id == CommandId::HimportSet => return None,
        CommandId::Client | CommandId::Himport | CommandId::Script => {
            "connections to servers are shared"
        }
        CommandId::Monitor
        | CommandId::Sync
        | CommandId::Psync
        | CommandId::Replay
        | CommandId::Replconf
        | CommandId::Replicaof
        | CommandId::Slaveof
        | CommandId::Failover
        | CommandId::Shutdown
        | CommandId::Debug
        | CommandId::Deployment
        | CommandId::Eventlog
        | CommandId::Hotkeys
        | CommandId::Lossless
        | CommandId::Save
        | CommandId::Bgsave
        | CommandId::Bgrewriteaof
        | CommandId::Swapdb
        | CommandId::Module => "it applies to one server. Connect to that server directly",
        _ => return None,
    };
    let name = display_name(spec);
    Some(format!("ERR {name} is not possible through a proxy: {why}"))
}

/// Returns a command's name for error messages, such as `CLIENT KILL`.
pub(crate) fn display_name(spec: &Command) -> String {
    spec.full_name().to_string().to_ascii_uppercase().replace('|', " ")
}

/// The error for a command that `filter_commands` rejects.
pub(crate) fn filtered_error(name: &[u8]) -> String {
    let name = String::from_utf8_lossy(&name[..name.len().min(128)]);
    format!("ERR command '{name}' is rejected: the pool does not have 'filter_commands: false'")
}

/// The database that a SELECT would change to, from the `current` one.
pub(crate) fn new_database(id: CommandId, args: &[&[u8]], current: u32) -> Option<u32> {
    let number = number::parse_usize(args.get(1).filter(|_| id == CommandId::Select)?)?;
    u32::try_from(number).ok().filter(|db| *db != current)
}
