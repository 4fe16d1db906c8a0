//! Runs twemproxy's own Redis tests, unchanged, against Debian's redis-server. They run on Debian's
//! nutcracker first, to identify failures that are not specific to Holdfast.

use super::Options;
use crate::twemproxy;
use anyhow::{Context, Result, bail, ensure};
use std::fs;
use std::path::Path;
use std::process::Stdio;
use testkit::peers::on_path;
use testkit::tree;

const PREPARE: &str = include_str!("twemproxy/prepare.sh");
const RUNNER: &str = include_str!("twemproxy/runner.py");
/// The client that the tests ask for: they look at the texts of its errors.
const CLIENT: &str = "redis==3.5.3";

/// A test that fails because Holdfast deliberately differs.
struct Excuse {
    test: &'static str,
    /// A part of what it fails with. Any other failure counts.
    fails_with: &'static str,
    reason: &'static str,
}

const EXCUSES: &[Excuse] = &[
    Excuse {
        test: "test_msetnx",
        fails_with: "is rejected",
        reason: "MSETNX gets an error, not a closed connection",
    },
    Excuse {
        test: "test_ping_quit",
        fails_with: "Connection closed but nothing raise",
        reason: "QUIT is answered with OK before the connection is closed, as Redis does",
    },
    Excuse {
        test: "test_quit",
        fails_with: "vs b'+OK",
        reason: "QUIT is answered with OK, which the test's own comment calls valid",
    },
    Excuse {
        test: "test_wrong_argc",
        fails_with: "wrong number of arguments for 'get'",
        reason: "a wrong number of arguments gets an error, not a closed connection",
    },
    Excuse {
        test: "test_badreq",
        fails_with: "timed out",
        reason: "an empty line is passed over, as Redis does, and the connection stays",
    },
    Excuse {
        test: "test_multi_delete_on_readonly",
        fails_with: "\"Invalid argument\" but got \"You can't write against a read only",
        reason: "a part that fails gives the server's own error, not 'Invalid argument'",
    },
];

/// Runs them on both proxies.
pub(crate) fn run(options: &Options) -> Result<()> {
    let theirs = on_path("nutcracker").context("no nutcracker on the PATH")?;
    let mut failed = Vec::new();
    for (name, proxy, excuses) in
        [("nutcracker", &theirs, &[][..]), ("holdfast", &options.ours, EXCUSES)]
    {
        println!("== {name}");
        if judge(&report(name, proxy, &options.only)?, excuses)? > 0 {
            failed.push(name);
        }
    }
    ensure!(failed.is_empty(), "tests have failed on {}", failed.join(" and "));
    Ok(())
}

/// What the runner prints for a proxy.
fn report(name: &str, proxy: &Path, only: &str) -> Result<String> {
    let client = testkit::pip::packages(&tree::target_dir().join("tmp"), &[CLIENT])?;
    let dir = tree::target_dir().join("twemproxy").join(name);
    // There is none the first time.
    let _ = fs::remove_dir_all(&dir);
    fs::create_dir_all(&dir)?;
    let mut command = twemproxy::apart(PREPARE);
    command.arg(twemproxy::obtain()?.join("tests")).arg(proxy).args([RUNNER, only]);
    command.current_dir(&dir).env("PYTHONPATH", client).stderr(Stdio::inherit());
    testkit::checked_output(&mut command).with_context(|| format!("see {}/log", dir.display()))
}

/// Prints the tests that did not pass, and returns the number of unexpected results.
fn judge(report: &str, excuses: &[Excuse]) -> Result<u32> {
    ensure!(!report.is_empty(), "no test has run");
    let (mut passed, mut excused, mut wrong) = (0, 0, 0);
    for line in report.lines() {
        let [word, test, why] = line.split('\t').collect::<Vec<_>>()[..] else {
            bail!("the runner said {line:?}");
        };
        match (word, excuses.iter().find(|excuse| excuse.test == test)) {
            ("passed", None) => passed += 1,
            ("failed", Some(excuse)) if why.contains(excuse.fails_with) => {
                println!("☆ {test}: {}", excuse.reason);
                excused += 1;
            }
            _ => {
                println!("! {test} {word}, and should not have. {why}");
                wrong += 1;
            }
        }
    }
    println!("{passed} passed, {excused} differ on purpose, {wrong} failed");
    Ok(wrong)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expected_failure_matches_only_its_own_error() {
        let excuses = [Excuse { test: "quit", fails_with: "+OK", reason: "" }];
        let wrong = |report| judge(report, &excuses).ok();
        assert_eq!(wrong("passed\tget\t\nfailed\tquit\tgot +OK\n"), Some(0));
        for report in ["failed\tquit\trefused", "passed\tquit\t", "failed\tget\tgot +OK"] {
            assert_eq!(wrong(report), Some(1), "{report}");
        }
        assert_eq!(wrong(""), None);
    }
}
