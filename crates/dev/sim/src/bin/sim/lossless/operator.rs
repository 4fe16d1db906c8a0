//! The operator of a lossless run, who compares the servers' reports with the wanted state and
//! repeats commands until they agree.

use super::guarantee::{self, Verdict};
use super::probe::Report;
use super::servers::Servers;
use super::{Change, Spec};
use crate::deployment::Outcome;
use crate::invariants::Tags;
use crate::server::{PORT, ip};
use machine::Span;
use sim::World;
use std::collections::{BTreeMap, BTreeSet};

/// How long a shard is down before the operator looks at it. Clients keep trying meanwhile.
const OUTAGE: Span = Span::secs(5);
/// How long after a failed command the operator sends the next one to that server.
const RETRY: Span = Span::secs(1);
/// How long Sentinels get to replace a primary that reports the replica role.
const SENTINEL_TIME: Span = Span::secs(40);
/// A primary asks whether it is to found a shard next to another one on the same witnesses.
const NEW_SHARD: &str = "To start a new shard, send LOSSLESS TAKEOVER";
const DISABLE: &[&str] = &["CONFIG", "SET", "lossless", "no"];

#[derive(Default)]
pub(super) struct Operator {
    spec: Spec,
    pub(super) wants_mode: bool,
    /// Replaces the initial witnesses.
    witnesses: Option<String>,
    /// All servers have had the mode, so none may be a primary without it.
    pub(super) is_enabled: bool,
    /// The server that was started from a backup, and when to send it LOSSLESS TAKEOVER.
    pub(super) restore: Option<(usize, u64)>,
    /// The shards that have lost a majority of their witnesses.
    abandoned: BTreeSet<String>,
    /// When each server may be sent another command.
    retry_at: BTreeMap<usize, u64>,
    /// When the roles last needed no correction.
    roles_agreed_at: u64,
    /// The operator has moved the primary role, and so has to redirect the other replicas.
    pub(super) has_moved_role: bool,
    /// The run has left the guarantee.
    pub(super) was_needed: bool,
}

impl Operator {
    pub(super) fn new(spec: &Spec) -> Self {
        let is_enabled = spec.from_start;
        Operator { spec: spec.clone(), wants_mode: is_enabled, is_enabled, ..Operator::default() }
    }

    pub(super) fn want(&mut self, change: &Change) {
        match change {
            Change::Enable => self.wants_mode = true,
            Change::Disable => (self.wants_mode, self.is_enabled) = (false, false),
            Change::Witnesses(list) => self.witnesses = Some(list.clone()),
            Change::LoseWitnessFiles(_) | Change::PowerFailure => {}
        }
    }

