//! How much memory a server uses for its data, and how much a key will need.

use super::snapshot::Value;
use client::info::Info;
use store::value::{Large, View};
use store::zset::ZsetRef;
use transfer::target::Product;

/// The RDB type bytes of large values.
const STRING: u8 = 0;
const SET: u8 = 2;
const HASH: u8 = 4;
const SORTED_SET: u8 = 5;
const LIST: u8 = 18;
const STREAMS: [u8; 5] = [15, 19, 21, 26, 27];
/// The bytes that Holdfast adds to an element of a large set or hash.
const ELEMENT: u64 = 8;

/// The memory that a server would also use without its clients, replicas and AOF, in bytes.
pub(super) fn in_use(info: &Info) -> u64 {
    let buffers =
        ["mem_clients_normal", "mem_clients_slaves", "mem_replication_backlog", "mem_aof_buffer"];
    // Not every version reports all of them.
    let buffers: u64 = buffers.iter().filter_map(|name| info.number(name)).sum();
    info.number("used_memory").unwrap_or(0).saturating_sub(buffers)
}

/// A server's `maxmemory`, if it has one.
pub(super) fn limit(info: &Info) -> Option<u64> {
    info.number("maxmemory").filter(|limit| *limit > 0)
}

/// Whether a server uses more than its `maxmemory`.
pub(super) fn is_exceeded(info: &Info) -> bool {
    let [used, exempt] =
        ["used_memory", "mem_not_counted_for_evict"].map(|name| info.number(name).unwrap_or(0));
    limit(info).is_some_and(|limit| used.saturating_sub(exempt) > limit)
}

/// The bytes that a server needs in addition to those of the data. They are a little below what
/// was measured, so that data is not refused that would fit.
#[derive(Clone, Copy)]
pub(super) struct Overhead {
    key: u64,
    expiry: u64,
    /// For an element of a large set or hash. One of a sorted set needs twice as much.
    element: u64,
}

impl Overhead {
    pub(super) fn of(info: &Info) -> Self {
        let major = info.product().1.split('.').next().and_then(|major| major.parse().ok());
        match Product::of(info) {
            Product::Holdfast => Overhead { key: 16, expiry: 24, element: 0 },
            // Version 8 has no separate entry for each key.
            _ if major >= Some(8u32) => Overhead { key: 32, expiry: 16, element: 8 },
            _ => Overhead { key: 64, expiry: 32, element: 32 },
        }
    }

    /// An estimate for a key.
    pub(super) fn key(self, key: &[u8], value: &Value<'_>, has_expiry: bool) -> u64 {
        let value = match value {
            Value::Decoded(View::Int(_)) => 0,
            Value::Decoded(View::Bytes(bytes) | View::Packed(_, bytes)) => bytes.len() as u64,
            Value::Decoded(View::Big(string)) => string.len() as u64,
            Value::Decoded(View::Large(large)) => {
                large.footprint() as u64 + self.element * elements(large) as u64
            }
            Value::Payload(dump) => self.payload(dump).unwrap_or(dump.len() as u64),
        };
        self.key + key.len() as u64 + value + if has_expiry { self.expiry } else { 0 }
    }

    /// An estimate for a value that is too large to decode, from the lengths of its strings.
    fn payload(self, dump: &[u8]) -> Option<u64> {
        let (kind, mut rest) = dump.split_first()?;
        if *kind == STRING {
            return skip_string(&mut rest);
        }
        let element = ELEMENT + self.element;
        let mut bytes = 0;
        for _ in 0..read_length(&mut rest)? {
            bytes += match *kind {
                SET => element + skip_string(&mut rest)?,
                HASH => element + skip_string(&mut rest)? + skip_string(&mut rest)?,
                SORTED_SET => {
                    let member = skip_string(&mut rest)?;
                    rest = rest.get(size_of::<f64>()..)?;
                    2 * element + member + size_of::<f64>() as u64
                }
                LIST => read_length(&mut rest).and_then(|_container| skip_string(&mut rest))?,
                _ if STREAMS.contains(kind) => skip_string(&mut rest)? + skip_string(&mut rest)?,
                _ => return None,
            };
        }
        Some(bytes)
    }

    /// The most that a command of this size usually adds.
    pub(super) fn command(self, len: usize) -> u64 {
        self.key + len as u64
    }
}

fn elements(large: &Large) -> usize {
    match large {
        Large::Set(map) | Large::Hash(map) => map.len(),
        Large::Zset(zset) => 2 * ZsetRef::Large(zset).len(),
        Large::List(_) | Large::ExpiringHash(_) | Large::Stream(_) | Large::Module(_) => 0,
    }
}

/// Advances past a string in RDB's encoding, and returns its length without compression.
fn skip_string(bytes: &mut &[u8]) -> Option<u64> {
    let (stored, len) = match *bytes.first()? {
        // An integer of 1, 2 or 4 bytes.
        first @ 0xC0..=0xC2 => (1 + (1 << (first & 3)), 4),
        0xC3 => {
            *bytes = &bytes[1..];
            (read_length(bytes)?, read_length(bytes)?)
        }
        _ => read_length(bytes).map(|len| (len, len))?,
    };
    *bytes = bytes.get(usize::try_from(stored).ok()?..)?;
    Some(len.min(u32::MAX.into()))
}

/// Advances past a length in RDB's encoding.
fn read_length(bytes: &mut &[u8]) -> Option<u64> {
    let (first, rest) = bytes.split_first()?;
    let (high_bits, more_bytes) = match first {
        0x00..0x40 => (*first, 0),
        0x40..0x80 => (first & 0x3F, 1),
        0x80 => (0, 4),
        _ => (0, 8),
    };
    let (low, rest) = rest.split_at_checked(more_bytes)?;
    *bytes = rest;
    Some(low.iter().fold(high_bits.into(), |len, byte| len << 8 | u64::from(*byte)))
}
