//! A stopping proxy tells the clients that have asked for it to move.

use super::exactly_once::{CLUSTER, SPARE, start};
use super::standalone_proxy::Proxy;
use rustix::process::Signal;
use testkit::client::{Client, requests, show};
use testkit::deployment::{Deployment, connect, expect, peers, tool};
use testkit::{Process, holdfast_command, wait_until};

/// Long enough for the steps of a test. The clients are notified after a third of it.
const DRAIN_TIMEOUT: &str = "15";
/// What a primary logs when a hold of its blocking pops begins.
const HOLDING: &str = "Holding blocking pops";

fn subscribe(port: u16, library: &str, kind: &str) -> Client {
    let mut client = connect(port);
    client.lines(&["HELLO 3", &format!("CLIENT SETINFO LIB-NAME {library}")]);
    client.ok(&format!("CLIENT MAINT_NOTIFICATIONS ON moving-endpoint-type {kind}"));
    client
}

/// Reads a notification, and returns its address.
#[track_caller]
fn moving(client: &mut Client) -> String {
    let message = show(&client.read());
    let words = Vec::from_iter(message.trim_end_matches(']').split(' '));
    assert_eq!((words.len(), words[0]), (4, ">[MOVING"), "{message}");
    words[3].into()
}

fn stop_with_notifications(port: u16, process: &mut Process) {
    let mut eager = subscribe(port, "node-redis", "internal-fqdn");
    let mut without_address = subscribe(port, "node-redis", "none");
    let mut lazy = subscribe(port, "redis-py(celery)", "internal-ip");
    let (mut queueing, mut plain) = (subscribe(port, "Lettuce", "external-ip"), connect(port));
    queueing.lines(&["MULTI", "INCR {a}queued"]);
    process.signal(Signal::TERM);

    let address = format!("db.example:{port}");
    assert_eq!([moving(&mut eager), moving(&mut without_address)], [&address, "(null)"]);
    assert_eq!([eager.line("INCR {a}k"), plain.line("INCR {a}k")], [":1", ":2"]);
    assert_eq!(queueing.line("EXEC"), "[:1]");
    lazy.send(&requests(["GET {a}k"]));
    assert_eq!([moving(&mut lazy), moving(&mut queueing)], [&*address; 2]);
    assert_eq!(lazy.replies(1), ["2"]);
    drop((eager, without_address, lazy, queueing));
    assert_eq!(plain.rest(), "");
    assert!(process.wait().success());
    assert!(!process.log().contains("have not moved"), "{}", process.log());
}

#[test]
fn a_stopping_primary_moves_the_clients_of_its_proxy_port() {
    std::thread::scope(|scope| {
        for topology in ["", CLUSTER] {
            scope.spawn(move || {
                let directives = format!(
                    "{topology}\nlossless-lease 3000\nproxy-maintenance-address db.example\n\
                     proxy-drain-timeout {DRAIN_TIMEOUT}"
                );
                let mut set = start(&directives, false);
                let primary = set.primary();
                stop_with_notifications(set.proxy(primary), &mut set.servers[primary].process);
            });
        }
    });
}

#[test]
fn a_standalone_proxy_does_the_same() {
    std::thread::scope(|scope| {
        for topology in ["", CLUSTER] {
            scope.spawn(move || {
                let set = start(&format!("{topology}\nlossless-lease 3000"), false);
                let options =
                    ["--maintenance-address", "db.example", "--drain-timeout", DRAIN_TIMEOUT];
                let command = tool(&[&["proxy"], &options[..]].concat());
                let mut proxy = Proxy::start(command, &peers(set.first, 4));
                proxy.wait_until_ready();
                expect(proxy.port, "PING", "PONG");
                stop_with_notifications(proxy.port, &mut proxy.process);
            });
        }
    });
}

#[test]
fn a_client_that_does_not_move_delays_the_stop_only_for_the_drain_timeout() {
    let mut set = start("proxy-maintenance-address db.example:6379\nproxy-drain-timeout 2", false);
    let replica = set.with_role("replica")[0];
    let mut client = subscribe(set.proxy(replica), "lettuce", "internal-ip");
    let mut direct = connect(set.servers[replica].port);
    direct.line("HELLO 3");
    assert!(direct.line("CLIENT MAINT_NOTIFICATIONS ON").starts_with("-ERR unknown subcommand"));
    set.servers[replica].process.signal(Signal::TERM);
    assert_eq!(moving(&mut client), "db.example:6379");
    assert_eq!(client.rest(), "");
    assert!(set.servers[replica].process.wait().success());
    set.servers[replica].dir.wait_for_log("1 connections have not moved to db.example");
}

