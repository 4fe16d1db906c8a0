//! The replica's end of replication: the link to our primary, and what comes over it.

mod applier;
mod dialect;
mod divergence;
mod incoming;

pub(crate) use applier::{Applier, Applying, Spot, each, leaves_data};
pub(crate) use dialect::translate;
pub(crate) use incoming::{Incoming, Settled, Switched};

use crate::config::Config;
use core::net::IpAddr;
use divergence::Backoff;
use machine::{Action, ConnId, Instant, NetError, Out, Span, Token};
use replication::{Claim, Link, Notice, Reached, ReplicationId, Target, Terms};
use restart::{Loss, Relation};
use std::sync::Arc;

/// How much of the stream is taken in while a pause keeps it from being applied.
const PAUSED_MOST: usize = 16 << 20;
/// Where tokens of the link's attempts to connect start, so that they are nobody else's.
const LINK_TOKENS: u64 = 1 << 32;

/// See the module's documentation. A primary has no link.
#[derive(Default)]
pub(crate) struct Following {
    link: Option<Link>,
    /// The snapshot being received.
    incoming: Option<Incoming>,
    /// Takes in the stream of the link.
    applier: Option<Box<Applier>>,
    /// Part of the stream was applied in this turn and not acknowledged yet.
    applied: bool,
    /// Bytes of the stream that wait for the end of a pause.
    paused: usize,
    /// When our primary was last heard while we followed its stream, in this process.
    fresh: Option<Instant>,
    /// `master_refused`: why the last snapshot offered was not taken.
    refused: Option<Loss>,
    /// How the data that was loaded at startup is related to the link's primary.
    stored: Option<Relation>,
    divergence: Backoff,
}

/// Who is followed.
impl Following {
    /// Whether we are a replica.
    #[inline]
    pub(crate) fn is_on(&self) -> bool {
        self.link.is_some()
    }

    /// The link to our primary.
    pub(crate) fn link(&self) -> Option<&Link> {
        self.link.as_ref()
    }

    /// Whether we apply our primary's stream.
    pub(crate) fn is_up(&self) -> bool {
        self.link.as_ref().is_some_and(Link::is_following)
    }

    /// The primary that is followed.
    pub(crate) fn target(&self) -> Option<&Target> {
        self.link.as_ref().map(Link::target)
    }

    /// The link's connection.
    pub(crate) fn conn(&self) -> Option<ConnId> {
        self.link.as_ref().and_then(Link::conn)
    }

    /// Whether a connection is the link's.
    #[inline]
    pub(crate) fn is_link(&self, conn: ConnId) -> bool {
        self.link.as_ref().is_some_and(|link| link.conn() == Some(conn))
    }

    /// Becomes a replica of `target`. `random` keeps the link's tokens apart from earlier ones.
    pub(crate) fn begin(&mut self, target: Target, random: u64, now: Instant) {
        (self.refused, self.stored) = (None, None);
        self.divergence = Backoff::default();
        self.link = Some(Link::new(target, now, random >> 16 | LINK_TOKENS));
    }

    /// Is nobody's replica any more.
    pub(crate) fn end(&mut self, now: Instant, out: &mut Out) {
        self.note_freshness();
        if let Some(mut link) = self.link.take() {
            link.drop_link(now, out);
        }
        self.abandon_snapshot(out);
        self.applier = None;
    }

    /// The data was loaded at startup, and is related to the link's primary in this way.
    pub(crate) fn resume_from_file(&mut self, relation: Relation) {
        self.stored = Some(relation);
    }

    /// How this replica is related to its primary.
    pub(crate) fn relation(&self, config: &Config) -> Relation {
        if config.replica_accept_empty_primary {
            Relation::Accepting
        } else if self.link.as_ref().is_some_and(Link::has_met) {
            Relation::Live
        } else {
            self.stored.unwrap_or(Relation::New)
        }
    }

    /// The data has been saved elsewhere: the primary's may replace it.
    pub(crate) fn accept_loss(&mut self, now: Instant) {
        self.stored = None;
        if let Some(link) = &mut self.link {
            link.forget_primary();
            link.hurry(now);
        }
    }

