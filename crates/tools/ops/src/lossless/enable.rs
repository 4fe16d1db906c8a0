//! `holdfast lossless enable`: declares running servers as a deployment, and waits for its manager.

mod prerequisites;

use crate::lossless::conversion::{Conversion, declared_name, names};
use crate::lossless::declaration::{Declaration, ServerCounts, peer_address};
use crate::lossless::error::{Error, Result};
use client::info::Info;
use client::{Address, Credentials, address, wait_until};
use std::time::{Duration, Instant};
use survey::lossless::Status;
use survey::{Kind, Node, Role, name};

/// `deployment-name`, unless the operator or the Sentinels give one.
const DEFAULT_NAME: &str = "holdfast";
/// Until then, the servers may describe peers that did not have the declaration yet.
const QUIET_TIME: Duration = Duration::from_secs(2);
/// The persistence of a deployment. A `redis.conf` states other values, which would win over these
/// defaults.
const PERSISTENCE: [(&str, &str); 3] =
    [("appendonly", "yes"), ("appendfsync", "always"), ("no-appendfsync-on-rewrite", "no")];

/// A part of the error with which CONFIG SET refuses a port that another process has.
const PORT_IN_USE: &str = "already in use";

/// What the operator has specified for [`Conversion::enable`].
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// `deployment-name`.
    pub name: Option<String>,
    /// Servers that may be witnesses. Those that are not in a shard join without getting data.
    pub witnesses: Vec<Address>,
    /// What the servers send to each other before they try their replication credentials.
    pub credentials: Option<Credentials>,
    /// The `proxy-port` of the first server on each host.
    pub proxy_port: Option<u16>,
}

/// Parses addresses that are separated by commas or spaces.
///
/// # Errors
/// An address is invalid.
pub fn parse_witnesses(text: &str) -> Result<Vec<Address>, String> {
    let words = text.split([',', ' ']).filter(|word| !word.is_empty());
    words.map(address::parse).collect::<Result<_, _>>().map_err(|error| error.to_string())
}

