//! A simulated deployment: servers, clients, fault injection and continuous invariant checks.

use crate::counter_client::{CounterClient, Journal, Workload};
use crate::displacement::Occupant;
use crate::invariants::Invariants;
use crate::lossless::{Directives, Lossless, Spec};
use crate::partitions::separate;
use crate::pubsub::PubSubRecord;
use crate::resharder::Resharder;
use crate::server::{self, NodeView, PORT, Settings, Shared, ip, new_ip};
use crate::setup::{Console, client_host, draw_links, split_arguments};
use crate::streams::StreamRecord;
use cluster::{NodeId, Topology};
use machine::{Address, Instant, Signal, Span};
use sim::local_client::{encode, request, show};
use sim::{HostId, World};
use std::cell::{Cell, Ref, RefCell};
use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use wire::value::Value;

/// The state of a server's process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Health {
    Running,
    Paused,
    Dead,
}

/// A server, its process and its host.
pub(crate) struct Server {
    pub(crate) host: HostId,
    pub(crate) node: Address,
    pub(crate) bus: Address,
    pub(crate) view: Rc<RefCell<NodeView>>,
    pub(crate) health: Health,
    console: Console,
    /// A second connection, which asks for INFO all the time.
    info_console: Console,
    /// The lossless directives with which it starts.
    pub(crate) directives: Rc<RefCell<Directives>>,
    pub(crate) occupant: Option<Occupant>,
}

/// The size, latencies and settings of a deployment.
#[derive(Clone, Debug)]
pub(crate) struct DeploymentSpec {
    pub(crate) primaries: usize,
    /// Of each primary.
    pub(crate) replicas: usize,
    /// The first so many primaries have one more.
    pub(crate) spare: usize,
    /// So many more servers join later: the first as an empty primary, the others as its replicas.
    pub(crate) joiners: usize,
    pub(crate) clients: usize,
    /// The longest latency of a link between hosts.
    pub(crate) latency: Span,
    /// Maximum delay of a message within a process.
    pub(crate) message_delay: Span,
    /// Maximum pause of a client between two writes.
    pub(crate) think_time: Span,
    /// Clients also read each other's counters and send WAITAOF.
    pub(crate) reads: bool,
    pub(crate) settings: Settings,
    pub(crate) lossless: Option<Spec>,
    /// In a scripted run, the three witnesses of a lossless cluster.
    pub(crate) witnesses: Vec<usize>,
}

/// The deployment of a scenario that sets nothing.
impl Default for DeploymentSpec {
    fn default() -> Self {
        DeploymentSpec {
            primaries: 3,
            replicas: 1,
            spare: 0,
            joiners: 0,
            clients: 2,
            latency: Span::micros(500),
            message_delay: Span::micros(50),
            think_time: Span::millis(50),
            reads: false,
            lossless: None,
            witnesses: Vec::new(),
            settings: Settings {
                node_timeout: 2000,
                backlog: 1 << 20,
                validity: 10,
                ..Settings::default()
            },
        }
    }
}

impl DeploymentSpec {
    /// How many servers form the cluster, without the joiners.
    pub(crate) fn founders(&self) -> usize {
        self.primaries * (1 + self.replicas) + self.spare
    }
}

/// Servers and clients in a [`World`], with their invariant checkers.
pub(crate) struct Deployment {
    pub(crate) world: World,
    pub(crate) shape: DeploymentSpec,
    pub(crate) servers: Vec<Server>,
    pub(crate) clients: Vec<HostId>,
    /// How many clients have counters: one a host, and those behind proxies.
    pub(crate) counters: usize,
    pub(crate) journal: Rc<RefCell<Journal>>,
    pub(crate) invariants: Invariants,
    /// The resharding tool, if enabled.
    pub(crate) resharder: Option<Resharder>,
    /// The record of the pub/sub and caching clients, if enabled.
    pub(crate) record: Option<Rc<RefCell<PubSubRecord>>>,
    /// One record per stream, if stream clients are enabled.
    pub(crate) streams: Vec<Rc<RefCell<StreamRecord>>>,
    /// The clients and the operator of lossless mode, if enabled.
    pub(crate) lossless: Option<Lossless>,
    checks: Checks,
    /// When it was formed: the zero of scenarios.
    pub(crate) formed: u64,
    /// How many servers have joined the cluster.
    members: usize,
    /// A fault has sent CLUSTER FAILOVER TAKEOVER.
    pub(crate) has_had_takeover: bool,
}

