//! The simulator's public API: create hosts and processes, advance time and inject faults.

use crate::clock::MonotonicClock;
use crate::core::{Core, Host, InboundPolicy};
use crate::disk::{Disk, OpenFiles};
use crate::events::{dispatch, fail_connect, notify_ready};
use crate::network::{Holder, InFlight, Link, Packet};
use crate::process::{Incoming, Process};
use crate::rng::SimRng;
use crate::transcript::Entry;
use machine::{Address, FileOp, Level, Machine, NetError, Signal, Span};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

/// Names a host of a world.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct HostId(pub usize);

/// After a cut heals, the first retransmission comes within this many nanoseconds.
const RETRANSMIT: u64 = 200_000_000;
/// The process ID used for files that a test writes directly.
const EXTERNAL_PROCESS: u32 = u32::MAX;

/// A deployment on virtual time. The same calls with the same seed give the same result.
pub struct World {
    core: Core,
    processes: Vec<Process>,
    /// Those that lose power together: see [`World::crash_after_files`].
    doomed: Vec<HostId>,
    /// See [`World::start_companion`].
    companions: BTreeMap<Address, Address>,
}

/// Setup and inspection.
impl World {
    /// An empty world.
    pub fn new(seed: u64) -> Self {
        World {
            core: Core::new(seed),
            processes: Vec::new(),
            doomed: Vec::new(),
            companions: BTreeMap::new(),
        }
    }

    /// An empty world for a run under random faults. With every eighth seed, the servers interrupt
    /// each pipeline after each request.
    pub fn for_random_run(seed: u64) -> Self {
        let mut world = World::new(seed);
        if seed % 8 == 3 {
            world.set_time_slice(Span(0));
        }
        world
    }

    /// Sets how long the state machines process the input of one connection at a time.
    pub fn set_time_slice(&mut self, span: Span) {
        self.core.time_slice = span;
    }

    /// Adds a host.
    pub fn host(&mut self, name: &str, ip: IpAddr) -> HostId {
        let disk = Disk::new(self.core.seed ^ (self.core.hosts.len() as u64) << 32);
        self.core.hosts.push(Host {
            name: name.into(),
            ip,
            dns: BTreeMap::new(),
            inbound: InboundPolicy::Open,
            up: true,
            disk,
            clock: MonotonicClock::default(),
            wall_offset: 0,
            sent: BTreeMap::new(),
            cpu: None,
        });
        HostId(self.core.hosts.len() - 1)
    }

    /// Starts a machine on a host, as a process of its own. `make` is called with a seed now and
    /// at each restart.
    pub fn start(
        &mut self,
        host: HostId,
        make: impl FnMut(u64) -> Box<dyn Machine> + 'static,
    ) -> Address {
        let id = self.processes.len() as u32;
        let mut process = Process::new(id, host, Box::new(make));
        process.start(&mut self.core);
        self.processes.push(process);
        self.core.record(Some(host), format!("machine {id} starts"));
        Address(id)
    }

    /// Starts a machine that ends, restarts, pauses and resumes together with `main`.
    pub fn start_companion(
        &mut self,
        main: Address,
        make: impl FnMut(u64) -> Box<dyn Machine> + 'static,
    ) {
        let companion = self.start(self.processes[main.0 as usize].host, make);
        self.companions.insert(main, companion);
        match self.core.process_groups.iter_mut().find(|group| group.contains(&main.0)) {
            Some(group) => group.push(companion.0),
            None => self.group_as_process(&[main, companion]),
        }
    }

    fn with_companion(&mut self, main: Address, act: fn(&mut World, Address)) {
        if let Some(companion) = self.companions.get(&main).copied() {
            act(self, companion);
        }
    }

    /// The address that the next machine will get.
    pub fn next_address(&self) -> Address {
        Address(self.processes.len() as u32)
    }

    /// Groups state machines into one process: when one exits, all end.
    pub fn group_as_process(&mut self, machines: &[Address]) {
        self.core.process_groups.push(machines.iter().map(|machine| machine.0).collect());
    }

    /// Sets the range of the random message delay between state machines, in nanoseconds.
    pub fn set_message_delay(&mut self, shortest: u64, longest: u64) {
        self.core.message_delay = (shortest, longest.max(shortest + 1));
    }

