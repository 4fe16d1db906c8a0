//! Two hashes by Bob Jenkins.

use super::widened;

pub(super) fn one_at_a_time(key: &[u8]) -> u32 {
    let mut hash = 0u32;
    for byte in key {
        hash = hash.wrapping_add(widened(*byte));
        hash = hash.wrapping_add(hash << 10);
        hash ^= hash >> 6;
    }
    hash = hash.wrapping_add(hash << 3);
    hash ^= hash >> 11;
    hash.wrapping_add(hash << 15)
}

/// Initial value of the three state words, before the length is added.
const START: u32 = 0xdead_beef + 13;

pub(super) fn lookup3(key: &[u8]) -> u32 {
    let mut state = [START.wrapping_add(key.len() as u32); 3];
    // The last block is mixed differently, even if it is full.
    let whole = key.len().saturating_sub(1) / 12 * 12;
    let (blocks, last) = key.split_at(whole);
    for block in blocks.as_chunks::<12>().0 {
        add(&mut state, block);
        mix(&mut state);
    }
    if !last.is_empty() {
        let mut block = [0; 12];
        block[..last.len()].copy_from_slice(last);
        add(&mut state, &block);
        finish(&mut state);
    }
    state[2]
}

fn add(state: &mut [u32; 3], block: &[u8; 12]) {
    for (word, bytes) in state.iter_mut().zip(block.as_chunks::<4>().0) {
        *word = word.wrapping_add(u32::from_le_bytes(*bytes));
    }
}

fn mix(state: &mut [u32; 3]) {
    // Each step takes the next word, the one before it and the one after it.
    for (step, turn) in [4, 6, 8, 16, 19, 4].into_iter().enumerate() {
        let [at, before, after] = [step % 3, (step + 2) % 3, (step + 1) % 3];
        state[at] = state[at].wrapping_sub(state[before]) ^ state[before].rotate_left(turn);
        state[before] = state[before].wrapping_add(state[after]);
    }
}

fn finish(state: &mut [u32; 3]) {
    for (step, turn) in [14, 11, 25, 16, 4, 14, 24].into_iter().enumerate() {
        let [at, before] = [(step + 2) % 3, (step + 1) % 3];
        state[at] = (state[at] ^ state[before]).wrapping_sub(state[before].rotate_left(turn));
    }
}
