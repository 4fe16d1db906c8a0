//! Invariant: a subscriber receives each publisher connection's messages in order, at most once.

use crate::audience::{Record, Sound, What};
use crate::deployment::Outcome;
use std::collections::BTreeMap;

/// The last message that each subscriber received.
#[derive(Default)]
pub(crate) struct Order {
    /// By subscriber: its connection, and the last message from each publisher connection.
    latest: BTreeMap<usize, (u64, BTreeMap<usize, usize>)>,
}

impl Order {
    /// Checks one push message.
    pub(crate) fn heard(&mut self, sound: &Sound, record: &Record) -> Outcome<()> {
        let What::Message(text) = &sound.what else { return Ok(()) };
        let Some((voice, number, _)) = record.find(text) else { return Ok(()) };
        let (connection, latest) = self.latest.entry(sound.ear.listener).or_default();
        if std::mem::replace(connection, sound.ear.connection) != sound.ear.connection {
            latest.clear();
        }
        match latest.insert(voice, number) {
            Some(before) if before >= number => {
                Err(format!("{:?} heard message {text} after {voice}.{before}", sound.ear))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::audience::{Channel, Ear};

    #[test]
    fn order_counts_within_two_connections() {
        let channel = Channel { sharded: false, tag: 0 };
        let (mut record, mut order) = (Record::default(), Order::default());
        let voices = [record.voice(), record.voice()];
        let texts = [0, 0, 1].map(|n| record.say(voices[n], channel, 0));
        let mut hear = |connection, text: usize| {
            let ear = Ear { listener: 0, connection, server: 0 };
            let what = What::Message(texts[text].clone());
            order.heard(&Sound { ear, at: 0, channel, what }, &record)
        };
        assert_eq!([hear(1, 1), hear(1, 2), hear(2, 0)], [Ok(()), Ok(()), Ok(())]);
        assert!(hear(2, 0).is_err(), "twice");
        assert_eq!(hear(2, 1), Ok(()));
        assert!(hear(2, 0).is_err(), "too late");
    }
}