#[test]
fn an_aborted_shutdown_leaves_the_clients_where_they_are() {
    let set = start("proxy-maintenance-address db.example\nproxy-drain-timeout 9", false);
    let replica = set.with_role("replica")[0];
    let mut client = subscribe(set.proxy(replica), "lettuce", "internal-ip");
    set.servers[replica].process.signal(Signal::TERM);
    expect(set.servers[replica].port, "SHUTDOWN ABORT", "OK");
    assert_eq!(client.line("BLPOP nothing 4"), "(null)");
    assert_eq!(client.line("PING"), "+PONG");
}

/// A worker may record a job through the stopping server, after it has popped it through another.
#[test]
fn a_stopping_server_has_the_primary_hold_the_pops_of_all_workers() {
    for topology in ["", CLUSTER] {
        let mut set = start(&format!("{topology}\nlossless-lease 3000"), false);
        let (primary, replica) = (set.primary(), set.with_role("replica")[0]);
        let (port, mut worker) = (set.servers[primary].port, connect(set.proxy(SPARE)));
        let mut wait_for_job = || {
            worker.send(&requests(["BLPOP jobs 0"]));
            expect(port, "INFO clients", "blocked_clients:1");
            let lines = ["DEPLOYMENT REPORT HOLD-POPS", "RPUSH jobs 1", "LLEN jobs"];
            assert_eq!(connect(port).lines(&lines)[1..], [":1", ":1"]);
            assert_eq!(worker.replies(1), ["[jobs 1]"]);
        };
        wait_for_job();
        wait_for_job();
        worker.send(&requests(["BLPOP jobs 0"]));
        expect(port, "INFO clients", "blocked_clients:1");
        set.servers[replica].process.signal(Signal::TERM);
        assert!(set.servers[replica].process.wait().success());
        let holds = || set.servers[primary].dir.log().matches(HOLDING).count();
        wait_until("a third hold", || holds() >= 3);
        expect(port, "RPUSH jobs 2", ":1");
        assert_eq!(worker.replies(1), ["[jobs 2]"]);
    }
}

/// Connects a job worker that waits for a job.
fn start_worker(set: &Deployment) -> Client {
    let mut worker = connect(set.proxy(SPARE));
    worker.send(&requests(["BLPOP jobs 0"]));
    expect(set.servers[set.primary()].port, "INFO clients", "blocked_clients:1");
    worker
}

/// A hold before the save would be over when the proxy port closes.
#[test]
fn the_pops_are_held_after_the_final_save() {
    for topology in ["", CLUSTER] {
        let mut set = start(&format!("{topology}\nlossless-lease 3000\nsave 3600 1"), false);
        let (primary, replica) = (set.primary(), set.with_role("replica")[0]);
        expect(set.servers[primary].port, "MSET {a}1 v {a}2 v {a}3 v", "OK");
        let (port, mut worker) = (set.servers[replica].port, start_worker(&set));
        expect(port, "DBSIZE", ":3");
        expect(port, "CONFIG SET rdb-key-save-delay 100000000", "OK");
        set.servers[replica].process.signal(Signal::TERM);
        set.servers[replica].dir.wait_for_log("Saving the final RDB snapshot");
        assert!(!set.servers[primary].dir.log().contains(HOLDING));
        expect(port, "CONFIG SET rdb-key-save-delay 0", "OK");
        assert!(set.servers[replica].process.wait().success());
        set.servers[primary].dir.wait_for_log(HOLDING);
        expect(set.servers[primary].port, "RPUSH jobs 1", ":1");
        assert_eq!(worker.replies(1), ["[jobs 1]"]);
    }
}

