//! Invariant: once writes stop, replicas have their primary's stream entries, groups and pending
//! entries.

use super::blocked_readers::eventually;
use crate::deployment::{Deployment, Outcome};
use crate::streams::{GROUPS, items, key};
use sim::local_client::show;
use wire::value::Value;

/// Where XPENDING says how long an entry has been idle, which is by each server's own clock.
const IDLE: usize = 2;

/// Compares all streams.
pub(crate) fn streams_are_equal(deployment: &mut Deployment) -> Outcome<()> {
    (0..deployment.streams.len())
        .try_for_each(|stream| eventually(deployment, stream, compare).map(drop))
}

fn compare(deployment: &mut Deployment, stream: usize, primary: usize) -> Outcome<()> {
    let theirs = content(deployment, stream, primary)?;
    for replica in deployment.replicas(primary) {
        deployment.expect_ok(replica, "READONLY")?;
        let ours = content(deployment, stream, replica)?;
        let mut pairs = (0..ours.len().max(theirs.len())).map(|at| (ours.get(at), theirs.get(at)));
        if let Some((ours, theirs)) = pairs.find(|(ours, theirs)| ours != theirs) {
            return Err(format!("replica {replica} has {ours:?}, primary {primary} {theirs:?}"));
        }
    }
    Ok(())
}

/// A line for each entry, group and pending entry.
fn content(deployment: &mut Deployment, stream: usize, server: usize) -> Outcome<Vec<String>> {
    let (key, mut lines) = (key(stream), Vec::new());
    for words in [format!("XRANGE {key} - +"), format!("XINFO GROUPS {key}")] {
        lines.extend(items(&deployment.expect_reply(server, &words)?).iter().map(line));
    }
    for group in GROUPS {
        let pending =
            deployment.expect_reply(server, &format!("XPENDING {key} {group} - + 100000"))?;
        for entry in items(&pending) {
            let mut fields = items(entry).to_vec();
            fields.remove(IDLE);
            lines.push(format!("pending in {group}: {}", line(&Value::Array(fields))));
        }
    }
    Ok(lines)
}

fn line(value: &Value) -> String {
    match value {
        Value::Array(parts) => parts.iter().map(line).collect::<Vec<_>>().join(" "),
        other => show(other),
    }
}
