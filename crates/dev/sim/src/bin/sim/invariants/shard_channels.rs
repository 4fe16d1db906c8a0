//! Invariant: when a slot changes owner, its shard channel subscribers are unsubscribed. They
//! receive nothing published after their server learned of the change, unless they resubscribe.

use crate::counter_client::{TAGS, slot_of};
use crate::deployment::{Outcome, Server};
use crate::pubsub::{Channel, PubSubRecord, PushKind, ReceivedPush};
use cluster::NodeId;
use std::collections::BTreeMap;

/// Each server's view of slot owners, and the start time of each subscription.
#[derive(Default)]
pub(crate) struct ShardChannels {
    /// By server and tag: the owner, and since when.
    owners: BTreeMap<(usize, usize), (Option<NodeId>, u64)>,
    /// By subscriber and channel: the connection, and when the subscription was confirmed.
    begun: BTreeMap<(usize, Channel), (u64, u64)>,
}

impl ShardChannels {
    /// Records changes of slot owners in each server's view.
    pub(crate) fn update_owners(&mut self, time: u64, servers: &[Server]) {
        for (number, server) in servers.iter().enumerate() {
            let view = server.view.borrow();
            let Some(topology) = &view.topology else { continue };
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
    pub(crate) fn on_push(&mut self, sound: &ReceivedPush, record: &PubSubRecord) -> Outcome<()> {
        let (ear, channel) = (sound.ear, sound.channel);
        if !channel.sharded {
            return Ok(());
        }
        match &sound.what {
            PushKind::Subscribed => {
                self.begun.insert((ear.listener, channel), (ear.connection, sound.at));
            }
            PushKind::Unsubscribed => _ = self.begun.remove(&(ear.listener, channel)),
            PushKind::Message(text) => {
                let since = self.owners.get(&(ear.server, channel.tag)).map_or(0, |known| known.1);
                let begun = self.begun.get(&(ear.listener, channel));
                let before = begun.is_some_and(|begun| *begun < (ear.connection, since));
                let said = record.find(text).map_or(0, |(_, _, said)| said.at);
                if before && said > since {
                    return Err(format!(
                        "{ear:?} still heard {text} on {channel:?}, whose slot has had another \
                         owner since {since} ns"
                    ));
                }
            }
        }
        Ok(())
    }
}
