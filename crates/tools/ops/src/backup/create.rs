//! `holdfast backup create`.

use super::archive::{self, Archive};
use super::manifest::Manifest;
use super::primaries::Seed;
use super::progress::Progress;
use super::snapshot::{self, Locator};
use super::{Error, Result};
use crate::doctor::units;
use client::table::plural;

/// How often the snapshots are taken while slots keep changing their owners.
const ATTEMPTS: usize = 3;

pub(super) fn run(seed: &Seed, archive: &Archive) -> Result<()> {
    for _ in 0..ATTEMPTS {
        if let Some((_, manifest)) = attempt(seed, archive, None, |_| Ok(true))? {
            println!("{}", summary(&manifest));
            return Ok(());
        }
        println!("The cluster has migrated slots or failed over meanwhile.");
    }
    Err(Error::Refused(
        "no backup was made. Run the command again when the cluster is at rest".into(),
    ))
}

pub(super) fn summary(manifest: &Manifest) -> String {
    let keys = plural(manifest.keys(), "key");
    let shards = plural(manifest.shards.len() as u64, "shard");
    let (size, time) = (units::size(manifest.bytes()), units::date(manifest.time()));
    format!("Saved {keys} of {shards}: {size}, as of {time}.")
}

/// A restore takes the newest backup, which must not be another deployment's.
pub(super) fn check_source(archive: &Archive, name: &str) -> Result<()> {
    // A damaged backup must not prevent a new one.
    let newest = archive.ids()?.iter().rev().find_map(|id| archive.manifest(id).ok());
    match newest.map(|it| it.source).filter(|it| !it.is_empty() && it != name) {
        Some(other) => Err(Error::Refused(format!(
            "this location has the backups of the deployment '{}'. Choose another",
            other.escape_debug()
        ))),
        None => Ok(()),
    }
}

/// Returns the new backup and its ID, unless a key may have moved from one snapshot's shard to
/// another's, or `confirm` rejects it.
pub(super) fn attempt(
    seed: &Seed,
    archive: &Archive,
    locator: Option<Locator<'_>>,
    confirm: impl FnOnce(&mut Manifest) -> Result<bool>,
) -> Result<Option<(String, Manifest)>> {
    let primaries = seed.primaries()?;
    check_source(archive, &primaries.name)?;
    let id = archive::new_id()?;
    let files = (0..).map(|index| format!("snapshots/{id}/shard-{index}.rdb.gz"));
    let jobs: Vec<_> = primaries.all.iter().zip(files).collect();
    let progress = Progress::new("Saving", primaries.keys());
    let shards = progress.each(&jobs, |(primary, file)| {
        snapshot::save((primary, &seed.access.servers), (archive, file), locator, &progress)
    });
    let manifest = shards.and_then(|shards| {
        let is_valid = !primaries.is_cluster || primaries.is_unchanged(&seed.primaries()?);
        let mut manifest = Manifest { source: primaries.name.clone(), generation: None, shards };
        Ok((is_valid && confirm(&mut manifest)?).then_some((id, manifest)))
    });
    match &manifest {
        // If this fails, the store may still have the manifest, so the files stay.
        Ok(Some((id, manifest))) => archive.add(id, manifest)?,
        // Some were never written.
        _ => jobs.iter().for_each(|(_, file)| drop(archive.storage.delete(file))),
    }
    manifest
}
