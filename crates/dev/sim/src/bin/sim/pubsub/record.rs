//! The record of published, received and cached values, for the invariant checkers.

use crate::counter_client::TAGS;
use std::collections::{BTreeMap, BTreeSet};

/// A channel. Plain and shard channels share names on purpose: servers must not mix them up.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Channel {
    pub(crate) sharded: bool,
    pub(crate) tag: usize,
}

impl Channel {
    /// The channel of this name.
    pub(crate) fn named(sharded: bool, name: &[u8]) -> Option<Self> {
        (0..TAGS).map(|tag| Channel { sharded, tag }).find(|c| c.name().as_bytes() == name)
    }

    fn name(self) -> String {
        format!("news:{{t{}}}", self.tag)
    }

    /// Builds a command for this channel, with the `S` prefix if it is sharded.
    pub(crate) fn command(self, word: &str) -> String {
        format!("{}{word} {}", if self.sharded { "S" } else { "" }, self.name())
    }
}

/// Identifies a subscriber's connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SubscriberConn {
    pub(crate) subscriber: usize,
    pub(crate) connection: u64,
    pub(crate) server: usize,
}

/// A push message that a subscriber received.
#[derive(Clone, Debug)]
pub(crate) struct ReceivedPush {
    pub(crate) conn: SubscriberConn,
    pub(crate) at: u64,
    pub(crate) channel: Channel,
    pub(crate) what: PushKind,
}

/// The kind of a push message.
#[derive(Clone, Debug)]
pub(crate) enum PushKind {
    /// The subscription is confirmed.
    Subscribed,
    /// The client or the server has ended the subscription.
    Unsubscribed,
    Message(String),
}

/// The channel and time of a published message.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Published {
    pub(crate) channel: Channel,
    pub(crate) at: u64,
}

/// The contents of one client's cache.
#[derive(Default)]
pub(crate) struct Cache {
    pub(crate) server: usize,
    /// Counters, and what was answered.
    pub(crate) values: BTreeMap<(usize, usize), String>,
}

/// Counters for the run's summary.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct PubSubStats {
    pub(crate) heard: u64,
    /// Subscriptions ended because the slot changed owner.
    pub(crate) redirected: u64,
    /// Values that were taken from caches.
    pub(crate) invalidated: u64,
}

impl PubSubStats {
    /// Adds another one.
    pub(crate) fn add(&mut self, other: &PubSubStats) {
        self.heard += other.heard;
        self.redirected += other.redirected;
        self.invalidated += other.invalidated;
    }
}

/// State shared by the pub/sub clients and their checkers.
#[derive(Default)]
pub(crate) struct PubSubRecord {
    /// Published messages in order, by publisher connection.
    published: Vec<Vec<Published>>,
    /// Push messages not yet checked.
    pub(crate) pushes: Vec<ReceivedPush>,
    /// Each subscriber's current channels.
    pub(crate) subscriptions: BTreeMap<usize, BTreeSet<Channel>>,
    /// Subscribers that lack some of their subscriptions.
    pub(crate) unsettled: BTreeSet<usize>,
    /// Outstanding deliveries: subscriber and message.
    pub(crate) awaited: BTreeSet<(usize, String)>,
    pub(crate) caches: BTreeMap<usize, Cache>,
    /// Clients no longer publish, unsubscribe or disconnect.
    pub(crate) closing: bool,
    pub(crate) tally: PubSubStats,
}

impl PubSubRecord {
    /// Registers a publisher connection and returns its number.
    pub(crate) fn add_publisher(&mut self) -> usize {
        self.published.push(Vec::new());
        self.published.len() - 1
    }

    /// Records a message and returns its unique payload.
    pub(crate) fn record_publish(&mut self, publisher: usize, channel: Channel, at: u64) -> String {
        self.published[publisher].push(Published { channel, at });
        format!("{publisher}.{}", self.published[publisher].len() - 1)
    }

    /// Looks up a payload's publisher connection and sequence number, if it was published.
    pub(crate) fn find(&self, text: &str) -> Option<(usize, usize, Published)> {
        let (publisher, number) = text.split_once('.')?;
        let (publisher, number) = (publisher.parse().ok()?, number.parse().ok()?);
        Some((publisher, number, *self.published.get::<usize>(publisher)?.get::<usize>(number)?))
    }
}
