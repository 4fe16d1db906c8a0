//! The files of one location: backups, each of which exists once its manifest does, and the log.
//!
//! A file whose name this module would not have written is neither read nor deleted.

use super::encryption::Keys;
use super::manifest::Manifest;
use super::segment::{Header, Segment, StoredSegment};
use super::{Error, Result, clock};
use chrono::{DateTime, NaiveDateTime};
use object_storage::{Download, SpillBuffer, Storage, Upload};
use serde::{Serialize, de::DeserializeOwned};
use std::io::{self, Read};
use std::ops::RangeInclusive;
use std::sync::Arc;
use transfer::discard::Proof;

const MANIFESTS: &str = "manifests";
const SNAPSHOTS: &str = "snapshots";
/// The directory of the [pins](super::pin).
const RESTORES: &str = "restores";
const LOG: Numbered = Numbered { directory: "log", suffix: ".gz" };
const EVENTS: Numbered = Numbered { directory: "events", suffix: ".json" };
/// The directory and name of the file that marks a mirror's location.
const MIRROR: &str = "mirror";
const MARKER: &str = "marker";
/// The file in that directory which says that the target has had a copy from this location.
const COPIED: &str = "copied";
/// The file in that directory with the record of a migration.
const MIGRATION: &str = "migration.json";
/// The name of a backup's users and directives.
const SETTINGS: &str = "settings.resp";
/// Ends the name of a backup's file if it is encrypted.
const ENCRYPTED: &str = ".age";
/// The beginning of a backup's ID.
const ID_TIME: &str = "%Y%m%dT%H%M%S%.3fZ";
/// A shard with 8,192 ranges of slots takes 0.6 MB.
const MAX_MANIFEST_BYTES: u64 = 16 << 20;

pub(super) struct Archive {
    location: String,
    storage: Storage,
    pub(super) keys: Keys,
}

/// The last intact segment up to some number.
pub(super) struct Tail {
    pub(super) header: Header,
    /// Why the segment with that number cannot be read, if this is an earlier one.
    pub(super) damage: Option<Error>,
}

/// A directory whose files are named by the numbers of segments.
struct Numbered {
    directory: &'static str,
    suffix: &'static str,
}

impl Numbered {
    fn name(&self, number: u64) -> String {
        format!("{number:012}{}", self.suffix)
    }

    fn file(&self, number: u64) -> String {
        format!("{}/{}", self.directory, self.name(number))
    }

    fn number(&self, name: &str) -> Option<u64> {
        let number = name.strip_suffix(self.suffix)?.parse().ok()?;
        (self.name(number) == name).then_some(number)
    }
}

fn format_id(time: u64, random: u32) -> Option<String> {
    let time = DateTime::from_timestamp_millis(time.try_into().ok()?)?;
    Some(format!("{}-{random:08x}", time.format(ID_TIME)))
}

/// The time in a backup's ID, or `None` if the text is not one.
pub(super) fn time_of(id: &str) -> Option<u64> {
    let (time, rest) = NaiveDateTime::parse_and_remainder(id, ID_TIME).ok()?;
    let time = time.and_utc().timestamp_millis().try_into().ok()?;
    let random = u32::from_str_radix(rest.strip_prefix('-')?, 16).ok()?;
    (format_id(time, random)? == id).then_some(time)
}

fn manifest_file(id: &str) -> String {
    format!("{MANIFESTS}/{id}.json")
}

fn snapshot_name(shard: usize) -> String {
    format!("shard-{shard}.rdb.gz")
}

/// Files.
impl Archive {
    pub(super) fn open(location: &str, create: bool, keys: Keys) -> Result<Self> {
        let storage = Storage::open(location, create)?;
        Ok(Archive { location: location.trim_end_matches('/').into(), storage, keys })
    }

    pub(super) fn location(&self) -> &str {
        &self.location
    }

    pub(super) fn error(&self, file: &str, error: io::Error) -> Error {
        Error::File(format!("{}/{}", self.location, file.escape_debug()), error)
    }

