//! The loops for any CPU. They are always inlined, so that a caller with wider vectors enabled
//! gets them compiled for those.

use super::Bitwise;

#[inline(always)]
pub(super) fn count_ones(bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks::<8>();
    let words = words.iter().map(|word| u64::from_ne_bytes(*word).count_ones());
    words.map(u64::from).sum::<u64>() + rest.iter().map(|b| u64::from(b.count_ones())).sum::<u64>()
}

#[inline(always)]
pub(super) fn find_other(bytes: &[u8], fill: u8) -> Option<usize> {
    const BLOCK: usize = 128;
    let mut skipped = 0;
    for block in bytes.as_chunks::<BLOCK>().0 {
        // No early exit within a block, which would prevent vectorisation.
        if block.iter().fold(0, |others, byte| others | (byte ^ fill)) != 0 {
            break;
        }
        skipped += BLOCK;
    }
    bytes[skipped..].iter().position(|byte| *byte != fill).map(|at| skipped + at)
}

#[inline(always)]
pub(super) fn combine(operation: Bitwise, accumulator: &mut [u8], source: &[u8]) {
    match operation {
        Bitwise::And => combine_with(accumulator, source, |a, b| a & b),
        Bitwise::Or => combine_with(accumulator, source, |a, b| a | b),
        Bitwise::Xor => combine_with(accumulator, source, |a, b| a ^ b),
        Bitwise::AndNot => combine_with(accumulator, source, |a, b| a & !b),
    }
}

#[inline(always)]
fn combine_with(accumulator: &mut [u8], source: &[u8], each: impl Fn(u8, u8) -> u8) {
    for (to, from) in accumulator.iter_mut().zip(source) {
        *to = each(*to, *from);
    }
}

#[inline(always)]
pub(super) fn merge_registers(registers: &mut [u8], packed: &[u8]) {
    for (four, &[a, b, c]) in registers.as_chunks_mut::<4>().0.iter_mut().zip(packed.as_chunks().0)
    {
        let values = [a, a >> 6 | b << 2, b >> 4 | c << 4, c >> 2];
        for (register, value) in four.iter_mut().zip(values) {
            *register = (*register).max(value & 63);
        }
    }
}

#[inline(always)]
pub(super) fn pack_registers(packed: &mut [u8], registers: &[u8]) {
    for (three, &[a, b, c, d]) in packed.as_chunks_mut().0.iter_mut().zip(registers.as_chunks().0) {
        *three = [a | b << 6, b >> 2 | c << 4, c >> 4 | d << 2];
    }
}
