//! The write lease: until when this primary may accept writes.
//!
//! A voter's PONG is a *grant* of a lease for the [duration](crate::grant_duration) that it states,
//! counted from when the PING was *sent*.
//!
//! Three rules keep the leases of an old and a new owner from overlapping:
//! 1. A voter withholds its grant from a node that claims slots which the voter knows to be another
//!    node's, or has announced as its own.
//! 2. A voter that learns of a failover withholds its grant from the new owner until its grants
//!    to the old one have expired, or that one has conceded.
//! 3. A primary's own grant counts only once its claim is *acknowledged*: so many other voters have
//!    granted it a lease that a rival for its slots, also counting itself, cannot find a majority
//!    among the rest. Fewer voters suffice if each of them saw the slots pass directly from a
//!    primary whose claim was acknowledged and which has saved its concession: then there is no
//!    rival. nodes.conf records an acknowledged claim, so it holds after a restart.
//!
//! A primary without slots is not a voter. It gets its lease from the voters alone, and needs it to
//! import its first slot.
//!
//! An acknowledgement counts for the life of this process, as long as that voter has not given it
//! to a rival, so the voter must not forget it. A voter therefore withholds its grant until it has
//! saved the claim; otherwise rule 3 would not hold.
//!
//! A primary's own grant also obeys rule 2: it is the only grant if no other node has slots.

use crate::cluster::{CRON, Cluster};
use crate::config::vote_validity;
use crate::members::{FailoverState, Member, MemberKey};
use crate::message::ToNode;
use crate::topology::Lease;
use crate::version::Version;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use machine::{ConnId, Instant, Level, Now, Out, Span};
use wire::bus::{Header, HeartbeatKind, SlotSet, own_flag};

/// A lease counts as just renewed for this long.
const FRESH_LEASE: Span = Span::millis(1500);
/// Subtracted from the lease to allow for clock drift and event-loop latency.
const MARGIN: Span = Span::millis(10);

/// The shortest usable node timeout. The cron sends the renewing PINGs, so below two cron periods
/// one late PONG ends the lease, and the margin takes much of what is left.
const MIN_NODE_TIMEOUT: Span = Span(CRON.0 * 2);

/// How long a new primary without a lease keeps requesting one at a high rate.
const FAST_RETRY_PERIOD: Span = Span::millis(3000);
/// The interval between those requests.
const FAST_RETRY_INTERVAL: Span = Span::millis(10);

/// A voter's answer to a PING.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LeaseReply {
    Withheld,
    Granted,
    /// Granted to the direct successor of a primary that has conceded.
    GrantedToSuccessor,
}

/// A lease that one voter has granted.
#[derive(Clone, Copy, Debug)]
struct Grant {
    /// When the PING was sent.
    sent: Instant,
    duration: Span,
}

/// The lease grants that this node has received.
#[derive(Debug, Default)]
pub(crate) struct LeaseGrants {
    /// When this node's claim was announced. Earlier PINGs earn no grant.
    pub(crate) since: Instant,
    /// Per voter, the last grant on a link that is still up.
    granted: BTreeMap<MemberKey, Grant>,
    /// The nodes that have acknowledged this node's claim.
    acknowledged: BTreeSet<MemberKey>,
    /// The nodes that have answered [`LeaseReply::GrantedToSuccessor`].
    inherited: BTreeSet<MemberKey>,
    /// This node's claim has slots and is not acknowledged yet.
    unconfirmed: bool,
    /// When to log that there is still no lease, unless that has been logged.
    warn_at: Option<Instant>,
    /// The nodes whose last PONG was not a grant.
    refused: BTreeSet<MemberKey>,
    /// Per connection, the send times of unanswered PINGs.
    pending_pings: BTreeMap<ConnId, VecDeque<Instant>>,
    /// Links whose voter has announced its exit, or which have been replaced.
    leaving: BTreeSet<ConnId>,
    last: Lease,
    /// An input of the lease other than time has changed.
    pub(crate) changed: bool,
    /// The primaries with slots.
    voters: Vec<MemberKey>,
    /// The configuration version that `voters` was computed from.
    as_of: Version,
    /// Some member may have taken over from one that has not conceded yet.
    pub(crate) successors: bool,
}

