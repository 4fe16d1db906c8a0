//! Keeps job workers from losing a job when a server closes the connections of its proxy port.
//!
//! Behind a load balancer, a worker may pop a job through one server and record it through another.
//! So a server asks all members to hold their blocking pops, and gives the workers time to record
//! the jobs that they have. It does that last, because a final save may take minutes.

use crate::blocked::hold;
use crate::node::Node;
use crate::shutdown::PopHold;
use connector::DRAIN_TIME;
use machine::{Instant, Level, Now, Out, Span};
use session::Session;

/// How long the stopping server waits for the members' replies.
const REPLY_TIMEOUT: Span = Span::millis(500);
/// How long a hold outlasts its last request. It covers the proxy's own drain at the exit.
const HOLD_TIME: Span = Span(2 * DRAIN_TIME.0);

/// The stopping server.
impl Node {
    /// Decides whether the exit needs a hold. A primary without a successor ends all pops anyway.
    pub(crate) fn plan_pop_hold(&mut self, is_urgent: bool) {
        let is_useful = !is_urgent && self.is_member() && !self.may_be_replaced();
        self.shutdown.set_pop_hold(if is_useful { PopHold::Planned } else { PopHold::Unneeded });
    }

    /// Begins a planned hold. Returns whether the exit has to wait.
    pub(crate) fn awaits_pop_hold(&mut self) -> bool {
        if self.shutdown.pop_hold() == PopHold::Planned {
            self.shutdown.set_pop_hold(PopHold::Requested(self.turn_began + REPLY_TIMEOUT));
            self.pause.hold(hold::SHUTDOWN, true);
            self.member.get_mut().manager.poll_now(self.turn_began);
        }
        self.shutdown.pop_hold_deadline().is_some()
    }

    /// Exits if no member has a worker, or the workers have had their time.
    pub(crate) fn check_pop_hold(&mut self, until: Instant, now: Now, out: &mut Out) {
        let is_granted = matches!(self.shutdown.pop_hold(), PopHold::Granted(_));
        if now.mono < until && (is_granted || !self.member.get().manager.is_surveyed()) {
            return;
        } else if !is_granted
            && self.member.get().manager.reports().any(|(_, report)| report.activity.holds_pops)
        {
            return self.shutdown.set_pop_hold(PopHold::Granted(now.mono + DRAIN_TIME));
        }
        self.end_pop_hold(now, out);
    }

    pub(crate) fn end_pop_hold(&mut self, now: Now, out: &mut Out) {
        self.shutdown.set_pop_hold(PopHold::Unneeded);
        if self.recovery.is_closing() { self.exit_if_recorded(now, out) } else { self.exit(out) }
    }
}

/// The servers that a stopping server or standalone proxy asks.
impl Node {
    /// Holds the blocking pops for a moment, if this server has a worker.
    pub(super) fn hold_pops(&mut self, now: Instant, out: &mut Out) {
        if !self.needs_pop_hold() {
            return;
        } else if !self.member.holds_pops() {
            let text = "Holding blocking pops while a stopping proxy disconnects its clients";
            out.log(Level::Notice, format_args!("{text}"));
            self.postpone_waiters();
        }
        self.member.get_mut().proxy_route.hold_pops(now + HOLD_TIME);
    }

    /// Whether a user may request a hold now. A hold delays the pops of all keys, so users who may
    /// write only some keys have a limit.
    pub(super) fn admit_pop_hold(&mut self, session: &Session, now: Instant) -> bool {
        session.user().may_write_any_key()
            || !self.needs_pop_hold()
            || self.member.get_mut().proxy_route.count_limited_hold(now, now + HOLD_TIME)
    }

    fn needs_pop_hold(&self) -> bool {
        let is_worker = |session: &Session| {
            session.activity.last.map(wire::command::get).is_some_and(connector::is_blocking_pop)
        };
        self.member.holds_pops() || self.role.is_primary() && self.sessions.iter().any(is_worker)
    }
}
