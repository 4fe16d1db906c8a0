//! BITCOUNT and BITPOS.

use super::{Context, Request, bit_at};
use crate::command::args::{is, text};
use crate::simd::Simd;
use crate::string::StringRef;
use std::ops::Range;
use wire::number::parse_i64;

pub(super) fn bitcount(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), &'static str> {
    let bounds = Bounds::parse(&request.args[2..])?;
    let string = cx.data.read_string(request.hash, request.arg(1))?.unwrap_or(StringRef::EMPTY);
    // Two indexes before the string would otherwise both be clamped to its start.
    let reversed = bounds.start < 0 && bounds.end.is_some_and(|end| end < bounds.start);
    let bits = if reversed { 0..0 } else { bounds.bits(string.len()) };
    let (head, bytes, tail) = split(bits);
    let simd = Simd::detect();
    let in_bytes: u64 = string.runs(bytes).map(|(_, run)| simd.count_ones(run)).sum();
    let at_ends = head.chain(tail).filter(|offset| bit_at(&string, *offset)).count();
    cx.reply.integer(in_bytes as i64 + at_ends as i64);
    Ok(())
}

pub(super) fn bitpos(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), &'static str> {
    let bit = match parse_i64(request.arg(2)).ok_or(text::NOT_INTEGER)? {
        0 => false,
        1 => true,
        _ => return Err("ERR The bit argument must be 1 or 0."),
    };
    // Unlike BITCOUNT, BITPOS reports a wrong unit before a wrong end.
    if let [start, _, unit] = request.args[3..] {
        Bounds::parse(&[start, b"0", unit])?;
    }
    let bounds = Bounds::parse(&request.args[3..])?;
    let found = match cx.data.read_string(request.hash, request.arg(1))? {
        None => (!bit).then_some(0),
        Some(string) => {
            let bits = bounds.bits(string.len());
            // Without an end, the string counts as followed by zeros.
            let padding = (!bit && bounds.end.is_none() && !bits.is_empty()).then_some(bits.end);
            find(&string, bits, bit).or(padding)
        }
    };
    cx.reply.integer(found.map_or(-1, |offset| offset as i64));
    Ok(())
}

fn find(string: &StringRef<'_>, bits: Range<u64>, bit: bool) -> Option<u64> {
    let (mut head, bytes, mut tail) = split(bits);
    let matches = |offset: &u64| bit_at(string, *offset) == bit;
    let (simd, fill) = (Simd::detect(), if bit { 0 } else { 0xFF });
    let in_run = |(start, run): (usize, &[u8])| {
        let at = simd.find_other(run, fill)?;
        Some((start + at) as u64 * 8 + u64::from((run[at] ^ fill).leading_zeros()))
    };
    head.find(matches)
        .or_else(|| string.runs(bytes).find_map(in_run))
        .or_else(|| tail.find(matches))
}

/// Splits a range of bits into leading bits, complete bytes and trailing bits.
fn split(bits: Range<u64>) -> (Range<u64>, Range<usize>, Range<u64>) {
    let (first, end) = (bits.start.div_ceil(8), bits.end / 8);
    if first > end {
        return (bits, 0..0, 0..0);
    }
    (bits.start..first * 8, first as usize..end as usize, end * 8..bits.end)
}

/// The arguments `[start [end [BYTE | BIT]]]`. The end is inclusive, and negative indexes count
/// from the end of the string.
struct Bounds {
    start: i64,
    end: Option<i64>,
    unit_bits: i64,
}

impl Bounds {
    fn parse(words: &[&[u8]]) -> Result<Self, &'static str> {
        if words.len() > 3 {
            return Err(text::SYNTAX);
        }
        let index = |at| words.get(at).map(|word: &&[u8]| parse_i64(word).ok_or(text::NOT_INTEGER));
        let (start, end) = (index(0).transpose()?.unwrap_or(0), index(1).transpose()?);
        let unit_bits = match words.get(2) {
            Some(word) if is(word, "bit") => 1,
            Some(word) if !is(word, "byte") => return Err(text::SYNTAX),
            _ => 8,
        };
        Ok(Bounds { start, end, unit_bits })
    }

    /// Returns the selected bits of a string of `len` bytes.
    fn bits(&self, len: usize) -> Range<u64> {
        let units = len as i64 * 8 / self.unit_bits;
        let resolve = |index: i64| if index < 0 { (index + units).max(0) } else { index };
        let (start, last) = (resolve(self.start), resolve(self.end.unwrap_or(-1)).min(units - 1));
        if start > last {
            return 0..0;
        }
        (start * self.unit_bits) as u64..((last + 1) * self.unit_bits) as u64
    }
}
