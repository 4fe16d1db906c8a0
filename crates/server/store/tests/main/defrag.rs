//! Active defragmentation moves allocations and changes nothing else.

use crate::support::harness::Store;
use store::defrag::{DefragCounts, DefragPass};
use store::value::View;

const READS: [&str; 8] = [
    "lrange list 0 -1",
    "smembers set",
    "hgetall hash",
    "hgetall expiring",
    "hgetall small",
    "zrange zset 0 -1 withscores",
    "xrange stream - +",
    "get big",
];

fn add(store: &mut Store, n: usize) {
    let long = "x".repeat(n % 7 * 100);
    for line in [
        format!("rpush list element:{n}{long}"),
        format!("sadd set member:{n}"),
        format!("hset hash field:{n} v{long}"),
        format!("hsetex expiring pxat 99999999999999 fields 1 field:{n} v"),
        format!("zadd zset {n} member:{n}"),
        format!("xadd stream {}-0 field {n}", n + 1),
        format!("set key:{n} value pxat 99999999999999"),
    ] {
        assert!(!store.say(&line).starts_with('-'), "{line}");
    }
}

fn filled(slotted: bool) -> Store {
    let mut store = Store::new(slotted);
    (0..5000).for_each(|n| add(&mut store, n));
    store.line("hsetex small pxat 99999999999999 fields 1 field v");
    store.line(&format!("set big {}", "x".repeat(5000)));
    store
}

/// The address of each value of the large hash.
fn addresses(store: &Store) -> Vec<*const u8> {
    let (entry, mut all) = (store.keyspace.find(0, b"hash").unwrap(), Vec::new());
    let View::Large(store::value::Large::Hash(map)) = entry.view() else { panic!("not large") };
    assert_eq!(map.footprint(), map.recounted());
    map.each(|item| all.push(item.value.as_ptr()));
    all
}

#[test]
fn a_pass_moves_every_key_and_every_field() {
    for slotted in [false, true] {
        let (mut store, mut counts) = (filled(slotted), DefragCounts::default());
        let before = addresses(&store);
        assert!(DefragPass::default().advance(&mut store.keyspace, u32::MAX, &mut counts));
        assert_eq!((counts.key_hits, counts.misses), (5008, 0));
        assert!(before.iter().zip(addresses(&store)).all(|(old, new)| *old != new));
    }
}

#[test]
fn data_that_changes_or_is_shared_during_a_pass_stays_correct() {
    for slotted in [false, true] {
        let mut stores = [filled(slotted), filled(slotted)];
        let (mut pass, mut counts) = (DefragPass::default(), DefragCounts::default());
        stores[0].keyspace.start_snapshot();
        let mut n = 5000;
        while !pass.advance(&mut stores[0].keyspace, 10, &mut counts) {
            for store in &mut stores {
                add(store, n);
                store.line("lpop list");
                store.line(&format!("del key:{}", n - 5000));
            }
            n += 1;
        }
        assert_eq!(stores[0].keyspace.walk_snapshot(u32::MAX), Ok(()));
        for line in
            READS.into_iter().map(String::from).chain((0..n).map(|n| format!("get key:{n}")))
        {
            assert!(stores[0].say(&line) == stores[1].say(&line), "{line}");
        }
        let volatile =
            stores[0].keyspace.tables(0).filter_map(|(_, table)| table.random_volatile(7 << 60));
        assert!(volatile.into_iter().all(|entry| entry.key().starts_with(b"key:")));
    }
}
