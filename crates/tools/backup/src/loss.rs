//! Finds out whether the newest backup is one of a source that had lost its data.
//!
//! A source that restarts empty is backed up like any other. It is recognised by two signs that
//! occur together: a shard has a new replication ID without a log that leads there, and more than
//! half of the keys are gone. A source that has regained those keys since is not suspected.

use super::archive::Archive;
use super::manifest::{Manifest, Shard};
use super::timeline::Generations;
use super::{Error, Result};
use client::table::plural;
use survey::units;

/// In how many of a generation's last segments the number of keys is looked for.
const COUNTED_SEGMENTS: usize = 100;

/// A backup, and the state of its source at the end of the log that continues it.
struct Period {
    id: String,
    manifest: Manifest,
    /// `None` without a log.
    end: Option<u64>,
    final_keys: u64,
}

/// Fails if the operator has to choose between the newest backup and the data before a loss.
pub(super) fn check_newest(archive: &Archive, chosen_id: &str, uses_log: bool) -> Result<()> {
    let periods = read_periods(archive, uses_log)?;
    let is_loss = |index: &usize| has_lost_data(&periods[*index - 1], &periods[*index..]);
    let Some(index) = (1..periods.len()).rev().find(is_loss) else { return Ok(()) };
    let (before, after) = (&periods[index - 1], &periods[index]);
    let earlier = match before.end {
        Some(end) => format!("--time '{}'", units::exact_date(end)),
        None => format!("--backup {}", before.id),
    };
    Err(Error::Refused(format!(
        "the source seems to have lost its data: it had {} at {}, and {} at {}. Nothing was \
         changed. To restore the data before the loss, add {earlier}. To restore the newest \
         backup, add --backup {chosen_id}",
        plural(before.final_keys, "key"),
        units::date(before.end.unwrap_or(before.manifest.time())),
        plural(after.manifest.keys(), "key"),
        units::date(after.manifest.time()),
    )))
}

/// Oldest first.
fn read_periods(archive: &Archive, uses_log: bool) -> Result<Vec<Period>> {
    let mut periods = Vec::new();
    for id in archive.ids()? {
        if let Some(manifest) = archive.intact_manifest(&id)? {
            periods.push(Period { id, end: None, final_keys: manifest.keys(), manifest });
        }
    }
    if !uses_log || periods.len() < 2 {
        return Ok(periods);
    }
    let generations = Generations::read(archive, periods.iter().map(|period| &period.manifest))?;
    let mut later_generation = None;
    for period in periods.iter_mut().rev().filter(|period| period.manifest.generation.is_some()) {
        let generation = period.manifest.generation;
        let is_last = std::mem::replace(&mut later_generation, generation) != generation;
        period.end = generations.end(&period.manifest).filter(|_| is_last);
        if let Some(tail) = generations.tail(&period.manifest).filter(|_| period.end.is_some()) {
            let counted = last_count(archive, &period.manifest, tail.header.number)?;
            period.final_keys = counted.unwrap_or(period.final_keys);
        }
    }
    Ok(periods)
}

/// The last number of keys in the log that continues a backup up to the segment `last`.
fn last_count(archive: &Archive, manifest: &Manifest, last: u64) -> Result<Option<u64>> {
    for number in (manifest.positions().1.segment..=last).rev().take(COUNTED_SEGMENTS) {
        if let Some(keys) = archive.tail(number, number)?.and_then(|tail| tail.header.keys) {
            return Ok(Some(keys));
        }
    }
    Ok(None)
}

/// Whether the source lost data after `before`, and has lacked it in all `later` periods.
fn has_lost_data(before: &Period, later: &[Period]) -> bool {
    let (old, new) = (&before.manifest, &later[0].manifest);
    // The log proves that clients have deleted the missing keys.
    if old.generation.is_some() && old.generation == new.generation {
        return false;
    }
    let is_continued = |shard: &Shard| {
        let Some(origin) = &shard.origin else { return false };
        let mut origins = new.shards.iter().filter_map(|shard| shard.origin.as_ref());
        origins.any(|other| other.replid == origin.replid)
    };
    let counts = later.iter().map(|period| period.final_keys.max(period.manifest.keys()));
    let missing = before.final_keys.saturating_sub(counts.max().unwrap_or(0));
    // One shard of a cluster may have lost its keys, which are less than half of all.
    let is_emptied = |shard: &Shard| {
        let successors = later.iter().flat_map(|period| &period.manifest.shards);
        let same_slots = successors.filter(|other| other.slots == shard.slots);
        let most = same_slots.map(|other| other.keys).max();
        most.is_some_and(|most| most < shard.keys.div_ceil(2)) && missing > shard.keys / 2
    };
    let mut replaced = old.shards.iter().filter(|shard| !is_continued(shard));
    replaced.any(|shard| missing > before.final_keys / 2 || is_emptied(shard))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::Origin;
    use planner::Slots;

    /// A backup without a log, of shards with these replication IDs and numbers of keys.
    fn period(shards: &[(&str, u64)]) -> Period {
        let shard = |(index, (replid, keys)): (usize, &(&str, u64))| Shard {
            file: String::new(),
            bytes: 0,
            sha256: String::new(),
            recipients: Vec::new(),
            time: 0,
            slots: Slots::from_iter([index as u16]),
            keys: *keys,
            database: 0,
            position: Default::default(),
            origin: Some(Origin {
                replid: (*replid).into(),
                offset: 0,
                memory: 0,
                foreign_keys: 0,
            }),
        };
        let shards = shards.iter().enumerate().map(shard).collect();
        let manifest =
            Manifest { source: String::new(), generation: None, log: None, shards, settings: None };
        Period { id: String::new(), end: None, final_keys: manifest.keys(), manifest }
    }

    #[test]
    fn a_loss_takes_a_new_replication_id_and_most_keys_of_a_shard() {
        let before = period(&[("a", 100), ("b", 100), ("c", 100)]);
        for (second, is_loss) in [(("x", 0), true), (("x", 90), false), (("b", 0), false)] {
            let later = [period(&[("a", 100), second, ("c", 100)])];
            assert_eq!(has_lost_data(&before, &later), is_loss, "{second:?}");
        }
    }

    #[test]
    fn a_loss_counts_until_the_keys_are_back() {
        let before = period(&[("a", 100)]);
        assert!(has_lost_data(&before, &[period(&[("b", 0)]), period(&[("c", 10)])]));
        assert!(!has_lost_data(&before, &[period(&[("b", 0)]), period(&[("b", 100)])]));
    }
}
