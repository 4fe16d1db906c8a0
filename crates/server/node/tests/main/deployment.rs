//! The test fixture: simulated servers on separate hosts, each with a client.

use config::{Admission, Config, Repl};
use machine::{Address, Span};
use node::{Node, Setup, SharedSettings};
use sim::local_client::{ClientQueue, LocalClient};
use sim::{HostId, World};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::rc::Rc;
use wire::value::Value;

pub(crate) use sim::local_client::request as line;

/// The requests and replies of a simulated client.
pub(crate) type Client = Rc<RefCell<ClientQueue>>;

/// The content of the settings file with which a server starts.
type SettingsFile = Rc<RefCell<Option<Vec<u8>>>>;

pub(crate) struct Deployment {
    pub(crate) world: World,
    pub(crate) hosts: Vec<HostId>,
    pub(crate) machines: Vec<Address>,
    settings_files: Vec<SettingsFile>,
    pub(crate) clients: HostId,
    desks: Vec<Client>,
    chatters: Vec<Client>,
    /// The highest offset seen, by server and replication ID.
    offsets: BTreeMap<(usize, String), u64>,
}

pub(crate) fn ip(number: usize) -> IpAddr {
    Ipv4Addr::new(10, 0, 0, number as u8 + 1).into()
}

fn config(number: usize) -> Config {
    Config {
        bind: ip(number).to_string(),
        save: String::new(),
        repl_backlog_size: 16 << 10,
        repl_timeout: 5,
        repl_ping_period: 1,
        repl: Repl { diskless_delay: 0, ..Repl::default() },
        // Clients are on other hosts, and no password is set.
        admission: Admission { protected_mode: false, ..Admission::default() },
        ..Config::default()
    }
}

/// Configures server 1 as the replica of server 0, so that it stays one across restarts.
pub(crate) fn with_replica(config: &mut Config) {
    if config.bind == ip(1).to_string() {
        config.replicaof = format!("{} 6379", ip(0));
    }
}

fn machine(
    number: usize,
    seed: u64,
    adjust: impl Fn(&mut Config),
    settings_file: &SettingsFile,
) -> Box<Node> {
    let mut config = config(number);
    config.admission.debug_command = config::Allowed::Yes;
    adjust(&mut config);
    let settings = match &*settings_file.borrow() {
        Some(content) if content.is_empty() => SharedSettings::after_damage(&config),
        Some(content) => SharedSettings::load(content, &mut config).expect("a valid file").0,
        None => SharedSettings::new(&config),
    };
    let setup = Setup {
        config,
        secret: u128::from(seed).to_le_bytes(),
        run_id: format!("{seed:040x}"),
        control: Address(0),
        proxy: None,
    };
    Box::new(Node::new(setup).with_settings(settings))
}

pub(crate) fn request(words: &[&[u8]]) -> Vec<u8> {
    let mut bytes = Vec::new();
    wire::request::encode(words, &mut bytes);
    bytes
}

pub(crate) fn show(value: &Value) -> String {
    match value {
        Value::Integer(n) => format!(":{n}"),
        Value::Error(text) => format!("-{}", String::from_utf8_lossy(text)),
        Value::Null => String::from("(null)"),
        Value::Array(items) => items.iter().map(show).collect::<Vec<_>>().join(" "),
        other => String::from_utf8_lossy(other.as_bytes().unwrap_or_default()).into_owned(),
    }
}

fn field_of<'i>(info: &'i str, name: &str) -> Option<&'i str> {
    info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
}

/// Queues a request of a client.
pub(crate) fn say(client: &Client, words: &str) {
    client.borrow_mut().outgoing.push_back(line(words));
}

/// The replies that a client has received since the last call.
pub(crate) fn replies(client: &Client) -> Vec<String> {
    client.borrow_mut().replies.drain(..).map(|value| show(&value)).collect()
}

impl Deployment {
    pub(crate) fn new(seed: u64, count: usize) -> Self {
        Self::with(seed, count, |_| {})
    }

    /// Starts a chain in which each server replicates from the one before it.
    pub(crate) fn chain(seed: u64, count: usize) -> Self {
        let mut d = Self::new(seed, count);
        (1..count).for_each(|server| d.attach(server, server - 1));
        d
    }

