//! Nodes join a cluster and leave it.

use super::sandbox::{PORTS, Sandbox, until};
use super::view::{nodes, replicas};
use anyhow::{Result, ensure};
use testkit::Program;

fn new(sandbox: &mut Sandbox, port: u16) -> Result<String> {
    sandbox.serve_node(port, &[])?;
    sandbox.query(port, "cluster myid")
}

/// The line of a node as another sees it.
fn line(sandbox: &Sandbox, at: u16, id: &str) -> Result<String> {
    let nodes = sandbox.query(at, "cluster nodes")?;
    Ok(nodes.lines().find(|line| line.starts_with(id)).unwrap_or_default().to_string())
}

pub(super) fn add(sandbox: &mut Sandbox) -> Result<()> {
    sandbox.cluster()?;
    let id = new(sandbox, 7006)?;
    sandbox.trib_succeeds(
        "add-node 127.0.0.1:7006 127.0.0.1:7000",
        "[OK] New node added correctly.",
    )?;
    until("it is known", || {
        let line = line(sandbox, 7000, &id)?;
        let words: Vec<&str> = line.split(' ').collect();
        Ok(words.get(2) == Some(&"master")
            && words.get(7) == Some(&"connected")
            && words.len() == 8)
    })?;
    until("it knows all", || Ok(sandbox.query(7006, "cluster nodes")?.lines().count() == 7))?;
    until("it serves", || Ok(sandbox.query(7006, "get foo")? == "MOVED 12182 127.0.0.1:7002"))?;
    sandbox.fact("joined", "a primary without slots");
    sandbox.sh("redis-cli -c -p 7000 set hello world")?;
    let reshard = format!("reshard --from all --to {id} --slots 1000 --yes 127.0.0.1:7000");
    sandbox.trib_succeeds(&reshard, "Ready to move 1000 slots.")?;
    until("it owns them", || {
        let line = line(sandbox, 7000, &id)?;
        Ok(line.split(' ').count() > 8 && sandbox.run_trib("check 127.0.0.1:7000")?.0 == 0)
    })?;
    let check = sandbox.trib_succeeds("check 127.0.0.1:7000", "(1000 slots)");
    // With three sources Redis's rounding loses one.
    ensure!(check.is_ok() || sandbox.side == Program::Redis, "{check:?}");
    ensure!(sandbox.sh("redis-cli -c -p 7000 get hello")?.1.trim() == "world", "a key is lost");
    // A primary dies: three of the other voters are enough.
    sandbox.kill(7001);
    until("its replica takes over", || {
        Ok(sandbox.query(7000, "cluster info")?.contains("cluster_state:ok")
            && sandbox.query(7000, "cluster nodes")?.contains("fail"))
    })?;
    sandbox.fact("after a crash", "ok");
    Ok(())
}

pub(super) fn replica(sandbox: &mut Sandbox) -> Result<()> {
    sandbox.cluster()?;
    for port in PORTS {
        until("all know all", || {
            let nodes = nodes(sandbox, port)?;
            Ok(nodes.iter().filter(|node| node.is("slave")).count() == 3)
        })?;
    }
    for port in [7006, 7007, 7008] {
        sandbox.serve_node(port, &[])?;
    }
    let chosen = sandbox.query(7001, "cluster myid")?;
    let nobody = "0123456789012345678901234567890123456789";
    let add = "add-node --slave";
    sandbox.trib_fails(
        &format!("{add} --master-id {nobody} 127.0.0.1:7006 127.0.0.1:7000"),
        &format!("[ERR] No such master ID {nobody}"),
    )?;
    ensure!(
        sandbox.query(7006, "cluster nodes")?.lines().count() == 1,
        "it has joined all the same"
    );
    let said = sandbox.trib_succeeds(
        &format!("{add} 127.0.0.1:7006 127.0.0.1:7000"),
        "Automatically selected master",
    )?;
    ensure!(said.contains("[OK] New node added correctly."), "{said}");
    let line = format!("{add} --master-id {chosen} 127.0.0.1:7007 127.0.0.1:7000");
    sandbox.trib_succeeds(&line, "[OK] New node added correctly.")?;
    until("both follow", || {
        let first = nodes(sandbox, 7000)?.iter().any(|node| node.port == 7006 && node.is("slave"));
        Ok(first && replicas(sandbox, 7001)?.contains(&7007))
    })?;
    sandbox.trib_fails(&line, "is not empty.")?;
    by_hand(sandbox, &chosen)
}

