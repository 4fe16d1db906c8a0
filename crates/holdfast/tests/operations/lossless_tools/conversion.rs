//! `holdfast lossless enable` and `disable`, and the commands that enable the mode.

use super::ON;
use crate::support::admin::Nodes;
use crate::support::cluster::{Up, cli};
use crate::support::dashboard::{column, doctor, local};
use crate::support::lossless_tools::{lossless, lossless_at, primary, replica};
use crate::support::sentinel::{SentinelGroup, monitor};
use anyhow::Result;
use rustix::process::Signal;
use std::fs;
use std::net::TcpListener;
use std::time::Duration;
use testkit::client::Client;
use testkit::connection::Connection;
use testkit::{Fault, Faults, Outcome, Program, Server, ServerOptions, TestDir, Writers};
use testkit::{holdfast_command, ports, until, wait_until};

const OFF: (i32, &str) = (0, "Lossless mode is off.");

/// A primary and two replicas whose configuration files have these lines.
fn replicated(lines: &str) -> [Server; 3] {
    let start = |more: &str| {
        let text = format!("repl-diskless-sync-delay 0\nlossless-lease 3000\n{lines}\n{more}");
        ServerOptions::new(Program::Holdfast).config(&text).start()
    };
    let primary = start("");
    let replicas = [(); 2].map(|()| start(&format!("replicaof 127.0.0.1 {}", primary.port)));
    for replica in &replicas {
        replica.dir.wait_for_log("Finished with success");
    }
    let [first, second] = replicas;
    [primary, first, second]
}

fn is_saved(server: &Server, start: &str) -> bool {
    fs::read_to_string(server.config_file()).unwrap().lines().any(|line| line.starts_with(start))
}

#[track_caller]
fn expect(port: u16, line: &str, reply: &str) {
    wait_until(&format!("{line} replies {reply}"), || {
        Connection::open(port).and_then(|mut link| link.show(line)).is_ok_and(|got| got == reply)
    });
}

#[test]
fn a_running_primary_gets_the_defaults_and_a_proxy_port_and_returns() {
    let mut servers = replicated("appendonly no\nappendfsync everysec");
    let (port, proxy) = (servers[0].port, ports::reserve_range(3));
    let writers = Writers::new(|_| Connection::open(port)).count(2).pause(Duration::from_millis(1));
    let enable = format!("enable --name shop --proxy-port {proxy}");
    let convert = |history: &testkit::WriteHistory| -> Result<()> {
        for (line, outcome) in [(&*enable, ON), ("disable", OFF), (&*enable, ON)] {
            history.wait_for_writes(20)?;
            lossless(line, servers[1].port, outcome);
        }
        history.wait_for_writes(20)
    };
    let (history, ()) = writers.during(convert).unwrap();
    assert_eq!(servers[0].client().info("sync_full"), "2");
    assert!(!lossless("enable", port, ON).contains("Adding"));
    lossless("enable --name other", port, (1, "by the name 'shop'"));
    for server in &servers {
        let settings = server.client().line("CONFIG GET appendfsync appendonly");
        assert_eq!(settings, "[appendfsync always appendonly yes]");
        assert!(is_saved(server, "deployment-name") && is_saved(server, "proxy-port"));
        assert!(!is_saved(server, "replicaof 127"));
    }
    (proxy..proxy + 3).for_each(|port| expect(port, "SET through proxy", "+OK"));

    for server in &servers {
        server.process.signal(Signal::STOP);
    }
    for server in &mut servers {
        server.process.kill();
    }
    servers.iter_mut().for_each(Server::restart);
    expect(proxy, "GET through", "proxy");
    assert_eq!(history.count_lost(&mut Connection::open(proxy).unwrap()).unwrap(), 0);

    lossless("wait", port, ON);
    lossless("enable", port, ON);
    lossless("disable", port, OFF);
    lossless("disable", port, OFF);
    wait_until("the proxy port is closed", || Connection::open(proxy).is_err());
    for server in &mut servers {
        assert!(!is_saved(server, "deployment-peers 127") && !is_saved(server, "lossless yes"));
        server.process.signal(Signal::TERM);
        assert!(server.process.wait().success());
        server.restart();
        expect(server.port, "GET through", "proxy");
        assert_eq!(server.client().info("lossless"), "off");
    }
    let replicas = servers.iter().filter(|server| server.client().info("role") == "slave");
    assert_eq!(replicas.count(), 2);
}

