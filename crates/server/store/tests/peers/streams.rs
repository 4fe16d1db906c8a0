//! Streams under random commands, compared with Redis.

use crate::support::harness::{Store, value};
use crate::support::peer::Peer;
use crate::support::streams::lines::Lines;
use crate::support::streams::{FULL, used, without};
use testkit::Program;
use testkit::client::show;

#[test]
fn stream_replies_and_payloads_match_redis() {
    let mut peer = Peer::start();
    peer.line("config set stream-node-max-entries 7 stream-node-max-bytes 200");
    peer.line("config set sanitize-dump-payload yes");
    for seed in 0..20 {
        let (mut store, mut lines) = (used(seed, 0), Lines::without_time(seed));
        store.thresholds.stream_bytes = 200;
        peer.line("del s");
        for line in (0..500).map(|_| lines.any()) {
            let theirs = String::from_utf8_lossy(&peer.line(&line)).into_owned();
            assert_eq!(store.say(&line), theirs, "{seed}: {line}");
        }
        // Redis 7.0 has no `active-time`, and estimates lags where later versions do not.
        let common = |reply: &[u8]| without(reply, &["radix", "active-time", "lag"]);
        let (theirs, mut copy) = (value(&peer.line("dump s")), Store::new(false));
        copy.run(&[b"restore", b"s", b"0", theirs.as_bytes().expect("a payload")]);
        assert_eq!(common(&copy.line(FULL).reply), common(&peer.line(FULL)), "{seed}");
        peer.send(&[b"restore", b"s", b"0", &store.dump(b"s"), b"replace"]);
        assert_eq!(peer.reply(), b"+OK\r\n");
        assert_eq!(common(&store.line(FULL).reply), common(&peer.line(FULL)), "{seed}");
    }
}

/// A reply without the Unix times in it, which are of different clocks.
fn timeless(reply: &[u8]) -> String {
    let text = without(reply, &["radix"]);
    let is_time = |word: &&str| word.len() == 13 && word.starts_with('1');
    text.split([' ', ':', '[', ']']).filter(|word| !is_time(word)).collect::<Vec<_>>().join(" ")
}

#[test]
fn the_additions_of_redis_8_match_it() {
    let mut peer = Peer::of(Program::Redis88);
    peer.line("config set stream-node-max-entries 7 sanitize-dump-payload yes");
    for seed in 0..20 {
        let (mut store, mut lines) = (used(seed, 0), Lines::without_time(seed));
        peer.line("del s");
        for line in (0..600).map(|_| lines.newest()) {
            let (ours, theirs) = (store.line(&line).reply, peer.line(&line));
            assert_eq!(timeless(&ours), timeless(&theirs), "{seed}: {line}");
        }
        for line in ["xcfgset s idmp-duration 86400", "xadd s idmpauto p * a 1 b 2"] {
            assert!(!peer.line(line).starts_with(b"-"));
        }
        let (theirs, mut copy) = (value(&peer.line("dump s")), Store::new(false));
        copy.run(&[b"restore", b"s", b"0", theirs.as_bytes().expect("a payload")]);
        let before = without(&peer.line(FULL), &["radix", "lag"]);
        assert_eq!(without(&copy.line(FULL).reply, &["radix", "lag"]), before, "{seed}");
        peer.send(&[b"restore", b"s", b"0", &copy.dump(b"s"), b"replace"]);
        assert_eq!(peer.reply(), b"+OK\r\n");
        assert_eq!(without(&peer.line(FULL), &["radix", "lag"]), before, "{seed}");
        let retry = "xadd s idmpauto p * b 2 a 1";
        assert_eq!(copy.show(retry), show(&value(&peer.line(retry))));
    }
}
