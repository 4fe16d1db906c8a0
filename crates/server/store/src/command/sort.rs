//! SORT and SORT_RO.

use super::args::{is, text};
use super::{Args, Context, Data, Handler, Method, Request, finish, list, reply_string};
use crate::events::Event;
use crate::hash::HashRef;
use crate::list::{ListRef, Side};
use crate::pack::Element;
use crate::set::SetRef;
use crate::table::EntryRef;
use crate::value::{EntryCopy, View};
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
    // The elements borrow from a copy, because the patterns look up further keys.
    let source = cx.data.read(request.hash, request.arg(1)).map(EntryCopy::of);
    let mut texts = Vec::new();
    let elements = match &source {
        Some(source) => elements(&mut cx.data, (source.view(), &mut texts), &options)?,
        None => Vec::new(),
    };
    match options.store {
        Some(key) => store(cx, key, &options, &elements),
        None => reply(cx, &options, &elements),
    }
    Ok(())
}

/// How a valid request can run if its key is large, and how many elements it visits at most.
pub(super) fn method(request: &Request<'_>) -> Option<(Method, usize)> {
    let options = SortOptions::parse(&request.args[2..], true, None, false).ok()?;
    let count = usize::try_from(options.limit.1).ok().filter(|_| matches!(options.by, By::Nothing));
    let method = match options.store {
        _ if options.reads_other_keys() => Method::Inline,
        Some(_) => Method::FrozenWrite,
        None => Method::FrozenRead,
    };
    Some((method, count.unwrap_or(usize::MAX)))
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

    fn reads_other_keys(&self) -> bool {
        matches!(self.by, By::Pattern(_)) || self.get.iter().any(|get| *get != b"#")
    }

    /// Returns the range that LIMIT selects from `len` elements.
    fn range(&self, len: usize) -> Range<usize> {
        let (start, count) = self.limit;
        let start = usize::try_from(start.max(0)).unwrap_or(usize::MAX).min(len);
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        start..start.saturating_add(count).min(len)
    }
}

/// Returns the selected elements in sorted order. Those of a list borrow from `texts`.
fn elements<'v>(
    data: &mut Data<'_>,
    (view, texts): (View<'v>, &'v mut Vec<u8>),
    options: &SortOptions<'_>,
) -> Result<Vec<Element<'v>>, &'static str> {
    // A script gets a set in order, as in Redis.
    let needs_order = data.counters.in_script && SetRef::of(view).is_some();
    let is_stored_set = SetRef::of(view).is_some() && options.store.is_some();
    if matches!(options.by, By::Nothing) && !needs_order && !is_stored_set {
        return in_place(view, texts, options);
    }
    let direction = |order: Ordering| if options.descending { order.reverse() } else { order };
    match options.by {
        By::Pattern(pattern) if options.alpha => {
            let mut elements = rows(view, texts, |element| element)?;
            if SetRef::of(view).is_some() {
                // Set order is unspecified, and replicas must compute the same result.
                elements.sort_unstable_by(compare_texts);
            }
            let row =
                |(place, element)| ((text_of_pattern(data, pattern, element), place), element);
            let rows = elements.into_iter().enumerate().map(row).collect();
            // Missing weights sort first, and ties keep their order.
            Ok(select(rows, options, |((a, a_place), _), ((b, b_place), _)| {
                direction(Option::cmp(a, b)).then(usize::cmp(a_place, b_place))
            }))
        }
        // A set is stored in the order of its members' bytes if in no other.
        By::Nothing | By::Element if options.alpha || matches!(options.by, By::Nothing) => {
            let rows = rows(view, texts, |element| ((), element))?;
            Ok(select(rows, options, |(_, a), (_, b)| direction(compare_texts(a, b))))
        }
        by => {
            let mut are_numbers = true;
            let rows = rows(view, texts, |element| {
                let number = match (by, element) {
                    _ if !are_numbers => None,
                    (By::Pattern(pattern), _) => text_of_pattern(data, pattern, element)
                        .map_or(Some(0.0), |text| score(&text)),
                    (_, Element::Int(number)) => Some(number as f64),
                    (_, Element::Bytes(text)) => score(text),
                };
                are_numbers &= number.is_some();
                (number.unwrap_or_default(), element)
            })?;
            if !are_numbers {
                return Err(NOT_A_SCORE);
            }
            Ok(select(rows, options, |(a, a_element), (b, b_element)| {
                direction(if a == b { compare_texts(a_element, b_element) } else { a.total_cmp(b) })
            }))
        }
    }
}

/// Sorts elements with their weights, and returns those that LIMIT selects.
fn select<'v, W>(
    mut rows: Vec<(W, Element<'v>)>,
    options: &SortOptions<'_>,
    compare: impl Fn(&(W, Element<'v>), &(W, Element<'v>)) -> Ordering,
) -> Vec<Element<'v>> {
    let range = options.range(rows.len());
    if range.end > 0 && range.end < rows.len() {
        // Elements past the limit need no sorting.
        rows.select_nth_unstable_by(range.end - 1, &compare);
    }
    rows.truncate(range.end);
    rows.sort_unstable_by(&compare);
    rows.into_iter().skip(range.start).map(|(_, element)| element).collect()
}

