//! Moving data from Redis 6.2, 7.2, 8.8 and Valkey 9.1 to Holdfast and back, by every route.

mod data;

use crate::support::aof::wait_for_rewrites;
use crate::support::cluster::LONG_NODE_TIMEOUT_MS;
use crate::support::replication::{count, follow, linked, replicate_from, start, start_in};
use crate::support::shard::{add_replica, meet, node, wait_for_reply};
use data::{assert_same, write};
use rustix::process::Signal;
use std::process::Command;
use testkit::client::{items, show};
use testkit::{Program, Server, ServerOptions, TestDir, until, wait_until};
use wire::value::Value;

pub(crate) const PEERS: [Program; 4] =
    [Program::Redis62, Program::Redis72, Program::Redis88, Program::Valkey];

/// The peers that read RDB version 10.
fn way_back() -> impl Iterator<Item = Program> {
    PEERS.into_iter().filter(|peer| *peer != Program::Redis62)
}

/// Starts `program` on a copy of a server's files.
fn start_on_files_of(server: &Server, program: Program, arguments: &[&str]) -> Server {
    let dir = TestDir::new();
    let mut copy = Command::new("cp");
    copy.arg("-r").arg(server.dir.file(".")).arg(dir.data());
    // The server may just be deleting the files that an AOF rewrite has replaced.
    wait_until("they are copied", || copy.status().expect("cp runs").success());
    start_in(dir, program, arguments)
}

fn wait_for_offset(primary: &Server, replica: &Server) {
    let mut client = replica.client();
    let end = count(primary, "master_repl_offset");
    wait_until("it has caught up", || client.number("master_repl_offset") >= end);
    assert!(!replica.dir.log().contains("CRITICAL"), "{}", replica.dir.log());
}

/// A Holdfast server that has replicated the workload from a peer, and has been promoted.
fn migrated_from(peer: Program, arguments: &[&str]) -> Server {
    let (theirs, ours) = (start(peer, &[]), start(Program::Holdfast, arguments));
    write(&theirs, "before");
    replicate_from(&ours, theirs.port);
    write(&theirs, "after");
    wait_for_offset(&theirs, &ours);
    assert_same(&theirs, &ours);
    assert_eq!(theirs.client().info("sync_full"), "1");
    assert_eq!(ours.client().line("REPLICAOF NO ONE"), "+OK");
    ours
}

#[test]
fn the_workload_has_every_write_command_of_every_peer() {
    // These are tested with replication and slot migration, or are refused with their data type.
    let elsewhere = ["flush", "migrate", "function|flush", "function|restore", "cluster|flushslot"];
    let refused = ["ar", "V", "trimslots"];
    for peer in PEERS {
        let server = start(peer, &[]);
        let used = write(&server, "");
        let mut commands = items(server.client().ask(&["COMMAND"]));
        while let Some(command) = commands.pop().map(items) {
            let name = show(&command[0]);
            let is_exempt = elsewhere.iter().chain(&refused).any(|prefix| name.starts_with(prefix));
            let is_write = show(&command[2]).contains("+write");
            assert!(!is_write || is_exempt || used.contains(&name), "{peer:?}: {name}");
            commands.extend(command.get(9).cloned().into_iter().flat_map(items));
        }
    }
}

#[test]
fn an_rdb_file_and_payloads_of_every_peer_load() {
    for peer in PEERS {
        let (theirs, restored) = (start(peer, &[]), start(Program::Holdfast, &[]));
        write(&theirs, "");
        assert_eq!(theirs.client().line("SAVE"), "+OK");
        assert_same(&theirs, &start_on_files_of(&theirs, Program::Holdfast, &[]));
        copy_by_payloads(&theirs, &restored);
        assert_same(&theirs, &restored);
    }
}

