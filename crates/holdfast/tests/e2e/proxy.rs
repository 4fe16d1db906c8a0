//! `holdfast proxy`: one address for clients, in front of a cluster, a pool or Sentinels.

use crate::support::cluster::Up;
use crate::support::proxy::{pool_config, proxy, start_pool};
use crate::support::sentinel::SentinelGroup;
use rustix::process::{Signal, kill_process};
use std::thread;
use testkit::client::{Client, requests};
use testkit::{Program, Server, ServerOptions, ports, wait_for_port, wait_until};

#[test]
fn a_primary_dies_behind_a_proxy() {
    let up = Up::with_node_timeout(15_000);
    let proxy = proxy(&["--cluster", &format!("127.0.0.1:{}", up.port)]);
    let port = proxy.port;
    let (started, has_started) = std::sync::mpsc::channel();
    let (killed, was_killed) = std::sync::mpsc::channel();
    let counted = thread::spawn(move || {
        let (mut client, mut sure, mut errors) = (Client::connect(port), vec![0; 60], Vec::new());
        let mut rounds_after_kill = 0;
        while rounds_after_kill < 20 {
            for (key, sure) in sure.iter_mut().enumerate() {
                match client.line(&format!("INCR counter{key}")) {
                    reply if reply.starts_with('-') => errors.push(reply),
                    reply => *sure = reply.trim_start_matches(':').parse().expect("a number"),
                }
            }
            started.send(()).expect("the test runs");
            if rounds_after_kill > 0 || was_killed.try_recv().is_ok() {
                rounds_after_kill += 1;
            }
        }
        (sure, errors)
    });
    let mut client = proxy.client();
    assert_eq!(has_started.iter().take(20).count(), 20, "the writer has failed");
    kill_process(up.pid(0), Signal::KILL).expect("it runs");
    killed.send(()).expect("the writer runs");
    let (sure, errors) = counted.join().expect("all is answered");
    // Only in-flight requests may have an unknown outcome, and no client is redirected.
    assert!(errors.len() <= 1, "{errors:?}");
    assert!(errors.iter().all(|error| error.contains("may have been executed")), "{errors:?}");
    for (key, sure) in sure.into_iter().enumerate() {
        let held: i64 = client.line(&format!("GET counter{key}")).parse().expect("a number");
        assert!(held >= sure, "counter{key} was {sure}, and is {held}");
    }
}

#[test]
fn every_node_can_serve_a_proxy_port() {
    let port = ports::reserve();
    let node =
        Server::with(&["--cluster-enabled", "yes", "--cluster-proxy-port", &port.to_string()]);
    let mut client = Client::connect(port);
    assert_eq!(node.client().line("CLUSTER ADDSLOTSRANGE 0 16383"), "+OK");
    // The proxy waits until the slot has an owner that accepts writes.
    assert_eq!(client.line("MSET a a b b c c"), "+OK");
    assert_eq!(client.line("MGET a b c"), "[a b c]");
    assert!(node.client().line("MGET a b").starts_with("-CROSSSLOT"));
}

#[test]
fn a_pool_is_one_server_to_its_clients() {
    let servers = [(); 3].map(|()| Server::start());
    // The server names determine the key distribution.
    let line = |(server, name): (&Server, _)| format!("   - 127.0.0.1:{}:1 {name}\n", server.port);
    let list: Vec<String> = servers.iter().zip(["one", "two", "three"]).map(line).collect();
    let pool = start_pool(|port| {
        format!(
            "pool:\n  listen: 127.0.0.1:{port}\n  redis: true\n  hash: murmur\n  \
             auto_eject_hosts: true\n  server_failure_limit: 1\n  \
             server_retry_timeout: 600000\n  servers:\n{}",
            list.concat()
        )
    });
    let mut client = pool.client();
    let keys: Vec<String> = (0..90).map(|n| format!("key{n}")).collect();
    let pairs: Vec<String> = keys.iter().map(|key| format!("{key} {key}")).collect();
    assert_eq!(client.line(&format!("MSET {}", pairs.join(" "))), "+OK");
    let all = keys.join(" ");
    assert_eq!(client.line(&format!("MGET {all}")), format!("[{all}]"));
    let sizes = servers.iter().map(|server| server.client().integer("DBSIZE"));
    assert!(sizes.clone().all(|size| size > 0), "a server has nothing");
    assert_eq!(sizes.sum::<i64>(), 90);
    assert_eq!(client.line(&format!("DEL {all} nobody")), ":90");
    // A server dies: after an error its keys belong to the others.
    let [first, _second, _third] = servers;
    drop(first);
    let refused = |client: &mut Client| {
        keys.iter().filter(|key| client.line(&format!("SET {key} 1")).starts_with('-')).count()
    };
    wait_until("the others have its keys", || refused(&mut client) == 0);
}

