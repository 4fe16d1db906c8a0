//! The tunnel that the connections to a replica share. The replica then gets the reads of many
//! clients at once, and needs one confirmation from its primary for all of them.

use super::Replica;
use connector::{RouteTls, Target};
use core::net::IpAddr;
use machine::{Instant, Span, Token};

/// How long new connections are direct after the replica has declined a tunnel.
const PAUSE: Span = Span::secs(5);

/// How a connection reaches the replica. A tunnel has the name of the attempt that has opened it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Path {
    Direct,
    /// The connection is to become the tunnel, and carries no read until the replica has agreed.
    OpensTunnel(Token),
    InTunnel(Token),
}

#[derive(Default)]
pub(super) struct ReplicaTunnel {
    current: Option<Tunnel>,
    paused_until: Instant,
}

struct Tunnel {
    name: Token,
    target: Target,
    /// The replica treats all connections of a tunnel as coming from there.
    source: Option<IpAddr>,
    is_open: bool,
    /// A tunnel ends with its last connection.
    connections: usize,
}

impl ReplicaTunnel {
    /// Whether the replica has yet to answer the request for a tunnel.
    pub(super) fn is_opening(&self) -> bool {
        self.current.as_ref().is_some_and(|tunnel| !tunnel.is_open)
    }

    /// Chooses the path of a new connection attempt.
    pub(super) fn join(&mut self, replica: &Replica<'_>, attempt: Token, now: Instant) -> Path {
        use RouteTls::{Off, Separate};
        if !matches!(replica.tls, Off | Separate { connects: false, .. }) || now < self.paused_until
        {
            return Path::Direct;
        }
        match self.current.as_mut().filter(|tunnel| tunnel.target == *replica.target) {
            Some(tunnel) if tunnel.is_open && tunnel.source == replica.source => {
                tunnel.connections += 1;
                Path::InTunnel(tunnel.name)
            }
            Some(_) => Path::Direct,
            None => {
                self.current = Some(Tunnel {
                    name: attempt,
                    target: replica.target.clone(),
                    source: replica.source,
                    is_open: false,
                    connections: 1,
                });
                Path::OpensTunnel(attempt)
            }
        }
    }

    /// The replica has answered the request for this tunnel. Returns the path of its connection.
    pub(super) fn on_answer(&mut self, name: Token, is_accepted: bool, now: Instant) -> Path {
        if !is_accepted {
            self.current.take_if(|tunnel| tunnel.name == name);
            self.paused_until = now + PAUSE;
            return Path::Direct;
        }
        if let Some(tunnel) = self.current.as_mut().filter(|tunnel| tunnel.name == name) {
            tunnel.is_open = true;
        }
        Path::InTunnel(name)
    }

    /// A connection has ended. After a failure of the replica, its tunnel takes no new ones.
    pub(super) fn leave(&mut self, path: Path, has_failed: bool) {
        let (Path::OpensTunnel(name) | Path::InTunnel(name)) = path else { return };
        let Some(tunnel) = self.current.as_mut().filter(|tunnel| tunnel.name == name) else {
            return;
        };
        tunnel.connections -= 1;
        if tunnel.connections == 0 || has_failed {
            self.current = None;
        }
    }
}
