//! Which crate may depend on which.
//!
//! The table is that of ARCHITECTURE.md. Every crate needs a row.

use super::Finding;
use anyhow::Result;
use cargo_metadata::{DependencyKind, MetadataCommand};

/// Each crate and its allowed dependencies. Dev-dependencies are unrestricted, so that tests can
/// run a state machine on any driver.
const ALLOWED_DEPENDENCIES: &[(&str, &[&str])] = &[
    ("wire", &[]),
    ("machine", &[]),
    ("restart", &[]),
    ("front", &["wire", "machine"]),
    ("client", &["wire", "machine"]),
    ("script", &["wire", "machine"]),
    ("store", &["wire", "machine"]),
    ("replication", &["wire", "machine", "client", "restart"]),
    ("lossless", &["wire", "machine", "client"]),
    ("cluster", &["wire", "machine", "restart"]),
    ("sentinel", &["wire", "machine", "front", "client", "lossless"]),
    ("proxy", &["wire", "machine", "front", "client"]),
    ("admin", &["wire"]),
    (
        "node",
        &[
            "wire",
            "machine",
            "front",
            "client",
            "script",
            "store",
            "replication",
            "lossless",
            "cluster",
            "restart",
        ],
    ),
    ("tls", &["machine"]),
    ("http-server", &[]),
    ("exporter", &["machine", "http-server"]),
    ("shell", &["machine", "tls"]),
    // The driver itself knows `machine` alone; its program `sim` runs whole servers.
    ("sim", &["wire", "machine", "client", "lossless", "node", "cluster", "sentinel", "proxy"]),
    ("tool-client", &["wire", "client", "admin", "tls"]),
    ("cli", &["wire", "tool-client"]),
    ("benchmark", &["wire", "tool-client", "shell"]),
    (
        "cluster-manager",
        &["wire", "tool-client", "admin", "store", "proxy", "doctor", "lossless-manager"],
    ),
    ("consistency", &["wire", "tool-client"]),
    ("file-check", &["wire", "store"]),
    ("preflight", &["wire", "tool-client", "node"]),
    ("doctor", &["wire", "tool-client", "admin"]),
    ("lossless-manager", &["wire", "tool-client", "doctor"]),
    ("dashboard", &["wire", "tool-client", "admin", "cluster-manager", "doctor", "http-server"]),
    (
        "launcher",
        &[
            "wire",
            "tool-client",
            "admin",
            "cli",
            "cluster-manager",
            "doctor",
            "lossless-manager",
            "dashboard",
            "tls",
        ],
    ),
    ("testkit", &["wire", "tls"]),
    ("systest", &["wire", "testkit"]),
    // Tidy counts the command table of `wire`, and the load generator uses `tls`.
    ("xtask", &["wire", "testkit", "tls"]),
];

/// The binary crate, which may depend on every other crate.
const UNRESTRICTED_CRATE: &str = "holdfast";

/// Checks the dependencies of all crates of the workspace.
pub(crate) fn check() -> Result<Vec<Finding>> {
    let metadata = MetadataCommand::new().current_dir(testkit::tree::root()).no_deps().exec()?;
    let mut findings = Vec::new();
    for package in metadata.packages.iter().filter(|package| package.name != UNRESTRICTED_CRATE) {
        let dependencies = package.dependencies.iter();
        let own =
            dependencies.filter(|it| it.path.is_some() && it.kind != DependencyKind::Development);
        let own: Vec<&str> = own.map(|dependency| dependency.name.as_str()).collect();
        let path = format!("crates/{}/Cargo.toml", package.name);
        let finding =
            |message| Finding { path: path.clone(), rule: "edges", line: 0, size: None, message };
        findings.extend(violations(&package.name, &own).into_iter().map(finding));
    }
    Ok(findings)
}

fn violations(name: &str, dependencies: &[&str]) -> Vec<String> {
    let Some((_, allowed)) = ALLOWED_DEPENDENCIES.iter().find(|(row, _)| *row == name) else {
        return vec![format!("{name} has no row in ALLOWED_DEPENDENCIES")];
    };
    let forbidden = dependencies.iter().filter(|dependency| !allowed.contains(dependency));
    forbidden.map(|dependency| format!("{name} may not depend on {dependency}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forbidden_dependency_and_an_unknown_crate_are_found() {
        assert_eq!(violations("store", &["wire", "node"]), ["store may not depend on node"]);
        assert_eq!(violations("new", &[]).len(), 1);
    }
}
