//! A restarted primary does not know yet whether its data is still the shard's.
//!
//! It may have crashed with writes that only its replicas have. So it starts *recovering*: it
//! serves no key and holds no lease, but votes and acknowledges others, for which nodes.conf is
//! enough. Holdfast peers take its flag as proof that the previous process is gone, and a replica
//! usually takes over at once. Otherwise the [restart policy](authority::restart::next_step) decides, from the
//! data plane's report and from the offsets that replicas send over the bus.

use crate::cluster::Cluster;
use crate::members::{Member, MemberKey};
use crate::message::{RecoveryReport, ToNode};
use alloc::vec::Vec;
use authority::restart::{Mode, RecoveryState, Step};
use machine::{Instant, Level, Now, Out, Span};
use wire::bus::{Body, flag};

/// How long a Holdfast replica, which sees the flag, has to take over before FAIL is broadcast.
const TAKE_OVER: Span = Span::secs(2);
/// The least time for an election before the data is copied instead.
const MIN_ELECTION: Span = Span::secs(5);
/// The least time for an election when the newer data cannot be copied, and would be lost.
const MIN_LAST_ELECTION: Span = Span::secs(10);

/// The state of a restarted primary's recovery.
#[derive(Debug, Default)]
pub(crate) struct Recovery {
    active: bool,
    /// The data plane's last report; none while it loads or copies.
    report: Option<RecoveryReport>,
    /// When the data was loaded, which starts the wait for replicas.
    since: Option<Instant>,
    /// When this node last broadcast FAIL about itself.
    renounced: Option<Instant>,
    /// The members that have been sent that FAIL.
    notified: Vec<MemberKey>,
    /// When it last logged that it waits without a limit.
    reminded: Option<Instant>,
}

impl Cluster {
    /// Whether this node is a recovering primary.
    pub(crate) fn is_recovering(&self) -> bool {
        self.health.recovery.active
    }

    /// At startup: a primary with slots and replicas is recovering.
    pub(crate) fn begin_recovery(&mut self, out: &mut Out) {
        let me = self.members.me();
        let owns = me.slots() > 0 || self.slots.open.has_imports();
        if me.is_primary() && owns && self.my_replicas().next().is_some() {
            self.health.recovery = Recovery { active: true, ..Recovery::default() };
            out.log(
                Level::Warning,
                format_args!("Rejecting reads and writes while checking replicas for newer data"),
            );
        }
    }

    /// Takes the data plane's report.
    pub(crate) fn recovery_reported(&mut self, now: Now, report: RecoveryReport) {
        self.health.recovery.report = Some(report);
        self.health.recovery.since.get_or_insert(now.mono);
    }

    /// Another node claims slots of this one. If it is a replica that took over meanwhile, it has
    /// taken over the whole shard: slots that it does not claim, it has moved elsewhere.
    pub(crate) fn yield_to(&mut self, now: Now, sender: MemberKey) {
        let me = self.members.my_key();
        let away = self.is_recovering() || !self.grants.has_lease(now.mono);
        let is_successor = self.members.succeeds(sender, me);
        // The successor has the TAKE for any slots that this node has claimed since the election.
        let has_taken = is_successor && self.slots.atomic.import.is_some();
        if has_taken || away && (is_successor || self.members.share_shard(sender, me)) {
            self.slots.transfer_all(me, sender, &mut self.members);
        }
    }

    /// Takes the next step of the recovery, if one is due.
    pub(crate) fn advance_recovery(&mut self, now: Now, out: &mut Out) {
        if !self.is_recovering() {
            return;
        }
        let me = self.members.me();
        if !me.is_primary() || me.slots() == 0 && !self.slots.open.has_imports() {
            return self.end_recovery(now, "another node has taken over", out);
        }
        let Recovery { report: Some(report), since: Some(since), .. } = self.health.recovery else {
            return;
        };
        if self.awaits_own_vote(now) {
            return;
        }
        let situation = self.situation(now, report, since);
        match authority::restart::next_step(situation) {
            Step::Wait => {}
            Step::AwaitFailover => self.renounce(now, since, out),
            Step::Copy => {
                self.health.recovery.report = None;
                self.send_to_data_plane(ToNode::CopyFromReplica, out);
            }
            Step::AwaitOperator => self.remind_operator(now, out),
            Step::Serve => {
                let why = match report.start {
                    authority::restart::StartupData::Clean => {
                        "the files of a clean shutdown are complete"
                    }
                    authority::restart::StartupData::Restored => "the data files were restored",
                    _ if situation.outstanding => "no newer data arrived in cluster-node-timeout",
                    _ => "no replica has newer data",
                };
                self.end_recovery(now, why, out);
            }
        }
    }

    /// Whether a replica may yet be elected with this node's vote.
    fn awaits_own_vote(&self, now: Now) -> bool {
        self.may_be_replaced(&self.members.me().failover, now.mono)
    }

