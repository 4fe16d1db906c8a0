//! The faults and operator commands. Each ends by itself after a random time.

use super::World;
use super::network::{Call, HOSTS, MAX_SERVERS, Message, Network, WITNESSES};
use super::server::{Disk, Server};
use super::witnesses::WitnessHost;
use crate::Motive;
use machine::{Instant, Span};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fault {
    /// A server's process is killed. It may lose or damage its files.
    Kill,
    /// The same, but its connections are not closed.
    PowerLoss,
    /// All servers and witnesses lose power.
    TotalPowerLoss,
    Shutdown,
    Hang,
    /// The hosts are split into two groups.
    Partition,
    /// A server cannot reach one other host.
    CutLink,
    /// A firewall resets a connection at the witness's end only.
    Reset,
    /// When a witness next stores a record, its sender is killed or partitioned from the others.
    InterruptChange,
    /// A witness loses power, preferably one that is writing its file.
    WitnessCrash,
    /// A witness loses its file. This happens once in a run, so that a majority survives.
    WitnessFileLoss,
    ChangeWitnesses,
    /// A replica is asked to take over, whatever the state of its primary.
    Promote,
    /// A server is told to replicate from any other.
    Repoint,
    /// A client changes a replica's data.
    DirectWrite,
    ToggleFsync,
    Takeover,
    Disable,
    /// A server gets another `lossless-lease`. The replies to its next renewals may be lost.
    ChangeLease,
    /// A replica cannot reach its primary.
    CutReplica,
    /// All witnesses restart.
    WitnessOutage,
}

impl Fault {
    pub(super) const ALL: [Fault; 21] = [
        Fault::Kill,
        Fault::PowerLoss,
        Fault::TotalPowerLoss,
        Fault::Shutdown,
        Fault::Hang,
        Fault::Partition,
        Fault::CutLink,
        Fault::Reset,
        Fault::InterruptChange,
        Fault::WitnessCrash,
        Fault::WitnessFileLoss,
        Fault::ChangeWitnesses,
        Fault::Promote,
        Fault::Repoint,
        Fault::DirectWrite,
        Fault::ToggleFsync,
        Fault::Takeover,
        Fault::Disable,
        Fault::ChangeLease,
        Fault::CutReplica,
        Fault::WitnessOutage,
    ];
    /// Those that are no reason for a failover.
    pub(super) const HARMLESS: [Fault; 2] = [Fault::CutReplica, Fault::WitnessOutage];

    /// How often it is injected, compared with the others. Those that discard writes or end the
    /// shard are rare.
    fn weight(self) -> usize {
        match self {
            Fault::Disable | Fault::Takeover | Fault::TotalPowerLoss => 1,
            Fault::Promote => 24,
            Fault::Kill => 12,
            _ => 4,
        }
    }
}

/// The faults of one run. Leaving out many makes rare combinations of the others likelier.
pub(super) struct Schedule {
    /// Each as many times as its weight; empty once the faults have stopped.
    faults: Vec<Fault>,
    /// The longest time between two faults, and the longest that one lasts.
    interval_ms: u64,
    duration_ms: u64,
    /// Replicas stand for election without an invitation.
    pub(super) has_detector: bool,
    /// They also stand when the lease lapses.
    pub(super) watches_lease: bool,
    /// The run has only [harmless](Fault::HARMLESS) faults.
    pub(super) is_harmless: bool,
    pub(super) loses_grants_until: Instant,
    /// After how many more stored records a change is interrupted.
    interrupt_after: Option<usize>,
}

impl Schedule {
    pub(super) fn new(faults: &[Fault], net: &mut Network) -> Self {
        let (always, odds) = (faults[net.pick(faults.len())], [2, 6][net.pick(2)]);
        // Most runs have promotions, so that the other faults strike during failovers.
        let is_chosen = |fault: &&Fault| match **fault {
            fault if fault == always => true,
            Fault::Promote => !net.one_in(4),
            _ => net.one_in(if faults.len() > odds { odds } else { 2 }),
        };
        let chosen = faults.iter().filter(is_chosen);
        let is_harmless = faults.iter().all(|fault| Fault::HARMLESS.contains(fault));
        Schedule {
            faults: chosen.flat_map(|fault| vec![*fault; fault.weight()]).collect(),
            interval_ms: [300, 600, 2000][net.pick(3)],
            duration_ms: [200, 1000, 4000][net.pick(3)],
            has_detector: !net.one_in(5) && !is_harmless,
            watches_lease: net.one_in(2) || is_harmless,
            is_harmless,
            loses_grants_until: Instant(0),
            interrupt_after: None,
        }
    }

