//! Replication, clusters and Sentinel quorums in which Holdfast, Redis and Valkey use only TLS.

use crate::support::replication::{follow, linked};
use crate::support::sentinel::wait_until_ready;
use testkit::{Program, Server, ServerOptions, wait_until};

const PEERS: [Program; 4] = [Program::Redis, Program::Redis72, Program::Redis88, Program::Valkey];

fn options(program: Program) -> ServerOptions {
    ServerOptions::new(program).tls()
}

fn replicate(primary: &Server, replica: &Server, key: &str) {
    linked(replica);
    let mut client = primary.client();
    client.repeat_until(&format!("SET {key} 1"), "+OK");
    assert_eq!(client.line("WAIT 1 0"), ":1");
}

#[test]
fn each_peer_replicates_in_both_directions() {
    for peer in PEERS {
        for programs in [[peer, Program::Holdfast], [Program::Holdfast, peer]] {
            let [primary, replica] =
                programs.map(|program| options(program).no_sync_delay().start());
            primary.client().line("SETRANGE large 3000000 x");
            follow(&replica, primary.port);
            replicate(&primary, &replica, "a");
            assert_eq!(replica.client().line("STRLEN large"), ":3000001", "{programs:?}");
        }
    }
}

#[test]
fn a_mixed_cluster_redirects_migrates_and_fails_over() {
    for peer in PEERS {
        let start = |program| options(program).no_sync_delay().cluster_node(15_000).start();
        let nodes = [peer, Program::Holdfast, Program::Holdfast].map(start);
        let [mut theirs, mut ours, mut replica] = [0, 1, 2].map(|index| nodes[index].client());
        assert_eq!(theirs.line("CLUSTER ADDSLOTSRANGE 0 8191"), "+OK");
        assert_eq!(ours.line("CLUSTER ADDSLOTSRANGE 8192 16383"), "+OK");
        for client in [&mut ours, &mut replica] {
            client.line(&format!("CLUSTER MEET 127.0.0.1 {}", nodes[0].port));
        }
        let (their_id, our_id) = (theirs.line("CLUSTER MYID"), ours.line("CLUSTER MYID"));
        let moved = |slot, node: &Server| format!("-MOVED {slot} 127.0.0.1:{}", node.port);
        wait_until("they redirect", || theirs.line("GET a") == moved(15495, &nodes[1]));
        wait_until("we redirect", || ours.line("GET b") == moved(3300, &nodes[0]));
        assert_eq!(ours.line("SET a 1"), "+OK");
        assert_eq!(theirs.line(&format!("CLUSTER SETSLOT 15495 IMPORTING {our_id}")), "+OK");
        assert_eq!(ours.line(&format!("CLUSTER SETSLOT 15495 MIGRATING {their_id}")), "+OK");
        assert_eq!(ours.line(&format!("MIGRATE 127.0.0.1 {} a 0 60000", nodes[0].port)), "+OK");
        for client in [&mut theirs, &mut ours] {
            assert_eq!(client.line(&format!("CLUSTER SETSLOT 15495 NODE {their_id}")), "+OK");
        }
        let line = format!("CLUSTER REPLICATE {their_id}");
        replica.repeat_until(&line, "+OK");
        replicate(&nodes[0], &nodes[2], "b");
        for client in [&mut theirs, &mut ours] {
            let line = format!("slave {their_id}");
            client.wait_for_text("CLUSTER NODES", &line);
        }
        wait_until("it knows us", || replica.line("GET d") == moved(11298, &nodes[1]));
        assert_eq!(replica.line("CLUSTER FAILOVER"), "+OK");
        wait_until("it is a replica", || nodes[0].client().info("role") == "slave");
        replicate(&nodes[2], &nodes[0], "b");
        assert_eq!(replica.line("GET a"), "1", "{peer:?}");
    }
}

#[test]
fn a_mixed_quorum_fails_over() {
    let [mut primary, replica] = [Program::Redis72, Program::Holdfast]
        .map(|program| options(program).no_sync_delay().start());
    follow(&replica, primary.port);
    replicate(&primary, &replica, "a");
    let config = format!(
        "sentinel monitor db 127.0.0.1 {} 3\nsentinel down-after-milliseconds db 1000\n\
         sentinel failover-timeout db 5000",
        primary.port
    );
    let programs = [Program::Holdfast, Program::Redis88, Program::Valkey];
    let mut sentinels = programs
        .map(|program| options(program).sentinel(&config).start())
        .map(|sentinel| (sentinel.client(), sentinel));
    for (client, _) in &mut sentinels {
        wait_until_ready(client, 1, 2);
    }
    primary.process.kill();
    for (client, _) in &mut sentinels {
        let address = format!("[127.0.0.1 {}]", replica.port);
        client.repeat_until("SENTINEL GET-MASTER-ADDR-BY-NAME db", &address);
    }
    assert_eq!(replica.client().line("INCR a"), ":2");
}
