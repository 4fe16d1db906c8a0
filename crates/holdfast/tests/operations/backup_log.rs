//! `holdfast backup create --follow`, and restores from its log.

use crate::backup::copy_fixture;
use crate::support::backup::{at, backup, contents, follow, location, populate, restore};
use crate::support::backup::{follow_command, wait_for_archive};
use crate::support::cluster::Up;
use crate::support::metrics;
use rustix::process::{Signal, kill_process};
use std::fs;
use testkit::client::Client;
use testkit::files;
use testkit::{Outcome, Server, TestDir, holdfast_command, ports, until, wait_until};

/// The `--time` that undoes the first event.
fn before_first_event(location: &str) -> String {
    backup(&["list", "--events", location], 0).split('\'').nth(1).expect("an event").into()
}

#[test]
fn a_flushall_is_found_and_undone_on_another_topology() {
    let (server, cluster, dir) = (Server::with(&[]), Up::with_node_timeout(30_000), TestDir::new());
    let port = ports::reserve();
    let _follower = follow(server.port, &dir, &["--metrics", &at(port)]);
    populate(server.port);
    let mut client = server.client();
    client.lines(&["MSET key:1 a key:2 b gone 1", "DEL key:3 gone", "LPUSH list c"]);
    let before = contents(server.port);
    client.lines(&["FLUSHALL", "SET after 1", "RENAME after later"]);
    wait_for_archive(&dir);
    assert_eq!(client.info("connected_slaves"), "0");
    assert!(metrics::get(port, "/metrics").expect("a page").1.contains("backup_gaps_total 0"));
    assert!(backup(&["verify", &location(&dir)], 0).contains("ok, 1613 writes"));

    let time = before_first_event(&location(&dir));
    restore(&dir, cluster.port, &["--time", &time], 0);
    assert_eq!(contents(cluster.port + 500), before);
    assert!(restore(&dir, cluster.port, &[], 1).contains("RENAME of"));
    assert!(
        restore(&dir, server.port, &["--time", "2999-01-01 00:00:00"], 1)
            .contains("does not reach")
    );
    assert_eq!(contents(cluster.port + 500), before);
    restore(&dir, server.port, &["--time", &time, "--match", "l[i]st"], 0);
    assert_eq!(client.lines(&["LRANGE list 0 -1", "DBSIZE"]), ["[c a b]", ":2"]);
    let other = Server::start();
    restore(&dir, other.port, &["--snapshot-only"], 0);
    assert_eq!(other.client().integer("DBSIZE"), 0);
}

#[test]
fn keys_that_have_expired_since_are_there_for_the_writes_that_renew_them() {
    let (server, target, dir) = (Server::with(&[]), Server::start(), TestDir::new());
    let mut client = server.client();
    // The source then keeps expired keys, as if the following writes had come in time.
    client.lines(&[
        "REPLAY RESTORE",
        "SELECT 5",
        "SET old 1 PXAT 5",
        "HSET h f 1",
        "HPEXPIREAT h 5 FIELDS 1 f",
    ]);
    let _follower = follow(server.port, &dir, &[]);
    client.lines(&["SET new 1 PXAT 5", "INCR old", "INCR new", "PERSIST old", "PERSIST new"]);
    client.lines(&["HPERSIST h FIELDS 1 f", "SET gone 1 PXAT 5", "SWAPDB 5 6"]);
    wait_for_archive(&dir);
    restore(&dir, target.port, &[], 0);
    let replies = target.client().lines(&["SELECT 6", "MGET old new gone", "HGET h f", "DBSIZE"]);
    assert_eq!(replies, ["+OK", "[2 2 (null)]", "1", ":3"]);
}

