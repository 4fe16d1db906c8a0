//! The operator of a lossless run, who compares the servers' reports with the wanted state and
//! repeats commands until they agree.

use super::Spec;
use super::directives::config_set;
use super::guarantee::{self, Verdict};
use super::probe::Report;
use super::servers::Servers;
use crate::deployment::Outcome;
use crate::invariants::Tags;
use machine::Span;
use sim::World;
use std::collections::BTreeMap;

/// How long a shard is down before the operator looks at it. Clients keep trying meanwhile.
const OUTAGE: Span = Span::secs(5);
/// How long after a failed command the operator sends the next one to that server.
const RETRY: Span = Span::secs(1);
const TAKEOVER: &str = "LOSSLESS TAKEOVER";

#[derive(Default)]
pub(super) struct Operator {
    spec: Spec,
    pub(super) wants_deployment: bool,
    /// The server that was started from a backup, and when to send it LOSSLESS TAKEOVER.
    pub(super) restore: Option<(usize, u64)>,
    /// When each server may be sent another command.
    retry_at: BTreeMap<usize, u64>,
    /// The run has left the guarantee.
    pub(super) was_needed: bool,
}

impl Operator {
    pub(super) fn new(spec: &Spec) -> Self {
        Operator { spec: spec.clone(), ..Operator::default() }
    }

    /// Whether the servers are to have the `deployment-*` directives.
    pub(super) fn declares(&self) -> bool {
        self.wants_deployment && !self.spec.is_control
    }

    /// Sends the commands that are due, and returns the counters whose writes they may discard.
    pub(super) fn act(&mut self, world: &mut World, servers: &Servers) -> Outcome<Tags> {
        self.read_replies(world, servers);
        let mut discarded = self.take_over_restored(world, servers);
        if !self.declares() {
            return Ok(discarded);
        }
        for (id, shard) in &servers.shards {
            if world.time() > shard.served_at + OUTAGE.0 {
                discarded |= self.inspect(world, servers, id)?;
            }
        }
        for (server, _) in servers.reporting().filter(|(_, report)| !report.is_declared()) {
            self.send(world, servers, server, &config_set(&self.spec.declaration));
        }
        Ok(discarded)
    }

    fn read_replies(&mut self, world: &mut World, servers: &Servers) {
        for server in 0..servers.count() {
            let Some(reply) = servers.take_reply(server) else { continue };
            world.note(&format!("operator at {server}: the reply is {reply}"));
            if reply != "OK" {
                self.retry_at.insert(server, world.time() + RETRY.0);
            } else if self.restore == Some((server, 0)) {
                self.restore = None;
            }
        }
    }

    /// Sends a command unless the server is not ready for one, and returns whether it did.
    fn send(&self, world: &mut World, servers: &Servers, server: usize, command: &str) -> bool {
        let is_due = self.retry_at.get(&server).is_none_or(|at| *at <= world.time());
        let is_ready = is_due && !servers.is_busy(server);
        if is_ready {
            servers.send(world, server, command);
        }
        is_ready
    }

    fn take_over_restored(&mut self, world: &mut World, servers: &Servers) -> Tags {
        let Some((server, _)) = self.restore.filter(|(_, at)| *at <= world.time()) else {
            return 0;
        };
        let Some(report) = &servers.reports[server] else { return 0 };
        if !report.is_member() {
            self.restore = None;
        } else if self.send(world, servers, server, TAKEOVER) {
            // The next OK from this server completes the restore.
            self.restore = Some((server, 0));
        }
        let shard = report.shard().and_then(|id| servers.shards.get(id));
        servers.tags(server) | shard.map_or(0, |shard| shard.tags)
    }

    /// Helps a shard that is down, but only if it is not bound to recover by itself.
    fn inspect(&mut self, world: &mut World, servers: &Servers, id: &str) -> Outcome<Tags> {
        let members = servers.reporting().filter(|(_, report)| report.shard() == Some(id));
        let members: Vec<usize> = members.map(|(server, _)| server).collect();
        if members.is_empty() {
            return Ok(0);
        }
        let verdict = guarantee::judge(world, servers, id)?;
        match verdict {
            Verdict::Recovers => return Ok(0),
            Verdict::HasIntactPrimary { primary, replica }
                if !servers.is_ahead(replica, primary) =>
            {
                return Ok(0);
            }
            Verdict::NeedsFailover { to } | Verdict::HasIntactPrimary { replica: to, .. } => {
                let is_needed = self.spec.manual_failover_only && self.restore.is_none();
                if is_needed && self.send(world, servers, to, "CLUSTER FAILOVER FORCE") {
                    self.retry_at.insert(to, world.time() + OUTAGE.0);
                }
                return Ok(0);
            }
            Verdict::CopiesLost { primary } => {
                if !self.send(world, servers, primary, TAKEOVER) {
                    return Ok(0);
                }
            }
        }
        world.note(&format!("shard {id} is outside the guarantee: {verdict:?}"));
        if self.spec.single {
            return Err(format!("a single fault has left shard {id} to the operator: {verdict:?}"));
        }
        self.was_needed = true;
        Ok(members.iter().fold(servers.shards[id].tags, |all, server| all | servers.tags(*server)))
    }

    /// Compares the reports that were requested after `since` with the wanted state.
    pub(super) fn check_steady(&self, servers: &Servers, since: u64) -> Outcome<()> {
        if let Some((server, _)) = self.restore {
            return Err(format!("the restore of server {server} is not confirmed"));
        }
        for (server, report) in servers.reports.iter().enumerate() {
            let is_current =
                |report: &&Report| report.requested >= since && !servers.is_busy(server);
            let Some(report) = report.as_ref().filter(is_current) else {
                return Err(format!("server {server} has no current report"));
            };
            if let Some(defect) = self.defect(servers, server, report) {
                let reason = report.field("lossless_reason").or(report.field("deployment_step"));
                let reason = reason.unwrap_or("it gives no reason");
                return Err(format!("server {server} {defect}: {reason}"));
            }
        }
        Ok(())
    }

    fn defect(&self, servers: &Servers, server: usize, report: &Report) -> Option<&'static str> {
        if !self.declares() {
            let has_left = !report.is_declared() && report.shard().is_none();
            return (!has_left).then_some("has not left its deployment");
        }
        if !report.is_member() {
            return Some("has not joined the deployment");
        }
        if !self.spec.pauses_manager && report.field("deployment_state") != Some("ok") {
            return Some("waits for the manager");
        }
        let primary = report.primary().unwrap_or(server);
        if servers.is_empty_primary(primary) {
            return None;
        }
        if primary != server {
            let shard = servers.reports[primary].as_ref().and_then(Report::shard);
            let is_in_sync = report.is_set("lossless_in_sync") && report.shard() == shard;
            return (!is_in_sync).then_some("is not in sync");
        }
        let replicas =
            servers.reporting().filter(|(_, other)| other.primary() == Some(server)).count();
        if !report.is_set("lossless_serving") {
            Some("does not serve")
        } else if report.field("lossless_copies") != Some(&(1 + replicas).to_string()) {
            Some("has another in-sync set than its replicas")
        } else if report.is_set("lossless_witness_change") || report.has_replaced_witness() {
            Some("has not finished changing its witnesses")
        } else {
            None
        }
    }
}
