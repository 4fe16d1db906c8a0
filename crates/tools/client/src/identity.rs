//! Which server a connection has reached.
//!
//! An address does not identify a server. A name with several addresses or a load balancer may lead
//! to another server at each connection, and an IP address may have been reused. A tool that acts
//! on what it has read from a server therefore connects to that server's [`Pinned`] address.

use crate::reply::info_field;
use crate::{Address, Connection, Endpoint, Error, Result};
use planner::Member;
use std::collections::BTreeSet;
use std::fmt;
use std::net::{SocketAddr, ToSocketAddrs};

/// How many connections are tried for each other server behind an address. A load balancer that
/// chooses at random prefers one server to another this often with a probability of 2^-16.
const ATTEMPTS_PER_SERVER: usize = 16;
/// The limit for all of them together.
const MAX_ATTEMPTS: usize = 4096;

/// What distinguishes a server from all others.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Identity {
    /// The `run_id` in INFO of a server or Sentinel, which changes at each restart.
    Process(String),
    /// The ID in CLUSTER NODES, which survives a restart.
    ClusterNode(String),
}

/// An address, and the server that a connection to it must reach.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Pinned {
    /// The address for messages and for TLS.
    pub address: Address,
    /// Where the server was reached before. It is tried before the host name is resolved.
    pub socket: SocketAddr,
    /// The expected server.
    pub identity: Identity,
}

impl Pinned {
    /// Repeats `connect` until it reaches the expected server.
    pub(crate) fn reach(
        &self,
        connect: impl Fn(&Self) -> Result<Connection>,
    ) -> Result<Connection> {
        let (mut others, mut next) = (BTreeSet::new(), self.clone());
        let mut attempts = 0;
        loop {
            let mut connection = connect(&next)?;
            let found = self.identity.read_same_kind(&mut connection)?;
            if found == self.identity {
                return Ok(connection);
            }
            others.insert(found.clone());
            attempts += 1;
            if attempts >= MAX_ATTEMPTS.min(ATTEMPTS_PER_SERVER * others.len()) {
                return Err(Error::OtherServer { expected: Box::new(self.clone()), found });
            }
            // The former address has not answered, and could cost a timeout in every attempt.
            let reached = connection.peer_address()?;
            if reached != self.socket {
                next.socket = self.other_address(attempts).unwrap_or(reached);
            }
        }
    }

    /// The other addresses of the host name, in turn.
    fn other_address(&self, index: usize) -> Option<SocketAddr> {
        let all = self.address.to_socket_addrs().ok()?;
        Vec::from_iter(all.filter(|socket| *socket != self.socket)).into_iter().cycle().nth(index)
    }
}

impl Connection {
    /// The endpoint for further connections to the same process. A Unix socket needs no pin.
    pub fn pinned_endpoint(&mut self) -> Result<Endpoint> {
        let Endpoint::Tcp(address) = self.endpoint().clone() else {
            return Ok(self.endpoint().clone());
        };
        let identity = Identity::read_process(self)?;
        Ok(Pinned { address, socket: self.peer_address()?, identity }.into())
    }
}

impl Identity {
    /// The process that has sent this reply to INFO.
    pub fn of_process(info: &str) -> Option<Self> {
        info_field(info, "run_id").map(|id| Identity::Process(id.into()))
    }

    fn read_same_kind(&self, connection: &mut Connection) -> Result<Self> {
        match self {
            Identity::Process(_) => Self::read_process(connection),
            Identity::ClusterNode(_) => Self::read_cluster_node(connection),
        }
    }

    fn read_process(connection: &mut Connection) -> Result<Self> {
        let info = connection.query_text(&["INFO", "server"])?;
        let missing =
            || Error::Unexpected(connection.endpoint().clone(), "no run_id in INFO".into());
        Self::of_process(&info).ok_or_else(missing)
    }

    /// Restricted users may lack CLUSTER MYID.
    fn read_cluster_node(connection: &mut Connection) -> Result<Self> {
        let lines = connection.query_text(&["CLUSTER", "NODES"])?;
        let endpoint = connection.endpoint();
        let member = Member::read(&lines, endpoint.host())
            .map_err(|why| Error::Unexpected(endpoint.clone(), why))?;
        Ok(Identity::ClusterNode(member.node.id))
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Identity::Process(id) => write!(out, "run_id {id}"),
            Identity::ClusterNode(id) => write!(out, "node ID {id}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Connector;
    use std::cell::Cell;
    use std::io::{Read, Write};
    use std::net::TcpListener;
    use std::time::Duration;

    /// An address at which the processes with these IDs answer in turn.
    fn balancer(ids: &'static [&str]) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let socket = listener.local_addr().unwrap();
        std::thread::spawn(move || {
            for id in ids.iter().cycle() {
                let (mut client, _) = listener.accept().unwrap();
                while let Ok(1..) = client.read(&mut [0; 1024]) {
                    client.write_all(format!("+run_id:{id}\r\n").as_bytes()).unwrap();
                }
            }
        });
        socket
    }

    fn reach(socket: SocketAddr, id: &str) -> Result<String> {
        // The name is not resolved again.
        let address = ("pinned.invalid".into(), 6379);
        let identity = Identity::Process(id.into());
        let pinned = Pinned { address, socket, identity };
        Connector::new(None, Duration::from_secs(600)).query_text(pinned, &["INFO"])
    }

    #[test]
    fn the_expected_server_is_reached_through_a_load_balancer() {
        let socket = balancer(&["a", "b", "c"]);
        for id in ["c", "c", "b"] {
            assert_eq!(reach(socket, id).unwrap(), format!("run_id:{id}"));
        }
    }

    #[test]
    fn an_address_that_has_not_answered_is_tried_only_once() {
        let address = ("127.0.0.1".into(), balancer(&["a", "b", "c"]).port());
        let gone = SocketAddr::from(([127, 0, 0, 1], 0));
        let pinned = Pinned { address, socket: gone, identity: Identity::Process("c".into()) };
        let (connector, tries) = (Connector::new(None, Duration::from_secs(600)), Cell::new(0));
        let connect = |next: &Pinned| {
            tries.set(tries.get() + usize::from(next.socket == gone));
            connector.open(next.clone())
        };
        pinned.reach(connect).unwrap();
        assert_eq!(tries.get(), 1);
    }

    #[test]
    fn another_server_is_an_error() {
        let error = reach(balancer(&["a"]), "b").unwrap_err();
        assert!(matches!(error, Error::OtherServer { .. }), "{error}");
        let text = error.to_string();
        assert!(text.starts_with("pinned.invalid:6379 now has run_id a instead of run_id b"));
    }
}
