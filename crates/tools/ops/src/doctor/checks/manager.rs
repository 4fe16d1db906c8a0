//! What the manager of a deployment with the `deployment-*` directives is doing or waiting for,
//! and whether the servers follow its settings.

use super::{Report, Severity};
use survey::{Node, Reading};

const NOT_JOINED: &str = "The server joins by itself once that has changed. If holdfast lossless \
                          enable was interrupted, run it again. If the server replaces one of a \
                          running deployment, run doctor with the address of another server.";
const PAUSED: &str = "If holdfast lossless disable was interrupted, run it again. Otherwise set \
                      deployment-paused no when the manager may continue.";

pub(super) fn check(report: &mut Report<'_>) {
    step(report);
    settings(report);
}

/// Reports the servers that do not follow the deployment's settings or its hash seed.
fn settings(report: &mut Report<'_>) {
    let nodes = &report.deployment.nodes;
    let field = |node: usize, name| nodes[node].reading()?.info.field(name);
    let version = |node: usize| nodes[node].reading()?.info.number("deployment_settings_version");
    let latest = (0..nodes.len()).filter_map(version).max();
    let behind: Vec<usize> = (0..nodes.len())
        .filter(|node| version(*node).is_some() && version(*node) < latest)
        .collect();
    if !behind.is_empty() {
        let message =
            format!("The deployment's latest settings are missing on {}.", report.names(&behind));
        let remedy = "If this persists, check that the servers reach each other, and have the \
                      permission deployment|merge.";
        report.add("settings", Severity::Warning, message, remedy);
    }
    for node in 0..nodes.len() {
        let Some(names) = field(node, "deployment_settings_differing") else { continue };
        let message =
            format!("{} does not follow the deployment's setting of: {names}.", report.name(node));
        let remedy = "Its files or a command on its client port have changed that. Send the \
                      setting to a proxy port again, or remove it with DEPLOYMENT SETTINGS DROP.";
        report.add("settings", Severity::Warning, message, remedy);
    }
    let own = nodes.iter().filter(|node| node.reading().is_some_and(Reading::has_own_hash_seed));
    let own = Vec::from_iter(own.map(Node::name));
    if !own.is_empty() {
        let message = format!(
            "The keys on {} were loaded without the deployment's hash seed, so they cannot be \
             compared with other copies, and a SCAN across a failover can miss some.",
            own.join(", ")
        );
        report.add(
            "hash-seed",
            Severity::Warning,
            message,
            "Restart these servers, one at a time.",
        );
    }
}

/// Reports the manager's sentence, or else that of the first server that has one.
fn step(report: &mut Report<'_>) {
    let deployment = report.deployment;
    let readings =
        deployment.nodes.iter().filter_map(Node::reading).filter(|reading| reading.is_declared());
    let Some(reading) = readings.min_by_key(|reading| {
        let field = |name| reading.info.field(name);
        (field("deployment_manager").is_none(), field("deployment_state") != Some("waiting"))
    }) else {
        return;
    };
    let field = |name| reading.info.field(name);
    let (Some(name), Some(step)) = (field("deployment_name"), field("deployment_step")) else {
        return;
    };
    let is_paused = deployment.nodes.iter().filter_map(Node::reading).any(Reading::pauses_manager);
    let (state, remedy) = match field("deployment_state") {
        // A server that has not joined lists no peer, so it cannot show whether the others serve.
        _ if !reading.is_member() => ("has not admitted this server yet", NOT_JOINED),
        Some("waiting") if is_paused => ("is waiting", PAUSED),
        Some("waiting") => ("is waiting", "Correct that problem. The manager then continues."),
        _ => ("is changing", "Wait. To stop the manager, set deployment-paused yes on any server."),
    };
    let is_down = !deployment.serving().any(|shard| deployment.is_served(shard));
    let message = format!("Deployment '{name}' {state}: {step}.");
    report.add("deployment", Severity::critical_if(is_down), message, remedy);
}
