//! SENTINEL FAILOVER while the primary is up, without losing writes.
//!
//! The Sentinel pauses writes and sends FAILOVER, so that the primary gives up its role once the
//! replica has caught up. If the primary aborts that early, because it cannot connect to the
//! replica as a replica itself, the Sentinel compares the offsets and promotes the replica.

use crate::failover::{Failover, FailoverStage};
use crate::group::Group;
use crate::link::Request;
use crate::pause;
use crate::sentinel::Sentinel;
use crate::server::Role;
use machine::{Instant, Level, Out, Span};
use wire::value::Value;

/// How far a manual failover has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ManualFailover {
    /// FAILOVER has not been sent.
    No,
    Sent,
    /// The primary has replied OK.
    Accepted,
    /// The primary has aborted FAILOVER; it is paused until the replica has caught up.
    Draining,
    /// The replica has caught up with the paused primary.
    Drained,
    /// The primary cannot take part: the replica is promoted without it.
    Unable,
}

const TIMED_OUT: &str = "-failover-abort-slave-timeout";

/// The TIMEOUT of FAILOVER: how long the replica has to catch up.
const TIMEOUT: Span = Span::secs(2);
/// A FAILOVER that is aborted sooner than this has not timed out.
const EARLY_ABORT: Span = Span::millis(1500);

/// Errors of a primary that does not know the command, does not permit it, or is busy with a
/// script. After any other error the replica must not be promoted without the primary.
const UNABLE: [&str; 3] = ["ERR unknown command", "NOPERM", "BUSY"];
/// Errors for a replica that is not connected, which it may be in a moment.
const EARLY: [&str; 2] = ["ERR FAILOVER target", "ERR FAILOVER requires connected replicas"];
/// How long such a replica is waited for.
const ATTACHING: Span = Span::secs(3);

impl Group {
    /// Whether the running failover has to go through the primary.
    pub(crate) fn needs_failover_command(&self) -> bool {
        let is_manual =
            |failover: &Failover| failover.forced && failover.manual == ManualFailover::No;
        self.failover.as_ref().is_some_and(is_manual) && self.primary.sdown.now.is_none()
    }

    /// Has a replica that FAILOVER or the witnesses promoted save its role. It would otherwise
    /// restart as a replica of the old primary, which is its own replica by then.
    pub(crate) fn persist_promotion(&mut self, out: &mut Out) {
        let is_unsaved = |failover: &&Failover| failover.forced || failover.is_adopted;
        let Some(failover) = self.failover.as_ref().filter(is_unsaved) else { return };
        if let Some(server) = failover.promoted.as_ref().and_then(|key| self.replicas.get_mut(key))
        {
            server.link.send(&[self.settings.name("CONFIG"), "REWRITE"], Request::Rewrite, out);
        }
    }
}

impl Sentinel {
    /// Sends FAILOVER to the primary; whether its link was ready for that.
    pub(crate) fn send_failover_command(&self, group: &mut Group, out: &mut Out) -> bool {
        let link = &group.primary.link;
        let Some(replica) = group.promoted().filter(|_| link.is_connected()) else { return false };
        if link.awaits(&Request::Hello(group.name.clone())) {
            return false;
        }
        let listed = group.listed_address(replica, &self.connections.names);
        let host = String::from(listed.unwrap_or(replica.address.announced_host(false)));
        let (port, timeout) = (replica.address.port.to_string(), TIMEOUT.as_millis().to_string());
        group.pause_primary(out);
        let words = [group.settings.name("FAILOVER"), "TO", &host, &port, "TIMEOUT", &timeout];
        group.primary.link.send(&words, Request::Failover, out);
        if let Some(failover) = &mut group.failover {
            failover.manual = ManualFailover::Sent;
            failover.circumstances.last_contact = Some(self.state.history.now.mono);
        }
        true
    }

