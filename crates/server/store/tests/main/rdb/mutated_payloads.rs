//! Collection payloads that are truncated or have a flipped bit: each gives an error or a usable
//! value.

use crate::rdb::corruption::sealed;
use crate::support::harness::Store;
use crate::support::rdb::settings;
use store::digest::Digest;
use store::keyspace::{DbSlot, Keyspace};
use store::rdb::lzf::Compressor;
use store::rdb::payload::{self, PayloadError};
use store::rdb::{ErrorKind, Limits, Settings};
use store::thresholds::Thresholds;

/// A payload's type byte and value, without the version and checksum.
pub(super) fn bodies() -> Vec<(String, Vec<u8>)> {
    let mut store = Store::new(false);
    let long = "long ".repeat(9);
    let many = |one: &dyn Fn(usize) -> String| (0..12).map(one).collect::<Vec<_>>().join(" ");
    let texts = many(&|n| format!("{n} x{n}"));
    let lines = [
        "rpush list 1 -1 300 70000 a bc 5000000000 9223372036854775807".to_owned(),
        format!("rpush longer {long}"),
        format!("rpush nodes {texts} {long}"),
        "sadd integers 1 -5 70000".to_owned(),
        "sadd set 1 a -5 bc 70000".to_owned(),
        format!("sadd large {texts}"),
        "hset hash f 1 g text h 70000".to_owned(),
        format!("hset fields {texts}"),
        "hsetex expiring pxat 4000000000000 fields 3 f 1 g text 7 70000".to_owned(),
        "zadd zset 1 a 2.5 b inf c -inf 17".to_owned(),
        format!("zadd scores {}", many(&|n| format!("{n} m{n} 0 x{n}"))),
    ];
    let mut bodies = vec![];
    for line in lines {
        let words: Vec<&[u8]> = line.split_ascii_whitespace().map(str::as_bytes).collect();
        for thresholds in [Thresholds::default(), tiny()] {
            store.thresholds = thresholds;
            store.run(&[b"DEL", words[1]]);
            let reply = store.run(&words).reply;
            assert!(reply.starts_with(b":"), "{line}: {}", reply.escape_ascii());
            for compressor in [None, Some(&mut Compressor::new())] {
                let entry = store.keyspace.find(0, words[1]).expect("a key");
                let payload = payload::encode(entry.view(), compressor).to_vec();
                bodies.push((line.clone(), payload[..payload.len() - 10].to_vec()));
            }
        }
    }
    bodies
}

/// Thresholds so low that no collection is stored inline in its entry.
pub(super) fn tiny() -> Thresholds {
    Thresholds {
        list_size: 3,
        intset_entries: 0,
        set_entries: 0,
        hash_entries: 0,
        zset_entries: 0,
        ..Thresholds::default()
    }
}

/// Exercises a value: stores it, digests it, dumps it and restores the dump.
fn use_it(body: &[u8], settings: &Settings, keyspace: &mut Keyspace) -> Option<ErrorKind> {
    let value = match payload::decode(&sealed(body), settings) {
        Ok(value) => value,
        Err(PayloadError::Format(error)) => return Some(error.kind),
        Err(PayloadError::VersionOrChecksum) => panic!("it was sealed"),
    };
    let (place, hash) = (DbSlot::default(), keyspace.hash(b"k"));
    let new = value.as_new().expect("nothing empty comes of a payload");
    keyspace.edit(place, hash, b"k").put(new, None);
    let entry = keyspace.get(place, hash, b"k").expect("just put");
    let digest = Digest::of_value(entry);
    let again = payload::encode(entry.view(), None).to_vec();
    let again = payload::decode(&again, settings).expect("what we give we take");
    let new = again.as_new().expect("it is not empty");
    keyspace.edit(place, hash, b"k").put(new, None);
    let entry = keyspace.get(place, hash, b"k").expect("just put");
    assert_eq!(Digest::of_value(entry), digest);
    None
}

#[test]
fn mutated_collections_are_rejected_or_usable() {
    let limits = Limits { string: 1 << 20 };
    let (mut refused, mut taken) = (0, 0);
    for thresholds in [Thresholds::default(), tiny()] {
        let settings = Settings { limits, thresholds, ..settings() };
        let mut keyspace = Keyspace::new(1, false, [4; 16]);
        let mut use_it = |body: &[u8]| use_it(body, &settings, &mut keyspace);
        for (line, body) in bodies() {
            assert_eq!(use_it(&body), None, "{line}");
            for end in 0..body.len() {
                let error = use_it(&body[..end]);
                assert_eq!(error, Some(ErrorKind::Truncated), "{line} cut at {end}");
            }
            for at in 0..body.len() {
                for bit in 0..8 {
                    let mut bent = body.clone();
                    bent[at] ^= 1 << bit;
                    match use_it(&bent) {
                        None => taken += 1,
                        Some(_) => refused += 1,
                    }
                }
            }
        }
    }
    assert!(refused > 10_000 && taken > 10_000, "{refused} refused, {taken} taken");
}

#[test]
fn a_wrong_checksum_passes_only_if_verification_is_off() {
    let mut payload = sealed(&[0, 1, b'a']);
    let mut settings = settings();
    assert!(payload::decode(&payload, &settings).is_ok());
    *payload.last_mut().expect("a checksum") ^= 1;
    let refused = payload::decode(&payload, &settings).map(|_| ());
    assert_eq!(refused, Err(PayloadError::VersionOrChecksum));
    settings.thresholds.rdb.skip_checksums = true;
    assert!(payload::decode(&payload, &settings).is_ok());
}
