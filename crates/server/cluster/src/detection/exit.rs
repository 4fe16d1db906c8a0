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

use crate::bus::Probe;
use crate::data_plane::ReplicationState;
use crate::members::{Member, MemberKey, Members};
use crate::message::FailoverCause;
use crate::rule::{Mark, Rules};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use machine::{Instant, NetError, Span};
use wire::bus::flag;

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
/// A replication link that was down for longer than this was not closed by the primary's exit.
const EXIT_SPREAD: Span = Span::millis(1000);

/// Collects the signs that members have exited. The verdict is [`Member::exited_at`].
#[derive(Debug, Default)]
pub(crate) struct ExitDetector {
    evidence: BTreeMap<MemberKey, Evidence>,
}

/// The signs since a member's last packet.
#[derive(Debug, Default)]
struct Evidence {
    /// When the peer closed the outbound link.
    outbound_ended: Option<Instant>,
    /// When it closed the inbound link, which carried this node's grants.
    inbound_ended: Option<Instant>,
    probing: Option<Probing>,
    /// The first sign of the exit was a packet from the restarted process.
    restarted: bool,
    /// The peers that hold evidence, and when each last reported it.
    confirmed: BTreeMap<MemberKey, Instant>,
}

/// The connection attempts after both links have ended.
#[derive(Debug)]
struct Probing {
    since: Instant,
    next: Instant,
    /// When the last three attempts on the bus port were refused.
    refusals: [Option<Instant>; 3],
    client_port_refused: bool,
}

/// What to do about a member that may have exited.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ProbeStep {
    /// Probing has begun. Ping the voters, in case this node is the one that is partitioned.
    Begin,
    Connect(Probe),
    /// Both ports refuse connections.
    Conclude,
}

impl Evidence {
    fn begin_probing(&mut self, member: &Member, now: Instant) -> Option<ProbeStep> {
        let has_ended = self.outbound_ended.is_some() && self.inbound_ended.is_some();
        (has_ended && self.probing.is_none() && !member.has_exited()).then(|| {
            let refusals = [None; 3];
            self.probing =
                Some(Probing { since: now, next: now, refusals, client_port_refused: false });
            ProbeStep::Begin
        })
    }
}

impl Probing {
    fn is_bus_port_closed(&self) -> bool {
        let [Some(first), _, Some(last)] = self.refusals else { return false };
        (MIN_REFUSAL_SPREAD..=MAX_REFUSAL_SPREAD).contains(&last.since(first))
    }
}

/// Collecting evidence.
impl ExitDetector {
    /// The peer has closed or reset its last link in one direction.
    pub(crate) fn on_link_ended(
        &mut self,
        key: MemberKey,
        member: &Member,
        is_outbound: bool,
        now: Instant,
    ) -> Option<ProbeStep> {
        let evidence = self.evidence.entry(key).or_default();
        if is_outbound {
            evidence.outbound_ended = Some(now);
        } else {
            evidence.inbound_ended = Some(now);
        }
        evidence.begin_probing(member, now)
    }

    /// The members that are being probed.
    pub(crate) fn probed(&self) -> Vec<MemberKey> {
        self.evidence
            .iter()
            .filter(|(_, evidence)| evidence.probing.is_some())
            .map(|entry| *entry.0)
            .collect()
    }

    /// When to call [`ExitDetector::advance`] for a member, if it is being probed.
    pub(crate) fn deadline(&self, key: MemberKey) -> Option<Instant> {
        Some(self.evidence.get(&key)?.probing.as_ref()?.next)
    }