    fn situation(&self, now: Now, report: RecoveryReport, since: Instant) -> RecoveryState {
        let timeout = self.config.timeout();
        let newer = |replica: &Member| replica.data.offset > self.data.offset;
        let ahead = |replica: &Member| {
            newer(replica)
                && replica.times.last_received.is_some_and(|at| now.mono.since(at) <= timeout)
        };
        let electable = |replica: &Member| ahead(replica) && !replica.is(flag::NO_FAILOVER);
        // A replica that has answered on the bus needs up to a second to reconnect for the copy,
        // which may be longer than a short timeout.
        let wait = match self.my_replicas().any(ahead) {
            true => timeout.max(Span::millis(authority::restart::STANDALONE_WAIT_MS)),
            false => timeout,
        };
        // An election is preferred to a copy: a replica may also know of slot moves that this
        // node's nodes.conf lacks. Where it is the only way, only time with a majority counts.
        let election_ends = match report.source {
            true => since + timeout.max(MIN_ELECTION),
            false => {
                let from = self.health.minority.map_or(since, |at| at.max(since));
                from + Span(timeout.0 * 5).max(MIN_LAST_ELECTION)
            }
        };
        // A replica that started from a file sends offset 0 over the bus, because it cannot be
        // elected. Only its replication handshake shows what it has.
        let handshakes = self.my_replicas().filter(|replica| replica.boot.is_some()).count();
        let outstanding = report.answered < handshakes
            || self.my_replicas().any(|replica| replica.times.last_received.is_none())
            || !report.source && (report.failed || self.my_replicas().any(newer));
        RecoveryState {
            mode: Mode::Cluster,
            start: report.start,
            persistent: report.persistent,
            successor: now.mono < election_ends && self.my_replicas().any(electable),
            source: report.source,
            outstanding,
            expired: now.mono.since(since) >= wait,
        }
    }

    /// A replica has newer data. A Holdfast replica takes over by itself; Redis and Valkey replicas
    /// need this node to be marked as failed.
    fn renounce(&mut self, now: Now, since: Instant, out: &mut Out) {
        let holdfast = |it: &Member| it.data.offset > self.data.offset && it.boot.is_some();
        let delay = if self.my_replicas().any(holdfast) { TAKE_OVER } else { Span(0) };
        let renounced = self.health.recovery.renounced;
        let again = renounced.is_none_or(|at| now.mono.since(at) >= self.config.timeout());
        if now.mono.since(since) >= delay && again {
            self.health.recovery.renounced = Some(now.mono);
            out.log(
                Level::Notice,
                format_args!("A replica has newer data: marking this node as failed to elect it"),
            );
            self.health.recovery.notified.clear();
        }
        if self.health.recovery.renounced.is_some() {
            self.send_own_failure(out);
        }
    }

    /// Sends FAIL to the members that have not had it. Just after the start, most links are still
    /// down, and a voter that misses it would deny the election, which Redis retries much later.
    fn send_own_failure(&mut self, out: &mut Out) {
        let notified = &self.health.recovery.notified;
        let members = self.members.others().filter(|(key, _)| !notified.contains(key));
        let known = members.filter(|(_, member)| !member.is(flag::HANDSHAKE));
        let links: Vec<_> = known.filter_map(|(key, member)| Some((key, member.conn()?))).collect();
        for (key, conn) in links {
            let packet = self.packet(Body::Fail(self.members.me().id().0));
            self.send(conn, &packet, out);
            self.health.recovery.notified.push(key);
        }
    }

    fn remind_operator(&mut self, now: Now, out: &mut Out) {
        let period = self.config.timeout().max(MIN_LAST_ELECTION);
        if self.health.recovery.reminded.is_some_and(|at| now.mono.since(at) < period) {
            return;
        }
        self.health.recovery.reminded = Some(now.mono);
        self.send_to_data_plane(ToNode::RetryCopies, out);
        out.log(
            Level::Warning,
            format_args!(
                "This primary is configured to persist but has no data files, and a replica that \
                 may have the data is unavailable. Waiting for it. To serve the slots without that \
                 data, send CLUSTER FAILOVER TAKEOVER to this node."
            ),
        );
    }

    /// CLUSTER FAILOVER TAKEOVER on a recovering primary: it serves the data that it has.
    pub(crate) fn override_recovery(
        &mut self,
        now: Now,
        out: &mut Out,
    ) -> Result<(), &'static str> {
        if self.awaits_own_vote(now) {
            return Err("A replica of this node is being elected, please try again later");
        }
        self.end_recovery(now, "the wait for replicas was ended (user request)", out);
        Ok(())
    }

    fn end_recovery(&mut self, now: Now, why: &str, out: &mut Out) {
        self.health.recovery.active = false;
        self.grants.reset(now.mono);
        // Peers clear their exit evidence when they receive this PONG.
        self.broadcast_pong(now, out);
        self.ping_voters(now, out);
        out.log(Level::Notice, format_args!("Recovery after the restart has ended: {why}"));
    }
}