    pub(super) fn has_ended(&self) -> bool {
        self.faults.is_empty()
    }
}

impl World {
    pub(super) fn inject_next(&mut self) {
        if self.schedule.has_ended() {
            return;
        }
        let delay = self.net.up_to_ms(self.schedule.interval_ms);
        self.net.schedule(delay, Message::Fault);
        let fault = self.schedule.faults[self.net.pick(self.schedule.faults.len())];
        // A primary is the likelier victim, except of faults that need a replica.
        let primary = self.servers.iter().position(|server| server.tenure().is_some());
        let any = self.net.pick(self.servers.len());
        let server = match fault {
            Fault::Promote | Fault::DirectWrite | Fault::Takeover => any,
            Fault::ChangeWitnesses | Fault::Disable => primary.unwrap_or(any),
            _ => primary.filter(|_| self.net.one_in(2)).unwrap_or(any),
        };
        let until = self.net.now + self.net.up_to_ms(self.schedule.duration_ms);
        self.log(format_args!("{fault:?} (server {server}) until {:.3}", until.0 as f64 / 1e9));
        self.inject(fault, server, until);
    }

    fn inject(&mut self, fault: Fault, server: usize, until: Instant) {
        let witness = self.net.pick(WITNESSES);
        match fault {
            Fault::Kill | Fault::PowerLoss | Fault::Shutdown => self.stop(server, fault, until),
            Fault::TotalPowerLoss => {
                (0..self.servers.len()).for_each(|server| self.stop(server, fault, until));
                self.witnesses.iter_mut().for_each(|witness| witness.crash(until));
            }
            Fault::Hang => self.servers[server].hung_until = until,
            Fault::Partition => {
                let sides = [(); HOSTS].map(|()| self.net.one_in(2));
                self.net.partition(sides, until);
            }
            Fault::CutLink => {
                let other = (server + 1 + self.net.pick(HOSTS - 1)) % HOSTS;
                self.net.cut([server, other], until);
            }
            Fault::CutReplica => {
                if let Some(primary) = self.servers[server].primary {
                    self.net.cut([server, primary], until);
                    let now = self.net.now;
                    self.with_process(server, |_, process| process.upstream.close(now));
                }
            }
            Fault::WitnessOutage => {
                self.witnesses.iter_mut().for_each(|witness| witness.crash(until))
            }
            Fault::ChangeLease => {
                let lease = Span::millis([100, 300, 1000, 3000][self.net.pick(4)]);
                self.with_process(server, |_, process| process.protocol.set_lease(lease));
                if self.net.one_in(2) {
                    self.schedule.loses_grants_until = self.net.now + Span::millis(300);
                }
            }
            Fault::Reset => {
                let process = self.servers[server].process.as_ref();
                if let Some(link) = process.and_then(|process| process.links[witness]) {
                    self.witnesses[witness].close(link.call.conn, false);
                }
            }
            Fault::InterruptChange => self.schedule.interrupt_after = Some(0),
            Fault::WitnessCrash => {
                let writing = self.witnesses.iter().position(WitnessHost::is_writing);
                self.witnesses[writing.unwrap_or(witness)].crash(until);
            }
            Fault::WitnessFileLoss => {
                self.log(format_args!("witness {witness} loses its file"));
                self.witnesses[witness].crash(until);
                self.witnesses[witness].file = None;
                let is_repeated = |other: &&mut Fault| **other == fault;
                let repeats = self.schedule.faults.iter_mut().filter(is_repeated);
                repeats.for_each(|other| *other = Fault::WitnessCrash);
            }
            Fault::ToggleFsync => self.servers[server].fsyncs_always ^= true,
            // Before the shard exists, these would be a different deployment.
            _ if self.checker.agreed.is_some() => self.run_command(fault, server),
            _ => {}
        }
    }

