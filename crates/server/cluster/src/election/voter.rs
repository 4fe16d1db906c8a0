//! The voter's side of a failover election: which candidates get this node's vote.

use crate::epochs::Epochs;
use crate::lease::Grantor;
use crate::members::{Member, MemberKey, Members};
use crate::ownership::Slots;
use crate::rule::{Rule, Rules};
use core::fmt;
use machine::{Instant, Span};
use wire::bus::{Header, flag, own_flag, packet_flag};

/// How long a vote request waits for this node's own exit evidence.
const EVIDENCE_TIMEOUT: Span = Span::millis(1000);
/// How long a vote excludes other candidates of the same shard: time for the winner's claim to
/// arrive. Redis uses twice the node timeout; with candidates that retry every second, two voters
/// could then stay out of step forever.
pub(super) const VOTE_EXCLUSION: Span = Span::millis(500);

/// What a vote depends on.
pub(crate) struct Voter<'a> {
    pub(crate) now: Instant,
    pub(crate) rules: &'a Rules,
    pub(crate) members: &'a Members,
    pub(crate) slots: &'a Slots,
    pub(crate) grantor: &'a Grantor,
    pub(crate) epochs: Epochs,
    pub(crate) is_recovering: bool,
}

/// Why a candidate gets no vote.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Denial {
    OldEpoch {
        asked: u64,
        current: u64,
    },
    AlreadyVoted {
        epoch: u64,
    },
    NotAReplica,
    UnknownPrimary,
    ExternalElection,
    /// The candidate says that its primary has exited, which this node may find out soon.
    NoEvidence,
    PrimaryIsUp,
    PrimaryMayWrite,
    Excluded {
        left: Span,
    },
    /// This node has voted for its own replica, which may be voting in its place by now.
    MayBeReplaced,
    NewerOwner {
        slot: u16,
        known: u64,
        asked: u64,
    },
}

/// The texts are those of Redis's log, where it has one.
impl fmt::Display for Denial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Denial::OldEpoch { asked, current } => {
                write!(f, "reqEpoch ({asked}) < curEpoch({current})")
            }
            Denial::AlreadyVoted { epoch } => write!(f, "already voted for epoch {epoch}"),
            Denial::NotAReplica => f.write_str("it is a master node"),
            Denial::UnknownPrimary => f.write_str("I don't know its master"),
            Denial::ExternalElection => {
                f.write_str("its master is in lossless mode, where the witnesses decide")
            }
            Denial::NoEvidence => f.write_str("its master is not known to be gone"),
            Denial::PrimaryIsUp => f.write_str("its master is up"),
            Denial::PrimaryMayWrite => f.write_str("its master was heard from too recently"),
            Denial::Excluded { left } => {
                write!(f, "can't vote about this master before {} milliseconds", left.as_millis())
            }
            Denial::MayBeReplaced => f.write_str("a replica may have replaced this node"),
            Denial::NewerOwner { slot, known, asked } => {
                write!(f, "slot {slot} epoch ({known}) > reqEpoch ({asked})")
            }
        }
    }
}

impl Voter<'_> {
    /// Decides on a vote request. Returns the primary that the vote would replace.
    pub(crate) fn decide(&self, from: MemberKey, header: &Header) -> Result<MemberKey, Denial> {
        let (asked, current) = (header.current_epoch, self.epochs.current);
        if asked < current {
            return Err(Denial::OldEpoch { asked, current });
        }
        if self.epochs.last_vote >= current && self.rules.applies(Rule::OneVote) {
            return Err(Denial::AlreadyVoted { epoch: current });
        }
        let candidate = self.members.get(from).filter(|member| !member.is_primary());
        let primary = candidate.ok_or(Denial::NotAReplica)?.primary();
        let key = primary.and_then(|id| self.members.key(id)).ok_or(Denial::UnknownPrimary)?;
        self.check_primary(self.members.known(key), header)?;
        let me = self.members.my_key();
        let own_election = self.grantor.votes().against(me);
        if key != me
            && own_election.is_some_and(|vote| self.now < vote.cast_at + VOTE_EXCLUSION)
            && self.rules.applies(Rule::PassedSeat)
        {
            return Err(Denial::MayBeReplaced);
        }
        let rival = self.grantor.votes().against(key).filter(|vote| vote.candidate != from);
        match rival.map(|vote| (vote.cast_at + VOTE_EXCLUSION).since(self.now)) {
            Some(left) if left > Span(0) => Err(Denial::Excluded { left }),
            _ => self.check_slots(header).map(|()| key),
        }
    }

    fn check_primary(&self, primary: &Member, header: &Header) -> Result<(), Denial> {
        let is_forced = header.packet_flags[0] & packet_flag::FORCE_ACK != 0;
        let claims_exit = header.has_own_flag(own_flag::GONE);
        let is_manual = is_forced && !claims_exit;
        // If the primary is this node and it is recovering, there is no lease to wait for.
        let has_exited = primary.has_exited() || primary.is(flag::MYSELF) && self.is_recovering;
        let may_write = !has_exited && self.now < self.grantor.grants_expire(primary, self.rules);
        if primary.status.is_elected_externally && self.rules.applies(Rule::NoExternalVote) {
            Err(Denial::ExternalElection)
        } else if !self.rules.applies(Rule::SilentPrimary) {
            Ok(())
        } else if !primary.is(flag::FAIL) && claims_exit && !has_exited {
            Err(Denial::NoEvidence)
        } else if !primary.is(flag::FAIL) && !is_forced {
            Err(Denial::PrimaryIsUp)
        } else if may_write && !is_manual {
            Err(Denial::PrimaryMayWrite)
        } else {
            Ok(())
        }
    }

    fn check_slots(&self, header: &Header) -> Result<(), Denial> {
        let asked = header.config_epoch;
        let newer = header.slots.iter().find_map(|slot| {
            let known = self.members.get(self.slots.claimant(slot)?)?.config_epoch();
            (known > asked).then_some(Denial::NewerOwner { slot, known, asked })
        });
        newer.filter(|_| self.rules.applies(Rule::CurrentSlots)).map_or(Ok(()), Err)
    }
}

/// A vote request that was denied with [`Denial::NoEvidence`].
#[derive(Debug)]
pub(crate) struct ParkedRequest {
    since: Instant,
    from: MemberKey,
    header: Header,
}

impl ParkedRequest {
    pub(crate) fn new(from: MemberKey, header: &Header, now: Instant) -> Self {
        ParkedRequest { since: now, from, header: header.clone() }
    }

    /// Whether it still waits for evidence that this primary has exited.
    pub(crate) fn awaits(&self, primary: MemberKey, members: &Members, now: Instant) -> bool {
        let followed = members.get(self.from).and_then(Member::primary);
        followed == Some(members.known(primary).id()) && now.since(self.since) <= EVIDENCE_TIMEOUT
    }

    pub(crate) fn into_parts(self) -> (MemberKey, Header) {
        (self.from, self.header)
    }
}
