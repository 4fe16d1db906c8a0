//! The keyed hash of keys.

use siphasher::sip::SipHasher13;

/// The hash of a key. Its leading bits are the key's position, its low ones the tag.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Hash(pub(crate) u64);

impl Hash {
    /// Maps the hash to an index below `len`, for side tables keyed by hash.
    #[inline]
    pub fn index(self, len: usize) -> usize {
        (self.0 >> 8) as usize % len
    }
}

/// SipHash-1-3 under a key that clients cannot know, so that they cannot choose colliding keys.
#[derive(Clone, Copy)]
pub struct Hasher(SipHasher13);

impl PartialEq for Hasher {
    fn eq(&self, other: &Self) -> bool {
        self.0.keys() == other.0.keys()
    }
}

impl Hasher {
    /// A hasher with this secret.
    pub fn new(secret: [u8; 16]) -> Self {
        Hasher(SipHasher13::new_with_key(&secret))
    }

    /// A number that shows whether two hashers are equal, and does not reveal the secret.
    pub fn fingerprint(&self) -> u64 {
        self.0.hash(b"")
    }

    /// The hash of a key.
    #[inline]
    pub fn hash(&self, key: &[u8]) -> Hash {
        Hash(self.0.hash(key))
    }
}
