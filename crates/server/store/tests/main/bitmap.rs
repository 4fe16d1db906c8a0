//! Bitmaps compared with a vector of bits, their length limit, and their cost during a snapshot.

use crate::support::harness::Store;
use store::command::Expired;
use store::random::Random;
use store::value::{BigString, PAGE, View};

fn bits(store: &mut Store, key: &[u8]) -> Vec<bool> {
    let bytes = store.keyspace.find(0, key).expect("the key").view().to_vec();
    bytes.iter().flat_map(|byte| (0..8).map(move |bit| byte << bit & 0x80 != 0)).collect()
}

#[test]
fn bit_commands_agree_with_a_vector_of_bits() {
    let mut random = Random::new(1);
    // Inline, becoming paged, and across a page boundary.
    for base in [0, 4096 * 8 - 100, PAGE * 8 - 100] {
        let (mut store, mut model) = (Store::new(false), Vec::new());
        for _ in 0..300 {
            let (at, width) = (base + random.below(200) as usize, 1 + random.below(63) as usize);
            let value = random.number() >> (64 - width);
            model.resize(model.len().max((at + width).next_multiple_of(8)), false);
            let field = &mut model[at..at + width];
            let old = field.iter().fold(0, |old, bit| old << 1 | u64::from(*bit));
            let reply = store.say(&format!("bitfield k set u{width} {at} {value}"));
            assert_eq!(reply, format!("*1\r\n:{old}\r\n"));
            field.iter_mut().rev().enumerate().for_each(|(i, bit)| *bit = value >> i & 1 == 1);
            let reply = store.say(&format!("setbit k {at} {}", u8::from(!model[at])));
            assert_eq!(reply, format!(":{}\r\n", u8::from(model[at])));
            model[at] = !model[at];

            let last = (at + random.below(100) as usize).min(model.len() - 1);
            let ones = model[at..=last].iter().filter(|bit| **bit).count();
            assert_eq!(store.say(&format!("bitcount k {at} {last} bit")), format!(":{ones}\r\n"));
            let zero = (at..=last).find(|at| !model[*at]).map_or(-1, |at| at as i64);
            assert_eq!(store.say(&format!("bitpos k 0 {at} {last} bit")), format!(":{zero}\r\n"));
        }
        assert!(bits(&mut store, b"k") == model);
        store.line("bitop not inverse k");
        assert!(bits(&mut store, b"inverse").into_iter().eq(model.iter().map(|bit| !bit)));
    }
}

#[test]
fn a_write_during_a_snapshot_copies_one_page() {
    let mut store = Store::new(false);
    store.line("setbit k 4294967295 1");
    store.keyspace.start_snapshot();
    store.keyspace.walk_snapshot(u32::MAX).expect("it is complete");
    let held = store.keyspace.held_for_snapshot();
    assert!(held < 100, "the string is shared, not retained");
    store.line("setbit k 8 1");
    store.line("setbit k 9 1");
    store.line("bitfield k incrby u16 2000000000 1");
    assert_eq!(store.keyspace.held_for_snapshot(), held + 2 * PAGE);

    let batch = store.keyspace.snapshot().next_batch().expect("a batch");
    let live = store.keyspace.find(0, b"k");
    let views = [batch.iter().next().expect("a record").value, live.expect("the key").view()];
    let [View::Big(BigString::Paged(old)), View::Big(BigString::Paged(new))] = views else {
        panic!("both are paged");
    };
    let pages = old.pages().iter().zip(new.pages());
    let copies = pages.filter(|(old, new)| old.bytes.as_ptr() != new.bytes.as_ptr());
    assert_eq!(copies.map(|(old, _)| old.len).sum::<usize>(), 2 * PAGE);
    assert_eq!((old.pages()[0].as_slice()[1], new.pages()[0].as_slice()[1]), (0, 0xC0));
    store.line("del k");
    assert!(store.keyspace.held_for_snapshot() > 512 << 20);
}

#[test]
fn writes_within_a_string_do_not_move_it() {
    let mut store = Store::new(false);
    let address = |store: &Store| match store.keyspace.find(0, b"k").expect("the key").view() {
        View::Bytes(bytes) => bytes.as_ptr(),
        View::Big(big) => big.runs()[0].bytes.as_ptr(),
        _ => panic!("it is a string"),
    };
    let mut check = |setup: &[&str], write: &str| {
        for line in setup {
            drop(store.line(line));
        }
        let before = address(&store);
        assert_eq!(store.line(write).changes, 1);
        assert_eq!(address(&store), before, "{write}");
    };
    check(&["set k text"], "setbit k 0 1");
    check(&[&format!("set k {}", "x".repeat(100_000))], "bitfield k incrby u8 3 1");
    check(&["del k", "pfadd k a", "pfdebug todense k"], "pfadd k b");
}

#[test]
fn proto_max_bulk_len_limits_clients_but_not_the_primary() {
    let mut store = Store::new(false);
    store.thresholds.string_bytes = 100;
    assert_eq!(store.say("setbit k 799 1"), ":0\r\n");
    let lines = ["setbit k 800 1", "bitfield k set u1 800 1", "append k x", "setrange k 200 x"];
    for line in lines.into_iter().chain(["lcs k k"]) {
        assert!(store.say(line).starts_with("-ERR"), "{line}");
    }
    store.expired = Expired::Ignore;
    for line in lines {
        assert!(!store.say(line).starts_with("-ERR"), "{line}");
    }
}
