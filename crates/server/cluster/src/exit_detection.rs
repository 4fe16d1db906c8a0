//! Fast failure detection: evidence that a primary's process has exited.
//!
//! Silence means nothing before the node timeout. An exit shows at once: the OS closes both bus
//! links and refuses new connections. This node holds *exit evidence* while nothing has arrived
//! from the process since one of these:
//! - Both links ended with FIN or RST, or the outbound one was refused; three connections to its
//!   bus port within 60 to 200 ms and one to its client port were refused (a timeout or
//!   "unreachable" proves nothing); and a majority of voters was heard from within the last second,
//!   so this node is not partitioned.
//! - Both links ended, and a different node answers at its address.
//! - It announces that it has restarted and that its data may be stale
//!   ([`own_flag::RECOVERING`](wire::bus::own_flag::RECOVERING)).

use crate::cluster::Cluster;
use crate::link::Probe;
use crate::members::{Member, MemberKey};
use crate::message::FailoverCause;
use alloc::collections::BTreeMap;
use machine::{CloseReason, ConnId, Instant, Level, NetError, Now, Out, Span};
use wire::bus::{HeartbeatKind, flag};

/// The interval between probes.
const PROBE_INTERVAL: Span = Span::millis(40);
/// The minimum time spanned by the three refused probes.
const MIN_REFUSAL_SPREAD: Span = Span::millis(60);
/// The maximum time spanned by them.
const MAX_REFUSAL_SPREAD: Span = Span::millis(200);
/// How long probing lasts, and how recently the voters must have been heard from.
const PROBE_TIMEOUT: Span = Span::millis(1000);
/// The minimum validity of a peer's confirmation, which otherwise lasts for the node timeout. A
/// node that holds evidence repeats it in every packet.
const MIN_CONFIRMATION_VALIDITY: Span = Span::millis(5000);
/// How long FAIL is postponed for a fast failover, because FAIL also stops other shards.
const GRACE: Span = Span::millis(1000);

/// The state of this node's own evidence.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Stage {
    #[default]
    None,
    /// Both links ended at this time; probing is in progress.
    Probing(Instant),
    /// Evidence has been held since this time.
    Held(Instant),
}

/// The evidence that a member's process has exited.
#[derive(Clone, Debug, Default)]
pub(crate) struct ExitEvidence {
    stage: Stage,
    /// When the peer closed the outbound link, and the inbound link.
    ended: [Option<Instant>; 2],
    /// When the last three probes were refused.
    refusals: [Option<Instant>; 3],
    /// The client port refused a probe too.
    client_port_refused: bool,
    /// The first sign of the exit was a packet from the restarted process.
    restarted: bool,
    /// When the next probe is due.
    next: Option<Instant>,
    /// The peers that hold evidence, and when each last reported it.
    confirmed: BTreeMap<MemberKey, Instant>,
}

impl ExitEvidence {
    /// Whether this node holds evidence itself.
    pub(crate) fn is_held(&self) -> bool {
        self.held_since().is_some()
    }

    pub(crate) fn held_since(&self) -> Option<Instant> {
        match self.stage {
            Stage::Held(since) => Some(since),
            Stage::None | Stage::Probing(_) => None,
        }
    }

    /// When the process last closed a link.
    pub(crate) fn last_close(&self) -> Option<Instant> {
        self.ended[0].max(self.ended[1])
    }

    /// When a peer last reported evidence.
    pub(crate) fn last_confirmation(&self) -> Option<Instant> {
        self.confirmed.values().max().copied()
    }

    /// How this node has learnt of the exit, if it has.
    pub(crate) fn cause(&self) -> Option<FailoverCause> {
        match self.restarted {
            true => Some(FailoverCause::Restart),
            false => self.is_held().then_some(FailoverCause::Crash),
        }
    }

    fn refused_in_time(&self) -> bool {
        let [Some(first), _, Some(last)] = self.refusals else { return false };
        let spread = last.since(first);
        (MIN_REFUSAL_SPREAD..=MAX_REFUSAL_SPREAD).contains(&spread)
    }
}

/// Collecting exit evidence.
impl Cluster {
    /// Handles a closed link. Starts probing once the peer has closed both.
    pub(crate) fn link_ended(
        &mut self,
        now: Now,
        key: MemberKey,
        outbound: bool,
        why: CloseReason,
        out: &mut Out,
    ) {
        let orderly = matches!(why, CloseReason::Remote | CloseReason::Error(NetError::Reset));
        let enabled = self.config.fast_failover && self.members.is_replaceable(key);
        let Some(member) = self.members.get_mut(key) else { return };
        let others = !outbound && self.links.any_from(member.id());
        if !orderly || others || !enabled {
            return;
        }
        member.exit_evidence.ended[usize::from(!outbound)] = Some(now.mono);
        self.start_probing(now, key, out);
    }