    /// Sends a command of an operator, a Sentinel or a client.
    fn run_command(&mut self, fault: Fault, server: usize) {
        let (now, count) = (self.net.now, self.servers.len());
        let is_replica = self.servers[server].primary.is_some();
        self.with_process(server, |world, process| match (fault, process.protocol.tenure_mut()) {
            (Fault::ChangeWitnesses, Some(tenure)) => {
                let mut new: Vec<_> =
                    world.witnesses.iter().map(|witness| witness.address.clone()).collect();
                let len = if world.net.one_in(6) { WITNESSES } else { 3 };
                while new.len() > len {
                    new.remove(world.net.pick(new.len()));
                }
                tenure.change_witnesses(new, now);
                // Either of its two records may be interrupted.
                let stores = if world.net.one_in(2) { 0 } else { world.net.pick(8) };
                world.schedule.interrupt_after = (!world.net.one_in(3)).then_some(stores);
            }
            (Fault::Disable, Some(tenure)) => tenure.disable(),
            (Fault::Takeover, None) => {
                process.protocol.stand(Motive::Takeover { is_forced: true }, now)
            }
            (Fault::Promote, None) if is_replica => {
                let motive = if world.net.one_in(4) { Motive::Operator } else { Motive::Requested };
                process.protocol.stand(motive, now);
            }
            (Fault::Repoint, _) => {
                let primary = (server + 1 + world.net.pick(count - 1)) % count;
                world.follow(server, process, primary);
            }
            (Fault::DirectWrite, None) if is_replica => {
                process.log.truncate(world.net.pick(process.log.len() + 1));
                process.log.push(world.net.random());
                world.renew(server, process);
            }
            _ => {}
        });
    }

    /// Ends a server's process in the manner of `fault`.
    fn stop(&mut self, server: usize, fault: Fault, until: Instant) {
        let (net, own) = (&mut self.net, &mut self.servers[server]);
        let Some(mut process) = own.process.take() else { return };
        (own.down_until, own.hung_until) = (until, Instant(0));
        if matches!(fault, Fault::Kill | Fault::Shutdown) {
            for link in process.links.into_iter().flatten() {
                net.send(link.call.hosts(), Message::Close(link.call));
            }
        }
        if fault == Fault::Shutdown {
            process.copy.shut_down();
            own.disk.fsync(&process, process.log.len());
            own.disk.state = process.state();
        } else if net.one_in(2) {
            own.disk.fsync(&process, net.pick(process.log.len() + 1));
        }
        match net.pick(10) {
            0 => own.disk = Disk::default(),
            1 => {
                own.disk.log.truncate(net.pick(own.disk.log.len() + 1));
                own.disk.base = net.random();
            }
            // Nobody has run CONFIG REWRITE.
            2 => own.primary = Server::initial_primary(server),
            _ => {}
        }
    }

    /// A witness has received a new record from a server.
    pub(super) fn interrupt_change(&mut self, call: Call) {
        let remaining = self.schedule.interrupt_after;
        self.schedule.interrupt_after = remaining.and_then(|count| count.checked_sub(1));
        if remaining != Some(0) {
            return;
        }
        let until = self.net.now + self.net.up_to_ms(4000);
        self.log(format_args!("server {} is interrupted", call.server));
        if !self.net.one_in(3) {
            let mut sides = [(); HOSTS].map(|()| self.net.one_in(2));
            sides[call.server] = !sides[MAX_SERVERS + call.witness];
            self.net.partition(sides, until);
        }
        // The requests to the other witnesses are lost.
        let briefly = self.net.now + self.net.up_to_ms(200);
        for host in MAX_SERVERS..HOSTS {
            if self.net.connects([call.server, host]) {
                self.net.cut([call.server, host], briefly);
            }
        }
        if !self.net.one_in(3) {
            self.stop(call.server, Fault::Kill, until);
        }
    }

    pub(super) fn stop_faults(&mut self) {
        self.log(format_args!("the faults stop"));
        self.schedule.faults.clear();
        self.schedule.has_detector = !self.schedule.is_harmless;
        self.schedule.interrupt_after = None;
        // The model's servers are too slow for the shortest lease.
        let processes = self.servers.iter_mut().filter_map(|server| server.process.as_mut());
        processes.for_each(|process| process.protocol.set_lease(crate::LEASE));
        self.net.heal();
    }
}
