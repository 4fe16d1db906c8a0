//! Takes the steps of a restarted primary's [recovery](crate::recovery).

use crate::cluster::Cluster;
use crate::members::Member;
use crate::message::{RecoveryReport, ToNode};
use crate::recovery::Recovery;
use crate::rule::{Mark, Rule};
use alloc::vec::Vec;
use authority::restart::{Mode, RecoveryState, StartupData, Step};
use machine::{Instant, Level, Now, Out, Span};
use wire::bus::{Body, flag};

/// How long a Holdfast replica, which sees the flag, has to take over before FAIL is broadcast.
const TAKE_OVER: Span = Span::secs(2);
/// The least time for an election before the data is copied instead.
const MIN_ELECTION: Span = Span::secs(5);
/// The least time for an election when the newer data cannot be copied, and would be lost.
const MIN_LAST_ELECTION: Span = Span::secs(10);

impl Cluster {
    /// Whether this node is a recovering primary.
    pub(crate) fn is_recovering(&self) -> bool {
        self.recovery.active
    }

    /// At startup: a primary with slots is recovering if another node may have their data.
    pub(crate) fn begin_recovery(&mut self, out: &mut Out) {
        let me = self.members.me();
        let owns = me.slots() > 0 || self.slots.has_imported_keys();
        let has_copies = self.members.my_replicas().next().is_some()
            || self.members.my_former_primaries().next().is_some();
        if me.is_primary() && owns && has_copies && self.rules.applies(Rule::Recovery) {
            self.recovery = Recovery { active: true, ..Recovery::default() };
            out.log(
                Level::Warning,
                format_args!("Rejecting reads and writes while checking replicas for newer data"),
            );
        }
    }

    /// Takes the data plane's report.
    pub(crate) fn recovery_reported(&mut self, now: Now, report: RecoveryReport) {
        self.recovery.report = Some(report);
        self.recovery.since.get_or_insert(now.mono);
    }

    /// Takes the next step of the recovery, if one is due.
    pub(crate) fn advance_recovery(&mut self, now: Now, out: &mut Out) {
        if !self.is_recovering() {
            return;
        }
        let me = self.members.me();
        if !me.is_primary() || me.slots() == 0 && !self.slots.has_imported_keys() {
            return self.end_recovery(now, "another node has taken over", out);
        }
        let Recovery { report: Some(report), since: Some(since), .. } = self.recovery else {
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
                self.rules.mark(Mark::RecoveryCopy);
                self.recovery.report = None;
                self.send_to_data_plane(ToNode::CopyFromReplica, out);
            }
            Step::AwaitOperator => self.remind_operator(now, out),
            Step::Serve if self.data.external_election.is_on() => {
                self.health.note_reelection();
                self.end_recovery(now, "the witnesses have elected it", out);
            }
            Step::Serve => {
                let why = match report.start {
                    StartupData::Clean => "the files of a clean shutdown are complete",
                    StartupData::Restored => "the data files were restored",
                    _ if situation.outstanding => "no newer data arrived in cluster-node-timeout",
                    _ => "no replica has newer data",
                };
                self.end_recovery(now, why, out);
            }
        }
    }

    /// Whether a replica may yet be elected with this node's vote.
    fn awaits_own_vote(&self, now: Now) -> bool {
        self.grantor.may_be_replaced(self.members.my_key(), now.mono)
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
        let wait = if self.members.my_replicas().any(ahead) {
            timeout.max(Span::millis(authority::restart::STANDALONE_WAIT_MS))
        } else {
            timeout
        };
        // An election is preferred to a copy: a replica may also know of slot moves that this
        // node's nodes.conf lacks. Where it is the only way, only time with a majority counts.
        let election_ends = if report.source {
            since + timeout.max(MIN_ELECTION)
        } else {
            let from = self.health.last_in_minority().map_or(since, |at| at.max(since));
            from + Span(timeout.0 * 5).max(MIN_LAST_ELECTION)
        };
        // A replica that started from a file sends offset 0 over the bus, because it cannot be
        // elected. Only its replication handshake shows what it has.
        let handshakes =
            self.members.my_replicas().filter(|replica| replica.boot.is_some()).count();
        // A former primary has older data, which matters only if this node has none.
        let has_lost_files = report.persistent && report.start == StartupData::Missing;
        let outstanding = report.answered < handshakes
            || has_lost_files && self.members.my_former_primaries().next().is_some()
            || self.members.my_replicas().any(|replica| replica.times.last_received.is_none())
            || !report.source && (report.failed || self.members.my_replicas().any(newer));
        RecoveryState {
            mode: Mode::Cluster,
            start: report.start,
            persistent: report.persistent,
            successor: now.mono < election_ends && self.members.my_replicas().any(electable),
            source: report.source,
            outstanding,
            expired: now.mono.since(since) >= wait,
        }
    }

    /// A replica has newer data. A Holdfast replica takes over by itself; Redis and Valkey replicas
    /// need this node to be marked as failed.
    fn renounce(&mut self, now: Now, since: Instant, out: &mut Out) {
        let holdfast =
            |member: &Member| member.data.offset > self.data.offset && member.boot.is_some();
        let delay = if self.members.my_replicas().any(holdfast) { TAKE_OVER } else { Span(0) };
        let renounced = self.recovery.renounced;
        let again = renounced.is_none_or(|at| now.mono.since(at) >= self.config.timeout());
        if now.mono.since(since) >= delay && again {
            self.recovery.renounced = Some(now.mono);
            out.log(
                Level::Notice,
                format_args!("A replica has newer data: marking this node as failed to elect it"),
            );
            self.recovery.notified.clear();
        }
        if self.recovery.renounced.is_some() {
            self.send_own_failure(out);
        }
    }

    /// Sends FAIL to the members that have not had it. Just after the start, most links are still
    /// down, and a voter that misses it would deny the election, which Redis retries much later.
    fn send_own_failure(&mut self, out: &mut Out) {
        let notified = &self.recovery.notified;
        let members = self.members.others().filter(|(key, _)| !notified.contains(key));
        let known = members.filter(|(_, member)| !member.is(flag::HANDSHAKE));
        let links: Vec<_> = known.filter_map(|(key, member)| Some((key, member.conn()?))).collect();
        for (key, conn) in links {
            let packet = self.packet(Body::Fail(self.members.me().id().0));
            self.send(conn, &packet, out);
            self.recovery.notified.push(key);
        }
    }

    fn remind_operator(&mut self, now: Now, out: &mut Out) {
        let period = self.config.timeout().max(MIN_LAST_ELECTION);
        if self.recovery.reminded.is_some_and(|at| now.mono.since(at) < period) {
            return;
        }
        self.recovery.reminded = Some(now.mono);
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
        self.recovery.active = false;
        // Peers clear their exit evidence when they receive this PONG.
        self.broadcast_pong(now, out);
        self.request_fresh_grants(now, out);
        out.log(Level::Notice, format_args!("Recovery after the restart has ended: {why}"));
    }
}
