//! Six servers, each a stub and a control plane on a host of its own.

use crate::checkers::{Checkers, PROBES};
use crate::stub::{Seen, Streams, Stub};
use cluster::message::ToCluster;
use cluster::topology::Topology;
use cluster::{Cluster, Config, Rule, Setup};
use machine::{Address, Span};
use sim::{HostId, World};
use std::cell::{Cell, RefCell};
use std::net::{IpAddr, Ipv4Addr};
use std::rc::Rc;
use std::sync::Arc;

pub(crate) const SECOND: Span = Span::secs(1);
/// `cluster-node-timeout` of all servers.
pub(crate) const TIMEOUT: u64 = 2000;
/// From the death of a primary to its successor's lease.
pub(crate) const BOUND: Span = Span::millis(TIMEOUT + 2500);

thread_local! {
    /// The rule that the current test has removed.
    pub(crate) static REMOVED: Cell<Option<Rule>> = const { Cell::new(None) };
}

pub(crate) struct Server {
    pub(crate) host: HostId,
    pub(crate) stub: Address,
    pub(crate) cluster: Address,
    pub(crate) seen: Rc<RefCell<Seen>>,
    pub(crate) alive: bool,
}

pub(crate) struct Rig {
    pub(crate) world: World,
    pub(crate) servers: Vec<Server>,
    pub(crate) streams: Streams,
    checkers: Checkers,
}

pub(crate) fn ip(index: usize) -> IpAddr {
    Ipv4Addr::new(10, 0, 0, index as u8 + 1).into()
}

pub(crate) fn config(node_timeout: u64) -> Config {
    Config { port: 7000, bus_port: 17000, node_timeout, ..Config::default() }
}

impl Rig {
    /// Six servers that have not met.
    pub(crate) fn apart(seed: u64) -> Self {
        Self::apart_with(seed, |_| {})
    }

    fn apart_with(seed: u64, configure: fn(&mut Config)) -> Self {
        let mut world = World::new(seed);
        let mut servers = Vec::new();
        let streams = Streams::default();
        for index in 0..6 {
            let host = world.host(&format!("s{index}"), ip(index));
            let seen = Rc::new(RefCell::new(Seen::default()));
            let (stub, cluster) = (Address(2 * index as u32), Address(2 * index as u32 + 1));
            let (shared, ends) = (seen.clone(), streams.clone());
            let first = world
                .start(host, move |_| Box::new(Stub::new(shared.clone(), ends.clone(), cluster)));
            let second = world.start(host, move |seed| {
                let mut config = config(TIMEOUT);
                configure(&mut config);
                Box::new(Cluster::new(Setup { config, seed, node: stub }).without(REMOVED.get()))
            });
            assert_eq!((first, second), (stub, cluster));
            servers.push(Server { host, stub, cluster, seen, alive: true });
        }
        Rig { world, servers, streams, checkers: Checkers::default() }
    }

    /// Three primaries, each with a replica: server 3 of 0, 4 of 1, 5 of 2.
    pub(crate) fn formed(seed: u64) -> Self {
        Self::formed_with(seed, |_| {})
    }

    /// The same, with other settings.
    pub(crate) fn formed_with(seed: u64, configure: fn(&mut Config)) -> Self {
        let mut rig = Self::apart_with(seed, configure);
        rig.wait("all nodes started", Span::secs(5), |rig| {
            rig.servers.iter().all(|s| s.seen.borrow().topology.is_some())
        });
        for index in 0..6 {
            rig.command(index, &["SET-CONFIG-EPOCH", &format!("{}", index + 1)]);
        }
        for (index, from, to) in [(0, "0", "5460"), (1, "5461", "10922"), (2, "10923", "16383")] {
            rig.command(index, &["ADDSLOTSRANGE", from, to]);
        }
        rig.run(Span::millis(200));
        for index in 1..6 {
            rig.command(0, &["MEET", &ip(index).to_string(), "7000"]);
        }
        rig.wait("all nodes have met", Span::secs(20), |rig| {
            (0..6).all(|index| rig.has_met(index, 6))
        });
        for index in 3..6 {
            let id = rig.id(index - 3);
            rig.command(index, &["REPLICATE", &id]);
        }
        rig.wait("formed", Span::secs(20), |rig| rig.is_settled());
        for server in &rig.servers {
            let seen = server.seen.borrow();
            assert!(seen.replies.iter().all(|r| r == "+OK\r\n"), "{:?}", seen.replies);
        }
        rig
    }

    /// A formed cluster whose claims are acknowledged.
    pub(crate) fn running(seed: u64) -> Self {
        let mut rig = Self::formed(seed);
        rig.run(SECOND);
        rig
    }

    /// Server 4 leaves server 1 for server 0, which then has two replicas.
    pub(crate) fn with_two_replicas(mut self) -> Self {
        let id = self.id(0);
        self.command(4, &["REPLICATE", &id]);
        self.wait("it is a replica", Span::secs(5), |rig| {
            (0..6).all(|index| {
                let nodes = &rig.topology(index).nodes;
                nodes.iter().filter(|n| n.primary.is_some_and(|p| p.to_string() == id)).count() == 2
            })
        });
        self
    }

    /// Sends a message to a control plane as its data plane would.
    pub(crate) fn send(&mut self, index: usize, message: ToCluster) {
        self.servers[index].seen.borrow_mut().outbox.push(message);
    }