    fn start_probing(&mut self, now: Now, key: MemberKey, out: &mut Out) {
        let Some(member) = self.members.get_mut(key) else { return };
        let both_ended = member.exit_evidence.ended.iter().all(Option::is_some);
        if both_ended && member.exit_evidence.stage == Stage::None {
            member.exit_evidence.stage = Stage::Probing(now.mono);
            member.exit_evidence.next = Some(now.mono);
            self.clock.arm(now.mono);
            // Check that this node is not the one that is partitioned.
            self.ping_voters(now, out);
        }
    }

    /// Pings every voter that is linked.
    pub(crate) fn ping_voters(&mut self, now: Now, out: &mut Out) {
        let voters = self.members.others().filter(|(_, member)| member.is_voter());
        let conns: alloc::vec::Vec<_> = voters.filter_map(|(_, member)| member.conn()).collect();
        for conn in conns {
            self.send_heartbeat(now, conn, HeartbeatKind::Ping, 0, out);
        }
    }

    /// Sends the probes that are due.
    pub(crate) fn run_probes(&mut self, now: Now, out: &mut Out) {
        for key in self.members.keys() {
            let Some(member) = self.members.get_mut(key) else { continue };
            let (Stage::Probing(since), Some(next)) =
                (member.exit_evidence.stage, member.exit_evidence.next)
            else {
                continue;
            };
            if now.mono.since(since) > PROBE_TIMEOUT {
                // This node may have stalled, so the next refusal restarts probing, until the
                // member has timed out.
                let inbound = member.exit_evidence.ended[1];
                let ended = [None, inbound.filter(|_| !member.is(flag::PFAIL | flag::FAIL))];
                member.exit_evidence = ExitEvidence { ended, ..ExitEvidence::default() };
                continue;
            }
            if now.mono < next {
                self.clock.arm(next);
                continue;
            }
            member.exit_evidence.next = Some(now.mono + PROBE_INTERVAL);
            self.clock.arm(now.mono + PROBE_INTERVAL);
            let settled = member.exit_evidence.refused_in_time();
            if settled && member.exit_evidence.client_port_refused {
                self.conclude(now, key, out);
            } else if settled {
                self.probe(key, Probe::Clients, out);
            } else if member.conn().is_none() && !self.links.is_probed(key) {
                self.probe(key, Probe::Bus, out);
            }
        }
    }

    /// Handles a probe that failed to connect.
    pub(crate) fn probe_failed(
        &mut self,
        now: Now,
        key: MemberKey,
        probe: Probe,
        why: NetError,
        out: &mut Out,
    ) {
        let Some(member) = self.members.get_mut(key) else { return };
        let gone = &mut member.exit_evidence;
        if let (Stage::None, [None, inbound @ Some(_)]) = (gone.stage, gone.ended)
            && (probe, why) == (Probe::Bus, NetError::Refused)
        {
            // No outbound link was up that could have ended. The inbound one carried the grants.
            gone.ended[0] = inbound;
            return self.start_probing(now, key, out);
        }
        if !matches!(gone.stage, Stage::Probing(_)) {
            return;
        }
        match (probe, why) {
            (Probe::Bus, NetError::Refused) => {
                gone.refusals = [gone.refusals[1], gone.refusals[2], Some(now.mono)];
                if gone.refused_in_time() && !gone.client_port_refused {
                    self.probe(key, Probe::Clients, out);
                }
            }
            (Probe::Clients, NetError::Refused) => {
                gone.client_port_refused = true;
                self.conclude(now, key, out);
            }
            (Probe::Replacement, _) => {}
            _ => gone.refusals = [None; 3],
        }
    }

    /// Handles a probe that connected. If the process is alive, its packets will show that.
    pub(crate) fn probe_answered(&mut self, key: MemberKey) {
        if let Some(member) = self.members.get_mut(key)
            && !member.exit_evidence.is_held()
        {
            member.exit_evidence.refusals = [None; 3];
            member.exit_evidence.client_port_refused = false;
        }
    }

    /// Handles a different node answering at this member's address.
    pub(crate) fn displaced(&mut self, now: Now, key: MemberKey, out: &mut Out) {
        let searched = |member: &Member| matches!(member.exit_evidence.stage, Stage::Probing(_));
        if self.members.get(key).is_some_and(searched) {
            self.record_exit(now, key, out);
        }
    }

    fn conclude(&mut self, now: Now, key: MemberKey, out: &mut Out) {
        let is_recent = |member: &Member| {
            member.is(flag::MYSELF)
                || member.times.last_received.is_some_and(|at| now.mono.since(at) <= PROBE_TIMEOUT)
        };
        let reachable = self.members.iter().filter(|(_, m)| m.is_voter() && is_recent(m)).count();
        if reachable >= self.quorum() {
            self.record_exit(now, key, out);
        }
    }

    /// Handles a member's RECOVERING flag: the process that held the lease has exited.
    pub(crate) fn handle_recovering_peer(&mut self, now: Now, key: MemberKey, out: &mut Out) {
        if let Some(member) = self.members.get_mut(key) {
            member.exit_evidence.restarted |= !member.exit_evidence.is_held();
        }
        if self.members.is_replaceable(key) && self.config.fast_failover {
            self.record_exit(now, key, out);
        }
    }

