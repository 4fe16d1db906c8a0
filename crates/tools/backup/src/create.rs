//! `holdfast backup create`.

use super::archive::{Archive, Tail};
use super::manifest::{LogState, Manifest};
use super::primaries::{Primaries, Seed};
use super::progress::Progress;
use super::snapshot::{self, Locator};
use super::{Error, Result, settings};
use client::table::plural;
use survey::units;
use transfer::discard::Proof;

/// How often the snapshots are taken while slots keep changing their owners.
const ATTEMPTS: usize = 3;

/// What a backup has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    Data,
    DataAndSettings,
}

pub(super) fn run(seed: &Seed, archive: &Archive) -> Result<()> {
    // A restore finds out from this whether a log that is being written has passed the backup.
    let note_log = |manifest: &mut Manifest| {
        let tail = archive.tail(archive.last_segment()?.unwrap_or(0), 1)?;
        manifest.log = tail.map(|Tail { header, .. }| LogState {
            id: header.log,
            end: header.end,
            uptime: header.uptime,
        });
        Ok(true)
    };
    for _ in 0..ATTEMPTS {
        if let Some((_, manifest)) =
            attempt((seed, Scope::DataAndSettings), archive, None, note_log)?
        {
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
    let mut saved = format!("Saved {keys} of {shards}: {size}, as of {time}.");
    saved.extend(manifest.settings.as_ref().and_then(settings::omission));
    let origins = manifest.shards.iter().filter_map(|shard| shard.origin.as_ref());
    match origins.map(|origin| origin.foreign_keys).sum() {
        0 => saved,
        count => format!(
            "{saved} The snapshots also have {} in slots that their shards do not serve, which a \
             restore ignores.",
            plural(count, "key")
        ),
    }
}

/// A restore takes the newest backup, which must not be another deployment's.
pub(super) fn check_source(archive: &Archive, name: &str) -> Result<()> {
    // A damaged backup must not prevent a new one.
    let source = archive.newest_manifest(|_| true)?.map(|manifest| manifest.source);
    match source.filter(|source| !source.is_empty() && source != name) {
        Some(other) => Err(Error::Refused(format!(
            "this location has the backups of the deployment '{}'. Choose another",
            other.escape_debug()
        ))),
        None => Ok(()),
    }
}

/// A forgotten option must not put readable data into an encrypted location.
pub(super) fn check_encryption(archive: &Archive) -> Result<()> {
    if !archive.keys.recipients().is_empty() {
        return Ok(());
    }
    match archive.newest_manifest(|manifest| !manifest.recipients().is_empty())? {
        Some(newest) => Err(Error::Refused(format!(
            "this location has encrypted backups. Add --recipient {}, or choose another location",
            newest.recipients()[0].escape_debug()
        ))),
        None => Ok(()),
    }
}

/// Returns the new backup and its ID, unless a key may have moved from one snapshot's shard to
/// another's, or `confirm` rejects it.
pub(super) fn attempt(
    (seed, scope): (&Seed, Scope),
    archive: &Archive,
    locator: Option<Locator<'_>>,
    confirm: impl FnOnce(&mut Manifest) -> Result<bool>,
) -> Result<Option<(String, Manifest)>> {
    let primaries = seed.primaries()?;
    check_source(archive, &primaries.name)?;
    let id = archive.new_id()?;
    let make = || {
        // First, so that a failure wastes no snapshot.
        let source = (&primaries.all[0], &seed.access.servers);
        let settings =
            (scope == Scope::DataAndSettings).then(|| settings::save(source, archive, &id));
        let settings = settings.transpose()?;
        let Some(saved) = save(seed, &primaries, (archive, &id), locator)? else { return Ok(None) };
        let mut manifest = Manifest { settings, ..saved };
        Ok(confirm(&mut manifest)?.then_some(manifest))
    };
    let confirmed: Result<_> = make();
    match &confirmed {
        // If this fails, the store may still have the manifest, so the snapshots stay.
        Ok(Some(manifest)) => archive.add(&id, manifest)?,
        // No manifest refers to them.
        Ok(None) | Err(_) => {
            if let Err(error) = archive.delete_snapshots(&id, &Proof::scratch()) {
                eprintln!("Cannot delete the snapshots of the incomplete backup {id}: {error}.");
            }
        }
    }
    Ok(confirmed?.map(|manifest| (id, manifest)))
}

/// Saves all snapshots. A key in a slot that its shard does not own can be ignored only if the
/// owner's snapshot has that slot, so the result is `None` if any slot has changed its owner.
fn save(
    seed: &Seed,
    primaries: &Primaries,
    (archive, id): (&Archive, &str),
    locator: Option<Locator<'_>>,
) -> Result<Option<Manifest>> {
    let jobs: Vec<_> = primaries.all.iter().enumerate().collect();
    let progress = Progress::new("Saving", primaries.keys());
    let shards = progress.each(&jobs, |&(index, primary)| {
        let file = archive.snapshot_file(id, index);
        snapshot::save((primary, &seed.access.servers), (archive, &file), locator, &progress)
    })?;
    let Some(shards) = shards.into_iter().collect() else { return Ok(None) };
    let source = primaries.name.clone();
    let manifest = Manifest { source, generation: None, log: None, shards, settings: None };
    let has_moved = primaries.is_cluster && !primaries.is_unchanged(&seed.primaries()?);
    Ok((manifest.has_all_slots() && !has_moved).then_some(manifest))
}
