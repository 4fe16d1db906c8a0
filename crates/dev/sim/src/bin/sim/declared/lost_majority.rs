//! A deployment loses most of its witnesses, and the operator recovers it.
//!
//! The operator runs the decisions of `holdfast lossless recover`, and is interrupted after any
//! command. The lost servers may return with their files, during the recovery or after it.

mod tool;

use super::pods::{MAX_SERVERS, Site};
use crate::deployment::Outcome;
use crate::invariants::Tags;
use crate::lossless::Persistence;
use deployment::Report;
use machine::Span;

/// How long a server that has been given up may take to notice that.
const NOTICE_TIME: Span = Span::secs(10);

/// What becomes of the lost servers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fate {
    /// Empty servers take their places before the recovery.
    ReplacedBefore,
    /// Empty servers take their places after the recovery.
    ReplacedAfter,
    /// They return after an interrupted run of the tool.
    ReturnEarly,
    /// They return after the recovery.
    ReturnLate,
}

/// The servers of a deployment, divided by an outage.
struct Outage {
    /// The state of each server before it.
    reports: Vec<Report>,
    lost: Vec<usize>,
    /// A surviving replica that was cut off before the others were lost.
    stale: Option<usize>,
}

impl Outage {
    /// Whether each shard has a copy among the survivors, other than `except`.
    fn leaves_each_shard_a_copy(&self, except: Option<usize>) -> bool {
        let survives = |number: &usize| !self.lost.contains(number) && except != Some(*number);
        let survivors: Vec<usize> = (0..self.reports.len()).filter(survives).collect();
        let mut primaries = self.reports.iter().filter(|report| report.lossless.is_serving);
        primaries.all(|primary| {
            survivors
                .iter()
                .any(|number| self.reports[*number].lossless.shard == primary.lossless.shard)
        })
    }

    fn leaves_a_majority(&self) -> bool {
        let Some(primary) = self.reports.iter().find(|report| report.lossless.is_serving) else {
            return true;
        };
        let is_lost = |id| {
            self.lost.iter().any(|number| self.reports[*number].as_witness.witness == Some(id))
        };
        let left = primary.lossless.witnesses.iter().filter(|witness| !is_lost(witness.id)).count();
        2 * left > primary.lossless.witnesses.len()
    }
}

impl Site {
    pub(super) fn lose_majority(&mut self) -> Outcome<()> {
        let Some(outage) = self.choose_outage() else { return Ok(()) };
        let fates =
            [Fate::ReplacedBefore, Fate::ReplacedAfter, Fate::ReturnEarly, Fate::ReturnLate];
        let fate = fates[self.rng.below(4)];
        self.world.note(&format!("lost: {:?}, {fate:?}; stale: {:?}", outage.lost, outage.stale));
        // Otherwise no write at all may be lost, and the history must stay linearizable.
        let may_lose_writes =
            fate == Fate::ReturnEarly || !outage.leaves_each_shard_a_copy(outage.stale);
        self.sets[0].ledger.borrow_mut().suspend();
        self.begin_outage(&outage, may_lose_writes)?;
        if fate == Fate::ReplacedBefore {
            self.replace_servers(&outage.lost)?;
        }
        self.run(Span::secs(3))?;
        self.interrupt_recovery(&outage, fate)?;
        self.complete_recovery()?;
        match fate {
            Fate::ReplacedBefore => {}
            Fate::ReplacedAfter => self.replace_servers(&outage.lost)?,
            Fate::ReturnEarly => self.empty_superseded_servers()?,
            Fate::ReturnLate => self.return_in_place(&outage)?,
        }
        self.settle(0)?;
        let set = &mut self.sets[0];
        set.is_recovering = false;
        set.ledger.borrow_mut().resume();
        set.history.borrow_mut().restart(self.world.time());
        let floor = set.progress.borrow().floor;
        set.progress.borrow_mut().highest = floor;
        if matches!(fate, Fate::ReplacedBefore | Fate::ReplacedAfter) && self.rng.one_in(2) {
            self.return_beside_replacements(&outage)?;
        }
        Ok(())
    }

    /// Looks for servers whose loss leaves each shard a copy, but no majority of its witnesses.
    fn choose_outage(&mut self) -> Option<Outage> {
        let all = 0..self.sets[0].count;
        let reports = all.clone().map(|number| self.report(number)).collect::<Option<_>>()?;
        let mut outage = Outage { reports, lost: Vec::new(), stale: None };
        for _ in 0..100 {
            outage.lost = all.clone().filter(|_| self.rng.one_in(2)).collect();
            if outage.leaves_each_shard_a_copy(None) && !outage.leaves_a_majority() {
                let is_surviving_replica = |number: &usize| {
                    outage.reports[*number].replication.is_replica && !outage.lost.contains(number)
                };
                outage.stale = all.clone().rfind(is_surviving_replica);
                outage.stale.take_if(|_| self.rng.one_in(2));
                return Some(outage);
            }
        }
        None
    }

