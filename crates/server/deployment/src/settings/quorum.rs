//! What the reports of the members prove about the settings.
//!
//! A change is saved by a majority of the members, and by a majority of each shard's witnesses.
//! So a server has every confirmed change if either majority has none that it lacks. Servers that
//! have been replaced may still take themselves for such a majority, so it needs proof of being
//! current.

use super::Stamp;
use crate::observation::ClusterNode;
use crate::report::Report;
use crate::rule::Rule;
use lossless::WitnessRef;
use machine::{Instant, Span};
use std::collections::BTreeMap;

/// For how long a server trusts its users after it has compared them with a majority.
pub(crate) const TRUST_TIME: Span = Span::secs(3);
/// The fewest servers that a deployment has.
const MIN_MEMBERS: usize = 3;

/// The members as one server sees them.
#[derive(Debug)]
pub struct Quorum<'q> {
    own: &'q Report,
    /// By node ID: the report of each member that answers, and when it was requested.
    answering: BTreeMap<&'q str, (&'q Report, Instant)>,
    /// How many others there may be; `None` until all have answered or failed.
    silent: Option<usize>,
    /// No server of a shard answers, so its witnesses are unknown.
    lacks_shard: bool,
}

/// Whether the cluster may have given up the copy's shard, according to a witness. Nothing replaces
/// the witnesses of such a shard, so they would be current forever.
fn is_given_up(copy: &Report, witness: &Report) -> bool {
    copy.lossless.shard.is_some_and(|shard| witness.as_witness.slotless_shards.contains(&shard))
        && Rule::ShardWithSlots.applies()
}

impl<'q> Quorum<'q> {
    /// `absent` counts the peers that are not among the `reports`.
    pub(crate) fn new(
        (own, now): (&'q Report, Instant),
        reports: impl Iterator<Item = (&'q Report, Instant)>,
        absent: Option<usize>,
        cluster: &[ClusterNode],
    ) -> Self {
        let members =
            reports.filter(|(peer, _)| own.shares_deployment(peer) && !peer.is_superseded);
        let answering: BTreeMap<_, _> =
            members.chain([(own, now)]).map(|seen| (seen.0.node.as_str(), seen)).collect();
        let silent_nodes = cluster.iter().filter(|node| !answering.contains_key(node.id.as_str()));
        let has_replica = |node: &ClusterNode| {
            answering
                .values()
                .any(|(member, _)| member.replication.primary.as_ref() == Some(&node.id))
        };
        let lacks_shard = silent_nodes.clone().any(|node| node.has_slots && !has_replica(node));
        let silent = absent.map(|absent| absent.max(silent_nodes.count()));
        Quorum { own, answering, silent, lacks_shard }
    }

    /// The members that answer, including this server.
    pub fn members(&self) -> impl Iterator<Item = &'q Report> + Clone {
        self.answering.values().map(|(member, _)| *member)
    }

    /// Whether there may be a member that does not answer.
    pub fn has_silent_member(&self) -> bool {
        let answers = |witness: &WitnessRef| {
            self.members().any(|member| member.as_witness.witness == Some(witness.id))
        };
        let mut pollers = self.members().flat_map(|member| &member.shared.pollers);
        let has_unlisted = pollers.any(|id| {
            !self.answering.contains_key(id.as_str())
                && self.members().all(|member| member.run != *id)
        });
        let knows_more =
            |member: &Report| usize::from(member.cluster.known_nodes) > self.answering.len();
        has_unlisted
            || self.members().any(|member| member.shared.has_silent_replica || knows_more(member))
            || self.silent != Some(0)
            || !self.shards().all(|witnesses| witnesses.iter().all(answers))
    }

    /// The witnesses of each shard, according to its member with the latest record.
    fn shards(&self) -> impl Iterator<Item = &'q [WitnessRef]> {
        let mut copies: Vec<&Report> =
            self.members().filter(|copy| copy.lossless.shard.is_some()).collect();
        copies.sort_by_key(|copy| (copy.lossless.term, copy.lossless.is_serving));
        let latest: BTreeMap<_, _> =
            copies.into_iter().map(|copy| (copy.lossless.shard, copy)).collect();
        latest.into_values().map(|copy| &copy.lossless.witnesses[..])
    }

    /// Since when a majority of `total` servers has been known to agree.
    fn majority(&self, total: usize, agrees: impl Fn(&Report) -> bool) -> Option<Instant> {
        let agreeing = self.answering.values().filter(|(member, _)| agrees(member));
        let mut times: Vec<Instant> = agreeing.map(|(_, asked)| *asked).collect();
        times.sort_unstable_by(|a, b| b.cmp(a));
        times.get(total / 2).copied()
    }

    fn majority_of_members(&self, agrees: impl Fn(&Report) -> bool) -> Option<Instant> {
        self.majority((self.answering.len() + self.silent?).max(MIN_MEMBERS), agrees)
    }

    fn majority_of(
        &self,
        witnesses: &[WitnessRef],
        agrees: impl Fn(&Report) -> bool,
    ) -> Option<Instant> {
        let is_witness =
            |member: &Report| witnesses.iter().any(|one| Some(one.id) == member.as_witness.witness);
        self.majority(witnesses.len(), |member| is_witness(member) && agrees(member))
    }

    /// The last time at which this server is known to have had every confirmed change.
    pub(crate) fn verified_at(&self) -> Option<Instant> {
        if self.own.deployment.is_none() || self.own.is_superseded {
            return None;
        }
        let agrees = |member: &Report| {
            // The caller has later knowledge of this server than its report has.
            let is_reliable = !member.shared.may_be_superseded || member.node == self.own.node;
            is_reliable && self.own.shared.settings.covers(member.shared.settings)
        };
        if !self.members().any(Report::is_established) {
            // A server that is starting may not have read its witness file.
            return self
                .majority_of_members(|member| !member.activity.is_starting && agrees(member));
        }
        let by_witnesses = self.members().filter_map(|copy| {
            let confirms = |witness: &Report| agrees(witness) && !is_given_up(copy, witness);
            self.majority_of(&copy.lossless.current_witnesses, confirms)
        });
        // The witnesses of an adopted shard need not be members. Its lease proves that a primary
        // has not been replaced.
        let serves = |copy: &Report| {
            copy.lossless.is_serving && !self.members().any(|witness| is_given_up(copy, witness))
        };
        let is_current = self.members().any(serves) || !Rule::CurrentWitnesses.applies();
        let by_members = self
            .majority_of_members(|member| is_current && member.is_established() && agrees(member));
        by_witnesses.chain(by_members).max()
    }

    /// Checks that every member that answers has applied this stamp, and the majorities have
    /// saved it.
    ///
    /// # Errors
    /// What is missing.
    pub(crate) fn check_agreement(&self, stamp: Stamp) -> Result<(), String> {
        if let Some(member) = self.members().find(|member| member.shared.settings != stamp) {
            let name = member.address.as_ref().map_or(member.node.clone(), ToString::to_string);
            return Err(format!(
                "{name} does not take it. The servers need the permission deployment|merge"
            ));
        }
        let has_saved = |member: &Report| {
            member.shared.saved_settings == stamp || !Rule::SavedByMajority.applies()
        };
        if self.majority_of_members(has_saved).is_none() {
            Err("no majority of the servers answers and can write to its disk".into())
        } else if self.lacks_shard {
            Err("no server of one of the shards answers".into())
        } else if self.shards().any(|witnesses| self.majority_of(witnesses, has_saved).is_none()) {
            Err("no majority of a shard's witnesses answers and can write to its disk".into())
        } else {
            Ok(())
        }
    }
}