    /// Sends the commands that are due, and returns the counters whose writes they may discard.
    pub(super) fn act(&mut self, world: &mut World, servers: &Servers) -> Outcome<Tags> {
        if self.spec.is_control {
            return Ok(0);
        }
        self.read_replies(world, servers);
        let mut discarded = self.take_over_restored(world, servers);
        for (id, shard) in &servers.shards {
            if world.time() > shard.served_at + OUTAGE.0 {
                discarded |= self.inspect(world, servers, id)?;
            }
        }
        for (server, report) in servers.reporting() {
            if self.is_enabled && !report.directives.on && report.primary().is_none() {
                return Err(format!("server {server} is a primary that has left lossless mode"));
            }
            if report.shard().is_some_and(|id| self.abandoned.contains(id)) {
                self.send(world, servers, server, &["LOSSLESS", "FORGET"]);
            } else if self.was_detached_by_mistake(world, servers, server, report) {
                self.send(world, servers, server, &["CONFIG", "SET", "lossless", "yes"]);
            } else if report.field("lossless_reason").is_some_and(|why| why.contains(NEW_SHARD)) {
                // No server changes its address in a run, so it is not a member of that shard.
                self.send(world, servers, server, &["LOSSLESS", "TAKEOVER"]);
            } else {
                self.configure(world, servers, server, report);
            }
        }
        if self.spec.is_plain {
            self.assign_roles(world, servers);
        } else if !self.abandoned.is_empty() {
            self.promote_if_all_are_replicas(world, servers);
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
    fn send(&self, world: &mut World, servers: &Servers, server: usize, command: &[&str]) -> bool {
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
        if !report.directives.on {
            self.restore = None;
        } else if self.send(world, servers, server, &["LOSSLESS", "TAKEOVER"]) {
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
        if members.is_empty() || self.abandoned.contains(id) {
            return Ok(0);
        }
        let verdict = guarantee::judge(world, servers, id)?;
        match verdict {
            Verdict::Recovers => return Ok(0),
            Verdict::NeedsFailover { to } => {
                let is_needed = self.spec.manual_failover_only && self.restore.is_none();
                if is_needed && self.send(world, servers, to, &["CLUSTER", "FAILOVER", "FORCE"]) {
                    self.retry_at.insert(to, world.time() + OUTAGE.0);
                }
                return Ok(0);
            }
            Verdict::CopiesLost { primary } => {
                if !self.send(world, servers, primary, &["LOSSLESS", "TAKEOVER"]) {
                    return Ok(0);
                }
            }
            Verdict::WitnessesLost => {
                self.abandoned.insert(id.into());
                self.is_enabled = false;
            }
        }
        world.note(&format!("shard {id} is outside the guarantee: {verdict:?}"));
        if self.spec.single {
            return Err(format!("a single fault has left shard {id} to the operator: {verdict:?}"));
        }
        self.was_needed = true;
        let held =
            members.iter().fold(servers.shards[id].tags, |all, server| all | servers.tags(*server));
        // A shard without the mode can import any slot, and lose it.
        Ok(if verdict == Verdict::WitnessesLost { Tags::MAX } else { held })
    }

    /// Whether LOSSLESS FORGET reached a replica just after it had joined its primary's new shard.
    fn was_detached_by_mistake(
        &self,
        world: &World,
        servers: &Servers,
        server: usize,
        report: &Report,
    ) -> bool {
        let primary = report.primary().and_then(|primary| servers.reports[primary].as_ref());
        let Some(shard) = primary.and_then(Report::shard) else { return false };
        let has_forgotten = || {
            let file = world.file(servers.processes[server].host, &guarantee::state_file(PORT));
            String::from_utf8_lossy(file.unwrap_or_default())
                .contains(&format!("forgotten {shard}"))
        };
        let has_sent_forget = !self.abandoned.is_empty();
        has_sent_forget
            && self.wants_mode
            && !report.directives.on
            && !self.abandoned.contains(shard)
            && has_forgotten()
    }

    /// Sends the CONFIG SET that a server lacks. The replicas in a shard follow their primary.
    fn configure(&self, world: &mut World, servers: &Servers, server: usize, report: &Report) {
        let is_serving = report.is_set("lossless_serving");
        let witnesses = self.witnesses.as_ref().unwrap_or(&self.spec.witnesses[server]);
        let set_witnesses = ["CONFIG", "SET", "lossless-witnesses", witnesses];
        let command: &[&str] = match (self.wants_mode, report.directives.on) {
            (false, true) if is_serving || report.shard().is_none() => DISABLE,
            (true, false) if may_enable(servers, server, report) => {
                &[&set_witnesses[..], &["lossless", "yes"]].concat()
            }
            (true, true) if is_serving && !self.has_wanted_witnesses(report) => &set_witnesses,
            _ => return,
        };
        self.send(world, servers, server, command);
    }

    fn has_wanted_witnesses(&self, report: &Report) -> bool {
        let set = |list| str::split(list, ' ').collect::<BTreeSet<_>>();
        self.witnesses.as_ref().is_none_or(|list| set(list) == set(&report.directives.witnesses))
    }

    /// Does what Sentinels would, for servers that are not in a lossless shard, and for replicas
    /// whose primary the operator has replaced. Until all servers have had the mode, a replica may
    /// also have restarted with an outdated `replicaof`, which only the operator can correct.
    fn assign_roles(&mut self, world: &mut World, servers: &Servers) {
        if only_primary(servers).is_some() || servers.reporting().count() < servers.count() {
            self.roles_agreed_at = world.time();
        }
        if world.time() < self.roles_agreed_at + OUTAGE.0 {
            return;
        }
        self.roles_agreed_at = world.time();
        let rank = |(_, report): &(usize, &Report)| {
            (!report.is_set("lossless_serving"), report.primary().is_some())
        };
        let Some((primary, chosen)) = servers.reporting().min_by_key(rank) else { return };
        if chosen.shard().is_some() && !chosen.is_set("lossless_serving") {
            return;
        }
        let (host, port) = (ip(primary).to_string(), PORT.to_string());
        let owns_roles = self.has_moved_role || self.was_needed || !self.is_enabled;
        for (server, report) in servers.reporting() {
            let wanted = (server != primary).then_some(primary);
            let is_chained = report.primary().is_some() && owns_roles;
            if (report.shard().is_none() || is_chained) && report.primary() != wanted {
                let [host, port] = if server == primary { ["NO", "ONE"] } else { [&*host, &port] };
                self.send(world, servers, server, &["REPLICAOF", host, port]);
            }
        }
    }

    /// Step 3 of "Witnesses lost". As in Redis, Sentinels promote no replica whose link has been
    /// down for long.
    fn promote_if_all_are_replicas(&mut self, world: &mut World, servers: &Servers) {
        let is_in_cluster = servers.processes[0].view.is_some();
        let is_orphan = |report: &Report| report.primary().is_some() && report.shard().is_none();
        if is_in_cluster || !servers.reporting().all(|(_, report)| is_orphan(report)) {
            self.roles_agreed_at = world.time();
        }
        let is_due = world.time() >= self.roles_agreed_at + SENTINEL_TIME.0;
        if !is_due || servers.reporting().count() < servers.count() {
            return;
        }
        let offset = |report: &Report| report.field("master_repl_offset")?.parse::<u64>().ok();
        if let Some((server, _)) = servers.reporting().max_by_key(|(_, report)| offset(report)) {
            self.send(world, servers, server, &["REPLICAOF", "NO", "ONE"]);
        }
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
                let reason = report.field("lossless_reason").unwrap_or("it gives no reason");
                return Err(format!("server {server} {defect}: {reason}"));
            }
        }
        Ok(())
    }

    fn defect(&self, servers: &Servers, server: usize, report: &Report) -> Option<&'static str> {
        if report.directives.on != (self.wants_mode && !self.spec.is_control) {
            return Some("has the wrong value of 'lossless'");
        }
        let primary = report.primary().unwrap_or(server);
        if !report.directives.on || servers.is_empty_primary(primary) {
            return None;
        }
        if primary != server {
            let shard = servers.reports[primary].as_ref().and_then(Report::shard);
            let is_in_sync = report.is_set("lossless_in_sync") && report.shard() == shard;
            return (!is_in_sync).then_some("is not in sync");
        }
        let replicas =
            servers.reporting().filter(|(_, other)| other.primary() == Some(server)).count();
        let is_changing = report.is_set("lossless_witness_change") || report.has_replaced_witness();
        if !report.is_set("lossless_serving") {
            Some("does not serve")
        } else if report.field("lossless_copies") != Some(&(1 + replicas).to_string()) {
            Some("has another in-sync set than its replicas")
        } else if is_changing || !self.has_wanted_witnesses(report) {
            Some("has not finished changing its witnesses")
        } else {
            None
        }
    }
}

/// Outside a cluster, enabling the mode on two primaries would found two shards.
fn may_enable(servers: &Servers, server: usize, report: &Report) -> bool {
    match (&servers.processes[server].view, report.primary()) {
        (Some(_), None) => true,
        (Some(_), Some(primary)) => servers.is_empty_primary(primary),
        (None, _) => only_primary(servers) == Some(server),
    }
}

/// The primary, if all servers report and all others replicate from it.
fn only_primary(servers: &Servers) -> Option<usize> {
    let (primary, _) = servers.reporting().find(|(_, report)| report.primary().is_none())?;
    let replicas = servers.reporting().filter(|(_, report)| report.primary() == Some(primary));
    (replicas.count() + 1 == servers.count()).then_some(primary)
}
