//! Predicts the cost of the commands whose work grows with the size of their keys.

use super::args::clip;
use super::sampling::REPEATED_MAX;
use super::{Data, Request, SHARE_FROM, sort, stream, zset};
use crate::hash::HashRef;
use crate::list::ListRef;
use crate::set::SetRef;
use crate::value::{Large, View};
use crate::zset::ZsetRef;
use wire::command::{self, CommandId};
use wire::number::parse_i64;

/// Any part of a collection below this size is quick to read.
const SMALL_BYTES: usize = 128 << 10;
/// What an element takes in a reply in addition to its size in memory.
const FRAMING_BYTES: usize = 8;
/// What SORT needs for each element, in addition to its bytes.
const SORT_ELEMENT_BYTES: usize = 96;
/// LCS computes this many cells of its table in the time that other commands take for an element.
const CELLS_PER_ELEMENT: usize = 16;

/// What a command is expected to cost.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Cost {
    /// The elements that it visits.
    pub elements: usize,
    /// The size of its reply. A result of unknown size, such as an intersection, counts as empty,
    /// because a command may be refused for this number.
    pub reply_bytes: usize,
    /// The memory that it needs to compute the reply.
    pub work_bytes: usize,
    /// How it can run if it is long.
    pub method: Method,
}

/// How a long command runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Method {
    /// As a [`FrozenRead`](crate::frozen_read::FrozenRead): it reads only the keys among its
    /// arguments, and changes nothing.
    FrozenRead,
    /// As a [`KeyListing`](crate::key_listing::KeyListing).
    KeyListing,
    /// Like any other command, so that the other clients wait.
    Inline,
}

impl Cost {
    /// The memory that the command takes at its peak.
    pub fn bytes(self) -> u64 {
        (self.reply_bytes + self.work_bytes) as u64
    }

    fn of_unknown_result(elements: usize) -> Self {
        Cost { elements, reply_bytes: 0, work_bytes: 0, method: Method::FrozenRead }
    }

    /// The cost of storing the result in a key instead of replying with it.
    fn stored(self) -> Self {
        Cost { reply_bytes: 0, method: Method::Inline, ..self }
    }
}

/// Returns `None` for a request that is quick or invalid.
pub type Estimator = fn(&Data<'_>, &Request<'_>) -> Option<Cost>;

/// Returns the estimator of a command, if it has one.
pub fn estimator(id: CommandId) -> Option<Estimator> {
    use CommandId as Id;
    Some(match id {
        Id::Hgetall | Id::Hvals | Id::Smembers | Id::Dump => whole,
        Id::Hkeys => |data, request| Some(Size::of(large_key(data, request)?).of_names()),
        Id::Lrange => list_range,
        Id::Zrange | Id::Zrangebylex | Id::Zrangebyscore => zset_range,
        Id::Zrevrange | Id::Zrevrangebylex | Id::Zrevrangebyscore => zset_range,
        Id::Xrange => |data, request| stream_range(data, request, false),
        Id::Xrevrange => |data, request| stream_range(data, request, true),
        Id::Srandmember | Id::Hrandfield | Id::Zrandmember => sample,
        Id::Sunion | Id::Zunion => union,
        Id::Sunioncard => {
            |data, request| union(data, request).map(|cost| Cost::of_unknown_result(cost.elements))
        }
        Id::Sinter | Id::Sintercard | Id::Zinter | Id::Zintercard => intersection,
        Id::Sdiff | Id::Sdiffcard | Id::Zdiff => difference,
        Id::Sort | Id::SortRo => sorted,
        Id::Lcs => subsequence,
        Id::Keys => listing,
        Id::Sinterstore | Id::Zinterstore => {
            |data, request| Some(intersection(data, request)?.stored())
        }
        Id::Sdiffstore | Id::Zdiffstore => {
            |data, request| Some(difference(data, request)?.stored())
        }
        Id::Sunionstore | Id::Zunionstore => |data, request| Some(union(data, request)?.stored()),
        _ => return None,
    })
}

/// The size of a value.
#[derive(Clone, Copy, Default)]
struct Size {
    len: usize,
    /// Roughly what a reply with all elements takes.
    bytes: usize,
}

impl Size {
    fn of(view: View<'_>) -> Self {
        let len = match view {
            View::Large(Large::Stream(stream)) => Some(stream.log.len()),
            _ => ListRef::of(view).map(ListRef::len),
        };
        let len = len
            .or_else(|| SetRef::of(view).map(SetRef::len))
            .or_else(|| ZsetRef::of(view).map(ZsetRef::len))
            .or_else(|| HashRef::of(view, 0).map(HashRef::len))
            .unwrap_or(1);
        let bytes = match view {
            // A reply shares the long elements of a list.
            View::Large(Large::List(list)) if list.footprint() / len.max(1) >= SHARE_FROM => 0,
            // About half of a sorted set is its order.
            View::Large(Large::Zset(zset)) => zset.footprint() / 2,
            View::Large(large) => large.footprint(),
            View::Packed(_, bytes) => bytes.len(),
            View::Int(_) | View::Bytes(_) | View::Big(_) => view.string_len(),
        };
        Size { len, bytes }
    }

