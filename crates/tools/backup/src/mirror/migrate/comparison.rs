//! Compares the keys of two running deployments by their DUMP payloads, and can repair the copy.

use crate::primaries::{Primaries, Primary, Seed};
use crate::progress::Progress;
use crate::replay::MIRROR_PREFIX;
use crate::restore::finish;
use crate::{Error, Result};
use client::reply::field;
use client::table::readable;
use std::time::Instant;
use store::digest::Digest;
use store::rdb::{Settings, payload};
use store::value::{Kind, View};
use transfer::discard::Proof;
use transfer::target::{Expiry, Target};
use wire::request::encode;

/// The keys of one round trip.
const BATCH: usize = 200;
/// By how many milliseconds two TTLs may differ, in addition to the time between their readings.
const TTL_TOLERANCE: u64 = 2000;

/// A database and a name.
pub(super) type Key = (u32, Vec<u8>);
type Site<'s> = (&'s Seed, &'s Primaries);
type Outcome<T> = std::result::Result<T, String>;

pub(super) struct Comparison<'c> {
    sites: [Site<'c>; 2],
    original: Target,
    copy: Target,
    /// Writes to the copy, if it is to be repaired.
    writer: Option<Target>,
    settings: Settings,
}

/// What is compared of an existing key.
struct Summary {
    digest: String,
    ttl: Option<u64>,
    /// Its digest does not cover its consumer groups.
    is_stream: bool,
}

fn connect((seed, primaries): Site<'_>, replays: bool) -> Result<Target> {
    primaries.open("mirror", &seed.access.servers, replays)
}

