//! A server: its disk, its process, and the clients of a primary.

use super::World;
use super::checker::Violation;
use super::network::{MAX_SERVERS, Message, WITNESSES};
use super::replication::Upstream;
use super::witnesses::Link;
use crate::{
    Address, CopyId, DataOffsets, DataTerm, Event, Facts, Identity, LoadedData, LocalCopy, Motive,
};
use crate::{Protocol, ReplicaProgress, Role, State, Tenure};
use machine::{ConnId, Instant};

/// The longest time between two iterations of a server, in milliseconds.
const TICK_MS: u64 = 80;

pub(super) struct Server {
    pub(super) identity: Identity,
    name: String,
    /// `replicaof`.
    pub(super) primary: Option<usize>,
    pub(super) fsyncs_always: bool,
    pub(super) disk: Disk,
    /// `None` while it is down, and within [`World::with_process`].
    pub(super) process: Option<Box<Process>>,
    pub(super) down_until: Instant,
    pub(super) hung_until: Instant,
}

#[derive(Default)]
pub(super) struct Disk {
    /// The fsynced part of the AOF.
    pub(super) log: Vec<u64>,
    /// Identifies the AOF's base. It changes whenever the log is not merely appended to.
    pub(super) base: u64,
    /// The state file, and the base that its copy ID is valid with.
    pub(super) state: (State, u64),
}

pub(super) struct Process {
    pub(super) protocol: Protocol,
    pub(super) copy: LocalCopy,
    pub(super) log: Vec<u64>,
    pub(super) base: u64,
    /// The state file that is being written.
    writing: Option<(State, u64)>,
    pub(super) links: [Option<Link>; WITNESSES],
    pub(super) upstream: Upstream,
    pub(super) replicas: Vec<ReplicaProgress>,
    /// By server, the connection of each of `replicas`.
    pub(super) replica_conns: [Option<ConnId>; MAX_SERVERS],
    /// The length of the log at the last promotion.
    pub(super) promoted_at: u64,
    /// The term of the primary whose log this one was last known to be a prefix of.
    pub(super) data_term: Option<DataTerm>,
    held: Vec<HeldReply>,
}

/// A reply that reveals the log up to `offset`.
struct HeldReply {
    offset: u64,
    is_stale_read: bool,
    /// It reveals a write of this term.
    has_write: bool,
}

impl Server {
    pub(super) fn new(index: usize) -> Self {
        let identity = Identity::new(Address::new("s", index as u16 + 1).unwrap(), None).unwrap();
        Server {
            name: identity.name(),
            identity,
            primary: Server::initial_primary(index),
            fsyncs_always: false,
            disk: Disk::default(),
            process: None,
            down_until: Instant(0),
            hung_until: Instant(0),
        }
    }

    pub(super) fn initial_primary(index: usize) -> Option<usize> {
        (index > 0).then_some(0)
    }

    pub(super) fn tenure(&self) -> Option<&Tenure> {
        self.process.as_ref()?.protocol.tenure()
    }

    /// The offset that the copy acknowledges.
    pub(super) fn acknowledge(&self, process: &mut Process) -> Option<u64> {
        process.copy.acknowledge(DataOffsets {
            applied: Some(process.log.len() as u64),
            fsynced: (self.disk.base == process.base).then_some(self.disk.log.len() as u64),
            fsyncs_always: self.fsyncs_always,
        })
    }
}

impl Disk {
    /// Saves the first `len` entries of the process's log.
    pub(super) fn fsync(&mut self, process: &Process, len: usize) {
        if std::mem::replace(&mut self.base, process.base) != process.base {
            self.log.clear();
        }
        self.log.extend(process.log.iter().take(len).skip(self.log.len()));
    }
}

impl Process {
    /// What the state file should contain.
    pub(super) fn state(&self) -> (State, u64) {
        let (record, forgotten) = (self.protocol.record().cloned(), self.protocol.forgotten());
        let (copy, forgotten) = (self.copy.to_store(), forgotten.to_vec());
        (State { record, copy, forgotten, ..State::default() }, self.base)
    }

