//! TLS on both sides of the proxies, and the ports that a cluster reports to each kind of client.

use crate::support::proxy::pool_config;
use rustix::process::Signal;
use std::fs;
use std::process::Command;
use testkit::connection::Connection;
use testkit::{Certificates, Process, Program, Server, ServerOptions, TestDir, wait_until};
use testkit::{holdfast, ports, until};

fn tls_server() -> ServerOptions {
    ServerOptions::new(Program::Holdfast).tls()
}

/// A cluster of one node.
fn node(options: ServerOptions, arguments: &[&str]) -> Server {
    let node = options.cluster_node(5000).args(arguments).start();
    let mut client = node.client();
    assert_eq!(client.line("CLUSTER ADDSLOTSRANGE 0 16383"), "+OK");
    client.repeat_until("SET a 1", "+OK");
    node
}

fn ask_tls(port: u16, line: &str) -> Option<String> {
    Connection::open_tls(port, &Certificates::shared())
        .and_then(|mut connection| connection.show(line))
        .ok()
}

fn ask_plain(port: u16, line: &str) -> Option<String> {
    Connection::open(port).and_then(|mut connection| connection.show(line)).ok()
}

/// Starts a proxy that connects with TLS.
fn proxy(dir: &TestDir, arguments: &[&str]) -> Process {
    let mut command = Command::new(holdfast());
    command.arg("proxy").args(arguments).args(Certificates::shared().tool_args());
    dir.spawn(command)
}

#[test]
fn a_cluster_proxy_does_not_lend_its_certificate_to_clients() {
    let (own, plain) = (ports::reserve(), ports::reserve());
    let arguments = ["--cluster-proxy-port", &own.to_string(), "--tls-auth-clients-user", "cn"];
    let (node, dir) = (node(tls_server(), &arguments), TestDir::new());
    let mut admin = node.client();
    assert_eq!(admin.line("ACL SETUSER node on ~* +@all"), "+OK");
    assert_eq!(admin.line("ACL SETUSER default resetkeys ~public"), "+OK");
    let seed = format!("127.0.0.1:{}", node.port);
    let _proxy = proxy(&dir, &["--cluster", &seed, "--port", &plain.to_string()]);
    assert_eq!(ask_tls(node.port, "GET a").unwrap(), "1");
    for (port, ask) in [(own, ask_tls as fn(u16, &str) -> _), (plain, ask_plain)] {
        until("it serves", || ask(port, "SET public 1").filter(|reply| reply == "+OK"));
        assert!(ask(port, "GET a").unwrap().starts_with("-NOPERM"));
    }
    assert_eq!(ask_plain(own, "GET public"), None);
}

#[test]
fn a_proxy_port_reaches_its_own_node_without_the_network() {
    for threads in ["1", "3"] {
        let own = ports::reserve();
        let arguments = ["--cluster-proxy-port", &own.to_string(), "--io-threads", threads];
        let node = node(tls_server(), &arguments);
        let (mut admin, value) = (node.client(), "v".repeat(3000));
        until("it serves", || ask_tls(own, "GET a").filter(|reply| reply == "1"));
        assert!(admin.line("CLIENT LIST").contains(" addr=127.0.0.1:0 "));
        assert_ne!(admin.line("CLIENT KILL ADDR 127.0.0.1:0"), ":0");
        until("it reconnects", || ask_tls(own, "GET a").filter(|reply| reply == "1"));
        // While the node waits, the requests exceed what the connection holds.
        assert_eq!(admin.line("CLIENT PAUSE 200"), "+OK");
        let mut client = Connection::open_tls(own, &Certificates::shared()).unwrap();
        let sets: Vec<_> = (0..300).map(|n| format!("SET {n} {n}{value}")).collect();
        let gets: Vec<_> = (0..300).map(|n| format!("GET {n}")).collect();
        let replies = client.pipeline(&[sets, gets].concat()).unwrap();
        for (n, reply) in replies[300..].iter().enumerate() {
            assert_eq!(reply.as_bytes(), Some(format!("{n}{value}").as_bytes()));
        }
    }
}

#[test]
fn closed_connections_of_a_proxy_port_do_not_count_as_used_memory() {
    let own = ports::reserve();
    let node = node(tls_server(), &["--cluster-proxy-port", &own.to_string()]);
    until("it serves", || ask_tls(own, "GET a").filter(|reply| reply == "1"));
    let mut admin = Connection::open_tls(node.port, &Certificates::shared()).unwrap();
    let mut used = || admin.info("used_memory").unwrap().parse::<u64>().unwrap();
    let before = used();
    (0..500).for_each(|_| assert_eq!(ask_tls(own, "GET a").unwrap(), "1"));
    wait_until("it is as low as before", || used() < before + 1_000_000);
}

