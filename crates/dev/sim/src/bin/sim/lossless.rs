//! `--lossless`: the servers of the other modes, adopted as a deployment.
//!
//! It adds clients whose history must be linearizable, and an operator. The operator declares and
//! dissolves the deployment when the plan says so, and may restore a shard's service only after
//! [`guarantee`] has shown that the shard cannot recover by itself.

mod client;
mod cluster;
mod directives;
mod guarantee;
mod liveness;
mod operator;
mod plan;
mod probe;
mod servers;
#[cfg(test)]
mod tests;

pub(crate) use directives::Directives;
pub(crate) use guarantee::Persistence;
pub(crate) use liveness::{CALM, LIMIT as FAILOVER_LIMIT};
pub(crate) use plan::{Change, Layout, Spec};
pub(crate) use servers::Process;

use crate::counter_client::Journal;
use crate::deployment::Outcome;
use crate::invariants::{History, Tags};
use crate::run::RunStats;
use client::{HistoryClient, Kind};
use liveness::Liveness;
use machine::{Address, Span};
use operator::Operator;
use servers::Servers;
use sim::{HostId, World};
use std::cell::RefCell;
use std::fmt;
use std::rc::Rc;

/// How long a restored primary runs before the operator's command, and must not serve its backup.
const RESTORE_DELAY: Span = Span::secs(1);
/// The time limit for a deployment without faults to become steady, before and after it dissolves.
pub(crate) const LEAVING: Span = Span::secs(120);

/// The clients, the operator and the checks of a lossless run.
pub(crate) struct Lossless {
    spec: Spec,
    servers: Servers,
    operator: Operator,
    liveness: Liveness,
    history: Rc<RefCell<History>>,
    /// The clients and probes, which have to be restarted after a power failure.
    machines: Vec<(HostId, Address)>,
    /// Reports that were requested before this time say nothing about the present.
    disturbed_at: u64,
    /// Why the deployment was not in the state that the operator wants, at the last poll.
    unsteady: Option<String>,
    /// A procedure is replacing data, so the history cannot restart yet.
    is_replacing_data: bool,
    /// The manager has adopted the servers, and has replaced every witness that has lost its file.
    has_all_witnesses: bool,
    /// When a witness last lost its file. The primaries notice that only after a moment.
    witness_lost_at: u64,
}

/// What the lossless runs have exercised.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct LosslessStats {
    /// Answered reads and writes, and those of them that were checked for linearizability.
    pub(crate) operations: u64,
    pub(crate) checked: u64,
    pub(crate) failovers: u64,
    /// The failovers that had a time limit, and the most that one took after the lease.
    pub(crate) timed: u64,
    pub(crate) longest: Span,
    /// Runs that were outside the guarantee.
    pub(crate) needed_operator: u64,
}

impl Lossless {
    /// Starts the probes and clients.
    pub(crate) fn start(
        world: &mut World,
        spec: &Spec,
        processes: Vec<Process>,
        client_hosts: &[HostId],
        journal: &Rc<RefCell<Journal>>,
    ) -> Self {
        let (servers, mut machines) = Servers::start(world, spec, processes);
        let history = Rc::new(RefCell::new(History::default()));
        for (number, process) in servers.processes.iter().enumerate() {
            // The reader stays on its server's side of every partition.
            let remote = client_hosts[number % client_hosts.len()];
            let writer_host = if spec.remote_writers { remote } else { process.host };
            let watchers = [(process.host, Kind::Watcher); 3];
            let clients = [(process.host, Kind::Reader), (writer_host, Kind::Writer)];
            for (host, kind) in clients.into_iter().chain(watchers) {
                let client =
                    HistoryClient::new(number, kind, process.view.clone(), &history, journal);
                machines.push((host, crate::client::start(world, host, client)));
            }
        }
        Lossless {
            spec: spec.clone(),
            operator: Operator::new(spec),
            liveness: Liveness::default(),
            servers,
            history,
            machines,
            disturbed_at: 0,
            unsteady: Some(String::from("no server has reported yet")),
            is_replacing_data: false,
            has_all_witnesses: false,
            witness_lost_at: 0,
        }
    }

