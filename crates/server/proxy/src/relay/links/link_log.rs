//! The reply log that a node of a deployment keeps for a link. After the loss of the link, it shows
//! which requests have run. See docs/internals/exactly-once.md.

use crate::relay::request::PendingRequest;
use crate::reply_log::ReplyLog;
use crate::resumption::{Kind, kinds_of};
use machine::{ConnId, Out};

#[derive(Default)]
pub(super) struct LinkLog {
    state: State,
    /// An unsent request is a write.
    is_needed: bool,
    /// An unsent read may be followed by a write of its client.
    wants_reads: bool,
}

#[derive(Default)]
enum State {
    #[default]
    Absent,
    /// The unsent requests wait for the reply to OPEN. It follows those to the earlier requests, so
    /// an open log covers every request in flight.
    Opening,
    /// With the number of replies since it was opened.
    Open { log: ReplyLog, received: u64 },
    /// The link will never have one.
    Unsupported,
}

impl LinkLog {
    /// A request has been queued for a node that can keep a log.
    #[inline]
    pub(super) fn on_request(&mut self, pending: &PendingRequest, request: &[u8]) {
        self.wants_reads |= pending.may_precede_write;
        if pending.writes && !self.is_needed && matches!(self.state, State::Absent) {
            // An administrative command has to work even while a shard cannot commit.
            self.is_needed =
                pending.words.is_some() || kinds_of(request).any(|kind| kind == Kind::Write);
        }
    }

    /// Sends what has to precede the unsent requests. Returns whether they may follow now.
    #[inline]
    pub(super) fn prepare(&mut self, conn: ConnId, out: &mut Out) -> bool {
        let mut requests = Vec::new();
        match &mut self.state {
            State::Absent if std::mem::take(&mut self.is_needed) => {
                ReplyLog::open(&mut requests);
                self.state = State::Opening;
            }
            State::Open { log, received } => {
                log.acknowledge(*received, &mut requests);
                log.set_logs_reads(std::mem::take(&mut self.wants_reads), &mut requests);
            }
            _ => {}
        }
        if !requests.is_empty() {
            out.queue(conn, &requests);
        }
        !self.is_opening()
    }

    #[inline]
    pub(super) fn is_opening(&self) -> bool {
        matches!(self.state, State::Opening)
    }

    pub(super) fn is_open(&self) -> bool {
        matches!(self.state, State::Open { .. })
    }

    /// Takes the reply to OPEN. After an error, the next write asks again.
    pub(super) fn on_opened(&mut self, reply: &[u8]) {
        self.state =
            ReplyLog::opened(reply).map_or(State::Absent, |log| State::Open { log, received: 0 });
    }

    /// All replies to a request have arrived.
    #[inline]
    pub(super) fn on_answered(&mut self, pending: &PendingRequest) {
        if let State::Open { received, .. } = &mut self.state {
            *received += 1 + u64::from(pending.skip_replies);
        }
    }

    /// The link's replies can no longer be counted.
    pub(super) fn abandon(&mut self) {
        self.state = State::Unsupported;
    }

    /// The request for the logged replies that have not arrived, if there is a log.
    pub(super) fn fetch_request(&self) -> Option<Vec<u8>> {
        let State::Open { log, received } = &self.state else { return None };
        let mut request = Vec::new();
        log.fetch(*received, &mut request);
        Some(request)
    }
}
