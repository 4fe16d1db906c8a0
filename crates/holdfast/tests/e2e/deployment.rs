//! The `deployment-*` directives: founding, repair, scaling, adoption and bad input.

use crate::support::cluster::{Up, stop_check};
use anyhow::{Context, Result};
use rustix::process::Signal;
use testkit::client::Client;
use testkit::connection::Connection;
use testkit::deployment::{PASSWORD, PROXY_OFFSET, TWO_SHARDS};
use testkit::deployment::{connect, expect, peers, query, tool};
use testkit::wait_until;
use testkit::{Deployment, Outcome, Process, Server, TestDir};

/// Waits until the first server's log and `doctor` have this message. It must not have joined.
#[track_caller]
fn expect_problem(set: &Deployment, text: &str) {
    let server = &set.servers[0];
    server.dir.wait_for_log(text);
    let doctor = Outcome::of(&mut tool(&["doctor", &format!("127.0.0.1:{}", server.port)]));
    let words: Vec<&str> = doctor.stdout.split_whitespace().collect();
    assert!(words.join(" ").contains(text), "{}", doctor.text());
    expect(server.port, "INFO deployment", "deployment_role:none");
}

#[test]
fn a_replica_set_forms_fails_over_and_takes_in_an_empty_server() {
    let mut set = Deployment::start(3, "");
    expect(set.proxy(1), "MSET a 1 b 2", "OK");
    expect(set.proxy(2), "MOVE b 3", "");
    let old = set.primary();
    let (port, other) = (set.servers[old].port, set.servers[(old + 1) % 3].port);
    expect(other, "SENTINEL GET-MASTER-ADDR-BY-NAME shop", &port.to_string());
    let mut subscriber = Client::connect(other);
    subscriber.lines(&[&format!("AUTH {PASSWORD}"), "SUBSCRIBE +switch-master"]);

    set.servers[old].process.kill();
    assert!(subscriber.replies(1)[0].contains(&format!("shop 127.0.0.1 {port} 127.0.0.1")));
    expect(set.proxy(old + 1), "GET a", "1");
    expect(set.servers[set.primary()].port, "EVENTLOG GET", "cause crash");
    set.servers[old] = set.options(port, "").start();
    set.settle();
    expect(port, "INFO keyspace", "db3:keys=1");

    // The new server is a witness too, or this second failure would stop the writes.
    let second = (old + 1) % 3;
    set.servers[second].process.kill();
    expect(set.proxy(old), "SET c 3", "OK");
    expect(set.proxy(old), "GET a", "1");
}

#[test]
fn sigterm_hands_over_and_replicaof_is_refused() {
    let mut set = Deployment::start(3, "");
    let old = set.primary();
    set.servers[old].process.signal(Signal::TERM);
    assert!(set.servers[old].process.wait().success());
    assert!(set.servers[old].dir.log().contains("Handing the primary role over"));
    let new = set.servers[set.primary()].port;
    let refused = query(new, "REPLICAOF 127.0.0.1 1").expect_err("a member has no other primary");
    assert!(refused.to_string().contains("The deployment assigns the roles"), "{refused}");
}

#[test]
fn the_proxy_port_of_the_primary_works_like_the_others() {
    let set = Deployment::start(3, "lossless-lease 3000");
    let old = set.primary();
    let [mut own, mut other] = [old, old + 1].map(|index| {
        expect(set.proxy(index), "SET a 1", "OK");
        let mut connection = Connection::open(set.proxy(index)).unwrap();
        connection.ask(&format!("AUTH {PASSWORD}")).unwrap();
        connection
    });
    let client_port = format!("laddr=127.0.0.1:{} ", set.servers[old].port);
    for connection in [&mut own, &mut other] {
        assert!(connection.show("CLIENT INFO").unwrap().contains(&client_port));
    }
    // Subscribers of this channel outlive a failover, but not at a proxy port.
    own.ask("SUBSCRIBE +switch-master").unwrap();
    expect(set.servers[old].port, "FAILOVER", "OK");
    wait_until("the disconnect", || own.ask("PING").is_err());
    expect(set.proxy(old), "INCR a", "");
    expect(set.proxy(old), "ROLE", "master");
    let address = format!("127.0.0.1:{}", set.proxy(old));
    let check = Outcome::of(&mut tool(&["check", "--duration", "1", &address]));
    assert!(check.stdout.contains("acknowledged and lost:  0"), "{}", check.text());
}

