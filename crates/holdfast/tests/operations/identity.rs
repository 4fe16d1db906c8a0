//! Servers and Sentinels recognise each other by their IDs, at whichever address they are.

use crate::support::sentinel::{self, SentinelGroup};
use std::fs;
use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt;
use testkit::client::Client;
use testkit::connection::{Address, Connection, field};
use testkit::{
    Outcome, Program, Server, ServerOptions, TIMEOUT, holdfast_command, retry, wait_until,
};

fn monitored() -> SentinelGroup {
    let group = SentinelGroup::start([Program::Holdfast; 3], 30_000);
    for server in &group.servers {
        server.client().wait_for_text("INFO replication", "sentinel_group:");
    }
    group
}

#[test]
fn a_replaced_primary_whose_file_says_otherwise_accepts_no_write() {
    let mut group = monitored();
    let record = group.servers[0].dir.file(&format!("replicas-{}.conf", group.servers[0].port));
    wait_until("the Sentinels are saved", || {
        fs::read_to_string(&record).is_ok_and(|text| text.matches("monitored-by").count() == 3)
    });
    group.servers[0].process.kill();
    let new = group.fail_over(0);
    // The Sentinels would correct it at its old address.
    let [old, ..] = &group.servers;
    let ip = Ipv4Addr::new(127, 0, 0, 9);
    let mut options =
        ServerOptions::new(Program::Holdfast).bind(ip).args(&["--protected-mode", "no"]);
    let mut process = options.spawn_process(&old.dir, old.port).expect("it starts");
    let address = Address((ip, old.port).into());
    process.wait_until_loaded(address).expect("it loads");
    let mut client = Connection::open(address).expect("a connection");
    let reply = client.show("SET lost yes").expect("a reply");
    assert!(reply.starts_with('-'), "{reply}");
    wait_until("it replicates", || {
        client.info("master_port").is_ok_and(|port| port == group.servers[new].port.to_string())
    });
}

#[test]
fn a_server_of_another_group_at_a_known_address_is_left_alone() {
    let (mut ours, mut theirs) = (monitored(), monitored());
    theirs.servers[0].client().ok("SET theirs yes");
    theirs.servers[2].client().repeat_until("GET theirs", "yes");
    let port = ours.servers[2].port;
    ours.servers[2].process.kill();
    theirs.servers[2].process.kill();
    let primary = theirs.servers[0].port.to_string();
    let mut options =
        ServerOptions::new(Program::Holdfast).args(&["--replicaof", "127.0.0.1", &primary]);
    let dir = &theirs.servers[2].dir;
    let record = |port: u16| dir.file(&format!("replicas-{port}.conf"));
    // On another host it would have kept its port, which is part of the file's name.
    fs::rename(record(theirs.servers[2].port), record(port)).unwrap();
    let _moved = options.spawn_process(dir, port).expect("it starts");
    for sentinel in &ours.sentinels {
        sentinel.dir.wait_for_log("belongs to another deployment than 'db'");
    }
    let mut moved = Client::connect(port);
    moved.repeat_until("GET theirs", "yes");
    assert_eq!(moved.info("master_port"), primary);
}

#[test]
fn a_sentinel_with_a_read_only_file_keeps_its_state_in_its_directory() {
    let primary = Server::start();
    let directives = format!("sentinel monitor db 127.0.0.1 {} 1", primary.port);
    // Root may write to any file unless it gives up this capability.
    let wrapper = ["setpriv", "--bounding-set=-dac_override", "--inh-caps=-dac_override"];
    let wrapper = if rustix::process::geteuid().is_root() { &wrapper[..] } else { &[] };
    let mut sentinel =
        ServerOptions::new(Program::Holdfast).sentinel(&directives).wrapper(wrapper).start();
    sentinel.process.kill();
    let text =
        format!("port {}\ndir {}\n{directives}\n", sentinel.port, sentinel.dir.data().display());
    fs::write(sentinel.config_file(), &text).unwrap();
    fs::set_permissions(sentinel.config_file(), fs::Permissions::from_mode(0o444)).unwrap();
    sentinel.restart();
    sentinel.client().ok("SENTINEL SET db down-after-milliseconds 45678");
    let id = sentinel.client().line("SENTINEL MYID");
    sentinel.restart();
    assert_eq!(sentinel.client().line("SENTINEL MYID"), id);
    assert!(sentinel.client().line("SENTINEL MASTER db").contains("45678"));
    assert_eq!(fs::read_to_string(sentinel.config_file()).unwrap(), text);
}

