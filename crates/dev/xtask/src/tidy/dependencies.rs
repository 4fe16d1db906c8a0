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
    ("connector", &["wire", "machine"]),
    ("session", &["wire", "machine"]),
    ("planner", &["wire"]),
    ("authority", &["machine"]),
    ("json", &["wire"]),
    ("vector", &[]),
    ("search", &["wire", "json", "vector"]),
    ("store", &["wire", "machine", "json", "search"]),
    ("script", &["wire", "machine"]),
    ("replication", &["wire", "machine", "connector", "authority"]),
    ("lossless", &["wire", "machine", "connector", "authority"]),
    ("deployment", &["wire", "machine", "connector", "authority", "lossless", "planner"]),
    ("cluster", &["wire", "machine", "authority"]),
    (
        "config",
        &["wire", "machine", "connector", "session", "store", "lossless", "cluster", "deployment"],
    ),
    (
        "node",
        &[
            "wire",
            "machine",
            "connector",
            "session",
            "authority",
            "store",
            "script",
            "replication",
            "lossless",
            "cluster",
            "deployment",
            "config",
        ],
    ),
    ("sentinel", &["wire", "machine", "connector", "session", "authority"]),
    ("proxy", &["wire", "machine", "connector", "session", "search"]),
    ("tls", &["machine"]),
    ("driver", &["machine", "tls"]),
    ("http-server", &["machine"]),
    ("object-storage", &[]),
    ("client", &["wire", "connector", "planner", "tls"]),
    ("disaster-recovery", &["authority", "lossless", "client", "planner"]),
    ("benchmark", &["wire", "machine", "client", "driver"]),
    ("cli", &["wire", "machine", "client", "store"]),
    ("preflight", &["wire", "client", "config", "search"]),
    ("survey", &["wire", "client", "planner"]),
    ("transfer", &["wire", "client", "planner", "store", "object-storage"]),
    (
        "backup",
        &[
            "wire",
            "client",
            "planner",
            "preflight",
            "store",
            "survey",
            "transfer",
            "http-server",
            "object-storage",
        ],
    ),
    (
        "ops",
        &[
            "wire",
            "client",
            "planner",
            "disaster-recovery",
            "cli",
            "store",
            "survey",
            "transfer",
            "proxy",
            "tls",
            "http-server",
        ],
    ),
    // The driver itself knows `machine` alone; its program `sim` runs whole servers.
    (
        "sim",
        &[
            "wire",
            "machine",
            "connector",
            "lossless",
            "deployment",
            "config",
            "node",
            "cluster",
            "sentinel",
            "proxy",
            "disaster-recovery",
        ],
    ),
    ("testkit", &["wire", "tls"]),
    ("systest", &["wire", "machine", "testkit"]),
    // Tidy counts the command table of `wire`, and the load generator uses `tls`.
    ("xtask", &["wire", "machine", "testkit", "tls"]),
];

/// The binary crate, which may depend on every other crate.
const UNRESTRICTED_CRATE: &str = "holdfast";

/// Checks the dependencies of all crates of the workspace.
pub(crate) fn check() -> Result<Vec<Finding>> {
    let metadata = MetadataCommand::new().current_dir(testkit::tree::root()).no_deps().exec()?;
    let mut findings = Vec::new();
    for package in metadata.packages.iter().filter(|package| package.name != UNRESTRICTED_CRATE) {
        let dependencies = package.dependencies.iter();
        let own = dependencies
            .filter(|used| used.path.is_some() && used.kind != DependencyKind::Development);
        let own: Vec<&str> = own.map(|dependency| dependency.name.as_str()).collect();
        let manifest = &package.manifest_path;
        let path = manifest.strip_prefix(&metadata.workspace_root).unwrap_or(manifest).to_string();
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
