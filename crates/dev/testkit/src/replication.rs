//! Which servers replicate from which, according to INFO.

use crate::connection::{check_field, field};
use crate::{Server, try_wait_until};
use anyhow::{Context, Result, ensure};

/// A primary and its replicas, as indexes into a list of servers.
pub struct Shard {
    /// The primary.
    pub primary: usize,
    /// The replicas whose link to it is up.
    pub replicas: Vec<usize>,
}

/// The shards of these servers. Fails unless every replica has a link to one of the primaries.
pub fn shards(servers: &[Server]) -> Result<Vec<Shard>> {
    let infos = servers.iter().map(|server| server.query("INFO replication"));
    let infos: Vec<String> = infos.collect::<Result<_>>()?;
    let has = |server: usize, name, value: &str| field(&infos[server], name) == Some(value);
    let mut shards = Vec::new();
    for primary in (0..servers.len()).filter(|server| has(*server, "role", "master")) {
        let port = servers[primary].port.to_string();
        let is_linked = |server: &usize| {
            has(*server, "master_port", &port) && has(*server, "master_link_status", "up")
        };
        let replicas: Vec<usize> = (0..servers.len()).filter(is_linked).collect();
        check_field(&infos[primary], "connected_slaves", &replicas.len().to_string())
            .with_context(|| format!("port {port}"))?;
        shards.push(Shard { primary, replicas });
    }
    let members: usize = shards.iter().map(|shard| 1 + shard.replicas.len()).sum();
    ensure!(members == servers.len(), "a replica has no link to a primary: {infos:?}");
    Ok(shards)
}

/// The index of the primary. Fails unless all other servers replicate from it.
pub fn primary(servers: &[Server]) -> Result<usize> {
    let shards = shards(servers)?;
    ensure!(shards.len() == 1, "{} servers are primaries", shards.len());
    Ok(shards[0].primary)
}

/// Makes the other servers replicas of the first, and waits until their links are up.
pub fn form(servers: &[Server]) -> Result<()> {
    let (ip, port) = (servers[0].address().0.ip(), servers[0].port);
    for replica in &servers[1..] {
        replica.query(&format!("REPLICAOF {ip} {port}"))?;
    }
    crate::eventually("the replicas are connected", || primary(servers).map(drop))
}

/// Waits until a replica has applied everything that its primary has written so far.
pub fn wait_for_replica(primary: &Server, replica: &Server) -> Result<()> {
    let offset = |info: &str| -> Result<u64> {
        Ok(field(info, "master_repl_offset").context("INFO has no offset")?.parse()?)
    };
    let written = offset(&primary.query("INFO replication")?)?;
    let mut connection = replica.connect()?;
    try_wait_until("the replica catches up", || {
        let info = connection.query("INFO replication")?;
        let is_up = field(&info, "master_link_status") == Some("up");
        Ok(is_up && offset(&info)? >= written)
    })
}
