//! The area of a search: which scores to scan, and which points are inside.

use super::cell::{Cell, MAX_STEP};
use super::{EARTH_RADIUS_M, MAX_LATITUDE, MAX_LONGITUDE, Point, degrees, radians};
use smallvec::SmallVec;
use std::f64::consts::FRAC_PI_2;
use std::ops::Range;

type Ranges = SmallVec<Range<f64>, 9>;

/// The scores of the points on the eastern and northern edges, which are outside the grid.
const EDGE_SCORES: Range<f64> = (1u64 << 52) as f64..(1u64 << 54) as f64;

/// The outline of a search. Lengths are in the unit of the request.
#[derive(Clone, Debug)]
pub enum Shape {
    /// A circle around the centre.
    Circle {
        /// The radius.
        radius: f64,
    },
    /// A box around the centre.
    Box {
        /// The extent from west to east.
        width: f64,
        /// The extent from south to north.
        height: f64,
    },
    /// At least three vertices, joined by lines that are straight in longitude and latitude.
    Polygon(Vec<Point>),
}

/// A shape at a position.
pub struct Area<'a> {
    shape: &'a Shape,
    unit_m: f64,
    centre: Point,
    /// The cosine of the centre's latitude.
    cosine: f64,
    /// Points that differ from the centre by more degrees are outside a circle.
    reach: Point,
}

/// The cell of the centre and its neighbours as (east, north), in the order of unsorted results.
const NEIGHBOURS: [(i32, i32); 9] =
    [(0, 0), (0, 1), (0, -1), (1, 0), (-1, 0), (1, 1), (-1, 1), (1, -1), (-1, -1)];

impl<'a> Area<'a> {
    /// Places a shape whose lengths are multiples of `unit_m` metres. A polygon ignores `centre`:
    /// its distances are measured from the mean of its vertices.
    pub fn new(shape: &'a Shape, centre: Point, unit_m: f64) -> Self {
        let centre = if let Shape::Polygon(vertices) = shape { mean(vertices) } else { centre };
        let cosine = radians(centre.latitude).cos();
        let mut reach = Point { longitude: f64::INFINITY, latitude: f64::INFINITY };
        if let Shape::Circle { radius } = shape {
            // The extra metre exceeds any rounding error.
            let angle = (radius * unit_m + 1.0) / EARTH_RADIUS_M;
            reach.latitude = degrees(angle);
            if centre.latitude.abs() + reach.latitude < 89.0 {
                reach.longitude = degrees((angle.sin() / cosine).asin());
            }
        }
        Area { shape, unit_m, centre, cosine, reach }
    }

    /// Returns the distance from the centre in metres, if the point is inside.
    #[inline]
    pub fn distance_if_inside(&self, point: Point) -> Option<f64> {
        let distance = || self.centre.distance_with_cosine(self.cosine, point);
        match self.shape {
            Shape::Circle { radius } => {
                // Most candidates are rejected without trigonometry.
                let east = (point.longitude - self.centre.longitude).abs();
                let near = east.min(360.0 - east) <= self.reach.longitude
                    && (point.latitude - self.centre.latitude).abs() <= self.reach.latitude;
                near.then(distance).filter(|distance| *distance <= radius * self.unit_m)
            }
            Shape::Box { width, height } => {
                let on_axis = Point { longitude: self.centre.longitude, ..point };
                let inside = point.latitude_distance(self.centre) <= height * self.unit_m / 2.0
                    && point.distance(on_axis) <= width * self.unit_m / 2.0;
                inside.then(distance)
            }
            Shape::Polygon(vertices) => encloses(vertices, point).then(distance),
        }
    }

    /// Returns disjoint score ranges that cover the area. They begin with those that Redis scans,
    /// which determine the order of unsorted results.
    pub fn score_ranges(&self) -> Ranges {
        let (mut ranges, step) = self.neighbourhood();
        let (low, high) = self.bounds();
        let reaches_edge = low.longitude <= -MAX_LONGITUDE
            || high.longitude >= MAX_LONGITUDE
            || high.latitude >= MAX_LATITUDE;
        let cells = Cell::covering(low, high, step).map(Cell::scores);
        for range in cells.chain(reaches_edge.then_some(EDGE_SCORES)) {
            add_uncovered(range, &mut ranges);
        }
        ranges
    }

    /// Like [`Area::extent`], but right near the poles too. Longitudes may exceed 180 degrees.
    fn bounds(&self) -> (Point, Point) {
        let (low, high, _) = self.extent();
        let angle = |length: f64| length * self.unit_m / EARTH_RADIUS_M;
        let edge = low.latitude.abs().max(high.latitude.abs()).min(MAX_LATITUDE);
        let east = match *self.shape {
            Shape::Circle { .. } => self.reach.longitude,
            Shape::Box { width, .. } => {
                let sine = angle(width / 4.0).min(FRAC_PI_2).sin() / radians(edge).cos();
                2.0 * degrees(sine.min(1.0).asin())
            }
            Shape::Polygon(_) => return (low, high),
        };
        let (longitude, east) = (self.centre.longitude, east.min(MAX_LONGITUDE));
        (
            Point { longitude: longitude - east, ..low },
            Point { longitude: longitude + east, ..high },
        )
    }