impl LeaseGrants {
    /// Records that a PING or MEET was sent.
    pub(crate) fn ping_sent(&mut self, conn: ConnId, now: Instant) {
        self.pending_pings.entry(conn).or_default().push_back(now);
    }

    /// Whether a PING over this connection has no answer yet.
    pub(crate) fn awaits(&self, conn: ConnId) -> bool {
        self.pending_pings.get(&conn).is_some_and(|sent| !sent.is_empty())
    }

    /// Records a PONG. Returns when its PING was sent.
    pub(crate) fn pong_received(
        &mut self,
        conn: ConnId,
        from: MemberKey,
        (answer, duration): (LeaseReply, Span),
    ) -> Option<Instant> {
        let sent = self.pending_pings.get_mut(&conn).and_then(VecDeque::pop_front)?;
        self.changed = true;
        if answer != LeaseReply::Withheld && sent >= self.since {
            self.inherited.extend((answer == LeaseReply::GrantedToSuccessor).then_some(from));
            self.granted.insert(from, Grant { sent, duration });
            self.acknowledged.insert(from);
            self.refused.remove(&from);
        } else {
            self.refused.insert(from);
        }
        Some(sent)
    }

    /// The voter on this link is about to exit. It cannot mistake the closed link for a crash,
    /// and its next process waits for node-timeout, so its grant holds until it expires.
    pub(crate) fn keep_after_exit(&mut self, conn: ConnId) {
        self.leaving.insert(conn);
    }

    /// The link has been replaced. Its grant is now voided by the end of the new link instead.
    pub(crate) fn keep_after_close(&mut self, conn: ConnId) {
        self.leaving.insert(conn);
    }

    /// Handles a closed link, which voids the grant received on it.
    pub(crate) fn unlinked(&mut self, conn: ConnId, to: MemberKey) {
        self.changed = true;
        self.pending_pings.remove(&conn);
        if !self.leaving.remove(&conn) {
            self.granted.remove(&to);
        }
    }

    pub(crate) fn reset(&mut self, now: Instant) {
        self.changed = true;
        self.since = now;
        self.granted.clear();
        self.acknowledged.clear();
        self.inherited.clear();
        self.warn_at = Some(now + FAST_RETRY_PERIOD);
    }

    /// Whether the lease last sent to the data plane is still valid.
    pub(crate) fn has_lease(&self, now: Instant) -> bool {
        self.last.allows(now)
    }

    /// Whether `peer` has acknowledged this node's claim.
    pub(crate) fn has_acknowledged(&self, peer: MemberKey) -> bool {
        self.acknowledged.contains(&peer)
    }

    /// Whether less than half of the lease is left and this voter's grant needs renewing.
    pub(crate) fn is_due(&self, voter: MemberKey, timeout: Span, now: Instant) -> bool {
        let grant = self.granted.get(&voter);
        let duration = grant.map_or(timeout, |grant| grant.duration.min(timeout));
        let is_old = grant.is_none_or(|grant| now.since(grant.sent).0 > duration.0 / 4);
        !self.last.allows(now + Span(duration.0 / 2)) && is_old
    }

    /// The shortest duration of any grant, or `timeout` if that is shorter.
    pub(crate) fn shortest(&self, timeout: Span) -> Span {
        self.granted.values().map(|grant| grant.duration).fold(timeout, Span::min)
    }

    /// Whether this voter's grant is missing, so that it should be pinged again soon.
    pub(crate) fn is_missing(&self, from: MemberKey) -> bool {
        self.refused.contains(&from)
            || !self.granted.contains_key(&from)
            || self.unconfirmed && !self.inherited.contains(&from)
    }
}