#[test]
fn a_sentinel_forgets_a_peer_that_another_has_replaced() {
    let mut group = SentinelGroup::start([Program::Holdfast; 3], 2000);
    let old = group.sentinels[2].client().line("SENTINEL MYID");
    group.sentinels[2].process.kill();
    let primary = sentinel::primary(&group.sentinels[0]);
    let monitor = format!("sentinel monitor db {} 2", primary.trim_matches(['[', ']']));
    let new = ServerOptions::new(Program::Holdfast).sentinel(&monitor).start();
    let (new, mut client) =
        ((new.client().line("SENTINEL MYID"), new), group.sentinels[0].client());
    wait_until("it knows only the new peer", || {
        let peers = client.line("SENTINEL SENTINELS db");
        peers.contains(&new.0) && !peers.contains(&old)
    });
}

/// A node that listens and connects on 127.0.0.`octet`.
fn node(octet: u8) -> ServerOptions {
    let ip = Ipv4Addr::new(127, 0, 0, octet);
    let options = ServerOptions::new(Program::Holdfast).bind(ip).cluster_node(15_000);
    options.args(&["--bind-source-addr", &ip.to_string(), "--protected-mode", "no"])
}

fn create(nodes: &[Server]) {
    let mut command = holdfast_command(&["cluster", "create", "--yes"]);
    command.args(nodes.iter().map(|node| node.address().0.to_string()));
    Outcome::of(&mut command).assert_code(0);
}

#[track_caller]
fn expect(node: &Server, line: &str, name: &str, value: &str) {
    retry(&format!("{name}:{value}"), TIMEOUT, || {
        let reply = Connection::open(node.address())?.query(line)?;
        anyhow::ensure!(field(&reply, name) == Some(value), "{reply}");
        Ok(())
    });
}

#[test]
fn a_name_in_cluster_announce_ip_forms_a_cluster() {
    let start = |_| node(1).args(&["--cluster-announce-ip", "localhost"]).start();
    let nodes: Vec<Server> = (0..3).map(start).collect();
    create(&nodes);
    for node in &nodes {
        expect(node, "CLUSTER INFO", "cluster_state", "ok");
        assert_eq!(node.client().line("CLUSTER NODES").matches(" localhost:").count(), 3);
    }
}

#[test]
fn a_sentinel_closes_a_connection_that_is_meant_for_another() {
    let sentinel = ServerOptions::new(Program::Holdfast).sentinel("").start();
    let id = sentinel.client().line("SENTINEL MYID");
    sentinel.client().ok(&format!("CLIENT SETNAME sentinel-expects-{id}"));
    let replies = sentinel.client().exchange(b"CLIENT SETNAME sentinel-expects-other\r\nPING\r\n");
    assert_eq!(replies, "-WRONGGROUP This Sentinel has another ID\\r\\n");
}

/// A primary and a replica that a Sentinel knows by a host name.
fn monitored_by_name() -> [Server; 3] {
    let primary = Server::start();
    let port = primary.port.to_string();
    let replica =
        Server::with(&["--replicaof", "localhost", &port, "--replica-announce-ip", "localhost"]);
    let sentinel = ServerOptions::new(Program::Holdfast).sentinel(&format!(
        "sentinel resolve-hostnames yes\nsentinel announce-hostnames yes\n\
         sentinel monitor mymaster localhost {port} 1\nsentinel down-when-refused mymaster no"
    ));
    let sentinel = sentinel.start();
    sentinel.client().ok("SENTINEL DEBUG info-period 200");
    sentinel.client().wait_for_text("SENTINEL MASTER mymaster", "num-slaves 1");
    wait_until("the Sentinel has the group ID", || {
        fs::read_to_string(sentinel.config_file()).is_ok_and(|text| text.contains("group-id"))
    });
    // The replica learns the ID when it connects.
    primary.client().line("CLIENT KILL TYPE replica");
    replica.client().wait_for_text("INFO replication", "sentinel_group:");
    [primary, replica, sentinel]
}

#[test]
fn a_host_name_that_leads_to_another_groups_server_merges_nothing() {
    let [mut primary, replica, sentinel] = monitored_by_name();
    let [mut foreign, ..] = monitored_by_name();
    primary.client().ok("SET ours yes");
    replica.client().repeat_until("GET ours", "yes");
    foreign.client().ok("SET theirs yes");
    foreign.shut_down(&mut foreign.client(), "SHUTDOWN SAVE").expect("it exits");
    primary.process.kill();
    let record = |port: u16| foreign.dir.file(&format!("replicas-{port}.conf"));
    fs::rename(record(foreign.port), record(primary.port)).unwrap();
    let mut options = ServerOptions::new(Program::Holdfast);
    let _moved = options.spawn_process(&foreign.dir, primary.port).expect("it starts");
    sentinel.dir.wait_for_log("belongs to another deployment than 'mymaster'");
    replica.dir.wait_for_log("WRONGGROUP");
    assert_eq!(replica.client().line("KEYS *"), "[ours]");
}
