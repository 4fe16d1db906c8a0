//! Compares the indexes with a scan of the same vectors.

use std::collections::BTreeMap;
use std::sync::Arc;

use fearless_simd::Level;
use proptest::prelude::*;

use crate::space::Space;
use crate::{Algorithm, Element, Error, Index, Metric, Neighbour, Options, quantised};

const HNSW: Algorithm = Algorithm::Hnsw { m: 6, ef_construction: 24 };
const METRICS: [Metric; 3] = [Metric::L2, Metric::InnerProduct, Metric::Cosine];
const ELEMENTS: [Element; 6] = [
    Element::Float32,
    Element::Float64,
    Element::Float16,
    Element::BFloat16,
    Element::Int8,
    Element::Uint8,
];

/// An index, and the vectors that it should hold.
struct Fixture {
    options: Options,
    index: Index,
    vectors: BTreeMap<u32, Vec<Arc<[u8]>>>,
    random: u64,
}

impl Fixture {
    fn new(options: Options) -> Fixture {
        Fixture { options, index: Index::new(options, 1), vectors: BTreeMap::new(), random: 7 }
    }

    fn hnsw(dimensions: usize, metric: Metric) -> Fixture {
        Fixture::new(Options { element: Element::Float32, dimensions, metric, algorithm: HNSW })
    }

    /// Returns a number from 0 to 1.
    fn random(&mut self) -> f64 {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.random >> 32) as f64 / 2f64.powi(32)
    }

    /// Returns a vector whose coordinates are within `spread` of `centre`.
    fn random_vector(&mut self, centre: f64, spread: f64) -> Arc<[u8]> {
        let mut bytes = Vec::new();
        for _ in 0..self.options.dimensions {
            let value = centre + spread * (2.0 * self.random() - 1.0);
            self.options.element.encode(value, &mut bytes);
        }
        bytes.into()
    }

    fn add(&mut self, id: u32, vector: Arc<[u8]>) {
        self.index.add(id, vector.clone()).unwrap();
        self.vectors.entry(id).or_default().push(vector);
    }

    fn add_random(&mut self, ids: impl Iterator<Item = u32>, centre: f64, spread: f64) {
        for id in ids {
            let vector = self.random_vector(centre, spread);
            self.add(id, vector);
        }
    }

    fn remove(&mut self, id: u32) {
        self.index.remove(id);
        self.vectors.remove(&id);
    }

    fn settle(&mut self) {
        assert!(!self.index.maintain(u64::MAX));
    }

    /// Returns all IDs in the order of their distance.
    fn scan(&self, query: &[u8]) -> Vec<Neighbour> {
        let space = Space::new(self.options);
        let query = space.point(query).unwrap();
        let measure = |vector: &Arc<[u8]>| space.distance(query, space.point(vector).unwrap());
        let mut all = Vec::new();
        for (&id, vectors) in &self.vectors {
            let distance = vectors.iter().map(measure).fold(f64::INFINITY, f64::min);
            all.push(Neighbour { id, distance });
        }
        all.sort_by(|left, right| left.distance.total_cmp(&right.distance));
        all
    }

    fn nearest(&self, query: &[u8], k: usize) -> Vec<Neighbour> {
        self.index.nearest(query, k, 24, None, &mut { u64::MAX }).unwrap()
    }

    /// Returns the share of the 10 nearest IDs that searches find.
    fn recall(&mut self, centre: f64, spread: f64) -> f64 {
        let mut hits = 0;
        for _ in 0..20 {
            let query = self.random_vector(centre, spread);
            let tenth = self.scan(&query)[9].distance;
            hits += self.nearest(&query, 10).iter().filter(|found| found.distance <= tenth).count();
        }
        hits as f64 / 200.0
    }
}

