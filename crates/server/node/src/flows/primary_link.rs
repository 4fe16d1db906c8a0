//! A replica's link to its primary: handles input and applies the replication stream.

use crate::node::Node;
use crate::replica::{CommandEnd, CommandSink, link_options};
use authority::restart::{Relation, ReplicaData};
use machine::{CloseReason, Level, Now, Out};
use replication::{AckOffsets, Claim, LinkEvent, LinkOptions, ReplicationId};
use std::sync::Arc;
use wire::request::Batch;

/// The link.
impl Node {
    /// The link is up, after a full or a partial resync.
    pub(super) fn on_synced(&mut self, out: &mut Out) {
        self.adopt_group(out);
        self.stream.forget_own_writes();
        self.rescue.set_demoted(false);
        self.reconcile();
        self.take_handshake_record(out);
    }

    pub(super) fn link_options(&self) -> LinkOptions {
        let (asks, returned) = (self.failover.requests_promotion(), self.role.is_copying());
        let copy = self.member.handshake_report().filter(|_| self.needs_election());
        let options = link_options(&self.config, asks, returned, self.claim(), copy);
        let primary_id = self.primary_link.unverified_id();
        // The source address of the link may not be one that this node listens on.
        let own = self.is_member().then(|| self.identity()).flatten();
        let announce_ip =
            own.map(|identity| identity.address.host().into()).or(options.announce_ip);
        LinkOptions { announce_ip, group: self.expected_group(), primary_id, ..options }
    }

    /// What this replica reports about its data in a handshake.
    fn claim(&self) -> Option<Claim> {
        let relation = self.primary_link.relation(&self.config);
        let reports = self.stream.was_synced() || relation == Relation::Accepting;
        (reports && !self.primary_link.is_up()).then(|| {
            let (last_write, has_keys) =
                (self.stream.last_write_offset(), !self.data.keyspace.is_empty());
            Claim {
                id: self.stream.identity().id,
                previous: self.stream.identity().previous.map(|(id, _)| id),
                holding: ReplicaData { relation, last_write, has_keys },
            }
        })
    }

    /// Whether the link must not connect yet: the data is not loaded, is being saved first, or is
    /// to be kept as it is.
    pub(crate) fn holds_link(&self) -> bool {
        self.files.is_starting()
            || self.rescue.is_pending()
            || self.member.is_reading()
            || self.is_superseded()
            || self.member.is_enrolled() && (self.shutdown.is_final() || self.recovery.is_closing())
    }

    /// Returns the applied and fsynced offsets, for REPLCONF ACK.
    pub(super) fn ack_offsets(&self) -> AckOffsets {
        let applied = self.stream.confirmed();
        AckOffsets {
            applied,
            fsynced: self.files.aof().fsynced_offset().map(|synced| synced.min(applied)),
            copy: self.member.copy_report(),
            max_memory: self.reported_memory_limit(),
            is_computing: self.long_writes.is_computing_for_primary(),
        }
    }

    /// Runs the link's timers.
    pub(crate) fn tick_link(&mut self, now: Now, out: &mut Out) {
        if self.holds_link() || self.role.is_primary() {
            return;
        }
        if self.primary_link.take_outdated_transport() {
            self.drop_link(now, out);
        }
        let (link_options, reached) = (self.link_options(), self.ack_offsets());
        if self.primary_link.tick(
            &link_options,
            reached,
            self.pause.pauses_replication(),
            now.mono,
            out,
        ) {
            self.primary_link.abort_snapshot(out);
            self.stream_drained(now, out);
        }
    }

    /// Closes the connection to the primary. The link reconnects later.
    pub(crate) fn drop_link(&mut self, now: Now, out: &mut Out) {
        self.primary_link.drop_link(now.mono, out);
        self.stream_drained(now, out);
    }

    /// Handles the loss of the connection to the primary.
    pub(crate) fn link_closed(&mut self, why: CloseReason, now: Now, out: &mut Out) {
        self.primary_link.closed(why, now.mono, out);
        self.stream_drained(now, out);
    }

    /// Handles input from the primary.
    pub(crate) fn link_received(&mut self, bytes: &[u8], now: Now, out: &mut Out) {
        let link_options = self.link_options();
        let mut at = 0;
        while self.role.is_replicating() {
            if self.primary_link.is_up() {
                at += self.stream_received(&bytes[at..], now, out);
                break;
            }
            let resume_from = self
                .stream
                .can_partial_resync()
                .then(|| (self.stream.identity().id, self.stream.end()));
            let (taken, notice, asked) =
                self.primary_link.received(&bytes[at..], &link_options, resume_from, now.mono, out);
            at += taken;
            if asked {
                self.failover.record_psync_sent();
            }
            match notice {
                LinkEvent::NeedMore => break,
                LinkEvent::Again => {}
                LinkEvent::Down => {
                    self.primary_link.abort_snapshot(out);
                    self.stream_drained(now, out);
                    at = bytes.len();
                    break;
                }
                LinkEvent::Rejected(primary) => {
                    self.psync_rejected(primary, now, out);
                    at = bytes.len();
                    break;
                }
                LinkEvent::Lost(loss) => {
                    self.keep_lost_writes(loss, now, out);
                    at = bytes.len();
                    break;
                }
                LinkEvent::Full(offer) => {
                    self.accepted_by_primary(now, out);
                    self.begin_full_sync(offer, now, out);
                }
                LinkEvent::Snapshot(part) => self.receive_snapshot_chunk(part, false, now, out),
                LinkEvent::SnapshotEnd(part) => self.receive_snapshot_chunk(part, true, now, out),
                LinkEvent::Continue(id) => {
                    self.accepted_by_primary(now, out);
                    self.continued(id, out);
                }
            }
        }
        self.statistics.traffic.repl_input += at as u64;
        out.consumed(at);
    }

