//! Finds the shards that need the operator, and chooses the copy that each keeps.

use crate::server::{Server, Shard};
use authority::mode::Supersession;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Witnesses that are only restarting must not make a script start a generation.
const NO_WITNESSES: &str = "No majority of the witnesses answers. Start them with their files. If \
                            they are gone for good, add --witnesses-lost";

/// What the operator has specified.
#[derive(Clone, Copy, Debug, Default)]
pub struct Choices {
    /// `--keep`: the index of a server.
    pub keep: Option<usize>,
    /// `--witnesses-lost`.
    pub witnesses_lost: bool,
}

/// The recovery of one shard. Servers are named by their indexes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShardPlan {
    /// The running servers that have a copy, the best first.
    pub copies: Vec<usize>,
    /// The one whose data is kept.
    pub chosen: usize,
    /// The one with the newest record.
    pub newest: usize,
    /// Those that the newest known record lists. Only a majority of the witnesses rules out a later
    /// record.
    pub in_sync: Vec<usize>,
    /// Those that are still in a shard which this one has superseded.
    pub superseded: Vec<usize>,
    /// The running servers that have left the shard, or have replaced one of its servers.
    pub outsiders: Vec<usize>,
    /// What ends the outage.
    pub action: Action,
    /// Its primary is confirmed, and has no rival. At most it lacks replicas.
    pub(crate) is_settled: bool,
}

/// What ends an outage.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    /// The witnesses elect an in-sync replica.
    Promote,
    /// LOSSLESS TAKEOVER FORCE.
    Takeover,
    /// The chosen copy starts a generation, because the shard has no majority of its witnesses.
    NewGeneration,
    /// The shard is serving, and only has to take in the servers that it has superseded.
    Complete,
    /// This command can do nothing, for this reason.
    None(String),
}

/// The servers that take part: all but clones, given-up nodes and members of other deployments.
pub(crate) fn participants(servers: &[Server], choices: Choices) -> Vec<usize> {
    let members = servers.iter().filter(|server| server.deployment.is_some());
    let mut ids = Vec::from_iter(members.clone().next().and_then(|first| first.deployment));
    // Each pass reaches at least one more generation.
    for member in members.clone().flat_map(|_| members.clone()) {
        let lineage = member.deployment.iter().chain(&member.former_ids);
        if lineage.clone().any(|id| ids.contains(id)) {
            let new: Vec<_> = lineage.filter(|id| !ids.contains(id)).collect();
            ids.extend(new);
        }
    }
    let takes_part = |index: &usize| {
        let server = &servers[*index];
        let is_given_up = server.node().is_some_and(|me| {
            let mut others = servers.iter().filter(|other| other.name != server.name);
            others.any(|other| other.given_up.contains(&me.id))
        });
        let is_clone =
            server.supersession == Some(Supersession::Duplicate) && choices.keep != Some(*index);
        !is_given_up && !is_clone && server.deployment.is_none_or(|id| ids.contains(&id))
    };
    (0..servers.len()).filter(takes_part).collect()
}

/// The participants, and what is decided for all of their shards.
pub(crate) struct Survey<'s> {
    pub(crate) servers: &'s [Server],
    pub(crate) participants: &'s [usize],
    pub(crate) choices: Choices,
}

/// The running servers of one shard ID.
struct Group<'s> {
    servers: Vec<usize>,
    /// The view of the server with the newest record, and that server.
    view: Option<&'s Shard>,
    newest: usize,
}

impl Group<'_> {
    fn superseded(&self) -> &[String] {
        self.view.map_or(&[], |shard| &shard.superseded)
    }

    fn supersedes(&self, other: &Group<'_>) -> bool {
        other.view.is_some_and(|shard| self.superseded().contains(&shard.id))
    }
}