#[test]
fn distances_follow_their_definitions_on_every_instruction_set() {
    for (element, metric) in
        ELEMENTS.into_iter().flat_map(|element| METRICS.map(|metric| (element, metric)))
    {
        let options = Options { element, dimensions: 107, metric, algorithm: Algorithm::Flat };
        let mut fixture = Fixture::new(options);
        let vectors = [(); 2].map(|()| fixture.random_vector(20.0, 100.0));
        let [left, right] = vectors.each_ref().map(|vector| element.decode_all(vector));
        let dot = |left: &[f64], right: &[f64]| -> f64 {
            left.iter().zip(right).map(|(left, right)| left * right).sum()
        };
        let (product, lengths) = (dot(&left, &right), [dot(&left, &left), dot(&right, &right)]);
        let expected = match metric {
            Metric::L2 => lengths[0] + lengths[1] - 2.0 * product,
            Metric::InnerProduct => 1.0 - product,
            Metric::Cosine => 1.0 - product / (lengths[0] * lengths[1]).sqrt(),
        };
        let [best, baseline] = [Level::new(), Level::baseline()].map(|simd| {
            let space = Space { simd, ..Space::new(options) };
            let points = vectors.each_ref().map(|vector| space.point(vector).unwrap());
            let codes = points.map(|point| quantised::encode(&space, point));
            let estimate = quantised::estimate(&space, &codes[0], &codes[1]).unwrap();
            (space.distance(points[0], points[1]), estimate)
        });
        assert_eq!(best, baseline);
        assert!((best.0 / expected - 1.0).abs() < 1e-6, "{options:?}");
        assert!((best.1 / expected - 1.0).abs() < 0.05, "{options:?}");
    }
}

#[test]
fn invalid_vectors_are_refused() {
    let mut fixture = Fixture::hnsw(2, Metric::Cosine);
    assert_eq!(fixture.index.check(&[0; 7]), Err(Error::WrongSize { expected: 8, actual: 7 }));
    for value in [f64::NAN, f64::NEG_INFINITY, 1e39] {
        let vector = fixture.random_vector(value, 0.0);
        assert_eq!(fixture.index.within(&vector, 1.0, 0.0, &mut 99), Err(Error::NotFinite));
        assert_eq!(fixture.index.add(0, vector), Err(Error::NotFinite));
    }
    assert!(fixture.index.is_empty());
}

#[test]
fn extreme_vectors_have_distances() {
    for metric in METRICS {
        let mut fixture = Fixture::hnsw(3, metric);
        for (first, size) in [(0, 0.0), (80, 1e-42), (160, 3e38)] {
            fixture.add_random(first..first + 80, 0.0, size);
        }
        fixture.settle();
        for vectors in fixture.vectors.values().step_by(40) {
            let found = fixture.nearest(&vectors[0], 5);
            assert!(found.len() == 5 && found.iter().all(|found| found.distance.is_finite()));
        }
    }
}

#[test]
fn the_graph_finds_most_neighbours_in_fewer_steps_than_a_scan() {
    for metric in METRICS {
        let mut fixture = Fixture::hnsw(8, metric);
        fixture.add_random(0..1200, 0.0, 1.0);
        let query = fixture.random_vector(0.0, 1.0);
        assert_eq!(fixture.index.nearest(&query, 5, 5, None, &mut 1200), Err(Error::OutOfSteps));
        fixture.settle();
        assert!(fixture.index.nearest(&query, 5, 5, None, &mut 1200).is_ok());
        assert_eq!(fixture.index.nearest(&query, 5, 5, None, &mut 50), Err(Error::OutOfSteps));
        assert!(fixture.recall(0.0, 1.0) > 0.93, "{metric:?}");

        let expected = &fixture.scan(&query)[..60];
        let found = fixture.index.within(&query, expected[59].distance, 0.01, &mut 3000).unwrap();
        assert!(found.len() >= 57 && found.iter().all(|found| expected.contains(found)));
    }
}

#[test]
fn vectors_that_quantise_alike_are_still_told_apart() {
    let mut fixture = Fixture::hnsw(4, Metric::L2);
    fixture.add_random(0..800, 1000.0, 1.0);
    fixture.settle();
    assert!(fixture.recall(1000.0, 1.0) > 0.95);
    assert!(fixture.recall(0.0, 1000.0) > 0.95);
}

#[test]
fn copies_of_a_vector_do_not_trap_a_search() {
    let mut fixture = Fixture::hnsw(4, Metric::L2);
    let copy = fixture.random_vector(0.0, 0.0);
    for id in 0..500 {
        fixture.add(2 * id, copy.to_vec().into());
        fixture.add_random([2 * id + 1].into_iter(), 0.0, 1.0);
    }
    fixture.settle();
    assert_eq!(fixture.nearest(&copy, 300), fixture.scan(&copy)[..300]);
    assert!(fixture.recall(0.0, 1.0) > 0.95);
}

#[test]
fn rewriting_a_vector_causes_no_work() {
    let mut fixture = Fixture::hnsw(4, Metric::L2);
    fixture.add_random(0..20, 0.0, 1.0);
    fixture.settle();
    let vector = fixture.vectors[&3][0].clone();
    fixture.remove(3);
    fixture.add(3, vector.to_vec().into());
    assert!(!fixture.index.has_work());
    assert_eq!(Arc::strong_count(&vector), 1);
}

