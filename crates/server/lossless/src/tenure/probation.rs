//! How long a replica that was too slow waits before it returns to the in-sync set.
//!
//! Each removal has stopped writes for a moment, so a replica that is slow again and again waits
//! longer each time.

use crate::id::CopyId;
use machine::{Instant, Span};
use std::collections::BTreeMap;

/// The time after the first removal. It doubles with each further one, up to the longest.
const SHORTEST: Span = Span::secs(1);
const LONGEST: Span = Span::secs(32);
/// A copy's removals are forgotten once there has been none for this long.
const MEMORY: Span = Span::secs(120);

/// For each copy that was removed lately, its time and when it was last removed.
#[derive(Clone, Debug, Default)]
pub(super) struct Probation(BTreeMap<CopyId, (Span, Instant)>);

impl Probation {
    pub(super) fn on_removed(&mut self, copy: CopyId, now: Instant) {
        self.0.retain(|_, (_, removed)| now.since(*removed) <= MEMORY);
        let time = Span(2 * self.time(copy).0).clamp(SHORTEST, LONGEST);
        self.0.insert(copy, (time, now));
    }

    /// Whether this copy has waited, and has then kept up for a moment. A longer test would keep
    /// a replica with an occasional hiccup out forever.
    pub(super) fn is_over(&self, copy: CopyId, steady_since: Instant, now: Instant) -> bool {
        self.0.get(&copy).is_none_or(|(time, removed)| {
            now.since(*removed) >= *time && now.since(steady_since) >= SHORTEST
        })
    }

    fn time(&self, copy: CopyId) -> Span {
        self.0.get(&copy).map_or(Span(0), |(time, _)| *time)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_doubles_up_to_a_limit_and_starts_again_after_a_quiet_period() {
        let mut probation = Probation::default();
        let times = [0, 1, 2, 3, 4, 5, 6, 200].map(|second| {
            probation.on_removed(CopyId(1), Instant(0) + Span::secs(second));
            probation.time(CopyId(1)).as_millis() / 1000
        });
        assert_eq!(times, [1, 2, 4, 8, 16, 32, 32, 1]);
        assert_eq!(probation.time(CopyId(2)), Span(0));
    }

    #[test]
    fn a_replica_returns_after_its_time_if_it_has_kept_up_for_a_second() {
        let at = |second| Instant(0) + Span::secs(second);
        let mut probation = Probation::default();
        for _ in 0..4 {
            probation.on_removed(CopyId(1), at(0));
        }
        assert!(!probation.is_over(CopyId(1), at(0), at(7)));
        assert!(!probation.is_over(CopyId(1), at(8), at(8)));
        assert!(probation.is_over(CopyId(1), at(7), at(8)));
    }
}