    fn record_exit(&mut self, now: Now, key: MemberKey, out: &mut Out) {
        let Some(member) = self.members.get_mut(key) else { return };
        if member.exit_evidence.is_held() {
            return;
        }
        member.exit_evidence.stage = Stage::Held(now.mono);
        member.exit_evidence.next = None;
        let id = member.id();
        out.log(Level::Notice, format_args!("The process of node {id} is gone"));
        self.conceded(key);
        self.election.due = true;
        if self.members.get(key).is_some_and(|m| m.is(flag::PFAIL | flag::FAIL)) {
            self.broadcast_pong(now, out);
        } else {
            self.suspect(now, key, out);
        }
        self.reconsider_vote(now, key, out);
    }

    /// Discards the evidence because a packet arrived from the process on `conn`.
    pub(crate) fn clear_exit_evidence(&mut self, now: Now, conn: ConnId, key: MemberKey) {
        let outbound = self.links.get(conn).is_some_and(|link| link.to.is_some());
        let Some(member) = self.members.get_mut(key) else { return };
        member.exit_evidence.restarted = false;
        if member.exit_evidence.stage == Stage::None && member.exit_evidence.ended != [None; 2] {
            // The links are not ordered: the packet may have been sent before the other one closed.
            let other = usize::from(outbound);
            let ended = member.exit_evidence.ended[other];
            member.exit_evidence = ExitEvidence::default();
            member.exit_evidence.ended[other] =
                ended.filter(|at| now.mono.since(*at) <= PROBE_TIMEOUT);
        } else if member.exit_evidence.stage != Stage::None {
            let held = member.exit_evidence.is_held();
            member.exit_evidence = ExitEvidence::default();
            if held && member.is(flag::PFAIL) {
                // The packet also shows that the node is reachable.
                member.set(flag::PFAIL, false);
            }
        }
    }

    /// Records whether Holdfast node `by` holds exit evidence about a member.
    pub(crate) fn record_exit_report(
        &mut self,
        now: Now,
        by: MemberKey,
        about: MemberKey,
        holds: bool,
    ) {
        let Some(member) = self.members.get_mut(about) else { return };
        if holds {
            member.exit_evidence.confirmed.insert(by, now.mono);
            self.election.due |= member.exit_evidence.is_held();
        } else {
            member.exit_evidence.confirmed.remove(&by);
        }
    }
}

/// Acting on exit evidence.
impl Cluster {
    /// Whether this node holds evidence, and at least half of the reachable Holdfast peers (one or
    /// more) confirm it.
    pub(crate) fn is_exit_confirmed(&self, now: Now, key: MemberKey) -> bool {
        let Some(member) = self.members.get(key).filter(|member| member.exit_evidence.is_held())
        else {
            return false;
        };
        let life = MIN_CONFIRMATION_VALIDITY.max(self.config.timeout());
        let confirmed = |by: &MemberKey| {
            member.exit_evidence.confirmed.get(by).is_some_and(|at| now.mono.since(*at) <= life)
        };
        let confirms = |(by, member): &(MemberKey, &Member)| {
            *by != key
                && member.boot.is_some()
                && member.conn().is_some()
                && !member.is(flag::PFAIL | flag::FAIL)
        };
        let others = self.members.others().filter(confirms);
        let (mut all, mut with) = (0, 0);
        for (by, _) in others {
            all += 1;
            with += usize::from(confirmed(&by));
        }
        with >= 1 && 2 * with >= all
    }

    /// Whether to postpone FAIL, to leave time for a fast failover or a restart.
    pub(crate) fn postpones_fail(&self, now: Now, key: MemberKey) -> bool {
        self.members.get(key).is_some_and(|member| {
            let evidence = &member.exit_evidence;
            evidence.held_since().is_some_and(|since| now.mono.since(since) < GRACE)
                || self.may_be_restarting(now, member)
                || self.is_awaited(key)
        })
    }

    /// Whether a member has shut down less than node-timeout ago. Its replicas may replace it, but
    /// as in Redis it does not count as failed yet, which would stop the other shards.
    pub(crate) fn may_be_restarting(&self, now: Now, member: &Member) -> bool {
        let recent = |at| now.mono.since(at) < self.config.timeout();
        member.failover.leaving && member.times.last_received.is_some_and(recent)
    }

    /// How many exited primaries have a smaller ID. Their shards elect one after another, because a
    /// voter has one vote per epoch.
    pub(crate) fn shard_rank(&self, key: MemberKey) -> u64 {
        let Some(id) = self.members.get(key).map(Member::id) else { return 0 };
        let before = |m: &Member| m.is_voter() && m.exit_evidence.is_held() && m.id() < id;
        self.members.iter().filter(|(_, member)| before(member)).count() as u64
    }
}
