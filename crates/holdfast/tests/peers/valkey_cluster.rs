//! The cluster features of Valkey 9.1 and Redis 8.8, compared with them and in mixed clusters.

use crate::support::replication::replica_of;
use crate::support::shard::{add_replica, meet, node, wait_for_reply};
use std::collections::BTreeSet;
use testkit::client::{Client, assert_same_replies, show};
use testkit::{Program, Server, wait_until};
use wire::value::Value;

#[test]
fn availability_zones_are_reported_and_exchanged_with_valkey() {
    let ours = node(Program::Holdfast, "0 99", &["--availability-zone", "east"]);
    let theirs = node(Program::Valkey, "100 16383", &["--availability-zone", "west"]);
    meet(&ours, &theirs);
    for (server, own) in [(&ours, "east"), (&theirs, "west")] {
        let mut client = server.client();
        assert_eq!(client.info("availability_zone"), own);
        assert!(client.line("HELLO 3").ends_with(&format!(", availability_zone: {own}}}")));
        for zone in ["east", "west"] {
            wait_for_reply(server, "CLUSTER SLOTS", &format!("[availability-zone {zone}]"));
            wait_for_reply(server, "CLUSTER SHARDS", &format!("online availability-zone {zone}]"));
        }
    }
}

#[test]
fn clients_get_the_addresses_that_are_announced_for_them() {
    let flags =
        |ip, port| ["--cluster-announce-client-ipv4", ip, "--cluster-announce-client-port", port];
    let ours = node(Program::Holdfast, "0 9999", &flags("192.0.2.1", "1"));
    let theirs = node(Program::Valkey, "10000 16383", &flags("192.0.2.2", "2"));
    meet(&ours, &theirs);
    wait_for_reply(&ours, "GET a", "-MOVED 15495 192.0.2.2:2");
    wait_for_reply(&theirs, "GET b", "-MOVED 3300 192.0.2.1:1");
    for (server, number) in [&ours, &theirs].into_iter().flat_map(|node| [(node, 1), (node, 2)]) {
        wait_for_reply(server, "CLUSTER SLOTS", &format!("[192.0.2.{number} :{number} "));
        wait_for_reply(server, "CLUSTER SHARDS", &format!("port :{number} ip 192.0.2.{number} "));
        wait_for_reply(server, "CLUSTER NODES", &format!(" 192.0.2.{number}:{number}@"));
    }
    let lines = [
        "CONFIG SET cluster-announce-client-ipv4 ::1",
        "CONFIG SET cluster-announce-client-ipv6 x",
    ];
    assert_eq!(ours.client().lines(&lines), theirs.client().lines(&lines));
    ours.client().ok("CONFIG SET cluster-announce-client-port 0");
    wait_for_reply(&theirs, "GET b", &format!("-MOVED 3300 192.0.2.1:{}", ours.port));
}

#[test]
fn numbered_databases_reply_as_in_valkey() {
    let lines = "SELECT 3;SELECT 2;SET a 1;SET b 1;MOVE a 1;MOVE b 3;COPY b {b}c DB 1;\
        SWAPDB 0 1;DBSIZE;CLUSTER COUNTKEYSINSLOT 3300;SELECT 0;\
        CLUSTER COUNTKEYSINSLOT 3300;SELECT 1;\
        CLUSTER GETKEYSINSLOT 3300 9;CLUSTER SLOT-STATS SLOTSRANGE 3300 3300;FLUSHDB;SELECT 2;\
        KEYS *;SELECT 0;CLUSTER RESET;CLUSTER FLUSHSLOT 3300;SELECT 2;DBSIZE";
    let [ours, theirs] = [Program::Holdfast, Program::Valkey].map(|program| {
        let server = whole_cluster(program, &["--cluster-databases", "3"]);
        server.client().lines(&lines.split(';').collect::<Vec<_>>())
    });
    assert_eq!(ours, theirs);
}

/// A node that serves all slots.
fn whole_cluster(program: Program, arguments: &[&str]) -> Server {
    let server = node(program, "0 16383", arguments);
    wait_for_reply(&server, "DEL a", ":0");
    server
}

