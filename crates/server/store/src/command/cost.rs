//! Predicts the cost of the commands whose work grows with the size of their keys.

use super::args::{clip, is};
use super::sampling::REPEATED_MAX;
use super::stream::LongReads;
use super::zset::Combination;
use super::{Data, Request, SHARE_FROM, geo, json, scan_keys, sort, stream, zset};
use crate::hash::HashRef;
use crate::list::{ListRef, Side};
use crate::set::SetRef;
use crate::value::{Large, View};
use crate::zset::ZsetRef;
use ::json::Read;
use wire::command::{self, CommandId};
use wire::glob;
use wire::number::{parse_i64, parse_usize};

/// Any part of a collection below this size is quick to read.
pub(super) const SMALL_BYTES: usize = 128 << 10;
/// What an element takes in a reply in addition to its size in memory.
const FRAMING_BYTES: usize = 8;
/// The same for the ID and the field names of a stream entry, which are stored in a short form.
const ENTRY_BYTES: usize = 40;
/// What SORT needs for each element, in addition to its size in a reply.
const SORT_ELEMENT_BYTES: usize = 16;
/// What a member of a computed sorted set needs until it is stored or sent.
const SCORED_ELEMENT_BYTES: usize = 48;
/// LCS computes this many cells of its table in the time that other commands take for an element.
const CELLS_PER_ELEMENT: usize = 16;
/// BITOP combines this many bytes in that time.
const BITMAP_BYTES_PER_ELEMENT: usize = 128;
/// BITCOUNT reads this many bytes in that time, and LPOS compares this many elements.
const SCANNED_BYTES_PER_ELEMENT: usize = 1024;
const SEARCHED_PER_ELEMENT: usize = 16;
/// A shorter list is searched in a few milliseconds.
const LONG_SEARCH: usize = 500_000;
/// The elements at one end of a list among which a search counts as short.
const NEAR_END: usize = 256;
/// What XREADGROUP needs for each entry that it delivers: a pending entry, and its ID in the
/// effects, the backlog and the AOF buffer.
const DELIVERY_BYTES: usize = 160;
/// A request with at most this count is short, whatever its keys hold.
pub(super) const SMALL_COUNT: usize = 1000;

/// What a command is expected to cost.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Cost {
    /// The elements that it visits.
    pub elements: usize,
    /// The likely size of its reply. A result of unknown size, such as that of a pattern, counts as
    /// empty, because a command may be refused for this number.
    pub reply_bytes: usize,
    /// The most that the reply can take in addition.
    pub uncertain_bytes: usize,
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
    /// As a [`FrozenWrite`](crate::frozen_write::FrozenWrite): it uses only the keys among its
    /// arguments, and its result depends on nothing else.
    FrozenWrite,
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

    /// The size of a buffer that holds the reply without having to grow.
    pub fn buffer_bytes(self) -> usize {
        self.reply_bytes + self.uncertain_bytes
    }

    /// The cost of a read that visits this many elements.
    pub fn of_unknown_result(elements: usize) -> Self {
        Cost {
            elements,
            reply_bytes: 0,
            uncertain_bytes: 0,
            work_bytes: 0,
            method: Method::FrozenRead,
        }
    }

    /// The cost of replying with only some of the elements.
    fn filtered(self) -> Self {
        Cost { uncertain_bytes: self.reply_bytes, ..Cost::of_unknown_result(self.elements) }
    }

    /// The cost of replying with the size of the result.
    fn counted(self) -> Self {
        Cost::of_unknown_result(self.elements)
    }

    /// The cost of storing the result in a key instead of replying with it.
    fn stored(self) -> Self {
        Cost { reply_bytes: 0, uncertain_bytes: 0, method: Method::FrozenWrite, ..self }
    }

    /// The same if the key shares nothing with the inputs, and takes as much as the reply would.
    fn copied(self) -> Self {
        Cost { work_bytes: self.work_bytes + self.reply_bytes, ..self.stored() }
    }
}

