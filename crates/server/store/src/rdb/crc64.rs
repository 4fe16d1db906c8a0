//! The checksum of RDB files and DUMP payloads: CRC-64 with the Jones polynomial, reflected,
//! starting at 0.

use crc_fast::{CrcAlgorithm::Crc64Redis, Digest};

/// An incremental CRC-64.
#[derive(Clone)]
pub struct Crc64(Digest);

impl Crc64 {
    /// Starts an empty checksum.
    pub fn new() -> Self {
        Crc64(Digest::new(Crc64Redis))
    }

    /// Adds bytes.
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// The checksum of all bytes added so far.
    pub fn value(&self) -> u64 {
        self.0.finalize()
    }
}

impl Default for Crc64 {
    fn default() -> Self {
        Crc64::new()
    }
}

/// Returns the checksum of `bytes`.
pub fn checksum(bytes: &[u8]) -> u64 {
    crc_fast::checksum(Crc64Redis, bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_catalogue_s_check_value_in_any_split() {
        assert_eq!(checksum(b"123456789"), 0xe9c6_d914_c4b8_d9ca);
        for cut in 0..=9 {
            let mut crc = Crc64::new();
            crc.update(&b"123456789"[..cut]);
            crc.update(&b"123456789"[cut..]);
            assert_eq!(crc.value(), 0xe9c6_d914_c4b8_d9ca);
        }
    }
}
