//! Replication between real processes: Holdfast with Holdfast, and in both directions with Redis.

use crate::support::replication::{Stop, count, follow, linked, replica_of, replicate_from, start};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::thread;
use testkit::client::{Client, request, show};
use testkit::{Program, Relay, Server, wait_until};

pub(crate) const PAIRS: [(Program, Program); 3] = [
    (Program::Holdfast, Program::Redis),
    (Program::Redis, Program::Holdfast),
    (Program::Holdfast, Program::Holdfast),
];

/// The last pair is the reference for the others.
pub(crate) const PAIRS_AND_CONTROL: [(Program, Program); 4] =
    [PAIRS[0], PAIRS[1], PAIRS[2], (Program::Redis, Program::Redis)];

/// Writes in three databases until told to stop; counts its rounds.
fn write_on(port: u16, stop: &AtomicBool, rounds: &AtomicUsize) {
    let mut client = Client::connect(port);
    while !stop.load(Relaxed) {
        let round = rounds.fetch_add(1, Relaxed);
        let lines: Vec<String> = (0..20)
            .flat_map(|i| {
                let key = (round * 20 + i) * 7919 % 5000;
                [
                    format!("SET w:{key} {round}"),
                    format!("INCR n:{}", key % 50),
                    format!("SET e:{key} x PX {}", 20 + key % 200),
                    format!("EXPIRE w:{} 1000", key / 2),
                    format!("DEL w:{}", key / 3),
                    format!("MOVE w:{} {}", key / 5, (round + 1) % 3),
                ]
            })
            .chain([
                String::from("MULTI"),
                format!("INCR t:{}", round % 7),
                format!("SELECT {}", (round + 1) % 3),
                format!("SET t:{} {round} EX 1000", round % 5),
                format!("GET w:{}", round % 50),
                String::from("EXEC"),
                format!("SELECT {}", round % 3),
            ])
            .chain((round.is_multiple_of(10)).then(|| String::from("SWAPDB 0 2")))
            .collect();
        client.lines(&lines);
    }
}

/// Runs `disturb` concurrently with a writer, which starts before it and continues after it.
pub(crate) fn under_writes(primary: &Server, disturb: impl FnOnce()) {
    let (stop, rounds) = (AtomicBool::new(false), AtomicUsize::new(0));
    let written = |what: &str| {
        let before = rounds.load(Relaxed);
        wait_until(what, || rounds.load(Relaxed) > before + 10);
    };
    thread::scope(|scope| {
        let _stop = Stop(&stop);
        scope.spawn(|| write_on(primary.port, &stop, &rounds));
        written("the writer writes");
        disturb();
        written("the writer goes on");
    });
}

/// Every key, value and expiry time, except for short-lived keys.
pub(crate) fn content(server: &Server) -> Vec<String> {
    let mut client = server.client();
    let mut content = Vec::new();
    for db in 0..3 {
        assert_eq!(client.line(&format!("SELECT {db}")), "+OK");
        let keys = client.line("KEYS *");
        let mut keys: Vec<&str> = keys.trim_matches(['[', ']']).split_whitespace().collect();
        keys.retain(|key| !key.starts_with("e:"));
        keys.sort_unstable();
        let asked = |key: &&str| [request(&["GET", key]), request(&["PEXPIRETIME", key])].concat();
        client.send(&keys.iter().flat_map(asked).collect::<Vec<u8>>());
        for key in keys {
            let (value, expiry) = (show(&client.read()), show(&client.read()));
            content.push(format!("{db} {key} {value} {expiry}"));
        }
    }
    content
}

pub(crate) fn assert_equal(replica: &Server, primary: &Server) {
    linked(replica);
    let (mut ours, mut theirs) = (replica.client(), primary.client());
    wait_until("the replica is where its primary is", || {
        let at = theirs.info("master_repl_offset");
        ours.info("master_repl_offset") == at
    });
    let (ours, theirs) = (content(replica), content(primary));
    let differing = ours.iter().zip(&theirs).find(|(ours, theirs)| ours != theirs);
    assert!(ours == theirs, "{} and {}: {differing:?}", ours.len(), theirs.len());
}

/// Reads short-lived keys until all have expired: their deletion advances the replication offset
/// even after the writers have stopped.
pub(crate) fn settle(primary: &Server) {
    let reads: Vec<String> = (0..5000).map(|n| format!("GET e:{n}")).collect();
    let mut client = primary.client();
    for db in 0..3 {
        assert_eq!(client.line(&format!("SELECT {db}")), "+OK");
        wait_until("short-lived keys are gone", || {
            client.lines(&reads).iter().all(|reply| reply == "(null)")
        });
    }
}

