//! Streams under random commands, compared with a naive model, a replica and their own copies.

mod model;

use crate::streams::model::Model;
use crate::support::harness::Store;
use crate::support::streams::lines::Lines;
use crate::support::streams::{FULL, used, without};
use store::command::Expired;
use store::rdb::Vendor;
use store::stream::{Id, NodeLimits, Stream};
use store::thresholds::Thresholds;

/// The abbreviated reply to a line; for an error, its first word.
fn say(store: &mut Store, line: &str) -> String {
    let said = store.show(line);
    if said.starts_with('-') { said.split(' ').next().unwrap_or_default().into() } else { said }
}

/// All of the stream that does not depend on the server that has it.
pub(crate) fn state(store: &mut Store) -> String {
    without(&store.line(FULL).reply, &["radix", "seen-time", "active-time"])
}

#[test]
fn replies_are_those_of_a_naive_model() {
    for seed in 0..30 {
        let (mut store, mut model) = (Store::new(false), Model::default());
        let mut lines = Lines::new(seed);
        store.thresholds.stream_entries = [1, 3, 100][seed as usize % 3];
        for step in 0..3000 {
            store.now += step % 3;
            let line = lines.plain();
            assert_eq!(say(&mut store, &line), model.say(&line, store.now), "{seed}: {line}");
        }
    }
}

#[test]
fn a_replica_with_another_clock_and_node_size_has_the_same_stream() {
    for seed in 0..30 {
        let (mut primary, mut replica) = (used(seed, 0), Store::new(false));
        (replica.now, replica.expired) = (primary.now + 99_000, Expired::Ignore);
        let mut lines = Lines::new(seed);
        for step in 0..1000 {
            primary.now += 1;
            let line = if step == 990 {
                "xadd s * a b".into()
            } else if seed % 2 == 0 {
                lines.any()
            } else {
                lines.newest()
            };
            primary.replicate(&line, &mut replica);
            if step % 20 == 19 {
                assert_eq!(state(&mut replica), state(&mut primary), "{seed}: {line}");
                primary.assert_no_difference(&replica, &line);
            }
        }
    }
}

#[test]
fn a_copy_stays_what_it_was_and_memory_is_accounted_for() {
    for seed in 0..20 {
        let (mut store, mut lines) = (used(seed, 1000), Lines::new(seed + 100));
        let before = state(&mut store);
        store.line("copy s copy");
        (0..1000).for_each(|_| drop(store.line(&lines.newest())));
        store.line("rename copy s");
        store.keyspace.take_dropped().free(&mut || {});
        assert_eq!(state(&mut store), before, "{seed}");
        let entry = store.keyspace.find(0, b"s").expect("it is there");
        let stream = Stream::of(entry.view()).expect("a stream").clone();
        drop(store);
        assert_eq!(stream.footprint(), stream.free(&mut || {}), "{seed}");
    }
}

#[test]
fn a_write_during_a_snapshot_copies_a_few_kib() {
    let mut stream = Stream::default();
    let limits = NodeLimits::of(&Thresholds::default());
    (1..=999_950).for_each(|ms| stream.log.push(Id { ms, seq: 0 }, &[b"field", b"value"], limits));
    let mut store = Store::new(false);
    let value = store::value::NewEntryValue::Large(store::value::Large::Stream(Box::new(stream)));
    let hash = store.keyspace.hash(b"s");
    store.keyspace.edit(Default::default(), hash, b"s").put(value, None);
    store.line("xgroup create s g 0");
    store.line("xreadgroup group g c count 100000 streams s >");
    store.keyspace.start_snapshot();
    for line in ["xadd s * a b", "xdel s 500000", "xtrim s minid 9", "xack s g 50000"] {
        let before = store.keyspace.snapshot().copied();
        store.line(line);
        let copied = store.keyspace.snapshot().copied() - before;
        assert!((500..16 << 10).contains(&copied), "{line} copies {copied} bytes");
    }
}

