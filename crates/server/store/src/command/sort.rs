//! SORT and SORT_RO.

use super::args::{is, text};
use super::{Args, Context, Data, Handler, Request, finish, list, reply_string};
use crate::events::Event;
use crate::hash::HashRef;
use crate::list::{ListRef, Side};
use crate::set::SetRef;
use crate::table::EntryRef;
use crate::value::View;
use crate::zset::ZsetRef;
use std::cmp::Ordering;
use std::ops::Range;
use wire::command::CommandId;
use wire::number;

pub(super) const HANDLERS: &[(CommandId, Handler)] = &[
    (CommandId::Sort, |cx, request| finish(sort(cx, request, true), cx)),
    (CommandId::SortRo, |cx, request| finish(sort(cx, request, false), cx)),
];

const NOT_A_SCORE: &str = "ERR One or more scores can't be converted into double";
const BY_DENIED: &str = "ERR BY option of SORT denied due to insufficient ACL permissions.";
const GET_DENIED: &str = "ERR GET option of SORT denied due to insufficient ACL permissions.";
const BY_OTHER_SLOT: &str = "ERR BY option of SORT denied in Cluster mode when keys formed by the \
    pattern may be in different slots.";
const GET_OTHER_SLOT: &str = "ERR GET option of SORT denied in Cluster mode when keys formed by \
    the pattern may be in different slots.";

/// The slot of all keys that a pattern forms, if it has a hash tag before its `*`.
fn slot_of_pattern(pattern: &[u8]) -> Option<u16> {
    let front = pattern.split(|byte| *byte == b'*').next()?;
    let tag = &front[front.iter().position(|byte| *byte == b'{')? + 1..];
    tag.iter()
        .position(|byte| *byte == b'}')
        .filter(|len| *len > 0)
        .map(|_| wire::slot::slot(front))
}

fn sort(cx: &mut Context<'_>, request: &Request<'_>, may_store: bool) -> Result<(), &'static str> {
    let slot = cx.data.keyspace.is_slotted().then_some(cx.data.db_slot.slot());
    let denied = cx.data.counters.denies_patterns;
    let options = SortOptions::parse(&request.args[2..], may_store, slot, denied)?;
    let elements = elements(&mut cx.data, request, &options)?;
    match options.store {
        Some(key) => store(cx, key, &options, elements),
        None => reply(cx, &options, &elements),
    }
    Ok(())
}

/// Whether a request sorts all elements of its key, and neither reads nor writes another key.
pub(super) fn sorts_only_its_key(request: &Request<'_>) -> bool {
    SortOptions::parse(&request.args[2..], true, None, false).is_ok_and(|options| {
        matches!(options.by, By::Element) && options.get.is_empty() && options.store.is_none()
    })
}

/// The options of SORT.
#[derive(Default)]
struct SortOptions<'a> {
    descending: bool,
    alpha: bool,
    /// LIMIT offset and count; a negative count means all.
    limit: (i64, i64),
    by: By<'a>,
    get: Vec<&'a [u8]>,
    store: Option<&'a [u8]>,
}

/// The sort key.
#[derive(Clone, Copy, Default)]
enum By<'a> {
    /// The elements themselves.
    #[default]
    Element,
    /// What the keys of this pattern hold.
    Pattern(&'a [u8]),
    /// No sorting.
    Nothing,
}

impl<'a> SortOptions<'a> {
    /// Parses the options. A cluster rejects BY and GET patterns whose keys may not be in this
    /// `slot`, and so does ACL (`denied`) unless the user may read every key.
    fn parse(
        args: &'a [&'a [u8]],
        may_store: bool,
        slot: Option<u16>,
        denied: bool,
    ) -> Result<Self, &'static str> {
        let mut options = SortOptions { limit: (0, -1), ..SortOptions::default() };
        let may_leave = |pattern| slot.is_some_and(|slot| slot_of_pattern(pattern) != Some(slot));
        let mut args = Args::new(args);
        while let Some(word) = args.next() {
            match word {
                _ if is(word, "asc") => options.descending = false,
                _ if is(word, "desc") => options.descending = true,
                _ if is(word, "alpha") => options.alpha = true,
                _ if is(word, "limit") => {
                    let words = [args.required(), args.required()];
                    // A missing argument is reported before an invalid number.
                    if !args.has_failed() {
                        let [start, count] = words.map(number::parse_i64);
                        options.limit = start.zip(count).ok_or(text::NOT_INTEGER)?;
                    }
                }
                _ if is(word, "store") && may_store => options.store = Some(args.required()),
                _ if is(word, "by") => {
                    let pattern = args.required();
                    let real = pattern.contains(&b'*');
                    if real && may_leave(pattern) {
                        args.fail(BY_OTHER_SLOT);
                    } else if real && denied {
                        args.fail(BY_DENIED);
                    }
                    options.by = if real { By::Pattern(pattern) } else { By::Nothing };
                }
                _ if is(word, "get") => {
                    let pattern = args.required();
                    options.get.push(pattern);
                    if pattern != b"#" && may_leave(pattern) {
                        args.fail(GET_OTHER_SLOT);
                    } else if denied {
                        args.fail(GET_DENIED);
                    }
                }
                _ => args.fail(text::SYNTAX),
            }
        }
        args.finish().map(|()| options)
    }

    /// Returns the range that LIMIT selects from `len` elements.
    fn range(&self, len: usize) -> Range<usize> {
        let (start, count) = self.limit;
        let start = usize::try_from(start.max(0)).unwrap_or(usize::MAX).min(len);
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        start..start.saturating_add(count).min(len)
    }
}