/// Copies all keys with DUMP and RESTORE, and the functions with their own pair of commands.
fn copy_by_payloads(source: &Server, target: &Server) {
    let (mut from, mut to) = (source.client(), target.client());
    for db in ["0", "3", "4", "5"] {
        assert_eq!([from.call(&["SELECT", db]), to.call(&["SELECT", db])], ["+OK"; 2]);
        for key in items(from.ask(&["KEYS", "*"])).iter().map(show) {
            let expiry = match from.ask(&["PEXPIRETIME", &key]) {
                Value::Integer(at) => at.max(0),
                _ => (from.integer(&format!("PTTL {key}")).signum() * 4_000_000_000_000).max(0),
            };
            let (expiry, payload) = (expiry.to_string(), from.ask(&["DUMP", &key]));
            let payload = payload.as_bytes().expect("a payload");
            let words = [b"RESTORE", key.as_bytes(), expiry.as_bytes(), payload, b"ABSTTL"];
            assert_eq!(to.call(&words), "+OK", "{key} from {} to {}", source.name, target.name);
        }
    }
    if let Value::Bulk(payload) = from.ask(&["FUNCTION", "DUMP"]) {
        assert_eq!(to.call(&[&b"FUNCTION"[..], b"RESTORE", &payload]), "+OK");
    }
}

fn rewrite_aof(server: &Server) {
    let mut client = server.client();
    wait_for_rewrites(&mut client);
    assert!(client.line("BGREWRITEAOF").starts_with('+'));
    wait_for_rewrites(&mut client);
}

#[test]
fn an_aof_of_every_peer_loads_with_and_without_an_rdb_preamble() {
    for (peer, preamble) in PEERS.into_iter().flat_map(|peer| [(peer, "yes"), (peer, "no")]) {
        let aof = ["--appendonly", "yes", "--appendfsync", "always"];
        let theirs = start(peer, &[&aof[..], &["--aof-use-rdb-preamble", preamble]].concat());
        write(&theirs, "base");
        rewrite_aof(&theirs);
        write(&theirs, "incremental");
        // The control is what the peer itself makes of the files.
        let [control, ours] =
            [peer, Program::Holdfast].map(|program| start_on_files_of(&theirs, program, &aof));
        assert_same(&control, &ours);
        assert_eq!(ours.client().info("unexpected_error_replies"), "0", "{}", ours.dir.log());
    }
}

#[test]
fn replicated_data_goes_back_by_replication_files_and_payloads() {
    migrated_from(Program::Redis62, &[]);
    for peer in way_back() {
        let (ours, back) = (migrated_from(peer, &["--appendonly", "yes"]), start(peer, &[]));
        replicate_from(&back, ours.port);
        assert_same(&ours, &back);
        if peer == Program::Valkey {
            assert_eq!(ours.client().line("CONFIG SET rdb-format valkey"), "+OK");
        }
        rewrite_aof(&ours);
        assert_eq!(ours.client().line("SAVE"), "+OK");
        for arguments in [&[][..], &["--appendonly", "yes"]] {
            assert_same(&ours, &start_on_files_of(&ours, peer, arguments));
        }
        let restored = start(peer, &[]);
        copy_by_payloads(&ours, &restored);
        assert_same(&ours, &restored);
    }
}

#[test]
fn replicas_of_both_vendors_get_their_own_format_and_follow_field_expiries() {
    for diskless in ["yes", "no"] {
        let ours = start(Program::Holdfast, &["--repl-diskless-sync", diskless]);
        let mut client = ours.client();
        client.line("CONFIG SET repl-diskless-sync-delay 60 repl-diskless-sync-max-replicas 3");
        client.line("HSETEX h PXAT 4000000000123 FIELDS 2 kept 1 soon 2");
        let replicas = [Program::Valkey, Program::Redis88, Program::Holdfast]
            .map(|program| start(program, &[]));
        for replica in &replicas {
            follow(replica, ours.port);
        }
        client.wait_for_info("connected_slaves", "3");
        client.line("CONFIG SET repl-diskless-sync-delay 0");
        replicas.iter().for_each(linked);
        assert_eq!(client.line("HPEXPIRE h 1 FIELDS 1 soon"), "[:1]");
        client.wait_for_info("expired_fields", "1");
        assert_eq!(client.line("HINCRBYFLOAT h kept 0.5"), "1.5");
        for replica in &replicas {
            wait_for_offset(&ours, replica);
            let mut client = replica.client();
            assert_eq!([client.line("HLEN h"), client.line("HGET h kept")], [":1", "1.5"]);
            assert_eq!(client.line("HPEXPIRETIME h FIELDS 1 kept"), "[:4000000000123]");
        }
        assert_eq!(client.info("sync_full"), "3");
    }
}