/// The schedule and result of the invariant checks.
#[derive(Default)]
struct Checks {
    /// Counts control plane messages that may change what a node serves.
    changes: Rc<Cell<u64>>,
    checked_changes: u64,
    /// The server whose reply [`Deployment::request`] waits for.
    asking: Option<usize>,
    next_watch: u64,
    violation: Option<String>,
}

/// An error describes the failure that ends the run.
pub(crate) type Outcome<T> = Result<T, String>;

/// How often the servers are asked for INFO.
const INFO_INTERVAL: Span = Span::millis(200);

impl Deployment {
    /// Empty servers that do not know one another.
    pub(crate) fn new(seed: u64, shape: DeploymentSpec) -> Self {
        let mut world = World::for_random_run(seed);
        world.set_message_delay(1_000, shape.message_delay.0);
        let changes = Rc::new(Cell::new(0));
        let count = shape.founders();
        let start = |number| Server::new(&mut world, &shape, number, changes.clone());
        let servers = (0..count + shape.joiners).map(start).collect();
        let clients = (0..shape.clients).map(|number| client_host(&mut world, number)).collect();
        let mut deployment = Deployment {
            servers,
            clients,
            counters: shape.clients,
            journal: Rc::default(),
            invariants: Invariants::default(),
            resharder: None,
            record: None,
            streams: Vec::new(),
            lossless: None,
            checks: Checks { changes, ..Checks::default() },
            formed: 0,
            members: count,
            has_had_takeover: false,
            world,
            shape,
        };
        let hosts = deployment.hosts();
        draw_links(&mut deployment.world, &hosts, deployment.shape.latency.0.max(60_000));
        deployment.start_lossless();
        deployment
    }

    /// Makes a cluster of the servers as `holdfast cluster create` does, and lets clients write.
    pub(crate) fn form(&mut self) -> Outcome<()> {
        if self.shape.settings.standalone {
            self.wait("all serve", Span::secs(5), Self::is_healthy)?;
        } else {
            self.join()?;
            self.adopt_with_witnesses()?;
        }
        self.formed = self.world.time();
        let workload = Workload {
            rest: self.shape.think_time,
            reads: if self.shape.reads { self.clients.len() } else { 0 },
            disks: self.shape.reads.then_some(self.shape.replicas),
            journal: Rc::clone(&self.journal),
            views: self.servers.iter().map(|server| Rc::clone(&server.view)).collect(),
        };
        for (number, host) in self.clients.iter().enumerate() {
            let workload = workload.clone();
            self.world
                .start(*host, move |seed| Box::new(CounterClient::new(number, seed, &workload)));
        }
        Ok(())
    }

    fn join(&mut self) -> Outcome<()> {
        let (primaries, count) = (self.shape.primaries, self.members);
        let share = |n: usize| (16384.0 * n as f64 / primaries as f64).round() as u32;
        self.wait("all began", Span::secs(5), |d| {
            d.servers.iter().all(|server| server.view.borrow().topology.is_some())
        })?;
        for n in 0..primaries {
            let (first, last) = (share(n), share(n + 1) - 1);
            self.expect_ok(n, &format!("CLUSTER ADDSLOTSRANGE {first} {last}"))?;
            self.expect_ok(n, &format!("CLUSTER SET-CONFIG-EPOCH {}", n + 1))?;
        }
        self.meet(1..count)?;
        (primaries..count).try_for_each(|n| self.replicate(n, n % primaries))?;
        self.wait("the cluster is formed", Span::secs(30), Self::is_healthy).map(|_| ())
    }

    /// Adds the servers that have not joined yet, as `holdfast cluster add-node` does.
    pub(crate) fn add_shard(&mut self) -> Outcome<()> {
        let (first, count) = (self.members, self.servers.len());
        self.members = count;
        self.meet(first..count)?;
        (first + 1..count).try_for_each(|n| self.replicate(n, first))?;
        self.wait("the new shard has joined", Span::secs(30), Self::is_healthy).map(|_| ())
    }

