//! Requests without keys: sent to all servers, sent to any one, or rejected.

use super::dispatch::OutgoingRequest;
use super::merge::{MergePolicy, ReplyMerger, ScanPosition};
use super::reply_queue::RequestId;
use super::{ClientContext, Relay};
use crate::relay::backend::Backend;
use wire::command::{Command, CommandId, flag};
use wire::number;
use wire::request::encode;

impl Relay {
    /// Dispatches a request without keys. Returns false if it must wait.
    pub(super) fn route_keyless(
        &mut self,
        spec: &Command,
        args: &[&[u8]],
        raw: &[u8],
        cx: &mut ClientContext<'_>,
    ) -> bool {
        if let Some(why) = unsupported_error(spec) {
            cx.reply_error(&why);
            return true;
        }
        let backend = &self.backends[usize::from(cx.client.front)];
        let shards = backend.shards();
        if shards.is_empty() {
            if let Backend::Cluster(_) = backend {
                return self.defer(cx);
            }
            self.no_server(cx);
            return true;
        }
        let any =
            if spec.flags.has(flag::PUBSUB) { backend.pubsub_shard() } else { self.any_shard(cx) };
        let writes = !spec.flags.has(flag::READONLY) && !is_side_effect_free(spec);
        // A server rejects an invalid cursor.
        if spec.id == CommandId::Scan
            && let Some(cursor) = number::parse_u64(args[1])
        {
            self.scan(cursor, args, &shards, cx);
        } else if let Some(how) = merge_policy(spec) {
            let is_log = matches!(spec.id, CommandId::SlowlogGet | CommandId::CommandlogGet);
            let how = if is_log { newest(args) } else { how };
            let targets =
                if how == MergePolicy::Info { std::slice::from_ref(&any) } else { &shards[..] };
            self.fan_out(how, targets, &OutgoingRequest { shard: 0, writes, request: raw }, cx);
        } else {
            self.forward(&OutgoingRequest { shard: any, writes, request: raw }, cx);
        }
        true
    }

    /// Returns a shard for a request that any server can run, the same one each time for a client.
    /// Falls back to shard 0 while no server is known.
    pub(super) fn any_shard(&self, cx: &ClientContext<'_>) -> u16 {
        let shards = self.backends[usize::from(cx.client.front)].shards();
        let at = cx.client.replies.generation as usize % shards.len().max(1);
        shards.get(at).copied().unwrap_or(0)
    }

    fn fan_out(
        &mut self,
        how: MergePolicy,
        shards: &[u16],
        sending: &OutgoingRequest<'_>,
        cx: &mut ClientContext<'_>,
    ) {
        let number = cx.client.replies.expect_parts(ReplyMerger::new(how, shards.len()));
        let (conn, birth) = (cx.session.conn, cx.client.replies.generation);
        for (spot, part) in shards.iter().zip(0..) {
            let request_id = RequestId { conn, generation: birth, number, part };
            self.send_for(request_id, &OutgoingRequest { shard: *spot, ..*sending }, cx);
        }
    }

    /// Forwards SCAN, which iterates over the servers in turn.
    fn scan(&mut self, cursor: u64, args: &[&[u8]], shards: &[u16], cx: &mut ClientContext<'_>) {
        let (server, cursor) = ScanPosition::split(cursor, shards.len() as u64);
        // If there were more servers when the scan began, any one provides its last reply.
        let (spot, cursor) = shards.get(server as usize).map_or((&shards[0], 0), |it| (it, cursor));
        let cursor = cursor.to_string();
        let mut words = args.to_vec();
        words[1] = cursor.as_bytes();
        let mut request = Vec::new();
        encode(&words, &mut request);
        let how = MergePolicy::Scan(ScanPosition { server, servers: shards.len() as u64 });
        self.fan_out(
            how,
            &[*spot],
            &OutgoingRequest { shard: 0, writes: false, request: &request },
            cx,
        );
    }
}

/// How to join the replies to SLOWLOG GET and COMMANDLOG GET: ten entries by default, and all
/// for -1.
fn newest(args: &[&[u8]]) -> MergePolicy {
    MergePolicy::Newest(
        args.get(2).map_or(10, |count| number::parse_usize(count).unwrap_or(usize::MAX)),
    )
}

/// Returns whether a non-data command has no side effects and is safe to retry.
fn is_side_effect_free(spec: &Command) -> bool {
    use CommandId::{
        ConfigGet, Info, ModuleList, Pubsub, ScriptExists, ScriptLoad, ScriptShow, Time,
    };
    matches!(spec.id, Info | Time | ConfigGet | ModuleList | ScriptExists | ScriptLoad | ScriptShow)
        || matches!(spec.parent.unwrap_or(spec.id), CommandId::Command | Pubsub)
}

/// Returns whether a command needs the replies of all servers.
pub(super) fn is_for_all(spec: &Command) -> bool {
    spec.id == CommandId::Scan
        || !matches!(spec.id, CommandId::Info | CommandId::Ping) && merge_policy(spec).is_some()
}

/// Returns how the servers' replies are merged, or `None` if one server is enough.
fn merge_policy(spec: &Command) -> Option<MergePolicy> {
    match spec.id {
        CommandId::Info => return Some(MergePolicy::Info),
        // EVAL caches a script on one server only.
        CommandId::ScriptShow => return Some(MergePolicy::OneSucceeds),
        CommandId::Keys => return Some(MergePolicy::Union),
        CommandId::Randomkey => return Some(MergePolicy::NotNull),
        _ => {}
    }
    let tips = spec.tips;
    let everywhere = ["request_policy:all_shards", "request_policy:all_nodes"];
    if !everywhere.iter().any(|policy| tips.contains(policy)) {
        return None;
    }
    let policy = tips.iter().find_map(|tip| tip.strip_prefix("response_policy:"));
    Some(match policy {
        None => MergePolicy::Concat,
        Some("all_succeeded") => MergePolicy::AllSucceed,
        Some("one_succeeded") => MergePolicy::OneSucceeds,
        Some("agg_sum") => MergePolicy::Sum,
        Some("agg_min") => MergePolicy::Min,
        Some("agg_logical_and") => MergePolicy::And,
        // One server's reply is enough.
        Some(_) => return None,
    })
}

/// Returns the error for a command that is not supported through a proxy.
pub(super) fn unsupported_error(spec: &Command) -> Option<String> {
    let parent = spec.parent.unwrap_or(spec.id);
    let why = match parent {
        CommandId::Wait | CommandId::Waitaof => {
            "it would count other clients' writes. Set min-replicas-to-write instead"
        }
        CommandId::Cluster | CommandId::Trimslots => "the proxy hides the cluster topology",
        CommandId::Module if spec.id == CommandId::ModuleList => return None,
        CommandId::Acl if changes_users(spec.id) => {
            "replicas would keep their users. Send it to each server directly"
        }
        CommandId::Client | CommandId::Himport => "connections to servers are shared",
        CommandId::Script if spec.id == CommandId::ScriptDebug => {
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

fn changes_users(id: CommandId) -> bool {
    use CommandId::{AclDeluser, AclLoad, AclSave, AclSetuser};
    matches!(id, AclSetuser | AclDeluser | AclLoad | AclSave)
}

/// Returns a command's name for error messages, such as `CLIENT KILL`.
pub(super) fn display_name(spec: &Command) -> String {
    spec.full_name().to_string().to_ascii_uppercase().replace('|', " ")
}