/// Returns `None` for a request that is quick or invalid.
pub type Estimator = fn(&Data<'_>, &Request<'_>) -> Option<Cost>;

/// Returns the estimator of a command, if it has one.
pub fn estimator(id: CommandId) -> Option<Estimator> {
    use Combination::{Difference, Intersection, Union};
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
        Id::Sunion => |data, request| combined(data, request, Union),
        Id::Sinter => |data, request| combined(data, request, Intersection),
        Id::Sdiff => |data, request| combined(data, request, Difference),
        Id::Zunion => |data, request| scored(data, request, Union),
        Id::Zinter => |data, request| scored(data, request, Intersection),
        Id::Zdiff => |data, request| scored(data, request, Difference),
        Id::Sunioncard => |data, request| Some(combined(data, request, Union)?.counted()),
        Id::Sintercard | Id::Zintercard => {
            |data, request| Some(combined(data, request, Intersection)?.counted())
        }
        Id::Sdiffcard => |data, request| Some(combined(data, request, Difference)?.counted()),
        Id::Sort | Id::SortRo => sorted,
        Id::Lcs => subsequence,
        Id::Keys => |data, request| (!glob::is_literal(request.arg(1))).then(|| all_keys(data)),
        Id::Scan => |data, request| scan_keys::is_whole(data, request).then(|| all_keys(data)),
        Id::Xread => stream_read,
        Id::Xreadgroup => group_read,
        Id::Georadius | Id::GeoradiusRo | Id::Georadiusbymember => geo_search,
        Id::GeoradiusbymemberRo | Id::Geosearch | Id::Geosearchstore => geo_search,
        Id::Zrangestore => stored_range,
        Id::Zremrangebyrank | Id::Zremrangebyscore | Id::Zremrangebylex => removed_range,
        Id::Bitop => bitwise,
        Id::Bitcount | Id::Bitpos | Id::Digest => whole_string,
        Id::Lpos => list_search,
        Id::Hscan | Id::Sscan | Id::Zscan | Id::Xpending | Id::XinfoStream => counted_part,
        Id::Lpop | Id::Rpop | Id::Zpopmin | Id::Zpopmax | Id::Lmpop | Id::Zmpop => popped,
        Id::Blmpop | Id::Bzmpop => popped,
        Id::Spop => popped_members,
        Id::Lrem | Id::Linsert => list_edit,
        Id::Sunionstore => stored_union,
        Id::Sinterstore => |data, request| Some(combined(data, request, Intersection)?.copied()),
        Id::Sdiffstore => |data, request| Some(combined(data, request, Difference)?.copied()),
        Id::Zunionstore => |data, request| Some(scored(data, request, Union)?.copied()),
        Id::Zinterstore => |data, request| Some(scored(data, request, Intersection)?.copied()),
        Id::Zdiffstore => |data, request| Some(scored(data, request, Difference)?.copied()),
        // Only an attempt shows what a query costs: see `search::attempt`.
        _ if command::get(id).group == command::Group::Search => |_, _| None,
        _ => return json_estimator(id),
    })
}

fn json_estimator(id: CommandId) -> Option<Estimator> {
    use CommandId as Id;
    Some(match id {
        Id::JsonGet => |data, request| json::read_cost(Read::Get, data, request),
        Id::JsonType => |data, request| json::read_cost(Read::Type, data, request),
        Id::JsonStrlen => |data, request| json::read_cost(Read::StrLen, data, request),
        Id::JsonArrlen => |data, request| json::read_cost(Read::ArrLen, data, request),
        Id::JsonArrindex => |data, request| json::read_cost(Read::ArrIndex, data, request),
        Id::JsonObjkeys => |data, request| json::read_cost(Read::ObjKeys, data, request),
        Id::JsonObjlen => |data, request| json::read_cost(Read::ObjLen, data, request),
        Id::JsonResp => |data, request| json::read_cost(Read::Resp, data, request),
        Id::JsonMget => json::mget_cost,
        Id::JsonSet | Id::JsonMerge | Id::JsonDel | Id::JsonForget => json::write_cost,
        Id::JsonClear | Id::JsonToggle | Id::JsonStrappend => json::write_cost,
        Id::JsonNumincrby | Id::JsonNummultby | Id::JsonNumpowby => json::write_cost,
        Id::JsonArrappend | Id::JsonArrinsert | Id::JsonArrpop | Id::JsonArrtrim => {
            json::write_cost
        }
        _ => return None,
    })
}

