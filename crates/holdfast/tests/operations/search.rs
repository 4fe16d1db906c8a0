//! JSON documents and search indexes in backups, mirrors, clusters and behind a proxy.

use crate::support::backup::{at, follow, restore, wait_for_archive};
use crate::support::cluster::Up;
use testkit::client::Client;
use testkit::deployment::{Deployment, connect};
use testkit::{Outcome, Server, TestDir, holdfast_command};

pub(crate) const CLUSTER: &str = "cluster-enabled yes\ndeployment-shards 2\ndeployment-replicas 1";
const CREATE: &str = "FT.CREATE docs ON JSON SCHEMA $.tag AS tag TAG";
const FIRST: [&str; 3] = [CREATE, "FT.ALIASADD alias docs", r#"JSON.SET a $ {"tag":"x","n":1}"#];
const LATER: [&str; 2] = [
    "FT.ALTER docs SCHEMA ADD $.n AS n NUMERIC",
    r#"JSON.MSET b $ {"tag":"x","n":2} c $ {"tag":"y","n":3}"#,
];
const QUERY: &str = "FT.SEARCH alias @tag:{x} NOCONTENT SORTBY n DESC";

fn run(client: &mut Client, lines: &[&str]) {
    for line in lines {
        client.ok(line);
    }
}

#[test]
fn a_backup_has_the_indexes_of_its_snapshot_and_its_log() {
    let (source, target, dir) = (Server::with(&[]), Server::start(), TestDir::new());
    run(&mut source.client(), &FIRST);
    let _follower = follow(source.port, &dir, &[]);
    run(&mut source.client(), &LATER);
    wait_for_archive(&dir);
    restore(&dir, target.port, &[], 0);
    assert_eq!(target.client().line(QUERY), "[:2 b a]");

    let cluster = Up::with_node_timeout(30_000);
    let mut proxy = Client::connect(cluster.port + 500);
    proxy.ok("SET kept 1");
    assert!(restore(&dir, cluster.port, &[], 1).contains("--match '*'"));
    assert_eq!(proxy.line("GET kept"), "1");
    restore(&dir, cluster.port, &["--match", "*"], 0);
    assert_eq!(proxy.lines(&["JSON.GET a $.n", "JSON.GET c $.n"]), ["[1]", "[3]"]);
    assert!(proxy.line(CREATE).contains("not supported in a manual cluster"));

    // The definitions of a cluster's backup come from one of its shards.
    let (cluster, second_dir) = (Deployment::declare_without_password(4, CLUSTER), TestDir::new());
    let cluster = cluster.try_start().expect("it forms");
    restore(&dir, cluster.first, &[], 0);
    let mut proxy = Client::connect(cluster.proxy(0));
    assert_eq!(proxy.line(QUERY), "[:2 b a]");
    let _follower = follow(cluster.first, &second_dir, &[]);
    run(&mut proxy, &["FT.ALIASDEL alias", "FT.ALIASADD second docs"]);
    assert_eq!(proxy.line("FT.SEARCH second * LIMIT 0 0"), "[:3]");
    wait_for_archive(&second_dir);
    restore(&second_dir, target.port, &[], 0);
    let replies = target.client().lines(&[QUERY, "FT.SEARCH second * LIMIT 0 0"]);
    assert_eq!(replies, ["-No such index alias", "[:3]"]);
}

#[test]
fn a_mirror_follows_the_indexes_also_through_a_flush() {
    let (source, target) = (Server::with(&[]), Server::with(&["--standby", "yes"]));
    let (mut client, mut reader, dir) = (source.client(), target.client(), TestDir::new());
    run(&mut client, &FIRST);
    let mut command = holdfast_command(&["mirror", &at(source.port), &at(target.port), "--dir"]);
    command.arg(dir.file("spool"));
    let _mirror = dir.spawn(command);
    reader.repeat_until("FT.SEARCH alias * NOCONTENT", "[:1 a]");
    run(&mut client, &LATER);
    reader.repeat_until(QUERY, "[:2 b a]");
    run(&mut client, &["FLUSHALL", "FT.CREATE docs SCHEMA title TEXT"]);
    client.line("HSET d title new");
    reader.repeat_until("FT.SEARCH docs new NOCONTENT", "[:1 d]");
}

#[test]
fn documents_move_with_their_slots() {
    let cluster = Up::with_node_timeout(30_000);
    let mut proxy = Client::connect(cluster.port + 500);
    let lines =
        |command: &str| Vec::from_iter((0..300).map(|n| command.replace('#', &n.to_string())));
    assert!(proxy.lines(&lines("JSON.SET doc:# $ [#,0.5]")).iter().all(|reply| reply == "+OK"));
    let mut first = Client::connect(cluster.port);
    let (id, keys) = (first.line("CLUSTER MYID"), first.integer("DBSIZE"));
    let reshard =
        format!("cluster reshard {} --from all --to {id} --slots 4000 --yes", at(cluster.port));
    Outcome::of(&mut holdfast_command(&Vec::from_iter(reshard.split(' ')))).assert_code(0);
    assert!(first.integer("DBSIZE") > keys);
    assert_eq!(proxy.lines(&lines("JSON.GET doc:#")), lines("[#,0.5]"));
}

#[test]
fn a_client_of_a_proxy_finds_its_writes_after_a_failover() {
    let mut set = Deployment::start(3, "");
    let primary = set.primary();
    let mut client = connect(set.proxy((primary + 1) % 3));
    run(&mut client, &[&FIRST[..], &LATER].concat());
    set.kill(&[primary]);
    assert_eq!(client.line("JSON.NUMINCRBY a $.n 5"), "[6]");
    assert_eq!(client.line(QUERY), "[:2 a b]");
}