    /// CONFIG SET cluster-node-timeout.
    pub(crate) fn set_timeout(&mut self, index: usize, timeout: u64) {
        self.send(index, ToCluster::Settings(Box::new(config(timeout))));
    }

    pub(crate) fn command(&mut self, index: usize, words: &[&str]) {
        let words = words.iter().map(|word| word.to_string()).collect();
        self.servers[index].seen.borrow_mut().commands.push_back(words);
    }

    /// The topology that a server's data plane has last received.
    pub(crate) fn topology(&self, index: usize) -> Arc<Topology> {
        self.servers[index].seen.borrow().topology.clone().expect("it has started")
    }

    pub(crate) fn id(&self, index: usize) -> String {
        self.topology(index).me().id.to_string()
    }

    /// Advances time, checking the invariants.
    pub(crate) fn run(&mut self, span: Span) {
        self.until(span, |_| false);
    }

    /// Advances time until a condition holds. Returns whether it did within the bound.
    pub(crate) fn until(&mut self, bound: Span, fits: impl Fn(&Rig) -> bool) -> bool {
        let end = self.world.time() + bound.0;
        while self.world.time() < end {
            self.world.step();
            let time = self.world.time();
            self.checkers.look(time, &self.servers);
            if fits(self) {
                return true;
            }
        }
        false
    }

    /// Like `until`, but panics on timeout. Returns the elapsed milliseconds.
    pub(crate) fn wait(&mut self, what: &str, bound: Span, fits: impl Fn(&Rig) -> bool) -> u64 {
        let start = self.world.time();
        if !self.until(bound, fits) {
            for entry in self.world.transcript().iter().rev().take(60).rev() {
                eprintln!("{entry}");
            }
            for (index, server) in self.servers.iter().enumerate() {
                let seen = server.seen.borrow();
                let Some(topology) = &seen.topology else { continue };
                eprintln!("s{index} ok {} lease {:?}", topology.ok, seen.lease);
            }
            panic!("timed out waiting for: {what}");
        }
        (self.world.time() - start) / 1_000_000
    }

    /// The server that may accept writes for this slot, if any.
    pub(crate) fn writer(&self, slot: u16) -> Option<usize> {
        let time = self.world.time();
        let writes = |server: &Server| server.alive && server.seen.borrow().writes(slot, time);
        self.servers.iter().position(writes)
    }

    /// Whether every live server reports the cluster as up and every shard accepts writes.
    pub(crate) fn is_settled(&self) -> bool {
        let ok = |server: &Server| {
            let seen = server.seen.borrow();
            !server.alive || seen.topology.as_ref().is_some_and(|t| t.ok)
        };
        self.servers.iter().all(ok) && PROBES.iter().all(|slot| self.writer(*slot).is_some())
    }

    /// Whether a server knows `count` nodes, itself included, and has a link to each.
    pub(crate) fn has_met(&self, index: usize, count: usize) -> bool {
        self.servers[index].seen.borrow().topology.as_ref().is_some_and(|topology| {
            let nodes = &topology.nodes;
            nodes.len() == count && nodes.iter().all(|node| !node.handshake && node.linked)
        })
    }

    pub(crate) fn is_replica(&self, index: usize) -> bool {
        let seen = self.servers[index].seen.borrow();
        seen.topology.as_ref().is_some_and(|t| t.me().primary.is_some())
    }

    pub(crate) fn logged(&self, index: usize, text: &str) -> usize {
        let host = format!("s{index}");
        let entries = self.world.transcript().iter();
        entries.filter(|e| e.host == host && e.text.contains(text)).count()
    }

    pub(crate) fn kill(&mut self, index: usize) {
        self.servers[index].alive = false;
        self.world.kill(self.servers[index].stub);
        self.world.kill(self.servers[index].cluster);
    }

    pub(crate) fn restart(&mut self, index: usize) {
        self.servers[index].alive = true;
        self.world.restart(self.servers[index].stub);
        self.world.restart(self.servers[index].cluster);
    }

    pub(crate) fn pause(&mut self, index: usize) {
        self.world.pause(self.servers[index].stub);
        self.world.pause(self.servers[index].cluster);
    }

    pub(crate) fn resume(&mut self, index: usize) {
        self.world.resume(self.servers[index].stub);
        self.world.resume(self.servers[index].cluster);
    }

    /// Partitions these servers from all others.
    pub(crate) fn cut(&mut self, side: &[usize]) {
        for &a in side {
            for b in (0..self.servers.len()).filter(|b| !side.contains(b)) {
                self.world.cut(self.servers[a].host, self.servers[b].host);
            }
        }
    }

    pub(crate) fn fill_disk(&mut self, index: usize, is_full: bool) {
        self.world.fill_disk(self.servers[index].host, is_full);
    }

    /// Cuts the power of a server's host, and starts the server again.
    pub(crate) fn crash(&mut self, index: usize) {
        self.world.crash(self.servers[index].host);
        self.world.power_on(self.servers[index].host);
        self.restart(index);
    }

    pub(crate) fn conf(&self, index: usize) -> String {
        let bytes = self.world.file(self.servers[index].host, "nodes.conf").unwrap_or_default();
        String::from_utf8_lossy(bytes).into_owned()
    }
}
