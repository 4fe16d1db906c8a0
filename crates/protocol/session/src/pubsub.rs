//! Pub/sub: subscriptions and pending messages.
//!
//! ```text
//! publish ─► batches, encoded once per RESP version ─end of iteration─► every subscriber
//! ```
//!
//! Consecutive messages to the same channel form one batch, so each subscriber gets one append
//! however many an event-loop iteration publishes.

use crate::patterns::Patterns;
use crate::session::{Session, Sessions};
use machine::{ConnId, Out, OutputBarrier};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use wire::glob;
use wire::reply::{Protocol, Reply};
use wire::resumable::{Frame, FrameKind};

/// The kind of a subscription.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Topic {
    /// A channel.
    Channel,
    /// All channels that match a pattern.
    Pattern,
    /// A shard channel, which belongs to a slot.
    Shard,
}

impl Topic {
    /// All of them, in the order of their indexes.
    pub const ALL: [Topic; 3] = [Topic::Channel, Topic::Pattern, Topic::Shard];

    /// Returns the push message types for subscribe, unsubscribe and a published message.
    pub fn words(self) -> [&'static [u8]; 3] {
        match self {
            Topic::Channel => [b"subscribe", b"unsubscribe", b"message"],
            Topic::Pattern => [b"psubscribe", b"punsubscribe", b"pmessage"],
            Topic::Shard => [b"ssubscribe", b"sunsubscribe", b"smessage"],
        }
    }
}

/// A session's subscriptions, by [`Topic`].
#[derive(Clone, Default, Debug)]
pub struct Subscribed {
    names: [BTreeSet<Arc<[u8]>>; 3],
    /// Their total length.
    bytes: usize,
}

impl Subscribed {
    /// Returns the numbers of channels, patterns and shard channels.
    pub fn counts(&self) -> [usize; 3] {
        self.names.each_ref().map(BTreeSet::len)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (Topic, &[u8])> {
        let topics = Topic::ALL.into_iter();
        topics.flat_map(|topic| self.names[topic as usize].iter().map(move |name| (topic, &**name)))
    }

    /// Returns the count in a confirmation, where channels and patterns count together.
    fn count(&self, topic: Topic) -> i64 {
        let [channels, patterns, shards] = self.counts();
        if topic == Topic::Shard { shards as i64 } else { (channels + patterns) as i64 }
    }

    /// Removes a subscription, and returns whether it existed.
    fn remove(&mut self, topic: Topic, name: &[u8]) -> bool {
        let existed = self.names[topic as usize].remove(name);
        self.bytes -= if existed { name.len() } else { 0 };
        existed
    }

    /// Removes and returns one subscription of a client that has left.
    fn pop(&mut self) -> Option<(Topic, Arc<[u8]>)> {
        Topic::ALL
            .into_iter()
            .find_map(|topic| Some((topic, self.names[topic as usize].pop_first()?)))
    }

    /// Returns the approximate memory use in bytes. A shared name counts for each subscriber.
    pub(crate) fn footprint(&self) -> usize {
        let names: usize = self.counts().iter().sum();
        size_of::<Self>() + self.bytes + names * 2 * size_of::<Arc<[u8]>>()
    }
}

/// The client IDs subscribed to one channel or pattern, by RESP version.
#[derive(Default)]
struct Subscribers([BTreeSet<u64>; 2]);

impl Subscribers {
    fn len(&self) -> usize {
        self.0.iter().map(BTreeSet::len).sum()
    }