/// The stream is large enough to be written in many pieces.
#[test]
fn a_long_stream_is_written_in_pieces_in_both_forms() {
    let mut store = Store::new(false);
    (1..40_000).for_each(|n| drop(store.line(&format!("xadd s {n} field {n:032}"))));
    for group in ["g", "h"] {
        store.line(&format!("xgroup create s {group} 0"));
        for (name, count) in [("a", 1), ("b", 30_000), ("c", 0), ("idle", 1)] {
            store.line(&format!("xreadgroup group {group} {name} count {count} streams s >"));
        }
    }
    store.line("xgroup create empty g $ mkstream");
    let (mut restored, mut replayed) = (Store::new(false), Store::new(false));
    restored.run(&[b"restore", b"s", b"0", &store.dump(b"s")]);
    replayed.replay_aof_of(&mut store);
    let whole = state(&mut store);
    assert!(state(&mut restored) == whole && state(&mut replayed) == whole);
    assert_eq!(replayed.say("xinfo stream empty full"), store.say("xinfo stream empty full"));
}

/// A store with released entries, idempotent IDs and limits of its own, in many pieces.
fn extended(seed: u64) -> Store {
    let (mut store, mut lines) = (used(seed, 0), Lines::new(seed));
    (0..1500).for_each(|_| drop(store.line(&lines.newest())));
    store.line("xcfgset s idmp-maxsize 700");
    store.line("xgroup create s last $");
    for n in 0..2000 {
        let id = say(&mut store, &format!("xadd s idmp p{} i{n} * a b", n % 2));
        store.line(&format!("xnack s last fail ids 1 {id} force"));
    }
    store
}

#[test]
fn payloads_and_aof_commands_keep_released_entries_and_idempotent_ids() {
    let claim = "xreadgroup group g c claim 1000000000000 streams s >";
    for seed in 0..6 {
        let (mut store, mut restored, mut replayed) = (extended(seed), used(0, 0), used(0, 0));
        restored.run(&[b"restore", b"s", b"0", &store.dump(b"s")]);
        replayed.replay_aof_of(&mut store);
        assert!(state(&mut restored) == state(&mut store), "{seed}");
        let lines = [claim, "xadd s idmp p1 i1999 * a b", "xpending s last - + 9999"];
        for (line, expected) in lines.map(|line| (line, store.say(line))) {
            assert!(restored.say(line) == expected && replayed.say(line) == expected, "{line}");
        }
    }
}

#[test]
fn for_valkey_released_entries_get_a_consumer() {
    let (mut store, mut copy) = (extended(0), Store::new(false));
    store.line("xgroup createconsumer s last released");
    store.thresholds.rdb.vendor = Vendor::Valkey;
    let payload = store.dump(b"s");
    assert_eq!((payload[0], payload[payload.len() - 10]), (19, 10), "the type and the version");
    copy.run(&[b"restore", b"s", b"0", &payload]);
    assert!(say(&mut copy, "xpending s last").ends_with("[[released_ 2000]]]"));
}

#[test]
fn an_idempotent_id_is_remembered_up_to_its_limits() {
    let mut store = Store::new(false);
    store.thresholds.stream_idmp.max_size = 2;
    let mut add = |line: &str| say(&mut store, &format!("xadd s {line}"));
    let (first, auto) = (add("idmp p 1 * a b"), add("idmpauto p * a 1 b 2"));
    assert_eq!([add("idmp p 1 * c d"), add("idmpauto p * b 2 a 1")], [&*first, &*auto]);
    assert_ne!(add("idmp other 1 * a b"), first);
    let third = add("idmp p 3 * a b");
    assert_ne!(add("idmp p 1 * a b"), first, "it was the oldest of three");
    store.now += 99_999;
    assert_eq!(say(&mut store, "xadd s idmp p 3 * a b"), third);
    assert!(store.keyspace.extensions().stream_state);
    store.now += 1;
    store.keyspace.expire_cycle(store.now, u32::MAX, |_, _, _| {});
    assert!(!store.keyspace.extensions().stream_state);
    assert_ne!(say(&mut store, "xadd s idmp p 3 * a b"), third);
    // Redis propagates a duplicate as it came.
    store.expired = Expired::Ignore;
    store.line("xadd s idmp p forgotten * a b");
    assert_eq!(say(&mut store, "xlen s"), ":6");
}

#[test]
fn only_entry_changes_trigger_watch() {
    let mut store = Store::new(false);
    store.line("xadd s 1 a b");
    store.keyspace.watch(0, b"s");
    for line in
        ["xgroup create s g 0", "xreadgroup group g c streams s >", "xdel s 9", "xadd s 1 a b"]
    {
        store.line(line);
        assert_eq!(store.keyspace.touched(0, b"s"), 0, "{line}");
    }
    store.line("xdel s 1");
    assert_eq!(store.keyspace.touched(0, b"s"), 1);
}
