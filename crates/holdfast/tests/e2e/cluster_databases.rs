//! `cluster-databases`, through the proxy, both kinds of migration, a failover and a backup.

use crate::support::backup::{at, backup, location};
use crate::support::cluster::Up;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use testkit::client::Client;
use testkit::{Outcome, TestDir, holdfast_command};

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
    (0..KEYS / (1 + db * db)).map(|it| line.replace("KEY", &key(it))).collect()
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
    let ids = [0, 1, 2].map(|it| cluster.query(it, &["cluster", "myid"]).trim().to_string());
    let rounds = std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let round = |_: &usize| {
                clients.iter_mut().for_each(|(db, it)| drop(it.lines(&lines(*db, "INCR KEY"))));
            };
            (0..).take_while(|_| !is_done.load(Relaxed)).inspect(round).count()
        });
        let reshard = |to: &str, more: &[&str]| {
            let words = ["cluster", "reshard", &at(cluster.port), "--from", &ids[0], "--to", to];
            Outcome::of(holdfast_command(&words).arg("--yes").args(more))
        };
        let outcomes = [
            reshard(&ids[1], &["--slots", "3290"]),
            reshard(&ids[2], &["--slots", "20", "--key-by-key"]),
        ];
        is_done.store(true, Relaxed);
        outcomes.into_iter().for_each(|it| drop(it.assert_code(0)));
        writer.join().expect("a count")
    });
    let words = ["cluster", "reshard", &at(cluster.port), "--from", &ids[2], "--to", &ids[1]];
    Outcome::of(holdfast_command(&words).args(["--slots", "20", "--yes"])).assert_code(0);
    let replica = cluster.replica_of(1);
    cluster.query(replica, &["cluster", "failover"]);
    cluster.wait_for_text(replica, &["role"], "master");
    assert_values(&cluster, rounds);

    let dir = TestDir::new();
    backup(&["create", &at(cluster.port), &location(&dir)], 0);
    backup(&["restore", "--replace", "--yes", &location(&dir), &at(cluster.port)], 0);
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
