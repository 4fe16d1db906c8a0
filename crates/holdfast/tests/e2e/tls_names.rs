//! The names in certificates. Those of the tests are for `localhost`, 127.0.0.1 and ::1.

use std::net::Ipv4Addr;
use testkit::{Certificates, Outcome, Program, Server, ServerOptions, holdfast_command};

fn with_tls(arguments: &[&str]) -> ServerOptions {
    ServerOptions::new(Program::Holdfast).tls().no_sync_delay().args(arguments)
}

#[test]
fn a_tool_that_trusts_the_cas_of_the_system_sends_nothing_to_another_name() {
    let certificates = Certificates::shared();
    let server =
        with_tls(&["--tls-auth-clients", "no", "--bind", "127.0.0.1", "127.0.0.2"]).start();
    let ping = |host: &str, more: &[&str]| {
        let uri = format!("rediss://{host}:{}", server.port);
        let mut command = holdfast_command(&["cli", "-u", &uri]);
        Outcome::of(command.args(more).arg("PING").env("SSL_CERT_FILE", certificates.ca())).text()
    };
    let other = Ipv4Addr::new(127, 0, 0, 2).to_string();
    for (host, more) in [(&other[..], &[][..]), ("127.0.0.1", &["--sni", "db.example.com"])] {
        let said = ping(host, more);
        assert!(said.contains("the certificate is not valid for"), "{said}");
    }
    for (host, more) in [
        ("127.0.0.1", &[][..]),
        (&other, &["--sni", "localhost"]),
        (&other, &["--cacert", &certificates.ca()]),
        (&other, &["--insecure"]),
    ] {
        assert_eq!(ping(host, more), "PONG\n", "{host} {more:?}");
    }
}

#[test]
fn a_replica_connects_only_to_a_primary_with_an_expected_name() {
    let primary = with_tls(&[]).start();
    let replica = |names: &str| {
        let port = primary.port.to_string();
        with_tls(&["--tls-expected-peer-name", names, "--replicaof", "127.0.0.1", &port]).start()
    };
    let mut refusing = replica("db.example.com");
    refusing.process.wait_for_log("none of the names in tls-expected-peer-name").expect("an error");
    // Its clients have the same certificate, and are not checked.
    assert_eq!(refusing.client().info("master_link_status"), "down");
    replica("db.example.com localhost").client().wait_for_info("master_link_status", "up");
}

#[test]
fn config_set_changes_the_expected_names() {
    let primary = with_tls(&[]).start();
    let mut replica = with_tls(&[]).start();
    let mut client = replica.client();
    client.ok("CONFIG SET tls-expected-peer-name db.example.com");
    client.ok(&format!("REPLICAOF 127.0.0.1 {}", primary.port));
    replica.process.wait_for_log("none of the names in tls-expected-peer-name").expect("an error");
    client.ok("CONFIG SET tls-expected-peer-name localhost");
    client.wait_for_info("master_link_status", "up");
}

#[test]
fn the_cluster_bus_accepts_only_nodes_with_an_expected_name() {
    let node = |names: &str| {
        let arguments = ["--tls-expected-peer-name", names, "--loglevel", "verbose"];
        with_tls(&arguments).cluster_node(15_000).start()
    };
    let meet = |from: &Server, to: &Server| {
        from.client().ok(&format!("CLUSTER MEET 127.0.0.1 {}", to.port));
    };
    let (first, second, mut strict) =
        (node("localhost"), node("localhost"), node("db.example.com"));
    meet(&first, &second);
    second.client().wait_for_text("CLUSTER INFO", "cluster_known_nodes:2");
    meet(&first, &strict);
    strict.process.wait_for_log("none of the names in tls-expected-peer-name").expect("an error");
    assert!(strict.client().line("CLUSTER INFO").contains("cluster_known_nodes:1"));
}