#[test]
fn a_proxy_port_leads_to_the_servers_and_a_chained_replica_is_named() {
    let servers = replicated("");
    let (port, proxy) = (servers[0].port, ports::reserve_range(3));
    lossless(&format!("enable --proxy-port {proxy}"), port, ON);
    let chained = replica(Program::Holdfast, &servers[0]);
    wait_until("it names the remedy", || {
        chained.client().line("INFO replication").contains("run holdfast lossless enable")
    });
    chained.client().ok(&format!("REPLICAOF 127.0.0.1 {}", servers[1].port));
    wait_until("it is chained", || servers[1].client().info("connected_slaves") == "1");
    let output = lossless("enable", chained.port, ON);
    assert!(output.contains(&format!("{} has not been added", local(chained.port))), "{output}");
    drop(chained);
    wait_until("the replica has gone", || servers[1].client().info("connected_slaves") == "0");

    expect(proxy + 1, "SET through proxy", "+OK");
    let output = lossless("disable", proxy + 1, OFF);
    assert!(output.contains(&local(port)) && !output.contains(&local(proxy + 1)), "{output}");
    expect(port, "SET directly 1", "+OK");
}

#[test]
fn a_disable_that_has_left_the_primary_without_a_majority_can_be_completed() {
    let servers = replicated("user app on >secret ~* +@all");
    let port = servers[0].port;
    lossless("enable", port, ON);
    servers[0].client().ok("ACL SETUSER app >other");
    for server in &servers {
        server.client().ok("CONFIG SET deployment-paused yes");
    }
    for replica in &servers[1..] {
        replica.client().ok("LOSSLESS FORGET");
    }
    wait_until("the primary doubts its users", || {
        let mut app = servers[0].client();
        app.line("AUTH app secret");
        app.line("CONFIG GET port").starts_with("-LOADING")
    });
    lossless("enable", port, (1, "If holdfast lossless disable was interrupted"));
    assert!(!is_saved(&servers[0], "deployment-paused yes"));
    lossless("disable", port, OFF);
    expect(port, "SET again 1", "+OK");
}

#[test]
fn a_pair_needs_an_empty_third_server_and_takes_in_a_later_replica() {
    let mut primary = primary();
    let second = replica(Program::Holdfast, &primary);
    let (third, in_use, port) = (Server::start(), Server::start(), primary.port);
    let sentinel = monitor(&in_use, 1, "").start();
    let with_keys = Server::start();
    with_keys.client().ok("SET mine 1");
    let enable = |witness| format!("enable --witnesses localhost:{port},{}", local(witness));
    lossless("enable", port, (1, "name it with --witnesses."));
    lossless("enable", third.port, (1, "needs a replica for each primary"));
    for (witness, problem) in [
        (ports::reserve(), "cannot be read"),
        (sentinel.port, "is a Sentinel, which cannot be a witness"),
        (with_keys.port, "has keys"),
    ] {
        lossless(&enable(witness), port, (1, &format!("{} {problem}", local(witness))));
    }
    assert_eq!(primary.client().line("CONFIG GET deployment-name"), "[deployment-name ]");

    lossless(&enable(third.port), second.port, ON);
    assert_eq!(third.client().info("deployment_role"), "spare");
    assert_eq!(primary.client().info("lossless_copies"), "2");
    let later = replica(Program::Holdfast, &primary);
    lossless("enable", port, ON);
    assert_eq!(later.client().info("deployment_role"), "replica");
    assert_eq!(primary.client().info("lossless_copies"), "3");
    primary.client().ok("SET a 1");
    primary.process.kill();
    wait_until("a replica is elected", || {
        [&second, &later].iter().any(|server| server.client().line("INCR a") == ":2")
    });
    lossless("disable", second.port, (1, "Restore"));
}

