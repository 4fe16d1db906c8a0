//! CLUSTER FAILOVER on the replica and on its primary: see
//! [`ManualFailover`](crate::election::ManualFailover).

use crate::announcer::Deferred;
use crate::cluster::Cluster;
use crate::members::{Member, MemberKey};
use crate::message::{ExternalElection, FailoverCause, ToNode};
use machine::{Level, Now, Out, Span};
use wire::bus::{Body, Header, flag, packet_flag};

/// How often the data plane is polled for its replication offset. Its regular report, ten times a
/// second, is too slow for waiting clients.
const POLL_INTERVAL: Span = Span::millis(2);

/// The replica.
impl Cluster {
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
        self.check_failover(!option.is_empty())?;
        self.end_manual(now, out);
        if option.is_empty() {
            out.log(Level::Warning, format_args!("Manual failover user request accepted."));
            self.manual.begin(self.epochs.next(), now.mono);
            self.after_save(Deferred::Prepared);
            if !self.data.linked {
                self.send_to_data_plane(ToNode::ReportState, out);
            }
            return Ok(());
        }
        self.manual.force(now.mono);
        if option == b"takeover" && !self.data.external_election.is_on() {
            out.log(Level::Notice, format_args!("Taking over the master (user request)."));
            self.take_over_without_votes(now, FailoverCause::Takeover);
        } else {
            out.log(Level::Warning, format_args!("Forced failover user request accepted."));
            self.election.wake();
        }
        Ok(())
    }

    /// Whether a fast failover has promoted this node while a Redis replica would still wait for
    /// FAIL. An operator who forces the failover then has merely been overtaken.
    fn has_just_replaced_exited_primary(&self, now: Now) -> bool {
        let old = self.members.predecessor(self.members.my_key());
        self.members.me().is_primary()
            && old.and_then(|old| self.members.get(old)).is_some_and(Member::has_exited)
            && now.mono.since(self.lease.since()) < self.config.timeout()
    }

    fn check_failover(&self, is_forced: bool) -> Result<(), &'static str> {
        if self.members.me().is_primary() {
            return Err("You should send CLUSTER FAILOVER to a replica");
        }
        let Some((_, primary)) = self.members.my_primary() else {
            return Err("I'm a replica but my master is unknown to me");
        };
        // The first cron run opens the links, and a replica can be in sync before that.
        let is_linked = primary.conn().is_some() || self.timers.iteration <= 1;
        if !is_forced && (!is_linked || primary.is(flag::FAIL)) {
            return Err("Master is down or failed, please use CLUSTER FAILOVER FORCE");
        }
        if is_forced && self.data.external_election == ExternalElection::Ineligible {
            return Err(
                "This replica is not in the shard's in-sync set. LOSSLESS TAKEOVER promotes \
                        it and discards the writes that it lacks",
            );
        }
        Ok(())
    }

    /// Sends MFSTART once the replication link is up and the epoch is saved; before that, writers
    /// would wait for nothing.
    pub(crate) fn send_mfstart(&mut self, now: Now, out: &mut Out) {
        if let Some(conn) = self.members.my_primary().and_then(|(_, primary)| primary.conn())
            && self.data.linked
            && self.data.external_election != ExternalElection::Ineligible
            && self.manual.ask(self.storage.durable_epoch, now.mono)
        {
            self.send(conn, &self.packet(Body::ManualStart), out);
        }
    }

    /// Takes the primary's final offset from a packet with the PAUSED flag.
    pub(crate) fn pause_seen(&mut self, now: Now, from: MemberKey, header: &Header, out: &mut Out) {
        if header.packet_flags[0] & packet_flag::PAUSED != 0
            && self.members.is_my_primary(from)
            && self.manual.on_primary_paused(header.offset)
        {
            let text = "Received replication offset for paused master manual failover";
            out.log(Level::Warning, format_args!("{text}: {}", header.offset));
            self.advance_manual(now, out);
        }
    }

    /// Starts the election once this replica has reached the primary's offset.
    pub(crate) fn advance_manual(&mut self, now: Now, out: &mut Out) {
        self.send_mfstart(now, out);
        if self.manual.on_offset(self.data.offset) {
            self.election.wake();
            let text = "All master replication stream processed, manual failover can start.";
            out.log(Level::Warning, format_args!("{text}"));
        } else if self.manual.is_catching_up() {
            self.timers.arm(now.mono + POLL_INTERVAL);
        }
    }

    /// Polls the data plane's replication offset while the failover waits for it.
    pub(crate) fn poll_offset(&mut self, out: &mut Out) {
        if self.manual.is_catching_up() {
            self.send_to_data_plane(ToNode::ReportState, out);
        }
    }
}

/// The primary, and the end on both sides.
impl Cluster {
    /// Handles MFSTART from a replica.
    pub(crate) fn handle_mfstart(&mut self, now: Now, from: MemberKey, out: &mut Out) {
        let (me, replica) = (self.members.me(), self.members.known(from));
        if me.is_primary() && replica.primary() == Some(me.id()) {
            let id = replica.id();
            self.end_manual(now, out);
            self.timers.arm(self.manual.pause(from, now.mono));
            out.log(Level::Warning, format_args!("Manual failover requested by replica {id}."));
            self.send_to_data_plane(ToNode::PauseWrites, out);
        }
    }

    /// Handles the data plane's confirmation that writes are paused.
    pub(crate) fn paused_at(&mut self, now: Now, offset: u64, out: &mut Out) {
        if let Some(replica) = self.manual.on_paused() {
            self.data.offset = offset;
            self.members.me_mut().data.offset = offset;
            let link = self.members.get(replica).and_then(Member::conn);
            self.ping_all(now, link.into_iter().collect(), out);
        }
    }

    /// Ends a manual failover that has timed out.
    pub(crate) fn tick_manual(&mut self, now: Now, out: &mut Out) {
        if self.manual.has_timed_out(now.mono) {
            out.log(Level::Warning, format_args!("Manual failover timed out."));
            if self.manual.is_requested() {
                let reason = "the manual failover timed out".into();
                self.send_to_data_plane(ToNode::FailoverAborted { reason }, out);
            }
            self.end_manual(now, out);
        }
    }

    /// Ends a manual failover, whatever its outcome.
    pub(crate) fn end_manual(&mut self, now: Now, out: &mut Out) {
        if self.manual.end() {
            if self.members.me().is_primary() {
                // A replica may have been elected meanwhile, so earlier grants are void.
                self.revoke_lease(out);
                self.request_fresh_grants(now, out);
            }
            self.send_to_data_plane(ToNode::ResumeWrites, out);
        }
    }
}
