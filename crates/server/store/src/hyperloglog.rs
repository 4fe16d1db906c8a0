//! HyperLogLogs, stored as strings in Redis's format.
//!
//! ```text
//! 0      4        5      8                      16
//! "HYLL" encoding unused cached cardinality u64 registers
//! ```
//!
//! The highest bit of the little-endian cardinality marks it as stale. The dense encoding packs
//! 16384 registers into 6 bits each; the sparse one is run-length encoded. A client can store any
//! bytes under a key, so nothing here assumes that the runs are valid.

mod estimate;
mod self_test;
mod sparse;

pub use estimate::estimate;
pub use self_test::self_test;

use crate::simd::Simd;
use std::ops::Range;

const INDEX_BITS: u32 = 14;
/// The number of registers.
pub const REGISTERS: usize = 1 << INDEX_BITS;
/// The length of the header, in bytes.
pub const HEADER: usize = 16;
const DENSE_LEN: usize = HEADER + REGISTERS * 6 / 8;

const ENCODING: usize = 4;
const DENSE: u8 = 0;
const SPARSE: u8 = 1;
const CACHE: Range<usize> = 8..HEADER;
/// The flag in the last byte of the header that marks the cardinality as stale.
const STALE: u8 = 0x80;

/// A HyperLogLog without elements: one run of zeros.
pub const EMPTY: [u8; HEADER + 2] = *b"HYLL\x01\0\0\0\0\0\0\0\0\0\0\0\x7F\xFF";

/// All registers, one per byte.
pub type Registers = [u8; REGISTERS];

/// Why a string cannot be used.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Error {
    /// The header is not that of a HyperLogLog.
    NotHyperLogLog,
    /// The sparse runs do not cover exactly all registers.
    Corrupt,
}

/// A string with a valid header.
#[derive(Clone, Copy)]
pub struct HyperLogLog<'a>(&'a [u8]);

impl<'a> HyperLogLog<'a> {
    /// Checks the header of a string of `len` bytes that starts with `bytes`.
    ///
    /// # Errors
    /// If the header is invalid, or if `bytes` is only a part of the string: a valid HyperLogLog is
    /// shorter than a page.
    #[inline]
    pub fn new(bytes: &'a [u8], len: usize) -> Result<Self, Error> {
        match bytes.first_chunk::<HEADER>() {
            Some([b'H', b'Y', b'L', b'L', DENSE, ..]) if len == DENSE_LEN => {}
            Some([b'H', b'Y', b'L', b'L', SPARSE, ..]) => {}
            _ => return Err(Error::NotHyperLogLog),
        }
        if bytes.len() == len { Ok(HyperLogLog(bytes)) } else { Err(Error::Corrupt) }
    }

    /// Whether the encoding is dense.
    pub fn is_dense(self) -> bool {
        self.0[ENCODING] == DENSE
    }

    /// Returns the cached cardinality, unless it is stale.
    pub fn cached(self) -> Option<u64> {
        let cache = *self.0[CACHE].first_chunk::<8>()?;
        (cache[7] & STALE == 0).then_some(u64::from_le_bytes(cache))
    }

    /// Estimates the cardinality, ignoring the cache.
    ///
    /// # Errors
    /// If the runs are corrupt.
    pub fn count(self, simd: Simd) -> Result<u64, Error> {
        if self.is_dense() {
            return Ok(estimate(&self.registers(simd)?));
        }
        let mut histogram = [0; 64];
        sparse::visit(&self.0[HEADER..], |run, value| {
            histogram[usize::from(value)] += run.len() as u32;
        })?;
        Ok(estimate::from_histogram(&histogram))
    }

    /// Decodes all registers.
    ///
    /// # Errors
    /// If the runs are corrupt.
    pub fn registers(self, simd: Simd) -> Result<Registers, Error> {
        let mut registers = [0; REGISTERS];
        self.merge_into(&mut registers, simd)?;
        Ok(registers)
    }

    /// Raises each of `registers` to at least this HyperLogLog's.
    ///
    /// # Errors
    /// If the runs are corrupt.
    pub fn merge_into(self, registers: &mut Registers, simd: Simd) -> Result<(), Error> {
        if self.is_dense() {
            simd.merge_registers(registers, &self.0[HEADER..]);
            return Ok(());
        }
        sparse::visit(&self.0[HEADER..], |run, value| {
            if value > 0 {
                registers[run].iter_mut().for_each(|register| *register = value.max(*register));
            }
        })
    }

    /// Lists the runs as PFDEBUG DECODE does. Returns `None` for the dense encoding.
    pub fn describe_runs(self) -> Option<String> {
        (!self.is_dense()).then(|| sparse::describe(&self.0[HEADER..]))
    }
}

/// The modifiable bytes of a HyperLogLog whose header is valid.
pub trait Storage {
    /// Returns the current bytes.
    fn bytes(&self) -> &[u8];
    /// Replaces a range with bytes of any length.
    fn splice(&mut self, range: Range<usize>, with: &[u8]);
    /// Modifies the bytes of the dense encoding in place.
    fn change_dense(&mut self, change: impl FnOnce(&mut [u8]));
}

impl Storage for Vec<u8> {
    fn bytes(&self) -> &[u8] {
        self
    }

    fn splice(&mut self, range: Range<usize>, with: &[u8]) {
        Vec::splice(self, range, with.iter().copied());
    }

    fn change_dense(&mut self, change: impl FnOnce(&mut [u8])) {
        change(self);
    }
}