/// The fewest words of a request that needs its estimator. A plain pop is spared the call.
pub fn estimated_from(id: CommandId) -> u8 {
    use CommandId::{Lpop, Rpop, Spop, Zpopmax, Zpopmin};
    if matches!(id, Lpop | Rpop | Spop | Zpopmin | Zpopmax) { 3 } else { 0 }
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
            View::Large(large @ Large::Stream(_)) => large.footprint() + len * ENTRY_BYTES,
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
    first_key(data, request).filter(is_large)
}

fn is_large(view: &View<'_>) -> bool {
    match view {
        View::Large(large) => large.footprint() >= SMALL_BYTES,
        _ => view.string_len() >= SMALL_BYTES,
    }
}

/// The key of this argument, unless it is small.
fn large_key_at<'d>(data: &'d Data<'_>, request: &Request<'_>, index: usize) -> Option<View<'d>> {
    Some(data.get(request.arg(index))?.view()).filter(is_large)
}

/// The keys that a request reads.
fn inputs<'r>(request: &Request<'r>) -> impl Iterator<Item = &'r [u8]> {
    let spec = command::lookup(request.arg(0));
    let keys = spec.into_iter().flat_map(|spec| command::key_positions(spec, request.args));
    let has_destination = spec.is_some_and(|spec| spec.flags.has(command::flag::WRITE));
    keys.skip(usize::from(has_destination)).map(|key| request.arg(key.index))
}

/// The size of each of them. A missing key is empty.
fn sizes(data: &Data<'_>, request: &Request<'_>) -> impl Iterator<Item = Size> {
    inputs(request).map(|key| data.get(key).map_or_default(|entry| Size::of(entry.view())))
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
    let cost = Size::of(view).of_part(stream::range_len(request, is_reversed, &stream.log)?);
    // An entry with many field names is larger. The unused end of a buffer takes no memory.
    Some(Cost { uncertain_bytes: cost.reply_bytes, ..cost })
}

fn stream_read(data: &Data<'_>, request: &Request<'_>) -> Option<Cost> {
    stream_reads(data, request, &stream::long_reads(request, false, data.now)?)
}

/// The replicas get a command for each delivery, so a background thread would not spare them.
fn group_read(data: &Data<'_>, request: &Request<'_>) -> Option<Cost> {
    let reads = stream::long_reads(request, true, data.now)?;
    let delivery_bytes = if reads.acknowledges() { DELIVERY_BYTES } else { 0 };
    let cost = stream_reads(data, request, &reads)?;
    Some(Cost { work_bytes: cost.elements * delivery_bytes, method: Method::Inline, ..cost })
}

fn stream_reads(data: &Data<'_>, request: &Request<'_>, reads: &LongReads<'_>) -> Option<Cost> {
    let cost_of = |index: usize| {
        let view @ View::Large(Large::Stream(stream)) = large_key_at(data, request, index)? else {
            return None;
        };
        Some(Size::of(view).of_part(reads.len(request, index, stream)?))
    };
    reads.keys().filter_map(cost_of).reduce(|sum, cost| Cost {
        elements: sum.elements + cost.elements,
        reply_bytes: sum.reply_bytes + cost.reply_bytes,
        ..sum
    })
}

fn geo_search(data: &Data<'_>, request: &Request<'_>) -> Option<Cost> {
    let id = command::lookup(request.arg(0))?.id;
    let source = large_key_at(data, request, if id == CommandId::Geosearchstore { 2 } else { 1 })?;
    let (candidates, stores) = geo::candidates(id, request, ZsetRef::of(source)?)?;
    let cost = Cost::of_unknown_result(candidates);
    Some(if stores { cost.stored() } else { cost })
}

