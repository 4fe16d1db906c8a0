//! Clients blocked in WAIT or WAITAOF until their writes are replicated or fsynced.

use crate::blocked::keys::{DEMOTED, ReplyContext};
use crate::persistence::Persistence;
use crate::primary::ReplicaLinks;
use crate::statistics::Statistics;
use config::Config;
use machine::{ConnId, Instant, Out};
use replication::Replicas;
use session::Awaited;
use wire::command::CommandId;

/// The error for WAITAOF with `numlocal` when the AOF is disabled.
pub(crate) const WAITAOF_WITHOUT_AOF: &str =
    "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.";

/// The clients blocked in WAIT or WAITAOF.
#[derive(Default)]
pub(crate) struct Waits {
    waits: Vec<Wait>,
}

struct Wait {
    conn: ConnId,
    goal: WaitTarget,
    deadline: Option<Instant>,
}

/// What a client waits for.
#[derive(Clone, Copy)]
pub(crate) struct WaitTarget {
    /// The replication offset of its last write; `None` if it has not written.
    pub(crate) offset: Option<u64>,
    /// `numreplicas`.
    pub(crate) replicas: usize,
    /// `Some` for WAITAOF, with whether a local fsync is required too.
    pub(crate) disk: Option<bool>,
}

/// The replicas and local AOF that can acknowledge writes.
#[derive(Clone, Copy)]
pub(crate) struct AckSources<'n> {
    replicas: &'n Replicas,
    /// `appendonly`.
    file: bool,
    /// The offset fsynced to the local AOF; `None` if the AOF is incomplete.
    synced: Option<u64>,
}

impl<'n> AckSources<'n> {
    /// Collects the node's current replication and AOF state.
    pub(crate) fn new(
        replica_links: &'n ReplicaLinks,
        files: &Persistence,
        config: &Config,
    ) -> Self {
        let (replicas, file) = (replica_links.replicas(), config.aof.on);
        AckSources { replicas, file, synced: files.aof().fsynced_offset() }
    }
}

impl WaitTarget {
    /// Whether the write is fsynced locally.
    fn is_fsynced_locally(&self, holders: AckSources<'_>) -> bool {
        holders.file && self.offset.is_none_or(|position| holders.synced >= Some(position))
    }

    /// Counts the replicas that have acknowledged the write.
    pub(crate) fn replicas(&self, holders: AckSources<'_>) -> usize {
        match self.disk {
            Some(_) => holders.replicas.count_fsynced(self.offset),
            None => holders.replicas.count_acked(self.offset.unwrap_or(0)),
        }
    }

    /// Whether the target is reached or cannot be reached.
    pub(crate) fn is_settled(&self, holders: AckSources<'_>) -> bool {
        let here = self.disk != Some(true) || self.is_fsynced_locally(holders);
        self.needs_missing_aof(holders) || here && self.replicas(holders) >= self.replicas
    }

    /// Whether a local fsync is required but the AOF is disabled.
    pub(crate) fn needs_missing_aof(&self, holders: AckSources<'_>) -> bool {
        self.disk == Some(true) && !holders.file
    }

    /// Returns the reply for the client.
    pub(crate) fn reply(&self, holders: AckSources<'_>) -> String {
        let replicas = self.replicas(holders);
        match self.disk {
            _ if self.needs_missing_aof(holders) => format!("-{WAITAOF_WITHOUT_AOF}\r\n"),
            Some(_) => {
                format!("*2\r\n:{}\r\n:{replicas}\r\n", u8::from(self.is_fsynced_locally(holders)))
            }
            None => format!(":{replicas}\r\n"),
        }
    }

    /// Counts an error that ends its wait. The command itself was counted when it began.
    fn count(&self, reply: &[u8], statistics: &mut Statistics) {
        let command = if self.disk.is_some() { CommandId::Waitaof } else { CommandId::Wait };
        if reply.starts_with(b"-") {
            let ended = reply.starts_with(b"-UNBLOCKED");
            statistics.rejected(ended.then_some(command), reply);
        }
    }
}

impl Waits {
    /// Blocks a client, until `deadline` at most.
    pub(crate) fn add(&mut self, conn: ConnId, goal: WaitTarget, deadline: Option<Instant>) {
        self.waits.push(Wait { conn, goal, deadline });
    }

    /// Replies to the clients that have reached their target or timed out.
    pub(crate) fn answer_done(
        &mut self,
        holders: AckSources<'_>,
        now: Instant,
        (sessions, statistics): ReplyContext<'_>,
        out: &mut Out,
    ) {
        let done = |wait: &mut Wait| {
            wait.goal.is_settled(holders) || wait.deadline.is_some_and(|deadline| deadline <= now)
        };
        for wait in self.waits.extract_if(.., done) {
            let reply = wait.goal.reply(holders);
            wait.goal.count(reply.as_bytes(), statistics);
            sessions.reply_deferred(wait.conn, Awaited::Replicas, reply.as_bytes(), out);
        }
    }

    /// Handles CLIENT UNBLOCK, with an error if `failing`. Returns whether the client was blocked
    /// here.
    pub(crate) fn end(
        &mut self,
        conn: ConnId,
        failing: bool,
        holders: AckSources<'_>,
        (sessions, statistics): ReplyContext<'_>,
        out: &mut Out,
    ) -> bool {
        let Some(at) = self.waits.iter().position(|wait| wait.conn == conn) else { return false };
        let goal = self.waits.remove(at).goal;
        let reply = if failing {
            String::from("-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n")
        } else {
            goal.reply(holders)
        };
        goal.count(reply.as_bytes(), statistics);
        sessions.reply_deferred(conn, Awaited::Replicas, reply.as_bytes(), out);
        true
    }

    /// Unblocks and disconnects all clients because this node is no longer a primary.
    pub(crate) fn end_all(&mut self, statistics: &mut Statistics, out: &mut Out) {
        for wait in std::mem::take(&mut self.waits) {
            wait.goal.count(DEMOTED, statistics);
            out.queue(wait.conn, DEMOTED);
            out.close_after_flush(wait.conn);
        }
    }

    /// Removes a closed connection.
    pub(crate) fn forget(&mut self, conn: ConnId) {
        self.waits.retain(|wait| wait.conn != conn);
    }

    /// Returns the earliest timeout.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.waits.iter().filter_map(|wait| wait.deadline).min()
    }

    /// Returns the number of blocked clients, and how many of them have a timeout.
    pub(crate) fn count(&self) -> (usize, usize) {
        let bounded = self.waits.iter().filter(|wait| wait.deadline.is_some()).count();
        (self.waits.len(), bounded)
    }

    /// Whether no client is blocked.
    pub(crate) fn is_empty(&self) -> bool {
        self.waits.is_empty()
    }
}