    /// A deployment of three copies, whose primary is server 0.
    pub(crate) fn replica_set() -> Self {
        let mut d = Deployment::with(1, 3, |config| {
            let peers = [0, 1, 2].map(|server| format!("{}:6379", ip(server))).join(" ");
            config.apply("deployment-name", &["shop"]).expect("a valid name");
            config.apply("deployment-peers", &[&peers]).expect("valid peers");
            config.apply("deployment-replicas", &["2"]).expect("a valid number");
        });
        d.world.run_for(Span::secs(20));
        d
    }

    /// A server's DEBUG DIGEST. Two errors would be equal too, so it accepts none.
    pub(crate) fn digest(&mut self, server: usize) -> String {
        let digest = self.ask(server, "DEBUG DIGEST");
        assert_eq!(digest.len(), 40, "{digest}");
        digest
    }

    /// Starts two servers with these settings, and attaches server 1 as the replica of server 0.
    pub(crate) fn pair(seed: u64, adjust: fn(&mut Config)) -> Self {
        let mut d = Self::with(seed, 2, adjust);
        d.attach(1, 0);
        d
    }

    /// Starts primaries with an AOF, and waits until they have loaded it.
    pub(crate) fn with_aof(seed: u64, count: usize) -> Self {
        Self::loaded(seed, count, |config| config.aof.on = true)
    }

    /// Like [`Deployment::with`], and waits until every server has loaded its files.
    pub(crate) fn loaded(seed: u64, count: usize, adjust: fn(&mut Config)) -> Self {
        let mut d = Self::with(seed, count, adjust);
        (0..count).for_each(|server| d.wait(server, "loading", "0"));
        d
    }

    /// Starts `count` primaries, each with a client.
    pub(crate) fn with(
        seed: u64,
        count: usize,
        adjust: impl Fn(&mut Config) + Copy + 'static,
    ) -> Self {
        let mut world = World::new(seed);
        let clients = world.host("clients", ip(200));
        let hosts: Vec<_> = (0..count).map(|n| world.host(&format!("s{n}"), ip(n))).collect();
        let settings_files: Vec<_> = (0..count).map(|_| SettingsFile::default()).collect();
        let machines = hosts.iter().zip(settings_files.clone()).enumerate();
        let machines: Vec<_> = machines
            .map(|(n, (host, file))| {
                world.start(*host, move |seed| machine(n, seed, adjust, &file))
            })
            .collect();
        let mut deployment = Deployment {
            world,
            hosts,
            machines,
            settings_files,
            clients,
            desks: Vec::new(),
            chatters: Vec::new(),
            offsets: BTreeMap::new(),
        };
        deployment.desks = (0..count).map(|n| deployment.client(n)).collect();
        deployment
    }

    /// Connects a new client to a server.
    pub(crate) fn client(&mut self, server: usize) -> Client {
        let desk = Rc::new(RefCell::new(ClientQueue::default()));
        let (target, copy) = (SocketAddr::new(ip(server), 6379), Rc::clone(&desk));
        self.world
            .start(self.clients, move |_| Box::new(LocalClient::new(target, Rc::clone(&copy))));
        desk
    }

    /// Limits the network between the clients and a server.
    pub(crate) fn limit_client_bandwidth(&mut self, server: usize, bytes_per_second: u64) {
        self.world.link(self.hosts[server], self.clients).bandwidth = Some(bytes_per_second);
    }

    /// Connects a new client, which sends these bytes once time advances.
    pub(crate) fn send(&mut self, server: usize, bytes: Vec<u8>) -> Client {
        let client = self.client(server);
        client.borrow_mut().outgoing.push_back(bytes);
        client
    }

    /// Connects a new client that sends this command, and lets 100 ms pass.
    pub(crate) fn sent(&mut self, server: usize, words: &str) -> Client {
        let client = self.send(server, line(words));
        self.world.run_for(Span::millis(100));
        client
    }

    /// Starts a load generator that sends a request every two milliseconds.
    pub(crate) fn chatter(&mut self, server: usize, make: impl FnMut() -> Vec<u8> + 'static) {
        let desk = self.client(server);
        desk.borrow_mut().load_generator = Some(Box::new(make));
        self.chatters.push(desk);
    }

