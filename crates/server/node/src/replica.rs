//! The replica's side of replication: the link to the primary, full resyncs and the incoming
//! replication stream.

mod divergence;
mod full_sync;
mod index_query;
mod stream_decoder;
mod translate;

pub(crate) use full_sync::{IncomingRdb, NewDataset, SyncedReplInfo};
pub(crate) use stream_decoder::{CommandEnd, CommandSink, StreamDecoder, changes_no_keys, sink_fn};
pub(crate) use translate::translate;

use authority::discard::Proof;
use authority::restart::{Loss, Relation};
use cluster::NodeId;
use config::Config;
use core::net::IpAddr;
use divergence::Backoff;
use index_query::IndexQuery;
use machine::{Action, CloseReason, ConnId, Instant, NetError, Out, Span, Token};
use replication::{
    AckOffsets, Claim, CopyReport, Link, LinkEvent, LinkOptions, ReplicationId, Target,
};
use std::sync::Arc;

/// How many bytes of the replication stream are buffered while a pause keeps them from being
/// applied.
const MAX_PAUSED_BYTES: usize = 16 << 20;
/// The base of the link's connect tokens, which keeps them distinct from other tokens.
const LINK_TOKENS: u64 = 1 << 32;

/// This node's state as a replica. On a primary it has no link.
#[derive(Default)]
pub(crate) struct PrimaryLink {
    link: Option<Link>,
    /// The snapshot being received.
    incoming: Option<IncomingRdb>,
    /// That snapshot is complete, and may replace the dataset.
    switch_proof: Option<Proof>,
    /// Decodes the replication stream.
    applier: Option<Box<StreamDecoder>>,
    /// Commands were applied in this event-loop iteration and are not acknowledged yet.
    applied: bool,
    /// Bytes of the stream that wait for the end of a pause.
    paused: usize,
    /// When this process last received data on an established link.
    last_contact: Option<Instant>,
    has_changed_shard: bool,
    /// The link was opened before `tls-replication` changed.
    has_outdated_transport: bool,
    /// When the primary last closed an established link.
    closed_by_primary: Option<Instant>,
    /// `master_refused`: why the last full resync was declined.
    refused: Option<Loss>,
    /// How the data from before this link is related to the link's primary.
    stored: Option<Relation>,
    /// Delays full resyncs after a divergence or an unreadable snapshot.
    divergence: Backoff,
    /// `master_sync_error`: why the last snapshot could not be loaded.
    unreadable: Option<String>,
    /// In a cluster, the node that the link has to lead to.
    primary_id: Option<NodeId>,
    index_query: IndexQuery,
}

/// The link and its target.
impl PrimaryLink {
    /// Returns the link to the primary.
    pub(crate) fn link(&self) -> Option<&Link> {
        self.link.as_ref()
    }

    /// Whether the link is up and the replication stream is being applied.
    pub(crate) fn is_up(&self) -> bool {
        self.link.as_ref().is_some_and(Link::is_streaming)
    }

    /// Whether the primary is Valkey or Holdfast, rather than Redis.
    pub(crate) fn is_like_valkey(&self) -> bool {
        self.link.as_ref().is_some_and(Link::is_like_valkey)
    }

