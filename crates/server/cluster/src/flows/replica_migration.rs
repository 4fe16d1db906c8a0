//! Replica migration: a spare replica moves to an orphaned primary.
//!
//! A primary is orphaned if it owns slots, has had replicas (or got its slots from a primary that
//! had, see [`flag::MIGRATE_TO`]) and none of them works. Among the replicas of the primaries with
//! the most replicas, the one with the smallest ID moves, if its primary has more than
//! `cluster-migration-barrier`. The orphan first gets five seconds to recover a replica.

use crate::NodeId;
use crate::cluster::Cluster;
use crate::members::{Member, MemberKey};
use alloc::collections::BTreeMap;
use machine::{Level, Now, Out, Span};
use wire::bus::flag;

/// How long a primary has to be an orphan.
const DELAY: Span = Span::millis(5000);

fn works(member: &Member) -> bool {
    !member.is_down()
}

/// Counts of replicas by primary.
type Replicas = BTreeMap<NodeId, usize>;

impl Cluster {
    /// Counts the working replicas of each primary that has any.
    fn working_replicas(&self) -> Replicas {
        let mut counts = Replicas::new();
        let working = self.members.iter().filter(|(_, member)| works(member));
        for primary in working.filter_map(|(_, member)| member.primary()) {
            *counts.entry(primary).or_default() += 1;
        }
        counts
    }

    /// Updates the orphaned primaries, and migrates to one if this replica is the candidate.
    pub(crate) fn migrate_replica(&mut self, now: Now, out: &mut Out) {
        let counts = self.working_replicas();
        let most = self.note_orphans(now, &counts);
        let me = self.members.me();
        let Some(barrier) = self.config.migration_barrier else { return };
        if !me.is_replica() || !self.health.is_ok() {
            return;
        }
        let Some((key, primary)) = self.members.my_primary() else { return };
        if !works(primary) {
            return;
        }
        let mine = counts.get(&primary.id()).copied().unwrap_or(0);
        let barrier = usize::try_from(barrier).unwrap_or(usize::MAX);
        if mine < 2 || mine != most || mine <= barrier || !self.is_first_of_donors(most, &counts) {
            return;
        }
        let orphan = |(other, member): &(MemberKey, &Member)| {
            let long = member.times.orphaned.is_some_and(|at| now.mono.since(at) >= DELAY);
            *other != key && long
        };
        let orphan = self.members.others().find(orphan).map(|(_, member)| member.id());
        if let Some(id) = orphan {
            out.log(Level::Notice, format_args!("Migrating to orphaned master {id}"));
            self.become_replica_of(now, id, out);
        }
    }

    /// Updates each primary's orphan time. Returns the highest count of working replicas.
    fn note_orphans(&mut self, now: Now, counts: &Replicas) -> usize {
        let mut most = 0;
        for key in self.members.keys() {
            let Some(member) = self.members.get(key).filter(|member| member.is_voter()) else {
                // A replaced primary needs no replica.
                if let Some(m) = self.members.get_mut(key) {
                    m.times.orphaned = None;
                }
                continue;
            };
            let replicas = counts.get(&member.id()).copied().unwrap_or(0);
            let wants = member.is(flag::MIGRATE_TO) && works(member);
            most = most.max(if works(member) { replicas } else { 0 });
            let orphaned = wants && replicas == 0;
            let since = member.times.orphaned.filter(|_| orphaned);
            if let Some(member) = self.members.get_mut(key) {
                member.set(flag::MIGRATE_TO, member.is(flag::MIGRATE_TO) || replicas > 0);
                member.times.orphaned = since.or(orphaned.then_some(now.mono));
            }
        }
        most
    }

    /// Whether this node has the smallest ID among the working replicas of primaries with `most`.
    fn is_first_of_donors(&self, most: usize, counts: &Replicas) -> bool {
        let donor = |member: &Member| {
            let primary = member.primary().and_then(|id| self.members.by_id(id));
            works(member) && primary.is_some_and(|p| works(p) && counts.get(&p.id()) == Some(&most))
        };
        let donors = self.members.iter().filter(|(_, m)| m.is_replica() && donor(m));
        donors.map(|(_, member)| member.id()).min() == Some(self.members.me().id())
    }
}