/// A node with slots cannot be made a replica; one without can, and then `grep` finds it.
fn by_hand(sandbox: &mut Sandbox, chosen: &str) -> Result<()> {
    let replicate = format!("cluster replicate {chosen}");
    let said = sandbox.query(7000, &replicate)?;
    let must = "ERR To set a master the node must be empty and without assigned slots.";
    ensure!(said == must, "{said}");
    sandbox.fact("replicate with slots", said);
    let added = "[OK] New node added correctly.";
    sandbox.trib_succeeds("add-node 127.0.0.1:7008 127.0.0.1:7000", added)?;
    // The node must know its new primary first.
    until("it knows whom to follow", || Ok(sandbox.query(7008, &replicate)? == "OK"))?;
    until("everybody knows", || {
        let grep = format!("redis-cli -p 7000 cluster nodes | grep slave | grep {chosen}");
        let lines = sandbox.sh(&grep)?.1;
        let has = |port: &str| lines.lines().any(|line| line.contains(port));
        // Its first one, the one that was added, this one, and maybe the one that chose by itself.
        Ok(has(":7007@") && has(":7008@") && [3, 4].contains(&lines.lines().count()))
    })?;
    sandbox.fact("replicate without slots", "OK");
    Ok(())
}

pub(super) fn remove(sandbox: &mut Sandbox) -> Result<()> {
    sandbox.cluster()?;
    for port in PORTS {
        until("all know all", || Ok(sandbox.query(port, "cluster nodes")?.lines().count() == 6))?;
    }
    let replica = sandbox.query(7003, "cluster myid")?;
    let primary = sandbox.query(7001, "cluster myid")?;
    let remove = |id: &str| format!("del-node 127.0.0.1:7000 {id}");
    let unknown = "[ERR] No such node ID nosuch";
    sandbox.trib_fails(&remove("nosuch"), unknown)?;
    let full = "[ERR] Node 127.0.0.1:7001 is not empty! Reshard data away and try again.";
    sandbox.trib_fails(&remove(&primary), full)?;
    sandbox.trib_succeeds(
        &remove(&replica),
        ">>> Sending CLUSTER FORGET messages to the cluster...",
    )?;
    for port in [7000, 7001, 7002, 7004, 7005] {
        until("it is forgotten", || Ok(line(sandbox, port, &replica)?.is_empty()))?;
    }
    until("it serves nothing", || {
        Ok(sandbox.query(7003, "get foo")? == "CLUSTERDOWN Hash slot not served")
    })?;
    let to = sandbox.query(7000, "cluster myid")?;
    let empty = format!("reshard --from {primary} --to {to} --slots 5462 --yes 127.0.0.1:7000");
    sandbox.trib_succeeds(&empty, "Ready to move 5462 slots.")?;
    until("the nodes agree", || Ok(sandbox.run_trib("check 127.0.0.1:7000")?.0 == 0))?;
    sandbox
        .trib_succeeds(&remove(&primary), ">>> Sending CLUSTER RESET SOFT to the deleted node.")?;
    until("it is forgotten", || Ok(line(sandbox, 7000, &primary)?.is_empty()))?;
    sandbox.trib_succeeds("check 127.0.0.1:7000", "[OK] All 16384 slots covered.")?;
    sandbox.fact("removed", "a replica, a primary");
    Ok(())
}
