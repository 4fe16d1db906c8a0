//! Compares the datasets of servers: every key of every database, with type, value and expiry.

use super::writer::{DATABASES, touches};
use anyhow::{Context, Result, bail, ensure};
use std::collections::BTreeMap;
use testkit::client::show;
use testkit::connection::{Address, Connection, text};
use testkit::try_wait_until;
use wire::value::Value;

/// The type, value and expiry time by database and key.
pub(super) type Content = BTreeMap<(u64, String), String>;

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
    let wanted = content(&mut Connection::open(primary)?)?;
    for replica in replicas {
        let found = content(&mut Connection::open(*replica)?)?;
        check_equal(&wanted, &found).with_context(|| format!("the replica {replica:?}"))?;
    }
    Ok(wanted.len())
}

/// Waits until all servers have the same replication offset.
fn level(primary: Address, replicas: &[Address]) -> Result<()> {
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

/// Reads all keys of a server.
pub(super) fn content(connection: &mut Connection) -> Result<Content> {
    // Cluster replicas redirect reads without READONLY; other servers reject the command.
    connection.ask("READONLY")?;
    let mut content = Content::new();
    // A cluster node may have only the first database.
    for db in 0..DATABASES {
        if connection.ask(&format!("SELECT {db}"))? != "OK" && db > 0 {
            break;
        }
        let Value::Array(keys) = connection.call("KEYS *")? else { bail!("KEYS failed") };
        let keys: Vec<String> = keys.iter().map(text).collect();
        let kinds =
            connection.pipeline(&Vec::from_iter(keys.iter().map(|key| format!("TYPE {key}"))))?;
        let mut lines = Vec::new();
        for (key, kind) in keys.iter().zip(&kinds) {
            lines.extend(reads(&text(kind)).iter().map(|line| line.replace('#', key)));
        }
        let mut replies = connection.pipeline(&lines)?.into_iter();
        for (key, kind) in keys.into_iter().zip(kinds.iter().map(text)) {
            let replies = replies.by_ref().take(reads(&kind).len());
            let value = describe(&kind, replies).with_context(|| format!("reading {key}"))?;
            content.insert((db, key), value);
        }
    }
    Ok(content)
}

/// The commands that read a key of this type, which replaces `#`.
fn reads(kind: &str) -> &'static [&'static str] {
    match kind {
        "list" => &["LRANGE # 0 -1", "PEXPIRETIME #"],
        "set" => &["SMEMBERS #", "PEXPIRETIME #"],
        "hash" => &["HGETALL #", "PEXPIRETIME #"],
        "zset" => &["ZRANGE # 0 -1 WITHSCORES", "PEXPIRETIME #"],
        "stream" => &["XRANGE # - +", "XPENDING # group", "XINFO GROUPS #", "PEXPIRETIME #"],
        _ => &["GET #", "PEXPIRETIME #"],
    }
}

/// Formats the replies of [`reads`]. The order of members and fields is unspecified.
fn describe(kind: &str, replies: impl Iterator<Item = Value>) -> Result<String> {
    let mut parts = Vec::new();
    for reply in replies {
        ensure!(!matches!(reply, Value::Error(_)), "{}", text(&reply));
        if let (Value::Array(items), "set" | "hash") = (&reply, kind) {
            let elements = items.chunks(if kind == "hash" { 2 } else { 1 });
            parts.extend(elements.map(|element| show(&Value::Array(element.into()))));
            parts.sort();
        } else {
            parts.push(show(&reply));
        }
    }
    Ok(format!("{kind} {}", parts.join(" ")))
}

/// Fails with the first difference.
pub(super) fn check_equal(expected: &Content, found: &Content) -> Result<()> {
    match expected.keys().chain(found.keys()).find(|key| expected.get(key) != found.get(key)) {
        Some(key) => bail!("{key:?} is {:?}, not {:?}", found.get(key), expected.get(key)),
        None => Ok(()),
    }
}
