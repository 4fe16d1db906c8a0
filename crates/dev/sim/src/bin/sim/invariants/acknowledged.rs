//! Invariant: a counter never falls below its acknowledged value.
//!
//! Asynchronous replication may lose writes when a primary is partitioned or its host crashes; such
//! losses are counted. A loss is a failure in strict mode, and always if WAITAOF confirmed the
//! write on all disks.

use crate::counter_client::{Ack, Journal};
use crate::deployment::Outcome;
use std::collections::BTreeMap;

/// The minimum value of each counter.
#[derive(Default)]
pub(crate) struct Acknowledged {
    held: BTreeMap<(usize, usize), i64>,
    /// The values confirmed by WAITAOF, which must survive any fault.
    kept: BTreeMap<(usize, usize), i64>,
    /// Acknowledged and gone.
    pub(crate) lost: u64,
    /// Nothing may be lost at present.
    pub(crate) strict: bool,
}

impl Acknowledged {
    /// Checks and records an acknowledged write.
    pub(crate) fn on_ack(&mut self, ack: &Ack, journal: &Journal) -> Outcome<()> {
        let counter = (ack.client, ack.tag);
        let tries = journal.attempts.get(&counter).copied().unwrap_or(0);
        if ack.value > tries {
            return Err(format!("counter {counter:?} was raised {tries} times to {}", ack.value));
        }
        self.check_value(counter, ack.value - 1)?;
        self.held.insert(counter, ack.value);
        Ok(())
    }

    /// An operator has discarded data on purpose.
    pub(crate) fn forget(&mut self) {
        self.held.clear();
    }

    /// Records that WAITAOF confirmed this value on all disks.
    pub(crate) fn on_fsynced(&mut self, counter: (usize, usize), value: i64) {
        let kept = self.kept.entry(counter).or_default();
        *kept = value.max(*kept);
    }

    /// Checks an observed value against the counter's minimum.
    pub(crate) fn check_value(&mut self, counter: (usize, usize), value: i64) -> Outcome<()> {
        let kept = self.kept.get(&counter).copied().unwrap_or(0);
        if value < kept {
            return Err(format!(
                "counter {counter:?} was on all disks when it held {kept}, and holds {value}"
            ));
        }
        let held = self.held.get(&counter).copied().unwrap_or(0);
        if value >= held {
            return Ok(());
        }
        self.lost += held.abs_diff(value);
        self.held.insert(counter, value);
        if self.strict {
            return Err(format!(
                "counter {counter:?} was acknowledged up to {held} and holds {value}"
            ));
        }
        Ok(())
    }
}