    /// Takes the step that is due.
    pub(crate) fn advance(
        &mut self,
        key: MemberKey,
        member: &Member,
        now: Instant,
    ) -> Option<ProbeStep> {
        let evidence = self.evidence.get_mut(&key)?;
        let probing = evidence.probing.as_mut()?;
        if now.since(probing.since) > PROBE_TIMEOUT {
            // This node may have stalled, so the next refusal restarts probing, until the member
            // has timed out.
            let has_timed_out = member.is(flag::PFAIL | flag::FAIL);
            let inbound_ended = evidence.inbound_ended.filter(|_| !has_timed_out);
            *evidence = Evidence { inbound_ended, ..Evidence::default() };
            return None;
        }
        (probing.next <= now).then(|| {
            probing.next = now + PROBE_INTERVAL;
            match (probing.is_bus_port_closed(), probing.client_port_refused) {
                (true, true) => ProbeStep::Conclude,
                (true, false) => ProbeStep::Connect(Probe::Clients),
                (false, _) => ProbeStep::Connect(Probe::Bus),
            }
        })
    }

    /// An attempt to connect to one of a member's ports has failed.
    pub(crate) fn on_connect_failed(
        &mut self,
        key: MemberKey,
        member: &Member,
        port: Probe,
        why: NetError,
        now: Instant,
        rules: &Rules,
    ) -> Option<ProbeStep> {
        let evidence = self.evidence.get_mut(&key).filter(|_| !member.has_exited())?;
        match (&mut evidence.probing, port, why) {
            (None, Probe::Bus, NetError::Refused) if evidence.outbound_ended.is_none() => {
                // No outbound link was up that could have ended.
                evidence.outbound_ended = evidence.inbound_ended;
                return evidence
                    .begin_probing(member, now)
                    .inspect(|_| rules.mark(Mark::RefusedLink));
            }
            (None, ..) | (_, Probe::Replacement | Probe::Name, _) => {}
            (Some(probing), Probe::Bus, NetError::Refused) => {
                probing.refusals = [probing.refusals[1], probing.refusals[2], Some(now)];
                let is_due = probing.is_bus_port_closed() && !probing.client_port_refused;
                return is_due.then_some(ProbeStep::Connect(Probe::Clients));
            }
            (Some(probing), Probe::Clients, NetError::Refused) => {
                probing.client_port_refused = true;
                return Some(ProbeStep::Conclude);
            }
            (Some(probing), ..) => probing.refusals = [None; 3],
        }
        None
    }

    /// An attempt has succeeded. If the process is alive, its packets will show that.
    pub(crate) fn on_connected(&mut self, key: MemberKey) {
        if let Some(probing) =
            self.evidence.get_mut(&key).and_then(|evidence| evidence.probing.as_mut())
        {
            (probing.refusals, probing.client_port_refused) = ([None; 3], false);
        }
    }

    /// A packet has arrived from a process that has replaced the member's previous one.
    pub(crate) fn on_restart(&mut self, key: MemberKey, member: &Member) {
        self.evidence.entry(key).or_default().restarted |= !member.has_exited();
    }

    /// Records the verdict. Returns whether it is new.
    pub(crate) fn record_exit(
        &mut self,
        key: MemberKey,
        member: &mut Member,
        now: Instant,
    ) -> bool {
        self.evidence.entry(key).or_default().probing = None;
        let is_new = !member.has_exited();
        member.exited_at.get_or_insert(now);
        is_new
    }

    /// Discards the evidence because a packet has arrived from the process.
    pub(crate) fn on_packet(
        &mut self,
        key: MemberKey,
        member: &mut Member,
        is_outbound: bool,
        now: Instant,
    ) {
        let Some(evidence) = self.evidence.get_mut(&key) else { return };
        evidence.restarted = false;
        if member.exited_at.take().is_some() {
            // The packet also shows that the node is reachable.
            member.set(flag::PFAIL, false);
            *evidence = Evidence::default();
        } else if evidence.probing.is_some() {
            *evidence = Evidence::default();
        } else if evidence.outbound_ended.or(evidence.inbound_ended).is_some() {
            // The links are not ordered: the packet may have been sent before the other one closed.
            let is_recent = |at: &Instant| now.since(*at) <= PROBE_TIMEOUT;
            *evidence = Evidence {
                outbound_ended: evidence.outbound_ended.filter(|at| !is_outbound && is_recent(at)),
                inbound_ended: evidence.inbound_ended.filter(|at| is_outbound && is_recent(at)),
                ..Evidence::default()
            };
        }
    }

