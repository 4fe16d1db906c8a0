//! An operator's mistakes, and the procedures that discard data on purpose.

use std::fs;
use testkit::client::Client;
use testkit::deployment::{Deployment, PASSWORD, connect, expect, query, tool};
use testkit::{Outcome, Server, TestDir, until, wait_until};

const CLUSTER: &str = "cluster-enabled yes\ndeployment-shards 2\ndeployment-replicas 1";
const LIBRARY: &str = "#!lua name=shop\nredis.register_function('one', function() return 1 end)";
const KEYS: usize = 4000;
const SMALL: &str = "maxmemory 3mb\nmaxmemory-policy allkeys-lru";

pub(super) fn kept_files(server: &Server) -> Vec<String> {
    let names = server.dir.file_names().into_iter();
    names.filter(|name| name.starts_with("dump-kept-")).collect()
}

/// Writes 8 MB.
fn populate(set: &Deployment) {
    let value = "x".repeat(2000);
    for batch in 0..KEYS / 20 {
        let pairs = (0..20).map(|number| format!("key:{} {value}", batch * 20 + number));
        expect(set.proxy(0), &format!("MSET {}", Vec::from_iter(pairs).join(" ")), "OK");
    }
}

fn load_library(set: &Deployment, index: usize) {
    let mut client = set.servers[index].client();
    client.ok(&format!("AUTH {PASSWORD}"));
    assert_eq!(client.call(&["FUNCTION", "LOAD", LIBRARY]), "shop");
}

/// Starts a stopped server in its directory, on this port and with further directives.
fn start_again(set: &mut Deployment, index: usize, port: u16, more: &str) {
    let dir = set.servers.remove(index).into_dir();
    set.servers.insert(index, set.options(port, more).try_start_in(dir).expect("it starts"));
}

/// Gives a replica a `maxmemory` below the size of the data, by a restart.
fn shrink(set: &mut Deployment, index: usize) {
    set.stop(&[index]);
    start_again(set, index, set.servers[index].port, SMALL);
    set.settle();
}

#[track_caller]
fn expect_all_keys(set: &Deployment, index: usize) {
    expect(set.proxy(index), "DBSIZE", &format!(":{KEYS}"));
}

#[test]
fn a_replica_set_becomes_a_cluster_by_the_documented_procedure() {
    let mut deployment = Deployment::start(3, "");
    populate(&deployment);
    load_library(&deployment, deployment.primary());
    let (backups, seed) = (TestDir::new(), format!("127.0.0.1:{}", deployment.first));
    let location = backups.data().display().to_string();
    deployment.configure(&["standby", "yes"]);
    Outcome::of(&mut tool(&["backup", "create", &seed, &location])).assert_code(0);
    deployment.servers.clear();

    let peers = testkit::deployment::peers(deployment.first, 4);
    deployment.directives += &format!("\n{CLUSTER}\ndeployment-peers {peers}");
    (0..4).for_each(|_| deployment.add(""));
    deployment.settle();
    for server in &deployment.servers {
        expect(server.port, "CLUSTER INFO", "cluster_state:ok");
    }
    Outcome::of(&mut tool(&["backup", "restore", &location, &seed])).assert_code(0);
    expect_all_keys(&deployment, 0);
    expect(deployment.proxy(0), "FCALL one 1 key:0", ":1");
}

#[test]
fn a_server_whose_keys_are_in_no_shard_keeps_them_in_a_file() {
    let mut cluster = Deployment::start(4, CLUSTER);
    populate(&cluster);
    let index = cluster.with_role("replica")[0];
    let port = cluster.servers[index].port;
    let keys = query(port, "DBSIZE").unwrap();
    cluster.stop(&[index]);
    fs::remove_file(cluster.servers[index].dir.file("nodes.conf")).unwrap();
    start_again(&mut cluster, index, port, "");
    cluster.settle();
    expect_all_keys(&cluster, 0);

    let [kept] = &kept_files(&cluster.servers[index])[..] else { panic!("not one kept file") };
    let dir = TestDir::new();
    fs::copy(cluster.servers[index].dir.file(kept), dir.file("dump.rdb")).unwrap();
    let reader = Server::of(testkit::Program::Holdfast, dir, &[]);
    assert_eq!(reader.client().line("DBSIZE"), keys);
}

#[test]
fn a_surplus_replica_becomes_an_empty_spare_without_a_file() {
    let mut set = Deployment::start(3, "");
    load_library(&set, set.primary());
    expect(set.proxy(0), "SET a 1", "OK");
    set.servers.iter().for_each(|server| expect(server.port, "SAVE", "OK"));
    set.configure(&["deployment-replicas", "1"]);
    wait_until("the spare", || set.with_role("spare") == [2]);
    set.settle();
    set.servers[2].process.kill();
    let port = set.servers[2].port;
    start_again(&mut set, 2, port, "deployment-replicas 1");
    set.settle();
    assert_eq!(kept_files(&set.servers[2]), [""; 0]);
}

