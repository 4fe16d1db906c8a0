//! The runbook for a deployment that has lost most of its servers.

use super::settings::{TRUSTS, trust};
use anyhow::ensure;
use rustix::process::Signal;
use std::{fs, thread};
use testkit::deployment::{Deployment, PASSWORD, expect, query, tool};
use testkit::{Outcome, Server, TIMEOUT, retry, wait_until};

const RECOVER: &str = "lossless recover --witnesses-lost --yes";
pub(super) const CLUSTER: &str = "cluster-enabled yes\ncluster-node-timeout 2000\n\
                                  deployment-shards 3\ndeployment-replicas 1\n\
                                  enable-debug-command yes";

/// Sets up to 100 new keys, trying once more after `is_done`. Returns the acknowledged ones.
fn write_until(port: u16, is_done: impl Fn() -> bool) -> Vec<String> {
    let numbers = (1..).take_while(|_| !is_done()).chain([0]);
    let keys = numbers.map(|number| format!("{port}:{number}"));
    keys.filter(|key| query(port, &format!("SET {key} 1")).is_ok()).take(100).collect()
}

/// Runs a tool on a server until its output, which is returned, has this text.
#[track_caller]
pub(super) fn expect_tool(set: &Deployment, line: &str, index: usize, text: &str) -> String {
    let awaited = format!("'{text}' in the output of {line}");
    retry(&awaited, TIMEOUT, || try_tool(set, line, index, text))
}

fn try_tool(set: &Deployment, line: &str, index: usize, text: &str) -> anyhow::Result<String> {
    let line = format!("{line} 127.0.0.1:{}", set.servers[index].port);
    let output = Outcome::of(&mut tool(&Vec::from_iter(line.split(' ')))).text();
    ensure!(output.contains(text), "{output}");
    Ok(output)
}

/// Runs `holdfast lossless trust` for each running server.
pub(super) fn trust_all(set: &Deployment) {
    for server in set.servers.iter().filter(|server| query(server.port, "PING").is_ok()) {
        trust(server.port, ["default", PASSWORD]);
    }
}

/// Sends a line that replies with OK to a server that may reach no majority.
#[track_caller]
fn trust_and_expect(set: &Deployment, port: u16, line: &str) {
    retry(line, TIMEOUT, || {
        trust_all(set);
        query(port, line)
    });
}

/// Repeats the runbook's first two steps until the output, which is returned, has this text.
#[track_caller]
pub(super) fn recover(set: &Deployment, options: &str, index: usize, text: &str) -> String {
    expect_trusted_tool(set, &format!("{RECOVER}{options}"), index, text)
}

/// A server may begin to doubt its users at any time, so each attempt first trusts them all.
#[track_caller]
fn expect_trusted_tool(set: &Deployment, line: &str, index: usize, text: &str) -> String {
    retry(&format!("'{text}' in the output of {line}"), TIMEOUT, || {
        trust_all(set);
        try_tool(set, line, index, text)
    })
}

/// Recovers a replica set while clients write to all running servers, and checks that the
/// survivor has every write that any of them has acknowledged. Returns the tool's output.
fn recover_under_writes(set: &Deployment, survivor: usize, options: &str) -> String {
    let ports =
        set.servers.iter().map(|server| server.port).filter(|port| query(*port, "PING").is_ok());
    let ports = Vec::from_iter(ports);
    let (output, keys) = thread::scope(|scope| {
        let recovery = scope.spawn(|| recover(set, options, survivor, "is served by"));
        let write = |port| write_until(port, || recovery.is_finished());
        let keys = thread::scope(|scope| {
            let writers = Vec::from_iter(ports.iter().map(|port| scope.spawn(|| write(*port))));
            Vec::from_iter(writers.into_iter().flat_map(|writer| writer.join().unwrap()))
        });
        (recovery.join().unwrap(), keys)
    });
    let exists = format!("EXISTS missing {}", keys.join(" "));
    expect(set.proxy(survivor), &exists, &format!(":{}", keys.len()));
    output
}