    pub(super) fn read(&self, file: &str) -> Result<Download<'_>> {
        self.storage.read(file).map_err(|error| self.error(file, error))
    }

    /// Reads a file that is not larger than a manifest.
    pub(super) fn read_small(&self, file: &str) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        let read = self.read(file)?.take(MAX_MANIFEST_BYTES).read_to_end(&mut bytes);
        read.map(|_| bytes).map_err(|error| self.error(file, error))
    }

    pub(super) fn write(&self, file: &str) -> Result<Upload<'_>> {
        self.storage.write(file).map_err(|error| self.error(file, error))
    }

    pub(super) fn put(&self, file: &str, bytes: impl Into<Vec<u8>>) -> Result<()> {
        self.storage.put(file, bytes.into()).map_err(|error| self.error(file, error))
    }

    fn list(&self, directory: &str) -> Result<Vec<String>> {
        self.storage.list(directory).map_err(|error| self.error(directory, error))
    }

    /// In ascending order, from `first` on.
    fn numbers(&self, files: &Numbered, first: u64) -> Result<Vec<u64>> {
        let names = self.storage.list_after(files.directory, &format!("{first:012}"));
        let names = names.map_err(|error| self.error(files.directory, error))?;
        Ok(names.iter().filter_map(|name| files.number(name)).collect())
    }
}

/// Backups.
impl Archive {
    /// An ID that is greater than all others, whatever the clocks have shown. Concurrent backups
    /// get different IDs, and so share no file.
    pub(super) fn new_id(&self) -> Result<String> {
        let next = self.ids()?.last().and_then(|id| time_of(id)).map_or(0, |time| time + 1);
        let id = format_id(clock::system().max(next), getrandom::u32().map_err(Error::refused)?);
        id.filter(|id| time_of(id).is_some())
            .ok_or_else(|| Error::refused("the time is out of range. Set the system clock"))
    }

    /// Oldest first.
    pub(super) fn ids(&self) -> Result<Vec<String>> {
        let names = self.list(MANIFESTS)?;
        let stems = names.iter().filter_map(|name| name.strip_suffix(".json"));
        Ok(stems.filter(|id| time_of(id).is_some()).map(String::from).collect())
    }

    /// The same, but a location without a backup is an error.
    pub(super) fn some_ids(&self) -> Result<Vec<String>> {
        let none = || Error::Refused(format!("{} has no backup", self.location));
        Some(self.ids()?).filter(|ids| !ids.is_empty()).ok_or_else(none)
    }

    pub(super) fn manifest(&self, id: &str) -> Result<Manifest> {
        let file = manifest_file(id);
        Manifest::parse(&self.read_small(&file)?).map_err(|error| self.error(&file, error.into()))
    }

    /// `None` if the manifest is damaged, has a newer format, or has been deleted meanwhile.
    pub(super) fn intact_manifest(&self, id: &str) -> Result<Option<Manifest>> {
        match self.manifest(id) {
            Err(error) if error.is_lost_file() => Ok(None),
            Err(Error::File(_, error)) if error.kind() == io::ErrorKind::Unsupported => Ok(None),
            result => result.map(Some),
        }
    }

    /// The newest intact manifest that `is_wanted` accepts.
    pub(super) fn newest_manifest(
        &self,
        is_wanted: impl Fn(&Manifest) -> bool,
    ) -> Result<Option<Manifest>> {
        for id in self.ids()?.iter().rev() {
            if let Some(manifest) = self.intact_manifest(id)?.filter(&is_wanted) {
                return Ok(Some(manifest));
            }
        }
        Ok(None)
    }

    /// Completes a backup whose snapshots have been written.
    pub(super) fn add(&self, id: &str, manifest: &Manifest) -> Result<()> {
        self.put(&manifest_file(id), manifest.encode())
    }

    /// The IDs that have snapshots, including those of backups that were never completed.
    pub(super) fn snapshot_ids(&self) -> Result<Vec<String>> {
        Ok(self.list(SNAPSHOTS)?.into_iter().filter(|id| time_of(id).is_some()).collect())
    }

    /// The name of a new file of a backup.
    fn new_file(&self, id: &str, name: &str) -> String {
        let suffix = if self.keys.recipients().is_empty() { "" } else { ENCRYPTED };
        format!("{SNAPSHOTS}/{id}/{name}{suffix}")
    }

    pub(super) fn snapshot_file(&self, id: &str, shard: usize) -> String {
        self.new_file(id, &snapshot_name(shard))
    }

    pub(super) fn settings_file(&self, id: &str) -> String {
        self.new_file(id, SETTINGS)
    }