#[test]
fn full_and_partial_syncs_under_writes() {
    for (of_primary, of_replica) in PAIRS {
        let (primary, replica) = (start(of_primary, &[]), start(of_replica, &[]));
        let relay = Relay::to(primary.port).expect("a relay");
        under_writes(&primary, || replicate_from(&replica, relay.port));
        assert_equal(&replica, &primary);
        assert_eq!(count(&primary, "sync_full"), 1, "{of_primary:?} {of_replica:?}");
        for cut in 1..4 {
            assert_eq!(primary.client().line("SELECT 1"), "+OK");
            under_writes(&primary, || {
                relay.interrupt();
                wait_until("the replica asks again", || count(&primary, "sync_partial_ok") >= cut);
            });
            assert_equal(&replica, &primary);
        }
        assert_eq!(count(&primary, "sync_full"), 1, "{of_primary:?} {of_replica:?}");
        assert!(!replica.dir.log().contains("CRITICAL"));
    }
}

#[test]
fn the_other_rdb_framing_is_read_with_the_replication_stream_after_it() {
    let arguments = ["--repl-diskless-sync", "no"];
    let (primary, replica) = (start(Program::Redis, &arguments), start(Program::Holdfast, &[]));
    let writes = (0..50_000).map(|n| format!("SET k:{n} {}", "v".repeat(100)));
    primary.client().lines(&Vec::from_iter(writes));
    under_writes(&primary, || replicate_from(&replica, primary.port));
    assert_equal(&replica, &primary);
    assert_eq!(count(&primary, "sync_full"), 1);
}

#[test]
fn large_values_survive_disconnects() {
    for (of_primary, of_replica) in PAIRS {
        let arguments = ["--repl-backlog-size", "64mb"];
        let (primary, replica) = (start(of_primary, &arguments), start(of_replica, &arguments));
        let relay = Relay::to(primary.port).expect("a relay");
        replicate_from(&replica, relay.port);
        let mut client = primary.client();
        for round in 0..10 {
            let value = format!("{round}").repeat(2 << 20);
            client.send(&request(&["SELECT", "2"]));
            client.send(&request(&["SET", &format!("big:{round}"), &value]));
            client.send(&request(&["SET", &format!("after:{round}"), "1"]));
            relay.interrupt();
            (0..3).for_each(|_| assert_eq!(show(&client.read()), "+OK"));
        }
        assert_equal(&replica, &primary);
        assert_eq!(count(&primary, "sync_full"), 1, "{of_primary:?} {of_replica:?}");
    }
}

#[test]
fn transactions_from_redis_are_replicated_completely() {
    let (primary, replica) = (start(Program::Redis, &[]), start(Program::Holdfast, &[]));
    replicate_from(&replica, primary.port);
    let mut client = primary.client();
    let padding = format!("SET p {}", "x".repeat(100_000));
    for n in 0..50 {
        client.lines(&["MULTI", &format!("SET a {n}"), &padding, &format!("SET b {n}"), "EXEC"]);
        let pair = replica.client().line("MGET a b");
        let pair: Vec<&str> = pair.trim_matches(['[', ']']).split(' ').collect();
        assert_eq!(pair[0], pair[1]);
    }
    assert_equal(&replica, &primary);
}

#[test]
fn a_promoted_redis_or_holdfast_replica_accepts_a_partial_resync() {
    for (of_primary, of_replica) in PAIRS {
        let arguments = ["--repl-ping-replica-period", "3600"];
        let (primary, first) = (start(of_primary, &arguments), start(of_replica, &arguments));
        let second = start(Program::Holdfast, &arguments);
        under_writes(&primary, || {
            for replica in [&first, &second] {
                replicate_from(replica, primary.port);
            }
        });
        settle(&primary);
        assert_equal(&first, &primary);
        assert_equal(&second, &primary);
        assert_eq!(first.client().line("REPLICAOF NO ONE"), "+OK");
        under_writes(&first, || {
            follow(&second, first.port);
            follow(&primary, first.port);
            linked(&second);
            linked(&primary);
        });
        assert_equal(&second, &first);
        assert_equal(&primary, &first);
        assert_eq!(syncs(&first), [0, 2], "{of_primary:?} {of_replica:?}");
    }
}

