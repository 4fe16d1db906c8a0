//! Formats a report as text or JSON.

use crate::report::{Check, Finding, Node, Occurrences, Report, Severity, Verdict};
use client::table::{self, align, plural};
use serde::Serialize;
use wire::words;

/// Each severity with its heading.
const SECTIONS: [(Severity, &str); 4] = [
    (Severity::Blocker, "Blockers"),
    (Severity::NotChecked, "Not checked"),
    (Severity::Warning, "Warnings"),
    (Severity::Note, "Notes"),
];

#[derive(Serialize)]
struct ReportJson<'r> {
    verdict: Verdict,
    sampled: bool,
    nodes: &'r [Node],
    blockers: Vec<FindingJson<'r>>,
    not_checked: Vec<FindingJson<'r>>,
    warnings: Vec<FindingJson<'r>>,
    notes: Vec<FindingJson<'r>>,
}

#[derive(Serialize)]
struct FindingJson<'r> {
    check: &'r str,
    subject: &'r str,
    message: &'r str,
    count: Option<u64>,
    examples: &'r [String],
    nodes: &'r [String],
    next_step: &'r str,
}

/// A key or a value in quotes, escaped as by redis-cli, and truncated if it is long.
pub(crate) fn quoted(bytes: &[u8]) -> String {
    const MAX_BYTES: usize = 100;
    let mut out = Vec::new();
    words::quote(&bytes[..bytes.len().min(MAX_BYTES)], &mut out);
    String::from_utf8_lossy(&out).into_owned() + if bytes.len() > MAX_BYTES { "..." } else { "" }
}

pub(crate) fn json(report: &Report) -> String {
    let findings = |severity| report.of(severity).into_iter().map(finding_json).collect();
    client::json::pretty(&ReportJson {
        verdict: report.verdict(),
        sampled: report.sampled,
        nodes: &report.nodes,
        blockers: findings(Severity::Blocker),
        not_checked: findings(Severity::NotChecked),
        warnings: findings(Severity::Warning),
        notes: findings(Severity::Note),
    })
}

fn finding_json<'r>((finding, occurrences): (&'r Finding, &'r Occurrences)) -> FindingJson<'r> {
    FindingJson {
        check: finding.check.name(),
        subject: &finding.subject,
        message: &finding.message,
        count: (occurrences.count > 0).then_some(occurrences.count),
        examples: &occurrences.examples,
        nodes: &occurrences.nodes,
        next_step: finding.next_step,
    }
}

pub(crate) fn text(report: &Report) -> String {
    let nodes = report.nodes.iter().map(|node| {
        let scanned = format!("{} of {} scanned", node.keys_scanned, plural(node.keys, "key"));
        let product = format!("{} {}", node.product, node.version);
        [node.address.clone(), product, node.role.to_string(), scanned]
    });
    let mut sections = vec![("Nodes", align(&nodes.collect::<Vec<_>>()))];
    sections.extend(SECTIONS.map(|(severity, title)| (title, section(&report.of(severity)))));
    table::sections(&sections) + &verdict(report) + "\n"
}

/// One row per finding. Adjacent findings share the lines for their nodes and next step.
fn section(findings: &[(&Finding, &Occurrences)]) -> Vec<String> {
    let rows = findings.iter().map(|(finding, Occurrences { count, examples, .. })| {
        let mut message = finding.message.clone();
        if *count > 0 {
            let unit = if finding.check == Check::Commands { "call" } else { "key" };
            message += &format!(" ({})", plural(*count, unit));
        }
        if !examples.is_empty() {
            message += &format!(", such as {}", examples.join(", "));
        }
        [finding.check.name().to_string(), finding.subject.clone(), message]
    });
    let mut rows = align(&rows.collect::<Vec<_>>()).into_iter();
    let mut lines = Vec::new();
    for group in findings.chunk_by(|a, b| a.0.next_step == b.0.next_step && a.1.nodes == b.1.nodes)
    {
        let (finding, occurrences) = group[0];
        lines.extend(rows.by_ref().take(group.len()));
        lines.push(format!("    Nodes:     {}", occurrences.nodes.join(", ")));
        lines.push(format!("    Next step: {}", finding.next_step));
    }
    lines
}

fn verdict(report: &Report) -> String {
    let count = |severity| report.of(severity).len() as u64;
    let mut line = format!(
        "{}: {}, {}",
        match report.verdict() {
            Verdict::Ready => "Ready to migrate",
            Verdict::Blocked => "Not ready",
            Verdict::Incomplete => "Incomplete",
        },
        plural(count(Severity::Blocker), "blocker"),
        plural(count(Severity::Warning), "warning"),
    );
    if count(Severity::NotChecked) > 0 {
        line += &format!(", {} not checked", count(Severity::NotChecked));
    }
    line + if report.sampled { "; only a sample of the keys was scanned." } else { "." }
}