#[test]
fn two_servers_and_a_witness_survive_the_loss_of_the_primary() {
    let mut set = Deployment::declare(3, "deployment-replicas 1");
    for more in ["deployment-witness-only yes", "", ""] {
        set.add(more);
    }
    set.settle();
    assert_eq!(set.with_role("spare"), [0]);
    expect(set.proxy(0), "SET a 1", "OK");
    let primary = set.primary();
    set.servers[primary].process.kill();
    expect(set.proxy(0), "APPEND a 2", "");
    expect(set.proxy(0), "GET a", "12");
    expect(set.first, "INFO deployment", "deployment_role:spare");
}

#[test]
fn the_rollback_keeps_the_primary_serving_and_closes_the_proxy_ports() {
    let set = Deployment::start(3, "lossless-lease 3000");
    set.configure(&["deployment-paused", "yes"]);
    let primary = set.servers[set.primary()].port;
    set.servers.iter().for_each(|server| expect(server.port, "LOSSLESS FORGET", "OK"));
    expect(primary, "SET a 1", "OK");
    set.servers.iter().for_each(|server| expect(server.port, "GET a", "1"));
    set.configure(&["deployment-name", "", "deployment-peers", "", "deployment-paused", "no"]);
    (0..3).for_each(|index| {
        wait_until("it is closed", || Connection::open(set.proxy(index)).is_err())
    });
}

#[test]
fn a_cluster_forms_and_scales_out_and_in() {
    let mut cluster = Deployment::start(4, TWO_SHARDS);
    let keys: Vec<String> = (0..500).map(|number| format!("key:{number}")).collect();
    expect(cluster.proxy(0), &format!("MSET {} 1", keys.join(" 1 ")), "OK");
    let library = "#!lua name=shop\nredis.register_function('one', function() return 1 end)";
    assert_eq!(connect(cluster.proxy(0)).call(&["FUNCTION", "LOAD", library]), "shop");
    (0..2).for_each(|_| cluster.add(""));
    for (shards, spares) in [(3, &[][..]), (2, &[4, 5])] {
        let all = peers(cluster.first, 6);
        cluster.configure(&["deployment-peers", &all, "deployment-shards", &shards.to_string()]);
        expect(cluster.first, "CLUSTER INFO", &format!("cluster_size:{shards}"));
        wait_until("the spares", || cluster.with_role("spare") == spares);
        cluster.settle();
        expect(cluster.proxy(5), &format!("EXISTS {}", keys.join(" ")), "500");
        for index in [cluster.with_role("primary"), cluster.with_role("replica")].concat() {
            expect(cluster.servers[index].port, "FUNCTION LIST", "shop");
        }
    }
}

#[test]
fn two_copies_on_one_host_are_exchanged_for_those_of_another_shard() {
    let more = format!("{TWO_SHARDS}\ndeployment-replace-after 1");
    let mut cluster = Deployment::declare(4, &more);
    for host in 0..4 {
        cluster.add(&format!("deployment-host host-{host}"));
    }
    cluster.settle();
    let keys: Vec<String> = (0..500).map(|number| format!("key:{number}")).collect();
    expect(cluster.proxy(0), &format!("MSET {} 1", keys.join(" 1 ")), "OK");
    let shard_of = |index: usize| query(cluster.servers[index].port, "CLUSTER MYSHARDID").unwrap();
    let neighbour = (1..4).find(|index| shard_of(*index) == shard_of(0)).expect("a second copy");
    expect(cluster.servers[neighbour].port, "CONFIG SET deployment-host host-0", "OK");
    wait_until("two whole shards, with the servers of host-0 in different ones", || {
        let shards = [0, 1, 2, 3].map(shard_of);
        let is_whole = |shard: &String| shards.iter().filter(|own| *own == shard).count() == 2;
        shards[0] != shards[neighbour] && shards.iter().all(is_whole)
    });
    cluster.settle();
    expect(cluster.proxy(0), &format!("EXISTS {}", keys.join(" ")), "500");
}

