//! A stream's node as Redis has it: a listpack.
//!
//! ```text
//! node:  live entries, deleted entries, n, field * n, 0, entry*
//! entry: flags, ms - base.ms, seq - base.seq, body, how many elements these were
//! body:  value * n with the flag USUAL; else m, (field value) * m
//! ```

use crate::pack::{self, Element, Iter, Listpack};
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
        if entry.has_master_fields() {
            listpack.extend([SAME_FIELDS, ms as i64, seq as i64].map(Element::Int));
            listpack.extend(entry.pairs().map(|[_, value]| value));
        } else {
            listpack.extend([0, ms as i64, seq as i64, entry.width() as i64].map(Element::Int));
            listpack.extend(entry.pairs().flatten());
        }
        listpack.extend([Element::Int((listpack.count() - before) as i64)]);
    }
    listpack.end();
}

/// Adds the live entries of a listpack to a log; `None` if anything is wrong with them.
pub(super) fn read(base: Id, listpack: &[u8], log: &mut Log) -> Option<()> {
    let (elements, _) = pack::from_listpack(listpack)?;
    let elements = &mut pack::iter_entries(elements);
    let (live, deleted, width) = (count(elements)?, count(elements)?, count(elements)?);
    let fields: Vec<Element<'_>> = elements.take(width).collect();
    integer(elements).filter(|end| *end == 0 && width > 0)?;
    let (mut node, mut words) = (None, Vec::new());
    for _ in 0..live.checked_add(deleted)? {
        let (flags, ms, seq) = (integer(elements)?, integer(elements)?, integer(elements)?);
        let id = Id { ms: base.ms.wrapping_add_signed(ms), seq: base.seq.wrapping_add_signed(seq) };
        let usual = flags & SAME_FIELDS != 0;
        let len = if usual { width } else { count(elements)?.checked_mul(2)? };
        words.clear();
        words.extend(elements.take(len));
        count(elements).filter(|taken| *taken == HEAD + usize::from(!usual) + len && len > 0)?;
        if flags & DELETED == 0 {
            (id > log.last_id).then(|| log.last_id = id)?;
            let node = node.get_or_insert_with(|| Node::new(id, fields.iter().copied()));
            node.push_body(id, &words, usual);
        }
    }
    let is_valid = elements.next().is_none() && node.as_ref().map_or(0, Node::len) == live;
    is_valid.then(|| node.into_iter().for_each(|node| log.push_node(node)))
}

fn integer(elements: &mut Iter<'_>) -> Option<i64> {
    match elements.next()? {
        Element::Int(n) => Some(n),
        Element::Bytes(text) => wire::number::parse_i64(text),
    }
}

fn count(elements: &mut Iter<'_>) -> Option<usize> {
    usize::try_from(integer(elements)?).ok()
}
