//! Compares each key of a backup's snapshots with the temporary server, by DEBUG DIGEST-VALUE.

use crate::manifest::Manifest;
use crate::primaries::Primaries;
use crate::progress::Progress;
use crate::restore::Restore;
use crate::snapshot::{self, Record, Value};
use crate::{Error, Result};
use serde::Serialize;
use sha2::{Digest as _, Sha256};
use std::sync::{Mutex, PoisonError};
use store::digest::Digest;
use store::rdb::KeyRead;
use store::value::View;
use transfer::target::Target;
use wire::request::encode;

/// The most keys, and bytes of their names, that one request asks for.
const BATCH: usize = 1000;
const BATCH_BYTES: usize = 1 << 20;
/// Holds a value that is too large for this process to decode, while the server digests it.
const SCRATCH_KEY: &[u8] = b"holdfast-mirror:rehearsal";

/// What the server has, and what the source had.
#[derive(Default)]
pub(super) struct Check {
    pub(super) name: String,
    pub(super) keys: u64,
    pub(super) expected_keys: u64,
    /// The server's digest and the source's, if that is known.
    pub(super) digests: Option<[u128; 2]>,
    /// The first key that differs, or the error that has prevented the comparison.
    pub(super) failure: Option<String>,
}

#[derive(Serialize)]
pub(super) struct CheckJson<'c> {
    name: &'c str,
    ok: bool,
    keys: u64,
    source_keys: u64,
    digest: Option<String>,
    source_digest: Option<String>,
}

struct Comparison<'c> {
    target: &'c mut Target,
    check: Check,
    database: u32,
    /// Keys of that database, with the digests that their values must have.
    batch: Vec<(Vec<u8>, String)>,
    batch_bytes: usize,
}

pub(super) fn compare(
    name: String,
    (restore, manifest): (&Restore, &Manifest),
    primaries: &Primaries,
    target: &mut Target,
) -> Result<Check> {
    target.flush().map_err(Error::Server)?;
    let (keys, _) = restore.count_keys(primaries)?;
    let check = Check { name, keys, digests: Some([0; 2]), ..Check::default() };
    let comparison = Comparison { target, check, database: 0, batch: Vec::new(), batch_bytes: 0 };
    let (comparison, progress) =
        (Mutex::new(comparison), Progress::new("Comparing", manifest.keys()));
    // One shard at a time, because they share the connection.
    progress.each(&manifest.shards, |shard| {
        let mut comparison = comparison.lock().unwrap_or_else(PoisonError::into_inner);
        snapshot::read(restore.archive, shard, &progress, |record| match record {
            Record::Key(read, value) if restore.replay.is_wanted(read.key) => {
                comparison.add(read, value).map_err(Error::Server)
            }
            _ => Ok(()),
        })?;
        comparison.flush().map_err(Error::Server)
    })?;
    Ok(comparison.into_inner().unwrap_or_else(PoisonError::into_inner).check)
}

type Outcome<T> = std::result::Result<T, String>;

impl Comparison<'_> {
    fn add(&mut self, read: &KeyRead, value: Value) -> Outcome<()> {
        if read.db != self.database || self.batch.len() == BATCH || self.batch_bytes > BATCH_BYTES {
            self.flush()?;
            self.database = read.db;
        }
        // PFCOUNT changes the cache in a HyperLogLog, and the log omits that.
        if let Some(cache) = cardinality_cache(&value) {
            let mut request = Vec::new();
            encode::<[u8]>(&[b"SETRANGE", read.key, b"8", &cache], &mut request);
            self.target.write(read.db, read.key, &request, 1)?;
        }
        let digest = match value {
            Value::Decoded(view) => Digest::of_view(view, read.expires.is_some()).to_string(),
            Value::Payload(payload) => {
                self.target.set_payload((read.db, SCRATCH_KEY), payload, read.expires)?;
                let digest = digests(self.target, read.db, [SCRATCH_KEY].into_iter())?.concat();
                self.target.owner("").query_text::<&[u8]>(&[b"UNLINK", SCRATCH_KEY])?;
                digest
            }
        };
        self.batch.push((read.key.to_vec(), digest));
        self.batch_bytes += read.key.len();
        Ok(())
    }

    fn flush(&mut self) -> Outcome<()> {
        let (batch, database) = (std::mem::take(&mut self.batch), self.database);
        let found = digests(self.target, database, batch.iter().map(|(key, _)| &key[..]))?;
        let sums = self.check.digests.get_or_insert_default();
        for ((key, expected), found) in batch.iter().zip(&found) {
            for (sum, digest) in sums.iter_mut().zip([found, expected]) {
                let hash = Sha256::new_with_prefix(database.to_be_bytes()).chain_update(digest);
                let hash = hash.chain_update(key).finalize();
                *sum ^= hash[..16].iter().fold(0, |all, byte| all << 8 | u128::from(*byte));
            }
            if found != expected && self.check.failure.is_none() {
                self.check.failure = Some(format!(
                    "the key '{}' in database {database} differs",
                    client::table::readable(key)
                ));
            }
        }
        self.check.expected_keys += batch.len() as u64;
        self.batch_bytes = 0;
        Ok(())
    }
}

/// The bytes 8 to 15 of a HyperLogLog.
fn cardinality_cache(value: &Value) -> Option<Vec<u8>> {
    let Value::Decoded(view @ (View::Bytes(_) | View::Big(_))) = value else { return None };
    view.to_vec().strip_prefix(b"HYLL")?.get(4..12).map(<[u8]>::to_vec)
}

/// The server's digests of these keys' values.
fn digests<'k>(
    target: &mut Target,
    database: u32,
    keys: impl Iterator<Item = &'k [u8]>,
) -> Outcome<Vec<String>> {
    target.check_database(database)?;
    let words = Vec::from_iter([&b"DEBUG"[..], b"DIGEST-VALUE"].into_iter().chain(keys));
    if words.len() == 2 {
        return Ok(Vec::new());
    }
    let server = target.owner("");
    let reply = server.call(&words)?;
    let digests = Vec::from_iter(reply.items().iter().filter_map(client::reply::text));
    if digests.len() != words.len() - 2 {
        return Err(server.error_text("its reply to DEBUG DIGEST-VALUE is incomplete"));
    }
    Ok(digests)
}

impl Check {
    pub(super) fn is_ok(&self) -> bool {
        self.keys == self.expected_keys && self.failure.is_none()
    }

    fn digest(&self, index: usize) -> Option<String> {
        self.digests.map(|digests| format!("{:032x}", digests[index]))
    }

    pub(super) fn row(&self) -> [String; 4] {
        let result = match &self.failure {
            Some(why) => format!("FAILED: {why}"),
            None if !self.is_ok() => format!("FAILED: the source had {}", self.expected_keys),
            None => "ok".into(),
        };
        [self.name.clone(), self.keys.to_string(), self.digest(0).unwrap_or("-".into()), result]
    }

    pub(super) fn to_json(&self) -> CheckJson<'_> {
        CheckJson {
            name: &self.name,
            ok: self.is_ok(),
            keys: self.keys,
            source_keys: self.expected_keys,
            digest: self.digest(0),
            source_digest: self.digest(1),
        }
    }
}
