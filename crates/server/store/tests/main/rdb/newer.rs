//! RDB data that newer Redis and Valkey versions write and Redis 7.0 does not.

use crate::rdb::corruption::file;
use crate::rdb::old::listpack;
use crate::support::rdb::{ALL, items, load, save};
use store::rdb::{ErrorKind, Item, LoadOptions, payload};

/// The hash `h` of Redis 7.4 and later, in a listpack of fields, values and expiries.
fn hash(texts: &[&str]) -> Vec<u8> {
    let listpack = listpack(texts);
    [&[25, 1, b'h'][..], &[0; 8], &[listpack.len() as u8], &listpack].concat()
}

#[test]
fn a_hash_whose_last_expiry_is_gone_loads_as_a_plain_one() {
    let string = [0, 1, b's', 1, b'v'];
    let lasting = hash(&["f", "1", "0", "g", "text", "0"]);
    let (loaded, _) =
        load(&file(12, &[&string[..], &lasting].concat()), &[1], LoadOptions::default());
    assert_eq!(loaded.len(0), 2);
    let entry = loaded.find(0, b"h").expect("it was read");
    let plain = payload::encode(entry.view(), None).to_vec();
    assert_eq!(plain[0], 16, "a hash like any other");
}

#[test]
fn what_cannot_be_loaded_is_named() {
    let vector_set = b"\x07\x01v\x81\xbd\xe7\x2d\xa2\xbb\x1e\xb4\x00";
    let cannot = |why: &str| format!("cannot load hash (with expiring fields) at key \"h\": {why}");
    for (body, said) in [
        (hash(&["f", "1", "-5"]), cannot("the expiry of a field is out of range")),
        (hash(&["f", "1", "soon"]), cannot("the expiry of a field is out of range")),
        (hash(&["f", "1", "5", "f", "2", "0"]), cannot("duplicate element")),
        (hash(&["f", "1", "5", "g"]), cannot("incomplete last pair")),
        (vec![28, 1, b'a'], "key \"a\" has an unsupported type: array".into()),
        (vector_set.to_vec(), "key \"v\" has an unsupported type: vector set".into()),
        (vec![7, 1, b'x', 0], "key \"x\" has an unsupported type: module value (AAAAAAAAA)".into()),
    ] {
        let error = items(&file(14, &body), &[3]).expect_err("it is refused");
        assert_eq!(error.kind.to_string(), said);
    }
}

/// Valkey 9 writes it while it imports slots.
#[test]
fn a_slot_import_record_becomes_a_marker() {
    let ranges = [&[243, 40][..], &[b'a'; 40], &[2, 0, 5, 0x41, 0, 0x41, 9]].concat();
    for none in [false, true] {
        let import = if none { [&ranges[..42], &[0]].concat() } else { ranges.clone() };
        let mut body = file(80, &[&import[..], &[0, 1, b's', 1, b'v']].concat());
        body.splice(..9, *b"VALKEY080");
        let end = body.len() - 8;
        body[end..].fill(0);
        let (loaded, _) = load(&body, &[1], LoadOptions::default());
        assert_eq!((loaded.len(0), &*loaded.migration.markers), (1, ""));
        let (loaded, _) = load(&body, &[1], LoadOptions { slotted: true, ..Default::default() });
        let marker = format!("valkey-import {},0-5,256-265", "a".repeat(40));
        assert_eq!(loaded.migration.markers, if none { "" } else { &marker });
    }
    // For Redis 8.6 the byte means something else.
    let error = items(&file(13, &ranges), &[1]).expect_err("not Valkey's");
    assert_eq!(error.kind, ErrorKind::UnsupportedKeyMetadata);
}

/// Written since `1601ee87`.
#[test]
fn the_open_slots_of_a_snapshot_are_kept_until_the_next_one_is_loaded() {
    let field = b"\xfa\x0aopen-slots\x39none,7 migrating 39b93447aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa";
    let options = LoadOptions { slotted: true, ..Default::default() };
    let (mut keyspace, _) = load(&file(10, field), &[1], options);
    let expected = format!("none,7 migrating 39b93447{}", "a".repeat(32));
    assert_eq!(keyspace.migration.loaded_open_slots, Some(expected));
    keyspace.adopt(load(&file(10, b""), &[1], options).0);
    assert_eq!(keyspace.migration.loaded_open_slots, None);
}

#[test]
fn function_libraries_are_written_back() {
    let library = b"#!lua name=shop\nredis.register_function('f', function() return 1 end)";
    let body = [&[245, 0x40, library.len() as u8][..], library].concat();
    let (mut loaded, _) = load(&file(10, &body), &[1], LoadOptions::default());
    for _ in 0..2 {
        let saved = save(&mut loaded, ALL);
        let items = items(&saved, &[7]).expect("our own");
        assert!(items.iter().any(|item| matches!(item, Item::Function(text) if text == library)));
        (loaded, _) = load(&saved, &[usize::MAX], LoadOptions::default());
    }
    // A keyspace that will replace the data starts with the same libraries; those of a snapshot
    // replace them.
    assert_eq!(loaded.sibling().functions.len(), 1);
    let mut fresh = loaded.sibling();
    let mut loader = store::rdb::Loader::new(LoadOptions::default());
    crate::support::rdb::read(&file(10, &[]), &[9], |item, _| {
        loader.load(&item, &mut fresh).expect("it fits")
    })
    .expect("a sound file");
    loaded.adopt(fresh);
    assert!(loaded.functions.is_empty());
}
