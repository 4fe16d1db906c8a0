//! RDB encoding of values. Large collections are encoded incrementally.

use super::encoded::Encoded;
use super::format::{code, node};
use super::lzf::Compressor;
use super::stream_node;
use super::text::{put_big, put_int, put_length, put_text};
use crate::intset::Intset;
use crate::list::{List, ListChunk};
use crate::map::{Item, Map};
use crate::pack::{Element, Pack, write_listpack};
use crate::stream::{self, Stream};
use crate::tree::Chunk;
use crate::value::{BigString, Kind, Large, Packing, View};
use crate::zset::Zset;
use std::sync::Arc;

/// Members of a sorted set that are written at a time.
const MEMBERS: usize = 256;

/// Encodes values, reusing a compressor and a scratch buffer.
pub(super) struct ValueWriter<'c> {
    /// Without one, nothing is compressed.
    pub(super) compressor: Option<&'c mut Compressor>,
    /// Buffer for blobs that are written as one string.
    pub(super) scratch: Vec<u8>,
}

/// Returns the RDB type byte of a value.
pub(super) fn type_of(value: View<'_>) -> u8 {
    match value {
        View::Int(_) | View::Bytes(_) | View::Big(_) => code::STRING,
        View::Packed(Packing::List, _) => code::LIST_QUICKLIST_2,
        View::Packed(Packing::Set, _) => code::SET,
        View::Packed(Packing::Integers, _) => code::SET_INTSET,
        View::Packed(Packing::Zset, _) => code::ZSET_LISTPACK,
        View::Packed(Packing::Hash, _) => code::HASH_LISTPACK,
        View::Large(large) => match large.kind() {
            Kind::String => code::STRING,
            Kind::List => code::LIST_QUICKLIST_2,
            Kind::Set => code::SET,
            Kind::Zset => code::ZSET_2,
            Kind::Hash => code::HASH,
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
        View::Big(big) => put_big(big, tools.compressor.as_deref_mut(), out),
        View::Packed(packing, bytes) => tools.packed(packing, bytes, out.tail()),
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

    fn packed(&mut self, packing: Packing, bytes: &[u8], out: &mut Vec<u8>) {
        match packing {
            Packing::List => {
                put_length(1, out);
                put_length(node::PACKED, out);
                self.listpack(bytes, out);
            }
            Packing::Zset | Packing::Hash => self.listpack(bytes, out),
            Packing::Integers => {
                self.whole(|scratch| Intset::new(bytes).write_rdb(scratch), out);
            }
            Packing::Set => {
                let pack = Pack::new(bytes);
                put_length(pack.len() as u64, out);
                pack.iter().for_each(|element| self.element(element, out));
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
            put_length(count(large), out.tail());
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
            Large::Zset(zset) => self.members(zset, at, out),
            Large::Stream(stream) => stream.visit_parts(at, |part| {
                self.part_of_stream(stream, part, out.tail());
                out.len() < end
            }),
        }
    }

    /// The format is described in `reader::stream`.
    fn part_of_stream(&mut self, stream: &Stream, part: stream::Part<'_>, out: &mut Vec<u8>) {
        let numbers = |all: &[u64], out: &mut Vec<u8>| all.iter().for_each(|n| put_length(*n, out));
        match part {
            stream::Part::Node(node) => {
                self.text(&node.mark().to_bytes(), out);
                self.whole(|scratch| stream_node::write(node, scratch), out);
            }
            stream::Part::Summary => {
                let log = &stream.log;
                put_length(log.len() as u64, out);
                for id in [log.last_id, log.first_id(), log.max_deleted] {
                    numbers(&[id.ms, id.seq], out);
                }
                numbers(&[log.added, stream.groups.len() as u64], out);
            }
            stream::Part::Group(name, group) => {
                self.text(name, out);
                let (last, read) = (group.last_id, group.read_or_unknown() as u64);
                numbers(&[last.ms, last.seq, read, group.pending().len() as u64], out);
            }
            stream::Part::Pending(_, id, pending) => {
                out.extend_from_slice(&id.to_bytes());
                out.extend_from_slice(&pending.delivered.to_le_bytes());
                put_length(pending.count, out);
            }
            stream::Part::Consumers(count) => put_length(count as u64, out),
            stream::Part::Consumer([_, name], consumer) => {
                self.text(name, out);
                out.extend_from_slice(&consumer.seen.to_le_bytes());
                put_length(consumer.pending.len() as u64, out);
            }
            stream::Part::Owned(id) => out.extend_from_slice(&id.to_bytes()),
        }
    }

    /// Encodes the list chunk that holds index `at`.
    fn part(&mut self, list: &List, at: u64, out: &mut Encoded) -> Option<u64> {
        let part = list.parts_from(at as usize).next()?;
        match part {
            ListChunk::Pack(bytes) => {
                put_length(node::PACKED, out.tail());
                self.listpack(bytes, out.tail());
            }
            ListChunk::Plain(text) => {
                put_length(node::PLAIN, out.tail());
                self.shared(text, Some(text), out);
            }
        }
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

/// Returns the element or node count that starts a collection's encoding.
fn count(large: &Large) -> u64 {
    match large {
        Large::List(list) => list.parts().count() as u64,
        Large::Set(map) | Large::Hash(map) => map.len() as u64,
        Large::Zset(zset) => zset.len() as u64,
        Large::Stream(stream) => stream.log.node_count() as u64,
    }
}
