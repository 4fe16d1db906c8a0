//! Keeps job workers from losing a job when a server closes the connections of its proxy port.
//!
//! Behind a load balancer, a worker may pop a job through one server and record it through another.
//! So a stopping server first asks all members to hold their blocking pops, and gives the workers
//! time to record the jobs that they have.

use crate::blocked::hold;
use crate::node::Node;
use crate::shutdown::ShutdownOptions;
use connector::DRAIN_TIME;
use machine::{Instant, Level, Now, Out, Span};
use session::Session;

/// How long the stopping server waits for the members' replies.
const REPLY_TIMEOUT: Span = Span::millis(500);
/// How long a hold outlasts its last request. It covers the proxy's own drain at the exit.
const HOLD_TIME: Span = Span(2 * DRAIN_TIME.0);

/// The stopping server.
impl Node {
    /// Returns whether the shutdown waits. A primary without a successor ends all pops anyway.
    pub(super) fn request_pop_hold(&mut self, exit: ShutdownOptions, now: Instant) -> bool {
        let is_useful = self.is_member() && !self.may_be_replaced() && !exit.has_held_pops;
        if !is_useful || !self.shutdown.await_pop_hold(exit, now + REPLY_TIMEOUT) {
            return false;
        }
        // A former primary has to go on replicating meanwhile.
        self.pause.hold(hold::SHUTDOWN, false);
        self.manager.poll_now(now);
        true
    }

    /// Continues the shutdown if no member has a worker, or the workers have had their time.
    pub(super) fn check_pop_hold(&mut self, until: Instant, now: Now, out: &mut Out) {
        let Some((exit, is_held)) = self.shutdown.pop_hold() else { return };
        if now.mono < until && (is_held || !self.manager.is_surveyed()) {
            return;
        } else if !is_held && self.manager.reports().any(|(_, report)| report.holds_pops) {
            return self.shutdown.on_pops_held(exit, now.mono + DRAIN_TIME);
        }
        self.shutdown.abort();
        self.shut_down(exit, now, out);
    }
}

/// The other members.
impl Node {
    /// Holds the blocking pops for a moment, if this server has a worker.
    pub(crate) fn hold_pops(&mut self, now: Instant, out: &mut Out) {
        let is_worker = |session: &Session| {
            session.activity.last.map(wire::command::get).is_some_and(connector::is_blocking_pop)
        };
        if !self.proxy_route.holds_pops() {
            if !self.role.is_primary() || !self.sessions.iter().any(is_worker) {
                return;
            }
            let text = "Holding blocking pops while another server disconnects its proxy's clients";
            out.log(Level::Notice, format_args!("{text}"));
            self.postpone_waiters();
        }
        self.proxy_route.hold_pops(now + HOLD_TIME);
    }
}
