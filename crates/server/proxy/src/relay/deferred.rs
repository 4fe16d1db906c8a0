//! Clients whose next request has no known server yet.

use super::backends::Backends;
use super::clients::context::Context;
use super::request::ClientId;
use super::retries::{RETRY_DELAY, RETRY_TIMEOUT, RETRY_TIMEOUT_ERROR};
use machine::Instant;
use std::collections::VecDeque;

/// The deferred clients and their retry times, earliest first.
#[derive(Default)]
pub(crate) struct Deferred(VecDeque<(Instant, ClientId)>);

impl Deferred {
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.0.front().map(|(at, _)| *at)
    }

    /// Schedules the client's request to be dispatched again shortly. Returns true if it has timed
    /// out and was answered with an error instead.
    #[cold]
    pub(crate) fn defer(&mut self, backends: &mut Backends, cx: &mut Context<'_>) -> bool {
        if !cx.client.is_answered() {
            return false;
        }
        let now = cx.now.mono;
        if cx.client.replies.tries_since(now) + RETRY_TIMEOUT <= now {
            return cx.reply(RETRY_TIMEOUT_ERROR);
        }
        cx.client.waits = true;
        backends[cx.client.front].refresh_soon(now);
        self.0.push_back((now + RETRY_DELAY, cx.client.id));
        false
    }

    /// Removes and returns a client that is due.
    pub(crate) fn pop_due(&mut self, now: Instant) -> Option<ClientId> {
        self.0.pop_front_if(|(at, _)| *at <= now).map(|(_, client)| client)
    }
}
