//! Which servers a group has. One server can be known by several names and addresses: its run ID
//! decides whether two entries are the same server.

use crate::address::Address;
use crate::dns::DnsCache;
use crate::events::Subject;
use crate::group::{Group, Member};
use crate::sentinel::Sentinel;
use crate::server::{Role, Server};
use machine::{Instant, Level, Out};

impl Sentinel {
    /// Adds the replicas that the primary has listed in INFO. A host name waits for its address.
    pub(crate) fn discover_replicas(&mut self, group: &mut Group, now: Instant, out: &mut Out) {
        let info = &group.primary.info;
        // A deployment may have elected another primary before this Sentinel knew any replica.
        let elected = info.primary.iter().filter(|_| info.lossless.is_some());
        let elected = elected.map(|primary| (primary.host.clone(), primary.port));
        for (host, port) in Vec::from_iter(info.replicas.iter().cloned().chain(elected)) {
            if Address::accept(&host, port, self.settings.resolve_names).is_none() {
                continue;
            }
            let address = self.connections.names.locate(&host, port, group);
            if address.ip.is_empty() {
                continue;
            }
            let mut replicas = group.replicas.values_mut();
            if let Some(known) = replicas.find(|server| server.address.is_same(&address)) {
                // sentinel.conf may hold the IP address only, and the name outlasts it.
                if !known.address.is_hostname() {
                    known.address.host = host;
                }
            } else if let Some(key) = group.add_replica(address, now) {
                let member = Member::Replica(key);
                self.event(Level::Notice, "+slave", group, Subject::Server(&member), "", out);
                self.state.save();
            }
        }
    }

    /// Looks up the host names in a server's INFO.
    pub(crate) fn look_up_reported(&mut self, server: &Server, now: Instant, out: &mut Out) {
        if !self.settings.resolve_names {
            return;
        }
        let replicas = server.info.replicas.iter().map(|(host, _)| host);
        for host in replicas.chain(server.info.primary.iter().map(|primary| &primary.host)) {
            self.connections.names.refresh(host, now, out);
        }
    }

    /// Gives the `master_host` of every replica its IP address.
    pub(crate) fn locate_upstreams(&self, group: &mut Group) {
        let locate = |at: &Address| self.connections.names.locate(&at.host, at.port, group);
        let located: Vec<Option<Address>> =
            group.servers().map(|server| server.info.primary.as_ref().map(locate)).collect();
        for (server, upstream) in group.servers_mut().zip(located) {
            server.info.primary = upstream;
        }
    }

    /// Removes replica entries that are another entry's server under a second address.
    pub(crate) fn merge_duplicates(&mut self, group: &mut Group, out: &mut Out) {
        while let Some((key, kept)) = find_duplicate(group, &self.connections.names) {
            let Some(mut server) = group.replicas.remove(&key) else { return };
            server.link.close(&mut self.connections, out);
            self.state.save();
            let (removed, name) = (server.address.host_port(true), &group.name);
            let text = format_args!(
                "{removed} has the same run ID as {kept}: removing the duplicate from '{name}'"
            );
            out.log(Level::Notice, text);
        }
    }
}

/// The key of a replica entry to remove, and the address of the entry that stays.
fn find_duplicate(group: &Group, names: &DnsCache) -> Option<(String, String)> {
    let promoted = group.failover.as_ref().and_then(|failover| failover.promoted.as_ref());
    // An address that the primary lists would be added again with its next INFO.
    let rank = |key: &String, server: &Server| {
        let is_listed = group.listed_address(server, names).is_some();
        (Some(key) == promoted, is_listed, server.address.is_hostname())
    };
    let removable = group.replicas.iter().filter(|(key, _)| Some(*key) != promoted);
    removable.into_iter().find_map(|(key, server)| {
        let primary = Some(&group.primary).filter(|primary| primary.role == Role::Primary);
        let better = group.replicas.iter().filter(|(other_key, other)| {
            *other_key != key
                && other.is_same_process(server)
                && rank(other_key, other) >= rank(key, server)
        });
        let mut others = primary.into_iter().chain(better.map(|(_, other)| other));
        let kept = others.find(|other| other.is_same_process(server))?;
        Some((key.clone(), kept.address.host_port(true)))
    })
}

impl Group {
    /// The host under which the primary lists a replica; FAILOVER accepts no other.
    pub(crate) fn listed_address(&self, replica: &Server, names: &DnsCache) -> Option<&str> {
        let mut listed = self.primary.info.replicas.iter();
        let found = listed.find(|(host, port)| names.refers_to(host, *port, &replica.address));
        found.map(|(host, _)| host.as_str())
    }
}
