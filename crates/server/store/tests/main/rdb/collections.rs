//! Lists, sets, hashes and sorted sets: saved incrementally, and loaded in the right encoding.

use crate::rdb::mutated_payloads::tiny;
use crate::support::rdb::collections::{commands, encodings, filled};
use crate::support::rdb::{ALL, load, read, save, settings};
use store::digest::Digest;
use store::keyspace::{DbSlot, Keyspace};
use store::map::Map;
use store::rdb::{
    Encoded, Encoder, Item, LoadOptions, Loaded, Loader, PIECE, Reader, Settings, payload,
};
use store::thresholds::Thresholds;
use store::value::{Large, NewEntryValue, View};

#[test]
fn encodings_round_trip_with_any_read_size() {
    let mut store = filled();
    let digest = Digest::of_all(&store.keyspace);
    let file = save(&mut store.keyspace, ALL);
    for cuts in [&[usize::MAX][..], &[1], &[7, 4096, 100_000], &[65_536]] {
        let (loaded, loader) = load(&file, cuts, LoadOptions::default());
        assert_eq!(Digest::of_all(&loaded), digest, "cut {cuts:?}");
        assert_eq!(loader.keys_loaded(), store.keyspace.len(0) as u64);
        assert_eq!(encodings(&loaded), encodings(&store.keyspace));
    }
}

#[test]
fn dump_and_restore_support_every_encoding() {
    let mut store = filled();
    let digest = Digest::of_all(&store.keyspace);
    let before = encodings(&store.keyspace);
    let keys: Vec<Vec<u8>> = commands().into_iter().map(|command| command[1].clone()).collect();
    for key in keys {
        let payload = store.dump(&key);
        let expires = store.run(&[b"PEXPIRETIME", &key]).reply;
        let expires = expires[1..expires.len() - 2].to_vec();
        let expires = if expires == b"-1" { b"0".to_vec() } else { expires };
        let restore: [&[u8]; 6] = [b"RESTORE", &key, &expires, &payload, b"REPLACE", b"ABSTTL"];
        assert_eq!(store.run(&restore).reply, b"+OK\r\n");
    }
    assert_eq!(Digest::of_all(&store.keyspace), digest);
    assert_eq!(encodings(&store.keyspace), before);
}

#[test]
fn the_config_at_load_time_chooses_the_encoding() {
    let mut store = filled();
    let digest = Digest::of_all(&store.keyspace);
    let file = save(&mut store.keyspace, ALL);
    let small = Thresholds { list_size: 2, ..tiny() };
    let large = Thresholds {
        list_size: -5,
        intset_entries: u64::MAX,
        set_entries: u64::MAX,
        set_value: u64::MAX,
        hash_entries: u64::MAX,
        hash_value: u64::MAX,
        zset_entries: u64::MAX,
        zset_value: u64::MAX,
        ..Thresholds::default()
    };
    for (thresholds, packed) in [(small, false), (large, true)] {
        let mut keyspace = Keyspace::new(16, false, [4; 16]);
        let settings = Settings::new(&keyspace, &thresholds);
        let mut reader = Reader::new(settings.clone());
        let mut loader = Loader::new(LoadOptions::default());
        let mut rest = file.as_slice();
        while let Some(item) = reader.next(&mut rest).expect("a sound file") {
            loader.load(&item, &mut keyspace).expect("room");
        }
        assert_eq!(Digest::of_all(&keyspace), digest);
        let forms = encodings(&keyspace);
        let name = |key: &str| forms.iter().find(|(other, _)| other == key).expect("a key").1;
        let wanted = if packed {
            ["intset", "listpack", "listpack", "listpack"]
        } else {
            ["hashtable", "hashtable", "skiplist", "quicklist"]
        };
        let keys = ["set:small:128", "hash:small:511", "zset:small:129", "list:small:512"];
        assert_eq!(keys.map(name), wanted);
    }
}

