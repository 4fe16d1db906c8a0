//! Streams under random commands, compared with Redis.

use crate::support::harness::Store;
use crate::support::peer::Peer;
use crate::support::streams::lines::Lines;
use crate::support::streams::{FULL, dump, used, value, without};

fn ask(peer: &mut Peer, line: &str) -> Vec<u8> {
    peer.send(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
    peer.reply()
}

#[test]
fn stream_replies_and_payloads_match_redis() {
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
        // Redis 7.0 has no `active-time`, and estimates lags where later versions do not.
        let common = |reply: &[u8]| without(reply, &["radix", "active-time", "lag"]);
        let (theirs, mut copy) = (value(&ask(&mut peer, "dump s")), Store::new(false));
        copy.run(&[b"restore", b"s", b"0", theirs.as_bytes().expect("a payload")]);
        assert_eq!(common(&copy.line(FULL).reply), common(&ask(&mut peer, FULL)), "{seed}");
        peer.send(&[b"restore", b"s", b"0", &dump(&mut store), b"replace"]);
        assert_eq!(peer.reply(), b"+OK\r\n");
        assert_eq!(common(&store.line(FULL).reply), common(&ask(&mut peer, FULL)), "{seed}");
    }
}
