//! The programs that `cargo xtask test` needs in addition to the build tools.

use anyhow::{Result, ensure};
use std::ffi::OsString;
use std::process::{Command, Stdio};
use testkit::tree;

/// A Debian package, and a command that succeeds if it is installed.
const PACKAGES: [(&str, &str, &[&str]); 11] = [
    ("redis-server", "redis-server", &["--version"]),
    ("redis-tools", "redis-cli", &["--version"]),
    ("nutcracker", "nutcracker", &["--version"]),
    ("python3-redis", "/usr/bin/python3", &["-c", "import redis.cluster"]),
    ("python3-pip", "/usr/bin/python3", &["-c", "import pip"]),
    ("tcl", "tclsh", &["/dev/null"]),
    ("tcl-tls", "sh", &["-c", "echo 'exit [catch {package require tls}]' | tclsh"]),
    ("openssl", "openssl", &["version"]),
    ("prometheus", "promtool", &["--version"]),
    ("chromium", "chromium", &["--version"]),
    ("git", "git", &["--version"]),
];

/// A script that fails on an older Node.js, such as Debian's.
const REQUIRE_NODE_26: &str = "assert(parseInt(process.versions.node) >= 26)";

/// Fails with the commands that install everything that is missing.
pub(super) fn check() -> Result<()> {
    let missing = missing(succeeds);
    ensure!(
        missing.is_empty(),
        "prerequisites are missing. Run .ci/run as root, or:\n  {}",
        missing.join("\n  ")
    );
    Ok(())
}

fn missing(succeeds: impl Fn(OsString, &[&str]) -> bool) -> Vec<String> {
    let packages = PACKAGES.iter().filter(|(_, program, words)| !succeeds(program.into(), words));
    let packages: Vec<&str> = packages.map(|(package, ..)| *package).collect();
    let components = [("rustfmt", "fmt"), ("clippy", "clippy")].into_iter();
    let components = components.filter(|(_, name)| !succeeds(tree::cargo(), &[name, "--version"]));
    let components: Vec<&str> = components.map(|(component, _)| component).collect();
    let conda = Some("micromamba").filter(|name| !succeeds(name.into(), &["--version"]));
    let has_node =
        succeeds("node".into(), &["-e", REQUIRE_NODE_26]) && succeeds("npm".into(), &["--version"]);
    let lists = [
        ("apt-get install", packages),
        ("rustup component add", components),
        ("install from https://mamba.readthedocs.io:", conda.into_iter().collect()),
        ("install from https://nodejs.org:", Vec::from_iter((!has_node).then_some("Node.js 26"))),
    ];
    let lists = lists.into_iter().filter(|(_, names)| !names.is_empty());
    lists.map(|(command, names)| format!("{command} {}", names.join(" "))).collect()
}

fn succeeds(program: OsString, arguments: &[&str]) -> bool {
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command.status().is_ok_and(|status| status.success())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_missing_prerequisites_are_reported_together() {
        assert!(missing(|_, _| true).is_empty());
        let some = missing(|program, words| {
            program != "tclsh" && program != "npm" && words[0] != "clippy"
        });
        let node = "install from https://nodejs.org: Node.js 26";
        assert_eq!(some, ["apt-get install tcl", "rustup component add clippy", node]);
    }
}
