//! Compares the datasets of servers: every key of every database, with type, value and expiry.

use super::writer::{self, touches};
use anyhow::{Context, Result, bail, ensure};
use std::collections::BTreeMap;
use testkit::client::show;
use testkit::connection::{Address, Connection, text};
use testkit::try_wait_until;
use wire::value::Value;

/// The number of databases that are read.
pub(super) const DATABASES: u64 = 3;

/// By database and key: the type, the elements of the value, and the expiry time.
pub(super) type Content = BTreeMap<(u64, String), Vec<String>>;

/// Expires the short-lived keys, waits for equal replication offsets, and compares. Writes must be
/// paused. Returns the number of keys.
pub(super) fn check(primary: Address, replicas: &[Address]) -> Result<usize> {
    let mut connection = Connection::open(primary)?;
    let touches: Vec<String> = touches().collect();
    for db in 0..writer::DATABASES {
        connection.ask(&format!("SELECT {db}"))?;
        try_wait_until("short-lived keys are gone", || {
            Ok(connection.pipeline(&touches)?.iter().all(|reply| *reply == Value::Null))
        })?;
    }
    settled(primary, replicas)
}

/// Like [`check`], for datasets without short-lived keys.
pub(super) fn settled(primary: Address, replicas: &[Address]) -> Result<usize> {
    let offset = |at: Address| Connection::open(at)?.info("master_repl_offset");
    for replica in replicas {
        try_wait_until("the offsets are equal", || Ok(offset(primary)? == offset(*replica)?))?;
    }
    let wanted = content(&mut Connection::open(primary)?)?;
    for replica in replicas {
        let found = content(&mut Connection::open(*replica)?)?;
        check_equal(&wanted, &found).with_context(|| format!("the replica {replica:?}"))?;
    }
    Ok(wanted.len())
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
fn describe(kind: &str, replies: impl Iterator<Item = Value>) -> Result<Vec<String>> {
    let mut parts = vec![kind.to_string()];
    for reply in replies {
        ensure!(!matches!(reply, Value::Error(_)), "{}", text(&reply));
        let items = if let Value::Array(items) = reply { items } else { vec![reply] };
        let elements = items.chunks(if kind == "hash" { 2 } else { 1 });
        let join = |element: &[Value]| Vec::from_iter(element.iter().map(show)).join(" ");
        let mut elements: Vec<String> = elements.map(join).collect();
        if matches!(kind, "set" | "hash") {
            elements.sort();
        }
        parts.extend(elements);
    }
    Ok(parts)
}

/// Fails with the first key that differs, and the ends of its values.
pub(super) fn check_equal(expected: &Content, found: &Content) -> Result<()> {
    let mut keys = expected.keys().chain(found.keys());
    let Some(key) = keys.find(|key| expected.get(key) != found.get(key)) else { return Ok(()) };
    let [expected, found] = [expected, found].map(|content| {
        let value = format!("{:?}", content.get(key));
        value.chars().skip(value.len().saturating_sub(300)).collect::<String>()
    });
    bail!("{key:?} is {found}, not {expected}")
}
