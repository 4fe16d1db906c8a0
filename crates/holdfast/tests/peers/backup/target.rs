//! Restores into Redis and Valkey, which accept fewer payloads than Holdfast.

use crate::support::backup::{at, backup, fill, follow, location, metric, restore};
use testkit::{Program, Server, TestDir, ports, wait_until};

fn create(source: &Server) -> TestDir {
    let dir = TestDir::new();
    backup(&["create", &at(source.port), &location(&dir)], 0);
    dir
}

fn start(program: Program) -> Server {
    program.start_with(&["--save", "", "--repl-diskless-sync-delay", "0"])
}

#[track_caller]
fn assert_refused(dir: &TestDir, target: &Server, why: &str) {
    target.client().ok("SET own 1");
    let said = restore(dir, target.port, &[], 1);
    assert!(said.contains(why) && said.contains("Nothing was changed"), "{said}");
    assert_eq!(target.client().line("GET own"), "1");
}

#[test]
fn a_field_expiry_is_restored_in_the_format_of_the_target_or_refused() {
    let large = "for i = 1, 1e5 do redis.call('HSET', 'large', i, string.rep(i, 20)) end";
    let read = ["HPEXPIRETIME small FIELDS 1 f", "HPEXPIRETIME large FIELDS 1 7", "HLEN large"];
    for program in [Program::Valkey, Program::Redis88] {
        let source = start(program);
        let mut client = source.client();
        client.ok("CONFIG SET rdbcompression no");
        client.call(&["EVAL", large, "0"]);
        client.lines(&["HSET small f v", "HPEXPIREAT small 9999999999999 FIELDS 1 f"]);
        client.line("HPEXPIREAT large 9999999999999 FIELDS 1 7");
        let dir = create(&source);
        for target in [Program::Valkey, Program::Redis88].map(start) {
            restore(&dir, target.port, &[], 0);
            assert_eq!(target.client().lines(&read), client.lines(&read));
        }
        assert_refused(&dir, &start(Program::Redis72), "needs RDB version 12");
    }
}

#[test]
fn large_values_of_a_newer_server_are_restored_into_older_ones() {
    let source = start(Program::Redis88);
    let mut client = source.client();
    client.ok("CONFIG SET rdbcompression no");
    client.integer("SETRANGE string 5000000 x");
    let stream = "for i = 1, 1e5 do redis.call('XADD', 'stream', i, 'f', string.rep(i, 20)) end";
    client.call(&["EVAL", stream, "0"]);
    let (dir, read) = (create(&source), ["STRLEN string", "XLEN stream", "XRANGE stream 7 7"]);
    for target in [Program::Valkey, Program::Redis72, Program::Redis].map(start) {
        restore(&dir, target.port, &[], 0);
        assert_eq!(target.client().lines(&read), client.lines(&read));
        target.client().ok("CONFIG SET client-query-buffer-limit 2mb");
        assert_refused(&dir, &target, "Raise client-query-buffer-limit");
    }
}

#[test]
fn values_and_functions_that_the_target_lacks_change_nothing() {
    let source = start(Program::Redis88);
    source.client().line("XADD stream IDMP producer 1 * f v");
    let dir = create(&source);
    for program in [Program::Valkey, Program::Redis] {
        assert_refused(&dir, &start(program), "needs RDB version 14");
    }
    let code = "#!lua name=shop\nredis.register_function('one', function() return 1 end)";
    source.client().ok("FLUSHALL");
    source.client().call(&["FUNCTION", "LOAD", code]);
    assert_refused(&create(&source), &start(Program::Redis62), "does not accept FUNCTION");
}

#[test]
fn the_memory_is_checked_for_each_kind_of_server() {
    for program in [Program::Redis, Program::Redis88, Program::Valkey] {
        let server = start(program);
        let mut client = server.client();
        let empty = client.number("used_memory");
        fill(server.port, "key:", 30_000);
        let needed = client.number("used_memory") - empty;
        let (dir, target) = (create(&server), start(program));
        let limit = |bytes: u64| target.client().ok(&format!("CONFIG SET maxmemory {bytes}"));
        target.client().ok("CONFIG SET maxmemory-policy allkeys-lru");
        limit(empty + needed / 2);
        assert_refused(&dir, &target, "its maxmemory is");
        limit(empty + needed + needed / 4);
        for _ in 0..2 {
            restore(&dir, target.port, &[], 0);
            assert_eq!(target.client().integer("DBSIZE"), 30_000);
        }
    }
}

#[test]
fn a_value_that_no_snapshot_can_hold_shows_in_the_metrics() {
    let (source, dir, port) = (start(Program::Redis88), TestDir::new(), ports::reserve());
    let mut follower = follow(source.port, &dir, &["--metrics", &at(port)]);
    source.client().integer("ARSET array 0 v");
    follower.wait_for_log("The snapshot has failed").expect("a failure");
    wait_until("the lag grows", || metric(port, "holdfast_backup_lag_seconds") > 6.0);
    assert!(metric(port, "holdfast_backup_snapshot_failures") > 0.0);
}
