//! How one Sentinel, whose word is enough, replaces a primary: on virtual time, over servers that
//! only say what they are.

use machine::{
    Action, CloseReason, ConnId, Event, FileOp, FileOutput, Instant, Machine, NetError, Now, Out,
    Peer, Span, Stopwatch, Token,
};
use sentinel::{Place, Sentinel, Settings, Setup, Words};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use wire::value::{self, Value};

const PRIMARY: u16 = 1;
const REPLICA: u16 = 2;
const OTHER: u16 = 3;

/// A server, by its port.
struct Server {
    runs: bool,
    /// Its host is there.
    reachable: bool,
    /// It answers nothing.
    hangs: bool,
    /// It answers BUSY to everything, and names this command; empty: it does not.
    busy: &'static str,
    /// It does not do what it is told.
    stubborn: bool,
    /// Which process it is.
    run: u32,
    /// Whom it follows, by port; 0: nobody.
    follows: u16,
    /// Further lines of its INFO.
    says: &'static str,
    /// What it answers to FAILOVER; empty: it hands over.
    failover: &'static str,
    asked: Vec<String>,
}

fn server(follows: u16) -> Server {
    Server {
        runs: true,
        reachable: true,
        hangs: false,
        busy: "",
        stubborn: false,
        run: 1,
        follows,
        says: "slave_repl_offset:100\r\n",
        failover: "",
        asked: Vec::new(),
    }
}

struct World {
    sentinel: Sentinel,
    now: Now,
    out: Out,
    conns: BTreeMap<ConnId, u16>,
    servers: BTreeMap<u16, Server>,
    count: u32,
}

impl World {
    fn new(more: &str) -> Self {
        let text =
            format!("monitor db 10.0.0.1 {PRIMARY} 1\ndown-after-milliseconds db 3000{more}");
        let words = |line: &str| line.split(' ').map(|word| word.into()).collect();
        let lines: Vec<Words> = text.lines().map(words).collect();
        let place = Place { port: 26379, clients: 10, ..Place::default() };
        let settings = Settings::read(&lines, &|_| true).expect("settings");
        let servers = [(PRIMARY, 0), (REPLICA, PRIMARY)];
        let mut world = World {
            sentinel: Sentinel::new(Setup { settings, place, seed: 7 }),
            now: Now { mono: Instant(0) + Span::secs(100), ..Now::default() },
            out: Out::new(Stopwatch::Virtual(0)),
            conns: BTreeMap::new(),
            servers: servers.map(|(port, follows)| (port, server(follows))).into(),
            count: 0,
        };
        world.call(Event::Started);
        world.pass(15_000);
        world
    }