/// A cluster with a key in each shard, of which two replicas and the spares are left. Returns
/// the replicas, and the lost servers.
fn cluster_remnant(spares: u16) -> (Deployment, Vec<usize>, Vec<usize>) {
    let mut cluster = Deployment::start(6 + spares, CLUSTER);
    expect(cluster.proxy(0), "MSET a old b old c old", "OK");
    let survivors = cluster.with_role("replica")[1..].to_vec();
    let lost = cluster.kill_all_but(&[survivors.clone(), cluster.with_role("spare")].concat());
    for index in &survivors {
        expect(cluster.servers[*index].port, "INFO", "No majority of the witnesses");
    }
    (cluster, survivors, lost)
}

/// The line of INFO with the ID of a server's deployment.
fn id_line(set: &Deployment, index: usize) -> String {
    let info = query(set.servers[index].port, "INFO deployment").unwrap();
    info.lines().find(|line| line.starts_with("deployment_id:")).expect(&info).into()
}

fn recover_cluster(set: &Deployment, survivor: usize) {
    let plan = recover(set, "", survivor, "is served by");
    assert!(plan.contains("has no running server"), "{plan}");
    expect_tool(set, "cluster fix --yes", survivor, "Covering slot");
    expect(set.proxy(survivor), "EXISTS a b c", ":2");
    expect(set.proxy(survivor), "MSET a new b new c new", "OK");
}

#[test]
fn a_cluster_that_has_lost_its_only_shard_gives_all_slots_to_one_spare() {
    let one_shard = "cluster-enabled yes\ndeployment-shards 1\ndeployment-replicas 1";
    let mut cluster = Deployment::start(4, one_shard);
    let spares = cluster.with_role("spare");
    let lost = cluster.kill_all_but(&spares);
    cluster.replace(&lost);
    wait_until("they have joined", || cluster.with_role("spare").len() == 4);

    let fix = "cluster fix --yes --fix-with-unreachable-masters";
    let output = expect_trusted_tool(&cluster, fix, spares[0], "Covering slot");
    let mut owners =
        output.lines().filter_map(|line| line.split_once(" with ")).map(|parts| parts.1);
    let owner = owners.next_back().expect("an owner");
    assert_eq!(output.matches(&format!(" with {owner}")).count(), 16384);
    expect(cluster.proxy(spares[0]), "MSET a 1 b 2 c 3", "OK");
}

#[test]
fn the_only_survivor_is_adopted_beside_empty_replacements() {
    for (role, missing) in [("primary", "nothing, unless"), ("replica", "the writes after")] {
        let mut set = Deployment::start(3, "");
        expect(set.proxy(0), "SET a 1", "OK");
        let survivor = set.with_role(role)[0];
        let (id, others) = (id_line(&set, survivor), set.kill_all_but(&[survivor]));
        set.replace(&others);
        wait_until("they have joined", || set.with_role("spare").len() == 2);
        expect_tool(&set, "lossless status", survivor, "blocked");
        expect_tool(&set, "doctor", survivor, "--witnesses-lost");
        let plan = recover_under_writes(&set, survivor, "");
        assert!(plan.contains(missing) && plan.contains("not in the shard"), "{plan}");
        set.settle();
        set.servers.iter().for_each(|server| expect(server.port, "GET a", "1"));
        assert_ne!(id_line(&set, survivor), id, "the lost servers could return as members");
    }
}

#[test]
fn a_recovery_waits_until_every_survivor_is_trusted() {
    let shape = "cluster-enabled yes\ndeployment-shards 1\ndeployment-replicas 3";
    let mut cluster = Deployment::start(4, shape);
    expect(cluster.proxy(0), "SET a 1", "OK");
    let survivors = [cluster.primary(), cluster.with_role("replica")[2]];
    let lost = cluster.kill_all_but(&survivors);
    let (id, ports) =
        (id_line(&cluster, survivors[0]), survivors.map(|at| cluster.servers[at].port));
    for port in ports {
        wait_until("the user is in doubt", || query(port, "CONFIG GET dir").is_err());
    }
    expect_tool(&cluster, "doctor", survivors[0], "lossless trust");
    for port in ports {
        let refusal = expect_tool(&cluster, RECOVER, survivors[0], "lossless trust");
        assert!(refusal.contains(&format!(":{port}")), "{refusal}");
        assert_eq!(survivors.map(|index| id_line(&cluster, index)), [id.as_str(); 2], "{refusal}");
        assert!(trust(port, ["default", PASSWORD]).contains(TRUSTS));
    }
    expect_tool(&cluster, RECOVER, survivors[0], "is served by");
    cluster.replace(&lost);
    cluster.settle();
    expect(cluster.proxy(lost[0]), "GET a", "1");
}