#[test]
fn the_log_continues_through_migrations_failovers_and_restarts() {
    let (cluster, target, dir) = (Up::with(&["--lossless"]), Server::start(), TestDir::new());
    let (proxy, mut follower) = (cluster.port + 500, follow(cluster.port + 1, &dir, &[]));
    let write = |round: u32| {
        let lines: Vec<String> = (0..1000).map(|n| format!("APPEND key:{n} {round}")).collect();
        assert!(Client::connect(proxy).lines(&lines).iter().all(|reply| reply.starts_with(':')));
    };
    populate(proxy);
    cluster.reshard(1, 2, &["--slots", "2000"]).assert_code(0);
    write(0);
    let scale = ["scale", &at(cluster.port), "--shards", "2", "--replicas", "2"];
    Outcome::of(&mut holdfast_command(&scale)).assert_code(0);
    write(1);
    // The third shard's servers join the other shards, and their backlogs begin at that resync.
    let shows = |node: u16, field: &str| cluster.query(node, &["info"]).contains(field);
    let leads = |node: &u16| shows(*node, "role:master") && shows(*node, "lossless_copies:3");
    let primaries = || Vec::from_iter((0..6).filter(leads));
    let victim = until("two shards of three copies", || <[u16; 2]>::try_from(primaries()).ok())[1];
    wait_for_archive(&dir);
    write(2);
    kill_process(cluster.pid(victim), Signal::KILL).expect("a process");
    let serves = |node: &u16| *node != victim && shows(*node, "lossless_serving:1");
    wait_until("the failover", || (0..6).filter(serves).count() == 2);
    write(3);
    wait_for_archive(&dir);
    assert!(!follower.log().contains("gap"), "{}", follower.log());
    follower.kill();
    write(4);
    let _follower = dir.spawn(follow_command(cluster.port, &dir, &[]));
    wait_for_archive(&dir);
    assert_eq!(files(&dir.file("backups/manifests")).len(), 1);
    restore(&dir, target.port, &[], 0);
    assert_eq!(contents(target.port), contents(proxy));
}

#[test]
fn a_migration_key_by_key_is_reported_as_a_gap() {
    let (cluster, target, dir) = (Up::with_node_timeout(30_000), Server::start(), TestDir::new());
    populate(cluster.port + 500);
    let mut follower = follow(cluster.port, &dir, &[]);
    cluster.reshard(1, 2, &["--slots", "200", "--key-by-key"]).assert_code(0);
    follower.wait_for_log("The log has a gap").expect("a gap");
    for _ in 0..2 {
        restore(&dir, target.port, &[], 0);
        assert_eq!(contents(target.port), contents(cluster.port + 500));
        wait_for_archive(&dir);
    }
}

#[test]
fn a_write_that_is_not_committed_is_not_archived() {
    let (set, target, dir) = (Up::with(&["--replica-set"]), Server::start(), TestDir::new());
    let is_primary = |node: &u16| set.query(*node, &["role"]).starts_with("master");
    let primary = (0..3).find(is_primary).expect("a primary");
    let mut follower = follow(set.port, &dir, &[]);
    let mut client = Client::connect(set.port + primary);
    client.ok("SET kept 1");
    wait_for_archive(&dir);
    let signal = |signal| {
        (0..3)
            .filter(|node| *node != primary)
            .for_each(|node| kill_process(set.pid(node), signal).expect("a process"));
    };
    signal(Signal::STOP);
    client.send(b"SET doubtful 1\r\n");
    follower.wait_for_log("Lost").expect("a failed poll");
    // A mirror would apply whatever is in a segment that a later one confirms.
    let said = backup(&["verify", &location(&dir)], 0);
    restore(&dir, target.port, &[], 0);
    signal(Signal::CONT);
    assert!(said.contains("ok, 1 write"), "{said}");
    assert_eq!(target.client().line("MGET kept doubtful"), "[1 (null)]");
}

#[test]
fn old_files_are_deleted_and_a_damaged_log_changes_nothing() {
    let (server, dir) = (Server::with(&[]), TestDir::new());
    let mut follower = follow(server.port, &dir, &["--snapshot-every", "1s", "--keep", "1s"]);
    let first = files(&dir.file("backups"));
    wait_until("the deletion", || first.iter().all(|file| !file.exists()));
    follower.kill();
    let mut follower = dir.spawn(follow_command(server.port, &dir, &[]));
    for _ in 0..2 {
        server.client().integer("INCR count");
        wait_for_archive(&dir);
    }
    follower.kill();
    backup(&["verify", &location(&dir)], 0);
    restore(&dir, server.port, &[], 0);
    let segments = files(&dir.file("backups/log"));
    let [.., segment, last] = &segments[..] else { panic!("{segments:?}") };
    let mut flipped = fs::read(segment).expect("a file");
    flipped[40] ^= 1;
    let other = fs::read(last).expect("a file");
    for (content, message) in
        [(Some(flipped), "damaged"), (Some(other), "another number"), (None, "No such file")]
    {
        content
            .map_or_else(|| fs::remove_file(segment), |bytes| fs::write(segment, bytes))
            .expect("a change");
        for said in [backup(&["verify", &location(&dir)], 1), restore(&dir, server.port, &[], 1)] {
            assert!(said.contains(message), "{said}");
        }
        assert_eq!(server.client().line("GET count"), "2");
    }
}

