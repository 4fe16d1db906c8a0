//! Connections to MIGRATE targets: connecting, caching, replies and timeouts.

use super::job::{Failure, MigrateJob, State};
use super::options::MigrateOptions;
use super::{MAX_IDLE, Migrations};
use connector::{ConnectAttempt, LineTooLong, Target, line};
use core::net::IpAddr;
use machine::{
    Action, AnyMessage, ConnId, Instant, NetError, Now, Out, SocketOption, Ticket, Token,
};
use store::keyspace::Keyspace;

/// The length limit of a reply line.
const MAX_LINE: usize = 16 << 10;

/// A connection that the next command to the same target may use.
pub(super) struct IdleConnection {
    to: Target,
    pub(super) conn: ConnId,
    /// Its database, if that is known.
    selected: Option<i64>,
    /// When it was last used.
    pub(super) since: Instant,
}

/// Connecting.
impl Migrations {
    /// Starts a MIGRATE command for keys that exist on this node.
    pub(crate) fn begin(&mut self, job: MigrateJob, keyspace: &Keyspace, now: Now, out: &mut Out) {
        self.jobs.push(job);
        self.connect(self.jobs.len() - 1, keyspace, now, out);
    }

    /// Starts an attempt on a cached connection or a new one.
    fn connect(&mut self, at: usize, keyspace: &Keyspace, now: Now, out: &mut Out) {
        let token = self.token();
        let Some(job) = self.jobs.get_mut(at) else { return };
        job.reset_timeout(now.mono);
        let to = &job.options.to;
        let kept = self.idle.iter().position(|idle| idle.to == *to).filter(|_| !job.is_retry);
        if let Some(kept) = kept {
            let idle = self.idle.swap_remove(kept);
            job.start_session(idle.conn, idle.selected, out);
            job.send(keyspace, now.wall.millis(), out);
        } else {
            let attempt = ConnectAttempt::begin_with(to, None, job.options.tls, token, out);
            job.state = State::Connecting(attempt);
        }
    }

    fn job_for(&mut self, token: Token) -> Option<&mut MigrateJob> {
        self.jobs.iter_mut().find(|job| job.is_waiting_for(token))
    }

    /// Handles the result of resolving the target's host name.
    pub(crate) fn resolved(&mut self, token: Token, found: &[IpAddr], now: Now, out: &mut Out) {
        let Some(job) = self.job_for(token) else { return };
        job.reset_timeout(now.mono);
        if let State::Connecting(reach) = &mut job.state
            && reach.resolved(found, out).is_err()
        {
            job.end_unconnected(None);
        }
    }

    /// Handles a failed connection attempt.
    pub(crate) fn connect_failed(&mut self, token: Token, why: NetError) {
        if let Some(job) = self.job_for(token) {
            job.end_unconnected(Some(why));
        }
    }

    /// Starts the transfer on a new connection.
    pub(crate) fn connected(
        &mut self,
        token: Token,
        conn: ConnId,
        keyspace: &Keyspace,
        now: Now,
        out: &mut Out,
    ) {
        let Some(job) = self.job_for(token) else { return out.close(conn) };
        // Otherwise the kernel could deliver a key long after this node has given up or exited.
        out.act(Action::SetSocketOption { conn, option: SocketOption::ResetOnClose });
        job.reset_timeout(now.mono);
        job.start_session(conn, None, out);
        job.send(keyspace, now.wall.millis(), out);
    }
}

/// Transferring keys.
impl Migrations {
    /// Sends more keys after the output queue has drained.
    pub(crate) fn drained(&mut self, conn: ConnId, keyspace: &Keyspace, now: Now, out: &mut Out) {
        if let Some(at) = self.job_of(conn) {
            self.jobs[at].reset_timeout(now.mono);
            self.jobs[at].send(keyspace, now.wall.millis(), out);
            self.end_if_answered(at, now.mono);
        }
    }

