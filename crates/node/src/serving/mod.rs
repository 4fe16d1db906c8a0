//! The primary's end of replication: its replicas, how far each is, and what each is being sent.

mod filing;
mod report;
mod syncs;

use crate::config::{Config, Repl};
use crate::stream::Stream;
use filing::Filings;
use front::{Kind, Session, Sessions};
use machine::{ConnId, Instant, Level, Out, Span};
use replication::{Answer, HEARTBEAT, Identity, Replica, Replicas, ReplicationId, Stage, Verdict};

pub(crate) use syncs::{Announced, Sync};

/// See the module's documentation.
#[derive(Default)]
pub(crate) struct Serving {
    replicas: Replicas,
    /// Files with snapshots on their way.
    filings: Filings,
    /// `sync_full`, `sync_partial_ok`, `sync_partial_err`.
    counts: [u64; 3],
    /// When a PING was last put into the stream.
    pinged: Instant,
    /// When replicas that wait for a snapshot were last sent an empty line.
    blank: Instant,
    /// Replicas that were heard within `min-replicas-max-lag`.
    good: usize,
    /// A replica has sent PSYNC since this was last taken.
    attached: bool,
}

/// What becomes of the stream's writer when a replica has gone.
pub(crate) struct Gone {
    /// It was the last.
    pub(crate) last: bool,
    /// The file that was sent to it is needed by nobody.
    pub(crate) file_is_over: bool,
}

/// Who they are.
impl Serving {
    /// All replicas.
    pub(crate) fn replicas(&self) -> &Replicas {
        &self.replicas
    }

    /// What a client is to us.
    pub(crate) fn kind(&self, conn: ConnId) -> Kind {
        match self.replicas.get(conn) {
            Some(replica) if replica.stage != Stage::Introduced => Kind::Replica,
            _ => Kind::Normal,
        }
    }

    /// The replica that waits for, or follows, the stream over this connection.
    pub(crate) fn is_attached(&self, conn: ConnId) -> bool {
        self.kind(conn) == Kind::Replica
    }

    /// Whether this is a primary of ours that has started again, and takes back what it lost.
    pub(crate) fn has_returned(&self, conn: ConnId) -> bool {
        self.replicas.get(conn).is_some_and(|replica| replica.says.returned)
    }

    /// Whether a replica understands that our history has got another name.
    pub(crate) fn knows_new_names(&self, conn: ConnId) -> bool {
        self.replicas.get(conn).is_some_and(|replica| replica.psync2)
    }

    /// Whether it wants a snapshot of which it cannot tell the end.
    pub(crate) fn wants_endless(&self, conn: ConnId) -> bool {
        self.replicas.get(conn).is_some_and(|replica| replica.keyless && !replica.eof)
    }

    /// Whether one of ours has begun to follow the stream since this was last asked.
    pub(crate) fn take_joined(&mut self) -> bool {
        self.replicas.take_joined()
    }

    /// A replica that decides by itself may hold writes that this primary has lost.
    pub(crate) fn mark_ahead(&mut self, conn: ConnId) {
        self.replicas.mark_ahead(conn);
    }

    /// Whether a replica has sent PSYNC since this was last asked.
    pub(crate) fn take_attached(&mut self) -> bool {
        std::mem::take(&mut self.attached)
    }

    /// Whether anybody follows the stream.
    pub(crate) fn is_followed(&self) -> bool {
        self.replicas.iter().any(|(_, replica)| replica.stage == Stage::Online)
    }

    /// How many follow the stream and do not have all of it, and how many replicas there are.
    pub(crate) fn lagging(&self, end: u64) -> (usize, usize) {
        let lags = |r: &Replica| r.stage == Stage::Online && !r.mute && r.acked < end;
        let lagging = self.replicas.iter().filter(|(_, replica)| lags(replica)).count();
        (lagging, self.replicas.iter().count())
    }

    /// Whether `min-replicas-to-write` forbids a primary to write.
    pub(crate) fn lacks_replicas(&self, repl: &Repl) -> bool {
        repl.good_least > 0 && repl.good_lag > 0 && (self.good as u64) < repl.good_least
    }

    /// Counts the replicas that were heard within `min-replicas-max-lag`.
    pub(crate) fn count_good(&mut self, repl: &Repl, now: Instant) {
        self.good = self.replicas.good(repl.good_lag, now);
    }

    /// Lets go of all replicas; they will ask again.
    pub(crate) fn drop_all(&self, out: &mut Out) {
        self.replicas.iter().for_each(|(conn, _)| out.close(conn));
    }

    /// A connection ended; what that means if it was a replica's.
    pub(crate) fn remove(&mut self, conn: ConnId, out: &mut Out) -> Option<Gone> {
        if !self.replicas.remove(conn) {
            return None;
        }
        let file_is_over = self.filings.forget(conn, out) && self.is_file_over();
        Some(Gone { last: self.replicas.is_empty(), file_is_over })
    }
}

