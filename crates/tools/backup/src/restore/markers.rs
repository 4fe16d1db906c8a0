//! The keys in which a restore records its progress on the target.
//!
//! Each primary has one for each snapshot. A marker follows the keys that it counts in that
//! primary's replication stream, so a replica that has the marker has those keys too.

use crate::manifest::Manifest;
use crate::primaries::{Primaries, Primary};
use crate::replay::MIRROR_PREFIX;
use crate::timeline::Continuation;
use crate::{Error, Result, command};
use client::{Code, ErrorReply, json};
use object_storage::SpillBuffer;
use serde::{Deserialize, Serialize};
use transfer::discard::Proof;
use transfer::target::Target;
use wire::slot::slot;
use wire::value::Value;

/// After this many seconds, clients may have relied on the target's data for too long to continue.
const LIFETIME: &str = "3600";
/// How many further hash tags are deleted, which markers may have had before slots moved.
const SPARE_TAGS: u32 = 64;

/// What is being restored.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Job {
    /// The checksums of the snapshots.
    snapshots: Vec<String>,
    pattern: Option<Vec<u8>>,
    /// The time up to which the log is replayed, or 0.
    until: u64,
}

#[derive(Serialize, Deserialize)]
struct Marker {
    #[serde(flatten)]
    job: Job,
    slots: String,
    /// The primary has those of the snapshot's first `keys` keys that are in `slots`.
    keys: u64,
}

/// The markers of one job on the present primaries.
pub(super) struct Markers<'m> {
    job: &'m Job,
    primaries: &'m Primaries,
    /// A hash tag in the slots of each primary.
    tags: Vec<u32>,
    /// For each snapshot and primary, the keys of its marker.
    keys: Vec<Vec<u64>>,
    /// The target has a marker of this job, so any earlier data has been deleted.
    pub(super) has_begun: bool,
}

impl Job {
    pub(super) fn new(manifest: &Manifest, log: &Continuation, pattern: Option<&[u8]>) -> Self {
        Job {
            snapshots: manifest.shards.iter().map(|shard| shard.sha256.clone()).collect(),
            pattern: pattern.map(<[u8]>::to_vec),
            until: if let Continuation::Until(until) = log { *until } else { 0 },
        }
    }

    /// A log that is being written has grown since the earlier run.
    fn continues(&self, earlier: &Job) -> bool {
        (&self.snapshots, &self.pattern) == (&earlier.snapshots, &earlier.pattern)
            && self.until >= earlier.until
    }
}

fn name(snapshot: usize, tag: u32) -> String {
    format!("{MIRROR_PREFIX}restore:{snapshot}:{{{tag}}}")
}

/// `None` if the user or the server lacks the command.
fn call(target: &mut Target, command: &str, key: &str) -> Result<Option<Value>> {
    let mut request = SpillBuffer::default();
    command::put(&[command, key], &mut request);
    let reply = target.call(key.as_bytes(), &request).map_err(Error::Server)?;
    match ErrorReply::of(&reply) {
        None => Ok(Some(reply)),
        Some(error) if matches!(error.code(), Code::NoPerm | Code::UnknownCommand) => Ok(None),
        Some(error) => Err(Error::Server(target.owner(key).error_text(error))),
    }
}

impl<'m> Markers<'m> {
    /// `None` if the user may not keep markers.
    pub(super) fn read(
        job: &'m Job,
        primaries: &'m Primaries,
        target: &mut Target,
    ) -> Result<Option<Self>> {
        let tag_of = |primary: &Primary| {
            let is_own = |tag: &u32| primary.slots.contains(slot(tag.to_string().as_bytes()));
            (0..u32::MAX).find(is_own).expect("a primary has a slot")
        };
        let tags = Vec::from_iter(primaries.all.iter().map(tag_of));
        let unused = name(job.snapshots.len(), tags[0]);
        if call(target, "UNLINK", &unused)?.is_none() {
            return Ok(None);
        }
        let mut keys = vec![vec![0; tags.len()]; job.snapshots.len()];
        let mut has_begun = false;
        for (snapshot, counts) in keys.iter_mut().enumerate() {
            for ((primary, tag), count) in primaries.all.iter().zip(&tags).zip(counts) {
                // Unlike GET, this command is among those that a user for restores may run.
                let Some(reply) = call(target, "GETEX", &name(snapshot, *tag))? else {
                    return Ok(None);
                };
                let marker = reply.as_bytes().and_then(|text| serde_json::from_slice(text).ok());
                let Some(marker) = marker.filter(|own: &Marker| job.continues(&own.job)) else {
                    continue;
                };
                has_begun = true;
                if marker.slots == primary.slots.plain() && !primary.may_evict() {
                    *count = marker.keys;
                }
            }
        }
        Ok(Some(Markers { job, primaries, tags, keys, has_begun }))
    }

    /// Forgets what was read, because the target has been emptied.
    pub(super) fn reset(&mut self) {
        self.keys.iter_mut().for_each(|counts| counts.fill(0));
    }

    /// For each primary, how many of a snapshot's first keys need not be written to it.
    pub(super) fn written(&self, snapshot: usize) -> &[u64] {
        &self.keys[snapshot]
    }

    /// Records that `target` has been given the first `keys` keys of a snapshot.
    pub(super) fn write(&self, target: &mut Target, snapshot: usize, keys: u64) -> Result<()> {
        target.flush().map_err(Error::Server)?;
        let primaries = self.primaries.all.iter().zip(&self.tags).zip(self.written(snapshot));
        for ((primary, tag), earlier) in primaries {
            let (job, slots, keys) = (self.job.clone(), primary.slots.plain(), keys.max(*earlier));
            let (key, value) = (name(snapshot, *tag), json::compact(&Marker { job, slots, keys }));
            let mut request = SpillBuffer::default();
            command::put(&["SET", &key, &value, "EX", LIFETIME], &mut request);
            target.write(0, key.as_bytes(), &request, 1).map_err(Error::Server)?;
        }
        target.flush().map_err(Error::Server)
    }

    pub(super) fn delete(&self, target: &mut Target) -> Result<()> {
        let spare = if self.primaries.is_cluster { SPARE_TAGS } else { 0 };
        for tag in 0..=self.tags.iter().max().map_or(0, |last| last + spare) {
            for snapshot in 0..self.keys.len() {
                let key = name(snapshot, tag);
                target.delete(key.as_bytes(), &Proof::scratch()).map_err(Error::Server)?;
            }
        }
        Ok(())
    }
}
