//! Bans to-do markers and machine-specific paths.
//!
//! The words are concatenated so that this file does not contain them.

use super::Finding;
use super::source::{Source, words_in};

const UNWANTED: &[&str] = &[
    concat!("TO", "DO"),
    concat!("FIX", "ME"),
    concat!("X", "XX"),
    concat!("/wo", "rk"),
    concat!("/ro", "ot"),
];

/// Checks the whole text, comments and strings included.
pub(crate) fn check(source: &Source, findings: &mut Vec<Finding>) {
    for (index, line) in source.text.lines().enumerate() {
        for word in UNWANTED {
            if words_in(line, word).next().is_some() {
                let message = format!("{word}: to-do markers and local paths are not allowed");
                findings.push(Finding::new(source, "words", index + 1, message));
            }
        }
    }
}
