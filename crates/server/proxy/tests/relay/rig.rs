//! One host with a relay, its clients, and servers at the ports 1 to 3.

use connector::Target;
use machine::{Action, Address, ConnId, Event, Instant, ListenOn, Machine, Now, Out, Span, Token};
use proxy::pools::NutcrackerConfig;
use proxy::{BackendConfig, Frontend, Relay, RelaySetup, Seeds};
use sim::local_client::{ClientQueue, LocalClient, request, show, take};
use sim::{HostId, World};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use wire::value::Value;

const ENTRY: u16 = 6379;
const UNFILTERED: &str = "filter_commands: false";
/// In place of an answer: the server closes the connection.
pub(crate) const CLOSE: &str = "close";
/// In place of a request: the end of a connection's input.
pub(crate) const EOF: &str = "eof";
/// In place of a request: a line without a command.
pub(crate) const EMPTY_LINE: &str = "empty line";

/// What a server and the test share.
#[derive(Default)]
struct Script {
    /// Replies by request prefix; the longest prefix wins. An empty string means no reply.
    answers: BTreeMap<String, String>,
    heard: Vec<String>,
    /// The connection of each of those requests.
    heard_on: BTreeMap<String, ConnId>,
    /// The connection of the last unanswered request, and the late reply to send to it.
    waiting: Option<ConnId>,
    late: Option<String>,
}

struct Server {
    port: u16,
    script: Rc<RefCell<Script>>,
    next: Instant,
}

impl Machine for Server {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        let mut script = self.script.borrow_mut();
        match event {
            Event::Started => {
                let on = ListenOn::Tcp(at(self.port));
                out.act(Action::Listen { token: Token(1), on, backlog: 9 });
                out.keep_half_open();
            }
            Event::HalfClosed { conn } => {
                if let Some(answer) = script.answers.get(EOF) {
                    out.queue(conn, format!("{answer}\r\n").as_bytes());
                }
                out.close_after_flush(conn);
            }
            Event::Received { bytes: b"\r\n", .. } => {
                out.consumed(2);
                script.heard.push(EMPTY_LINE.into());
            }
            Event::Received { conn, bytes } => {
                let (requests, len) = take(bytes).expect("requests");
                out.consumed(len);
                for line in requests.iter().map(words) {
                    let known = script.answers.iter().rfind(|(head, _)| line.starts_with(*head));
                    let answer = known.map_or(format!("+{}", self.port), |(_, said)| said.clone());
                    script.heard_on.insert(line.clone(), conn);
                    script.heard.push(line);
                    match answer.as_str() {
                        "" => script.waiting = Some(conn),
                        CLOSE => return out.close(conn),
                        _ => out.queue(conn, format!("{answer}\r\n").as_bytes()),
                    }
                }
            }
            Event::Wake => {
                self.next = now.mono + Span::millis(10);
                if let Some((said, conn)) = script.late.take().zip(script.waiting) {
                    out.queue(conn, format!("{said}\r\n").as_bytes());
                }
            }
            _ => {}
        }
    }

    fn deadline(&self) -> Option<Instant> {
        Some(self.next)
    }
}

/// Sends the relay a new configuration, as the SIGHUP handler does.
struct Reloader {
    relay: Address,
    frontend: Frontend,
}

impl Machine for Reloader {
    fn handle(&mut self, _: Now, event: Event<'_>, out: &mut Out) {
        if let Event::Started = event {
            let settings: Result<Vec<Frontend>, String> = Ok(vec![self.frontend.clone()]);
            out.send_message(self.relay, Box::new(settings));
        }
    }

    fn deadline(&self) -> Option<Instant> {
        None
    }
}

pub(crate) type Client = Rc<RefCell<ClientQueue>>;

/// The test fixture. By default a server replies with its port.
pub(crate) struct Rig {
    pub(crate) world: World,
    host: HostId,
    pub(crate) relay: Address,
    pub(crate) servers: Vec<Address>,
    scripts: Vec<Rc<RefCell<Script>>>,
}

impl Rig {
    /// A relay for a cluster in which server 1 owns all slots.
    pub(crate) fn cluster() -> Self {
        Rig::of_cluster(false)
    }

    /// The same for a deployment, whose nodes open the reply log 7.
    pub(crate) fn deployment() -> Self {
        let rig = Rig::of_cluster(true);
        for server in 1..=3 {
            rig.answers(server, "DEPLOYMENT REPLIES OPEN", ":7");
            rig.answers(server, "holdfast:notice", "");
        }
        rig
    }

    fn of_cluster(is_deployment: bool) -> Self {
        let nodes = [1, 2].map(|port| Target { host: "127.0.0.1".into(), port }).to_vec();
        let rig =
            Rig::new(BackendConfig::Cluster(Seeds { nodes, is_deployment, ..Seeds::default() }));
        rig.owner(1);
        rig
    }

    /// A relay for a pool of servers 1 and 2, with extra configuration lines.
    /// It forwards all commands.
    pub(crate) fn pool(lines: &str) -> Self {
        Rig::default_pool(&format!("{UNFILTERED}\n  {lines}"))
    }

    /// The same with only these lines.
    pub(crate) fn default_pool(lines: &str) -> Self {
        Rig::new(pool_config(lines))
    }