#[test]
fn churn_keeps_memory_and_recall_bounded() {
    let mut fixture = Fixture::hnsw(6, Metric::L2);
    fixture.add_random(0..400, 0.0, 1.0);
    fixture.settle();
    let footprint = fixture.index.footprint();
    for _ in 0..2400 {
        let id = (fixture.random() * 400.0) as u32;
        fixture.remove(id);
        fixture.add_random([id].into_iter(), 0.0, 1.0);
        fixture.index.maintain(1500);
    }
    assert!(fixture.index.footprint() < 3 * footprint);
    fixture.settle();
    assert!(fixture.recall(0.0, 1.0) > 0.95);

    for remaining in [150, 20, 0] {
        for id in remaining..400 {
            fixture.remove(id);
        }
        fixture.settle();
        assert!(remaining == 0 || fixture.recall(0.0, 1.0) > 0.95);
    }
    assert_eq!(fixture.index.footprint(), 0);
}

#[derive(Clone, Debug)]
enum Change {
    Add { first: u32, count: u32, spread: f64 },
    Remove { first: u32, count: u32 },
    Maintain(u64),
}

fn change() -> impl Strategy<Value = Change> {
    let spread = prop::sample::select(&[0.0, 1.0, 60.0, 60.0][..]);
    prop_oneof![
        2 => (0..200u32, 1..250u32, spread)
            .prop_map(|(first, count, spread)| Change::Add { first, count, spread }),
        2 => (0..200u32, 1..250u32).prop_map(|(first, count)| Change::Remove { first, count }),
        3 => (0..21u32).prop_map(|bits| Change::Maintain(1u64 << bits)),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn searches_agree_with_a_scan_after_any_changes(
        element in prop::sample::select(&ELEMENTS[..]),
        metric in prop::sample::select(&METRICS[..]),
        is_flat in prop::bool::weighted(0.25),
        changes in prop::collection::vec((change(), 0..40usize, 1..40u32), 1..16),
    ) {
        let algorithm = if is_flat { Algorithm::Flat } else { HNSW };
        let mut fixture = Fixture::new(Options { element, dimensions: 3, metric, algorithm });
        for (change, k, divisor) in changes {
            match change {
                Change::Add { first, count, spread } => {
                    fixture.add_random(first..first + count, 30.0, spread);
                }
                Change::Remove { first, count } => {
                    for id in first..first + count {
                        fixture.remove(id);
                    }
                }
                Change::Maintain(steps) => drop(fixture.index.maintain(steps)),
            }
            check_searches(&mut fixture, k, divisor);
        }
    }
}

/// The filter allows the IDs that are multiples of `divisor`.
fn check_searches(fixture: &mut Fixture, k: usize, divisor: u32) {
    let query = fixture.random_vector(30.0, 60.0);
    let (index, steps) = (&fixture.index, &mut { u64::MAX });
    assert_eq!(index.len(), fixture.vectors.values().map(Vec::len).sum());
    let all = fixture.scan(&query);
    let is_allowed = |id: u32| id.is_multiple_of(divisor);
    let allowed: Vec<_> = all.iter().copied().filter(|found| is_allowed(found.id)).collect();
    let expected = &allowed[..k.min(allowed.len())];
    let ids = &mut (0..500).filter(|&id| is_allowed(id));
    assert_eq!(index.nearest_among(&query, k, ids, steps).unwrap(), expected);

    let radius = all.get(k).map_or(0.5, |found| found.distance);
    let inside = &all[..all.partition_point(|found| found.distance <= radius)];
    let searches = [
        (index.nearest(&query, k, 10, Some(&is_allowed), steps), expected, &allowed[..]),
        (index.nearest(&query, k, 10, None, steps), &all[..k.min(all.len())], &all[..]),
        (index.within(&query, radius, 0.01, steps), inside, inside),
    ];
    for (position, (found, expected, eligible)) in searches.into_iter().enumerate() {
        let found = found.unwrap();
        assert!(fixture.options.algorithm != Algorithm::Flat || found == expected);
        assert!(position == 2 || found.len() == expected.len());
        assert!(found.is_sorted_by_key(|found| (found.distance, found.id)));
        assert!(found.iter().all(|found| eligible.contains(found)), "{found:?}");
    }
}