    fn server(&mut self, port: u16) -> &mut Server {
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
                Action::Close { conn, .. } => drop(self.conns.remove(&conn)),
                _ => {}
            }
        }
    }

    fn connect(&mut self, token: Token, to: SocketAddr) {
        if !self.servers.get(&to.port()).is_none_or(|server| server.reachable) {
            // The system goes on asking.
            return;
        }
        if !self.servers.get(&to.port()).is_some_and(|server| server.runs) {
            return self.call(Event::ConnectFailed { token, why: NetError::Refused });
        }
        self.count += 1;
        let conn = ConnId(self.count);
        self.conns.insert(conn, to.port());
        let local = SocketAddr::from(([10, 0, 0, 9], 1));
        self.call(Event::Connected { conn, token, peer: &Peer::Tcp { local, remote: to } });
    }

    /// So many milliseconds pass; servers answer at once.
    fn pass(&mut self, millis: u64) {
        for _ in 0..millis / 5 {
            self.now.mono = self.now.mono + Span::millis(5);
            self.call(Event::Wake);
            for (conn, port) in self.conns.clone() {
                let bytes: Vec<u8> =
                    self.out.output_of(conn).0.writable().flatten().copied().collect();
                self.out.forget(conn);
                if self.server(port).hangs {
                    continue;
                }
                let answers = self.answer(port, &bytes);
                if !answers.is_empty() {
                    self.call(Event::Received { conn, bytes: answers.as_bytes() });
                }
            }
        }
    }

    fn answer(&mut self, port: u16, mut bytes: &[u8]) -> String {
        let mut answers = String::new();
        while let Ok(Some((Value::Array(words), len))) = value::decode(bytes) {
            bytes = &bytes[len..];
            let word = |word: &Value| String::from_utf8_lossy(word.as_bytes().unwrap()).into();
            let words: Vec<String> = words.iter().map(word).collect();
            let line = words.join(" ");
            let server = self.server(port);
            let answer = match words[0].as_str() {
                _ if !server.busy.is_empty() => format!("-BUSY Call {}.\r\n", server.busy),
                "PING" => "+PONG\r\n".into(),
                "INFO" => server.info(port),
                "SLAVEOF" if server.stubborn => "-LOADING\r\n".into(),
                "SLAVEOF" => {
                    server.follows = words[2].parse().unwrap_or(0);
                    "+OK\r\n".into()
                }
                "FAILOVER" if !server.failover.is_empty() => format!("-{}\r\n", server.failover),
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
    fn kill(&mut self, port: u16) {
        self.server(port).runs = false;
        for conn in
            self.conns.extract_if(.., |_, of| *of == port).map(|(conn, _)| conn).collect::<Vec<_>>()
        {
            self.call(Event::Closed { conn, why: CloseReason::Remote });
        }
    }

    fn ask(&mut self, line: &str) -> String {
        let (conn, peer) = (ConnId(0), Peer::Unix { path: "socket".into() });
        self.call(Event::Accepted { conn, listener: Token(0), peer: &peer });
        self.call(Event::Received { conn, bytes: format!("{line}\r\n").as_bytes() });
        let heard: Vec<u8> = self.out.output_of(conn).0.writable().flatten().copied().collect();
        self.out.forget(conn);
        self.call(Event::Closed { conn, why: CloseReason::Remote });
        String::from_utf8(heard).expect("text").replace("\r\n", " ")
    }

    /// The port to which clients are sent.
    fn primary(&mut self) -> u16 {
        let told = self.ask("SENTINEL GET-MASTER-ADDR-BY-NAME db");
        told.split_whitespace().last().expect("a port").parse().expect("a port")
    }

    fn has_asked(&mut self, port: u16, what: &str) -> bool {
        self.server(port).asked.iter().any(|line| line.contains(what))
    }
}

impl Server {
    fn info(&self, port: u16) -> String {
        let role = match self.follows {
            0 if port == PRIMARY => "role:master\r\nslave0:ip=10.0.0.1,port=2\r\n".into(),
            0 => "role:master\r\n".into(),
            primary => format!(
                "role:slave\r\nmaster_host:10.0.0.1\r\nmaster_port:{primary}\r\n\
                 master_link_status:up\r\n"
            ),
        };
        let text = format!("run_id:{port}-{}\r\n{role}{}", self.run, self.says);
        format!("${}\r\n{text}\r\n", text.len())
    }
}

#[test]
fn a_process_that_has_ended_is_replaced_at_once() {
    let mut world = World::new("");
    world.kill(PRIMARY);
    world.pass(300);
    assert_eq!(world.primary(), REPLICA);
    assert!(world.has_asked(REPLICA, "SLAVEOF NO ONE"));
}

#[test]
fn silence_is_waited_for_where_refusals_do_not_count() {
    let mut world = World::new("\ndown-when-refused db no");
    world.kill(PRIMARY);
    world.pass(2900);
    assert_eq!(world.primary(), PRIMARY);
    world.pass(600);
    assert_eq!(world.primary(), REPLICA);
}

#[test]
fn one_that_was_never_there_may_still_be_starting() {
    let mut world = World::new("");
    // The link to the new primary is a new one.
    world.server(PRIMARY).runs = false;
    world.ask("SENTINEL RESET db");
    world.pass(2900);
    assert!(!world.ask("SENTINEL MASTER db").contains("s_down"));
    world.pass(600);
    assert!(world.ask("SENTINEL MASTER db").contains("s_down"));
}

#[test]
fn a_wanted_failover_is_the_primarys_own_work() {
    let mut world = World::new("");
    assert_eq!(world.ask("SENTINEL FAILOVER db"), "+OK ");
    world.pass(100);
    assert_eq!(world.primary(), REPLICA);
    assert!(world.has_asked(PRIMARY, "FAILOVER TO 10.0.0.1 2 TIMEOUT 2000"));
    assert!(!world.has_asked(REPLICA, "SLAVEOF NO ONE"));
    // Its clients have nothing to look for there any more, and are not refused before they know.
    let asked = &world.server(PRIMARY).asked;
    let lines = ["CLIENT PAUSE 2500 WRITE", "CLIENT KILL TYPE normal", "EXEC", "CLIENT UNPAUSE"];
    let places = lines.map(|line| asked.iter().position(|asked| asked == line));
    assert!(places[0].is_some() && places.is_sorted(), "{asked:?}");
}

#[test]
fn a_primary_that_cannot_hand_over_is_replaced_and_one_that_does_not_is_kept() {
    for (refusal, primary) in [
        ("ERR unknown command 'FAILOVER'", REPLICA),
        ("NOPERM this user has no permissions", REPLICA),
        ("ERR FAILOVER already in progress.", PRIMARY),
        ("ERR FAILOVER target replica is not online.", PRIMARY),
    ] {
        let mut world = World::new("");
        world.server(PRIMARY).failover = refusal;
        assert_eq!(world.ask("SENTINEL FAILOVER db"), "+OK ");
        world.pass(300);
        assert_eq!(world.primary(), primary, "{refusal}");
        assert_eq!(world.has_asked(REPLICA, "SLAVEOF NO ONE"), primary == REPLICA, "{refusal}");
        assert!(world.has_asked(PRIMARY, "CLIENT UNPAUSE"), "{refusal}");
    }
}

#[test]
fn a_primary_that_lost_its_data_is_replaced_by_who_has_it() {
    let mut world = World::new("");
    world.server(REPLICA).says = "slave_repl_offset:100\r\nmaster_refused:it is empty\r\n";
    world.pass(12_000);
    assert_eq!(world.primary(), REPLICA);
}

#[test]
fn who_came_back_with_an_old_file_is_not_preferred() {
    let mut world = World::new("");
    let says = "slave_repl_offset:5\r\nslave_priority:1\r\nmaster_link_down_since_seconds:-1\r\n";
    let server = Server { says, ..server(PRIMARY) };
    world.servers.insert(OTHER, server);
    world.server(PRIMARY).says = "slave1:ip=10.0.0.1,port=3\r\n";
    world.pass(12_000);
    assert!(world.ask("SENTINEL REPLICAS db").starts_with("*2 "));
    world.kill(PRIMARY);
    world.pass(300);
    assert_eq!(world.primary(), REPLICA);
}

#[test]
fn a_primary_whose_settings_make_it_a_replica_again_is_replaced() {
    for (run, primary) in [(1, PRIMARY), (2, REPLICA)] {
        let mut world = World::new("");
        let server = world.server(PRIMARY);
        (server.run, server.follows) = (run, OTHER);
        world.pass(12_000);
        // The same process has been told to follow: whoever did that will say so.
        assert_eq!(world.primary(), primary, "run {run}");
    }
}

#[test]
fn a_host_that_is_back_is_seen_soon() {
    let mut world = World::new("");
    world.server(PRIMARY).reachable = false;
    world.kill(PRIMARY);
    world.server(PRIMARY).runs = true;
    world.pass(40_000);
    assert_eq!(world.primary(), REPLICA);
    world.server(PRIMARY).reachable = true;
    world.pass(4000);
    assert!(!world.ask("SENTINEL REPLICAS db").contains("s_down"));
    // It took itself for the primary, and nobody else knows better.
    assert_eq!(world.server(PRIMARY).follows, REPLICA);
}

#[test]
fn a_primary_that_hangs_does_not_keep_its_role_from_others() {
    let mut world = World::new("");
    world.server(PRIMARY).hangs = true;
    assert_eq!(world.ask("SENTINEL FAILOVER db"), "+OK ");
    world.pass(4000);
    assert_eq!(world.primary(), REPLICA);
}

#[test]
fn a_new_primary_that_dies_before_all_follow_it_is_replaced_too() {
    let mut world = World::new("");
    let says = "slave_repl_offset:50\r\nmaster_link_down_since_seconds:100\r\n";
    world.servers.insert(OTHER, Server { says, stubborn: true, ..server(PRIMARY) });
    world.server(PRIMARY).says = "slave1:ip=10.0.0.1,port=3\r\n";
    world.pass(12_000);
    world.kill(PRIMARY);
    world.pass(300);
    assert_eq!(world.primary(), REPLICA);
    world.kill(REPLICA);
    world.server(OTHER).stubborn = false;
    world.pass(8000);
    assert_eq!(world.primary(), OTHER);
}

#[test]
fn who_cannot_obey_yet_is_told_once_a_second() {
    let mut world = World::new("");
    world.kill(PRIMARY);
    world.pass(2000);
    let server = world.server(PRIMARY);
    (server.runs, server.run, server.stubborn) = (true, 2, true);
    world.pass(10_000);
    let told = world.server(PRIMARY).asked.iter().filter(|line| line.starts_with("SLAVEOF"));
    let told = told.count();
    assert!((5..=11).contains(&told), "{told}");
}

#[test]
fn a_busy_primary_is_kept_and_told_to_end_each_script() {
    let mut world = World::new("");
    for kill in ["SCRIPT KILL", "FUNCTION KILL"] {
        world.server(PRIMARY).busy = kill;
        world.pass(2900);
        assert!(!world.has_asked(PRIMARY, kill));
        world.pass(60_000);
        assert_eq!(world.server(PRIMARY).asked.iter().filter(|line| *line == kill).count(), 1);
        assert_eq!(world.primary(), PRIMARY);
        world.server(PRIMARY).busy = "";
        world.pass(1000);
    }
}

#[test]
fn a_busy_primary_is_replaced_when_a_person_wants_it() {
    let mut world = World::new("");
    world.server(PRIMARY).busy = "SCRIPT KILL";
    world.pass(10_000);
    assert_eq!(world.ask("SENTINEL FAILOVER db"), "+OK ");
    world.pass(1000);
    assert_eq!(world.primary(), REPLICA);
}

#[test]
fn a_busy_replica_is_not_promoted() {
    let mut world = World::new("");
    world.server(REPLICA).busy = "SCRIPT KILL";
    world.pass(4000);
    world.kill(PRIMARY);
    world.pass(1000);
    assert!(world.has_asked(REPLICA, "SCRIPT KILL") && !world.has_asked(REPLICA, "SLAVEOF"));
}