    fn begin_outage(&mut self, outage: &Outage, may_lose_writes: bool) -> Outcome<()> {
        let set = &mut self.sets[0];
        set.is_recovering = true;
        let highest = set.progress.borrow().highest;
        set.progress.borrow_mut().floor = highest;
        if may_lose_writes {
            set.history.borrow_mut().suspend(Tags::MAX, self.world.time());
        }
        if let Some(stale) = outage.stale {
            for other in (0..set.count).filter(|number| *number != stale) {
                self.world.cut(set.pods[stale].host, set.pods[other].host);
            }
            self.run_up_to(4000)?;
        }
        for number in &outage.lost {
            self.release_address(0, *number);
            self.copy_disk(*number, MAX_SERVERS + number);
        }
        self.world.heal_all();
        Ok(())
    }

    fn replace_servers(&mut self, servers: &[usize]) -> Outcome<()> {
        for number in servers {
            self.destroy(0, *number);
            self.run_up_to(500)?;
            self.start(0, *number);
        }
        Ok(())
    }

    /// Runs the tool up to three times without letting it finish.
    fn interrupt_recovery(&mut self, outage: &Outage, fate: Fate) -> Outcome<()> {
        for _ in 0..self.rng.between(u64::from(fate == Fate::ReturnEarly), 4) {
            let commands = self.rng.between(0, self.sets[0].count as u64 + 1);
            self.run_tool(Some(commands))?;
            self.run_up_to(2000)?;
            if self.plan.persistence == Persistence::Always && self.rng.one_in(3) {
                let running = self.running();
                let number = self.rng.pick(&running);
                self.world.crash(self.sets[0].pods[number].host);
                self.run_up_to(500)?;
                self.start(0, number);
            }
            if fate == Fate::ReturnEarly {
                outage.lost.iter().for_each(|number| self.start(0, *number));
            }
            self.run_up_to(3000)?;
        }
        Ok(())
    }

    /// Runs the tool until it finds nothing to do, and every shard is served.
    fn complete_recovery(&mut self) -> Outcome<()> {
        self.repeat_until("the recovery is complete", |site| {
            let has_acted = site.run_tool(None)?;
            let reports = site.running().into_iter().filter_map(|number| site.report(number));
            let serving = reports.filter(|report| report.lossless.is_serving).count();
            Ok(!has_acted && serving == site.sets[0].shape.shards)
        })
    }

    /// Follows the advice for a server that has been given up.
    fn empty_superseded_servers(&mut self) -> Outcome<()> {
        self.run(NOTICE_TIME)?;
        self.complete_recovery()?;
        let mut superseded = Vec::new();
        for number in self.running() {
            let info = self.ask(number, &["INFO", "replication"])?.unwrap_or_default();
            superseded.extend(info.contains("lossless_superseded").then_some(number));
        }
        self.replace_servers(&superseded)
    }

    fn return_in_place(&mut self, outage: &Outage) -> Outcome<()> {
        self.start_given_up(outage, 0)?;
        if !self.plan.shape.is_cluster && self.rng.one_in(2) {
            self.complete_recovery()?;
            for number in &outage.lost {
                self.sets[0].pods[*number].is_given_up.set(false);
            }
            return Ok(());
        }
        outage.lost.iter().for_each(|number| self.destroy(0, *number));
        self.replace_servers(&outage.lost)
    }

    fn return_beside_replacements(&mut self, outage: &Outage) -> Outcome<()> {
        self.start_given_up(outage, MAX_SERVERS)?;
        outage.lost.iter().for_each(|number| self.destroy(0, MAX_SERVERS + number));
        Ok(())
    }

    /// Starts the lost servers on the pods from `first_pod` on. They must stop serving by
    /// themselves, and keep their data.
    fn start_given_up(&mut self, outage: &Outage, first_pod: usize) -> Outcome<()> {
        for number in outage.lost.iter().map(|number| first_pod + number) {
            self.sets[0].pods[number].is_given_up.set(true);
            self.configure(0, number);
            self.start(0, number);
            self.run_up_to(1000)?;
        }
        self.run(NOTICE_TIME)?;
        for number in &outage.lost {
            let before = &outage.reports[*number];
            let now = self.report(first_pod + number).ok_or("a lost server has exited")?;
            let had_files =
                before.replication.has_data && self.plan.persistence == Persistence::Always;
            if now.lossless.is_serving {
                return Err(format!("server {number} has been given up, and is serving"));
            } else if had_files
                && (!now.replication.has_data || now.lossless.shard != before.lossless.shard)
            {
                return Err(format!("server {number} has been given up, and has lost its data"));
            }
        }
        Ok(())
    }
}
