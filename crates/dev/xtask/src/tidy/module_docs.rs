//! Requires a module comment in every file, of at least two lines in a crate root.
//!
//! The compiler checks that public items are documented.

use super::Finding;
use super::source::Source;

/// Checks the head of a Rust file.
pub(crate) fn check(source: &Source, findings: &mut Vec<Finding>) {
    let head = source.text.lines().take_while(|line| line.starts_with("//!"));
    let said = head.filter(|line| line.trim_end() != "//!").count();
    if said == 0 {
        let message = "missing module comment (//!) at the start of the file";
        findings.push(Finding::new(source, "file-docs", 1, message));
    } else if said < 2 && is_root(source) {
        let message = "the crate comment must have at least two lines";
        findings.push(Finding::new(source, "crate-docs", 1, message));
    }
}

fn is_root(source: &Source) -> bool {
    source.path.ends_with("/src/lib.rs") || source.path.ends_with("/src/main.rs")
}
