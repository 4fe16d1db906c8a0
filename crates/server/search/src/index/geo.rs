//! The index of a GEO attribute: points by band of latitude, and in a band by longitude.

use std::collections::BTreeMap;

use super::numbers::sort_key;
use crate::value::parse_number;
use crate::{Budget, Error, args};

/// The radius that Redis's GEO commands use.
const EARTH_RADIUS_M: f64 = 6_372_797.560_856;
const LATITUDE_MAX: f64 = 85.051_128_78;
const BANDS_PER_DEGREE: f64 = 20.0;
/// Widens the scanned box by more than any rounding error.
const MARGIN_DEGREES: f64 = 1e-6;
const ENTRY_BYTES: usize = 72;
const UNITS: [(&str, f64); 4] = [("m", 1.0), ("km", 1000.0), ("mi", 1609.34), ("ft", 0.3048)];

/// A place on the earth, in degrees.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Point {
    pub(crate) longitude: f64,
    pub(crate) latitude: f64,
}

impl Point {
    pub(crate) fn new(longitude: f64, latitude: f64) -> Option<Point> {
        let is_valid = longitude.abs() <= 180.0 && latitude.abs() <= LATITUDE_MAX;
        is_valid.then_some(Point { longitude, latitude })
    }

    /// Parses a longitude and a latitude with a comma or a space between them.
    pub(crate) fn parse(text: &[u8]) -> Option<Point> {
        let mut parts = text.split(|byte| b", ".contains(byte)).filter(|part| !part.is_empty());
        let (longitude, latitude) = (parse_number(parts.next()?)?, parse_number(parts.next()?)?);
        if parts.next().is_some() { None } else { Point::new(longitude, latitude) }
    }

    /// Returns the distance along the surface, by the haversine formula.
    pub(crate) fn distance_m(self, other: Point) -> f64 {
        let haversine = |degrees: f64| (degrees.to_radians() / 2.0).sin().powi(2);
        let scale = self.latitude.to_radians().cos() * other.latitude.to_radians().cos();
        let sum = haversine(self.latitude - other.latitude)
            + scale * haversine(self.longitude - other.longitude);
        2.0 * EARTH_RADIUS_M * sum.sqrt().min(1.0).asin()
    }
}

/// The area of a geographic filter.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Circle {
    centre: Point,
    radius_m: f64,
}

impl Circle {
    pub(crate) fn parse([longitude, latitude, radius, unit]: [&[u8]; 4]) -> Result<Circle, Error> {
        let number = |text| parse_number(text).ok_or_else(|| args::malformed("GeoFilter"));
        let centre = Point::new(number(longitude)?, number(latitude)?)
            .ok_or_else(|| Error::invalid("Invalid GeoFilter lat/lon"))?;
        let unit_m =
            args::lookup(&UNITS, unit).ok_or_else(|| Error::invalid("Invalid GeoFilter unit"))?;
        let radius_m = number(radius)? * unit_m;
        if radius_m <= 0.0 {
            return Err(Error::invalid("Invalid GeoFilter radius"));
        }
        Ok(Circle { centre, radius_m })
    }

    /// Returns the ranges of longitude that contain the circle: two if it crosses 180°.
    fn longitudes(self) -> Vec<(f64, f64)> {
        let angle = self.radius_m / EARTH_RADIUS_M;
        if self.centre.latitude.abs() + angle.to_degrees() >= 89.0 {
            return vec![(-180.0, 180.0)];
        }
        let sine = angle.sin() / self.centre.latitude.to_radians().cos();
        let reach = sine.min(1.0).asin().to_degrees() + MARGIN_DEGREES;
        let (west, east) = (self.centre.longitude - reach, self.centre.longitude + reach);
        let mut ranges = vec![(west, east)];
        if west < -180.0 {
            ranges.push((west + 360.0, 180.0));
        } else if east > 180.0 {
            ranges.push((-180.0, east - 360.0));
        }
        ranges
    }
}

/// The band, the longitude, the document and the latitude, which tells a document's points apart.
type PointKey = (u32, u64, u32, u64);

/// The points of all documents.
#[derive(Default)]
pub(crate) struct GeoIndex {
    points: BTreeMap<PointKey, Point>,
}

impl GeoIndex {
    /// Replaces the points of a document, and returns how many entries changed.
    pub(super) fn update(&mut self, id: u32, old: &[Point], new: &[Point]) -> usize {
        let key = |point: &Point| {
            (band(point.latitude), sort_key(point.longitude), id, sort_key(point.latitude))
        };
        for point in old {
            self.points.remove(&key(point));
        }
        self.points.extend(new.iter().map(|point| (key(point), *point)));
        old.len() + new.len()
    }

    /// Returns a document for each point in `circle`.
    pub(crate) fn within(&self, circle: Circle, budget: &Budget) -> Result<Vec<u32>, Error> {
        let reach = (circle.radius_m / EARTH_RADIUS_M).to_degrees() + MARGIN_DEGREES;
        let bands = band(circle.centre.latitude - reach)..=band(circle.centre.latitude + reach);
        let mut ids = Vec::new();
        for (west, east) in circle.longitudes() {
            for band in bands.clone() {
                budget.spend(5)?;
                let cell =
                    (band, sort_key(west), 0, 0)..=(band, sort_key(east), u32::MAX, u64::MAX);
                for (&(_, _, id, _), &point) in self.points.range(cell) {
                    budget.spend(4)?;
                    if circle.centre.distance_m(point) <= circle.radius_m {
                        ids.push(id);
                    }
                }
            }
        }
        Ok(ids)
    }

    pub(super) fn footprint(&self) -> usize {
        self.points.len() * ENTRY_BYTES
    }
}

fn band(latitude: f64) -> u32 {
    ((latitude.clamp(-90.0, 90.0) + 90.0) * BANDS_PER_DEGREE) as u32
}
