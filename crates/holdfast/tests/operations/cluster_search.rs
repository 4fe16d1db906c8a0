//! Search through the proxy ports of a self-managing cluster.

use crate::search::CLUSTER;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use testkit::client::{Client, assert_same_replies, items, requests, show};
use testkit::deployment::{Deployment, connect, expect};
use testkit::{Server, wait_until};

const CREATE: &str = "FT.CREATE docs PREFIX 1 doc: SCHEMA n NUMERIC tag TAG";
const COUNT: &str = "FT.SEARCH docs * LIMIT 0 0";

fn documents(prefix: &str, count: usize) -> Vec<String> {
    let line = |n| format!("HSET {prefix}{n} n {n} tag t{} text {}", n % 3, "x".repeat(200));
    (0..count).map(line).collect()
}

/// The primary that owns the definitions, and the other one.
fn primaries(cluster: &Deployment) -> [u16; 2] {
    let ports = cluster.with_role("primary").into_iter().map(|index| cluster.servers[index].port);
    let mut ports = Vec::from_iter(ports);
    // This key is in slot 0.
    ports.sort_by_key(|port| connect(*port).line("EXISTS 3560").starts_with("-MOVED"));
    ports.try_into().expect("two primaries")
}

/// Sends what a former owner of the definitions may have sent.
fn send_outdated_definitions(port: u16, lines: &[&str]) -> String {
    let mut client = connect(port);
    let report = client.line("DEPLOYMENT REPORT");
    let clock = report.split("clock:").nth(1).expect("a clock");
    let clock = String::from_iter(clock.chars().take_while(char::is_ascii_digit));
    let mut words = vec!["DEPLOYMENT".into(), "ORDER".into(), clock, "INDEXES".into()];
    let escape =
        |line| String::from_utf8(requests([line])).expect("text").replace("\r\n", "%0D%0A");
    words.extend(lines.iter().copied().map(escape));
    client.call(&words)
}