    /// The primary's reply to FAILOVER.
    pub(crate) fn handle_failover_reply(
        &mut self,
        group: &mut Group,
        reply: &Value,
        now: Instant,
        out: &mut Out,
    ) {
        let waits = |failover: &&mut Failover| {
            failover.stage == FailoverStage::WaitPromotion
                && failover.manual == ManualFailover::Sent
        };
        let Some(failover) = group.failover.as_mut().filter(waits) else { return };
        let Value::Error(text) = reply else {
            failover.manual = ManualFailover::Accepted;
            // Its timeout runs from here.
            return failover.enter(FailoverStage::WaitPromotion, now);
        };
        let text = String::from_utf8_lossy(text);
        group.resume_primary(out);
        let Some(failover) = &mut group.failover else { return };
        let (name, primary) = (&group.name, group.primary.address.host_port(true));
        let is_early = EARLY.iter().any(|early| text.starts_with(early));
        if is_early && now.since(failover.began) < ATTACHING {
            (failover.manual, failover.is_repeating) = (ManualFailover::No, true);
            return failover.enter(FailoverStage::Promote, now);
        }
        if !failover.coordinated && UNABLE.iter().any(|unable| text.starts_with(unable)) {
            failover.manual = ManualFailover::Unable;
            failover.enter(FailoverStage::Promote, now);
            let text = format_args!(
                "Primary {primary} of '{name}' cannot run FAILOVER ({text}): promoting the replica \
                 directly; writes that have not reached it are lost"
            );
            return out.log(Level::Warning, text);
        }
        let text = format_args!(
            "Primary {primary} of '{name}' rejected FAILOVER and remains the primary: {text}"
        );
        out.log(Level::Warning, text);
        self.abort_failover(group, TIMED_OUT, out);
    }

    /// Follows a FAILOVER that has been sent. If the primary goes down, the replica is promoted.
    pub(crate) fn wait_for_manual_failover(
        &mut self,
        group: &mut Group,
        now: Instant,
        out: &mut Out,
    ) {
        let (name, primary) = (&group.name, &group.primary);
        let Some(failover) = &mut group.failover else { return };
        if !matches!(
            failover.manual,
            ManualFailover::Sent | ManualFailover::Accepted | ManualFailover::Draining
        ) {
            return;
        }
        let address = primary.address.host_port(true);
        if primary.sdown.now.is_some() {
            let text = format_args!(
                "Primary {address} of '{name}' went down during FAILOVER: promoting the replica \
                 directly"
            );
            out.log(Level::Warning, text);
            failover.manual = ManualFailover::Unable;
            return failover.enter(FailoverStage::Promote, now);
        }
        if failover.manual == ManualFailover::Draining {
            return self.wait_for_drain(group, now, out);
        }
        // The reply is lost if the connection has ended.
        let is_answered = !primary.link.awaits(&Request::Failover);
        let is_fresh = primary.refreshed > Some(failover.since);
        if !is_answered || !is_fresh || primary.role != Role::Primary || primary.info.failing_over {
            return;
        }
        if failover.manual == ManualFailover::Accepted && now.since(failover.since) >= EARLY_ABORT {
            return self.abort_for_lag(group, out);
        }
        let text = format_args!(
            "Primary {address} of '{name}' did not complete FAILOVER, usually because it cannot \
             authenticate to the replica: promoting the replica once it has caught up. Check \
             'masterauth' and the log on {address}, which cannot replicate otherwise"
        );
        out.log(Level::Warning, text);
        failover.manual = ManualFailover::Draining;
        failover.enter(FailoverStage::WaitPromotion, now);
        failover.pause = pause::Pause::No;
        group.pause_primary(out);
    }

    fn wait_for_drain(&mut self, group: &mut Group, now: Instant, out: &mut Out) {
        let Some(since) = group.failover.as_ref().map(|failover| failover.since) else { return };
        if pause::may_have_ended(since, now) {
            return self.abort_for_lag(group, out);
        }
        let primary = &group.primary;
        let has_caught_up = group.promoted().is_some_and(|replica| {
            let is_linked = replica.info.link_up && replica.refreshed > Some(since);
            is_linked && replica.info.offset >= primary.info.dataset.offset
        });
        if has_caught_up && group.has_report_since_pause() {
            // A full pause for the promotion.
            group.pause_primary(out);
            if let Some(failover) = &mut group.failover {
                failover.manual = ManualFailover::Drained;
                failover.enter(FailoverStage::Promote, now);
            }
            self.promote(group, now, out);
        }
    }

    fn abort_for_lag(&mut self, group: &mut Group, out: &mut Out) {
        if let Some(replica) = group.promoted() {
            let (name, primary) = (&group.name, &group.primary);
            let text = format_args!(
                "Manual failover of '{name}' aborted: replica {} did not catch up within {} ms \
                 (its offset is {}, the primary's {}). Retry when the replication lag is lower",
                replica.address.host_port(true),
                TIMEOUT.as_millis(),
                replica.info.offset,
                primary.info.dataset.offset
            );
            out.log(Level::Warning, text);
        }
        self.abort_failover(group, TIMED_OUT, out);
    }
}
