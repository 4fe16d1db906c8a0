//! The RDB format: round trips and corruption.

mod batches;
mod collections;
pub(crate) mod corruption;
mod fixtures;
mod mutated_payloads;
mod newer;
pub(crate) mod old;
mod streams;
mod unsupported_types;

use crate::support::rdb::{
    ALL, Model, contents, items, keyspace, load, noise, place, save, save_with,
};
use proptest::prelude::*;
use std::sync::Arc;
use store::keyspace::{DbSlot, Keyspace};
use store::rdb::{Checksum, Encoded, Encoder, Item, LoadOptions, Options};
use store::value::{BigString, NewEntryValue};

fn string() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        prop::collection::vec(any::<u8>(), 0..100),
        any::<i64>().prop_map(|n| n.to_string().into_bytes()),
        any::<i16>().prop_map(|n| n.to_string().into_bytes()),
        Just(b"-0".to_vec()),
        Just(b"007".to_vec()),
        ("[ab]{1,6}", 1usize..3000).prop_map(|(text, n)| text.repeat(n).into_bytes()),
        (any::<u64>(), 0usize..30_000, 0usize..5000).prop_map(|(seed, len, tail)| [
            noise(seed, len),
            vec![0; tail]
        ]
        .concat()),
        (any::<u64>(), 0usize..200_000).prop_map(|(seed, len)| noise(seed, len)),
    ]
}

fn model() -> impl Strategy<Value = Model> {
    let expires = prop::option::of(0u64..1 << 45);
    prop::collection::btree_map((0u32..16, string()), (string(), expires), 0..25)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(150))]

    #[test]
    fn an_rdb_round_trips_with_any_read_size(
        model in model(),
        slotted in any::<bool>(),
        compress in any::<bool>(),
        checksum in any::<bool>(),
        cuts in prop::collection::vec(prop_oneof![1usize..30, 1usize..100_000], 1..8),
    ) {
        let options = Options { compress, checksum, ..ALL };
        let file = save(&mut keyspace(&model, slotted), options);
        let loading = LoadOptions { slotted, ..LoadOptions::default() };
        let (loaded, loader) = load(&file, &cuts, loading);
        prop_assert!(contents(&loaded) == model);
        prop_assert_eq!(loader.keys_loaded(), model.len() as u64);
        for (db, key) in model.keys() {
            let found = loaded.get(place(slotted, *db, key), loaded.hash(key), key);
            prop_assert!(found.is_some(), "a key is not in its place");
        }
        let want = if checksum { Checksum::Verified } else { Checksum::Absent };
        let last = items(&file, &cuts).unwrap().pop();
        let ended = matches!(last, Some(Item::End { checksum }) if checksum == want);
        prop_assert!(ended, "{last:?}");
    }
}

#[test]
fn pre_images_of_other_databases_keep_their_database() {
    let mut model = Model::new();
    for i in 0..3000u32 {
        model.insert((i % 3, format!("key:{i}").into_bytes()), (b"old".to_vec(), None));
    }
    let mut keyspace = keyspace(&model, false);
    let mut turn = 0u32;
    let file = save_with(&mut keyspace, ALL, 3, |keyspace| {
        // Written from the far end, so that databases alternate.
        turn += 1;
        let i = 3000u32.saturating_sub(turn * 7);
        let key = format!("key:{i}").into_bytes();
        let hash = keyspace.hash(&key);
        keyspace.edit(DbSlot::new(i % 3, 0), hash, &key).put(NewEntryValue::raw(b"new"), None);
    });
    let (loaded, _) = load(&file, &[4096], LoadOptions::default());
    assert!(contents(&loaded) == model);
    let items = items(&file, &[usize::MAX]).unwrap();
    let selects = items.iter().filter(|item| matches!(item, Item::SelectDb(_))).count();
    let sizes = items.iter().filter(|item| matches!(item, Item::ResizeDb { keys: 1000, .. }));
    assert!(selects > 3, "the test has to make databases alternate");
    assert_eq!(sizes.count(), 3, "once a database");
}

#[test]
fn long_values_are_shared_and_short_ones_compressed() {
    let long: Arc<[u8]> = Arc::from(noise(1, 1 << 20));
    let mut keyspace = Keyspace::new(1, false, [1; 16]);
    let hash = keyspace.hash(b"long");
    let value = NewEntryValue::Big(BigString::Shared(Arc::clone(&long)));
    keyspace.edit(DbSlot::default(), hash, b"long").put(value, None);
    let hash = keyspace.hash(b"short");
    keyspace.edit(DbSlot::default(), hash, b"short").put(NewEntryValue::raw(&[7; 4000]), None);
    keyspace.start_snapshot();
    keyspace.walk_snapshot(u32::MAX).unwrap();
    let portion = keyspace.snapshot().next_batch().unwrap();
    let mut out = Encoded::default();
    let mut encoder = Encoder::new(ALL, Default::default());
    while !encoder.records(&portion, &[], &mut out, &mut || {}) {}
    let (mut own, mut shared) = (0, 0);
    for piece in out {
        match piece {
            store::rdb::Piece::Own(bytes) => own += bytes.len(),
            store::rdb::Piece::Shared(page) => {
                assert!(Arc::ptr_eq(&page.bytes, &long));
                shared += page.len;
            }
        }
    }
    assert_eq!(shared, long.len());
    assert!(own < 200, "{own} bytes are too many for two keys and a run of sevens");
}

#[test]
fn expired_keys_are_left_out_when_asked() {
    let mut model = Model::new();
    for (key, expires) in [("past", Some(99)), ("now", Some(100)), ("never", None)] {
        model.insert((0, key.into()), (b"v".to_vec(), expires));
    }
    let file = save(&mut keyspace(&model, false), ALL);
    let options = LoadOptions { expired_before: Some(100), ..LoadOptions::default() };
    let (loaded, loader) = load(&file, &[5], options);
    assert_eq!((loader.keys_loaded(), loader.keys_expired()), (2, 1));
    model.remove(&(0, b"past".to_vec()));
    assert!(contents(&loaded) == model);
}
