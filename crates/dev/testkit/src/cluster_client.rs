//! A client that follows MOVED and ASK.

use crate::connection::{Address, Connection, text};
use anyhow::{Result, bail};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use wire::slot::slot;
use wire::value::Value;

/// Two nodes may send a client back and forth until both know that a slot has moved.
const MAX_REDIRECTS: usize = 32;

/// Sends each command to the last known owner of its slot. After an error, use a new client.
pub struct ClusterClient<'a> {
    /// How many redirects the client has followed.
    pub redirects: usize,
    /// Gets the commands for the slots whose owner is not known.
    seed: Connection,
    connect: &'a dyn Fn(Address) -> Result<Connection>,
    owners: BTreeMap<u16, Address>,
    connections: BTreeMap<Address, Connection>,
}

impl<'a> ClusterClient<'a> {
    /// Starts at `seed`, and calls `connect` for each node that a redirect names.
    pub fn new(seed: Connection, connect: &'a dyn Fn(Address) -> Result<Connection>) -> Self {
        Self { redirects: 0, seed, connect, owners: BTreeMap::new(), connections: BTreeMap::new() }
    }

    /// Sends a line whose first argument is its key, and returns the reply after all redirects.
    pub fn call(&mut self, line: &str) -> Result<Value> {
        let slot = slot(line.split(' ').nth(1).unwrap_or_default().as_bytes());
        let mut reply = match self.owners.get(&slot) {
            Some(owner) => self.connection(*owner)?.call(line)?,
            None => self.seed.call(line)?,
        };
        for _ in 0..MAX_REDIRECTS {
            let connection = match text(&reply).split(' ').collect::<Vec<_>>()[..] {
                ["-MOVED", _, address] => {
                    let owner = Address(address.parse()?);
                    self.owners.insert(slot, owner);
                    self.connection(owner)?
                }
                ["-ASK", _, address] => {
                    let connection = self.connection(Address(address.parse()?))?;
                    connection.expect_ok(&["ASKING"])?;
                    connection
                }
                _ => return Ok(reply),
            };
            reply = connection.call(line)?;
            self.redirects += 1;
        }
        bail!("{line}: too many redirects")
    }

    fn connection(&mut self, address: Address) -> Result<&mut Connection> {
        Ok(match self.connections.entry(address) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert((self.connect)(address)?),
        })
    }
}