    /// Sets how long each job takes that begins from now on.
    pub fn set_job_time(&mut self, time: Span) {
        self.core.job_time = (time.0, time.0 + 1);
    }

    /// Virtual time in nanoseconds.
    pub fn time(&self) -> u64 {
        self.core.time
    }

    /// Returns the transcript so far.
    pub fn transcript(&self) -> &[Entry] {
        &self.core.transcript
    }

    /// Returns the world's RNG.
    pub fn rng(&mut self) -> &mut SimRng {
        &mut self.core.rng
    }

    /// Writes a line of the scenario's own to the transcript.
    pub fn note(&mut self, text: &str) {
        self.core.record(None, text.into());
    }

    /// Whether a machine runs (or is paused).
    pub fn is_alive(&self, machine: Address) -> bool {
        self.processes[machine.0 as usize].machine.is_some()
    }

    /// With what status a machine exited, if it did.
    pub fn exit_status(&self, machine: Address) -> Option<i32> {
        self.processes[machine.0 as usize].end.exit
    }

    /// How many bytes a host has sent to others.
    pub fn sent(&self, host: HostId) -> u64 {
        self.core.hosts[host.0].sent.values().sum()
    }

    /// How many of those bytes were sent on connections that `port` accepted, on any host.
    pub fn sent_through(&self, host: HostId, port: u16) -> u64 {
        self.core.hosts[host.0].sent.get(&port).copied().unwrap_or(0)
    }

    /// Starts to measure [`World::cpu`], with the log level of production.
    pub fn measure_cpu(&mut self) {
        self.processes
            .iter_mut()
            .for_each(|process| process.out.set_log_level(Some(Level::Notice)));
        self.core.hosts.iter_mut().for_each(|host| host.cpu = Some(Duration::ZERO));
    }

    /// The real time that the event-loop iterations on a host have taken.
    pub fn cpu(&self, host: HostId) -> Duration {
        self.core.hosts[host.0].cpu.unwrap_or_default()
    }

    /// How many files a machine has open.
    pub fn open_files(&self, machine: Address) -> usize {
        self.processes[machine.0 as usize].opens.len()
    }

    /// Whether a host has power.
    pub fn is_up(&self, host: HostId) -> bool {
        self.core.hosts[host.0].up
    }

    /// What a program on `host` would read at `path`.
    pub fn file(&self, host: HostId, path: &str) -> Option<&[u8]> {
        self.core.hosts[host.0].disk.content(path)
    }
}

/// Advancing time.
impl World {
    /// Executes the next event. Returns false if there is none.
    pub fn step(&mut self) -> bool {
        let Some((time, what)) = self.core.queue.pop() else { return false };
        self.core.time = time;
        dispatch(what, &mut self.core, &mut self.processes);
        if std::mem::take(&mut self.core.crash_pending) {
            for host in std::mem::take(&mut self.doomed) {
                self.crash(host);
            }
        }
        true
    }

    /// Wakes a state machine after the caller has changed state that they share.
    pub fn wake(&mut self, machine: Address) {
        self.processes[machine.0 as usize].wake(&mut self.core);
    }

    /// Advances time by `span`.
    pub fn run_for(&mut self, span: Span) {
        let until = self.core.time + span.0;
        self.run_until(span, |_| false);
        self.core.time = until;
    }

    /// Advances time until `condition` holds, for at most `bound`. Returns whether it holds.
    pub fn run_until(&mut self, bound: Span, mut condition: impl FnMut(&World) -> bool) -> bool {
        let until = self.core.time + bound.0;
        loop {
            if condition(self) {
                return true;
            }
            match self.core.queue.next_time() {
                Some(time) if time <= until => self.step(),
                _ => return false,
            };
        }
    }
}

/// Process and host faults.
impl World {
    /// Kills a process at once, as by SIGKILL. Its kernel closes what it had open.
    pub fn kill(&mut self, machine: Address) {
        let process = &mut self.processes[machine.0 as usize];
        self.core.record(Some(process.host), format!("machine {} is killed", machine.0));
        process.die(&mut self.core);
        self.with_companion(machine, World::kill);
    }

    /// Kills a process within an event-loop iteration, after `writes` more socket writes. The rest
    /// of its output is lost.
    pub fn kill_after_writes(&mut self, machine: Address, writes: u64) {
        self.processes[machine.0 as usize].end.after_writes = Some(writes.max(1));
    }

