//! Random commands on the store and on a current Redis or Valkey, whose replies and notifications
//! must match byte for byte. Redis 7.2 must then rebuild the data from what the store propagated.

mod scripts;

use crate::support::harness::Store;
use crate::support::peer::Peer;
use scripts::{KEYS, Script};
use testkit::Program;
use wire::reply::Protocol;

#[test]
fn bitmaps_match_redis_and_valkey() {
    compare(Program::Redis88, Protocol::Resp2, Script::lines(1, 6000, Script::redis_bitmap));
    compare(Program::Valkey, Protocol::Resp3, Script::lines(2, 3000, Script::valkey_bitmap));
}

#[test]
fn hyperloglogs_have_the_bytes_of_redis() {
    for (seed, sparse_max) in [(1, 3000), (2, 100), (3, 30_000)] {
        let mut lines = Script::lines(seed, 700, Script::hyperloglog);
        lines.insert(0, format!("config set hll-sparse-max-bytes {sparse_max}"));
        compare(Program::Redis88, Protocol::Resp2, lines);
    }
}

#[test]
fn geo_commands_have_the_digits_and_order_of_redis_and_valkey() {
    compare(Program::Redis72, Protocol::Resp2, Script::lines(1, 4000, Script::geo));
    compare(Program::Redis72, Protocol::Resp3, Script::lines(2, 1000, Script::geo));
    compare(Program::Valkey, Protocol::Resp2, Script::lines(3, 1500, Script::polygon));
}

#[test]
fn conditional_writes_and_new_options_match_redis_and_valkey() {
    compare(Program::Redis88, Protocol::Resp2, Script::lines(1, 6000, Script::redis_additions));
    compare(Program::Redis88, Protocol::Resp3, Script::lines(2, 2000, Script::redis_additions));
    compare(Program::Valkey, Protocol::Resp2, Script::lines(3, 3000, Script::valkey_additions));
}

fn compare(program: Program, protocol: Protocol, lines: Vec<String>) {
    let (mut peer, mut store) = (Peer::of(program), Store::new(false));
    store.protocol = protocol;
    store.propagated = Some(Vec::new());
    if protocol == Protocol::Resp3 {
        peer.line("hello 3");
    }
    for line in &lines {
        let theirs = peer.line(line);
        if let Some(bytes) = line.strip_prefix("config set hll-sparse-max-bytes ") {
            store.thresholds.hll_sparse_bytes = bytes.parse().expect("a number");
            continue;
        }
        let ours = store.line(line);
        assert_same(line, &theirs, &ours.reply);
        let events: Vec<_> = ours.events.iter().map(|event| &event[2..]).collect();
        assert_eq!(peer.events(), events, "{line}");
    }
    check_replica(&mut store);
}

fn check_replica(store: &mut Store) {
    let mut replica = Peer::of(Program::Redis72);
    let sparse_max = store.thresholds.hll_sparse_bytes;
    replica.line(&format!("config set hll-sparse-max-bytes {sparse_max}"));
    store.protocol = Protocol::Resp2;
    for command in store.propagated.take().expect("it was recorded") {
        replica.send(&command.iter().map(Vec::as_slice).collect::<Vec<_>>());
        let reply = replica.reply();
        assert!(!reply.starts_with(b"-"), "{}", reply.escape_ascii());
    }
    for key in KEYS {
        for read in ["get KEY", "zrange KEY 0 -1 withscores", "pexpiretime KEY"] {
            let line = read.replace("KEY", key);
            assert_same(&line, &replica.line(&line), &store.line(&line).reply);
        }
    }
}

fn assert_same(line: &str, theirs: &[u8], ours: &[u8]) {
    // Redis prints a few scores with more digits than necessary, so compare their exact values.
    if line.starts_with("zrange") && exact_scores(theirs) == exact_scores(ours) {
        return;
    }
    let same = theirs.iter().zip(ours).take_while(|(a, b)| a == b).count();
    let near = |reply: &[u8]| {
        reply[same.saturating_sub(60)..reply.len().min(same + 120)].escape_ascii().to_string()
    };
    assert!(theirs == ours, "{line:.300}\npeer: {}\nours: {}", near(theirs), near(ours));
}

/// Returns the lines of a reply without the lengths, and with each number in one spelling.
fn exact_scores(reply: &[u8]) -> Vec<String> {
    let text = String::from_utf8_lossy(reply);
    let lines = text.lines().filter(|line| !line.starts_with('$'));
    let exact = |line: &str| line.trim_start_matches(',').parse::<f64>().map(|n| n.to_string());
    lines.map(|line| exact(line).unwrap_or_else(|_| line.to_owned())).collect()
}
