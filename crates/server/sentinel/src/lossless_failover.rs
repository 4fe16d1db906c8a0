//! Failovers of a group in lossless mode, where the witnesses can reject a promotion and servers
//! can change their own roles.

use crate::failover::{FailoverStage, send_replicaof};
use crate::group::Group;
use crate::manual_failover::ManualFailover;
use crate::sentinel::Sentinel;
use crate::server::{Role, Server};
use machine::{Instant, Out, Span};

/// The pause before a rejected promotion is repeated.
const RETRY: Span = Span::secs(1);
/// How long a primary may be without its role. The announcement of a manual failover is faster.
const ROLE_TIMEOUT: Span = Span::secs(2);

impl Sentinel {
    /// Selects a replica again if the witnesses have not elected the chosen one. A replica answers
    /// INFO only when the election that REPLICAOF NO ONE has started is over.
    pub(crate) fn retry_lossless_promotion(
        &mut self,
        group: &mut Group,
        now: Instant,
        out: &mut Out,
    ) {
        let (Some(failover), Some(chosen)) = (&group.failover, group.promoted()) else { return };
        let is_direct = matches!(failover.manual, ManualFailover::No | ManualFailover::Unable);
        let has_failed = chosen.sdown.now.is_some()
            || chosen.role == Role::Replica && chosen.refreshed > Some(failover.since + RETRY);
        if chosen.info.lossless.is_none() || !is_direct || !has_failed {
            return;
        }
        if failover.forced || now.since(failover.began) > group.settings.failover_timeout {
            return self.abort_failover(group, "-failover-abort-slave-timeout", out);
        }
        if let Some(failover) = &mut group.failover {
            failover.promoted = None;
            failover.enter(FailoverStage::SelectReplica, now);
        }
    }
}

impl Group {
    /// Promotes the primary itself if it has become a replica and is the last in-sync copy.
    pub(crate) fn reinstate_primary(&mut self, out: &mut Out) {
        let info = &self.primary.info;
        let is_orphan = self.primary.role == Role::Replica && !info.link_up;
        if is_orphan && info.lossless.is_some_and(|it| it.is_in_sync) {
            send_replicaof(&self.settings, &mut self.primary, None, out);
        }
    }
}

impl Server {
    /// Whether the group's primary reports that it cannot serve again without a failover.
    pub(crate) fn has_lost_lossless_role(&self, now: Instant) -> bool {
        self.info.lossless.is_some_and(|lossless| match self.role {
            Role::Replica => now.since(self.role_since) > ROLE_TIMEOUT,
            Role::Primary => {
                lossless.has_shard && !lossless.is_in_sync && !self.info.dataset.loading
            }
        })
    }
}