    /// Returns the primary's address.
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
        (self.refused, self.stored, self.unreadable) = (None, None, None);
        self.divergence = Backoff::default();
        self.link = Some(Link::new(target, now, random >> 16 | LINK_TOKENS));
    }

    /// Stops replicating.
    pub(crate) fn end(&mut self, now: Instant, out: &mut Out) {
        self.record_primary_contact();
        if let Some(mut link) = self.link.take() {
            link.drop_link(now, out);
        }
        self.abort_snapshot(out);
        self.index_query.abort(out);
        (self.applier, self.primary_id) = (None, None);
    }

    #[inline]
    pub(crate) fn index_query(&self) -> &IndexQuery {
        &self.index_query
    }

    pub(crate) fn index_query_mut(&mut self) -> &mut IndexQuery {
        &mut self.index_query
    }

    /// Makes the link replicate only from the cluster node with this ID.
    pub(crate) fn expect_node(&mut self, id: NodeId) {
        self.primary_id = Some(id);
    }

    /// Makes the link replicate from whichever server has the address.
    pub(crate) fn expect_any_node(&mut self) {
        self.primary_id = None;
    }

    /// The node ID that the primary must have.
    pub(crate) fn expected_id(&self) -> Option<NodeId> {
        self.primary_id
    }

    /// The node ID that the next handshake has to verify.
    pub(crate) fn unverified_id(&self) -> Option<String> {
        self.primary_id.filter(|_| !self.is_up()).map(|id| id.to_string())
    }

    /// The data, which has not come over this link, is related to the link's primary in this way.
    pub(crate) fn set_relation(&mut self, relation: Relation) {
        self.stored = Some(relation);
    }

    /// How this replica is related to its primary.
    pub(crate) fn relation(&self, config: &Config) -> Relation {
        if config.replica.accept_empty_primary {
            Relation::Accepting
        } else if self.link.as_ref().is_some_and(Link::has_synced) {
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
            link.retry_now(now);
        }
    }

    /// The snapshot is complete, and may replace the dataset once it is on disk.
    pub(crate) fn permit_switch(&mut self, proof: Proof) {
        self.switch_proof = Some(proof);
    }

    pub(crate) fn take_switch_proof(&mut self) -> Option<Proof> {
        self.switch_proof.take()
    }

    /// Returns why the last full resync was declined.
    pub(crate) fn refused(&self) -> Option<Loss> {
        self.refused
    }
}

/// Connection and handshake.
impl PrimaryLink {
    /// Runs the link's timers. Returns true if the link timed out.
    pub(crate) fn tick(
        &mut self,
        link_options: &LinkOptions,
        reached: AckOffsets,
        held_up: bool,
        now: Instant,
        out: &mut Out,
    ) -> bool {
        let Some(link) = &mut self.link else { return false };
        if held_up && self.paused >= MAX_PAUSED_BYTES {
            // This node stopped reading, so the silence is not the primary's fault.
            link.record_io(now);
        }
        if link.is_streaming() {
            self.last_contact = Some(link.last_io());
        }
        link.tick(link_options, reached, now, out)
    }

    /// Returns the link's next timer deadline.
    pub(crate) fn deadline(&self, config: &Config) -> Option<Instant> {
        let link_options =
            LinkOptions { timeout: Span::secs(config.repl_timeout), ..LinkOptions::default() };
        self.link.as_ref().map(|link| link.deadline(&link_options))
    }

    /// Handles the result of resolving the primary's host name.
    pub(crate) fn resolved(&mut self, token: Token, found: &[IpAddr], now: Instant, out: &mut Out) {
        if let Some(link) = &mut self.link {
            link.resolved(token, found, now, out);
        }
    }

    /// Handles a failed connection attempt.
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

    /// Handles a new connection, and closes it if the link no longer needs it.
    pub(crate) fn connected(&mut self, token: Token, conn: ConnId, now: Instant, out: &mut Out) {
        let link = self.link.as_mut();
        if !link.is_some_and(|link| link.connected(token, conn, now, out)) {
            return out.close(conn);
        }
        self.applier = Some(Box::new(StreamDecoder::with_groups()));
    }