    fn meet(&mut self, servers: Range<usize>) -> Outcome<()> {
        let count = servers.end;
        for n in servers {
            self.expect_ok(0, &format!("CLUSTER MEET {} {PORT}", ip(n)))?;
        }
        let knows_all = |server: &Server| {
            server.view.borrow().topology.as_ref().is_some_and(|t| {
                t.nodes.len() == count && t.nodes.iter().all(|n| !n.handshake && n.linked)
            })
        };
        self.wait("all know all", Span::secs(30), |d| d.servers[..count].iter().all(knows_all))?;
        Ok(())
    }

    fn replicate(&mut self, replica: usize, primary: usize) -> Outcome<()> {
        self.expect_ok(replica, &format!("CLUSTER REPLICATE {}", self.name(primary)))
    }

    /// Sends a command and fails unless the reply is OK.
    pub(crate) fn expect_ok(&mut self, server: usize, words: &str) -> Outcome<()> {
        let reply = show(&self.expect_reply(server, words)?);
        if reply == "OK" { Ok(()) } else { Err(format!("{words} at {server}: {reply}")) }
    }

    /// Sends a command and fails on an error reply or a timeout.
    pub(crate) fn expect_reply(&mut self, server: usize, words: &str) -> Outcome<Value> {
        match self.request(server, words) {
            Some(error @ Value::Error(_)) => Err(format!("{words} at {server}: {}", show(&error))),
            reply => reply.ok_or_else(|| format!("{words} at {server}: no answer")),
        }
    }

    /// Sends a command without waiting for the reply.
    pub(crate) fn send(&mut self, server: usize, words: &str) {
        self.servers[server].console.send(&mut self.world, encode(&split_arguments(words)));
    }

    /// The oldest reply to [`Deployment::send`] that has not been taken.
    pub(crate) fn take_reply(&mut self, server: usize) -> Option<Value> {
        self.servers[server].console.take_reply()
    }

    /// Sends a command over loopback. Returns `None` if no reply arrives within five seconds.
    pub(crate) fn request(&mut self, server: usize, words: &str) -> Option<Value> {
        let console = self.servers[server].console.clone();
        self.until(Span::secs(5), |_| console.connection().is_some()).ok()?;
        let connection = console.connection()?;
        console.discard_replies();
        self.send(server, words);
        let is_over =
            |_: &Deployment| console.has_reply() || console.connection() != Some(connection);
        self.checks.asking = Some(server);
        let waited = self.until(Span::secs(5), is_over);
        self.checks.asking = None;
        waited.ok()?;
        let reply = console.take_reply();
        if reply.is_none() {
            console.hang_up(&mut self.world);
        }
        reply
    }
}

impl Server {
    fn new(
        world: &mut World,
        shape: &DeploymentSpec,
        number: usize,
        changes: Rc<Cell<u64>>,
    ) -> Self {
        let host = world.host(&format!("s{number}"), ip(number));
        let view = Rc::<RefCell<NodeView>>::default();
        view.borrow_mut().share = shape.settings.standalone.then_some((number, shape.primaries));
        let directives = match &shape.lossless {
            Some(spec) => spec.directives(number),
            None if shape.witnesses.is_empty() => Directives::default(),
            None => Directives::new(&shape.settings.aof),
        };
        let directives = Rc::new(RefCell::new(directives));
        let shared = Shared { directives: directives.clone(), view: view.clone(), changes };
        let has_keeper = shape.lossless.is_some() || !shape.witnesses.is_empty();
        let [node, bus] = server::start(world, host, number, &shape.settings, has_keeper, shared);
        let [console, info_console] = [(); 2].map(|()| Console::start(world, host, PORT));
        let (health, occupant) = (Health::Running, None);
        Server { host, node, bus, view, health, console, info_console, directives, occupant }
    }

    /// Whether a write to `slot` would run here at this time.
    pub(crate) fn writes(&self, slot: u16, at: u64) -> bool {
        self.health == Health::Running && self.view.borrow().writes(slot, at)
    }
}

/// Advancing time while checking invariants.
impl Deployment {
    /// Lets time pass.
    pub(crate) fn run(&mut self, span: Span) -> Outcome<()> {
        self.until(span, |_| false).map(|_| ())
    }

    /// Advances time until a condition holds, for at most `bound`. Returns whether it holds.
    pub(crate) fn until(
        &mut self,
        bound: Span,
        fits: impl Fn(&Deployment) -> bool,
    ) -> Outcome<bool> {
        let end = self.world.time() + bound.0;
        while !fits(self) {
            if self.world.time() >= end {
                return Ok(false);
            }
            self.step(end)?;
        }
        Ok(true)
    }

