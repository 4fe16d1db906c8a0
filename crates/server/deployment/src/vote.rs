//! Who manages while no primary holds a lease: the server that all peers vote for.
//!
//! A vote is a lease without a file. The candidate counts it for [`VALIDITY`] from its request, and
//! a server abstains for as long before it votes for another, and after a start.

use machine::{Instant, Span};

pub(crate) const VALIDITY: Span = Span::secs(1);

#[derive(Debug, Default)]
pub(crate) struct Vote {
    /// The last candidate, and whether this server still votes for it.
    candidate: Option<(String, bool)>,
    /// When this server last reported a vote, or its previous process may have.
    since: Option<Instant>,
}

impl Vote {
    pub(crate) fn get(&self) -> Option<&str> {
        self.candidate.as_ref().filter(|(_, is_cast)| *is_cast).map(|(node, _)| node.as_str())
    }

    /// Starts the abstention of a new process.
    pub(crate) fn begin(&mut self, now: Instant) {
        self.since.get_or_insert(now);
    }

    pub(crate) fn update(&mut self, wanted: Option<&str>, now: Instant) {
        let since = self.since.filter(|_| self.get().is_none()).unwrap_or(now);
        self.since = Some(since);
        match (&mut self.candidate, wanted) {
            (Some((node, is_cast)), Some(wanted)) if node == wanted => *is_cast = true,
            (_, Some(wanted)) if now.since(since) > VALIDITY => {
                self.candidate = Some((wanted.into(), true));
            }
            (Some((_, is_cast)), _) => *is_cast = false,
            (None, _) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_candidates_never_hold_one_vote() {
        let mut vote = Vote::default();
        let timeline = [
            (0, None, None),
            (900, Some("a"), None),
            (1100, Some("a"), Some("a")),
            (5000, Some("b"), None),
            (5500, Some("a"), Some("a")),
            (5600, None, None),
            (6500, Some("b"), None),
            (6700, Some("b"), Some("b")),
        ];
        for (millis, wanted, cast) in timeline {
            vote.update(wanted, Instant(0) + Span::millis(millis));
            assert_eq!(vote.get(), cast, "at {millis} ms");
        }
    }
}
