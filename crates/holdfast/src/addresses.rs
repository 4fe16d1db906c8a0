//! The addresses that a process listens on.

use std::net::{IpAddr, ToSocketAddrs};

/// Resolves `bind`. The flag is true for a required address (one without a `-` prefix).
pub(crate) fn bind_addresses(config: &config::Config) -> Vec<(IpAddr, bool)> {
    let words = config::cluster::bound(&config.bind);
    let address = |word: &str| config::cluster::address(word).or_else(|| resolve_host(word));
    words.filter_map(|(word, must)| Some((address(word)?, must))).collect()
}

/// Resolves a host name, preferring IPv4. The data plane reports a failure when it tries to listen.
pub(crate) fn resolve_host(host: &str) -> Option<IpAddr> {
    let found: Vec<IpAddr> = (host, 0).to_socket_addrs().ok()?.map(|at| at.ip()).collect();
    found.iter().find(|ip| ip.is_ipv4()).or(found.first()).copied()
}