impl Cluster {
    /// Warns if the node timeout is too short to sustain a lease.
    pub(crate) fn warn_of_timeout(&self, out: &mut Out) {
        let (timeout, shortest) = (self.config.timeout(), MIN_NODE_TIMEOUT.as_millis());
        if timeout < MIN_NODE_TIMEOUT {
            out.log(
                Level::Warning,
                format_args!(
                    "WARNING: cluster-node-timeout is {} milliseconds. Below {shortest} ms, \
                     primaries reject writes intermittently: the write lease ends {} ms before \
                     the timeout and is renewed every {} ms. Raise cluster-node-timeout.",
                    timeout.as_millis(),
                    MARGIN.as_millis(),
                    CRON.as_millis()
                ),
            );
        }
    }

    /// The process is about to exit: tells the Holdfast nodes, on their links to this node, that
    /// this is no failure and that they may keep what it has granted.
    pub(crate) fn leave(&mut self, now: Now, out: &mut Out) {
        self.health.leaving = true;
        let is_holdfast = |id| self.members.by_id(id).is_some_and(|member| member.boot.is_some());
        let inbound = self.links.iter().filter(|(_, link)| link.to.is_none());
        let inbound = inbound.filter(|(_, link)| link.from.is_some_and(is_holdfast));
        for conn in inbound.map(|(conn, _)| conn).collect::<Vec<_>>() {
            self.send_heartbeat(
                now,
                conn,
                HeartbeatKind::Pong,
                own_flag::LEAVING | own_flag::WITHHELD,
                out,
            );
        }
    }

    /// Revokes the data plane's write lease.
    pub(crate) fn revoke_lease(&mut self, out: &mut Out) {
        if self.grants.last != Lease(None) {
            self.grants.last = Lease(None);
            self.send_to_data_plane(ToNode::Lease(Lease(None)), out);
        }
    }

    /// Records in nodes.conf whether this node's claim is acknowledged.
    pub(crate) fn confirm_claim(&mut self, now: Now) {
        let me = self.members.me();
        let claim = me.is_voter().then(|| me.config_epoch());
        let before = self.config_store.epochs.acknowledged;
        // A lease shows that no rival was acknowledged before the epoch changed.
        let holds = before == claim || before.is_some() && self.grants.has_lease(now.mono);
        let acknowledged = claim.filter(|_| holds || self.has_acknowledgements());
        self.config_store.epochs.acknowledged = acknowledged;
        self.grants.unconfirmed = acknowledged != claim;
        self.grants.changed |= acknowledged != before;
    }

    fn has_acknowledgements(&self) -> bool {
        let is_voter = |key: &&MemberKey| self.members.get(**key).is_some_and(Member::is_voter);
        let voters = |keys: &BTreeSet<MemberKey>| keys.iter().filter(is_voter).count();
        let (size, quorum) = (self.members.voters(), self.quorum());
        self.announcer.announced.primary
            && (voters(&self.grants.acknowledged) >= (size - quorum + 1).min(size - 1)
                || voters(&self.grants.inherited) >= quorum - 1)
    }

    /// Recomputes the lease, and sends it to the data plane if it has changed.
    pub(crate) fn renew_lease(&mut self, now: Now, out: &mut Out) {
        let version = self.version();
        if core::mem::replace(&mut self.grants.as_of, version) != version {
            let voters = self.members.iter().filter(|(_, member)| member.is_voter());
            self.grants.voters = voters.map(|(key, _)| key).collect();
            self.grants.changed = true;
        }
        if self.keeps_lease(now.mono) {
            return;
        }
        self.grants.changed = false;
        let lease = Lease(self.lease(now.mono));
        let missed = lease == Lease(None) && self.members.me().is_voter();
        // The lease only grows while the links stay up, but a link may have closed.
        if lease != self.grants.last {
            self.grants.last = lease;
            self.grants.warn_at = Some(now.mono + FAST_RETRY_PERIOD);
            self.send_to_data_plane(ToNode::Lease(lease), out);
            if missed {
                let cause = self.shortfall();
                out.log(
                    Level::Warning,
                    format_args!("Write lease expired, stopping writes: {cause}"),
                );
            }
        }
        if missed && now.mono.since(self.grants.since) < FAST_RETRY_PERIOD {
            self.clock.arm(now.mono + FAST_RETRY_INTERVAL);
        }
        if !missed || self.is_recovering() {
            self.grants.warn_at = Some(now.mono + FAST_RETRY_PERIOD);
        } else if self.grants.warn_at.take_if(|at| *at <= now.mono).is_some() {
            out.log(
                Level::Warning,
                format_args!(
                    "No write lease for {} ms, rejecting writes: {}. If this lasts longer than \
                     cluster-node-timeout, bring the other primaries back, or remove those that \
                     are lost with CLUSTER FORGET",
                    FAST_RETRY_PERIOD.as_millis(),
                    self.shortfall()
                ),
            );
        }
    }