    /// Restarts a dead process on its host's current disk.
    pub fn restart(&mut self, machine: Address) {
        let process = &mut self.processes[machine.0 as usize];
        assert!(process.machine.is_none(), "it still runs");
        assert!(self.core.hosts[process.host.0].up, "its host is down");
        self.core.record(Some(process.host), format!("machine {} restarts", machine.0));
        process.start(&mut self.core);
        self.with_companion(machine, World::restart);
    }

    /// Stops a process where it is, as by SIGSTOP. What comes for it queues up.
    pub fn pause(&mut self, machine: Address) {
        let process = &mut self.processes[machine.0 as usize];
        self.core.record(Some(process.host), format!("machine {} is paused", machine.0));
        process.paused = true;
        self.with_companion(machine, World::pause);
    }

    /// Resumes a paused process.
    pub fn resume(&mut self, machine: Address) {
        let process = &mut self.processes[machine.0 as usize];
        self.core.record(Some(process.host), format!("machine {} goes on", machine.0));
        process.resume(&mut self.core);
        self.with_companion(machine, World::resume);
    }

    /// Sends a signal.
    pub fn signal(&mut self, machine: Address, signal: Signal) {
        let process = &mut self.processes[machine.0 as usize];
        process.receive(Incoming::Signal(signal), &mut self.core);
    }

    /// Cuts a host's power. Peers are not notified, and unsynced data may be lost or torn.
    pub fn crash(&mut self, host: HostId) {
        self.core.record(Some(host), "the host crashes".into());
        for stream in self.core.network.streams.values_mut() {
            for end in stream.ends.iter_mut().filter(|e| e.host == host) {
                end.holder = Holder::Vanished;
                end.received.clear();
            }
        }
        let Core { network, .. } = &mut self.core;
        let streams = &network.streams;
        let from = |f: &InFlight| streams.get(&f.stream).map(|s| s.ends[f.from].host);
        network.stalled.retain(|f| from(f) != Some(host));
        for process in self.processes.iter_mut().filter(|p| p.host == host) {
            // Its ends are not closed: there is no kernel to say so.
            process.conns.clear();
            process.die(&mut self.core);
        }
        let Core { hosts, rng: random, .. } = &mut self.core;
        hosts[host.0].up = false;
        hosts[host.0].disk.crash(random);
    }

    /// Cuts the power of `hosts` once `machine` has completed `operations` more file operations. It
    /// does not receive the last completion.
    pub fn crash_after_files(&mut self, machine: Address, operations: u64, hosts: &[HostId]) {
        self.processes[machine.0 as usize].file_queues.crash_after = Some(operations.max(1));
        self.doomed = hosts.to_vec();
    }

    /// Powers a crashed host on; the caller restarts its processes. Peers that kept sending to it
    /// get a reset.
    pub fn power_on(&mut self, host: HostId) {
        self.core.record(Some(host), "the host is up again".into());
        self.core.hosts[host.0].up = true;
        let streams: Vec<u64> = self.core.network.streams.keys().copied().collect();
        for stream in streams {
            for side in 0..2 {
                let Some(state) = self.core.network.streams.get_mut(&stream) else { continue };
                let end = &mut state.ends[side];
                if end.host == host && end.holder == Holder::Vanished && end.lost {
                    end.holder = Holder::Closed;
                    self.core.transmit(stream, side, Packet::Unknown);
                } else if end.host == host && end.holder == Holder::Nobody && end.lost {
                    // Retransmit a SYN that arrived while the host was down.
                    end.lost = false;
                    let packet = Packet::Syn;
                    let call = InFlight { stream, from: 1 - side, number: 0, packet };
                    self.core.network.stalled.push(call);
                }
            }
        }
        self.retransmit();
    }

    /// Steps a host's wall clock by this many microseconds.
    pub fn step_clock(&mut self, host: HostId, micros: i64) {
        self.core.record(Some(host), format!("the wall clock steps by {micros} us"));
        self.core.hosts[host.0].wall_offset += micros;
    }

    /// Makes a host's monotonic clock run at `ppm` millionths of the true rate.
    pub fn set_clock_rate(&mut self, host: HostId, ppm: u64) {
        self.core.record(Some(host), format!("the monotonic clock runs at {ppm} ppm"));
        self.core.hosts[host.0].clock.set_rate(ppm, self.core.time);
    }

