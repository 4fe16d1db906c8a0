//! Requests, grants and renews the [write lease](crate::lease).

use crate::NodeId;
use crate::cluster::Cluster;
use crate::lease::{LeaseReply, LeaseRequest, Standing};
use crate::members::{Member, MemberKey};
use crate::message::{ExternalElection, ToNode};
use crate::ownership::Claim;
use crate::rule::{Mark, Rule};
use crate::topology::Lease;
use alloc::vec::Vec;
use machine::{ConnId, Now, Out, Span};
use wire::bus::{Header, HeartbeatKind, own_flag};

/// The holder.
impl Cluster {
    fn standing(&self, now: Now) -> Standing {
        let me = self.members.my_key();
        Standing {
            is_primary: self.members.me().is_primary() && self.announcer.is_primary(),
            is_recovering: self.is_recovering(),
            counts_itself: self.epochs.acknowledged.is_some()
                && self.grantor.has_no_promise_against(me, now.mono, &self.rules),
            timeout: self.config.timeout(),
            version: self.version(),
        }
    }

    /// Recomputes the lease, and sends it to the data plane if it has changed.
    pub(crate) fn renew_lease(&mut self, now: Now, out: &mut Out) {
        let standing = self.standing(now);
        if let Some(lease) = self.lease.renew(standing, &self.members, now.mono, &self.rules, out) {
            let is_final = || {
                self.takeover.is_none()
                    || self.data.external_election == ExternalElection::Ineligible
            };
            self.rules.assert(Rule::ProvisionalEpoch, || lease == Lease(None) || is_final());
            self.rules.assert(Rule::Recovery, || lease == Lease(None) || !self.is_recovering());
            self.send_to_data_plane(ToNode::Lease(lease), out);
        }
        if let Some(at) = self.lease.retry_at(&self.members, now.mono) {
            self.timers.arm(at);
        }
    }

    /// Revokes the data plane's write lease.
    pub(crate) fn revoke_lease(&mut self, out: &mut Out) {
        if self.lease.revoke() {
            self.send_to_data_plane(ToNode::Lease(Lease(None)), out);
        }
    }

    /// Voids all grants, and asks for new ones.
    pub(crate) fn request_fresh_grants(&mut self, now: Now, out: &mut Out) {
        self.lease.reset(now.mono, &self.rules);
        self.ping_voters(now, out);
    }

    /// A successor without slots gets its lease without waiting for that of its predecessor, which
    /// may have claimed the same import. The voters make it wait once they see its first claim.
    /// Called when that claim is made, and again when it is announced.
    pub(crate) fn drop_unchecked_lease(&mut self, now: Now, out: &mut Out) {
        if self.grantor.is_contested(self.members.my_key()) {
            self.rules.mark(Mark::FirstClaim);
            self.lease.reset(now.mono, &self.rules);
            self.revoke_lease(out);
        }
    }

    /// Whether a replica may have replaced this primary without its knowledge. A new epoch would
    /// make its stale claim win over the successor's.
    pub(crate) fn may_have_successor(&self, now: Now) -> bool {
        self.lease.may_have_successor(&self.members, self.config.timeout(), now.mono)
            && self.rules.applies(Rule::NoEpochWhenReplaced)
    }

    /// The same for an external election, which waits for neither the write lease nor the node
    /// timeout.
    pub(crate) fn may_be_deposed(&self, now: Now) -> bool {
        // A replica that has been elected is a primary with the same shard ID.
        let is_in_shard = |(key, _)| self.members.share_shard(self.members.my_key(), key);
        self.data.external_election.is_on()
            && self.data.external_lease_end <= now.mono
            && (self.members.my_replicas().next().is_some()
                || self.members.others().any(is_in_shard))
            && self.rules.applies(Rule::ExternalLease)
    }

    /// Whether this primary's leases show that it has no successor.
    pub(crate) fn is_leased(&self, now: Now) -> bool {
        self.lease.is_held(now.mono) && !self.may_be_deposed(now)
    }

