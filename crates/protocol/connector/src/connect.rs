//! Connects to a server, resolving its host name first if needed.

use alloc::{string::String, vec::Vec};
use core::net::{IpAddr, Ipv6Addr, SocketAddr};
use machine::{Action, Address, NetError, Out, Token};

/// The address of a server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Target {
    /// Host name or address; or the path of a Unix socket, which begins with a slash.
    pub host: String,
    /// Port.
    pub port: u16,
}

/// One attempt to connect to a server.
///
/// All its events carry its token. `Resolved` goes to [`ConnectAttempt::resolved`]; `Connected` and
/// `ConnectFailed` end the attempt, as dropping it does. The caller must close a connection that is
/// established after that.
#[derive(Debug)]
pub struct ConnectAttempt {
    token: Token,
    port: u16,
    source: Option<IpAddr>,
    resolving: bool,
    /// With TLS, the host as it was configured.
    tls_host: Option<String>,
}

impl ConnectAttempt {
    /// Starts an attempt. `token` must be unused; `source` is an optional local address to bind.
    pub fn begin(target: &Target, source: Option<IpAddr>, token: Token, out: &mut Out) -> Self {
        Self::begin_with(target, source, false, token, out)
    }

    /// As [`ConnectAttempt::begin`], with TLS if `tls` is set. A Unix socket never uses TLS.
    pub fn begin_with(
        target: &Target,
        source: Option<IpAddr>,
        tls: bool,
        token: Token,
        out: &mut Out,
    ) -> Self {
        let (port, tls_host) = (target.port, tls.then(|| target.host.clone()));
        let mut reach = ConnectAttempt { token, port, source, resolving: false, tls_host };
        if target.host.starts_with('/') {
            out.act(Action::ConnectLocal { token, path: target.host.clone() });
        } else if let Some(ip) = address(&target.host) {
            reach.connect(&[ip], out);
        } else {
            reach.resolving = true;
            out.act(Action::Resolve { token, host: target.host.clone() });
        }
        reach
    }

    /// Starts an attempt to connect to a server in this process.
    pub fn in_process(to: Address, address: SocketAddr, token: Token, out: &mut Out) -> Self {
        out.act(Action::ConnectInProcess { token, to, address });
        ConnectAttempt {
            token,
            port: address.port(),
            source: None,
            resolving: false,
            tls_host: None,
        }
    }

    /// Starts an attempt to connect through a tunnel.
    pub fn in_tunnel(name: Token, token: Token, out: &mut Out) -> Self {
        out.act(Action::ConnectInTunnel { token, name });
        ConnectAttempt { token, port: 0, source: None, resolving: false, tls_host: None }
    }

    /// Starts an attempt with addresses that the caller has resolved, and with TLS if `tls_host`
    /// names the host.
    ///
    /// # Errors
    /// `addresses` is empty.
    pub fn to_addresses(
        addresses: &[IpAddr],
        port: u16,
        source: Option<IpAddr>,
        tls_host: Option<&str>,
        token: Token,
        out: &mut Out,
    ) -> Result<Self, NetError> {
        let tls_host = tls_host.map(String::from);
        let mut reach = ConnectAttempt { token, port, source, resolving: true, tls_host };
        reach.resolved(addresses, out).map(|()| reach)
    }

    /// Returns the token that identifies its events.
    pub fn token(&self) -> Token {
        self.token
    }

    /// Whether the host's name is still being looked up.
    pub fn is_resolving(&self) -> bool {
        self.resolving
    }

    /// Handles the DNS result by connecting to the first address that accepts. Fails if there is
    /// none.
    pub fn resolved(&mut self, addresses: &[IpAddr], out: &mut Out) -> Result<(), NetError> {
        if addresses.is_empty() {
            return Err(NetError::NotFound);
        }
        self.connect(addresses, out);
        Ok(())
    }

