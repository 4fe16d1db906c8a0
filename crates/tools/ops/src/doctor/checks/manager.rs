//! What the manager of a deployment with the `deployment-*` directives is doing, or waiting for.

use super::{Report, Severity};
use survey::Node;

/// Reports the manager's sentence, or else that of the first server that has one.
pub(super) fn check(report: &mut Report<'_>) {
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
    let (state, remedy) = match field("deployment_state") {
        _ if !reading.is_member() => {
            ("has not formed", "It forms by itself once that has changed.")
        }
        Some("waiting") => ("is waiting", "The manager continues once that has changed."),
        _ => ("is changing", "Wait. To stop the manager, set deployment-paused yes on any server."),
    };
    let is_down = !deployment.serving().any(|shard| deployment.is_served(shard));
    let message = format!("Deployment '{name}' {state}: {step}.");
    report.add("deployment", Severity::critical_if(is_down), message, remedy);
}