/// Moves slots, and waits until the source redirects slot 0.
fn move_first_slots([source, target]: [u16; 2], last: u16) {
    let id = connect(target).line("CLUSTER MYID");
    expect(source, &format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 {last} NODE {id}"), "OK");
    connect(source).wait_for_text("EXISTS 3560", &format!("MOVED 0 127.0.0.1:{target}"));
}

#[test]
fn a_cluster_replies_as_a_single_server_does() {
    let (cluster, single) = (Deployment::start(4, CLUSTER), Server::start());
    let (mut ours, mut theirs) = (connect(cluster.proxy(3)), single.client());
    assert_same_replies(&mut ours, &mut theirs, documents("doc:", 3000));
    let commands = [
        "FT.SEARCH docs *",
        "FT.INFO docs",
        "FT.DROPINDEX docs DD",
        CREATE,
        CREATE,
        "FT._LIST",
        "FT.SEARCH docs @tag:{t1} SORTBY n DESC LIMIT 5 3",
        // The parts are long, and are merged on another thread.
        "FT.SEARCH docs * LIMIT 0 3000",
        "FT.AGGREGATE docs * GROUPBY 1 @tag REDUCE SUM 1 @n",
        "FT.AGGREGATE docs * LOAD * SORTBY 1 @n MAX 2000",
        "FT.TAGVALS docs tag",
        "FT.SEARCH docs @(",
        "FT.ALIASADD alias docs",
        "FT.ALTER alias SCHEMA ADD text TEXT",
        "FT.SEARCH alias @text:x* LIMIT 0 0",
        "FT.DROPINDEX alias WRONG",
        "FT.DROPINDEX alias DD",
        "DBSIZE",
        "FT._LIST",
    ];
    assert_same_replies(&mut ours, &mut theirs, commands);
    for client in [&mut ours, &mut theirs] {
        client.line("HELLO 3");
        client.lines(&documents("doc:", 100));
    }
    assert_same_replies(&mut ours, &mut theirs, commands);
    let flushed = [CREATE, "HSET doc:1 n 1", "FLUSHALL", COUNT, CREATE, "HSET doc:2 n 2", COUNT];
    assert_same_replies(&mut ours, &mut theirs, flushed);
    assert!(ours.line("FT.INFO docs").contains("num_docs: :1"));
    assert!(ours.line("MODULE LIST").contains("search"));
}

#[test]
fn one_of_several_clients_creates_an_index_and_all_of_them_find_it() {
    let cluster = Deployment::start(4, CLUSTER);
    let mut clients = [0, 1, 2, 3].map(|index| connect(cluster.proxy(index)));
    clients[0].lines(&documents("doc:", 50));
    for name in 0..5 {
        for (number, client) in clients.iter_mut().enumerate() {
            let create = format!("FT.CREATE {name} SCHEMA n AS n{number} NUMERIC");
            let count = format!("FT.SEARCH {name} * LIMIT 0 0");
            client.send(&requests([create.as_str(), &count]));
        }
        let created = clients.iter_mut().map(|client| show(&client.read()));
        let mut created = Vec::from_iter(created.map(|reply| reply == "+OK"));
        created.sort();
        assert_eq!(created, [false, false, false, true]);
        for client in &mut clients {
            assert_eq!(show(&client.read()), "[:50]");
        }
    }
}

#[test]
fn no_client_gets_the_result_of_one_shard() {
    let cluster = Deployment::start(4, CLUSTER);
    let ([owner, other], mut proxy) = (primaries(&cluster), connect(cluster.proxy(0)));
    assert_eq!(connect(other).line(CREATE), format!("-MOVED 0 127.0.0.1:{owner}"));
    connect(owner).ok(CREATE);
    assert_eq!(proxy.line(COUNT), "[:0]");
    for line in [COUNT, "FT.INFO docs", "FT.DROPINDEX docs DD"] {
        assert!(connect(owner).line(line).contains("Send the command to a proxy port"), "{line}");
    }
    let script = "return redis.call('FT.SEARCH', 'docs', '*')";
    assert!(proxy.call(&["EVAL", script, "0"]).contains("a transaction or script cannot use it"));
    assert!(proxy.lines(&["MULTI", COUNT, "EXEC"])[1].contains("not possible in a transaction"));
    for (port, step, peer) in [(other, "IMPORTING", owner), (owner, "MIGRATING", other)] {
        let line = format!("CLUSTER SETSLOT 0 {step} {}", connect(peer).line("CLUSTER MYID"));
        assert!(connect(port).line(&line).contains("MIGRATESLOTS"), "{step}");
    }
}

#[test]
fn a_waiting_query_does_not_run_once_its_client_has_left() {
    let cluster = Deployment::start(4, CLUSTER);
    abandon_queries(cluster.proxy(0), primaries(&cluster)[0]);
    let set = Deployment::start(3, "");
    let primary = set.servers[set.primary()].port;
    abandon_queries(primary, primary);
}

fn abandon_queries(port: u16, shard: u16) {
    let mut proxy = connect(port);
    proxy.ok(CREATE);
    proxy.lines(&documents("doc:", 4000));
    let steps = "APPLY upper(lower(@text)) AS text ".repeat(100);
    let long = format!("FT.AGGREGATE docs * LOAD 1 @text {steps}GROUPBY 0 REDUCE COUNT 0 AS n");
    let mut shard = connect(shard);
    let (connections, queries) = (shard.number("connected_clients"), 30);
    let mut clients = Vec::from_iter((0..queries).map(|_| connect(port)));
    for client in &mut clients {
        client.send(&requests([long.as_str()]));
    }
    wait_until("most queries have reached the shard", || {
        shard.number("connected_clients") > connections + queries / 2
    });
    drop(clients);
    assert!(proxy.line(&long).contains("n 4000"));
    assert!(shard.number("long_reads") < queries / 2);
}

#[test]
fn a_cursor_belongs_to_its_user_and_outlives_a_failover() {
    let mut cluster = Deployment::start(4, CLUSTER);
    let replica = cluster.with_role("replica")[0];
    let [mut admin, mut user] = [(); 2].map(|()| connect(cluster.proxy(replica)));
    admin.lines(&documents("doc:", 30));
    for line in [CREATE, "FT.CREATE all SCHEMA n NUMERIC", "ACL SETUSER app on >pw ~doc:* +@read"] {
        admin.ok(line);
    }
    user.ok("AUTH app pw");
    assert!(user.line("FT.SEARCH all *").starts_with("-NOPERM"));
    user.send(&requests(["FT.AGGREGATE docs * SORTBY 1 @n MAX 4 WITHCURSOR COUNT 1"]));
    let opened = items(user.read());
    assert_eq!(show(&opened[0]), "[:30 [n 0]]");
    let read = format!("FT.CURSOR READ docs {}", &show(&opened[1])[1..]);
    assert!(admin.line(&read).starts_with("-Cursor not found"));
    admin.ok("ACL SETUSER app resetkeys");
    assert!(user.line(&read).starts_with("-NOPERM"));
    admin.ok("ACL SETUSER app ~doc:*");
    let primary = cluster.with_role("primary")[0];
    cluster.kill(&[primary]);
    assert_eq!(user.line(&format!("{read} COUNT 5")), "[[:30 [n 1] [n 2] [n 3]] :0]");
    assert!(user.line(&read).starts_with("-Cursor not found"));
    user.repeat_until(COUNT, "[:30]");
}

#[test]
fn a_query_counts_each_document_once_while_slots_move() {
    let cluster = Deployment::start(4, CLUSTER);
    let (mut proxy, is_done) = (connect(cluster.proxy(0)), AtomicBool::new(false));
    proxy.ok(CREATE);
    proxy.lines(&documents("doc:", 5000));
    let [first, second] = primaries(&cluster);
    std::thread::scope(|scope| {
        let mover = scope.spawn(|| {
            // The manager tolerates this imbalance.
            for ports in [[first, second], [second, first], [first, second]] {
                move_first_slots(ports, 100);
            }
            is_done.store(true, Relaxed);
        });
        while !is_done.load(Relaxed) && !mover.is_finished() {
            assert_eq!(proxy.line(COUNT), "[:5000]");
        }
    });
    assert_eq!(proxy.line(COUNT), "[:5000]");
}

#[test]
fn outdated_definitions_decide_nothing() {
    let cluster = Deployment::start(4, CLUSTER);
    let ([owner, other], mut proxy) = (primaries(&cluster), connect(cluster.proxy(0)));
    proxy.lines(&[documents("doc:", 20), documents("kept:", 30)].concat());
    let outdated = ["FT._CREATEIFNX docs PREFIX 1 kept: SCHEMA n NUMERIC"];
    let prepare = |proxy: &mut Client| {
        assert_eq!(proxy.line(COUNT), "[:20]");
        assert_eq!(send_outdated_definitions(other, &outdated), "+OK");
    };
    proxy.ok(CREATE);
    assert!(send_outdated_definitions(owner, &outdated).contains("owns the definitions"));
    prepare(&mut proxy);
    prepare(&mut proxy);
    move_first_slots([owner, other], 0);
    assert_eq!(proxy.line(COUNT), "[:20]");
    assert_eq!(send_outdated_definitions(owner, &outdated), "+OK");
    proxy.ok("FT.DROPINDEX docs DD");
    assert_eq!(proxy.lines(&["DBSIZE", "FT._LIST"]), [":30", "[]"]);
    // The source of this migration has no index.
    assert_eq!(send_outdated_definitions(owner, &outdated), "+OK");
    move_first_slots([other, owner], 0);
    assert_eq!(proxy.line("FT._LIST"), "[]");
}

#[test]
fn a_cluster_with_an_index_loses_a_shard_and_gains_one() {
    let cluster = Deployment::start(4, CLUSTER);
    let mut proxy = connect(cluster.proxy(0));
    proxy.ok(CREATE);
    proxy.lines(&documents("doc:", 500));
    for (shards, replicas) in [(1, 3), (2, 1)] {
        let numbers = [shards, replicas].map(|number: usize| number.to_string());
        cluster.configure(&["deployment-shards", &numbers[0], "deployment-replicas", &numbers[1]]);
        wait_until("the cluster has its new shape", || {
            assert_eq!(proxy.line(COUNT), "[:500]");
            cluster.with_role("replica").len() == shards * replicas
        });
        cluster.settle();
        assert_eq!(proxy.line(COUNT), "[:500]");
    }
}