    /// Reloads the relay's configuration with these extra lines for the pool, and a client limit.
    pub(crate) fn reload_pool(&mut self, lines: &str, max_clients: u32) {
        let mut frontend = frontend(pool_config(&format!("{UNFILTERED}\n  {lines}")));
        frontend.admission.max_clients = max_clients;
        let relay = self.relay;
        self.world
            .start(self.host, move |_| Box::new(Reloader { relay, frontend: frontend.clone() }));
        self.world.run_for(Span::millis(100));
    }

    fn new(behind: BackendConfig) -> Self {
        let mut world = World::new(1);
        let host = world.host("host", [10, 0, 0, 1].into());
        let scripts = vec![Rc::default(), Rc::default(), Rc::default()];
        let servers = scripts.iter().cloned().zip(1..).map(|(script, port)| {
            world.start(host, move |_| {
                Box::new(Server { port, script: Rc::clone(&script), next: Instant(0) })
            })
        });
        let servers = servers.collect();
        let relay = world.start(host, move |_| {
            Box::new(Relay::new(RelaySetup {
                frontends: vec![frontend(behind.clone())],
                files: 20,
                version: "",
                statistics: None,
                host: String::new(),
            }))
        });
        Rig { world, host, relay, servers, scripts }
    }

    /// Makes all servers report this one as the owner of all slots.
    pub(crate) fn owner(&self, port: usize) {
        let slots = format!("*1\r\n*3\r\n:0\r\n:16383\r\n*2\r\n$0\r\n\r\n:{port}");
        (1..=3).for_each(|server| self.answers(server, "CLUSTER", &slots));
    }

    pub(crate) fn answers(&self, server: usize, head: &str, answer: &str) {
        self.scripts[server - 1].borrow_mut().answers.insert(head.into(), answer.into());
    }

    /// A server answers what it has left unanswered.
    pub(crate) fn answers_late(&self, server: usize, answer: &str) {
        self.scripts[server - 1].borrow_mut().late = Some(answer.into());
    }

    /// The requests that a server has had, of those that begin with one of `heads`.
    pub(crate) fn log(&self, server: usize, heads: &[&str]) -> Vec<String> {
        let script = self.scripts[server - 1].borrow();
        let is_wanted = |line: &&String| heads.iter().any(|head| line.starts_with(head));
        script.heard.iter().filter(is_wanted).cloned().collect()
    }

    /// The connection on which a server has last received this request.
    pub(crate) fn connection_of(&self, server: usize, line: &str) -> ConnId {
        self.scripts[server - 1].borrow().heard_on[line]
    }

    /// Closes all connections of a server.
    pub(crate) fn restart(&mut self, server: usize) {
        self.world.kill(self.servers[server - 1]);
        self.world.restart(self.servers[server - 1]);
    }

    /// How many requests with this prefix a server has received.
    pub(crate) fn heard(&self, server: usize, head: &str) -> usize {
        self.log(server, &[head]).len()
    }

    pub(crate) fn client(&mut self) -> Client {
        let desk = Client::default();
        let shared = Rc::clone(&desk);
        self.world
            .start(self.host, move |_| Box::new(LocalClient::new(at(ENTRY), Rc::clone(&shared))));
        self.world.run_for(Span::millis(100));
        desk
    }

    /// A client on a new host with this address.
    pub(crate) fn remote_client(&mut self, ip: [u8; 4]) -> Client {
        let (desk, host) = (Client::default(), self.world.host("remote", ip.into()));
        let (shared, entry) = (Rc::clone(&desk), ([10, 0, 0, 1], ENTRY).into());
        self.world.start(host, move |_| Box::new(LocalClient::new(entry, Rc::clone(&shared))));
        desk
    }

    /// Sends requests separated by `; `, and returns the replies received within 300 ms.
    pub(crate) fn ask(&mut self, client: &Client, lines: &str) -> String {
        client.borrow_mut().outgoing.extend(lines.split("; ").map(request));
        self.after(300, client)
    }

    /// Advances time and returns the replies received.
    pub(crate) fn after(&mut self, millis: u64, client: &Client) -> String {
        self.world.run_for(Span::millis(millis));
        let replies: Vec<String> =
            client.borrow_mut().replies.drain(..).map(|r| words(&r)).collect();
        replies.join("; ")
    }
}

fn pool_config(lines: &str) -> BackendConfig {
    let file = format!(
        "p:\n  listen: a:1\n  redis: true\n  {lines}\n  servers:\n   - 127.0.0.1:1:1\n   - \
         127.0.0.1:2:1\n"
    );
    BackendConfig::Pool(NutcrackerConfig::read(file.as_bytes()).expect("a pool").pools.remove(0))
}

fn frontend(servers: BackendConfig) -> Frontend {
    Frontend::new(vec![(ListenOn::Tcp(([0; 4], ENTRY).into()), true)], 9, servers)
}

fn at(port: u16) -> SocketAddr {
    ([127, 0, 0, 1], port).into()
}

fn words(value: &Value) -> String {
    match value {
        Value::Array(all) => all.iter().map(words).collect::<Vec<_>>().join(" "),
        value => show(value),
    }
}
