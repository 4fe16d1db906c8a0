//! nutcracker's key hash functions.
//!
//! Several deviate from the algorithm they are named after. The deviations are kept because
//! existing data is placed by them. Some treat bytes from 0x80 up as negative where C's `char` is
//! signed (x86-64) and as positive elsewhere (ARM), so that a proxy replacing nutcracker on the
//! same host finds its keys.

mod checksums;
mod fnv;
mod hsieh;
mod jenkins;
mod murmur;

use core::ffi::c_char;

/// A key hash function (the `hash` directive).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Hash {
    /// Bob Jenkins's one-at-a-time hash.
    OneAtATime,
    /// The first 32 bits of MD5.
    Md5,
    /// CRC-16, including the overflow above bit 15.
    Crc16,
    /// 15 bits of a CRC-32.
    Crc32,
    /// Standard CRC-32.
    Crc32a,
    /// The lower half of FNV-1 with 64 bits.
    Fnv1Of64,
    /// The lower half of FNV-1a with 64 bits.
    Fnv1aOf64,
    /// FNV-1.
    Fnv1Of32,
    /// FNV-1a.
    Fnv1aOf32,
    /// Paul Hsieh's SuperFastHash.
    Hsieh,
    /// MurmurHash2, seeded with the length.
    Murmur,
    /// Bob Jenkins's lookup3.
    Jenkins,
}

impl Hash {
    /// All variants by their configuration name.
    pub(crate) const NAMES: [(&str, Hash); 12] = [
        ("one_at_a_time", Hash::OneAtATime),
        ("md5", Hash::Md5),
        ("crc16", Hash::Crc16),
        ("crc32", Hash::Crc32),
        ("crc32a", Hash::Crc32a),
        ("fnv1_64", Hash::Fnv1Of64),
        ("fnv1a_64", Hash::Fnv1aOf64),
        ("fnv1_32", Hash::Fnv1Of32),
        ("fnv1a_32", Hash::Fnv1aOf32),
        ("hsieh", Hash::Hsieh),
        ("murmur", Hash::Murmur),
        ("jenkins", Hash::Jenkins),
    ];

    /// Hashes a key.
    pub fn of(self, key: &[u8]) -> u32 {
        match self {
            Hash::OneAtATime => jenkins::one_at_a_time(key),
            Hash::Md5 => checksums::md5(key)[0],
            Hash::Crc16 => checksums::crc16(key),
            Hash::Crc32 => checksums::crc32(key) >> 16 & 0x7fff,
            Hash::Crc32a => checksums::crc32(key),
            Hash::Fnv1Of64 => fnv::fnv1(key, fnv::LOW_HALF_OF_64),
            Hash::Fnv1aOf64 => fnv::fnv1a(key, fnv::LOW_HALF_OF_64),
            Hash::Fnv1Of32 => fnv::fnv1(key, fnv::OF_32),
            Hash::Fnv1aOf32 => fnv::fnv1a(key, fnv::OF_32),
            Hash::Hsieh => hsieh::hash(key),
            Hash::Murmur => murmur::hash(key),
            Hash::Jenkins => jenkins::lookup3(key),
        }
    }
}

/// Returns the MD5 of a label as four ketama ring points.
pub(super) fn points(label: &[u8]) -> [u32; 4] {
    checksums::md5(label)
}

