//! Compares the commands that a server has executed with Holdfast's command table.

use crate::report::{Check, Finding, Report, Severity};
use client::info::{Info, number};
use wire::command::{Group, flag, lookup, lookup_sub};

/// Administrative commands that Holdfast's table does not describe.
const ADMINISTRATIVE: [&str; 3] = ["backup", "module", "trimslots"];

pub(crate) fn check(info: &Info, node: &str, report: &mut Report) {
    for (name, statistics) in info.with_prefix("cmdstat_") {
        let calls = number(statistics, "calls");
        if let Some(finding) = assess(&name.to_ascii_lowercase()).filter(|_| calls > 0) {
            report.add(node, finding).count += calls;
        }
    }
}

/// The finding for a name such as `get` or `config|get`, if Holdfast lacks the command.
fn assess(name: &str) -> Option<Finding> {
    let (first, second) = name.split_once('|').map_or((name, None), |(a, b)| (a, Some(b)));
    let parent = lookup(first.as_bytes());
    let command = match second {
        Some(second) => parent.and_then(|parent| lookup_sub(parent, second.as_bytes())),
        None => parent,
    };
    if command.is_some_and(|command| command.implemented) {
        return None;
    }
    let administrative = ADMINISTRATIVE.contains(&first)
        || command.is_some_and(|command| command.flags.has(flag::ADMIN))
        || parent.is_some_and(|parent| matches!(parent.group, Group::Server | Group::Cluster));
    let (severity, next_step) = if administrative {
        (Severity::Warning, "Check the scripts and monitoring tools that call it.")
    } else {
        (
            Severity::Blocker,
            "Remove it from the application. Calls count until a restart or CONFIG RESETSTAT.",
        )
    };
    let subject = name.to_ascii_uppercase().replace('|', " ");
    Some(Check::Commands.finding(severity, subject, "not implemented", next_step))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_missing_application_commands_are_blockers() {
        for (name, severity) in [
            ("get", None),
            ("config", None),
            ("config|get", None),
            ("acl|list", None),
            ("json.set", None),
            ("ft.sugadd", Some(Severity::Blocker)),
            ("xinfo|future", Some(Severity::Blocker)),
            ("cluster|future", Some(Severity::Warning)),
            ("backup|start", Some(Severity::Warning)),
        ] {
            assert_eq!(assess(name).map(|finding| finding.severity), severity, "{name}");
        }
    }
}