#[test]
fn a_primary_that_is_not_kept_acknowledges_no_write_during_the_recovery() {
    let mut set = Deployment::start(4, "deployment-replicas 3");
    // The last server is no witness, so only one of the three is left.
    let (primary, kept) = (set.primary(), set.with_role("replica")[2]);
    set.kill_all_but(&[primary, kept]);
    expect(set.servers[primary].port, "INFO", "lossless_serving:0");
    recover_under_writes(&set, kept, &format!(" --keep 127.0.0.1:{}", set.servers[kept].port));
    expect(set.servers[primary].port, "ROLE", "slave");
}

#[test]
fn a_replaced_primary_that_is_cut_off_from_the_bus_serves_nothing() {
    let shape = "cluster-enabled yes\ndeployment-shards 1\ndeployment-replicas 3";
    let mut cluster = Deployment::start(4, &format!("{shape}\nenable-debug-command yes"));
    let (primary, kept) = (cluster.primary(), cluster.with_role("replica")[2]);
    cluster.kill_all_but(&[primary, kept]);
    let [old, new] = [primary, kept].map(|index| cluster.servers[index].port);
    expect(old, "INFO", "lossless_serving:0");
    trust_and_expect(&cluster, old, "DEBUG DROP-CLUSTER-PACKET-FILTER -2");
    recover(&cluster, &format!(" --keep 127.0.0.1:{new}"), kept, "is served by");
    expect(new, "CONFIG SET min-replicas-to-write 0", "OK");
    expect(new, "SET a new", "OK");
    assert!(query(old, "SET a old").is_err());
    trust_and_expect(&cluster, old, "DEBUG DROP-CLUSTER-PACKET-FILTER -1");
    expect(old, "ROLE", "slave");
    expect(cluster.proxy(primary), "GET a", "new");
}

#[test]
fn a_recovered_survivor_restarts_and_is_not_replaced_by_servers_that_return() {
    let mut set = Deployment::start(3, "");
    expect(set.proxy(0), "SET a old", "OK");
    let (old, survivor) = (set.primary(), set.with_role("replica")[0]);
    let port = set.servers[survivor].port;
    expect(port, "CONFIG REWRITE", "OK");
    let others = set.kill_all_but(&[survivor]);
    recover(&set, "", survivor, "is served by");
    expect(port, "INFO replication", "min_slaves_good_slaves:0");
    assert!(query(port, "SET a new").is_err_and(|why| why.to_string().contains("NOREPLICAS")));
    expect(port, "CONFIG SET min-replicas-to-write 0", "OK");
    expect(port, "CONFIG REWRITE", "OK");
    expect(set.proxy(survivor), "SET a new", "OK");
    set.servers[survivor].process.signal(Signal::TERM);
    assert!(set.servers[survivor].process.wait().success());
    set.servers.iter_mut().for_each(Server::restart);

    for index in &others {
        expect(set.servers[*index].port, "INFO replication", "lossless_superseded:recovery");
        assert!(query(set.servers[*index].port, "SET a old").is_err());
    }
    expect(set.proxy(survivor), "GET a", "new");
    let report = expect_tool(&set, "doctor", old, "superseded");
    assert!(!report.contains("is blocked") && !report.contains("Start the witnesses"), "{report}");
    expect_trusted_tool(&set, "lossless recover --yes", survivor, "become replicas of");
    set.settle();
    set.servers.iter().for_each(|server| expect(server.port, "GET a", "new"));
    let files = set.servers[old].dir.file_names();
    assert!(files.iter().any(|name| name.starts_with("dump-kept-")), "{files:?}");
}

