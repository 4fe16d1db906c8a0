//! Replicas that arrive after the recovery: whether they hold writes that this primary has lost.

use super::Recovery;
use authority::restart::{LateReplicaAction, Loss, Retained};
use machine::{Instant, Out};
use replication::{Handshake, ReplicationId, ReplicationIds, Target};

impl Recovery {
    /// How much this primary has of the writes under `id`, if it may have lost any.
    fn retained(&self, id: ReplicationId, own: ReplicationIds) -> Option<Retained> {
        if let Some((_, retained)) = self.disk.record.gaps.iter().find(|(gap, _)| *gap == id) {
            return Some(*retained);
        }
        self.unrecorded
            .filter(|(of, _)| *of == own.id && id != own.id)
            .map(|(_, retained)| retained)
    }

    /// Why a replica's PSYNC is rejected, if it is. `has_keys`: whether this primary has any.
    pub(crate) fn check_replica(
        &mut self,
        replica: Target,
        handshake: &Handshake,
        own: ReplicationIds,
        has_keys: bool,
        now: Instant,
        out: &mut Out,
    ) -> Option<Loss> {
        // A replica that was promoted and returns to the same process has not seen it restart.
        let claim = handshake.claim.filter(|claim| claim.previous != Some(own.id))?;
        let retained = self.retained(claim.id, own)?;
        let loss = authority::restart::loss(retained, has_keys, claim.holding)?;
        match authority::restart::late_replica(self.mode, claim.holding.relation, loss) {
            LateReplicaAction::Resync => return None,
            LateReplicaAction::SaveAndResync => {}
            LateReplicaAction::Refuse => self.roster.refuse(replica, loss, now, out),
        }
        // The refusal has to outlive this process: a restart is no decision against the replica.
        if !self.disk.record.gaps.iter().any(|(id, _)| *id == claim.id) {
            self.disk.record.add_gap(claim.id, retained);
        }
        self.disk.wanted = true;
        Some(loss)
    }
}
