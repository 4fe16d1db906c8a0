//! A reader of a stream sees ascending IDs. Where nothing may be lost it sees every acknowledged
//! entry, a group is given none as new twice, and no group is ever missing, however slots move.

use crate::deployment::Outcome;
use crate::streams::Id;
use std::collections::BTreeSet;

/// What became of the entries of one stream.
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

    /// How far the reader has come.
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

    /// Who had made sure of its group was answered NOGROUP.
    pub(crate) fn missed(&self, group: &str) -> Outcome<()> {
        match self.strict {
            true => Err(format!("NOGROUP, though nobody has removed '{group}'")),
            false => Ok(()),
        }
    }

    /// The reader has come to the end.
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
    fn disorder_always_fails_and_losses_where_none_may_be() {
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
