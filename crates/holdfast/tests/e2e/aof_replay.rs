//! Loading an AOF or a replication stream that another version, or another configuration, wrote.

use crate::mock;
use crate::support::aof_replay::{AOF, restart, with_single_file};
use crate::support::replication::{follow, replicate_from, start, start_in};
use std::fs;
use std::io::Write;
use testkit::client::{request, requests};
use testkit::{Program, Server, ServerOptions, wait_until};

#[test]
fn writes_to_a_writable_replica_survive_promotion_and_restart() {
    let primary = start(Program::Holdfast, &[]);
    let replica = start(Program::Holdfast, &[&AOF[..], &["--replica-read-only", "no"]].concat());
    replicate_from(&replica, primary.port);
    let (mut upstream, mut client) = (primary.client(), replica.client());
    let mut replicate = |line: &str| {
        assert_eq!(upstream.line(line), "+OK");
        assert_eq!(upstream.line("WAIT 1 0"), ":1");
    };
    replicate("SET first 1");
    for line in ["SELECT 2", "SET own 2", "RENAME own renamed"] {
        assert_eq!(client.line(line), "+OK");
    }
    // The primary does not select its database again.
    replicate("SET second 3");
    assert_eq!(client.line("REPLICAOF NO ONE"), "+OK");
    assert_eq!(client.line("RENAME renamed promoted"), "+OK");
    assert_eq!(client.line("WAITAOF 1 0 0"), "[:1 :0]");
    let restarted = restart(replica, &AOF);
    let mut client = restarted.client();
    assert_eq!(client.line("MGET first second"), "[1 3]");
    assert_eq!(client.line("SELECT 2"), "+OK");
    assert_eq!(client.line("KEYS *"), "[promoted]");
}

#[test]
fn keys_that_expire_or_are_evicted_on_a_replica_leave_its_aof() {
    let primary = start(Program::Holdfast, &[]);
    let replica = start(Program::Holdfast, &[&AOF[..], &["--replica-read-only", "no"]].concat());
    replicate_from(&replica, primary.port);
    let (mut upstream, mut client) = (primary.client(), replica.client());
    assert_eq!(upstream.line("SET evicted 1"), "+OK");
    assert_eq!(upstream.line("WAITAOF 0 1 0"), "[:0 :1]");
    let limit = "CONFIG SET replica-ignore-maxmemory no maxmemory-policy allkeys-random maxmemory";
    for line in [&format!("{limit} 1"), "CONFIG SET maxmemory 0", "SET expired 5 PX 1"] {
        assert_eq!(client.line(line), "+OK");
        if line != "CONFIG SET maxmemory 0" {
            client.repeat_until("DBSIZE", ":0");
        }
    }
    assert_eq!(client.line("REPLICAOF NO ONE"), "+OK");
    assert_eq!(client.line("INCR expired"), ":1");
    assert_eq!(restart(replica, &AOF).client().line("MGET evicted expired"), "[(null) 1]");
}

/// Commands as Redis 4.0 writes them for scripts. They leave `n` at 7, and `list` sorted.
fn verbatim_scripts() -> Vec<u8> {
    let add = "return redis.call('incrby', KEYS[1], ARGV[1])";
    let copy =
        "for _, m in ipairs(redis.call('smembers', 's')) do redis.call('rpush', 'list', m) end";
    let commands: [&[&str]; 6] = [
        &["SELECT", "0"],
        &["EVAL", add, "1", "n", "3"],
        &["EVALSHA", "65b45e1e1b8b36c8c3e885080b88ae484e64fde6", "1", "n", "4"],
        &["SADD", "s", "c", "a", "b"],
        &["EVAL", "redis.call('select', 5) redis.call('set', 'elsewhere', 1)", "0"],
        &["EVAL", copy, "0"],
    ];
    commands.iter().flat_map(|command| request(command)).collect()
}

#[test]
fn scripts_in_an_old_aof_are_run() {
    let mut server = start_in(with_single_file(&verbatim_scripts()), Program::Holdfast, &AOF);
    for _ in 0..2 {
        assert_eq!(server.client().line("GET n"), "7");
        assert_eq!(server.client().line("LRANGE list 0 -1"), "[a b c]");
        assert!(server.client().info("db5").starts_with("keys=1,"));
        server = restart(server, &AOF);
    }
}

#[test]
fn scripts_in_the_stream_of_an_old_primary_are_run() {
    let empty = Server::start();
    assert_eq!(empty.client().line("SAVE"), "+OK");
    let dump = fs::read(empty.dir.file("dump.rdb")).expect("a dump");
    let replica = start(Program::Holdfast, &AOF);
    follow(&replica, mock::primary(&dump, &verbatim_scripts()));
    let is_applied = |server: &Server| server.client().line("LRANGE list 0 -1") == "[a b c]";
    wait_until("the scripts have run", || is_applied(&replica));
    assert_eq!(replica.client().line("GET n"), "7");
    assert_eq!(replica.client().info("unexpected_error_replies"), "0");
}

