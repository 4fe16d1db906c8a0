//! The roles of a primary and its replicas, as `up` shows them.

use super::HOST;
use super::process::Process;
use client::Connector;
use std::collections::BTreeMap;
use std::fmt;
use wire::value::Value;

/// The role that a server reports.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Primary,
    ReplicaOf(u16),
}

impl Role {
    /// From the answer to ROLE.
    fn read(answer: &Value) -> Option<Self> {
        let Value::Array(words) = answer else { return None };
        match words.first()?.as_bytes()? {
            b"master" => Some(Role::Primary),
            _ => match words.get(2)? {
                Value::Integer(port) => Some(Role::ReplicaOf(u16::try_from(*port).ok()?)),
                _ => None,
            },
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Role::Primary => out.write_str("a primary"),
            Role::ReplicaOf(port) => write!(out, "a replica of {port}"),
        }
    }
}

/// The last known role of each server, by port.
#[derive(Default)]
pub(super) struct Roles(BTreeMap<u16, Role>);

impl Roles {
    /// Asks the servers. Returns a message for each whose role has changed.
    pub(super) fn update(&mut self, servers: &[Process], connector: &Connector) -> Vec<String> {
        let ask = |node: &Process| {
            Some((node.port, Role::read(&connector.query((HOST, node.port), &["ROLE"]).ok()?)?))
        };
        let roles = servers.iter().filter_map(ask);
        let changed = roles.filter(|(port, role)| self.0.insert(*port, *role) != Some(*role));
        changed.map(|(port, role)| format!("{HOST}:{port} is {role}")).collect()
    }

    /// Prints a table of the servers and Sentinels.
    pub(super) fn print(&self, servers: &[Process], sentinels: &[Process]) {
        println!("\n{:<17} {:<8} {:<11} pid", "address", "role", "replica of");
        let line = |node: &Process, role: &str, of: &str| {
            println!("{:<17} {role:<8} {of:<11} {}", format!("{HOST}:{}", node.port), node.pid());
        };
        for node in servers {
            match self.0.get(&node.port) {
                Some(Role::Primary) => line(node, "primary", "-"),
                Some(Role::ReplicaOf(port)) => line(node, "replica", &port.to_string()),
                None => line(node, "-", "-"),
            }
        }
        for node in sentinels {
            line(node, "Sentinel", "-");
        }
        println!();
    }
}
