//! The steps of a planned stop: clients move elsewhere, and job workers record their last jobs.
//!
//! A worker such as Celery's pops a job on one connection, and then records it on another. So pops
//! end first, and the other requests are served for a little longer.

use alloc::string::String;
use core::net::Ipv4Addr;
use machine::Span;
use wire::command::{Command, flag};

/// How long the other requests are served after the last pop.
pub const DRAIN_TIME: Span = Span::millis(250);

/// Whether a command is one with which a worker waits for a job.
#[inline]
pub fn is_blocking_pop(command: &Command) -> bool {
    command.flags.has(flag::BLOCKING) && command.flags.has(flag::WRITE)
}

/// Tells a proxy to send maintenance notifications. It answers with [`ClientsMoved`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MoveClients {
    /// Where the clients should reconnect.
    pub address: MaintenanceAddress,
    /// For how long the proxy waits for them at most.
    pub timeout: Span,
}

/// Cancels [`MoveClients`], because the shutdown has been aborted.
pub struct KeepClients;

/// The clients that have asked for notifications have left, or their time is over.
pub struct ClientsMoved;

/// An address that stays valid when a proxy stops, such as that of a load balancer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MaintenanceAddress {
    /// A host name or an IPv4 address. Some clients cannot parse an IPv6 address.
    pub host: String,
    /// `None`: the port that a client has connected to.
    pub port: Option<u16>,
}

impl MaintenanceAddress {
    /// What [`MaintenanceAddress::parse`] accepts.
    pub const SYNTAX: &str =
        "must be HOST or HOST:PORT, with a host name or an IPv4 address that clients can reach";

    /// Parses `HOST` or `HOST:PORT`.
    pub fn parse(text: &str) -> Option<Self> {
        let (host, port) = match text.split_once(':') {
            Some((host, port)) => (host, Some(port.parse().ok().filter(|port| *port != 0)?)),
            None => (text, None),
        };
        let is_name =
            host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
        let is_valid = is_name && !host.is_empty() && host.parse() != Ok(Ipv4Addr::UNSPECIFIED);
        is_valid.then(|| MaintenanceAddress { host: host.into(), port })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_maintenance_address_is_one_that_every_client_can_use() {
        let port = |text| MaintenanceAddress::parse(text).map(|address| address.port);
        assert_eq!((port("db.shop.svc"), port("10.0.0.1:6379")), (Some(None), Some(Some(6379))));
        for wrong in ["", ":1", "::1", "[::1]:1", "0.0.0.0", "db:0", "db:x", "a b", "redis://db"] {
            assert_eq!(port(wrong), None, "{wrong}");
        }
    }
}
