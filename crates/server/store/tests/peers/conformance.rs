//! Sends the same commands to a real Redis and to the store: the replies must match byte for byte,
//! and so must the keyspace notifications.
//!
//! The peer is Debian's Redis 7.0; nothing in the scripts is known to differ in 7.2. Left out or
//! compared loosely, because it depends on time, order or memory: TTLs (within two seconds), the
//! order of KEYS and SCAN, REFCOUNT of a small integer created by COPY (Redis does not share it
//! there).

use crate::support::harness::{Outcome, Store};
use crate::support::peer::Peer;
use crate::support::script::line;
use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};
use std::cell::RefCell;
use store::thresholds::Thresholds;

/// Whether two replies to a line are equivalent.
fn same(line: &str, theirs: &[u8], ours: &[u8]) -> bool {
    if theirs == ours {
        return true;
    }
    let integer = |reply: &[u8]| {
        std::str::from_utf8(reply.strip_prefix(b":")?.strip_suffix(b"\r\n")?)
            .ok()?
            .parse::<i64>()
            .ok()
    };
    // In Redis, whether a zero score keeps its sign depends on how it was stored.
    let unsigned = |reply: &[u8]| {
        let text = String::from_utf8_lossy(reply);
        if line.starts_with('z') {
            text.replace("$2\r\n-0\r\n", "$1\r\n0\r\n")
        } else {
            text.into()
        }
    };
    if line.starts_with('z') && unsigned(theirs) == unsigned(ours) {
        return true;
    }
    let sorted = |reply: &[u8]| {
        let text = unsigned(reply);
        let mut lines: Vec<String> = text.split("\r\n").map(String::from).collect();
        lines.sort();
        lines
    };
    match line.split(' ').next().unwrap_or_default() {
        "ttl" | "expiretime" => matches!((integer(theirs), integer(ours)),
            (Some(a), Some(b)) if a > 0 && b > 0 && a.abs_diff(b) <= 2),
        "pttl" | "pexpiretime" => matches!((integer(theirs), integer(ours)),
            (Some(a), Some(b)) if a > 0 && b > 0 && a.abs_diff(b) <= 2000),
        "keys" | "scan" | "zrandmember" | "zscan" => sorted(theirs) == sorted(ours),
        // Redis packs lists from 7.2 on only.
        "object" if line.starts_with("object encoding") => {
            theirs == b"$9\r\nquicklist\r\n" && ours == b"$8\r\nlistpack\r\n"
        }
        "object" if line.starts_with("object refcount") => {
            let either = [Some(1), Some(i64::from(i32::MAX))];
            either.contains(&integer(theirs)) && either.contains(&integer(ours))
        }
        // Redis shows how old its shared integers are.
        "object" if line.starts_with("object idletime") => {
            integer(theirs).is_some() && integer(ours).is_some_and(|idle| (0..=2).contains(&idle))
        }
        _ => false,
    }
}

fn shown(bytes: &[u8]) -> String {
    bytes[..bytes.len().min(300)].escape_ascii().to_string()
}

#[test]
fn replies_equal_those_of_redis() {
    alike(400, line(), &Thresholds::default());
}

#[test]
fn replies_about_sorted_sets_equal_those_of_redis() {
    for zset_entries in [128, 6] {
        alike(
            200,
            crate::support::zset::line(),
            &Thresholds { zset_entries, ..Thresholds::default() },
        );
    }
}

#[test]
fn lists_match_redis_in_every_encoding() {
    for list_size in [-2, 1, 3] {
        let lines = prop_oneof![4 => crate::support::lists::line(), 1 => line()];
        alike(150, lines, &Thresholds { list_size, ..Thresholds::default() });
    }
}

/// Redis's replies and notifications for a script, and when it ran. Almost no time may pass during
/// the script, so it runs again if the machine stalled.
fn run(peer: &mut Peer, script: &[String]) -> (u64, Vec<Vec<u8>>, Vec<String>) {
    loop {
        let begun = time(peer);
        for line in script {
            peer.send(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
        }
        // Read everything first: a failed comparison must leave nothing for the next script.
        let replies = script.iter().map(|_| peer.reply()).collect();
        let told = peer.events();
        if time(peer) - begun < 1000 {
            return (begun, replies, told);
        }
    }
}

/// Redis's clock, in Unix milliseconds.
fn time(peer: &mut Peer) -> u64 {
    let reply = String::from_utf8(peer.line("time")).expect("text");
    let numbers: Vec<u64> = reply.lines().filter_map(|line| line.parse().ok()).collect();
    numbers[0] * 1000 + numbers[1] / 1000
}

/// Runs random scripts on both.
fn alike(cases: u32, line: impl Strategy<Value = String>, thresholds: &Thresholds) {
    let peer = RefCell::new(Peer::start());
    let mut runner =
        TestRunner::new(Config { cases, failure_persistence: None, ..Config::default() });
    let scripts = prop::collection::vec(line, 1..150);
    let result = runner.run(&scripts, |mut script| {
        let packed = thresholds.zset_entries;
        script.insert(0, String::from("flushall"));
        script.insert(1, format!("config set zset-max-listpack-entries {packed}"));
        let mut peer = peer.borrow_mut();
        let mut store = Store::new(false);
        store.thresholds = thresholds.clone();
        let (now, replies, told) = run(&mut peer, &script);
        let mut happened = Vec::new();
        for (line, theirs) in script.iter().zip(&replies).skip(2) {
            store.now = now;
            let Outcome { reply: ours, events, .. } = store.line(line);
            happened.extend(events.iter().map(|event| event[2..].to_owned()));
            prop_assert!(
                same(line, theirs, &ours),
                "{}\n redis: {}\n  ours: {}",
                &line[..line.len().min(200)],
                shown(theirs),
                shown(&ours)
            );
        }
        prop_assert_eq!(told, happened);
        Ok(())
    });
    if let Err(error) = result {
        panic!("{error}");
    }
}
