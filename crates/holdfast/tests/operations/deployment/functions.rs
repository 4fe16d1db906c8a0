//! FUNCTION on the client ports of a self-managing cluster.

use rustix::process::Signal;
use testkit::client::{Client, request};
use testkit::deployment::{Deployment, TWO_SHARDS, connect, expect, peers};
use testkit::wait_until;

/// A slow host is not replaced in the middle of a test.
const PATIENT: &str = "lossless-lease 3000";

fn library(name: &str, result: u32) -> String {
    format!("#!lua name={name}\nredis.register_function('{name}', function() return {result} end)")
}

fn primaries(cluster: &Deployment) -> [Client; 2] {
    let indexes = cluster.with_role("primary");
    [0, 1].map(|shard| connect(cluster.servers[indexes[shard]].port))
}

#[test]
fn a_change_on_one_primary_applies_to_all_shards() {
    let mut cluster = Deployment::start(5, &format!("{TWO_SHARDS}\n{PATIENT}"));
    let [mut first, mut second] = primaries(&cluster);
    assert_eq!(first.call(&["FUNCTION", "LOAD", &library("a", 1)]), "a");
    assert_eq!(second.line("FCALL a 0"), ":1");
    assert_eq!(second.call(&["FUNCTION", "LOAD", "REPLACE", &library("a", 2)]), "a");
    assert_eq!(first.line("FCALL a 0"), ":2");
    let dump = first.ask(&["FUNCTION", "DUMP"]).as_bytes().unwrap().to_vec();
    first.ok("FUNCTION DELETE a");
    assert_eq!(second.line("FCALL a 0"), "-ERR Function not found");
    assert_eq!(second.call(&[&b"FUNCTION"[..], b"RESTORE", &dump]), "+OK");
    assert_eq!(first.line("FCALL a 0"), ":2");
    first.ok("FUNCTION FLUSH");
    assert_eq!(second.line("FCALL a 0"), "-ERR Function not found");

    first.ok("MULTI");
    first.call(&["FUNCTION", "LOAD", &library("b", 3)]);
    first.line("EXEC");
    second.repeat_until("FCALL b 0", ":3");
    let spare = cluster.servers[cluster.with_role("spare")[0]].port;
    let refusal = connect(spare).call(&["FUNCTION", "LOAD", &library("c", 4)]);
    assert!(refusal.contains("has no slots"), "{refusal}");

    assert_eq!(first.call(&["FUNCTION", "LOAD", &library("c", 4)]), "c");
    for server in &mut cluster.servers {
        server.process.kill();
    }
    cluster.servers.iter_mut().for_each(|server| server.restart());
    cluster.settle();
    for index in [cluster.with_role("primary"), cluster.with_role("replica")].concat() {
        expect(cluster.servers[index].port, "FUNCTION LIST LIBRARYNAME c", "library_name c");
    }
}

#[test]
fn a_client_that_sends_a_change_to_every_primary_gets_the_replies_of_redis() {
    let cluster = Deployment::start(4, &format!("{TWO_SHARDS}\n{PATIENT}"));
    let mut clients = primaries(&cluster);
    let text = library("a", 1);
    let load = ["FUNCTION", "LOAD", &text];
    let delete = ["FUNCTION", "DELETE", "a"];
    let steps = [
        (load, "a"),
        (load, "-ERR Library 'a' already exists"),
        (delete, "+OK"),
        (delete, "-ERR Library not found"),
    ];
    for (words, reply) in steps {
        assert_eq!(clients.each_mut().map(|client| client.call(&words)), [reply; 2]);
    }
    for (words, reply) in steps {
        for client in &mut clients {
            client.send(&request(&words));
        }
        assert_eq!(clients.each_mut().map(|client| client.replies(1)), [[reply]; 2]);
    }
    assert_eq!(clients[0].call(&load), "a");
    let other_code = clients[1].call(&["FUNCTION", "LOAD", &library("a", 2)]);
    assert_eq!(other_code, "-ERR Library 'a' already exists");
}

#[test]
fn a_change_that_a_shard_has_not_confirmed_reaches_it_after_its_failover() {
    let cluster = Deployment::start(4, &format!("{TWO_SHARDS}\n{PATIENT}"));
    let [own, other] = cluster.with_role("primary")[..] else { panic!("two shards") };
    let mut client = connect(cluster.servers[own].port);
    connect(cluster.servers[other].port).ok("CLIENT PAUSE 60000 WRITE");
    let reply = client.call(&["FUNCTION", "LOAD", &library("a", 1)]);
    assert!(reply.contains("8192 slots have not confirmed it"), "{reply}");
    cluster.signal(&[other], Signal::KILL);
    wait_until("the successor has the library", || {
        let mut successors = cluster.with_role("primary").into_iter().filter(|index| *index != own);
        successors.any(|index| connect(cluster.servers[index].port).line("FCALL a 0") == ":1")
    });
}

#[test]
fn a_change_through_a_proxy_does_not_make_its_other_clients_wait_for_another_shard() {
    let cluster = Deployment::start(4, &format!("{TWO_SHARDS}\n{PATIENT}"));
    let [mut first, mut second] = primaries(&cluster);
    let key = ["a", "b"].into_iter().find(|key| first.call(&["SET", key, "1"]) == "+OK").unwrap();
    second.ok("CLIENT PAUSE 60000 WRITE");
    let mut loader = connect(cluster.proxy(0));
    loader.send(&request(&["FUNCTION", "LOAD", &library("a", 1)]));
    first.repeat_until("FCALL a 0", ":1");
    assert_eq!(connect(cluster.proxy(0)).call(&["INCR", key]), ":2");
    second.ok("CLIENT UNPAUSE");
    assert_eq!(loader.replies(1), ["a"]);
}

#[test]
fn a_node_that_has_not_joined_takes_no_library_that_would_keep_it_out() {
    let mut cluster = Deployment::declare(4, TWO_SHARDS);
    cluster.add(&format!("deployment-peers {}", peers(cluster.first, 4)));
    wait_until("the refusal", || {
        let reply = connect(cluster.first).call(&["FUNCTION", "LOAD", &library("a", 1)]);
        assert!(reply.starts_with('-'), "{reply}");
        reply.contains("has no slots")
    });
}
