//! Replicas join a cluster, with `add-node` and with CLUSTER REPLICATE.

use super::sandbox::{Sandbox, until};
use super::view::{nodes, replicas};
use anyhow::{Result, ensure};

pub(super) fn replica(sandbox: &mut Sandbox) -> Result<()> {
    sandbox.cluster()?;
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
    ensure!(nodes(sandbox, 7006)?.len() == 1, "7006 has joined all the same");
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
fn by_hand(sandbox: &Sandbox, chosen: &str) -> Result<()> {
    let replicate = format!("cluster replicate {chosen}");
    let error = "ERR To set a master the node must be empty and without assigned slots.";
    sandbox.expect(7000, &replicate, error)?;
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
    })
}