#[test]
fn sentinel_clients_keep_working_and_the_sentinels_become_unnecessary() {
    let mut group = SentinelGroup::start([Program::Holdfast; 3], 3_600_000);
    let seed = group.sentinels[0].port;
    lossless("enable", group.servers[0].port, (1, "Give the address of a Sentinel."));
    lossless("enable --name shop", seed, (1, "by the name 'db'"));
    lossless("enable", seed, (0, "and then stop the Sentinels"));
    group.servers[0].client().ok("SET a 1");
    group.servers[0].process.kill();
    let new = until("the Sentinels follow", || group.primary().filter(|new| *new != 0));
    expect(group.servers[new].port, "GET a", "1");

    group.sentinels.iter_mut().for_each(|sentinel| sentinel.process.kill());
    // Its command line has no deployment-* directives.
    group.servers[0].restart();
    expect(group.servers[new].port, "INCR a", ":2");
    let address = format!("[127.0.0.1 {}]", group.servers[new].port);
    expect(group.servers[0].port, "SENTINEL GET-MASTER-ADDR-BY-NAME db", &address);
}

#[test]
fn only_the_chosen_primary_of_the_sentinels_is_converted() {
    let (servers, other) = (replicated(""), Server::start());
    let more = format!("sentinel monitor other 127.0.0.1 {} 2\nrequirepass own", other.port);
    let sentinel = monitor(&servers[0], 1, &more).start();
    until("it knows the replicas", || {
        let (_, report) = doctor(sentinel.port, &["--sentinel-pass", "own"]);
        (column(&report["nodes"], "server").len() == 5).then_some(())
    });
    lossless("enable --sentinel-pass own", sentinel.port, (1, "Choose one with --master."));
    lossless("enable --sentinel-pass own --master db", sentinel.port, ON);
    assert_eq!([&servers[0], &other].map(|server| server.client().info("lossless")), ["ok", "off"]);
    lossless("disable --sentinel-pass own --master db", sentinel.port, OFF);
}

#[test]
fn a_user_for_replication_is_checked_before_any_change() {
    let servers =
        replicated("masteruser peer\nmasterauth pw\nuser peer on >pw +psync +replconf +ping");
    let advice = "ACL SETUSER peer +deployment +psync +replconf +ping +cluster|syncslots %W~*";
    lossless("enable", servers[0].port, (1, advice));
    assert_eq!(servers[0].client().line("CONFIG GET appendonly"), "[appendonly no]");
    for server in &servers {
        server.client().ok(advice);
    }
    lossless("enable", servers[0].port, ON);
}

#[test]
fn replicas_that_have_left_a_deployment_reconnect_and_can_be_promoted() {
    let servers = replicated("requirepass pw\nmasterauth pw");
    let query = |server: &Server, line: &str| server.client().lines(&["AUTH pw", line]).remove(1);
    lossless("enable -a pw", servers[0].port, ON);
    for server in &servers {
        let mut client = server.client();
        client.ok("AUTH pw");
        assert_eq!(client.call(&["CONFIG", "SET", "masterauth", ""]), "+OK");
    }
    lossless("disable -a pw", servers[0].port, OFF);
    for server in &servers {
        let file = server.dir.file(&format!("witness-{}.conf", server.port));
        let has_shard = || fs::read_to_string(&file).unwrap().contains("\nshard ");
        wait_until("the witness has forgotten the shard", || !has_shard());
    }
    assert!(query(&servers[1], "INFO replication").contains("slave_priority:100"));
    query(&servers[0], "CLIENT KILL TYPE replica");
    wait_until("a write", || query(&servers[0], "SET a 1") == "+OK");
    wait_until("the replicas have it", || {
        servers.iter().all(|server| query(server, "GET a") == "1")
    });
}

