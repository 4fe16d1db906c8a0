//! A thread that reads one node on request, so that a node that does not reply delays no other.

use crate::reading::{CLIENT_NAME, Reading};
use client::{Address, Connection, Connector, Credentials, Endpoint, Error, Result, reason};
use std::io;
use std::net::{IpAddr, ToSocketAddrs};
use std::sync::Arc;
use std::sync::mpsc::{self, Sender};
use std::time::Instant;

/// The configuration is part of one reading in this many.
const CONFIG_INTERVAL: u64 = 10;

const PASSWORD_HINT: &str =
    "Give its password with -a or REDISCLI_AUTH, or for a Sentinel --sentinel-pass.";

/// How to connect to the nodes of a deployment.
#[derive(Clone, Debug)]
pub struct Access {
    /// For servers, and for Sentinels that accept it.
    pub servers: Connector,
    /// For Sentinels that have other credentials, or none.
    sentinels: Connector,
    /// Where the operator has to put the password.
    password_hint: &'static str,
}

impl Access {
    /// Sentinels use the transport of `servers`.
    pub fn new(servers: &Connector, sentinels: Option<Credentials>) -> Self {
        let servers = servers.with_timeout(crate::TIMEOUT);
        Access {
            sentinels: servers.with_credentials(sentinels),
            servers,
            password_hint: PASSWORD_HINT,
        }
    }

    /// For a deployment whose password is not given in the usual way.
    #[must_use]
    pub fn with_password_hint(self, password_hint: &'static str) -> Self {
        Access { password_hint, ..self }
    }

    /// Why a node cannot be read, without its address.
    pub fn explain(&self, error: &Error) -> String {
        match error {
            Error::Connect(_, cause) | Error::Io(_, cause) => reason(cause),
            _ if error.is_authentication() => format!("{} {}", error.cause(), self.password_hint),
            _ => error.cause(),
        }
    }

    /// Whether reading the deployment takes a password or a certificate.
    pub fn is_privileged(&self) -> bool {
        let has_secret =
            |connector: &Connector| connector.credentials.is_some() || connector.tls.is_some();
        has_secret(&self.servers) || has_secret(&self.sentinels)
    }

    /// Connects to a server or a Sentinel, whichever the node turns out to be.
    pub fn connect(&self, endpoint: impl Into<Endpoint>) -> Result<Connection> {
        let endpoint = endpoint.into();
        let attempt = |connector: &Connector| {
            let mut connection = connector.connect(&endpoint)?;
            let info = connection.query_text(&["INFO", "server"])?;
            Ok((connection, info.contains("_mode:sentinel")))
        };
        match attempt(&self.servers) {
            Err(error @ Error::Reply(..)) => match attempt(&self.sentinels) {
                Ok((connection, true)) => Ok(connection),
                _ => Err(error),
            },
            result => result.map(|(connection, _)| connection),
        }
    }
}

/// The result of one request to a probe.
pub(crate) struct Outcome {
    pub(crate) address: Address,
    /// What the host name resolves to.
    pub(crate) ip: Option<IpAddr>,
    pub(crate) reading: Result<Arc<Reading>>,
}

/// Starts the thread. Each message is a request, and dropping the sender ends the thread.
pub(crate) fn spawn(
    address: Address,
    access: Access,
    outcomes: Sender<Outcome>,
) -> io::Result<Sender<()>> {
    let (sender, requests) = mpsc::channel();
    let mut probe = Probe { address, access, ip: None, connection: None, previous: None, count: 0 };
    std::thread::Builder::new().name("probe".into()).spawn(move || {
        while requests.recv().is_ok() && outcomes.send(probe.outcome()).is_ok() {}
    })?;
    Ok(sender)
}

struct Probe {
    address: Address,
    access: Access,
    ip: Option<IpAddr>,
    connection: Option<Connection>,
    previous: Option<(Instant, Arc<Reading>)>,
    /// The number of readings so far.
    count: u64,
}

impl Probe {
    fn outcome(&mut self) -> Outcome {
        let reading = self.read();
        Outcome { address: self.address.clone(), ip: self.ip, reading }
    }

    fn read(&mut self) -> Result<Arc<Reading>> {
        self.count += 1;
        let previous = self.previous.as_ref().map(|(_, reading)| &**reading);
        let recent = previous.filter(|_| !self.count.is_multiple_of(CONFIG_INTERVAL));
        // The server may have closed an idle connection, which says nothing about its health.
        let reused = self.connection.take().and_then(|mut connection| {
            Reading::take(&mut connection, recent).ok().map(|reading| (connection, reading))
        });
        let (connection, mut reading) = match reused {
            Some(result) => result,
            None => {
                self.ip = resolve(&self.address);
                let mut connection = self.access.connect(&self.address)?;
                // A name with several addresses may have led to another.
                let reached = connection.peer_address()?.ip();
                if self.ip.is_some_and(|ip| ip.is_ipv4() == reached.is_ipv4()) {
                    self.ip = Some(reached);
                }
                // The name is optional, so an error reply is ignored.
                connection.request(&["CLIENT", "SETNAME", CLIENT_NAME])?;
                let reading = Reading::take(&mut connection, None)?;
                (connection, reading)
            }
        };
        self.connection = Some(connection);
        if let Some((time, previous)) = &self.previous {
            reading.compare_with(previous, time.elapsed());
        }
        let reading = Arc::new(reading);
        self.previous = Some((Instant::now(), Arc::clone(&reading)));
        Ok(reading)
    }
}

/// The lowest address of a host, which prefers IPv4.
fn resolve((host, port): &Address) -> Option<IpAddr> {
    (host.as_str(), *port).to_socket_addrs().ok()?.map(|address| address.ip()).min()
}
