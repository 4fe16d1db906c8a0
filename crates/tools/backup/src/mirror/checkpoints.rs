//! The keys in which a mirror records its progress on the target.
//!
//! A slot's checkpoint is in that slot, and changes in one transaction with its data. So it is
//! right after any failover or slot migration of the target, and no write is applied twice. A
//! target that is not a cluster has one checkpoint for all slots.

use crate::replay::MIRROR_PREFIX;
use crate::segment::{Header, Position};
use crate::{Error, Result, command};
use client::json;
use object_storage::SpillBuffer;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use transfer::discard::{Proof, Version};
use transfer::target::Target;
use wire::slot::{SLOTS, slot};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Checkpoint {
    /// See [`Header::log`].
    pub(super) log: u32,
    /// 0 while the data is incomplete: the snapshots are being loaded, or a command has failed.
    pub(super) generation: u64,
    /// The first command that the slot lacks. In generation 0, it may also lack earlier ones.
    pub(super) next: Position,
}

impl Checkpoint {
    pub(super) fn encode(&self) -> String {
        format!("{}:{}:{}:{}", self.log, self.generation, self.next.segment, self.next.index)
    }

    fn parse(bytes: &[u8]) -> Option<Self> {
        let mut numbers = str::from_utf8(bytes).ok()?.split(':').map(|part| part.parse().ok());
        let mut next = || numbers.next().flatten();
        let (log, generation) = (u32::try_from(next()?).ok()?, next()?);
        Some(Checkpoint { log, generation, next: Position { segment: next()?, index: next()? } })
    }
}

/// The names of the checkpoints, by slot.
pub(super) fn keys(is_cluster: bool) -> Vec<String> {
    let mut keys = vec![String::new(); if is_cluster { SLOTS } else { 1 }];
    let (mut missing, count) = (keys.len(), keys.len());
    for tag in (0u32..).map(|number| number.to_string()) {
        let key = &mut keys[usize::from(slot(tag.as_bytes())) % count];
        if key.is_empty() {
            (*key, missing) = (format!("{MIRROR_PREFIX}{{{tag}}}"), missing - 1);
        }
        if missing == 0 {
            break;
        }
    }
    keys
}

pub(super) fn read(target: &mut Target, keys: &[String]) -> Result<Vec<Option<Checkpoint>>> {
    let values = target.get(keys).map_err(Error::Server)?;
    Ok(values.iter().map(|value| Checkpoint::parse(value.as_deref()?)).collect())
}

/// The key that describes the last segment that all slots have.
pub(super) fn status_key() -> String {
    format!("{MIRROR_PREFIX}status")
}

/// How far the target has come.
#[derive(Serialize, Deserialize)]
pub(super) struct Status {
    /// The source's time, in Unix milliseconds.
    pub(super) time: u64,
    /// The offset of each of the source's shards, by replication ID.
    offsets: BTreeMap<String, u64>,
    /// `promote` has found the copy complete, and may have deleted checkpoints since.
    #[serde(rename = "promoted", default)]
    pub(super) is_promoted: bool,
}

impl Status {
    /// The status of a target that has applied this segment.
    pub(super) fn after(header: &Header) -> Self {
        let shards = header.cursors.iter().filter(|cursor| !cursor.slots.is_empty());
        let offsets = shards.map(|cursor| (cursor.replid.clone(), cursor.offset)).collect();
        // The log's time stays ahead after the system's clock has been set back.
        let time = header.end.saturating_sub(crate::clock::ahead());
        Status { time, offsets, is_promoted: false }
    }

    /// `None` if the key is missing or is not a status. Neither counts as a complete copy.
    pub(super) fn read(target: &mut Target) -> Result<Option<Self>> {
        let value = target.get(&[status_key()]).map_err(Error::Server)?.pop().flatten();
        Ok(value.and_then(|bytes| serde_json::from_slice(&bytes).ok()))
    }

    pub(super) fn write(&self, target: &mut Target) -> Result<()> {
        let (key, mut request) = (status_key(), SpillBuffer::default());
        command::put(&["SET", &key, &json::compact(self)], &mut request);
        target.write(0, key.as_bytes(), &request, 1).map_err(Error::Server)?;
        target.flush().map_err(Error::Server)
    }

    pub(super) fn offset(&self, replid: &str) -> Option<u64> {
        self.offsets.get(replid).copied()
    }

    /// The replication ID and offset of each shard.
    pub(super) fn versions(&self) -> impl Iterator<Item = Version<&str, u64>> {
        self.offsets.iter().map(|(id, offset)| Version { history: id.as_str(), position: *offset })
    }
}

/// Deletes some of the mirror's own keys.
pub(super) fn delete(target: &mut Target, keys: &[String]) -> Result<()> {
    for key in keys {
        target.delete(key.as_bytes(), &Proof::scratch()).map_err(Error::Server)?;
    }
    target.flush().map_err(Error::Server)
}
