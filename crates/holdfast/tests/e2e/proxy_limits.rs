//! The proxy with long pipelines, large values and clients that do not read.

use crate::proxy::pool_of;
use crate::support::acl::cluster_node;
use crate::support::proxy::proxy;
use testkit::client::{Client, request, requests};
use testkit::{Server, ports, wait_until};

/// A node that serves all slots, and the port of its proxy.
fn node_with_proxy(arguments: &[&str]) -> (Server, u16) {
    let port = ports::reserve();
    (cluster_node(&[&["--cluster-proxy-port", &port.to_string()], arguments].concat()).0, port)
}

#[test]
fn a_pipeline_that_is_sent_before_any_reply_is_read_completes() {
    let server = Server::start();
    let pool = pool_of(&server);
    for (pairs, size) in [(40_000, 1 << 10), (40, 1 << 20)] {
        let (mut client, value) = (pool.client(), "x".repeat(size));
        let pair = [request(&["SET", "key", &value]), request(&["GET", "key"])].concat();
        client.send(&pair.repeat(pairs));
        client.finish();
        for _ in 0..pairs {
            client.read();
            assert_eq!(client.read().as_bytes().map(<[u8]>::len), Some(size));
        }
    }
}

#[test]
fn a_large_value_is_held_once() {
    let server = Server::start();
    let pool = pool_of(&server);
    let (mut client, value) = (pool.client(), vec![b'x'; 100 << 20]);
    assert_eq!(client.call(&[&b"SET"[..], b"key", &value]), "+OK");
    assert!(pool.peak_data_mebibytes() < 110, "{} MiB", pool.peak_data_mebibytes());
    let pool = pool_of(&server);
    let mut client = pool.client();
    assert!(client.ask(&["GET", "key"]).as_bytes() == Some(&value[..]));
    assert_eq!(client.line("STRLEN key"), format!(":{}", value.len()));
    assert!(pool.peak_data_mebibytes() < 110, "{} MiB", pool.peak_data_mebibytes());
}

#[test]
fn a_request_that_is_too_large_for_the_server_fails_alone() {
    let server = Server::with(&["--proto-max-bulk-len", "1mb"]);
    let pool = pool_of(&server);
    let (mut other, value) = (pool.client(), "x".repeat(2 << 20));
    assert_eq!(other.line("SET a 0"), "+OK");
    let accepted = |server: &Server| server.client().info("total_connections_received");
    for words in [&["SET", "a", &value][..], &["MSET", "a", "1", "b", &value]] {
        assert!(pool.client().call(words).starts_with("-ERR"));
    }
    let before: usize = accepted(&server).parse().expect("a number");
    assert_eq!(other.line("SET a 1"), "+OK");
    assert_eq!(accepted(&server), (before + 1).to_string(), "the shared one has stayed");
}

#[test]
fn a_reply_that_exceeds_the_output_limit_of_the_node_is_an_error_that_names_the_limit() {
    let (_node, port) = node_with_proxy(&["--client-output-buffer-limit", "normal 1mb 0 0"]);
    let mut client = Client::connect(port);
    assert_eq!(client.line("SETRANGE large 19999999 x"), ":20000000");
    assert!(client.line("GET large").contains("client-output-buffer-limit"));
    assert_eq!(client.line("STRLEN large"), ":20000000");
}

#[test]
fn a_transaction_may_select_the_database_that_it_uses() {
    let (_node, port) = node_with_proxy(&[]);
    let mut client = Client::connect(port);
    let replies = ["MULTI", "SELECT 0", "SET a 1", "EXEC"].map(|line| client.line(line));
    assert_eq!(replies, ["+OK", "+QUEUED", "+QUEUED", "[+OK +OK]"]);
}

#[test]
fn a_proxy_with_a_password_serves_a_cluster_without_one() {
    let (node, _) = node_with_proxy(&[]);
    let proxy = proxy(&["--pass", "soon", "--cluster", &format!("127.0.0.1:{}", node.port)]);
    assert_eq!(proxy.client().line("SET a 1"), "+OK");
}

#[test]
fn updates_of_the_slot_map_do_not_add_up_in_used_memory() {
    let (node, _) = node_with_proxy(&[]);
    let mut client = node.client();
    let slots: Vec<String> = (1..2000).map(|n| (2 * n).to_string()).collect();
    assert_eq!(client.line(&format!("CLUSTER DELSLOTS {}", slots.join(" "))), "+OK");
    let used = |client: &mut Client| client.number("used_memory");
    let before = used(&mut client);
    // Each map takes 200 KB.
    for line in ["CLUSTER DELSLOTS 0", "CLUSTER ADDSLOTS 0"].repeat(50) {
        assert_eq!(client.line(line), "+OK");
    }
    wait_until("the maps are freed", || used(&mut client) < before + (4 << 20));
}

#[test]
fn buffers_of_a_proxy_port_are_bounded_and_evict_no_keys() {
    let memory = ["--maxmemory", "60mb", "--maxmemory-policy", "allkeys-lru"];
    let (node, port) =
        node_with_proxy(&[&memory[..], &["--client-query-buffer-limit", "64mb"]].concat());
    let (mut client, value) = (Client::connect(port), "x".repeat(1 << 20));
    assert_eq!(client.call(&["SET", "key", &value]), "+OK");
    let mut subscriber = Client::connect(port);
    assert_eq!(subscriber.line("SUBSCRIBE news"), "[subscribe news :1]");
    let news = &value[..1 << 16];
    wait_until("the subscriber is disconnected", || {
        (0..64).any(|_| client.call(&["PUBLISH", "news", news]) == ":0")
    });
    let (mut greedy, reads) = (Client::connect(port), requests(["GET key"]).repeat(100_000));
    while std::io::Write::write_all(&mut greedy.stream, &reads).is_ok() {
        assert_eq!(client.line("SET small 1"), "+OK");
    }
    assert!(node.dir.log().contains("without reading their replies"));
    assert!(node.peak_mebibytes() < 300, "{} MiB", node.peak_mebibytes());
    assert_eq!(node.client().info("evicted_keys"), "0");
}

#[test]
fn a_request_fails_if_no_seed_ever_replies() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let seed = silent.local_addr().expect("an address").to_string();
    let proxy = proxy(&["--cluster", &seed]);
    assert!(proxy.client().line("GET key").starts_with("-CLUSTERDOWN"));
}
