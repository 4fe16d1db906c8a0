//! Parses `metrics.txt`, which says which metrics each field becomes.

use std::collections::BTreeMap;
use std::sync::LazyLock;

/// How a field's value becomes a sample.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    Gauge,
    Counter,
    /// A gauge of 1, whose labels are the information.
    Info,
}

/// A line of the table.
pub(crate) struct Row {
    pub(crate) metric: &'static str,
    pub(crate) kind: Kind,
    /// Converts the field's unit to the metric's.
    pub(crate) divisor: f64,
    /// Each label, and the field that holds its value or a constant in single quotes.
    pub(crate) labels: Vec<(&'static str, &'static str)>,
    pub(crate) help: String,
}

/// The rows of each field.
pub(crate) static ROWS: LazyLock<BTreeMap<&str, Vec<Row>>> = LazyLock::new(|| {
    let mut rows: BTreeMap<_, Vec<_>> = BTreeMap::new();
    let lines = include_str!("metrics.txt").lines();
    for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (field, row) = parse(line).expect("the tests have read every line");
        rows.entry(field).or_default().push(row);
    }
    rows
});

fn parse(line: &'static str) -> Option<(&'static str, Row)> {
    let mut columns = line.split('|').map(str::trim);
    let (field, metric, kind) = (columns.next()?, columns.next()?, columns.next()?);
    let (kind, divisor) = kind.split_once('/').unwrap_or((kind, "1"));
    let kind = match kind {
        "gauge" => Kind::Gauge,
        "counter" => Kind::Counter,
        "info" => Kind::Info,
        _ => return None,
    };
    let labels = columns.next().unwrap_or_default().split_whitespace();
    let labels = labels.map(|label| label.split_once('=').unwrap_or((label, label))).collect();
    let help = columns.next().map_or_else(|| format!("{field} in INFO."), String::from);
    Some((field, Row { metric, kind, divisor: divisor.parse().ok()?, labels, help }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_is_valid_and_every_metric_of_holdfast_is_documented() {
        let manual = include_str!("../../../../../docs/reference/metrics.md");
        for Row { metric, kind, .. } in ROWS.values().flatten() {
            assert!(*kind != Kind::Counter || metric.ends_with("_total"), "{metric}");
            let is_own = metric.starts_with("holdfast_");
            assert!(!is_own || manual.contains(&format!("`{metric}`")), "{metric}");
        }
    }
}
