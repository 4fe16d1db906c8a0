//! Which directives a deployment can set for all its servers.

use super::{Access, Directive};

/// The directives that differ between servers, or that connect them, with the reason. A name that
/// ends in `-` is a prefix.
const LOCAL: [(&str, &[&str]); 5] = [
    (
        "it is an address or a path",
        &[
            "bind",
            "bind-",
            "port",
            "metrics-port",
            "proxy-port",
            "cluster-announce-",
            "replica-announce-",
            "tls-",
        ],
    ),
    (
        "it is part of the server's own credentials",
        &["masterauth", "masteruser", "lossless-witness-", "requirepass"],
    ),
    (
        "it describes the server's host",
        &["availability-zone", "io-threads", "oom-score-adj", "oom-score-adj-values"],
    ),
    (
        "it decides the server's role",
        &[
            "cluster-replica-no-failover",
            "import-mode",
            "lossless",
            "lossless-witnesses",
            "replica-announced",
            "replica-priority",
            "replicaof",
        ],
    ),
    ("the servers compare it with each other", &["deployment-"]),
];

/// The exceptions to the prefix `deployment-`.
const SHARED: [&str; 2] = ["deployment-paused", "deployment-protected-mode"];

impl Directive {
    /// Why each server has a value of its own, if it has.
    pub fn local_reason(&self) -> Option<&'static str> {
        let is_named =
            |name: &&str| self.name == *name || name.ends_with('-') && self.name.starts_with(name);
        match self.access {
            Access::Fixed => Some("it is read at startup"),
            Access::Protected => Some("it is an address or a path"),
            Access::Mutable if SHARED.contains(&self.name) => None,
            Access::Mutable => {
                LOCAL.iter().find(|(_, names)| names.iter().any(is_named)).map(|(why, _)| *why)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{find, rows};

    #[test]
    fn every_local_name_is_a_directive_and_no_secret_is_shared() {
        for name in LOCAL.iter().flat_map(|(_, names)| *names) {
            assert!(rows().any(|row| row.name.starts_with(name)), "{name}");
        }
        let is_secret = |name: &str| name.contains("pass") || name.ends_with("auth");
        assert!(rows().all(|row| !is_secret(row.name) || row.local_reason().is_some()));
        let is_local = |name| find(name).unwrap().local_reason().is_some();
        assert!(["dir", "tls-port", "deployment-peers"].into_iter().all(is_local));
        assert!(!["maxmemory", "lossless-lease"].into_iter().chain(SHARED).any(is_local));
    }
}
