//! ACL LOG: recent denials, and their counters in INFO.

use super::check::{Denial, Reason};
use super::{Acl, DEFAULT_USER};
use crate::client::{ClientStats, client_info};
use crate::session::Session;
use machine::Now;
use std::collections::VecDeque;
use wire::command::Command;
use wire::reply::Reply;

/// A denial is merged into an equal one among this many newest entries...
const MERGED_ENTRIES: usize = 10;
/// ...if that was updated within this time.
const MERGED_WITHIN_MS: u64 = 60_000;
/// Longer keys, channels and user names are truncated, to bound the log's memory.
const MAX_TEXT_BYTES: usize = 16 << 10;

/// Where a request was denied.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Context {
    /// On arrival.
    TopLevel,
    /// When it was queued, or at EXEC.
    Multi,
    /// In a script or function.
    Lua,
}

impl Context {
    /// The context of a request that the session has sent itself.
    pub fn of(session: &Session) -> Self {
        if session.transaction.depth().is_some() { Context::Multi } else { Context::TopLevel }
    }
}

/// What was denied to which user. Equal violations share an entry.
#[derive(PartialEq, Eq, Debug)]
pub struct Violation {
    reason: Reason,
    context: Context,
    object: Vec<u8>,
    user: Vec<u8>,
}

impl Violation {
    /// A request that the session's user may not run.
    pub fn of_request(
        denial: Denial,
        spec: &Command,
        args: &[&[u8]],
        session: &Session,
        context: Context,
    ) -> Self {
        let object = match denial.index {
            0 => spec.full_name().to_string().into_bytes(),
            _ => truncated(args[denial.index]),
        };
        Violation { reason: denial.reason, context, object, user: truncated(session.user.name()) }
    }

    /// A failed AUTH or HELLO. `user` is the index of the user's name, if there is one.
    pub fn of_login(args: &[&[u8]], user: Option<usize>, session: &Session) -> Self {
        Violation {
            reason: Reason::Auth,
            context: Context::of(session),
            object: truncated(args[0]),
            user: truncated(user.map_or(DEFAULT_USER, |index| args[index])),
        }
    }
}

fn truncated(text: &[u8]) -> Vec<u8> {
    text[..text.len().min(MAX_TEXT_BYTES)].into()
}

struct Entry {
    violation: Violation,
    id: u64,
    count: u64,
    created_ms: u64,
    updated_ms: u64,
    /// The CLIENT LIST line of the last client.
    client: Vec<u8>,
}

/// The ACL log.
#[derive(Default)]
pub struct Log {
    /// Newest first.
    entries: VecDeque<Entry>,
    next_id: u64,
    /// By [`Reason`].
    counters: [u64; 5],
}

impl Log {
    /// Counts and logs a violation by this client.
    #[cold]
    pub fn record(
        &mut self,
        violation: Violation,
        session: &Session,
        stats: &ClientStats,
        acl: &Acl,
        now: Now,
    ) {
        self.counters[violation.reason as usize] += 1;
        let mut client = Vec::new();
        client_info(session, stats, now.mono, &mut client);
        client.pop();
        let updated_ms = now.wall.0 / 1000;
        let is_same = |entry: &Entry| {
            entry.violation == violation
                && entry.updated_ms.abs_diff(updated_ms) <= MERGED_WITHIN_MS
        };
        let same = self.entries.iter().take(MERGED_ENTRIES).position(is_same);
        let (id, count, created_ms) = match same.and_then(|index| self.entries.remove(index)) {
            Some(earlier) => (earlier.id, earlier.count + 1, earlier.created_ms),
            None => {
                self.next_id += u64::from(acl.log_max_len > 0);
                (self.next_id.saturating_sub(1), 1, updated_ms)
            }
        };
        self.entries.push_front(Entry { violation, id, count, created_ms, updated_ms, client });
        self.entries.truncate(usize::try_from(acl.log_max_len).unwrap_or(usize::MAX));
    }

    /// The INFO fields.
    pub fn counters(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let names = [
            "acl_access_denied_auth",
            "acl_access_denied_db",
            "acl_access_denied_cmd",
            "acl_access_denied_key",
            "acl_access_denied_channel",
        ];
        names.into_iter().zip(self.counters)
    }

    /// CONFIG RESETSTAT.
    pub fn reset_counters(&mut self) {
        self.counters = [0; 5];
    }

    pub(super) fn clear(&mut self) {
        self.entries.clear();
    }

    /// Replies with up to `count` entries.
    pub(super) fn write(&self, count: usize, now: Now, reply: &mut Reply<'_>) {
        reply.array(count.min(self.entries.len()));
        for entry in self.entries.iter().take(count) {
            let Violation { reason, context, object, user } = &entry.violation;
            let reason = ["auth", "database", "command", "key", "channel"][*reason as usize];
            let context = ["toplevel", "multi", "lua"][*context as usize];
            reply.map(10);
            reply.field("count").integer(entry.count as i64);
            for (name, text) in [
                ("reason", reason.as_bytes()),
                ("context", context.as_bytes()),
                ("object", object),
                ("username", user),
            ] {
                reply.field(name).bulk(text);
            }
            reply.bulk(b"age-seconds");
            reply.double((now.wall.0 / 1000).saturating_sub(entry.updated_ms) as f64 / 1000.0);
            reply.field("client-info").bulk(&entry.client);
            for (name, number) in [
                ("entry-id", entry.id),
                ("timestamp-created", entry.created_ms),
                ("timestamp-last-updated", entry.updated_ms),
            ] {
                reply.field(name).integer(number as i64);
            }
        }
    }
}
