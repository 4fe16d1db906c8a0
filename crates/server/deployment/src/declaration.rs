//! What the `deployment-*` directives ask for.

use lossless::Address;
use machine::Span;
use std::fmt;

/// The most entries of `deployment-peers`, and the most addresses that they may resolve to.
pub(crate) const MAX_PEERS: usize = 1000;

/// The directives of one server.
#[derive(Clone, Debug, Default)]
pub struct Declaration {
    /// `deployment-name`.
    pub name: String,
    /// `deployment-peers`. Earlier entries are the first to get data.
    pub peers: Vec<Address>,
    /// The number of copies and shards.
    pub shape: Shape,
    /// `deployment-replace-after`.
    pub replace_after: Span,
}

/// The topology that is asked for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Shape {
    /// `cluster-enabled`.
    pub is_cluster: bool,
    /// `deployment-shards`.
    pub shards: usize,
    /// `deployment-replicas`.
    pub replicas: usize,
}

impl Shape {
    /// How many servers hold data.
    pub fn data_nodes(self) -> usize {
        self.shards * (1 + self.replicas)
    }
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_cluster {
            write!(f, "cluster-enabled yes, deployment-shards {}, ", self.shards)?;
        }
        write!(f, "deployment-replicas {}", self.replicas)
    }
}

/// Validates `deployment-name`, which may be empty.
///
/// # Errors
/// The cause, for the user.
pub fn check_name(name: &str) -> Result<(), &'static str> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
    if name.len() <= 64 && name.bytes().all(is_allowed) {
        Ok(())
    } else {
        Err("the name must be at most 64 letters, digits, dots, hyphens or underscores")
    }
}

/// Parses `deployment-peers`. An entry without a port gets `port`.
///
/// # Errors
/// The cause, for the user.
pub fn parse_peers(text: &str, port: u16) -> Result<Vec<Address>, String> {
    if text.contains(',') {
        return Err("separate the peers with spaces, not with commas".into());
    }
    let mut peers = Vec::new();
    for word in text.split_whitespace() {
        let is_bare_ipv6 = word.matches(':').count() > 1 && !word.contains("]:");
        let address = if word.contains(':') && !is_bare_ipv6 {
            Address::parse(word)
        } else {
            Address::new(word, port)
        };
        let address = address
            .ok_or_else(|| format!("'{}' is not HOST or HOST:PORT", word.escape_default()))?;
        if peers.contains(&address) {
            return Err(format!("{word} is listed twice"));
        } else if peers.len() == MAX_PEERS {
            return Err(format!("at most {MAX_PEERS} peers are supported"));
        }
        peers.push(address);
    }
    Ok(peers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_is_a_name_or_an_address_with_an_optional_port() {
        let peers = parse_peers("db1 db1:7000 10.0.0.1 ::1 [::2] [::3]:7000", 6379).unwrap();
        let shown: Vec<String> = peers.iter().map(Address::to_string).collect();
        assert_eq!(
            shown.join(" "),
            "db1:6379 db1:7000 10.0.0.1:6379 [::1]:6379 [::2]:6379 [::3]:7000"
        );
        let error = "separate the peers with spaces, not with commas";
        assert_eq!(parse_peers("a,b", 1), Err(error.into()));
        assert_eq!(parse_peers("a:0", 1), Err("'a:0' is not HOST or HOST:PORT".into()));
        assert_eq!(parse_peers("a a:1", 1), Err("a:1 is listed twice".into()));
    }
}
