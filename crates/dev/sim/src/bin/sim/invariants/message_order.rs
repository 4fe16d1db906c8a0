//! Invariant: a subscriber receives each publisher connection's messages in order, at most once.

use crate::deployment::Outcome;
use crate::pubsub::{PubSubRecord, PushKind, ReceivedPush};
use std::collections::BTreeMap;

/// The last message that each subscriber received.
#[derive(Default)]
pub(crate) struct MessageOrder {
    /// By subscriber: its connection, and the last message from each publisher connection.
    latest: BTreeMap<usize, (u64, BTreeMap<usize, usize>)>,
}

impl MessageOrder {
    /// Checks one push message.
    pub(crate) fn on_push(&mut self, push: &ReceivedPush, record: &PubSubRecord) -> Outcome<()> {
        let PushKind::Message(text) = &push.what else { return Ok(()) };
        let Some((voice, number, _)) = record.find(text) else { return Ok(()) };
        let (connection, latest) = self.latest.entry(push.conn.subscriber).or_default();
        if std::mem::replace(connection, push.conn.connection) != push.conn.connection {
            latest.clear();
        }
        match latest.insert(voice, number) {
            Some(before) if before >= number => {
                Err(format!("{:?} received message {text} after {voice}.{before}", push.conn))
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
        let voices = [record.add_publisher(), record.add_publisher()];
        let texts = [0, 0, 1].map(|n| record.record_publish(voices[n], channel, 0));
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
