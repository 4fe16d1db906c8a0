//! Hosts that keep running with a bad disk or a bad link, and what clients may notice of that.

use super::checks::{check_declared, check_ready, describe};
use super::pods::Site;
use crate::deployment::Outcome;
use crate::partitions::separate;
use machine::Span;
use sim::{HostId, World};
use std::collections::BTreeSet;

/// The steps in which the primaries are observed.
const STEP: Span = Span::millis(100);
/// The time over which the rate of writes is measured.
const SAMPLE: Span = Span::secs(3);
const LONGEST_POSTPONEMENT: Span = Span::secs(320);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fault {
    FullDisk,
    /// The disk is full, and the server gets SIGTERM at once.
    StopOnFullDisk,
    FailingDisk,
    StalledDisk,
    /// Each fsync takes 500 ms.
    SlowDisk,
    /// 30% of the packets are lost, in each direction.
    PacketLoss,
    /// A round trip takes 200 ms more.
    Delay,
    /// The host is cut off for 2 s in every 5.
    Flapping,
    Silence,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Victim {
    Primary,
    Replica,
    /// Every host has the fault, so no failover helps.
    All,
}

pub(super) const CASES: [(Fault, Victim); 21] = {
    use {Fault::*, Victim::*};
    [
        (FullDisk, Primary),
        (FullDisk, Replica),
        (FullDisk, All),
        (StopOnFullDisk, Primary),
        (FailingDisk, Primary),
        (FailingDisk, Replica),
        (StalledDisk, Primary),
        (StalledDisk, Replica),
        (StalledDisk, All),
        (SlowDisk, Primary),
        (SlowDisk, Replica),
        (SlowDisk, All),
        (PacketLoss, Primary),
        (PacketLoss, Replica),
        (Delay, Primary),
        (Delay, Replica),
        (Delay, All),
        (Flapping, Primary),
        (Flapping, Replica),
        (Silence, Primary),
        (Silence, Replica),
    ]
};

impl Fault {
    fn duration(self) -> Span {
        match self {
            Fault::PacketLoss | Fault::Delay | Fault::Flapping => Span::secs(60),
            // The manager would replace a silent server after 8 s.
            Fault::Silence => Span::secs(7),
            _ => Span::secs(15),
        }
    }

    /// For how long in all writes may pause, if one host has the fault.
    fn longest_pause(self, victim: Victim) -> Span {
        match self {
            Fault::Silence if victim == Victim::Replica => Span::millis(300),
            Fault::FullDisk | Fault::StopOnFullDisk | Fault::FailingDisk | Fault::Silence => {
                Span::secs(2)
            }
            Fault::StalledDisk | Fault::SlowDisk => Span::secs(5),
            Fault::PacketLoss | Fault::Delay | Fault::Flapping => Span::secs(3),
        }
    }

    /// What a host with this fault has to report in the end.
    fn sickness(self, has_lazy_aof: bool) -> Option<&'static str> {
        match self {
            Fault::FullDisk | Fault::FailingDisk => Some("disk-failed"),
            Fault::Delay => Some("network-slow"),
            // No reply waits for an fsync with `appendfsync everysec`.
            Fault::SlowDisk if !has_lazy_aof => Some("disk-slow"),
            _ => None,
        }
    }
}

impl Site {
    /// Keeps a fault up for a while, checks what it has cost, and ends it.
    pub(super) fn sicken(&mut self, fault: Fault, victim: Victim) -> Outcome<()> {
        self.sets[0].progress.borrow_mut().is_hurried = true;
        self.run(Span::secs(1))?;
        let usual_writes = self.count_writes()?;
        self.run_up_to(1000)?;
        let victims = self.choose_victims(victim);
        let paused_before = self.paused();
        let failovers = self.keep_up(fault, &victims)?;
        let writes = self.count_writes()?;
        let paused = Span(self.paused().0 - paused_before.0);
        self.world.note(&format!("writes have paused for {} ms", paused.as_millis()));
        if failovers > usize::from(victim == Victim::Primary) {
            return Err(format!("there have been {failovers} failovers"));
        }
        if victim != Victim::All {
            if paused > fault.longest_pause(victim) {
                return Err(format!("writes have paused for {} ms", paused.as_millis()));
            } else if 3 * writes < usual_writes {
                return Err(format!("{writes} writes succeed in place of {usual_writes}"));
            }
        }
        self.check_reports(fault, &victims)?;
        // A Service has to keep every healthy server, and the primaries even if they are sick.
        let serves =
            |number: &usize| self.report(*number).is_some_and(|own| own.lossless.is_serving);
        let needed = self.running().into_iter().filter(|one| !victims.contains(one) || serves(one));
        for number in needed {
            check_ready(&self.sets[0], number, &self.world)?;
        }
        for number in victims {
            self.set_fault(fault, number, false);
            self.start(0, number);
        }
        self.sets[0].progress.borrow_mut().is_hurried = false;
        if victim == Victim::All && matches!(fault, Fault::SlowDisk | Fault::Delay) {
            self.check_primaries_stay()?;
        }
        self.await_postponed_steps()
    }

