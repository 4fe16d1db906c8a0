//! A simulated server: the real node and control plane, with an observer on their messages.

use crate::counter_client::{TAGS, slot_of};
use crate::coverage::ObservedCluster;
use crate::lossless::Directives;
use crate::setup::{load_settings, new_node};
use cluster::NodeId;
use cluster::message::ToNode;
use cluster::topology::{Lease, Topology};
use config::{Admission, Aof, Config, Repl};
use machine::{Address, ConnId, Event, Instant, Machine, Now, Out, Parsed, Parser};
use node::{LeaseKeeper, Node};
use sim::{HostId, World};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::rc::Rc;
use std::sync::Arc;
use wire::slot::SLOTS;

/// Clients' port of every server.
pub(crate) const PORT: u16 = 7000;

/// The cluster view and lease that a node last received from its control plane.
#[derive(Default)]
pub(crate) struct NodeView {
    pub(crate) topology: Option<Arc<Topology>>,
    pub(crate) lease: Lease,
    /// The end of its lease from the witnesses, if it needs one.
    external_lease_end: Option<Instant>,
    /// The epoch of its claim when it last had one, in this life or an earlier one.
    epoch: u64,
    /// For a standalone server: its index and the number of servers that clients shard over.
    pub(crate) share: Option<(usize, usize)>,
    /// How often the server has started.
    pub(crate) starts: u32,
    /// It takes part in an atomic slot migration, or has markers of one.
    pub(crate) has_slot_jobs: bool,
    /// The slots of counters that it does not serve because of that.
    closed: Vec<u16>,
    /// The epoch in which each slot was closed, until it is served again.
    closed_in: BTreeMap<u16, u64>,
}

impl NodeView {
    /// Whether a write to `slot` would run at this time.
    pub(crate) fn writes(&self, slot: u16, at: u64) -> bool {
        let allowed = self.topology.as_ref().is_some_and(|topology| topology.ok)
            && self.lease.allows(Instant(at))
            && self.external_lease_end.is_none_or(|until| Instant(at) < until);
        self.owns(slot) && !self.closed.contains(&slot) && (allowed || self.share.is_some())
    }

    /// Whether the node takes itself or its primary for the owner of `slot`.
    pub(crate) fn copies(&self, slot: u16) -> bool {
        let is_of_primary = |topology: &Arc<Topology>| {
            topology.owner(slot).is_some_and(|owner| Some(owner.id) == topology.me().primary)
        };
        self.owns(slot) || self.topology.as_ref().is_some_and(is_of_primary)
    }

    /// Whether the node takes itself for the owner of `slot`.
    pub(crate) fn owns(&self, slot: u16) -> bool {
        if let Some((part, parts)) = self.share {
            return usize::from(slot) * parts / SLOTS == part;
        }
        let owner = |t: &Arc<Topology>| t.is_mine(slot) && t.me().primary.is_none();
        self.topology.as_ref().is_some_and(owner)
    }

    /// Whether `slot` is migrating to another node.
    pub(crate) fn is_migrating(&self, slot: u16) -> bool {
        self.migration_target(slot).is_some() || self.closed.contains(&slot)
    }

    /// The node to which `slot` is migrating key by key.
    pub(crate) fn migration_target(&self, slot: u16) -> Option<NodeId> {
        self.topology.as_ref()?.moving.as_ref()?.to.get(&slot).copied()
    }

    /// Whether this node is importing `slot`.
    pub(crate) fn imports(&self, slot: u16) -> bool {
        let moving = self.topology.as_ref().and_then(|topology| topology.moving.as_ref());
        moving.is_some_and(|moving| moving.from.contains_key(&slot))
    }

    /// Whether a new topology leaves slot ownership and serving state unchanged.
    fn is_shown(&self, new: &Arc<Topology>) -> bool {
        let serving = |t: &Topology| (t.ok, t.recovering, t.me().primary, t.me().config_epoch);
        let same = |old: &Arc<Topology>| {
            Arc::ptr_eq(&old.owners, &new.owners)
                && serving(old) == serving(new)
                && old.moving == new.moving
        };
        self.topology.as_ref().is_some_and(same)
    }

    /// The epoch of the node's own claim.
    pub(crate) fn epoch(&self) -> u64 {
        self.epoch
    }

    /// The last epoch in which the node can have served `slot`.
    pub(crate) fn epoch_for(&self, slot: u16) -> u64 {
        self.closed_in.get(&slot).copied().unwrap_or(self.epoch)
    }

