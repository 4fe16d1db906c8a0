//! Clients blocked in WAIT or WAITAOF until their writes are replicated or fsynced.

use crate::config::Config;
use crate::files::Files;
use crate::serving::Serving;
use crate::statistics::Statistics;
use crate::waiting::blocking::{Answering, DEMOTED};
use front::Awaited;
use machine::{ConnId, Instant, Out};
use replication::Replicas;
use wire::command::CommandId;

/// The error for WAITAOF with `numlocal` when the AOF is disabled.
pub(crate) const NO_FILE: &str =
    "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.";

/// The clients blocked in WAIT or WAITAOF.
#[derive(Default)]
pub(crate) struct Waits {
    waits: Vec<Wait>,
}

struct Wait {
    conn: ConnId,
    goal: Goal,
    deadline: Option<Instant>,
}

/// What a client waits for.
#[derive(Clone, Copy)]
pub(crate) struct Goal {
    /// The replication offset of its last write; `None` if it has not written.
    pub(crate) position: Option<u64>,
    /// `numreplicas`.
    pub(crate) replicas: usize,
    /// `Some` for WAITAOF, with whether a local fsync is required too.
    pub(crate) disk: Option<bool>,
}

/// The replicas and local AOF that can acknowledge writes.
#[derive(Clone, Copy)]
pub(crate) struct Holders<'n> {
    replicas: &'n Replicas,
    /// `appendonly`.
    file: bool,
    /// The offset fsynced to the local AOF; `None` if the AOF is incomplete.
    synced: Option<u64>,
}

impl<'n> Holders<'n> {
    /// Collects the node's current replication and AOF state.
    pub(crate) fn new(serving: &'n Serving, files: &Files, config: &Config) -> Self {
        let (replicas, file) = (serving.replicas(), config.aof.on);
        Holders { replicas, file, synced: files.aof().synced() }
    }
}

impl Goal {
    /// Whether the write is fsynced locally.
    fn is_here(&self, holders: Holders<'_>) -> bool {
        holders.file && self.position.is_none_or(|position| holders.synced >= Some(position))
    }

    /// Counts the replicas that have acknowledged the write.
    pub(crate) fn replicas(&self, holders: Holders<'_>) -> usize {
        match self.disk {
            Some(_) => holders.replicas.synced(self.position),
            None => holders.replicas.acknowledged(self.position.unwrap_or(0)),
        }
    }

    /// Whether the target is reached or cannot be reached.
    pub(crate) fn is_settled(&self, holders: Holders<'_>) -> bool {
        let here = self.disk != Some(true) || self.is_here(holders);
        self.is_hopeless(holders) || here && self.replicas(holders) >= self.replicas
    }

    /// Whether a local fsync is required but the AOF is disabled.
    pub(crate) fn is_hopeless(&self, holders: Holders<'_>) -> bool {
        self.disk == Some(true) && !holders.file
    }

    /// Returns the reply for the client.
    pub(crate) fn reply(&self, holders: Holders<'_>) -> String {
        let replicas = self.replicas(holders);
        match self.disk {
            _ if self.is_hopeless(holders) => format!("-{NO_FILE}\r\n"),
            Some(_) => format!("*2\r\n:{}\r\n:{replicas}\r\n", u8::from(self.is_here(holders))),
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
    pub(crate) fn add(&mut self, conn: ConnId, goal: Goal, deadline: Option<Instant>) {
        self.waits.push(Wait { conn, goal, deadline });
    }

    /// Replies to the clients that have reached their target or timed out.
    pub(crate) fn answer_done(
        &mut self,
        holders: Holders<'_>,
        now: Instant,
        (sessions, statistics): Answering<'_>,
        out: &mut Out,
    ) {
        let done = |wait: &mut Wait| {
            wait.goal.is_settled(holders) || wait.deadline.is_some_and(|deadline| deadline <= now)
        };
        for wait in self.waits.extract_if(.., done) {
            let reply = wait.goal.reply(holders);
            wait.goal.count(reply.as_bytes(), statistics);
            sessions.answer_late(wait.conn, Awaited::Replicas, reply.as_bytes(), out);
        }
    }

    /// Handles CLIENT UNBLOCK, with an error if `failing`. Returns whether the client was blocked
    /// here.
    pub(crate) fn end(
        &mut self,
        conn: ConnId,
        failing: bool,
        holders: Holders<'_>,
        (sessions, statistics): Answering<'_>,
        out: &mut Out,
    ) -> bool {
        let Some(at) = self.waits.iter().position(|wait| wait.conn == conn) else { return false };
        let goal = self.waits.remove(at).goal;
        let reply = match failing {
            true => String::from("-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n"),
            false => goal.reply(holders),
        };
        goal.count(reply.as_bytes(), statistics);
        sessions.answer_late(conn, Awaited::Replicas, reply.as_bytes(), out);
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