#[test]
fn a_large_hash_is_encoded_in_pieces_while_it_changes() {
    let mut keyspace = Keyspace::new(1, false, [3; 16]);
    let hasher = keyspace.hasher();
    let mut map = Map::default();
    for n in 0..300_000 {
        let field = format!("field:{n}");
        let value = format!("value of number {n}");
        map.put(hasher, (hasher.hash(field.as_bytes()), field.as_bytes()), value.as_bytes(), None);
    }
    let before = map.clone();
    let hash = keyspace.hash(b"h");
    let place = DbSlot::default();
    keyspace.edit(place, hash, b"h").put(NewEntryValue::Large(Large::Hash(map)), None);
    let small = keyspace.hash(b"s");
    keyspace.edit(place, small, b"s").put(NewEntryValue::raw(b"small"), None);
    keyspace.start_snapshot();
    keyspace.walk_snapshot(u32::MAX).expect("all of it");
    let portion = keyspace.snapshot().next_batch().expect("a portion");
    let mut encoder = Encoder::new(ALL, Default::default());
    let mut file = vec![];
    let mut pieces = 0;
    let mut out = Encoded::default();
    encoder.begin(&[], &keyspace.functions, &mut out);
    let mut done = false;
    while !done {
        done = encoder.records(&portion, &[], &mut out, &mut || {});
        assert!(out.len() <= 2 * PIECE, "a piece of {} bytes", out.len());
        file.extend(std::mem::take(&mut out).to_vec());
        pieces += 1;
        let mut edit = keyspace.edit(place, hash, b"h");
        edit.change_large(|large| {
            let Large::Hash(map) = large else { panic!("a hash") };
            for n in 0..20_000 {
                let field = format!("field:{}", n * 13 + pieces);
                let key = (hasher.hash(field.as_bytes()), field.as_bytes());
                map.remove(hasher, key.0, key.1);
                map.put(hasher, (hasher.hash(b"new"), b"new"), b"value", None);
            }
        });
    }
    encoder.finish(&mut out);
    file.extend(out.to_vec());
    assert!(pieces > 5, "{pieces} pieces of {} bytes", file.len());
    // The same as when it is encoded in one step.
    let large = Large::Hash(before);
    let (mut pauses, compressor) = (0, Some(&mut Default::default()));
    let whole = payload::encode_with_pauses(
        View::Large(&large),
        Default::default(),
        compressor,
        &mut || pauses += 1,
    );
    assert!(pauses > 5, "{pauses} pauses");
    let whole = whole.to_vec();
    let body = &whole[1..whole.len() - 10];
    assert!(file.windows(body.len()).any(|window| window == body), "another value was written");
    let (loaded, loader) = load(&file, &[65_536], LoadOptions::default());
    assert_eq!(loader.keys_loaded(), 2);
    let entry = loaded.get(place, loaded.hash(b"h"), b"h").expect("it was saved");
    let View::Large(Large::Hash(map)) = entry.view() else { panic!("a hash") };
    assert_eq!(map.len(), 300_000);
}

#[test]
fn empty_collections_are_skipped_in_an_rdb_and_rejected_in_a_payload() {
    let bodies: [&[u8]; 9] = [
        &[1, 1, b'k', 0],
        &[2, 1, b'k', 0],
        &[3, 1, b'k', 0],
        &[4, 1, b'k', 0],
        &[5, 1, b'k', 0],
        &[11, 1, b'k', 8, 2, 0, 0, 0, 0, 0, 0, 0],
        &[16, 1, b'k', 7, 7, 0, 0, 0, 0, 0, 255],
        &[17, 1, b'k', 7, 7, 0, 0, 0, 0, 0, 255],
        &[18, 1, b'k', 1, 2, 7, 7, 0, 0, 0, 0, 0, 255],
    ];
    for body in bodies {
        let file = crate::rdb::corruption::file(10, &[body, &[0, 1, b's', 1, b'v']].concat());
        let (loaded, loader) = load(&file, &[3], LoadOptions::default());
        assert_eq!((loader.keys_loaded(), loader.keys_empty(), loaded.len(0)), (1, 1, 1));
        let payload = crate::rdb::corruption::sealed(&[&body[..1], &body[3..]].concat());
        let error = payload::decode(&payload, &settings()).expect_err("it is empty").to_string();
        assert!(error.contains("the collection is empty"), "{error}");
        let mut items = vec![];
        read(&file, &[usize::MAX], |item, _| items.push(item)).expect("a sound file");
        let empty = items.iter().find_map(|item| match item {
            Item::Key(key) => Some(matches!(key.value, Loaded::Empty(_))),
            _ => None,
        });
        assert_eq!(empty, Some(true));
    }
}
