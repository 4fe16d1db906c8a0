//! One Sentinel, mock servers that are identified by port, and a name server.

use machine::{
    Action, CloseReason, ConnId, Event, FileOp, FileOutput, Instant, Machine, NetError, Now, Out,
    Peer, Span, Stopwatch, Token,
};
use sentinel::{Sentinel, ServerConfig, Settings, Setup, Words};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use wire::value::{self, Value};

pub(crate) const PRIMARY: u16 = 1;
pub(crate) const REPLICA: u16 = 2;
pub(crate) const OTHER: u16 = 3;

/// A server, by its port.
pub(crate) struct Server {
    pub(crate) runs: bool,
    /// Its host is reachable.
    pub(crate) reachable: bool,
    /// It answers nothing.
    pub(crate) hangs: bool,
    /// If not empty, it replies BUSY to everything and names this kill command.
    pub(crate) busy: &'static str,
    /// It rejects SLAVEOF with LOADING.
    pub(crate) stubborn: bool,
    /// Part of its run ID; incremented on restart.
    pub(crate) run: u32,
    /// The port of its primary, or 0 if it is a primary.
    pub(crate) follows: u16,
    /// Further lines of its INFO.
    pub(crate) says: &'static str,
    /// The reply to PING.
    pub(crate) pong: &'static str,
    /// Its error reply to FAILOVER; if empty, the command succeeds.
    pub(crate) failover: &'static str,
    /// It replies OK to FAILOVER and aborts it at once.
    pub(crate) aborts_failover: bool,
    /// Writes are paused: PUBLISH blocks its connection.
    pub(crate) paused: bool,
    /// The host under which its primary lists it.
    pub(crate) announced: &'static str,
    pub(crate) asked: Vec<String>,
}

pub(crate) fn server(follows: u16) -> Server {
    Server {
        runs: true,
        reachable: true,
        hangs: false,
        busy: "",
        stubborn: false,
        run: 1,
        follows,
        says: "slave_repl_offset:100\r\n",
        pong: "+PONG\r\n",
        failover: "",
        aborts_failover: false,
        paused: false,
        announced: "10.0.0.1",
        asked: Vec::new(),
    }
}

pub(crate) struct World {
    sentinel: Sentinel,
    now: Now,
    out: Out,
    conns: BTreeMap<ConnId, u16>,
    pub(crate) servers: BTreeMap<u16, Server>,
    count: u32,
    /// Requests behind a blocked PUBLISH.
    blocked: BTreeMap<ConnId, Vec<u8>>,
    pub(crate) dns: BTreeMap<&'static str, Vec<IpAddr>>,
    pub(crate) dns_delay: Span,
    lookups: Vec<(Instant, Token, String)>,
    pub(crate) log: Vec<String>,
    /// The primary restarts at the moment when a replica is promoted.
    pub(crate) restart_on_promotion: bool,
}

impl World {
    /// A Sentinel that has monitored the primary for a while, with these extra directives.
    pub(crate) fn new(more: &str) -> Self {
        let mut world = World::unstarted("10.0.0.1", more);
        world.start();
        world
    }

    /// A Sentinel that has not started, and will monitor the primary under this host.
    pub(crate) fn unstarted(host: &str, more: &str) -> Self {
        let text = format!("monitor db {host} {PRIMARY} 1\ndown-after-milliseconds db 3000{more}");
        let words = |line: &str| line.split(' ').map(|word| word.into()).collect();
        let lines: Vec<Words> = text.lines().map(words).collect();
        let place = ServerConfig { port: 26379, ..ServerConfig::default() };
        let settings = Settings::read(&lines, &|_| true).expect("settings");
        let servers = [(PRIMARY, 0), (REPLICA, PRIMARY)];
        World {
            sentinel: Sentinel::new(Setup { settings, server: place, seed: 7 }),
            now: Now { mono: Instant(0) + Span::secs(100), ..Now::default() },
            out: Out::new(Stopwatch::Virtual(0)),
            conns: BTreeMap::new(),
            servers: servers.map(|(port, follows)| (port, server(follows))).into(),
            count: 0,
            blocked: BTreeMap::new(),
            dns: BTreeMap::new(),
            dns_delay: Span(0),
            lookups: Vec::new(),
            log: Vec::new(),
            restart_on_promotion: false,
        }
    }

