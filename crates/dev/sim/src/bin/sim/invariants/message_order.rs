//! Invariant: a subscriber receives each publisher connection's messages in order, at most once.

use crate::deployment::Outcome;
use crate::pubsub::{PubSubRecord, PushKind, ReceivedPush};
use std::collections::BTreeMap;

/// The last message that each subscriber received.
#[derive(Default)]
pub(crate) struct MessageOrder {
    /// By subscriber, the subscriber's connection and the publisher's connection.
    latest: BTreeMap<(usize, u64, usize), usize>,
}

impl MessageOrder {
    /// Checks one push message.
    pub(crate) fn on_push(&mut self, push: &ReceivedPush, record: &PubSubRecord) -> Outcome<()> {
        let PushKind::Message(text) = &push.what else { return Ok(()) };
        let Some((publisher, number, _)) = record.find(text) else { return Ok(()) };
        match self.latest.insert((push.conn.subscriber, push.conn.connection, publisher), number) {
            Some(before) if before >= number => {
                Err(format!("{:?} received message {text} after {publisher}.{before}", push.conn))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pubsub::{Channel, SubscriberConn};

    #[test]
    fn order_is_checked_per_publisher_and_subscriber_connection() {
        let channel = Channel { sharded: false, tag: 0 };
        let (mut record, mut order) = (PubSubRecord::default(), MessageOrder::default());
        let publishers = [record.add_publisher(), record.add_publisher()];
        let texts = [0, 0, 1].map(|n| record.record_publish(publishers[n], channel, 0));
        let mut hear = |connection, text: usize| {
            let conn = SubscriberConn { subscriber: 0, connection, server: 0 };
            let what = PushKind::Message(texts[text].clone());
            order.on_push(&ReceivedPush { conn, at: 0, channel, what }, &record)
        };
        assert_eq!([hear(1, 1), hear(1, 2), hear(2, 0)], [Ok(()), Ok(()), Ok(())]);
        assert!(hear(2, 0).is_err(), "twice");
        assert_eq!(hear(2, 1), Ok(()));
        assert!(hear(2, 0).is_err(), "too late");
    }
}
