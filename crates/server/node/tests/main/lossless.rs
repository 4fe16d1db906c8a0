//! Lossless mode in a replica set: server 0 is the primary, server 1 its replica, and servers 2
//! to 4 are the witnesses. Server 5 is outside the deployment, unless a test has two replicas.

mod administration;
mod comparison;
mod copies;
mod counterexamples;
mod flights;
mod replica_reads;
mod replies;
mod roles;
mod search;

use crate::deployment::{Client, Deployment, ip, line, show};
use config::Config;
use machine::Span;

const WITNESSES: [usize; 3] = [2, 3, 4];

fn set(config: &mut Config, name: &str, value: &str) {
    config.apply(name, &[value]).expect("a valid directive");
}

/// Declares the witnesses and these servers with data as a deployment.
fn declare(config: &mut Config, copies: &[usize]) {
    let is_own = |server: &usize| config.bind == ip(*server).to_string();
    let (witness, copy) = (WITNESSES.iter().position(is_own), copies.iter().position(is_own));
    let Some(host) = witness.or(copy) else { return };
    let peers = WITNESSES.iter().chain(copies).map(|server| format!("{}:6379", ip(*server)));
    set(config, "deployment-name", "shop");
    set(config, "deployment-peers", &Vec::from_iter(peers).join(" "));
    set(config, "deployment-replicas", &(copies.len() - 1).to_string());
    set(config, "deployment-witness-only", if witness.is_some() { "yes" } else { "no" });
    // On three hosts, the manager chooses the first three peers as witnesses.
    set(config, "deployment-host", &format!("host{host}"));
}

/// Two copies with the default persistence.
fn durable(config: &mut Config) {
    declare(config, &[0, 1]);
}

/// Two copies that only a clean shutdown saves.
fn volatile(config: &mut Config) {
    durable(config);
    without_persistence(config);
}

fn without_persistence(config: &mut Config) {
    set(config, "appendonly", "no");
    set(config, "lossless-auto-takeover", "no");
}

/// A lossless shard with the key `old`.
fn shard(adjust: fn(&mut Config)) -> Deployment {
    let mut d = Deployment::loaded(1, 6, adjust);
    d.wait(0, "lossless", "ok");
    d.wait(1, "lossless_in_sync", "1");
    d.wait(0, "deployment_state", "ok");
    assert_eq!(d.ask(0, "SET old 1"), "OK");
    d
}

/// Has server 5 as a second replica.
fn with_two_replicas() -> Deployment {
    shard(|config| {
        declare(config, &[0, 1, 5]);
        without_persistence(config);
    })
}

/// Keeps the replica from replacing its primary.
fn prevent_failover(d: &mut Deployment) {
    assert_eq!(d.ask(1, "CONFIG SET replica-priority 0"), "OK");
}

fn assert_serves(d: &mut Deployment, server: usize, command: &str, reply: &str) {
    d.wait(server, "lossless_serving", "1");
    assert_eq!(d.ask(server, command), reply);
}

/// Sends commands on a new connection, and lets a few round trips pass.
fn send(d: &mut Deployment, server: usize, commands: &[&str]) -> Client {
    let client = d.client(server);
    client.borrow_mut().outgoing.extend(commands.iter().map(|command| line(command)));
    d.world.run_for(Span::millis(100));
    client
}

fn replies(client: &Client) -> Vec<String> {
    client.borrow().replies.iter().map(show).collect()
}

fn cut(d: &mut Deployment, server: usize, from: &[usize]) {
    for other in from {
        d.world.cut(d.hosts[server], d.hosts[*other]);
    }
}

fn assert_error(d: &mut Deployment, server: usize, command: &str, part: &str) {
    let reply = d.ask(server, command);
    assert!(reply.starts_with('-') && reply.contains(part), "{command}: {reply}");
}
