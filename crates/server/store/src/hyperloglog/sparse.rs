//! The sparse encoding: runs of equal registers.
//!
//! | Opcode | Bits | Run |
//! |---|---|---|
//! | ZERO | `00llllll` | 1 to 64 zeros |
//! | XZERO | `01llllll llllllll` | 1 to 16384 zeros |
//! | VAL | `1vvvvvll` | 1 to 4 registers with a value from 1 to 32 |
//!
//! Lengths and values are stored less one. The same registers have many encodings, and clients can
//! read the bytes, so runs are split and joined exactly where Redis does it.

use super::{Error, REGISTERS};
use smallvec::SmallVec;
use std::ops::Range;

const XZERO: u8 = 0x40;
const VAL: u8 = 0x80;
const MAX_ZERO_LEN: usize = 64;
const MAX_VAL_LEN: usize = 4;
const MAX_VALUE: u8 = 32;
/// Steps in which runs are joined after a change, starting at the preceding run.
const JOIN_STEPS: usize = 5;

/// A few encoded runs.
type Opcodes = SmallVec<u8, 24>;

/// A decoded opcode.
#[derive(Clone, Copy)]
struct Run {
    value: u8,
    len: usize,
    /// The size of the opcode in bytes.
    size: usize,
}

impl Run {
    /// Decodes the first opcode, if it is complete.
    #[inline]
    fn decode(bytes: &[u8]) -> Option<Run> {
        let first = *bytes.first()?;
        let (value, len, size) = match first {
            VAL.. => ((first >> 2 & 31) + 1, usize::from(first & 3), 1),
            XZERO.. => (0, usize::from(first & 63) << 8 | usize::from(*bytes.get(1)?), 2),
            _ => (0, usize::from(first), 1),
        };
        Some(Run { value, len: len + 1, size })
    }
}

fn val_opcode(value: u8, len: usize) -> u8 {
    VAL | (value - 1) << 2 | (len - 1) as u8
}

fn push_run(opcodes: &mut Opcodes, value: u8, len: usize) {
    match (value, len) {
        (_, 0) => {}
        (0, ..=MAX_ZERO_LEN) => opcodes.push((len - 1) as u8),
        (0, _) => opcodes.extend([XZERO | ((len - 1) >> 8) as u8, (len - 1) as u8]),
        _ => opcodes.push(val_opcode(value, len)),
    }
}

/// Calls `each` with the register indexes and the value of each run.
pub(super) fn visit(mut bytes: &[u8], mut each: impl FnMut(Range<usize>, u8)) -> Result<(), Error> {
    let mut first = 0;
    while first < REGISTERS {
        let run = Run::decode(bytes).filter(|run| first + run.len <= REGISTERS);
        let run = run.ok_or(Error::Corrupt)?;
        each(first..first + run.len, run.value);
        first += run.len;
        bytes = &bytes[run.size..];
    }
    if bytes.is_empty() { Ok(()) } else { Err(Error::Corrupt) }
}

/// Lists the opcodes as text.
pub(super) fn describe(mut bytes: &[u8]) -> String {
    let mut words = Vec::new();
    while let Some(Run { value, len, size }) = Run::decode(bytes) {
        words.push(match (value, size) {
            (0, 1) => format!("z:{len}"),
            (0, _) => format!("Z:{len}"),
            _ => format!("v:{value},{len}"),
        });
        bytes = &bytes[size..];
    }
    words.join(" ")
}

/// The change that raises a register.
pub(super) enum Change {
    /// The register is large enough.
    None,
    /// These bytes must replace the range.
    Replace(Range<usize>, Opcodes),
    /// The value is too large for an opcode, or the string would grow too long.
    NeedsDense,
}

/// Returns the change that raises a register to at least `value`, adding at most `room` bytes.
pub(super) fn raise(bytes: &[u8], index: usize, value: u8, room: usize) -> Result<Change, Error> {
    if value > MAX_VALUE {
        return Ok(Change::NeedsDense);
    }
    let Found { previous, at, run, within } = find(bytes, index).ok_or(Error::Corrupt)?;
    if run.value >= value {
        return Ok(Change::None);
    }
    let mut opcodes = Opcodes::from(&bytes[previous..at]);
    push_run(&mut opcodes, run.value, within);
    push_run(&mut opcodes, value, 1);
    push_run(&mut opcodes, run.value, run.len - within - 1);
    let next = at + run.size;
    if opcodes.len().saturating_sub(next - previous) > room {
        return Ok(Change::NeedsDense);
    }
    // Each step of joining reads at most two more bytes.
    let end = bytes.len().min(next + 2 * JOIN_STEPS);
    opcodes.extend(&bytes[next..end]);
    join_equal_runs(&mut opcodes);
    Ok(Change::Replace(previous..end, opcodes))
}

