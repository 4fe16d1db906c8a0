//! Starts and ends the faults of a Sentinel run, which may overlap.

use super::deployment::Deployment;
use super::invariants::{KEPT, all_agree};
use super::plan::{Fault, FaultKind, Target};
use super::programs::GROUP;
use crate::deployment::Health;
use crate::invariants::Tags;
use crate::partitions::{Cut, Partitions, between, change_latency, one_way, separate};
use machine::Span;
use sim::{HostId, World};

/// How many times longer packets of a slow host take.
const SLOWER: u64 = 50;
/// How long a lossless primary may delay a command before it runs or is rejected.
const FLUSH_DELAY: Span = Span::secs(3);

/// The active faults and the partitions that they cause.
#[derive(Default)]
pub(super) struct Faults {
    pub(super) reach: Partitions,
    /// A server has died while others may not have had its data, or its recovery was disturbed.
    pub(super) orphaned: bool,
    /// How many faults there have been.
    pub(super) begun: usize,
    all: Vec<ActiveFault>,
}

/// An active fault and its end time.
struct ActiveFault {
    until: u64,
    kind: FaultKind,
    program: usize,
    host: HostId,
    cuts: Vec<Cut>,
}

impl Faults {
    /// When the next one ends.
    pub(super) fn next_end(&self) -> Option<u64> {
        self.all.iter().map(|active| active.until).min()
    }

    /// When the last one ends.
    pub(super) fn last_end(&self) -> Option<u64> {
        self.all.iter().map(|active| active.until).max()
    }

    /// Whether no one-way partition or slow link is active.
    pub(super) fn are_plain(&self) -> bool {
        let is_half = |kind| matches!(kind, FaultKind::HalfOpen { .. } | FaultKind::Slow);
        !self.all.iter().any(|active| is_half(active.kind))
    }

    /// Whether no fault is active.
    pub(super) fn is_idle(&self) -> bool {
        self.all.is_empty()
    }

    /// Starts a fault, unless its target already has one.
    pub(super) fn begin(&mut self, fault: &Fault, site: &mut Deployment) {
        let program = match fault.target {
            Target::Primary => site.last_written_server().unwrap_or(0),
            Target::Server(number) => number,
            Target::Sentinel(number) => site.shape.servers + number,
        };
        let host = site.programs[program].host;
        // Between two slow hosts packets would take a minute, and arrive after the end.
        let is_slow =
            |active: &ActiveFault| active.kind == FaultKind::Slow && fault.kind == active.kind;
        let ill = self.all.iter().any(|active| active.host == host || is_slow(active));
        if ill || site.programs[program].health != Health::Running {
            return site.world.note(&format!("nobody for: {fault}"));
        }
        site.world.note(&format!("program {program}: {fault}"));
        self.begun += 1;
        // Nobody may have noticed a cut yet.
        let is_whole = self.is_idle() && all_agree(site).is_ok();
        self.record_overlap(fault.kind, host, is_whole, site);
        let silenced = (fault.kind.is_silence() && self.is_idle()).then_some(program);
        site.if_lossless(|lossless, now| lossless.on_fault(silenced, now));
        let hosts = site.hosts();
        let mut cuts = Vec::new();
        match fault.kind {
            FaultKind::Kill { wiped } => {
                site.kill(program);
                // Only one server may lose its data at a time, or no copy would remain.
                if wiped && is_whole {
                    site.lose_data(program);
                    if let Some(lossless) = &site.lossless {
                        lossless.on_disk_lost(&mut site.world, program);
                    }
                }
            }
            FaultKind::Restart => site.kill(program),
            FaultKind::RestartOnFullDisk => site.restart_on_full_disk(program),
            FaultKind::Pause => site.pause(program),
            FaultKind::Power => site.crash(host),
            FaultKind::Partition { with } => {
                // The first client stays where most are.
                let first = site.clients[0];
                let joins = |(bit, other): &(usize, &HostId)| {
                    **other == host || **other != first && with >> bit & 1 == 1
                };
                let side = hosts.iter().enumerate().filter(joins).map(|(_, other)| *other);
                cuts = between(&side.collect::<Vec<HostId>>(), &hosts);
            }
            FaultKind::HalfOpen { inward } => cuts = one_way(host, inward, &hosts),
            FaultKind::Slow => change_latency(&mut site.world, host, &hosts, |time| time * SLOWER),
            FaultKind::Reset => separate(&mut site.world, &[host], &hosts, World::reset),
            FaultKind::Failover => site.send(program, &format!("SENTINEL FAILOVER {GROUP}")),
            FaultKind::Flush { .. } => flush(site, program),
            FaultKind::Restore => site.world.note("no restore: another fault is active"),
        }
        let until = site.world.time() + fault.lasts.0;
        let is_operation = matches!(fault.kind, FaultKind::Flush { .. } | FaultKind::Restore);
        if !is_operation && !matches!(fault.kind, FaultKind::Reset | FaultKind::Failover) {
            self.all.push(ActiveFault { until, kind: fault.kind, program, host, cuts });
        }
        self.cut(site);
    }

    /// Records whether a fault begins before the deployment has recovered from the last one.
    fn record_overlap(&mut self, kind: FaultKind, host: HostId, is_whole: bool, site: &Deployment) {
        use FaultKind::{Kill, Power, Restart, RestartOnFullDisk};
        let dies = matches!(kind, Kill { .. } | Restart | RestartOnFullDisk | Power);
        self.orphaned |= dies && !is_whole && site.on(host).iter().any(|n| *n < site.shape.servers);
    }

    /// Cuts what is to be cut now, and nothing else.
    fn cut(&mut self, site: &mut Deployment) {
        let wanted = self.all.iter().flat_map(|active| active.cuts.iter().copied()).collect();
        self.reach.set(wanted, &mut site.world);
    }

    /// Ends the faults that are due by `time`, and returns whether there were any.
    pub(super) fn end_due(&mut self, time: u64, site: &mut Deployment) -> bool {
        let due: Vec<ActiveFault> =
            self.all.extract_if(.., |active| active.until <= time).collect();
        for active in &due {
            self.end(active, site);
        }
        self.cut(site);
        !due.is_empty()
    }

    fn end(&self, active: &ActiveFault, site: &mut Deployment) {
        site.if_lossless(|lossless, now| lossless.on_fault(None, now));
        match active.kind {
            FaultKind::Kill { .. } | FaultKind::Restart => site.restart(active.program),
            FaultKind::RestartOnFullDisk => site.world.fill_disk(active.host, false),
            FaultKind::Pause => site.resume(active.program),
            FaultKind::Power => site.power_on(active.host),
            FaultKind::Slow => {
                let hosts = site.hosts();
                change_latency(&mut site.world, active.host, &hosts, |time| time / SLOWER);
            }
            FaultKind::Partition { .. } | FaultKind::HalfOpen { .. } | FaultKind::Reset => {}
            FaultKind::Failover | FaultKind::Flush { .. } | FaultKind::Restore => {}
        }
    }
}

/// Amid other faults, a failover may lose FLUSHALL like any other write.
fn flush(site: &mut Deployment, primary: usize) {
    site.if_lossless(|lossless, now| {
        lossless.begin_replacing(Tags::MAX, now);
        lossless.end_replacing(now + FLUSH_DELAY.0);
    });
    let set = format!("SET {KEPT} 1");
    for line in &["MULTI", "FLUSHALL", &set, "EXEC"] {
        site.send(primary, line);
    }
}
