//! Lossless mode outside a cluster: server 0 is the primary, server 1 its replica, and servers 2
//! to 4 are the witnesses.

mod administration;
mod copies;
mod replies;
mod roles;

use crate::deployment::{Deployment, ip, line, show};
use machine::Span;
use node::config::Config;
use sim::local_client::ClientQueue;
use std::cell::RefCell;
use std::rc::Rc;

const WITNESSES: [usize; 3] = [2, 3, 4];

type Client = Rc<RefCell<ClientQueue>>;

fn addresses(servers: &[usize]) -> String {
    servers.iter().map(|it| format!("{}:6379", ip(*it))).collect::<Vec<_>>().join("\t")
}

fn enable(witnesses: &[usize]) -> String {
    format!("CONFIG SET lossless yes lossless-witnesses {}", addresses(witnesses))
}

/// Server 1 is configured as the replica, so that it stays one across restarts.
fn with_replica(config: &mut Config) {
    if config.bind == ip(1).to_string() {
        config.replicaof = format!("{} 6379", ip(0));
    }
}

/// Server 0 has the lossless directives, so that it finds its shard without a state file.
fn configured(config: &mut Config) {
    with_replica(config);
    config.lossless.witnesses = addresses(&WITNESSES);
    config.lossless.on = config.bind == ip(0).to_string();
}

fn durable(config: &mut Config) {
    with_replica(config);
    (config.aof.on, config.aof.fsync) = (true, "always".into());
}

/// A lossless shard with the key `old`.
fn shard(adjust: fn(&mut Config)) -> Deployment {
    let mut d = Deployment::with(1, 6, adjust);
    (0..6).for_each(|server| d.wait(server, "loading", "0"));
    d.wait(1, "master_link_status", "up");
    assert_eq!(d.ask(0, &enable(&WITNESSES)), "OK");
    d.wait(0, "lossless", "ok");
    d.wait(1, "lossless_in_sync", "1");
    assert_eq!(d.ask(0, "SET old 1"), "OK");
    d
}

/// Adds server 5 as a second replica.
fn with_two_replicas() -> Deployment {
    let mut d = shard(with_replica);
    d.attach(5, 0);
    d.wait(5, "lossless_in_sync", "1");
    d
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
    from.iter().for_each(|other| d.world.cut(d.hosts[server], d.hosts[*other]));
}

fn assert_error(d: &mut Deployment, server: usize, command: &str, part: &str) {
    let reply = d.ask(server, command);
    assert!(reply.starts_with('-') && reply.contains(part), "{command}: {reply}");
}
