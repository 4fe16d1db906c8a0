//! Pub/Sub messages and client tracking invalidations.

use crate::deployment::{Client, Deployment, ip, line, request, say, show};
use machine::Span;
use std::collections::BTreeMap;
use wire::value::Value;

/// The replies and pushes that a client has received since the last call.
fn heard(d: &mut Deployment, client: &Client) -> Vec<String> {
    d.world.run_for(Span::millis(20));
    client.borrow_mut().replies.drain(..).map(|value| show_all(&value)).collect()
}

fn show_all(value: &Value) -> String {
    match value {
        Value::Push(items) => items.iter().map(show_all).collect::<Vec<_>>().join(" "),
        other => show(other),
    }
}

#[test]
fn messages_reach_subscribers_on_replicas_in_order() {
    let mut d = Deployment::chain(61, 3);
    let listeners = [0, 1, 2].map(|server| d.client(server));
    for client in &listeners {
        say(client, "SUBSCRIBE news");
    }
    for client in &listeners {
        drop(heard(&mut d, client));
    }
    for n in 0..3 {
        assert_eq!(d.ask(0, &format!("SET k {n}")), "OK");
        assert_eq!(d.ask(0, &format!("PUBLISH news {n}")), ":1");
    }
    let expected = ["message news 0", "message news 1", "message news 2"];
    for client in &listeners {
        assert_eq!(heard(&mut d, client), expected);
    }
    // A message published on a replica reaches only that replica's subscribers.
    assert_eq!(d.ask(1, "PUBLISH news here"), ":1");
    assert_eq!(heard(&mut d, &listeners[1]), ["message news here"]);
    assert!(heard(&mut d, &listeners[2]).is_empty());
    // Databases are selected as before.
    d.ask_all(0, &["SELECT 3", "SET k 3", "PUBLISH news 3", "SET l 4", "SELECT 0"]);
    let both = [&line("SELECT 5")[..], &line("PUBLISH news 4"), &line("SET k 5")].concat();
    d.try_ask(0, both);
    d.ask(0, "SET m 6");
    d.assert_equal(1, 0);
}

#[test]
fn messages_are_not_written_to_the_aof() {
    let mut d = Deployment::with_aof(62, 2);
    d.attach(1, 0);
    for n in 0..5 {
        d.ask(0, &format!("SET k{n} {n}"));
        d.ask(0, "PUBLISH news secret");
    }
    d.assert_equal(1, 0);
    // The replica started a new incremental AOF file with the full sync.
    for (server, increment) in [(0, 1), (1, 2)] {
        let path = format!("appendonlydir/appendonly.aof.{increment}.incr.aof");
        let file = d.world.file(d.hosts[server], &path).expect("an increment");
        let text = String::from_utf8_lossy(file);
        assert!(text.contains("k4") && !text.contains("secret"), "{text}");
    }
    // The saved replication offset is still correct, so no full resync is needed.
    d.restart(1);
    d.attach(1, 0);
    d.assert_equal(1, 0);
    assert_eq!(d.count(0, "sync_full"), 1, "{}", d.tail());
}

/// Commands of all kinds, mostly from the table of expected keyspace notifications.
fn lines() -> Vec<&'static str> {
    let table = include_str!("../../../store/tests/main/events.txt");
    let lines = table.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let more = [
        "FLUSHALL",
        "FLUSHDB",
        "SWAPDB 0 1",
        "CONFIG SET maxmemory 1",
        "MIGRATE 10.0.0.3 6379 k 0 1000 REPLACE",
        "PEXPIRE k 3",
        "PEXPIRE a 3",
    ];
    lines.map(|line| line.split(" -> ").next().unwrap_or(line)).chain(more).collect()
}

/// Applies the invalidation messages that `reader` has received to its cache.
fn invalidate(d: &mut Deployment, reader: &Client, cache: &mut BTreeMap<String, String>) {
    d.world.run_for(Span::millis(20));
    for value in reader.borrow_mut().replies.drain(..) {
        let Value::Push(items) = value else { panic!("nothing was asked: {value:?}") };
        match &items[1] {
            Value::Null => cache.clear(),
            keys => show(keys).split(' ').for_each(|key| drop(cache.remove(key))),
        }
    }
}

/// One client caches keys until they are invalidated, while another changes them with all kinds of
/// commands. The cache must always match the server.
fn caches_are_right(seed: u64, server: usize, words: &str) {
    let mut d = Deployment::new(seed, 3);
    if server == 1 {
        d.attach(1, 0);
    }
    d.ask(0, "CONFIG SET maxmemory-policy allkeys-random");
    let (reader, lines, mut told) = (d.client(server), lines(), 0);
    for words in ["HELLO 3", words] {
        say(&reader, words);
        heard(&mut d, &reader);
    }
    let mut cache = BTreeMap::new();
    for _ in 0..400 {
        let index = d.world.rng().between(0, lines.len() as u64 - 1) as usize;
        let line = lines[index].replace("PAYLOAD", "?").replace("EMPTY", "");
        d.ask(0, &line);
        d.ask(0, "CONFIG SET maxmemory 0");
        if server == 1 {
            d.ask(0, "WAIT 1 1000");
        }
        let before = cache.len();
        invalidate(&mut d, &reader, &mut cache);
        told += before - cache.len();
        for key in ["k", "none", "l", "s", "z", "c", "a"] {
            // The read triggers lazy expiry.
            let now = d.ask(server, &format!("DUMP {key}"));
            invalidate(&mut d, &reader, &mut cache);
            if let Some(cached) = cache.get(key) {
                assert_eq!(*cached, now, "{key} after {line}, seed {seed}{}", d.tail());
                continue;
            }
            reader.borrow_mut().outgoing.push_back(request(&[b"DUMP", key.as_bytes()]));
            d.world.run_for(Span::millis(20));
            let value = reader.borrow_mut().replies.pop_front().expect("an answer");
            cache.insert(key.to_string(), show(&value));
        }
    }
    assert!(told > 50, "the test has to change what is cached: {told}");
}