#[test]
fn a_recovered_server_names_its_former_id_while_it_cannot_save_another_change() {
    let mut set = Deployment::start(3, "");
    let survivor = set.with_role("replica")[0];
    let (id, others) = (id_line(&set, survivor), set.kill_all_but(&[survivor]));
    let (port, former) = (set.servers[survivor].port, &id["deployment_id:".len()..]);
    recover(&set, "", survivor, "is served by");
    let path = set.servers[survivor].dir.file(&format!("lossless-{port}.conf"));
    // No file can be renamed to a directory.
    wait_until("the directory exists", || {
        fs::remove_file(&path).is_err() && fs::create_dir(&path).is_ok()
    });
    set.replace(&others);
    expect(port, "INFO", "unsaved_state_files:lossless");
    for line in ["INFO deployment", "DEPLOYMENT REPORT"] {
        // A primary that cannot save is soon replaced, and then disconnects its clients.
        let reply = retry("a reply", TIMEOUT, || query(port, line));
        assert!(reply.contains(&format!("former_ids:{former}")), "{reply}");
    }
}

#[test]
fn a_cluster_that_has_lost_a_shard_forms_again_beside_empty_replacements() {
    let (mut cluster, survivors, lost) = cluster_remnant(0);
    cluster.replace(&lost);
    wait_until("they have joined", || cluster.with_role("spare") == lost);
    let id = id_line(&cluster, survivors[0]);
    recover_cluster(&cluster, survivors[0]);
    cluster.settle();
    assert_ne!(id_line(&cluster, survivors[0]), id, "the lost servers could return as members");
    expect(cluster.first, "CLUSTER INFO", "cluster_size:3");
    expect(cluster.proxy(0), "MGET a b c", "[new new new]");
    wait_until("each shard has a third of the slots", || {
        let check = expect_tool(&cluster, "cluster check", survivors[0], "slots) master");
        let count =
            |line: &str| line.strip_suffix(" slots) master")?.rsplit('(').next()?.parse().ok();
        check.lines().filter_map(count).filter(|slots| (5400..5530).contains(slots)).count() == 3
    });
}

#[test]
fn a_new_node_that_only_another_survivor_knows_is_not_given_up() {
    let (cluster, survivors, _) = cluster_remnant(0);
    let [seed, other] = [0, 1].map(|index| cluster.servers[survivors[index]].port);
    for port in [seed, other] {
        wait_until("it is trusted", || trust(port, ["default", PASSWORD]).contains(TRUSTS));
    }
    expect(seed, "DEBUG DROP-CLUSTER-PACKET-FILTER -2", "OK");
    let new = cluster.options(cluster.first + 6, "").start();
    let (id, port) = (query(new.port, "CLUSTER MYID").unwrap(), new.port);
    expect(other, &format!("CLUSTER MEET 127.0.0.1 {port}"), "OK");
    expect(other, "CLUSTER NODES", &id);
    // The survey uses the largest view, which must be that of the seed.
    let nodes = query(other, "CLUSTER NODES").unwrap();
    let is_lost_replica =
        |line: &&str| line.contains(" slave") && !line.contains(&format!(":{seed}@"));
    let replica = nodes.lines().find(is_lost_replica).expect(&nodes);
    expect(other, &format!("CLUSTER FORGET {}", &replica[..40]), "OK");

    expect(port, "CONFIG SET requirepass different", "OK");
    let refusal = recover(&cluster, "", survivors[0], &format!("127.0.0.1:{port}"));
    assert!(refusal.contains("WRONGPASS") && !refusal.contains("is served by"), "{refusal}");
    new.client().lines(&["AUTH different", &format!("CONFIG SET requirepass {PASSWORD}")]);

    assert!(!query(seed, "CLUSTER NODES").unwrap().contains(&id));
    recover(&cluster, "", survivors[0], "is served by");
    let known = query(other, "CLUSTER NODES").unwrap();
    assert!(known.contains(&id), "{known}");
    assert_eq!(known.trim().lines().count(), 3, "{known}");
}