    /// Like `until`, but a timeout is a failure. Returns the elapsed time.
    pub(crate) fn wait(
        &mut self,
        what: &str,
        bound: Span,
        fits: impl Fn(&Deployment) -> bool,
    ) -> Outcome<Span> {
        let begun = self.world.time();
        if self.until(bound, fits)? {
            Ok(Span(self.world.time() - begun))
        } else {
            Err(format!("not within {} ms: {what}", bound.as_millis()))
        }
    }

    /// The next thing happens, if it is due before `end`. Once an invariant is broken, every step
    /// fails: a caller that tolerates a failed command cannot hide it.
    fn step(&mut self, end: u64) -> Outcome<()> {
        if self.checks.violation.is_none() {
            self.checks.violation = self.checked_step(end).err();
        }
        self.checks.violation.clone().map_or(Ok(()), Err)
    }

    fn checked_step(&mut self, end: u64) -> Outcome<()> {
        if self.world.time() >= self.checks.next_watch {
            self.checks.next_watch = self.world.time() + INFO_INTERVAL.0;
            self.poll_info()?;
        }
        let limit = end.min(self.checks.next_watch);
        let left = Span(limit.saturating_sub(self.world.time()));
        let mut steps = 0;
        let asked = self.checks.asking.map(|server| &self.servers[server].console);
        let tool = self.resharder.as_ref();
        let answered =
            || tool.is_some_and(Resharder::is_answered) || asked.is_some_and(Console::has_reply);
        // Batch steps until a node's view changes, a write is acknowledged or a line is logged:
        // there is nothing to check in between.
        let changes = self.checks.changes.get();
        let logged = self.world.transcript().len();
        let ack = self.journal.borrow().acks.len();
        let happened = self.world.run_until(left, |world| {
            steps += 1;
            let acknowledged = self.journal.borrow().acks.len() != ack;
            let has_news =
                self.checks.changes.get() != changes || world.transcript().len() != logged;
            has_news || acknowledged || steps > 256 || answered()
        });
        if !happened {
            self.world.run_for(Span(limit.saturating_sub(self.world.time())));
        }
        if self.checks.checked_changes != self.checks.changes.get() {
            self.checks.checked_changes = self.checks.changes.get();
            self.invariants.check_views(self.world.time(), &self.servers)?;
        }
        self.invariants.check_journal(&self.journal.borrow())?;
        if let Some(record) = &self.record {
            let record = &mut record.borrow_mut();
            self.invariants.check_pushes(self.world.time(), &self.servers, record)?;
        }
        if let Some(mut resharder) = self.resharder.take() {
            resharder.poll(self);
            self.resharder = Some(resharder);
        }
        Ok(())
    }

    /// Stops polling the servers with INFO.
    pub(crate) fn stop_polling(&mut self) {
        self.checks.next_watch = u64::MAX;
    }

    /// Checks the last INFO replies and polls all servers again.
    fn poll_info(&mut self) -> Outcome<()> {
        for number in 0..self.servers.len() {
            let server = &self.servers[number];
            while let Some(reply) = server.info_console.take_reply() {
                self.invariants.offsets.on_info(number, &show(&reply))?;
            }
            if server.info_console.is_idle() {
                server.info_console.send(&mut self.world, request("INFO server replication"));
            }
            let ended = |machine| self.world.exit_status(machine).is_some();
            if server.health == Health::Running && (ended(server.node) || ended(server.bus)) {
                return Err(format!("server {number} ended by itself"));
            }
        }
        self.lossless.as_mut().map_or(Ok(()), |lossless| lossless.poll(&mut self.world))
    }
}

/// Inspection.
impl Deployment {
    /// Returns the server that accepts writes to a slot.
    pub(crate) fn writer(&self, slot: u16) -> Option<usize> {
        let time = self.world.time();
        self.servers.iter().position(|server| server.writes(slot, time))
    }

    /// Like `writer`, but a slot without one is a failure.
    pub(crate) fn expect_writer(&self, slot: u16) -> Outcome<usize> {
        self.writer(slot).ok_or_else(|| format!("slot {slot} has no writer"))
    }