    /// Handles a finished encoding job. Returns the result if it belongs to another component.
    pub(crate) fn encoded(
        &mut self,
        ticket: Ticket,
        result: AnyMessage,
        keyspace: &Keyspace,
        now: Now,
        out: &mut Out,
    ) -> Option<AnyMessage> {
        let Some(job) = self.jobs.iter_mut().find(|job| job.awaits(ticket)) else {
            return Some(result);
        };
        job.reset_timeout(now.mono);
        job.encoded(result, now.wall.millis(), out);
        job.send(keyspace, now.wall.millis(), out);
        None
    }

    /// Processes replies from a target.
    pub(crate) fn received(
        &mut self,
        conn: ConnId,
        bytes: &[u8],
        keyspace: &Keyspace,
        now: Now,
        out: &mut Out,
    ) {
        let Some(at) = self.job_of(conn) else {
            // Unexpected data on an idle connection.
            self.idle.retain(|idle| idle.conn != conn);
            out.consumed(bytes.len());
            return out.close(conn);
        };
        let job = &mut self.jobs[at];
        job.reset_timeout(now.mono);
        let mut done = 0;
        let sane = loop {
            match line(&bytes[done..], MAX_LINE) {
                Ok(Some((line, length))) if job.on_reply(line) => done += length,
                Ok(None) => break true,
                Ok(Some(_)) | Err(LineTooLong) => break false,
            }
        };
        if !sane {
            out.consumed(bytes.len());
            return self.close_connection(at, Failure::Closed, keyspace, now, out);
        }
        out.consumed(done);
        job.send(keyspace, now.wall.millis(), out);
        self.end_if_answered(at, now.mono);
    }

    fn end_if_answered(&mut self, at: usize, now: Instant) {
        let job = &mut self.jobs[at];
        let Some(conn) = job.conn().filter(|_| job.is_answered()) else { return };
        let MigrateOptions { to, db, .. } = &job.options;
        let selected = job.is_selected().then_some(*db);
        let idle = IdleConnection { to: to.clone(), conn, selected, since: now };
        job.end();
        self.idle.push(idle);
    }
}

/// Failures.
impl Migrations {
    /// Handles a closed connection.
    pub(crate) fn closed(&mut self, conn: ConnId, keyspace: &Keyspace, now: Now, out: &mut Out) {
        self.idle.retain(|idle| idle.conn != conn);
        if let Some(at) = self.job_of(conn) {
            self.lost(at, Failure::Closed, false, keyspace, now, out);
        }
    }

    /// Ends every command that is under way with this reply, and discards what it has not sent.
    pub(crate) fn abort_all(&mut self, reply: &str, out: &mut Out) {
        for job in self.jobs.iter_mut().filter(|job| !job.is_finished()) {
            if let Some(conn) = job.conn() {
                out.close(conn);
            }
            job.state = State::Finished(reply.into());
        }
    }

    /// Closes a job's connection, then retries or fails the job.
    fn close_connection(
        &mut self,
        at: usize,
        failure: Failure,
        keyspace: &Keyspace,
        now: Now,
        out: &mut Out,
    ) {
        let Some(conn) = self.jobs[at].conn() else { return };
        let unsent = out.queued(conn) > 0;
        out.close(conn);
        self.lost(at, failure, unsent, keyspace, now, out);
    }

    fn lost(
        &mut self,
        at: usize,
        failure: Failure,
        unsent: bool,
        keyspace: &Keyspace,
        now: Now,
        out: &mut Out,
    ) {
        if self.jobs[at].end_lost(failure, unsent) {
            self.connect(at, keyspace, now, out);
        }
    }

    /// Handles timeouts and trims the connection cache.
    pub(crate) fn tick(&mut self, keyspace: &Keyspace, now: Now, out: &mut Out) {
        for at in 0..self.jobs.len() {
            let job = &mut self.jobs[at];
            if job.deadline().is_none_or(|until| until > now.mono) {
                continue;
            }
            if job.is_progressing(out) {
                job.reset_timeout(now.mono);
                continue;
            }
            match job.conn() {
                Some(_) => self.close_connection(at, Failure::TimedOut, keyspace, now, out),
                None => job.end_unconnected(None),
            }
        }
        while self.idle.len() > MAX_IDLE {
            out.close(self.idle.remove(0).conn);
        }
    }
}
