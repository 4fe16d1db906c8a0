//! Finding a primary through its Sentinels.

use crate::reply::{field, text};
use crate::{Address, Connection, Connector, Error, Result};
use wire::value::Value;

/// The Sentinels of a group.
#[derive(Clone)]
pub struct Sentinels {
    /// In the order in which they are asked.
    addresses: Vec<Address>,
    connector: Connector,
}

impl Sentinels {
    /// Connects to none of them yet.
    pub fn new(addresses: Vec<Address>, connector: Connector) -> Self {
        Sentinels { addresses, connector }
    }

    /// The address of the primary of this name.
    pub fn primary(&mut self, name: &str) -> Result<Address> {
        self.first_answer(|sentinel| {
            let reply = sentinel.query(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", name])?;
            let Value::Array(words) = &reply else {
                return Err(Error::NotMonitored(sentinel.endpoint().clone(), name.to_string()));
            };
            let address = || Some((text(words.first()?)?, text(words.get(1)?)?.parse().ok()?));
            address().ok_or_else(|| sentinel.unexpected(&reply))
        })
    }

    /// The names of all monitored primaries, sorted.
    pub fn names(&mut self) -> Result<Vec<String>> {
        let primaries = self.list(&["SENTINEL", "MASTERS"])?;
        let mut names: Vec<_> =
            primaries.iter().filter_map(|primary| field(primary, "name")).collect();
        names.sort();
        Ok(names)
    }

    /// Adds the other Sentinels that monitor this primary, since the given ones may fail.
    pub fn discover(&mut self, name: &str) {
        let address = |peer| Some((field(peer, "ip")?, field(peer, "port")?.parse().ok()?));
        let peers = self.list(&["SENTINEL", "SENTINELS", name]).unwrap_or_default();
        for peer in peers.iter().filter_map(address) {
            if !self.addresses.contains(&peer) {
                self.addresses.push(peer);
            }
        }
    }

    fn list(&mut self, words: &[&str]) -> Result<Vec<Value>> {
        self.first_answer(|sentinel| match sentinel.query(words)? {
            Value::Array(items) => Ok(items),
            other => Err(sentinel.unexpected(&other)),
        })
    }

    /// Asks one Sentinel after the other. The one that answers is asked first from now on.
    fn first_answer<T>(&mut self, ask: impl Fn(&mut Connection) -> Result<T>) -> Result<T> {
        let mut errors = Vec::new();
        for index in 0..self.addresses.len() {
            match self
                .connector
                .connect(&self.addresses[index])
                .and_then(|mut sentinel| ask(&mut sentinel))
            {
                Ok(answer) => {
                    self.addresses.rotate_left(index);
                    return Ok(answer);
                }
                Err(error) => errors.push(error),
            }
        }
        Err(if errors.is_empty() { Error::NoAddress } else { Error::Sentinels(errors) })
    }
}

/// A client of a monitored primary. It asks the Sentinels again after any error.
pub struct SentinelClient {
    sentinels: Sentinels,
    name: String,
    connector: Connector,
    primary: Option<Connection>,
}

impl SentinelClient {
    /// A client of the primary `name`, to which `connector` connects at the first request.
    pub fn new(sentinels: Sentinels, name: String, connector: Connector) -> Self {
        SentinelClient { sentinels, name, connector, primary: None }
    }

    /// Sends a request to the primary.
    pub fn query(&mut self, words: &[&[u8]]) -> Result<Value> {
        let mut connection = self.primary.take().map_or_else(|| self.connect(), Ok)?;
        let reply = connection.query(words)?;
        self.primary = Some(connection);
        Ok(reply)
    }

    /// Connects to the server that the Sentinels name, if it reports that it is a primary.
    pub fn connect(&mut self) -> Result<Connection> {
        let address = self.sentinels.primary(&self.name)?;
        // Another Sentinel may be more up to date.
        self.connect_to(&address).inspect_err(|_| self.sentinels.addresses.rotate_left(1))
    }

    fn connect_to(&self, address: &Address) -> Result<Connection> {
        let mut connection = self.connector.connect(address)?;
        match connection.query(&["ROLE"])? {
            Value::Array(words) if words.first().and_then(Value::as_bytes) == Some(b"master") => {
                Ok(connection)
            }
            _ => Err(Error::NotPrimary(address.into())),
        }
    }
}
