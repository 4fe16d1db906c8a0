//! Runs this replica's [election](crate::election), and votes in those of others.

use crate::NodeId;
use crate::announcer::Deferred;
use crate::cluster::Cluster;
use crate::election::voter::{Denial, ParkedRequest, Voter};
use crate::election::{Candidacy, Election, Step, failover_cause};
use crate::members::{Member, MemberKey};
use crate::ownership::Claim;
use crate::rule::{Mark, Rule};
use alloc::vec::Vec;
use machine::{Level, Now, Out};
use wire::bus::{Body, Header, own_flag, packet_flag};

/// The candidate.
impl Cluster {
    /// Passes an event to the election, and takes the steps that it asks for.
    pub(crate) fn with_election(
        &mut self,
        now: Now,
        out: &mut Out,
        handle: impl FnOnce(&mut Election, &mut Candidacy<'_>),
    ) {
        let mut candidacy = Candidacy {
            now: now.mono,
            started: self.timers.started,
            config: &self.config,
            rules: &self.rules,
            members: &self.members,
            exits: &self.exits,
            data: &self.data,
            has_imports: self.slots.has_imported_keys() || self.slots.has_atomic_import(),
            saved_epoch: self.storage.durable_epoch,
            epochs: &mut self.epochs,
            manual: &mut self.manual,
            rng: &mut self.rng,
            out,
            steps: Vec::new(),
        };
        handle(&mut self.election, &mut candidacy);
        for step in candidacy.steps {
            self.take_election_step(now, step, out);
        }
    }

    fn take_election_step(&mut self, now: Now, step: Step, out: &mut Out) {
        match step {
            Step::Send(message) => self.send_to_data_plane(message, out),
            Step::Announce => self.broadcast_pong(now, out),
            Step::Ping(links) => self.ping_all(now, links, out),
            Step::WakeAt(at) => self.timers.arm(at),
            Step::SaveEpoch(epoch) => self.after_save(Deferred::RequestVotes(epoch)),
            Step::RequestVotes { links, epoch, is_manual, has_exited } => {
                let mut packet = self.packet(Body::AuthRequest);
                packet.header = self.header(if has_exited { own_flag::GONE } else { 0 });
                packet.header.current_epoch = epoch;
                if is_manual || has_exited {
                    // With this flag Redis and Valkey vote without FAIL. Holdfast voters check
                    // their own exit evidence.
                    packet.header.packet_flags[0] |= packet_flag::FORCE_ACK;
                }
                for conn in links {
                    self.send(conn, &packet, out);
                }
            }
            Step::Win { epoch, votes } => {
                self.rules.assert(Rule::VoteMajority, || 2 * votes > self.members.voters());
                let cause = failover_cause(&self.manual, &self.exits, &self.members);
                self.promote(now, epoch, cause, votes);
            }
        }
    }

    /// The primary's slots have changed: votes for the former ones do not cover them.
    pub(crate) fn restart_election(&mut self, now: Now) {
        if self.election.restart(now.mono) {
            self.rules.mark(Mark::RestartedElection);
        }
    }
}

/// The voter.
impl Cluster {
    /// Handles a vote request, which the candidate's siblings receive too.
    pub(crate) fn handle_vote_request(
        &mut self,
        now: Now,
        from: MemberKey,
        header: &Header,
        out: &mut Out,
    ) {
        self.members.known_mut(from).times.requested_votes = Some(now.mono);
        self.consider_vote(now, from, header, out);
    }

    fn consider_vote(&mut self, now: Now, from: MemberKey, header: &Header, out: &mut Out) {
        if !self.members.me().is_voter() || !self.announcer.is_primary() || self.is_leaving {
            return;
        }
        let voter = Voter {
            now: now.mono,
            rules: &self.rules,
            members: &self.members,
            slots: &self.slots,
            grantor: &self.grantor,
            epochs: self.epochs,
            is_recovering: self.is_recovering(),
        };
        match voter.decide(from, header) {
            Ok(primary) => self.cast_vote(now, from, primary, header, out),
            Err(why) => {
                if why == Denial::NoEvidence {
                    self.parked_request = Some(ParkedRequest::new(from, header, now.mono));
                }
                let id = NodeId(header.sender);
                out.log(Level::Warning, format_args!("Failover auth denied to {id}: {why}"));
            }
        }
    }

    fn cast_vote(
        &mut self,
        now: Now,
        candidate: MemberKey,
        primary: MemberKey,
        header: &Header,
        out: &mut Out,
    ) {
        let epoch = self.epochs.current;
        self.rules.assert(Rule::OneVote, || self.epochs.last_vote < epoch);
        let (rules, replaced) = (&self.rules, self.members.known(primary));
        let is_manual = header.packet_flags[0] & packet_flag::FORCE_ACK != 0
            && !header.has_own_flag(own_flag::GONE);
        let is_silent = || !replaced.was_heard_within(self.config.timeout(), now.mono);
        let claim = Claim { sender: candidate, epoch: header.config_epoch, slots: &header.slots };
        rules.assert(Rule::SilentPrimary, || is_manual || replaced.has_exited() || is_silent());
        rules.assert(Rule::NoExternalVote, || !replaced.status.is_elected_externally);
        rules.assert(Rule::CurrentSlots, || self.slots.newer_owner(claim, &self.members).is_none());
        self.send_inheritance(candidate, header, out);
        self.epochs.last_vote = epoch;
        self.grantor.on_vote(candidate, primary, epoch, now.mono);
        let grants = || self.grantor.has_no_promise_against(primary, now.mono, &self.rules);
        self.rules.assert(Rule::PendingVote, || !grants());
        if self.rules.applies(Rule::SavedVote) {
            self.after_save(Deferred::Vote(candidate, epoch))
        } else {
            self.send_vote(candidate, epoch, out)
        }
    }

    /// Retries a vote request that was waiting for exit evidence about this primary.
    pub(crate) fn reconsider_vote(&mut self, now: Now, primary: MemberKey, out: &mut Out) {
        let parked =
            self.parked_request.take_if(|request| request.awaits(primary, &self.members, now.mono));
        if let Some((from, header)) = parked.map(ParkedRequest::into_parts) {
            self.rules.mark(Mark::ParkedVote);
            self.consider_vote(now, from, &header, out);
        }
    }

    /// Sends a vote once it is saved.
    pub(crate) fn send_vote(&mut self, candidate: MemberKey, epoch: u64, out: &mut Out) {
        let id = self.members.get(candidate).map(Member::id);
        // The link to a new replica may not be up yet, and Redis voters do not vote again soon.
        let Some((id, conn)) = id.zip(self.link_with(candidate)) else { return };
        self.rules.assert(Rule::SavedVote, || epoch <= self.storage.durable_vote);
        let mut packet = self.packet(Body::AuthAck);
        // The current epoch may have risen since the vote was cast.
        packet.header.current_epoch = epoch;
        out.log(Level::Warning, format_args!("Failover auth granted to {id} for epoch {epoch}"));
        self.send(conn, &packet, out);
    }
}
