//! Geospatial indexes: sorted sets whose scores are 52-bit geohashes.
//!
//! Clients see distances and the order of unsorted results, and replicas repeat searches that store
//! their results. The floating-point operations therefore happen in the same order as in Redis.

mod cell;
mod partial_sort;
mod shape;

pub use partial_sort::partial_sort;
pub use shape::{Area, Shape};

use cell::{Cell, MAX_STEP};
use std::f64::consts::PI;

const MAX_LONGITUDE: f64 = 180.0;
/// The limit of the Web Mercator projection.
const MAX_LATITUDE: f64 = 85.051_128_78;
const EARTH_RADIUS_M: f64 = 6_372_797.560_856;
const RADIANS_PER_DEGREE: f64 = PI / 180.0;

/// A position, in degrees.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct Point {
    /// Positive to the east.
    pub longitude: f64,
    /// Positive to the north.
    pub latitude: f64,
}

impl Point {
    /// Whether the point can be indexed.
    pub fn is_valid(self) -> bool {
        self.longitude.abs() <= MAX_LONGITUDE && self.latitude.abs() <= MAX_LATITUDE
    }

    /// Returns the score of a valid point.
    pub fn score(self) -> u64 {
        Cell::containing(self, MAX_STEP, MAX_LATITUDE).bits()
    }

    /// Returns the centre of a score's cell. Any score gives a valid point.
    #[inline]
    pub fn from_score(score: f64) -> Self {
        let bits = if score < 0.0 { score as i64 as u64 } else { score as u64 };
        let (low, high) = Cell::from_bits(bits).corners();
        Point {
            longitude: ((low.longitude + high.longitude) / 2.0)
                .clamp(-MAX_LONGITUDE, MAX_LONGITUDE),
            latitude: ((low.latitude + high.latitude) / 2.0).clamp(-MAX_LATITUDE, MAX_LATITUDE),
        }
    }

    /// Returns the standard geohash, which spans all latitudes. The bits run out after ten
    /// characters, so the last is always `0`.
    pub fn geohash(self) -> [u8; 11] {
        const ALPHABET: &[u8; 32] = b"0123456789bcdefghjkmnpqrstuvwxyz";
        let bits = Cell::containing(self, MAX_STEP, 90.0).bits();
        std::array::from_fn(|at| match at {
            10 => b'0',
            _ => ALPHABET[(bits >> (47 - 5 * at)) as usize % 32],
        })
    }

    /// Returns the great-circle distance in metres, by the haversine formula.
    pub fn distance(self, to: Point) -> f64 {
        self.distance_with_cosine(radians(self.latitude).cos(), to)
    }

    /// Like [`Point::distance`], given the cosine of this point's latitude.
    #[inline]
    fn distance_with_cosine(self, cosine: f64, to: Point) -> f64 {
        let east = ((radians(to.longitude) - radians(self.longitude)) / 2.0).sin();
        if east == 0.0 {
            return self.latitude_distance(to);
        }
        let north = ((radians(to.latitude) - radians(self.latitude)) / 2.0).sin();
        let haversine = north * north + cosine * radians(to.latitude).cos() * east * east;
        // Rounding can exceed 1 for antipodes.
        2.0 * EARTH_RADIUS_M * haversine.sqrt().min(1.0).asin()
    }

    /// Returns the distance between the two latitudes, in metres.
    #[inline]
    fn latitude_distance(self, to: Point) -> f64 {
        EARTH_RADIUS_M * (radians(to.latitude) - radians(self.latitude)).abs()
    }
}

fn radians(degrees: f64) -> f64 {
    degrees * RADIANS_PER_DEGREE
}

/// Not `f64::to_degrees`, which multiplies and so rounds differently.
fn degrees(radians: f64) -> f64 {
    radians / RADIANS_PER_DEGREE
}
