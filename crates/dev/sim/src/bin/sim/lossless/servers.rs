//! What the operator knows about the servers: their reports, and the faults that hit their data.

use super::probe::{Probe, ProbeState, Report};
use super::{Directives, Persistence, Spec};
use crate::client;
use crate::counter_client::{TAGS, slot_of};
use crate::deployment::Outcome;
use crate::invariants::Tags;
use crate::server::NodeView;
use machine::{Address, Span};
use sim::{HostId, World};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use wire::slot::SLOTS;

/// The age at which a report no longer counts.
const MAX_AGE: Span = Span::millis(400);

/// A server.
pub(crate) struct Process {
    pub(crate) host: HostId,
    pub(crate) machine: Address,
    /// Set for a server that owns only some of the keys.
    pub(crate) view: Option<Rc<RefCell<NodeView>>>,
    /// The directives with which it starts.
    pub(crate) directives: Rc<RefCell<Directives>>,
}

/// What has been observed of a shard.
#[derive(Default)]
pub(super) struct Shard {
    /// The server that served last.
    primary: Option<usize>,
    /// When it was last served, or else first reported.
    pub(super) served_at: u64,
    /// The counters that it may have held at any time.
    pub(super) tags: Tags,
}

#[derive(Default)]
pub(super) struct Servers {
    pub(super) processes: Vec<Process>,
    probes: Vec<(Address, Rc<RefCell<ProbeState>>)>,
    persistence: Persistence,
    /// Dead servers whose data files were removed or replaced.
    without_files: BTreeSet<usize>,
    /// The primaries whose present process has served a shard.
    have_served: BTreeSet<usize>,
    /// The recent report of each server, as of the last poll.
    pub(super) reports: Vec<Option<Report>>,
    /// By shard ID.
    pub(super) shards: BTreeMap<String, Shard>,
    pub(super) failovers: u64,
}

impl Servers {
    /// Starts a probe for each server, and also returns their hosts and machines.
    pub(super) fn start(
        world: &mut World,
        spec: &Spec,
        processes: Vec<Process>,
    ) -> (Self, Vec<(HostId, Address)>) {
        let (mut probes, mut machines) = (Vec::new(), Vec::new());
        for process in &processes {
            let state: Rc<RefCell<ProbeState>> = Rc::default();
            let probe = Probe::new(Rc::clone(&state));
            let machine = client::start(world, process.host, probe);
            probes.push((machine, state));
            machines.push((process.host, machine));
        }
        let (reports, persistence) = (vec![None; probes.len()], spec.persistence);
        (Servers { processes, probes, persistence, reports, ..Servers::default() }, machines)
    }

    pub(super) fn count(&self) -> usize {
        self.probes.len()
    }

    /// Takes the latest reports from the probes.
    pub(super) fn observe(&mut self, now: u64) {
        for server in 0..self.count() {
            let report = self.probes[server].1.borrow().report.clone();
            self.reports[server] = report.filter(|report| report.requested + MAX_AGE.0 >= now);
            let Some(report) = &self.reports[server] else { continue };
            let Some(id) = report.shard() else { continue };
            let tags = self.tags(server);
            let shard = self.shards.entry(id.into());
            let shard = shard.or_insert(Shard { served_at: now, ..Shard::default() });
            shard.tags |= tags;
            if report.is_set("lossless_serving") && report.requested >= shard.served_at {
                let previous = shard.primary.replace(server);
                self.failovers += u64::from(previous.is_some_and(|previous| previous != server));
                shard.served_at = report.requested;
            }
        }
    }

    /// The servers that have a recent report.
    pub(super) fn reporting(&self) -> impl Iterator<Item = (usize, &Report)> {
        let reports = self.reports.iter().enumerate();
        reports.filter_map(|(server, report)| Some((server, report.as_ref()?)))
    }

    /// The replication offset in a server's recent report.
    pub(super) fn offset(&self, server: usize) -> Option<u64> {
        self.reports[server].as_ref()?.field("master_repl_offset")?.parse().ok()
    }

    /// Whether both servers have reported, and the first has more of the replication stream.
    pub(super) fn is_ahead(&self, server: usize, other: usize) -> bool {
        self.offset(server).zip(self.offset(other)).is_some_and(|(own, other)| own > other)
    }

    /// Invariant: a process that has served a shard is never an asynchronous primary. Call it at
    /// each poll while the operator wants the deployment.
    pub(super) fn check_primaries_stay_members(&mut self) -> Outcome<()> {
        for (server, report) in self.reports.iter().enumerate() {
            let Some(report) = report else { continue };
            if report.is_set("lossless_serving") {
                self.have_served.insert(server);
            } else if report.primary().is_some() {
                self.have_served.remove(&server);
            } else if self.have_served.contains(&server) && !report.is_member() {
                return Err(format!("server {server} is a primary that has left its deployment"));
            }
        }
        Ok(())
    }

    /// The operator dissolves the deployment.
    pub(super) fn on_dissolution(&mut self) {
        self.have_served.clear();
    }

    /// The counters that a server owns or imports.
    pub(super) fn tags(&self, server: usize) -> Tags {
        let Some(view) = &self.processes[server].view else { return Tags::MAX };
        let holds = |slot| view.borrow().owns(slot) || view.borrow().imports(slot);
        (0..TAGS).filter(|tag| holds(slot_of(*tag))).map(|tag| 1 << tag).sum()
    }

    /// Whether this is a cluster primary that has not needed to found a shard yet.
    pub(super) fn is_empty_primary(&self, server: usize) -> bool {
        let (Some(view), Some(report)) = (&self.processes[server].view, &self.reports[server])
        else {
            return false;
        };
        report.primary().is_none()
            && report.shard().is_none()
            && !(0..SLOTS as u16).any(|slot| view.borrow().owns(slot))
    }

    /// Sends a command. The server has no report until it has replied.
    pub(super) fn send(&self, world: &mut World, server: usize, command: &str) {
        world.note(&format!("operator at {server}: {command}"));
        let (machine, state) = &self.probes[server];
        let mut state = state.borrow_mut();
        state.command = Some(command.into());
        (state.report, state.reply) = (None, None);
        world.wake(*machine);
    }

    pub(super) fn take_reply(&self, server: usize) -> Option<String> {
        self.probes[server].1.borrow_mut().reply.take()
    }

    /// Whether a command has been sent since the last poll.
    pub(super) fn is_busy(&self, server: usize) -> bool {
        self.probes[server].1.borrow().report.is_none()
    }

    pub(super) fn on_files_lost(&mut self, server: usize) {
        self.without_files.insert(server);
    }

    /// Decides whether the data has survived the end of a process.
    pub(super) fn before_restart(&mut self, world: &World, process: usize) {
        let Some((_, state)) = self.probes.get(process) else { return };
        let machine = self.processes[process].machine;
        let was_saved = match self.persistence {
            Persistence::None => false,
            Persistence::AtShutdown => world.exit_status(machine) == Some(0),
            Persistence::Always => true,
        };
        let mut state = state.borrow_mut();
        state.losses += u64::from(self.without_files.remove(&process) || !was_saved);
        (state.report, state.command) = (None, None);
        self.have_served.remove(&process);
    }

    /// Whether a fault has destroyed this copy. The server's own opinion does not count: one that
    /// discards a copy ID needlessly has not lost the copy.
    pub(super) fn has_lost(&self, server: usize, copy: &str) -> bool {
        let state = self.probes[server].1.borrow();
        // A copy that was never reported belonged to a process that ended right away.
        state.copies.get(copy).copied().unwrap_or(0) < state.losses
    }
}
