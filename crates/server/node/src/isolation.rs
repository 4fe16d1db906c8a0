//! Stops the writes of an asynchronous primary that its Sentinels may be about to replace.
//!
//! Every write that a cut-off primary acknowledges is lost in the failover. The primary counts
//! itself as cut off while its replicas, and enough Sentinels to elect a leader, are silent. A peer
//! that closes its connection has been stopped and joins no failover, so it is not silent.
//!
//! The rule *silence outlasts a restart*: a restarted primary counts the Sentinels of its previous
//! process as silent, unless they answer or refuse its [role check](crate::recovery).

use machine::{CloseReason, Instant, Level, NetError, Out, Span};
use session::Session;
use std::collections::BTreeMap;
use std::fmt;
use wire::sentinel::{Heartbeat, client_name};

/// A replica acknowledges every second, and a Sentinel sends two heartbeats in that time.
const MAX_SILENCE: Span = Span::secs(2);
/// With fewer Sentinels, the loss of one host would stop the writes without a failover to follow.
const MIN_SENTINELS: usize = 3;
/// A peer that was silent counts again when two of its messages have arrived this far apart. The
/// first packets after a partition are old ones, and their sender may have moved on.
const MIN_RETURN: Span = Span::millis(250);
/// A longer gap between two checks means that this process has not been reading its input.
const STALL: Span = Span::secs(1);
/// How long its peers then get to be heard.
const EXCUSE: Span = Span::millis(1500);
/// A client chooses its name, and must not make the restart record too long to be read.
const MAX_NAME: usize = 64;

/// When a primary last heard from its replicas and from each Holdfast Sentinel.
#[derive(Default)]
pub(crate) struct Isolation {
    /// By client name, which contains the Sentinel's ID.
    sentinels: BTreeMap<String, Contact>,
    /// What the Sentinels have last reported about their number.
    electorate: Option<Heartbeat>,
    /// Any replica.
    replicas: Option<Contact>,
    checked: Instant,
    /// This process was stalled, and gives its peers until then to be heard.
    excused_until: Instant,
    is_cut_off: bool,
}

/// The Sentinels that could replace a primary, as its restart record has them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Electorate {
    size: Heartbeat,
    /// Their client names.
    sentinels: Vec<String>,
    is_cut_off: bool,
}

impl Electorate {
    /// Parses the words of the text form.
    pub(crate) fn parse(words: &[&str]) -> Option<Self> {
        let [voters, votes_needed, state, sentinels @ ..] = words else { return None };
        Some(Electorate {
            size: Heartbeat {
                voters: voters.parse().ok()?,
                votes_needed: votes_needed.parse().ok()?,
            },
            sentinels: sentinels.iter().map(|name| String::from(*name)).collect(),
            is_cut_off: *state == "silent",
        })
    }
}

impl fmt::Display for Electorate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Heartbeat { voters, votes_needed } = self.size;
        let state = if self.is_cut_off { "silent" } else { "heard" };
        write!(f, "{voters} {votes_needed} {state} {}", self.sentinels.join(" "))
    }
}

/// When a peer was last heard.
struct Contact {
    /// The time of its last message that counts; `None` if only the previous process has had one.
    heard: Option<Instant>,
    /// The time of its last message.
    received: Instant,
    /// The time of its first message after a silence.
    returned: Instant,
    is_stopped: bool,
}

impl Contact {
    fn new(at: Instant) -> Self {
        Contact { heard: Some(at), ..Contact::unheard(at) }
    }

    fn unheard(now: Instant) -> Self {
        Contact { heard: None, received: now, returned: now, is_stopped: false }
    }

    fn is_silent(&self, now: Instant) -> bool {
        !self.is_stopped && self.heard.is_none_or(|at| now.since(at) >= MAX_SILENCE)
    }

    /// Takes the time of the peer's last message on one of its connections.
    fn record(&mut self, at: Instant) {
        if at <= self.received {
            return;
        }
        if at.since(std::mem::replace(&mut self.received, at)) >= MAX_SILENCE {
            self.returned = at;
        }
        if !self.is_silent(at) || at.since(self.returned) >= MIN_RETURN {
            (self.heard, self.is_stopped) = (Some(at), false);
        }
    }

    /// The close of a peer that was silent may be the first packet after a partition.
    fn on_closed(&mut self, why: CloseReason, now: Instant) {
        let is_by_peer = matches!(why, CloseReason::Remote | CloseReason::Error(NetError::Reset));
        self.is_stopped |= is_by_peer && !self.is_silent(now);
    }
}

impl Isolation {
    /// Whether writes are rejected.
    #[inline]
    pub(crate) fn is_cut_off(&self) -> bool {
        self.is_cut_off
    }

    /// Forgets all peers, because this server is not an asynchronous primary.
    pub(crate) fn reset(&mut self) {
        *self = Isolation::default();
    }