    fn connect(&mut self, addresses: &[IpAddr], out: &mut Out) {
        self.resolving = false;
        let (token, from) = (self.token, self.source);
        let to: Vec<_> = addresses.iter().map(|ip| SocketAddr::new(*ip, self.port)).collect();
        out.act(match (&self.tls_host, &to[..]) {
            (Some(host), _) => {
                let server_name = address(host).is_none().then(|| host.clone());
                Action::ConnectTls { token, to, from, server_name }
            }
            (None, &[to]) => Action::Connect { token, to, from },
            (None, _) => Action::ConnectAny { token, to, from },
        });
    }
}

/// Parses `host` as an IP address; `None` means a host name. An IPv6 address may be in brackets,
/// which no name contains.
fn address(host: &str) -> Option<IpAddr> {
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    match bare {
        Some(bare) => bare.parse().ok().map(|ip: Ipv6Addr| ip.into()),
        None => host.parse().ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::net::Ipv4Addr;
    use machine::Stopwatch;

    const HERE: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
    const TOKEN: Token = Token(5);

    fn begin(host: &str, out: &mut Out) -> ConnectAttempt {
        ConnectAttempt::begin(&Target { host: host.into(), port: 6379 }, Some(HERE), TOKEN, out)
    }

    /// The one thing that was asked for.
    fn asked(out: &mut Out) -> Action {
        let mut actions = Vec::new();
        out.take_actions(&mut actions);
        assert_eq!(actions.len(), 1);
        actions.remove(0)
    }

    fn connects(action: &Action, address: &str) -> bool {
        let address = address.parse().expect("an address");
        matches!(action, Action::Connect { token: TOKEN, to, from: Some(HERE) } if *to == address)
    }

    #[test]
    fn an_address_is_connected_to_at_once() {
        let mut out = Out::new(Stopwatch::Virtual(0));
        for (host, address) in [
            ("10.0.0.1", "10.0.0.1:6379"),
            ("fe80::1", "[fe80::1]:6379"),
            ("[fe80::1]", "[fe80::1]:6379"),
        ] {
            assert!(!begin(host, &mut out).is_resolving());
            assert!(connects(&asked(&mut out), address));
        }
    }

    #[test]
    fn a_host_name_is_resolved_before_connecting() {
        let mut out = Out::new(Stopwatch::Virtual(0));
        let mut reach = begin("db.example", &mut out);
        assert!(reach.is_resolving());
        let looked_up = asked(&mut out);
        assert!(
            matches!(looked_up, Action::Resolve { token: TOKEN, host } if host == "db.example")
        );
        let addresses = [IpAddr::from([10, 0, 0, 1]), HERE];
        assert_eq!(reach.resolved(&addresses, &mut out), Ok(()));
        assert!(!reach.is_resolving());
        let all = addresses.map(|ip| SocketAddr::new(ip, 6379));
        assert!(matches!(asked(&mut out), Action::ConnectAny { to, .. } if to == all));
    }

    #[test]
    fn only_a_host_name_is_sent_as_sni() {
        let mut out = Out::new(Stopwatch::Virtual(0));
        for (host, sni) in [("db.example", Some("db.example")), ("127.0.0.1", None)] {
            let target = Target { host: host.into(), port: 6379 };
            let mut attempt = ConnectAttempt::begin_with(&target, None, true, TOKEN, &mut out);
            if attempt.is_resolving() {
                asked(&mut out);
                assert_eq!(attempt.resolved(&[HERE], &mut out), Ok(()));
            }
            let Action::ConnectTls { server_name, .. } = asked(&mut out) else { panic!("no TLS") };
            assert_eq!(server_name.as_deref(), sni);
        }
    }

    #[test]
    fn a_name_without_an_address_is_a_failure() {
        let mut out = Out::new(Stopwatch::Virtual(0));
        let mut reach = begin("db.example", &mut out);
        asked(&mut out);
        assert_eq!(reach.resolved(&[], &mut out), Err(NetError::NotFound));
        assert!(!out.has_actions());
    }
}
