//! Exact distances.
//!
//! Sums are kept in a fixed number of `f64` lanes, without fused multiplication. The compiler maps
//! the lanes to the registers of each instruction set, and the result is the same on all of them.

use fearless_simd::{Level, dispatch};

use crate::{Element, Error, Metric, Options, element};

const LANES: usize = 32;

/// The product of two squared lengths must be finite.
const MAX_SQUARED_LENGTH: f64 = 1e150;

/// The vectors of one index: their encoding and their metric.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Space {
    pub(crate) element: Element,
    pub(crate) dimensions: usize,
    pub(crate) metric: Metric,
    pub(crate) simd: Level,
}

/// A vector that is valid in a space.
#[derive(Clone, Copy)]
pub(crate) struct Point<'v> {
    pub(crate) bytes: &'v [u8],
    pub(crate) squared_length: f64,
}

impl Space {
    pub(crate) fn new(options: Options) -> Space {
        let Options { element, dimensions, metric, .. } = options;
        Space { element, dimensions, metric, simd: Level::new() }
    }

    /// Returns the bytes of a vector.
    pub(crate) fn vector_size(&self) -> usize {
        self.dimensions.saturating_mul(self.element.size())
    }

    /// Returns the steps of one distance, which mostly waits for memory.
    pub(crate) fn distance_steps(&self) -> u64 {
        2 + self.vector_size() as u64 / 128
    }

    pub(crate) fn point<'v>(&self, bytes: &'v [u8]) -> Result<Point<'v>, Error> {
        if bytes.len() != self.vector_size() {
            return Err(Error::WrongSize { expected: self.vector_size(), actual: bytes.len() });
        }
        let squared_length = self.dot(bytes, bytes);
        if squared_length <= MAX_SQUARED_LENGTH {
            Ok(Point { bytes, squared_length })
        } else {
            Err(Error::NotFinite)
        }
    }

    /// As in Redis, the result has single precision unless the coordinates have double precision.
    pub(crate) fn distance(&self, left: Point<'_>, right: Point<'_>) -> f64 {
        let distance = match self.metric {
            Metric::L2 => self.sum(left.bytes, right.bytes, |x, y| (x - y) * (x - y)),
            Metric::InnerProduct => 1.0 - self.dot(left.bytes, right.bytes),
            Metric::Cosine => {
                let lengths = (left.squared_length * right.squared_length).sqrt();
                let cosine =
                    if lengths > 0.0 { self.dot(left.bytes, right.bytes) / lengths } else { 0.0 };
                1.0 - cosine.clamp(-1.0, 1.0)
            }
        };
        let single = f64::from(distance as f32);
        if self.element != Element::Float64 && single.is_finite() { single } else { distance }
    }

    fn dot(&self, left: &[u8], right: &[u8]) -> f64 {
        self.sum(left, right, |x, y| x * y)
    }

    fn sum(&self, left: &[u8], right: &[u8], term: impl Fn(f64, f64) -> f64) -> f64 {
        dispatch!(self.simd, _simd => match self.element {
            Element::Float32 => sum_terms(left, right, element::float32, term),
            Element::Float64 => sum_terms(left, right, f64::from_le_bytes, term),
            Element::Float16 => sum_terms(left, right, element::float16, term),
            Element::BFloat16 => sum_terms(left, right, element::bfloat16, term),
            Element::Int8 => sum_terms(left, right, element::int8, term),
            Element::Uint8 => sum_terms(left, right, element::uint8, term),
        })
    }
}

/// Must be inlined, because only its caller is compiled for each instruction set.
#[inline(always)]
fn sum_terms<const N: usize>(
    left: &[u8],
    right: &[u8],
    decode: impl Fn([u8; N]) -> f64,
    term: impl Fn(f64, f64) -> f64,
) -> f64 {
    let (left_blocks, left_rest) = left.as_chunks::<N>().0.as_chunks::<LANES>();
    let (right_blocks, right_rest) = right.as_chunks::<N>().0.as_chunks::<LANES>();
    let mut total = 0.0;
    if !left_blocks.is_empty() {
        let mut lanes = [0.0; LANES];
        for (left, right) in left_blocks.iter().zip(right_blocks) {
            for lane in 0..LANES {
                lanes[lane] += term(decode(left[lane]), decode(right[lane]));
            }
        }
        total = lanes.iter().sum();
    }
    for (&left, &right) in left_rest.iter().zip(right_rest) {
        total += term(decode(left), decode(right));
    }
    total
}
