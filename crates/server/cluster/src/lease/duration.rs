//! How long this node's grants last, and how long it honours them.
//!
//! Nodes may have different node timeouts, and CONFIG SET or a restart may change them. Every grant
//! therefore states its duration, and two rules keep a voter from forgetting one:
//! 1. It states no duration that is longer than the one in nodes.conf.
//! 2. After its timeout was lowered, or a restart, it honours the longer duration, and keeps that
//!    in nodes.conf, until the last grant that may have stated it has expired.

use machine::{Instant, Span};

/// The durations of this node's grants.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct GrantDuration {
    /// The node timeout.
    current: Span,
    /// A longer duration that was stated earlier, and when the last such grant expires.
    earlier: Option<(Span, Instant)>,
    /// The shortest duration that nodes.conf may have after a crash.
    saved: Span,
}

impl GrantDuration {
    /// The state at startup. `saved` is the duration in nodes.conf; files of 0.2 have none.
    pub(crate) fn new(timeout: Span, saved: Option<Span>, now: Instant) -> Self {
        let saved = saved.unwrap_or(timeout);
        let mut duration = GrantDuration { current: saved, earlier: None, saved };
        duration.set_timeout(timeout, now);
        duration
    }

    /// Applies a changed node timeout.
    pub(crate) fn set_timeout(&mut self, timeout: Span, now: Instant) {
        if timeout < self.current {
            let until = self.earlier.map_or(now, |(_, until)| until).max(now + self.current);
            self.earlier = Some((self.longest(), until));
        }
        self.current = timeout;
    }

    /// Forgets an earlier duration once its grants have expired.
    pub(crate) fn expire(&mut self, now: Instant) {
        self.earlier.take_if(|(_, until)| *until <= now);
    }

    /// The duration of a grant that is sent now.
    pub(crate) fn stated(&self) -> Span {
        self.current.min(self.saved)
    }

    /// The longest duration of a grant that may be outstanding, which nodes.conf has to hold.
    pub(crate) fn longest(&self) -> Span {
        self.earlier.map_or(self.current, |(earlier, _)| earlier.max(self.current))
    }

    /// When all grants to a node have expired, if its last packet arrived at `last_received`.
    pub(crate) fn expiry(&self, last_received: Instant) -> Instant {
        let earlier = self.earlier.map(|(earlier, until)| until.min(last_received + earlier));
        earlier.unwrap_or(last_received).max(last_received + self.current)
    }

    /// A save of this duration has started, and may take effect at any time.
    pub(crate) fn on_saving(&mut self, duration: Span) {
        self.saved = self.saved.min(duration);
    }

    /// nodes.conf has this duration.
    pub(crate) fn on_saved(&mut self, duration: Span) {
        self.saved = duration;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Span = Span::secs(15);
    const SHORT: Span = Span::secs(2);

    fn at(seconds: u64) -> Instant {
        Instant(0) + Span::secs(seconds)
    }

    #[test]
    fn a_longer_duration_is_stated_only_once_it_is_saved() {
        let mut duration = GrantDuration::new(LONG, Some(SHORT), at(0));
        duration.on_saving(duration.longest());
        assert_eq!(duration.stated(), SHORT);
        duration.on_saved(LONG);
        assert_eq!(duration.stated(), LONG);
    }

    #[test]
    fn a_longer_duration_is_honoured_until_its_grants_have_expired() {
        let mut lowered = GrantDuration::new(LONG, None, at(0));
        lowered.set_timeout(SHORT, at(100));
        for mut duration in [lowered, GrantDuration::new(SHORT, Some(LONG), at(100))] {
            duration.set_timeout(Span::secs(1), at(101));
            let expiries = [90, 110, 120].map(|received| duration.expiry(at(received)));
            assert_eq!(expiries, [105, 115, 121].map(at));
            duration.expire(at(114));
            assert_eq!((duration.stated(), duration.longest()), (Span::secs(1), LONG));
            duration.expire(at(115));
            assert_eq!(duration.longest(), Span::secs(1));
        }
    }
}