impl<'c> Comparison<'c> {
    /// `sites` are the original and its copy. With a proof, the copy is repaired.
    pub(super) fn open(sites: [Site<'c>; 2], proof: Option<&Proof>) -> Result<Self> {
        let mut secret = [0; 16];
        getrandom::fill(&mut secret).map_err(Error::refused)?;
        let is_standby = sites[1].1.all.iter().any(Primary::is_standby);
        Ok(Comparison {
            sites,
            original: connect(sites[0], false)?,
            copy: connect(sites[1], false)?,
            writer: proof.map(|_| connect(sites[1], is_standby)).transpose()?,
            settings: Settings::detached(secret),
        })
    }

    /// Returns the keys of either site that differed.
    pub(super) fn check_all(mut self) -> Result<Vec<Key>> {
        let title = if self.writer.is_some() { "Copying" } else { "Comparing" };
        let progress = Progress::new(title, self.sites.iter().map(|site| site.1.keys()).sum());
        self.copy_functions().map_err(Error::Server)?;
        // The copy is first, so that a repair frees its memory before it adds to it.
        let sites = [self.sites[1], self.sites[0]];
        let comparison = std::sync::Mutex::new(self);
        let differing = progress.each(&[()], |()| {
            let mut comparison = comparison.lock().expect("only this thread uses it");
            let mut differing = Vec::new();
            for site in sites {
                let mut batch: Vec<Key> = Vec::new();
                let visit = |database, key: &[u8]| {
                    progress.add(1);
                    batch.push((database, key.into()));
                    if batch.len() == BATCH {
                        differing.extend(comparison.check_keys(std::mem::take(&mut batch))?);
                    }
                    Ok(())
                };
                connect(site, false)?.for_each_key(visit).map_err(Error::Server)?;
                differing.extend(comparison.check(batch)?);
            }
            comparison.writer.as_mut().map_or(Ok(()), finish).map(|()| differing)
        })?;
        Ok(differing.into_iter().flatten().collect())
    }

    /// Returns those of these keys that differed.
    pub(super) fn check(&mut self, keys: Vec<Key>) -> Result<Vec<Key>> {
        self.check_keys(keys).map_err(Error::Server)
    }

    fn check_keys(&mut self, mut keys: Vec<Key>) -> Outcome<Vec<Key>> {
        keys.retain(|(_, name)| !name.starts_with(MIRROR_PREFIX.as_bytes()));
        let mut differing = Vec::new();
        for batch in keys.chunk_by(|a, b| a.0 == b.0).flat_map(|keys| keys.chunks(BATCH)) {
            let names = Vec::from_iter(batch.iter().map(|(_, name)| name.clone()));
            differing.extend(self.check_batch(batch[0].0, &names)?);
        }
        Ok(differing)
    }

    fn check_batch(&mut self, database: u32, names: &[Vec<u8>]) -> Outcome<Vec<Key>> {
        let Comparison { original, copy, writer, settings, .. } = self;
        let summary = |name: &[u8], payload: Option<&[u8]>, ttl| {
            let summary = payload.map(|payload| Summary::of(payload, ttl, settings)).transpose();
            summary.map_err(|why| format!("cannot read the key \"{}\": {why}", readable(name)))
        };
        let (began, mut copies, mut differing) = (Instant::now(), Vec::new(), Vec::new());
        copy.dump((database, names), |index, payload, ttl| {
            summary(&names[index], payload, ttl).map(|found| copies.push(found))
        })?;
        original.dump((database, names), |index, payload, ttl| {
            let name = &names[index][..];
            let own = summary(name, payload, ttl)?;
            let tolerance = TTL_TOLERANCE + began.elapsed().as_millis() as u64;
            let is_equal = Summary::are_equal([own.as_ref(), copies[index].as_ref()], tolerance);
            if !is_equal {
                differing.push((database, name.to_vec()));
            }
            // A key that is about to expire is no difference, but it may be a lock that is held.
            let is_stale = !is_equal || own.is_some() != copies[index].is_some();
            match (writer.as_mut(), payload.zip(own)) {
                (Some(writer), Some((payload, own))) if is_stale || own.is_stream => {
                    let value =
                        payload::decode(payload, settings).map_err(|why| why.to_string())?;
                    let life = own.ttl.map_or(Expiry::Never, Expiry::For);
                    writer.restore((database, name), &value, life, true)
                }
                (Some(writer), None) if is_stale => {
                    let mut request = Vec::new();
                    encode::<[u8]>(&[b"UNLINK", name], &mut request);
                    writer.write(database, name, &request, 1)
                }
                _ => Ok(()),
            }
        })?;
        writer.as_mut().map_or(Ok(()), Target::flush).map(|()| differing)
    }

    /// A server without functions replies with an error, which has no elements.
    fn copy_functions(&mut self) -> Outcome<()> {
        let Some(writer) = &mut self.writer else { return Ok(()) };
        let libraries = self.original.owner("").call(&["FUNCTION", "LIST", "WITHCODE"])?;
        match client::ErrorReply::of(&libraries) {
            Some(error) if error.code() == client::Code::UnknownCommand => return Ok(()),
            Some(error) => return Err(format!("cannot read the functions: {error}")),
            None => writer.function(&[b"FUNCTION", b"FLUSH"])?,
        }
        let mut texts =
            libraries.items().iter().filter_map(|library| field(library, "library_code"));
        texts.try_for_each(|text| writer.load_library(text.as_bytes()))
    }
}

impl Summary {
    fn of(payload: &[u8], ttl: i64, settings: &Settings) -> Outcome<Self> {
        let mut value = payload::decode(payload, settings).map_err(|why| why.to_string())?;
        let is_stream = value.view().is_some_and(|view| view.kind() == Kind::Stream);
        if matches!(value.view(), Some(View::Bytes(_) | View::Big(_))) {
            let mut bytes = value.into_bytes();
            // PFCOUNT changes the cache in a HyperLogLog, which is no write.
            if let [b'H', b'Y', b'L', b'L', _, _, _, _, rest @ ..] = &mut bytes[..] {
                rest.iter_mut().take(8).for_each(|byte| *byte = 0);
            }
            value = store::rdb::Loaded::Bytes(bytes);
        }
        let digest = Digest::of_view(value.view().ok_or("it is empty")?, false).to_string();
        Ok(Summary { digest, ttl: u64::try_from(ttl).ok(), is_stream })
    }

    /// A key that is about to expire may be missing on one side.
    fn are_equal(summaries: [Option<&Summary>; 2], tolerance: u64) -> bool {
        match summaries {
            [None, None] => true,
            [Some(only), None] | [None, Some(only)] => only.ttl.is_some_and(|ttl| ttl <= tolerance),
            [Some(a), Some(b)] => {
                let is_near = |(a, b): (u64, u64)| a.abs_diff(b) <= tolerance;
                a.digest == b.digest && a.ttl.zip(b.ttl).map_or(a.ttl == b.ttl, is_near)
            }
        }
    }
}
