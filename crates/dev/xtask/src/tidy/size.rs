//! Size limits: lines per file and columns per line. Clippy checks functions.

use super::Finding;
use super::source::Source;

const FILE_LINES: usize = 800;
const COLUMNS: usize = 100;

/// Flat tables, which are exempt from the file length limit.
const LISTS: &str = "crates/protocol/wire/src/command/table/";

/// Checks the size limits.
pub(crate) fn check(source: &Source, findings: &mut Vec<Finding>) {
    for (index, line) in source.text.lines().enumerate() {
        let columns = line.chars().count();
        if columns > COLUMNS {
            let message = format!("{columns} columns, limit {COLUMNS}");
            findings.push(Finding::new(source, "columns", index + 1, message));
        }
    }
    if source.path.starts_with(LISTS) {
        return;
    }
    let lines = source.product_lines();
    if lines > FILE_LINES {
        let message = format!("{lines} lines, limit {FILE_LINES}");
        findings.push(Finding::new(source, "file-lines", 0, message).sized(lines));
    }
}
