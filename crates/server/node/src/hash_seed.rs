//! The seed of the keyspace's hash function, which decides what a SCAN cursor means.

use store::table::Hasher;

/// A seed that reveals nothing about the secret of the process.
pub(crate) fn derive(secret: &[u8]) -> String {
    script::digest(&[b"hash-seed", secret].concat())
}

/// The hash function of a seed.
pub(crate) fn hasher(seed: &str) -> Hasher {
    let digest = script::digest(seed.as_bytes());
    Hasher::new(u128::from_str_radix(&digest[..32], 16).expect("hexadecimal digits").to_be_bytes())
}