    pub(crate) fn view(&self, server: usize) -> Ref<'_, NodeView> {
        self.servers[server].view.borrow()
    }

    /// A server's node ID as text; empty before it has one.
    pub(crate) fn name(&self, server: usize) -> String {
        self.view(server).id().map(|id| id.to_string()).unwrap_or_default()
    }

    /// The server that has this node ID.
    pub(crate) fn server_with(&self, id: NodeId) -> Option<usize> {
        (0..self.servers.len()).find(|server| self.view(*server).id() == Some(id))
    }

    /// The primary of a replica. Otherwise, or if that is unknown, the server itself.
    pub(crate) fn primary_of(&self, server: usize) -> usize {
        self.view(server).primary().and_then(|id| self.server_with(id)).unwrap_or(server)
    }

    /// Some slot of each shard, as the cluster was formed.
    pub(crate) fn shards(&self) -> Vec<u16> {
        let share = |n: usize| 16384 * n / self.shape.primaries + 1;
        (0..self.shape.primaries).map(|n| share(n) as u16).collect()
    }

    /// Whether all nodes report `cluster_state:ok`, each shard has a writable primary, and every
    /// other node replicates from one over a live link. Replicas may have migrated.
    pub(crate) fn is_healthy(&self) -> bool {
        if self.lossless.as_ref().is_some_and(|lossless| lossless.check_steady().is_err()) {
            return false;
        }
        let ok = |(number, server): (usize, &Server)| {
            let view = server.view.borrow();
            let well = |t: &Arc<Topology>| t.ok && t.nodes.iter().all(|n| !n.fail);
            server.health == Health::Running
                && match view.share {
                    Some(_) => self.invariants.offsets.offset(number).is_some(),
                    None => view.topology.as_ref().is_some_and(well),
                }
        };
        let writers: Option<BTreeSet<usize>> =
            self.shards().into_iter().map(|slot| self.writer(slot)).collect();
        let Some(mut writers) = writers else { return false };
        writers.extend(self.added_primary());
        writers.extend(self.split_primaries());
        let ids: BTreeSet<_> = writers.iter().map(|n| self.view(*n).id()).collect();
        let placed = |(number, server): (usize, &Server)| {
            let primary = server.view.borrow().primary();
            let follows = primary.is_some() && ids.contains(&primary);
            writers.contains(&number) || follows && self.invariants.offsets.is_linked(number)
        };
        let members = || self.servers[..self.members].iter().enumerate();
        members().all(ok) && members().all(placed)
    }

    /// After CLUSTER FAILOVER TAKEOVER, the writers that share their shard ID with no other. The
    /// old primary remains one if it has slots that the replica did not know of.
    fn split_primaries(&self) -> Vec<usize> {
        if !self.has_had_takeover {
            return Vec::new();
        }
        let shard = |server: &Server| {
            let view = server.view.borrow();
            let slot = view.topology.as_ref()?.shard_slots().iter().next()?;
            let shard = view.topology.as_ref()?.me().shard;
            server.writes(slot, self.world.time()).then_some(shard)
        };
        let shards = Vec::from_iter(self.servers.iter().map(shard));
        let is_alone = |own| shards.iter().filter(|shard| **shard == own).count() == 1;
        (0..shards.len()).filter(|n| shards[*n].is_some() && is_alone(shards[*n])).collect()
    }

    /// The primary of the shard that was added, if that shard exists and has a lease. It need not
    /// own a slot.
    pub(crate) fn added_primary(&self) -> Option<usize> {
        let (now, original) = (Instant(self.world.time()), self.shards());
        let is_added = |server: &Server| {
            let view = server.view.borrow();
            server.health == Health::Running
                && view.lease.allows(now)
                && view.primary().is_none()
                && !original.iter().any(|slot| view.owns(*slot))
        };
        let grown = self.shape.joiners > 0 && self.members == self.servers.len();
        self.servers.iter().position(|server| grown && is_added(server))
    }

    /// Returns the replicas of a server.
    pub(crate) fn replicas(&self, of: usize) -> Vec<usize> {
        let id = self.view(of).id();
        let follows = |n: &usize| id.is_some() && self.view(*n).primary() == id;
        (0..self.servers.len()).filter(follows).collect()
    }
}

/// Fault injection.
impl Deployment {
    fn mark_dead(&mut self, number: usize) -> &Server {
        self.servers[number].health = Health::Dead;
        self.invariants.offsets.on_exit(number);
        &self.servers[number]
    }

