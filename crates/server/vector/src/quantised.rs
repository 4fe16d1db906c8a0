//! Copies of vectors with 8 bits per coordinate, on which the graph is searched.
//!
//! A search waits for memory, and a *code* is a quarter of the size of a `Float32` vector. It is a
//! header and one signed byte per coordinate, padded with zeros to whole blocks. Each code has its
//! own scale, so no training is needed.

use fearless_simd::prelude::*;
use fearless_simd::{dispatch, i8x32, i32x8, u8x32};

use crate::Metric;
use crate::space::{Point, Space};

const BLOCK: usize = 32;
const HEADER: usize = 24;

/// The most bytes whose products are sure to fit in an `i32` sum.
const MAX_SUMMED: usize = 1 << 16;

struct Header {
    /// What one unit of a byte stands for.
    scale: f64,
    /// Of the vector that the code stands for.
    squared_length: f64,
    /// Below this squared Euclidean distance, the code's rounding error matters.
    resolution: f64,
}

impl Header {
    #[inline]
    fn read(code: &[u8]) -> Header {
        let fields = code[..HEADER].as_chunks().0;
        let field = |index: usize| f64::from_le_bytes(fields[index]);
        Header { scale: field(0), squared_length: field(1), resolution: field(2) }
    }

    fn write(&self, code: &mut [u8]) {
        let fields = [self.scale, self.squared_length, self.resolution].map(f64::to_le_bytes);
        code[..HEADER].copy_from_slice(fields.as_flattened());
    }
}

pub(crate) fn code_size(space: &Space) -> usize {
    (space.dimensions.div_ceil(BLOCK).saturating_mul(BLOCK)).saturating_add(HEADER)
}

/// Returns the steps of one [`estimate`].
pub(crate) fn estimate_steps(space: &Space) -> u64 {
    1 + space.dimensions as u64 / 96
}

/// Returns the steps of [`encode`].
pub(crate) fn encode_steps(space: &Space) -> u64 {
    4 + space.dimensions as u64 / 16
}

pub(crate) fn encode(space: &Space, point: Point<'_>) -> Vec<u8> {
    let values = space.element.decode_all(point.bytes);
    let largest = values.iter().fold(f64::MIN_POSITIVE * 127.0, |most, value| {
        if value.abs() > most { value.abs() } else { most }
    });
    let mut code = vec![0; code_size(space)];
    let (mut squares, mut error) = (0.0, 0.0);
    let units = 127.0 / largest;
    for (byte, value) in code[HEADER..].iter_mut().zip(values) {
        let scaled = value * units;
        let rounded = (scaled + 0.5f64.copysign(scaled)) as i8;
        *byte = rounded.cast_unsigned();
        squares += f64::from(rounded) * f64::from(rounded);
        error += (scaled - f64::from(rounded)) * (scaled - f64::from(rounded));
    }
    let is_normalised = space.metric == Metric::Cosine && squares > 0.0;
    let scale = if is_normalised { 1.0 / squares.sqrt() } else { largest / 127.0 };
    // An error e changes a squared distance d² by about e² + 2de/√dimensions. At this ratio of d²
    // to e², the first part is at most 3% and the second, which reorders neighbours, 1%.
    let ratio = (40_000.0 / space.dimensions.max(1) as f64).max(32.0);
    let (squared_length, resolution) = (squares * scale * scale, ratio * error * scale * scale);
    Header { scale, squared_length, resolution }.write(&mut code);
    code
}

/// Returns about the distance between two vectors, or `None` if they are too close for their codes
/// to tell. That is the rule with few dimensions, or if all vectors are far from the origin.
#[inline]
pub(crate) fn estimate(space: &Space, left: &[u8], right: &[u8]) -> Option<f64> {
    let product = dispatch!(space.simd, simd => dot(simd, &left[HEADER..], &right[HEADER..]));
    let (left, right) = (Header::read(left), Header::read(right));
    let product = product as f64 * left.scale * right.scale;
    let squared_distance = left.squared_length + right.squared_length - 2.0 * product;
    let distance = if space.metric == Metric::L2 { squared_distance } else { 1.0 - product };
    (squared_distance > left.resolution + right.resolution).then_some(distance)
}

#[inline(always)]
fn dot<S: Simd>(simd: S, left: &[u8], right: &[u8]) -> i64 {
    let mut total = 0;
    for (left, right) in left.chunks(MAX_SUMMED).zip(right.chunks(MAX_SUMMED)) {
        let mut sums = i32x8::splat(simd, 0);
        for (left, right) in left.as_chunks::<BLOCK>().0.iter().zip(right.as_chunks::<BLOCK>().0) {
            let (left_low, left_high) = u8x32::from_slice(simd, left).bitcast::<i8x32<S>>().widen();
            let (low, high) = u8x32::from_slice(simd, right).bitcast::<i8x32<S>>().widen();
            sums += left_low.pairwise_dot_product(low) + left_high.pairwise_dot_product(high);
        }
        total += i64::from(sums.reduce_sum());
    }
    total
}