#[test]
fn a_new_cluster_manages_itself_and_resumes_without_any_configuration_file() {
    let mut nodes = Nodes::start(Program::Holdfast, 7);
    let all = Vec::from_iter((0..6).map(|node| nodes.at(node))).join(" ");
    nodes.expect(1, &format!("create --yes --lossless {all}"), "Give --replicas 1 or more.");
    nodes.expect(0, &format!("create --yes --replicas 1 --lossless {all}"), "cannot be saved");
    nodes.fill(200);
    let (seed, proxy) = (nodes.at(0), ports::reserve_range(6));
    nodes.expect(1, &format!("add-node {} {seed}", nodes.at(6)), "its manager adds the nodes");
    lossless_at(&format!("enable --proxy-port {proxy}"), &format!("localhost:{}", nodes.port), ON);
    expect(proxy + 5, "DBSIZE", ":200");
    let peers = nodes.query(0, "CONFIG GET deployment-peers");
    assert!((0..6).all(|node| peers.contains(&nodes.at(node))), "{peers}");

    let members = &mut nodes.nodes[..6];
    for node in &mut *members {
        node.process.signal(Signal::STOP);
    }
    for node in &mut *members {
        node.process.kill();
    }
    members.iter_mut().for_each(Server::restart);
    expect(proxy, "DBSIZE", ":200");
    lossless("enable", nodes.port, ON);
    lossless("disable", nodes.port, OFF);
    nodes.expect(0, &format!("add-node {} {seed}", nodes.at(6)), "New node added correctly");
    expect(proxy, "DBSIZE", ":200");
}

#[test]
fn a_proxy_port_opens_once_and_only_where_there_is_a_proxy() {
    let (alone, nodes) = (Server::start(), Nodes::cluster(Program::Holdfast, 3));
    let (taken, free) = (TcpListener::bind("127.0.0.1:0").unwrap(), ports::reserve());
    let set = |port: u16| format!("CONFIG SET proxy-port {port}");
    let mut client = Client::connect(nodes.port);
    assert!(alone.client().line(&set(free)).contains("only a cluster node or a server of a"));
    assert!(client.line(&set(taken.local_addr().unwrap().port())).contains("already in use"));
    assert!(client.line(&format!("{} timeout 0", set(free))).contains("cannot be set together"));
    assert!(client.lines(&["MULTI", &set(free), "EXEC"])[2].contains("inside a transaction"));
    assert_eq!(client.line("CONFIG GET proxy-port"), "[proxy-port 0]");
    assert_eq!(client.lines(&[&set(free), &set(free)]), ["+OK"; 2]);
    expect(free, "MSET a 1 b 2 c 3", "+OK");
    assert!(client.line(&set(0)).contains("restart the server"));
}

#[test]
fn enable_names_a_proxy_port_that_is_in_use_and_opens_another() {
    let (servers, ports) = (replicated(""), ports::reserve_range(6));
    let _taken = [0, 1, 2].map(|rank| TcpListener::bind(local(ports + rank)).unwrap());
    let remedy = "Free that port or choose another with --proxy-port";
    lossless(&format!("enable --proxy-port {ports}"), servers[0].port, (1, remedy));
    lossless(&format!("enable --proxy-port {}", ports + 3), servers[0].port, ON);
    for rank in 3..6 {
        expect(ports + rank, "SET a 1", "+OK");
    }
    let warning = format!("keeps its proxy port {}. To use {ports}", ports + 3);
    lossless(&format!("enable --proxy-port {ports}"), servers[0].port, (0, &warning));
}

