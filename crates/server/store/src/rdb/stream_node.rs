//! A stream's node as Redis has it: a listpack.
//!
//! ```text
//! node:  live entries, deleted entries, n, field * n, 0, entry*
//! entry: flags, ms - base.ms, seq - base.seq, body, how many elements these were
//! body:  value * n with the flag USUAL; else m, (field value) * m
//! ```

use crate::pack::{Element, Listpack, ListpackReader};
use crate::stream::{Id, Log, Node};
use crate::tree::Chunk;

const DELETED: i64 = 1;
/// The entry has the node's master fields.
const SAME_FIELDS: i64 = 2;
/// Flags and ID.
const HEAD: usize = 3;

/// Appends a node as a listpack.
pub(super) fn write(node: &Node, out: &mut Vec<u8>) {
    let mut listpack = Listpack::begin(out);
    listpack.extend([node.len() as i64, 0, node.fields().count() as i64].map(Element::Int));
    listpack.extend(node.fields().chain([Element::Int(0)]));
    for entry in node.entries() {
        let ((ms, seq), before) = (node.offset(entry.id), listpack.count());
        listpack.push(Element::Int(if entry.has_master_fields() { SAME_FIELDS } else { 0 }));
        listpack.push(Element::Int(ms as i64));
        listpack.push(Element::Int(seq as i64));
        if !entry.has_master_fields() {
            listpack.push(Element::Int(entry.width() as i64));
        }
        listpack.extend(entry.body());
        listpack.push(Element::Int((listpack.count() - before) as i64));
    }
    listpack.end();
}

/// Checks the entries of a listpack, and with `stores` adds the live ones to a log. Returns their
/// number, or `None` if anything is wrong with them.
pub(super) fn read((base, listpack): (Id, &[u8]), log: &mut Log, stores: bool) -> Option<usize> {
    let elements = &mut ListpackReader::new(listpack)?;
    let (live, deleted, width) = (count(elements)?, count(elements)?, count(elements)?);
    let fields: Vec<Element<'_>> = elements.take(width).collect();
    integer(elements).filter(|end| *end == 0 && width > 0)?;
    let (mut node, mut words, mut found) = (None, Vec::new(), 0);
    for _ in 0..live.checked_add(deleted)? {
        let (flags, ms, seq) = (integer(elements)?, integer(elements)?, integer(elements)?);
        let id = Id { ms: base.ms.wrapping_add_signed(ms), seq: base.seq.wrapping_add_signed(seq) };
        let usual = flags & SAME_FIELDS != 0;
        let len = if usual { width } else { count(elements)?.checked_mul(2)? };
        words.clear();
        for _ in 0..len {
            let word = elements.next()?;
            if stores {
                words.push(word);
            }
        }
        count(elements).filter(|taken| *taken == HEAD + usize::from(!usual) + len && len > 0)?;
        if flags & DELETED == 0 {
            (id > log.last_id).then(|| log.last_id = id)?;
            found += 1;
            if stores {
                let new = || Node::new(id, fields.iter().copied()).with_room(listpack.len());
                node.get_or_insert_with(new).push_body(id, &words, usual, 0);
            }
        }
    }
    let is_valid = elements.is_complete() && found == live;
    if is_valid && let Some(node) = node {
        log.push_node(node);
    }
    is_valid.then_some(live)
}

#[inline(always)]
fn integer(elements: &mut ListpackReader<'_>) -> Option<i64> {
    match elements.next()? {
        Element::Int(n) => Some(n),
        Element::Bytes(text) => wire::number::parse_i64(text),
    }
}

#[inline(always)]
fn count(elements: &mut ListpackReader<'_>) -> Option<usize> {
    usize::try_from(integer(elements)?).ok()
}