    fn remove(&mut self, id: u64) {
        for ids in &mut self.0 {
            ids.remove(&id);
        }
    }
}

const PROTOCOLS: [Protocol; 2] = [Protocol::Resp2, Protocol::Resp3];

fn index(protocol: Protocol) -> usize {
    usize::from(protocol == Protocol::Resp3)
}

/// Consecutive messages for the subscribers of one channel or pattern.
struct MessageBatch {
    topic: Topic,
    name: Arc<[u8]>,
    /// The encoded messages, per RESP version.
    texts: [Vec<u8>; 2],
    /// These may reveal writes that are not on disk or committed yet.
    of_data: bool,
}

/// The size limit of a batch in bytes. A slow subscriber keeps the whole batch in memory.
const MAX_BATCH_BYTES: usize = 256 << 10;
/// Batches of at least this many bytes are shared between subscribers, not copied.
const SHARED_FROM: usize = 1024;
/// Up to this many patterns of one client are faster to try than to find in the index.
const FEW_PATTERNS: usize = 16;

/// All subscriptions of a server, and the messages waiting for delivery.
#[derive(Default)]
pub struct Subscriptions {
    topics: [BTreeMap<Arc<[u8]>, Subscribers>; 3],
    patterns: Patterns,
    pending: Vec<MessageBatch>,
    /// Departed clients whose subscriptions are still to be removed.
    leaving: Vec<(u64, Subscribed)>,
    /// The clients whose messages arrive in frames. During a delivery, each has the length of the
    /// frame whose header it has yet to get.
    framed: BTreeMap<u64, usize>,
}

/// How pending messages are delivered.
pub struct Delivery<'d> {
    /// What the messages that reveal writes, and the frames with a position, wait for.
    pub barriers: &'d [Option<OutputBarrier>],
    /// The output limit of a subscriber, or 0.
    pub limit: u64,
    /// The position of the latest message in the server's history.
    pub position: u64,
}

impl Delivery<'_> {
    fn hold(&self, conn: ConnId, out: &mut Out) {
        self.barriers.iter().flatten().for_each(|barrier| out.gate(conn, *barrier));
    }

    fn header(&self, len: usize) -> Vec<u8> {
        Frame { kind: FrameKind::Messages, position: self.position, len }.encode()
    }
}

/// Subscribing and unsubscribing.
impl Subscriptions {
    /// Subscribes a session and confirms each name.
    pub fn subscribe(
        &mut self,
        topic: Topic,
        names: &[&[u8]],
        session: &mut Session,
        reply: &mut Reply<'_>,
    ) {
        for name in names {
            let subscribed = session.push.subscribed.get_or_insert_default();
            if !subscribed.names[topic as usize].contains(*name) {
                let name = self.add(topic, name, session.id, session.protocol);
                subscribed.bytes += name.len();
                subscribed.names[topic as usize].insert(name);
            }
            confirm(topic.words()[0], Some(name), subscribed.count(topic), reply);
        }
        session.set_gates();
    }

    fn add(&mut self, topic: Topic, name: &[u8], id: u64, protocol: Protocol) -> Arc<[u8]> {
        let topics = &mut self.topics[topic as usize];
        let known = topics.get_key_value(name).map(|(known, _)| Arc::clone(known));
        let name = known.unwrap_or_else(|| Arc::from(name));
        let listeners = topics.entry(Arc::clone(&name)).or_default();
        if topic == Topic::Pattern && listeners.len() == 0 {
            self.patterns.insert(&name);
        }
        listeners.0[index(protocol)].insert(id);
        name
    }

    /// Unsubscribes a session, from everything if `names` is empty, and confirms each name.
    pub fn unsubscribe(
        &mut self,
        topic: Topic,
        names: &[&[u8]],
        session: &mut Session,
        reply: &mut Reply<'_>,
    ) {
        let word = topic.words()[1];
        let mut subscribed = session.push.subscribed.take().unwrap_or_default();
        let held = &subscribed.names[topic as usize];
        let all: Vec<Arc<[u8]>> =
            if names.is_empty() { held.iter().cloned().collect() } else { Vec::new() };
        let names = all.iter().map(|name| &name[..]).chain(names.iter().copied());
        let mut none = true;
        for name in names {
            none = false;
            if subscribed.remove(topic, name) {
                self.remove(topic, name, session.id);
            }
            confirm(word, Some(name), subscribed.count(topic), reply);
        }
        if none {
            confirm(word, None, subscribed.count(topic), reply);
        }
        session.push.subscribed = Some(subscribed).filter(|left| left.counts() != [0; 3]);
        session.set_gates();
    }

