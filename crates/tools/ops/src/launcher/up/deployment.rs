//! Servers with the `deployment-*` directives, which form a replica set or a cluster by themselves.

use super::access::Access;
use super::process::Process;
use super::{HOST, START};
use client::reply::info_field;
use client::wait_until;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

/// `deployment-name`.
pub(super) const NAME: &str = "local";

/// The directives of each server, for a deployment on these ports.
pub(super) fn directives(name: &str, ports: Range<u16>) -> Vec<String> {
    let peers = Vec::from_iter(ports.map(|port| format!("{HOST}:{port}"))).join(" ");
    let identity = ["--deployment-name", name, "--deployment-peers", &peers];
    identity.map(String::from).into()
}

/// Waits until the manager has nothing left to do.
pub(super) fn wait_until_ready(
    servers: &mut [Process],
    access: &Access,
    stop: &AtomicBool,
) -> Result<(), String> {
    let (mut dead, mut step) = (None, None);
    wait_until(START, || {
        dead = servers.iter_mut().find_map(Process::exit_reason);
        step = servers.iter().find_map(|server| next_step(server, access));
        dead.is_some() || stop.load(Ordering::Relaxed) || step.is_none()
    });
    let unfinished = step.map(|step| format!("the deployment is not ready: {step}"));
    dead.or(unfinished).map_or(Ok(()), Err)
}

/// What a server waits for, unless it is ready.
fn next_step(server: &Process, access: &Access) -> Option<String> {
    let connection = server.connect(&access.connector);
    match connection.and_then(|mut link| link.query_text(&["INFO", "deployment"])) {
        Ok(info) if info_field(&info, "deployment_ready") == Some("1") => {
            info_field(&info, "deployment_step").map(String::from)
        }
        Ok(info) => Some(info_field(&info, "deployment_step").unwrap_or_default().into()),
        Err(error) => Some(error.to_string()),
    }
}
