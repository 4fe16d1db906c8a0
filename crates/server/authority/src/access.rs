//! Whether a server may read or write now. [`Authority::verdict`] lists what each operation needs.
//!
//! The cluster grants the *write lease*, and the witnesses of a lossless shard the *witness lease*.
//! Unless an operator forces a takeover, a successor is elected only after the lease has ended.

use crate::role::Role;
use machine::Instant;

/// The facts that decide what a server may do with its data.
#[derive(Clone, Copy, Debug)]
pub struct Authority {
    /// Its role.
    pub role: Role,
    /// When its write lease ends or has ended. A server outside a cluster needs none.
    pub write_lease_end: Option<Instant>,
    /// A cluster failover is in progress, so a write lease or a new primary is expected soon.
    pub is_failover: bool,
    /// The state of its witness lease.
    pub witness_lease: WitnessLease,
    /// Its data is loaded and recovered, and the cluster's topology shows it as a primary.
    pub is_settled: bool,
    /// Writes are paused.
    pub is_paused: bool,
}

/// The state of the witness lease. It may expire between two updates, so replies are also held
/// until it has been checked again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WitnessLease {
    /// The server is not a primary in lossless mode.
    NotNeeded,
    /// It holds the lease.
    Held,
    /// It has lacked the lease for a short time.
    Awaited,
    /// It has lacked the lease for too long for commands to wait.
    Missing,
}

/// Something that a server does with its data. Those that need the write lease carry the time.
#[derive(Clone, Copy, Debug)]
pub enum Operation {
    /// Admitting any command that reads or writes data.
    Serve,
    /// Writing to a slot that the server owns or imports, or sending its keys with MIGRATE. The
    /// command must have been admitted too.
    WriteSlot(Instant),
    /// Deleting the keys that MIGRATE has sent.
    DeleteMigrated(Instant),
    /// Active expiry.
    Expire,
    /// Acting for the shard, such as keeping a slot migration running.
    LeadShard,
    /// Adding a marker, or the keys or deletions of a slot migration, to the replication stream.
    WriteMarker,
    /// Accepting, giving or claiming slots.
    MoveSlots(Instant),
    /// Letting the target claim slots that have been given. This writes nothing.
    ConfirmGive(Instant),
}

/// What an operation may need.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Condition {
    /// [`Role::is_primary`].
    Primary,
    /// Not [`Role::is_deposed`].
    NotDeposed,
    /// [`Authority::is_settled`].
    Settled,
    /// Not [`Authority::is_paused`].
    NotPaused,
    /// In a cluster, the write lease is valid at this time.
    Leased(Instant),
    /// In lossless mode, the witness lease is held.
    Witnessed,
}

/// Whether an operation may run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// It may run now.
    Allow,
    /// It may not, but a client can wait for that to change.
    Delay,
    /// It may not, because this condition is not met.
    Reject(Condition),
}

impl Authority {
    /// Decides an operation by the first of its conditions that is not met.
    #[inline]
    pub fn verdict(&self, operation: Operation) -> Verdict {
        use Condition::{Leased, NotDeposed, NotPaused, Primary, Settled, Witnessed};
        let conditions: &[Condition] = match operation {
            Operation::Serve => &[NotDeposed, Witnessed],
            Operation::WriteSlot(now) => &[Leased(now)],
            Operation::DeleteMigrated(now) => &[Primary, Leased(now)],
            Operation::Expire => &[Primary, Witnessed, NotPaused],
            Operation::LeadShard => &[Primary, Settled],
            Operation::WriteMarker => &[Primary, Settled, Witnessed, NotPaused],
            Operation::MoveSlots(now) => &[Primary, Settled, Witnessed, Leased(now), NotPaused],
            Operation::ConfirmGive(now) => &[Primary, Settled, Witnessed, Leased(now)],
        };
        let mut verdicts = conditions.iter().map(|condition| self.check(*condition));
        verdicts.find(|verdict| *verdict != Verdict::Allow).unwrap_or(Verdict::Allow)
    }

