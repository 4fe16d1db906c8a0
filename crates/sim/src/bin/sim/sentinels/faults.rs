//! Starts and ends the faults of a Sentinel run, which may overlap.

use super::plan::{Fault, Kind, SERVERS, Whom};
use super::programs::GROUP;
use super::promises::{DISKS_ARE_LOST, KEPT, all_agree};
use super::reach::{Cut, Reach, between};
use super::site::Site;
use crate::deployment::Health;
use sim::HostId;

/// How many times longer packets of a slow host take.
const SLOWER: u64 = 50;

/// The active faults and the partitions that they cause.
#[derive(Default)]
pub(super) struct Faults {
    pub(super) reach: Reach,
    /// A server has died while others may not have had its data.
    pub(super) orphaned: bool,
    all: Vec<Trouble>,
}

/// An active fault and its end time.
struct Trouble {
    until: u64,
    kind: Kind,
    program: usize,
    host: HostId,
    cuts: Vec<Cut>,
}

impl Faults {
    /// When the next one ends.
    pub(super) fn next_end(&self) -> Option<u64> {
        self.all.iter().map(|trouble| trouble.until).min()
    }

    /// When the last one ends.
    pub(super) fn last_end(&self) -> Option<u64> {
        self.all.iter().map(|trouble| trouble.until).max()
    }

    /// Whether no one-way partition or slow link is active.
    pub(super) fn are_plain(&self) -> bool {
        let is_half = |kind| matches!(kind, Kind::HalfOpen { .. } | Kind::Slow);
        !self.all.iter().any(|trouble| is_half(trouble.kind))
    }

    /// Whether no fault is active.
    pub(super) fn is_idle(&self) -> bool {
        self.all.is_empty()
    }

    /// Starts a fault, unless its target already has one.
    pub(super) fn begin(&mut self, fault: &Fault, site: &mut Site) {
        let program = match fault.whom {
            Whom::Primary => site.written().unwrap_or(0),
            Whom::Server(number) => number,
            Whom::Sentinel(number) => SERVERS + number,
        };
        let host = site.programs[program].host;
        // Between two slow hosts packets would take a minute, and arrive after the end.
        let is_slow = |trouble: &Trouble| (trouble.kind, fault.kind) == (Kind::Slow, Kind::Slow);
        let ill = self.all.iter().any(|trouble| trouble.host == host || is_slow(trouble));
        if ill || site.programs[program].health != Health::Running {
            return site.world.note(&format!("nobody for: {fault}"));
        }
        site.world.note(&format!("program {program}: {fault}"));
        let dies = matches!(fault.kind, Kind::Kill { .. } | Kind::Restart | Kind::Power);
        // Nobody may have noticed a cut yet.
        let is_whole = self.is_idle() && all_agree(site).is_ok();
        self.orphaned |= dies && !is_whole && site.on(host).iter().any(|n| *n < SERVERS);
        let hosts = site.hosts();
        let mut cuts = Vec::new();
        match fault.kind {
            Kind::Kill { wiped } => {
                // Only one server may lose its data at a time, or no copy would remain.
                let wiped = wiped && DISKS_ARE_LOST && is_whole;
                site.kill(program);
                if wiped {
                    site.lose_data(program);
                }
            }
            Kind::Restart => site.kill(program),
            Kind::Pause => site.pause(program),
            Kind::Power => site.crash(host),
            Kind::Cut { with } => {
                // The first client stays where most are.
                let first = site.clients[0];
                let joins = |(bit, other): &(usize, &HostId)| {
                    **other == host || **other != first && with >> bit & 1 == 1
                };
                let side = hosts.iter().enumerate().filter(joins).map(|(_, other)| *other);
                cuts = between(&side.collect::<Vec<HostId>>(), &hosts);
            }
            Kind::HalfOpen { inward } => {
                cuts = between(&[host], &hosts);
                cuts.retain(|(from, _)| (*from == host) != inward);
            }
            Kind::Slow => self.slow(host, &hosts, site, true),
            Kind::Reset => {
                let others = hosts.iter().filter(|other| **other != host);
                others.for_each(|other| site.world.reset(host, *other));
            }
            Kind::Failover => site.tell(program, &format!("SENTINEL FAILOVER {GROUP}")),
            // Amid other faults, a failover may lose FLUSHALL like any other write.
            Kind::Flush { .. } => {
                let set = format!("SET {KEPT} 1");
                ["MULTI", "FLUSHALL", &set, "EXEC"]
                    .iter()
                    .for_each(|line| site.tell(program, line));
            }
            Kind::Restore => site.world.note("no restore: another fault is active"),
        }
        let until = site.world.time() + fault.lasts.0;
        if !matches!(fault.kind, Kind::Reset | Kind::Failover | Kind::Flush { .. } | Kind::Restore)
        {
            self.all.push(Trouble { until, kind: fault.kind, program, host, cuts });
        }
        self.cut(site);
    }

    fn slow(&self, host: HostId, hosts: &[HostId], site: &mut Site, begins: bool) {
        for (from, to) in between(&[host], hosts) {
            let link = site.world.link(from, to);
            link.latency = if begins { link.latency * SLOWER } else { link.latency / SLOWER };
        }
    }

    /// Cuts what is to be cut now, and nothing else.
    fn cut(&mut self, site: &mut Site) {
        let wanted = self.all.iter().flat_map(|trouble| trouble.cuts.iter().copied()).collect();
        self.reach.set(wanted, &mut site.world);
    }

    /// Ends the faults that are due, and returns whether there were any.
    pub(super) fn end_due(&mut self, site: &mut Site) -> bool {
        let now = site.world.time();
        let due: Vec<Trouble> = self.all.extract_if(.., |trouble| trouble.until <= now).collect();
        due.iter().for_each(|trouble| self.end(trouble, site));
        self.cut(site);
        !due.is_empty()
    }

    /// Ends all.
    pub(super) fn end_all(&mut self, site: &mut Site) {
        for trouble in std::mem::take(&mut self.all) {
            self.end(&trouble, site);
        }
        self.cut(site);
    }

    fn end(&self, trouble: &Trouble, site: &mut Site) {
        match trouble.kind {
            Kind::Kill { .. } | Kind::Restart => site.restart(trouble.program),
            Kind::Pause => site.resume(trouble.program),
            Kind::Power => site.power_on(trouble.host),
            Kind::Slow => {
                let hosts = site.hosts();
                self.slow(trouble.host, &hosts, site, false);
            }
            Kind::Cut { .. } | Kind::HalfOpen { .. } | Kind::Reset | Kind::Failover => {}
            Kind::Flush { .. } | Kind::Restore => {}
        }
    }
}