/// Returns the selected elements in sorted order.
fn elements(
    data: &mut Data<'_>,
    request: &Request<'_>,
    options: &SortOptions<'_>,
) -> Result<Vec<Vec<u8>>, &'static str> {
    let in_script = data.counters.in_script;
    let view = data.read(request.hash, request.arg(1)).map(EntryRef::view);
    let Some(view) = view else { return Ok(Vec::new()) };
    // A script gets a set in order, as in Redis.
    let needs_order = in_script && SetRef::of(view).is_some();
    if let (By::Nothing, false) = (options.by, needs_order)
        && let Some(elements) = in_place(view, options)
    {
        return Ok(elements);
    }
    let mut elements = all(view).ok_or(text::WRONG_TYPE)?;
    if SetRef::of(view).is_some() && options.alpha && matches!(options.by, By::Pattern(_)) {
        // Set order is unspecified, and replicas must compute the same result.
        elements.sort_unstable();
    }
    let range = options.range(elements.len());
    let weights = weights(data, options, &elements)?.into_iter().zip(elements).enumerate();
    let row = |(place, (weight, element))| SortItem { weight, element, place };
    let mut rows: Vec<SortItem> = weights.map(row).collect();
    let compare = |a: &SortItem, b: &SortItem| a.compare(b, options.descending);
    if range.end > 0 && range.end < rows.len() {
        // Elements past the limit need no sorting.
        rows.select_nth_unstable_by(range.end - 1, compare);
        rows.truncate(range.end);
    }
    rows.sort_unstable_by(compare);
    rows.truncate(range.end);
    Ok(rows.drain(range.start..).map(|row| row.element).collect())
}

/// Returns elements in stored order; `None` for a set whose result is stored.
fn in_place(view: View<'_>, options: &SortOptions<'_>) -> Option<Vec<Vec<u8>>> {
    if let Some(list) = ListRef::of(view) {
        let (range, len) = (options.range(list.len()), list.len());
        return Some(if options.descending {
            texts(list, len - range.end..len - range.start, Side::Right)
        } else {
            texts(list, range, Side::Left)
        });
    }
    if let Some(sorted) = ZsetRef::of(view) {
        let (mut range, len) = (options.range(sorted.len()), sorted.len());
        if options.descending {
            range = len - range.end..len - range.start;
        }
        let mut members = Vec::with_capacity(range.len());
        sorted.range(range, options.descending, |member, _| members.push(member.to_vec()));
        return Some(members);
    }
    let set = SetRef::of(view).filter(|_| options.store.is_none())?;
    let members = set.members();
    Some(members[options.range(members.len())].iter().map(|member| member.to_vec()).collect())
}

fn texts(list: ListRef<'_>, ranks: Range<usize>, from: Side) -> Vec<Vec<u8>> {
    let mut texts = Vec::with_capacity(ranks.len());
    list.each(ranks, from, |item| texts.push(item.element().to_vec()));
    texts
}

/// All elements, unless the value is of another type.
fn all(view: View<'_>) -> Option<Vec<Vec<u8>>> {
    if let Some(list) = ListRef::of(view) {
        return Some(texts(list, 0..list.len(), Side::Left));
    }
    let mut members = Vec::new();
    if let Some(set) = SetRef::of(view) {
        set.each(|member| members.push(member.to_vec()));
    } else {
        ZsetRef::of(view)?.each(|member, _| members.push(member.to_vec()));
    }
    Some(members)
}

/// What an element is compared by.
enum Weight {
    Number(f64),
    Text(Option<Vec<u8>>),
    /// The element itself, as text.
    Itself,
}

/// An element to be sorted.
struct SortItem {
    weight: Weight,
    element: Vec<u8>,
    /// Where it was before.
    place: usize,
}

impl SortItem {
    /// Compares two elements. Ties keep their original order, so the result is deterministic.
    fn compare(&self, other: &Self, descending: bool) -> Ordering {
        let order = match (&self.weight, &other.weight) {
            // Missing weights sort first.
            (Weight::Text(a), Weight::Text(b)) => a.cmp(b),
            (Weight::Number(a), Weight::Number(b)) if a != b => a.total_cmp(b),
            _ => self.element.cmp(&other.element),
        };
        let order = if descending { order.reverse() } else { order };
        order.then(self.place.cmp(&other.place))
    }
}