    /// Handles a partial resync. The ID is new if the primary was promoted meanwhile.
    fn continued(&mut self, id: Option<ReplicationId>, out: &mut Out) {
        self.primary_link.continued();
        self.on_synced(out);
        if let Some(id) = id.filter(|id| *id != self.stream.identity().id) {
            self.stream.shift_id(id);
            out.log(Level::Notice, format_args!("Master replication ID changed to {id}"));
            // Sub-replicas learn the new ID when they reconnect.
            self.replica_links.drop_all(out);
        }
    }
}

/// Applies the commands of the primary's stream.
struct PrimaryApplier<'n, 'o> {
    node: &'n mut Node,
    now: Now,
    out: &'o mut Out,
    /// The offset of the current input, unless it starts inside a command.
    base: Option<u64>,
    /// The number of input bytes applied so far.
    done: u64,
}

impl PrimaryApplier<'_, '_> {
    /// Marks pub/sub messages, which the AOF omits.
    fn note(&mut self, args: &[&[u8]], command_end: CommandEnd) {
        let start = std::mem::replace(&mut self.done, command_end.end as u64);
        let matches = |name: &&[u8]| {
            name.eq_ignore_ascii_case(b"publish") || name.eq_ignore_ascii_case(b"spublish")
        };
        if let Some(base) =
            self.base.filter(|_| !command_end.more && args.first().is_some_and(matches))
        {
            self.node.stream.note_message(base + start..base + self.done);
        }
    }
}

impl CommandSink for PrimaryApplier<'_, '_> {
    fn expect(&mut self, batch: &Batch<'_>) {
        self.node.prefetch_stream(batch);
    }

    fn apply(&mut self, args: &[&[u8]], bodies: &[Arc<[u8]>], command_end: CommandEnd) {
        self.note(args, command_end);
        self.node.apply_command(args, bodies, self.now, self.out);
        if !command_end.more && self.node.blocking.is_ready() {
            // Clients can also block on a writable replica.
            self.node.serve_waiters(self.now, self.out);
        }
    }
}

/// The stream.
impl Node {
    /// Applies the replication stream unless it is paused. Returns the number of bytes consumed.
    fn stream_received(&mut self, bytes: &[u8], now: Now, out: &mut Out) -> usize {
        if self.clustering.as_ref().is_some_and(|clustering| clustering.is_frozen()) {
            // The link connected after the freeze. Unread input is not lost when it closes.
            self.primary_link.stop_reading(out);
            return 0;
        }
        if self.files.is_starting() {
            return 0;
        }
        self.primary_link.record_io(now.mono);
        if self.pause.pauses_replication() {
            self.primary_link.postpone(bytes.len(), out);
            return 0;
        }
        if self.awaits_disk() && !bytes.is_empty() {
            self.primary_link.postpone(bytes.len(), out);
            self.primary_link.stop_reading(out);
            return 0;
        }
        self.files.aof_mut().flush_local(&self.stream, out);
        self.apply_stream(bytes, now, out)
    }

    /// Whether the replication stream waits for the AOF or for a snapshot. It does not while an
    /// election needs it. Only a lossless primary waits in turn, so that no unread write is lost.
    pub(crate) fn awaits_disk(&self) -> bool {
        (self.files.aof().is_backed_up() || self.snapshot.slows_writers() && self.is_member())
            && self.clustering.as_ref().is_none_or(|clustering| clustering.draining().is_none())
    }

    /// Applies the complete commands in `bytes`. Returns the number of bytes consumed.
    fn apply_stream(&mut self, bytes: &[u8], now: Now, out: &mut Out) -> usize {
        let Some(mut applier) = self.primary_link.take_applier() else { return bytes.len() };
        let base = applier.is_between_commands().then(|| self.stream.end());
        match applier.take(bytes, PrimaryApplier { node: self, now, out, base, done: 0 }) {
            Ok(taken) => {
                if let Some(len) = taken.want.filter(|_| !self.stream.has_diverged()) {
                    out.request_body(len);
                }
                let applied = applier.forward(bytes, &taken, &mut self.stream);
                self.primary_link.put_applier(applier, applied);
                if self.stream.has_diverged() {
                    self.resync_diverged(now, out);
                    return bytes.len();
                }
                taken.consumed
            }
            Err(error) => {
                out.log(
                    Level::Warning,
                    format_args!("Protocol error from the primary's stream: {error}"),
                );
                self.drop_link(now, out);
                // The rest of the stream cannot be parsed, so a full resync is needed.
                self.stream.mark_unsynced();
                bytes.len()
            }
        }
    }

    /// The data differs from the primary's, and only a full resync repairs that.
    #[cold]
    fn resync_diverged(&mut self, now: Now, out: &mut Out) {
        let seconds = self.primary_link.diverged(now.mono, out).as_millis() / 1000;
        let when = match seconds {
            0 => String::from("now"),
            _ => format!("in {seconds} seconds"),
        };
        out.log(
            Level::Warning,
            format_args!(
                "This replica has diverged from its primary at offset {}. Rejecting reads until a \
                 full resync, which is requested {when}.",
                self.stream.confirmed()
            ),
        );
        self.stream_drained(now, out);
    }
}
