//! Fixtures for the tests in the modules named `rdb`.

pub(crate) mod collections;

use crate::support::harness::entries;
use std::collections::BTreeMap;
use std::sync::Arc;
use store::keyspace::{DbSlot, Keyspace};
use store::rdb::{
    Encoded, Encoder, Error, Format, Item, LoadOptions, Loader, Options, Reader, Settings, Sizes,
    Usage, Vendor,
};
use store::thresholds::Thresholds;
use store::value::{BigString, NewEntryValue, Pages};

/// Values and expiries by database and key.
pub(crate) type Model = BTreeMap<(u32, Vec<u8>), (Vec<u8>, Option<u64>)>;
pub(crate) const ALL: Options = Options { compress: true, checksum: true, usage: Usage::Nothing };

/// For keyspaces with the secret of those that [`load`] makes.
pub(crate) fn settings() -> Settings {
    Settings::new(&Keyspace::new(1, false, [4; 16]), &Thresholds::default())
}

pub(crate) fn place(slotted: bool, db: u32, key: &[u8]) -> DbSlot {
    DbSlot::new(db, if slotted { wire::slot::slot(key) } else { 0 })
}

pub(crate) fn keyspace(model: &Model, slotted: bool) -> Keyspace {
    let mut keyspace = Keyspace::new(16, slotted, [3; 16]);
    for (i, ((db, key), (value, expires))) in model.iter().enumerate() {
        let hash = keyspace.hash(key);
        let mut edit = keyspace.edit(place(slotted, *db, key), hash, key);
        if value.len() > 30_000 && i % 2 == 0 {
            let pages = Pages::of(&Arc::from(&value[..]));
            edit.put(NewEntryValue::Big(BigString::Paged(pages)), *expires);
        } else if i % 3 == 0 {
            edit.put(NewEntryValue::raw(value), *expires);
        } else {
            edit.put(NewEntryValue::string(value), *expires);
        }
    }
    keyspace
}

pub(crate) fn contents(keyspace: &Keyspace) -> Model {
    let mut model = Model::new();
    for db in 0..keyspace.databases() {
        for entry in entries(keyspace, db) {
            model.insert((db, entry.key().to_vec()), (entry.view().to_vec(), entry.expires()));
        }
    }
    model
}

/// Saves a keyspace; in between, `change` may change it.
pub(crate) fn save_with(
    keyspace: &mut Keyspace,
    options: Options,
    units: u32,
    change: impl FnMut(&mut Keyspace),
) -> Vec<u8> {
    encode(keyspace, options, Vendor::Redis, units, change)
}

/// Saves a keyspace in a vendor's format, if it needs one.
pub(crate) fn save_as(keyspace: &mut Keyspace, vendor: Vendor) -> Vec<u8> {
    encode(keyspace, ALL, vendor, u32::MAX, |_| ())
}

fn encode(
    keyspace: &mut Keyspace,
    options: Options,
    vendor: Vendor,
    units: u32,
    mut change: impl FnMut(&mut Keyspace),
) -> Vec<u8> {
    let sizes: Vec<Sizes> = (0..keyspace.databases())
        .map(|db| Sizes {
            db,
            keys: keyspace.len(db) as u64,
            volatile: keyspace.volatile_len(db) as u64,
        })
        .collect();
    let mut encoder = Encoder::new(options, Format { extensions: keyspace.extensions(), vendor });
    let (mut file, mut out) = (vec![], Encoded::default());
    // Alternates between an empty output buffer and appending to existing output.
    let drain = |out: &mut Encoded, file: &mut Vec<u8>| {
        let out = std::mem::take(out);
        let (len, start) = (out.len(), file.len());
        for piece in out {
            file.extend_from_slice(piece.into_page().as_slice());
        }
        assert_eq!(file.len() - start, len);
    };
    let mut portions = 0;
    encoder.begin(&[("redis-ver", "7.0.0"), ("redis-bits", "64")], &keyspace.functions, &mut out);
    encoder.indexes(keyspace.index_definitions(), &mut out);
    keyspace.start_snapshot();
    loop {
        while let Some(portion) = keyspace.snapshot().next_batch() {
            while !encoder.records(&portion, &sizes, &mut out, &mut || {}) {
                drain(&mut out, &mut file);
            }
            portions += 1;
            if portions % 3 == 2 {
                drain(&mut out, &mut file);
            }
        }
        if !keyspace.snapshot().is_running() {
            break;
        }
        change(keyspace);
        keyspace.walk_snapshot(units).unwrap();
    }
    encoder.finish(&mut out);
    out.pieces().for_each(|piece| file.extend_from_slice(piece));
    file
}

pub(crate) fn save(keyspace: &mut Keyspace, options: Options) -> Vec<u8> {
    save_with(keyspace, options, u32::MAX, |_| ())
}

/// Reads `file` in pieces of the given lengths, over and over.
pub(crate) fn read(
    file: &[u8],
    cuts: &[usize],
    mut each: impl FnMut(Item, &Reader),
) -> Result<(), Error> {
    let mut reader = Reader::new(settings());
    let mut cuts = cuts.iter().cycle();
    let mut rest = file;
    while !rest.is_empty() {
        let (mut piece, tail) = rest.split_at(rest.len().min(*cuts.next().unwrap()));
        while let Some(item) = reader.next(&mut piece)? {
            each(item, &reader);
        }
        assert!(piece.is_empty(), "the reader left bytes before the end");
        rest = tail;
    }
    reader.finish()
}

pub(crate) fn items(file: &[u8], cuts: &[usize]) -> Result<Vec<Item>, Error> {
    let mut items = vec![];
    read(file, cuts, |item, _| items.push(item))?;
    Ok(items)
}

/// Loads `file` into a new keyspace; also gives the loader.
pub(crate) fn load(file: &[u8], cuts: &[usize], options: LoadOptions) -> (Keyspace, Loader) {
    let mut keyspace = Keyspace::new(16, options.slotted, [4; 16]);
    let mut loader = Loader::new(options);
    read(file, cuts, |item, _| loader.load(&item, &mut keyspace).unwrap()).unwrap();
    (keyspace, loader)
}

/// Bytes that do not compress.
pub(crate) fn noise(mut seed: u64, len: usize) -> Vec<u8> {
    let mut next = || {
        seed = seed.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
        (seed >> 56) as u8
    };
    (0..len).map(|_| next()).collect()
}