impl<'s> Survey<'s> {
    /// A plan for each shard that is lost or blocked, or has superseded a running server.
    pub(crate) fn plans(&self) -> Vec<ShardPlan> {
        let groups = self.groups();
        let is_current = |group: &&Group<'_>| !groups.iter().any(|later| later.supersedes(group));
        let current: Vec<&Group<'_>> = groups.iter().filter(is_current).collect();
        let plan = |group: &&Group<'_>| {
            let earlier = groups.iter().filter(|earlier| group.supersedes(earlier));
            let is_rival = |other: &&&Group<'_>| {
                other.newest != group.newest
                    && other.superseded().iter().any(|id| group.superseded().contains(id))
            };
            let rival = current.iter().find(is_rival).map(|rival| rival.newest);
            self.plan(group, earlier.flat_map(|earlier| earlier.servers.clone()).collect(), rival)
        };
        current.iter().filter_map(plan).collect()
    }

    /// Groups by shard ID, because servers that all restart as primaries do not know each other.
    fn groups(&self) -> Vec<Group<'s>> {
        let mut by_id: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        for &index in self.participants {
            let server = &self.servers[index];
            let is_founding = server.is_lossless() && server.supersession.is_none();
            match &server.shard {
                Some(shard) => by_id.entry(&shard.id).or_default().push(index),
                None if is_founding => by_id.entry(&server.name).or_default().push(index),
                None => {}
            }
        }
        let view = |index: usize| self.servers[index].shard.as_ref();
        let currency = |index: &&usize| {
            view(**index).map(|shard| (shard.is_serving, shard.has_witness_majority, shard.term))
        };
        let group = |servers: Vec<usize>| {
            let newest = *servers.iter().max_by_key(currency)?;
            Some(Group { servers, view: view(newest), newest })
        };
        by_id.into_values().filter_map(group).collect()
    }

    fn plan(
        &self,
        group: &Group<'_>,
        superseded: Vec<usize>,
        rival: Option<usize>,
    ) -> Option<ShardPlan> {
        let (servers, newest) = (self.servers, group.newest);
        // A recovered primary may be blocked only because it lacks its superseded servers.
        let awaits_replicas =
            !superseded.is_empty() && group.view.is_some_and(|own| own.is_serving);
        let is_down = matches!(servers[newest].state.as_deref(), Some("lost" | "blocked"))
            && !awaits_replicas;
        let mut copies = [&group.servers[..], &superseded].concat();
        let has_keyspace = copies.iter().any(|index| servers[*index].has_keyspace());
        if !(is_down && has_keyspace) && superseded.is_empty() && rival.is_none() {
            return None;
        }
        // Without witnesses, a replaced primary does not learn that it is no longer listed.
        let is_listed = |index: &usize| {
            let shards = servers[*index].shard.as_ref().zip(group.view);
            shards.is_some_and(|(own, newest)| own.is_in_sync && own.term == newest.term)
        };
        let in_sync = group.servers.iter().copied().filter(is_listed).collect();
        let (outsiders, action) = (self.outsiders(group), Action::Complete);
        let mut plan = ShardPlan {
            copies: Vec::new(),
            chosen: newest,
            newest,
            in_sync,
            superseded,
            outsiders,
            action,
            is_settled: rival.is_none() && group.view.is_some_and(|own| own.is_serving),
        };
        copies.sort_by_key(|index| {
            Reverse((plan.progress(*index, servers), servers[*index].is_primary))
        });
        let kept = self.choices.keep.filter(|keep| copies.contains(keep));
        if is_down {
            plan.chosen = kept.unwrap_or(copies[0]);
        }
        plan.copies = copies;
        if let Some(rival) = rival {
            plan.action = Action::None(format!(
                "{} and {} were recovered separately, and are never merged. Restart the servers \
                 whose data is not needed in empty directories",
                servers[newest].name, servers[rival].name
            ));
        } else if is_down {
            plan.action =
                self.obstacle(&plan, kept).map_or_else(|| self.action(&plan), Action::None);
        }
        Some(plan)
    }

    /// In a cluster, slots and not addresses say which shard a server belongs to.
    fn outsiders(&self, group: &Group<'_>) -> Vec<usize> {
        let listed = group.view.map_or(&[][..], |shard| &shard.copies);
        let is_outsider = |index: &usize| {
            let server = &self.servers[*index];
            let has_listed_address = server.addresses.iter().any(|own| listed.contains(own));
            !server.is_clustered()
                && server.state.is_some()
                && server.shard.is_none()
                && !group.servers.contains(index)
                && (has_listed_address || server.is_unplaced)
        };
        self.participants.iter().copied().filter(is_outsider).collect()
    }

    /// Why no copy can be chosen yet. `kept` is the operator's choice.
    fn obstacle(&self, plan: &ShardPlan, kept: Option<usize>) -> Option<String> {
        let (servers, newest) = (self.servers, &self.servers[plan.newest]);
        let copies = plan.copies.iter().map(|index| (*index, &servers[*index]));
        let outsiders = plan.outsiders.iter().map(|index| &servers[*index]);
        if newest.shard.as_ref().is_none_or(|shard| shard.is_serving) {
            return Some(newest.reason.clone());
        }
        // A server that has not read its files yet does not show which shard it is in.
        let participants = self.participants.iter().map(|index| &servers[*index]);
        let unread = participants.filter(|server| server.is_loading && server.shard.is_none());
        let mut relevant = copies.clone().map(|(_, copy)| copy).chain(unread);
        if let Some(Server { name, .. }) = relevant.find(|server| server.is_loading) {
            return Some(format!("{name} is loading its data. Wait until it can be compared"));
        }
        if kept.is_some() {
            return None;
        }
        let has_successor =
            |copy: &Server| self.participants.iter().any(|other| servers[*other].supersedes(copy));
        for (index, copy) in copies {
            let name = &copy.name;
            if copy.is_primary && copy.is_restored && !plan.in_sync.contains(&index) {
                return Some(format!(
                    "{name} has started from restored files. Choose the copy with --keep"
                ));
            } else if copy.supersession.is_some() && !has_successor(copy) {
                return Some(format!(
                    "{name} has been superseded by a generation that does not answer, and that may \
                     have later writes. Start its servers, or choose a copy with --keep"
                ));
            }
        }
        outsiders.into_iter().find(|server| server.is_primary && server.keys > 0).map(|server| {
            format!(
                "{} is a primary outside the shard, and may have later writes. To keep its data, \
                 stop the shard's servers, and replace them with empty ones. Otherwise choose a \
                 copy with --keep",
                server.name
            )
        })
    }

    fn action(&self, plan: &ShardPlan) -> Action {
        let (chosen, newest) = (&self.servers[plan.chosen], &self.servers[plan.newest]);
        let is_uncompared = chosen.shard.as_ref().is_some_and(|shard| shard.is_uncompared);
        if !newest.shard.as_ref().is_some_and(|shard| shard.has_witness_majority) {
            if self.choices.witnesses_lost {
                Action::NewGeneration
            } else {
                Action::None(NO_WITNESSES.into())
            }
        } else if !plan.in_sync.contains(&plan.chosen) || is_uncompared {
            Action::Takeover
        } else if chosen.is_primary {
            let Server { name, reason, .. } = chosen;
            Action::None(format!("{name} is in sync, and resumes by itself once it can. {reason}"))
        } else {
            Action::Promote
        }
    }
}

impl ShardPlan {
    /// Orders the copies. Data of this shard is later than that of a superseded one, a later term
    /// has all acknowledged writes of an earlier one, and offsets count only within a term.
    pub fn progress(&self, index: usize, servers: &[Server]) -> impl Ord + use<> {
        let server = &servers[index];
        let terms = match &server.shard {
            Some(shard) if self.superseded.contains(&index) => {
                (0, shard.data_term.max(shard.earlier_data_term))
            }
            Some(shard) => (shard.data_term, shard.earlier_data_term),
            None => (0, 0),
        };
        (self.in_sync.contains(&index), terms, server.offset)
    }

    /// Whether the plan changes anything.
    pub fn is_possible(&self) -> bool {
        !matches!(self.action, Action::None(_))
    }
}
