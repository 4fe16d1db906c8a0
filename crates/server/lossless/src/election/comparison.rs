//! The rule [`Compare`](crate::Rule::Compare): whether a copy that comes from files is current.
//!
//! A restored snapshot has a listed copy ID, but lacks writes that were acknowledged under that ID.
//! Any other in-sync copy has them, so one comparison suffices to find that out.

use crate::facts::Facts;
use crate::presence::{CopyState, Presence};
use crate::record::{Member, Record};
use crate::views::Answer;

/// How a candidate's copy compares with those of the other servers of its shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Comparison {
    /// All other members have been compared, and none has more.
    Verified,
    /// The copy may be elected, although not all other members are known to have no more. A server
    /// that turns out to have more saves its data to a file before it resyncs.
    Unverified,
    /// The server with this name cannot be compared yet, or has more and cannot be elected.
    Awaits(String),
    /// The server with this name has more.
    Behind(String),
    /// The copy has been the primary since its files were written.
    Rewound,
}

impl Comparison {
    /// Compares by the `answers` of the witnesses. `may_wait`: no operator has chosen this copy.
    /// The wait for an absent member has no limit, because a late host looks like a lost one.
    /// Nor has the wait for a member that has more: a crash may have cost this copy only writes
    /// that were never acknowledged, but a restored snapshot looks the same.
    pub(super) fn of(
        record: &Record,
        answers: &[&Answer],
        facts: &Facts<'_>,
        may_wait: bool,
    ) -> Self {
        // A copy deletes the marker of a clean shutdown before it stands. Only a first record can
        // be from an election that was interrupted, so that its candidate never knew of it.
        let is_primary = record.primary().copy == facts.copy;
        let has_led = is_primary && record.version > 1;
        if has_led && facts.shutdown_term.is_some_and(|term| term < record.term) {
            return Comparison::Rewound;
        }
        let own = facts.position(record.shard);
        let present = answers.iter().flat_map(|answer| answer.others());
        let ahead = present.clone().filter(|other| other.position > own);
        // Within a term, a server outside the set may be ahead only by unacknowledged writes.
        let is_better = |other: &&Presence| match other.state {
            CopyState::Electable if record.lists(other.copy) => true,
            CopyState::Electable | CopyState::Unelectable => {
                other.position.term > own.term && !record.lists(other.copy)
            }
            CopyState::Loading | CopyState::Leading => false,
        };
        if let Some(other) = ahead.clone().find(is_better) {
            return Comparison::Behind(other.name.clone());
        }
        // Without data of the last term, a copy may be behind a server that has left the set since.
        let lacks_last_term = own.term < record.term.number;
        let is_loading = |other: &&Presence| {
            other.state == CopyState::Loading && (lacks_last_term || record.has_member(&other.name))
        };
        // A replica that is catching up with its primary may yet get what it lacks.
        let primary = ahead.clone().find(|other| other.state == CopyState::Leading);
        if let Some(other) = present.clone().find(is_loading).or(primary) {
            return Comparison::Awaits(other.name.clone());
        }
        let mut members = record.members.iter().filter(|member| member.copy != facts.copy);
        let is_absent =
            |member: &&Member| present.clone().all(|other| other.name != member.identity.name());
        let absent = members.find(is_absent).map(|member| member.identity.name());
        // Its further writes may have been acknowledged, although it cannot be elected.
        let member_with_more =
            ahead.clone().find(|other| record.lists(other.copy) || record.has_member(&other.name));
        let doubt = member_with_more.map(|other| other.name.clone()).or(absent);
        let is_compared = present.clone().any(|other| {
            record.lists(other.copy) && ahead.clone().all(|better| better.name != other.name)
        });
        // Nothing is acknowledged in a term after its primary has been shut down.
        let has_whole_term = is_primary && facts.shutdown_term == Some(record.term);
        match doubt {
            Some(name) if may_wait && !is_compared && !has_whole_term => Comparison::Awaits(name),
            None if is_compared && ahead.count() == 0 => Comparison::Verified,
            _ => Comparison::Unverified,
        }
    }
}