#[test]
fn del_node_leaves_the_witnesses_to_the_manager() {
    let cluster =
        Deployment::start(3, "cluster-enabled yes\ndeployment-shards 1\ndeployment-replicas 2");
    let port = cluster.servers[cluster.with_role("replica")[0]].port;
    let (seed, id) = (format!("127.0.0.1:{port}"), query(port, "CLUSTER MYID").unwrap());
    let output = Outcome::of(&mut tool(&["cluster", "del-node", &seed, &id])).assert_code(1).text();
    assert!(output.contains("Use holdfast scale"), "{output}");
}

#[test]
fn scale_empties_the_last_servers_and_saves_the_numbers() {
    let set = Deployment::start(4, "deployment-replicas 3");
    let scale = |more: &[&str], code| {
        let seed = format!("127.0.0.1:{}", set.first + 1);
        Outcome::of(tool(&["scale", &seed, "--shards", "1"]).args(more)).assert_code(code).text()
    };
    assert!(scale(&["--replicas", "4"], 1).contains("needs 5 servers, and 4 answer"));
    assert!(scale(&["--replicas", "4", "--only-in"], 0).contains("No server has to"));
    let said = scale(&["--replicas", "2", "--only-in"], 0);
    assert!(said.contains(&format!("without data: 127.0.0.1:{}.", set.first + 3)), "{said}");
    let saved = std::fs::read_to_string(set.servers[0].config_file()).expect("a file");
    assert!(saved.contains("deployment-replicas 2"), "{saved}");
}

#[test]
fn tls_and_a_restricted_user_serve_for_all_internal_links() {
    let user =
        "masteruser peer\nmasterauth other\nuser peer on >other +deployment +ping +psync +replconf";
    let mut set = Deployment::declare(3, user);
    for port in set.first..set.first + 3 {
        set.servers.push(set.options(port, "proxy-port 0").tls().start());
    }
    set.settle();
    let old = set.primary();
    expect(set.servers[old].port, "SET a 1", "OK");
    set.servers[old].process.kill();
    expect(set.servers[set.primary()].port, "GET a", "1");
    expect(set.servers[set.primary()].port, "CLIENT LIST", "user=peer");
}

#[test]
fn a_primary_and_its_replicas_are_adopted_while_they_serve() {
    let mut set = Deployment::declare(3, "");
    set.directives =
        format!("requirepass {PASSWORD}\nmasterauth {PASSWORD}\nrepl-diskless-sync-delay 0");
    // The first peer is not the primary.
    let replica = format!("replicaof 127.0.0.1 {}", set.first + 1);
    for more in [&replica, "", &replica] {
        set.add(more);
    }
    expect(set.first + 1, "SET a 1", "OK");
    set.servers.iter().for_each(|server| expect(server.port, "GET a", "1"));
    set.configure(&["deployment-name", "shop", "deployment-peers", &peers(set.first, 3)]);
    set.settle();
    expect(set.first + 1, "INFO stats", "sync_full:2");
    let primary = set.primary();
    set.servers[primary].process.kill();
    expect(set.servers[set.primary()].port, "GET a", "1");
}

#[test]
fn an_empty_server_is_not_ready_while_the_adoption_of_another_is_pending() {
    let mut set = Deployment::declare(3, "");
    set.directives = format!("requirepass {PASSWORD}");
    (0..2).for_each(|_| set.add(""));
    expect(set.first, "SET a 1", "OK");
    set.configure(&["deployment-name", "shop", "deployment-peers", &peers(set.first, 3)]);
    expect(set.first + 1, "INFO deployment", "deployment_ready:0");
    expect(set.first, "INFO deployment", "deployment_ready:1");
}

