//! What DUMP gives, bent: RESTORE refuses it or takes a value that DUMP gives again.
#![no_main]

use arbitrary::Arbitrary;
use crc::{CRC_64_REDIS, Crc};
use libfuzzer_sys::fuzz_target;
use store::digest::Digest;
use store::hash;
use store::keyspace::{DbSlot, Keyspace};
use store::rdb::{Limits, Settings, Vendor, payload};
use store::thresholds::Thresholds;
use store::value::View;

/// A value that is not bent yet.
#[derive(Arbitrary, Debug)]
enum Value {
    Int(i64),
    String(Vec<u8>),
    /// A type byte, and elements behind their number.
    Elements {
        code: u8,
        texts: Vec<Vec<u8>>,
    },
    /// A type byte, and a packed form as a string.
    Packed {
        code: u8,
        texts: Vec<Vec<u8>>,
    },
    /// A hash with field expiries, in Valkey's format or Redis's.
    Expiring {
        is_valkey: bool,
        fields: Vec<(Vec<u8>, Vec<u8>, Option<u32>)>,
    },
    /// Nodes of a list.
    Nodes(Vec<Vec<Vec<u8>>>),
}

#[derive(Arbitrary, Debug)]
struct Input {
    value: Value,
    changes: Vec<(u16, u8)>,
    tiny: bool,
    /// The checksum is that of what was bent.
    summed: bool,
}

fn put_string(bytes: &[u8], out: &mut Vec<u8>) {
    out.push(0x80);
    out.extend_from_slice(&(bytes.len() as u32).to_be_bytes());
    out.extend_from_slice(bytes);
}

fn listpack(texts: &[Vec<u8>]) -> Vec<u8> {
    use store::pack::{Pack, PackMut, write_listpack};
    let mut pack = vec![];
    let mut new = PackMut::new(&mut pack);
    texts.iter().take(60_000).for_each(|text| new.push_back(text));
    let mut listpack = vec![];
    write_listpack(Pack::new(&pack), &mut listpack);
    listpack
}

fn expiring_hash(is_valkey: bool, fields: &[(Vec<u8>, Vec<u8>, Option<u32>)]) -> Vec<u8> {
    let mut keyspace = Keyspace::new(1, false, [1; 16]);
    let (hasher, key_hash) = (keyspace.hasher(), keyspace.hash(b"key"));
    let mut edit = keyspace.edit(DbSlot::new(0, 0), key_hash, b"key");
    for (field, value, expires) in fields {
        let expires = expires.map(|at| u64::from(at) + 1);
        let limits = (hasher, &Thresholds::default());
        hash::set_with_expiry(&mut edit, limits, field, value[..].into(), expires);
    }
    let vendor = if is_valkey { Vendor::Valkey } else { Vendor::Redis };
    let Some(entry) = edit.entry() else { return Vec::new() };
    payload::encode_with_pauses(entry.view(), vendor, None, &mut || {}).to_vec()
}

fn payload_of(value: &Value) -> Vec<u8> {
    let mut bytes = vec![];
    match value {
        Value::Int(n) => return payload::encode(View::Int(*n), None).to_vec(),
        Value::String(text) => return payload::encode(View::Bytes(text), None).to_vec(),
        Value::Expiring { is_valkey, fields } => return expiring_hash(*is_valkey, fields),
        Value::Elements { code, texts } => {
            let each = if matches!(code % 6, 3..) { 2 } else { 1 };
            bytes.push(code % 6);
            let count = texts.len() / each;
            bytes.extend([0x40 | (count >> 8) as u8 & 0x3F, count as u8]);
            for (n, text) in texts.iter().enumerate() {
                match code % 6 {
                    5 if n % 2 == 1 => bytes.extend((text.len() as f64).to_le_bytes()),
                    3 if n % 2 == 1 => bytes.extend([1, b'0' + (text.len() % 10) as u8]),
                    _ => put_string(text, &mut bytes),
                }
            }
        }
        Value::Packed { code, texts } => {
            bytes.push([16, 17, 20][usize::from(*code) % 3]);
            put_string(&listpack(texts), &mut bytes);
        }
        Value::Nodes(nodes) => {
            bytes.push(18);
            bytes.extend([0x40 | (nodes.len() >> 8) as u8 & 0x3F, nodes.len() as u8]);
            for node in nodes {
                bytes.push(2);
                put_string(&listpack(node), &mut bytes);
            }
        }
    }
    bytes.extend([10, 0]);
    seal(&bytes)
}

/// With a checksum at its end.
fn seal(bytes: &[u8]) -> Vec<u8> {
    let sum = Crc::<u64>::new(&CRC_64_REDIS).checksum(bytes);
    [bytes, &sum.to_le_bytes()].concat()
}

fuzz_target!(|input: Input| {
    let mut bytes = payload_of(&input.value);
    for (at, byte) in &input.changes {
        let at = usize::from(*at) % bytes.len();
        bytes[at] = *byte;
    }
    if input.summed {
        bytes = seal(&bytes[..bytes.len() - 8]);
    }
    let mut keyspace = Keyspace::new(1, false, [1; 16]);
    let mut thresholds = Thresholds::default();
    if input.tiny {
        (thresholds.list_size, thresholds.intset_entries, thresholds.set_entries) = (2, 1, 1);
        (thresholds.hash_entries, thresholds.zset_entries) = (1, 1);
    }
    let limits = Limits { string: 1 << 20 };
    let settings = Settings { limits, ..Settings::new(&keyspace, &thresholds) };
    let decoded = payload::decode(&bytes, &settings);
    let plain = matches!(input.value, Value::Int(_) | Value::String(_));
    assert!(decoded.is_ok() || !plain || !input.changes.is_empty(), "an unchanged one is refused");
    let Ok(value) = decoded else { return };
    let (place, hash) = (DbSlot::default(), keyspace.hash(b"k"));
    keyspace.edit(place, hash, b"k").put(value.as_new().expect("not empty"), None);
    let entry = keyspace.get(place, hash, b"k").expect("just put");
    let digest = Digest::of_value(entry);
    let again = payload::encode(entry.view(), None).to_vec();
    let again = payload::decode(&again, &settings).expect("what is given is taken");
    keyspace.edit(place, hash, b"k").put(again.as_new().expect("not empty"), None);
    let entry = keyspace.get(place, hash, b"k").expect("just put");
    assert_eq!(Digest::of_value(entry), digest);
});
