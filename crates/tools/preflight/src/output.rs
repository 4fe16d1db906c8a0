//! Formats a report as text or JSON.

use crate::report::{Check, Finding, Occurrences, Report, Severity, Verdict};
use client::table::{self, align, plural};
use serde_json::{Value, json};
use wire::words;

/// Each severity with its heading and its JSON key.
const SECTIONS: [(Severity, &str, &str); 4] = [
    (Severity::Blocker, "Blockers", "blockers"),
    (Severity::NotChecked, "Not checked", "not_checked"),
    (Severity::Warning, "Warnings", "warnings"),
    (Severity::Note, "Notes", "notes"),
];

/// A key or a value in quotes, escaped as by redis-cli, and truncated if it is long.
pub(crate) fn quoted(bytes: &[u8]) -> String {
    const MAX_BYTES: usize = 100;
    let mut out = Vec::new();
    words::quote(&bytes[..bytes.len().min(MAX_BYTES)], &mut out);
    String::from_utf8_lossy(&out).into_owned() + if bytes.len() > MAX_BYTES { "..." } else { "" }
}

pub(crate) fn json(report: &Report) -> Value {
    let nodes = report.nodes.iter().map(|node| {
        json!({
            "address": node.address,
            "product": node.product,
            "version": node.version,
            "role": node.role,
            "keys": node.keys,
            "keys_scanned": node.keys_scanned,
        })
    });
    let verdict = match report.verdict() {
        Verdict::Ready => "ready",
        Verdict::Blocked => "blocked",
        Verdict::Incomplete => "incomplete",
    };
    let mut out =
        json!({"verdict": verdict, "sampled": report.sampled, "nodes": Value::from_iter(nodes)});
    for (severity, _, key) in SECTIONS {
        out[key] =
            Value::from_iter(report.of(severity).into_iter().map(|(finding, occurrences)| {
                json!({
                    "check": finding.check.name(),
                    "subject": finding.subject,
                    "message": finding.message,
                    "count": (occurrences.count > 0).then_some(occurrences.count),
                    "examples": occurrences.examples,
                    "nodes": occurrences.nodes,
                    "next_step": finding.next_step,
                })
            }));
    }
    out
}

pub(crate) fn text(report: &Report) -> String {
    let nodes = report.nodes.iter().map(|node| {
        let scanned = format!("{} of {} scanned", node.keys_scanned, plural(node.keys, "key"));
        let product = format!("{} {}", node.product, node.version);
        [node.address.clone(), product, node.role.to_string(), scanned]
    });
    let mut sections = vec![("Nodes", align(&nodes.collect::<Vec<_>>()))];
    sections.extend(SECTIONS.map(|(severity, title, _)| (title, section(&report.of(severity)))));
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