#[test]
fn slot_commands_reply_as_in_valkey() {
    let script = "CONFIG RESETSTAT;MSET {b}1 1 {b}2 2;SET c 1;GET c;\
        CLUSTER SLOT-STATS SLOTSRANGE 3299 3300;CLUSTER SLOT-STATS ORDERBY key-count LIMIT 3;\
        CLUSTER SLOT-STATS ORDERBY KEY-COUNT ASC LIMIT 1;CLUSTER SLOT-STATS ORDERBY cpu-usec;\
        CLUSTER SLOT-STATS ORDERBY key-count ASC DESC;CLUSTER SLOT-STATS ORDERBY key-count LIMIT 0;\
        CLUSTER SLOT-STATS ORDERBY key-count LIMIT;CLUSTER SLOT-STATS SLOTSRANGE 2 1;\
        CLUSTER SLOT-STATS SLOTSRANGE 1 16384;CLUSTER SLOT-STATS SLOTSRANGE 1;\
        CLUSTER FLUSHSLOT x;CLUSTER FLUSHSLOT 1 x;CLUSTER FLUSHSLOT 1 SYNC x;\
        CLUSTER FLUSHSLOT 3300 ASYNC;KEYS *;CLUSTER SETSLOT 1 STABLE TIMEOUT 5;\
        CLUSTER SETSLOT 1 STABLE TIMEOUT;CLUSTER SETSLOT 1 STABLE TIMEOUT -1;\
        CLUSTER SETSLOT 1 STABLE TIMEOUT x;CLUSTER SETSLOT 1 NODE x TIMEOUT 5;\
        CLUSTER REPLICATE NO ONE;CLUSTER REPLICATE NO TWO;CLUSTERSCAN x;CLUSTERSCAN 0 COUNT 0;\
        CLUSTERSCAN 0 TYPE x;CLUSTERSCAN 0 SLOT 1 SLOT 1;CLUSTERSCAN 0 SLOT 16384;\
        CLUSTERSCAN 0-{c}-0 SLOT 1;CLUSTERSCAN 0-{c}-0 SLOT 7365;CLUSTERSCAN other-{c}-9 SLOT 7365;\
        CLUSTERSCAN 0-{c}-0 SLOT 7365 TYPE set;DBSIZE";
    let servers = [Program::Holdfast, Program::Valkey].map(|program| whole_cluster(program, &[]));
    let [mut ours, mut theirs] = servers.each_ref().map(Server::client);
    assert_same_replies(&mut ours, &mut theirs, script.split(';'));
}

#[test]
fn slot_traffic_is_counted_as_in_redis() {
    let enabled = ["--cluster-slot-stats-enabled", "net"];
    let servers =
        [Program::Holdfast, Program::Redis88].map(|program| whole_cluster(program, &enabled));
    let [mut ours, mut theirs] = servers.each_ref().map(Server::client);
    let top = "CLUSTER SLOT-STATS ORDERBY network-bytes-in LIMIT 3";
    let large = format!("SET c {}", "x".repeat(100_000));
    let script = "EVAL #!lua\nreturn(redis.call('get',KEYS[1])) 1 b";
    let reset = "CONFIG RESETSTAT";
    for line in [reset, &large, "GET c", "MSET b 1 {b}2 2", top, reset, top] {
        assert_eq!(ours.line(line), theirs.line(line), "{:.60}", line);
    }
    // Redis also counts the replies that the script receives.
    ours.line(script);
    let counted = "[[:3300 [key-count :2 network-bytes-in :74 network-bytes-out :7]] ";
    assert!(ours.line(top).starts_with(counted));
    ours.line("CONFIG SET cluster-slot-stats-enabled yes");
    ours.line("EVAL string.rep('x',1e6) 1 b");
    for (metric, slot) in [("memory-bytes", "[[:7365 "), ("cpu-usec", "[[:3300 ")] {
        let reply = ours.line(&format!("CLUSTER SLOT-STATS ORDERBY {metric} LIMIT 1"));
        assert!(reply.starts_with(slot), "{reply}");
    }
}

/// Sends a request to a node, and follows a redirect.
fn ask_cluster(client: &mut Client, args: &[&str]) -> Value {
    loop {
        let reply = client.ask(args);
        match show(&reply).strip_prefix("-MOVED ").and_then(|to| to.rsplit(':').next()) {
            Some(port) => *client = Client::connect(port.parse().expect("a port")),
            None => return reply,
        }
    }
}

#[test]
fn one_scan_covers_holdfast_and_valkey_nodes() {
    let ours = node(Program::Holdfast, "0 3999 12000 16383", &[]);
    let theirs = node(Program::Valkey, "4000 11999", &[]);
    meet(&ours, &theirs);
    wait_for_reply(&ours, "DEL a", ":0");
    wait_for_reply(&theirs, "DEL c", ":0");
    let mut client = ours.client();
    let names = (0..100).flat_map(|n| [format!("key{n}"), format!("{{b}}{n}")]);
    let all: BTreeSet<String> = names.collect();
    for key in &all {
        assert_eq!(show(&ask_cluster(&mut client, &["SET", key, "1"])), "+OK");
    }
    for prefix in ["", "{b}", "key1"] {
        let (mut cursor, mut found) = (String::from("0"), BTreeSet::new());
        let pattern = format!("{prefix}*");
        loop {
            let reply = ask_cluster(&mut client, &["CLUSTERSCAN", &cursor, "MATCH", &pattern]);
            let Value::Array(parts) = reply else { panic!("{reply:?}") };
            let [next, Value::Array(keys)] = &parts[..] else { panic!("{parts:?}") };
            found.extend(keys.iter().map(show));
            cursor = show(next);
            if cursor == "0" {
                break;
            }
        }
        assert!(found.iter().eq(all.iter().filter(|key| key.starts_with(prefix))), "{found:?}");
    }
}