    /// The node ID.
    pub(crate) fn id(&self) -> Option<NodeId> {
        Some(self.topology.as_ref()?.me().id)
    }

    /// The node's primary, if it is a replica.
    pub(crate) fn primary(&self) -> Option<NodeId> {
        self.topology.as_ref()?.me().primary
    }
}

/// How servers are set up.
#[derive(Clone, Default, Debug)]
pub(crate) struct Settings {
    pub(crate) node_timeout: u64,
    pub(crate) save: String,
    pub(crate) full_coverage: bool,
    pub(crate) backlog: u64,
    /// `cluster-replica-validity-factor`.
    pub(crate) validity: u64,
    pub(crate) tuning: Tuning,
    pub(crate) aof: Aof,
    /// Cluster mode is off, and clients shard the keys themselves.
    pub(crate) standalone: bool,
    /// By server, directives that override these settings.
    pub(crate) overrides: Vec<Vec<(&'static str, String)>>,
}

/// The `cluster-*` directives that most deployments leave alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tuning {
    pub(crate) replica_no_failover: bool,
    pub(crate) fast_failover: bool,
    pub(crate) allow_replica_migration: bool,
    pub(crate) migration_barrier: u64,
    pub(crate) allow_reads_when_down: bool,
}

impl Default for Tuning {
    fn default() -> Self {
        let defaults = config::cluster::Cluster::default();
        Tuning {
            replica_no_failover: defaults.replica_no_failover,
            fast_failover: defaults.fast_failover,
            allow_replica_migration: defaults.allow_replica_migration,
            migration_barrier: defaults.migration_barrier,
            allow_reads_when_down: defaults.allow_reads_when_down,
        }
    }
}