    pub(crate) fn start(&mut self) {
        self.call(Event::Started);
        self.pass(15_000);
    }

    pub(crate) fn unix_ms(&self) -> u64 {
        self.now.wall.millis()
    }

    pub(crate) fn has_logged(&self, what: &str) -> bool {
        self.log.iter().any(|line| line.contains(what))
    }

    /// The ports of the servers that are primaries.
    pub(crate) fn primaries(&self) -> Vec<u16> {
        let primaries =
            self.servers.iter().filter(|(_, server)| server.runs && server.follows == 0);
        primaries.map(|(port, _)| *port).collect()
    }

    /// Restarts a killed server.
    pub(crate) fn restart(&mut self, port: u16) {
        let server = self.server(port);
        (server.runs, server.run) = (true, server.run + 1);
    }

    fn answer_lookups(&mut self) {
        let now = self.now.mono;
        let due: Vec<_> = self.lookups.extract_if(.., |(at, ..)| *at <= now).collect();
        for (_, token, host) in due {
            let addresses = self.dns.get(host.as_str()).cloned().unwrap_or_default();
            self.call(Event::Resolved { token, addresses: &addresses });
        }
    }

    pub(crate) fn server(&mut self, port: u16) -> &mut Server {
        self.servers.get_mut(&port).expect("a server")
    }

    fn call(&mut self, event: Event<'_>) {
        self.sentinel.handle(self.now, event, &mut self.out);
        let mut actions = Vec::new();
        self.out.take_actions(&mut actions);
        for action in actions {
            match action {
                Action::File { ticket, op } => {
                    let output = match op {
                        FileOp::Open { .. } => FileOutput::Opened { len: 0 },
                        FileOp::Read { .. } => FileOutput::Bytes(Vec::new()),
                        _ => FileOutput::Done,
                    };
                    self.call(Event::FileDone { ticket, result: Ok(output) });
                }
                Action::Connect { token, to, .. } => self.connect(token, to),
                Action::ConnectAny { token, to, .. } => {
                    let served = to.iter().find(|to| to.is_ipv4());
                    self.connect(token, *served.unwrap_or(&to[0]));
                }
                Action::Resolve { token, host } => {
                    self.lookups.push((self.now.mono + self.dns_delay, token, host));
                }
                Action::Log { text, .. } => self.log.push(text),
                Action::Close { conn, .. } => drop(self.conns.remove(&conn)),
                _ => {}
            }
        }
    }

    fn connect(&mut self, token: Token, to: SocketAddr) {
        if !self.servers.get(&to.port()).is_none_or(|server| server.reachable) {
            // The connection attempt stays pending.
            return;
        }
        // Servers listen on every IPv4 address.
        if !self.servers.get(&to.port()).is_some_and(|server| server.runs && to.is_ipv4()) {
            return self.call(Event::ConnectFailed { token, why: NetError::Refused });
        }
        self.count += 1;
        let conn = ConnId(self.count);
        self.conns.insert(conn, to.port());
        let local = SocketAddr::from(([10, 0, 0, 9], 1));
        self.call(Event::Connected { conn, token, peer: &Peer::Tcp { local, remote: to } });
    }

    /// So many milliseconds pass; servers answer at once.
    pub(crate) fn pass(&mut self, millis: u64) {
        for _ in 0..millis / 5 {
            self.now.mono = self.now.mono + Span::millis(5);
            self.now.wall.0 += 5000;
            self.answer_lookups();
            self.call(Event::Wake);
            for (conn, port) in self.conns.clone() {
                let mut bytes = self.blocked.remove(&conn).unwrap_or_default();
                bytes.extend(self.out.output_of(conn).0.writable().flatten());
                self.out.forget(conn);
                if self.server(port).hangs || !self.conns.contains_key(&conn) {
                    continue;
                }
                let answers = self.answer(conn, port, &bytes);
                if !answers.is_empty() {
                    self.call(Event::Received { conn, bytes: answers.as_bytes() });
                }
            }
        }
    }

