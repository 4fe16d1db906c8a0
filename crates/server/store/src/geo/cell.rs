//! The cells of the geohash grid. Each step halves a cell in both directions.

use super::{MAX_LATITUDE, MAX_LONGITUDE, Point};
use std::ops::Range;

/// The step of scores.
pub(super) const MAX_STEP: u32 = 26;

/// A cell of the grid with `2^step` columns and rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Cell {
    column: u32,
    row: u32,
    step: u32,
}

impl Cell {
    /// Returns the cell of a point, in a grid that ends at `max_latitude`. A point on the northern
    /// or eastern edge gets a cell just outside the grid, as in Redis.
    pub(super) fn containing(point: Point, step: u32, max_latitude: f64) -> Self {
        let index = |at: f64, max: f64| ((at + max) / (2.0 * max) * f64::from(1 << step)) as u32;
        let (column, row) =
            (index(point.longitude, MAX_LONGITUDE), index(point.latitude, max_latitude));
        Cell { column, row, step }
    }

    /// Returns at most 16 cells that cover a box, of this step or a lower one. The box may wrap
    /// around in longitude.
    pub(super) fn covering(low: Point, high: Point, step: u32) -> impl Iterator<Item = Cell> {
        let cells = 1i64 << step;
        let index = |at: f64, max: f64| ((at + max) / (2.0 * max) * cells as f64).floor() as i64;
        let [west, east] = [low, high].map(|corner| index(corner.longitude, MAX_LONGITUDE));
        let [south, north] =
            [low, high].map(|corner| index(corner.latitude, MAX_LATITUDE).clamp(0, cells - 1));
        let span = |shift: &u32| {
            ((east >> shift) - (west >> shift)).max((north >> shift) - (south >> shift))
        };
        let shift = (0..step).find(|shift| span(shift) < 4).unwrap_or(step);
        (west >> shift..=east >> shift).flat_map(move |column| {
            let (column, step) = (column.rem_euclid(cells >> shift) as u32, step - shift);
            (south >> shift..=north >> shift).map(move |row| Cell { column, row: row as u32, step })
        })
    }

    /// Returns the cell of a score.
    #[inline]
    pub(super) fn from_bits(bits: u64) -> Self {
        Cell { column: even_bits(bits >> 1), row: even_bits(bits), step: MAX_STEP }
    }

    /// Interleaves the column and the row.
    pub(super) fn bits(self) -> u64 {
        spread(self.column) << 1 | spread(self.row)
    }

    /// Returns the scores of the points inside.
    pub(super) fn scores(self) -> Range<f64> {
        let (bits, shift) = (self.bits(), 2 * (MAX_STEP - self.step));
        (bits << shift) as f64..((bits + 1) << shift) as f64
    }

    /// Returns the south-western and north-eastern corners.
    #[inline]
    pub(super) fn corners(self) -> (Point, Point) {
        let cells = f64::from(1 << self.step);
        let edge = |index: u32, max: f64| -max + f64::from(index) / cells * (2.0 * max);
        let corner = |offset| Point {
            longitude: edge(self.column.wrapping_add(offset), MAX_LONGITUDE),
            latitude: edge(self.row.wrapping_add(offset), MAX_LATITUDE),
        };
        (corner(0), corner(1))
    }

    /// Returns a neighbour. The grid wraps around in both directions.
    pub(super) fn moved(self, east: i32, north: i32) -> Self {
        let moved = |index: u32, by| match by {
            0 => index,
            _ => index.wrapping_add_signed(by) % (1 << self.step),
        };
        Cell { column: moved(self.column, east), row: moved(self.row, north), ..self }
    }
}

/// Mask `i` selects alternate groups of `2^i` bits.
const GROUPS: [u64; 6] = [
    0x5555_5555_5555_5555,
    0x3333_3333_3333_3333,
    0x0F0F_0F0F_0F0F_0F0F,
    0x00FF_00FF_00FF_00FF,
    0x0000_FFFF_0000_FFFF,
    0x0000_0000_FFFF_FFFF,
];

/// Moves bit `i` to position `2i`.
fn spread(index: u32) -> u64 {
    (0..5).rev().fold(u64::from(index), |bits, i| (bits | bits << (1 << i)) & GROUPS[i])
}

/// The inverse of [`spread`].
#[inline]
fn even_bits(bits: u64) -> u32 {
    (0..5).fold(bits & GROUPS[0], |bits, i| (bits | bits >> (1 << i)) & GROUPS[i + 1]) as u32
}
