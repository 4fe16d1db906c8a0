//! `cargo xtask scripts`: runs shellcheck, ruff and mypy on the scripts that are not exempt.

use crate::tidy;
use anyhow::{Context, Result};
use std::path::Path;
use std::process::Command;
use testkit::{peers, run_checked, tree};

/// The scripts that predate these checks, one path per line.
const EXEMPT: &str = include_str!("../exempt-scripts.txt");

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    Shell,
    Python,
    PythonTest,
}

/// A program from conda-forge, and the scripts that it checks.
struct Checker {
    program: &'static str,
    version: &'static str,
    arguments: &'static [&'static str],
    kinds: &'static [Kind],
}

const CHECKERS: [Checker; 3] = [
    Checker {
        program: "shellcheck",
        version: "0.11.0",
        arguments: &["--external-sources"],
        kinds: &[Kind::Shell],
    },
    Checker {
        program: "ruff",
        version: "0.16.9",
        arguments: &["check", "--no-cache"],
        kinds: &[Kind::Python, Kind::PythonTest],
    },
    Checker {
        program: "mypy",
        version: "2.3.0",
        // Errors in an exempt module that a script imports are not reported.
        arguments: &["--strict", "--follow-imports=silent", "--cache-dir=/dev/null"],
        kinds: &[Kind::Python],
    },
];

fn kind_of(path: &str, text: &str) -> Option<Kind> {
    let interpreter = text.lines().next().filter(|line| line.starts_with("#!")).unwrap_or_default();
    let is_test = path.contains("/tests/") || path.starts_with("crates/dev/systest/");
    if path.ends_with(".py") || interpreter.contains("python") {
        Some(if is_test { Kind::PythonTest } else { Kind::Python })
    } else if path.ends_with(".sh") || interpreter.ends_with("sh") {
        Some(Kind::Shell)
    } else {
        None
    }
}

/// Runs each checker that has a script to check. The paths are relative to `root`.
fn check(root: &Path, scripts: &[(&str, Kind)]) -> Result<()> {
    for Checker { program, version, arguments, kinds } in CHECKERS {
        let checked = scripts.iter().filter(|(_, kind)| kinds.contains(kind));
        let paths = Vec::from_iter(checked.map(|(path, _)| path));
        if !paths.is_empty() {
            let mut command = Command::new(peers::conda_program(program, version, program)?);
            run_checked(command.args(arguments).args(paths).current_dir(root)).context(program)?;
        }
    }
    Ok(())
}

pub(crate) fn run() -> Result<()> {
    let mut sources = tidy::sources()?;
    sources.retain(|source| !EXEMPT.lines().any(|path| path == source.path));
    let scripts = sources.iter().filter_map(|source| {
        kind_of(&source.path, &source.text).map(|kind| (source.path.as_str(), kind))
    });
    let scripts = Vec::from_iter(scripts);
    check(&tree::root(), &scripts)?;
    println!("scripts: {} checked, no violations", scripts.len());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_is_known_by_its_extension_or_its_interpreter() {
        for (path, text, kind) in [
            ("packaging/build", "#!/usr/bin/env bash\n", Some(Kind::Shell)),
            ("packaging/common.sh", "", Some(Kind::Shell)),
            ("packaging/image", "#!/usr/bin/env python3\n", Some(Kind::Python)),
            ("packaging/tests/chart.py", "", Some(Kind::PythonTest)),
            ("src/lib.rs", "#![no_std]\n", None),
            ("README.md", "Run it with sh\n", None),
        ] {
            assert_eq!(kind_of(path, text), kind, "{path}");
        }
    }
}
