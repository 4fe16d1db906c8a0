//! The description of one backup, and its file format (docs/internals/formats.md).

use super::segment::{Header, Position};
use client::json;
use planner::Slots;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::io;

/// The newest version that is read.
pub(super) const FORMAT: u64 = 2;

/// The version of a manifest or segment. Earlier releases can read one that is not encrypted.
pub(super) fn format_for(recipients: &[String]) -> u64 {
    if recipients.is_empty() { 1 } else { FORMAT }
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Manifest {
    /// `deployment-name` or the Sentinels' name for the primary; otherwise empty.
    pub(super) source: String,
    /// The generation of the log that continues it, if any.
    pub(super) generation: Option<u64>,
    /// `None` if the location had no log, or if an earlier release wrote the manifest.
    pub(super) log: Option<LogState>,
    pub(super) shards: Vec<Shard>,
    /// `None` if an earlier release or a mirror wrote the manifest.
    pub(super) settings: Option<SavedSettings>,
}

/// The file of users and directives. It has the recipients of the snapshots.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct SavedSettings {
    pub(super) file: String,
    pub(super) sha256: String,
    /// How many of each it has. `None` if the backup's user was not allowed to read them.
    pub(super) users: Option<u64>,
    pub(super) directives: Option<u64>,
}

/// The location's log at the time when a backup was completed. See the fields of [`Header`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct LogState {
    pub(super) id: u32,
    pub(super) end: u64,
    pub(super) uptime: u64,
}

/// The snapshot of one primary.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Shard {
    /// A compressed RDB file, relative to the location.
    pub(super) file: String,
    pub(super) bytes: u64,
    pub(super) sha256: String,
    /// When the snapshot began to arrive, in Unix milliseconds.
    pub(super) time: u64,
    /// The file's keys in other slots are not the shard's. All slots outside a cluster.
    pub(super) slots: Slots,
    pub(super) keys: u64,
    /// The highest that has one of them.
    pub(super) database: u32,
    /// The first command of the log that the snapshot lacks.
    pub(super) position: Position,
    /// `None` if an earlier release wrote the manifest.
    pub(super) origin: Option<Origin>,
    /// The public keys to which the file is encrypted, if it is.
    #[serde(default)]
    pub(super) recipients: Vec<String>,
}

/// The state of a primary at the instant of its snapshot.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Origin {
    pub(super) replid: String,
    pub(super) offset: u64,
    /// See [`memory::in_use`](super::memory::in_use).
    pub(super) memory: u64,
    /// The keys in slots of other shards, which the primary did not serve.
    pub(super) foreign_keys: u64,
}

/// A manifest as it is stored and listed.
#[derive(Serialize)]
pub(super) struct Description<'m> {
    time: u64,
    #[serde(flatten)]
    manifest: &'m Manifest,
}

/// The file of a manifest.
#[derive(Serialize, Deserialize)]
struct ManifestFile {
    format: u64,
    sha256: String,
    /// A [`Description`]. The checksum also covers the fields that this release does not know.
    backup: Value,
}

/// The only field that a manifest or a segment of a later format is sure to have.
#[derive(Deserialize)]
struct Version {
    format: u64,
}

/// Why a manifest cannot be read.
#[derive(PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum Invalid {
    #[error("it is damaged: {0}")]
    Damaged(&'static str),
    #[error("it has format {0}, and this version reads up to {FORMAT}. Use a newer Holdfast")]
    Newer(u64),
}

pub(super) const MISSING_FIELD: Invalid = Invalid::Damaged("a field is missing");

impl From<Invalid> for io::Error {
    fn from(invalid: Invalid) -> Self {
        let kind = match invalid {
            Invalid::Damaged(_) => io::ErrorKind::InvalidData,
            Invalid::Newer(_) => io::ErrorKind::Unsupported,
        };
        io::Error::new(kind, invalid)
    }
}

pub(super) fn hex(digest: Sha256) -> String {
    base16ct::lower::encode_string(&digest.finalize())
}

/// Fails unless this release can read the manifest or the header of a segment.
pub(super) fn check_format(bytes: &[u8]) -> Result<(), Invalid> {
    match serde_json::from_slice(bytes) {
        Ok(Version { format }) if format > FORMAT => Err(Invalid::Newer(format)),
        Ok(_) => Ok(()),
        Err(error) if error.is_data() => Err(Invalid::Damaged("no format version")),
        Err(_) => Err(Invalid::Damaged("not JSON")),
    }
}