#[test]
fn values_above_the_limits_of_the_target_are_restored_from_a_snapshot_and_the_log() {
    let [source, target] = [(); 2].map(|()| Server::with(&["--enable-debug-command", "yes"]));
    target.client().ok("CONFIG SET proto-max-bulk-len 1mb client-query-buffer-limit 1mb");
    let fill = "for i = 1, 1e5 do local v = string.rep(i, 20) redis.call('HSET', 'hash', i, v) \
                redis.call('XADD', 'stream', i, 'f', v) end";
    let (mut client, dir) = (source.client(), TestDir::new());
    assert_eq!(client.call(&["EVAL", fill, "0"]), "(null)");
    client.lines(&["XGROUP CREATE stream g 0", "XREADGROUP GROUP g c COUNT 9 STREAMS stream >"]);
    client.lines(&["SETRANGE string 20000000 x", "PEXPIREAT string 9999999999999"]);
    let _follower = follow(source.port, &dir, &[]);
    assert_eq!(client.call(&["SET", "later", &"0123456789".repeat(2_000_000)]), "+OK");
    wait_for_archive(&dir);
    restore(&dir, target.port, &[], 0);
    let lines = ["DEBUG DIGEST", "XPENDING stream g", "PEXPIRETIME string"];
    assert_eq!(target.client().lines(&lines), client.lines(&lines));
}

#[test]
fn the_log_of_an_idle_server_is_not_taken_over_for_another() {
    let (idle, other, dir) = (Server::with(&[]), Server::with(&[]), TestDir::new());
    let mut first = follow(idle.port, &dir, &[]);
    let said = backup(&["create", "--follow", &at(other.port), &location(&dir)], 1);
    assert!(said.contains("another process is writing") && first.exit_status().is_none(), "{said}");
}

/// The fixture was written by commit 16190de8, from a cluster. The second half of [`populate`] and
/// a FLUSHALL are in the log.
#[test]
fn the_first_format_is_restored() {
    let (server, expected) = (Server::start(), Server::start());
    let dir = TestDir::new();
    let fixture = &copy_fixture("backup-1", &dir);
    backup(&["verify", fixture], 0);
    backup(&["restore", "--time", &before_first_event(fixture), fixture, &at(server.port)], 0);
    populate(expected.port);
    assert_eq!(contents(server.port), contents(expected.port));
    assert!(backup(&["rehearse", fixture], 0).contains("Not checked: the number of keys"));
}

/// The log's last bytes are a message, which no file has. Later, the log lacks the last writes.
fn continue_after_restarts(persistence: &[&str], signal: Signal) {
    let (mut server, target, dir) = (Server::with(persistence), Server::start(), TestDir::new());
    let mut follower = follow(server.port, &dir, &[]);
    let missed = ["MULTI", "INCR count", "PUBLISH news between", "SELECT 2", "INCR count", "EXEC"];
    for (archived, missed) in [("PUBLISH news last", &[][..]), ("INCR count", &missed)] {
        server.client().lines(&["SELECT 2", "INCR count", archived]);
        wait_for_archive(&dir);
        follower.kill();
        server.client().lines(missed);
        for _ in 0..2 {
            server.process.signal(signal);
            server.process.wait();
            server.restart();
            server.client().integer("INCR restarts");
        }
        follower = dir.spawn(follow_command(server.port, &dir, &[]));
    }
    wait_for_archive(&dir);
    assert_eq!(files(&dir.file("backups/manifests")).len(), 1, "{}", follower.log());
    restore(&dir, target.port, &[], 0);
    let counts = target.client().lines(&["MGET count restarts", "SELECT 2", "GET count"]);
    assert_eq!(counts, ["[1 4]", "+OK", "4"]);
}

#[test]
fn the_log_continues_after_crashes_of_a_server_with_an_aof() {
    continue_after_restarts(&["--appendonly", "yes"], Signal::KILL);
}

#[test]
fn the_log_continues_after_restarts_from_an_rdb_file() {
    continue_after_restarts(&["--save", "3600 1"], Signal::TERM);
}