    /// Why the last snapshot offered was not taken.
    pub(crate) fn refused(&self) -> Option<Loss> {
        self.refused
    }
}

/// What is said over the link until the stream comes.
impl Following {
    /// What is due by time. Whether the link was given up.
    pub(crate) fn tick(
        &mut self,
        terms: &Terms,
        reached: Reached,
        held_up: bool,
        now: Instant,
        out: &mut Out,
    ) -> bool {
        let Some(link) = &mut self.link else { return false };
        if held_up && self.paused >= PAUSED_MOST {
            // That nothing is heard is our own doing.
            link.hear(now);
        }
        if link.is_following() {
            self.fresh = Some(link.heard());
        }
        link.tick(terms, reached, now, out)
    }

    /// When the link has something to do at the latest.
    pub(crate) fn deadline(&self, config: &Config) -> Option<Instant> {
        let terms = Terms { timeout: Span::secs(config.repl_timeout), ..Terms::default() };
        self.link.as_ref().map(|link| link.deadline(&terms))
    }

    /// The look-up of our primary's name ended.
    pub(crate) fn resolved(&mut self, token: Token, found: &[IpAddr], now: Instant, out: &mut Out) {
        if let Some(link) = &mut self.link {
            link.resolved(token, found, now, out);
        }
    }

    /// An attempt to connect failed.
    pub(crate) fn connect_failed(
        &mut self,
        token: Token,
        why: NetError,
        now: Instant,
        out: &mut Out,
    ) {
        if let Some(link) = &mut self.link {
            link.connect_failed(token, why, now, out);
        }
    }

    /// A connection stands; it is closed if the link does not want it.
    pub(crate) fn connected(&mut self, token: Token, conn: ConnId, now: Instant, out: &mut Out) {
        let link = self.link.as_mut();
        if !link.is_some_and(|link| link.connected(token, conn, now, out)) {
            return out.close(conn);
        }
        self.applier = Some(Box::default());
    }

    /// Bytes that came before the stream: how many are done with, what they mean, and whether our
    /// primary has just been asked for its stream.
    pub(crate) fn received<'b>(
        &mut self,
        bytes: &'b [u8],
        terms: &Terms,
        place: Option<(ReplicationId, u64)>,
        now: Instant,
        out: &mut Out,
    ) -> (usize, Notice<'b>, bool) {
        let Some(link) = &mut self.link else { return (0, Notice::More, false) };
        let before = link.is_asking();
        let (taken, notice) = link.received(bytes, terms, place, now, out);
        (taken, notice, link.is_asking() && !before)
    }

    /// Ends the connection, and tries again later.
    pub(crate) fn drop_link(&mut self, now: Instant, out: &mut Out) {
        self.note_freshness();
        if let Some(link) = &mut self.link {
            link.drop_link(now, out);
        }
        self.abandon_snapshot(out);
    }

    /// An offered snapshot is not taken. The link is tried again, less and less often.
    pub(crate) fn decline(&mut self, why: Option<Loss>, now: Instant, out: &mut Out) {
        self.refused = why.or(self.refused);
        self.drop_link(now, out);
        if let Some(link) = &mut self.link {
            link.decline(now, out);
        }
    }

    /// A command of the primary could not be applied: ends the connection. The time until the full
    /// resync.
    pub(crate) fn diverged(&mut self, now: Instant, out: &mut Out) -> Span {
        let pause = self.divergence.next(now);
        self.note_freshness();
        if let Some(link) = &mut self.link {
            link.drop_for(pause, now, out);
        }
        pause
    }

    /// The connection ended. What has come whole is loaded all the same.
    pub(crate) fn closed(&mut self, now: Instant, out: &mut Out) {
        self.note_freshness();
        if let Some(link) = &mut self.link {
            link.closed(now, out);
        }
        if self.incoming.as_ref().is_some_and(|incoming| !incoming.is_switched()) {
            self.abandon_snapshot(out);
        }
    }

    /// The next attempt to connect may succeed already.
    pub(crate) fn hurry(&mut self, now: Instant) {
        if let Some(link) = &mut self.link {
            link.hurry(now);
        }
    }
}