#[test]
fn a_restored_key_reaches_replicas_of_both_vendors_whatever_its_payload_version() {
    let ours = start(Program::Holdfast, &["--appendonly", "yes", "--appendfsync", "always"]);
    let replicas =
        [Program::Valkey, Program::Redis88, Program::Holdfast].map(|program| start(program, &[]));
    for replica in &replicas {
        follow(replica, ours.port);
    }
    replicas.iter().for_each(linked);
    let valkey = start(Program::Valkey, &[]);
    write(&valkey, "");
    copy_by_payloads(&valkey, &ours);
    let redis = start(Program::Redis88, &[]);
    let (mut client, port) = (redis.client(), ours.port.to_string());
    for line in ["SET r:s 1 EX 9000", "HSET r:h a 1", "HSETEX r:h EX 9000 FIELDS 2 b 1 c text"] {
        client.line(line);
    }
    let migrate = ["MIGRATE", "127.0.0.1", &port, "", "0", "60000", "KEYS", "r:s", "r:h"];
    assert_eq!(client.call(&migrate), "+OK");
    for replica in &replicas {
        wait_for_offset(&ours, replica);
        assert_same(&ours, replica);
    }
    assert_same(&ours, &start_on_files_of(&ours, Program::Holdfast, &["--appendonly", "yes"]));
}

#[test]
fn migrate_uses_the_format_that_the_target_reads() {
    for (format, peer) in [("redis", Program::Valkey), ("valkey", Program::Redis88)] {
        let (ours, theirs) =
            (start(Program::Holdfast, &["--rdb-format", format]), start(peer, &[]));
        let (mut client, port) = (ours.client(), theirs.port.to_string());
        client.line("HSETEX h PXAT 4000000000123 FIELDS 1 a 1");
        client.line("SET s 1");
        let reply =
            client.call(&["MIGRATE", "127.0.0.1", &port, "", "0", "60000", "KEYS", "h", "s"]);
        assert_eq!([reply, client.line("DBSIZE")], ["+OK", ":0"]);
        assert_eq!(theirs.client().line("HPEXPIRETIME h FIELDS 1 a"), "[:4000000000123]");
    }
    let (ours, old) = (start(Program::Holdfast, &[]), start(Program::Redis72, &[]));
    let mut client = ours.client();
    client.line("HSETEX h EX 9000 FIELDS 1 a 1");
    let reply = client.line(&format!("MIGRATE 127.0.0.1 {} h 0 60000", old.port));
    assert!(reply.ends_with("DUMP payload version or checksum are wrong"), "{reply}");
    assert_eq!(client.line("HGET h a"), "1");
}

#[test]
fn a_redis_8_replica_follows_the_whole_workload() {
    let (ours, theirs) = (start(Program::Holdfast, &[]), start(Program::Redis88, &[]));
    write(&ours, "before");
    replicate_from(&theirs, ours.port);
    write(&ours, "after");
    wait_for_offset(&ours, &theirs);
    assert_same(&ours, &theirs);
}

/// Makes `replica` the primary of its shard, and waits until the old one replicates from it.
fn fail_over(replica: &Server, primary: &Server) {
    let mut client = replica.client();
    assert_eq!(client.line("CLUSTER FAILOVER"), "+OK");
    wait_until("the roles are swapped", || primary.client().info("role") == "slave");
    linked(primary);
    client.repeat_until("DEL {tag}", ":0");
}