impl Settings {
    fn config(&self, overrides: &[(&'static str, String)], lossless: &Directives) -> Config {
        let mut config = self.plain_config();
        for (name, value) in overrides.iter().chain(lossless.lines()) {
            config.apply(name, &[value]).expect("a valid directive");
        }
        config
    }

    fn plain_config(&self) -> Config {
        Config {
            // Whatever address its host has.
            bind: String::from("0.0.0.0"),
            port: PORT,
            save: self.save.clone(),
            aof: self.aof.clone(),
            cluster: config::cluster::Cluster {
                enabled: !self.standalone,
                node_timeout: self.node_timeout,
                require_full_coverage: self.full_coverage,
                replica_validity_factor: self.validity,
                replica_no_failover: self.tuning.replica_no_failover,
                fast_failover: self.tuning.fast_failover,
                allow_replica_migration: self.tuning.allow_replica_migration,
                migration_barrier: self.tuning.migration_barrier,
                allow_reads_when_down: self.tuning.allow_reads_when_down,
                ..config::cluster::Cluster::default()
            },
            repl_backlog_size: self.backlog,
            // As `up` has it.
            repl: Repl { diskless_delay: 0, ..Repl::default() },
            // Clients are on other hosts, and nobody has a password.
            admission: Admission { protected_mode: false, ..Admission::default() },
            ..Config::default()
        }
    }
}

/// What the process of a server shares with the simulation.
#[derive(Clone, Default)]
pub(crate) struct Shared {
    /// The lossless directives with which it starts.
    pub(crate) directives: Rc<RefCell<Directives>>,
    pub(crate) view: Rc<RefCell<NodeView>>,
    /// Counts the changes of all views.
    pub(crate) changes: Rc<Cell<u64>>,
}

/// Starts the data plane and the control plane of a server, and returns their addresses.
pub(crate) fn start(
    world: &mut World,
    host: HostId,
    number: usize,
    settings: &Settings,
    has_keeper: bool,
    shared: Shared,
) -> [Address; 2] {
    let [node, bus, keeper] = [0, 1, 2].map(|offset| Address(world.next_address().0 + offset));
    let Shared { directives, view, changes } = shared;
    let own = settings.overrides.get(number).cloned().unwrap_or_default();
    let is_standalone = settings.standalone;
    let settings = Settings { overrides: Vec::new(), ..settings.clone() };
    let saved = Rc::clone(&directives);
    let config = Rc::new(move || settings.config(&own, &directives.borrow()));
    let node_config = Rc::clone(&config);
    world.start(host, move |seed| {
        let mut config = node_config();
        let settings = load_settings(saved.borrow().settings_file.as_deref(), &mut config);
        let node = new_node(config, seed, bus, None).with_settings(settings);
        let node = if has_keeper { node.with_lease_keeper(keeper) } else { node };
        let NodeView { epoch, share, starts, .. } = view.take();
        view.replace(NodeView { epoch, share, starts: starts + 1, ..NodeView::default() });
        Box::new(ObservedNode { node, view: Rc::clone(&view), changes: Rc::clone(&changes) })
    });
    world.start(host, move |seed| {
        if is_standalone {
            return Box::new(NoControlPlane);
        }
        let config = config::cluster::control(&config());
        Box::new(ObservedCluster::new(cluster::Setup { config, seed, node }))
    });
    world.group_as_process(&[node, bus]);
    if has_keeper {
        world.start_companion(bus, |_| Box::new(LeaseKeeper::default()));
    }
    [node, bus]
}

/// A server's address. Only `--zones` has more than 250.
pub(crate) fn ip(number: usize) -> IpAddr {
    Ipv4Addr::new(10, (number / 250) as u8, 0, (number % 250) as u8 + 1).into()
}

/// The address of a server that has moved.
pub(crate) fn new_ip(number: usize) -> IpAddr {
    Ipv4Addr::new(10, 0, 2, number as u8 + 1).into()
}

/// Whose address this is, old or new.
pub(crate) fn server_at(ip: &str) -> Option<usize> {
    let number = ip.strip_prefix("10.0.0.").or_else(|| ip.strip_prefix("10.0.2."))?;
    number.parse::<usize>().ok()?.checked_sub(1)
}

/// A no-op in place of a standalone server's control plane.
struct NoControlPlane;

impl Machine for NoControlPlane {
    fn handle(&mut self, _: Now, _: Event<'_>, _: &mut Out) {}

    fn deadline(&self) -> Option<Instant> {
        None
    }
}

/// A node whose incoming messages are mirrored into a [`NodeView`].
struct ObservedNode {
    node: Node,
    view: Rc<RefCell<NodeView>>,
    changes: Rc<Cell<u64>>,
}

impl ObservedNode {
    fn observe(&self, now: Now) {
        let mut view = self.view.borrow_mut();
        let until = self.node.witness_lease_end();
        let was_lapsed = view.external_lease_end.is_some_and(|end| end <= now.mono);
        let is_back = std::mem::replace(&mut view.external_lease_end, until) != until && was_lapsed;
        self.changes.set(self.changes.get() + u64::from(is_back));
        if view.has_slot_jobs || self.node.has_slot_jobs() {
            let closed = (0..TAGS).map(slot_of).filter(|slot| self.node.is_slot_closed(*slot));
            let closed: Vec<u16> = closed.collect();
            self.changes.set(self.changes.get() + u64::from(closed != view.closed));
            let epoch = view.epoch;
            for slot in &closed {
                _ = view.closed_in.entry(*slot).or_insert(epoch);
            }
            (view.closed, view.has_slot_jobs) = (closed, self.node.has_slot_jobs());
        }
        let mut closed_in = std::mem::take(&mut view.closed_in);
        closed_in.retain(|slot, _| view.closed.contains(slot) || !view.owns(*slot));
        view.closed_in = closed_in;
    }
}

impl Machine for ObservedNode {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        if let Event::Message { message, .. } = &event
            && let Some(message) = message.downcast_ref::<ToNode>()
        {
            let mut view = self.view.borrow_mut();
            let mut news = true;
            match message {
                ToNode::Topology(topology) => {
                    news = !view.is_shown(topology);
                    if news {
                        view.epoch = topology.me().config_epoch;
                    }
                    view.topology = Some(Arc::clone(topology));
                }
                ToNode::Lease(lease) => view.lease = *lease,
                _ => {}
            }
            self.changes.set(self.changes.get() + u64::from(news));
        }
        self.node.handle(now, event, out);
        self.observe(now);
    }

    fn parser(&self) -> Option<Box<dyn Parser>> {
        self.node.parser()
    }

    fn receive_parsed(
        &mut self,
        now: Now,
        input: (ConnId, &[u8]),
        parsed: Parsed<'_>,
        out: &mut Out,
    ) {
        self.node.receive_parsed(now, input, parsed, out);
        self.observe(now);
    }

    fn deadline(&self) -> Option<Instant> {
        self.node.deadline()
    }
}