#[test]
fn the_servers_of_up_with_sentinels_stay_a_deployment() {
    let port = ports::reserve_range(10);
    let mut up = Up::spawn(TestDir::new(), port, &["--sentinel", "--lossless"]).ready();
    assert_eq!(cli(port, &["set", "key", "kept"]), "OK\n");
    up.process.signal(Signal::TERM);
    assert!(up.process.wait().success());
    let up = Up::spawn(up.dir, port, &["--sentinel"]).ready();
    assert!(up.process.log().contains("Lossless mode is on"), "{}", up.process.log());
    assert_eq!(Client::connect(port).info("deployment_name"), "mymaster");
    assert_eq!(cli(port, &["get", "key"]), "kept\n");
}

#[test]
fn a_failed_enable_or_disable_can_be_repeated() {
    let (servers, faults) = (replicated(""), Faults::default());
    let primary = &servers[0];
    let relay = faults.relay(primary.port).expect("a relay");
    let is_change = |request: &str| {
        ["CONFIG SET", "CONFIG REWRITE", "LOSSLESS"].iter().any(|start| request.starts_with(start))
    };
    primary.client().ok("SET kept yes");
    let attempt = |action: &str| {
        let outcome = Outcome::of(holdfast_command(&["lossless", action]).arg(local(relay.port)));
        // A read-only configuration file is no failure, so a refused CONFIG REWRITE is a warning.
        outcome.code == Some(0) && !outcome.text().contains("cannot be saved")
    };
    for fault in [Fault::ErrorReply, Fault::CloseAfter] {
        faults.sweep(fault, is_change, |round| {
            round.run(|| {
                for (action, is_on) in [("enable", true), ("disable", false)] {
                    assert!(attempt(action) || attempt(action), "{action}");
                    for server in &servers {
                        assert_eq!(server.client().info("lossless") != "off", is_on);
                        assert_eq!(is_saved(server, "lossless yes"), is_on);
                        expect(server.port, "GET kept", "yes");
                    }
                }
            });
        });
    }
}

/// A manual cluster of three shards with keys, which is then converted.
fn converted_cluster(replicas: u16) -> Nodes {
    let count = 3 * (1 + replicas);
    let nodes = Nodes::start(Program::Holdfast, count);
    let all = Vec::from_iter((0..count).map(|node| nodes.at(node))).join(" ");
    nodes.expect(0, &format!("create --yes --replicas {replicas} {all}"), "");
    for replica in &nodes.nodes[3..] {
        replica.client().wait_for_info("master_link_status", "up");
    }
    nodes.fill(200);
    lossless("compare", nodes.port, (1, "Run holdfast lossless enable first"));
    lossless("enable", nodes.port, ON);
    nodes
}

#[test]
fn a_converted_cluster_rejects_no_write_and_is_compared_without_a_restart() {
    let nodes = converted_cluster(2);
    for primary in &nodes.nodes[..3] {
        let log = primary.dir.log();
        let mut before_second_record = log.split("in sync are").take(2);
        assert!(!before_second_record.any(|part| part.contains("Rejecting writes")), "{log}");
    }
    let report = lossless("compare", nodes.port, (0, "are equal"));
    assert_eq!(report.matches("are equal").count(), 3, "{report}");
}

#[test]
fn compare_names_the_servers_of_a_small_shard_that_need_a_restart() {
    let nodes = converted_cluster(1);
    lossless("compare --timeout 3600", nodes.port, (1, "Restart these servers, one at a time"));
}

#[test]
fn wait_outlasts_the_start_of_its_server() {
    let mut servers = replicated("");
    lossless("enable", servers[0].port, ON);
    let port = servers[1].port;
    servers[1].process.kill();
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| lossless("wait", port, ON));
        lossless("wait --timeout 1", port, (1, "cannot read"));
        servers[1].restart();
        waiting.join().unwrap();
    });
}