    /// Reads the servers' reports and lets the operator act on them.
    pub(crate) fn poll(&mut self, world: &mut World) -> Outcome<()> {
        let now = world.time();
        self.servers.observe(now);
        self.liveness.check(&self.servers, now)?;
        if self.is_on() {
            self.servers.check_primaries_stay_members()?;
        }
        let discarded = self.operator.act(world, &self.servers)?;
        self.history.borrow_mut().suspend(discarded, now);
        self.unsteady = self.operator.check_steady(&self.servers, self.disturbed_at).err();
        if self.unsteady.is_none() && self.is_on() && !self.is_replacing_data {
            self.has_all_witnesses = now >= self.witness_lost_at + CALM.0;
            self.history.borrow_mut().restart(now);
        }
        Ok(())
    }

    /// Succeeds if the servers are in a deployment or not, as the operator wants, every primary
    /// serves, and every replica is in sync.
    pub(crate) fn check_steady(&self) -> Result<(), &str> {
        self.unsteady.as_deref().map_or(Ok(()), Err)
    }

    /// Whether the operator wants the servers to be a deployment.
    pub(crate) fn is_on(&self) -> bool {
        self.operator.wants_deployment
    }

    /// Something has happened that the last reports cannot show.
    pub(crate) fn disturb(&mut self, now: u64) {
        self.disturbed_at = self.disturbed_at.max(now);
        self.liveness.disturb(now);
        self.unsteady = Some(String::from("the servers have not reported since the last fault"));
    }

    /// A fault begins or ends. `silenced`: the only active fault has silenced this process.
    pub(crate) fn on_fault(&mut self, silenced: Option<usize>, now: u64) {
        match silenced.filter(|_| self.unsteady.is_none() && !self.is_replacing_data) {
            Some(process) => self.liveness.on_silence(&self.spec, &self.servers, process, now),
            None => self.liveness.disturb(now),
        }
    }

    /// Whether a fault that began now would be a single one.
    pub(crate) fn is_calm(&self, now: u64) -> bool {
        self.liveness.is_calm(now)
    }

    /// Whether a silent primary has yet to be replaced.
    pub(crate) fn awaits_failover(&self) -> bool {
        self.liveness.is_waiting()
    }

    /// Adds the `deployment-*` directives to the servers' files. The operator repeats CONFIG SET
    /// until the running servers have them too.
    pub(crate) fn enable(&mut self, world: &mut World) -> Outcome<()> {
        self.operator.wants_deployment = true;
        if self.operator.declares() {
            for process in &self.servers.processes {
                process.directives.borrow_mut().declaration.clone_from(&self.spec.declaration);
            }
        }
        self.disturb(world.time());
        self.poll(world)
    }

    /// Removes the directives from the files of a steady deployment. Returns the commands of
    /// `holdfast lossless disable`, each with its server, which the caller has to send in order.
    pub(crate) fn disable(&mut self, now: u64) -> Vec<(usize, &'static str)> {
        const PAUSE: &str = "CONFIG SET deployment-paused yes";
        const UNDECLARE: &str =
            r#"CONFIG SET deployment-name "" deployment-peers "" deployment-paused no"#;
        self.history.borrow_mut().suspend(Tags::MAX, now);
        self.operator.wants_deployment = false;
        self.servers.on_dissolution();
        self.has_all_witnesses = false;
        self.disturb(now);
        for process in &self.servers.processes {
            process.directives.borrow_mut().declaration.clear();
        }
        // Once a primary has left, the witnesses would elect a replica that has not.
        let mut servers = Vec::from_iter(self.servers.reporting());
        servers.sort_by_key(|(_, report)| report.primary().is_none());
        let to_all = |command| servers.iter().map(move |(server, _)| (*server, command));
        [PAUSE, "LOSSLESS FORGET", UNDECLARE].into_iter().flat_map(to_all).collect()
    }

