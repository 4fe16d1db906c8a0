//! Budgets the background work that a state machine does at the end of an iteration.

use machine::{Instant, Span};

/// Target duration of one slice of background work, in nanoseconds.
const SLICE_NANOS: u64 = 100_000;
/// Upper limit on units per slice, however cheap they seem.
const MAX_UNITS: u32 = 1 << 20;

/// Tunes the units per slice and divides time between background and foreground work.
///
/// Under load, time spent on events earns credit for background work, and a slice is granted when
/// the credit covers it. An idle iteration grants a full slice for free.
pub(crate) struct WorkBudget {
    /// The machine's last request, as a share in percent.
    wanted: Option<u8>,
    /// Units per slice.
    units: u32,
    /// Earned nanoseconds.
    credit: u64,
    granted: u32,
    busy: bool,
}

impl WorkBudget {
    pub(crate) fn new() -> Self {
        WorkBudget { wanted: None, units: 1, credit: 0, granted: 0, busy: false }
    }

    /// Records the share that the state machine requested in this iteration.
    #[inline]
    pub(crate) fn ask(&mut self, percent: Option<u8>) {
        if percent.is_some() {
            self.wanted = percent;
        }
    }

    /// Whether the driver must not sleep.
    #[inline]
    pub(crate) fn is_wanted(&self) -> bool {
        self.wanted.is_some()
    }

    /// Returns the units to grant. In a `busy` iteration, `spent` is the time used by other work.
    #[inline]
    pub(crate) fn grant(&mut self, busy: bool, spent: Span) -> u32 {
        self.granted = match self.wanted {
            None => 0,
            Some(_) if !busy => self.units,
            Some(percent) => {
                let percent = u64::from(percent.min(99));
                let earned = spent.0.saturating_mul(percent) / (100 - percent);
                self.credit = (self.credit + earned).min(2 * SLICE_NANOS);
                self.affordable()
            }
        };
        // A state machine that gets no units does no work, and so does not ask again.
        if self.granted > 0 {
            self.wanted = None;
        }
        self.busy = busy;
        self.granted
    }

    fn affordable(&self) -> u32 {
        let units = u64::from(self.units) * self.credit / SLICE_NANOS;
        // A unit that costs more than a portion is paid for with all the credit there can be.
        let units = if self.credit == 2 * SLICE_NANOS { units.max(1) } else { units };
        (units as u32).min(self.units)
    }

    /// Records how long the granted work took.
    #[inline]
    pub(crate) fn took(&mut self, from: Instant, to: Instant) {
        if self.granted == 0 {
            return;
        }
        let cost = to.since(from).0.max(1);
        if self.busy {
            self.credit = self.credit.saturating_sub(cost);
        }
        let fitting = u64::from(self.granted) * SLICE_NANOS / cost;
        // Shrink faster than grow: one long slice hurts latency, many short ones do not.
        let ceiling = self.units.saturating_mul(2).min(MAX_UNITS);
        let goal = fitting.clamp(1, u64::from(ceiling)) as u32;
        self.units =
            if goal < self.units { goal } else { self.units + (goal - self.units).div_ceil(2) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs turns whose units cost `price` each and whose other work takes `other`; the share of
    /// time that background work got, in percent, and its longest portion.
    fn share(percent: u8, price: u64, other: u64) -> (u64, u64) {
        let (mut background, mut own, mut others, mut longest) = (WorkBudget::new(), 0, 0, 0);
        for turn in 0..20_000 {
            background.ask(Some(percent));
            let units = background.grant(other > 0, Span(other));
            let cost = u64::from(units) * price;
            background.took(Instant(0), Instant(cost));
            if turn > 1000 {
                own += cost;
                others += other;
                longest = longest.max(cost);
            }
        }
        (own * 100 / (own + others).max(1), longest)
    }

    #[test]
    fn background_work_gets_its_share_and_no_more_under_load() {
        for (percent, price) in [(25, 50), (10, 1000), (50, 20_000)] {
            let (got, longest) = share(percent, price, 30_000);
            assert!(got <= u64::from(percent), "{got} of {percent}");
            assert!(got + 3 >= u64::from(percent), "{got} of {percent}");
            assert!(longest <= SLICE_NANOS, "{longest}");
        }
    }

    #[test]
    fn background_work_gets_all_of_an_idle_iteration_which_stays_short() {
        let (got, longest) = share(5, 70, 0);
        assert_eq!(got, 100);
        assert!((SLICE_NANOS / 2..=SLICE_NANOS).contains(&longest), "{longest}");
    }

    #[test]
    fn a_unit_longer_than_a_portion_still_gets_its_turn() {
        assert!(share(25, 150_000, 30_000).0 > 0);
    }

    #[test]
    fn a_request_stays_until_it_is_granted() {
        let mut background = WorkBudget::new();
        background.ask(Some(25));
        assert_eq!(background.grant(true, Span(1000)), 0);
        assert!(background.is_wanted());
        assert_eq!(background.grant(false, Span(0)), 1);
        assert!(!background.is_wanted());
    }

    #[test]
    fn no_budget_is_granted_without_pending_work() {
        let mut background = WorkBudget::new();
        assert_eq!(background.grant(false, Span(0)), 0);
    }
}
