//! Makes Redis or Valkey reject writes, by requiring more replicas than it can have.
//!
//! Unlike CLIENT PAUSE, that outlasts a failover and this command, and can be saved.

use crate::primaries::{Primaries, Seed};
use crate::{Error, Result};
use client::reply::field;
use client::{Code, Connection};

const DIRECTIVE: &str = "min-replicas-to-write";
/// It is added to the directive, whose former value can thus be restored.
const UNREACHABLE: u64 = 1_000_000;

/// Whether a migration has made this source reject writes.
pub(super) fn is_set(source: &Primaries) -> bool {
    source.all.iter().any(|primary| primary.reading.config.number(DIRECTIVE) >= Some(UNREACHABLE))
}

/// Changes all servers that answer. A source without CONFIG cannot be stopped, so it is never
/// resumed either.
pub(super) fn set(seed: &Seed, source: &Primaries, is_stopped: bool) -> Result<()> {
    let servers = source.deployment.serving().flat_map(survey::Shard::servers);
    for node in servers.map(|index| &source.deployment.nodes[index]) {
        if node.is_down() {
            println!("Warning: {} is down, so its {DIRECTIVE} is unchanged.", node.name());
            continue;
        }
        let server = seed.access.servers.connect(node.endpoint());
        match server.and_then(|mut server| set_on(&mut server, is_stopped)) {
            Err(error)
                if !is_stopped && (error.is(Code::UnknownCommand) || error.is(Code::NoPerm)) => {}
            result => result.map_err(|error| Error::Server(error.to_string()))?,
        }
    }
    Ok(())
}

fn set_on(server: &mut Connection, is_stopped: bool) -> client::Result<()> {
    let reply = server.query(&["CONFIG", "GET", "min-replicas-*"])?;
    let number = |name| field(&reply, name)?.parse::<u64>().ok();
    let present = number(DIRECTIVE).ok_or_else(|| server.unexpected(&reply))?;
    let wanted = present % UNREACHABLE + if is_stopped { UNREACHABLE } else { 0 };
    // The value 0 would turn the requirement off.
    if is_stopped && number("min-replicas-max-lag") == Some(0) {
        server.query(&["CONFIG", "SET", "min-replicas-max-lag", "10"])?;
    }
    if wanted != present {
        server.query(&["CONFIG", "SET", DIRECTIVE, &wanted.to_string()])?;
        if server.query(&["CONFIG", "REWRITE"]).is_err() {
            println!("{} has {DIRECTIVE} {wanted} only until it restarts.", server.endpoint());
        }
    }
    Ok(())
}