    /// The files of a backup, except its manifest.
    fn snapshot_files(&self, id: &str) -> Result<Vec<String>> {
        let is_own = |name: &&String| {
            let name = name.strip_suffix(ENCRYPTED).unwrap_or(name);
            let shard = name.strip_prefix("shard-").and_then(|rest| rest.split('.').next());
            let shard = shard.and_then(|number| number.parse().ok());
            name == SETTINGS || shard.is_some_and(|shard| snapshot_name(shard) == name)
        };
        let directory = format!("{SNAPSHOTS}/{id}");
        let names = self.list(&directory)?;
        Ok(names.iter().filter(is_own).map(|name| format!("{directory}/{name}")).collect())
    }

    pub(super) fn has_snapshots(&self, id: &str, manifest: &Manifest) -> Result<bool> {
        let files = self.snapshot_files(id)?;
        Ok(manifest.shards.iter().all(|shard| files.contains(&shard.file)))
    }
}

/// The log.
impl Archive {
    /// The numbers of the segments from `first` on.
    pub(super) fn segments(&self, first: u64) -> Result<Vec<u64>> {
        self.numbers(&LOG, first)
    }

    pub(super) fn last_segment(&self) -> Result<Option<u64>> {
        // A bucket then lists only the recent files.
        let newest = self.newest_manifest(|_| true)?;
        let recent = newest.map_or(0, |manifest| manifest.positions().0.segment);
        match self.segments(recent)?.pop() {
            None if recent > 0 => Ok(self.segments(0)?.pop()),
            last => Ok(last),
        }
    }

    pub(super) fn stored_segment(&self, number: u64) -> Result<StoredSegment> {
        let file = LOG.file(number);
        StoredSegment::read(self.read(&file)?, number).map_err(|error| self.error(&file, error))
    }

    pub(super) fn decrypt(&self, segment: StoredSegment) -> Result<Segment> {
        let number = segment.header().number;
        segment.decrypt(&self.keys).map_err(|error| self.error(&LOG.file(number), error))
    }

    pub(super) fn segment(&self, number: u64) -> Result<Segment> {
        self.decrypt(self.stored_segment(number)?)
    }

    /// Passes these segments to `take` in order, for as long as it returns true.
    pub(super) fn read_segments(
        &self,
        numbers: RangeInclusive<u64>,
        mut take: impl FnMut(StoredSegment) -> Result<bool>,
    ) -> Result<()> {
        std::thread::scope(|scope| {
            let names = numbers.clone().map(|number| LOG.file(number));
            for (number, file) in numbers.zip(self.storage.read_ahead(scope, names)) {
                let segment = file.and_then(|file| StoredSegment::read(file, number));
                if !take(segment.map_err(|error| self.error(&LOG.file(number), error))?)? {
                    break;
                }
            }
            Ok(())
        })
    }

