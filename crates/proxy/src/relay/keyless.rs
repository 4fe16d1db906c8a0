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
        row: &Command,
        args: &[&[u8]],
        raw: &[u8],
        visit: &mut ClientContext<'_>,
    ) -> bool {
        if let Some(why) = unsupported_error(row) {
            visit.reply_error(&why);
            return true;
        }
        let behind = &self.backends[usize::from(visit.client.front)];
        let spots = behind.shards();
        if spots.is_empty() {
            if let Backend::Cluster(_) = behind {
                return self.defer(visit);
            }
            self.no_server(visit);
            return true;
        }
        let any =
            if row.flags.has(flag::PUBSUB) { behind.pubsub_shard() } else { self.any_shard(visit) };
        let writes = !row.flags.has(flag::READONLY) && !is_side_effect_free(row);
        if row.id == CommandId::Scan {
            self.scan(args, &spots, visit);
        } else if let Some(how) = merge_policy(row) {
            let how = if row.id == CommandId::SlowlogGet { newest(args) } else { how };
            let targets =
                if how == MergePolicy::Info { std::slice::from_ref(&any) } else { &spots[..] };
            self.fan_out(how, targets, &OutgoingRequest { shard: 0, writes, request: raw }, visit);
        } else {
            self.forward(&OutgoingRequest { shard: any, writes, request: raw }, visit);
        }
        true
    }

    /// Returns a shard for a request that any server can run, the same one each time for a client.
    /// Falls back to shard 0 while no server is known.
    pub(super) fn any_shard(&self, visit: &ClientContext<'_>) -> u16 {
        let spots = self.backends[usize::from(visit.client.front)].shards();
        let at = visit.client.replies.generation as usize % spots.len().max(1);
        spots.get(at).copied().unwrap_or(0)
    }

    fn fan_out(
        &mut self,
        how: MergePolicy,
        spots: &[u16],
        sending: &OutgoingRequest<'_>,
        visit: &mut ClientContext<'_>,
    ) {
        let number = visit.client.replies.expect_parts(ReplyMerger::new(how, spots.len()));
        let (conn, birth) = (visit.session.conn, visit.client.replies.generation);
        for (spot, part) in spots.iter().zip(0..) {
            let place = RequestId { conn, generation: birth, number, part };
            self.send_for(place, &OutgoingRequest { shard: *spot, ..*sending }, 0, visit);
        }
    }

    /// Forwards SCAN, which iterates over the servers in turn.
    fn scan(&mut self, args: &[&[u8]], spots: &[u16], visit: &mut ClientContext<'_>) {
        let Some(cursor) = number::parse_u64(args[1]) else {
            return visit.reply_error("ERR invalid cursor");
        };
        let (server, cursor) = ScanPosition::split(cursor, spots.len() as u64);
        let Some(spot) = spots.get(server as usize) else {
            // There were more servers when the scan began.
            return visit.reply(b"*2\r\n$1\r\n0\r\n*0\r\n");
        };
        let cursor = cursor.to_string();
        let mut words = args.to_vec();
        words[1] = cursor.as_bytes();
        let mut request = Vec::new();
        encode(&words, &mut request);
        let how = MergePolicy::Scan(ScanPosition { server, servers: spots.len() as u64 });
        self.fan_out(
            how,
            &[*spot],
            &OutgoingRequest { shard: 0, writes: false, request: &request },
            visit,
        );
    }
}

/// How to join the replies to SLOWLOG GET: ten entries by default, and all for -1.
fn newest(args: &[&[u8]]) -> MergePolicy {
    MergePolicy::Newest(
        args.get(2).map_or(10, |count| number::parse_usize(count).unwrap_or(usize::MAX)),
    )
}

/// Returns whether a non-data command has no side effects and is safe to retry.
fn is_side_effect_free(row: &Command) -> bool {
    use CommandId::{ConfigGet, Info, Pubsub, ScriptExists, ScriptLoad, Time};
    matches!(row.id, Info | Time | ConfigGet | ScriptExists | ScriptLoad)
        || matches!(row.parent.unwrap_or(row.id), CommandId::Command | Pubsub)
}

/// Returns whether a command needs the replies of all servers.
pub(super) fn is_for_all(row: &Command) -> bool {
    row.id == CommandId::Scan
        || !matches!(row.id, CommandId::Info | CommandId::Ping) && merge_policy(row).is_some()
}

/// Returns how the servers' replies are merged, or `None` if one server is enough.
fn merge_policy(row: &Command) -> Option<MergePolicy> {
    match row.id {
        CommandId::Info => return Some(MergePolicy::Info),
        CommandId::Randomkey => return Some(MergePolicy::NotNull),
        _ => {}
    }
    let tips = row.tips;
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
pub(super) fn unsupported_error(row: &Command) -> Option<String> {
    let parent = row.parent.unwrap_or(row.id);
    let why = match parent {
        CommandId::Wait | CommandId::Waitaof => {
            "it would count other clients' writes. Set min-replicas-to-write instead"
        }
        CommandId::Cluster => "the proxy hides the cluster topology",
        CommandId::Client => "connections to servers are shared",
        CommandId::Script if row.id == CommandId::ScriptDebug => {
            "connections to servers are shared"
        }
        CommandId::Monitor
        | CommandId::Sync
        | CommandId::Psync
        | CommandId::Replconf
        | CommandId::Replicaof
        | CommandId::Slaveof
        | CommandId::Failover
        | CommandId::Shutdown
        | CommandId::Debug
        | CommandId::Save
        | CommandId::Bgsave
        | CommandId::Bgrewriteaof
        | CommandId::Swapdb
        | CommandId::Module => "it applies to one server. Connect to that server directly",
        _ => return None,
    };
    let name = display_name(row);
    Some(format!("ERR {name} is not possible through a proxy: {why}"))
}

/// Returns a command's name for error messages, such as `CLIENT KILL`.
pub(super) fn display_name(row: &Command) -> String {
    row.full_name().to_string().to_ascii_uppercase().replace('|', " ")
}
