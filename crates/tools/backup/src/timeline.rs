//! Which times a location can restore, and from which backup.
//!
//! Backups are ordered by their IDs and segments by their numbers. Times are compared only within
//! one generation, and with the time that the operator has asked for.

use super::archive::{self, Archive, Tail};
use super::manifest::Manifest;
use super::segment::{Header, StoredSegment};
use super::{Error, Result, clock};
use client::table::plural;
use survey::units;

/// By how many milliseconds the clocks of two hosts may differ without being wrong.
const CLOCK_TOLERANCE: u64 = 60_000;

/// The last segment of each generation.
pub(super) struct Generations(Vec<Tail>);

impl Generations {
    /// Reads those that may continue these backups.
    pub(super) fn read<'m>(
        archive: &Archive,
        manifests: impl IntoIterator<Item = &'m Manifest>,
    ) -> Result<Self> {
        let oldest = manifests.into_iter().filter_map(|manifest| manifest.generation).min();
        let Some(oldest) = oldest else { return Ok(Generations(Vec::new())) };
        let (mut all, mut number) = (Vec::new(), archive.last_segment()?.unwrap_or(0));
        while let Some(tail) = archive.tail(number, oldest.max(1))? {
            number = tail.header.generation.min(tail.header.number).saturating_sub(1);
            all.push(tail);
        }
        Ok(Generations(all))
    }

    /// `None` if no log continues the backup, or if that log is gone.
    pub(super) fn tail(&self, manifest: &Manifest) -> Option<&Tail> {
        self.0.iter().find(|tail| manifest.is_continued_by(&tail.header))
    }

    /// The time up to which the log continues a backup.
    pub(super) fn end(&self, manifest: &Manifest) -> Option<u64> {
        self.tail(manifest).map(|tail| tail.header.end).filter(|end| *end >= manifest.time())
    }

    pub(super) fn damage(&self) -> impl Iterator<Item = &Error> {
        self.0.iter().filter_map(|tail| tail.damage.as_ref())
    }
}

/// What the operator has asked for.
pub(super) struct Request<'r> {
    pub(super) id: Option<&'r str>,
    pub(super) time: Option<u64>,
    pub(super) uses_log: bool,
}

