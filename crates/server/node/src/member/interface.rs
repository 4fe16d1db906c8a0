//! What the rest of the node may ask its member. Without a member, each method answers as befits a
//! server that replicates asynchronously.

use super::{Member, OptionalMember};
use crate::lossless_mode::{Goal, HeldReplies, LosslessMode, Taint};
use crate::reply_table::ReplyTable;
use crate::shared_libraries::SharedLibraries;
use crate::shared_settings::Edit;
use authority::access::WitnessLease;
use authority::mode::Mode;
use cluster::NodeId;
use cluster::message::ExternalElection;
use lossless::{Membership, Record, Sickness};
use machine::{Address, ConnId, Instant};
use replication::CopyReport;
use session::Session;

impl OptionalMember {
    #[inline]
    fn is(&self, holds: impl FnOnce(&Member) -> bool) -> bool {
        self.member.as_deref().is_some_and(holds)
    }

    #[inline]
    fn lossless(&self) -> Option<&LosslessMode> {
        Some(&self.member.as_ref()?.lossless)
    }
}

/// The deployment.
impl OptionalMember {
    #[inline]
    pub(crate) fn mode(&self) -> Mode {
        self.lossless().map_or_else(Mode::default, LosslessMode::mode)
    }

    /// Whether the state file has not been read yet, so that the server may be in a deployment.
    pub(crate) fn is_reading(&self) -> bool {
        self.is(|member| member.lossless.is_reading())
    }

    #[inline]
    pub(super) fn membership(&self) -> Option<&Membership> {
        self.lossless()?.membership()
    }

    /// The node ID in a replica set, once the server has joined it.
    pub(crate) fn node_id(&self) -> Option<NodeId> {
        self.membership().map(|_| self.get().profile.id())
    }

    /// Has the manager take its next step at the end of this event-loop iteration.
    pub(crate) fn wake_manager(&mut self) {
        if let Some(member) = &mut self.member {
            member.manager.wake();
        }
    }

    /// Whether the last write of the state file has failed.
    pub(crate) fn cannot_save_state(&self) -> bool {
        self.is(|member| member.lossless.cannot_save())
    }

    /// Whether the last write of the witness file has failed.
    pub(crate) fn cannot_save_as_witness(&self) -> bool {
        self.is(|member| member.witness.cannot_save())
    }
}

/// The shard.
impl OptionalMember {
    #[inline]
    pub(super) fn record(&self) -> Option<&Record> {
        self.lossless()?.protocol().record()
    }

    /// Whether the server is in a lossless shard.
    #[inline]
    pub(crate) fn is_enrolled(&self) -> bool {
        self.record().is_some()
    }

    /// Whether it is in one, or is looking for one.
    pub(crate) fn is_engaged(&self) -> bool {
        self.is(|member| member.lossless.is_engaged())
    }

    /// The size of the in-sync set.
    pub(crate) fn copy_count(&self) -> usize {
        self.record().map_or(0, |record| record.members.len())
    }

    /// Whether the in-sync set has a copy other than this server's.
    pub(crate) fn has_other_copy(&self) -> bool {
        self.is(|member| member.lossless.has_other_copy())
    }

    /// Whether the witnesses report that any server is serving the shard.
    pub(crate) fn is_shard_served(&self, now: Instant) -> bool {
        self.is(|member| member.lossless.protocol().is_served(now))
    }

    /// The earliest time at which another server can have last renewed a lease of this length.
    pub(crate) fn last_renewal_by_other(&self, lease: machine::Span) -> Option<Instant> {
        let seen = self.member.as_deref()?.other_lease_seen?;
        Some(Instant(seen.0.saturating_sub(lease.0)))
    }

    /// Whether the witnesses report that another server is serving the shard.
    pub(crate) fn is_served_by_other(&self, now: Instant) -> bool {
        self.is(|member| member.lossless.is_served_by_other(now))
    }

    pub(crate) fn has_witness_majority(&self, now: Instant) -> bool {
        self.is(|member| member.lossless.protocol().has_witness_majority(now))
    }

