//! Failovers of a group in lossless mode, where the witnesses can reject a promotion and servers
//! can change their own roles.

use crate::failover::{Failover, FailoverStage, send_replicaof};
use crate::group::{Group, Member};
use crate::history::Circumstances;
use crate::manual_failover::ManualFailover;
use crate::sentinel::Sentinel;
use crate::server::{Reconf, Role, Server};
use crate::server_info::LosslessInfo;
use machine::{Instant, Level, Out, Span};

/// The pause before a rejected promotion is repeated.
const RETRY: Span = Span::secs(1);
/// How long a primary may be without its role. The announcement of a manual failover is faster.
const ROLE_TIMEOUT: Span = Span::secs(2);
/// How long a Sentinel that has promoted a replica takes to announce that.
const ANNOUNCEMENT: Span = Span::millis(500);

impl Sentinel {
    /// Switches to a replica that the witnesses have elected in place of the primary. It is already
    /// serving, so no Sentinel is asked: each one that sees it announces it in a new epoch.
    pub(crate) fn adopt_elected(
        &mut self,
        group: &mut Group,
        key: &str,
        now: Instant,
        out: &mut Out,
    ) -> bool {
        // A failover that has chosen a replica announces it, or selects again.
        let has_chosen =
            |failover: &Failover| failover.promoted.is_some() && !failover.is_decided();
        if !group.is_elected(key, now) || group.failover.as_ref().is_some_and(has_chosen) {
            return false;
        }
        self.settings.epoch += 1;
        let epoch = self.settings.epoch;
        self.report(Level::Warning, "+new-epoch", group, &epoch.to_string(), out);
        let failover = Failover::new(epoch, Circumstances::of(group, false), now);
        group.failover =
            Some(Failover { promoted: Some(key.into()), is_adopted: true, ..failover });
        group.replicas.values_mut().for_each(|server| server.reconf = Reconf::No);
        self.promoted(group, now, out);
        true
    }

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
    /// Whether this replica serves in the place of the primary, and no Sentinel has promoted it.
    fn is_elected(&self, key: &str, now: Instant) -> bool {
        let Some(server) = self.replicas.get(key) else { return false };
        let Some((new, old)) = server.info.lossless.zip(self.shard) else { return false };
        // In the same term it may be the primary under another address.
        let is_other = self.primary.is_identified() || self.primary.link.silence(now) > RETRY;
        new.is_serving
            && new.shard == old.shard
            && (new.term > old.term || new.term == old.term && is_other)
            && (server.has_announced_election || now.since(server.role_since) > ANNOUNCEMENT)
            && !server.is_same_process(&self.primary)
            && !self.is_promoted(&Member::Replica(key.into()))
    }

    /// Remembers the shard and term of the primary, from its INFO or that of its replica.
    pub(crate) fn note_shard(&mut self, member: &Member) {
        let Some(server) = self.server(member) else { return };
        let is_own = *member == Member::Primary || self.is_promoted(member);
        let has_shard = |info: &LosslessInfo| info.shard.is_some();
        match server.info.lossless.filter(has_shard) {
            // A primary that has been replaced reports the term of its successor.
            Some(info) if is_own && info.is_serving => self.shard = Some(info),
            // This Sentinel has started while the primary was down.
            Some(info) if self.shard.is_none() && server.replicates_from(&self.primary.address) => {
                self.shard = Some(info);
            }
            _ => {}
        }
    }

    /// Promotes the primary itself if it has become a replica and is the last in-sync copy.
    pub(crate) fn reinstate_primary(&mut self, out: &mut Out) {
        let info = &self.primary.info;
        let is_orphan = self.primary.role == Role::Replica && !info.link_up;
        if is_orphan && info.lossless.is_some_and(|lossless| lossless.is_in_sync) {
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
                lossless.shard.is_some() && !lossless.is_in_sync && !self.info.dataset.loading
            }
        })
    }
}
