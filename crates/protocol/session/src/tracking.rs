//! Client-side caching: the tracking table and invalidation messages.
//!
//! A changed key leaves the table, and its readers get an invalidation at the end of the event-loop
//! iteration, so that the writer sees its reply first. Clients in BCAST mode register prefixes
//! instead of keys.

use crate::prefix_lengths::PrefixLengths;
use crate::session::{Session, Sessions};
use machine::{ConnId, Out};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use wire::reply::{Protocol, Reply};

/// A session's tracking mode.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum TrackingMode {
    /// Track every key that it reads.
    #[default]
    Read,
    /// Track only reads right after CLIENT CACHING YES.
    OptIn,
    /// Track all reads except right after CLIENT CACHING NO.
    OptOut,
    /// Track every key with one of its prefixes.
    Broadcast,
}

/// A session's CLIENT TRACKING state.
#[derive(Clone, Default, Debug)]
pub struct TrackingState {
    /// The tracking mode.
    pub mode: TrackingMode,
    /// The ID of the client that receives the invalidations; 0: the session itself.
    pub redirect: u64,
    /// NOLOOP: no invalidations for its own writes.
    pub no_loop: bool,
    /// CLIENT CACHING was sent. It applies to the next command or transaction.
    pub caching: bool,
    /// The redirect target has disconnected.
    pub broken: bool,
    /// It has been sent an invalidation while it waited for the reply to a long read.
    pub is_overtaken: bool,
    /// The key prefixes, with [`TrackingMode::Broadcast`].
    pub prefixes: BTreeSet<Box<[u8]>>,
    /// Their total length, once [`Tracking::begin`] has registered them.
    pub(crate) prefix_bytes: usize,
}

impl TrackingState {
    /// Returns the approximate memory use in bytes. The session and the server both store a prefix.
    pub(crate) fn footprint(&self) -> usize {
        let entry = 2 * size_of::<Box<[u8]>>() + size_of::<PrefixClients>();
        size_of::<Self>() + 2 * self.prefix_bytes + self.prefixes.len() * entry
    }

    /// Whether the keys of its next read are tracked.
    fn remembers(&self) -> bool {
        match self.mode {
            TrackingMode::Read => true,
            TrackingMode::OptIn => self.caching,
            TrackingMode::OptOut => !self.caching,
            TrackingMode::Broadcast => false,
        }
    }
}

/// The BCAST clients of one prefix.
#[derive(Default)]
struct PrefixClients {
    clients: BTreeSet<u64>,
    /// The changed keys, each with the ID of its last writer; 0: no client.
    changed: BTreeMap<Box<[u8]>, u64>,
}

/// A pending invalidation.
struct Invalidation {
    /// `None`: all keys.
    key: Option<Box<[u8]>>,
    /// The client IDs to notify. Empty: all tracking clients, after a flush.
    readers: Vec<u64>,
    /// The ID of the writer; 0: no client.
    by: u64,
}

/// The server's tracking table, BCAST prefixes and pending invalidations.
#[derive(Default)]
pub struct Tracking {
    /// The IDs of the clients with tracking on.
    clients: BTreeSet<u64>,
    readers: Readers,
    /// The total number of readers over all keys.
    items: usize,
    prefixes: BTreeMap<Box<[u8]>, PrefixClients>,
    lengths: PrefixLengths,
    invalidations: Vec<Invalidation>,
    /// The key last evicted from the table.
    hand: Box<[u8]>,
    /// A discarded table that is slow to free.
    garbage: Option<Readers>,
}

/// The IDs of each key's readers.
type Readers = BTreeMap<Box<[u8]>, Vec<u64>>;

/// The channel for invalidations in RESP2, which has no push messages.
const CHANNEL: &[u8] = b"__redis__:invalidate";

/// Tracking clients.
impl Tracking {
    /// Whether any client has tracking on.
    #[inline]
    pub fn is_on(&self) -> bool {
        !self.clients.is_empty()
    }

    /// Turns tracking on for a session, or updates its options.
    pub fn begin(&mut self, session: &mut Session, mut tracking_options: TrackingState) {
        let old = session.push.tracked.take().unwrap_or_default();
        let mut added = std::mem::replace(&mut tracking_options.prefixes, old.prefixes);
        tracking_options.prefix_bytes = old.prefix_bytes;
        let has_none = added.is_empty() && tracking_options.prefixes.is_empty();
        if tracking_options.mode == TrackingMode::Broadcast && has_none {
            added.insert(Box::default());
        }
        for prefix in added {
            let audience = self.prefixes.entry(prefix.clone()).or_insert_with(|| {
                self.lengths.add(&prefix);
                PrefixClients::default()
            });
            audience.clients.insert(session.id);
            tracking_options.prefix_bytes += prefix.len();
            tracking_options.prefixes.insert(prefix);
        }
        self.clients.insert(session.id);
        session.push.tracked = Some(Box::new(tracking_options));
        session.set_gates();
    }