    /// Processes input before the link is streaming. Returns the bytes consumed, the resulting
    /// event, and whether PSYNC has just been sent.
    pub(crate) fn received<'b>(
        &mut self,
        bytes: &'b [u8],
        link_options: &LinkOptions,
        resume_from: Option<(ReplicationId, u64)>,
        now: Instant,
        out: &mut Out,
    ) -> (usize, LinkEvent<'b>, bool) {
        let Some(link) = &mut self.link else { return (0, LinkEvent::NeedMore, false) };
        let before = link.awaits_psync_reply();
        let (taken, notice) = link.received(bytes, link_options, resume_from, now, out);
        (taken, notice, link.awaits_psync_reply() && !before)
    }

    /// Records that `tls-replication` has changed, although the primary's port has not.
    pub(crate) fn outdate_transport(&mut self) {
        self.has_outdated_transport = true;
    }

    /// Returns true once after that.
    pub(crate) fn take_outdated_transport(&mut self) -> bool {
        std::mem::take(&mut self.has_outdated_transport)
    }

    /// Ends the connection, and tries again later.
    pub(crate) fn drop_link(&mut self, now: Instant, out: &mut Out) {
        self.record_primary_contact();
        if let Some(link) = &mut self.link {
            link.drop_link(now, out);
        }
        self.abort_snapshot(out);
    }

    /// Declines a full resync and reconnects with exponential backoff.
    pub(crate) fn decline(&mut self, why: Option<Loss>, now: Instant, out: &mut Out) {
        self.refused = why.or(self.refused);
        self.drop_link(now, out);
        if let Some(link) = &mut self.link {
            link.decline(now, out);
        }
    }

    /// Drops the link because a replicated command could not be applied. Returns the delay before
    /// the full resync.
    pub(crate) fn diverged(&mut self, now: Instant, out: &mut Out) -> Span {
        let pause = self.divergence.next(now);
        self.record_primary_contact();
        if let Some(link) = &mut self.link {
            link.drop_for(pause, now, out);
        }
        pause
    }

    /// Delays the next attempt, because the snapshot could not be loaded.
    pub(crate) fn back_off_unreadable(&mut self, why: String, now: Instant, out: &mut Out) {
        self.unreadable = Some(why);
        let pause = self.divergence.next(now);
        if let Some(link) = self.link.as_mut().filter(|_| pause > Span(0)) {
            link.drop_for(pause, now, out);
        }
    }

    /// Returns why the last snapshot could not be loaded.
    pub(crate) fn unreadable(&self) -> Option<&str> {
        self.unreadable.as_deref()
    }

    /// Handles the end of the connection. A snapshot that is already being loaded is kept.
    pub(crate) fn closed(&mut self, why: CloseReason, now: Instant, out: &mut Out) {
        // A reset may come from a host that has rebooted, long after the process ended.
        if why == CloseReason::Remote && self.is_up() {
            self.closed_by_primary = Some(now);
        }
        self.record_primary_contact();
        if let Some(link) = &mut self.link {
            link.closed(now, out);
        }
        if self.incoming.as_ref().is_some_and(|incoming| !incoming.is_switched()) {
            self.abort_snapshot(out);
        }
    }

    /// Reconnects without waiting for the retry delay.
    pub(crate) fn retry_now(&mut self, now: Instant) {
        if let Some(link) = &mut self.link {
            link.retry_now(now);
        }
    }
}

/// The replication stream.
impl PrimaryLink {
    /// The primary has accepted a partial resync.
    pub(crate) fn continued(&mut self) {
        self.refused = None;
    }

    /// Records that bytes of the replication stream were received.
    pub(crate) fn record_io(&mut self, now: Instant) {
        if let Some(link) = &mut self.link {
            link.record_io(now);
        }
    }

    /// Leaves `bytes` of input unapplied until a pause ends, and stops reading at the limit.
    pub(crate) fn postpone(&mut self, bytes: usize, out: &mut Out) {
        self.paused = bytes;
        if bytes >= MAX_PAUSED_BYTES {
            self.stop_reading(out);
        }
    }

    /// Bytes of the stream that wait for the end of a pause.
    pub(crate) fn paused(&self) -> usize {
        self.paused
    }

    /// Resumes after a pause, so that the buffered input is applied.
    pub(crate) fn resume(&mut self, out: &mut Out) {
        if std::mem::take(&mut self.paused) > 0 {
            self.resume_reading(out);
        }
    }

    /// Pauses reads on the link.
    pub(crate) fn stop_reading(&self, out: &mut Out) {
        if let Some(conn) = self.conn() {
            out.act(Action::PauseReads { conn });
        }
    }

