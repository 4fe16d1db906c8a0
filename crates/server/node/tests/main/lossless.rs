//! Lossless mode outside a cluster: server 0 is the primary, server 1 its replica, and servers 2
//! to 4 are the witnesses.

mod administration;
mod copies;
mod replies;
mod roles;

use crate::deployment::{Client, Deployment, ip, line, show, with_replica};
use machine::Span;
use node::config::Config;

const WITNESSES: [usize; 3] = [2, 3, 4];

fn addresses(servers: &[usize]) -> String {
    servers.iter().map(|server| format!("{}:6379", ip(*server))).collect::<Vec<_>>().join("\t")
}

fn enable(witnesses: &[usize]) -> String {
    format!("CONFIG SET lossless yes lossless-witnesses {}", addresses(witnesses))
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
    let mut d = Deployment::loaded(1, 7, adjust);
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
    for other in from {
        d.world.cut(d.hosts[server], d.hosts[*other]);
    }
}

fn assert_error(d: &mut Deployment, server: usize, command: &str, part: &str) {
    let reply = d.ask(server, command);
    assert!(reply.starts_with('-') && reply.contains(part), "{command}: {reply}");
}
