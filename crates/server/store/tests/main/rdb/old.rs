//! Handcrafted values in the obsolete encodings of all RDB versions since 1.

use crate::rdb::corruption::{file, sealed};
use crate::support::rdb::settings;
use store::keyspace::{DbSlot, Keyspace};
use store::pack::{Element, Pack, PackMut, write_listpack};
use store::rdb::payload::{self, PayloadError};
use store::rdb::{CollectionError, ErrorKind, Loaded};
use store::value::{NewEntryValue, View};
use store::zset::ZsetRef;

/// Short length-prefixed strings.
fn texts(texts: &[&str]) -> Vec<u8> {
    texts.iter().flat_map(|text| [&[text.len() as u8], text.as_bytes()].concat()).collect()
}

/// A string of up to 16 KiB.
fn string(bytes: &[u8]) -> Vec<u8> {
    [&[0x40 | (bytes.len() >> 8) as u8, bytes.len() as u8], bytes].concat()
}

/// A ziplist of short strings, with numeric ones encoded as integers.
fn ziplist(texts: &[&str]) -> Vec<u8> {
    let mut entries: Vec<u8> = vec![];
    let (mut last, mut before) = (0, 0);
    for text in texts {
        let data = match text.parse::<i64>() {
            Ok(n @ 0..=12) => vec![0xF1 + n as u8],
            Ok(n) => [&[0xE0], &n.to_le_bytes()[..]].concat(),
            Err(_) => [&[text.len() as u8], text.as_bytes()].concat(),
        };
        last = entries.len();
        entries.push(before);
        entries.extend(&data);
        before = data.len() as u8 + 1;
    }
    let head = [entries.len() as u32 + 11, last as u32 + 10].map(u32::to_le_bytes).concat();
    [&head[..], &(texts.len() as u16).to_le_bytes(), &entries, &[0xFF]].concat()
}

fn zipmap(texts: &[&str]) -> Vec<u8> {
    let mut bytes = vec![texts.len() as u8 / 2];
    for pair in texts.chunks(2) {
        bytes.extend([&[pair[0].len() as u8], pair[0].as_bytes()].concat());
        bytes.extend([&[pair[1].len() as u8, 1], pair[1].as_bytes(), b"."].concat());
    }
    [bytes, vec![0xFF]].concat()
}

pub(crate) fn listpack(texts: &[&str]) -> Vec<u8> {
    let mut pack = vec![];
    for text in texts {
        PackMut::new(&mut pack).push_back(text.as_bytes());
    }
    let mut listpack = vec![];
    write_listpack(Pack::new(&pack), &mut listpack);
    listpack
}

/// Describes a value: its encoding, and its elements in a canonical order.
fn told(value: &Loaded) -> String {
    let mut keyspace = Keyspace::new(1, false, [4; 16]);
    let hash = keyspace.hash(b"k");
    let new = value.as_new().unwrap_or(NewEntryValue::raw(b"empty"));
    keyspace.edit(DbSlot::default(), hash, b"k").put(new, None);
    let entry = keyspace.get(DbSlot::default(), hash, b"k").expect("just put");
    let mut words = vec![];
    match entry.view() {
        View::Packed(store::value::Packing::Integers, bytes) => {
            words.extend(store::intset::Intset::new(bytes).iter().map(|n| n.to_string()));
        }
        View::Packed(_, bytes) => words.extend(Pack::new(bytes).iter().map(shown)),
        view => match ZsetRef::of(view) {
            Some(ZsetRef::Large(zset)) => zset.range(0..zset.len(), false, |member, score| {
                words.push(shown(Element::Bytes(member)));
                words.push(score.to_string());
            }),
            _ => words.push(format!("{view:?}")),
        },
    }
    format!("{} {}", store::command::encoding_name(entry), words.join(" "))
}

fn shown(element: Element<'_>) -> String {
    String::from_utf8_lossy(&element.to_vec()).into_owned()
}