    #[inline]
    fn check(&self, condition: Condition) -> Verdict {
        let (is_met, is_expected) = match condition {
            Condition::Primary => (self.role.is_primary(), false),
            Condition::NotDeposed => (!self.role.is_deposed(), false),
            Condition::Settled => (self.is_settled, false),
            Condition::NotPaused => (!self.is_paused, true),
            Condition::Leased(now) => {
                (self.write_lease_end.is_none_or(|end| now < end), self.is_failover)
            }
            Condition::Witnessed => (
                matches!(self.witness_lease, WitnessLease::NotNeeded | WitnessLease::Held),
                self.witness_lease == WitnessLease::Awaited,
            ),
        };
        match (is_met, is_expected) {
            (true, _) => Verdict::Allow,
            (false, true) => Verdict::Delay,
            (false, false) => Verdict::Reject(condition),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Operation::*;
    use super::*;
    use crate::role::RoleChange;

    const NOW: Instant = Instant(100);

    fn primary() -> Authority {
        Authority {
            role: Role::default(),
            write_lease_end: Some(Instant(101)),
            is_failover: false,
            witness_lease: WitnessLease::Held,
            is_settled: true,
            is_paused: false,
        }
    }

    fn after(change: RoleChange) -> Authority {
        let mut authority = Authority { witness_lease: WitnessLease::NotNeeded, ..primary() };
        authority.role.change(change);
        authority
    }

    #[test]
    fn an_expired_write_lease_stops_writes_and_changes_of_ownership() {
        let expired = Authority { write_lease_end: Some(NOW), ..primary() };
        for operation in [WriteSlot(NOW), DeleteMigrated(NOW), MoveSlots(NOW), ConfirmGive(NOW)] {
            assert_eq!(primary().verdict(operation), Verdict::Allow);
            assert_eq!(expired.verdict(operation), Verdict::Reject(Condition::Leased(NOW)));
            let failover = Authority { is_failover: true, ..expired };
            assert_eq!(failover.verdict(operation), Verdict::Delay);
        }
        assert_eq!(expired.verdict(Serve), Verdict::Allow);
        let standalone = Authority { write_lease_end: None, ..primary() };
        assert_eq!(standalone.verdict(DeleteMigrated(NOW)), Verdict::Allow);
    }

    #[test]
    fn a_missing_witness_lease_also_stops_reads_and_expiry() {
        for operation in [Serve, Expire, WriteMarker, MoveSlots(NOW), ConfirmGive(NOW)] {
            let with = |witness_lease| Authority { witness_lease, ..primary() }.verdict(operation);
            assert_eq!(with(WitnessLease::NotNeeded), Verdict::Allow);
            assert_eq!(with(WitnessLease::Awaited), Verdict::Delay);
            assert_eq!(with(WitnessLease::Missing), Verdict::Reject(Condition::Witnessed));
        }
    }

    #[test]
    fn only_a_primary_changes_its_data_by_itself() {
        for change in [RoleChange::Demote, RoleChange::Depose, RoleChange::StartCopy] {
            for operation in [DeleteMigrated(NOW), Expire, LeadShard, WriteMarker, MoveSlots(NOW)] {
                assert_eq!(after(change).verdict(operation), Verdict::Reject(Condition::Primary));
            }
        }
    }

    #[test]
    fn a_deposed_primary_serves_no_reads() {
        assert_eq!(after(RoleChange::Demote).verdict(Serve), Verdict::Allow);
        let verdict = after(RoleChange::Depose).verdict(Serve);
        assert_eq!(verdict, Verdict::Reject(Condition::NotDeposed));
    }

    #[test]
    fn a_pause_delays_a_slot_migration_and_a_recovery_ends_it() {
        let paused = Authority { is_paused: true, ..primary() };
        let recovering = Authority { is_settled: false, ..primary() };
        for (operation, verdict) in [
            (LeadShard, Verdict::Allow),
            (ConfirmGive(NOW), Verdict::Allow),
            (WriteMarker, Verdict::Delay),
            (MoveSlots(NOW), Verdict::Delay),
        ] {
            assert_eq!(paused.verdict(operation), verdict);
            assert_eq!(recovering.verdict(operation), Verdict::Reject(Condition::Settled));
        }
    }
}
