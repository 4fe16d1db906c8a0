//! Delays the requests for slots that are changing owner, and throttles writers to slots whose
//! target is behind.

use crate::delayed_request::DelayedRequest;
use machine::{ConnId, Instant, Span};
use session::Session;
use wire::bus::SlotSet;
use wire::command::{self, Command, CommandId, flag};
use wire::slot::slot;

/// Requests for slots that have been closed for this long get an error.
const TIMEOUT: Span = Span::secs(2);

/// What happens to a request that cannot run now.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Verdict {
    Wait,
    /// This node does not serve the slot, although the topology says so.
    Reject(u16),
}

/// The closed and throttled slots, and the requests that wait for them.
#[derive(Default)]
pub(crate) struct SlotPause {
    is_on: bool,
    /// Closed slots whose requests wait, and since when.
    paused: SlotSet,
    since: Instant,
    /// Closed slots whose requests are rejected.
    down: SlotSet,
    throttled: SlotSet,
    requests: Vec<DelayedRequest>,
    is_retry_due: bool,
}

impl SlotPause {
    /// Whether any slot is closed or throttled.
    #[inline]
    pub(crate) fn is_on(&self) -> bool {
        self.is_on
    }

    /// Sets the slots that are closed, and those whose writers wait. Only a primary lets requests
    /// wait for a closed slot.
    pub(crate) fn update(
        &mut self,
        closed: SlotSet,
        throttled: SlotSet,
        is_primary: bool,
        now: Instant,
    ) {
        if self.paused.is_empty() {
            self.since = now;
        }
        let may_wait = is_primary && now.since(self.since) < TIMEOUT;
        self.down = if may_wait { self.down.intersection(&closed) } else { closed.clone() };
        let paused = closed.without(&self.down);
        self.is_on = !closed.is_empty() || !throttled.is_empty();
        self.is_retry_due |= paused != self.paused || throttled != self.throttled;
        (self.paused, self.throttled) = (paused, throttled);
    }

    /// Whether no command may access a slot.
    pub(crate) fn is_closed(&self, slot: u16) -> bool {
        self.paused.contains(slot) || self.down.contains(slot)
    }

    /// Whether that holds for any of these slots.
    pub(crate) fn closes_any(&self, slots: &SlotSet) -> bool {
        self.is_on && !self.paused.union(&self.down).intersection(slots).is_empty()
    }

    /// Decides about a request; `None` lets it run.
    pub(crate) fn verdict(
        &self,
        spec: &'static Command,
        args: &[&[u8]],
        session: &Session,
    ) -> Option<Verdict> {
        match &session.transaction.queue {
            Some(queue) if spec.id == CommandId::Exec => {
                let requests = (0..queue.requests.len()).map(|index| queue.requests.get(index));
                requests.filter_map(|(spec, args, _)| self.verdict_on(spec, &args)).max()
            }
            // Inside MULTI the command is only queued.
            Some(_) => None,
            None => self.verdict_on(spec, args),
        }
    }

    fn verdict_on(&self, spec: &'static Command, args: &[&[u8]]) -> Option<Verdict> {
        use CommandId::{Eval, Evalsha, Fcall};
        let keys = command::key_positions(spec, args);
        let Some(slot) = keys.first().and_then(|key| args.get(key.index)).map(|key| slot(key))
        else {
            // A script may use keys that it has not named, and cannot wait once it runs.
            return (spec.is_script() && !self.paused.is_empty()).then_some(Verdict::Wait);
        };
        let may_write = spec.flags.has(flag::WRITE) || matches!(spec.id, Eval | Evalsha | Fcall);
        let waits = self.paused.contains(slot) || may_write && self.throttled.contains(slot);
        if self.down.contains(slot) {
            Some(Verdict::Reject(slot))
        } else {
            waits.then_some(Verdict::Wait)
        }
    }

    pub(crate) fn hold(&mut self, request: DelayedRequest) {
        self.requests.push(request);
    }

    /// Takes the waiting requests for a retry, if the slots have changed since.
    pub(crate) fn take_requests(&mut self) -> Vec<DelayedRequest> {
        if std::mem::take(&mut self.is_retry_due) {
            std::mem::take(&mut self.requests)
        } else {
            Vec::new()
        }
    }

    /// The number of clients that wait.
    #[inline]
    pub(crate) fn waiting(&self) -> usize {
        self.requests.len()
    }

    /// A client has disconnected.
    pub(crate) fn forget(&mut self, conn: ConnId) {
        self.requests.retain(|request| request.conn != conn);
    }
}