#[test]
fn chained_replication_mixes_redis_and_holdfast() {
    for (of_top, of_middle) in PAIRS {
        for of_leaf in [Program::Holdfast, Program::Redis] {
            let [top, middle, leaf] = [of_top, of_middle, of_leaf].map(|of| start(of, &[]));
            replicate_from(&middle, top.port);
            let mut client = top.client();
            assert_eq!(client.line("SELECT 2"), "+OK");
            assert_eq!(client.line("SET first 1"), "+OK");
            assert_equal(&middle, &top);
            replicate_from(&leaf, middle.port);
            // The replication stream does not repeat its SELECT.
            assert_eq!(client.line("SET second 2"), "+OK");
            assert_equal(&leaf, &top);
            assert_eq!(content(&leaf).len(), 2);
            under_writes(&top, || {});
            assert_equal(&leaf, &top);
        }
    }
}

#[test]
fn a_primary_with_a_password() {
    for (of_primary, of_replica) in PAIRS {
        let primary = start(of_primary, &["--requirepass", "secret", "--masterauth", "secret"]);
        let replica = start(of_replica, &["--masterauth", "wrong"]);
        follow(&replica, primary.port);
        let mut client = replica.client();
        replica.dir.wait_for_log("Unable to AUTH");
        assert_eq!(client.info("master_link_status"), "down");
        assert_eq!(client.line("CONFIG SET masterauth secret"), "+OK");
        linked(&replica);
        let mut client = primary.client();
        assert_eq!(client.line("AUTH secret"), "+OK");
        assert_eq!(client.line("SET a 1"), "+OK");
        assert_eq!(client.line("WAIT 1 60000"), ":1");
        assert_eq!(replica.client().line("GET a"), "1");
    }
}

#[test]
fn wait_counts_redis_and_holdfast_replicas() {
    let primary = start(Program::Holdfast, &[]);
    let replicas = [start(Program::Redis, &[]), start(Program::Holdfast, &[])];
    for replica in &replicas {
        replicate_from(replica, primary.port);
    }
    let mut client = primary.client();
    assert_eq!(client.line("SET a 1"), "+OK");
    assert_eq!(client.line("WAIT 2 60000"), ":2");
    assert_eq!(client.line("SET a 2"), "+OK");
    assert_eq!(client.line("WAIT 3 50"), ":2");
}

#[test]
fn an_unavailable_address_does_not_break_replication() {
    let primary = Server::start();
    let port = primary.port.to_string();
    for program in [Program::Holdfast, Program::Redis] {
        let source = ["--bind-source-addr", "192.0.2.1", "--replicaof", "127.0.0.1", &port];
        let replica = program.start_with(&source);
        linked(&replica);
    }
}

#[test]
fn a_paused_replica_applies_nothing() {
    for theirs in [Program::Holdfast, Program::Redis] {
        let primary = theirs.start();
        let replica = replica_of(&primary, &[]);
        let (mut writer, mut client) = (primary.client(), replica.client());
        client.wait_for_info("master_link_status", "up");
        writer.line("SET a 1");
        client.repeat_until("GET a", "1");
        assert_eq!(client.line("CLIENT PAUSE 1000000 WRITE"), "+OK");
        let applied = client.info("slave_repl_offset");
        writer.line("SET b 2");
        wait_until("it has come", || {
            let offset = writer.info("master_repl_offset");
            client.info("slave_read_repl_offset") == offset
        });
        assert_eq!(client.info("slave_repl_offset"), applied);
        assert_eq!(client.line("GET b"), "(null)");
        assert_eq!(client.line("CLIENT UNPAUSE"), "+OK");
        client.repeat_until("GET b", "2");
    }
}

#[test]
fn a_snapshot_of_more_databases_is_refused_and_nothing_lost() {
    let primary = Program::Redis.start_with(&["--save", "", "--databases", "100"]);
    let mut writer = primary.client();
    writer.line("SELECT 50");
    writer.line("SET a 1");
    let replica = Server::with(&[]);
    let mut client = replica.client();
    client.line("SET mine 1");
    client.line(&format!("REPLICAOF 127.0.0.1 {}", primary.port));
    replica.dir.wait_for_log("it has keys in database 50");
    assert_eq!(client.line("GET mine"), "1");
    assert_eq!(client.line("REPLICAOF NO ONE"), "+OK");
    assert_eq!(client.line("PING"), "+PONG");
}

/// How many full and partial syncs a server has served.
pub(crate) fn syncs(server: &Server) -> [u64; 2] {
    ["sync_full", "sync_partial_ok"].map(|field| count(server, field))
}
