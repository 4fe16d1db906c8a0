//! The rule for discarding data.
//!
//! Every function of the tools that deletes or overwrites a dataset, keys or a file takes a
//! [`Proof`]. There are two proofs: nothing is lost, because the data is empty or a copy of it
//! exists; or the operator has confirmed the loss. An error or a missing reply proves neither.

use client::info::Info;

/// The permission to discard some data. Obtain it just before the call, from evidence about exactly
/// that data, and do not keep it for later.
#[derive(Debug)]
#[must_use]
pub struct Proof(());

/// How far a dataset or a log has come.
#[derive(Clone, Copy, Debug)]
pub struct Version<H, P> {
    /// What the position refers to, such as a replication ID.
    pub history: H,
    /// It grows with each write, such as a replication offset.
    pub position: P,
}

impl<'i> Version<&'i str, u64> {
    /// What a primary had of its previous replication ID when it was promoted, according to INFO.
    pub fn before_promotion(info: &'i Info) -> Option<Self> {
        let position = info.number("second_repl_offset")?.checked_sub(1)?;
        Some(Version { history: info.field("master_replid2")?, position })
    }
}

/// Data that may not be discarded, and what the operator can do.
#[derive(Debug, thiserror::Error)]
#[error("{data}. {next_step}")]
pub struct Unproven {
    data: String,
    next_step: String,
}

impl Proof {
    /// Nothing is lost if a successful count of the keys or files has found none.
    pub fn empty(count: u64) -> Option<Proof> {
        (count == 0).then_some(Proof(()))
    }

    /// Nothing is lost if `copy` has the history of `data`, and at least its writes.
    pub fn copied<H: PartialEq, P: PartialOrd>(
        data: &Version<H, P>,
        copy: &Version<H, P>,
    ) -> Option<Proof> {
        (copy.history == data.history && copy.position >= data.position).then_some(Proof(()))
    }

    /// Nothing is lost if the copy has the same contents, or the same digest of them.
    pub fn identical<T: PartialEq + ?Sized>(data: &T, copy: &T) -> Option<Proof> {
        (data == copy).then_some(Proof(()))
    }

    /// Nothing is lost with what the tool has created for its own use, under a name of its own: a
    /// temporary file, or a key that records its progress.
    pub fn scratch() -> Proof {
        Proof(())
    }

    /// Nothing is lost with the copy of a key that an interrupted migration has left on its target.
    /// The source has served the key since, and so has all of its writes.
    pub fn superseded() -> Proof {
        Proof(())
    }

    /// The operator has given an option such as `--replace`, without which the data is kept.
    pub fn requested(is_given: bool) -> Option<Proof> {
        is_given.then_some(Proof(()))
    }

    /// The operator has confirmed the loss, with an option or an answer that refers to this data.
    ///
    /// # Errors
    /// Without a confirmation. `data` says what would be lost, and `next_step` how to confirm that
    /// or to keep the data.
    pub fn confirmed(
        is_confirmed: bool,
        data: impl Into<String>,
        next_step: impl Into<String>,
    ) -> Result<Proof, Unproven> {
        if is_confirmed {
            Ok(Proof(()))
        } else {
            Err(Unproven { data: data.into(), next_step: next_step.into() })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_needs_the_same_history_and_all_writes() {
        let data = Version { history: "a", position: 10 };
        let proves = |history, position| Proof::copied(&data, &Version { history, position });
        assert!(proves("a", 10).is_some() && proves("a", 11).is_some());
        assert!(proves("a", 9).is_none() && proves("b", 11).is_none());
    }
}