fn stored_range(data: &Data<'_>, request: &Request<'_>) -> Option<Cost> {
    let source = large_key_at(data, request, 2)?;
    let len = zset::range_len(CommandId::Zrangestore, request, ZsetRef::of(source)?)?;
    let cost = Size::of(source).of_part(len);
    Some(Cost { work_bytes: cost.reply_bytes + len * SCORED_ELEMENT_BYTES, ..cost }.copied())
}

fn removed_range(data: &Data<'_>, request: &Request<'_>) -> Option<Cost> {
    let sorted = ZsetRef::of(large_key(data, request)?)?;
    let len = zset::removed_len(command::lookup(request.arg(0))?.id, request, sorted)?;
    Some(Cost::of_unknown_result(len).stored())
}

fn bitwise(data: &Data<'_>, request: &Request<'_>) -> Option<Cost> {
    let bytes: usize = sizes(data, request).map(|size| size.bytes).sum();
    Some(Cost::of_unknown_result(bytes / BITMAP_BYTES_PER_ELEMENT).stored())
}

/// BITCOUNT and BITPOS without a range, and DIGEST.
fn whole_string(data: &Data<'_>, request: &Request<'_>) -> Option<Cost> {
    let size = Size::of(large_key(data, request).filter(|_| request.args.len() <= 3)?);
    Some(Cost::of_unknown_result(size.bytes / SCANNED_BYTES_PER_ELEMENT))
}

/// LPOS may end at the first element, so only a very long list is worth the other thread.
fn list_search(data: &Data<'_>, request: &Request<'_>) -> Option<Cost> {
    let len = Size::of(large_key(data, request)?).len;
    let most = option(request, 3, "maxlen").filter(|most| *most > 0).unwrap_or(len);
    Some(Cost::of_unknown_result(len.min(most) / SEARCHED_PER_ELEMENT))
}

/// LREM and LINSERT search the whole list, unless they find what they need near its end.
fn list_edit(data: &Data<'_>, request: &Request<'_>) -> Option<Cost> {
    let list = ListRef::of(large_key(data, request)?)?;
    let (len, element) = (list.len(), request.arg(3));
    let count = if is(request.arg(0), "lrem") { parse_i64(request.arg(2))? } else { 1 };
    let (near, side) = match count {
        _ if len < LONG_SEARCH => return None,
        ..0 => (len - NEAR_END..len, Side::Right),
        _ => (0..NEAR_END, Side::Left),
    };
    let mut found = 0;
    list.each(near, side, |item| found += u64::from(item.element().with(|own| own == element)));
    let is_long = count == 0 || found < count.unsigned_abs();
    is_long.then(|| Cost::of_unknown_result(len / SEARCHED_PER_ELEMENT).stored())
}

/// The number that follows an option, from this argument on.
fn option(request: &Request<'_>, from: usize, name: &str) -> Option<usize> {
    let pair = request.args.get(from..)?.array_windows().rfind(|[word, _]| is(word, name))?;
    parse_usize(pair[1])
}

/// A read whose count selects a part of unknown size.
fn counted_part(data: &Data<'_>, request: &Request<'_>) -> Option<Cost> {
    let (key, count) = match command::lookup(request.arg(0))?.id {
        CommandId::Xinfo => (
            2,
            option(request, 3, "count").map(|count| if count == 0 { usize::MAX } else { count })?,
        ),
        CommandId::Xpending => {
            (1, parse_usize(request.arg(if is(request.arg(3), "idle") { 7 } else { 5 }))?)
        }
        _ => (1, option(request, 3, "count")?),
    };
    let size = Size::of(large_key_at(data, request, key)?);
    Some(size.of_part(size.len.min(count)).filtered())
}

