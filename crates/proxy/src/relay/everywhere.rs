//! Requests without keys: sent to all servers, sent to any one, or rejected.

use super::dispatch::Sending;
use super::join::{How, Join, Walk};
use super::line::Place;
use super::{Relay, Visit};
use crate::relay::behind::Behind;
use wire::command::{Command, CommandId, flag};
use wire::number;
use wire::request::encode;

impl Relay {
    /// Dispatches a request without keys. Returns false if it must wait.
    pub(super) fn everywhere(
        &mut self,
        row: &Command,
        args: &[&[u8]],
        raw: &[u8],
        visit: &mut Visit<'_>,
    ) -> bool {
        if let Some(why) = refusal(row) {
            visit.refuse(&why);
            return true;
        }
        let behind = &self.behind[usize::from(visit.client.front)];
        let spots = behind.spots();
        if spots.is_empty() {
            if let Behind::Cluster(_) = behind {
                return self.defer(visit);
            }
            self.no_server(visit);
            return true;
        }
        let any =
            if row.flags.has(flag::PUBSUB) { behind.spot_of_channels() } else { self.any(visit) };
        let writes = !row.flags.has(flag::READONLY) && !only_tells(row);
        if row.id == CommandId::Scan {
            self.walk(args, &spots, visit);
        } else if let Some(how) = how(row) {
            let how = if row.id == CommandId::SlowlogGet { newest(args) } else { how };
            let targets = if how == How::Info { std::slice::from_ref(&any) } else { &spots[..] };
            self.ask_all(how, targets, &Sending { spot: 0, writes, request: raw }, visit);
        } else {
            self.pass_on(&Sending { spot: any, writes, request: raw }, visit);
        }
        true
    }

    /// Returns a shard for a request that any server can run, the same one each time for a client.
    /// Falls back to shard 0 while no server is known.
    pub(super) fn any(&self, visit: &Visit<'_>) -> u16 {
        let spots = self.behind[usize::from(visit.client.front)].spots();
        let at = visit.client.line.birth as usize % spots.len().max(1);
        spots.get(at).copied().unwrap_or(0)
    }

    fn ask_all(&mut self, how: How, spots: &[u16], sending: &Sending<'_>, visit: &mut Visit<'_>) {
        let number = visit.client.line.expect_parts(Join::new(how, spots.len()));
        let (conn, birth) = (visit.session.conn, visit.client.line.birth);
        for (spot, part) in spots.iter().zip(0..) {
            let place = Place { conn, birth, number, part };
            self.send_for(place, &Sending { spot: *spot, ..*sending }, 0, visit);
        }
    }

    /// Forwards SCAN, which iterates over the servers in turn.
    fn walk(&mut self, args: &[&[u8]], spots: &[u16], visit: &mut Visit<'_>) {
        let Some(cursor) = number::parse_u64(args[1]) else {
            return visit.refuse("ERR invalid cursor");
        };
        let (server, cursor) = Walk::split(cursor, spots.len() as u64);
        let Some(spot) = spots.get(server as usize) else {
            // There were more servers when the scan began.
            return visit.say(b"*2\r\n$1\r\n0\r\n*0\r\n");
        };
        let cursor = cursor.to_string();
        let mut words = args.to_vec();
        words[1] = cursor.as_bytes();
        let mut request = Vec::new();
        encode(&words, &mut request);
        let how = How::Walk(Walk { server, servers: spots.len() as u64 });
        self.ask_all(how, &[*spot], &Sending { spot: 0, writes: false, request: &request }, visit);
    }
}

/// How to join the replies to SLOWLOG GET: ten entries by default, and all for -1.
fn newest(args: &[&[u8]]) -> How {
    How::Newest(args.get(2).map_or(10, |count| number::parse_usize(count).unwrap_or(usize::MAX)))
}

/// Returns whether a non-data command has no side effects and is safe to retry.
fn only_tells(row: &Command) -> bool {
    use CommandId::{ConfigGet, Info, Pubsub, ScriptExists, ScriptLoad, Time};
    matches!(row.id, Info | Time | ConfigGet | ScriptExists | ScriptLoad)
        || matches!(row.parent.unwrap_or(row.id), CommandId::Command | Pubsub)
}

/// Returns whether a command needs the replies of all servers.
pub(super) fn is_for_all(row: &Command) -> bool {
    row.id == CommandId::Scan
        || !matches!(row.id, CommandId::Info | CommandId::Ping) && how(row).is_some()
}

/// Returns how the servers' replies are merged, or `None` if one server is enough.
fn how(row: &Command) -> Option<How> {
    match row.id {
        CommandId::Info => return Some(How::Info),
        CommandId::Randomkey => return Some(How::NotNull),
        _ => {}
    }
    let tips = row.tips;
    let everywhere = ["request_policy:all_shards", "request_policy:all_nodes"];
    if !everywhere.iter().any(|policy| tips.contains(policy)) {
        return None;
    }
    let policy = tips.iter().find_map(|tip| tip.strip_prefix("response_policy:"));
    Some(match policy {
        None => How::Lists,
        Some("all_succeeded") => How::Alike,
        Some("one_succeeded") => How::OneSucceeds,
        Some("agg_sum") => How::Sum,
        Some("agg_min") => How::Least,
        Some("agg_logical_and") => How::And,
        // One server's reply is enough.
        Some(_) => return None,
    })
}

/// Returns the error for a command that is not supported through a proxy.
pub(super) fn refusal(row: &Command) -> Option<String> {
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
    let name = spoken(row);
    Some(format!("ERR {name} is not possible through a proxy: {why}"))
}

/// Returns a command's name for error messages, such as `CLIENT KILL`.
pub(super) fn spoken(row: &Command) -> String {
    row.full_name().to_string().to_ascii_uppercase().replace('|', " ")
}
