//! Removes a [`Rule`] from the control planes of a run, and collects the [`Mark`]s that they reach.

use cluster::{Cluster, Mark, Rule};
use machine::{Event, Instant, Machine, Now, Out};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

// A run has one thread, and builds its servers in many places.
thread_local! {
    static REMOVED: Cell<Option<Rule>> = const { Cell::new(None) };
    static REACHED: RefCell<BTreeSet<Mark>> = const { RefCell::new(BTreeSet::new()) };
}

/// Calls `run`, whose servers lack the rule `without`. Also returns the marks that they reached.
pub(crate) fn observe<T>(without: Option<Rule>, run: impl FnOnce() -> T) -> (T, BTreeSet<Mark>) {
    REMOVED.set(without);
    REACHED.take();
    let result = run();
    REMOVED.set(None);
    (result, REACHED.take())
}

/// A control plane that reports its marks to [`observe`].
pub(crate) struct ObservedCluster(Cluster);

impl ObservedCluster {
    pub(crate) fn new(setup: cluster::Setup) -> Self {
        ObservedCluster(Cluster::new(setup).without(REMOVED.get()))
    }
}

impl Machine for ObservedCluster {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        self.0.handle(now, event, out);
        REACHED.with_borrow_mut(|reached| reached.extend(self.0.take_marks()));
    }

    fn deadline(&self) -> Option<Instant> {
        self.0.deadline()
    }
}
