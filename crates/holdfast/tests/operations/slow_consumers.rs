//! A consumer that stops reading costs a bounded amount of memory, and no keys.

use crate::support::cluster::{LONG_NODE_TIMEOUT_MS, Up};
use crate::support::replication::replicate_from;
use rustix::process::{Signal, kill_process};
use testkit::client::{Client, request};
use testkit::{Server, wait_until};

/// Requests in flight: a usual load, and ten times that.
const DEPTHS: [usize; 2] = [16, 160];
const CACHE: [&str; 6] =
    ["--save", "", "--maxmemory", "100mb", "--maxmemory-policy", "allkeys-lru"];

/// Sends so many MiB as commands of 16 KiB.
fn flood(client: &mut Client, command: &str, depth: usize, mebibytes: usize) {
    let pipeline = request(&[command, "{06S}", &"x".repeat(16 << 10)]).repeat(depth);
    for _ in 0..mebibytes * 64 / depth {
        client.send(&pipeline);
        (0..depth).for_each(|_| assert!(!client.rest_or_reply().starts_with('-')));
    }
}

fn populate(client: &mut Client) {
    // The hash tag is that of slot 0.
    (0..100).for_each(|n| assert_eq!(client.line(&format!("SET {{06S}}{n} 1")), "+OK"));
}

#[test]
fn a_subscriber_is_disconnected() {
    for depth in DEPTHS {
        let server = Server::with(&CACHE);
        let (mut client, mut subscriber) = (server.client(), server.client());
        populate(&mut client);
        assert_eq!(subscriber.line("SUBSCRIBE {06S}"), "[subscribe {06S} :1]");
        flood(&mut client, "PUBLISH", depth, 300);
        assert_eq!(client.line("PUBLISH {06S} last"), ":0");
        assert!(server.dir.log().contains("output buffer limits"));
        assert_eq!(client.line("DBSIZE"), ":100");
        assert!(server.peak_mebibytes() < 32 + 50, "{} MiB", server.peak_mebibytes());
    }
}

#[test]
fn a_replica_is_disconnected() {
    for depth in DEPTHS {
        let (primary, replica) = (Server::with(&CACHE), Server::start());
        let mut client = primary.client();
        populate(&mut client);
        replicate_from(&replica, primary.port);
        replica.process.signal(Signal::STOP);
        flood(&mut client, "SET", depth, 600);
        client.wait_for_info("connected_slaves", "0");
        assert_eq!(client.line("DBSIZE"), ":101");
        assert!(primary.peak_mebibytes() < 256 + 100, "{} MiB", primary.peak_mebibytes());
    }
}

#[test]
fn the_link_to_a_cluster_node_is_closed() {
    // After half the node timeout a silent link is replaced, which empties its buffer.
    let up = Up::with_node_timeout(LONG_NODE_TIMEOUT_MS);
    let mut client = Client::connect(up.port);
    populate(&mut client);
    let limits = "maxmemory 20mb maxmemory-policy allkeys-lru cluster-link-sendbuf-limit 150mb";
    assert_eq!(client.line(&format!("CONFIG SET {limits}")), "+OK");
    wait_until("it is linked to all nodes", || {
        let nodes = up.query(0, &["cluster", "nodes"]);
        nodes.matches(" connected").count() == 6 && !nodes.contains("handshake")
    });
    let peer = up.pid(up.replica_of(1));
    kill_process(peer, Signal::STOP).expect("a signal");
    for depth in DEPTHS {
        flood(&mut client, "PUBLISH", depth, 200);
    }
    kill_process(peer, Signal::CONT).expect("a signal");
    wait_until("a link was closed", || {
        !client.line("CLUSTER INFO").contains("links_buffer_limit_exceeded:0")
    });
    assert_eq!(client.line("DBSIZE"), ":100", "{}", client.line("INFO"));
}
