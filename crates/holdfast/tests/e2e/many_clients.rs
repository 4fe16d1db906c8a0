//! Many connections at once.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use testkit::client::{Client, requests, show};
use testkit::{Server, wait_until};
use wire::value::Value;

const CROWD: usize = 9_500;

/// Raises this process's open file limit to `wanted`, or as far as allowed.
fn raise_open_files(wanted: u64) {
    let limit = getrlimit(Resource::Nofile);
    let enough = limit.current.is_none_or(|current| current >= wanted);
    if !enough {
        let current = limit.maximum.map_or(wanted, |maximum| maximum.min(wanted));
        let raised = Rlimit { current: Some(current), maximum: limit.maximum };
        setrlimit(Resource::Nofile, raised).expect("the limit can be raised to its maximum");
    }
}

#[test]
fn ten_thousand_idle_clients_cost_little() {
    raise_open_files(CROWD as u64 + 2_000);
    let server = Server::with(&["--save", "", "--tcp-backlog", "4096"]);
    // The kernel then need not grow its tables while clients wait to be accepted.
    let status = server.proc("status");
    let room = status.lines().find_map(|line| line.strip_prefix("FDSize:")).expect("FDSize");
    assert!(room.trim().parse::<usize>().expect("a number") >= CROWD, "{room}");
    let mut witness = server.client();
    witness.ping();
    let before = server.resident();
    let mut crowd: Vec<Client> = Vec::with_capacity(CROWD);
    for _ in 0..CROWD {
        crowd.push(server.client());
    }
    let all = (CROWD + 1).to_string();
    wait_until("all are accepted", || witness.info("connected_clients") == all);
    let each = server.resident().saturating_sub(before) / CROWD as u64;
    assert!(each < 4 << 10, "an idle client costs {each} bytes");
    // The memory of an earlier request is not retained.
    for client in &mut crowd {
        assert_eq!(client.line("SET a 1"), "+OK");
    }
    let each = server.resident().saturating_sub(before) / CROWD as u64;
    assert!(each < 4 << 10, "an idle client that has spoken costs {each} bytes");
    drop(crowd);
    witness.wait_for_info("connected_clients", "1");
}

/// The IDs in a CLIENT LIST reply, in order.
fn ids(list: &str) -> Vec<u64> {
    let id = |line: &str| line.strip_prefix("id=")?.split(' ').next()?.parse().ok();
    list.lines().map(|line| id(line).unwrap_or_else(|| panic!("no id: {line}"))).collect()
}

#[test]
fn a_long_client_list_is_complete_and_delays_only_its_caller() {
    raise_open_files(5_000);
    let server = Server::with(&["--save", "", "--tcp-backlog", "4096"]);
    let mut first = server.client();
    let mut crowd: Vec<Client> = (0..2_000).map(|_| server.client()).collect();
    first.wait_for_info("connected_clients", "2001");
    let mine = crowd[1_000].integer("CLIENT ID") as u64;
    // What follows in the pipeline is answered after it.
    crowd[1_000].send(&requests(["CLIENT LIST", "ECHO after"]));
    let list = show(&crowd[1_000].read());
    assert_eq!(show(&crowd[1_000].read()), "after");
    let found = ids(&list);
    assert_eq!(found.len(), 2_001);
    assert!(found.is_sorted() && found.contains(&mine));
    let line = list.lines().find(|line| line.starts_with(&format!("id={mine} "))).expect("it");
    assert!(line.contains(" cmd=client|list ") && line.contains(" argv-mem=10 "), "{line}");
    let others = list.lines().filter(|line| line.contains(" cmd=client|list ")).count();
    assert_eq!(others, 1);

    assert_eq!(ids(&first.line("CLIENT LIST TYPE normal")), found);
    assert_eq!(first.line("CLIENT LIST TYPE replica"), "");
    let some = format!("CLIENT LIST ID {mine} {} {mine}", found[0]);
    assert_eq!(ids(&first.line(&some)), [mine, found[0], mine]);
    // In a transaction the reply is immediate, and a suppressed reply is never sent.
    first.send(&requests(["MULTI", "CLIENT LIST", "EXEC"]));
    first.replies(2);
    let Value::Array(replies) = first.read() else { panic!("no array") };
    assert_eq!(ids(&show(&replies[0])), found);
    first.send(&requests(["CLIENT REPLY SKIP", "CLIENT LIST", "ECHO next"]));
    assert_eq!(show(&first.read()), "next");
    let Value::Map(_) = first.ask(&["HELLO", "3"]) else { panic!("no map") };
    assert_eq!(ids(&first.line("CLIENT LIST")), found);

    // A client that disconnects before the reply leaks nothing.
    let mut leaving = crowd.pop().expect("a client");
    leaving.send(&requests(["CLIENT LIST"; 50]));
    drop(leaving);
    first.wait_for_info("connected_clients", "2000");
    let kill = first.line("CLIENT KILL TYPE normal");
    assert_eq!(kill, ":1999");
    for client in &mut crowd {
        assert_eq!(client.rest(), "");
    }
    first.wait_for_info("connected_clients", "1");
}
