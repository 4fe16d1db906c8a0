//! The extensions of PING, PONG and MEET: hostname, human-readable name, availability zone, client
//! address, shard ID and forgotten nodes.
//!
//! Redis 7.0 knows only the hostname and logs every other extension in every packet, so the others
//! are sent only to nodes that have shown support for them.

use crate::NodeId;
use crate::cluster::Cluster;
use crate::members::{Member, MemberKey, NodeLabels};
use crate::topology::ClientAddress;
use alloc::string::ToString;
use alloc::vec::Vec;
use core::net::IpAddr;
use machine::{ConnId, Now, Out};
use wire::bus::{Extension, Header, packet_flag};

impl Cluster {
    /// Builds the extensions of a packet to `to`, which is `None` for an unknown receiver.
    pub(crate) fn extensions(
        &self,
        now: Now,
        conn: ConnId,
        to: Option<MemberKey>,
    ) -> Vec<Extension> {
        let label = self.members.me().label();
        let mut all = Vec::new();
        if !label.hostname.is_empty() {
            all.push(Extension::Hostname(label.hostname.clone()));
        }
        let understands = |member: &Member| member.label().extends || member.boot.is_some();
        // A new replica needs the shard ID before its primary has heard of it by gossip.
        let is_holdfast = self.links.get(conn).is_some_and(|link| link.is_holdfast);
        if !is_holdfast && !to.and_then(|key| self.members.get(key)).is_some_and(understands) {
            return all;
        }
        if !label.human_name.is_empty() {
            all.push(Extension::HumanName(label.human_name.clone()));
        }
        if !label.zone.is_empty() {
            all.push(Extension::Zone(label.zone.clone()));
        }
        // Only Valkey announces light packets. Redis 8 would take an address for its secret.
        if is_holdfast
            || to.and_then(|key| self.members.get(key)).is_some_and(|member| member.light)
        {
            let ClientAddress { ipv4, ipv6, tcp_port, tls_port } = &label.client;
            all.extend(
                [ipv4, ipv6].iter().filter_map(|ip| ip.parse().ok()).map(Extension::ClientIp),
            );
            all.extend((*tcp_port > 0).then_some(Extension::ClientPort(*tcp_port)));
            all.extend((*tls_port > 0).then_some(Extension::ClientTlsPort(*tls_port)));
        }
        let bans = self.forgotten.bans(now.mono);
        all.extend(bans.map(|(id, seconds)| Extension::Forgotten { name: id.0, seconds }));
        if is_holdfast {
            let readmissions = self.forgotten.readmissions(now.mono);
            all.extend(
                readmissions.map(|(id, seconds)| Extension::Readmitted { name: id.0, seconds }),
            );
        }
        // The new shard must not be announced before the new role. Valkey would take that role for
        // a failover within the shard, and ignore it for good if this node's epoch was the higher.
        let is_joining = self.announcer.is_primary() && self.members.me().is_replica();
        all.extend(label.shard.filter(|_| !is_joining).map(|shard| Extension::Shard(shard.0)));
        all
    }

    /// Processes the extensions of a known sender.
    pub(crate) fn process_extensions(
        &mut self,
        now: Now,
        from: MemberKey,
        header: &Header,
        extensions: &[Extension],
        out: &mut Out,
    ) {
        if header.packet_flags[0] & packet_flag::EXTENSIONS == 0 {
            return;
        }
        let member = self.members.known_mut(from);
        let old = |extension: &Extension| matches!(extension, Extension::Hostname(_));
        let extends = extensions.is_empty() || !extensions.iter().all(old);
        let mut label = NodeLabels {
            shard: member.label().shard,
            extends: member.label().extends || extends,
            ..NodeLabels::default()
        };
        let mut forgotten = Vec::new();
        for extension in extensions {
            match extension {
                Extension::Hostname(name) => label.hostname.clone_from(name),
                Extension::HumanName(name) => label.human_name.clone_from(name),
                Extension::Zone(zone) => label.zone.clone_from(zone),
                Extension::ClientIp(IpAddr::V4(ip)) => label.client.ipv4 = ip.to_string(),
                Extension::ClientIp(IpAddr::V6(ip)) => label.client.ipv6 = ip.to_string(),
                Extension::ClientPort(port) => label.client.tcp_port = *port,
                Extension::ClientTlsPort(port) => label.client.tls_port = *port,
                Extension::Shard(shard) => label.shard = Some(NodeId(*shard)),
                Extension::Forgotten { name, seconds } => {
                    forgotten.push((NodeId(*name), *seconds));
                }
                Extension::Readmitted { name, seconds } => {
                    self.forgotten.adopt_readmission(NodeId(*name), *seconds, now.mono);
                }
                Extension::Other(..) => {}
            }
        }
        // A primary that changes its shard ID while it serves slots keeps its data.
        if let Some(followed) =
            self.view.followed.as_mut().filter(|followed| followed.id == member.id())
            && header.primary.is_none()
            && !header.slots.is_empty()
        {
            followed.shard = label.shard;
        }
        if *member.label() != label {
            member.set_label(label);
        }
        self.members.adopt_shard_id();
        for (id, seconds) in forgotten {
            self.forget_from_gossip(now, id, seconds, out);
        }
    }

    fn forget_from_gossip(&mut self, now: Now, id: NodeId, seconds: u64, out: &mut Out) {
        let Some(key) = self.members.key(id) else { return };
        if key != self.members.my_key()
            && !self.members.is_my_primary(key)
            && self.forgotten.adopt_ban(id, seconds, now.mono)
        {
            self.drop_member(key, out);
        }
    }
}
