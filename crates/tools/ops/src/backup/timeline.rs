//! Which times a location can restore, and from which backup.

use super::archive::{self, Archive};
use super::manifest::Manifest;
use super::segment::Segment;
use super::{Error, Result};
use crate::doctor::units;
use std::collections::BTreeMap;

/// The last segment and the `end` of each generation, back to `oldest`.
pub(super) fn generations(archive: &Archive, oldest: u64) -> Result<BTreeMap<u64, (u64, u64)>> {
    let (mut all, mut number) = (BTreeMap::new(), archive.last_segment()?.unwrap_or(0));
    while number >= oldest.max(1) {
        let header = archive.segment(number)?.header;
        all.insert(header.generation, (number, header.end));
        number = header.generation.min(number).saturating_sub(1);
    }
    Ok(all)
}

/// The time up to which the log continues a backup.
fn end(archive: &Archive, manifest: &Manifest) -> Result<u64> {
    let Some(generation) = manifest.generation else { return Ok(manifest.time()) };
    let end = generations(archive, generation)?.get(&generation).map(|(_, end)| *end);
    let missing = || archive.missing_segment(manifest.positions().1.segment);
    end.filter(|end| *end >= manifest.time()).ok_or_else(missing)
}

/// The backup to begin with, and the time to which the log is replayed, if it is.
///
/// A manifest that cannot be read is an error, because an older backup is not what was asked for.
pub(super) fn choose(
    archive: &Archive,
    time: Option<u64>,
    uses_log: bool,
) -> Result<(Manifest, Option<u64>)> {
    let uses_log = uses_log && archive.last_segment()?.is_some();
    let (mut first, mut newest) = (0, None::<Manifest>);
    for id in archive.some_ids()?.iter().rev() {
        first = archive::time_of(id);
        if time.is_some_and(|time| time < first) {
            continue;
        }
        let manifest = archive.manifest(id)?;
        first = manifest.time();
        match (time, &newest) {
            (Some(time), _) if time < first => {}
            _ if !uses_log => return Ok((manifest, None)),
            _ if manifest.generation.is_none() => newest = newest.or(Some(manifest)),
            (Some(time), None) => return Ok((manifest, Some(time))),
            (_, plain) => {
                let end = end(archive, &manifest)?;
                if plain.as_ref().is_some_and(|plain| plain.time() > end) {
                    break;
                }
                return Ok((manifest, Some(time.unwrap_or(end))));
            }
        }
    }
    let too_early = || format!("that time is before the first backup, of {}", units::date(first));
    newest.map(|it| (it, None)).ok_or_else(|| Error::Refused(too_early()))
}

/// Passes the segments that continue a backup to `take`, until one reaches the time `until`.
/// Returns the `end` of the last one that does not.
pub(super) fn read_log(
    archive: &Archive,
    manifest: &Manifest,
    until: u64,
    mut take: impl FnMut(&Segment) -> Result<()>,
) -> Result<u64> {
    let (last, mut end) = (archive.last_segment()?.unwrap_or(0), manifest.time());
    for number in manifest.positions().0.segment..=last {
        let segment = archive.segment(number)?;
        if Some(segment.header.generation) != manifest.generation {
            break;
        }
        take(&segment)?;
        if segment.header.end >= until {
            return Ok(end);
        }
        end = end.max(segment.header.end);
    }
    Err(Error::Refused(format!(
        "the log does not reach that time. The last restorable one before it is {}",
        units::exact_date(end)
    )))
}