    fn is_saved_in(&self, (state, base): &(State, u64)) -> bool {
        state.record.as_ref() == self.protocol.record()
            && (state.copy, *base) == (self.copy.to_store(), self.base)
            && state.forgotten == self.protocol.forgotten()
    }

    pub(super) fn has_lease(&self, now: Instant) -> bool {
        self.protocol.lease_until().is_some_and(|until| now < until)
    }
}

impl World {
    /// Runs `action` on a server's process, if it has one.
    pub(super) fn with_process(
        &mut self,
        server: usize,
        action: impl FnOnce(&mut World, &mut Process),
    ) {
        if let Some(mut process) = self.servers[server].process.take() {
            action(self, &mut process);
            self.servers[server].process = Some(process);
        }
    }

    /// One iteration of a server.
    pub(super) fn tick(&mut self, server: usize) {
        let delay = self.net.up_to_ms(TICK_MS);
        self.net.schedule(delay, Message::Tick { server });
        let Server { down_until, hung_until, .. } = self.servers[server];
        if down_until.max(hung_until) > self.net.now {
            return;
        }
        if self.servers[server].process.is_none() {
            self.start(server);
        }
        self.with_process(server, |world, process| {
            world.write_files(server, process);
            world.detect_failure(server, process);
            world.replicate(server, process);
            world.execute_command(process);
            world.advance(server, process);
        });
    }

    fn start(&mut self, server: usize) {
        let Disk { log, base, state: (state, stored_base) } = &self.servers[server].disk;
        let (seed, mut copy) = (self.net.random(), LocalCopy::new(CopyId(self.net.random())));
        let mut protocol = Protocol::new(state.record.clone(), state.forgotten.clone(), seed);
        // `lossless-witnesses` follows the record, and the operator has saved it.
        protocol.configure(match &self.checker.agreed {
            Some(record) => {
                record.witnesses().iter().map(|witness| witness.address.clone()).collect()
            }
            None => self.witnesses[..3].iter().map(|witness| witness.address.clone()).collect(),
        });
        if let Some(stored) = state.copy {
            let is_intact = base == stored_base;
            copy.resume(stored, LoadedData { is_clean: is_intact, is_intact_aof: is_intact });
        }
        let (id, len) = (copy.id(), log.len());
        self.servers[server].process = Some(Box::new(Process {
            protocol,
            copy,
            log: log.clone(),
            base: *base,
            writing: None,
            links: [None; WITNESSES],
            upstream: Upstream::new(self.net.now),
            replicas: Vec::new(),
            replica_conns: [None; MAX_SERVERS],
            promoted_at: 0,
            data_term: None,
            held: Vec::new(),
        }));
        let primary = self.servers[server].primary;
        self.log(format_args!("server {server} starts: copy {id}, {len} entries, of {primary:?}"));
    }

    /// Whether a server leaves a piece of work to a later iteration. That is a fault too, because
    /// it can cost a replica its place in the in-sync set.
    pub(super) fn is_slow(&mut self) -> bool {
        !self.schedule.has_ended() && self.net.one_in(3)
    }

    fn write_files(&mut self, server: usize, process: &mut Process) {
        let is_slow = self.is_slow();
        let disk = &mut self.servers[server].disk;
        if !is_slow {
            disk.fsync(process, process.log.len());
        }
        if let Some(state) = process.writing.take_if(|_| !self.net.one_in(3)) {
            disk.state = state;
        }
        match process.writing {
            Some(_) => {}
            None if process.is_saved_in(&disk.state) => process.copy.on_saved(),
            None => process.writing = Some(process.state()),
        }
    }