    /// Records whether Holdfast node `by` holds evidence about a member.
    pub(crate) fn on_report(&mut self, about: MemberKey, by: MemberKey, holds: bool, now: Instant) {
        if holds {
            self.evidence.entry(about).or_default().confirmed.insert(by, now);
        } else if let Some(evidence) = self.evidence.get_mut(&about) {
            evidence.confirmed.remove(&by);
        }
    }

    pub(crate) fn forget(&mut self, key: MemberKey) {
        self.evidence.remove(&key);
    }
}

/// What a replica concludes about its primary.
impl ExitDetector {
    /// Whether this node holds evidence, and at least half of the reachable Holdfast peers (one or
    /// more) confirm it.
    pub(crate) fn is_confirmed(
        &self,
        key: MemberKey,
        members: &Members,
        timeout: Span,
        now: Instant,
    ) -> bool {
        let has_exited = members.get(key).is_some_and(Member::has_exited);
        let Some(evidence) = self.evidence.get(&key).filter(|_| has_exited) else { return false };
        let validity = MIN_CONFIRMATION_VALIDITY.max(timeout);
        let confirms =
            |by| evidence.confirmed.get(&by).is_some_and(|at| now.since(*at) <= validity);
        let peers = members.others().filter(|(by, member)| {
            *by != key
                && member.boot.is_some()
                && member.conn().is_some()
                && !member.is(flag::PFAIL | flag::FAIL)
        });
        let (all, with) =
            peers.fold((0, 0), |(all, with), (by, _)| (all + 1, with + usize::from(confirms(by))));
        with >= 1 && 2 * with >= all
    }

    /// How this node has learnt of a member's exit, if it has.
    pub(crate) fn cause(&self, key: MemberKey, member: &Member) -> Option<FailoverCause> {
        if self.evidence.get(&key)?.restarted {
            Some(FailoverCause::Restart)
        } else {
            member.has_exited().then_some(FailoverCause::Crash)
        }
    }

    /// Whether this replica was disconnected before its primary exited. It then gives the primary
    /// the node timeout to restart with the missing writes, as a Redis replica does. Meanwhile the
    /// peers postpone FAIL, which would stop the other shards.
    pub(crate) fn awaits_restart(
        &self,
        members: &Members,
        data: &ReplicationState,
        timeout: Span,
        now: Instant,
    ) -> bool {
        let Some((key, primary)) = members.my_primary() else { return false };
        let (Some(evidence), Some(heard)) = (self.evidence.get(&key), primary.times.last_received)
        else {
            return false;
        };
        // Siblings see the links close at the same time, so their waits end together.
        let exit = evidence.outbound_ended.max(evidence.inbound_ended).unwrap_or(heard).max(heard);
        let is_recent = |at: Instant| now.since(at) < timeout;
        // A link that was up only between two reports shows in the age of the data.
        let is_old = |age| data.age_reported_at + EXIT_SPREAD < exit + Span::millis(age);
        (primary.has_exited() || evidence.confirmed.values().copied().any(is_recent))
            && !data.external_election.is_on()
            && data.unlinked_since.is_some_and(|since| since + EXIT_SPREAD < exit)
            && data.age.is_none_or(is_old)
            && exit.since(heard) < timeout
            && (is_recent(exit) || primary.times.restarted_ahead.is_some_and(is_recent))
    }
}

/// Whether a majority of the voters has just been heard from, so that this node is not partitioned.
pub(crate) fn has_reachable_majority(members: &Members, now: Instant) -> bool {
    let is_recent = |member: &Member| {
        member.is(flag::MYSELF)
            || member.times.last_received.is_some_and(|at| now.since(at) <= PROBE_TIMEOUT)
    };
    members.iter().filter(|(_, member)| member.is_voter() && is_recent(member)).count()
        >= members.quorum()
}