fn compare_texts(a: &Element<'_>, b: &Element<'_>) -> Ordering {
    a.with(|a| b.with(|b| a.cmp(b)))
}

/// Returns the selected elements in stored order.
fn in_place<'v>(
    view: View<'v>,
    texts: &'v mut Vec<u8>,
    options: &SortOptions<'_>,
) -> Result<Vec<Element<'v>>, &'static str> {
    let ranks = |len| match options.range(len) {
        range if options.descending => len - range.end..len - range.start,
        range => range,
    };
    let mut elements = Vec::new();
    if let Some(list) = ListRef::of(view) {
        let from = if options.descending { Side::Right } else { Side::Left };
        elements.extend(copy_elements(list, ranks(list.len()), from, texts));
    } else if let Some(sorted) = ZsetRef::of(view) {
        sorted.range(ranks(sorted.len()), options.descending, |member, _| elements.push(member));
    } else {
        let members = SetRef::of(view).ok_or(text::WRONG_TYPE)?.members();
        elements.extend(&members[options.range(members.len())]);
    }
    Ok(elements)
}

/// Copies elements of a list to `texts`, each after its length. They cannot be borrowed from the
/// list, which may be compressed.
fn copy_elements<'v>(
    list: ListRef<'_>,
    ranks: Range<usize>,
    from: Side,
    texts: &'v mut Vec<u8>,
) -> impl Iterator<Item = Element<'v>> + use<'v> {
    list.each(ranks, from, |item| {
        item.element().with(|text| {
            texts.extend_from_slice(&(text.len() as u32).to_ne_bytes());
            texts.extend_from_slice(text);
        });
    });
    let mut rest: &[u8] = texts;
    std::iter::from_fn(move || {
        let len;
        (len, rest) = rest.split_first_chunk()?;
        rest.split_off(..u32::from_ne_bytes(*len) as usize).map(Element::of)
    })
}

/// A row for each element, unless the value is of another type.
fn rows<'v, R>(
    view: View<'v>,
    texts: &'v mut Vec<u8>,
    mut row: impl FnMut(Element<'v>) -> R,
) -> Result<Vec<R>, &'static str> {
    let mut rows = Vec::new();
    if let Some(list) = ListRef::of(view) {
        rows.reserve_exact(list.len());
        rows.extend(copy_elements(list, 0..list.len(), Side::Left, texts).map(row));
    } else if let Some(set) = SetRef::of(view) {
        rows.reserve_exact(set.len());
        set.each(|member| rows.push(row(member)));
    } else {
        let sorted = ZsetRef::of(view).ok_or(text::WRONG_TYPE)?;
        rows.reserve_exact(sorted.len());
        sorted.each(|member, _| rows.push(row(member)));
    }
    Ok(rows)
}

/// The text that a pattern stands for with one element.
fn text_of_pattern(data: &mut Data<'_>, pattern: &[u8], element: Element<'_>) -> Option<Vec<u8>> {
    element.with(|element| look_up(data, pattern, element, |found| found.map(Found::into_text)))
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

fn reply(cx: &mut Context<'_>, options: &SortOptions<'_>, elements: &[Element<'_>]) {
    let Context { data, reply, splices, .. } = cx;
    reply.array(elements.len() * options.get.len().max(1));
    for element in elements {
        if options.get.is_empty() {
            element.reply(reply);
        }
        for pattern in &options.get {
            element.with(|element| {
                look_up(data, pattern, element, |found| match found {
                    None => reply.null(),
                    Some(Found::String(view)) => reply_string(reply, splices, view),
                    Some(Found::Element(element)) => reply.bulk(element),
                    Some(Found::Field(value)) => value.element.reply(reply),
                });
            });
        }
    }
}

/// Stores the result as a list, replacing the key. An empty result deletes it.
fn store(cx: &mut Context<'_>, key: &[u8], options: &SortOptions<'_>, elements: &[Element<'_>]) {
    let pairs =
        elements.iter().flat_map(|element| options.get.iter().map(move |get| (element, get)));
    let found = pairs
        .map(|(element, get)| text_of_pattern(&mut cx.data, get, *element).unwrap_or_default());
    let found = Vec::from_iter(found);
    let found = Vec::from_iter(found.iter().map(|text| Element::Bytes(text)));
    let texts = if options.get.is_empty() { elements } else { &found };
    let existed = list::store(&mut cx.data, key, texts);
    let changes = if texts.is_empty() { u64::from(existed) } else { texts.len() as u64 };
    if changes > 0 && options.reads_other_keys() && cx.data.keyspace.is_slotted() {
        // The target of a slot migration may not have the keys of the patterns yet.
        cx.data.effects.command(changes, &[b"DEL", key]);
        let texts = Vec::from_iter(texts.iter().map(|text| text.to_vec()));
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
