//! Invariant: a client receives only messages published to a channel that it subscribes to.

use crate::deployment::Outcome;
use crate::pubsub::{Channel, PubSubRecord, PushKind, ReceivedPush};
use std::collections::{BTreeMap, BTreeSet};

/// Each subscriber's confirmed subscriptions.
#[derive(Default)]
pub(crate) struct Channels {
    /// By subscriber and connection.
    held: BTreeMap<(usize, u64), BTreeSet<Channel>>,
}

impl Channels {
    /// Checks one push message.
    pub(crate) fn on_push(&mut self, push: &ReceivedPush, record: &PubSubRecord) -> Outcome<()> {
        let (conn, channel) = (push.conn, push.channel);
        let held = self.held.entry((conn.subscriber, conn.connection)).or_default();
        match &push.what {
            PushKind::Subscribed => _ = held.insert(channel),
            PushKind::Unsubscribed => _ = held.remove(&channel),
            PushKind::Message(text) if !held.contains(&channel) => {
                return Err(format!(
                    "{conn:?} received {text} on {channel:?} without a subscription"
                ));
            }
            PushKind::Message(text) => {
                if record.find(text).is_none_or(|(_, _, said)| said.channel != channel) {
                    return Err(format!(
                        "{conn:?} received '{text}', never published on {channel:?}"
                    ));
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pubsub::SubscriberConn;

    #[test]
    fn a_subscriber_receives_only_messages_published_to_its_channels() {
        let [plain, shard] = [false, true].map(|sharded| Channel { sharded, tag: 0 });
        let (mut record, mut channels) = (PubSubRecord::default(), Channels::default());
        let publisher = record.add_publisher();
        let text = record.record_publish(publisher, plain, 0);
        let conn = SubscriberConn { subscriber: 0, connection: 1, server: 0 };
        let mut hear =
            |channel, what| channels.on_push(&ReceivedPush { conn, at: 0, channel, what }, &record);
        let message = PushKind::Message(text);
        assert!(hear(plain, message.clone()).is_err(), "before");
        assert_eq!(
            [hear(plain, PushKind::Subscribed), hear(shard, PushKind::Subscribed)],
            [Ok(()), Ok(())]
        );
        assert_eq!(hear(plain, message.clone()), Ok(()));
        assert!(hear(shard, message.clone()).is_err(), "elsewhere");
        assert_eq!(hear(plain, PushKind::Unsubscribed), Ok(()));
        assert!(hear(plain, message).is_err(), "after");
    }
}
