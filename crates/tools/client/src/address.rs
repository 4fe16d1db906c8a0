//! Server addresses, and how they are written on a command line.

use crate::Pinned;
use std::fmt;
use std::net::Ipv6Addr;
use std::path::PathBuf;

pub use planner::Address;

/// What a connection is opened to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Endpoint {
    /// A host and a port.
    Tcp(Address),
    /// One particular server at a host and a port.
    Pinned(Box<Pinned>),
    /// The path of a Unix socket.
    Unix(PathBuf),
}

impl Endpoint {
    /// The host at which the server is reached.
    pub fn host(&self) -> &str {
        match self {
            Endpoint::Tcp((host, _)) => host,
            Endpoint::Pinned(pinned) => &pinned.address.0,
            Endpoint::Unix(_) => "127.0.0.1",
        }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Endpoint::Tcp((host, port)) if host.contains(':') => write!(out, "[{host}]:{port}"),
            Endpoint::Tcp((host, port)) => write!(out, "{host}:{port}"),
            Endpoint::Pinned(pinned) => Endpoint::from(&pinned.address).fmt(out),
            Endpoint::Unix(path) => write!(out, "{}", path.display()),
        }
    }
}

impl From<&Address> for Endpoint {
    fn from(address: &Address) -> Self {
        Endpoint::Tcp(address.clone())
    }
}

impl From<Pinned> for Endpoint {
    fn from(pinned: Pinned) -> Self {
        Endpoint::Pinned(Box::new(pinned))
    }
}

impl From<&Endpoint> for Endpoint {
    fn from(endpoint: &Endpoint) -> Self {
        endpoint.clone()
    }
}

impl From<(&str, u16)> for Endpoint {
    fn from((host, port): (&str, u16)) -> Self {
        Endpoint::Tcp((host.to_string(), port))
    }
}

/// A word that is not an address.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("'{0}' is not an address; write HOST:PORT, such as 127.0.0.1:7000")]
pub struct InvalidAddress(String);

/// Parses `HOST:PORT`, `[IPV6]:PORT` or, as CLUSTER NODES prints it, `HOST:PORT@BUS-PORT`.
pub fn parse(word: &str) -> Result<Address, InvalidAddress> {
    let without_bus = word.split('@').next().unwrap_or_default();
    let parts = without_bus.rsplit_once(':').and_then(|(host, port)| from_parts(host, port));
    parts.ok_or_else(|| InvalidAddress(word.to_string()))
}

/// As [`parse`], where the port may be left out.
pub fn parse_or(word: &str, default_port: u16) -> Result<Address, InvalidAddress> {
    if word.contains(':') && !word.ends_with(']') {
        return parse(word);
    }
    let host = host(word).ok_or_else(|| InvalidAddress(word.to_string()))?;
    Ok((host.to_string(), default_port))
}

/// Parses a list in which each address is `HOST:PORT` or the two words `HOST PORT`.
pub fn parse_list(mut words: &[String]) -> Result<Vec<Address>, InvalidAddress> {
    let mut addresses = Vec::new();
    while let [word, rest @ ..] = words {
        match rest.first().and_then(|port| from_parts(word, port)) {
            Some(address) => {
                addresses.push(address);
                words = &rest[1..];
            }
            None => {
                addresses.push(parse(word)?);
                words = rest;
            }
        }
    }
    Ok(addresses)
}

fn from_parts(name: &str, port: &str) -> Option<Address> {
    Some((host(name)?.to_string(), port.parse().ok().filter(|port| *port > 0)?))
}

/// The host without its brackets. Only an IPv6 address contains a colon.
fn host(word: &str) -> Option<&str> {
    let host = word.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(word);
    let is_ipv6 = host.split('%').next()?.parse::<Ipv6Addr>().is_ok();
    (!host.is_empty() && (is_ipv6 || !host.contains(':'))).then_some(host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_word_is_parsed() {
        for (word, host, port) in [
            ("10.0.0.1:26380", "10.0.0.1", 26380),
            ("localhost", "localhost", 26379),
            ("[::1]:5000", "::1", 5000),
            ("[::1]", "::1", 26379),
            ("::1:7000@17000", "::1", 7000),
            ("fe80::1%eth0:7000", "fe80::1%eth0", 7000),
        ] {
            assert_eq!(parse_or(word, 26379), Ok((host.to_string(), port)), "{word}");
        }
        for word in ["", ":", ":26379", "a:", "a:0", "a:x", "a:70000", "::1", "[]:1", "a:b:1"] {
            assert!(parse_or(word, 26379).is_err(), "{word}");
        }
        assert!(parse("localhost").is_err());
    }

    #[test]
    fn a_list_mixes_both_forms() {
        let list = |line: &str| parse_list(&line.split(' ').map(String::from).collect::<Vec<_>>());
        let expected = [("a", 1), ("b", 2), ("::1", 3)].map(|(host, port)| (host.into(), port));
        assert_eq!(list("a:1 b 2 ::1 3"), Ok(expected.to_vec()));
        for line in ["a", "a:x", "a x", "a 1 b", "a:1 2"] {
            assert!(list(line).is_err(), "{line}");
        }
    }
}
