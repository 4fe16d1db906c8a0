//! CLIENT PAUSE: requests wait, and nothing else changes data or moves the stream meanwhile.

use super::Held;
use machine::{ConnId, Instant, Span};

/// Until when clients are held back, and which of their requests.
#[derive(Default)]
pub(crate) struct Pause {
    until: Option<Instant>,
    /// All requests wait, not only those that may write.
    all: bool,
    /// Why requests that write are held back beside that.
    held: u8,
    /// We have become a replica meanwhile, and those who write do not know it yet.
    demoted: bool,
    /// When [`hold::LEASE`] ends at the latest.
    lease_until: Option<Instant>,
    /// Requests that wait for the end.
    postponed: Vec<Held>,
}

/// Reasons of our own to hold back requests that write.
pub(crate) mod hold {
    /// The role is being handed over.
    pub(crate) const FAILOVER: u8 = 1;
    /// The process is about to end.
    pub(crate) const SHUTDOWN: u8 = 2;
    /// A replica of the cluster is taking over.
    pub(crate) const MANUAL: u8 = 4;
    /// We have taken over and the lease is on its way.
    pub(crate) const LEASE: u8 = 8;
    /// We have started again, and our replicas are on their way back.
    pub(crate) const RECONNECT: u8 = 16;
    /// A script has paused.
    pub(crate) const SCRIPT: u8 = 32;
}

impl Pause {
    /// A client asks for one. A longer pause, or one of all requests, is not cut short by another.
    pub(crate) fn begin(&mut self, span: Span, all: bool, now: Instant) {
        let until = now + span;
        self.until = Some(self.until.map_or(until, |before| before.max(until)));
        self.all |= all;
    }

    /// Ends what a client asked for.
    pub(crate) fn end(&mut self) {
        self.until = None;
        self.all = false;
        self.demoted &= self.covers_handover();
    }

    /// Whether there is one.
    pub(crate) fn is_on(&self) -> bool {
        self.until.is_some() || self.held != 0
    }

    /// Whether what a primary says waits, too: a client has asked for it, or a script is half done.
    pub(crate) fn is_asked(&self) -> bool {
        self.until.is_some() || self.held & hold::SCRIPT != 0
    }

    /// Whether there is one only because a script has paused.
    pub(crate) fn is_for_script(&self) -> bool {
        self.until.is_none() && self.held == hold::SCRIPT
    }

    /// Whether the stream has to stay where it is: somebody may wait for a replica to reach its
    /// end. A script asks for no such thing.
    pub(crate) fn stops_stream(&self) -> bool {
        self.is_on() && !self.is_for_script()
    }

    /// Whether requests have to wait for its end, those that may write or others.
    pub(crate) fn delays(&self, writes: bool) -> bool {
        self.is_on() && (writes || self.all || self.held & hold::SCRIPT != 0)
    }

    /// Begins or ends to hold back requests that write, for a reason.
    pub(crate) fn hold(&mut self, reason: u8, on: bool) {
        if on {
            self.held |= reason;
        } else {
            self.held &= !reason;
        }
        self.demoted &= self.covers_handover();
    }

    /// Whether clients may be sent elsewhere before it ends: by who hands our role over.
    fn covers_handover(&self) -> bool {
        self.until.is_some() || self.held & hold::FAILOVER != 0
    }

    /// We have become a replica.
    pub(crate) fn demote(&mut self) {
        self.demoted = self.covers_handover();
    }

    /// Whether those who write hear only at its end that we are a replica.
    pub(crate) fn hides_role(&self) -> bool {
        self.demoted
    }

    /// Holds back requests that write until we have a lease, but no longer than this.
    pub(crate) fn await_lease(&mut self, until: Instant) {
        self.hold(hold::LEASE, true);
        self.lease_until = Some(until);
    }

    /// Whether slots are being handed over, so that a lease may be missing for a moment.
    pub(crate) fn is_handover(&self) -> bool {
        self.held & (hold::LEASE | hold::MANUAL) != 0
    }

    /// There is a lease, or nothing to wait for.
    pub(crate) fn lease_settled(&mut self) {
        self.hold(hold::LEASE, false);
        self.lease_until = None;
    }

    /// When it ends.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.until.into_iter().chain(self.lease_until).min()
    }

    /// What of it is due by time.
    pub(crate) fn tick(&mut self, now: Instant) {
        if self.until.is_some_and(|until| until <= now) {
            self.end();
        }
        if self.lease_until.is_some_and(|until| until <= now) {
            self.lease_settled();
        }
    }

    /// Keeps a request for the end.
    pub(crate) fn postpone(&mut self, held: Held) {
        self.postponed.push(held);
    }

    /// The requests that may run, once there is no pause.
    pub(crate) fn take_postponed(&mut self) -> Vec<Held> {
        if self.is_on() { Vec::new() } else { std::mem::take(&mut self.postponed) }
    }

    /// All requests, to be told something else than to wait.
    pub(crate) fn take_all(&mut self) -> Vec<Held> {
        std::mem::take(&mut self.postponed)
    }

    /// How many clients wait for the end.
    pub(crate) fn waiting(&self) -> usize {
        self.postponed.len()
    }

    /// A client is gone.
    pub(crate) fn forget(&mut self, conn: ConnId) {
        self.postponed.retain(|held| held.conn != conn);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_is_not_cut_short_by_another() {
        let mut pause = Pause::default();
        pause.begin(Span::secs(5), true, Instant(0));
        pause.begin(Span::secs(1), false, Instant(0));
        pause.tick(Instant(0) + Span::secs(4));
        assert!(pause.delays(false));
        pause.tick(Instant(0) + Span::secs(5));
        assert!(!pause.is_on());
    }

    #[test]
    fn reasons_of_our_own_outlive_what_a_client_asked_for() {
        let mut pause = Pause::default();
        pause.begin(Span::secs(5), true, Instant(0));
        pause.hold(hold::FAILOVER, true);
        pause.await_lease(Instant(0) + Span::secs(3));
        pause.end();
        assert!(pause.delays(true) && !pause.delays(false) && !pause.is_asked());
        pause.hold(hold::FAILOVER, false);
        assert!(pause.is_on() && pause.is_handover());
        pause.tick(Instant(0) + Span::secs(3));
        assert!(!pause.is_on());
    }
}
