//! The target nodes: one server, or the primaries of a cluster.

use super::error::Error;
use super::options::Target;
use super::workload::TAG;
use client::{Connection, Endpoint, Error as ClientError, Stream, cluster_nodes};
use mio::unix::SourceFd;
use mio::{Interest, Poll, Token};
use std::os::fd::{AsFd, AsRawFd};
use wire::slot::{SLOTS, slot};

/// The nodes of a run, each with hash tags for its slots.
pub(crate) struct TargetNodes {
    pub(crate) nodes: Vec<Node>,
    all_tags: Vec<[u8; TAG]>,
}

/// One server.
#[derive(Clone)]
pub(crate) struct Node {
    /// Its cluster node ID.
    pub(crate) name: String,
    pub(crate) endpoint: Endpoint,
    /// A tag for each slot it owns; none without a cluster.
    pub(crate) tags: Vec<[u8; TAG]>,
}

impl TargetNodes {
    /// Uses the target server or, with `--cluster`, discovers the primaries.
    pub(crate) fn new(target: &Target) -> Result<Self, Error> {
        let given =
            Node { name: String::new(), endpoint: target.endpoint.clone(), tags: Vec::new() };
        let nodes = vec![given];
        let mut spread = TargetNodes { nodes, all_tags: Vec::new() };
        if target.cluster {
            spread.all_tags = tags();
            spread.refresh(target)?;
        }
        Ok(spread)
    }

    /// Reloads the slot map from the first server that responds.
    pub(crate) fn refresh(&mut self, target: &Target) -> Result<(), Error> {
        let mut last = ClientError::NoAddress;
        let known = self.nodes.iter().map(|node| node.endpoint.clone());
        let seeds = target.seeds.iter().chain([&target.endpoint]).cloned();
        for endpoint in known.chain(seeds).collect::<Vec<_>>() {
            match self.primaries(target, endpoint) {
                Ok(nodes) => {
                    self.nodes = nodes;
                    return Ok(());
                }
                Err(error) => last = error,
            }
        }
        Err(last.into())
    }

    fn primaries(&self, target: &Target, endpoint: Endpoint) -> Result<Vec<Node>, ClientError> {
        let view = cluster_nodes(&mut target.connector.connect(endpoint.clone())?)?;
        let primaries = view.into_iter().filter(|node| !node.slots.is_empty()).map(|node| Node {
            endpoint: Endpoint::Tcp(node.address()),
            tags: node.slots.iter().map(|slot| self.all_tags[usize::from(slot)]).collect(),
            name: node.id,
        });
        let primaries: Vec<Node> = primaries.collect();
        if primaries.is_empty() { Err(ClientError::NoSlots(endpoint)) } else { Ok(primaries) }
    }
}

/// An authenticated connection in the state that the options ask for.
pub(crate) fn open_connection(target: &Target, endpoint: &Endpoint) -> Result<Connection, Error> {
    let mut connection = target.connector.connect(endpoint.clone())?;
    let mut send = |words: &[&str]| match connection.query(words) {
        Err(ClientError::Reply(_, reply)) => Err(Error::Reply(reply)),
        other => other.map(drop).map_err(Error::Setup),
    };
    if target.tracking {
        send(&["CLIENT", "TRACKING", "on"])?;
    }
    if target.resp3 {
        send(&["HELLO", "3"])?;
    }
    if target.database != 0 && !target.cluster {
        send(&["SELECT", &target.database.to_string()])?;
    }
    Ok(connection)
}

/// Converts a connection to a non-blocking socket, and registers that under `index`.
pub(crate) fn register(
    connection: Connection,
    poll: &Poll,
    index: usize,
    interest: Interest,
) -> std::io::Result<Stream> {
    let socket = connection.into_stream();
    rustix::io::ioctl_fionbio(&socket, true)?;
    poll.registry().register(&mut SourceFd(&socket.as_fd().as_raw_fd()), Token(index), interest)?;
    Ok(socket)
}

/// A hash tag for each slot.
fn tags() -> Vec<[u8; TAG]> {
    const DIGITS: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";
    let mut found = vec![None; SLOTS];
    let mut left = SLOTS;
    // A few hundred thousand of the 60 million tags cover all slots.
    for n in 0..36usize.pow(TAG as u32) {
        let mut rest = n;
        let tag = std::array::from_fn(|_| {
            let digit = DIGITS[rest % DIGITS.len()];
            rest /= DIGITS.len();
            digit
        });
        let entry = &mut found[usize::from(slot(&tag))];
        if entry.replace(tag).is_none() {
            left -= 1;
        }
        if left == 0 {
            break;
        }
    }
    found.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_slot_has_a_tag_that_leads_to_it() {
        let tags = tags();
        assert_eq!(tags.len(), SLOTS);
        assert!((0..SLOTS).all(|n| usize::from(slot(&tags[n])) == n));
    }
}