    /// Stops all load generators.
    pub(crate) fn hush(&mut self) {
        for desk in self.chatters.drain(..) {
            desk.borrow_mut().load_generator = Some(Box::new(Vec::new));
        }
    }

    /// Starts a server that is down, with the settings that it has saved.
    pub(crate) fn start_again(&mut self, server: usize) {
        let saved = self.world.file(self.hosts[server], &SharedSettings::file_name(6379));
        *self.settings_files[server].borrow_mut() = saved.map(Vec::from);
        self.world.restart(self.machines[server]);
    }

    /// Kills and restarts a server. Its replication offset may go back to that of its saved data.
    pub(crate) fn restart(&mut self, server: usize) {
        self.restart_after(server, Span::millis(100));
    }

    /// The same, with this much time between the two processes.
    pub(crate) fn restart_after(&mut self, server: usize, pause: Span) {
        self.world.kill(self.machines[server]);
        self.world.run_for(pause);
        self.start_again(server);
        self.offsets.retain(|(of, _), _| *of != server);
        // The client does not know yet that its connection is gone.
        self.try_ask(server, line("PING"));
        self.wait(server, "loading", "0");
    }

    /// Sends a SHUTDOWN command, and waits until the process has exited.
    pub(crate) fn shut_down(&mut self, server: usize, command: &str) {
        assert!(self.try_ask(server, line(command)).is_none(), "{command}: {}", self.tail());
        let machine = self.machines[server];
        assert!(self.world.run_until(Span::secs(30), |world| !world.is_alive(machine)));
    }

    /// Like [`Deployment::restart`], but unsynced writes are lost.
    pub(crate) fn crash(&mut self, server: usize) {
        let host = self.hosts[server];
        self.world.crash(host);
        self.world.power_on(host);
        self.restart(server);
    }

    /// A numeric field of INFO.
    pub(crate) fn count(&mut self, server: usize, field: &str) -> u64 {
        self.info(server, field).parse().expect("a number")
    }

    /// Sends a request. Returns `None` if the connection closes or no reply arrives in ten seconds.
    pub(crate) fn try_ask(&mut self, server: usize, bytes: Vec<u8>) -> Option<Value> {
        let desk = Rc::clone(&self.desks[server]);
        if !self.world.run_until(Span::secs(10), |_| desk.borrow().connected) {
            return None;
        }
        let connection = desk.borrow().connections;
        desk.borrow_mut().replies.clear();
        desk.borrow_mut().outgoing.push_back(bytes);
        self.world.run_until(Span::secs(10), |_| {
            let desk = desk.borrow();
            !desk.replies.is_empty() || !desk.connected || desk.connections != connection
        });
        let reply = desk.borrow_mut().replies.pop_front();
        if reply.is_none() {
            desk.borrow_mut().outgoing.clear();
            // Its answer must not be taken for that of the next request.
            desk.borrow_mut().disconnect = true;
            self.world.run_for(Span::millis(5));
        }
        reply
    }

    pub(crate) fn ask(&mut self, server: usize, words: &str) -> String {
        let reply = self.try_ask(server, line(words));
        show(
            &reply.unwrap_or_else(|| panic!("no answer to {words:?} at {server}: {}", self.tail())),
        )
    }

    /// Like [`Deployment::ask`], for arguments that are binary or contain spaces.
    pub(crate) fn ask_words(&mut self, server: usize, words: &[&[u8]]) -> String {
        show(&self.try_ask(server, request(words)).expect("an answer"))
    }

    /// Sends commands one after the other, and returns the last reply.
    pub(crate) fn ask_all(&mut self, server: usize, commands: &[&str]) -> String {
        commands.iter().fold(String::new(), |_, words| self.ask(server, words))
    }

    /// The last lines of the transcript.
    pub(crate) fn tail(&self) -> String {
        let lines = self.world.transcript();
        let from = lines.len().saturating_sub(25);
        let lines = lines[from..].iter();
        lines.map(|l| format!("\n{} {} {}", l.time / 1_000_000, l.host, l.text)).collect()
    }

