//! The voter's side of a failover election.

use crate::announce::Deferred;
use crate::cluster::Cluster;
use crate::members::{Member, MemberKey};
use machine::{Instant, Level, Now, Out, Span};
use wire::bus::{Body, Header, flag, own_flag, packet_flag};

/// How long a vote request waits for this node's own exit evidence.
const EVIDENCE_TIMEOUT: Span = Span::millis(1000);
/// How long a vote excludes other candidates of the same shard: time for the winner's claim to
/// arrive. Redis uses twice the node timeout; with candidates that retry every second, two voters
/// could then stay out of step forever.
pub(crate) const VOTE_EXCLUSION: Span = Span::millis(500);

/// Why a vote waits for evidence.
const NO_EVIDENCE: &str = "its master is not known to be gone";

impl Cluster {
    /// Handles a vote request, which the candidate's siblings receive too.
    pub(crate) fn handle_vote_request(
        &mut self,
        now: Now,
        from: MemberKey,
        header: &Header,
        out: &mut Out,
    ) {
        if let Some(candidate) = self.members.get_mut(from) {
            candidate.times.requested_votes = Some(now.mono);
        }
        self.consider_vote(now, from, header, out);
    }

    fn consider_vote(&mut self, now: Now, from: MemberKey, header: &Header, out: &mut Out) {
        if !self.members.me().is_voter() || !self.announcer.announced.primary || self.health.leaving
        {
            return;
        }
        let epoch = self.config_store.epochs.current;
        if let Err(why) = self.may_vote(now, from, header) {
            if why == NO_EVIDENCE {
                self.election.parked = Some((now.mono, from, header.clone()));
            }
            let id = crate::NodeId(header.sender);
            out.log(Level::Warning, format_args!("Failover auth denied to {id}: {why}"));
            return;
        }
        self.send_inheritance(from, header, out);
        self.config_store.epochs.last_vote = epoch;
        let primary = self.members.get(from).and_then(|member| member.primary());
        if let Some(member) =
            primary.and_then(|id| self.members.key(id)).and_then(|key| self.members.get_mut(key))
        {
            member.failover.voted = Some((now.mono, from));
        }
        if let Some(candidate) = self.members.get_mut(from) {
            candidate.failover.voted_in_epoch = Some(epoch);
        }
        self.after_save(Deferred::Vote(from, epoch));
    }

    /// A replica counts no votes up to this epoch. Once that holds for every sibling that this
    /// node has voted for, its votes can no longer replace their primary.
    pub(crate) fn candidate_withdrew(&mut self, candidate: MemberKey, epoch: u64) {
        let Some(member) = self.members.get_mut(candidate) else { return };
        if member.failover.voted_in_epoch.take_if(|voted| *voted <= epoch).is_none() {
            return;
        }
        let Some(primary) = member.primary() else { return };
        let stands =
            |it: &Member| it.primary() == Some(primary) && it.failover.voted_in_epoch.is_some();
        if self.members.iter().any(|(_, member)| stands(member)) {
            return;
        }
        let Some(key) = self.members.key(primary) else { return };
        // The vote may have been inherited from a predecessor, and concern another shard's replica.
        let voted_for = self.members.get(key).and_then(|it| self.members.get(it.failover.voted?.1));
        if voted_for.is_some_and(|it| it.primary() == Some(primary))
            && let Some(member) = self.members.get_mut(key)
        {
            member.failover.voted = None;
            self.grants.changed = true;
        }
    }

    /// Retries a vote request that was waiting for exit evidence about this node.
    pub(crate) fn reconsider_vote(&mut self, now: Now, about: MemberKey, out: &mut Out) {
        let id = self.members.get(about).map(Member::id);
        let fits = |(at, from, _): &mut (Instant, MemberKey, Header)| {
            let primary = self.members.get(*from).and_then(|member| member.primary());
            primary == id && now.mono.since(*at) <= EVIDENCE_TIMEOUT
        };
        if let Some((_, from, header)) = self.election.parked.take_if(fits) {
            self.consider_vote(now, from, &header, out);
        }
    }

    fn may_vote(
        &self,
        now: Now,
        from: MemberKey,
        header: &Header,
    ) -> Result<(), alloc::string::String> {
        let epoch = self.config_store.epochs.current;
        if header.current_epoch < epoch {
            let asked = header.current_epoch;
            return Err(alloc::format!("reqEpoch ({asked}) < curEpoch({epoch})"));
        }
        if self.config_store.epochs.last_vote >= epoch {
            return Err(alloc::format!("already voted for epoch {epoch}"));
        }
        let candidate = self.members.get(from).filter(|member| !member.is_primary());
        let Some(candidate) = candidate else { return Err("it is a master node".into()) };
        let primary = candidate.primary().and_then(|id| self.members.by_id(id));
        let Some(primary) = primary else { return Err("I don't know its master".into()) };
        if primary.failover.is_lossless {
            return Err("its master is in lossless mode, where the witnesses decide".into());
        }
        let forced = header.packet_flags[0] & packet_flag::FORCE_ACK != 0;
        let gone = header.holdfast.is_some_and(|own| own.flags & own_flag::GONE != 0);
        // If the primary is this node and it is recovering, there is no lease to wait for.
        let myself = primary.is(flag::MYSELF) && self.is_recovering();
        let proven = primary.exit_evidence.is_held() || myself;
        if !primary.is(flag::FAIL) && gone && !proven {
            return Err(NO_EVIDENCE.into());
        }
        if !primary.is(flag::FAIL) && !forced {
            return Err("its master is up".into());
        }
        let manual = forced && !gone;
        if now.mono < self.grants_expire(primary) && !manual && !proven {
            return Err("its master was heard from too recently".into());
        }
        if let Some((at, voted_for)) = primary.failover.voted
            && voted_for != from
        {
            let left = VOTE_EXCLUSION.0.saturating_sub(now.mono.since(at).0);
            if left > 0 {
                let left = Span(left).as_millis();
                return Err(alloc::format!(
                    "can't vote about this master before {left} milliseconds"
                ));
            }
        }
        for slot in header.slots.iter() {
            let owner = self.slots.claimant(slot).and_then(|key| self.members.get(key));
            if let Some(newer) = owner.filter(|owner| owner.config_epoch() > header.config_epoch) {
                let (known_epoch, asked) = (newer.config_epoch(), header.config_epoch);
                return Err(alloc::format!(
                    "slot {slot} epoch ({known_epoch}) > reqEpoch ({asked})"
                ));
            }
        }
        Ok(())
    }

    /// Sends a vote once it is saved.
    pub(crate) fn send_vote(&mut self, candidate: MemberKey, epoch: u64, out: &mut Out) {
        let Some(id) = self.members.get(candidate).map(Member::id) else { return };
        // The link to a new replica may not be up yet, and Redis voters do not vote again soon.
        let Some(conn) = self.link_with(candidate) else { return };
        let mut packet = self.packet(Body::AuthAck);
        // The current epoch may have risen since the vote was cast.
        packet.header.current_epoch = epoch;
        out.log(Level::Warning, format_args!("Failover auth granted to {id} for epoch {epoch}"));
        self.send(conn, &packet, out);
    }
}