#[test]
fn a_witness_may_move_to_the_address_of_a_lost_one() {
    let mut set = Deployment::start(3, "");
    expect(set.proxy(0), "SET a 1", "OK");
    let primary = set.primary();
    let [moved, lost] = [(primary + 1) % 3, (primary + 2) % 3];
    let [old_port, lost_port] = [moved, lost].map(|index| set.servers[index].port);
    set.servers[lost].process.kill();
    set.stop(&[moved]);
    start_again(&mut set, moved, lost_port, "");
    let record =
        set.servers[primary].dir.file(&format!("lossless-{}.conf", set.servers[primary].port));
    wait_until("the record has the new address", || {
        fs::read_to_string(&record).is_ok_and(|text| !text.contains(&format!(":{old_port}")))
    });
    // The repeated address must not reach the configuration file.
    let witnesses = query(set.servers[primary].port, "CONFIG GET lossless-witnesses").unwrap();
    assert_eq!(witnesses.matches(&format!(":{lost_port}")).count(), 1, "{witnesses}");
    set.servers[lost] = set.options(old_port, "").start();
    set.settle();
    let primary = set.primary();
    set.servers[primary].process.kill();
    expect(set.servers[set.primary()].port, "APPEND a 2", ":2");
}

#[test]
fn a_handover_avoids_the_replica_with_too_little_memory() {
    let mut set = Deployment::start(3, "");
    populate(&set);
    let primary = set.primary();
    let record =
        set.servers[primary].dir.file(&format!("lossless-{}.conf", set.servers[primary].port));
    let ports = Vec::from_iter(set.servers.iter().map(|server| format!(":{}@", server.port)));
    // The record lists the primary, and then the replicas in the order in which they take over.
    let next_in_line = || {
        let text = fs::read_to_string(&record).unwrap();
        let member = text.split(',').nth(1).expect("a replica");
        ports.iter().position(|port| member.contains(port)).expect("a server")
    };
    let small = next_in_line();
    expect(set.servers[small].port, "CONFIG SET maxmemory 3mb maxmemory-policy allkeys-lru", "OK");
    let large = until("another is next", || Some(next_in_line()).filter(|next| *next != small));
    set.stop(&[primary]);
    assert_eq!(set.primary(), large);
    expect_all_keys(&set, large);
}

#[test]
fn a_small_server_that_has_to_take_over_keeps_the_keys_and_returns_the_role() {
    let mut set = Deployment::declare(3, "deployment-replicas 1");
    for more in ["", "", "deployment-witness-only yes"] {
        set.add(more);
    }
    set.settle();
    populate(&set);
    let large = set.primary();
    let small = 1 - large;
    shrink(&mut set, small);
    set.stop(&[large]);
    expect(set.proxy(small), "SET key:0 new", "OK");
    let port = set.servers[large].port;
    start_again(&mut set, large, port, "");
    wait_until("the role has returned", || set.with_role("primary") == [large]);
    expect_all_keys(&set, large);

    // Once every copy has the lower limit, it is what the operator wants.
    shrink(&mut set, large);
    wait_until("the eviction", || {
        query(set.proxy(0), "DBSIZE").is_ok_and(|keys| keys != format!(":{KEYS}"))
    });
}

/// Opens connections that authenticate and then send nothing, as a leaking pool does.
fn leak_connections(port: u16) -> Vec<Client> {
    let open = |_| {
        let mut client = Client::connect(port);
        client.ok(&format!("AUTH {PASSWORD}"));
        client
    };
    (0..150).map(open).collect()
}

#[test]
fn servers_that_are_full_of_clients_still_admit_each_other() {
    let mut set = Deployment::start(3, "maxclients 40\nlossless-lease 3000");
    let primary = set.primary();
    let (restarted, other) = ((primary + 1) % 3, (primary + 2) % 3);
    let (port, mut admin) = (set.servers[primary].port, connect(set.servers[primary].port));
    admin.ok("SET k v");
    set.servers[restarted].process.kill();
    let mut leaked = [port, set.servers[other].port].map(leak_connections);
    let mut late = connect(port);
    assert_eq!(late.line("GET k"), "-ERR max number of clients reached");
    assert_eq!(late.rest(), "");
    assert!(Client::connect(port).line("REPLCONF capa eof").contains("max number of clients"));
    assert!(leaked[0][60].rest().contains("max number of clients"));

    set.replace(&[restarted]);
    expect(set.servers[restarted].port, "INFO deployment", "deployment_ready:1");
    expect(set.servers[restarted].port, "INFO replication", "lossless_witnesses_reachable:3");
    wait_until("three copies", || admin.line("INFO replication").contains("lossless_copies:3"));

    // A waiting connection is admitted if there is room when it sends its request.
    let mut waiting = connect(port);
    leaked[0].clear();
    expect(port, "GET k", "v");
    assert_eq!(waiting.line("GET k"), "v");
}

#[test]
fn a_low_limit_on_open_files_lowers_maxclients_and_keeps_the_reserved_connections() {
    for proxy in ["", "proxy-port 0"] {
        let set = Deployment::declare(3, "");
        let _server = set.options(set.first, proxy).ulimit("-n 200").start();
        let mut admin = connect(set.first);
        let limit = admin.line("CONFIG GET maxclients");
        let refusal = admin.line("CONFIG SET maxclients 160");
        assert!(refusal.contains("not able to handle"), "{refusal} with {limit}");

        let _leaked = leak_connections(set.first);
        assert_eq!(connect(set.first).line("INFO"), "-ERR max number of clients reached");
        expect(set.first, "DEPLOYMENT REPORT", "shop");
    }
}