#[test]
fn an_existing_cluster_is_adopted_with_its_slots() {
    let up = Up::with(&["-a", PASSWORD]);
    expect(up.port + PROXY_OFFSET, "MSET a 1 b 2 c 3", "OK");
    let all = peers(up.port, 6);
    let declare = |shards: &str| {
        for mut client in (up.port..up.port + 6).map(Client::connect) {
            client.ok(&format!("AUTH {PASSWORD}"));
            let shape = ["deployment-shards", shards, "deployment-replicas", "1"];
            let words = ["CONFIG", "SET", "deployment-name", "shop", "deployment-peers", &all];
            assert_eq!(client.call(&[&words[..], &shape].concat()), "+OK");
        }
    };
    declare("1");
    expect(up.port, "INFO deployment", "The existing cluster has 3 shards");
    declare("3");
    expect(up.port, "INFO deployment", "deployment_state:ok");
    (up.port..up.port + 6).for_each(|port| expect(port, "INFO replication", "lossless:ok"));
    expect(up.port + PROXY_OFFSET, "EXISTS a b c", "3");
}

#[test]
fn a_deployment_that_cannot_form_names_the_cause() {
    let rows = [
        (
            "deployment-replicas 1",
            "declares deployment-replicas 1, instead of deployment-replicas 2",
        ),
        ("requirepass other", "rejects this server's credentials"),
        ("deployment-name other", "belongs to the deployment 'other'"),
        ("deployment-witness-only yes", "The deployment needs 3 servers with data"),
    ];
    for (last, text) in rows {
        let mut set = Deployment::declare(3, "");
        for more in ["", "", last] {
            set.add(more);
        }
        expect_problem(&set, text);
        assert!(
            query(set.first, "SET a 1")
                .is_err_and(|error| error.to_string().contains("MASTERDOWN"))
        );
    }
}

#[test]
fn servers_with_different_data_keep_it() {
    let mut set = Deployment::declare(3, "");
    for index in 0..2 {
        let server = Server::start();
        server.client().lines(&[&format!("SET a {index}"), "SAVE"]);
        let started = set.options(set.first + index, "").try_start_in(server.into_dir());
        set.servers.push(started.expect("it starts"));
    }
    set.add("");
    expect_problem(&set, "each have their own data");
    (0..2).for_each(|index| expect(set.first + index, "INFO deployment", "deployment_ready:0"));
    expect(set.first, "SENTINEL GET-MASTER-ADDR-BY-NAME shop", "(null)");
    (0..2).for_each(|index| expect(set.first + index, "GET a", &index.to_string()));
}

#[test]
fn contradictory_directives_stop_the_start() {
    for (more, text) in [
        ("lossless no", "a deployment is always lossless"),
        ("deployment-protected-mode no", "always protected"),
        ("deployment-shards 2", "requires 'cluster-enabled yes'"),
        ("deployment-peers a b a", "a is listed twice"),
        ("deployment-peers \"\"", "must be set together"),
        ("port 7\ndeployment-peers a b a:7", "lists a server twice"),
    ] {
        let set = Deployment::declare(3, more);
        let mut server = set.options(set.first, "").spawn_in(TestDir::new()).expect("a process");
        assert!(!server.process.wait().success());
        assert!(server.dir.log().contains(text), "{}", server.dir.log());
    }
}

#[test]
fn up_runs_a_replica_set_that_loses_nothing_and_resumes() -> Result<()> {
    let options = ["--replica-set", "-a", PASSWORD];
    let up = Up::with(&options);
    let log = up.process.log();
    let seeds = log.lines().find_map(|line| line.split_once("holdfast check --sentinel "));
    let check = Process::capture(&mut tool(&[
        "check",
        "--json",
        "--sentinel",
        seeds.context("no command")?.1,
    ]));
    expect(up.port, "INFO commandstats", "cmdstat_incr");
    rustix::process::kill_process(up.pid(0), Signal::KILL)?;
    up.dir.wait_for_log(&format!("server {} restarted", up.port));
    expect(up.port + PROXY_OFFSET, "SET kept yes", "OK");
    stop_check(check, Signal::INT);
    let Up { process, dir, port } = up;
    process.signal(Signal::TERM);
    process.output();
    let _up = Up::spawn(dir, port, &options).ready();
    expect(port + PROXY_OFFSET, "GET kept", "yes");
    Ok(())
}
