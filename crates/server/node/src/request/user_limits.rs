//! Attributes the requests to their users, and enforces `user-limits`.

use super::{Call, RequestContext};
use crate::node::Node;
use config::UserLimit;
use machine::{Now, Out, Span};
use session::{Awaited, Session, gate};
use wire::command::{Command, CommandId};
use wire::sentinel::HELLO_CHANNEL;

/// The most waiting requests that run in one event-loop iteration.
const MAX_RELEASED: usize = 64;

impl Node {
    /// The limits of a session's user.
    #[inline]
    pub(crate) fn user_limit(&self, session: &Session) -> Option<UserLimit> {
        if session.closed_gates & gate::LIMITED == 0 {
            return None;
        }
        self.config.clients.user_limits.of(session.user().name())
    }

    /// A session may have another user or name. Returns whether it is new to its user.
    pub(crate) fn note_identity(&mut self, session: &mut Session, out: &Out) -> bool {
        let limit = self.config.clients.user_limits.of(session.user().name());
        session.set_closed(gate::LIMITED, limit.is_some());
        self.usage.assign(session, out)
    }

    /// Returns an error if a session that has just logged in is one connection too many for its
    /// user, and has to be closed.
    pub(super) fn admit_login(&mut self, session: &Session, out: &Out) -> Result<(), String> {
        // The servers of a deployment must always be able to reach each other.
        let is_exempt = session.modes.is_own_user && self.is_member();
        let most = self.user_limit(session).and_then(|limit| limit.connections);
        let user = session.user().name();
        let exceeded = most
            .filter(|most| !is_exempt && self.usage.connections_of(user) > u64::from(most.get()));
        let Some(most) = exceeded else { return Ok(()) };
        self.usage.remove(session, out);
        self.statistics.rejected_connections += 1;
        Err(format!("ERR max number of clients reached: user-limits allows this user {most}"))
    }

    /// Applies changed limits to the sessions.
    pub(crate) fn apply_user_limits(&mut self) {
        self.user_pacing.forgive();
        for session in self.sessions.iter_mut() {
            let has_limit = self.config.clients.user_limits.of(session.user().name()).is_some();
            session.set_closed(gate::LIMITED, has_limit);
        }
    }

    /// Counts the ticks of the stopwatch that a session's requests have taken.
    #[inline]
    pub(crate) fn charge(&mut self, session: &mut Session, ticks: u64, now: Now) {
        session.activity.ticks += ticks;
        if let Some(limit) = self.user_limit(session) {
            let time = Span((self.statistics.micros(ticks) * 1000.0) as u64);
            self.user_pacing.charge(session.user().name(), limit, time, now.mono);
        }
    }

    /// Postpones a request if its user is over a rate. Returns whether it did.
    pub(super) fn hold_for_user_limit(
        &mut self,
        spec: &'static Command,
        session: &mut Session,
        call: &Call<'_>,
        cx: &mut RequestContext<'_>,
    ) -> bool {
        // A blocking command was counted when it arrived.
        let is_paced = self.specs[spec.id as usize].demands & gate::LIMITED != 0
            && self.blocking.waited().is_none()
            && !self.long_writes.is_resuming()
            && !is_sentinel_hello(spec, call);
        let Some(limit) = self.user_limit(session).filter(|_| is_paced) else { return false };
        if self.user_pacing.admit(session.user().name(), limit, cx.now.mono) {
            return false;
        }
        let request = self.keep_before_end(spec, session, call, Awaited::UserLimit, cx.out);
        self.user_pacing.hold(session.user().name(), request);
        true
    }

    /// Runs the requests whose users are within their limits again.
    #[inline]
    pub(crate) fn run_paced(&mut self, now: Now, out: &mut Out) {
        for _ in 0..MAX_RELEASED {
            let Some(request) = self.user_pacing.release(now.mono) else { return };
            self.run_held(&request, Awaited::UserLimit, now, out);
            self.user_pacing.end_release();
        }
    }

    /// Brings the accounts of `INFO clientstats` up to date.
    pub(crate) fn count_usage(&mut self, asking: Option<&Session>, out: &Out) {
        for session in self.sessions.iter().chain(asking) {
            self.usage.count(session, out);
        }
    }
}

/// A Sentinel's PING would queue behind its hello, and it would mark this server as down.
fn is_sentinel_hello(spec: &Command, call: &Call<'_>) -> bool {
    spec.id == CommandId::Publish && call.request.args[1] == HELLO_CHANNEL.as_bytes()
}
