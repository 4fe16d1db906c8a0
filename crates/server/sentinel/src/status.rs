//! A Sentinel's statistics for its metrics port.

use crate::commands::quorum_verdict;
use crate::group::Group;
use crate::info_command::primary_status;
use crate::sentinel::Sentinel;
use machine::{Detail, Instant, Now, Status};

impl Sentinel {
    /// Answers [`Machine::status`](machine::Machine::status). A Sentinel is ready even without a
    /// quorum, because its peers must reach it to form one.
    pub(crate) fn report_status(&self, now: Now, detail: Detail) -> Status {
        let mut status = Status {
            not_ready: (!self.stats.ready).then_some("starting"),
            local_only: self.server_config.admission.is_local_only(),
            private_only: self.server_config.admission.is_private_only(),
            ..Status::default()
        };
        if detail == Detail::Statistics {
            status.fields = self.info(&[], now);
            self.groups.values().for_each(|group| self.group_fields(group, now.mono, &mut status));
        }
        status
    }

    fn group_fields(&self, group: &Group, now: Instant, status: &mut Status) {
        let (primary, settings) = (&group.primary, &group.settings);
        let host = primary.address.announced_host(self.settings.announce_names);
        status.field("group", &group.name);
        status.field("group_address", format_args!("{host}:{}", primary.address.port));
        status.field("group_status", primary_status(group));
        status.field("group_ok", u8::from(primary_status(group) == "ok"));
        let verdict = quorum_verdict(group);
        status.field("group_quorum_message", verdict.as_ref().unwrap_or_else(|why| why));
        status.field("group_has_quorum", u8::from(verdict.is_ok()));
        let replicas = group.replicas.values().filter(|replica| replica.sdown.now.is_none());
        let peers = group.peers.values().filter(|peer| peer.sdown.now.is_none());
        status.field("group_replicas", group.replicas.len());
        status.field("group_ok_replicas", replicas.count());
        status.field("group_sentinels", group.voters());
        status.field("group_ok_sentinels", 1 + peers.count());
        status.field("group_quorum", group.quorum);
        status.field("group_down_after_ms", settings.down_after.as_millis());
        status.field("group_failover_timeout_ms", settings.failover_timeout.as_millis());
        status.field("group_parallel_syncs", settings.parallel_syncs);
        status.field("group_config_epoch", group.config_epoch);
        status.field("group_last_ok_ping_ms", now.since(primary.link.last_ok_reply).as_millis());
        status.field("group_failing_over", u8::from(group.failover.is_some()));
    }
}
