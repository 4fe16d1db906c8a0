//! RDB encoding of values. Large collections are encoded incrementally.

mod stream;

use super::encoded::Encoded;
use super::format::{code, module, node};
use super::lzf::Compressor;
use super::module_id::ModuleId;
use super::text::{put_big, put_int, put_length, put_text};
use super::vendor::Vendor;
use crate::hash::ExpiringRef;
use crate::intset::Intset;
use crate::list::{Content, List};
use crate::map::{Item, Map};
use crate::pack::{Element, Pack, write_listpack};
use crate::tree::Chunk;
use crate::value::{BigString, Kind, Large, Packing, View};
use crate::zset::{Zset, ZsetRef};
use std::sync::Arc;

/// Members of a sorted set that are written at a time.
const MEMBERS: usize = 256;

/// Encodes values, reusing a compressor and a scratch buffer.
pub(super) struct ValueWriter<'c> {
    /// Without one, nothing is compressed.
    pub(super) compressor: Option<&'c mut Compressor>,
    /// Buffer for blobs that are written as one string.
    pub(super) scratch: Vec<u8>,
    pub(super) vendor: Vendor,
}

/// Returns the RDB type byte of a value.
pub(super) fn type_of(value: View<'_>, vendor: Vendor) -> u8 {
    match value {
        View::Int(_) | View::Bytes(_) | View::Big(_) => code::STRING,
        View::Packed(Packing::List, _) => code::LIST_QUICKLIST_2,
        View::Packed(Packing::Set, _) => code::SET,
        View::Packed(Packing::Integers, _) => code::SET_INTSET,
        View::Packed(Packing::Zset, bytes) if Pack::new(bytes).is_oversized() => code::ZSET_2,
        View::Packed(Packing::Hash, bytes) if Pack::new(bytes).is_oversized() => code::HASH,
        View::Packed(Packing::Zset, _) => code::ZSET_LISTPACK,
        View::Packed(Packing::Hash, _) => code::HASH_LISTPACK,
        View::Packed(Packing::ExpiringHash, _) | View::Large(Large::ExpiringHash(_)) => {
            match vendor {
                Vendor::Redis => code::HASH_EXPIRING,
                Vendor::Valkey => code::HASH_EXPIRING_VALKEY,
            }
        }
        View::Large(Large::Stream(value)) if stream::is_extended(value, vendor) => code::STREAM_5,
        View::Large(large) => match large.kind() {
            Kind::String => code::STRING,
            Kind::List => code::LIST_QUICKLIST_2,
            Kind::Set => code::SET,
            Kind::Zset => code::ZSET_2,
            Kind::Hash => code::HASH,
            Kind::Module => code::MODULE,
            Kind::Stream => code::STREAM_2,
        },
    }
}

/// Encodes about `room` bytes of a value, resuming at `from`. Returns the position to resume at if
/// incomplete.
#[inline]
pub(super) fn put_value(
    value: View<'_>,
    from: Option<u64>,
    room: usize,
    tools: &mut ValueWriter<'_>,
    out: &mut Encoded,
) -> Option<u64> {
    match value {
        View::Int(n) => put_int(n, out.tail()),
        View::Bytes(bytes) => tools.text(bytes, out.tail()),
        View::Big(big) if big.is_huge() => {
            if from.is_none() {
                put_length(big.len() as u64, out.tail());
            }
            let (part, next) = big.part_at(from.unwrap_or(0));
            out.share(part);
            return next;
        }
        View::Big(big) => put_big(big, tools.compressor.as_deref_mut(), out),
        View::Packed(packing, bytes) => tools.packed(packing, bytes, out),
        View::Large(large) => return tools.large(large, from, room, out),
    }
    None
}

