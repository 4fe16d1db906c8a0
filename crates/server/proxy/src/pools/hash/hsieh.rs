//! Paul Hsieh's SuperFastHash.

use super::widened;

pub(super) fn hash(key: &[u8]) -> u32 {
    let (words, rest) = key.as_chunks::<4>();
    let mut hash = 0;
    for &[a, b, c, d] in words {
        let with_low = add(hash, half(a, b));
        hash = with_low << 16 ^ half(c, d) << 11 ^ with_low;
        hash = add(hash, hash >> 11);
    }
    hash = match *rest {
        [a, b, c] => {
            let hash = add(hash, half(a, b));
            let hash = hash ^ hash << 16 ^ widened(c) << 18;
            add(hash, hash >> 11)
        }
        [a, b] => {
            let hash = add(hash, half(a, b));
            let hash = hash ^ hash << 11;
            add(hash, hash >> 17)
        }
        [a] => {
            let hash = add(hash, u32::from(a));
            let hash = hash ^ hash << 10;
            add(hash, hash >> 1)
        }
        _ => hash,
    };
    for (left, right) in [(3, 5), (4, 17), (25, 6)] {
        hash ^= hash << left;
        hash = add(hash, hash >> right);
    }
    hash
}

fn half(low: u8, high: u8) -> u32 {
    u32::from(u16::from_le_bytes([low, high]))
}

fn add(a: u32, b: u32) -> u32 {
    a.wrapping_add(b)
}
