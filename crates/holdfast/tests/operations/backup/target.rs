//! Targets that cannot hold a backup.

use super::SourceAndTarget;
use crate::support::backup::{at, backup, fill, location, restore, wait_for_archive};
use testkit::Server;

/// A server with the key `own`, whose `maxmemory` leaves room for this many bytes.
fn limited(room: u64, policy: &str) -> Server {
    let server = Server::with(&["--maxmemory-policy", policy]);
    let mut client = server.client();
    let limit = client.number("used_memory") + room;
    client.ok(&format!("CONFIG SET maxmemory {limit}"));
    client.ok("SET own 1");
    server
}

#[track_caller]
fn assert_refused(pair: &SourceAndTarget, target: &Server, more: &[&str], why: &str) {
    let said = restore(&pair.dir, target.port, more, 1);
    assert!(said.contains(why) && said.contains("Nothing was changed"), "{said}");
    assert_eq!(target.client().line("GET own"), "1");
}

fn create(pair: &SourceAndTarget) {
    backup(&["create", &at(pair.source.port), &location(&pair.dir)], 0);
}

#[test]
fn a_target_with_too_little_memory_is_not_changed() {
    let pair = SourceAndTarget::new();
    fill(pair.source.port, "key:", 30_000);
    create(&pair);
    for policy in ["noeviction", "allkeys-lru"] {
        assert_refused(&pair, &limited(2 << 20, policy), &[], "its maxmemory is");
    }
    let target = limited(2 << 20, "allkeys-lru");
    restore(&pair.dir, target.port, &["--match", "key:1??"], 0);
    let said = restore(&pair.dir, target.port, &["--ignore-maxmemory"], 0);
    assert!(said.contains("has evicted") && !said.contains("Restored"), "{said}");
}

#[test]
fn a_target_with_just_enough_memory_is_restored_again_and_again() {
    let pair = SourceAndTarget::new();
    let empty = pair.source.client().number("used_memory");
    fill(pair.source.port, "key:", 30_000);
    let needed = pair.source.client().number("used_memory") - empty;
    create(&pair);
    let target = limited(needed + needed / 4, "allkeys-lru");
    for more in [&[][..], &[], &["--match", "key:*"]] {
        restore(&pair.dir, target.port, more, 0);
        assert_eq!(target.client().integer("DBSIZE"), 30_000);
    }
}

#[test]
fn a_value_that_is_too_large_to_decode_counts_with_its_size_in_memory() {
    let pair = SourceAndTarget::new();
    for command in ["'SADD', 'k', v", "'HSET', 'k', i, v", "'ZADD', 'k', i, v", "'RPUSH', 'k', v"] {
        let script = format!(
            "redis.call('DEL', 'k') for i = 1, 1e4 do local v = string.rep('v', 1000) .. i \
             redis.call({command}) end"
        );
        assert_eq!(pair.source.client().call(&["EVAL", &script, "0"]), "(null)");
        create(&pair);
        assert_refused(&pair, &limited(8 << 20, "allkeys-lru"), &[], "its maxmemory is");
        restore(&pair.dir, limited(12 << 20, "allkeys-lru").port, &["--dry-run"], 0);
    }
}

#[test]
fn the_keys_that_stay_count_for_the_memory() {
    let pair = SourceAndTarget::new();
    fill(pair.source.port, "key:", 20_000);
    create(&pair);
    let target = limited(4 << 20, "allkeys-lru");
    fill(target.port, "other:", 20_000);
    assert_refused(&pair, &target, &["--match", "key:*"], "its maxmemory is");
}

#[test]
fn the_writes_of_the_log_count_for_the_memory_unless_they_replace_each_other() {
    let pair = SourceAndTarget::new();
    let _follower = pair.follow(&[]);
    (0..60).for_each(|_| fill(pair.source.port, "key:", 500));
    wait_for_archive(&pair.dir);
    restore(&pair.dir, limited(3 << 20, "allkeys-lru").port, &[], 0);
    fill(pair.source.port, "key:", 60_000);
    wait_for_archive(&pair.dir);
    assert_refused(&pair, &limited(3 << 20, "allkeys-lru"), &[], "its maxmemory is");
}

#[test]
fn a_user_without_a_permission_changes_nothing() {
    let pair = SourceAndTarget::new();
    pair.source.client().lines(&["SET a 1", "SADD set 1", "SET b 1"]);
    let code = "#!lua name=shop\nredis.register_function('one', function() return 1 end)";
    pair.source.client().call(&["FUNCTION", "LOAD", code]);
    let _follower = pair.follow(&[]);
    pair.increment();
    wait_for_archive(&pair.dir);
    let (mut admin, login) = (pair.target.client(), ["--user", "tool", "--pass", "secret"]);
    admin.ok("SET own 1");
    let rules = "-set;-mset;-restore;-function|load;-function|flush;-flushall;-wait;-incr;\
                 resetkeys ~a ~set ~count;resetkeys ~a ~b ~set";
    for rule in rules.split(';') {
        admin.ok(&format!("ACL SETUSER tool reset on >secret ~* +@all {rule}"));
        assert_refused(&pair, &pair.target, &login, "NOPERM");
    }
    admin.ok("ACL SETUSER tool ~count");
    restore(&pair.dir, pair.target.port, &login, 0);
    assert_eq!(admin.line("MGET a b count own"), "[1 1 1 (null)]");
}

#[test]
fn a_value_above_the_limit_of_a_target_without_replay_changes_nothing() {
    let pair = SourceAndTarget::new();
    pair.source.client().integer("SETRANGE large 2000000 x");
    create(&pair);
    pair.target.client().lines(&[
        "SET own 1",
        "CONFIG SET proto-max-bulk-len 1mb",
        "ACL SETUSER default -replay",
    ]);
    assert_refused(&pair, &pair.target, &[], "Raise proto-max-bulk-len");
}
