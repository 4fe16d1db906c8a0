//! The keys in which a mirror records its progress on the target.
//!
//! A slot's checkpoint is in that slot, and changes in one transaction with its data. So it is
//! right after any failover or slot migration of the target, and no write is applied twice. A
//! target that is not a cluster has one checkpoint for all slots.

use crate::backup::replay::MIRROR_PREFIX;
use crate::backup::segment::{Header, Position};
use crate::backup::{Error, Result};
use crate::transfer::target::Target;
use serde_json::{Value, json};
use wire::slot::{SLOTS, slot};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Checkpoint {
    /// See [`Header::log`].
    pub(super) log: u32,
    /// 0 while the snapshots are being loaded.
    pub(super) generation: u64,
    /// The first command that the slot lacks.
    pub(super) next: Position,
}

impl Checkpoint {
    pub(super) fn encode(&self) -> String {
        format!("{}:{}:{}:{}", self.log, self.generation, self.next.segment, self.next.index)
    }

    fn parse(bytes: &[u8]) -> Option<Self> {
        let mut numbers = str::from_utf8(bytes).ok()?.split(':').map(|it| it.parse().ok());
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

/// The source's time and replication offsets that the target has reached.
pub(super) struct Status(Value);

impl Status {
    pub(super) fn encode(header: &Header) -> String {
        let offsets = header.cursors.iter().map(|it| (it.replid.clone(), it.offset.into()));
        json!({ "time": header.end, "offsets": Value::Object(offsets.collect()) }).to_string()
    }

    pub(super) fn read(target: &mut Target) -> Result<Option<Self>> {
        let value = target.get(&[status_key()]).map_err(Error::Server)?.pop().flatten();
        Ok(value.and_then(|it| serde_json::from_slice(&it).ok()).map(Status))
    }

    pub(super) fn time(&self) -> u64 {
        self.0["time"].as_u64().unwrap_or(0)
    }

    pub(super) fn offset(&self, replid: &str) -> Option<u64> {
        self.0["offsets"][replid].as_u64()
    }
}
