//! The files of one location: backups, each of which exists once its manifest does, and the log.

use super::manifest::Manifest;
use super::segment::{Body, Header, Segment};
use super::{Error, Result};
use chrono::{DateTime, NaiveDateTime, Utc};
use object_storage::Storage;
use std::io::{self, Read};
use std::time::SystemTime;

const MANIFESTS: &str = "manifests";
const SNAPSHOTS: &str = "snapshots";
const LOG: &str = "log";
const EVENTS: &str = "events";
/// The directory of the file that marks a mirror's location.
const MIRROR: &str = "mirror";
/// The beginning of a backup's ID.
const ID_TIME: &str = "%Y%m%dT%H%M%S%.3fZ";
/// A shard with 8,192 ranges of slots takes 0.6 MB.
const MAX_MANIFEST_BYTES: u64 = 16 << 20;

pub(super) struct Archive {
    location: String,
    pub(super) storage: Storage,
}

/// Concurrent backups get different IDs, and so share no file.
pub(super) fn new_id() -> Result<String> {
    let time = DateTime::<Utc>::from(SystemTime::now()).format(ID_TIME);
    Ok(format!("{time}-{:08x}", getrandom::u32().map_err(Error::refused)?))
}

/// When a backup began, in Unix milliseconds.
pub(super) fn time_of(id: &str) -> u64 {
    let began = NaiveDateTime::parse_and_remainder(id, ID_TIME);
    began.map_or(0, |(it, _)| it.and_utc().timestamp_millis().unsigned_abs())
}

fn numbered(number: u64) -> String {
    format!("{number:012}")
}

fn segment_file(number: u64) -> String {
    format!("{LOG}/{}.gz", numbered(number))
}

/// Backups.
impl Archive {
    pub(super) fn open(location: &str, create: bool) -> Result<Self> {
        let storage = Storage::open(location, create)?;
        Ok(Archive { location: location.trim_end_matches('/').into(), storage })
    }

    pub(super) fn error(&self, file: &str, error: io::Error) -> Error {
        Error::File(format!("{}/{}", self.location, file.escape_debug()), error)
    }

    /// Oldest first.
    pub(super) fn ids(&self) -> Result<Vec<String>> {
        let names = self.storage.list(MANIFESTS).map_err(|error| self.error(MANIFESTS, error))?;
        Ok(names.iter().filter_map(|name| name.strip_suffix(".json").map(String::from)).collect())
    }

    /// The same, but a location without a backup is an error.
    pub(super) fn some_ids(&self) -> Result<Vec<String>> {
        let none = || Error::Refused(format!("{} has no backup", self.location));
        Some(self.ids()?).filter(|ids| !ids.is_empty()).ok_or_else(none)
    }

    pub(super) fn manifest(&self, id: &str) -> Result<Manifest> {
        let (file, mut bytes) = (format!("{MANIFESTS}/{id}.json"), Vec::new());
        let read = self
            .storage
            .read(&file)
            .and_then(|it| it.take(MAX_MANIFEST_BYTES).read_to_end(&mut bytes));
        let manifest = read.and_then(|_| Manifest::parse(&bytes).map_err(io::Error::other));
        manifest.map_err(|error| self.error(&file, error))
    }

    /// Completes a backup whose snapshots have been written.
    pub(super) fn add(&self, id: &str, manifest: &Manifest) -> Result<()> {
        let file = format!("{MANIFESTS}/{id}.json");
        self.storage.put(&file, manifest.encode().into()).map_err(|error| self.error(&file, error))
    }
}

/// The log.
impl Archive {
    pub(super) fn last_segment(&self) -> Result<Option<u64>> {
        // A bucket then lists only the recent files.
        let newest = self.ids()?.pop().and_then(|id| self.manifest(&id).ok());
        let last =
            |after| self.storage.last(LOG, &numbered(after)).map_err(|it| self.error(LOG, it));
        let recent = last(newest.map_or(0, |it| it.positions().0.segment))?;
        let name = if recent.is_some() { recent } else { last(0)? };
        let stray = || self.error(LOG, io::Error::other("it has a file that is not a segment"));
        let number = |name: String| name.strip_suffix(".gz")?.parse().ok();
        name.map(|name| number(name).ok_or_else(stray)).transpose()
    }

