//! Every mode of full sync, between Redis and Holdfast servers.

use crate::replication::{PAIRS, assert_equal, syncs, under_writes};
use crate::support::full_sync::sync;
use crate::support::replication::{replicate_from, start};
use std::io::{BufRead, BufReader, Read};
use std::net::TcpStream;
use std::process::Command;
use testkit::client::Client;
use testkit::{Outcome, Program, Server, TestDir};

#[test]
fn full_sync_works_with_every_send_and_load_mode() {
    for (of_primary, of_replica) in PAIRS {
        for straight in ["yes", "no"] {
            let primary = start(of_primary, &["--repl-diskless-sync", straight]);
            for load in ["disabled", "on-empty-db", "swapdb"] {
                let replica = start(of_replica, &["--repl-diskless-load", load]);
                assert_eq!(replica.client().line("SET own 1"), "+OK");
                under_writes(&primary, || replicate_from(&replica, primary.port));
                assert_equal(&replica, &primary);
                assert_eq!(replica.client().line("GET own"), "(null)");
            }
            assert_eq!(syncs(&primary), [3, 0], "{of_primary:?} {of_replica:?} {straight}");
        }
    }
}

/// Writes 1000 keys, and has redis-cli download `dump.rdb` with this option.
fn populate_and_download(server: &Server, option: &str) -> TestDir {
    let mut client = server.client();
    (0..1000).for_each(|n| client.ok(&format!("SET key:{n} {n}")));
    let (dir, mut command) = (TestDir::new(), Command::new("redis-cli"));
    command.args(["-p", &server.port.to_string(), option]).arg(dir.file("dump.rdb"));
    Outcome::of(&mut command).assert_code(0);
    dir
}

#[test]
fn a_tool_fetches_a_file_that_redis_loads() {
    let server = Server::start();
    let dir = populate_and_download(&server, "--rdb");
    server.client().wait_for_info("connected_slaves", "0");
    let redis = Server::of(Program::Redis, dir, &["--save", ""]);
    assert_eq!(redis.client().line("DBSIZE"), ":1000");
    assert_eq!(redis.client().line("GET key:77"), "77");
}

#[test]
fn a_client_with_pending_replies_gets_no_snapshot_among_them() {
    let answers = |program: Program| {
        let server = program.start();

        [&b"PING\r\nPSYNC ? -1\r\n"[..], b"PING\r\nSYNC\r\n", b"REPLCONF x\r\nPSYNC ? -1\r\n"]
            .map(|request| server.client().exchange(request))
    };
    let ours = answers(Program::Holdfast);
    assert!(ours[0].ends_with(r"-ERR SYNC and PSYNC are invalid with pending output\r\n"));
    assert_eq!(ours, answers(Program::Redis));
}

#[test]
fn the_heartbeat_is_that_of_redis_byte_for_byte() {
    for program in [Program::Holdfast, Program::Redis] {
        let period = ["--save", "", "--repl-ping-replica-period", "1"];
        let server = program.start_with(&period);
        let (mut reader, _) = sync(server.port);
        let mut heartbeat = [0; 14];
        reader.read_exact(&mut heartbeat).expect("a heartbeat");
        assert_eq!(&heartbeat, b"*1\r\n$4\r\nping\r\n", "{program:?}");
    }
}

#[test]
fn a_sync_that_filters_out_keys_gets_none() {
    for program in [Program::Holdfast, Program::Redis] {
        let server = program.start();
        let mut client = server.client();
        let dir = populate_and_download(&server, "--functions-rdb");
        let snapshot = std::fs::read(dir.file("dump.rdb")).expect("a file");
        assert!(snapshot.starts_with(b"REDIS0010"));
        assert!(!snapshot.windows(4).any(|window| window == b"key:"), "{program:?}");
        let redis = Server::of(Program::Redis, dir, &["--save", ""]);
        assert_eq!(redis.client().line("DBSIZE"), ":0");
        for (words, reply) in [
            ("REPLCONF rdb-filter-only functions", "+OK"),
            ("REPLCONF rdb-filter-only keys", "-ERR Unsupported rdb-filter-only option: keys"),
            ("PSYNC ? -1", "-ERR Filtered replica requires EOF capability"),
            ("REPLCONF rdb-only 2", "-ERR value is out of range, value must between 0 and 1"),
            ("REPLCONF rdb-only x", "-ERR value is not an integer or out of range"),
            ("REPLCONF colour red", "-ERR Unrecognized REPLCONF option: colour"),
        ] {
            assert_eq!(client.line(words), reply, "{program:?}");
        }
        let long = format!("REPLCONF ip-address {}", "a".repeat(300));
        let reply = "-ERR REPLCONF ip-address provided by replica instance is too long: 300 bytes";
        assert_eq!(client.line(&long), reply, "{program:?}");
    }
}

#[test]
fn writes_do_not_fill_the_output_buffer_of_a_client_that_reads_only_a_snapshot() {
    const SIZE: usize = 30_000_000;
    for program in [Program::Holdfast, Program::Redis] {
        let options = ["--rdbcompression", "no", "--repl-diskless-sync-delay", "0"];
        let server = program.start_with(&options);
        let mut client = server.client();
        let limit = ["CONFIG", "SET", "client-output-buffer-limit", "replica 1mb 0 0"];
        assert_eq!(client.call(&limit), "+OK");
        client.ok("CONFIG SET repl-backlog-size 1mb");
        client.integer(&format!("SETRANGE big {SIZE} x"));

        let stream = TcpStream::connect(("127.0.0.1", server.port)).expect("a connection");
        let mut tool = Client::from_stream(stream.try_clone().expect("a second handle"));
        tool.ok("REPLCONF capa eof rdb-only 1");
        tool.send(b"SYNC\r\n");
        let mut reader = BufReader::new(stream);
        let mut lines = reader.by_ref().lines().map_while(Result::ok);
        let header = lines.find(|line| !line.is_empty()).expect("a header");
        let mark = header.strip_prefix("$EOF:").expect("a diskless snapshot");

        for _ in 0..50 {
            assert_eq!(client.call(&["SET", "small", &"x".repeat(100_000)]), "+OK");
        }
        // The limits are checked periodically.
        assert_eq!(client.line("BLPOP missing 1"), "(null)");
        let mut snapshot = Vec::new();
        reader.read_to_end(&mut snapshot).expect("the snapshot");
        assert!(snapshot.len() > SIZE && snapshot.ends_with(mark.as_bytes()), "{program:?}");
    }
}