#[test]
fn holdfast_joins_a_cluster_of_every_peer_and_takes_over() {
    for peer in PEERS {
        let [theirs, ours] = [peer, Program::Holdfast]
            .map(|program| ServerOptions::new(program).cluster_node(5000).start());
        let (mut client, id) = (ours.client(), theirs.client().line("CLUSTER MYID"));
        let slots: Vec<String> = (0..16384).map(|slot| slot.to_string()).collect();
        theirs.client().line(&format!("CLUSTER ADDSLOTS {}", slots.join(" ")));
        wait_until("it is up", || theirs.client().line("DEL {tag}") == ":0");
        write(&theirs, "before");
        client.line(&format!("CLUSTER MEET 127.0.0.1 {}", theirs.port));
        client.repeat_until(&format!("CLUSTER REPLICATE {id}"), "+OK");
        linked(&ours);
        write(&theirs, "after");
        wait_for_offset(&theirs, &ours);
        assert_same(&theirs, &ours);
        wait_until("it is known", || {
            theirs.client().line("CLUSTER NODES").contains(&format!("slave {id}"))
        });
        fail_over(&ours, &theirs);
        assert_eq!(client.line("SET {tag}later 1"), "+OK");
        wait_for_offset(&ours, &theirs);
        assert_same(&ours, &theirs);
    }
}

#[test]
fn a_cluster_primary_is_replaced_in_place_without_waiting_for_a_timeout() {
    let aof = ["--appendonly", "yes", "--repl-diskless-sync-delay", "0"];
    let [old, second, third] =
        ["2 16383", "0 0", "1 1"].map(|slots| node(Program::Redis72, slots, &aof));
    let replica = add_replica(&old, Program::Redis72, &aof);
    let role = format!("slave {}", old.client().line("CLUSTER MYID"));
    meet(&second, &third);
    for voter in [&second, &third] {
        meet(voter, &old);
        meet(voter, &replica);
        wait_for_reply(voter, "CLUSTER NODES", &role);
    }
    for server in [&old, &second, &third, &replica] {
        wait_for_reply(server, "CLUSTER INFO", "cluster_state:ok");
    }
    let (mut client, port) = (old.client(), old.port);
    assert_eq!([client.line("SET a 1"), client.line("WAIT 1 0")], ["+OK", ":1"]);
    let options = ServerOptions::new(Program::Holdfast).cluster_node(LONG_NODE_TIMEOUT_MS);
    let ours = options.port(port).args(&aof).try_start_in(old.stop(Signal::TERM).1).unwrap();
    let serves = |server: &&Server| server.client().line("GET a") == "1";
    until("one of them serves the key", || [&ours, &replica].into_iter().find(serves));
}

#[test]
fn an_unsupported_type_is_named_once_and_resyncs_back_off() {
    let (theirs, ours) = (start(Program::Redis88, &[]), start(Program::Holdfast, &[]));
    let (mut primary, mut replica) = (theirs.client(), ours.client());
    let named = "key \"grid\" has an unsupported type: array";
    primary.line("ARSET grid 0 x");
    primary.line("SET other 1");
    let payload = primary.ask(&["DUMP", "grid"]);
    let refused =
        replica.call(&[b"RESTORE", &b"grid"[..], b"0", payload.as_bytes().expect("bytes")]);
    assert_eq!(refused, format!("-ERR Bad data format: {named}"));
    let began = std::time::Instant::now();
    follow(&ours, theirs.port);
    primary.wait_for_info("sync_full", "4");
    assert!(began.elapsed().as_secs() >= 3, "the pauses are 0, 1 and 2 s");
    assert_eq!(ours.dir.log().matches(named).count(), 1);
    assert!(replica.info("master_sync_error").starts_with(named));
    primary.repeat_until("SAVE", "+OK");
    primary.line("DEL grid");
    linked(&ours);
    assert_eq!(replica.line("GET other"), "1");
    let dir = theirs.stop(Signal::KILL).1;
    let mut refusing = ServerOptions::new(Program::Holdfast).spawn_in(dir).expect("it starts");
    assert!(!refusing.process.wait().success());
    let log = refusing.dir.log();
    assert!(log.contains(named) && log.contains("holdfast preflight"), "{log}");
}

#[test]
fn the_command_line_client_downloads_a_valkey_snapshot_with_field_expiries() {
    let (theirs, dir) = (start(Program::Valkey, &[]), TestDir::new());
    write(&theirs, "");
    let mut download = Command::new(testkit::holdfast());
    download.args(["cli", "-p", &theirs.port.to_string(), "--rdb"]).arg(dir.file("dump.rdb"));
    assert!(download.output().expect("it runs").status.success());
    assert_same(&theirs, &start_in(dir, Program::Holdfast, &[]));
}