    fn remove(&mut self, topic: Topic, name: &[u8], id: u64) {
        let topics = &mut self.topics[topic as usize];
        let Some(listeners) = topics.get_mut(name) else { return };
        listeners.remove(id);
        if listeners.len() == 0 {
            topics.remove(name);
            if topic == Topic::Pattern {
                self.patterns.remove(name);
            }
        }
    }

    /// Removes all subscriptions of a session immediately, for RESET.
    pub fn forget(&mut self, session: &mut Session) {
        self.leave(session);
        while self.sweep() {}
        session.set_gates();
    }

    /// Removes the subscriptions of a closed session. Large sets are removed incrementally by
    /// [`Subscriptions::sweep`].
    pub fn leave(&mut self, session: &mut Session) {
        self.framed.remove(&session.id);
        if let Some(subscribed) = session.push.subscribed.take() {
            self.leaving.push((session.id, *subscribed));
            self.sweep();
        }
    }

    /// Whether there is something for [`Subscriptions::sweep`].
    #[inline]
    pub fn needs_sweep(&self) -> bool {
        !self.leaving.is_empty()
    }

    /// Removes some subscriptions of departed clients. Returns whether more remain.
    pub fn sweep(&mut self) -> bool {
        /// About 0.1 ms of work.
        const AT_ONCE: usize = 200;
        for _ in 0..AT_ONCE {
            let Some((id, subscribed)) = self.leaving.last_mut() else { return false };
            let id = *id;
            match subscribed.pop() {
                Some((topic, name)) => self.remove(topic, &name, id),
                None => drop(self.leaving.pop()),
            }
        }
        !self.leaving.is_empty()
    }

    /// Updates a session's subscriptions after it has changed its RESP version.
    pub fn update_protocol(&mut self, session: &mut Session) {
        session.set_gates();
        let Some(subscribed) = &session.push.subscribed else { return };
        for (topics, names) in self.topics.iter_mut().zip(&subscribed.names) {
            for name in names {
                let Some(listeners) = topics.get_mut(name) else { continue };
                listeners.remove(session.id);
                listeners.0[index(session.protocol)].insert(session.id);
            }
        }
    }

    /// Unsubscribes and notifies the subscribers of shard channels whose slot has moved.
    pub fn drop_shard_channels(
        &mut self,
        is_lost: impl Fn(&[u8]) -> bool,
        sessions: &mut Sessions,
        out: &mut Out,
    ) {
        let shards = &mut self.topics[Topic::Shard as usize];
        let lost = shards.extract_if(.., |name, _| is_lost(name));
        for (name, listeners) in lost {
            for id in listeners.0.iter().flatten() {
                let Some(conn) = sessions.conn(*id) else { continue };
                let Some(session) = sessions.get_mut(conn) else { continue };
                let Some(subscribed) = &mut session.push.subscribed else { continue };
                subscribed.remove(Topic::Shard, &name);
                let mut text = Vec::new();
                let mut reply = Reply::new(&mut text, session.protocol);
                let count = subscribed.count(Topic::Shard);
                confirm(Topic::Shard.words()[1], Some(&name), count, &mut reply);
                session.push.subscribed.take_if(|left| left.counts() == [0; 3]);
                session.set_gates();
                out.queue(conn, &text);
            }
        }
    }
}

/// Writes a subscribe or unsubscribe confirmation.
fn confirm(word: &[u8], name: Option<&[u8]>, count: i64, reply: &mut Reply<'_>) {
    reply.push(3);
    reply.bulk(word);
    match name {
        Some(name) => reply.bulk(name),
        None => reply.null(),
    }
    reply.integer(count);
}

