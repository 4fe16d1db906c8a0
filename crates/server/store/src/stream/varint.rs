//! Varints and the element encoding of stream nodes.
//!
//! An element is a varint whose low bit is a tag: 0 for the length of a string that follows, 1 for
//! a zigzag integer. Only data written by this module is decoded.

use crate::pack::Element;

#[inline]
pub(super) fn put(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

#[inline]
pub(super) fn take(bytes: &mut &[u8]) -> u64 {
    let (mut number, mut shift) = (0, 0);
    while let Some(byte) = bytes.split_off_first() {
        number |= u64::from(byte & 0x7F) << shift;
        if *byte < 0x80 {
            break;
        }
        shift += 7;
    }
    number
}

#[inline]
pub(super) fn size(number: u64) -> usize {
    (number | 1).ilog2() as usize / 7 + 1
}

/// The number that an element is, if it is an integer that leaves room for the lowest bit.
#[inline]
fn integer(element: Element<'_>) -> Option<u64> {
    let Element::Int(n) = element else { return None };
    ((n << 1 ^ n >> 63) as u64).checked_mul(2).map(|number| number | 1)
}

#[inline]
pub(super) fn size_of_element(element: Element<'_>) -> usize {
    integer(element).map_or_else(|| size(element.len() as u64 * 2) + element.len(), size)
}

#[inline(always)]
pub(super) fn put_element(element: Element<'_>, out: &mut Vec<u8>) {
    match integer(element) {
        Some(number) => put(number, out),
        None => element.with(|text| {
            put(text.len() as u64 * 2, out);
            out.extend_from_slice(text);
        }),
    }
}

/// A run of elements.
#[derive(Clone, Copy)]
pub(super) struct Elements<'a>(pub(super) &'a [u8]);

impl<'a> Iterator for Elements<'a> {
    type Item = Element<'a>;

    #[inline]
    fn next(&mut self) -> Option<Element<'a>> {
        self.0.first()?;
        match take(&mut self.0) {
            len if len & 1 == 0 => self.0.split_off(..len as usize / 2).map(Element::Bytes),
            number => Some(Element::Int((number >> 2) as i64 ^ -((number >> 1 & 1) as i64))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elements_round_trip_with_the_predicted_size() {
        let edges = (0..63).flat_map(|bit| [1i64 << bit, (1 << bit) - 1, -1 << bit, !(1 << bit)]);
        let numbers = edges.chain([i64::MIN, i64::MAX]).map(|n| n.to_string());
        for text in numbers.chain([0, 63, 64, 9000].map(|len| "x".repeat(len))) {
            let (element, mut bytes) = (Element::of(text.as_bytes()), Vec::new());
            put_element(element, &mut bytes);
            assert_eq!(bytes.len(), size_of_element(element), "{text}");
            let read: Vec<Vec<u8>> = Elements(&bytes).map(Element::to_vec).collect();
            assert_eq!(read, [text.into_bytes()]);
        }
    }
}
