//! The comparison of a shard's copies: its schedule, this copy's digests, and the last results.
//!
//! See docs/internals/comparison.md.

mod messages;
mod round;

pub(crate) use messages::{
    Difference, Note, REPORT_OPTION, RangeReport, RangeRequest, encode_report, parse_report,
};
pub(crate) use round::{Shard, Step};

use lossless::CopyId;
use machine::{AnyMessage, Instant, Job, Now, Out, Span, Ticket};
use replication::ReplicationId;
use round::Round;
use std::fmt::Display;
use store::comparison::CapturedRange;

/// The time that the other outvoted copies need to leave the in-sync set.
const FIRST_HANDOVER: Span = Span::secs(1);
/// The interval at which an outvoted primary tries again to have itself replaced.
const HANDOVER_RETRY: Span = Span::secs(10);

/// The digest that is being computed.
struct DigestJob {
    ticket: Ticket,
    number: u64,
    seed: u64,
    /// The replication ID of the primary that has asked for it.
    replication_id: ReplicationId,
}

/// This server's copy, after a majority has outvoted it.
struct Outvoted {
    copy: CopyId,
    /// When a primary next asks to be replaced.
    handover: Instant,
}

/// Every copy learns of each result, so the schedule and the results survive a failover.
pub(crate) struct Comparison {
    /// The number of the last range that this server has asked for.
    number: u64,
    /// On the primary, the comparison that is running.
    round: Option<Round>,
    job: Option<DigestJob>,
    /// When the last comparison ended, or else when this server joined its shard.
    idle_since: Option<Instant>,
    completed: u64,
    last_end_secs: u64,
    /// The last comparison has found copies that differ, and no majority.
    is_unresolved: bool,
    differences: u64,
    last_difference: Option<(Difference, Instant)>,
    outvoted: Option<Outvoted>,
}

/// The primary.
impl Comparison {
    /// `number` is random, so that no report for an earlier primary matches a range.
    pub(crate) fn new(number: u64) -> Self {
        Comparison {
            number,
            round: None,
            job: None,
            idle_since: None,
            completed: 0,
            last_end_secs: 0,
            is_unresolved: false,
            differences: 0,
            last_difference: None,
            outvoted: None,
        }
    }

    /// Starts a comparison, in place of a running one.
    pub(crate) fn begin(&mut self) {
        self.round = Some(Round::default());
    }

    /// Runs on every copy. `interval` is in seconds, and 0 for never.
    pub(crate) fn follow_schedule(&mut self, is_primary: bool, interval: u64, now: Instant) {
        let idle = now.since(*self.idle_since.get_or_insert(now));
        if !is_primary {
            self.round = None;
        } else if self.round.is_none() && interval > 0 && idle >= Span::secs(interval) {
            self.begin();
        }
    }

    /// The next step.
    pub(crate) fn advance(&mut self, shard: &Shard<'_>, now: Instant) -> Step {
        let round = self.round.as_mut().filter(|_| self.job.is_none());
        round.map_or(Step::Wait, |round| round.advance(shard, now))
    }

    pub(crate) fn completed(&self) -> u64 {
        self.completed
    }

    pub(crate) fn next_number(&mut self) -> u64 {
        self.number = self.number.wrapping_add(1);
        self.number
    }

    pub(crate) fn on_report(&mut self, copy: CopyId, report: RangeReport) {
        if let Some(round) = &mut self.round {
            round.on_report(copy, report);
        }
    }
}

/// Every copy.
impl Comparison {
    pub(crate) fn is_digesting(&self) -> bool {
        self.job.is_some()
    }

    /// Computes the digest of a range on another thread.
    pub(crate) fn digest(
        &mut self,
        (request, captured): (&RangeRequest, CapturedRange),
        replication_id: ReplicationId,
        now: Instant,
        out: &mut Out,
    ) {
        let RangeRequest { number, cutoff, lists_keys, .. } = *request;
        let seed = captured.seed();
        let job = Job::new(move |pause| Box::new(captured.digest(cutoff, lists_keys, pause)));
        self.job = Some(DigestJob { ticket: out.offload_job(job), number, seed, replication_id });
        if let Some(round) = &mut self.round {
            round.on_request(request, now);
        }
    }

    pub(crate) fn awaits(&self, ticket: Ticket) -> bool {
        self.job.as_ref().is_some_and(|job| job.ticket == ticket)
    }

    /// Takes the result of that job. Also returns the replication ID for which it was computed.
    pub(crate) fn finish_digest(
        &mut self,
        result: AnyMessage,
        now: Instant,
    ) -> Option<(RangeReport, ReplicationId)> {
        if let Some(round) = &mut self.round {
            round.on_own_digest(now);
        }
        let DigestJob { number, seed, replication_id, .. } = self.job.take()?;
        Some((RangeReport { number, seed, digest: *result.downcast().ok()? }, replication_id))
    }

    /// Records the result of a comparison on the server that has the copy `own`.
    pub(crate) fn on_end(&mut self, difference: Option<Difference>, own: CopyId, now: Now) {
        self.round = None;
        self.idle_since = Some(now.mono);
        self.completed += 1;
        self.last_end_secs = now.wall.secs();
        self.is_unresolved = difference.as_ref().is_some_and(|found| found.outvoted.is_empty());
        let Some(difference) = difference else { return };
        if difference.outvoted.contains(&own) {
            let delay = if difference.outvoted.len() > 1 { FIRST_HANDOVER } else { Span(0) };
            self.outvoted = Some(Outvoted { copy: own, handover: now.mono + delay });
        }
        self.differences += 1;
        self.last_difference = Some((difference, now.mono));
    }

    /// Whether this copy has to be replaced. Any resync changes the copy ID.
    pub(crate) fn is_outvoted(&self, own: CopyId) -> bool {
        self.outvoted.as_ref().is_some_and(|outvoted| outvoted.copy == own)
    }

    /// Whether a primary with such a copy should ask for a failover now.
    pub(crate) fn take_due_handover(&mut self, now: Instant) -> bool {
        let due = self.outvoted.as_mut().filter(|due| due.handover <= now);
        due.map(|due| due.handover = now + HANDOVER_RETRY).is_some()
    }

    /// Writes the INFO fields.
    pub(crate) fn info(&self, now: Instant, line: &mut dyn FnMut(&str, &dyn Display)) {
        line("lossless_compare_in_progress", &u8::from(self.round.is_some()));
        if let Some(round) = &self.round {
            line("lossless_compare_keys", &round.keys());
            if !round.awaited().is_empty() {
                line("lossless_compare_waits_for", &round.awaited().join(","));
            }
        }
        line("lossless_comparisons", &self.completed);
        line("lossless_compare_last_time", &self.last_end_secs);
        line("lossless_copies_differ", &u8::from(self.is_unresolved));
        line("lossless_differences", &self.differences);
        if let Some((difference, at)) = &self.last_difference {
            line("lossless_difference_age_sec", &(now.since(*at).as_millis() / 1000));
            line("lossless_difference_repaired", &u8::from(!difference.outvoted.is_empty()));
            line("lossless_difference_servers", &difference.servers);
            line("lossless_difference_keys", &difference.keys);
        }
    }
}
