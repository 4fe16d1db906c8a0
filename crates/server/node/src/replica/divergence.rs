//! How long a replica that could not apply a command, or load a snapshot, waits before its full
//! resync.
//!
//! The cause is often a command that the primary keeps sending, and each resync costs the primary a
//! snapshot, so repeated divergences back off.

use machine::{Instant, Span};

const FIRST: Span = Span::secs(1);
const LONGEST: Span = Span::secs(64);
/// A divergence this long after the previous one counts as a first one again.
const RESET: Span = Span::secs(600);

/// The exponential backoff between full resyncs caused by divergence.
#[derive(Default)]
pub(super) struct Backoff {
    /// The time of the last divergence, and the pause that followed it.
    last: Option<(Instant, Span)>,
}

impl Backoff {
    /// Records a divergence and returns the delay before the resync.
    pub(super) fn next(&mut self, now: Instant) -> Span {
        let recent = self.last.filter(|(at, _)| now.since(*at) < RESET);
        let pause = recent.map_or(Span(0), |(_, pause)| Span(pause.0 * 2).clamp(FIRST, LONGEST));
        self.last = Some((now, pause));
        pause
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_a_limit_and_reset_after_a_quiet_time() {
        let mut backoff = Backoff::default();
        let seconds = [0; 9].map(|_| backoff.next(Instant(0)).as_millis() / 1000);
        assert_eq!(seconds, [0, 1, 2, 4, 8, 16, 32, 64, 64]);
        assert_eq!(backoff.next(Instant(0) + RESET), Span(0));
    }
}