    /// The last intact segment from `first` to `number`.
    pub(super) fn tail(&self, number: u64, first: u64) -> Result<Option<Tail>> {
        if number < first {
            return Ok(None);
        }
        let damage = match self.stored_segment(number) {
            Ok(segment) => {
                return Ok(Some(Tail { header: segment.header().clone(), damage: None }));
            }
            Err(error) if error.is_lost_file() => Some(error),
            Err(error) => return Err(error),
        };
        for earlier in self.segments(first)?.into_iter().rev().filter(|other| *other < number) {
            match self.stored_segment(earlier) {
                Ok(segment) => return Ok(Some(Tail { header: segment.header().clone(), damage })),
                Err(error) if error.is_lost_file() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// Whether this segment is intact, or is the next.
    pub(super) fn has_log_from(&self, number: u64) -> Result<bool> {
        Ok(self.last_segment()? == number.checked_sub(1) || self.tail(number, number)?.is_some())
    }

    /// Stores an encoded segment. That can be repeated after an error.
    pub(super) fn add_segment(&self, header: &Header, bytes: Arc<SpillBuffer>) -> Result<()> {
        /// Lets the store share the bytes.
        struct Shared(Arc<SpillBuffer>);
        impl AsRef<[u8]> for Shared {
            fn as_ref(&self) -> &[u8] {
                &self.0
            }
        }
        if !header.events.is_empty() {
            // First, so that no segment with events lacks this file.
            self.put(&EVENTS.file(header.number), client::json::compact(&header.events))?;
        }
        let file = LOG.file(header.number);
        match self.storage.create(&file, Shared(bytes)) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Err(self.other_writer()),
            written => written.map_err(|error| self.error(&file, error)),
        }
    }

    /// Whether the store would keep a second writer from replacing segments.
    pub(super) fn excludes_other_writers(&self) -> Result<bool> {
        let result = self.storage.honours_conditional_writes();
        result.map_err(|error| Error::File(self.location.clone(), error))
    }

    pub(super) fn other_writer(&self) -> Error {
        let location = &self.location;
        Error::Refused(format!("another process is writing the log in {location}. Run only one"))
    }

    /// The segments that may have a command that has emptied or replaced a database. If a writer
    /// was interrupted, the segment is missing or has other commands.
    pub(super) fn segments_with_events(&self) -> Result<Vec<u64>> {
        self.numbers(&EVENTS, 0)
    }
}

/// The pins of running restores.
impl Archive {
    pub(super) fn pins(&self) -> Result<Vec<String>> {
        self.list(RESTORES)
    }

    pub(super) fn add_pin(&self, name: &str) -> Result<()> {
        self.put(&format!("{RESTORES}/{name}"), Vec::new())
    }

    pub(super) fn delete_pin(&self, name: &str, proof: &Proof) -> Result<()> {
        self.delete(RESTORES, &[format!("{RESTORES}/{name}")], proof)
    }
}

/// Deleting files.
impl Archive {
    fn delete(&self, directory: &str, files: &[String], _: &Proof) -> Result<()> {
        self.storage.delete(files).map_err(|error| self.error(directory, error))
    }

    /// Deletes the manifest first, so that an interruption leaves no backup without snapshots.
    pub(super) fn delete_backup(&self, id: &str, proof: &Proof) -> Result<()> {
        self.delete_manifest(id, proof)?;
        self.delete_snapshots(id, proof)
    }

    pub(super) fn delete_manifest(&self, id: &str, proof: &Proof) -> Result<()> {
        self.delete(MANIFESTS, &[manifest_file(id)], proof)
    }

    pub(super) fn delete_snapshots(&self, id: &str, proof: &Proof) -> Result<()> {
        self.delete(SNAPSHOTS, &self.snapshot_files(id)?, proof)
    }

    pub(super) fn delete_backups(&self, proof: &Proof) -> Result<()> {
        self.ids()?.iter().try_for_each(|id| self.delete_backup(id, proof))?;
        self.snapshot_ids()?.iter().try_for_each(|id| self.delete_snapshots(id, proof))
    }

    pub(super) fn delete_log_before(&self, end: u64, proof: &Proof) -> Result<()> {
        for files in [EVENTS, LOG] {
            let old = self.numbers(&files, 0)?.into_iter().take_while(|number| *number < end);
            let old: Vec<String> = old.map(|number| files.file(number)).collect();
            self.delete(files.directory, &old, proof)?;
        }
        Ok(())
    }
}

/// A mirror deletes what it has applied, so it must not share a location with real backups.
impl Archive {
    fn is_mirror(&self) -> Result<bool> {
        Ok(self.list(MIRROR)?.iter().any(|name| name == MARKER))
    }

    pub(super) fn claim_for_mirror(&self) -> Result<()> {
        if !self.is_mirror()? && (!self.ids()?.is_empty() || self.last_segment()?.is_some()) {
            let location = &self.location;
            return Err(Error::Refused(format!("{location} has backups. Choose another --dir")));
        }
        self.put(&format!("{MIRROR}/{MARKER}"), String::new())
    }

    pub(super) fn has_been_copied(&self) -> Result<bool> {
        Ok(self.list(MIRROR)?.iter().any(|name| name == COPIED))
    }

    pub(super) fn mark_copied(&self) -> Result<()> {
        self.put(&format!("{MIRROR}/{COPIED}"), String::new())
    }

    pub(super) fn migration<T: DeserializeOwned>(&self) -> Result<Option<T>> {
        if !self.list(MIRROR)?.iter().any(|name| name == MIGRATION) {
            return Ok(None);
        }
        let file = format!("{MIRROR}/{MIGRATION}");
        serde_json::from_slice(&self.read_small(&file)?)
            .map_err(|error| self.error(&file, error.into()))
    }

    pub(super) fn set_migration(&self, record: &impl Serialize) -> Result<()> {
        self.put(&format!("{MIRROR}/{MIGRATION}"), client::json::compact(record))
    }

    pub(super) fn check_not_mirror(&self) -> Result<()> {
        if self.is_mirror()? {
            return Err(Error::Refused(format!(
                "{} is the --dir of a mirror, which would delete the backup. Choose another \
                 location",
                self.location
            )));
        }
        Ok(())
    }
}