impl Conversion<'_> {
    /// Turns the servers into a deployment, or adds to their deployment those that are not in it.
    /// Returns once all copies are in sync.
    ///
    /// # Errors
    /// The servers cannot form a deployment, or a step has failed.
    pub fn enable(&self, settings: &Settings) -> Result<()> {
        let mut servers = self.servers()?;
        prerequisites::check(self, &mut servers)?;
        let witnesses = prerequisites::further_witnesses(self, &servers, &settings.witnesses)?;
        let declaration = self.declaration(&servers, &witnesses, settings)?;
        servers.extend(&witnesses);
        prerequisites::check_permissions(self, &servers, settings.credentials.as_ref())?;
        if let Some(credentials) = &settings.credentials {
            self.set_credentials(&servers, credentials)?;
        }
        let changed = self
            .declare(&declaration, &servers, &witnesses)
            .and_then(|()| self.wait_for_manager(&servers))
            .and_then(|()| self.open_proxy_ports(&servers, settings.proxy_port));
        // What has been changed is saved even if a later step has failed.
        let saved = self.save(&servers).map(|unsaved| self.warn_of_unsaved(&unsaved, &declaration));
        let has_proxy_ports = changed?;
        saved?;
        self.warn_of_chained(&servers);
        if self.deployment.kind == Kind::Sentinel {
            (self.report)(&format!(
                "The servers now answer Sentinel clients for '{}' too. Point the clients to {}, \
                 and then stop the Sentinels.",
                declaration.name,
                declaration.peers.join(", ")
            ));
        } else if self.deployment.kind == Kind::Replication
            && self.declared_name().is_none()
            && !has_proxy_ports
        {
            (self.report)(
                "The servers now replace a lost primary by themselves, so clients need a proxy \
                 port (see --proxy-port) or Sentinel support to find the primary.",
            );
        }
        Ok(())
    }

    /// The declaration that has all these servers. One that exists is only ever extended.
    fn declaration(
        &self,
        servers: &[&Node],
        witnesses: &[Node],
        settings: &Settings,
    ) -> Result<Declaration> {
        let deployment = &self.deployment;
        let mut existing = Vec::new();
        for node in servers.iter().filter(|node| declared_name(node).is_some()) {
            existing.push(Declaration::read(&self.access.servers, node)?);
        }
        // An interrupted run has given some servers the longer list.
        let existing = existing.into_iter().max_by_key(|declaration| declaration.peers.len());
        let replica_counts =
            deployment.serving().map(|shard| deployment.lossless_replicas(shard).len());
        let counts = ServerCounts {
            shards: deployment.serving().count(),
            with_data: servers.len(),
            most_replicas: replica_counts.max().unwrap_or(0),
            witnesses_only: witnesses.len(),
        };
        let is_new = |node: &&Node| declared_name(node).is_none();
        let mut declaration = match existing {
            Some(existing) if servers.iter().any(is_new) => {
                let replicas = counts.replicas().unwrap_or(existing.replicas);
                Declaration { replicas: replicas.max(existing.replicas), ..existing }
            }
            Some(existing) => existing,
            None => Declaration {
                name: self.new_name(settings).into(),
                peers: Vec::new(),
                shards: counts.shards,
                replicas: counts.replicas()?,
            },
        };
        if settings.name.as_ref().is_some_and(|name| *name != declaration.name) {
            let name = &declaration.name;
            return Err(Error::Refused(format!(
                "Clients know these servers by the name '{name}'. Omit --name. To rename a \
                 deployment, change deployment-name on all its servers."
            )));
        }
        for node in servers.iter().copied().chain(witnesses).filter(is_new) {
            declaration.add_peer(deployment, node);
        }
        Ok(declaration)
    }

    /// Sentinel clients ask the servers for the name by which the Sentinels know the primary.
    fn new_name<'s>(&'s self, settings: &'s Settings) -> &'s str {
        match self.deployment.kind {
            Kind::Sentinel => &self.deployment.shards[0].name,
            _ => settings.name.as_deref().unwrap_or(DEFAULT_NAME),
        }
    }

    /// Sends the declaration to all servers, unless all have one.
    fn declare(
        &self,
        declaration: &Declaration,
        servers: &[&Node],
        witnesses: &[Node],
    ) -> Result<()> {
        let (members, new): (Vec<&Node>, Vec<&Node>) =
            servers.iter().partition(|node| declared_name(node).is_some());
        if new.is_empty() {
            return Ok(());
        }
        (self.report)(&format!("Adding {} to the deployment '{}'", names(&new), declaration.name));
        // While a new server is left, a repeated run sends the declaration to all again.
        for node in members.into_iter().chain(new) {
            let mut directives = declaration.directives();
            if declared_name(node).is_none() {
                directives.extend(PERSISTENCE.map(|(name, value)| (name, value.into())));
            }
            if witnesses.iter().any(|witness| witness.address == node.address) {
                directives.push(("deployment-witness-only", "yes".into()));
            }
            let pairs = directives.iter().map(|(name, value)| (*name, value.as_bytes()));
            self.set(node, &Vec::from_iter(pairs))?;
        }
        Ok(())
    }

    fn set_credentials(&self, servers: &[&Node], credentials: &Credentials) -> Result<()> {
        let pairs = [
            ("lossless-witness-user", credentials.user.as_deref().unwrap_or_default()),
            ("lossless-witness-password", &credentials.password),
        ];
        Ok(servers.iter().try_for_each(|node| self.set(node, &pairs))?)
    }

    /// Reports the manager's steps until it has none left.
    fn wait_for_manager(&self, servers: &[&Node]) -> Result<()> {
        let (began, mut step, mut shown) = (Instant::now(), None, Vec::new());
        wait_until(self.timeout, || {
            step = servers.iter().find_map(|node| self.next_step(node));
            let is_new = |text: &&String| began.elapsed() > QUIET_TIME && !shown.contains(*text);
            if let Some(text) = step.as_ref().filter(is_new) {
                (self.report)(text);
                shown.push(text.clone());
            }
            step.is_none()
        });
        step.map_or(Ok(()), |step| {
            Err(Error::Incomplete(format!("The deployment is not ready: {step}")))
        })
    }

    /// What a server is waiting for, unless it has its final role.
    fn next_step(&self, node: &Node) -> Option<String> {
        let words = ["INFO", "deployment", "replication"];
        let info = match self.access.servers.query_text(node.endpoint(), &words) {
            Ok(text) => Info(text),
            Err(error) => return Some(error.to_string()),
        };
        if let Some(step) = info.field("deployment_step") {
            return Some(step.into());
        }
        let is_sentinel = |address: &Address| {
            let index = self.deployment.find(address);
            index.is_some_and(|index| self.deployment.nodes[index].role == Role::Sentinel)
        };
        let is_settled = |status: Status| {
            status.is_in_sync
                && !status.is_changing
                && !status.witness_addresses().iter().any(is_sentinel)
        };
        let has_role = info.field("deployment_ready") == Some("1")
            && (info.field("deployment_role") == Some("spare")
                || Status::read(&info).is_some_and(is_settled));
        (!has_role).then(|| format!("Waiting for {} to be in sync", node.name()))
    }

    /// Servers that share a host get consecutive ports. A server keeps a `proxy-port` that it has.
    /// Returns whether any server has one now.
    fn open_proxy_ports(&self, servers: &[&Node], first: Option<u16>) -> Result<bool> {
        let mut addresses = Vec::new();
        for node in servers {
            let is_earlier =
                |other: &&&Node| other.host == node.host && other.address.1 < node.address.1;
            let rank = servers.iter().filter(is_earlier).count() as u64;
            let configured = node.reading().and_then(|own| own.config.number("proxy-port"));
            let configured = configured.filter(|port| *port != 0);
            let requested = first.map(|first| u64::from(first) + rank);
            let Some(port) = configured.or(requested) else { continue };
            if let Some(requested) = requested.filter(|requested| *requested != port) {
                self.warn(&format!(
                    "{} keeps its proxy port {port}. To use {requested}, change proxy-port in its \
                     configuration and restart it.",
                    node.name()
                ));
            }
            // A `proxy-port` has had no effect on a server outside a cluster and a deployment.
            match self.set(node, &[("proxy-port", port.to_string().as_bytes())]) {
                Err(refusal) if refusal.to_string().contains(PORT_IN_USE) => {
                    return Err(Error::Refused(format!(
                        "The deployment is ready, but proxy port {port} cannot be opened on \
                         {refusal}. Free that port or choose another with --proxy-port, and run \
                         the command again."
                    )));
                }
                result => result?,
            }
            let host = peer_address(&self.deployment, node).0.clone();
            addresses.push(name(&(host, port as u16)));
        }
        if !addresses.is_empty() {
            (self.report)(&format!("Proxy ports: {}", addresses.join(" ")));
        }
        Ok(!addresses.is_empty())
    }

    /// Names the replicas of replicas, which a failover makes of those outside the deployment.
    fn warn_of_chained(&self, servers: &[&Node]) {
        let nodes = &self.deployment.nodes;
        for shard in self.deployment.serving() {
            for node in shard.replicas.iter().map(|index| &nodes[*index]) {
                let is_chained = node.primary.is_some_and(|primary| primary != shard.primary);
                if is_chained && servers.iter().all(|server| server.address != node.address) {
                    self.warn(&format!(
                        "{} has not been added, because it replicates from another replica. To add \
                         it, make it a replica of {} and run this command again.",
                        node.name(),
                        nodes[shard.primary].name()
                    ));
                }
            }
        }
    }

    fn warn_of_unsaved(&self, unsaved: &[&Node], declaration: &Declaration) {
        if unsaved.is_empty() {
            return;
        }
        let option = |(name, value): &(&str, String)| format!("--{name} '{value}'");
        let options = Vec::from_iter(declaration.directives().iter().map(option)).join(" ");
        self.warn(&format!(
            "The configuration of {} cannot be saved. Such a server stays in the deployment only \
             while it keeps its directory, so add these directives to its configuration: {options}",
            names(unsaved)
        ));
    }
}