fn weights(
    data: &mut Data<'_>,
    options: &SortOptions<'_>,
    elements: &[Vec<u8>],
) -> Result<Vec<Weight>, &'static str> {
    let weight = |element: &Vec<u8>| match options.by {
        By::Pattern(pattern) if options.alpha => {
            Some(Weight::Text(look_up(data, pattern, element, |found| found.map(Found::into_text))))
        }
        By::Pattern(pattern) => {
            let text = look_up(data, pattern, element, |found| found.map(Found::into_text));
            text.map_or(Some(0.0), |text| score(&text)).map(Weight::Number)
        }
        // A set is stored in the order of its members' bytes if in no other.
        By::Nothing => Some(Weight::Itself),
        By::Element if options.alpha => Some(Weight::Itself),
        By::Element => score(element).map(Weight::Number),
    };
    let weights: Option<Vec<Weight>> = elements.iter().map(weight).collect();
    weights.ok_or(NOT_A_SCORE)
}

/// Parses a number like C's strtod: stops at NUL, allows leading whitespace, and reads an empty
/// string as zero.
fn score(text: &[u8]) -> Option<f64> {
    let text = text.split(|byte| *byte == 0).next().unwrap_or_default();
    if text.is_empty() {
        return Some(0.0);
    }
    let blanks = text.iter().take_while(|byte| byte.is_ascii_whitespace() || **byte == 0x0b);
    number::parse_f64(&text[blanks.count()..])
}

/// What a pattern stands for with one element.
enum Found<'a> {
    Element(&'a [u8]),
    String(View<'a>),
    Field(crate::hash::Value<'a>),
}

impl Found<'_> {
    fn into_text(self) -> Vec<u8> {
        match self {
            Found::Element(element) => element.to_vec(),
            Found::String(view) => view.to_vec(),
            Found::Field(value) => value.element.to_vec(),
        }
    }
}

/// Looks up what a pattern stands for: `#` for the element, `a*b` for the string of a key,
/// `a*b->c` for a field of a hash; all else for nothing.
fn look_up<R>(
    data: &mut Data<'_>,
    pattern: &[u8],
    element: &[u8],
    take: impl FnOnce(Option<Found<'_>>) -> R,
) -> R {
    if pattern == b"#" {
        return take(Some(Found::Element(element)));
    }
    let Some(star) = pattern.iter().position(|byte| *byte == b'*') else { return take(None) };
    let (front, back) = (&pattern[..star], &pattern[star + 1..]);
    let arrow = back.windows(2).position(|two| two == b"->");
    let arrow = arrow.filter(|arrow| arrow + 2 < back.len());
    let (back, field) = match arrow {
        Some(arrow) => (&back[..arrow], Some(&back[arrow + 2..])),
        None => (back, None),
    };
    let key = [front, element, back].concat();
    let (hash, hasher) = (data.keyspace.hash(&key), data.keyspace.hasher());
    let cutoff = data.field_cutoff();
    let view = data.read(hash, &key).map(EntryRef::view);
    take(match (view, field) {
        (Some(view), Some(field)) => {
            HashRef::of(view, cutoff).and_then(|hash| hash.get(hasher, field)).map(Found::Field)
        }
        (Some(View::Packed(..) | View::Large(_)) | None, _) => None,
        (Some(view), None) => Some(Found::String(view)),
    })
}

fn reply(cx: &mut Context<'_>, options: &SortOptions<'_>, elements: &[Vec<u8>]) {
    let Context { data, reply, splices, .. } = cx;
    reply.array(elements.len() * options.get.len().max(1));
    for element in elements {
        if options.get.is_empty() {
            reply.bulk(element);
        }
        for pattern in &options.get {
            look_up(data, pattern, element, |found| match found {
                None => reply.null(),
                Some(Found::String(view)) => reply_string(reply, splices, view),
                Some(Found::Element(element)) => reply.bulk(element),
                Some(Found::Field(value)) => value.element.reply(reply),
            });
        }
    }
}

/// Stores the result as a list, replacing the key. An empty result deletes it.
fn store(cx: &mut Context<'_>, key: &[u8], options: &SortOptions<'_>, elements: Vec<Vec<u8>>) {
    let mut texts = elements;
    if !options.get.is_empty() {
        let pairs =
            texts.iter().flat_map(|element| options.get.iter().map(move |get| (element, get)));
        let text = |found: Option<Found<'_>>| found.map(Found::into_text).unwrap_or_default();
        texts = pairs.map(|(element, get)| look_up(&mut cx.data, get, element, text)).collect();
    }
    let existed = list::store(&mut cx.data, key, &texts);
    let changes = if texts.is_empty() { u64::from(existed) } else { texts.len() as u64 };
    let has_patterns = matches!(options.by, By::Pattern(_)) || !options.get.is_empty();
    if changes > 0 && has_patterns && cx.data.keyspace.is_slotted() {
        // The target of a slot migration may not have the keys of the patterns yet.
        cx.data.effects.command(changes, &[b"DEL", key]);
        let words: Vec<&[u8]> =
            [b"RPUSH", key].into_iter().chain(texts.iter().map(|text| &text[..])).collect();
        if !texts.is_empty() {
            cx.data.effects.command(0, &words);
        }
    } else if changes > 0 {
        cx.data.effects.verbatim(changes);
    }
    cx.data.notify_store(Event::SORTSTORE, key, existed, texts.len());
    cx.reply.integer(texts.len() as i64);
}