    /// A field of INFO.
    pub(crate) fn info(&mut self, server: usize, field: &str) -> String {
        // A demoted member of a deployment disconnects its clients.
        let first = self.try_ask(server, line("INFO everything")).map(|reply| show(&reply));
        let text = first.unwrap_or_else(|| self.ask(server, "INFO everything"));
        field_of(&text, field).unwrap_or("").to_owned()
    }

    /// Advances time until a field of INFO has this value.
    pub(crate) fn wait(&mut self, server: usize, field: &str, value: &str) {
        for _ in 0..1000 {
            if self.info(server, field) == value {
                return;
            }
            self.world.run_for(Span::millis(50));
        }
        let text = self.ask(server, "INFO replication");
        panic!("{field} of {server} is never {value}: {text}{}", self.tail());
    }

    /// Sends REPLICAOF to a server.
    pub(crate) fn follow(&mut self, server: usize, primary: usize) {
        let reply = self.ask(server, &format!("REPLICAOF {} 6379", ip(primary)));
        assert!(reply.starts_with("OK"), "{reply}");
    }

    /// The same, and waits until the link is up.
    pub(crate) fn attach(&mut self, server: usize, primary: usize) {
        self.follow(server, primary);
        self.wait(server, "master_link_status", "up");
    }

    /// How often a line has been logged at a server.
    pub(crate) fn logged(&self, server: usize, text: &str) -> usize {
        let host = format!("s{server}");
        let lines = self.world.transcript().iter();
        lines.filter(|entry| entry.host == host && entry.text.contains(text)).count()
    }

    /// Asserts that a server's offset never decreases under the same replication ID.
    pub(crate) fn observe(&mut self, server: usize) {
        let Some(reply) = self.try_ask(server, line("INFO replication")) else { return };
        let text = show(&reply);
        let field = |name| field_of(&text, name);
        let (Some(id), Some(offset)) = (field("master_replid"), field("master_repl_offset")) else {
            return;
        };
        let offset: u64 = offset.parse().expect("a number");
        let seen = self.offsets.entry((server, id.to_owned())).or_default();
        assert!(offset >= *seen, "{server} went back from {seen} to {offset} in {id}");
        *seen = offset;
    }

    /// All of a server's databases as text. Keys named `h:*` are hashes with the fields 0 to 4.
    pub(crate) fn content(&mut self, server: usize) -> BTreeMap<String, String> {
        let mut content = BTreeMap::new();
        for db in 0..4 {
            self.ask(server, &format!("SELECT {db}"));
            let keys = self.ask(server, "KEYS *");
            content.insert(format!("{db} size"), self.ask(server, "DBSIZE"));
            for key in keys.split_whitespace() {
                let value = if key.starts_with("h:") {
                    let values = self.ask(server, &format!("HMGET {key} 0 1 2 3 4"));
                    values + &self.ask(server, &format!("HPEXPIRETIME {key} FIELDS 5 0 1 2 3 4"))
                } else {
                    self.ask(server, &format!("GET {key}"))
                };
                let expiry = self.ask(server, &format!("PEXPIRETIME {key}"));
                content.insert(format!("{db} {key}"), format!("{value} {expiry}"));
            }
        }
        self.ask(server, "SELECT 0");
        content
    }

    /// Waits until a replica has caught up with its primary, and compares their data.
    pub(crate) fn assert_equal(&mut self, replica: usize, primary: usize) {
        self.wait(replica, "master_link_status", "up");
        // Let short-lived keys expire first, not during the comparison.
        self.world.run_for(Span::secs(4));
        let id = self.info(primary, "master_replid");
        self.wait(replica, "master_replid", &id);
        for _ in 0..500 {
            let offset = self.info(primary, "master_repl_offset");
            if self.info(replica, "master_repl_offset") == offset {
                break;
            }
            self.world.run_for(Span::millis(20));
        }
        let (ours, theirs) = (self.content(replica), self.content(primary));
        let pairs = theirs.iter().filter(|(key, value)| ours.get(*key) != Some(value));
        let differing: Vec<_> = pairs.take(5).collect();
        let surplus: Vec<_> =
            ours.keys().filter(|key| !theirs.contains_key(*key)).take(5).collect();
        assert!(
            differing.is_empty() && surplus.is_empty(),
            "{differing:?} {surplus:?} of {replica}"
        );
        assert_eq!(self.logged(replica, "CRITICAL"), 0);
    }
}