    /// Puts a file on a host's disk, in place of what is there.
    pub fn write_file(&mut self, host: HostId, path: &str, data: &[u8]) {
        let (path, data) = (path.into(), data.into());
        let written = FileOp::Replace { path, data };
        let done =
            self.core.hosts[host.0].disk.perform(written, EXTERNAL_PROCESS, &mut OpenFiles::new());
        assert!(done.is_ok(), "the disk takes no file");
    }

    /// The paths of the files in a directory of a host. The working directory is "".
    pub fn files_in(&self, host: HostId, directory: &str) -> Vec<String> {
        self.core.hosts[host.0].disk.files_in(directory)
    }

    /// Sets the memory that a machine finds on its host. 0 means that it is not known.
    pub fn set_memory(&mut self, machine: Address, bytes: u64) {
        self.processes[machine.0 as usize].metrics.capacity.host = bytes;
    }

    /// Sets the resident memory that a machine finds for its process.
    pub fn set_resident_memory(&mut self, machine: Address, bytes: u64) {
        self.processes[machine.0 as usize].metrics.memory_resident = bytes;
    }

    /// Gives a host whose processes are down a snapshot of another host's disk.
    pub fn copy_disk(&mut self, from: HostId, to: HostId) {
        self.core.record(Some(to), "the disk is replaced with a snapshot".into());
        let [from, to] = self.core.hosts.get_disjoint_mut([from.0, to.0]).expect("two hosts");
        to.disk.copy_from(&from.disk);
    }

    /// Gives a host whose processes are down an empty disk.
    pub fn wipe_disk(&mut self, host: HostId) {
        self.core.record(Some(host), "the disk is replaced with an empty one".into());
        self.core.hosts[host.0].disk = Disk::new(self.core.rng.between(0, u64::MAX));
    }

    /// Moves a host's files to a new directory, as `cp -r` does.
    pub fn copy_directory(&mut self, host: HostId) {
        self.core.record(Some(host), "the files are copied to a new directory".into());
        self.core.hosts[host.0].disk.copies += 1;
    }

    /// Removes a file of a host, if it is there.
    pub fn remove_file(&mut self, host: HostId, path: &str) {
        self.core.record(Some(host), format!("{path} is removed"));
        self.core.hosts[host.0].disk.remove(path);
    }

    /// Removes a directory of a host, if it is there.
    pub fn remove_directory(&mut self, host: HostId, path: &str) {
        self.core.record(Some(host), format!("{path} is removed"));
        self.core.hosts[host.0].disk.remove_directory(path);
    }

    /// Makes a host's disk so many times slower than usual; 1 is as usual.
    pub fn slow_disk(&mut self, host: HostId, times: u64) {
        self.core.record(Some(host), format!("the disk is {times} times slower"));
        self.core.hosts[host.0].disk.slower = times.max(1) - 1;
    }

    /// Adds this time to each fsync of a host.
    pub fn delay_fsync(&mut self, host: HostId, delay: Span) {
        self.core.record(Some(host), format!("an fsync takes {} ms more", delay.as_millis()));
        self.core.hosts[host.0].disk.sync_delay = delay.0;
    }

    /// Keeps a host's disk from beginning any operation for this long.
    pub fn stall_disk(&mut self, host: HostId, span: Span) {
        self.core.record(Some(host), format!("the disk stalls for {} ms", span.as_millis()));
        self.core.hosts[host.0].disk.stalled_until = self.core.time + span.0;
    }

    /// Fills a host's disk to the last byte, or makes room.
    pub fn fill_disk(&mut self, host: HostId, full: bool) {
        self.core.record(Some(host), format!("the disk is full: {full}"));
        self.core.hosts[host.0].disk.free_bytes = full.then_some(0);
    }

    /// Limits a host's free disk space to `bytes`.
    pub fn fill_disk_after(&mut self, host: HostId, bytes: u64) {
        self.core.record(Some(host), format!("the disk has room for {bytes} bytes"));
        self.core.hosts[host.0].disk.free_bytes = Some(bytes);
    }

    /// Fails the writeback of a file's unsynced bytes, without a process seeing the error.
    pub fn fail_writeback(&mut self, host: HostId, path: &str) {
        self.core.hosts[host.0].disk.content_mut(path).fail_sync();
    }

