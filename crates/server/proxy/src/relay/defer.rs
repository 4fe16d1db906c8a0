//! Defers clients whose next request has no known server yet.

use super::backend::{Backend, RETRY_DELAY, RETRY_TIMEOUT, RETRY_TIMEOUT_ERROR};
use super::link::Owner;
use super::{ClientContext, Relay};
use machine::{ConnId, Instant, Now, Out};
use std::collections::VecDeque;

/// The deferred clients and their retry times, earliest first.
#[derive(Default)]
pub(super) struct Deferred(VecDeque<(Instant, Owner)>);

impl Deferred {
    pub(super) fn next(&self) -> Option<Instant> {
        self.0.front().map(|(at, _)| *at)
    }
}

impl Relay {
    /// Schedules the client's request to be dispatched again shortly. Returns true if it has timed
    /// out and was answered with an error instead.
    #[cold]
    pub(super) fn defer(&mut self, cx: &mut ClientContext<'_>) -> bool {
        if !cx.is_answered() {
            return false;
        }
        let now = cx.now.mono;
        if cx.client.replies.tries_since(now) + RETRY_TIMEOUT <= now {
            cx.reply(RETRY_TIMEOUT_ERROR);
            return true;
        }
        cx.client.waits = true;
        if let Backend::Cluster(cluster) = &mut self.backends[usize::from(cx.client.front)] {
            cluster.refresh_soon(now);
        }
        let owner = Owner { conn: cx.session.conn, generation: cx.client.replies.generation };
        self.deferred.0.push_back((now + RETRY_DELAY, owner));
        false
    }

    /// Defers the client's held request, which a server did not accept.
    #[cold]
    pub(super) fn defer_held(&mut self, conn: ConnId, now: Now, out: &mut Out) {
        let mut refused = false;
        self.with_client(conn, now, out, |relay, cx| {
            refused = relay.defer(cx);
            cx.client.held.take_if(|_| refused);
        });
        if refused {
            self.resume(conn, now, out);
        }
    }

    /// Resumes the deferred clients that are due.
    pub(super) fn resume_deferred(&mut self, now: Now, out: &mut Out) {
        while let Some((_, owner)) = self.deferred.0.pop_front_if(|(at, _)| *at <= now.mono) {
            if self
                .client_mut(owner.conn)
                .is_some_and(|client| client.replies.generation == owner.generation)
            {
                self.resume(owner.conn, now, out);
            }
        }
    }
}