/// Reads a body of this type, both from a file of this version and from a payload.
fn read(version: u32, number: u8, body: &[u8]) -> String {
    let bytes = file(version, &[&[number, 1, b'k'], body].concat());
    let mut from_file = String::new();
    for cut in [1, usize::MAX] {
        crate::support::rdb::read(&bytes, &[cut], |item, _| {
            if let store::rdb::Item::Key(key) = item {
                from_file = told(&key.value);
            }
        })
        .expect("a sound file");
    }
    let payload = sealed(&[&[number], body].concat());
    let decoded = payload::decode(&payload, &settings()).expect("a sound payload");
    assert_eq!(told(&decoded), from_file);
    from_file
}

fn fault(number: u8, body: &[u8]) -> ErrorKind {
    match payload::decode(&sealed(&[&[number], body].concat()), &settings()) {
        Err(PayloadError::Format(error)) => error.kind,
        other => panic!("no fault of the format: {other:?}"),
    }
}

#[test]
fn every_encoding_since_version_1_is_read() {
    let list = ["a", "12", "b", "-5", "a"];
    let counted = |body: Vec<u8>, count: u8| [vec![count], body].concat();
    assert_eq!(read(1, 1, &counted(texts(&list), 5)), "listpack a 12 b -5 a");
    assert_eq!(read(2, 10, &string(&ziplist(&list))), "listpack a 12 b -5 a");
    let nodes = [string(&ziplist(&list[..3])), string(&ziplist(&[])), string(&ziplist(&list[3..]))];
    assert!(read(7, 14, &counted(nodes.concat(), 3)).starts_with("quicklist "));
    assert_eq!(read(7, 14, &counted(nodes[..2].concat(), 2)), "listpack a 12 b");
    let nodes = [vec![2], string(&listpack(&list)), vec![1], texts(&["alone"])].concat();
    assert_eq!(read(10, 18, &counted(nodes, 2)), "listpack a 12 b -5 a alone");

    assert_eq!(read(1, 2, &counted(texts(&["3", "-1", "2"]), 3)), "intset -1 2 3");
    assert_eq!(read(1, 2, &counted(texts(&["3", "x", "2"]), 3)), "listpack 3 x 2");
    let intset = [4, 0, 0, 0, 2, 0, 0, 0, 0xFB, 0xFF, 0xFF, 0xFF, 1, 0, 0, 0];
    assert_eq!(read(2, 11, &string(&intset)), "intset -5 1");
    assert_eq!(read(11, 20, &string(&listpack(&["x", "7"]))), "listpack x 7");

    let scores = [texts(&["m", "2.5", "n"]), vec![255], texts(&["p"]), vec![254]].concat();
    assert_eq!(read(1, 3, &counted(scores, 3)), "listpack n -inf m 2.5 p inf");
    let binary = [&[1, b'm'][..], &1f64.to_le_bytes(), &[1, b'n'], &0.5f64.to_le_bytes()];
    assert_eq!(read(8, 5, &counted(binary.concat(), 2)), "listpack n 0.5 m 1");
    assert_eq!(read(2, 12, &string(&ziplist(&["m", "1", "n", "2.5"]))), "listpack m 1 n 2.5");
    assert_eq!(read(10, 17, &string(&listpack(&["m", "1", "n", "2.5"]))), "listpack m 1 n 2.5");
    let unordered = listpack(&["b", "3", "a", "3", "n", "-2.5"]);
    assert_eq!(read(10, 17, &string(&unordered)), "listpack n -2.5 a 3 b 3");

    let hash = ["f", "1", "g", "text"];
    assert_eq!(read(1, 4, &counted(texts(&hash), 2)), "listpack f 1 g text");
    assert_eq!(read(2, 9, &string(&zipmap(&hash))), "listpack f 1 g text");
    assert_eq!(read(2, 13, &string(&ziplist(&hash))), "listpack f 1 g text");
    assert_eq!(read(10, 16, &string(&listpack(&hash))), "listpack f 1 g text");
}