/// The stream.
impl Following {
    /// The primary has accepted a partial resync.
    pub(crate) fn continued(&mut self) {
        self.refused = None;
    }

    /// Bytes of the stream came.
    pub(crate) fn hear(&mut self, now: Instant) {
        if let Some(link) = &mut self.link {
            link.hear(now);
        }
    }

    /// These bytes of the stream stay where they are until a pause ends; too many are not read.
    pub(crate) fn postpone(&mut self, bytes: usize, out: &mut Out) {
        self.paused = bytes;
        if bytes >= PAUSED_MOST {
            self.stop_reading(out);
        }
    }

    /// Bytes of the stream that wait for the end of a pause.
    pub(crate) fn paused(&self) -> usize {
        self.paused
    }

    /// After a pause: what came meanwhile is applied.
    pub(crate) fn resume(&mut self, out: &mut Out) {
        if std::mem::take(&mut self.paused) > 0 {
            self.go_on_reading(out);
        }
    }

    /// Reads nothing more for now.
    pub(crate) fn stop_reading(&self, out: &mut Out) {
        if let Some(conn) = self.conn() {
            out.act(Action::PauseReads { conn });
        }
    }

    /// Reads on.
    pub(crate) fn go_on_reading(&self, out: &mut Out) {
        if let Some(conn) = self.conn() {
            out.act(Action::ResumeReads { conn });
        }
    }

    /// A large argument of the stream.
    pub(crate) fn body(&mut self, body: Arc<[u8]>) {
        if let Some(applier) = &mut self.applier {
            applier.body(body);
        }
    }

    /// Lends what takes in the stream, while it is applied.
    pub(crate) fn take_applier(&mut self) -> Option<Box<Applier>> {
        self.applier.take()
    }

    /// Gives it back. Part of the stream has been applied, if so.
    pub(crate) fn put_applier(&mut self, applier: Box<Applier>, applied: bool) {
        self.applier = Some(applier);
        self.applied |= applied;
    }

    /// The stream asks how far we are.
    pub(crate) fn asked(&mut self) {
        if let Some(link) = &mut self.link {
            link.asked();
        }
    }

    /// At a turn's end: tells our primary how far we are, if we have come further.
    pub(crate) fn acknowledge(&mut self, reached: Reached, now: Instant, out: &mut Out) {
        let applied = std::mem::take(&mut self.applied);
        if let Some(link) = &mut self.link {
            link.report(reached, applied, now, out);
        }
    }

    /// Takes note of when our primary was last heard.
    fn note_freshness(&mut self) {
        if let Some(link) = self.link.as_ref().filter(|link| link.is_following()) {
            self.fresh = Some(link.heard());
        }
    }

    /// When our primary was last heard while we followed its stream. Data from a file is of unknown
    /// age until its primary was followed.
    pub(crate) fn fresh(&self) -> Option<Instant> {
        match &self.link {
            Some(link) if link.is_following() => Some(link.heard()),
            _ => self.fresh,
        }
    }
}

/// What a replica says of itself; `asks`: its primary is to become its replica, `returned`: it
/// takes back from a replica what it lost.
pub(crate) fn terms(config: &Config, asks: bool, returned: bool, claim: Option<Claim>) -> Terms {
    let some = |bytes: &Vec<u8>| (!bytes.is_empty()).then(|| bytes.clone());
    let announced = config.repl.announce_port;
    Terms {
        port: if announced == 0 { config.port } else { announced },
        source: config.repl.source.parse().ok(),
        announce_ip: Some(config.repl.announce_ip.clone()).filter(|ip| !ip.is_empty()),
        user: some(&config.masteruser),
        // A primary often has no `masterauth`. Its replica has just logged in with this password,
        // and most likely requires the same.
        password: some(&config.masterauth)
            .or_else(|| some(&config.admission.password).filter(|_| returned)),
        timeout: Span::secs(config.repl_timeout),
        failover: asks,
        returned,
        claim,
    }
}