    /// Whether a replica may have replaced this primary without its knowledge.
    pub(crate) fn may_have_successor(&self, now: Now) -> bool {
        let is_recent = |at| now.mono.since(at) < self.config.timeout();
        let in_touch = |replica: &Member| {
            replica.conn().is_some() && replica.times.last_received.is_some_and(is_recent)
        };
        !self.grants.has_lease(now.mono) && !self.my_replicas().all(in_touch)
    }

    /// Whether witnesses may have replaced this primary. They do not wait for its lease or for the
    /// node timeout, so only a lease that has just been renewed rules that out.
    pub(crate) fn may_be_deposed(&self, now: Now) -> bool {
        let is_fresh = |sent: Instant| now.mono.since(sent) < FRESH_LEASE;
        self.members.me().failover.is_lossless
            && self.my_replicas().next().is_some()
            && !(self.grants.has_lease(now.mono)
                && self.majority_time(now.mono, |grant| grant.sent).is_some_and(is_fresh))
    }

    /// Whether the lease is known to be unchanged without recomputing it. A sole primary's lease
    /// grows with time, and votes and withheld grants expire.
    fn keeps_lease(&self, now: Instant) -> bool {
        let trust = &self.members.me().failover;
        let free = trust.voted.is_none() && trust.withheld_until.is_none();
        let kept = !self.grants.changed
            && free
            && self.grants.voters.len() > 1
            && self.grants.last.allows(now);
        debug_assert!(!kept || self.grants.last == Lease(self.lease(now)));
        kept
    }

    /// Why there is no lease, for the log.
    fn shortfall(&self) -> String {
        let voters = || self.members.others().filter(|(_, member)| member.is_voter());
        let refused = voters().filter(|(key, _)| self.grants.refused.contains(key)).count();
        let (others, quorum) = (voters().count(), self.quorum());
        let cause = match (refused, self.grants.unconfirmed) {
            (0, true) => String::from("too few have acknowledged this node's claim to its slots"),
            (0, false) => String::from("too few are reachable"),
            (_, true) => format!(
                "{refused} refused renewal and too few have acknowledged this node's claim to its \
                 slots"
            ),
            (_, false) => format!("{refused} refused renewal"),
        };
        format!("quorum is {quorum}, and of {others} other primaries {cause}")
    }

    /// On a new primary, pings the nodes whose grant is missing: they were still saving its claim.
    pub(crate) fn request_missing_grants(&mut self, now: Now, out: &mut Out) {
        if self.grants.last != Lease(None) || now.mono.since(self.grants.since) >= FAST_RETRY_PERIOD
        {
            return;
        }
        let missing = |(key, member): &(MemberKey, &Member)| {
            member.times.ping_sent.is_none() && self.grants.is_missing(*key)
        };
        let conns: Vec<ConnId> =
            self.members.others().filter(missing).filter_map(|(_, m)| m.conn()).collect();
        for conn in conns {
            self.send_heartbeat(now, conn, HeartbeatKind::Ping, 0, out);
        }
    }

