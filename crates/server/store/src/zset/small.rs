//! A sorted set as a pack: members, each followed by its score.

use crate::pack::{Buffer, Element, EntryOffset, Pack, PackMut, size_of_entry};
use std::ops::Range;
use wire::number::{DoubleBuffer, parse_f64};

/// Parses an element as a score.
pub(super) fn score(element: Element<'_>) -> f64 {
    match element {
        Element::Int(n) => n as f64,
        Element::Bytes(text) => parse_f64(text).unwrap_or(0.0),
    }
}

/// Where a member is, and its score.
pub(super) fn find(pack: Pack<'_>, member: &[u8]) -> Option<(EntryOffset, f64)> {
    let at = pack.find(member, 1)?;
    Some((at, score(pack.get(pack.next(at)?))))
}

/// Members with their scores from one on.
pub(super) fn pairs<'a>(pack: Pack<'a>) -> impl Iterator<Item = (Element<'a>, f64)> {
    let mut elements = pack.iter();
    std::iter::from_fn(move || Some((elements.next()?, score(elements.next()?))))
}

pub(super) fn rank(pack: Pack<'_>, member: &[u8]) -> Option<(usize, f64)> {
    let (position, score) = find(pack, member)?;
    let mut at = pack.front()?;
    let mut rank = 0;
    while at < position {
        at = pack.next(pack.next(at)?)?;
        rank += 1;
    }
    Some((rank, score))
}

/// Counts the leading members for which `before` holds.
pub(super) fn count(pack: Pack<'_>, before: impl Fn(Element<'_>, f64) -> bool) -> usize {
    pairs(pack).take_while(|(member, score)| before(*member, *score)).count()
}

pub(super) fn range<'a>(
    pack: Pack<'a>,
    ranks: Range<usize>,
    reverse: bool,
    mut each: impl FnMut(Element<'a>, f64),
) {
    if ranks.is_empty() {
        return;
    }
    let first = if reverse { ranks.end - 1 } else { ranks.start };
    let mut position = pack.nth(2 * first as i64);
    for _ in ranks {
        let Some(at) = position else { return };
        let Some(next) = pack.next(at) else { return };
        each(pack.get(at), score(pack.get(next)));
        position =
            if reverse { pack.prev(at).and_then(|at| pack.prev(at)) } else { pack.next(next) };
    }
}

/// A score as text. Packed, a zero has no sign, as in Redis; a large sorted set keeps it.
fn format_score(buffer: &mut DoubleBuffer, score: f64) -> &[u8] {
    buffer.format(if score == 0.0 { 0.0 } else { score })
}

/// Bytes that a member takes, with its score.
pub(super) fn size(member: &[u8], score: f64) -> usize {
    size_of_entry(member) + size_of_entry(format_score(&mut DoubleBuffer::new(), score))
}

/// Adds a member that is not there.
pub(super) fn insert<B: Buffer>(pack: &mut PackMut<'_, B>, member: &[u8], new: f64) {
    let mut text = DoubleBuffer::new();
    let text = format_score(&mut text, new);
    match place(pack.pack(), member, new) {
        Some(at) => pack.insert_pair(at, member, text),
        None => pack.push_back_pair(member, text),
    }
}

/// The first element that belongs behind a member; `None` at the end.
fn place(pack: Pack<'_>, member: &[u8], new: f64) -> Option<EntryOffset> {
    let before = |at: EntryOffset| {
        let old = pack.next(at).map_or(0.0, |at| score(pack.get(at)));
        old < new || (old == new && pack.get(at).with(|text| text < member))
    };
    // Scores often come in order.
    let last = pack.back().and_then(|at| pack.prev(at))?;
    if before(last) {
        return None;
    }
    let mut at = pack.front()?;
    while before(at) {
        at = pack.next(pack.next(at)?)?;
    }
    Some(at)
}

/// Updates the score of the member at `at`.
pub(super) fn set_score<B: Buffer>(
    pack: &mut PackMut<'_, B>,
    at: EntryOffset,
    member: &[u8],
    new: f64,
) {
    let whole = pack.pack();
    let order = |at: EntryOffset| {
        let score = whole.next(at).map_or(0.0, |at| score(whole.get(at)));
        let order = score.partial_cmp(&new).unwrap_or(std::cmp::Ordering::Equal);
        order.then_with(|| whole.get(at).with(|text| text.cmp(member)))
    };
    let value = whole.next(at);
    let left = whole.prev(at).and_then(|at| whole.prev(at));
    let right = value.and_then(|at| whole.next(at));
    let stays = left.is_none_or(|at| order(at).is_lt()) && right.is_none_or(|at| order(at).is_gt());
    match value {
        Some(value) if stays => {
            let mut text = DoubleBuffer::new();
            pack.replace(value, format_score(&mut text, new));
        }
        _ => {
            pack.remove(at, 2);
            insert(pack, member, new);
        }
    }
}

/// Removes the members of a range of ranks.
pub(super) fn remove_range<B: Buffer>(pack: &mut PackMut<'_, B>, ranks: Range<usize>) {
    if let Some(at) = pack.pack().nth(2 * ranks.start as i64) {
        pack.remove(at, 2 * ranks.len());
    }
}

/// A pack of members in order.
pub(super) fn pack<'m>(elements: impl Iterator<Item = (&'m [u8], f64)>) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut pack = PackMut::new(&mut bytes);
    for (member, score) in elements {
        pack.push_back_pair(member, format_score(&mut DoubleBuffer::new(), score));
    }
    bytes
}

/// All members, which must outlive the pack.
pub(super) fn to_vec(pack: Pack<'_>) -> Vec<(Vec<u8>, f64)> {
    pairs(pack).map(|(member, score)| (member.to_vec(), score)).collect()
}