/// Adds an element and returns whether a register changed. The sparse encoding becomes dense
/// rather than exceed `sparse_max` bytes.
///
/// # Errors
/// If the runs are found to be corrupt. Nothing has changed then.
#[inline]
pub fn add(storage: &mut impl Storage, element: &[u8], sparse_max: usize) -> Result<bool, Error> {
    let hash = murmur64a(element);
    let rank = (hash >> INDEX_BITS | 1 << (64 - INDEX_BITS)).trailing_zeros() + 1;
    raise(storage, hash as usize % REGISTERS, rank as u8, sparse_max)
}

/// Raises a register to at least `value`, and returns whether it changed.
#[inline]
fn raise(
    storage: &mut impl Storage,
    index: usize,
    value: u8,
    sparse_max: usize,
) -> Result<bool, Error> {
    let bytes = storage.bytes();
    if bytes[ENCODING] == SPARSE {
        let room = sparse_max.saturating_sub(bytes.len());
        match sparse::raise(&bytes[HEADER..], index, value, room)? {
            sparse::Change::None => return Ok(false),
            sparse::Change::Replace(range, with) => {
                storage.splice(HEADER + range.start..HEADER + range.end, &with);
                invalidate_cache(storage);
                return Ok(true);
            }
            sparse::Change::NeedsDense => to_dense(storage)?,
        }
    } else if dense_register(bytes, index) >= value {
        return Ok(false);
    }
    storage.change_dense(|bytes| {
        set_dense_register(bytes, index, value);
        bytes[HEADER - 1] |= STALE;
    });
    Ok(true)
}

/// Returns the offset of the two bytes that contain a dense register, and its shift within them.
fn dense_position(index: usize) -> (usize, usize) {
    let at = (index * 6 / 8).min(DENSE_LEN - HEADER - 2);
    (HEADER + at, index * 6 - at * 8)
}

fn dense_register(bytes: &[u8], index: usize) -> u8 {
    let (at, shift) = dense_position(index);
    (u16::from_le_bytes([bytes[at], bytes[at + 1]]) >> shift) as u8 & 63
}

fn set_dense_register(bytes: &mut [u8], index: usize, value: u8) {
    let (at, shift) = dense_position(index);
    let others = u16::from_le_bytes([bytes[at], bytes[at + 1]]) & !(63 << shift);
    bytes[at..at + 2].copy_from_slice(&(others | u16::from(value) << shift).to_le_bytes());
}

/// Converts to the dense encoding, keeping the cached cardinality.
///
/// # Errors
/// If the runs are corrupt.
pub fn to_dense(storage: &mut impl Storage) -> Result<(), Error> {
    let simd = Simd::detect();
    let registers = HyperLogLog(storage.bytes()).registers(simd)?;
    store_dense(storage, &registers, simd);
    Ok(())
}

/// Replaces all registers, in the dense encoding.
pub fn store_dense(storage: &mut impl Storage, registers: &Registers, simd: Simd) {
    let old = storage.bytes();
    if old[ENCODING] == DENSE {
        return storage.change_dense(|bytes| simd.pack_registers(&mut bytes[HEADER..], registers));
    }
    let mut bytes = vec![0; DENSE_LEN];
    bytes[..HEADER].copy_from_slice(&old[..HEADER]);
    bytes[ENCODING] = DENSE;
    simd.pack_registers(&mut bytes[HEADER..], registers);
    storage.splice(0..old.len(), &bytes);
}

/// Raises each register to at least that of `registers`, staying sparse if possible.
///
/// # Errors
/// If the runs are corrupt.
pub fn raise_all(
    storage: &mut impl Storage,
    registers: &Registers,
    sparse_max: usize,
) -> Result<(), Error> {
    let simd = Simd::detect();
    let old = HyperLogLog(storage.bytes()).registers(simd)?;
    // The runs depend on the order of the changes, which must be Redis's.
    let mut bytes = storage.bytes().to_vec();
    let mut next = 0;
    while let Some(zeros) = simd.find_other(&registers[next..], 0) {
        let index = next + zeros;
        if registers[index] > old[index] {
            raise(&mut bytes, index, registers[index], sparse_max)?;
        }
        next = index + 1;
    }
    storage.splice(0..storage.bytes().len(), &bytes);
    Ok(())
}

/// Stores the cached cardinality.
pub fn set_cache(storage: &mut impl Storage, cardinality: u64) {
    storage.splice(CACHE, &cardinality.to_le_bytes());
}

/// Marks the cached cardinality as stale.
pub fn invalidate_cache(storage: &mut impl Storage) {
    let last = storage.bytes()[HEADER - 1];
    if last & STALE == 0 {
        storage.splice(HEADER - 1..HEADER, &[last | STALE]);
    }
}

/// Appleby's MurmurHash64A with Redis's seed, which is part of the format.
#[inline]
fn murmur64a(bytes: &[u8]) -> u64 {
    const SEED: u64 = 0xADC8_3B19;
    const FACTOR: u64 = 0xC6A4_A793_5BD1_E995;
    let fold = |n: u64| n ^ n >> 47;
    let (words, rest) = bytes.as_chunks::<8>();
    let mut hash = SEED ^ (bytes.len() as u64).wrapping_mul(FACTOR);
    for word in words {
        let mixed = fold(u64::from_le_bytes(*word).wrapping_mul(FACTOR)).wrapping_mul(FACTOR);
        hash = (hash ^ mixed).wrapping_mul(FACTOR);
    }
    if !rest.is_empty() {
        let word = rest.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte));
        hash = (hash ^ word).wrapping_mul(FACTOR);
    }
    fold(fold(hash).wrapping_mul(FACTOR))
}
