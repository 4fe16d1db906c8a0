//! Manual failover (CLUSTER FAILOVER).
//!
//! The replica sends MFSTART. Its primary pauses writes and reports its replication offset in a
//! PING with the PAUSED flag. Once the replica has reached that offset, it starts an election with
//! the flag that lets voters vote although the primary is up. FORCE skips the primary; TAKEOVER
//! also skips the voters.
//!
//! Clients wait from MFSTART until the new primary has a lease. That includes three saves: the
//! votes, the claim, and the voters' copies of the claim (see [`crate::lease`]). The replica saves
//! the election epoch before it sends MFSTART, so clients do not wait for that.
//!
//! The primary pauses for twice as long as the replica may try. Then it also drops its lease and
//! requests a new one, which nodes that have voted will refuse.

use crate::announce::Deferred;
use crate::cluster::Cluster;
use crate::members::MemberKey;
use crate::message::{FailoverCause, Lossless, ToNode};
use machine::{Instant, Level, Now, Out, Span};
use wire::bus::{Body, Header, HeartbeatKind, flag, packet_flag};

/// How long the replica tries.
const TIMEOUT: Span = Span::millis(5000);
/// How long the primary pauses writes.
const PAUSE: Span = Span::millis(10_000);

/// How often the data plane is polled for its replication offset.
const STEP: Span = Span::millis(2);

/// The primary's side of a manual failover.
#[derive(Debug)]
struct WritePause {
    until: Instant,
    replica: MemberKey,
    /// The replication offset at which writes stopped, once the data plane has reported it.
    offset: Option<u64>,
}

/// The replica's side of a manual failover.
#[derive(Debug)]
struct FailoverRequest {
    until: Instant,
    /// The offset at which the primary paused.
    offset: Option<u64>,
    /// The election can start.
    ready: bool,
    /// MFSTART has been sent.
    asked: bool,
    /// The epoch reserved for the election.
    epoch: Option<u64>,
}

/// The state of a manual failover, as replica or as primary.
#[derive(Debug, Default)]
pub(crate) struct ManualFailover {
    request: Option<FailoverRequest>,
    pausing: Option<WritePause>,
}

impl ManualFailover {
    /// Whether this replica may start an election although its primary has not failed.
    pub(crate) fn is_ready(&self) -> bool {
        self.request.as_ref().is_some_and(|request| request.ready)
    }

    /// The kind of manual failover that lets this replica start an election, if any.
    pub(crate) fn cause(&self) -> Option<FailoverCause> {
        let request = self.request.as_ref().filter(|request| request.ready)?;
        Some(if request.offset.is_some() { FailoverCause::Manual } else { FailoverCause::Force })
    }

    /// When this replica sent the MFSTART for which its primary has paused writes.
    pub(crate) fn paused_since(&self) -> Option<Instant> {
        let request = self.request.as_ref().filter(|request| request.offset.is_some())?;
        Some(request.until - TIMEOUT)
    }

    /// Whether `epoch` is reserved for the coming election.
    pub(crate) fn reserves(&self, epoch: u64) -> bool {
        self.request.as_ref().is_some_and(|request| request.epoch == Some(epoch))
    }

    /// The flags for outgoing packets.
    pub(crate) fn flags(&self) -> u8 {
        let paused = self.pausing.as_ref().is_some_and(|pausing| pausing.offset.is_some());
        if paused { packet_flag::PAUSED } else { 0 }
    }
}

impl Cluster {
    /// Whether a fast failover has promoted this node while a Redis replica would still wait for
    /// FAIL. An operator who forces the failover then has merely been overtaken.
    fn has_just_replaced_exited_primary(&self, now: Now) -> bool {
        let me = self.members.me();
        let old = me.failover.replaces.and_then(|old| self.members.get(old));
        me.is_primary()
            && old.is_some_and(|old| old.exit_evidence.is_held())
            && now.mono.since(self.grants.since) < self.config.timeout()
    }