    pub(super) fn segment(&self, number: u64) -> Result<Segment> {
        let file = segment_file(number);
        let segment = self.storage.read(&file).and_then(|it| Segment::read(it, number));
        segment.map_err(|error| self.error(&file, error))
    }

    pub(super) fn missing_segment(&self, number: u64) -> Error {
        self.error(&segment_file(number), io::ErrorKind::NotFound.into())
    }

    /// Whether this segment exists, or is the next.
    pub(super) fn has_log_from(&self, number: u64) -> Result<bool> {
        Ok(self.last_segment()? == number.checked_sub(1) || self.segment(number).is_ok())
    }

    pub(super) fn add_segment(
        &self,
        header: &Header,
        body: &Body,
        events: &[(u64, String)],
    ) -> Result<()> {
        if !events.is_empty() {
            // If the segment is not written, its commands are read again, at a later time.
            let file = format!("{EVENTS}/{}.json", numbered(header.number));
            let text = serde_json::json!(events).to_string();
            self.storage.put(&file, text.into()).map_err(|error| self.error(&file, error))?;
        }
        let file = segment_file(header.number);
        match body.encode(header).and_then(|bytes| self.storage.create(&file, bytes)) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Err(self.other_writer()),
            written => written.map_err(|error| self.error(&file, error)),
        }
    }

    pub(super) fn other_writer(&self) -> Error {
        let location = &self.location;
        Error::Refused(format!("another process is writing the log in {location}. Run only one"))
    }

    /// The time and name of each command that has emptied or replaced a database.
    pub(super) fn events(&self) -> Result<Vec<(u64, String)>> {
        let mut all = Vec::new();
        for name in self.storage.list(EVENTS).map_err(|error| self.error(EVENTS, error))? {
            let file = format!("{EVENTS}/{name}");
            let read = |it| Ok(serde_json::from_reader::<_, Vec<(u64, String)>>(it)?);
            all.extend(
                self.storage.read(&file).and_then(read).map_err(|it| self.error(&file, it))?,
            );
        }
        all.sort();
        Ok(all)
    }
}

/// Deleting files.
impl Archive {
    fn delete_before(&self, directory: &str, name: &str) -> Result<()> {
        self.storage.delete_before(directory, name).map_err(|error| self.error(directory, error))
    }

    /// Deletes what no restore to `time` or later needs.
    pub(super) fn prune(&self, time: u64) -> Result<()> {
        let (mut first_segment, mut oldest) = (u64::MAX, None);
        for id in self.ids()?.into_iter().rev() {
            let manifest = self.manifest(&id)?;
            if manifest.generation.is_some() {
                first_segment = first_segment.min(manifest.positions().0.segment);
                if manifest.time() <= time {
                    oldest = Some(id);
                    break;
                }
            }
        }
        let Some(id) = oldest else { return Ok(()) };
        [MANIFESTS, SNAPSHOTS].iter().try_for_each(|it| self.delete_before(it, &id))?;
        self.delete_log_before(first_segment)
    }

    pub(super) fn delete_log_before(&self, number: u64) -> Result<()> {
        [EVENTS, LOG].iter().try_for_each(|it| self.delete_before(it, &numbered(number)))
    }

    pub(super) fn delete_backups(&self) -> Result<()> {
        [MANIFESTS, SNAPSHOTS].iter().try_for_each(|it| self.delete_before(it, "Z"))
    }

    /// A mirror deletes what it has applied, so it must not get a location with real backups.
    pub(super) fn claim_for_mirror(&self) -> Result<()> {
        let failed = |error| self.error(MIRROR, error);
        if self.storage.list(MIRROR).map_err(failed)?.is_empty()
            && (!self.ids()?.is_empty() || self.last_segment()?.is_some())
        {
            let location = &self.location;
            return Err(Error::refused(format_args!(
                "{location} has backups. Choose another --dir"
            )));
        }
        self.storage.put(&format!("{MIRROR}/marker"), Vec::new()).map_err(failed)
    }
}