    /// Executes a write, a read of the key that was written last, or a read of another key.
    ///
    /// Unlike a real server, this one accepts and acknowledges writes without a lease. That shows
    /// that durability does not depend on clocks.
    fn execute_command(&mut self, process: &mut Process) {
        let Some(tenure) = process.protocol.tenure() else { return };
        let is_write = self.net.one_in(2);
        if is_write {
            process.log.push(self.net.random());
        } else if !process.has_lease(self.net.now) {
            return;
        }
        let offset = match is_write || self.net.one_in(2) {
            true => process.log.len() as u64,
            false if tenure.has_reserve() => process.promoted_at,
            false => tenure.committed().unwrap_or(0).max(process.promoted_at),
        };
        let is_stale_read = !is_write && self.checker.is_stale(&process.log);
        let has_write = offset > process.promoted_at;
        process.held.push(HeldReply { offset, is_stale_read, has_write });
    }

    /// Runs the protocol, and sends the replies and requests that are due.
    pub(super) fn advance(&mut self, server: usize, process: &mut Process) {
        let own = &self.servers[server];
        let acknowledged = own.acknowledge(process);
        let role = own.primary.map_or(Role::Primary, |primary| Role::Replica {
            primary: &self.servers[primary].name,
            is_linked: process.upstream.is_streaming(),
            is_invited: process.upstream.is_invited,
            watches_lease: self.schedule.watches_lease,
        });
        let is_founder = own.primary.is_none() && !self.checker.is_disabled;
        let facts = Facts {
            data_term: process.data_term,
            acknowledged,
            replicas: &process.replicas,
            min_replicas: self.min_replicas,
            has_held_replies: !process.held.is_empty(),
            needs_shard: is_founder,
            // A shard that follows a disabled one is correct, but a run checks only one.
            may_found: is_founder && !self.checker.is_disabling,
            ..Facts::idle(&own.identity, process.copy.id(), role, process.log.len() as u64)
        };
        if let Some(event) = process.protocol.advance(&facts, self.net.now) {
            self.log(format_args!("server {server}: {event:?}"));
            self.handle_event(server, process, &event);
        }
        self.release_replies(server, process);
        self.contact_witnesses(server, process);
    }

    fn handle_event(&mut self, server: usize, process: &mut Process, event: &Event) {
        match event {
            Event::Elected(motive) => {
                // Like a new replication ID, the entry prevents a partial resync from the old log.
                // It is no data, so a read need not reveal it.
                process.promoted_at = process.log.len() as u64;
                if self.servers[server].primary.take().is_some() {
                    process.log.push(self.net.random());
                }
                process.held.clear();
                let record = process.protocol.tenure().unwrap().record();
                process.data_term = Some(DataTerm::of(record));
                if matches!(*motive, Motive::Takeover { .. }) {
                    self.checker.on_takeover(record.term);
                }
                self.checker.on_elected(server, record, &process.log);
            }
            Event::Replaced(member) => {
                let primary =
                    self.servers.iter().position(|server| server.identity == member.identity);
                self.follow(server, process, primary.unwrap());
            }
            Event::Disabled { .. } => self.checker.on_disabled(),
            Event::NotElected(..) | Event::WitnessesUnchanged(_) => {}
            Event::Superseded(_) => unreachable!("no fault starts a generation or a clone"),
        }
    }

    fn release_replies(&mut self, server: usize, process: &mut Process) {
        let Some(tenure) = process.protocol.tenure() else { return process.held.clear() };
        let (term, committed) = (tenure.record().term, tenure.committed());
        let has_reserve = tenure.has_reserve();
        let is_due = |reply: &mut HeldReply| {
            Some(reply.offset) <= committed && !(reply.has_write && has_reserve)
        };
        for reply in process.held.extract_if(.., is_due) {
            if reply.is_stale_read {
                self.checker.report(Violation::StaleRead);
            }
            self.checker.on_reply(term, &process.log[..reply.offset as usize]);
            for other in self.servers.iter().filter_map(|server| server.process.as_ref()) {
                if let Some(tenure) = other.protocol.tenure() {
                    self.checker.check_primary(tenure.record().term, &other.log);
                }
            }
            if let Some(violation) = self.checker.violation {
                self.log(format_args!("server {server} replies in term {term}: {violation:?}"));
            }
        }
    }
}