/// The backup to begin with, and what follows it.
pub(super) struct Choice {
    pub(super) id: String,
    pub(super) manifest: Manifest,
    pub(super) log: Continuation,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Continuation {
    /// It has no log, or that is not wanted.
    None,
    /// The location has no log any more.
    Missing,
    /// The log is replayed up to this time.
    Until(u64),
}

/// A manifest that cannot be read is an error, because an older backup is not what was asked for.
pub(super) fn choose(archive: &Archive, request: &Request) -> Result<Choice> {
    let mut ids = archive.some_ids()?;
    if let Some(wanted) = request.id {
        ids.retain(|id| id == wanted);
        if ids.is_empty() {
            return Err(Error::Refused(format!(
                "there is no backup '{}'. holdfast backup verify shows their IDs",
                wanted.escape_debug()
            )));
        }
    }
    let (id, newest) = pop_newest(archive, &mut ids, request.time)?;
    check_unambiguous(archive, (&id, &newest), &ids, request.time)?;
    if !request.uses_log {
        return Ok(Choice { id, manifest: newest, log: Continuation::None });
    }
    if newest.generation.is_some() {
        let generations = Generations::read(archive, [&newest])?;
        return continue_with_log(archive, (id, newest), &generations, request.time);
    }
    // The log of an earlier backup may have gone on since this one was made without `--follow`.
    if archive.last_segment()?.is_some() {
        for id in ids.iter().rev() {
            let earlier = archive.manifest(id)?;
            if earlier.generation.is_none()
                || request.time.is_some_and(|time| time < earlier.time())
            {
                continue;
            }
            let generations = Generations::read(archive, [&earlier])?;
            if generations.tail(&earlier).is_some_and(|tail| has_passed(&tail.header, &newest)) {
                return continue_with_log(
                    archive,
                    (id.clone(), earlier),
                    &generations,
                    request.time,
                );
            }
            break;
        }
    }
    Ok(Choice { id, manifest: newest, log: Continuation::None })
}

/// Removes the newest backup up to `time` from `ids`, and all later ones.
fn pop_newest(
    archive: &Archive,
    ids: &mut Vec<String>,
    time: Option<u64>,
) -> Result<(String, Manifest)> {
    let mut first = u64::MAX;
    while let Some(id) = ids.pop() {
        let is_later = |than: u64| time.is_some_and(|time| time < than);
        match archive.manifest(&id) {
            Ok(manifest) if is_later(manifest.time()) => first = first.min(manifest.time()),
            Ok(manifest) => return Ok((id, manifest)),
            Err(error) => match archive::time_of(&id) {
                Some(began) if error.is_lost_file() && is_later(began) => first = first.min(began),
                _ => return Err(error),
            },
        }
    }
    Err(Error::Refused(format!("that time is before the first backup, of {}", units::date(first))))
}

/// Fails if a wrong clock has left a choice between this backup and one with a lower ID.
fn check_unambiguous(
    archive: &Archive,
    (id, chosen): (&str, &Manifest),
    earlier_ids: &[String],
    time: Option<u64>,
) -> Result<()> {
    let is_future = chosen.time() > clock::system() + CLOCK_TOLERANCE;
    if let Some(earlier) = earlier_ids.last().filter(|_| is_future && !chosen.is_in_sequence()) {
        return Err(Error::Refused(format!(
            "the backup {id} is dated in the future, so it may be older than {earlier}. Choose \
             one with --backup ID"
        )));
    }
    let Some(time) = time.filter(|_| chosen.generation.is_some()) else { return Ok(()) };
    let mut candidates = Vec::new();
    for earlier in earlier_ids.iter().rev() {
        let is_rival = |manifest: &Manifest| {
            manifest.time() <= time && manifest.generation != chosen.generation
        };
        if let Some(manifest) = archive.intact_manifest(earlier)?.filter(is_rival) {
            candidates.push((earlier, manifest));
        }
    }
    let generations = Generations::read(archive, candidates.iter().map(|(_, manifest)| manifest))?;
    match candidates.iter().find(|(_, manifest)| generations.end(manifest) > Some(time)) {
        Some((earlier, _)) => Err(Error::Refused(format!(
            "the clock was set back, so that time has occurred twice. Add --backup {earlier} for \
             the first time, or --backup {id} for the second"
        ))),
        None => Ok(()),
    }
}

/// A warning if this is the first backup after a gap, in which the source may have lost its data.
pub(super) fn gap_warning(archive: &Archive, chosen: &Manifest) -> Result<Option<String>> {
    let Some(generation) = chosen.generation.filter(|first| *first > 1) else { return Ok(None) };
    let precedes = |other: &Manifest| other.generation.is_some() && other.time() < chosen.time();
    let earlier = archive.newest_manifest(precedes)?;
    let Some(earlier) = earlier.filter(|earlier| earlier.generation != Some(generation)) else {
        return Ok(None);
    };
    let end = Generations::read(archive, [&earlier])?.end(&earlier).unwrap_or(earlier.time());
    Ok(Some(format!(
        "this backup follows a gap in the log, and the previous one had {}. If the source has lost \
         data, restore --time '{}' instead",
        plural(earlier.keys(), "key"),
        units::exact_date(end)
    )))
}

/// The backup that `--keep` deletes next, if `--follow` is running. It never deletes the newest.
pub(super) fn next_to_expire(archive: &Archive) -> Result<Option<String>> {
    let tail = archive.tail(archive.last_segment()?.unwrap_or(0), 1)?;
    if tail.is_none_or(|tail| tail.header.end + CLOCK_TOLERANCE < clock::system()) {
        return Ok(None);
    }
    let mut expiring = Vec::new();
    for id in archive.ids()? {
        if archive.intact_manifest(&id)?.is_some_and(|manifest| manifest.generation.is_some()) {
            expiring.push(id);
        }
    }
    expiring.pop();
    Ok(expiring.into_iter().next())
}

/// Whether the log has all writes of a backup that was made without `--follow`.
fn has_passed(last: &Header, backup: &Manifest) -> bool {
    if !backup.is_in_sequence() {
        return last.end >= backup.time();
    }
    let mut origins = backup.shards.iter().filter_map(|shard| shard.origin.as_ref());
    let is_behind = origins.any(|origin| {
        last.cursors.iter().any(|own| own.replid == origin.replid && own.offset < origin.offset)
    });
    !is_behind && backup.log.is_some_and(|log| log.id == last.log && log.end < last.end)
}

fn continue_with_log(
    archive: &Archive,
    (id, manifest): (String, Manifest),
    generations: &Generations,
    time: Option<u64>,
) -> Result<Choice> {
    let damage = generations.tail(&manifest).and_then(|tail| tail.damage.as_ref());
    let log = match (generations.end(&manifest), damage, time) {
        (Some(_), _, Some(time)) => Continuation::Until(time),
        (Some(end), None, None) => Continuation::Until(end),
        (Some(end), Some(damage), None) => {
            return Err(Error::Refused(format!(
                "{damage}. To restore the writes before it, add --time '{}'",
                units::exact_date(end)
            )));
        }
        (None, ..) if archive.segments(0)?.is_empty() => Continuation::Missing,
        (None, ..) => {
            return Err(Error::Refused(format!(
                "the log that continues the backup is missing or damaged, from its segment {} \
                 on. To restore the backup without it, add --snapshot-only",
                manifest.positions().0.segment
            )));
        }
    };
    Ok(Choice { id, manifest, log })
}

/// Passes the segments that continue a backup to `take`, until one reaches the time `until`.
/// Returns the `end` of the last one that does not.
pub(super) fn read_log(
    archive: &Archive,
    manifest: &Manifest,
    until: u64,
    mut take: impl FnMut(StoredSegment) -> Result<()>,
) -> Result<u64> {
    let first = manifest.positions().0.segment;
    check_same_log(archive, manifest)?;
    let (last, mut end) = (archive.last_segment()?.unwrap_or(0), manifest.time());
    let mut has_reached = false;
    archive.read_segments(first..=last, |segment| {
        if !manifest.is_continued_by(segment.header()) {
            return Ok(false);
        }
        has_reached = segment.header().end >= until;
        end = if has_reached { end } else { end.max(segment.header().end) };
        take(segment).map(|()| !has_reached)
    })?;
    if has_reached {
        return Ok(end);
    }
    Err(Error::Refused(format!(
        "the log does not reach that time. The last restorable one before it is {}",
        units::exact_date(end)
    )))
}

/// The manifests of earlier releases do not name their log. In the right one, the segment before
/// the first snapshot was written before that snapshot.
fn check_same_log(archive: &Archive, manifest: &Manifest) -> Result<()> {
    let before = manifest.positions().0.segment.saturating_sub(1);
    if manifest.log.is_none()
        && archive.tail(before, before)?.is_some_and(|tail| tail.header.end > manifest.time())
    {
        return Err(Error::refused(
            "the log was begun after the backup, whose own log is missing. To restore the backup \
             without it, add --snapshot-only",
        ));
    }
    Ok(())
}
