//! A redis-server and a Holdfast control plane in one cluster, on real sockets.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "tests need not be pure")]

use cluster::message::{DataPlaneState, ToCluster, ToNode};
use cluster::{Cluster, Config, Setup, Topology, Transport};
use driver::{Driver, Mailboxes, Options};
use machine::{Address, Event, Instant, Machine, Now, Out, Span, TlsSettings};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant as Clock};
use testkit::{Certificates, Program, Server, ServerOptions, TIMEOUT, TestDir, ports};

/// What the test and the machine share.
#[derive(Default)]
struct Shared {
    commands: Vec<Vec<&'static str>>,
    topology: Option<Arc<Topology>>,
    replies: Vec<String>,
    stop: bool,
}

/// Control plane and data plane in one machine, which dispatches its own messages by type.
struct Both {
    cluster: Cluster,
    shared: Arc<Mutex<Shared>>,
    poll: Instant,
}

const SELF: Address = Address(0);

impl Both {
    fn told(&mut self, message: ToNode, out: &mut Out) {
        let mut shared = self.shared.lock().expect("no panic");
        match message {
            ToNode::Topology(topology) => {
                let generation = topology.generation;
                shared.topology = Some(topology);
                out.send_message(SELF, Box::new(ToCluster::Applied { generation }));
            }
            ToNode::Reply { reply, .. } => {
                shared.replies.push(String::from_utf8_lossy(&reply).into_owned());
            }
            _ => {}
        }
    }

    fn look(&mut self, now: Now, out: &mut Out) {
        self.poll = now.mono + Span::millis(20);
        let mut shared = self.shared.lock().expect("no panic");
        if shared.stop {
            out.act(machine::Action::Exit { status: 0 });
        }
        for words in shared.commands.drain(..) {
            let words = words.into_iter().map(|word| word.as_bytes().to_vec()).collect();
            let held = DataPlaneState { no_keys: true, ..DataPlaneState::default() };
            out.send_message(SELF, Box::new(ToCluster::Command { number: 1, words, held }));
        }
    }
}

impl Machine for Both {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        if now.mono >= self.poll {
            self.look(now, out);
        }
        match event {
            Event::Message { from, message } => match message.downcast::<ToNode>() {
                Ok(message) => self.told(*message, out),
                Err(message) => self.cluster.handle(now, Event::Message { from, message }, out),
            },
            event => self.cluster.handle(now, event, out),
        }
    }

    fn deadline(&self) -> Option<Instant> {
        Some(self.cluster.deadline().map_or(self.poll, |at| at.min(self.poll)))
    }
}

struct Redis(Server);

impl Redis {
    fn ask(&self, line: &str) -> String {
        self.0.client().line(line)
    }
}

fn eventually(what: &str, redis: &Redis, shared: &Mutex<Shared>, fits: impl Fn() -> bool) {
    let start = Clock::now();
    while !fits() {
        if start.elapsed() > TIMEOUT {
            let shared = shared.lock().expect("no panic");
            panic!("{what}: {}\n{:?}", redis.ask("CLUSTER NODES"), shared.topology);
        }
        // Only limits the polling rate; no assertion depends on this delay.
        std::thread::park_timeout(Duration::from_millis(50));
    }
}

#[test]
fn a_redis_node_and_a_holdfast_node_agree_on_the_topology() {
    let redis = Redis(ServerOptions::new(Program::Redis).cluster_node(2000).start());
    join(&redis, ports::reserve(), Transport::default(), |_| true);
}

#[test]
fn the_bus_works_over_tls_and_carries_both_client_ports() {
    for program in [Program::Redis, Program::Redis72, Program::Redis88, Program::Valkey] {
        let [theirs, ours, tls_port] = [(); 3].map(|()| ports::reserve());
        let options = ServerOptions::new(program).tls().cluster_node(2000);
        let redis = Redis(options.args(&["--port", &theirs.to_string()]).start());
        join(&redis, ours, Transport { tls: true, tls_port, ..Transport::default() }, |topology| {
            let peer = topology.nodes.iter().find(|node| !node.myself).expect("a peer");
            // Redis reports plaintext ports to a plaintext client.
            let slots = testkit::client::Client::connect(theirs).line("CLUSTER SLOTS");
            (peer.at.tcp_port, peer.at.tls_port) == (theirs, redis.0.port)
                && slots.contains(&ours.to_string())
        });
    }
}

