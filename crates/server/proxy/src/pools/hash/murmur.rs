//! Austin Appleby's MurmurHash2.

const M: u32 = 0x5bd1_e995;

pub(super) fn hash(key: &[u8]) -> u32 {
    let length = key.len() as u32;
    let (words, rest) = key.as_chunks::<4>();
    let mut hash = length.wrapping_mul(0xdead_beef) ^ length;
    for word in words {
        let word = u32::from_le_bytes(*word).wrapping_mul(M);
        hash = hash.wrapping_mul(M) ^ (word ^ word >> 24).wrapping_mul(M);
    }
    if !rest.is_empty() {
        let mut word = [0; 4];
        word[..rest.len()].copy_from_slice(rest);
        hash = (hash ^ u32::from_le_bytes(word)).wrapping_mul(M);
    }
    hash = (hash ^ hash >> 13).wrapping_mul(M);
    hash ^ hash >> 15
}
