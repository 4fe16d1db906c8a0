//! Builds a value from the events of a parser.
//!
//! Values are packed into one buffer as they arrive. An array or object that outgrows the packed
//! encoding *spills*: its items move out of the buffer and become values of their own.

use super::{Value, packed};
use crate::number::Number;
use crate::text;

pub(crate) struct Builder {
    bytes: Vec<u8>,
    /// The value that was just completed, if it is not at the end of `bytes`.
    unpacked: Option<Value>,
}

/// An array or object whose end has not been reached.
pub(crate) struct OpenContainer {
    tag: u8,
    /// Where its header is in the buffer.
    start: usize,
    packed_items: usize,
    /// Empty until the container spills.
    spilled: Vec<Value>,
    /// A Bloom filter of the packed names, which saves most searches for a repeated name.
    names: [u64; 4],
}

impl Builder {
    pub(crate) fn new(input_len: usize) -> Builder {
        let capacity = (input_len + input_len / 4 + 16).min(2 * packed::MAX_LEN);
        Builder { bytes: Vec::with_capacity(capacity), unpacked: None }
    }

    pub(crate) fn null(&mut self) {
        self.bytes.push(packed::NULL);
    }

    pub(crate) fn boolean(&mut self, value: bool) {
        self.bytes.push(if value { packed::TRUE } else { packed::FALSE });
    }

    #[inline]
    pub(crate) fn number(&mut self, number: Number) {
        // A copy of constant length is quicker than one of the exact length.
        let encoded = packed::encode_number(number);
        let end = self.bytes.len() + packed::len(&encoded);
        self.bytes.extend_from_slice(&encoded);
        self.bytes.truncate(end);
    }

    /// `known_plain` saves the search for characters that need escapes.
    #[inline]
    pub(crate) fn string(&mut self, value: &str, known_plain: bool) {
        let bytes = value.as_bytes();
        if packed::string_fits(bytes) {
            packed::push_string(bytes, known_plain || text::is_plain(bytes), &mut self.bytes);
        } else {
            self.unpacked = Some(Value::from_text(value));
        }
    }

    #[inline]
    pub(crate) fn open(&mut self, tag: u8) -> OpenContainer {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(&[0; packed::CONTAINER_HEADER]);
        OpenContainer { tag, start, packed_items: 0, spilled: Vec::new(), names: [0; 4] }
    }

    /// Returns where the next value will start.
    pub(crate) fn position(&self) -> usize {
        self.bytes.len()
    }

    /// Makes the string that was just completed at `position` the next name of an object.
    #[inline]
    pub(crate) fn add_name(&mut self, object: &mut OpenContainer, position: usize) {
        if object.spilled.is_empty() && self.unpacked.is_none() {
            let (earlier, name) = self.bytes.split_at(position);
            let bit = fingerprint(name);
            let (word, mask) = (&mut object.names[bit / 64], 1 << (bit % 64));
            let maybe_repeated = *word & mask != 0;
            *word |= mask;
            let mut names = packed::Items::of(&earlier[object.start..]).step_by(2);
            if maybe_repeated && names.any(|other| other == name) {
                return self.spill(object);
            }
        }
        self.add(object);
    }

    /// Makes the value that was just completed the next item of `container`.
    #[inline]
    pub(crate) fn add(&mut self, container: &mut OpenContainer) {
        container.packed_items += 1;
        if !container.spilled.is_empty()
            || self.unpacked.is_some()
            || self.bytes.len() - container.start > packed::MAX_LEN
            || container.packed_children() > packed::MAX_CHILDREN
        {
            self.spill(container);
        }
    }

    fn spill(&mut self, container: &mut OpenContainer) {
        for item in packed::Items::of(&self.bytes[container.start..]) {
            container.spilled.push(Value::from_packed(item));
        }
        if let Some(item) = self.unpacked.take() {
            container.spilled.push(item);
        }
        self.bytes.truncate(container.start + packed::CONTAINER_HEADER);
    }

    #[inline]
    pub(crate) fn close(&mut self, container: OpenContainer) {
        if container.spilled.is_empty() {
            let bytes = &mut self.bytes[container.start..];
            let header = packed::header(container.tag, bytes.len(), container.packed_children());
            bytes[..header.len()].copy_from_slice(&header);
        } else {
            self.bytes.truncate(container.start);
            self.unpacked = Some(Value::from_items(container.tag, container.spilled));
        }
    }

    /// Returns the one value that has been completed.
    pub(crate) fn finish(self) -> Value {
        self.unpacked.unwrap_or_else(|| Value::from_packed(&self.bytes))
    }
}

impl OpenContainer {
    fn packed_children(&self) -> usize {
        if self.tag == packed::OBJECT { self.packed_items / 2 } else { self.packed_items }
    }
}

/// Hashes a packed name to 8 bits. A collision costs one search of a packed object.
#[inline]
fn fingerprint(name: &[u8]) -> usize {
    let last = name.len() - 1;
    let sample = [name[0], name[last / 2], name[last.saturating_sub(1)], name[last]];
    (u32::from_le_bytes(sample).wrapping_mul(0x9e37_79b1) >> 24) as usize
}
