//! Users and passwords that work only until a failover, a redirect or a reconnection.

use super::{Report, Severity};
use std::collections::BTreeSet;
use survey::{AccessRules, Deployment, Kind, Shard};

/// The most users that are reported one by one.
const MAX_USERS: usize = 5;

pub(super) fn check(report: &mut Report<'_>) {
    let deployment = report.deployment;
    match deployment.kind {
        Kind::Cluster => users(report, deployment.shards.iter().flat_map(Shard::servers)),
        _ => deployment.shards.iter().for_each(|shard| users(report, shard.servers())),
    }
    deployment.shards.iter().for_each(|shard| replication_logins(report, shard));
}

fn rules(deployment: &Deployment, node: usize) -> Option<&AccessRules> {
    Some(&deployment.nodes[node].reading()?.access)
}

/// Users are not replicated, so each of these servers needs its own copy.
fn users(report: &mut Report<'_>, servers: impl Iterator<Item = usize>) {
    let deployment = report.deployment;
    let known = servers.filter_map(|node| Some((node, &rules(deployment, node)?.users)));
    let known: Vec<_> = known.filter(|(_, users)| !users.is_empty()).collect();
    let product =
        |node: usize| deployment.nodes[node].reading().map(|reading| reading.info.product());
    // Other products and versions word the same permissions differently.
    let is_mixed = known.windows(2).any(|pair| product(pair[0].0) != product(pair[1].0));
    let is_compared = |rule: &&String| {
        !is_mixed || rule.starts_with('#') || ["on", "off", "nopass"].contains(&rule.as_str())
    };
    let finding = |name: &String| {
        let lacking = known.iter().filter(|(_, users)| !users.contains_key(name));
        let lacking: Vec<usize> = lacking.map(|(node, _)| *node).collect();
        if !lacking.is_empty() {
            return Some(format!("User '{name}' does not exist on {}.", report.names(&lacking)));
        }
        let compared = |at: usize| known[at].1[name].iter().filter(is_compared);
        let others = (1..known.len()).filter(|at| !compared(*at).eq(compared(0)));
        let others: Vec<usize> = others.map(|at| known[at].0).collect();
        (!others.is_empty()).then(|| {
            let (first, others) = (report.name(known[0].0), report.names(&others));
            format!("User '{name}' has other passwords or rules on {others} than on {first}.")
        })
    };
    let names: BTreeSet<&String> = known.iter().flat_map(|(_, users)| users.keys()).collect();
    let mut findings: Vec<String> = names.into_iter().filter_map(finding).collect();
    if let rest @ 2.. = findings.len().saturating_sub(MAX_USERS) {
        findings.truncate(MAX_USERS);
        findings.push(format!("{rest} more users differ between these servers."));
    }
    let shares_settings = |node: &survey::Node| {
        node.reading().is_none_or(|reading| reading.info.field("deployment_settings").is_some())
    };
    let remedy = if deployment.is_declared() && deployment.nodes.iter().all(shares_settings) {
        "Send ACL SETUSER or ACL DELUSER to a proxy port, which applies it to every server."
    } else {
        "Users are not replicated. Run the same ACL SETUSER on every server, also on replicas, and \
         save it with ACL SAVE or CONFIG REWRITE."
    };
    for finding in findings {
        report.add("acl", Severity::Warning, finding, remedy);
    }
}

/// A link that is up has authenticated earlier, and any server may become the primary.
fn replication_logins(report: &mut Report<'_>, shard: &Shard) {
    let deployment = report.deployment;
    let is_rejected = |node: usize, by: usize| {
        let both = rules(deployment, by).zip(rules(deployment, node));
        node != by && both.is_some_and(|(server, replica)| server.rejects(replica))
    };
    let rejected = shard.servers().filter(|node| shard.servers().any(|by| is_rejected(*node, by)));
    let rejected: Vec<usize> = rejected.collect();
    if !rejected.is_empty() {
        let message = format!(
            "Another server of the shard rejects the masteruser or masterauth of {}. Replication \
             stops at the next reconnection or failover.",
            report.names(&rejected)
        );
        let remedy = "Set them to a user and password that every server of the shard accepts.";
        report.add("masterauth", Severity::Warning, message, remedy);
    }
}