impl ValueWriter<'_> {
    fn text(&mut self, text: &[u8], out: &mut Vec<u8>) {
        put_text(text, self.compressor.as_deref_mut(), out);
    }

    fn element(&mut self, element: Element<'_>, out: &mut Vec<u8>) {
        match element {
            Element::Int(n) => put_int(n, out),
            Element::Bytes(text) => self.text(text, out),
        }
    }

    /// A text that may be shared.
    fn shared(&mut self, text: &[u8], shared: Option<&Arc<[u8]>>, out: &mut Encoded) {
        match shared {
            Some(shared) => {
                let big = BigString::Shared(Arc::clone(shared));
                put_big(&big, self.compressor.as_deref_mut(), out);
            }
            None => self.text(text, out.tail()),
        }
    }

    fn packed(&mut self, packing: Packing, bytes: &[u8], encoded: &mut Encoded) {
        let (pack, out) = (Pack::new(bytes), encoded.tail());
        match packing {
            Packing::ExpiringHash => {
                let hash = ExpiringRef::packed(bytes);
                self.least_expiry(hash, out);
                put_length(hash.len() as u64, out);
                self.expiring_fields(hash, 0, encoded);
            }
            Packing::List => {
                put_length(1, out);
                put_length(node::PACKED, out);
                self.listpack(bytes, out);
            }
            Packing::Zset if pack.is_oversized() => {
                let zset = ZsetRef::Small(pack);
                put_length(zset.len() as u64, out);
                zset.range(0..zset.len(), true, |member, score| {
                    self.element(member, out);
                    out.extend_from_slice(&score.to_le_bytes());
                });
            }
            Packing::Hash if pack.is_oversized() => {
                put_length(pack.len() as u64 / 2, out);
                for element in pack.iter() {
                    self.element(element, out);
                }
            }
            Packing::Zset | Packing::Hash => self.listpack(bytes, out),
            Packing::Integers => {
                self.whole(|scratch| Intset::new(bytes).write_rdb(scratch), out);
            }
            Packing::Set => {
                put_length(pack.len() as u64, out);
                for element in pack.iter() {
                    self.element(element, out);
                }
            }
        }
    }

    fn listpack(&mut self, bytes: &[u8], out: &mut Vec<u8>) {
        self.whole(|scratch| write_listpack(Pack::new(bytes), scratch), out);
    }

    /// Writes the output of `write` as one RDB string.
    fn whole(&mut self, write: impl FnOnce(&mut Vec<u8>), out: &mut Vec<u8>) {
        let mut scratch = std::mem::take(&mut self.scratch);
        scratch.clear();
        write(&mut scratch);
        self.text(&scratch, out);
        self.scratch = scratch;
    }

    fn large(
        &mut self,
        large: &Large,
        from: Option<u64>,
        room: usize,
        out: &mut Encoded,
    ) -> Option<u64> {
        let end = out.len().saturating_add(room);
        let mut at = from.unwrap_or_else(|| {
            if let Large::ExpiringHash(map) = large {
                self.least_expiry(ExpiringRef::Map(map), out.tail());
            }
            put_length(first_number(large), out.tail());
            0
        });
        loop {
            at = self.some(large, at, end, out)?;
            if out.len() >= end {
                return Some(at);
            }
        }
    }

    /// Encodes a few elements from position `at`, or until `out` reaches `end`. Returns the next
    /// position.
    fn some(&mut self, large: &Large, at: u64, end: usize, out: &mut Encoded) -> Option<u64> {
        match large {
            Large::List(list) => self.part(list, at, out),
            Large::Set(map) => self.leaf(map, at, out, |_, _, _| ()),
            Large::Hash(map) => self.leaf(map, at, out, |tools, item, out| {
                tools.shared(item.value, item.shared, out);
            }),
            Large::ExpiringHash(map) => self.expiring_fields(ExpiringRef::Map(map), at, out),
            Large::Zset(zset) => self.members(zset, at, out),
            Large::Module(value) => {
                put_length(module::STRING, out.tail());
                self.text(&value.save(), out.tail());
                put_length(module::END, out.tail());
                None
            }
            Large::Stream(stream) => stream.visit_parts(at, |part| {
                self.part_of_stream(stream, part, out.tail());
                out.len() < end
            }),
        }
    }

    /// Encodes what precedes the number of fields.
    fn least_expiry(&self, hash: ExpiringRef<'_>, out: &mut Vec<u8>) {
        if self.vendor == Vendor::Redis {
            out.extend_from_slice(&least_expiry(hash).to_le_bytes());
        }
    }

    /// Encodes the fields at one position. The formats are described in `reader::expiring_hash`.
    fn expiring_fields(
        &mut self,
        hash: ExpiringRef<'_>,
        at: u64,
        out: &mut Encoded,
    ) -> Option<u64> {
        let least = least_expiry(hash);
        let next = hash.scan(at, |field, value| {
            if self.vendor == Vendor::Redis {
                let relative = |at: u64| at.min(REDIS_MAX_EXPIRY) - least + 1;
                put_length(value.expires.map_or(0, relative), out.tail());
            }
            self.element(field, out.tail());
            value.element.with(|text| self.shared(text, value.shared, out));
            if self.vendor == Vendor::Valkey {
                out.tail().extend_from_slice(&value.expires.unwrap_or(u64::MAX).to_le_bytes());
            }
        });
        (next != 0).then_some(next)
    }

    /// Encodes the list chunk that holds index `at`.
    fn part(&mut self, list: &List, at: u64, out: &mut Encoded) -> Option<u64> {
        let part = list.parts_from(at as usize).next()?;
        part.read(|content| match content {
            Content::Pack(pack) => {
                put_length(node::PACKED, out.tail());
                self.listpack(pack.bytes(), out.tail());
            }
            Content::Plain(text) => {
                put_length(node::PLAIN, out.tail());
                self.shared(text, Some(text), out);
            }
        });
        let next = at + part.len() as u64;
        (next < list.len() as u64).then_some(next)
    }

    /// Encodes members from the highest score down, as Redis does. Both loaders are fastest in that
    /// order.
    fn members(&mut self, zset: &Zset, at: u64, out: &mut Encoded) -> Option<u64> {
        let end = zset.len().saturating_sub(at as usize);
        let start = end.saturating_sub(MEMBERS);
        zset.range(start..end, true, |member, score| {
            self.text(member, out.tail());
            out.tail().extend_from_slice(&score.to_le_bytes());
        });
        (start > 0).then_some((zset.len() - start) as u64)
    }

    /// Encodes the elements of one map leaf; `with` appends each value.
    fn leaf(
        &mut self,
        map: &Map,
        position: u64,
        out: &mut Encoded,
        with: impl Fn(&mut Self, Item<'_>, &mut Encoded),
    ) -> Option<u64> {
        let next = map.scan(position, |item| {
            self.text(item.key, out.tail());
            with(self, item, out);
        });
        (next != 0).then_some(next)
    }
}

/// The latest field expiry that Redis loads, in the year 10889. Valkey accepts later ones.
const REDIS_MAX_EXPIRY: u64 = (1 << 48) - 1;

/// The time that Redis's format stores expiries relative to.
fn least_expiry(hash: ExpiringRef<'_>) -> u64 {
    hash.next_expiry().unwrap_or(0).min(REDIS_MAX_EXPIRY)
}

/// Returns the number that starts an encoding: that of the elements or nodes, or a module's ID.
fn first_number(large: &Large) -> u64 {
    match large {
        Large::List(list) => list.parts().count() as u64,
        Large::Set(map) | Large::Hash(map) => map.len() as u64,
        Large::ExpiringHash(map) => ExpiringRef::Map(map).len() as u64,
        Large::Zset(zset) => zset.len() as u64,
        Large::Stream(stream) => stream.log.node_count() as u64,
        Large::Module(value) => ModuleId::of(value.module_type()).0,
    }
}
