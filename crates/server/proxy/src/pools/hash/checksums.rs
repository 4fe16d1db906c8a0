//! Hashes based on CRC and MD5.

use crc::{CRC_16_XMODEM, CRC_32_ISO_HDLC, Crc};
use md5::{Digest, Md5};

static CRC_16: Crc<u16> = Crc::<u16>::new(&CRC_16_XMODEM);
static CRC_32: Crc<u32> = Crc::<u32>::new(&CRC_32_ISO_HDLC);

pub(super) fn crc32(key: &[u8]) -> u32 {
    CRC_32.checksum(key)
}

/// CRC-16 in a 32-bit register that is never masked: the upper half holds the high bytes of the
/// checksum as it was one and two bytes before the end.
pub(super) fn crc16(key: &[u8]) -> u32 {
    let (start, last) = key.split_at(key.len().saturating_sub(2));
    let mut digest = CRC_16.digest();
    digest.update(start);
    let mut register = u32::from(digest.clone().finalize());
    for byte in last {
        digest.update(&[*byte]);
        register = (register & !0xff) << 8 | u32::from(digest.clone().finalize());
    }
    register
}

pub(super) fn md5(key: &[u8]) -> [u32; 4] {
    let digest: [u8; 16] = Md5::digest(key).into();
    let (words, _) = digest.as_chunks::<4>();
    core::array::from_fn(|at| u32::from_le_bytes(words[at]))
}
