//! Reads everything that a restore will write, and finds out what that needs of the target.

use super::{LogSummary, Restore, preflight};
use crate::memory::Overhead;
use crate::primaries::{Primaries, Primary};
use crate::progress::Progress;
use crate::replay::{self, Step};
use crate::snapshot::{self, Record, Value};
use crate::{Error, timeline::Continuation};
use crate::{Result, clock, command, manifest::Shard};
use client::table::plural;
use std::collections::BTreeMap;
use store::rdb::KeyRead;
use store::value::{Kind, View};
use transfer::target::{Product, payload_version};
use wire::slot::{SLOTS, slot};

/// A command of more bytes than this is not kept as a sample.
const MAX_SAMPLE: usize = 4 << 20;
/// No server limits the size of a value to less.
pub(super) const MIN_BULK_LIMIT: usize = 1 << 20;

/// What is to be restored.
#[derive(Default)]
pub(super) struct Contents {
    pub(super) keys: u64,
    pub(super) highest_database: u32,
    pub(super) has_functions: bool,
    pub(super) has_documents: bool,
    pub(super) has_indexes: bool,
    pub(super) has_flushes: bool,
    pub(super) has_swaps: bool,
    /// The commands of the log.
    pub(super) writes: u64,
    /// The time and name of each of them that empties or replaces a database.
    pub(super) events: Vec<(u64, String)>,
    pub(super) log: LogSummary,
    /// For each primary of the target.
    pub(super) needs: Vec<Needs>,
}

/// What one primary of the target has to hold.
#[derive(Clone, Default)]
pub(super) struct Needs {
    /// An estimate in bytes.
    pub(super) memory: u64,
    /// The size and key of the largest value.
    pub(super) largest: (usize, Vec<u8>),
    /// The RDB versions of the payloads, each with a key that has it.
    pub(super) versions: BTreeMap<u32, Vec<u8>>,
    /// A command of the log with each name.
    pub(super) commands: BTreeMap<&'static str, Vec<u8>>,
}

/// The primaries of the target, by slot.
pub(super) struct Owners<'o> {
    primaries: &'o [Primary],
    models: Vec<(Product, Overhead)>,
    indexes: Vec<usize>,
}

impl<'o> Owners<'o> {
    pub(super) fn new(target: &'o Primaries) -> Self {
        let mut indexes = vec![0; SLOTS];
        for (index, primary) in target.all.iter().enumerate() {
            primary.slots.iter().for_each(|slot| indexes[usize::from(slot)] = index);
        }
        let model = |primary: &Primary| {
            (Product::of(&primary.reading.info), Overhead::of(&primary.reading.info))
        };
        Owners { primaries: &target.all, models: target.all.iter().map(model).collect(), indexes }
    }

    pub(super) fn index(&self, key: &[u8]) -> usize {
        if self.primaries.len() > 1 { self.indexes[usize::from(slot(key))] } else { 0 }
    }
}

impl Contents {
    pub(super) fn read(restore: &Restore, target: &Primaries) -> Result<Self> {
        let owners = Owners::new(target);
        let mut contents = Contents::new(&owners);
        contents.read_log(restore, &owners)?;
        let needs_values =
            restore.options.pattern.is_some() || !preflight::accepts_anything(restore, target)?;
        let progress = Progress::new("Verifying", restore.manifest.keys());
        let parts = progress.each(&restore.manifest.shards, |shard| {
            let mut part = Contents::new(&owners);
            if needs_values {
                part.read_snapshot(restore, shard, &owners, &progress)?;
            } else {
                snapshot::check(restore.archive, shard)?;
                progress.add(shard.keys);
                (part.keys, part.highest_database) = (shard.keys, shard.database);
            }
            Ok(part)
        })?;
        for part in parts {
            contents.add(part);
        }
        Ok(contents)
    }

    fn new(owners: &Owners) -> Self {
        Contents { needs: vec![Needs::default(); owners.primaries.len()], ..Contents::default() }
    }

    pub(super) fn describe(&self) -> String {
        match self.writes {
            0 => plural(self.keys, "key"),
            count => format!("{} and {}", plural(self.keys, "key"), plural(count, "later write")),
        }
    }

    fn add(&mut self, part: Contents) {
        self.keys += part.keys;
        self.highest_database = self.highest_database.max(part.highest_database);
        self.has_functions |= part.has_functions;
        self.has_documents |= part.has_documents;
        self.has_indexes |= part.has_indexes;
        for (needs, more) in self.needs.iter_mut().zip(part.needs) {
            needs.memory += more.memory;
            needs.largest = std::mem::take(&mut needs.largest).max(more.largest);
            needs.versions.extend(more.versions);
        }
    }