    /// Handles a PONG on an outbound link.
    pub(crate) fn handle_pong(&mut self, now: Now, conn: ConnId, header: &Header, out: &mut Out) {
        let Some(key) = self.links.get(conn).and_then(|link| link.to) else { return };
        let is_leaving = header.has_own_flag(own_flag::LEAVING);
        if let Some(member) = self.members.get_mut(key) {
            member.status.is_leaving = is_leaving;
            let is_disputed = header.has_own_flag(own_flag::DISPUTED)
                && self.rules.applies(Rule::UndisputedClaim);
            member.times.consented = (!is_disputed).then_some(now.mono);
        }
        if is_leaving {
            return self.lease.keep_after_close(conn);
        }
        let (reply, duration) = (LeaseReply::of(header), self.config.stated_duration(header));
        let asked = self.lease.on_pong(conn, key, reply, duration, now.mono, &self.rules);
        if !header.has_own_flag(own_flag::RECOVERING) {
            let leased = asked.filter(|_| header.has_own_flag(own_flag::LEASED));
            let timeout = self.config.timeout();
            crate::detection::mark_reachable(key, leased, &mut self.members, timeout, now, out);
        }
    }
}

/// The voter.
impl Cluster {
    /// The flags of the PONG to this sender.
    pub(crate) fn pong_flags(
        &mut self,
        now: Now,
        sender: Option<MemberKey>,
        header: &Header,
    ) -> u32 {
        let owner = header.primary.map_or(sender, |id| self.members.key(NodeId(id)));
        let is_disputed = self.slots.disputes(owner, header, &self.members);
        let dispute = if is_disputed { own_flag::DISPUTED } else { 0 };
        if self.is_leaving {
            return own_flag::LEAVING | own_flag::WITHHELD | dispute;
        }
        let may_write = |key: &MemberKey| {
            self.members.get(*key).is_some_and(Member::is_primary)
                && header.primary.is_none()
                && !header.has_own_flag(own_flag::RECOVERING)
        };
        let sender = sender.filter(may_write);
        let reply =
            sender.map_or(LeaseReply::Withheld, |sender| self.answer_request(now, sender, header));
        reply.flags() | dispute | if self.lease.is_held(now.mono) { own_flag::LEASED } else { 0 }
    }

    fn answer_request(&mut self, now: Now, sender: MemberKey, header: &Header) -> LeaseReply {
        let (me, announced) = (self.members.my_key(), || self.announcer.slots());
        let request = LeaseRequest {
            sender,
            owns_claim: self.slots.owns_all(sender, &header.slots, me, announced),
            is_saved: !self.storage.is_behind(now.mono, Span(self.config.timeout().0 / 2)),
        };
        let reply = self.grantor.answer(request, &self.members, now.mono, &self.rules);
        if reply != LeaseReply::Withheld {
            self.rules.assert(Rule::SavedClaim, || self.storage.claimed <= self.storage.saved);
            self.rules
                .assert(Rule::ReplacedEmpty, || self.members.successor_of_empty(sender).is_none());
            self.rules.assert(Rule::OwnedSlots, || {
                let claim = Claim { sender, epoch: header.config_epoch, slots: &header.slots };
                let newer = self.slots.newer_owner(claim, &self.members);
                newer.is_none_or(|owner| owner == me) || self.slots.has_imported_keys()
            });
        }
        reply
    }

    /// Pings replaced Redis or Valkey primaries. They announce their new role only when pinged, and
    /// until then the successor's lease is withheld.
    pub(crate) fn ask_to_concede(&mut self, now: Now, out: &mut Out) {
        let is_silent =
            |member: &&Member| member.boot.is_none() && member.times.ping_sent.is_none();
        let awaited = self.grantor.awaited(now.mono).filter_map(|old| self.members.get(old));
        let links = awaited.filter(is_silent).filter_map(Member::conn).collect();
        self.ping_all(now, links, out);
    }

    /// The process is about to exit: tells the Holdfast nodes, on their links to this node, that
    /// this is no failure and that they may keep what it has granted.
    pub(crate) fn leave(&mut self, now: Now, out: &mut Out) {
        self.is_leaving = true;
        let is_holdfast = |id| self.members.by_id(id).is_some_and(|member| member.boot.is_some());
        let inbound = self.links.iter().filter(|(_, link)| link.to.is_none());
        let inbound = inbound.filter(|(_, link)| link.from.is_some_and(is_holdfast));
        for conn in inbound.map(|(conn, _)| conn).collect::<Vec<_>>() {
            let flags = own_flag::LEAVING | own_flag::WITHHELD;
            self.send_heartbeat(now, conn, HeartbeatKind::Pong, flags, out);
        }
    }
}
