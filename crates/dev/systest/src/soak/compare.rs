//! Compares the datasets of servers: every key of every database, with type, value and expiry.

use super::writer::{DATABASES, touches};
use anyhow::{Context, Result, bail};
use std::collections::BTreeMap;
use testkit::connection::{Address, Connection, text};
use testkit::try_wait_until;
use wire::value::Value;

/// Type, value and expiry by database and key.
type Content = BTreeMap<(u64, String), [String; 3]>;

/// Expires the short-lived keys, waits for equal replication offsets, and compares. Writes must be
/// paused. Returns the number of keys.
pub(super) fn check(primary: u16, replicas: &[u16]) -> Result<usize> {
    settle(primary)?;
    let replicas: Vec<Address> = replicas.iter().map(|port| Address::from(*port)).collect();
    settled(primary.into(), &replicas)
}

/// Like [`check`], for datasets without short-lived keys.
pub(super) fn settled(primary: Address, replicas: &[Address]) -> Result<usize> {
    level(primary, replicas)?;
    let wanted = content(primary)?;
    for replica in replicas {
        let got = content(*replica)?;
        let missing = wanted.iter().find(|(key, value)| got.get(key) != Some(value));
        let extra = got.iter().find(|(key, _)| !wanted.contains_key(key));
        if let Some((key, value)) = missing {
            let there = got.get(key);
            bail!("{key:?} is {value:?} at the primary, {there:?} at its replica {replica:?}");
        }
        if let Some((key, value)) = extra {
            bail!("{key:?} is {value:?} at the replica {replica:?} alone");
        }
    }
    Ok(wanted.len())
}

/// Waits until all servers have the same replication offset.
pub(super) fn level(primary: Address, replicas: &[Address]) -> Result<()> {
    let offset = |at: Address| Connection::open(at)?.info("master_repl_offset");
    try_wait_until("all are at the same position", || {
        let at = offset(primary)?;
        let same = replicas.iter().map(|replica| Ok(offset(*replica)? == at));
        Ok(same.collect::<Result<Vec<bool>>>()?.iter().all(|same| *same))
    })
}

fn settle(primary: u16) -> Result<()> {
    let mut connection = Connection::open(primary)?;
    let touches: Vec<String> = touches().collect();
    for db in 0..DATABASES {
        connection.ask(&format!("SELECT {db}"))?;
        try_wait_until("short-lived keys are gone", || {
            let replies = connection.pipeline(&touches)?;
            Ok(replies.iter().all(|reply| *reply == Value::Null))
        })?;
    }
    Ok(())
}

fn content(at: Address) -> Result<Content> {
    let mut connection = Connection::open(at)?;
    // Cluster replicas redirect reads without READONLY; other servers reject the command.
    connection.ask("READONLY")?;
    let mut content = Content::new();
    for db in 0..DATABASES {
        connection.ask(&format!("SELECT {db}"))?;
        let keys = keys(&mut connection)?;
        let lines: Vec<String> = keys
            .iter()
            .flat_map(|key| ["TYPE", "GET", "PEXPIRETIME"].map(|name| format!("{name} {key}")))
            .collect();
        let replies = connection.pipeline(&lines)?;
        for (key, facts) in keys.into_iter().zip(replies.chunks(3)) {
            let facts = [text(&facts[0]), text(&facts[1]), text(&facts[2])];
            content.insert((db, key), facts);
        }
    }
    Ok(content)
}

/// All keys of the selected database, by SCAN.
fn keys(connection: &mut Connection) -> Result<Vec<String>> {
    let (mut keys, mut cursor) = (Vec::new(), String::from("0"));
    // A cursor that never ends is the server's fault.
    for _ in 0..100_000 {
        let reply = connection.pipeline(&[format!("SCAN {cursor} COUNT 1000")])?.pop();
        let Some(Value::Array(parts)) = reply else { bail!("SCAN: {reply:?}") };
        let [next, Value::Array(found)] = parts.as_slice() else { bail!("SCAN: {parts:?}") };
        keys.extend(found.iter().map(text));
        cursor = text(next);
        if cursor == "0" {
            keys.sort_unstable();
            keys.dedup();
            return Ok(keys);
        }
    }
    None.context("SCAN does not end")
}
