//! WAIT and WAITAOF: block until enough replicas or disks have a client's writes, or until the
//! timeout.

use crate::blocked::{AckSources, WAITAOF_WITHOUT_AOF, WaitTarget};
use crate::node::Node;
use crate::request::RequestContext;
use machine::{ConnId, Now, Out, Span};
use session::{Awaited, Session};
use wire::number;
use wire::reply::Reply;

/// A count would not do: a client that waits without a timeout may not look at it.
const DISCARDED: &str = "ERR Cannot confirm this connection's writes: a full resync has replaced \
                         this node's data since one of them";

impl Node {
    /// WAIT.
    pub(super) fn wait(
        &mut self,
        args: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        let mut reply = Reply::new(cx.buffer, session.protocol);
        if self.role.is_replicating() {
            return reply.error(
                "ERR WAIT cannot be used with replica instances. Please also note that since \
                 Redis 4.0 if a replica is configured to be writable (which is not the default) \
                 writes to replicas are just local and are not propagated.",
            );
        }
        let Some(replicas) = number::parse_i64(args[1]) else {
            return reply.error("ERR value is not an integer or out of range");
        };
        let timeout = match timeout(args[2], cx.now) {
            Ok(timeout) => timeout,
            Err(why) => return reply.error(why),
        };
        let replicas = usize::try_from(replicas).unwrap_or(0);
        let goal = WaitTarget { offset: self.awaited_offset(session), replicas, disk: None };
        self.wait_for(goal, timeout, session, cx);
    }

    /// WAITAOF.
    pub(super) fn waitaof(
        &mut self,
        args: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        let mut reply = Reply::new(cx.buffer, session.protocol);
        let local = match number::parse_i64(args[1]) {
            Some(local @ 0..=1) => local == 1,
            Some(_) => {
                return reply.error("ERR value is out of range, value must between 0 and 1");
            }
            None => return reply.error("ERR value is not an integer or out of range"),
        };
        let replicas = number::parse_i64(args[2]).and_then(|count| usize::try_from(count).ok());
        let Some(replicas) = replicas else {
            return reply.error("ERR value is out of range, must be positive");
        };
        let timeout = match timeout(args[3], cx.now) {
            Ok(timeout) => timeout,
            Err(why) => return reply.error(why),
        };
        if self.role.is_replicating() {
            return reply.error(
                "ERR WAITAOF cannot be used with replica instances. Please also note that writes \
                 to replicas are just local and are not propagated.",
            );
        }
        if local && !self.config.aof.on {
            return reply.error(WAITAOF_WITHOUT_AOF);
        }
        let goal = WaitTarget { offset: self.awaited_offset(session), replicas, disk: Some(local) };
        self.wait_for(goal, timeout, session, cx);
    }

    /// The offset that covers a client's writes. Those of a proxy's client have come over other
    /// connections, so any write so far may be one of them.
    fn awaited_offset(&self, session: &Session) -> Option<u64> {
        if session.modes.is_relayed {
            Some(self.stream.end_of_data())
        } else {
            session.written.offset
        }
    }

    fn wait_for(
        &mut self,
        goal: WaitTarget,
        timeout: Span,
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        let is_discarded = session.written.is_discarded();
        // A transaction restores the offset after each of its commands.
        if session.transaction.running.is_none() {
            session.written.on_wait();
        }
        if is_discarded {
            return Reply::new(cx.buffer, session.protocol).error(DISCARDED);
        }
        let holders = AckSources::new(&self.replica_links, &self.files, &self.config);
        if goal.is_settled(holders) || session.transaction.running.is_some() {
            cx.buffer.extend_from_slice(goal.reply(holders).as_bytes());
            return;
        }
        let ask = goal.replicas(holders) < goal.replicas;
        session.waiting.begin(Awaited::Replicas);
        let deadline = (timeout > Span(0)).then(|| cx.now.mono + timeout);
        self.waits.add(session.conn, goal, deadline);
        if ask {
            self.request_acks();
        }
    }

    /// Replies to the waits that are satisfied or have timed out, after each event-loop iteration.
    pub(crate) fn answer_waits(&mut self, now: Now, out: &mut Out) {
        if !self.waits.is_empty() {
            let holders = AckSources::new(&self.replica_links, &self.files, &self.config);
            let answering = (&mut self.sessions, &mut self.statistics);
            self.waits.answer_done(holders, now.mono, answering, out);
        }
    }

    /// Ends a client's wait early, for CLIENT UNBLOCK. Returns whether it was waiting.
    pub(super) fn end_wait(&mut self, conn: ConnId, failing: bool, out: &mut Out) -> bool {
        let holders = AckSources::new(&self.replica_links, &self.files, &self.config);
        let answering = (&mut self.sessions, &mut self.statistics);
        self.waits.end(conn, failing, holders, answering, out)
    }
}

/// Parses a timeout in milliseconds. 0 means no timeout.
fn timeout(word: &[u8], now: Now) -> Result<Span, &'static str> {
    let millis = number::parse_i64(word).ok_or("ERR timeout is not an integer or out of range")?;
    let millis = u64::try_from(millis).map_err(|_| "ERR timeout is negative")?;
    // Redis rejects a timeout that overflows when added to the current time.
    if millis > i64::MAX as u64 - now.wall.millis() {
        return Err("ERR timeout is out of range");
    }
    Ok(Span::millis(millis))
}