/// A pop with a count, from the first of its keys that exists.
fn popped(data: &Data<'_>, request: &Request<'_>) -> Option<Cost> {
    let spec = command::lookup(request.arg(0))?;
    let count =
        if spec.one_key { parse_usize(request.arg(2)) } else { option(request, 4, "count") }?;
    let keys = (count > SMALL_COUNT).then(|| command::key_positions(spec, request.args))?;
    let size = Size::of(keys.iter().find_map(|key| data.get(request.arg(key.index)))?.view());
    Some(Cost { method: Method::FrozenWrite, ..size.of_part(size.len.min(count)) })
}

/// SPOP copies the members before it removes them.
fn popped_members(data: &Data<'_>, request: &Request<'_>) -> Option<Cost> {
    let cost = popped(data, request)?;
    Some(Cost { work_bytes: cost.reply_bytes + cost.elements * SCORED_ELEMENT_BYTES, ..cost })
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

/// The cost of replying with a union, an intersection or a difference, and the likely number of its
/// members. Returns `None` if the inputs are too small to matter.
fn combine(
    data: &Data<'_>,
    request: &Request<'_>,
    combination: Combination,
) -> Option<(Cost, usize)> {
    let all = sizes(data, request)
        .reduce(|sum, size| Size { len: sum.len + size.len, bytes: sum.bytes + size.bytes })?;
    // The command visits these members, and its result has no others.
    let visited = match combination {
        Combination::Union => all,
        Combination::Intersection => sizes(data, request).min_by_key(|size| size.len)?,
        Combination::Difference => sizes(data, request).next()?,
    };
    if visited.len <= SMALL_COUNT && visited.bytes < SMALL_BYTES {
        return None;
    }
    let keys = Vec::from_iter(inputs(request));
    let len = zset::result_len(data, &keys, combination).unwrap_or_default();
    let likely = visited.of_part(len);
    let uncertain_bytes = visited.of_part(visited.len).reply_bytes - likely.reply_bytes;
    Some((Cost { elements: visited.len, uncertain_bytes, ..likely }, len))
}

fn combined(data: &Data<'_>, request: &Request<'_>, combination: Combination) -> Option<Cost> {
    Some(combine(data, request, combination)?.0)
}

/// The same for sorted sets, whose result is collected and sorted first.
fn scored(data: &Data<'_>, request: &Request<'_>, combination: Combination) -> Option<Cost> {
    let (cost, len) = combine(data, request, combination)?;
    Some(Cost { work_bytes: cost.reply_bytes + len * SCORED_ELEMENT_BYTES, ..cost })
}

/// A stored union shares its largest input, and takes memory for the other members.
fn stored_union(data: &Data<'_>, request: &Request<'_>) -> Option<Cost> {
    let cost = combined(data, request, Combination::Union)?;
    let largest = sizes(data, request).max_by_key(|size| size.len)?;
    let shared_bytes = largest.of_part(largest.len).reply_bytes;
    Some(Cost { work_bytes: cost.reply_bytes.saturating_sub(shared_bytes), ..cost.stored() })
}

fn sorted(data: &Data<'_>, request: &Request<'_>) -> Option<Cost> {
    let size = Size::of(large_key(data, request)?);
    let (method, most) = sort::method(request)?;
    let cost = size.of_part(size.len.min(most));
    let cost = Cost { work_bytes: cost.reply_bytes + cost.elements * SORT_ELEMENT_BYTES, ..cost };
    Some(if method == Method::FrozenRead { cost } else { Cost { method, ..cost.stored() } })
}

fn all_keys(data: &Data<'_>) -> Cost {
    let keys = data.keyspace.len(data.db_slot.db());
    Cost { method: Method::KeyListing, ..Cost::of_unknown_result(keys) }
}

fn subsequence(data: &Data<'_>, request: &Request<'_>) -> Option<Cost> {
    let cells = sizes(data, request).map(|size| size.bytes).reduce(usize::saturating_mul)?;
    Some(Cost::of_unknown_result(cells / CELLS_PER_ELEMENT))
}
