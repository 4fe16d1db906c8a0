//! The clients of a replica set's proxy share one TCP connection to the primary, and cannot tell.

use super::exactly_once::{Fault, SPARE, replace_primary, start};
use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::TcpStream;
use testkit::client::{Client, request, requests};
use testkit::deployment::{Deployment, connect, expect};
use testkit::wait_until;

/// No failover happens unless a test causes one.
const LONG_LEASE: &str = "lossless-lease 3000";
const CLIENTS: usize = 60;
const TUNNEL: &str = "DEPLOYMENT PROXIED TUNNEL";

/// Clients of the spare's proxy port, named by their indexes. The first has its own connection.
fn clients(set: &Deployment) -> Vec<Client> {
    let named = |index| {
        let mut client = connect(set.proxy(SPARE));
        client.ok(&format!("CLIENT SETNAME client-{index}"));
        client
    };
    (0..CLIENTS).map(named).collect()
}

/// The TCP connections from 127.0.0.1 to the primary's client port.
fn sockets_of_primary(set: &Deployment) -> usize {
    let established = format!(" 0100007F:{:04X} 01 ", set.servers[set.primary()].port);
    std::fs::read_to_string("/proc/net/tcp").expect("the sockets").matches(&established).count()
}

/// The value of a field in each line of CLIENT LIST that describes one of [`clients`].
fn listed(client: &mut Client, field: &str) -> Vec<String> {
    let list = client.line("CLIENT LIST");
    let lines = list.split("id=").filter(|line| line.contains(" name=client-"));
    let value =
        |line: &str| line.split(' ').find_map(|word| word.strip_prefix(field).map(Into::into));
    lines.filter_map(value).collect()
}

#[test]
fn clients_share_a_socket_before_and_after_a_failover_and_keep_their_state() {
    let mut set = start(LONG_LEASE, false);
    let mut clients = clients(&set);
    for (index, client) in clients.iter_mut().enumerate() {
        client.ok(&format!("SELECT {}", index % 16));
    }
    for round in 1..=2 {
        for client in &mut clients {
            client.send(&requests(["INCR n", "CLIENT GETNAME"]));
        }
        for (index, client) in clients.iter_mut().enumerate() {
            assert_eq!(client.replies(2)[1], format!("client-{index}"));
        }
        assert_eq!(clients[15].integer("INCRBY n 0"), 3 * round);
        assert!(sockets_of_primary(&set) < CLIENTS / 2);
        replace_primary(&mut set, Fault::Kill);
    }
}

#[test]
fn each_client_is_admitted_authenticated_and_killed_by_itself() {
    let set = start(LONG_LEASE, false);
    let (mut clients, port) = (clients(&set), set.proxy(SPARE));
    assert!(Client::connect(port).line("GET k").starts_with("-NOAUTH"));
    let addresses = listed(&mut clients[0], "addr=");
    assert_eq!(BTreeSet::from_iter(&addresses).len(), CLIENTS);
    let victim = listed(&mut clients[0], "name=").iter().position(|name| name == "client-7");
    let kill = format!("CLIENT KILL ADDR {}", addresses[victim.expect("its line")]);
    assert_eq!(clients[1].integer(&kill), 1);
    assert_eq!(clients.remove(7).rest(), "");

    let mut direct = connect(set.servers[set.primary()].port);
    direct.ok("CONFIG SET maxclients 40");
    assert!(Client::connect(port).rest().contains("max number of clients reached"));
    direct.ok("CONFIG SET maxclients 1000");
    for client in &mut clients {
        assert_eq!(client.line("PING"), "+PONG");
    }
    clients.clear();
    wait_until("the end of the clients", || listed(&mut direct, "name=").is_empty());
}