#[test]
fn a_failed_start_leaves_a_single_file_where_it_is() {
    let whole = requests(["SET a 1", "SET b 2"]);
    for tail in [&requests(["NOSUCH command"])[..], b"garbage\r\n*1\r\n$4\r\nPING\r\n"] {
        let content = [&whole, tail].concat();
        let dir = with_single_file(&content);
        let mut command = Program::Holdfast.command();
        command.args(["--port", "0", "--unixsocket", "socket"]);
        command.arg("--dir").arg(dir.data()).args(AOF);
        assert_eq!(dir.spawn(command).wait().code(), Some(1), "{}", dir.log());
        assert!(!dir.file("appendonlydir").exists());
        assert_eq!(fs::read(dir.file("appendonly.aof")).expect("the file"), content);
    }
}

#[test]
fn a_command_that_fails_during_replay_is_skipped() {
    let server = start(Program::Holdfast, &AOF);
    let mut client = server.client();
    let unlogged = "redis.set_repl(redis.REPL_NONE) return redis.call('rpush', 'list', 'a')";
    assert_eq!(client.call(&["EVAL", unlogged, "0"]), ":1");
    assert_eq!(client.line("LSET list 0 b"), "+OK");
    assert_eq!(client.line("SET after 1"), "+OK");
    let server = restart(server, &AOF);
    assert_eq!(server.client().line("KEYS *"), "[after]");
    assert!(server.dir.log().contains("Skipping failed AOF command 'LSET': ERR no such"));
}

#[test]
fn the_first_base_is_independent_of_the_dump() {
    let server = Server::start();
    assert_eq!(server.client().line("SET a 1"), "+OK");
    assert_eq!(server.client().line("SAVE"), "+OK");
    let server = restart(server, &AOF);
    assert_eq!(server.client().line("SET b 2"), "+OK");
    // As `cp` does it: the same file gets other content.
    let dump = fs::File::create(server.dir.file("dump.rdb"));
    dump.expect("the dump").write_all(b"another backup").expect("it is written");
    assert_eq!(restart(server, &AOF).client().line("MGET a b"), "[1 2]");
}

#[test]
fn the_aof_works_with_little_address_space() {
    let server = ServerOptions::new(Program::Holdfast).ulimit("-v 524288").args(&AOF).start();
    let (mut client, value) = (server.client(), "v".repeat(4096));
    for round in 0..100 {
        let sets = (0..200).map(|i| request(&["SET", &format!("key:{round}:{i}"), &value]));
        client.send(&sets.collect::<Vec<_>>().concat());
        (0..200).for_each(|_| assert_eq!(client.rest_or_reply(), "+OK"));
    }
    assert_eq!(restart(server, &AOF).client().line("DBSIZE"), ":20000");
}

#[test]
fn loading_an_aof_publishes_no_events_of_the_old_writes() {
    let events = ["--notify-keyspace-events", "KEA", "--enable-debug-command", "yes"];
    let server = start(Program::Holdfast, &[&AOF[..], &events].concat());
    let (mut client, mut subscriber) = (server.client(), server.client());
    client.ok("SET old 1");
    subscriber.line("PSUBSCRIBE __keyspace*");
    client.ok("DEBUG LOADAOF");
    client.ok("SET new 1");
    assert_eq!(subscriber.replies(1), ["[pmessage __keyspace* __keyspace@0__:new set]"]);
}

/// The string `v` in RDB version 10, with the checksum with which Redis 8 migrates keys.
const UNSUMMED: &[u8] = b"\x00\x01v\x0a\x00\x00\x00\x00\x00\x00\x00\x00\x00";

#[test]
fn a_payload_without_a_checksum_is_restored_and_propagated_with_one() {
    let restore = |key: &'static [u8]| [b"RESTORE", key, b"0", UNSUMMED];
    let server = start_in(with_single_file(&request(&restore(b"a"))), Program::Holdfast, &AOF);
    let mut client = server.client();
    assert_eq!(client.call(&restore(b"b")), "+OK");
    assert_eq!(client.line("MGET a b"), "[v v]");
    let written = fs::read(server.dir.file("appendonlydir/appendonly.aof.1.incr.aof")).unwrap();
    let has = |part: &[u8]| written.windows(part.len()).any(|window| window == part);
    assert!(has(b"RESTORE") && !has(UNSUMMED), "{}", written.escape_ascii());
}

#[test]
fn an_unreadable_payload_in_an_aof_stops_the_start() {
    let wrong_checksum = [&UNSUMMED[..UNSUMMED.len() - 1], b"\x01"].concat();
    let dir = with_single_file(&request(&[b"RESTORE", &b"a"[..], b"0", &wrong_checksum]));
    let mut server = ServerOptions::new(Program::Holdfast).args(&AOF).spawn_in(dir).unwrap();
    assert!(!server.process.wait().success());
    assert!(server.dir.log().contains("Cannot apply the command 'RESTORE'"));
}