#[test]
fn the_primary_of_sentinels_has_one_address() {
    let watched = SentinelGroup::start([Program::Holdfast; 3], 60_000);
    // Nothing listens at the first address.
    let sentinels = [ports::reserve(), watched.sentinels[1].port];
    let sentinels = sentinels.map(|port| format!("127.0.0.1:{port}")).join(",");
    let proxy = proxy(&["--sentinel", &sentinels, "--master", "db"]);
    assert_eq!(proxy.client().line("SET a 1"), "+OK");
    let new = watched.fail_over(0);
    wait_until("clients reach the new primary", || {
        // A client that connects just before the proxy learns of the failover is disconnected.
        let mut client = proxy.client();
        client.send(&requests(["ROLE", "SET a 2"]));
        client.rest_or_reply().starts_with("[master") && client.rest_or_reply() == "+OK"
    });
    assert_eq!(watched.servers[new].client().line("GET a"), "2");
}

#[test]
fn a_sentinel_that_names_a_replica_or_a_dead_server_is_ignored() {
    let watched = SentinelGroup::start([Program::Holdfast; 3], 60_000);
    for wrong in [watched.servers[1].port, ports::reserve()] {
        let monitor = format!("sentinel monitor db 127.0.0.1 {wrong} 9");
        let stale = ServerOptions::new(Program::Holdfast).sentinel(&monitor).start();
        let sentinels = [stale.port, watched.sentinels[0].port];
        let sentinels = sentinels.map(|port| format!("127.0.0.1:{port}")).join(",");
        let proxy = proxy(&["--sentinel", &sentinels, "--master", "db"]);
        wait_until("clients reach the primary", || {
            let mut client = proxy.client();
            client.send(&requests(["SET a 1"]));
            client.rest_or_reply() == "+OK"
        });
    }
}

/// A pool of one server.
pub(crate) fn pool_of(server: &Server) -> Server {
    start_pool(|port| pool_config(port, &[], &[server.port]))
}

#[test]
fn a_client_that_does_not_read_slows_only_itself() {
    let server = Server::start();
    let pool = pool_of(&server);
    let (mut idle, mut client) = (pool.client(), pool.client());
    assert_eq!(client.call(&["SET", "large", &"x".repeat(1 << 20)]), "+OK");
    // Two gibibytes, if all were fetched.
    idle.send(&requests(["GET large"; 2000]));
    for n in 0..1000 {
        assert_eq!(client.line(&format!("SET key {n}")), "+OK");
    }
    let held = pool.resident() >> 20;
    assert!(held < 200, "the proxy holds {held} MiB");
}

#[test]
fn a_half_closed_client_gets_its_replies() {
    let server = Server::start();
    let pool = pool_of(&server);
    assert_eq!(pool.client().exchange(&requests(["SET a 1", "GET a"])), r"+OK\r\n$1\r\n1\r\n");
    let mut client = pool.client();
    client.send(&requests(["GET a", "QUIT", "GET a"]));
    assert_eq!(client.rest(), r"$1\r\n1\r\n+OK\r\n");
}

#[test]
fn a_config_reload_disconnects_no_clients() {
    let [old, new] = [(); 2].map(|()| Server::start());
    assert_eq!([old.client().line("SET a old"), new.client().line("SET a new")], ["+OK", "+OK"]);
    let pool = pool_of(&old);
    let mut client = pool.client();
    assert_eq!(client.line("GET a"), "old");
    let write = |pool: &Server, text: &str| {
        std::fs::write(pool.dir.file("nutcracker.yml"), text).expect("a file");
    };
    write(&pool, "pool: nothing\n");
    pool.process.signal(Signal::HUP);
    pool.dir.wait_for_log("Keeping the previous configuration");
    assert_eq!(client.line("GET a"), "old");
    write(&pool, &pool_config(new.port, &[], &[old.port]));
    pool.process.signal(Signal::HUP);
    pool.dir.wait_for_log("failed");
    wait_for_port(pool.port);
    write(&pool, &pool_config(pool.port, &[], &[new.port]));
    pool.process.signal(Signal::HUP);
    client.repeat_until("GET a", "new");
}
