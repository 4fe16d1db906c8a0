//! `cluster-databases`, through the proxy, both kinds of migration, a failover and a backup.

use crate::support::backup::{at, backup, location, restore};
use crate::support::cluster::Up;
use crate::support::replication::replica_of;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use testkit::client::Client;
use testkit::{Outcome, Program, Server, ServerOptions, TestDir, holdfast_command};

const DATABASES: [usize; 3] = [0, 1, 3];
const KEYS: usize = 3000;

fn cluster() -> Up {
    Up::with(&["--cluster-databases", "4"])
}

fn connect(cluster: &Up, db: usize) -> Client {
    let mut client = Client::connect(cluster.port + 500);
    client.ok(&format!("SELECT {db}"));
    client
}

/// Half of the keys share a slot of the first node, whose tables then differ in size.
fn key(number: usize) -> String {
    if number.is_multiple_of(2) { format!("{{b}}{number}") } else { number.to_string() }
}

/// The same line for each key of a database.
fn lines(db: usize, line: &str) -> Vec<String> {
    (0..KEYS / (1 + db * db)).map(|number| line.replace("KEY", &key(number))).collect()
}

fn assert_values(cluster: &Up, rounds: usize) {
    for db in DATABASES {
        let (mut client, reads) = (connect(cluster, db), lines(db, "GET KEY"));
        let expected = (1_000_000 * db + rounds).to_string();
        assert_eq!(client.lines(&reads), vec![expected; reads.len()], "database {db}");
        assert_eq!(client.integer("DBSIZE") as usize, reads.len(), "database {db}");
    }
}

#[test]
fn each_database_keeps_its_keys_through_migrations_a_failover_and_a_restore() {
    let (cluster, is_done) = (cluster(), AtomicBool::new(false));
    let mut clients = DATABASES.map(|db| (db, connect(&cluster, db)));
    for (db, client) in &mut clients {
        client.lines(&lines(*db, &format!("SET KEY {}", 1_000_000 * *db)));
    }
    let rounds = std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let round = |_: &usize| {
                for (db, client) in &mut clients {
                    client.lines(&lines(*db, "INCR KEY"));
                }
            };
            (0..).take_while(|_| !is_done.load(Relaxed)).inspect(round).count()
        });
        let outcomes = [
            cluster.reshard(0, 1, &["--slots", "3290"]),
            cluster.reshard(0, 2, &["--slots", "20", "--key-by-key"]),
        ];
        is_done.store(true, Relaxed);
        for outcome in outcomes {
            outcome.assert_code(0);
        }
        writer.join().expect("a count")
    });
    cluster.reshard(2, 1, &["--slots", "20"]).assert_code(0);
    let replica = cluster.replica_of(1);
    cluster.query(replica, &["cluster", "failover"]);
    cluster.wait_for_text(replica, &["role"], "master");
    assert_values(&cluster, rounds);

    let dir = TestDir::new();
    backup(&["create", &at(cluster.port), &location(&dir)], 0);
    restore(&dir, cluster.port, &[], 0);
    assert_values(&cluster, rounds);
}

#[test]
fn the_proxy_keeps_a_database_until_another_is_accepted() {
    let cluster = cluster();
    let mut client = connect(&cluster, 2);
    let lines = "SET a 1;SELECT 4;GET a;MOVE a 1;SELECT 1;HELLO 3;GET a;RESET;GET a";
    let mut replies = client.lines(&lines.split(';').collect::<Vec<_>>());
    replies.remove(5);
    let expected = "+OK;-ERR DB index is out of range;1;:1;+OK;1;+RESET;(null)";
    assert_eq!(replies.join(";"), expected);
}

#[test]
fn a_client_of_the_proxy_does_not_change_the_database_of_others() {
    let cluster = cluster();
    let mut writer = connect(&cluster, 3);
    for round in 0..12 {
        // Their SELECT goes to each node in turn.
        let replies = connect(&cluster, 3).lines(&["SELECT 3", "SELECT 0", "SELECT 1", "SELECT 9"]);
        assert_eq!(replies, ["+OK", "+OK", "+OK", "-ERR DB index is out of range"]);
        writer.lines(&["a", "b", "c"].map(|tag| format!("SET {{{tag}}}{round} x")));
    }
    assert_eq!([0, 1, 3].map(|db| connect(&cluster, db).integer("DBSIZE")), [0, 0, 36]);
}

#[test]
fn a_node_with_fewer_databases_gets_no_key_in_another() {
    let [large, small] = ["4", "1"].map(|databases| {
        let options = ServerOptions::new(Program::Holdfast).cluster_node(60_000);
        options.args(&["--cluster-databases", databases]).start()
    });
    let (mut first, mut second) = (large.client(), small.client());
    first.ok("CLUSTER ADDSLOTSRANGE 0 16382");
    second.ok("CLUSTER ADDSLOTS 16383");
    first.ok(&format!("CLUSTER MEET 127.0.0.1 {}", small.port));
    for client in [&mut first, &mut second] {
        client.wait_for_text("CLUSTER INFO", "cluster_state:ok");
    }
    first.repeat_until("DEL a", ":0");
    first.lines(&["SELECT 3", "SET {06S}a x"]);
    let [from, to] = [&mut first, &mut second].map(|client| client.line("CLUSTER MYID"));
    for mode in [&[][..], &["--key-by-key"]] {
        let words = ["cluster", "reshard", &at(large.port), "--from", &from, "--to", &to, "--yes"];
        let outcome = Outcome::of(holdfast_command(&words).args(["--slots", "1"]).args(mode));
        let Outcome { stdout, stderr, .. } = outcome.assert_code(1);
        assert!((stdout + &stderr).contains("cluster-databases"), "{mode:?}: {stderr}");
        assert!(!first.line("CLUSTER NODES").contains("->-"));
        assert_eq!(first.line("GET {06S}a"), "x");
    }
}

#[test]
fn a_replica_applies_nothing_after_a_select_that_it_cannot_follow() {
    let primary = Server::with(&["--repl-diskless-sync-delay", "0"]);
    let replica = replica_of(&primary, &["--databases", "2"]);
    let mut client = replica.client();
    client.wait_for_info("master_link_status", "up");
    primary.client().lines(&["SET a zero", "SELECT 9", "SET a nine"]);
    client.wait_for_info("master_diverged", "1");
    assert_eq!(client.lines(&["REPLICAOF NO ONE", "GET a"]), ["+OK", "zero"]);
}

#[test]
fn the_clients_of_a_proxy_learn_how_many_databases_they_can_select() {
    let server = Server::with(&["--cluster-enabled", "yes", "--cluster-databases", "3"]);
    let mut proxy = server.client();
    proxy.ok("DEPLOYMENT PROXIED");
    assert_eq!(proxy.line("CONFIG GET databases"), "[databases 3]");
}