    /// Replaces a file by a copy that has not been fsynced, as `cp` leaves it.
    pub fn replace_by_unsynced_copy(&mut self, host: HostId, path: &str) {
        let content = self.core.hosts[host.0].disk.content_mut(path);
        let bytes = content.bytes().to_vec();
        *content = Default::default();
        content.append(&bytes);
    }

    /// Sets whether a host's disk fails fsyncs and other durable operations.
    pub fn fail_disk(&mut self, host: HostId, failing: bool) {
        self.core.record(Some(host), format!("the disk fails: {failing}"));
        self.core.hosts[host.0].disk.failing = failing;
    }
}

/// Network faults.
impl World {
    /// How the link from `a` to `b` behaves; may be changed.
    pub fn link(&mut self, a: HostId, b: HostId) -> &mut Link {
        self.core.link(a, b)
    }

    /// Partitions two hosts: packets in both directions are silently dropped.
    pub fn cut(&mut self, a: HostId, b: HostId) {
        self.cut_one_way(a, b);
        self.cut_one_way(b, a);
    }

    /// Cuts only the direction from `a` to `b`.
    pub fn cut_one_way(&mut self, a: HostId, b: HostId) {
        self.core.record(Some(a), format!("cut off from {}", self.core.hosts[b.0].name));
        self.core.network.cuts.insert((a, b));
    }

    /// Heals both directions between two hosts. Lost packets are sent again.
    pub fn heal(&mut self, a: HostId, b: HostId) {
        self.core.record(Some(a), format!("joined with {}", self.core.hosts[b.0].name));
        self.core.network.cuts.remove(&(a, b));
        self.core.network.cuts.remove(&(b, a));
        self.retransmit();
    }

    /// Heals every cut.
    pub fn heal_all(&mut self) {
        self.core.record(None, "all cuts are healed".into());
        self.core.network.cuts.clear();
        self.retransmit();
    }

    fn retransmit(&mut self) {
        for flight in std::mem::take(&mut self.core.network.stalled) {
            if self.core.network.is_abandoned(&flight) {
                continue;
            }
            let at = self.core.time + self.core.rng.between(1_000_000, RETRANSMIT);
            self.core.schedule(at, crate::core::SimEvent::Packet(flight));
        }
    }

    /// Sets how a host treats inbound connections. Established connections are not affected.
    pub fn set_inbound_policy(&mut self, host: HostId, door: InboundPolicy) {
        self.core.record(Some(host), format!("calls from outside meet a door: {door:?}"));
        self.core.hosts[host.0].inbound = door;
    }

    /// Changes a host's IP address. The host must have no listening socket.
    pub fn set_address(&mut self, host: HostId, ip: IpAddr) {
        self.core.record(Some(host), format!("has the address {ip} now"));
        let old = std::mem::replace(&mut self.core.hosts[host.0].ip, ip);
        let listened = self.core.network.listeners.keys().any(|place| place.ip() == old);
        assert!(!listened, "somebody listens at {old}");
    }

    /// Sets what a name resolves to on one host.
    pub fn set_dns(&mut self, host: HostId, name: &str, addresses: Vec<IpAddr>) {
        self.core.hosts[host.0].dns.insert(name.into(), addresses);
    }

    /// Resets every stream between two hosts, at both ends.
    pub fn reset(&mut self, a: HostId, b: HostId) {
        self.core.record(Some(a), format!("streams with {} are reset", self.core.hosts[b.0].name));
        let streams: Vec<u64> = self.core.network.streams.keys().copied().collect();
        for stream in streams {
            let Some((from, to)) = self.core.network.route(stream, 0) else { continue };
            if (from, to) != (a, b) && (to, from) != (a, b) {
                continue;
            }
            for side in 0..2 {
                let Some(state) = self.core.network.streams.get_mut(&stream) else { continue };
                if side == 0 && !state.ends[0].has_received() {
                    let (core, processes) = (&mut self.core, &mut self.processes);
                    fail_connect(stream, NetError::Reset, core, processes);
                    continue;
                }
                state.ends[side].failed.get_or_insert(NetError::Reset);
                notify_ready(stream, side, &mut self.core, &mut self.processes);
            }
        }
    }
}
