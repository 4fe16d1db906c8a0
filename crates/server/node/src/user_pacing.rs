//! Makes the requests of a user wait while that user is over a rate of `user-limits`.
//!
//! Work puts a user in debt: at 20% of the CPU time, a millisecond of work is paid off after five.
//! A request waits until the debt is paid. An idle user builds up a little credit, for bursts.

use crate::delayed_request::DelayedRequest;
use config::UserLimit;
use machine::{ConnId, Instant, Span};
use std::collections::{BTreeMap, VecDeque};

/// How much unused time an idle user may catch up on.
const MAX_CREDIT: Span = Span::millis(100);

/// The users that have a limit and have sent a request.
#[derive(Default)]
pub(crate) struct UserPacing {
    users: BTreeMap<Vec<u8>, Pace>,
    /// The request that is running has just been taken from its queue.
    is_releasing: bool,
    /// `throttled_requests`.
    throttled: u64,
}

#[derive(Default)]
struct Pace {
    /// When the user's CPU time and its requests are paid off.
    time_due: Instant,
    requests_due: Instant,
    waiting: VecDeque<DelayedRequest>,
}

impl Pace {
    fn due(&self) -> Instant {
        self.time_due.max(self.requests_due)
    }
}

fn add_debt(due: &mut Instant, debt: Span, now: Instant) {
    *due = (*due).max(now - MAX_CREDIT) + debt;
}

impl UserPacing {
    /// Counts a request if it may run now.
    pub(crate) fn admit(&mut self, user: &[u8], limit: UserLimit, now: Instant) -> bool {
        let is_released = self.is_releasing;
        let pace = self.pace(user);
        let may_run = is_released || pace.waiting.is_empty() && pace.due() <= now;
        if let Some(rate) = limit.requests_per_second.filter(|_| may_run) {
            add_debt(&mut pace.requests_due, Span(Span::secs(1).0 / u64::from(rate.get())), now);
        }
        may_run
    }

    /// Counts the time that a user's requests have taken until now.
    pub(crate) fn charge(&mut self, user: &[u8], limit: UserLimit, time: Span, now: Instant) {
        if let Some(percent) = limit.cpu_percent {
            let debt = Span(time.0 * 100 / u64::from(percent.get()));
            add_debt(&mut self.pace(user).time_due, debt, now);
        }
    }

    fn pace(&mut self, user: &[u8]) -> &mut Pace {
        self.users.entry(user.into()).or_default()
    }

    /// Queues a request that was not admitted.
    pub(crate) fn hold(&mut self, user: &[u8], request: DelayedRequest) {
        self.pace(user).waiting.push_back(request);
        self.throttled += 1;
    }

    /// How many requests have had to wait.
    pub(crate) fn throttled(&self) -> u64 {
        self.throttled
    }

    /// Resets that count, for CONFIG RESETSTAT.
    pub(crate) fn reset_count(&mut self) {
        self.throttled = 0;
    }

    /// Takes a request whose time has come. It is admitted until [`UserPacing::end_release`].
    #[inline]
    pub(crate) fn release(&mut self, now: Instant) -> Option<DelayedRequest> {
        let mut due = self.users.values_mut().filter(|pace| pace.due() <= now);
        let request = due.find_map(|pace| pace.waiting.pop_front());
        self.is_releasing = request.is_some();
        request
    }

    pub(crate) fn end_release(&mut self) {
        self.is_releasing = false;
    }

    /// When the next request can be released.
    #[inline]
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.users.values().filter(|pace| !pace.waiting.is_empty()).map(Pace::due).min()
    }

    /// The limits have changed, so the debts under the former ones end.
    pub(crate) fn forgive(&mut self) {
        self.users.retain(|_, pace| !pace.waiting.is_empty());
        for pace in self.users.values_mut() {
            *pace = Pace { waiting: std::mem::take(&mut pace.waiting), ..Pace::default() };
        }
    }

    /// Gives up a client's waiting request.
    pub(crate) fn forget(&mut self, conn: ConnId) {
        for pace in self.users.values_mut() {
            pace.waiting.retain(|request| request.conn != conn);
        }
    }
}
