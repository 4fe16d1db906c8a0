//! `call` and `set-timeout`: send one command to every node.

use super::arguments::{Only, WRONG_COUNT, address};
use super::{Context, inspect};
use crate::cluster::error::{Error, Result};
use client::reply::write_raw;
use serde::Serialize;
use std::time::Duration;
use wire::number::leading;

/// A command may take long; that is for the operator to judge.
const CALL_TIMEOUT: Duration = Duration::from_secs(3600);

/// An element of the output of `call --cluster-json`.
#[derive(Serialize)]
struct ReplyJson {
    node: String,
    /// `None` in a dry run.
    reply: Option<String>,
}

/// The output of `set-timeout --cluster-json`.
#[derive(Serialize)]
struct TimeoutJson {
    set: usize,
    failed: usize,
}

/// Sends a command to all nodes, to all primaries or to all replicas.
pub(super) fn call(cx: &mut Context<'_>, words: &[String]) -> Result<bool> {
    let [seed, command @ ..] = words else { return Err(WRONG_COUNT.into()) };
    if command.is_empty() {
        return Err(WRONG_COUNT.into());
    }
    let topology = cx.session.topology(&address(seed)?)?;
    inspect::show_unreachable(cx, &topology);
    cx.console.line(format!(">>> Calling {}", command.join(" ")));
    let words: Vec<&[u8]> = command.iter().map(|word| word.as_bytes()).collect();
    let mut replies = Vec::new();
    for node in topology.nodes() {
        let wanted = match cx.options.only {
            None => true,
            Some(Only::Primaries) => node.is_primary(),
            Some(Only::Replicas) => !node.is_primary(),
        };
        if !wanted {
            continue;
        }
        if cx.options.output.dry_run {
            cx.console.line(format!("    {node}: {}", command.join(" ")));
            replies.push(ReplyJson { node: node.to_string(), reply: None });
            continue;
        }
        let mut reply = Vec::new();
        match cx.session.call_for_data(&node.address(), &words, Some(CALL_TIMEOUT)) {
            Ok(value) => write_raw(&value, b"\n", &mut reply).expect("writing to memory"),
            Err(_) => reply.extend_from_slice(b"Failed!"),
        }
        cx.console.bytes(&[node.to_string().as_bytes(), b": ", &reply, b"\n"].concat());
        let reply = Some(String::from_utf8_lossy(&reply).into_owned());
        replies.push(ReplyJson { node: node.to_string(), reply });
    }
    cx.result(|| replies);
    Ok(true)
}

/// Sets `cluster-node-timeout` on all nodes and rewrites their configuration files.
pub(super) fn set_timeout(cx: &mut Context<'_>, [seed, timeout]: [&str; 2]) -> Result<bool> {
    let number = leading(timeout.as_bytes()).value;
    if number < 100 {
        return Err(Error::from(
            "Setting a node timeout of less than 100 milliseconds is a bad idea.",
        ));
    }
    let topology = cx.session.topology(&address(seed)?)?;
    inspect::show_unreachable(cx, &topology);
    cx.console.line(">>> Reconfiguring node timeout in every cluster node...");
    let (mut done, mut failed) = (0, 0);
    for node in topology.nodes() {
        if cx.options.output.dry_run {
            cx.console.line(format!("    {node}: CONFIG SET cluster-node-timeout {number}"));
            continue;
        }
        let set = ["CONFIG", "SET", "cluster-node-timeout", &number.to_string()];
        let session = &mut cx.session;
        let result = session.query_text(&node.address(), &set);
        match result.and_then(|_| session.query_text(&node.address(), &["CONFIG", "REWRITE"])) {
            Ok(_) => {
                done += 1;
                cx.console.line(format!("*** New timeout set for {node}"));
            }
            Err(error) => {
                failed += 1;
                let error = match error {
                    Error::Request(error) => error.cause(),
                    other => other.to_string(),
                };
                cx.console.line(format!("ERR setting node-timeout for {node}: {error}"));
            }
        }
    }
    if !cx.options.output.dry_run {
        cx.console.line(format!(">>> New node timeout set. {done} OK, {failed} ERR."));
    }
    cx.result(|| TimeoutJson { set: done, failed });
    Ok(true)
}
