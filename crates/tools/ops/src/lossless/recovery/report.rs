//! Shows a recovery plan as text or JSON.

use super::Situation;
use client::table::align;
use disaster_recovery::{Action, Server, ShardPlan};
use serde::Serialize;
use std::collections::BTreeMap;
use survey::{Deployment, Kind, Shard};

const NO_TERM: &str = "It has the highest offset. No file records a term, so a replaced primary \
                       may look better than its successor.";
const REPLACED: &str = "all writes since a change of the witnesses that these servers have \
                        missed. Other servers have probably replaced them. If any of those can be \
                        started, do that instead: after this recovery, both sides would accept \
                        writes.";

#[derive(Serialize)]
struct ReportJson<'r> {
    applied: bool,
    shards: Vec<ShardJson<'r>>,
}

#[derive(Serialize)]
struct ShardJson<'r> {
    name: &'r str,
    state: &'r str,
    copies: Vec<CopyJson<'r>>,
    unreachable: Vec<&'r str>,
    action: Option<&'static str>,
    keep: Option<&'r str>,
    reason: Option<String>,
    missing: Option<String>,
    may_lose_writes: bool,
    plan: String,
}

#[derive(Serialize)]
struct CopyJson<'r> {
    server: &'r str,
    role: &'static str,
    term: Option<u64>,
    in_sync: bool,
    offset: u64,
    keys: u64,
}

/// The plan for an operator.
pub(super) fn lines(situation: &Situation) -> Vec<String> {
    let Situation { deployment, plan, .. } = situation;
    let mut lines: Vec<String> = shards(situation).flat_map(|shard| shard.lines()).collect();
    lines.extend(shards_without_servers(deployment));
    let lost = deployment.nodes.iter().filter(|node| {
        !plan.steps.is_empty() && node.id.as_ref().is_some_and(|id| plan.given_up.contains(id))
    });
    let lost: Vec<String> = lost.map(|node| node.name()).collect();
    if !lost.is_empty() {
        lines.push(format!("Plan: the cluster forgets {} for good.", lost.join(", ")));
    }
    if lines.is_empty() {
        lines.push("No lossless shard is down.".into());
    }
    if plan.shards.is_empty() && !plan.steps.is_empty() {
        lines.push(
            "Plan: complete an earlier recovery on the servers that it has not reached.".into(),
        );
    }
    lines
}

/// The plans of the shards, for a script.
pub(super) fn json(situation: &Situation, is_applied: bool) -> String {
    let reports = Vec::from_iter(shards(situation));
    let shards = reports.iter().map(ShardReport::json).collect();
    client::json::pretty(&ReportJson { applied: is_applied, shards })
}

/// A sentence for each shard of a cluster that no plan can cover.
pub(super) fn shards_without_servers(deployment: &Deployment) -> Vec<String> {
    let shards = deployment.serving().filter(|_| deployment.kind == Kind::Cluster);
    let gone =
        shards.filter(|shard| shard.servers().all(|index| deployment.nodes[index].is_down()));
    let sentence = |name| {
        format!(
            "Shard {name} has no running server that the cluster knows. Start one first if you \
             can, and add it with CLUSTER MEET if the cluster has forgotten it: a recovery may \
             give up these servers for good. If all are gone, holdfast cluster fix \
             --fix-with-unreachable-masters assigns its slots again, without their keys."
        )
    };
    gone.map(|shard| sentence(&shard.name)).collect()
}

/// The shards of the survey in which a plan's copies are.
fn surveyed<'s>(situation: &'s Situation, plan: &ShardPlan) -> Vec<&'s Shard> {
    let Situation { deployment, nodes, .. } = situation;
    let found = plan.copies.iter().filter_map(|index| deployment.find(&nodes[*index].address));
    found.filter_map(|node| deployment.shard_of(node)).collect()
}

/// The name of a shard in reports.
pub(super) fn name(situation: &Situation, plan: &ShardPlan) -> String {
    let shards = surveyed(situation, plan);
    match shards.iter().find(|shard| situation.deployment.has_keyspace(shard)) {
        Some(shard) => shard.name.clone(),
        None => situation.servers[plan.copies[0]].name.clone(),
    }
}

/// A shard's servers that cannot be read, each with whether it was in the last in-sync set.
pub(super) fn unreachable(situation: &Situation, plan: &ShardPlan) -> BTreeMap<String, bool> {
    let Situation { deployment, nodes, servers, .. } = situation;
    let listed = servers[plan.newest].shard.as_ref().map_or(&[][..], |shard| &shard.copies);
    let known = surveyed(situation, plan).into_iter().flat_map(Shard::servers);
    let known = known.map(|index| &deployment.nodes[index]);
    let unlisted =
        known.filter(|node| node.error.is_some() && !listed.iter().any(|copy| node.is_at(copy)));
    let running = plan.copies.iter().chain(&plan.outsiders).map(|index| &nodes[*index]);
    let running: Vec<_> = running.collect();
    let absent = listed.iter().filter(|copy| !running.iter().any(|node| node.is_at(copy)));
    let absent = absent.map(|copy| (survey::name(copy), true));
    unlisted.map(|node| (node.name(), false)).chain(absent).collect()
}