    /// Selects a witness that may lose its file. Only one at a time may, because the loss of a
    /// majority needs the recovery that `--operator` simulates.
    pub(crate) fn dispensable_witness(&self, choice: usize) -> Option<usize> {
        let (_, report) = self.servers.reporting().next().filter(|_| self.has_all_witnesses)?;
        let witnesses = report.witnesses();
        witnesses.get(choice % witnesses.len().max(1)).copied()
    }

    /// Removes the witness file of a dead server.
    pub(crate) fn lose_witness_file(&mut self, world: &mut World, server: usize) {
        self.has_all_witnesses = false;
        self.witness_lost_at = world.time();
        world.remove_file(self.servers.processes[server].host, &guarantee::witness_file());
    }

    /// A procedure begins that discards these counters on purpose.
    pub(crate) fn begin_replacing(&mut self, tags: Tags, now: u64) {
        self.is_replacing_data = true;
        self.history.borrow_mut().suspend(tags, now);
    }

    /// The procedure has ended; the history restarts once the deployment is steady.
    pub(crate) fn end_replacing(&mut self, now: u64) {
        self.is_replacing_data = false;
        self.disturb(now);
    }

    /// Has the operator send LOSSLESS TAKEOVER to a server that was started from a backup.
    pub(crate) fn confirm_restore(&mut self, server: usize, now: u64) {
        self.operator.restore = Some((server, now + RESTORE_DELAY.0));
        self.disturb(now);
    }

    /// The data files of a dead server were removed or replaced.
    pub(crate) fn on_files_lost(&mut self, server: usize) {
        self.servers.on_files_lost(server);
    }

    /// A dead server of a replica set has lost its disk. Some seeds spare `lossless-PORT.conf`.
    pub(crate) fn on_disk_lost(&self, world: &mut World, server: usize) {
        let process = &self.servers.processes[server];
        if self.spec.loses_state_file {
            world.remove_file(process.host, &guarantee::state_file());
        }
    }

    /// Must be called just before a dead process is restarted.
    pub(crate) fn before_restart(&mut self, world: &mut World, process: usize) {
        self.servers.before_restart(world, process);
        self.disturb(world.time());
        for (host, machine) in &self.machines {
            if world.is_up(*host) && !world.is_alive(*machine) {
                world.restart(*machine);
            }
        }
    }

    /// Checks the history, and completes the outcome of the run. A violation in the history is the
    /// likely cause of any other failure.
    pub(crate) fn finish(lossless: Option<Self>, outcome: Outcome<RunStats>) -> Outcome<RunStats> {
        let Some(Lossless { history, servers, liveness, operator, unsteady, .. }) = lossless else {
            return outcome;
        };
        let lossless = LosslessStats {
            checked: history.borrow().check()?,
            operations: history.borrow().answered(),
            failovers: servers.failovers,
            timed: liveness.timed,
            longest: liveness.longest,
            needed_operator: u64::from(operator.was_needed),
        };
        match (outcome, unsteady) {
            (Err(why), Some(defect)) => Err(format!("{why} ({defect})")),
            (outcome, _) => Ok(RunStats { lossless, ..outcome? }),
        }
    }
}

impl LosslessStats {
    pub(crate) fn add(&mut self, other: &LosslessStats) {
        self.operations += other.operations;
        self.checked += other.checked;
        self.failovers += other.failovers;
        self.timed += other.timed;
        self.longest = self.longest.max(other.longest);
        self.needed_operator += other.needed_operator;
    }
}

impl fmt::Display for LosslessStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let LosslessStats { operations, checked, failovers, timed, longest, needed_operator } =
            self;
        let longest = longest.as_millis();
        write!(
            f,
            "{checked} of {operations} operations checked for linearizability, {failovers} \
             failovers ({timed} timed: at most {longest} ms after the lease), {needed_operator} \
             seeds outside the guarantee needed the operator"
        )
    }
}