/// What they say, and hear.
impl Serving {
    /// REPLCONF.
    pub(crate) fn replconf(&mut self, conn: ConnId, words: &[&[u8]], now: Instant) -> Answer {
        self.replicas.replconf(conn, words, now)
    }

    /// A replica that is at this place of a history asks for the stream: it goes on, or a snapshot
    /// has to come first.
    pub(crate) fn psync(
        &mut self,
        conn: ConnId,
        asked: Option<(ReplicationId, u64)>,
        stream: &Stream,
        now: Instant,
    ) -> Verdict {
        let Some(backlog) = stream.backlog() else { return Verdict::Full };
        let verdict = self.replicas.psync(conn, asked, &stream.identity(), backlog, now);
        self.attached = true;
        self.counts[usize::from(verdict == Verdict::Continue)] += 1;
        verdict
    }

    /// A SYNC: as PSYNC without a position, from who does not know PSYNC.
    pub(crate) fn sync(&mut self, conn: ConnId, now: Instant) {
        self.replicas.sync(conn, now);
        self.counts[0] += 1;
    }

    /// Counts a place in a history from which the stream could not go on, and says why, and what
    /// would have made it possible.
    pub(crate) fn refused_partial(
        &mut self,
        who: &str,
        asked: Option<(ReplicationId, u64)>,
        stream: &Stream,
        out: &mut Out,
    ) {
        self.counts[2] += 1;
        let Some((id, position)) = asked else { return };
        if stream.identity().shares(id, position) {
            let missing = stream.end().saturating_sub(position);
            out.log(
                Level::Notice,
                format_args!(
                    "Unable to partial resync with replica {who} for lack of backlog (Replica \
                     request was: {}). A repl-backlog-size of {missing} bytes would have been \
                     enough.",
                    position + 1
                ),
            );
            return;
        }
        let Identity { id: ours, previous, .. } = stream.identity();
        let why = match previous {
            Some((previous, upto)) if previous == id => format!(
                "Requested offset for second ID was {}, but I can reply up to {}",
                position + 1,
                upto + 1
            ),
            previous => {
                let second = previous.map_or_else(|| "0".repeat(40), |(id, _)| id.to_string());
                format!(
                    "Replication ID mismatch (Replica asked for '{id}', my replication IDs are \
                     '{ours}' and '{second}')"
                )
            }
        };
        out.log(Level::Notice, format_args!("Partial resynchronization not accepted: {why}"));
    }

    /// Hands replicas what there is of the stream; how many bytes.
    pub(crate) fn feed(&mut self, stream: &mut Stream, out: &mut Out) -> u64 {
        let sent = |replicas: &Replicas| replicas.iter().map(|(_, r)| r.position).sum::<u64>();
        let before = sent(&self.replicas);
        stream.feed(&mut self.replicas, out);
        sent(&self.replicas) - before
    }

    /// Puts a heartbeat into a primary's stream when it is time.
    pub(crate) fn heartbeat(&mut self, period: Span, stream: &mut Stream, now: Instant) {
        // The first replica is heard of anyway.
        let idle = self.replicas.is_empty();
        if !idle && now.since(self.pinged) < period {
            return;
        }
        self.pinged = now;
        if !idle {
            stream.pass_on(HEARTBEAT);
        }
    }

    /// Shows replicas that wait to be alive; lets go of those that are silent for too long.
    pub(crate) fn check(
        &mut self,
        config: &Config,
        sessions: &Sessions,
        now: Instant,
        out: &mut Out,
    ) {
        if now.since(self.blank) >= Span::secs(1) {
            // They must not take our waiting for our end.
            self.blank = now;
            for stage in [Stage::Waiting, Stage::Promised] {
                self.replicas.at(stage).into_iter().for_each(|conn| out.queue(conn, b"\n"));
            }
        }
        let timeout = Span::secs(config.repl_timeout);
        for conn in self.replicas.silent(timeout, now, out) {
            // One that loads its snapshot sends empty lines.
            let session = sessions.get(conn);
            if session.is_some_and(|session| now.since(session.times.active) <= timeout) {
                continue;
            }
            let replica = self.replicas.get(conn);
            let streaming = replica.is_some_and(|replica| replica.stage == Stage::Online);
            let what = if streaming { "streaming" } else { "full" };
            let who = session.map(|session| self.name(session)).unwrap_or_default();
            out.log(
                Level::Warning,
                format_args!("Disconnecting timedout replica ({what} sync): {who}"),
            );
            out.close(conn);
        }
        self.count_good(&config.repl, now);
    }

    /// What the log calls a replica.
    pub(crate) fn name(&self, session: &Session) -> String {
        let port = self.replicas.get(session.conn).map_or(0, |replica| replica.says.port);
        let remote = session.remote();
        let host = remote.rsplit_once(':').map_or(remote.as_str(), |(host, _)| host);
        format!("{host}:{port}")
    }
}