    /// Turns tracking off for a session. Its keys leave the table when they change.
    pub fn end(&mut self, session: &mut Session) {
        let Some(tracked) = session.push.tracked.take() else { return };
        for prefix in &tracked.prefixes {
            let Some(audience) = self.prefixes.get_mut(prefix) else { continue };
            audience.clients.remove(&session.id);
            if audience.clients.is_empty() {
                self.prefixes.remove(prefix);
                self.lengths.remove(prefix);
            }
        }
        self.clients.remove(&session.id);
        if self.clients.is_empty() {
            let garbage = std::mem::take(self).readers;
            self.garbage = (!garbage.is_empty()).then_some(garbage);
        }
        session.set_gates();
    }

    /// Returns the numbers of tracking clients, keys, readers of keys, and prefixes.
    pub fn counts(&self) -> [usize; 4] {
        [self.clients.len(), self.readers.len(), self.items, self.prefixes.len()]
    }
}

/// Reads and writes of keys.
impl Tracking {
    /// Records that a session has read a key.
    pub fn remember(&mut self, session: &Session, key: &[u8]) {
        if !session.push.tracked.as_ref().is_some_and(|tracked| tracked.remembers()) {
            return;
        }
        let readers = match self.readers.get_mut(key) {
            Some(readers) => readers,
            None => self.readers.entry(key.into()).or_default(),
        };
        if let Err(index) = readers.binary_search(&session.id) {
            readers.insert(index, session.id);
            self.items += 1;
        }
    }

    /// Queues invalidations for a changed key. `by` is the writer's ID, or 0.
    pub fn changed(&mut self, key: &[u8], by: u64) {
        for beginning in self.lengths.prefixes(key) {
            if let Some(audience) = self.prefixes.get_mut(beginning) {
                audience.changed.insert(key.into(), by);
            }
        }
        self.invalidate(key, by);
    }

    /// Removes a key from the table and queues an invalidation for its readers.
    fn invalidate(&mut self, key: &[u8], by: u64) {
        if let Some((key, readers)) = self.readers.remove_entry(key) {
            self.items -= readers.len();
            self.invalidations.push(Invalidation { key: Some(key), readers, by });
        }
    }

    /// Invalidates all keys after a flush. The table does not record a key's database.
    pub fn all_changed(&mut self, by: u64) {
        if !self.readers.is_empty() {
            self.garbage = Some(std::mem::take(&mut self.readers));
        }
        self.items = 0;
        // Several databases may be flushed at once; one message is enough.
        if self.invalidations.last().is_none_or(|last| !last.readers.is_empty()) {
            self.invalidations.push(Invalidation { key: None, readers: Vec::new(), by });
        }
    }

    /// Keeps a proxy from continuing the target of a session's invalidations on another server,
    /// where it would get none. The proxy recognises a target by its first invalidation.
    pub fn bind_redirect_target(&mut self, session: &Session, sessions: &mut Sessions) {
        let target = session.push.tracked.as_ref().and_then(|own| sessions.conn(own.redirect));
        let Some(target) = target.and_then(|conn| sessions.get_mut(conn)) else { return };
        if target.resumable.is_some() && target.protocol == Protocol::Resp3 {
            self.invalidations.push(Invalidation { key: None, readers: vec![session.id], by: 0 });
        }
    }

    /// Takes a discarded table, to be freed on another thread.
    #[inline]
    pub fn take_garbage(&mut self) -> Option<impl Send + 'static> {
        self.garbage.take()
    }

    /// Evicts keys beyond `most` (0: no limit), invalidating them for their readers. The work per
    /// call is bounded; returns whether too many keys remain.
    pub fn limit(&mut self, most: usize) -> bool {
        const AT_ONCE: usize = 1000;
        let over = if most == 0 { 0 } else { self.readers.len().saturating_sub(most) };
        for _ in 0..over.min(AT_ONCE) {
            let after = (Excluded(&*self.hand), Unbounded);
            let next = self.readers.range::<[u8], _>(after).next().or(self.readers.iter().next());
            let Some((key, _)) = next else { break };
            self.hand = key.clone();
            let key = self.hand.clone();
            self.invalidate(&key, 0);
        }
        over > AT_ONCE
    }
}

