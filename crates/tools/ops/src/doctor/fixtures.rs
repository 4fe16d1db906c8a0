//! Builds deployments from invented readings, for tests.

use client::Address;
use std::sync::Arc;
use survey::record::Record;
use survey::topology::{self, Samples};
use survey::{Deployment, Group, Reading};

pub(crate) fn at(address: &str) -> Address {
    client::address::parse(address).unwrap()
}

/// Parses `name=value name=value`.
fn record(fields: &str) -> Record {
    let pairs = fields.split_whitespace().map(|pair| pair.split_once('=').unwrap());
    Record(pairs.map(|(name, value)| (name.into(), value.into())).collect())
}

#[derive(Clone, Default)]
pub(crate) struct Fixture(Samples);

impl Fixture {
    /// A cluster of nodes, each with its slots or the address of its primary. IDs are addresses.
    pub(crate) fn cluster(nodes: &[(&str, &str)]) -> Self {
        let is_address = |owned: &&str| owned.contains(':') && !owned.contains('[');
        nodes.iter().fold(Fixture::default(), |fixture, (own, owned)| {
            let line = |(address, owned): &(&str, &str)| {
                let start = format!(
                    "{address} {address}@1 {}",
                    if address == own { "myself," } else { "" }
                );
                if is_address(owned) {
                    format!("{start}slave {owned} 0 0 1 connected\n")
                } else {
                    format!("{start}master - 0 0 1 connected {owned}\n")
                }
            };
            let (primary, lines) =
                (Some(*owned).filter(is_address), nodes.iter().map(line).collect());
            fixture.server(own, primary).change(own, |reading| reading.cluster_nodes = lines)
        })
    }

    /// Adds a primary, or a replica that is in sync.
    pub(crate) fn server(self, address: &str, primary: Option<&str>) -> Self {
        let role = primary.map(at).map_or(String::from("role:master"), |(host, port)| {
            format!("role:slave\nmaster_host:{host}\nmaster_port:{port}\nmaster_link_status:up")
        });
        self.info(address, &role)
    }

    /// Adds a Sentinel that monitors `db`.
    pub(crate) fn sentinel(
        self,
        address: &str,
        primary: &str,
        replicas: &[&str],
        others: &[&str],
        quorum: usize,
    ) -> Self {
        let (ip, port) = at(primary);
        let group = Group {
            primary: record(&format!("name=db ip={ip} port={port} quorum={quorum}")),
            replicas: replicas.iter().copied().map(at).collect(),
            sentinels: others.iter().copied().filter(|other| *other != address).map(at).collect(),
        };
        self.info(address, "redis_mode:sentinel")
            .change(address, |reading| reading.groups.push(group))
    }

    /// Adds INFO lines, which override earlier ones.
    pub(crate) fn info(self, address: &str, lines: &str) -> Self {
        self.change(address, |reading| reading.info.0.insert_str(0, &format!("{lines}\n")))
    }

    pub(crate) fn config(self, address: &str, fields: &str) -> Self {
        self.change(address, |reading| reading.config = record(fields))
    }

    pub(crate) fn event(self, address: &str, fields: &str) -> Self {
        self.change(address, |reading| reading.events.get_or_insert_default().push(record(fields)))
    }

    pub(crate) fn change(mut self, address: &str, change: impl FnOnce(&mut Reading)) -> Self {
        change(Arc::make_mut(
            self.0.entry(at(address)).or_default().latest.get_or_insert_default(),
        ));
        self
    }

    /// Lets the host name of an address resolve to this IP address.
    pub(crate) fn resolved(mut self, address: &str, ip: &str) -> Self {
        self.0.entry(at(address)).or_default().ip = Some(ip.parse().unwrap());
        self
    }

    pub(crate) fn down(mut self, address: &str) -> Self {
        self.0.entry(at(address)).or_default().error = Some(String::from("Connection refused"));
        self
    }

    pub(crate) fn assemble(&self, seed: &str) -> Deployment {
        topology::assemble(&at(seed), &self.0)
    }
}
