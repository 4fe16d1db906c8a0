//! Invariant: a stream reader sees ascending IDs. In strict mode it also sees every acknowledged
//! entry, no entry is delivered to a group as new twice, and no group disappears during resharding.

use crate::deployment::Outcome;
use crate::streams::Id;
use std::collections::BTreeSet;

/// The added and delivered entries of one stream.
#[derive(Default)]
pub(crate) struct Deliveries {
    /// Nothing may be lost.
    pub(crate) strict: bool,
    /// How many its reader and its groups were given.
    pub(crate) count: u64,
    added: BTreeSet<Id>,
    read: BTreeSet<Id>,
    taken: BTreeSet<(&'static str, Id)>,
}

impl Deliveries {
    /// XADD was answered.
    pub(crate) fn added(&mut self, id: Id) {
        self.added.insert(id);
    }

    /// The last ID that the reader received.
    pub(crate) fn last_read(&self) -> Id {
        self.read.last().copied().unwrap_or_default()
    }

    /// XREAD was answered.
    pub(crate) fn read(&mut self, ids: &[Id]) -> Outcome<()> {
        for &id in ids {
            if id <= self.last_read() {
                return Err(format!("{id} comes after {}", self.last_read()));
            }
            self.read.insert(id);
            self.count += 1;
        }
        Ok(())
    }

    /// XREADGROUP was answered.
    pub(crate) fn taken(&mut self, group: &'static str, ids: &[Id]) -> Outcome<()> {
        for &id in ids {
            if !self.taken.insert((group, id)) && self.strict {
                return Err(format!("{id} is new to the group for the second time"));
            }
            self.count += 1;
        }
        Ok(())
    }

    /// Checks a NOGROUP reply to a consumer that had created its group.
    pub(crate) fn missed(&self, group: &str) -> Outcome<()> {
        if self.strict {
            return Err(format!("NOGROUP, though nobody has removed '{group}'"));
        }
        Ok(())
    }

    /// Checks that the reader has received every acknowledged entry.
    pub(crate) fn all_read(&self) -> Outcome<()> {
        match self.added.difference(&self.read).next() {
            Some(id) if self.strict => Err(format!("{id} was acknowledged and never read")),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reordering_always_fails_and_losses_fail_in_strict_mode() {
        for strict in [false, true] {
            let mut deliveries = Deliveries { strict, ..Deliveries::default() };
            deliveries.added(Id(1, 0));
            deliveries.read(&[Id(2, 0)]).unwrap();
            assert!(deliveries.read(&[Id(1, 0)]).is_err());
            assert_eq!(deliveries.all_read().is_err(), strict);
            deliveries.taken("one", &[Id(2, 0)]).unwrap();
            deliveries.taken("other", &[Id(2, 0)]).unwrap();
            assert_eq!(deliveries.taken("one", &[Id(2, 0)]).is_err(), strict);
            assert_eq!(deliveries.missed("one").is_err(), strict);
        }
    }
}