    /// Returns the score ranges of up to nine cells around the centre, and their step.
    fn neighbourhood(&self) -> (Ranges, u32) {
        let (low, high, radius_m) = self.extent();
        let mut step = step_for(radius_m, self.centre.latitude);
        let mut middle = Cell::containing(self.centre, step, MAX_LATITUDE);
        let corners = |east, north| middle.moved(east, north).corners();
        let too_small = corners(0, 1).1.latitude < high.latitude
            || corners(0, -1).0.latitude > low.latitude
            || corners(1, 0).1.longitude < high.longitude
            || corners(-1, 0).0.longitude > low.longitude;
        if too_small && step > 1 {
            step -= 1;
            middle = Cell::containing(self.centre, step, MAX_LATITUDE);
        }
        let (from, to) = middle.corners();
        let mut ranges = SmallVec::new();
        for (east, north) in NEIGHBOURS {
            let beyond = (north < 0 && from.latitude < low.latitude)
                || (north > 0 && to.latitude > high.latitude)
                || (east < 0 && from.longitude < low.longitude)
                || (east > 0 && to.longitude > high.longitude);
            // At step 1, opposite neighbours are the same cell.
            if step == 1 || !beyond {
                let scores = middle.moved(east, north).scores();
                if !ranges.contains(&scores) {
                    ranges.push(scores);
                }
            }
        }
        (ranges, step)
    }

    /// Returns the corners of the bounding box, and the radius of an enclosing circle in metres.
    fn extent(&self) -> (Point, Point, f64) {
        let (east, north, radius) = match *self.shape {
            Shape::Circle { radius } => (radius, radius, radius),
            Shape::Box { width, height } => {
                let (east, north) = (width / 2.0, height / 2.0);
                (east, north, (east * east + north * north).sqrt())
            }
            Shape::Polygon(ref vertices) => return self.polygon_extent(vertices),
        };
        let Point { longitude, latitude } = self.centre;
        let north = degrees(north * self.unit_m / EARTH_RADIUS_M);
        // The edge nearer to the pole spans more degrees.
        let edge = if latitude < 0.0 { latitude - north } else { latitude + north };
        let east = degrees(east * self.unit_m / EARTH_RADIUS_M / radians(edge).cos());
        let low = Point { longitude: longitude - east, latitude: latitude - north };
        let high = Point { longitude: longitude + east, latitude: latitude + north };
        (low, high, radius * self.unit_m)
    }

    fn polygon_extent(&self, vertices: &[Point]) -> (Point, Point, f64) {
        let extreme = |pick: fn(f64, f64) -> f64| {
            vertices.iter().fold(vertices[0], |a, b| Point {
                longitude: pick(a.longitude, b.longitude),
                latitude: pick(a.latitude, b.latitude),
            })
        };
        let (low, high) = (extreme(f64::min), extreme(f64::max));
        let (west, east) = (low.longitude, high.longitude);
        let corners =
            [low, high, Point { longitude: west, ..high }, Point { longitude: east, ..low }];
        let distances = corners.map(|corner| self.centre.distance(corner));
        (low, high, distances.into_iter().fold(0.0, f64::max))
    }
}

/// Appends the parts of a range that `ranges` lack.
fn add_uncovered(new: Range<f64>, ranges: &mut Ranges) {
    let mut start = new.start;
    while start < new.end {
        start = match ranges.iter().find(|range| range.contains(&start)) {
            Some(known) => known.end,
            None => {
                let later = ranges.iter().map(|range| range.start).filter(|next| *next > start);
                let end = later.fold(new.end, f64::min);
                ranges.push(start..end);
                end
            }
        };
    }
}

/// Estimates the step at which nine cells cover a circle.
fn step_for(radius_m: f64, latitude: f64) -> u32 {
    const HALF_EQUATOR_M: f64 = 20_037_726.37;
    let spans = (0..32).map(|doublings| radius_m * (1u64 << doublings) as f64);
    let doublings = spans.take_while(|span| *span < HALF_EQUATOR_M).count() as u32;
    // Cells are narrower near the poles.
    let polar = u32::from(latitude.abs() > 66.0) + u32::from(latitude.abs() > 80.0);
    doublings.saturating_sub(1 + polar).clamp(1, MAX_STEP)
}

/// Returns the direction of the sum of the points' unit vectors.
fn mean(points: &[Point]) -> Point {
    let (mut x, mut y, mut z) = (0.0, 0.0, 0.0);
    for point in points {
        let (longitude, latitude) = (radians(point.longitude), radians(point.latitude));
        x += latitude.cos() * longitude.cos();
        y += latitude.cos() * longitude.sin();
        z += latitude.sin();
    }
    let latitude = degrees(f64::atan2(z, f64::sqrt(x * x + y * y)));
    Point { longitude: degrees(f64::atan2(y, x)), latitude }
}

/// Whether a ray from the point to the east crosses an odd number of edges.
fn encloses(vertices: &[Point], point: Point) -> bool {
    let previous = vertices.last().into_iter().chain(vertices);
    let crossed = vertices.iter().zip(previous).filter(|(a, b)| {
        let (east, north) = (b.longitude - a.longitude, b.latitude - a.latitude);
        (a.latitude > point.latitude) != (b.latitude > point.latitude)
            && point.longitude < east * (point.latitude - a.latitude) / north + a.longitude
    });
    crossed.count() % 2 == 1
}
