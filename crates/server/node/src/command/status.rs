//! The node's readiness and statistics for its metrics port, which runs no command to get them.

use super::cluster;
use crate::clustering::ClusterState;

use crate::node::Node;
use crate::statistics::LogType;
use authority::mode::Requirement;
use machine::{Detail, Now, Out, Status};
use replication::Link;

/// The directives that are exported. None of them is a secret or a path.
const DIRECTIVES: [&str; 10] = [
    "commandlog-large-reply-max-len",
    "commandlog-large-request-max-len",
    "commandlog-reply-larger-than",
    "commandlog-request-larger-than",
    "io-threads",
    "maxclients",
    "maxmemory",
    "repl-backlog-size",
    "slowlog-log-slower-than",
    "slowlog-max-len",
];

impl Node {
    /// Answers [`Machine::status`](machine::Machine::status).
    pub(crate) fn report_status(&mut self, now: Now, detail: Detail, out: &mut Out) -> Status {
        let local_only = self.config.admission.is_local_only();
        let private_only = self.config.admission.is_private_only();
        let not_ready = self.not_ready(now);
        let mut status = Status { not_ready, local_only, private_only, ..Status::default() };
        if detail == Detail::Statistics {
            status.fields = self.info(&[b"all", b"clientstats"], None, now, out);
            self.state_fields(now, &mut status);
            self.latency_fields(&mut status);
            self.config_fields(&mut status);
        }
        status
    }

    /// Why clients should use another node, if they should.
    pub fn not_ready(&self, now: Now) -> Option<&'static str> {
        let topology = self.clustering.as_ref().and_then(ClusterState::topology);
        let link = &self.primary_link;
        // Once it has been in sync, a replica stays ready while its primary is down or replaced.
        let may_serve_stale = self.config.replica.serve_stale_data
            && self.stream.is_synced()
            && link.last_primary_contact().is_some();
        let is_syncing = link.link().is_some_and(Link::is_syncing);
        // A rolling update must not continue after a node that has lost its directory.
        let is_alone =
            self.clustering.is_some() && topology.is_none_or(|topology| topology.size == 0);
        let is_down = topology.is_some_and(|topology| !topology.ok) || self.is_unleased(now);
        let is_spare = self.requirement() == Requirement::Placement;
        // A lossless primary keeps its role with a failed disk only if no copy is healthier.
        let is_unsaved = topology.is_some_and(|topology| topology.is_unsaved);
        let reasons = [
            (!self.listeners.is_listening(), "starting"),
            (self.shutdown.is_in_progress(), "shutting down"),
            (self.is_superseded(), "superseded"),
            (self.files.is_loading(), "loading"),
            (
                self.recovery.blocks_clients()
                    || topology.is_some_and(|topology| topology.recovering),
                "recovering",
            ),
            (self.stream.has_diverged(), "diverged"),
            (is_syncing || self.is_loading(), "syncing"),
            (self.role.is_replicating() && !link.is_up() && !may_serve_stale, "primary link down"),
            (is_alone, "not in a cluster"),
            (is_down, "cluster down"),
            (is_unsaved && !self.member.is_serving(), "cannot save nodes.conf"),
            (self.awaits_place(), "not in its place in the deployment"),
            (self.member.has_timed_out() && !is_spare, "no lossless lease"),
            (self.scripting.is_slow() && self.scripting.holds_everything(), "busy script"),
        ];
        reasons.into_iter().find_map(|(applies, reason)| applies.then_some(reason))
    }

    /// The files that a failover depends on, and whose last write has failed.
    pub(crate) fn unsaved_state_files(&self) -> Vec<&'static str> {
        let topology = self.clustering.as_ref().and_then(ClusterState::topology);
        let files = [
            (topology.is_some_and(|topology| topology.is_unsaved), "cluster"),
            (self.member.cannot_save_state(), "lossless"),
            (self.member.cannot_save_as_witness(), "witness"),
        ];
        files.into_iter().filter_map(|(has_failed, name)| has_failed.then_some(name)).collect()
    }

    /// CLUSTER INFO, and conditions that INFO shows only while they hold.
    fn state_fields(&self, now: Now, status: &mut Status) {
        if let Some(topology) = self.clustering.as_ref().and_then(ClusterState::topology) {
            let unleased = self.is_unleased(now);
            status.fields += &cluster::info(topology, unleased);
            status.field("write_lease_missing", u8::from(unleased));
            let open =
                topology.moving.as_ref().map_or(0, |moving| moving.to.len() + moving.from.len());
            status.field("open_slots", open);
            status.field("owns_slots", u8::from(topology.owners.contains(&0)));
        }
        status.field("databases", self.data.keyspace.databases());
        status.field("unsaved_state_file_count", self.unsaved_state_files().len());
        let sickness = self.member.sickness().filter(|_| self.member.is_enrolled());
        status.field("lossless_health", sickness.map_or("ok".into(), |cause| cause.to_string()));
        status.field("script_busy", u8::from(self.scripting.is_slow()));
        status.field("replica_diverged", u8::from(self.stream.has_diverged()));
        status.field("replica_refused", u8::from(self.primary_link.refused().is_some()));
        status.field("replica_sync_error", u8::from(self.primary_link.unreadable().is_some()));
    }

    /// What SLOWLOG, COMMANDLOG and LATENCY report, without the arguments of any command.
    fn latency_fields(&mut self, status: &mut Status) {
        let (id, micros) = self.command_logs.log(LogType::Slow).newest().unwrap_or_default();
        status.field("slowlog_last_id", id);
        status.field("slowlog_last_usec", micros);
        for (name, log) in [
            ("slowlog_length", LogType::Slow),
            ("large_request_log_length", LogType::LargeRequest),
            ("large_reply_log_length", LogType::LargeReply),
        ] {
            status.field(name, self.command_logs.log(log).len());
        }
        for (event, at, millis) in self.statistics.latency.spikes() {
            status.field(&format!("spike_{event}"), format_args!("time={at},ms={millis}"));
        }
        let is_tracked = self.config.latency.tracked;
        for (spec, stats) in
            self.statistics.used().filter(|(_, stats)| is_tracked && stats.calls > 0)
        {
            let buckets = self.statistics.histogram(stats).into_iter();
            let buckets: Vec<_> = buckets.map(|(upto, calls)| format!("{upto}={calls}")).collect();
            status.field(&format!("histogram_usec_{}", spec.full_name()), buckets.join(","));
        }
    }

    fn config_fields(&self, status: &mut Status) {
        for directive in DIRECTIVES.into_iter().filter_map(config::find) {
            let value = self.config.value(directive);
            status.field(&format!("config_{}", directive.name), String::from_utf8_lossy(&value));
        }
        let limits = self.config.clients.output;
        for (class, limit) in
            [("normal", limits.normal), ("slave", limits.replica), ("pubsub", limits.pubsub)]
        {
            let config::OutputLimit { hard, soft, seconds } = limit;
            let values = format_args!("hard={hard},soft={soft},seconds={seconds}");
            status.field(&format!("output_limit_{class}"), values);
        }
    }
}