    /// CLUSTER FAILOVER, with its option in lower case.
    pub(crate) fn fail_over(
        &mut self,
        now: Now,
        option: &[u8],
        out: &mut Out,
    ) -> Result<(), &'static str> {
        if !matches!(option, b"" | b"force" | b"takeover") {
            return Err("syntax error");
        }
        if option == b"takeover" && self.is_recovering() {
            return self.override_recovery(now, out);
        }
        if !option.is_empty() && self.has_just_replaced_exited_primary(now) {
            return Ok(());
        }
        if self.members.me().is_primary() {
            return Err("You should send CLUSTER FAILOVER to a replica");
        }
        let Some((_, primary)) = self.members.my_primary() else {
            return Err("I'm a replica but my master is unknown to me");
        };
        // The first cron run opens the links, and a replica can be in sync before that.
        let is_linked = primary.conn().is_some() || self.clock.iteration <= 1;
        if (!is_linked || primary.is(flag::FAIL)) && option.is_empty() {
            return Err("Master is down or failed, please use CLUSTER FAILOVER FORCE");
        }
        if self.data.lossless == Lossless::OutOfSync && !option.is_empty() {
            return Err(
                "This replica is not in the shard's in-sync set. LOSSLESS TAKEOVER promotes \
                        it and discards the writes that it lacks",
            );
        }
        self.end_manual(now, out);
        let ready = !option.is_empty();
        let until = now.mono + TIMEOUT;
        self.manual.request =
            Some(FailoverRequest { until, offset: None, ready, asked: ready, epoch: None });
        match option {
            b"takeover" if self.data.lossless == Lossless::Off => {
                out.log(Level::Notice, format_args!("Taking over the master (user request)."));
                self.take_over_without_votes(now, FailoverCause::Takeover);
            }
            b"force" | b"takeover" => {
                let text = "Forced failover user request accepted.";
                out.log(Level::Warning, format_args!("{text}"));
                self.election.due = true;
            }
            _ => {
                out.log(Level::Warning, format_args!("Manual failover user request accepted."));
                self.prepare();
                if !self.data.linked {
                    self.send_to_data_plane(ToNode::ReportState, out);
                }
            }
        }
        Ok(())
    }

    /// Reserves and saves an epoch for the election.
    fn prepare(&mut self) {
        self.config_store.epochs.current += 1;
        let epoch = self.config_store.epochs.current;
        if let Some(request) = &mut self.manual.request {
            request.epoch = Some(epoch);
        }
        self.after_save(Deferred::Prepared);
    }

    /// Takes the reserved epoch, unless a newer one exists. It serves for one attempt only.
    pub(crate) fn prepared_epoch(&mut self) -> Option<u64> {
        let epoch = self.manual.request.as_mut()?.epoch.take()?;
        let newest =
            epoch == self.config_store.epochs.current && epoch == self.config_store.durable_epoch;
        newest.then_some(epoch)
    }

    /// Sends MFSTART once the replication link is up and the epoch is saved; before that, writers
    /// would wait for nothing. The timeout restarts at this point.
    pub(crate) fn send_mfstart(&mut self, now: Now, out: &mut Out) {
        let Some((_, primary)) = self.members.my_primary() else { return };
        let is_ready = self.data.linked && self.data.lossless != Lossless::OutOfSync;
        let Some(conn) = primary.conn().filter(|_| is_ready) else { return };
        let kept = self.config_store.durable_epoch;
        let may_ask = |request: &&mut FailoverRequest| {
            !request.asked && request.epoch.is_some_and(|it| it <= kept)
        };
        let Some(request) = self.manual.request.as_mut().filter(may_ask) else { return };
        request.asked = true;
        request.until = now.mono + TIMEOUT;
        let packet = self.packet(Body::ManualStart);
        self.send(conn, &packet, out);
    }

    /// Handles MFSTART from a replica.
    pub(crate) fn handle_mfstart(&mut self, now: Now, from: MemberKey, out: &mut Out) {
        let me = self.members.me();
        let mine = |id| me.is_primary() && id == Some(me.id());
        let Some(id) = self.members.get(from).filter(|m| mine(m.primary())).map(|m| m.id()) else {
            return;
        };
        self.end_manual(now, out);
        let until = now.mono + PAUSE;
        self.manual.pausing = Some(WritePause { until, replica: from, offset: None });
        self.clock.arm(until);
        out.log(Level::Warning, format_args!("Manual failover requested by replica {id}."));
        self.send_to_data_plane(ToNode::PauseWrites, out);
    }

    /// Handles the data plane's confirmation that writes are paused.
    pub(crate) fn paused_at(&mut self, now: Now, offset: u64, out: &mut Out) {
        let Some(pausing) = &mut self.manual.pausing else { return };
        pausing.offset = Some(offset);
        let replica = pausing.replica;
        self.data.offset = offset;
        self.members.me_mut().data.offset = offset;
        if let Some(conn) = self.members.get(replica).and_then(|member| member.conn()) {
            self.send_heartbeat(now, conn, HeartbeatKind::Ping, 0, out);
        }
    }

    /// Takes the primary's final offset from a packet with the PAUSED flag.
    pub(crate) fn pause_seen(&mut self, now: Now, from: MemberKey, header: &Header, out: &mut Out) {
        let is_my_primary = self.members.my_primary().is_some_and(|(key, _)| key == from);
        let paused = header.packet_flags[0] & packet_flag::PAUSED != 0;
        let Some(request) = self.manual.request.as_mut().filter(|_| is_my_primary && paused) else {
            return;
        };
        // Until MFSTART is sent, the pause is for another replica and may end at any time.
        if request.asked && request.offset.is_none() {
            let offset = header.offset;
            request.offset = Some(offset);
            out.log(
                Level::Warning,
                format_args!(
                    "Received replication offset for paused master manual failover: {offset}"
                ),
            );
            self.advance_manual(now, out);
        }
    }

    /// Starts the election once this replica has reached the primary's offset.
    pub(crate) fn advance_manual(&mut self, now: Now, out: &mut Out) {
        self.send_mfstart(now, out);
        let Some(request) = self.manual.request.as_mut().filter(|request| !request.ready) else {
            return;
        };
        match request.offset {
            Some(offset) if offset == self.data.offset => {
                request.ready = true;
                self.election.due = true;
                out.log(
                    Level::Warning,
                    format_args!(
                        "All master replication stream processed, manual failover can start."
                    ),
                );
            }
            // The regular report, ten times a second, is too slow here.
            Some(_) => self.clock.arm(now.mono + STEP),
            None => {}
        }
    }

    /// Polls the data plane's replication offset while the failover waits for it.
    pub(crate) fn poll_offset(&mut self, out: &mut Out) {
        let waits = |request: &FailoverRequest| !request.ready && request.offset.is_some();
        if self.manual.request.as_ref().is_some_and(waits) {
            self.send_to_data_plane(ToNode::ReportState, out);
        }
    }

    /// Ends a manual failover that has timed out.
    pub(crate) fn tick_manual(&mut self, now: Now, out: &mut Out) {
        let request = self.manual.request.as_ref().map(|request| request.until);
        let pausing = self.manual.pausing.as_ref().map(|pausing| pausing.until);
        if request.into_iter().chain(pausing).any(|until| until <= now.mono) {
            out.log(Level::Warning, format_args!("Manual failover timed out."));
            if request.is_some() {
                self.report_abort("the manual failover timed out", out);
            }
            self.end_manual(now, out);
        }
    }

    /// Ends a manual failover, whatever its outcome.
    pub(crate) fn end_manual(&mut self, now: Now, out: &mut Out) {
        self.manual.request = None;
        if self.manual.pausing.take().is_some() {
            if self.members.me().is_primary() {
                // A replica may have been elected meanwhile, so earlier grants are void.
                self.grants.reset(now.mono);
                self.revoke_lease(out);
                self.ping_voters(now, out);
            }
            self.send_to_data_plane(ToNode::ResumeWrites, out);
        }
    }
}
