//! Lists, sets, hashes and sorted sets transferred between processes, compared by their digests.

use crate::replication::PAIRS;
use crate::support::replication::{Stop, replicate_from, start, start_in};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use testkit::client::Client;
use testkit::{Program, Server, wait_until};

/// Creates values of every encoding: small, at a threshold, and large.
fn fill(client: &mut Client) {
    for (size, count) in [("small", 3), ("border", 128), ("middle", 513), ("large", 20_000)] {
        let numbers = || (0..count).map(|n| (n * 7919).to_string());
        let texts = || (0..count).map(|n| format!("text {n} {}", "x".repeat(n % 70)));
        let pairs = || numbers().zip(texts()).flat_map(|(number, text)| [number, text]);
        add(client, &["RPUSH", &format!("list:{size}")], texts());
        add(client, &["RPUSH", &format!("numbers:{size}")], numbers());
        add(client, &["SADD", &format!("integers:{size}")], numbers());
        add(client, &["SADD", &format!("set:{size}")], texts());
        add(client, &["HSET", &format!("hash:{size}")], pairs());
        add(client, &["ZADD", &format!("zset:{size}")], pairs());
    }
    for len in [100, 5000, 300_000] {
        let text = "long".repeat(len / 4);
        for line in ["RPUSH list", "SADD set", "HSET hash field", "ZADD zset 1.5"] {
            let (line, key) = line.split_once(' ').expect("two words");
            let (key, between) = key.split_once(' ').unwrap_or((key, ""));
            let key = format!("{key}:of:{len}");
            let words = [line, &key, between, &text];
            let words: Vec<_> = words.into_iter().filter(|word| !word.is_empty()).collect();
            assert_eq!(client.call(&words), ":1");
        }
    }
    assert_eq!(client.line("PEXPIREAT hash:middle 7000000000123"), ":1");
}

fn add(client: &mut Client, words: &[&str], args: impl Iterator<Item = String>) {
    let args: Vec<String> = args.collect();
    for args in args.chunks(1000) {
        let args = args.iter().map(String::as_str);
        let reply = client.call(&words.iter().copied().chain(args).collect::<Vec<_>>());
        assert!(reply.starts_with(':'), "{words:?}: {reply}");
    }
}

fn digest(server: &Server) -> String {
    server.client().line("DEBUG DIGEST")
}

const DEBUG: [&str; 2] = ["--enable-debug-command", "yes"];

#[test]
fn collections_survive_every_kind_of_transfer() {
    let ours = start(Program::Holdfast, &DEBUG);
    let mut client = ours.client();
    fill(&mut client);
    let redis = start(Program::Redis, &DEBUG);
    fill(&mut redis.client());
    let content = digest(&ours);
    assert_eq!(content, digest(&redis), "the same commands make the same data");
    assert_eq!(client.line("DEBUG RELOAD"), "+OK");
    assert_eq!(digest(&ours), content);
    assert_eq!(client.line("SAVE"), "+OK");
    let ours = start_in(ours.into_dir(), Program::Holdfast, &DEBUG);
    assert_eq!(digest(&ours), content);
    assert_eq!(ours.client().line("SAVE"), "+OK");
    let theirs = start_in(ours.into_dir(), Program::Redis, &DEBUG);
    assert_eq!(digest(&theirs), content);
    assert_eq!(theirs.client().line("SAVE"), "+OK");
    let ours = start_in(theirs.into_dir(), Program::Holdfast, &DEBUG);
    assert_eq!(digest(&ours), content);
    carry(&ours, &redis, &content);
}

/// Copies and migrates every key, there and back.
fn carry(ours: &Server, redis: &Server, content: &str) {
    let mut client = ours.client();
    let keys = client.line("KEYS *");
    let keys: Vec<&str> = keys.trim_matches(['[', ']']).split_whitespace().collect();
    assert_eq!(keys.len(), 36);
    for key in &keys {
        let copy = format!("{key}:copy");
        assert_eq!(client.line(&format!("COPY {key} {copy}")), ":1");
        let value =
            |client: &mut Client, key: &str| client.line(&format!("DEBUG DIGEST-VALUE {key}"));
        assert_eq!(value(&mut client, key), value(&mut client, &copy));
        assert_eq!(client.line(&format!("DEL {copy}")), ":1");
    }
    assert_eq!(digest(ours), content);
    assert_eq!(redis.client().line("FLUSHALL"), "+OK");

    for (from, to) in [(ours, redis), (redis, ours)] {
        let (mut client, port) = (from.client(), to.port.to_string());
        let migrate = ["MIGRATE", "127.0.0.1", &port, "", "0", "60000", "KEYS"];
        assert_eq!(client.call(&[&migrate, &keys[..]].concat()), "+OK");
        assert_eq!(client.line("DBSIZE"), ":0");
        assert_eq!(digest(to), content);
    }
}

