//! `--keep`: deletes the backups and segments that no restore of that period needs.
//!
//! A backup's age is the log's uptime since then. So neither a clock that jumps nor an outage of
//! the command makes backups expire. A backup that was made without `--follow` never expires.

use super::archive::Archive;
use super::follow::Follower;
use super::manifest::Manifest;
use super::pin::Pin;
use super::{Error, Result};
use transfer::discard::Proof;

/// The backup with which a restore to the beginning of the period starts.
struct Base {
    id: String,
    /// The first segment that it or a later backup needs.
    first_segment: u64,
}

/// `keep` is in milliseconds.
pub(super) fn prune(follower: &Follower, keep: u64) -> Result<()> {
    let archive = &follower.archive;
    let ids = archive.ids()?;
    let Some((base, proof)) = find_base(follower, &ids, keep)? else { return Ok(()) };
    let is_free = |id: &String, pins: &[Pin]| *id < base.id && pins.iter().all(|pin| pin.id != *id);
    let pins = Pin::current(archive, follower.uptime())?;
    for id in ids.iter().filter(|id| is_free(id, &pins)) {
        // Only its content proves that a manifest is one.
        if archive.intact_manifest(id)?.is_some_and(|manifest| manifest.generation.is_some()) {
            archive.delete_manifest(id, &proof)?;
        }
    }
    // A restore may have begun before its manifest was deleted.
    let pins = Pin::current(archive, follower.uptime())?;
    let remaining = archive.ids()?;
    // An interrupted backup or deletion leaves snapshots without a manifest too.
    for id in archive.snapshot_ids()? {
        if is_free(&id, &pins) && !remaining.contains(&id) {
            archive.delete_snapshots(&id, &proof)?;
        }
    }
    let first_segment = pins.iter().map(|pin| pin.first_segment).fold(base.first_segment, u64::min);
    archive.delete_log_before(first_segment, &proof)
}

/// The newest complete backup of this log that is older than `keep`, and the permission to delete
/// everything before it.
fn find_base(follower: &Follower, ids: &[String], keep: u64) -> Result<Option<(Base, Proof)>> {
    let (archive, mut first_segment) = (&follower.archive, u64::MAX);
    for id in ids.iter().rev() {
        let Some(manifest) = archive.intact_manifest(id)? else { continue };
        let log = manifest.log.filter(|log| log.id == follower.log);
        if manifest.generation.is_none() || log.is_none() && manifest.is_in_sequence() {
            continue;
        }
        first_segment = first_segment.min(manifest.positions().0.segment);
        let has_expired = log.is_some_and(|log| log.uptime + keep <= follower.uptime());
        if has_expired && is_complete(archive, id, &manifest)? {
            let data = format!("the backups before {id}");
            let proof = Proof::confirmed(has_expired, data, "Shorten --keep to delete them");
            let base = Base { id: id.clone(), first_segment };
            return Ok(Some((base, proof.map_err(Error::refused)?)));
        }
    }
    Ok(None)
}

fn is_complete(archive: &Archive, id: &str, manifest: &Manifest) -> Result<bool> {
    let first = manifest.positions().0.segment;
    Ok(archive.has_snapshots(id, manifest)? && archive.tail(first, first)?.is_some())
}