#[test]
fn many_elements_of_an_old_encoding_become_a_large_value() {
    let numbers: Vec<String> = (0..4000).map(|n| n.to_string()).collect();
    let numbers: Vec<&str> = numbers.iter().map(String::as_str).collect();
    let wide = |bytes: Vec<u8>| [&[0x80][..], &(bytes.len() as u32).to_be_bytes(), &bytes].concat();
    for (number, want) in [(13, "hashtable"), (12, "skiplist"), (10, "quicklist")] {
        assert!(read(6, number, &wide(ziplist(&numbers))).starts_with(want), "{number}");
    }
    assert!(read(11, 20, &wide(listpack(&numbers))).starts_with("hashtable"));
    assert!(read(11, 16, &wide(listpack(&numbers))).starts_with("hashtable"));
    let long = texts(&["f", &"v".repeat(63)]);
    assert!(read(3, 4, &[&[1][..], &long].concat()).starts_with("listpack"));
    let longer = [&[1, 1, b'f', 0x40, 65][..], &[b'v'; 65]].concat();
    assert!(read(3, 4, &longer).starts_with("hashtable"));
    // Redis does not check element lengths in a packed encoding, except in the oldest one.
    let packed = string(&listpack(&["f", &"v".repeat(100)]));
    assert!(read(10, 16, &packed).starts_with("listpack"));
    for (len, want) in [(64, "listpack"), (65, "hashtable")] {
        let packed = string(&zipmap(&["f", &"v".repeat(len)]));
        assert!(read(3, 9, &packed).starts_with(want), "{len}");
    }
}

#[test]
fn corrupt_collections_are_reported() {
    let cases: [(u8, Vec<u8>, CollectionError); 17] = [
        (2, [vec![2], texts(&["a", "a"])].concat(), CollectionError::Duplicate),
        (2, [vec![2], texts(&["1", "1"])].concat(), CollectionError::Duplicate),
        (3, [vec![2], texts(&["a", "1", "a", "2"])].concat(), CollectionError::Duplicate),
        (3, vec![1, 1, b'a', 253], CollectionError::Score),
        (3, [vec![1], texts(&["a", "x"])].concat(), CollectionError::Score),
        (3, [vec![1], texts(&["a", ""])].concat(), CollectionError::Score),
        (4, [vec![2], texts(&["a", "1", "a", "2"])].concat(), CollectionError::Duplicate),
        (5, [&[1, 1, b'a'][..], &f64::NAN.to_le_bytes()].concat(), CollectionError::Score),
        (9, string(&zipmap(&["a", "1", "a", "2"])), CollectionError::Duplicate),
        (11, string(&[2, 0, 0, 0, 2, 0, 0, 0, 1, 0, 1, 0]), CollectionError::Encoding),
        (12, string(&ziplist(&["a", "nan"])), CollectionError::Score),
        (13, string(&ziplist(&["a", "1", "b"])), CollectionError::Odd),
        (16, string(&listpack(&["a", "1", "a", "2"])), CollectionError::Duplicate),
        (17, string(&listpack(&["a", "1", "a", "2"])), CollectionError::Duplicate),
        (18, vec![1, 1, 0], CollectionError::Encoding),
        (18, [vec![1, 3], string(&listpack(&["a"]))].concat(), CollectionError::Node),
        (20, string(&listpack(&["a", "b", "a"])), CollectionError::Duplicate),
    ];
    for (number, body, want) in cases {
        let error = fault(number, &body);
        let found = matches!(error, ErrorKind::BadCollection { fault, .. } if fault == want);
        assert!(found, "type {number}: {error:?}, not {want:?}");
    }
    assert_eq!(fault(1, &[2, 1, b'a']), ErrorKind::Truncated);
    assert_eq!(fault(4, &[1, 1, b'f', 1, b'v', 0]), ErrorKind::TrailingBytes);
    // A duplicate among enough elements to be stored in a map.
    let many: Vec<String> = (0..700).map(|n| format!("m{}", n % 699)).collect();
    let many: Vec<&str> = many.iter().map(String::as_str).collect();
    let body = [&[0x42, 0xBC][..], &texts(&many)].concat();
    assert!(matches!(
        fault(2, &body),
        ErrorKind::BadCollection { fault: CollectionError::Duplicate, .. }
    ));
    let file = file(10, &[&[4, 1, b'k'][..], &[2], &texts(&["a", "1", "a", "2"])].concat());
    let error = crate::support::rdb::items(&file, &[1]).expect_err("it is damaged");
    assert_eq!(error.to_string(), "cannot load hash at key \"k\": duplicate element (at byte 21)");
}