#[test]
fn a_recovered_cluster_keeps_its_writes_when_the_lost_servers_return() {
    let (mut cluster, survivors, lost) = cluster_remnant(0);
    recover_cluster(&cluster, survivors[0]);
    for index in &lost {
        cluster.servers[*index].restart();
    }
    let port = cluster.servers[survivors[0]].port;
    for index in &lost {
        expect(cluster.servers[*index].port, "INFO replication", "lossless_superseded:");
    }
    expect(port, "CLUSTER INFO", "cluster_known_nodes:2");
    cluster.kill_all_but(&survivors);
    cluster.replace(&lost);
    cluster.settle();
    expect(cluster.first, "CLUSTER INFO", "cluster_size:3");
    expect(cluster.proxy(0), "MGET a b c", "[new new new]");
}

#[test]
fn a_lost_spare_that_returns_does_not_take_the_survivor_back() {
    let mut set = Deployment::start(3, "deployment-replicas 1");
    expect(set.proxy(0), "SET a 1", "OK");
    let (survivor, spare) = (set.primary(), set.with_role("spare")[0]);
    let id = id_line(&set, survivor);
    set.kill_all_but(&[survivor]);
    recover(&set, "", survivor, "is served by");
    set.servers[spare].restart();
    set.replace(&[3 - survivor - spare]);
    set.settle();
    assert_ne!(id_line(&set, survivor), id);
    expect(set.proxy(spare), "GET a", "1");
}

#[test]
fn a_surviving_spare_does_not_join_the_lost_servers_when_they_return() {
    let (mut cluster, survivors, lost) = cluster_remnant(1);
    recover(&cluster, "", survivors[0], "is served by");
    for index in &lost {
        cluster.servers[*index].restart();
    }
    expect(cluster.servers[lost[0]].port, "INFO replication", "lossless_superseded:");
    expect(cluster.servers[6].port, "CLUSTER INFO", "cluster_known_nodes:3");
}

#[test]
fn a_user_who_cannot_complete_the_recovery_changes_nothing() {
    let (cluster, survivors, _) = cluster_remnant(0);
    let ports = Vec::from_iter(survivors.iter().map(|index| cluster.servers[*index].port));
    for port in &ports {
        wait_until("it is trusted", || trust(*port, ["default", PASSWORD]).contains(TRUSTS));
    }
    let permit = |rules: &str| {
        for port in &ports {
            expect(*port, &format!("ACL SETUSER default {rules}"), "OK");
        }
    };
    permit("+@all -lossless|recover");
    let output = recover(&cluster, "", survivors[0], "lossless|recover");
    assert!(output.contains("Nothing was changed"), "{output}");
    permit("+@all");
    recover_cluster(&cluster, survivors[0]);
}

#[test]
fn a_stale_server_that_starts_first_waits_for_a_later_copy() {
    let mut set = Deployment::start(3, "");
    expect(set.proxy(0), "SET a early", "OK");
    set.servers[0].process.kill();
    expect(set.proxy(1), "SET a late", "OK");
    set.kill_all_but(&[0]);

    set.servers[0].restart();
    expect(set.first, "INFO", "No majority of the witnesses");
    assert!(query(set.proxy(0), "SET a stale").is_err());
    set.servers[1].restart();
    // Its files may be an old snapshot, which only the other in-sync copy could reveal.
    expect(set.servers[1].port, "INFO", "lossless_uncompared:1");
    set.servers[2].restart();
    expect(set.proxy(0), "GET a", "late");
}

#[test]
fn a_deployment_is_recovered_twice_and_not_while_it_is_healthy() {
    let mut set = Deployment::start(3, "");
    for count in [":1", ":2"] {
        let survivor = set.with_role("replica")[0];
        let lost = set.kill_all_but(&[survivor]);
        recover(&set, "", survivor, "is served by");
        set.replace(&lost);
        set.settle();
        let id = id_line(&set, survivor);
        let line = format!("{RECOVER} 127.0.0.1:{}", set.servers[survivor].port);
        Outcome::of(&mut tool(&Vec::from_iter(line.split(' '))));
        assert_eq!(id_line(&set, survivor), id, "a forgotten script has started a generation");
        expect(set.proxy(survivor), &format!("SET {count} 1"), "OK");
        expect(set.proxy(survivor), "EXISTS :1 :2", count);
    }
}