#[test]
fn a_standalone_proxy_has_the_pops_held_only_if_it_may_be_behind_a_load_balancer() {
    for topology in ["", CLUSTER] {
        let finder = "user finder on >pw +cluster|slots";
        let set = start(&format!("{topology}\nlossless-lease 3000\n{finder}"), false);
        let (primary, mut worker) = (&set.servers[set.primary()], start_worker(&set));
        let run_and_stop = |options: &[&str]| {
            let words = ["proxy", "--user", "finder", "--pass", "pw"];
            let command = holdfast_command(&[&words, options].concat());
            let mut proxy = Proxy::start(command, &peers(set.first, 4));
            proxy.wait_until_ready();
            let _client = connect(proxy.port);
            proxy.process.signal(Signal::TERM);
            assert!(proxy.process.wait().success());
        };
        run_and_stop(&[]);
        assert!(!primary.dir.log().contains(HOLDING));
        run_and_stop(&["--maintenance-address", "db.example"]);
        primary.dir.wait_for_log(HOLDING);
        expect(primary.port, "RPUSH jobs 1", ":1");
        assert_eq!(worker.replies(1), ["[jobs 1]"]);
    }
}

#[test]
fn a_restricted_user_cannot_starve_the_workers() {
    let set = start("lossless-lease 3000\nuser finder on >pw", false);
    let (port, mut worker) = (set.servers[set.primary()].port, start_worker(&set));
    let (mut finder, mut producer) = (connect(port), connect(port));
    assert_eq!(finder.line("AUTH finder pw"), "+OK");
    let mut is_refused = || finder.line("DEPLOYMENT ROUTE HOLD-POPS").contains("too often");
    assert!(!is_refused());
    wait_until("the limit of holds", &mut is_refused);
    assert_eq!(producer.line("RPUSH jobs 1"), ":1");
    wait_until("a pop", || is_refused() && producer.line("LLEN jobs") == ":0");
    assert_eq!(worker.replies(1), ["[jobs 1]"]);
}

/// As after `kubectl scale` of a cluster without volumes.
#[test]
fn a_shard_outlives_the_stop_of_all_its_servers() {
    let directives = "cluster-enabled yes\ndeployment-shards 3\ndeployment-replicas 1\nsave \"\"\n\
                      shutdown-on-sigterm \"safe failover\"\nlossless-lease 3000";
    let mut cluster = Deployment::start(6, directives);
    (0..100).for_each(|key| expect(cluster.proxy(0), &format!("SET {key} value"), "OK"));
    // The shard of the lowest slot has the manager, and the first servers are witnesses.
    let has_first_slot = |index: &usize| {
        let mut client = connect(cluster.servers[*index].port);
        client.lines(&["READONLY", "GET {06S}"])[1] == "(null)"
    };
    let (ending, staying): (Vec<usize>, Vec<usize>) = (0..6).partition(has_first_slot);
    assert_eq!(ending.len(), 2);
    cluster.stop(&ending);
    expect(cluster.proxy(staying[0]), "DBSIZE", ":100");
    expect(cluster.proxy(staying[0]), "SET {06S} value", "OK");

    cluster.stop(&staying);
}

/// The manager may have sent the order just before it learnt of the stop.
#[test]
fn a_replica_on_which_a_stopping_primary_counts_refuses_to_be_emptied() {
    let directives = "cluster-enabled yes\ndeployment-shards 2\ndeployment-replicas 2\nsave \"\"\n\
                      shutdown-on-sigterm safe\nlossless-lease 3000";
    let mut cluster = Deployment::start(6, directives);
    // The first three servers are the witnesses. Without the third, both primaries have to stay.
    cluster.configure(&["deployment-paused", "yes"]);
    let primaries = cluster.with_role("primary");
    assert_eq!(primaries, [0, 1]);
    cluster.servers[2].process.kill();
    // One of them is the manager, which has its own kind of poll.
    cluster.signal(&primaries, Signal::TERM);
    for primary in primaries {
        cluster.servers[primary].dir.wait_for_log("keeps running until the manager");
    }
    for replica in &cluster.servers[3..] {
        let mut manager = connect(replica.port);
        let report = manager.line("DEPLOYMENT REPORT");
        let (_, clock) = report.split_once("clock:").expect("the clock");
        let clock: String = clock.chars().take_while(char::is_ascii_digit).collect();
        let reply = manager.line(&format!("DEPLOYMENT ORDER {clock} RELEASE"));
        assert!(reply.contains("needs it as a successor"), "{reply}");
    }
}
