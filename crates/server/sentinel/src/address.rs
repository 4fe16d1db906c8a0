//! Server addresses: an IP address, or a hostname if `resolve-hostnames` allows it.

use core::net::IpAddr;

/// Parses an IP address, with or without brackets. Returns `None` for a hostname.
pub(crate) fn parse_ip(host: &str) -> Option<IpAddr> {
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    bare.unwrap_or(host).parse().ok()
}

/// A host and its port.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Address {
    /// The hostname or IP address, as given.
    pub(crate) host: String,
    /// The IP address; empty until a hostname is resolved.
    pub(crate) ip: String,
    pub(crate) port: u16,
}

impl Address {
    pub(crate) fn new(host: &str, port: u16) -> Self {
        let ip = if parse_ip(host).is_some() { host.trim_matches(['[', ']']) } else { "" };
        Address { host: host.into(), ip: ip.into(), port }
    }

    /// Accepts a configured or reported host if it is an IP address, or `names` allows hostnames.
    pub(crate) fn accept(host: &str, port: u16, names: bool) -> Option<Self> {
        (names && !host.is_empty() || host.parse::<IpAddr>().is_ok())
            .then(|| Address::new(host, port))
    }

    /// Whether its host is a name.
    pub(crate) fn is_hostname(&self) -> bool {
        parse_ip(&self.host).is_none()
    }

    /// Whether the port matches, and `host` equals its hostname or IP address.
    pub(crate) fn is(&self, host: &str, port: u16) -> bool {
        let means = |own: &str| !own.is_empty() && own.eq_ignore_ascii_case(host);
        self.port == port && (means(&self.ip) || means(&self.host))
    }

    /// Whether both refer to the same host and port.
    pub(crate) fn is_same(&self, other: &Address) -> bool {
        self.is(&other.host, other.port) || self.is(&other.ip, other.port)
    }

    /// The host to announce: the hostname if `names` is set or no IP address is known.
    pub(crate) fn announced_host(&self, names: bool) -> &str {
        if names || self.ip.is_empty() { &self.host } else { &self.ip }
    }

    /// Formats it as `host:port`, with brackets around an IPv6 address.
    pub(crate) fn host_port(&self, names: bool) -> String {
        let host = self.announced_host(names);
        if host.contains(':') {
            format!("[{host}]:{}", self.port)
        } else {
            format!("{host}:{}", self.port)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_matched_by_host_name_and_by_address() {
        let mut named = Address::new("db.example", 7000);
        assert_eq!(
            (named.announced_host(false), named.host_port(true).as_str()),
            ("db.example", "db.example:7000")
        );
        named.ip = "10.0.0.1".into();
        assert!(named.is("DB.example", 7000) && named.is("10.0.0.1", 7000));
        assert!(!named.is("10.0.0.1", 7001) && !named.is("", 7000));
        assert!(named.is_same(&Address::new("10.0.0.1", 7000)));
        assert_eq!(named.announced_host(false), "10.0.0.1");
        assert_eq!(Address::new("::1", 7000).host_port(false), "[::1]:7000");
    }
}
