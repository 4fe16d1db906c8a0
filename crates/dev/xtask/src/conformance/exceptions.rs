//! The list of tests that may fail: sorted lines of `file | test | reason`.
//!
//! The test name `*` allows the file to abort early. A reason that begins with `skip:` skips the
//! test, because it would hang or break later tests.

use super::suite::ExpectedFailures;
use anyhow::{Context, Result, bail};
use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use testkit::tree;

/// The reasons, by file and test name.
pub(crate) struct Exceptions {
    reasons: BTreeMap<(String, String), String>,
}

fn path() -> PathBuf {
    tree::root().join("crates/dev/xtask/conformance-exceptions.txt")
}

impl Exceptions {
    /// Reads the list.
    pub(crate) fn read() -> Result<Self> {
        let text = fs::read_to_string(path()).context("the list of exceptions")?;
        let mut reasons = BTreeMap::new();
        for line in text.lines().filter(|line| !line.starts_with('#') && !line.is_empty()) {
            let parts: Vec<&str> = line.splitn(3, " | ").collect();
            let [file, test, reason] = parts[..] else {
                bail!("invalid exception, expected `file | test | reason`: {line}")
            };
            reasons.insert((file.to_string(), test.to_string()), reason.to_string());
        }
        Ok(Self { reasons })
    }

    /// Why this test may fail, if it may.
    pub(crate) fn reason(&self, file: &str, test: &str) -> Option<&str> {
        self.reasons.get(&(file.to_string(), test.to_string())).map(String::as_str)
    }

    /// Tests of a file that are not expected to pass.
    pub(crate) fn excused(&self, file: &str) -> ExpectedFailures {
        let mut failures = ExpectedFailures::default();
        for ((_, test), reason) in self.reasons.iter().filter(|((name, _), _)| name == file) {
            let is_skipped = reason.starts_with("skip:");
            let tests = if is_skipped { &mut failures.skipped } else { &mut failures.may_fail };
            tests.insert(test.clone());
        }
        failures
    }

    /// Removes an exception.
    pub(crate) fn remove(&mut self, file: &str, test: &str) {
        self.reasons.remove(&(file.to_string(), test.to_string()));
    }

    /// Writes the list back.
    pub(crate) fn write(&self) -> Result<()> {
        let mut text = String::from(
            "# Tests of Redis 7.0.15 that may fail, and why: `file | test | reason`.\n\
             # `cargo xtask conformance --shrink` takes off what passes. Nothing is added for a \
             file that stands here.\n",
        );
        for ((file, test), reason) in &self.reasons {
            text += &format!("{file} | {test} | {reason}\n");
        }
        fs::write(path(), text).context("the list of exceptions")
    }
}