    /// Each server forgets its slow waits at another moment, which must not cause a failover.
    fn check_primaries_stay(&mut self) -> Outcome<()> {
        let primaries = self.primaries();
        self.run(Span::secs(15))?;
        if self.primaries() != primaries {
            return Err("there has been a failover after the fault".into());
        }
        Ok(())
    }

    /// The manager postpones optional steps for minutes after a server has often been absent.
    pub(super) fn await_postponed_steps(&mut self) -> Outcome<()> {
        let is_postponing =
            |site: &Site| describe(&site.sets[0], &site.world).contains("membership is stable");
        let end = self.world.time() + LONGEST_POSTPONEMENT.0;
        self.run(SAMPLE)?;
        // The manager names a postponed step only after all replicas are in sync again.
        let is_declared = |site: &Site| check_declared(&site.sets[0], &site.world);
        self.wait(|site| if is_postponing(site) { Ok(()) } else { is_declared(site) })?;
        while is_postponing(self) && self.world.time() < end {
            self.run(SAMPLE)?;
        }
        Ok(())
    }

    pub(super) fn choose_victims(&mut self, victim: Victim) -> Vec<usize> {
        let mut servers = self.running();
        if victim == Victim::All {
            return servers;
        }
        let primaries = self.primaries();
        servers.retain(|number| primaries.contains(number) == (victim == Victim::Primary));
        vec![self.rng.pick(&servers)]
    }

    /// Returns how often a server has become a primary.
    fn keep_up(&mut self, fault: Fault, victims: &[usize]) -> Outcome<usize> {
        let (mut primaries, mut failovers) = (self.primaries(), 0);
        for number in victims {
            self.set_fault(fault, *number, true);
        }
        if fault == Fault::StopOnFullDisk {
            self.run_up_to(200)?;
            self.stop(0, victims[0])?;
        }
        for step in 1..=(fault.duration().0 - SAMPLE.0) / STEP.0 {
            self.run(STEP)?;
            if fault == Fault::Flapping && matches!(step % 50, 0 | 20) {
                self.set_fault(fault, victims[0], step % 50 == 0);
            }
            let current = self.primaries();
            failovers += current.difference(&primaries).count();
            primaries = current;
        }
        Ok(failovers)
    }

    fn set_fault(&mut self, fault: Fault, number: usize, is_on: bool) {
        let hosts: Vec<HostId> = self.sets[0].pods.iter().map(|pod| pod.host).collect();
        let (host, world) = (hosts[number], &mut self.world);
        let others = hosts.iter().copied().filter(|other| *other != host);
        let links = others.flat_map(|other| [(host, other), (other, host)]);
        match fault {
            Fault::FullDisk | Fault::StopOnFullDisk => world.fill_disk(host, is_on),
            Fault::FailingDisk => world.fail_disk(host, is_on),
            Fault::StalledDisk if is_on => world.stall_disk(host, fault.duration()),
            Fault::StalledDisk => {}
            Fault::SlowDisk => world.delay_fsync(host, Span::millis(if is_on { 500 } else { 0 })),
            Fault::PacketLoss => {
                for (from, to) in links {
                    world.link(from, to).loss = if is_on { 30 } else { 0 };
                }
            }
            Fault::Delay => {
                let latency = if is_on { Span::millis(100).0 } else { self.plan.latency * 100 };
                for (from, to) in links {
                    world.link(from, to).latency = latency;
                }
            }
            Fault::Flapping | Fault::Silence if is_on => {
                separate(world, &[host], &hosts, World::cut)
            }
            Fault::Flapping | Fault::Silence => world.heal_all(),
        }
    }

    /// A sick server names its fault, and no other server reports any.
    fn check_reports(&self, fault: Fault, victims: &[usize]) -> Outcome<()> {
        let expected = fault.sickness(self.plan.has_lazy_aof);
        for number in self.running() {
            let reported =
                self.report(number).and_then(|report| Some(report.lossless.sickness?.to_string()));
            let is_right = if victims.contains(&number) {
                expected.is_none() || reported.as_deref() == expected
            } else {
                reported.is_none()
            };
            if !is_right {
                return Err(format!("server {number} reports the sickness {reported:?}"));
            }
        }
        Ok(())
    }

    pub(super) fn primaries(&self) -> BTreeSet<usize> {
        let is_primary =
            |number: &usize| self.report(*number).is_some_and(|own| !own.replication.is_replica);
        self.running().into_iter().filter(is_primary).collect()
    }

    pub(super) fn paused(&self) -> Span {
        self.sets[0].progress.borrow().paused(self.world.time())
    }

    fn count_writes(&mut self) -> Outcome<u64> {
        let before = self.sets[0].progress.borrow().writes;
        self.run(SAMPLE)?;
        Ok(self.sets[0].progress.borrow().writes - before)
    }
}