    fn read_log(&mut self, restore: &Restore, owners: &Owners) -> Result<()> {
        let log = restore.steps(|entry, step| {
            self.writes += 1;
            self.highest_database = self.highest_database.max(replay::highest_database(entry));
            if command::is_flush(entry.words) {
                // A cluster has one from each shard.
                let event = (entry.time, command::name(entry.words));
                let is_new = self.events.last() != Some(&event);
                self.events.extend(is_new.then_some(event));
            }
            match step {
                Step::Write { key, raw } => self.add_command(owners, key, raw)?,
                Step::Swap => {
                    self.has_swaps = true;
                    self.add_command(owners, b"", entry.raw)?;
                }
                Step::Index => {
                    self.has_indexes = true;
                    self.add_command(owners, b"", entry.raw)?;
                }
                Step::Function(_) => self.has_functions = true,
                Step::Flush { .. } => self.has_flushes = true,
            }
            Ok(())
        })?;
        // Writes may replace each other. They have added no more than the source has grown by.
        let written: u64 = self.needs.iter().map(|needs| needs.memory).sum();
        let growth =
            restore.manifest.memory().map_or(0, |before| log.memory.saturating_sub(before));
        if growth < written {
            for needs in &mut self.needs {
                needs.memory = (needs.memory as f64 * growth as f64 / written as f64) as u64;
            }
        }
        self.log = log;
        Ok(())
    }

    fn add_command(&mut self, owners: &Owners, key: &[u8], raw: &[u8]) -> Result<()> {
        let (index, mut words) = (owners.index(key), Vec::new());
        let needs = &mut self.needs[index];
        needs.memory += owners.models[index].1.command(raw.len());
        command::parse(raw, &mut words)?;
        if let Some(spec) = command::identify(&words).filter(|_| raw.len() <= MAX_SAMPLE) {
            needs.commands.entry(spec.name).or_insert_with(|| raw.to_vec());
        }
        Ok(())
    }

    fn read_snapshot(
        &mut self,
        restore: &Restore,
        shard: &Shard,
        owners: &Owners,
        progress: &Progress,
    ) -> Result<()> {
        // A later write may renew a key that has expired.
        let now = if matches!(restore.log, Continuation::Until(_)) { 0 } else { clock::system() };
        snapshot::read(restore.archive, shard, progress, |record| {
            match record {
                Record::Key(read, value) if restore.replay.is_wanted(read.key) => {
                    self.keys += 1;
                    self.highest_database = self.highest_database.max(read.db);
                    self.has_documents |=
                        matches!(value, Value::Decoded(view) if view.kind() == Kind::Module);
                    let index = owners.index(read.key);
                    let ((product, overhead), needs) =
                        (owners.models[index], &mut self.needs[index]);
                    if read.expires.is_none_or(|time| time > now) {
                        needs.memory += overhead.key(read.key, &value, read.expires.is_some());
                    }
                    needs.add_value(product, read, &value)?;
                }
                Record::Key(..) => {}
                Record::Function(_) => self.has_functions |= restore.options.pattern.is_none(),
                Record::Index(_) => self.has_indexes |= restore.options.pattern.is_none(),
            }
            Ok(())
        })?;
        Ok(())
    }
}

impl Needs {
    fn add_value(&mut self, product: Product, read: &KeyRead, value: &Value) -> Result<()> {
        match value {
            // These are written with SET.
            Value::Decoded(View::Int(_) | View::Bytes(_)) => {}
            Value::Decoded(view) if self.is_covered(*view) => {}
            Value::Decoded(view) => self.add_payload(read.key, &product.encode(*view)),
            Value::Payload(dump) => {
                let converted = product.convert(dump).map_err(Error::Refused)?;
                self.add_payload(read.key, converted.as_deref().unwrap_or(dump));
            }
        }
        Ok(())
    }

    /// Whether a value's payload is small, and has the version of one that has been seen.
    fn is_covered(&self, value: View<'_>) -> bool {
        let is_small = match value {
            View::Big(string) => string.len() < MIN_BULK_LIMIT / 2,
            View::Large(large) => large.footprint() < MIN_BULK_LIMIT / 4,
            _ => true,
        };
        let has_versions = matches!(value.kind(), Kind::Hash | Kind::Stream);
        is_small && !has_versions && self.versions.contains_key(&store::rdb::VERSION)
    }

    fn add_payload(&mut self, key: &[u8], dump: &[u8]) {
        if dump.len() > self.largest.0 {
            self.largest = (dump.len(), key.to_vec());
        }
        self.versions.entry(payload_version(dump)).or_insert_with(|| key.to_vec());
    }
}