#[test]
fn tracking_invalidates_every_changed_key() {
    for seed in 0..4 {
        caches_are_right(seed, 0, "CLIENT TRACKING ON");
        caches_are_right(seed, 1, "CLIENT TRACKING ON");
    }
}

#[test]
fn broadcast_tracking_invalidates_every_changed_key() {
    for seed in 10..13 {
        caches_are_right(seed, 0, "CLIENT TRACKING ON BCAST");
    }
}

#[test]
fn subscriptions_survive_the_promotion_of_their_server() {
    let mut d = Deployment::chain(63, 2);
    let listener = d.client(1);
    say(&listener, "PSUBSCRIBE n*");
    assert_eq!(heard(&mut d, &listener), ["psubscribe n* :1"]);
    assert_eq!(d.ask(0, &format!("FAILOVER TO {} 6379", ip(1))), "OK");
    d.wait(1, "role", "master");
    // The connection and its subscriptions survive.
    assert_eq!(d.ask(1, "PUBLISH news 1"), ":1");
    assert_eq!(heard(&mut d, &listener), ["pmessage n* news 1"]);
}

#[test]
fn a_full_resync_invalidates_all_tracked_keys() {
    for load in ["disabled", "swapdb"] {
        let mut d = Deployment::new(65, 2);
        d.ask(0, &format!("CONFIG SET repl-diskless-load {load}"));
        d.ask(0, "SET k mine");
        d.ask(1, "SET k yours");
        let reader = d.client(0);
        for words in ["HELLO 3", "CLIENT TRACKING ON", "GET k"] {
            say(&reader, words);
        }
        assert_eq!(heard(&mut d, &reader).last().map(String::as_str), Some("mine"));
        d.attach(0, 1);
        assert_eq!(heard(&mut d, &reader), ["invalidate (null)"], "{load}");
        say(&reader, "GET k");
        assert_eq!(heard(&mut d, &reader), ["yours"]);
    }
}

#[test]
fn a_client_with_many_patterns_is_unsubscribed_incrementally() {
    let mut d = Deployment::new(64, 1);
    let (many, one) = (d.client(0), d.client(0));
    let names: Vec<String> = (0..4500).map(|n| format!("n{n}*")).collect();
    let words = [&["PSUBSCRIBE"], &names.iter().map(String::as_str).collect::<Vec<_>>()[..]];
    say(&many, &words.concat().join(" "));
    say(&one, "PSUBSCRIBE n7*");
    drop((heard(&mut d, &many), heard(&mut d, &one)));
    assert_eq!(d.ask(0, "PUBSUB NUMPAT"), ":4500");
    assert_eq!(d.ask(0, "PUBLISH n4499x 1"), ":4");
    many.borrow_mut().disconnect = true;
    d.world.run_for(Span::secs(1));
    assert_eq!(d.ask(0, "PUBSUB NUMPAT"), ":1");
    assert_eq!(d.ask(0, "PUBLISH n7 1"), ":1");
    assert_eq!(heard(&mut d, &one), ["pmessage n7* n7 1"]);
}

#[test]
fn messages_between_writes_keep_the_aof_and_the_replication_offset_valid() {
    for seed in 70..82 {
        let mut d = Deployment::with_aof(seed, 2);
        d.attach(1, 0);
        for _ in 0..3 {
            for n in 0..12 {
                let words = [
                    "PUBLISH news 1".to_string(),
                    format!("SET k{n} {n}"),
                    format!("SELECT {}", n % 4),
                    "INCR n".to_string(),
                ];
                let rng = d.world.rng();
                let (count, mut all) = (rng.between(1, 6), Vec::new());
                let queued = rng.one_in(3);
                let picks: Vec<usize> = (0..count).map(|_| rng.between(0, 3) as usize).collect();
                all.extend(if queued { line("MULTI") } else { Vec::new() });
                for pick in &picks {
                    all.extend(line(&words[*pick]));
                }
                all.extend(if queued { line("EXEC") } else { Vec::new() });
                d.try_ask(0, all).expect("an answer");
                d.world.run_for(Span::millis(3));
            }
            d.assert_equal(1, 0);
            d.restart(1);
            d.attach(1, 0);
            d.assert_equal(1, 0);
        }
        assert_eq!(d.count(0, "sync_full"), 1, "seed {seed}{}", d.tail());
        // The primary's AOF is complete, too.
        let before = d.content(0);
        d.restart(0);
        assert!(before.len() > 10 && d.content(0) == before, "seed {seed}");
    }
}