/// Messages.
impl Subscriptions {
    /// Queues a message and returns the number of receivers. `of_data`: it may reveal a write, as
    /// a keyspace notification does.
    pub fn publish(
        &mut self,
        topic: Topic,
        channel: &[u8],
        message: &[u8],
        of_data: bool,
    ) -> usize {
        let mut reached = 0;
        if let Some((name, listeners)) = self.topics[topic as usize].get_key_value(channel) {
            reached += listeners.len();
            let parts = [topic.words()[2], channel, message];
            write(&mut self.pending, topic, name, of_data, listeners, &parts);
        }
        if topic == Topic::Channel {
            let patterns = &self.topics[Topic::Pattern as usize];
            for pattern in self.patterns.matching(channel) {
                let Some(listeners) = patterns.get(pattern) else { continue };
                reached += listeners.len();
                let parts = [Topic::Pattern.words()[2], pattern, channel, message];
                write(&mut self.pending, Topic::Pattern, pattern, of_data, listeners, &parts);
            }
        }
        reached
    }

    /// The number that [`Subscriptions::publish`] would return now.
    pub fn count_receivers(&self, topic: Topic, channel: &[u8]) -> usize {
        let mut count = self.subscriber_count(topic, channel);
        if topic == Topic::Channel {
            for pattern in self.patterns.matching(channel) {
                count += self.subscriber_count(Topic::Pattern, pattern);
            }
        }
        count
    }

    /// Whether there are messages to deliver.
    #[inline]
    pub fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Delivers all batches to the current subscribers. Messages for the calling session go into
    /// its borrowed buffer, `own`. Returns the connections that have reached the output limit.
    #[cold]
    pub fn send(
        &mut self,
        sessions: &Sessions,
        mut own: Option<(u64, &mut Vec<u8>)>,
        delivery: &Delivery<'_>,
        out: &mut Out,
    ) -> Vec<ConnId> {
        let mut full = Vec::new();
        self.measure_frames();
        for MessageBatch { topic, name, texts, of_data } in std::mem::take(&mut self.pending) {
            let Some(listeners) = self.topics[topic as usize].get(&name) else { continue };
            for (text, ids) in texts.into_iter().zip(&listeners.0) {
                if text.is_empty() {
                    continue;
                }
                let shared = (text.len() >= SHARED_FROM && ids.len() > 1)
                    .then(|| Arc::<[u8]>::from(&text[..]));
                for id in ids {
                    let len = self.framed.get_mut(id).map(std::mem::take).filter(|len| *len > 0);
                    let header = len.map(|len| delivery.header(len));
                    if let Some((_, buffer)) = own.as_mut().filter(|(own, _)| own == id) {
                        buffer.extend(header.iter().flatten());
                        buffer.extend_from_slice(&text);
                        continue;
                    }
                    let Some(conn) = sessions.conn(*id) else { continue };
                    if of_data || header.is_some() && delivery.position != 0 {
                        delivery.hold(conn, out);
                    }
                    if let Some(header) = header {
                        out.queue(conn, &header);
                    }
                    match &shared {
                        Some(shared) => out.queue_shared(conn, Arc::clone(shared), 0..shared.len()),
                        None => out.queue(conn, &text),
                    }
                    if delivery.limit > 0 && out.queued(conn) as u64 >= delivery.limit {
                        full.push(conn);
                    }
                }
            }
        }
        full
    }
}

/// The subscribers that a proxy can continue on another server.
impl Subscriptions {
    /// Makes a client's messages arrive in frames, or ends that if it has no subscription left.
    pub fn frame_messages(&mut self, session: &Session) {
        match session.push.subscribed {
            Some(_) => self.framed.insert(session.id, 0),
            None => self.framed.remove(&session.id),
        };
    }

    /// The number of such clients.
    #[inline]
    pub fn framed_count(&self) -> usize {
        self.framed.len()
    }

    /// A client gets one frame for all pending messages. A position in between would be ambiguous,
    /// because a message is in one batch for each subscription that it matches.
    fn measure_frames(&mut self) {
        if self.framed.is_empty() {
            return;
        }
        for batch in &self.pending {
            let listeners = self.topics[batch.topic as usize].get(&batch.name);
            for (text, ids) in batch.texts.iter().zip(listeners.iter().flat_map(|ids| &ids.0)) {
                for id in ids {
                    self.framed.entry(*id).and_modify(|len| *len += text.len());
                }
            }
        }
    }

