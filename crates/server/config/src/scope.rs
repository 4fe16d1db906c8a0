//! Which directives a deployment can set for all its servers.

use super::Directive;

/// Why each server of a deployment has its own value of a directive.
#[derive(Clone, Copy)]
pub(crate) enum Local {
    Startup,
    Address,
    Credentials,
    Host,
    Role,
    Declaration,
}

impl Directive {
    /// Why each server has a value of its own, if it has.
    pub fn local_reason(&self) -> Option<&'static str> {
        Some(match self.local? {
            Local::Startup => "it is read at startup",
            Local::Address => "it is an address or a path",
            Local::Credentials => "it is part of the server's own credentials",
            Local::Host => "it describes the server's host",
            Local::Role => "it decides the server's role",
            Local::Declaration => "the servers compare it with each other",
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::{find, rows};

    #[test]
    fn no_secret_and_no_address_is_shared() {
        let is_secret = |name: &str| name.contains("pass") || name.ends_with("auth");
        assert!(rows().all(|row| !is_secret(row.name) || row.local_reason().is_some()));
        let is_local = |name| find(name).unwrap().local_reason().is_some();
        assert!(["dir", "tls-port", "deployment-peers"].into_iter().all(is_local));
        assert!(!["maxmemory", "lossless-lease", "deployment-paused"].into_iter().any(is_local));
    }
}