#[test]
fn replicas_get_collections_while_they_change() {
    for (of_primary, of_replica) in PAIRS {
        let primary = start(of_primary, &DEBUG);
        fill(&mut primary.client());
        let replica = start(of_replica, &DEBUG);
        let stop = AtomicBool::new(false);
        thread::scope(|scope| {
            let _stop = Stop(&stop);
            scope.spawn(|| change(primary.port, &stop));
            replicate_from(&replica, primary.port);
        });
        let at = |server: &Server| server.client().info("master_repl_offset");
        wait_until("the replica is where its primary is", || at(&replica) == at(&primary));
        assert_eq!(digest(&replica), digest(&primary), "{of_primary:?} {of_replica:?}");
    }
}

/// Changes large and small values until told to stop.
fn change(port: u16, stop: &AtomicBool) {
    let mut client = Client::connect(port);
    for round in (0usize..).take_while(|_| !stop.load(Relaxed)) {
        let number = round * 7919 % 30_000;
        let lines = [
            format!("HSET hash:large {number} {round}"),
            format!("HDEL hash:large {}", number / 2),
            format!("SADD integers:large m{number}"),
            format!("SREM set:middle text{number}"),
            format!("ZADD zset:large {round} m{number}"),
            format!("ZREMRANGEBYRANK zset:large {0} {0}", number % 1000),
            format!("RPUSH list:large {round}"),
            "LPOP list:large".to_owned(),
            format!("LSET list:large 77 {round}"),
            format!("HSET hash:small {} {round}", number % 10),
            format!("SADD set:new:{} {round}", round % 50),
        ];
        client.lines(&lines);
    }
}

/// Such a collection is a pack here, and a hash table or skip list in Redis.
#[test]
fn a_few_long_elements_have_the_encoding_and_the_rdb_type_of_redis() {
    let long = "x".repeat(100);
    let lines = "HSET h a 1;HSET h b LONG;HSET h b short;HDEL h b;SADD s 1;SADD s LONG;\
        SREM s LONG;SADD t LONG a;ZADD z 1 a 0.5 LONG;ZUNIONSTORE u 1 z;ZREM z LONG;COPY z y;\
        ZUNIONSTORE v 1 z;SUNIONSTORE w t;DEBUG RELOAD";
    let debug = ["--enable-debug-command", "yes"];
    let servers = [Program::Holdfast, Program::Redis72].map(|program| program.start_with(&debug));
    let mut clients = servers.each_ref().map(Server::client);
    for line in lines.replace("LONG", &long).split(';') {
        let [ours, theirs] = clients.each_mut().map(|client| {
            let mut seen = vec![client.line(line), client.line("DEBUG DIGEST")];
            for key in ["h", "s", "t", "z", "u", "y", "v", "w"] {
                seen.push(client.line(&format!("OBJECT ENCODING {key}")));
            }
            for key in ["h", "z", "u"] {
                let payload = client.ask(&["DUMP", key]);
                seen.push(format!("{:?}", payload.as_bytes().map(|bytes| bytes[0])));
            }
            seen
        });
        assert_eq!(ours, theirs, "{line}");
    }
}

#[test]
fn a_few_long_elements_take_little_more_memory_than_their_bytes() {
    let (server, long) = (Server::start(), "x".repeat(100));
    let mut client = server.client();
    client.lines(&["HSET h f", "SADD s", "ZADD z 1"].map(|line| format!("{line} {long}")));
    for round in ["written", "restored"] {
        for key in ["h", "s", "z"] {
            assert!(client.integer(&format!("MEMORY USAGE {key}")) < 160, "{key}, {round}");
            let payload = client.ask(&["DUMP", key]);
            let payload = payload.as_bytes().expect("a payload");
            client.ask(&[b"RESTORE", key.as_bytes(), b"0", payload, b"REPLACE"]);
        }
    }
}