/// Widens a byte as C widens a `char` on this platform.
fn widened(byte: u8) -> u32 {
    i32::from(byte as c_char) as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What nutcracker makes of a key, in the order of the names.
    type Row = (&'static [u8], [u32; 12]);

    const PLAIN: &[Row] = &[
        (
            b"a",
            [
                0xca2e_9442,
                0xb975_c10c,
                0x0000_7c87,
                0x0000_68b7,
                0xe8b7_be43,
                0x8601_b7be,
                0x8601_ec8c,
                0x050c_5d7e,
                0xe40c_292c,
                0x9364_2e87,
                0x4b41_757c,
                0xe0a3_8690,
            ],
        ),
        (
            b"ab",
            [
                0x45e6_1e58,
                0x43f4_7e18,
                0x007c_74ff,
                0x0000_1e83,
                0x9e83_486d,
                0xb4eb_37b8,
                0xb545_986a,
                0x7077_2d38,
                0x4d25_05ca,
                0x5b8c_0ec3,
                0xe3b5_4dfb,
                0xc1b5_695b,
            ],
        ),
        (
            b"key",
            [
                0xe980_6307,
                0x8a0b_6e3c,
                0xddeb_70fb,
                0x0000_0a90,
                0x8a90_aba9,
                0x6b92_cc22,
                0x365b_10ec,
                0x4684_2e82,
                0x6815_c86c,
                0xfe0a_2f71,
                0x7793_f9c1,
                0xb4b4_d98b,
            ],
        ),
        (
            b"user",
            [
                0xb89f_2a4c,
                0xb1cb_11ee,
                0xb952_d562,
                0x0000_0d93,
                0x8d93_d649,
                0x9938_3464,
                0x032b_48f2,
                0x4db2_d3c4,
                0x6078_5ef2,
                0x988e_d84d,
                0xdcc5_9d26,
                0x7d28_4330,
            ],
        ),
        (
            b"{42}:profile",
            [
                0x8d19_3e04,
                0x45d7_8cd7,
                0x1bbb_5ab3,
                0x0000_5362,
                0xd362_9748,
                0xedb4_965e,
                0x6011_ad40,
                0xd80b_089e,
                0x7f5a_fea0,
                0x0357_13dc,
                0x4b82_fbb1,
                0xf770_f434,
            ],
        ),
        (
            b"key:000000001",
            [
                0xcd4f_d808,
                0x5b2a_9e4a,
                0xa3cd_f493,
                0x0000_501d,
                0x501d_e4ce,
                0xa293_2b05,
                0xe60e_5d89,
                0x1123_45a5,
                0x6758_8069,
                0x1fda_3cd9,
                0xca4f_7330,
                0xf66f_afbc,
            ],
        ),
        (
            b"0123456789abcdefghijklmno",
            [
                0x7f9d_10fb,
                0x607d_93c2,
                0xc9a9_b48a,
                0x0000_2708,
                0xa708_d441,
                0x699d_c4c4,
                0xf7e8_67e6,
                0xee3e_57e4,
                0x1df2_f3e6,
                0x94ec_fecc,
                0x0865_91ed,
                0x5b80_7616,
            ],
        ),
    ];

    /// With bytes that are negative to C on x86-64.
    const HIGH: &[Row] = &[
        (
            b"gr\xc3\xb6\xc3\x9fe",
            [
                0x231c_fa85,
                0x563a_bbfd,
                0xf39b_24d1,
                0x0000_5bd3,
                0x5bd3_a989,
                0xeae4_1d98,
                0x45af_a4da,
                0xb38b_da38,
                0x2261_449a,
                0x1077_528d,
                0x2f8a_e2b1,
                0x38cc_47e9,
            ],
        ),
        (
            b"\xd0\xba\xd0\xbb\xd1\x8e\xd1\x87-7",
            [
                0xd872_c11d,
                0x6e12_13e4,
                0x6827_7331,
                0x0000_700f,
                0x700f_2d1a,
                0x280a_7a15,
                0xf021_2769,
                0xd41b_dcd5,
                0x8cbe_dfe9,
                0x0027_3ee0,
                0x5bc0_a4d8,
                0xac43_36a3,
            ],
        ),
        (
            b"\x80\xff\xfe",
            [
                0x5b88_7fd5,
                0x4bba_6388,
                0x9105_3674,
                0x0000_5755,
                0xd755_e0fb,
                0x94a3_d5e8,
                0x8b03_f7fa,
                0xe9ab_7ac8,
                0x4e54_807a,
                0x4e74_834d,
                0x5229_30ac,
                0x6e75_26ff,
            ],
        ),
    ];

    #[test]
    fn hashes_are_those_of_nutcracker() {
        let high = if c_char::MIN < 0 { HIGH } else { &[] };
        for (key, hashes) in PLAIN.iter().chain(high) {
            for ((name, hash), expected) in Hash::NAMES.into_iter().zip(hashes) {
                assert_eq!(hash.of(key), *expected, "{name} of {}", key.escape_ascii());
            }
        }
    }
}
