//! The description of one backup, and its file format (docs/reference/files.md).

use super::segment::Position;
use planner::Slots;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

/// The version that is written, and the newest that is read.
pub(super) const FORMAT: u64 = 1;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Manifest {
    /// `deployment-name` or the Sentinels' name for the primary; otherwise empty.
    pub(super) source: String,
    /// The generation of the log that continues it, if any.
    pub(super) generation: Option<u64>,
    pub(super) shards: Vec<Shard>,
}

/// The snapshot of one primary.
#[derive(Clone, PartialEq, Eq, Debug)]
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
}

/// Why a manifest cannot be read.
#[derive(PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum Invalid {
    #[error("it is damaged: {0}")]
    Damaged(&'static str),
    #[error("it has format {0}, and this version reads up to {FORMAT}. Use a newer Holdfast")]
    Newer(u64),
}

pub(super) fn hex(digest: Sha256) -> String {
    digest.finalize().iter().map(|byte| format!("{byte:02x}")).collect()
}

pub(super) fn parse_slots(runs: &Value) -> Option<Slots> {
    Slots::from_runs(serde_json::from_value(runs.clone()).ok()?)
}

fn checksum(backup: &Value) -> String {
    hex(Sha256::new_with_prefix(backup.to_string()))
}

impl Manifest {
    /// The backup has no write from after this time.
    pub(super) fn time(&self) -> u64 {
        self.shards.iter().map(|shard| shard.time).max().unwrap_or(0)
    }

    /// The first and the last position of its snapshots.
    pub(super) fn positions(&self) -> (Position, Position) {
        let all = || self.shards.iter().map(|shard| shard.position);
        (all().min().unwrap_or_default(), all().max().unwrap_or_default())
    }

    pub(super) fn keys(&self) -> u64 {
        self.shards.iter().map(|shard| shard.keys).fold(0, u64::saturating_add)
    }

    pub(super) fn bytes(&self) -> u64 {
        self.shards.iter().map(|shard| shard.bytes).fold(0, u64::saturating_add)
    }

    pub(super) fn to_json(&self) -> Value {
        let shard = |it: &Shard| {
            let Shard { file, bytes, sha256, time, slots, keys, database, position } = it;
            json!({
                "file": file, "bytes": bytes, "sha256": sha256, "time": time,
                "slots": slots.runs(), "keys": keys, "database": database,
                "position": [position.segment, position.index],
            })
        };
        let shards: Value = self.shards.iter().map(shard).collect();
        let Manifest { source, generation, .. } = self;
        json!({ "time": self.time(), "source": source, "generation": generation, "shards": shards })
    }

    pub(super) fn encode(&self) -> String {
        let backup = self.to_json();
        format!(
            "{:#}\n",
            json!({ "format": FORMAT, "sha256": checksum(&backup), "backup": backup })
        )
    }

    pub(super) fn parse(bytes: &[u8]) -> Result<Self, Invalid> {
        let text = wire::text_file::normalize(bytes);
        let file: Value =
            serde_json::from_slice(&text).map_err(|_| Invalid::Damaged("not JSON"))?;
        match file["format"].as_u64().ok_or(Invalid::Damaged("no format version"))? {
            format if format > FORMAT => return Err(Invalid::Newer(format)),
            _ if file["sha256"] != checksum(&file["backup"]) => {
                return Err(Invalid::Damaged("wrong checksum"));
            }
            _ => {}
        }
        let backup = &file["backup"];
        let shards =
            backup["shards"].as_array().and_then(|all| all.iter().map(Shard::parse).collect());
        let manifest = shards.zip(backup["source"].as_str());
        let generation = backup["generation"].as_u64();
        let manifest =
            manifest.map(|(shards, source)| Manifest { source: source.into(), generation, shards });
        manifest.ok_or(Invalid::Damaged("a field is missing"))
    }
}

impl Shard {
    fn parse(shard: &Value) -> Option<Self> {
        let (segment, index) = (shard["position"][0].as_u64()?, shard["position"][1].as_u64()?);
        Some(Shard {
            position: Position { segment, index },
            file: shard["file"].as_str()?.into(),
            bytes: shard["bytes"].as_u64()?,
            sha256: shard["sha256"].as_str()?.into(),
            time: shard["time"].as_u64()?,
            slots: parse_slots(&shard["slots"])?,
            keys: shard["keys"].as_u64()?,
            database: shard["database"].as_u64()?.try_into().ok()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_layout_of_a_manifest_may_change() {
        let (file, sha256, slots) = ("a".into(), "b".into(), Slots::all());
        let position = Position { segment: 4, index: 5 };
        let shards =
            vec![Shard { file, bytes: 1, sha256, time: 2, slots, keys: 3, database: 6, position }];
        let manifest = Manifest { source: "shop".into(), generation: Some(4), shards };
        let parse =
            |from: &str, to: &str| Manifest::parse(manifest.encode().replace(from, to).as_bytes());
        assert_eq!(parse("\n", "\r\n \t").as_ref(), Ok(&manifest));
        assert_eq!(parse("{\n  \"format", "\u{feff}{\"format").as_ref(), Ok(&manifest));
        assert_eq!(parse("16383", "16382"), Err(Invalid::Damaged("wrong checksum")));
        assert_eq!(parse("\"format\": 1", "\"format\": 2"), Err(Invalid::Newer(2)));
        assert_eq!(parse("}\n", ""), Err(Invalid::Damaged("not JSON")));
    }
}