fn load_certificates(context: &driver::TlsContext) {
    let files = Certificates::shared();
    let mut settings = TlsSettings { ca_cert_file: files.ca(), ..TlsSettings::default() };
    (settings.server.cert_file, settings.server.key_file) = (files.cert(), files.key());
    context.load(&settings).expect("valid certificates");
}

/// Forms a cluster of `redis` and a control plane whose plaintext client port is `ours`.
fn join(redis: &Redis, ours: u16, transport: Transport, expected: impl Fn(&Topology) -> bool) {
    let dir = TestDir::new();
    let shared = Arc::new(Mutex::new(Shared::default()));
    let config = Config {
        port: ours,
        bus_port: ours + 10_000,
        node_timeout: 2000,
        transport,
        ..Config::default()
    };
    let cluster = Cluster::new(Setup { config, seed: u64::from(ours), node: SELF });
    let both = Both { cluster, shared: shared.clone(), poll: Instant(0) };
    let (post, place) = (Mailboxes::new(), dir.data());
    let log = |_: machine::Level, text: &str| eprintln!("ours: {text}");
    let thread = std::thread::spawn(move || {
        let options = Options {
            log: Box::new(log),
            mailboxes: post,
            address: SELF,
            dir: Some(place),
            ..Options::default()
        };
        load_certificates(&options.tls);
        Driver::new(both, options).and_then(|mut driver| driver.run()).ok()
    });
    eventually("Holdfast started", redis, &shared, || {
        shared.lock().expect("no panic").topology.is_some()
    });
    assert_eq!(redis.ask("CLUSTER ADDSLOTSRANGE 0 8191"), "+OK");
    let words = vec!["ADDSLOTSRANGE", "8192", "16383"];
    shared.lock().expect("no panic").commands.push(words);
    assert_eq!(redis.ask(&format!("CLUSTER MEET 127.0.0.1 {ours}")), "+OK");
    eventually("both report the cluster as up", redis, &shared, || {
        let up = redis.ask("CLUSTER INFO").contains("cluster_state:ok");
        let shared = shared.lock().expect("no panic");
        up && shared.topology.as_ref().is_some_and(|t| t.ok && t.nodes.len() == 2)
    });
    agree(redis, &shared);
    eventually("the ports are known", redis, &shared, || {
        shared.lock().expect("no panic").topology.as_deref().is_some_and(&expected)
    });
    shared.lock().expect("no panic").stop = true;
    assert_eq!(thread.join().expect("no panic"), Some(0));
}

/// Waits until each line of Redis's CLUSTER NODES matches the Holdfast node's topology.
fn agree(redis: &Redis, shared: &Mutex<Shared>) {
    let same = || {
        let text = redis.ask("CLUSTER NODES");
        let shared = shared.lock().expect("no panic");
        let Some(topology) = &shared.topology else { return false };
        let lines: Vec<&str> = text.lines().filter(|line| line.contains('@')).collect();
        lines.len() == 2
            && lines.iter().all(|line| {
                let words: Vec<&str> = line.split(' ').collect();
                let Some(node) = topology.nodes.iter().find(|n| n.id.as_str() == words[0]) else {
                    return false;
                };
                let (first, last) = topology.ranges(node.id)[0];
                words[1] == format!("{}:{}@{}", node.at.ip, node.at.port, node.at.bus_port)
                    && words[2].trim_start_matches("myself,") == "master"
                    && words[6] == node.config_epoch.to_string()
                    && words[7] == "connected"
                    && words[8] == format!("{first}-{last}")
            })
    };
    eventually("both agree on all nodes", redis, shared, same);
}