/// Delivery.
impl Tracking {
    /// Sends the pending invalidations. All sessions must be in `sessions`, as they are at the end
    /// of an event-loop iteration.
    #[cold]
    pub fn send(&mut self, sessions: &mut Sessions, out: &mut Out) {
        for Invalidation { key, readers, by } in std::mem::take(&mut self.invalidations) {
            let Some(key) = key else {
                let is_meant = |id: &&u64| readers.is_empty() || readers.contains(id);
                for id in self.clients.iter().filter(is_meant) {
                    send_invalidation(*id, None, sessions, out);
                }
                continue;
            };
            for id in readers {
                let tracked =
                    sessions.by_id(id).and_then(|session| session.push.tracked.as_deref());
                let wants = |tracked: &TrackingState| {
                    tracked.mode != TrackingMode::Broadcast && !(tracked.no_loop && by == id)
                };
                if tracked.is_some_and(wants) {
                    send_invalidation(id, Some(&[&key]), sessions, out);
                }
            }
        }
        for audience in self.prefixes.values_mut() {
            let changed = std::mem::take(&mut audience.changed);
            if changed.is_empty() {
                continue;
            }
            for id in &audience.clients {
                let session = sessions.by_id(*id);
                let no_loop = session
                    .and_then(|session| session.push.tracked.as_ref())
                    .is_some_and(|tracked| tracked.no_loop);
                let keys = changed.iter().filter(|(_, by)| !no_loop || *by != id);
                // A prefix may cover keys whose names the user must not learn.
                let is_visible =
                    |key: &&[u8]| session.is_some_and(|session| session.user.may_read(key));
                let keys: Vec<&[u8]> = keys.map(|(key, _)| &key[..]).filter(is_visible).collect();
                if !keys.is_empty() {
                    send_invalidation(*id, Some(&keys), sessions, out);
                }
            }
        }
    }

    /// Invalidates the keys of a long read after its reply, if an invalidation has overtaken that.
    /// The client would otherwise cache an outdated value for good.
    pub fn repeat_overtaking(conn: ConnId, keys: &[&[u8]], sessions: &mut Sessions, out: &mut Out) {
        if let Some(session) = sessions.get_mut(conn)
            && let Some(tracked) = &mut session.push.tracked
            && std::mem::take(&mut tracked.is_overtaken)
        {
            let id = session.id;
            for key in BTreeSet::from_iter(keys) {
                send_invalidation(id, Some(&[key]), sessions, out);
            }
        }
    }

    /// Whether there are invalidations to send.
    #[inline]
    pub fn has_pending(&self) -> bool {
        self.is_on()
            && (!self.invalidations.is_empty()
                || self.prefixes.values().any(|audience| !audience.changed.is_empty()))
    }
}

/// Sends an invalidation to a session or its redirect target. `None`: all keys.
fn send_invalidation(id: u64, keys: Option<&[&[u8]]>, sessions: &mut Sessions, out: &mut Out) {
    if let Some(conn) = sessions.by_id(id).map(|session| session.conn)
        && let Some(session) = sessions.get_mut(conn)
        && let Some(tracked) = &mut session.push.tracked
    {
        tracked.is_overtaken |= session.waiting.is_for(crate::Awaited::LongRead);
    }
    let Some(session) = sessions.by_id(id) else { return };
    let redirect = session.push.tracked.as_ref().map_or(0, |tracked| tracked.redirect);
    let (conn, protocol) = (session.conn, session.protocol);
    let recipient = if redirect == 0 { Some(session) } else { sessions.by_id(redirect) };
    let mut text = Vec::new();
    let Some(recipient) = recipient else {
        if let Some(tracked) =
            sessions.get_mut(conn).and_then(|session| session.push.tracked.as_mut())
        {
            tracked.broken = true;
        }
        if protocol == Protocol::Resp3 {
            let mut reply = Reply::new(&mut text, protocol);
            reply.push(2);
            reply.bulk(b"tracking-redir-broken");
            reply.integer(redirect as i64);
            out.queue(conn, &text);
        }
        return;
    };
    let format = if recipient.modes.is_relayed { Protocol::Resp3 } else { recipient.protocol };
    let mut reply = Reply::new(&mut text, format);
    if format == Protocol::Resp3 {
        reply.push(2);
        reply.bulk(b"invalidate");
    } else if redirect != 0 && recipient.push.subscribed.is_some() {
        reply.push(3);
        reply.bulk(b"message");
        reply.bulk(CHANNEL);
    } else {
        return;
    }
    match keys {
        None => reply.null(),
        Some(keys) => {
            reply.array(keys.len());
            for key in keys {
                reply.bulk(key);
            }
        }
    }
    out.queue(recipient.conn, &text);
}