#[test]
fn a_running_node_and_its_proxy_port_change_to_tls() {
    let (certificates, own, tls) = (Certificates::shared(), ports::reserve(), ports::reserve());
    let options = ServerOptions::new(Program::Holdfast).config("");
    let mut node = node(options, &["--cluster-proxy-port", &own.to_string()]);
    let (mut client, bus) = (node.client(), node.port + 10_000);
    assert!(client.line("CONFIG SET tls-cluster yes").ends_with("requires a 'tls-port'"));
    let files = certificates.server_args().join(" ").replace("--tls", "tls");
    assert_eq!(client.line(&format!("CONFIG SET {files} tls-port {tls}")), "+OK");
    let has_tls_port = |slots: &String| slots.contains(&format!(" :{tls} "));
    until("it is announced", || ask_tls(tls, "CLUSTER SLOTS").filter(has_tls_port));
    assert!(client.line("CLUSTER SLOTS").contains(&format!(" :{} ", node.port)));
    assert!(
        client.line("CLUSTER SHARDS").contains(&format!("port :{} tls-port :{tls}", node.port))
    );
    assert_eq!(client.line("CONFIG SET tls-cluster yes"), "+OK");
    assert_eq!(ask_plain(own, "GET a").unwrap(), "1");
    assert_eq!([client.line("CONFIG SET port 0"), client.line("CONFIG REWRITE")], ["+OK"; 2]);
    until("it uses TLS", || ask_tls(own, "SET a 2").filter(|reply| reply == "+OK"));
    assert_eq!([ask_plain(own, "GET a"), ask_plain(node.port, "GET a")], [None, None]);
    assert_eq!(client.line("SAVE"), "+OK");
    node.process.kill();
    node.respawn().expect("it starts");
    until("it has restarted", || ask_tls(own, "GET a").filter(|reply| reply == "2"));
    assert!(ask_tls(tls, "CLUSTER NODES").unwrap().contains(&format!(":{tls}@{bus}")));
}

#[test]
fn a_pool_uses_tls_on_both_sides_and_reloads_on_sighup() {
    let (server, dir, port) = (tls_server().start(), TestDir::new(), ports::reserve());

    let file = dir.file("nutcracker.yml");
    fs::write(&file, pool_config(port, &[], &[server.port])).expect("a file");
    let (cert, key) = Certificates::shared().issue(&format!("proxy-{port}"), "proxy");
    let arguments = [file.to_str().unwrap(), "--tls-cert-file", &cert, "--tls-key-file", &key];
    let mut proxy = proxy(&dir, &arguments);
    until("it serves", || ask_tls(port, "SET a 1").filter(|reply| reply == "+OK"));
    assert_eq!(server.client().line("GET a"), "1");
    fs::write(&cert, "not a certificate").expect("a file");
    proxy.signal(Signal::HUP);
    proxy.wait_for_log("Failed to configure TLS").expect("a warning");
    proxy.wait_for_log("Configuration reloaded").expect("a notice");
    assert_eq!([ask_tls(port, "GET a"), ask_plain(port, "GET a")], [Some("1".into()), None]);
}

#[test]
fn sentinel_proxies_pass_tls_through_and_follow_a_failover() {
    let (mut primary, dir) = (tls_server().no_sync_delay().start(), TestDir::new());
    let (own, other) = (ports::reserve(), ports::reserve());
    let replica =
        tls_server().args(&["--replicaof", "127.0.0.1", &primary.port.to_string()]).start();
    let config = format!(
        "sentinel monitor mymaster 127.0.0.1 {} 1\nsentinel proxy-port mymaster {own}\n\
         sentinel down-after-milliseconds mymaster 1000\nsentinel failover-timeout mymaster 5000",
        primary.port
    );
    crate::support::replication::linked(&replica);
    let sentinel = tls_server().sentinel(&config).start();
    let mut client = sentinel.client();
    // A stall of the machine must not suspend failovers.
    assert_eq!(client.line("SENTINEL DEBUG tilt-trigger 60000"), "+OK");
    let address = format!("127.0.0.1:{}", sentinel.port);
    let _proxy = proxy(&dir, &["--sentinel", &address, "--port", &other.to_string()]);
    client.wait_for_text("SENTINEL REPLICAS mymaster", "master-link-status ok");
    let wait_for = |server: &Server| {
        let is_it = |info: &String| info.contains(&format!("tcp_port:{}\r", server.port));
        for port in [own, other] {
            until("it is forwarded", || ask_tls(port, "INFO server").filter(is_it));
            assert_eq!(ask_plain(port, "PING"), None);
        }
    };
    wait_for(&primary);
    primary.process.kill();
    wait_for(&replica);
}