    /// Kills a process, as by SIGKILL.
    pub(crate) fn kill(&mut self, number: usize) {
        let &Server { node, bus, .. } = self.mark_dead(number);
        self.world.kill(node);
        self.world.kill(bus);
    }

    /// Starts a process again.
    pub(crate) fn restart(&mut self, number: usize) {
        self.end_displacement(number);
        let server = &mut self.servers[number];
        if server.health != Health::Dead {
            return;
        }
        server.health = Health::Running;
        // Unread replies belong to the previous process.
        server.info_console.discard_replies();
        self.invariants.offsets.on_exit(number);
        server.directives.borrow_mut().read_settings_file(&self.world, server.host);
        if let Some(lossless) = &mut self.lossless {
            lossless.before_restart(&mut self.world, number);
        }
        self.world.restart(server.node);
        self.world.restart(server.bus);
    }

    /// Kills a process, and starts it again on a full disk.
    pub(crate) fn restart_on_full_disk(&mut self, number: usize) {
        self.kill(number);
        self.world.fill_disk(self.servers[number].host, true);
        self.restart(number);
    }

    /// Removes the RDB file and the AOF of a dead server.
    pub(crate) fn lose_data(&mut self, number: usize) {
        let host = self.servers[number].host;
        self.world.remove_file(host, "dump.rdb");
        if self.shape.settings.aof.on {
            self.world.remove_directory(host, &self.shape.settings.aof.dirname);
        }
        if let Some(lossless) = &mut self.lossless {
            lossless.on_files_lost(number);
        }
    }

    /// Gives the host of a dead server another address.
    pub(crate) fn relocate(&mut self, number: usize) {
        self.world.set_address(self.servers[number].host, new_ip(number));
        self.journal.borrow_mut().moved.insert(number);
    }

    /// Cuts a host's power.
    pub(crate) fn crash(&mut self, number: usize) {
        let host = self.mark_dead(number).host;
        if self.world.is_up(host) {
            self.world.crash(host);
        }
    }

    /// Asks a process to end, as by SIGTERM, and waits for that.
    pub(crate) fn terminate(&mut self, number: usize) -> Outcome<()> {
        let node = self.mark_dead(number).node;
        self.world.signal(node, Signal::Terminate);
        self.wait("it ends when asked to", Span::secs(30), |d| !d.world.is_alive(node)).map(|_| ())
    }

    /// Stops a process with SHUTDOWN SAVE, and waits for its exit.
    pub(crate) fn shut_down(&mut self, number: usize) -> Outcome<()> {
        let node = self.mark_dead(number).node;
        self.send(number, "SHUTDOWN SAVE");
        self.wait("it shuts down", Span::secs(30), |d| !d.world.is_alive(node)).map(|_| ())
    }

    /// Gives the host power again, and starts what ran on it.
    pub(crate) fn power_on(&mut self, number: usize) {
        self.world.power_on(self.servers[number].host);
        let Server { console, info_console, .. } = &self.servers[number];
        let tool = self.resharder.as_ref().map(|tool| tool.console(number));
        for console in [console, info_console].into_iter().chain(tool) {
            console.restart(&mut self.world);
        }
        self.restart(number);
    }

    /// Stops a process where it is, as by SIGSTOP.
    pub(crate) fn pause(&mut self, number: usize) {
        let server = &mut self.servers[number];
        server.health = Health::Paused;
        self.world.pause(server.node);
        self.world.pause(server.bus);
    }

    /// Resumes a paused process.
    pub(crate) fn resume(&mut self, number: usize) {
        let server = &mut self.servers[number];
        if server.health == Health::Paused {
            server.health = Health::Running;
            // It may accept writes again without any control plane message.
            self.checks.changes.set(self.checks.changes.get() + 1);
            self.world.resume(server.node);
            self.world.resume(server.bus);
        }
    }

    /// Partitions `side` from all other hosts.
    pub(crate) fn partition(&mut self, side: &[HostId]) {
        let hosts = self.hosts();
        separate(&mut self.world, side, &hosts, World::cut);
    }

    /// All hosts.
    pub(crate) fn hosts(&self) -> Vec<HostId> {
        self.servers.iter().map(|server| server.host).chain(self.clients.clone()).collect()
    }
}
