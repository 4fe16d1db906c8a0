//! Pipelined writes to the target cluster of a live import.
//!
//! Nothing is retried or redirected: after a failover, earlier writes may be missing.

use super::peer::Peer;
use crate::cluster::arguments::Access;
use client::reply::info_field;
use client::{Code, ErrorReply};
use planner::Topology;
use store::rdb::{Loaded, payload};
use wire::request::encode;
use wire::slot::{SLOTS, slot};

/// A node's pipeline is flushed at this many bytes.
const BATCH: usize = 64 << 10;
/// The WAIT timeout for replicas, in milliseconds.
const REPLICAS_MS: &str = "5000";

/// A key's expiry.
#[derive(Clone, Copy)]
pub(super) enum Expiry {
    Never,
    /// Milliseconds.
    For(u64),
    /// Unix milliseconds.
    Until(u64),
}

/// Connections to all primaries of the target cluster.
pub(super) struct Target {
    primaries: Vec<Primary>,
    /// The index in `primaries` of each slot's owner.
    owners: Vec<usize>,
}

struct Primary {
    peer: Peer,
    requests: Vec<u8>,
    /// The key of each buffered request.
    keys: Vec<Vec<u8>>,
    /// `evicted_keys` before the import.
    evicted: u64,
}

impl Target {
    /// Connects to all primaries of a cluster that serves all slots.
    pub(super) fn open(topology: &Topology, access: &Access) -> Result<Self, String> {
        let mut target = Target { primaries: Vec::new(), owners: vec![0; SLOTS] };
        for (index, node) in topology.primaries().enumerate() {
            let mut peer =
                Peer::open(&(&node.address()).into(), &access.connector(access.nodes.clone()))?;
            let evicted = evicted_keys(&mut peer)?;
            let (requests, keys) = (Vec::new(), Vec::new());
            target.primaries.push(Primary { peer, requests, keys, evicted });
            node.slots.iter().for_each(|slot| target.owners[usize::from(slot)] = index);
        }
        Ok(target)
    }

    /// The connection to a key's owner. The caller must have flushed.
    pub(super) fn owner(&mut self, key: &str) -> &mut Peer {
        &mut self.primary(key.as_bytes()).peer
    }

    fn primary(&mut self, key: &[u8]) -> &mut Primary {
        &mut self.primaries[self.owners[usize::from(slot(key))]]
    }

    pub(super) fn restore(
        &mut self,
        key: &[u8],
        value: &Loaded,
        life: Expiry,
        replace: bool,
    ) -> Result<(), String> {
        let Some(value) = value.view() else { return Ok(()) };
        let dump = payload::encode(value, None).to_vec();
        let millis = match life {
            Expiry::Never => String::from("0"),
            Expiry::For(millis) | Expiry::Until(millis) => millis.max(1).to_string(),
        };
        let mut words: Vec<&[u8]> = vec![b"RESTORE", key, millis.as_bytes(), &dump];
        words.extend(replace.then_some(&b"REPLACE"[..]));
        words.extend(matches!(life, Expiry::Until(_)).then_some(&b"ABSTTL"[..]));
        self.primary(key).push(key, &words)
    }

    pub(super) fn delete(&mut self, key: &[u8]) -> Result<(), String> {
        self.primary(key).push(key, &[b"UNLINK", key])
    }

    /// Sends all buffered requests and checks their replies.
    pub(super) fn flush(&mut self) -> Result<(), String> {
        self.primaries.iter_mut().try_for_each(Primary::flush)
    }

    pub(super) fn load_library(&mut self, text: &[u8]) -> Result<(), String> {
        let words: [&[u8]; 4] = [b"FUNCTION", b"LOAD", b"REPLACE", text];
        self.primaries.iter_mut().try_for_each(|primary| primary.peer.query_text(&words).map(drop))
    }

    /// Fails if a node has evicted keys since the import began.
    pub(super) fn check_evictions(&mut self) -> Result<(), String> {
        for Primary { peer, evicted, .. } in &mut self.primaries {
            let now = evicted_keys(peer)?;
            if now != *evicted {
                return Err(peer.error_text(format!(
                    "it has evicted keys during the import (evicted_keys was {evicted}, is {now})\
                     .\n*** Raise its maxmemory, empty the cluster and import again."
                )));
            }
        }
        Ok(())
    }

    /// Checks that no primary has failed over, and waits until the replicas have all writes.
    pub(super) fn wait_for_replicas(&mut self) -> Result<(), String> {
        for Primary { peer, .. } in &mut self.primaries {
            let replicas = peer.as_primary("connected_slaves")?;
            let level = peer.query_text(&["WAIT", &replicas.to_string(), REPLICAS_MS])?;
            if level.parse().unwrap_or(0) < replicas {
                return Err(peer.error_text("its replicas do not keep up"));
            }
        }
        Ok(())
    }
}

fn evicted_keys(node: &mut Peer) -> Result<u64, String> {
    let info = node.query_text(&["INFO", "stats"])?;
    let count = info_field(&info, "evicted_keys").and_then(|count| count.parse().ok());
    count.ok_or_else(|| node.error_text("its INFO has no evicted_keys"))
}

impl Primary {
    fn push(&mut self, key: &[u8], words: &[&[u8]]) -> Result<(), String> {
        encode(words, &mut self.requests);
        self.keys.push(key.to_vec());
        if self.requests.len() < BATCH { Ok(()) } else { self.flush() }
    }

    fn flush(&mut self) -> Result<(), String> {
        self.peer.send(&std::mem::take(&mut self.requests))?;
        for key in self.keys.drain(..) {
            let Some(why) = ErrorReply::of(&self.peer.receive()?) else { continue };
            let key = key.escape_ascii();
            let advice = match why.code() {
                Code::BusyKey => {
                    "\n*** Empty the cluster if an earlier import left it; --replace overwrites."
                }
                Code::Moved | Code::Ask => "\n*** Slots must stay where they are during an import.",
                _ => "",
            };
            return Err(format!("node {} refuses key \"{key}\": {why}{advice}", self.peer.name));
        }
        Ok(())
    }
}