fn checksum(backup: &Value) -> String {
    hex(Sha256::new_with_prefix(backup.to_string()))
}

impl Manifest {
    /// The backup has no write from after this time.
    pub(super) fn time(&self) -> u64 {
        self.shards.iter().map(|shard| shard.time).max().unwrap_or(0)
    }

    pub(super) fn recipients(&self) -> &[String] {
        self.shards.first().map_or(&[], |shard| &shard.recipients)
    }

    /// The first and the last position of its snapshots.
    pub(super) fn positions(&self) -> (Position, Position) {
        let all = || self.shards.iter().map(|shard| shard.position);
        (all().min().unwrap_or_default(), all().max().unwrap_or_default())
    }

    /// Whether a segment belongs to the generation of the log that continues this backup.
    pub(super) fn is_continued_by(&self, header: &Header) -> bool {
        self.generation == Some(header.generation)
            && self.log.is_none_or(|log| log.id == header.log)
    }

    /// Whether its ID is known to be greater than those of all earlier backups.
    pub(super) fn is_in_sequence(&self) -> bool {
        self.shards.iter().all(|shard| shard.origin.is_some())
    }

    /// Whether each slot is in exactly one snapshot.
    pub(super) fn has_all_slots(&self) -> bool {
        Slots::is_partition(self.shards.iter().map(|shard| &shard.slots))
    }

    /// The memory that the source used, if the manifest has it.
    pub(super) fn memory(&self) -> Option<u64> {
        self.shards.iter().map(|shard| shard.origin.as_ref().map(|origin| origin.memory)).sum()
    }

    pub(super) fn keys(&self) -> u64 {
        self.shards.iter().map(|shard| shard.keys).fold(0, u64::saturating_add)
    }

    pub(super) fn bytes(&self) -> u64 {
        self.shards.iter().map(|shard| shard.bytes).fold(0, u64::saturating_add)
    }

    pub(super) fn description(&self) -> Description<'_> {
        Description { time: self.time(), manifest: self }
    }

    pub(super) fn encode(&self) -> String {
        let (backup, format) = (json::value(&self.description()), format_for(self.recipients()));
        json::pretty(&ManifestFile { format, sha256: checksum(&backup), backup }) + "\n"
    }

    pub(super) fn parse(bytes: &[u8]) -> Result<Self, Invalid> {
        check_format(bytes)?;
        let file: ManifestFile = serde_json::from_slice(bytes).map_err(|_| MISSING_FIELD)?;
        if file.sha256 != checksum(&file.backup) {
            return Err(Invalid::Damaged("wrong checksum"));
        }
        let manifest = Manifest::deserialize(file.backup).map_err(|_| MISSING_FIELD)?;
        if !manifest.has_all_slots() {
            return Err(Invalid::Damaged("its snapshots do not have each slot once"));
        }
        Ok(manifest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_layout_of_a_manifest_may_change() {
        let (file, sha256, slots) = ("a".into(), "b".into(), Slots::all());
        let position = Position { segment: 4, index: 5 };
        let origin = Some(Origin { replid: "c".into(), offset: 7, memory: 8, foreign_keys: 9 });
        let shard = Shard {
            file,
            bytes: 1,
            sha256,
            recipients: Vec::new(),
            time: 2,
            slots,
            keys: 3,
            database: 6,
            position,
            origin,
        };
        let log = Some(LogState { id: 10, end: 11, uptime: 12 });
        let (file, sha256) = ("d".into(), "e".into());
        let settings = Some(SavedSettings { file, sha256, users: Some(2), directives: None });
        let manifest = Manifest {
            source: "shop".into(),
            generation: Some(4),
            log,
            shards: vec![shard],
            settings,
        };
        let parse =
            |from: &str, to: &str| Manifest::parse(manifest.encode().replace(from, to).as_bytes());
        assert_eq!(parse("\n", "\r\n \t").as_ref(), Ok(&manifest));
        assert_eq!(parse("16383", "16382"), Err(Invalid::Damaged("wrong checksum")));
        assert_eq!(parse("\"format\": 1", "\"format\": 3"), Err(Invalid::Newer(3)));
        assert_eq!(parse("}\n", ""), Err(Invalid::Damaged("not JSON")));

        let mut partial = manifest.clone();
        partial.shards[0].slots = Slots::from_runs(vec![(0, 100)]).unwrap();
        assert!(Manifest::parse(partial.encode().as_bytes()).is_err());
    }
}