    /// What the next process has to know, if the running peers could replace this primary.
    pub(crate) fn electorate(&self) -> Option<Electorate> {
        let size = self.electorate?;
        let running = self.sentinels.values().filter(|contact| !contact.is_stopped).count();
        let is_replaceable = self.sentinels.len() >= MIN_SENTINELS
            && running >= size.votes_needed.into()
            && self.replicas.is_some();
        is_replaceable.then(|| Electorate {
            size,
            sentinels: self
                .sentinels
                .keys()
                .filter(|name| name.len() <= MAX_NAME)
                .cloned()
                .collect(),
            is_cut_off: self.is_cut_off,
        })
    }

    /// Takes over the peers of the previous process. A primary that was shut down in contact with
    /// them does not, because their hosts may have been shut down next.
    pub(crate) fn inherit(&mut self, saved: Electorate, was_shut_down: bool, now: Instant) {
        if was_shut_down && !saved.is_cut_off {
            return;
        }
        self.electorate.get_or_insert(saved.size);
        self.replicas.get_or_insert(Contact::unheard(now));
        for name in saved.sentinels {
            self.sentinels.entry(name).or_insert(Contact::unheard(now));
        }
    }

    /// The host of the Sentinel with this ID has responded after a restart. Until that Sentinel
    /// sends a heartbeat, it counts as stopped: it may no longer monitor this primary.
    pub(crate) fn on_reached(&mut self, sentinel_id: &str) {
        let contact = self.sentinels.get_mut(&client_name(sentinel_id, true));
        if let Some(contact) = contact.filter(|contact| contact.heard.is_none()) {
            contact.is_stopped = true;
        }
    }

    /// The operator has declared that this primary is to serve without the peers that it has lost.
    pub(crate) fn forget_silent_peers(&mut self, now: Instant) {
        for contact in self.sentinels.values_mut() {
            contact.is_stopped |= contact.is_silent(now);
        }
        self.is_cut_off = false;
    }

    /// A client has disconnected, which may be a Sentinel or a replica.
    pub(crate) fn on_closed(&mut self, session: &Session, why: CloseReason, now: Instant) {
        if let Some(contact) = self.sentinels.get_mut(&session.label.name) {
            contact.on_closed(why, now);
        } else if session.modes.replica {
            // The next check finds the replicas that remain, even if they are silent.
            self.replicas.take_if(|contact| {
                contact.on_closed(why, now);
                contact.is_stopped
            });
        }
    }

    /// Decides whether this primary is cut off, from the Sentinels' Pub/Sub connections and the
    /// last acknowledgement of any connected replica.
    pub(crate) fn check<'s>(
        &mut self,
        sentinels: impl Iterator<Item = &'s Session>,
        replica_heard: Option<Instant>,
        now: Instant,
        out: &mut Out,
    ) {
        self.record_sentinels(sentinels);
        if let Some(at) = replica_heard {
            self.replicas.get_or_insert(Contact::new(at)).record(at);
        }
        if now.since(std::mem::replace(&mut self.checked, now)) > STALL {
            self.excused_until = now + EXCUSE;
        }
        let silent = self.sentinels.values().filter(|contact| contact.is_silent(now)).count();
        let all = self.sentinels.len();
        // A stall does not explain why this process has never heard from a replica.
        let is_excused = now < self.excused_until
            && self.replicas.as_ref().is_some_and(|contact| contact.heard.is_some());
        let is_cut_off = all >= MIN_SENTINELS
            && self.electorate.is_some_and(|known| silent >= known.votes_needed.into())
            && self.replicas.as_ref().is_some_and(|contact| contact.is_silent(now))
            && (self.is_cut_off || !is_excused);
        if std::mem::replace(&mut self.is_cut_off, is_cut_off) == is_cut_off {
            return;
        }
        if is_cut_off {
            let text = format_args!(
                "Rejecting writes with NOREPLICAS: all replicas and {silent} of {all} Sentinels \
                 are silent, and may replace this primary. Check the network. If \
                 their hosts are lost, send REPLICAOF NO ONE to this server"
            );
            out.log(Level::Warning, text);
        } else {
            let text = "Accepting writes again: a replica or the Sentinels have been heard";
            out.log(Level::Notice, format_args!("{text}"));
        }
    }

    fn record_sentinels<'s>(&mut self, sessions: impl Iterator<Item = &'s Session>) {
        let mut electorate = None;
        for session in sessions.filter(|session| session.modes.heartbeat.is_some()) {
            // A Sentinel that has just started does not know all others yet.
            electorate = electorate.max(session.modes.heartbeat);
            let (name, heard) = (&session.label.name, session.activity.active);
            self.sentinels.entry(name.clone()).or_insert(Contact::new(heard)).record(heard);
        }
        self.electorate = electorate.or(self.electorate);
        // The Sentinels no longer count one that has been replaced or removed.
        while self.sentinels.len() > self.electorate.map_or(0, |known| known.voters.into()) {
            let oldest = self.sentinels.iter().min_by_key(|(_, contact)| contact.heard);
            let Some(name) = oldest.map(|(name, _)| name.clone()) else { break };
            self.sentinels.remove(&name);
        }
    }
}