#[test]
fn a_flushed_slot_is_empty_on_replicas_and_a_replica_can_leave() {
    use Program::{Holdfast, Redis, Valkey};
    for (first, second) in [(Holdfast, Redis), (Valkey, Holdfast), (Holdfast, Holdfast)] {
        let primary = whole_cluster(first, &[]);
        let replica = add_replica(&primary, second, &[]);
        let outsider = replica_of(&primary, &[]);
        wait_for_reply(&outsider, "INFO replication", "master_link_status:up");
        for line in ["MSET {b}1 1 {b}2 2", "CLUSTER FLUSHSLOT 3300", "SET c 1"] {
            assert_eq!(primary.client().line(line), "+OK");
        }
        wait_for_reply(&replica, "KEYS *", "[c]");
        wait_for_reply(&outsider, "KEYS *", "[c]");
        if second == Holdfast {
            assert_eq!(replica.client().line("CLUSTER REPLICATE NO ONE"), "+OK");
            assert_eq!(replica.client().infos(["role", "cluster_enabled"]), ["master", "1"]);
            assert_eq!(replica.client().line("DBSIZE"), ":0");
            wait_until("no replica", || !primary.client().line("CLUSTER NODES").contains("slave"));
            assert!(replica.client().line("GET c").starts_with("-MOVED"));
            assert_eq!(primary.client().line("INCR c"), ":2");
        }
    }
}

#[test]
fn the_slots_that_redis_has_migrated_away_are_deleted() {
    let source = node(Program::Redis88, "0 9999", &[]);
    let target = node(Program::Redis88, "10000 16383", &[]);
    meet(&source, &target);
    // An AOF in command form, because it needs no snapshot in Redis's format.
    for line in
        ["CONFIG SET aof-use-rdb-preamble no appendfsync always", "CONFIG SET appendonly yes"]
    {
        assert_eq!(source.client().line(line), "+OK");
    }
    wait_for_reply(&source, "INFO persistence", "aof_rewrite_in_progress:0");
    wait_for_reply(&source, "MSET {b}1 1 {b}2 2", "+OK");
    wait_for_reply(&target, "DEL a", ":0");
    source.client().line("SET c 1");
    assert!(!target.client().line("CLUSTER MIGRATION IMPORT 3000 3999").starts_with('-'));
    wait_for_reply(&source, "DBSIZE", ":1");
    source.client().line("INCR c");
    let dir = source.into_dir();
    let server = Server::of(Program::Holdfast, dir, &["--appendonly", "yes"]);
    assert_eq!(server.client().line("MGET {b}1 c"), "[(null) 2]");
}

#[test]
fn a_promoted_replica_drops_the_partial_import_of_its_primary() {
    let no_delay = ["--repl-diskless-sync-delay", "0"];
    for program in [Program::Valkey, Program::Redis88] {
        let (source, mut target) =
            (node(program, "0 9999", &[]), node(program, "10000 16383", &no_delay));
        meet(&source, &target);
        let replica = add_replica(&target, Program::Holdfast, &[]);
        meet(&source, &replica);
        wait_for_reply(&target, "SET a 1", "+OK");
        wait_for_reply(&source, "SET c 1", "+OK");
        let id = target.client().line("CLUSTER MYID");
        let migrate = |slot: u16| {
            let (node, line) = match program {
                Program::Valkey => {
                    (&source, format!("MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {id}"))
                }
                _ => (&target, format!("MIGRATION IMPORT {slot} {slot}")),
            };
            assert!(!node.client().line(&format!("CLUSTER {line}")).starts_with('-'));
        };
        migrate(7365);
        wait_for_reply(&replica, "DBSIZE", ":2");
        wait_for_reply(&replica, "CLUSTER NODES", " 7365 10000-16383");

        // Each key fills the source's buffer, and the copy lasts longer than the test.
        let value = "v".repeat(100_000);
        (0..500).for_each(|n| drop(source.client().call(&["SET", &format!("{{b}}{n}"), &value])));
        source.client().line("CONFIG SET rdb-key-save-delay 500000");
        migrate(3300);
        let offset = || replica.client().number("slave_repl_offset");
        wait_until("a key is copied", || offset() > 100_000);
        // This one learns of the import from its snapshot.
        let late = add_replica(&target, Program::Holdfast, &[]);
        for server in [&replica, &late] {
            assert_eq!(server.client().line("DBSIZE"), ":2", "{}", source.name);
        }
        target.process.kill();
        assert_eq!(replica.client().line("CLUSTER FAILOVER TAKEOVER"), "+OK");
        replica.dir.wait_for_log("Aborted slot import");
        assert_eq!(replica.client().line("CLUSTER COUNTKEYSINSLOT 3300"), ":0");
        assert_eq!(replica.client().line("DBSIZE"), ":2");
    }
}

#[test]
fn a_node_does_not_migrate_a_slot_to_itself() {
    let [ours, theirs] = [Program::Holdfast, Program::Valkey].map(|program| {
        let server = whole_cluster(program, &[]);
        let id = server.client().line("CLUSTER MYID");
        server.client().line(&format!("CLUSTER SETSLOT 1 MIGRATING {id}"))
    });
    assert_eq!(ours, theirs);
}