    fn lease(&self, now: Instant) -> Option<Instant> {
        let me = self.members.me();
        if !me.is_primary() || !self.announcer.announced.primary || self.is_recovering() {
            return None;
        }
        debug_assert_eq!(self.grants.voters.len(), self.members.voters(), "an unrecorded change");
        let duration = |grant: Grant| grant.duration.min(self.config.timeout());
        let expiry = |grant: Grant| grant.sent + Span(duration(grant).0.saturating_sub(MARGIN.0));
        self.majority_time(now, expiry).filter(|until| *until > now)
    }

    /// The latest `time` that the grants of a majority of the voters reach.
    fn majority_time(&self, now: Instant, time: impl Fn(Grant) -> Instant) -> Option<Instant> {
        let LeaseGrants { voters, granted, .. } = &self.grants;
        let (size, quorum) = (voters.len(), voters.len() / 2 + 1);
        let granted = granted.iter().filter(|(key, _)| voters.binary_search(key).is_ok());
        let mut times: Vec<Instant> = granted.map(|(_, grant)| time(*grant)).collect();
        if self.config_store.epochs.acknowledged.is_some() && self.grants_itself(now) {
            // Rounded, so that a sole primary's lease does not change in every iteration.
            let sent = if size == 1 { Instant(now.0 / TICK * TICK) } else { now };
            times.push(time(Grant { sent, duration: self.config.timeout() }));
        }
        (times.len() >= quorum)
            .then(|| *times.select_nth_unstable_by(quorum - 1, |a, b| b.cmp(a)).1)
    }

    /// The duration that a grant or vote states. Redis, Valkey and older versions state none, and
    /// are assumed to have this node's timeout.
    pub(crate) fn stated_duration(&self, header: &Header) -> Span {
        let stated = header.holdfast.map(|own| own.lease_ms).filter(|millis| *millis > 0);
        stated.map_or(self.config.timeout(), |millis| Span::millis(millis.into()))
    }

    /// When this node's grants to `member` have expired. Those of an earlier process are unknown,
    /// so they count from the start of this one.
    pub(crate) fn grants_expire(&self, member: &Member) -> Instant {
        let last_received = member.times.last_received.unwrap_or(self.clock.started);
        self.config_store.grant_duration.expiry(last_received.max(self.clock.started))
    }

    /// Whether this node's own grant counts towards its lease.
    fn grants_itself(&self, now: Instant) -> bool {
        let trust = &self.members.me().failover;
        !self.may_be_replaced(trust, now) && trust.withheld_until.is_none_or(|until| now >= until)
    }

    /// Whether this node has voted for a replica of that primary. The replica has stopped applying
    /// the stream and may already be elected, so writes acknowledged now would be lost.
    pub(crate) fn may_be_replaced(&self, trust: &FailoverState, now: Instant) -> bool {
        let validity = vote_validity(self.config_store.grant_duration.longest());
        trust.voted.is_some_and(|(at, _)| now < at + validity)
    }

    /// Whether this node's PONG grants `sender` a lease.
    pub(crate) fn grants_lease(&self, now: Now, sender: MemberKey, header: &Header) -> bool {
        let Some(member) = self.members.get(sender) else { return false };
        let waits = member.failover.withheld_until.is_some_and(|until| now.mono < until);
        let unsaved = self.config_store.is_behind(now.mono, Span(self.config.timeout().0 / 2));
        member.is_primary()
            && header.primary.is_none()
            && !self.members.is_replaced(sender)
            && !waits
            && !crate::receive::is_recovering(header)
            && !unsaved
            && !self.may_be_replaced(&member.failover, now.mono)
            && self.owns_all(sender, &header.slots)
    }

    /// Whether `owner` owns every slot that it claims. Exempt are slots that this node has not yet
    /// announced as its own, and slots that it is importing, whose owner it does not track.
    fn owns_all(&self, owner: MemberKey, claimed: &SlotSet) -> bool {
        if self.slots.owns_exactly(owner, claimed) {
            return true;
        }
        let (me, announced) = (self.members.my_key(), self.announcer.slots());
        let foreign = self.slots.foreign(owner, claimed);
        let mut others =
            foreign.iter().filter(|slot| !self.slots.open.importing.contains_key(slot));
        others.all(|slot| match self.slots.owner(slot) {
            Some(other) if other == me => !announced.contains(slot),
            other => other == Some(owner),
        })
    }

