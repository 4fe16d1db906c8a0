//! HyperLogLogs compared with an exact set, and malformed ones.

use crate::support::harness::Store;
use std::collections::BTreeSet;
use store::random::Random;

fn value(store: &Store, key: &[u8]) -> Vec<u8> {
    store.keyspace.find(0, key).map(|entry| entry.view().to_vec()).unwrap_or_default()
}

#[test]
fn estimates_follow_an_exact_set_in_both_encodings() {
    let (mut store, mut random, mut model) = (Store::new(false), Random::new(1), BTreeSet::new());
    let mut encodings = BTreeSet::new();
    for round in 0..60 {
        let elements: Vec<_> = (0..=round * 5).map(|_| random.below(20_000).to_string()).collect();
        store.line(&format!("pfadd all {}", elements.join(" ")));
        store.line(&format!("pfadd part{} {}", round % 2, elements.join(" ")));
        model.extend(elements);
        let count = store.say("pfcount all");
        let estimate: usize = count[1..].trim().parse().expect("an integer");
        assert!(estimate.abs_diff(model.len()) <= 1 + model.len() / 40, "{estimate}");
        store.line(["pfdebug simd on", "pfdebug simd off"][round / 2 % 2]);
        store.line("pfmerge merged part0 part1");
        assert_eq!(store.say("pfcount merged"), count);
        assert_eq!(store.say("pfcount part0 part1"), count);
        encodings.insert(store.say("pfdebug encoding all"));
    }
    assert_eq!(encodings.len(), 2);
    assert_eq!(store.say("pfselftest"), "+OK\r\n");
}

#[test]
fn pfcount_is_propagated_only_if_it_refreshes_the_cache() {
    let mut store = Store::new(false);
    store.line("pfadd k a b");
    assert_eq!(store.line("pfcount k").effects, ["pfcount k"]);
    assert_eq!(store.line("pfcount k").changes, 0);
}

#[test]
fn malformed_values_cause_no_panic_and_no_divergence() {
    let (mut store, mut replica, mut random) =
        (Store::new(false), Store::new(false), Random::new(1));
    store.line("pfadd valid a b c d e f g h i j");
    let (valid, mut rejected) = (value(&store, b"valid"), 0);
    for _ in 0..300 {
        let mut bytes = valid.clone();
        let at = random.below(bytes.len() as u64) as usize;
        match random.below(4) {
            0 => bytes.truncate(at),
            1 => bytes.resize([at + 50, 5000, 12_304, 70_000][at % 4], random.number() as u8),
            _ => bytes[at] = random.number() as u8,
        }
        for store in [&mut store, &mut replica] {
            store.run(&[b"set", b"k", &bytes]);
        }
        let writes = ["pfadd k 1 2 3 4 5 6", "pfcount k", "pfmerge k", "pfdebug todense k"];
        for line in ["pfdebug decode k", "pfcount k valid"].into_iter().chain(writes) {
            let outcome = store.line(line);
            rejected += u32::from(outcome.reply.starts_with(b"-INVALIDOBJ"));
            replica.apply(&outcome.effects);
            assert!(value(&store, b"k") == value(&replica, b"k"), "{line}");
        }
    }
    assert!(rejected > 300, "{rejected}");
}
