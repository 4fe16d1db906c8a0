//! Geospatial searches compared with measuring the distance to every member.

use crate::support::harness::Store;
use store::geo::{Point, partial_sort};
use store::random::Random;

#[test]
fn a_search_misses_nothing_near_the_poles_and_on_the_edges() {
    let (mut random, mut store, mut model) = (Random::new(2), Store::new(false), Vec::new());
    let mut point = || {
        let mut near = |max: f64| {
            let share = [1.0, 0.999, 0.9, 0.0][random.below(4) as usize];
            let sign = [1.0, -1.0][random.below(2) as usize];
            sign * max * (share + (1.0 - share) * random.below(1000) as f64 / 1000.0)
        };
        Point { longitude: near(180.0), latitude: near(85.051_128_78) }
    };
    for member in 0..600 {
        let at = point();
        assert_eq!(
            store.show(&format!("geoadd k {} {} {member}", at.longitude, at.latitude)),
            ":1"
        );
        model.push(Point::from_score(at.score() as f64));
    }
    for round in 0..2000 {
        let (centre, size) = (point(), 1000.0 * 1.1f64.powi(round % 110));
        let in_box = |at: &&Point| {
            let on_axis = Point { longitude: centre.longitude, ..**at };
            on_axis.distance(centre) <= size / 2.0 && at.distance(on_axis) <= size
        };
        let in_circle = model.iter().filter(|at| centre.distance(**at) <= size).count();
        for (shape, count) in [
            (format!("byradius {size}"), in_circle),
            (format!("bybox {} {size}", 2.0 * size), model.iter().filter(in_box).count()),
        ] {
            let Point { longitude, latitude } = centre;
            let line = format!("geosearchstore out k fromlonlat {longitude} {latitude} {shape} m");
            assert_eq!(store.show(&line), format!(":{count}"), "{line}");
        }
    }
}

#[test]
fn a_search_finds_the_nearest_members_within_the_radius() {
    let mut random = Random::new(1);
    // Packed and large; in Sicily, across the antimeridian, and far north.
    for (members, west, south) in [(100, 13.0, 38.0), (500, 179.0, -1.0), (500, -1.0, 82.0)] {
        let mut point = || {
            let [east, north] = [(); 2].map(|()| random.below(2_000_000) as f64 / 1e6);
            Point { longitude: (west + east + 180.0) % 360.0 - 180.0, latitude: south + north }
        };
        let (mut store, mut model) = (Store::new(false), Vec::new());
        for member in 0..members {
            let at = point();
            store.line(&format!("geoadd k {} {} m{member}", at.longitude, at.latitude));
            let stored = Point::from_score(at.score() as f64);
            assert!(stored.distance(at) < 1.0);
            model.push((format!("m{member}"), stored));
        }
        for radius in (1..40).map(|step| f64::from(step * step * 100)) {
            let centre = point();
            model.sort_by(|a, b| centre.distance(a.1).total_cmp(&centre.distance(b.1)));
            let inside = model.iter().filter(|(_, at)| centre.distance(*at) <= radius).take(60);
            let Point { longitude, latitude } = centre;
            let area = format!("fromlonlat {longitude} {latitude} byradius {radius} m");
            let reply = store.say(&format!("geosearch k {area} count 60"));
            let found: Vec<_> = reply.lines().filter(|line| line.starts_with('m')).collect();
            assert_eq!(found, inside.map(|(name, _)| name).collect::<Vec<_>>(), "{area}");
        }
    }
}

#[test]
fn a_partial_sort_orders_the_front_and_loses_nothing() {
    let mut random = Random::new(1);
    for len in 1..200 {
        let mut items: Vec<_> = (0..len).map(|_| random.below(1 + len / 2) as u32).collect();
        let (mut sorted, count) = (items.clone(), 1 + random.below(len) as usize);
        sorted.sort_unstable();
        partial_sort(&mut items, count, |item| f64::from(*item));
        items[count..].sort_unstable();
        assert_eq!(items, sorted);
    }
}
