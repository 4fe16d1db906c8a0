//! Backups of clusters: behind a load balancer, with several databases, and after a FLUSHALL.

use super::SourceAndTarget;
use crate::support::backup::{at, backup, contents, follow, follow_command, location, populate};
use crate::support::backup::{restore, wait_for_archive};
use crate::support::cluster::Up;
use testkit::client::Client;
use testkit::wait_until;
use testkit::{Program, Relay, Server, ServerOptions, TestDir};

#[test]
fn an_address_that_leads_to_another_node_each_time_gives_the_right_data() {
    let (cluster, target, dir) = (Up::with_node_timeout(30_000), Server::start(), TestDir::new());
    let proxy = cluster.port + 500;
    let nodes: Vec<u16> = (cluster.port..cluster.port + 6).collect();
    let balancer = Relay::round_robin(&nodes).expect("a relay");
    for port in &nodes {
        Client::connect(*port).ok("CONFIG SET repl-diskless-sync-delay 0");
    }
    populate(proxy);
    let expected = contents(proxy);
    for _ in 0..nodes.len() {
        let said = backup(&["create", &at(balancer.port), &location(&dir)], 0);
        assert!(said.contains("Saved 1006 keys"), "{said}");
        restore(&dir, balancer.port, &[], 0);
        assert_eq!(contents(proxy), expected);
    }
    follow(balancer.port, &dir, &[]).kill();
    Client::connect(proxy).lines(&["APPEND key:1 a", "APPEND key:2 b", "APPEND key:3 c"]);
    let follower = dir.spawn(follow_command(balancer.port, &dir, &[]));
    wait_for_archive(&dir);
    restore(&dir, target.port, &[], 0);
    assert_eq!(contents(target.port), contents(proxy));
    assert!(!follower.log().contains("gap"), "{}", follower.log());
}

#[test]
fn a_write_to_a_migrated_slot_of_a_new_shard_keeps_its_database() {
    let node = || {
        let options = ServerOptions::new(Program::Holdfast).cluster_node(30_000).no_sync_delay();
        options.args(&["--cluster-databases", "4"]).start()
    };
    let (old, new, target, dir) = (node(), node(), Server::start(), TestDir::new());
    let (mut from, mut to) = (old.client(), new.client());
    from.ok("CLUSTER ADDSLOTSRANGE 0 16383");
    from.wait_for_text("CLUSTER INFO", "cluster_state:ok");
    from.lines(&["SELECT 3", "SET count 1"]);
    let mut follower = follow(old.port, &dir, &[]);
    from.ok(&format!("CLUSTER MEET 127.0.0.1 {}", new.port));
    follower.wait_for_log(&format!("Following {}", at(new.port))).expect("the new shard");
    to.wait_for_text("CLUSTER INFO", "cluster_state:ok");
    let (slot, id) = (from.integer("CLUSTER KEYSLOT count"), to.line("CLUSTER MYID"));
    from.ok(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {id}"));
    to.ok("SELECT 3");
    wait_until("the migration", || to.line("INCR count") == ":2");
    wait_for_archive(&dir);
    restore(&dir, target.port, &[], 0);
    assert_eq!(target.client().lines(&["DBSIZE", "SELECT 3", "GET count"]), [":0", "+OK", "2"]);
    assert!(!follower.log().contains("gap"), "{}", follower.log());
}

#[test]
fn a_write_after_the_first_snapshot_keeps_a_database_that_was_selected_before() {
    let pair = SourceAndTarget::new();
    pair.follow(&[]).kill();
    let mut client = pair.source.client();
    client.lines(&["SELECT 3", "SET count 1"]);
    let dir = TestDir::new();
    let _follower = follow(pair.source.port, &dir, &[]);
    client.integer("INCR count");
    wait_for_archive(&dir);
    restore(&dir, pair.target.port, &[], 0);
    assert_eq!(
        pair.target.client().lines(&["DBSIZE", "SELECT 3", "GET count"]),
        [":0", "+OK", "2"]
    );
}

#[test]
fn each_flush_that_is_read_from_the_backlog_can_be_undone() {
    let pair = SourceAndTarget::new();
    pair.follow(&[]).kill();
    let lines = "SET a 1;SELECT 1;SET b 1;FLUSHDB;SELECT 0;SET c 1;FLUSHALL;\
                 SET d 1;MULTI;SET e 1;FLUSHDB;EXEC";
    pair.source.client().lines(&lines.split(';').collect::<Vec<_>>());
    let _follower = pair.resume(&[]);
    wait_for_archive(&pair.dir);
    let keys = |time: &String| {
        restore(&pair.dir, pair.target.port, &["--time", time], 0);
        pair.target.client().line("MGET a c d e").replace("(null)", "-")
    };
    let restored: Vec<String> = pair.undo_times().iter().map(keys).collect();
    assert_eq!(restored, ["[1 - - -]", "[1 1 - -]", "[- - 1 -]"]);
}

#[test]
fn a_flushall_of_a_cluster_that_is_read_from_the_backlogs_can_be_undone() {
    let (cluster, pair) = (Up::with_node_timeout(30_000), SourceAndTarget::new());
    let proxy = cluster.port + 500;
    follow(cluster.port, &pair.dir, &[]).kill();
    populate(proxy);
    let before = contents(proxy);
    (cluster.port..cluster.port + 3).for_each(|port| Client::connect(port).ok("FLUSHALL"));
    let _follower = pair.dir.spawn(follow_command(cluster.port, &pair.dir, &[]));
    wait_for_archive(&pair.dir);
    let times = pair.undo_times();
    assert_eq!(times.len(), 3);
    for time in &times {
        restore(&pair.dir, pair.target.port, &["--time", time], 0);
        assert_eq!(contents(pair.target.port), before);
    }
}
