//! Mistakes of an operator that must cost neither a write nor the service.

use super::pods::{MAX_SERVERS, Site};
use crate::deployment::Outcome;
use crate::lossless::Persistence;
use machine::Span;

/// The pod whose disk holds a snapshot.
const SNAPSHOT: usize = MAX_SERVERS;

impl Site {
    pub(super) fn copy_disk(&mut self, from: usize, to: usize) {
        let pods = &self.sets[0].pods;
        self.world.copy_disk(pods[from].host, pods[to].host);
    }

    /// Prefers a primary, whose copies do the most harm.
    fn choose_original(&mut self) -> usize {
        let is_serving =
            |number: &usize| self.report(*number).is_some_and(|own| own.lossless.is_serving);
        match self.running().into_iter().find(is_serving) {
            Some(primary) if self.rng.one_in(2) => primary,
            _ => self.any_server(),
        }
    }

    fn highest_term(&self) -> u64 {
        let reports = self.running().into_iter().filter_map(|number| self.report(number));
        reports.map(|report| report.lossless.term).max().unwrap_or(0)
    }

    /// Runs a clone beside its original, and then perhaps in its place.
    pub(super) fn clone_server(&mut self) -> Outcome<()> {
        let original = self.choose_original();
        self.copy_disk(original, SNAPSHOT);
        self.run_up_to(5000)?;
        let term = self.highest_term();
        self.configure(0, SNAPSHOT);
        self.start(0, SNAPSHOT);
        self.run(Span::secs(8))?;
        let elections = self.highest_term() - term;
        if elections > 0 {
            return Err(format!("a clone of server {original} has caused {elections} elections"));
        }
        let is_lost = self.plan.persistence == Persistence::Always && self.rng.one_in(2);
        if is_lost {
            self.release_address(0, original);
            self.run(Span::secs(6))?;
        }
        self.destroy(0, SNAPSHOT);
        self.start(0, original);
        Ok(())
    }

    /// Starts one server from an old snapshot, and the others later with their own files.
    pub(super) fn restore_snapshot(&mut self) -> Outcome<()> {
        let restored = self.choose_original();
        self.copy_disk(restored, SNAPSHOT);
        self.run_up_to(8000)?;
        let servers = self.running();
        for number in &servers {
            self.world.crash(self.sets[0].pods[*number].host);
        }
        self.run(Span::secs(1))?;
        self.copy_disk(SNAPSHOT, restored);
        self.world.wipe_disk(self.sets[0].pods[SNAPSHOT].host);
        self.start(0, restored);
        // The other hosts may be very late, and the witnesses without data may be early.
        let has_late_copies = self.rng.one_in(3);
        if has_late_copies {
            for spare in self.sets[0].shape.data_nodes()..self.sets[0].count {
                self.start(0, spare);
            }
        }
        self.run_up_to(if has_late_copies { 120_000 } else { 4000 })?;
        for number in servers {
            self.start(0, number);
            self.run_up_to(100)?;
        }
        Ok(())
    }

    /// Has some or all nodes forget a replica. The manager introduces it again, after which it must
    /// be able to replace its primary.
    pub(super) fn forget_replica(&mut self) -> Outcome<()> {
        let replica = self.any_server();
        let Some(own) = self.report(replica).filter(|report| report.replication.is_replica) else {
            return Ok(());
        };
        let tells_all = self.rng.one_in(2);
        for number in self.running().into_iter().filter(|number| *number != replica) {
            if tells_all || self.rng.one_in(2) {
                self.ask(number, &["CLUSTER", "FORGET", &own.node])?;
            }
        }
        self.run(Span::secs(3))?;
        self.settle(0)?;
        self.run(Span::secs(5))?;
        for number in self.running() {
            let nodes = self.ask(number, &["CLUSTER", "NODES"])?.unwrap_or_default();
            if !nodes.lines().any(|line| line.starts_with(&own.node)) {
                return Err(format!("server {number} does not know the in-sync server {replica}"));
            }
        }
        Ok(())
    }

    /// Changes `deployment-name` on one server after the other.
    pub(super) fn rename(&mut self) -> Outcome<()> {
        self.sets[0].declared_name.push('x');
        let name = self.sets[0].declared_name.clone();
        for number in self.running() {
            if self.ask(number, &["CONFIG", "SET", "deployment-name", &name])?.is_none() {
                return Err(format!("server {number} refuses the new name"));
            }
            self.configure(0, number);
            self.run_up_to(3000)?;
        }
        Ok(())
    }

    /// Waits until no node of the cluster lists one that is gone.
    pub(super) fn wait_until_lost_nodes_are_forgotten(&mut self) -> Outcome<()> {
        self.repeat_until("every node lists only the running ones", |site| {
            let servers = site.running();
            for number in &servers {
                let nodes = site.ask(*number, &["CLUSTER", "NODES"])?.unwrap_or_default();
                if nodes.lines().count() != servers.len() {
                    return Ok(false);
                }
            }
            Ok(true)
        })?;
        self.settle(0).map(drop)
    }
}
