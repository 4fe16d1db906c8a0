//! A server's replication role, and the only function that changes it.
//!
//! | from | `Demote` | `Depose` | `Reconcile` | `StartCopy` | `Promote` |
//! |---|---|---|---|---|---|
//! | primary | replica | deposed | primary | copying | |
//! | copying | replica | deposed | copying | | primary |
//! | replica | replica | | replica | | primary |
//! | deposed | deposed | | replica | | primary |
//!
//! The role alone permits nothing: see [`access`](crate::access).

/// A server's role. Every process starts as a primary, and is demoted if it is configured so.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Role(State);

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum State {
    #[default]
    Primary,
    /// A restarted primary that replicates from its own replica, to get back lost writes.
    Copying,
    Replica,
    /// A replica that was a lossless primary, and may have writes that were never committed.
    Deposed,
}

/// What changes a role.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RoleChange {
    /// The server is assigned a primary.
    Demote,
    /// The same for a lossless primary that has been replaced without its consent.
    Depose,
    /// The server has resynced or left lossless mode, so it has no uncommitted writes to hide.
    Reconcile,
    /// The [restart policy](crate::restart) has chosen a replica to copy from.
    StartCopy,
    /// The server stops replicating, and starts a replication ID of its own.
    Promote,
}

impl Role {
    /// Applies a change.
    ///
    /// # Panics
    /// If the change is not legal in this role.
    pub fn change(&mut self, change: RoleChange) {
        use RoleChange::{Demote, Depose, Promote, Reconcile, StartCopy};
        use State::{Copying, Deposed, Primary, Replica};
        self.0 = match (self.0, change) {
            (Primary | Copying | Replica, Demote) | (Deposed, Reconcile) => Replica,
            // Another primary does not remove the uncommitted writes: only a resync does.
            (Primary | Copying, Depose) | (Deposed, Demote) => Deposed,
            (Primary, StartCopy) => Copying,
            (Copying | Replica | Deposed, Promote) => Primary,
            (unchanged, Reconcile) => unchanged,
            (state, Depose | StartCopy | Promote) => panic!("illegal {change:?} of {state:?}"),
        };
    }

    /// Whether the server produces its replication stream.
    #[inline]
    pub fn is_primary(self) -> bool {
        self.0 == State::Primary
    }

    /// Whether it has a link to the server that does, as a replica or as a copying primary.
    #[inline]
    pub fn is_replicating(self) -> bool {
        !self.is_primary()
    }

    /// Whether it is a replica to its clients and its shard, which a copying primary is not.
    #[inline]
    pub fn is_replica(self) -> bool {
        matches!(self.0, State::Replica | State::Deposed)
    }

    /// Whether this is a restarted primary that copies lost writes from its replica.
    pub fn is_copying(self) -> bool {
        self.0 == State::Copying
    }

    /// Whether this is a replica with writes that may never have been committed.
    #[inline]
    pub fn is_deposed(self) -> bool {
        self.0 == State::Deposed
    }
}

#[cfg(test)]
mod tests {
    use super::RoleChange::{Demote, Depose, Promote, Reconcile, StartCopy};
    use super::*;

    fn after(changes: &[RoleChange]) -> State {
        let mut role = Role::default();
        for change in changes {
            role.change(*change);
        }
        role.0
    }

    #[test]
    fn a_deposed_primary_stays_so_until_it_is_reconciled_or_promoted() {
        assert_eq!(after(&[Depose, Demote]), State::Deposed);
        assert_eq!(after(&[Depose, Reconcile]), State::Replica);
        assert_eq!(after(&[Depose, Promote, Demote]), State::Replica);
    }

    #[test]
    fn a_copy_outlasts_its_resync_and_ends_in_either_role() {
        assert_eq!(after(&[StartCopy, Reconcile]), State::Copying);
        assert_eq!(after(&[StartCopy, Promote]), State::Primary);
        assert_eq!(after(&[StartCopy, Demote]), State::Replica);
    }

    #[test]
    #[should_panic(expected = "illegal StartCopy of Replica")]
    fn a_replica_cannot_become_a_primary_by_copying() {
        after(&[Demote, StartCopy]);
    }

    #[test]
    #[should_panic(expected = "illegal Promote of Primary")]
    fn a_primary_cannot_be_promoted() {
        after(&[Promote]);
    }

    #[test]
    #[should_panic(expected = "illegal Depose of Replica")]
    fn a_replica_cannot_be_deposed() {
        after(&[Demote, Depose]);
    }
}