#[test]
fn clients_that_wait_or_do_not_read_delay_no_other() {
    let set = start(LONG_LEASE, false);
    let (mut clients, value) = (clients(&set), "x".repeat(4 << 20));
    assert_eq!(clients[1].call(&["SET", "large", &value]), "+OK");
    clients[2].send(&requests(["GET large"; 10]));
    clients[3].send(&requests(["BLPOP jobs 0"]));
    clients[4].send(&request(&["SET", "half-sent", &value])[..3 << 20]);
    assert_eq!(clients[5].call(&["APPEND", "other", &value]), format!(":{}", value.len()));
    assert_eq!(clients[5].integer("RPUSH jobs first"), 1);
    assert_eq!(clients[3].replies(1), ["[jobs first]"]);
    assert!(clients[2].replies(10).iter().all(|reply| *reply == value));
}

#[test]
fn a_half_closed_client_gets_its_replies_and_a_closed_one_pops_nothing() {
    let set = start(LONG_LEASE, false);
    let mut clients = clients(&set);
    let replies = clients.remove(9).exchange(&requests(["INCR n"; 2]));
    assert_eq!(replies, ":1\\r\\n:2\\r\\n");
    clients[8].send(&requests(["BLPOP jobs 0"]));
    clients[1].wait_for_info("blocked_clients", "1");
    drop(clients.remove(8));
    clients[1].wait_for_info("blocked_clients", "0");
    assert_eq!(clients[1].lines(&["RPUSH jobs kept", "LLEN jobs"]), [":1", ":1"]);
}

#[test]
fn tunnels_without_clients_keep_few_descriptors() {
    const CLOSE_FIRST: &[u8] = b"\x06\0\0\0\0\0\0\0";
    let set = start(LONG_LEASE, false);
    let primary = &set.servers[set.primary()];
    let files = || std::fs::read_dir(format!("/proc/{}/fd", primary.pid())).expect("files").count();
    let (before, mut unused) = (files(), Vec::new());
    for _ in 0..2 * CLIENTS {
        let mut client = Client::connect(primary.port);
        assert_eq!(client.line(TUNNEL), ":1");
        client.send(CLOSE_FIRST);
        client.rest();
        unused.push(client);
    }
    assert!(files() < before + CLIENTS);
}

#[test]
fn a_primary_with_io_threads_keeps_its_tunnels_and_accepts_no_new_one() {
    let mut set = start(LONG_LEASE, false);
    let mut clients = clients(&set);
    set.configure(&["io-threads", "2"]);
    for client in &mut clients {
        client.ok("SET k v");
    }
    assert!(sockets_of_primary(&set) < CLIENTS / 2);
    replace_primary(&mut set, Fault::Failover);
    for client in &mut clients {
        client.ok("SET k v");
    }
    assert!(sockets_of_primary(&set) >= CLIENTS);
}

#[test]
fn only_a_new_connection_becomes_a_tunnel_and_a_request_ends_it() {
    let set = start(LONG_LEASE, false);
    let port = set.servers[set.primary()].port;
    assert_eq!(connect(port).line(TUNNEL), ":0");
    assert_eq!(Client::connect(set.proxy(SPARE)).line(TUNNEL), ":0");
    let mut client = Client::connect(port);
    assert_eq!(client.line(TUNNEL), ":1");
    client.send(&requests(["SET k v"]));
    assert_eq!(client.rest(), "");
    expect(port, "DBSIZE", "0");
}

#[test]
fn a_tunnel_takes_thousands_of_clients_without_a_config_set() {
    const OPEN: u8 = 1;
    const ACCEPT: u8 = 2;
    let frames = |kind: u8| {
        let frame = |id: u32| [[kind, 0, 0, 0], id.to_be_bytes()].concat();
        Vec::from_iter((1..=5000).flat_map(frame))
    };
    let set = Deployment::start(3, LONG_LEASE);
    let mut tunnel = TcpStream::connect(("127.0.0.1", set.servers[set.primary()].port)).unwrap();
    tunnel.write_all(&requests([TUNNEL])).unwrap();
    tunnel.read_exact(&mut [0; b":1\r\n".len()]).unwrap();
    tunnel.write_all(&frames(OPEN)).unwrap();
    let mut answers = frames(0);
    tunnel.read_exact(&mut answers).unwrap();
    assert!(answers == frames(ACCEPT));
}