    /// What a cluster's control plane has to know about the shard.
    pub(crate) fn standing(&self) -> ExternalElection {
        self.lossless().map_or(ExternalElection::Off, LosslessMode::standing)
    }

    /// Has the lossless protocol take its next step at the end of this event-loop iteration.
    pub(crate) fn wake_shard(&mut self) {
        if let Some(member) = &mut self.member {
            member.lossless.wake();
        }
    }
}

/// This server's copy.
impl OptionalMember {
    /// Whether it is in the in-sync set, as far as this server knows.
    pub(crate) fn is_in_sync(&self) -> bool {
        self.is(|member| member.lossless.is_in_sync())
    }

    /// Whether it may lack writes that a lossless primary has acknowledged.
    pub(crate) fn is_out_of_sync(&self) -> bool {
        self.is(|member| member.lossless.is_out_of_sync())
    }

    /// What is wrong with this server's disk or network.
    pub(crate) fn sickness(&self) -> Option<Sickness> {
        self.lossless()?.protocol().sickness()
    }

    /// What a replica in a shard reports with an acknowledgement.
    pub(crate) fn copy_report(&self) -> Option<CopyReport> {
        self.lossless().filter(|lossless| lossless.is_enrolled()).map(LosslessMode::copy_report)
    }

    /// What a replica in lossless mode reports on a new link.
    pub(crate) fn handshake_report(&self) -> Option<CopyReport> {
        self.lossless().map(LosslessMode::handshake_report)
    }

    /// The reply to that report: the shard's record.
    pub(crate) fn record_text(&self) -> Option<String> {
        self.record().map(Record::to_string)
    }

    /// Keeps a replica out of the in-sync set until its next full resync.
    #[cold]
    pub(crate) fn taint(&mut self, cause: Taint) {
        match &mut self.member {
            Some(member) => member.lossless.taint(cause),
            None => self.setup.taint = Some(cause),
        }
    }

    /// The dataset is about to be replaced, or has become a primary's.
    pub(super) fn renew_copy(&mut self) {
        match &mut self.member {
            Some(member) => member.lossless.renew_copy(),
            None => self.setup.taint = None,
        }
    }
}

/// The primary's role.
impl OptionalMember {
    /// Whether the witnesses have elected this server.
    pub(crate) fn is_elected(&self) -> bool {
        self.is(|member| member.lossless.tenure().is_some())
    }

    /// Whether a command waits for that election.
    pub(crate) fn awaits_promotion(&self) -> bool {
        self.is(|member| member.lossless.goals().any(|goal| matches!(goal, Goal::Promotion(_))))
    }

    /// See [`LosslessMode::awaits_first_term`].
    #[inline]
    pub(crate) fn awaits_first_term(&self) -> bool {
        self.is(|member| member.lossless.awaits_first_term())
    }

    /// Whether the server holds the witnesses' lease.
    #[inline]
    pub(crate) fn is_serving(&self) -> bool {
        self.is(|member| member.lossless.is_serving())
    }

    /// The state of that lease, on a server that needs it.
    #[inline]
    pub(crate) fn lease(&self) -> WitnessLease {
        self.lossless().map_or(WitnessLease::Missing, LosslessMode::lease)
    }

    /// When it ends or has ended.
    pub(crate) fn lease_end(&self) -> Instant {
        self.lossless().and_then(|lossless| lossless.protocol().lease_until()).unwrap_or_default()
    }

    /// Whether it has been missing for so long that commands are rejected, not delayed.
    pub(crate) fn has_timed_out(&self) -> bool {
        self.is(|member| member.lossless.has_timed_out())
    }

    /// The number of in-sync replicas that answer, on an elected primary.
    pub(crate) fn responsive_replicas(&self, now: Instant) -> Option<usize> {
        Some(self.lossless()?.tenure()?.responsive_replicas(now))
    }