    fn answer(&mut self, conn: ConnId, port: u16, mut bytes: &[u8]) -> String {
        let mut answers = String::new();
        while let Ok(Some((Value::Array(words), len))) = value::decode(bytes) {
            let word = |word: &Value| String::from_utf8_lossy(word.as_bytes().unwrap()).into();
            let words: Vec<String> = words.iter().map(word).collect();
            if words[0] == "PUBLISH" && self.server(port).paused {
                self.blocked.insert(conn, bytes.into());
                break;
            }
            bytes = &bytes[len..];
            let line = words.join(" ");
            if line == "SLAVEOF NO ONE" && std::mem::take(&mut self.restart_on_promotion) {
                self.restart(PRIMARY);
            }
            let replicas = self.servers.iter().filter(|(_, server)| server.follows == port);
            let listed: Vec<_> = replicas.map(|(port, server)| (server.announced, *port)).collect();
            let is_listed = |(host, port): &(&str, u16)| line.contains(&format!(" {host} {port} "));
            let server = self.server(port);
            let answer = match words[0].as_str() {
                _ if !server.busy.is_empty() => format!("-BUSY Call {}.\r\n", server.busy),
                "PING" => server.pong.into(),
                "INFO" => server.info(port, &listed),
                "SLAVEOF" if server.stubborn => "-LOADING\r\n".into(),
                "SLAVEOF" => {
                    server.follows = words[2].parse().unwrap_or(0);
                    "+OK\r\n".into()
                }
                "FAILOVER" if !server.failover.is_empty() => format!("-{}\r\n", server.failover),
                "FAILOVER" if !listed.iter().any(is_listed) => {
                    "-ERR FAILOVER target HOST and PORT is not a replica.\r\n".into()
                }
                "FAILOVER" if server.aborts_failover => "+OK\r\n".into(),
                "CLIENT" if words[1].ends_with("PAUSE") => {
                    server.paused = words[1] == "PAUSE";
                    "+OK\r\n".into()
                }
                "FAILOVER" => {
                    server.follows = words[3].parse().expect("a port");
                    let new = server.follows;
                    self.server(new).follows = 0;
                    "+OK\r\n".into()
                }
                _ => "+OK\r\n".into(),
            };
            answers += &answer;
            self.server(port).asked.push(line);
        }
        answers
    }

    /// The process of a server ends.
    pub(crate) fn kill(&mut self, port: u16) {
        self.server(port).runs = false;
        self.disconnect(port);
    }

    /// A server closes its connections.
    pub(crate) fn disconnect(&mut self, port: u16) {
        self.end_connections(port, CloseReason::Remote);
    }

    pub(crate) fn end_connections(&mut self, port: u16, why: CloseReason) {
        for conn in
            self.conns.extract_if(.., |_, of| *of == port).map(|(conn, _)| conn).collect::<Vec<_>>()
        {
            self.call(Event::Closed { conn, why });
        }
    }

    pub(crate) fn ask(&mut self, line: &str) -> String {
        let (conn, peer) = (ConnId(0), Peer::Unix { path: "socket".into() });
        self.call(Event::Accepted { conn, listener: Token(0), peer: &peer });
        self.call(Event::Received { conn, bytes: format!("{line}\r\n").as_bytes() });
        let heard: Vec<u8> = self.out.output_of(conn).0.writable().flatten().copied().collect();
        self.out.forget(conn);
        self.call(Event::Closed { conn, why: CloseReason::Remote });
        String::from_utf8(heard).expect("text").replace("\r\n", " ")
    }

    /// The port to which clients are sent.
    pub(crate) fn primary(&mut self) -> u16 {
        let told = self.ask("SENTINEL GET-MASTER-ADDR-BY-NAME db");
        told.split_whitespace().last().expect("a port").parse().expect("a port")
    }

    pub(crate) fn has_asked(&mut self, port: u16, what: &str) -> bool {
        self.server(port).asked.iter().any(|line| line.contains(what))
    }
}

impl Server {
    fn info(&self, port: u16, replicas: &[(&str, u16)]) -> String {
        let line = |(host, port): &(&str, u16)| format!("slave0:ip={host},port={port}\r\n");
        let role = match self.follows {
            0 => format!("role:master\r\n{}", replicas.iter().map(line).collect::<String>()),
            primary => format!(
                "role:slave\r\nmaster_host:10.0.0.1\r\nmaster_port:{primary}\r\n\
                 master_link_status:up\r\n"
            ),
        };
        let text = format!("run_id:{port}-{}\r\n{role}{}", self.run, self.says);
        format!("${}\r\n{text}\r\n", text.len())
    }
}