    /// The flags of the PONG to this sender.
    pub(crate) fn pong_flags(&self, now: Now, sender: Option<MemberKey>, header: &Header) -> u16 {
        let leased = if self.grants.has_lease(now.mono) { own_flag::LEASED } else { 0 };
        match sender {
            _ if self.health.leaving => own_flag::LEAVING | own_flag::WITHHELD,
            Some(key) if self.grants_lease(now, key, header) => {
                leased | if self.is_direct_successor(key) { own_flag::INHERITED } else { 0 }
            }
            _ => leased | own_flag::WITHHELD,
        }
    }

    /// Whether a primary took its slots directly from one that has conceded to it.
    fn is_direct_successor(&self, key: MemberKey) -> bool {
        let Some(heir) = self.members.get(key) else { return false };
        let old = heir.failover.took_from.and_then(|old| self.members.get(old));
        old.is_some_and(|old| {
            old.failover.has_conceded && old.announced_primary() == Some(heir.id())
        })
    }

    /// `sender` was elected and takes a slot of `owner`. It has to wait for the lease of the last
    /// owner: its former primary, or a sibling that was elected just before it.
    pub(crate) fn withhold_from(&mut self, now: Now, sender: MemberKey, owner: Option<MemberKey>) {
        let Some(old) = owner.and_then(|key| self.members.get(key)) else { return };
        // While the old owner waited for its own predecessor, this node granted it nothing.
        let inherited = old.failover.withheld_until.filter(|until| now.mono < *until);
        let (until, of) = match inherited {
            Some(until) => (until, old.failover.successor_of),
            None => (self.grants_expire(old), owner),
        };
        let gone = inherited.is_none()
            && (old.exit_evidence.is_held() || old.failover.stepping_down.is_some());
        // This node's vote may still elect another replica of the old owner over the new owner.
        let rival = old.failover.voted.filter(|(_, candidate)| {
            let new = self.members.get(sender).map(|new| new.id());
            let followed = self.members.get(*candidate).and_then(|rival| rival.primary());
            *candidate != sender && followed.is_some() && followed != new
        });
        let Some(new) = self.members.get_mut(sender) else { return };
        new.failover.voted = rival.or(new.failover.voted);
        if !gone
            && now.mono < until
            && new.failover.withheld_until.is_none_or(|other| other < until)
        {
            new.failover.successor_of = of;
            self.grants.successors = true;
            new.failover.withheld_until = Some(until);
        }
    }

    /// A former primary that has a higher epoch than its successor has outlived the failover with
    /// other slots. From now on slots that pass between the two are migrated, not taken over.
    pub(crate) fn end_outlived_successions(&mut self) {
        if !self.grants.successors {
            return;
        }
        let outlived = self.members.iter().filter_map(|(_, new)| {
            let key = new.failover.replaces.filter(|_| new.is_primary())?;
            let old = self.members.get(key)?;
            (old.is_primary() && old.config_epoch() > new.config_epoch()).then_some(key)
        });
        outlived.collect::<Vec<MemberKey>>().into_iter().for_each(|old| self.conceded(old));
    }

    /// Handles a former primary's concession: its successors no longer wait for its lease.
    pub(crate) fn conceded(&mut self, old: MemberKey) {
        if !self.grants.successors {
            return;
        }
        self.grants.successors = false;
        for key in self.members.keys() {
            let Some(member) = self.members.get_mut(key) else { continue };
            if member.failover.successor_of == Some(old) {
                member.failover.successor_of = None;
                member.failover.withheld_until = None;
                self.grants.changed = true;
            }
            member.failover.replaces.take_if(|replaced| *replaced == old);
            let trust = &member.failover;
            self.grants.successors |= trust.successor_of.is_some() || trust.replaces.is_some();
        }
    }
}

/// The granularity of a sole primary's lease, in nanoseconds.
const TICK: u64 = 50_000_000;
