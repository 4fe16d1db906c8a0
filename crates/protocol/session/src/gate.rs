//! Admission checks ("gates"): the conditions for running a command, as bits.
//!
//! A command *demands* some gates (authentication, permission to write and so on), and a session
//! has some gates *closed*. Normally the two masks share no bit, and one AND admits the command.
//! Otherwise the slow path checks the gates in Redis's order, because clients see which error wins.

use wire::command::{Command, CommandId, flag};

/// Needs an authenticated session.
pub const AUTH: u32 = 1 << 0;
/// Writes: refused on read-only replicas, without enough replicas, after a failed save, or
/// without the lease of a cluster's primary.
pub const WRITE: u32 = 1 << 1;
/// May need more memory.
pub const MEMORY: u32 = 1 << 2;
/// Not to be answered from stale data.
pub const FRESH: u32 = 1 << 3;
/// Not to be answered while loading.
pub const LOADED: u32 = 1 << 4;
/// Not to be answered while a script is busy.
pub const IDLE: u32 = 1 << 5;
/// Is queued inside MULTI.
pub const QUEUED: u32 = 1 << 6;
/// Not to be sent in RESP2 while subscribed.
pub const UNSUBSCRIBED: u32 = 1 << 7;
/// Has keys: in cluster mode, their slots must be served here.
pub const KEYS: u32 = 1 << 8;
/// Is refused inside MULTI.
pub const SINGLE: u32 = 1 << 9;
/// Accesses keys: rejected on replica and MONITOR connections.
pub const KEYSPACE: u32 = 1 << 10;
/// Not to run while the data is about to be replaced.
pub const SETTLED: u32 = 1 << 12;
/// Must be enabled in the configuration: closed unless all clients are allowed.
pub const PROTECTED: u32 = 1 << 11;
/// A health check (PING): rejected after a failed save, as writes are.
pub const HEALTHY: u32 = 1 << 13;
/// Closed for a user with ACL restrictions. No command demands it: such a user's requests are
/// checked one by one, and then take the fast path.
pub const RESTRICTED: u32 = 1 << 14;
/// May read keys that its arguments do not name (SORT, FT.*): a restricted user takes the slow
/// path.
pub const PATTERNS: u32 = 1 << 15;
/// Reads or writes the dataset, which a lossless primary may do only under its lease.
pub const DATA: u32 = 1 << 16;
/// A member of a deployment has more to check: AUTH, HELLO and SCAN take the slow path there.
pub const DEPLOYMENT: u32 = 1 << 17;
/// Demanded by every command: closed for a session that has authenticated while its server may
/// have missed a change of the deployment's users.
pub const VERIFIED: u32 = 1 << 18;
/// Demanded by every command: closed for a session that a member of a deployment has accepted
/// beyond `maxclients`, until a request shows whether it is that of another server.
pub const PROVISIONAL: u32 = 1 << 19;
/// Is paced by `user-limits`: closed for a user that has such a limit.
pub const LIMITED: u32 = 1 << 20;
/// Demanded by every command: closed when a session needs the slow path in any case.
pub const ALL: u32 = 1 << 31;

/// Returns the error for a command that a RESP2 subscriber may not run.
pub fn subscribed(spec: &Command) -> String {
    format!(
        "ERR Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are \
         allowed in this context",
        spec.full_name()
    )
}

/// Whether a command subscribes or unsubscribes. Its confirmations are push messages, which CLIENT
/// REPLY does not suppress.
#[inline]
pub fn is_subscription(spec: &Command) -> bool {
    use CommandId::{Psubscribe, Punsubscribe, Ssubscribe, Subscribe, Sunsubscribe, Unsubscribe};
    matches!(
        spec.id,
        Subscribe | Unsubscribe | Psubscribe | Punsubscribe | Ssubscribe | Sunsubscribe
    )
}

/// Whether a command is an application's work. What servers send each other never waits.
fn is_paced(spec: &Command) -> bool {
    let uses_data =
        [flag::WRITE, flag::READONLY, flag::MAY_REPLICATE].map(|bit| spec.flags.has(bit));
    let is_script = matches!(spec.id, CommandId::Eval | CommandId::Evalsha | CommandId::Fcall);
    let is_internal =
        spec.id == CommandId::RestoreAsking || spec.parent == Some(CommandId::Deployment);
    (uses_data.contains(&true) || is_script) && !is_internal
}

/// Returns the gates that a command must pass.
pub fn demands(spec: &Command) -> u32 {
    let has = |bit: u32| spec.flags.has(bit);
    let rules = [
        (!has(flag::NO_AUTH), AUTH),
        (has(flag::WRITE), WRITE),
        (has(flag::DENYOOM), MEMORY),
        (!has(flag::STALE), FRESH),
        (!has(flag::LOADING), LOADED),
        (has(flag::NO_ASYNC_LOADING), SETTLED),
        (!has(flag::ALLOW_BUSY), IDLE),
        (!matches!(spec.id, Exec | Discard | Multi | Watch | Quit | Reset), QUEUED),
        (!matches!(spec.id, Ping | Quit | Reset) && !is_subscription(spec), UNSUBSCRIBED),
        (!spec.keys.is_empty(), KEYS),
        (has(flag::NO_MULTI), SINGLE),
        (has(flag::WRITE) || has(flag::READONLY) || has(flag::MAY_REPLICATE), KEYSPACE),
        (has(flag::PROTECTED), PROTECTED),
        (matches!(spec.id, Ping), HEALTHY),
        (matches!(spec.id, CommandId::Sort | CommandId::SortRo), PATTERNS),
        (spec.group == wire::command::Group::Search, PATTERNS),
        (has(flag::WRITE) || has(flag::READONLY) && spec.id != CommandId::Lolwut, DATA),
        (matches!(spec.id, Eval | Evalsha | Fcall), DATA),
        (matches!(spec.id, CommandId::Auth | CommandId::Hello | CommandId::Scan), DEPLOYMENT),
        (is_paced(spec), LIMITED),
        (true, VERIFIED | PROVISIONAL | ALL),
    ];
    use CommandId::{Discard, Eval, Evalsha, Exec, Fcall, Multi, Ping, Quit, Reset, Watch};
    rules.into_iter().filter(|(applies, _)| *applies).fold(0, |word, (_, bit)| word | bit)
}

#[cfg(test)]
mod tests {
    use super::*;
    use wire::command::get;

    #[test]
    fn admission_checks_follow_the_command_flags() {
        let of = |id| demands(get(id));
        assert_eq!(of(CommandId::Auth) & AUTH, 0);
        assert_ne!(of(CommandId::Get) & (AUTH | FRESH | LOADED | IDLE | QUEUED | KEYS), 0);
        assert_eq!(of(CommandId::Get) & WRITE, 0);
        assert_eq!(of(CommandId::Set) & (WRITE | MEMORY), WRITE | MEMORY);
        assert_eq!(of(CommandId::Del) & MEMORY, 0);
        assert_eq!(of(CommandId::DeploymentReplies) & LIMITED, 0);
        assert_eq!(of(CommandId::Exec) & QUEUED, 0);
        assert_eq!(of(CommandId::Ping) & UNSUBSCRIBED, 0);
        assert_ne!(of(CommandId::Publish) & of(CommandId::PubsubNumpat) & UNSUBSCRIBED, 0);
        assert!(wire::command::all().iter().all(|spec| demands(spec) & ALL != 0));
    }
}