    /// Sends each of them the position in an empty frame. No message may be pending.
    pub fn send_position(&self, sessions: &Sessions, delivery: &Delivery<'_>, out: &mut Out) {
        let header = delivery.header(0);
        for conn in self.framed.keys().filter_map(|id| sessions.conn(*id)) {
            if delivery.position != 0 {
                delivery.hold(conn, out);
            }
            out.queue(conn, &header);
        }
    }

    /// Appends what a session would get if this message were published now.
    pub fn encode_for(
        &self,
        session: &Session,
        (topic, channel, message): (Topic, &[u8], &[u8]),
        into: &mut Vec<u8>,
    ) {
        let Some(subscribed) = &session.push.subscribed else { return };
        if subscribed.names[topic as usize].contains(channel) {
            encode(&[topic.words()[2], channel, message], session.protocol, into);
        }
        let patterns = &subscribed.names[Topic::Pattern as usize];
        let add = |pattern: &Arc<[u8]>| {
            encode(&[Topic::Pattern.words()[2], pattern, channel, message], session.protocol, into);
        };
        // The index has the patterns of all clients.
        if topic == Topic::Channel && patterns.len() > FEW_PATTERNS {
            self.patterns.matching(channel).filter(|own| patterns.contains(*own)).for_each(add);
        } else if topic == Topic::Channel {
            patterns.iter().filter(|own| glob::matches(own, channel)).for_each(add);
        }
    }
}

fn encode(parts: &[&[u8]], protocol: Protocol, into: &mut Vec<u8>) {
    let mut reply = Reply::new(into, protocol);
    reply.push(parts.len());
    for part in parts {
        reply.bulk(part);
    }
}

/// Encodes a message for these subscribers, appending to the last batch if it is theirs.
fn write(
    batches: &mut Vec<MessageBatch>,
    topic: Topic,
    name: &Arc<[u8]>,
    of_data: bool,
    listeners: &Subscribers,
    parts: &[&[u8]],
) {
    let continues = |last: &MessageBatch| {
        Arc::ptr_eq(&last.name, name)
            && last.topic == topic
            && last.of_data == of_data
            && last.texts.iter().all(|text| text.len() < MAX_BATCH_BYTES)
    };
    if !batches.last().is_some_and(continues) {
        batches.push(MessageBatch {
            topic,
            name: Arc::clone(name),
            texts: Default::default(),
            of_data,
        });
    }
    let Some(batch) = batches.last_mut() else { return };
    for (protocol, (text, ids)) in
        PROTOCOLS.into_iter().zip(batch.texts.iter_mut().zip(&listeners.0))
    {
        if !ids.is_empty() {
            encode(parts, protocol, text);
        }
    }
}

/// Queries.
impl Subscriptions {
    /// Returns the numbers of channels, patterns and shard channels that have subscribers.
    pub fn counts(&self) -> [usize; 3] {
        self.topics.each_ref().map(BTreeMap::len)
    }

    /// Returns the number of subscribers of a channel or pattern.
    pub fn subscriber_count(&self, topic: Topic, name: &[u8]) -> usize {
        self.topics[topic as usize].get(name).map_or(0, Subscribers::len)
    }

    /// Returns the client IDs of a channel's subscribers.
    pub fn subscribers(&self, channel: &[u8]) -> impl Iterator<Item = u64> {
        let subscribers = self.topics[Topic::Channel as usize].get(channel);
        subscribers.into_iter().flat_map(|ids| ids.0.iter().flatten().copied())
    }

    /// Returns the names that have subscribers, optionally filtered by a glob pattern.
    pub fn names<'a>(
        &'a self,
        topic: Topic,
        pattern: Option<&'a [u8]>,
    ) -> impl Iterator<Item = &'a [u8]> {
        let names = self.topics[topic as usize].keys().map(|name| &name[..]);
        names.filter(move |name| pattern.is_none_or(|pattern| glob::matches(pattern, name)))
    }
}