    /// Resumes reads on the link.
    pub(crate) fn resume_reading(&self, out: &mut Out) {
        if let Some(conn) = self.conn() {
            out.act(Action::ResumeReads { conn });
        }
    }

    /// Supplies a large argument of the replication stream.
    pub(crate) fn body(&mut self, body: Arc<[u8]>) {
        if let Some(applier) = &mut self.applier {
            applier.body(body);
        }
    }

    /// Takes the decoder for the duration of applying commands.
    pub(crate) fn take_applier(&mut self) -> Option<Box<StreamDecoder>> {
        self.applier.take()
    }

    /// Puts the decoder back. `applied` is whether any command was applied.
    pub(crate) fn put_applier(&mut self, applier: Box<StreamDecoder>, applied: bool) {
        self.applier = Some(applier);
        self.applied |= applied;
    }

    /// Records a `REPLCONF GETACK` from the primary.
    pub(crate) fn on_getack(&mut self) {
        if let Some(link) = &mut self.link {
            link.on_getack();
        }
    }

    /// At the end of an event-loop iteration, sends `REPLCONF ACK` if one is due.
    pub(crate) fn acknowledge(&mut self, reached: AckOffsets, now: Instant, out: &mut Out) {
        let applied = std::mem::take(&mut self.applied);
        if let Some(link) = &mut self.link {
            link.report(reached, applied, now, out);
        }
    }

    /// Records when the primary last sent data.
    fn record_primary_contact(&mut self) {
        if let Some(link) = self.link.as_ref().filter(|link| link.is_streaming()) {
            self.last_contact = Some(link.last_io());
        }
    }

    /// The data is not that of the new primary's shard, so its age is unknown.
    pub(crate) fn change_shard(&mut self) {
        (self.last_contact, self.has_changed_shard) = (None, true);
    }

    /// Whether data of unknown age is from another shard, rather than from a file.
    pub(crate) fn has_changed_shard(&self) -> bool {
        self.has_changed_shard
    }

    /// Returns when the primary last sent data on an established link. `None` until the first sync,
    /// because data from a file is of unknown age.
    pub(crate) fn last_primary_contact(&self) -> Option<Instant> {
        match &self.link {
            Some(link) if link.is_streaming() => Some(link.last_io()),
            _ => self.last_contact,
        }
    }

    /// When the current primary was last known to be alive. An idle one sends data only every
    /// `repl-ping-replica-period`, so the closing of its link counts too.
    pub(crate) fn last_alive(&self) -> Option<Instant> {
        let has_synced = self.link.as_ref().is_some_and(Link::has_synced);
        self.last_primary_contact().max(self.closed_by_primary).filter(|_| has_synced)
    }
}

/// Builds the handshake options. `asks` requests `PSYNC FAILOVER`; `returned` means that this
/// restarted primary is copying lost writes from its replica.
pub(crate) fn link_options(
    config: &Config,
    asks: bool,
    returned: bool,
    claim: Option<Claim>,
    copy: Option<CopyReport>,
) -> LinkOptions {
    let some = |bytes: &Vec<u8>| (!bytes.is_empty()).then(|| bytes.clone());
    LinkOptions {
        port: config.announced_replication_port(),
        tls: config.tls.replication,
        source: config.repl.source.parse().ok(),
        announce_ip: Some(config.repl.announce_ip.clone()).filter(|ip| !ip.is_empty()),
        user: some(&config.primary_login.user),
        // A primary often has no `masterauth`, but may have to replicate from its replica after a
        // restart or in lossless mode. That replica most likely requires the same password.
        password: some(&config.primary_login.password).or_else(|| {
            some(&config.admission.acl.requirepass().into()).filter(|_| returned || copy.is_some())
        }),
        timeout: Span::secs(config.repl_timeout),
        failover: asks,
        recovering: returned,
        claim,
        copy,
        primary_id: None,
        group: None,
    }
}
