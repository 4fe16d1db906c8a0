//! The shared map against a naive one.

use proptest::prelude::*;
use std::collections::BTreeMap;
use store::map::Map;
use store::table::Hasher;

#[derive(Clone, Debug)]
enum Step {
    Put(u16, usize),
    Remove(u16),
    /// Keeps a clone, to be compared at the end.
    Clone,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let len = prop_oneof![8 => 0usize..40, 1 => 120usize..140, 1 => 400usize..3000];
    let step = prop_oneof![
        6 => (0u16..600, len).prop_map(|(key, len)| Step::Put(key, len)),
        3 => (0u16..600).prop_map(Step::Remove),
        1 => Just(Step::Clone),
    ];
    prop::collection::vec(step, 0..1500)
}

fn key(n: u16) -> Vec<u8> {
    // Some keys are long, on their own or with any value.
    let pad = [0, 0, 0, 3, 150, 700][usize::from(n % 6)];
    format!("{n}{}", "k".repeat(pad)).into_bytes()
}

fn check(map: &Map, model: &BTreeMap<Vec<u8>, Vec<u8>>) {
    let mut found = BTreeMap::new();
    map.each(|item| {
        assert!(found.insert(item.key.to_vec(), item.value.to_vec()).is_none(), "met twice");
    });
    assert_eq!((map.len(), &found), (model.len(), model));
}

fn hasher() -> Hasher {
    Hasher::new([7; 16])
}

/// A map in which the numbers below `count` have this value.
fn numbers(count: u32, value: &[u8]) -> Map {
    let (hasher, mut map) = (hasher(), Map::default());
    for key in (0..count).map(u32::to_le_bytes) {
        map.put(hasher, (hasher.hash(&key), &key), value, None);
    }
    map
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn a_map_matches_the_model_and_its_clones_do_not_change(steps in steps()) {
        let hasher = hasher();
        let (mut map, mut model) = (Map::default(), BTreeMap::new());
        let mut clones = vec![];
        for (time, step) in steps.into_iter().enumerate() {
            match step {
                Step::Put(n, len) => {
                    let (key, value) = (key(n), vec![time as u8; len]);
                    let new = map.put(hasher, (hasher.hash(&key), &key), &value, None);
                    assert_eq!(new, model.insert(key, value).is_none());
                }
                Step::Remove(n) => {
                    let key = key(n);
                    let removed = map.remove(hasher, hasher.hash(&key), &key);
                    assert_eq!(removed, model.remove(&key).is_some());
                }
                Step::Clone => clones.push((map.clone(), model.clone())),
            }
            assert_eq!(map.len(), model.len());
        }
        for n in 0..600 {
            let key = key(n);
            let item = map.get(hasher.hash(&key), &key);
            assert_eq!(item.map(|item| item.value), model.get(&key).map(Vec::as_slice));
            let same = map.by_hash(hasher.hash(&key), &hasher);
            assert_eq!(same.map(|item| item.key), item.map(|item| item.key));
        }
        check(&map, &model);
        for (map, model) in &clones {
            check(map, model);
        }
        let rebuilt = map.recounted();
        assert_eq!(map.footprint(), rebuilt);
        for (clone, _) in clones {
            clone.free(&mut || {});
        }
        assert_eq!(map.free(&mut || {}), rebuilt, "the last one frees all that is left");
    }
}

#[test]
fn a_scan_misses_nothing_that_stays_while_the_map_grows_and_shrinks() {
    let hasher = hasher();
    let mut map = Map::default();
    let name = |n: u32| n.to_string().into_bytes();
    let put = |map: &mut Map, n: u32| {
        let key = name(n);
        map.put(hasher, (hasher.hash(&key), &key), b"", None);
    };
    (0..5000).for_each(|n| put(&mut map, n));
    for (added, removed) in [(0, 0), (20_000, 0), (0, 4000), (9000, 4000)] {
        let mut map = map.clone();
        let (mut seen, mut position, mut round) = (std::collections::BTreeSet::new(), 0, 0);
        loop {
            position = map.scan(position, |item| {
                seen.insert(item.key.to_vec());
            });
            if position == 0 {
                break;
            }
            round += 1;
            // All that is added or removed goes in a few rounds of the scan.
            if round == 20 {
                (5000..5000 + added).for_each(|n| put(&mut map, n));
            }
            if round == 40 {
                for n in (1000..1000 + removed).chain(5000..5000 + added) {
                    let key = name(n);
                    map.remove(hasher, hasher.hash(&key), &key);
                }
            }
        }
        let stayed = (0..1000).chain(1000 + removed..5000);
        assert!(stayed.clone().all(|n| seen.contains(&name(n))), "with {added} and {removed}");
    }
}

#[test]
fn random_elements_are_uniformly_distributed() {
    let map = numbers(2000, b"");
    let mut rng = machine::Rng::new(12345);
    let mut counts = vec![0u32; 2000];
    for _ in 0..400_000 {
        let item = map.random(|| rng.next_u64()).unwrap();
        counts[u32::from_le_bytes(item.key.try_into().unwrap()) as usize] += 1;
    }
    // Chi-square with 1999 degrees of freedom: 2250 is four standard deviations above the mean.
    let chi: f64 = counts.iter().map(|&n| (f64::from(n) - 200.0).powi(2) / 200.0).sum();
    assert!(chi < 2250.0, "{chi}");
}

#[test]
fn an_untouched_map_accounts_for_what_it_takes() {
    let map = Map::default();
    assert!(map.footprint() > 0);
    assert_eq!(map.footprint(), map.recounted());
    assert_eq!(map.clone().free(&mut || {}), 0, "the other one has it");
}

#[test]
fn freeing_a_large_map_yields_to_other_work() {
    let mut pauses = 0;
    numbers(20_000, b"value").free(&mut || pauses += 1);
    assert!(pauses > 5, "{pauses}");
}

#[test]
fn an_emptied_map_gives_its_memory_back() {
    let (hasher, mut map) = (hasher(), numbers(20_000, b"value"));
    assert!(map.footprint() > 20_000 * 11);
    for key in (5..20_000u32).map(u32::to_le_bytes) {
        assert!(map.remove(hasher, hasher.hash(&key), &key));
    }
    assert_eq!(map.len(), 5);
    assert!(map.footprint() < 1000, "{}", map.footprint());
}

#[test]
fn the_leaves_of_a_growing_map_do_not_split_together() {
    for count in (20_000..40_000).step_by(2500) {
        let (map, mut leaves, mut position) = (numbers(count, b""), 1, 0);
        while let next @ 1.. = map.scan(position, |_| {}) {
            (leaves, position) = (leaves + 1, next);
        }
        assert!((42..=47).contains(&(count / leaves)), "{count} elements in {leaves} leaves");
    }
}