fn join_equal_runs(opcodes: &mut Opcodes) {
    let mut at = 0;
    for _ in 0..JOIN_STEPS {
        let Some(run) = Run::decode(&opcodes[at..]) else { return };
        match Run::decode(&opcodes[at + run.size..]) {
            Some(next)
                if run.value > 0
                    && next.value == run.value
                    && run.len + next.len <= MAX_VAL_LEN =>
            {
                opcodes.remove(at);
                opcodes[at] = val_opcode(run.value, run.len + next.len);
            }
            _ => at += run.size,
        }
    }
}

/// The run that contains a register.
struct Found {
    /// The offset of the preceding opcode, or 0 if there is none.
    previous: usize,
    /// The offset of the run's opcode.
    at: usize,
    run: Run,
    /// The register's index within the run.
    within: usize,
}

fn find(bytes: &[u8], mut within: usize) -> Option<Found> {
    let (mut previous, mut at) = (0, 0);
    while let Some(group) = bytes[at..].first_chunk().map(Group::decode)
        && group.len <= within
    {
        (previous, at, within) = (at + group.last, at + group.size, within - group.len);
    }
    loop {
        let run = Run::decode(&bytes[at..])?;
        if within < run.len {
            return Some(Found { previous, at, run, within });
        }
        (previous, at, within) = (at, at + run.size, within - run.len);
    }
}

/// The complete opcodes in eight bytes. Decoding one opcode at a time mispredicts many branches.
struct Group {
    /// The sum of the run lengths.
    len: usize,
    /// The size in bytes: 7 if the eighth byte starts an XZERO.
    size: usize,
    /// The offset of the last opcode.
    last: usize,
}

impl Group {
    /// Each mask has 1 in the bytes to which it applies.
    #[inline]
    fn decode(bytes: &[u8; 8]) -> Group {
        const EACH_BYTE: u64 = 0x0101_0101_0101_0101;
        let word = u64::from_le_bytes(*bytes);
        let high_bit = word >> 7 & EACH_BYTE;
        // The second byte of an XZERO can look like a first one. In a row of such bytes, every
        // other one is a first byte.
        let like_xzero = word >> 6 & EACH_BYTE & !high_bit;
        let mut first = like_xzero & !(like_xzero << 8);
        for _ in 0..3 {
            first |= first << 16 & like_xzero;
        }
        let second = first << 8;
        let incomplete = first >> 56;
        let first = first & u64::MAX >> 8;
        let single = EACH_BYTE & !second & !like_xzero;
        let low = word & (single * 63 - (single & high_bit) * 60 + second * 255);
        let len =
            sum_bytes(low) + (sum_bytes(word & (first * 63)) << 8) + sum_bytes(single | first);
        let size = 8 - incomplete as usize;
        let last = size - 1 - (second >> (8 * (size - 1)) & 1) as usize;
        Group { len, size, last }
    }
}

#[inline]
fn sum_bytes(word: u64) -> usize {
    const EVEN_BYTES: u64 = 0x00FF_00FF_00FF_00FF;
    let pairs = (word & EVEN_BYTES) + (word >> 8 & EVEN_BYTES);
    (pairs.wrapping_mul(0x0001_0001_0001_0001) >> 48) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_equals_its_opcodes_decoded_one_by_one() {
        const BYTES: [u8; 4] = [0x3f, 0x41, 0x7f, 0xfe];
        for choice in 0..1_usize << 16 {
            let bytes: [u8; 8] = std::array::from_fn(|index| BYTES[choice >> (2 * index) & 3]);
            let (mut len, mut size, mut last) = (0, 0, 0);
            while let Some(run) = Run::decode(&bytes[size..]) {
                (len, last, size) = (len + run.len, size, size + run.size);
            }
            let group = Group::decode(&bytes);
            assert_eq!((group.len, group.size, group.last), (len, size, last), "{bytes:x?}");
        }
    }
}
