//! CLIENT PAUSE WRITE on a primary whose role is about to change.
//!
//! Paused clients wait instead of getting an error. When they are disconnected afterwards, client
//! libraries ask for the new primary and send their commands there.

use crate::group::{Group, GroupSettings, Member};
use crate::link::Request;
use crate::server::Server;
use machine::{Instant, Out, Span};

/// How long a pause lasts if the Sentinel does not end it.
const DURATION: Span = Span::millis(2500);
/// The part of it that is left for the commands that follow.
const MARGIN: Span = Span::millis(500);

/// Whether the leader of a failover has paused the primary.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Pause {
    No,
    Requested,
    /// The primary confirmed it at this time.
    Since(Instant),
}

/// Pauses a server's writes; whether the command could be sent.
pub(crate) fn request(settings: &GroupSettings, server: &mut Server, out: &mut Out) -> bool {
    let millis = DURATION.as_millis().to_string();
    server.link.send(&[settings.name("CLIENT"), "PAUSE", &millis, "WRITE"], Request::Pause, out)
}

/// Ends the pause. Without a connection it ends by itself.
pub(crate) fn resume(settings: &GroupSettings, server: &mut Server, out: &mut Out) {
    server.link.send(&[settings.name("CLIENT"), "UNPAUSE"], Request::Resume, out);
}

/// Whether a pause that was requested at this time can no longer be relied on.
pub(crate) fn may_have_ended(requested: Instant, now: Instant) -> bool {
    now + MARGIN > requested + DURATION
}

impl Group {
    /// Pauses the primary for the running failover, if there is a connection.
    pub(crate) fn pause_primary(&mut self, out: &mut Out) {
        if let Some(failover) = &mut self.failover
            && request(&self.settings, &mut self.primary, out)
        {
            failover.pause = Pause::Requested;
        }
    }

    /// Ends the pause of the running failover.
    pub(crate) fn resume_primary(&mut self, out: &mut Out) {
        if let Some(failover) = &mut self.failover
            && std::mem::replace(&mut failover.pause, Pause::No) != Pause::No
        {
            resume(&self.settings, &mut self.primary, out);
        }
    }

    /// A server has confirmed a pause.
    pub(crate) fn pause_confirmed(&mut self, member: &Member, now: Instant) {
        if let Some(failover) = &mut self.failover
            && failover.pause == Pause::Requested
            && *member == Member::Primary
        {
            failover.pause = Pause::Since(now);
        }
    }

    /// Whether the primary's last INFO describes it after the pause began.
    pub(crate) fn has_report_since_pause(&self) -> bool {
        let pause = self.failover.as_ref().map(|failover| failover.pause);
        matches!(pause, Some(Pause::Since(since)) if self.primary.refreshed > Some(since))
    }

    /// Whether commands to this server must not queue behind a hello message. A write pause, this
    /// Sentinel's or an operator's, blocks PUBLISH and everything after it on the connection.
    pub(crate) fn needs_free_link(&self, member: &Member, now: Instant) -> bool {
        let may_pause = self.failover.as_ref().is_some_and(|failover| {
            !failover.is_decided() && (failover.forced || failover.pause != Pause::No)
        });
        may_pause && *member == Member::Primary || self.is_being_demoted(member, now)
    }
}
