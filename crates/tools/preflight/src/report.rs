//! The result of an inspection: the nodes, and the findings merged across them.

use client::{Code, Error};
use serde::Serialize;
use std::collections::BTreeMap;

/// How many example keys a finding lists.
pub(crate) const MAX_EXAMPLES: usize = 3;

/// How a finding affects the migration, most serious first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Severity {
    Blocker,
    NotChecked,
    Warning,
    Note,
}

/// The check that made a finding.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Check {
    Node,
    Commands,
    Keys,
    Modules,
    Users,
    Settings,
}

impl Check {
    /// Its name in both output formats.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Check::Node => "node",
            Check::Commands => "commands",
            Check::Keys => "keys",
            Check::Modules => "modules",
            Check::Users => "users",
            Check::Settings => "settings",
        }
    }
}

/// One result of a check. The field order sorts findings that share a next step together.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Finding {
    pub(crate) severity: Severity,
    pub(crate) check: Check,
    pub(crate) next_step: &'static str,
    /// The command, type, module, user or directive.
    pub(crate) subject: String,
    pub(crate) message: String,
}

impl Check {
    /// A finding of this check.
    pub(crate) fn finding(
        self,
        severity: Severity,
        subject: impl Into<String>,
        message: impl Into<String>,
        next_step: &'static str,
    ) -> Finding {
        let (subject, message) = (subject.into(), message.into());
        Finding { severity, check: self, next_step, subject, message }
    }

    /// The finding for a request of this check that failed.
    pub(crate) fn failed(self, request: &str, error: &Error) -> Finding {
        let next_step = if error.is_authentication() {
            "Give a valid password with -a, --askpass or REDISCLI_AUTH, and any user with --user."
        } else if error.is(Code::NoPerm) {
            "Run preflight again as a user that may run this command on all keys (--user)."
        } else if error.is(Code::UnknownCommand) {
            "The command is renamed or disabled. Make it available, or do this check by hand."
        } else {
            "Run preflight again when the node is serving, with --tls if it uses TLS."
        };
        // Without the address, so that the same failure on several nodes is one finding.
        let message = match error {
            Error::Connect(_, error) | Error::Io(_, error) => client::reason(error),
            other => other.cause(),
        };
        self.finding(Severity::NotChecked, request, message.trim_end(), next_step)
    }
}

/// Where a finding applies, and how often.
#[derive(Default)]
pub(crate) struct Occurrences {
    pub(crate) nodes: Vec<String>,
    /// Calls for a command, and otherwise keys; 0 if the finding counts nothing.
    pub(crate) count: u64,
    /// Key names, quoted and escaped.
    pub(crate) examples: Vec<String>,
}

/// A node that answered.
#[derive(Serialize)]
pub(crate) struct Node {
    pub(crate) address: String,
    pub(crate) product: &'static str,
    pub(crate) version: String,
    pub(crate) role: &'static str,
    pub(crate) keys: u64,
    pub(crate) keys_scanned: u64,
}

/// The overall result.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Verdict {
    Ready,
    Blocked,
    /// No blocker was found, but a check could not run.
    Incomplete,
}

/// Everything that an inspection found.
#[derive(Default)]
pub(crate) struct Report {
    pub(crate) nodes: Vec<Node>,
    pub(crate) findings: BTreeMap<Finding, Occurrences>,
    /// `--sample` left keys unexamined.
    pub(crate) sampled: bool,
}

impl Report {
    /// Records a finding on a node, and returns its totals for the caller to add to.
    pub(crate) fn add(&mut self, node: &str, finding: Finding) -> &mut Occurrences {
        let occurrences = self.findings.entry(finding).or_default();
        if !occurrences.nodes.iter().any(|known| known == node) {
            occurrences.nodes.push(node.to_string());
        }
        occurrences
    }

    /// The findings of one severity.
    pub(crate) fn of(&self, severity: Severity) -> Vec<(&Finding, &Occurrences)> {
        self.findings.iter().filter(|(finding, _)| finding.severity == severity).collect()
    }

    pub(crate) fn verdict(&self) -> Verdict {
        match self.findings.keys().map(|finding| finding.severity).min() {
            Some(Severity::Blocker) => Verdict::Blocked,
            Some(Severity::NotChecked) => Verdict::Incomplete,
            _ => Verdict::Ready,
        }
    }
}