    /// The cost of replying with this many average elements.
    fn of_part(self, elements: usize) -> Cost {
        let average = self.bytes / self.len.max(1) + FRAMING_BYTES;
        Cost { reply_bytes: elements.saturating_mul(average), ..Cost::of_unknown_result(elements) }
    }

    /// The cost of replying with all fields of a hash, whose values may take most of its size.
    fn of_names(self) -> Cost {
        Size { bytes: 0, ..self }.of_part(self.len)
    }
}

fn first_key<'d>(data: &'d Data<'_>, request: &Request<'_>) -> Option<View<'d>> {
    Some(data.keyspace.get(data.db_slot, request.hash, request.arg(1))?.view())
}

/// The first key, unless it is small.
fn large_key<'d>(data: &'d Data<'_>, request: &Request<'_>) -> Option<View<'d>> {
    first_key(data, request).filter(|view| match view {
        View::Large(large) => large.footprint() >= SMALL_BYTES,
        _ => view.string_len() >= SMALL_BYTES,
    })
}

/// The size of each key that a request reads. A missing key is empty.
fn sizes(data: &Data<'_>, request: &Request<'_>) -> impl Iterator<Item = Size> {
    let spec = command::lookup(request.arg(0));
    let keys = spec.into_iter().flat_map(|spec| command::key_positions(spec, request.args));
    let has_destination = spec.is_some_and(|spec| spec.flags.has(command::flag::WRITE));
    let keys = keys.filter(move |key| !(has_destination && key.index == 1));
    keys.map(|key| data.get(request.arg(key.index)).map_or_default(|entry| Size::of(entry.view())))
}

fn whole(data: &Data<'_>, request: &Request<'_>) -> Option<Cost> {
    let size = Size::of(large_key(data, request)?);
    Some(size.of_part(size.len))
}

fn list_range(data: &Data<'_>, request: &Request<'_>) -> Option<Cost> {
    let size = Size::of(large_key(data, request)?);
    let range = clip(parse_i64(request.arg(2))?, parse_i64(request.arg(3))?, size.len);
    Some(size.of_part(range.len()))
}

fn zset_range(data: &Data<'_>, request: &Request<'_>) -> Option<Cost> {
    let view = large_key(data, request)?;
    let id = command::lookup(request.arg(0))?.id;
    Some(Size::of(view).of_part(zset::range_len(id, request, ZsetRef::of(view)?)?))
}

fn stream_range(data: &Data<'_>, request: &Request<'_>, is_reversed: bool) -> Option<Cost> {
    let view @ View::Large(Large::Stream(stream)) = large_key(data, request)? else { return None };
    Some(Size::of(view).of_part(stream::range_len(request, is_reversed, &stream.log)?))
}

/// A negative count repeats elements, so even a small key can have a large reply.
fn sample(data: &Data<'_>, request: &Request<'_>) -> Option<Cost> {
    let count = parse_i64(request.args.get(2)?)?;
    let size = Size::of(first_key(data, request)?);
    let count = match count {
        0.. => size.len.min(count as usize),
        _ if count < -REPEATED_MAX => return None,
        _ => count.unsigned_abs() as usize,
    };
    Some(Size { bytes: 0, ..size }.of_part(count))
}

/// A union is at least as large as its largest input.
fn union(data: &Data<'_>, request: &Request<'_>) -> Option<Cost> {
    let largest = sizes(data, request).max_by_key(|size| size.bytes)?;
    let elements = sizes(data, request).map(|size| size.len).sum();
    Some(Cost { elements, work_bytes: largest.bytes, ..largest.of_part(largest.len) })
}

fn intersection(data: &Data<'_>, request: &Request<'_>) -> Option<Cost> {
    Some(Cost::of_unknown_result(sizes(data, request).map(|size| size.len).min()?))
}

fn difference(data: &Data<'_>, request: &Request<'_>) -> Option<Cost> {
    Some(Cost::of_unknown_result(sizes(data, request).next()?.len))
}

fn sorted(data: &Data<'_>, request: &Request<'_>) -> Option<Cost> {
    let size = Size::of(large_key(data, request)?);
    let work_bytes = size.bytes + size.len * SORT_ELEMENT_BYTES;
    let cost = Cost { work_bytes, ..size.of_part(size.len) };
    Some(if sort::sorts_only_its_key(request) { cost } else { cost.stored() })
}

fn listing(data: &Data<'_>, request: &Request<'_>) -> Option<Cost> {
    let keys = data.keyspace.len(data.db_slot.db());
    let cost = Cost { method: Method::KeyListing, ..Cost::of_unknown_result(keys) };
    (!wire::glob::is_literal(request.arg(1))).then_some(cost)
}

fn subsequence(data: &Data<'_>, request: &Request<'_>) -> Option<Cost> {
    let cells = sizes(data, request).map(|size| size.bytes).reduce(usize::saturating_mul)?;
    Some(Cost::of_unknown_result(cells / CELLS_PER_ELEMENT))
}
