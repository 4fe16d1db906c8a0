//! Invariant: when a slot changes owner, its shard channel subscribers are unsubscribed. They
//! receive nothing published after their server learned of the change, unless they resubscribe.

use crate::counter_client::{TAGS, slot_of};
use crate::deployment::{Outcome, Server};
use crate::pubsub::{Channel, PubSubRecord, PushKind, ReceivedPush};
use cluster::{NodeId, Topology};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Each server's view of slot owners, and the start time of each subscription.
#[derive(Default)]
pub(crate) struct ShardChannels {
    /// By server and tag: the owner, and since when.
    owners: BTreeMap<(usize, usize), (Option<NodeId>, u64)>,
    /// By server: the topology that `owners` reflects.
    topologies: BTreeMap<usize, Arc<Topology>>,
    /// By subscriber and channel: the connection, and when the subscription was confirmed.
    begun: BTreeMap<(usize, Channel), (u64, u64)>,
}

impl ShardChannels {
    /// Records changes of slot owners in each server's view.
    pub(crate) fn update_owners(&mut self, time: u64, servers: &[Server]) {
        for (number, server) in servers.iter().enumerate() {
            let view = server.view.borrow();
            let Some(topology) = &view.topology else { continue };
            if self.topologies.get(&number).is_some_and(|known| Arc::ptr_eq(known, topology)) {
                continue;
            }
            self.topologies.insert(number, Arc::clone(topology));
            for tag in 0..TAGS {
                let owner = topology.owner(slot_of(tag)).map(|owner| owner.id);
                let known = self.owners.entry((number, tag)).or_insert((owner, 0));
                if known.0 != owner {
                    *known = (owner, time);
                }
            }
        }
    }

    /// Checks one push message.
    pub(crate) fn on_push(&mut self, push: &ReceivedPush, record: &PubSubRecord) -> Outcome<()> {
        let (conn, channel) = (push.conn, push.channel);
        if !channel.sharded {
            return Ok(());
        }
        match &push.what {
            PushKind::Subscribed => {
                self.begun.insert((conn.subscriber, channel), (conn.connection, push.at));
            }
            PushKind::Unsubscribed => _ = self.begun.remove(&(conn.subscriber, channel)),
            PushKind::Message(text) => {
                let since = self.owners.get(&(conn.server, channel.tag)).map_or(0, |known| known.1);
                let begun = self.begun.get(&(conn.subscriber, channel));
                let before = begun.is_some_and(|begun| *begun < (conn.connection, since));
                let said = record.find(text).map_or(0, |(_, _, said)| said.at);
                if before && said > since {
                    return Err(format!(
                        "{conn:?} still received {text} on {channel:?}, whose slot has had another \
                         owner since {since} ns"
                    ));
                }
            }
        }
        Ok(())
    }
}