/// The plans in the order of the survey.
fn shards(situation: &Situation) -> impl Iterator<Item = ShardReport<'_>> {
    let report = |plan| ShardReport {
        plan,
        servers: &situation.servers,
        name: name(situation, plan),
        unreachable: unreachable(situation, plan),
    };
    let mut reports: Vec<ShardReport<'_>> = situation.plan.shards.iter().map(report).collect();
    let surveyed = &situation.deployment.shards;
    reports.sort_by_key(|report| surveyed.iter().position(|shard| shard.name == report.name));
    reports.into_iter()
}

struct ShardReport<'s> {
    plan: &'s ShardPlan,
    servers: &'s [Server],
    name: String,
    unreachable: BTreeMap<String, bool>,
}

fn role(server: &Server) -> &'static str {
    if server.is_primary { "primary" } else { "replica" }
}

fn data_term(server: &Server) -> u64 {
    server.shard.as_ref().map_or(0, |shard| shard.data_term)
}

impl ShardReport<'_> {
    fn chosen(&self) -> &Server {
        &self.servers[self.plan.chosen]
    }

    fn state(&self) -> &str {
        self.servers[self.plan.newest].state.as_deref().unwrap_or_default()
    }

    /// Whether a copy has been chosen to replace the others.
    fn has_choice(&self) -> bool {
        !matches!(self.plan.action, Action::None(_) | Action::Complete)
    }

    fn lines(&self) -> Vec<String> {
        let mut rows =
            vec![["server", "role", "in sync", "term", "offset", "keys"].map(String::from)];
        rows.extend(self.plan.copies.iter().map(|index| self.row(*index)));
        for outsider in self.plan.outsiders.iter().map(|index| &self.servers[*index]) {
            let keys = outsider.keys.to_string();
            rows.push(
                [&outsider.name, "not in the shard", "no", "-", "-", &keys].map(String::from),
            );
        }
        for (name, is_listed) in &self.unreachable {
            let in_sync = if *is_listed { "last known" } else { "no" };
            rows.push([name, "unreachable", in_sync, "-", "-", "-"].map(String::from));
        }
        let mut lines = vec![format!("Shard {} is {}.", self.name, self.state())];
        lines.extend(align(&rows).into_iter().map(|line| format!("  {line}")));
        if self.has_choice() {
            lines.push(format!("Copy to keep: {}. {}", self.chosen().name, self.reason()));
            lines.push(format!("May be missing: {}", self.missing()));
        }
        lines.extend([format!("Plan: {}", self.steps()), String::new()]);
        lines
    }

    fn row(&self, index: usize) -> [String; 6] {
        let (server, newest) = (&self.servers[index], &self.servers[self.plan.newest]);
        let in_sync = if !self.plan.in_sync.contains(&index) {
            "no"
        } else if newest.shard.as_ref().is_some_and(|shard| shard.has_witness_majority) {
            "yes"
        } else {
            "last known"
        };
        let role = if self.plan.superseded.contains(&index) { "superseded" } else { role(server) };
        let term = data_term(server);
        [
            server.name.clone(),
            role.into(),
            in_sync.into(),
            if term == 0 { "-".into() } else { term.to_string() },
            server.offset.to_string(),
            server.keys.to_string(),
        ]
    }

    fn json(&self) -> ShardJson<'_> {
        let copy = |index: &usize| {
            let server = &self.servers[*index];
            let term = Some(data_term(server)).filter(|term| *term > 0);
            CopyJson {
                server: &server.name,
                role: role(server),
                term,
                in_sync: self.plan.in_sync.contains(index),
                offset: server.offset,
                keys: server.keys,
            }
        };
        let action = match self.plan.action {
            Action::Promote => Some("promote"),
            Action::Takeover => Some("takeover"),
            // Scripts know the action of --witnesses-lost by this name.
            Action::NewGeneration => Some("forget"),
            Action::Complete => Some("complete"),
            Action::None(_) => None,
        };
        ShardJson {
            name: &self.name,
            state: self.state(),
            copies: Vec::from_iter(self.plan.copies.iter().map(copy)),
            unreachable: Vec::from_iter(self.unreachable.keys().map(String::as_str)),
            action,
            keep: action.map(|_| self.chosen().name.as_str()),
            reason: self.has_choice().then(|| self.reason()),
            missing: self.has_choice().then(|| self.missing()),
            may_lose_writes: action.is_some() && self.plan.action != Action::Promote,
            plan: self.steps(),
        }
    }

    /// Why the copy was chosen.
    fn reason(&self) -> String {
        let (plan, chosen) = (self.plan, self.chosen());
        let (best, term) = (plan.copies[0], data_term(chosen));
        let mut copies = plan.copies.iter().map(|index| &self.servers[*index]);
        if plan.progress(best, self.servers) > plan.progress(plan.chosen, self.servers) {
            format!("--keep names it, although {} is better.", self.servers[best].name)
        } else if plan.chosen != best {
            "--keep names it.".into()
        } else if plan.in_sync.contains(&plan.chosen) {
            "It is in the last known in-sync set.".into()
        } else if plan.copies.len() == 1 {
            "It is the only one that is running.".into()
        } else if chosen.offset == 0 {
            "No server has any data of the shard.".into()
        } else if term == 0 {
            NO_TERM.into()
        } else if let Some(other) = copies.find(|other| other.offset > chosen.offset) {
            format!(
                "Its data is from term {term}. The higher offset of {} is from an earlier term, \
                 and counts writes that were never acknowledged.",
                other.name
            )
        } else {
            format!("It has the highest offset in term {term}, the latest of any copy.")
        }
    }

    /// Which acknowledged writes the copy may lack.
    fn missing(&self) -> String {
        let (chosen, is_in_sync) = (self.chosen(), self.plan.in_sync.contains(&self.plan.chosen));
        let (offset, term) = (chosen.offset, data_term(chosen));
        let newest = self.servers[self.plan.newest].shard.as_ref();
        let last = newest.map_or(0, |shard| shard.term);
        let mut text = if self.plan.action == Action::Promote {
            return "nothing.".into();
        } else if newest.is_some_and(|shard| shard.has_outdated_witnesses) {
            return REPLACED.into();
        } else if is_in_sync && chosen.shard.as_ref().is_some_and(|shard| shard.is_uncompared) {
            format!(
                "the writes after offset {offset}, if this server's files are from a snapshot, or \
                 another server has continued without it."
            )
        } else if is_in_sync && chosen.is_primary {
            "nothing, unless another primary has been elected that no running server knows of."
                .into()
        } else if is_in_sync {
            format!(
                "the writes after offset {offset}. If this replica was disconnected first, its \
                 primary may have continued without it."
            )
        } else if offset == 0 {
            "all writes.".into()
        } else if term > 0 && term < last {
            format!(
                "the writes after offset {offset} of term {term}, and all writes up to term {last}."
            )
        } else {
            format!("the writes after offset {offset}, such as those that had not reached a disk.")
        };
        let listed = self.unreachable.iter().filter(|(_, is_listed)| **is_listed);
        let listed: Vec<&str> = listed.map(|(name, _)| name.as_str()).collect();
        if !listed.is_empty() {
            text += &format!(" If {} can be started, do that first.", listed.join(" or "));
        }
        text
    }

    fn steps(&self) -> String {
        let chosen = &self.chosen().name;
        match &self.plan.action {
            Action::Promote => format!("the witnesses elect {chosen}."),
            Action::Takeover => format!(
                "{chosen} becomes the primary, and the other servers replace their data with its \
                 own."
            ),
            Action::NewGeneration => format!(
                "{chosen} starts a new generation, as its primary and only witness. The \
                 unreachable servers are given up: they stop serving when they reach the new \
                 generation."
            ),
            Action::Complete => format!(
                "the superseded servers become replicas of {chosen}. Those that have writes which \
                 it lacks first save their data to a file."
            ),
            Action::None(reason) => format!("none. {}.", reason.trim_end().trim_end_matches('.')),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use disaster_recovery::{Choices, Plan};

    #[test]
    fn a_former_primary_whose_witnesses_have_been_replaced_may_miss_all_later_writes() {
        for (outdated, expected) in [(0, "nothing, unless"), (1, "all writes since a change")] {
            let info = format!(
                "role:master master_repl_offset:9 lossless:blocked lossless_shard:a \
                 lossless_term:2 lossless_data_term:2 lossless_in_sync:1 lossless_witnesses:3 \
                 lossless_witnesses_reachable:1 lossless_witnesses_outdated:{outdated}"
            );
            let servers = [Server::read("a:1".into(), Vec::new(), &info.replace(' ', "\r\n"), "")];
            let plan = Plan::new(&servers, Choices { keep: None, witnesses_lost: true }, 1);
            let (plan, name, unreachable) = (&plan.shards[0], "a:1".into(), BTreeMap::new());
            let missing = ShardReport { plan, servers: &servers, name, unreachable }.missing();
            assert!(missing.starts_with(expected), "{missing}");
        }
    }
}