    /// The host and port of the first in-sync replica that `accepts` accepts.
    pub(crate) fn find_replica(&self, accepts: impl Fn(&str, u16) -> bool) -> Option<(&str, u16)> {
        let replica = self.lossless()?.find_replica(|at| accepts(at.host(), at.port()))?;
        Some((replica.host(), replica.port()))
    }

    /// A replica's connection has ended.
    pub(crate) fn replica_closed(&mut self, conn: ConnId) {
        if let Some(member) = &mut self.member {
            member.lossless.replica_closed(conn);
        }
    }
}

/// Replies.
impl OptionalMember {
    /// The replies that wait for a commit, on a server that makes them wait.
    #[inline]
    pub(crate) fn held(&self) -> Option<&HeldReplies> {
        Some(&self.member.as_ref()?.held).filter(|held| held.is_on())
    }

    /// The same, mutably.
    #[inline]
    pub(crate) fn held_mut(&mut self) -> Option<&mut HeldReplies> {
        Some(&mut self.member.as_mut()?.held).filter(|held| held.is_on())
    }

    /// See [`HeldReplies::record_change`]. Without held replies, no batch has to be waited for.
    pub(crate) fn record_change(&mut self) -> u64 {
        self.held_mut().map_or(0, HeldReplies::record_change)
    }

    /// See [`HeldReplies::delays_flight`].
    #[inline]
    pub(crate) fn delays_flight(&mut self, end: u64, now: Instant) -> bool {
        self.held_mut().is_some_and(|held| held.delays_flight(end, now))
    }

    /// See [`HeldReplies::await_all_writes`].
    pub(crate) fn await_all_writes(&self, session: &mut Session) {
        if let Some(held) = self.held() {
            held.await_all_writes(session);
        }
    }

    /// The replies and messages that a proxy may ask for after a failover.
    #[inline]
    pub(crate) fn reply_table_mut(&mut self) -> Option<&mut ReplyTable> {
        Some(&mut self.member.as_mut()?.reply_table)
    }

    /// The bytes of that table, which each replica is sent when it comes online.
    pub(crate) fn reply_table_bytes(&self) -> usize {
        let table = self.member.as_ref().map(|member| &member.reply_table);
        table.map_or(0, |table| table.size().1 + table.messages().bytes())
    }
}

/// The proxy port of a replica set.
impl OptionalMember {
    /// Sets a proxy that has started late.
    pub(crate) fn set_forwarder(&mut self, forwarder: Address) {
        self.setup.forwarder = Some(forwarder);
        if let Some(member) = &mut self.member {
            member.proxy_route.set_forwarder(forwarder);
        }
    }

    /// Whether this primary is preparing a manual failover.
    #[inline]
    pub(crate) fn is_handing_over(&self) -> bool {
        self.is(|member| member.proxy_route.is_handing_over())
    }

    /// Whether blocking pops wait, because another server's proxy is stopping.
    #[inline]
    pub(crate) fn holds_pops(&self) -> bool {
        self.is(|member| member.proxy_route.holds_pops())
    }
}

/// Shared settings and functions.
impl OptionalMember {
    /// Begins to change the settings, on a server that
    /// [has them](crate::Node::has_deployment_settings). `client` waits for the result.
    pub(crate) fn change_settings(&mut self, client: Option<ConnId>, edit: Edit) {
        let member = self.get_mut();
        member.changes.push(client, edit);
        member.manager.wake();
    }

    /// Whether this client has made a change, and waits for its confirmation.
    pub(crate) fn has_changed_settings(&self, conn: ConnId) -> bool {
        self.is(|member| member.changes.has_written(conn))
    }

    /// Drops a client's requests that wait for the settings, so that they never run.
    pub(crate) fn drop_requests(&mut self, conn: ConnId) {
        if let Some(member) = &mut self.member {
            member.changes.forget(conn);
            member.verification.forget(conn);
        }
    }

    pub(crate) fn libraries(&self) -> Option<&SharedLibraries> {
        Some(&self.member.as_ref()?.libraries)
    }
}
