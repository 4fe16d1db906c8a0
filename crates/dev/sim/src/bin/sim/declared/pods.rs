//! The hosts, their addresses and DNS, as an orchestrator would manage them.

use super::client::{PodClient, Progress};
use super::exactly_once::{CountingClient, Observations, PROXY_HOST};
use super::libraries::LibraryClient;
use super::plan::Plan;
use super::search::{SearchClient, Searches};
use super::settings::{Ledger, SettingsClient};
use super::subscriber::NewsSubscriber;
use crate::client;
use crate::invariants::{COMPARE_OFTEN, History};
use crate::lossless::Persistence;
use crate::server::PORT;
use crate::setup::{Console, load_settings, new_node};
use config::Config;
use deployment::{Report, Shape};
use machine::{Address, Event, Instant, ListenOn, Machine, Now, Out};
use node::{Node, SharedSettings};
use sim::{HostId, SimRng, World};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::rc::Rc;

pub(super) const PROXY_PORT: u16 = 7100;
/// The most servers of a deployment.
pub(super) const MAX_SERVERS: usize = 9;

type Directives = Vec<(&'static str, String)>;

/// Two deployments of one name on one network. The second exists to take addresses of the first.
pub(super) struct Site {
    pub(super) world: World,
    pub(super) rng: SimRng,
    pub(super) plan: Plan,
    pub(super) sets: [Set; 2],
    /// Addresses that have been given up, the latest last.
    pub(super) released: Vec<IpAddr>,
    next_address: u16,
    /// When each of these hosts gets current answers from DNS.
    stale: Vec<(u64, HostId)>,
}

/// One deployment.
pub(super) struct Set {
    name: &'static str,
    /// `deployment-name`.
    pub(super) declared_name: String,
    pub(super) shape: Shape,
    pub(super) pods: Vec<Pod>,
    /// How many of them are declared.
    pub(super) count: usize,
    /// The deployment IDs that its servers have reported.
    pub(super) ids: BTreeSet<String>,
    /// The operator is recovering it from a lost majority.
    pub(super) is_recovering: bool,
    pub(super) history: Rc<RefCell<History>>,
    pub(super) progress: Rc<RefCell<Progress>>,
    pub(super) ledger: Rc<RefCell<Ledger>>,
    pub(super) observations: Rc<RefCell<Observations>>,
    pub(super) searches: Rc<RefCell<Searches>>,
}

impl Set {
    pub(super) fn is_founded(&self) -> bool {
        !self.ids.is_empty()
    }
}

/// A host with one server.
#[derive(Default)]
pub(super) struct Pod {
    pub(super) host: HostId,
    /// `None` while it has no address.
    pub(super) ip: Option<IpAddr>,
    /// The data plane, with which the other machines of the process end and start.
    pub(super) process: Option<Address>,
    clients: Vec<Address>,
    directives: Rc<RefCell<Directives>>,
    pub(super) command: Rc<RefCell<Option<Vec<String>>>>,
    /// The operator's connection to the server.
    pub(super) console: Option<Console>,
    /// The server has been given up, so nothing is promised to its clients.
    pub(super) is_given_up: Rc<Cell<bool>>,
    node: NodeCell,
    /// The settings file, which a server reads before its state machines start.
    saved_settings: Rc<RefCell<Option<Vec<u8>>>>,
}

/// The memory from which the default limits of a server follow.
const HOST_MEMORY: u64 = 8 << 30;

/// A running node, and the time of its last event.
type NodeCell = Rc<RefCell<Option<(Node, Option<Now>)>>>;

/// Lets the checks read a running node.
struct SharedNode(NodeCell);

impl Machine for SharedNode {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        if let Some((node, last)) = &mut *self.0.borrow_mut() {
            *last = Some(now);
            node.handle(now, event, out);
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.0.borrow().as_ref()?.0.deadline()
    }
}

impl Pod {
    pub(super) fn is_running(&self, world: &World) -> bool {
        self.process.is_some_and(|process| world.is_alive(process))
    }

    /// Applies `read` to the node, if that is running.
    pub(super) fn inspect<T>(
        &self,
        world: &World,
        read: impl FnOnce(&Node, Now) -> T,
    ) -> Option<T> {
        let node = self.node.borrow();
        let (node, now) = node.as_ref().filter(|_| self.is_running(world))?;
        Some(read(node, (*now)?))
    }

    pub(super) fn config(&self) -> Config {
        config(&self.directives)
    }

    pub(super) fn report(&self, world: &World) -> Option<Report> {
        self.inspect(world, Node::report).flatten()
    }
}

fn config(directives: &RefCell<Directives>) -> Config {
    let mut config = Config::default();
    config.set_usable_memory(HOST_MEMORY);
    for (name, value) in directives.borrow().iter() {
        config.apply(name, &value.split(' ').collect::<Vec<_>>()).expect("a valid directive");
    }
    config
}

/// The proxy of a cluster node.
fn new_relay(config: &Config) -> proxy::Relay {
    let node = connector::Target { host: Ipv4Addr::LOCALHOST.to_string(), port: PORT };
    let servers = proxy::BackendConfig::Cluster(proxy::Seeds {
        nodes: vec![node],
        is_embedded: true,
        ..Default::default()
    });
    let listen = vec![(ListenOn::Tcp((Ipv4Addr::UNSPECIFIED, PROXY_PORT).into()), true)];
    let admission = config.admission.for_proxy();
    proxy::Relay::new(proxy::RelaySetup {
        frontends: vec![proxy::Frontend {
            admission,
            ..proxy::Frontend::new(listen, 511, servers)
        }],
        files: 1000,
        version: wire::REDIS_VERSION,
        statistics: None,
        host: String::new(),
    })
}

impl Site {
    pub(super) fn new(plan: &Plan) -> Self {
        let mut world = World::for_random_run(plan.seed);
        let mut set = |name, shape, count, most: u8| {
            let pod = |number| {
                let ip = Ipv4Addr::new(10, 9, most, number).into();
                Pod { host: world.host(&format!("{name}-{number}"), ip), ..Pod::default() }
            };
            let (pods, history) = ((0..most).map(pod).collect(), Rc::<RefCell<History>>::default());
            history.borrow_mut().restart(0);
            Set {
                name,
                declared_name: "shop".into(),
                shape,
                pods,
                count,
                ids: BTreeSet::new(),
                is_recovering: false,
                history,
                progress: Rc::default(),
                ledger: Rc::default(),
                observations: Rc::default(),
                searches: Rc::default(),
            }
        };
        // The operator keeps snapshots on further hosts.
        let hosts = if plan.has_operator { 2 * MAX_SERVERS } else { MAX_SERVERS };
        let small = Shape { shards: 1, replicas: 2, ..plan.shape };
        let sets = [
            set("db", plan.shape, plan.servers(plan.shape), hosts as u8),
            set("other", small, 3, 3),
        ];
        let hosts: Vec<HostId> =
            sets.iter().flat_map(|set| &set.pods).map(|pod| pod.host).collect();
        for &from in &hosts {
            for &to in hosts.iter().filter(|to| **to != from) {
                let link = world.link(from, to);
                (link.latency, link.jitter) = (plan.latency * 100, plan.latency * 900);
            }
        }
        let (rng, plan) = (SimRng::new(!plan.seed), plan.clone());
        Site { world, rng, plan, sets, released: Vec::new(), next_address: 0, stale: Vec::new() }
    }

    /// The directives that change when a deployment is scaled.
    pub(super) fn declaration(&self, set: usize) -> Directives {
        let Set { name, shape, count, .. } = &self.sets[set];
        let peers: Vec<String> = if self.plan.has_one_name {
            vec![format!("{name}-all")]
        } else {
            (0..*count).map(|number| format!("{name}-{number}")).collect()
        };
        vec![
            ("deployment-peers", peers.join(" ")),
            ("deployment-shards", shape.shards.to_string()),
            ("deployment-replicas", shape.replicas.to_string()),
        ]
    }

    /// Brings the configuration file of a server up to date.
    pub(super) fn configure(&mut self, set: usize, number: usize) {
        let yes = |is_set| String::from(if is_set { "yes" } else { "no" });
        let mut directives = vec![
            ("deployment-name", self.sets[set].declared_name.clone()),
            ("deployment-replace-after", "8".into()),
            ("cluster-enabled", yes(self.plan.shape.is_cluster)),
            ("availability-zone", format!("zone-{}", number % self.plan.zones)),
            ("bind", "0.0.0.0".into()),
            ("port", PORT.to_string()),
            ("proxy-port", PROXY_PORT.to_string()),
            ("protected-mode", "no".into()),
            ("enable-debug-command", "yes".into()),
            (COMPARE_OFTEN.0, COMPARE_OFTEN.1.into()),
            // A script's time slice takes far more real time than virtual time.
            ("script-time-limit", "2".into()),
        ];
        let weaker: &[(&str, &str)] = match self.plan.persistence {
            Persistence::Always => &[],
            _ if self.plan.has_lazy_aof => &[("appendfsync", "everysec"), ("save", "3600 1")],
            Persistence::AtShutdown => &[("appendonly", "no"), ("save", "3600 1")],
            _ => &[("appendonly", "no"), ("save", "")],
        };
        directives.extend(weaker.iter().map(|(name, value)| (*name, String::from(*value))));
        directives.extend(self.declaration(set));
        *self.sets[set].pods[number].directives.borrow_mut() = directives;
    }

    /// Takes the address of a host whose processes are down.
    pub(super) fn release_address(&mut self, set: usize, number: usize) {
        let pod = &mut self.sets[set].pods[number];
        self.released.extend(pod.ip.take());
        if self.world.is_up(pod.host) {
            self.world.crash(pod.host);
        }
        self.world.set_address(pod.host, Ipv4Addr::new(10, 8, set as u8, number as u8).into());
        self.publish_addresses();
    }

    /// Cuts a host's power, and takes its address and its disk.
    pub(super) fn destroy(&mut self, set: usize, number: usize) {
        self.release_address(set, number);
        let pod = &self.sets[set].pods[number];
        pod.is_given_up.set(false);
        self.world.wipe_disk(pod.host);
    }

    /// Starts a server, on a host that gets a new or a released address if it has none.
    pub(super) fn start(&mut self, set: usize, number: usize) {
        let host = self.sets[set].pods[number].host;
        if self.sets[set].pods[number].ip.is_none() {
            self.next_address += 1;
            let [high, low] = self.next_address.to_be_bytes();
            let count = self.released.len() as u64;
            let ip = if count > 0 && !self.rng.one_in(3) {
                self.released.remove(self.rng.between(count.saturating_sub(3), count) as usize)
            } else {
                Ipv4Addr::new(10, 0, high, low).into()
            };
            self.world.set_address(host, ip);
            self.sets[set].pods[number].ip = Some(ip);
            self.publish_addresses();
            self.refresh_dns(host);
        }
        if !self.world.is_up(host) {
            self.world.power_on(host);
        }
        let pod = &self.sets[set].pods[number];
        let saved = self.world.file(host, &SharedSettings::file_name(PORT));
        *pod.saved_settings.borrow_mut() = saved.map(Vec::from);
        let Some(process) = pod.process else { return self.install(set, number) };
        let mut machines = [&[process], &pod.clients[..]].concat();
        machines.retain(|machine| !self.world.is_alive(*machine));
        for machine in machines {
            self.world.restart(machine);
        }
    }

    fn install(&mut self, set: usize, number: usize) {
        let (Set { name, pods, .. }, world) = (&mut self.sets[set], &mut self.world);
        let (pod, first) = (&mut pods[number], world.next_address().0);
        let [main, keeper, third, relay] = [0, 1, 2, 3].map(|offset| Address(first + offset));
        let has_relay = self.plan.has_cluster_proxies;
        let proxy =
            if self.plan.shape.is_cluster { has_relay.then_some(relay) } else { Some(third) };
        let (directives, shared) = (Rc::clone(&pod.directives), Rc::clone(&pod.node));
        let (is_cluster, hostname) = (self.plan.shape.is_cluster, format!("{name}-{number}"));
        let saved = Rc::clone(&pod.saved_settings);
        pod.process = Some(world.start(pod.host, move |seed| {
            let mut config = config(&directives);
            let settings = load_settings(saved.borrow().as_deref(), &mut config);
            let node = new_node(config, seed, third, proxy).with_settings(settings);
            *shared.borrow_mut() =
                Some((node.with_lease_keeper(keeper).with_hostname(&hostname), None));
            Box::new(SharedNode(Rc::clone(&shared)))
        }));
        world.start_companion(main, |_| Box::new(node::LeaseKeeper::default()));
        let directives = Rc::clone(&pod.directives);
        world.start_companion(keeper, move |seed| {
            if is_cluster {
                let config = config::cluster::control(&config(&directives));
                Box::new(cluster::Cluster::new(cluster::Setup { config, seed, node: main }))
            } else {
                Box::new(proxy::Forwarder::new(proxy::Setup {
                    bind: vec![(Ipv4Addr::UNSPECIFIED.into(), true)],
                    backlog: 511,
                    source: None,
                    clients: 100,
                    moves_clients: true,
                }))
            }
        });
        if has_relay {
            let directives = Rc::clone(&pod.directives);
            world.start_companion(third, move |_| Box::new(new_relay(&config(&directives))));
        }
        self.start_clients(set, number);
    }

    fn start_clients(&mut self, set: usize, number: usize) {
        let (Set { pods, history, progress, ledger, observations, searches, .. }, world) =
            (&mut self.sets[set], &mut self.world);
        let (pod, is_cluster) = (&mut pods[number], self.plan.shape.is_cluster);
        for port in [PORT].into_iter().chain((!is_cluster).then_some(PROXY_PORT)) {
            let command = if port == PORT { Rc::clone(&pod.command) } else { Rc::default() };
            let (history, progress) = (Rc::clone(history), Rc::clone(progress));
            let is_given_up = Rc::clone(&pod.is_given_up);
            let (server, pending) = (number, None);
            let client =
                PodClient { history, progress, command, is_given_up, server, port, pending };
            pod.clients.push(client::start(world, pod.host, client));
        }
        for makes_changes in [true, false].into_iter().filter(|_| set == 0) {
            let port = if makes_changes && !is_cluster { PROXY_PORT } else { PORT };
            let (ledger, is_given_up) = (Rc::clone(ledger), Rc::clone(&pod.is_given_up));
            let client = SettingsClient {
                ledger,
                is_given_up,
                server: number,
                port,
                makes_changes,
                task: None,
            };
            pod.clients.push(client::start(world, pod.host, client));
        }
        if set == 0 && is_cluster {
            let (ledger, is_given_up) = (Rc::clone(ledger), Rc::clone(&pod.is_given_up));
            let client =
                LibraryClient { ledger, is_given_up, server: number, port: PORT, task: None };
            pod.clients.push(client::start(world, pod.host, client));
        }
        if set == 0 && self.plan.has_search && (number == 0 || number == PROXY_HOST) {
            pod.clients.push(client::start(world, pod.host, SearchClient::new(searches)));
        }
        if set == 0 && (!is_cluster || self.plan.has_subscriber) {
            for client in CountingClient::all(observations, number, is_cluster) {
                pod.clients.push(client::start(world, pod.host, client));
            }
        }
        if set == 0 && number == PROXY_HOST && self.plan.has_subscriber {
            let is_resp3 = self.plan.seed.is_multiple_of(2);
            let subscriber = NewsSubscriber::new(&observations.borrow().news, is_resp3, is_cluster);
            pod.clients.push(client::start(world, pod.host, subscriber));
        }
        let console = Console::start(world, pod.host, PORT);
        pod.clients.push(console.machine);
        pod.console = Some(console);
    }

    /// Lets every host learn the present addresses, each after a delay of its own.
    fn publish_addresses(&mut self) {
        for pod in self.sets.iter().flat_map(|set| &set.pods) {
            let delay = self.rng.between(0, self.plan.dns_delay) * 1_000_000;
            self.stale.push((self.world.time() + delay, pod.host));
        }
    }

    /// Applies the changes in DNS that are due.
    pub(super) fn advance_dns(&mut self) {
        let now = self.world.time();
        for (_, host) in self.stale.extract_if(.., |(at, _)| *at <= now).collect::<Vec<_>>() {
            self.refresh_dns(host);
        }
    }

    fn refresh_dns(&mut self, host: HostId) {
        for Set { name, pods, .. } in &self.sets {
            for (number, pod) in pods.iter().enumerate() {
                self.world.set_dns(host, &format!("{name}-{number}"), pod.ip.into_iter().collect());
            }
            let all = pods.iter().filter_map(|pod| pod.ip).collect();
            self.world.set_dns(host, &format!("{name}-all"), all);
        }
    }
}
