//! What happened in a scenario: a timeline for readers, and an outline for the golden files.

use crate::deployment::Deployment;
use sim::Entry;
use std::collections::BTreeMap;
use std::fmt::Write;

/// What happened since the cluster was formed: what servers logged, what was done, what was
/// shown. Nodes go by their numbers.
pub(super) fn timeline(d: &Deployment) -> String {
    let names = (0..d.servers.len()).map(|number| (d.name(number), number.to_string())).collect();
    let entries = d.world.transcript().iter().filter(|entry| entry.time >= d.formed);
    let lines = entries.filter_map(|entry| line(entry, d)).map(|line| name_nodes(&line, &names));
    lines.map(|line| line + "\n").collect()
}

/// A line for a reader, if the entry is worth one.
fn line(entry: &Entry, d: &Deployment) -> Option<String> {
    let millis = (entry.time - d.formed) / 1_000_000;
    let (secs, millis) = (millis / 1000, millis % 1000);
    if entry.host.is_empty() {
        let text = match entry.text.strip_prefix("| ") {
            Some(row) => format!("         | {row}"),
            None => format!("{secs:4}.{millis:03} {}", entry.text.strip_prefix("* ")?),
        };
        return Some(text);
    }
    let (machine, text) = entry.text.strip_prefix("machine ")?.split_once(' ')?;
    let (level, text) = text.split_once(": ")?;
    let server: usize = entry.host.strip_prefix('s')?.parse().ok()?;
    let part = if machine.parse() == Ok(d.servers[server].node.0) { "data" } else { "bus " };
    matches!(level, "Notice" | "Warning")
        .then(|| format!("{secs:4}.{millis:03}   {server} {part} {text}"))
}

/// Puts numbers for nodes' names, and the first digits for other long ones.
fn name_nodes(line: &str, names: &BTreeMap<String, String>) -> String {
    let mut out = String::new();
    let mut rest = line;
    while let Some(at) = rest.find(|c: char| c.is_ascii_hexdigit()) {
        let run = rest[at..].find(|c: char| !c.is_ascii_hexdigit()).unwrap_or(rest.len() - at);
        let (before, word) = (&rest[..at], &rest[at..at + run]);
        out.push_str(before);
        match names.get(word) {
            Some(number) if before.ends_with('<') => out.push_str(number),
            Some(number) => write!(out, "<{number}>").expect("a string takes everything"),
            None if word.len() == 40 => write!(out, "{}..", &word[..8]).expect("a string"),
            None => out.push_str(word),
        }
        rest = &rest[at + run..];
    }
    out + rest
}

/// The order of events in a timeline, without what a mere change of timing would change.
///
/// Between two steps of the scenario, it has each thread's lines in their order, once, and without
/// times, offsets and random IDs.
#[cfg(test)]
pub(super) fn outline(timeline: &str) -> String {
    const BANNERS: [&str; 3] = [" (as Redis ", "Server initialized", "Ready to accept"];
    let (mut outline, mut logged) = (Vec::new(), Vec::new());
    let mut flush = |logged: &mut Vec<String>, step: Option<String>| {
        logged.sort_by_key(|line| line.split_whitespace().take(2).collect::<String>());
        outline.extend(logged.drain(..).chain(step).map(|line| line + "\n"));
    };
    for line in timeline.lines().filter(|line| !BANNERS.iter().any(|banner| line.contains(banner)))
    {
        let text = line.get(TIME_COLUMNS..).unwrap_or_default();
        match text.split_once(" writes acknowledged, ") {
            Some((_, lost)) => flush(&mut logged, Some(format!("| writes: {lost}"))),
            None if text.starts_with("  ") => {
                logged.extend(
                    Some(without_numbers(text)).filter(|pattern| !logged.contains(pattern)),
                );
            }
            None => flush(&mut logged, Some(text.into())),
        }
    }
    flush(&mut logged, None);
    outline.concat()
}

/// The width of a timeline's first column.
#[cfg(test)]
const TIME_COLUMNS: usize = 9;

/// Replaces the numbers of a log line, other than the server's, addresses, ranks and epochs.
#[cfg(test)]
fn without_numbers(line: &str) -> String {
    let mut words: Vec<&str> = line.split(' ').collect();
    for index in 3..words.len() {
        let word = words[index];
        let is_kept = word.contains(['<', '#']) || word.contains("10.0.");
        let is_epoch =
            words[index.saturating_sub(3)..index].iter().any(|word| word.ends_with("poch"));
        if word.contains("..") && !word.contains("...")
            || word.contains(|c: char| c.is_ascii_digit()) && !is_kept && !is_epoch
        {
            words[index] = "_";
        }
    }
    words.join(" ")
}
