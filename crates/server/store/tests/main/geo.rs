//! Geospatial searches compared with measuring the distance to every member.

use crate::support::harness::Store;
use store::geo::{Point, partial_sort};
use store::random::Random;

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
