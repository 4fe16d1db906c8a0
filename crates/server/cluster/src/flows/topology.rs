//! Builds the [`Topology`] and publishes it to the data plane.

use crate::cluster::Cluster;
use crate::data_plane::ClusterView;
use crate::data_plane::OwnerTable;
use crate::members::{Member, MemberKey};
use crate::message::ToNode;
use crate::topology::{Endpoint, NodeView, Progress, SlotRun, Topology, UNASSIGNED};
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use machine::{Out, UnixMicros};
use wire::bus::flag;
use wire::slot::SLOTS;

impl Cluster {
    /// Whether a new topology has to be published.
    pub(crate) fn view_is_stale(&self) -> bool {
        let ClusterView { dirty, as_of, moves, .. } = self.view;
        dirty || as_of != self.version() || moves != self.slots.migration_version()
    }

    /// The generation that will show the present state.
    pub(crate) fn next_generation(&self) -> u64 {
        self.view.generation + u64::from(self.view_is_stale())
    }

    /// Builds the current topology and sends it to the data plane.
    pub(crate) fn publish_topology(&mut self, out: &mut Out) {
        self.view.dirty = false;
        self.view.as_of = self.version();
        self.view.moves = self.slots.migration_version();
        self.view.generation += 1;
        let topology = Arc::new(self.topology());
        self.send_to_data_plane(ToNode::Topology(topology), out);
    }

    /// Sends the same generation with current statistics. An idle data plane is not woken for it.
    pub(crate) fn refresh_topology(&mut self, out: &mut Out) {
        let topology = Arc::new(self.topology());
        out.send_lazy_message(self.node, Box::new(ToNode::Topology(topology)));
    }

    /// The members in topology order: this node, then the others by ID.
    fn order(&self) -> Vec<(MemberKey, &Member)> {
        let mut order: Vec<(MemberKey, &Member)> = self.members.others().collect();
        order.sort_by_key(|(_, member)| member.id());
        order.insert(0, (self.members.my_key(), self.members.me()));
        order
    }

    /// The owner table. It is cached, because a topology is built ten times a second.
    fn owners(&mut self) -> OwnerTable {
        let versions = [self.slots.version(), self.members.membership_version()];
        if let Some(table) = self.view.owners.as_ref().filter(|table| table.versions == versions) {
            return table.clone();
        }
        let (mut owners, mut runs) = ([UNASSIGNED; SLOTS], Vec::new());
        for ((key, _), owner) in self.order().into_iter().zip(0..) {
            for (first, last) in self.slots.runs_of(key) {
                owners[usize::from(first)..=usize::from(last)].fill(owner);
                runs.push(SlotRun { first, last, owner });
            }
        }
        runs.sort_unstable_by_key(|run| run.first);
        let table = OwnerTable { versions, owners: owners.as_slice().into(), runs: runs.into() };
        self.view.owners.insert(table).clone()
    }

    fn topology(&mut self) -> Topology {
        self.view.is_refresh_due = false;
        self.links.traffic.connections = self.links.iter().count() as u64;
        let OwnerTable { owners, runs, .. } = self.owners();
        let order = self.order();
        let foreign = self.members.others().filter(|(_, member)| member.status.is_foreign);
        Topology {
            key_by_key_nodes: foreign.map(|(_, member)| member.id()).collect(),
            generation: self.view.generation,
            current_epoch: self.epochs.current,
            nodes: order.into_iter().map(|(_, member)| self.view(member)).collect(),
            owners,
            runs,
            moving: self.slots.migrations(),
            released: self.slots.released(&self.members),
            ok: self.health.is_ok(),
            recovering: self.is_recovering(),
            has_only_holdfast_nodes: !self
                .members
                .iter()
                .any(|(_, member)| member.status.is_foreign),
            is_unsaved: self.storage.failing,
            size: self.health.size(),
            traffic: self.links.traffic,
        }
    }

    fn view(&self, member: &Member) -> NodeView {
        let loading = self.data.loading && member.is_replica();
        let mine = Progress { offset: self.data.offset, loading };
        let primary = member.primary().and_then(|id| self.members.by_id(id));
        let (tcp_port, tls_port) = member.address().ports(self.config.transport.tls);
        NodeView {
            id: member.id(),
            at: Endpoint {
                ip: member.address().ip.clone(),
                hostname: member.label().hostname.clone(),
                zone: member.label().zone.clone(),
                port: member.address().port,
                tcp_port,
                tls_port,
                bus_port: member.address().bus_port,
                client: member.label().client.clone(),
            },
            myself: member.is(flag::MYSELF),
            primary: member.primary(),
            pfail: member.is(flag::PFAIL),
            fail: member.is(flag::FAIL),
            handshake: member.is(flag::HANDSHAKE),
            no_address: member.is(flag::NO_ADDRESS),
            no_failover: member.is(flag::NO_FAILOVER),
            linked: member.is(flag::MYSELF) || member.conn().is_some(),
            ping_sent: match member.times.ping_sent {
                Some(_) => member.times.ping_wall,
                None => UnixMicros(0),
            },
            pong_received: member.times.pong_wall,
            config_epoch: primary.map_or(member.config_epoch(), |primary| primary.config_epoch()),
            data: if member.is(flag::MYSELF) { mine } else { member.data },
            // Without an announced shard ID, use the primary's node ID.
            shard: member.label().shard.unwrap_or(member.primary().unwrap_or(member.id())),
        }
    }
}
