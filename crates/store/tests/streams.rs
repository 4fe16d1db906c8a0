//! Streams under random commands: beside a naive model, a replica, their own copies, and Redis.

mod lines;
mod model;

use crate::harness::{Store, words};
use crate::peer::Peer;
use lines::Lines;
use model::Model;
use store::command::Expired;
use store::rdb::Encoded;
use store::stream::{Id, NodeLimits, Stream};
use store::thresholds::Thresholds;
use testkit::client::show;
use wire::value::{Value, decode};

pub(crate) fn value(reply: &[u8]) -> Value {
    decode(reply).expect("a reply").expect("all of it").0
}

/// The reply to a line in short, and of an error its first word.
fn say(store: &mut Store, line: &str) -> String {
    let said = show(&value(&store.line(line).reply));
    if said.starts_with('-') { said.split(' ').next().unwrap_or_default().into() } else { said }
}

/// XINFO STREAM FULL without the fields that begin with these words.
fn without(reply: &[u8], names: &[&str]) -> String {
    let text = show(&value(reply));
    let (mut words, mut kept) = (text.split(' '), Vec::new());
    while let Some(word) = words.next() {
        match names.iter().any(|name| word.starts_with(name)) {
            true => drop(words.next()),
            false => kept.push(word),
        }
    }
    kept.join(" ")
}

const FULL: &str = "xinfo stream s full count 0";

/// All of the stream that does not depend on the server that has it.
pub(crate) fn state(store: &mut Store) -> String {
    without(&store.line(FULL).reply, &["radix", "seen-time", "active-time"])
}

/// A store after so many random commands.
pub(crate) fn used(seed: u64, commands: usize) -> Store {
    let (mut store, mut lines) = (Store::new(false), Lines::new(seed));
    store.thresholds.stream_entries = 7;
    (0..commands).for_each(|_| drop(store.line(&lines.any())));
    store
}

pub(crate) fn dump(store: &mut Store) -> Vec<u8> {
    value(&store.line("dump s").reply).as_bytes().expect("a payload").to_vec()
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
fn a_replica_with_another_clock_and_other_nodes_has_the_same() {
    for seed in 0..30 {
        let (mut primary, mut replica) = (used(seed, 0), Store::new(false));
        (replica.now, replica.expired) = (primary.now + 99_000, Expired::Ignore);
        let mut lines = Lines::new(seed);
        for step in 0..1000 {
            primary.now += 1;
            let line = if step == 990 { "xadd s * a b".into() } else { lines.any() };
            let outcome = primary.line(&line);
            assert_eq!(outcome.changes == 0, outcome.effects.is_empty(), "{line}");
            for effect in outcome.effects {
                assert!(!replica.say(&effect).starts_with('-'), "{seed}: {effect}");
            }
            if step % 20 == 19 {
                assert_eq!(state(&mut replica), state(&mut primary), "{seed}: {line}");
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
        (0..1000).for_each(|_| drop(store.line(&lines.any())));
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
fn a_change_beside_a_snapshot_copies_a_few_kib() {
    let mut stream = Stream::default();
    let limits = NodeLimits::of(&Thresholds::default());
    (1..=999_950).for_each(|ms| stream.log.push(Id { ms, seq: 0 }, &[b"field", b"value"], limits));
    let mut store = Store::new(false);
    let value = store::value::New::Large(store::value::Large::Stream(Box::new(stream)));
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

/// Enough of everything for many pieces.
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
    restored.run(&[b"restore", b"s", b"0", &dump(&mut store)]);
    let (mut encoder, mut out) = (store::aof::Encoder::new(String::new()), Encoded::default());
    store.keyspace.start_snapshot();
    store.keyspace.walk_snapshot(u32::MAX).expect("it is complete");
    while let Some(portion) = store.keyspace.snapshot().next_portion() {
        while !encoder.records(&portion, &mut out) {}
    }
    // All but SELECT.
    words(&out.to_vec())[1..].iter().for_each(|line| drop(replayed.line(line)));
    let whole = state(&mut store);
    assert!(state(&mut restored) == whole && state(&mut replayed) == whole);
    assert_eq!(replayed.say("xinfo stream empty full"), store.say("xinfo stream empty full"));
}

#[test]
fn only_a_change_of_entries_is_one_for_watchers() {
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

fn ask(peer: &mut Peer, line: &str) -> Vec<u8> {
    peer.send(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
    peer.reply()
}

#[test]
fn redis_replies_the_same_and_takes_and_gives_the_same_streams() {
    let mut peer = Peer::start();
    ask(&mut peer, "config set stream-node-max-entries 7 stream-node-max-bytes 200");
    ask(&mut peer, "config set sanitize-dump-payload yes");
    for seed in 0..20 {
        let (mut store, mut lines) = (used(seed, 0), Lines::without_time(seed));
        store.thresholds.stream_bytes = 200;
        ask(&mut peer, "del s");
        for line in (0..500).map(|_| lines.any()) {
            let theirs = String::from_utf8_lossy(&ask(&mut peer, &line)).into_owned();
            assert_eq!(store.say(&line), theirs, "{seed}: {line}");
        }
        // Redis 7.0 has no time of activity, and guesses lags where later ones do not.
        let common = |reply: &[u8]| without(reply, &["radix", "active-time", "lag"]);
        let (theirs, mut copy) = (value(&ask(&mut peer, "dump s")), Store::new(false));
        copy.run(&[b"restore", b"s", b"0", theirs.as_bytes().expect("a payload")]);
        assert_eq!(common(&copy.line(FULL).reply), common(&ask(&mut peer, FULL)), "{seed}");
        peer.send(&[b"restore", b"s", b"0", &dump(&mut store), b"replace"]);
        assert_eq!(peer.reply(), b"+OK\r\n");
        assert_eq!(common(&store.line(FULL).reply), common(&ask(&mut peer, FULL)), "{seed}");
    }
}
