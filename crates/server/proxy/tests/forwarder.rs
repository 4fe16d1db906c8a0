//! The forwarder, which connects clients of a port to the current primary, on virtual time.

use connector::{
    HoldRoute, MaintenanceAddress, MoveClients, ReplicaSetRoute, Route, RouteTls, Target,
};
use machine::{
    Action, Address, CloseReason, ConnId, Detail, Event, Machine, NetError, Now, Out, Peer, Span,
    Stopwatch, Token,
};
use proxy::{CloseClients, Forwarder, Setup};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

const CLIENT: ConnId = ConnId(1);
const SERVER: ConnId = ConnId(2);

struct Bench {
    forwarder: Forwarder,
    now: Now,
    out: Out,
    actions: Vec<Action>,
}

impl Bench {
    /// A forwarder from port 6380 to a server at port 1.
    fn new() -> Self {
        Bench::with_room_for(2)
    }

    fn with_room_for(clients: usize) -> Self {
        let here = IpAddr::V4(Ipv4Addr::LOCALHOST);
        let setup = Setup {
            bind: vec![(here, true)],
            backlog: 5,
            source: None,
            clients,
            moves_clients: true,
        };
        let mut bench = Bench {
            forwarder: Forwarder::new(setup),
            now: Now::default(),
            out: Out::new(Stopwatch::Virtual(0)),
            actions: Vec::new(),
        };
        bench.route(6380, 1);
        bench
    }

    fn call(&mut self, event: Event<'_>) {
        self.forwarder.handle(self.now, event, &mut self.out);
        self.out.take_actions(&mut self.actions);
    }

    fn route(&mut self, port: u16, to: u16) {
        let target = Target { host: "10.0.0.1".into(), port: to };
        let message = Box::new(Route { name: "db".into(), port, target, private_only: false });
        self.call(Event::Message { from: Address(0), message });
    }

    /// The newest listener.
    fn listener(&self) -> Token {
        let token = self.actions.iter().rev().find_map(|action| match action {
            Action::Listen { token, .. } => Some(*token),
            _ => None,
        });
        token.expect("a listener")
    }

    fn accept(&mut self, conn: ConnId) {
        let (listener, peer) = (self.listener(), Peer::Unix { path: String::new() });
        self.call(Event::Accepted { conn, listener, peer: &peer });
    }

    /// The token and target port of the latest connection attempt.
    fn attempt(&self) -> (Token, u16) {
        let attempt = self.actions.iter().rev().find_map(|action| match action {
            Action::Connect { token, to, .. } => Some((*token, to.port())),
            _ => None,
        });
        attempt.expect("an attempt")
    }

    /// Completes the latest connection attempt.
    fn connect(&mut self, conn: ConnId) {
        let (token, port) = self.attempt();
        let remote = SocketAddr::from(([10, 0, 0, 1], port));
        let local = SocketAddr::from(([10, 0, 0, 1], 50_000));
        self.call(Event::Connected { conn, token, peer: &Peer::Tcp { local, remote } });
    }

    fn refuse(&mut self) {
        let (token, _) = self.attempt();
        self.call(Event::ConnectFailed { token, why: NetError::Refused });
    }

    fn pass(&mut self, millis: u64) {
        self.now.mono = self.now.mono + Span::millis(millis);
        if self.forwarder.deadline().is_some_and(|at| at <= self.now.mono) {
            self.call(Event::Wake);
        }
    }

    fn sent_to(&mut self, conn: ConnId) -> String {
        let bytes: Vec<u8> = self.out.output_of(conn).0.writable().flatten().copied().collect();
        self.out.forget(conn);
        String::from_utf8(bytes).expect("text")
    }

    fn closes(&self, conn: ConnId) -> bool {
        self.actions.iter().any(|a| matches!(a, Action::Close { conn: of, .. } if *of == conn))
    }
}

#[test]
fn bytes_are_forwarded_both_ways_once_the_server_is_connected() {
    let mut bench = Bench::new();
    bench.accept(CLIENT);
    bench.call(Event::Received { conn: CLIENT, bytes: b"PING" });
    assert_eq!(bench.out.take_consumed(), 0);
    // The client's input is not buffered until the server is connected.
    assert!(matches!(bench.actions.last(), Some(Action::PauseReads { conn: CLIENT })));
    bench.connect(SERVER);
    assert!(matches!(bench.actions.last(), Some(Action::ResumeReads { conn: CLIENT })));
    for (from, to, text) in [(CLIENT, SERVER, "PING"), (SERVER, CLIENT, "+PONG")] {
        bench.call(Event::Received { conn: from, bytes: text.as_bytes() });
        assert_eq!((bench.out.take_consumed(), bench.sent_to(to)), (text.len(), text.into()));
    }
    bench.call(Event::Closed { conn: CLIENT, why: CloseReason::Remote });
    assert!(bench.closes(SERVER));
}

#[test]
fn a_new_primary_closes_connections_to_the_old_one() {
    let mut bench = Bench::new();
    bench.accept(CLIENT);
    bench.connect(SERVER);
    bench.route(6380, 1);
    assert!(!bench.closes(CLIENT), "nothing has changed");
    bench.route(6380, 2);
    assert!(bench.closes(CLIENT) && bench.closes(SERVER));
    bench.accept(ConnId(3));
    assert_eq!(bench.attempt().1, 2);
}

#[test]
fn a_client_that_connects_during_a_failover_waits_for_the_new_primary() {
    let mut bench = Bench::new();
    bench.accept(CLIENT);
    for _ in 0..20 {
        bench.refuse();
        bench.pass(50);
    }
    bench.route(6380, 2);
    assert_eq!(bench.attempt().1, 2);
    bench.connect(SERVER);
    assert!(!bench.closes(CLIENT));
}

#[test]
fn clients_get_an_error_on_timeout_and_beyond_the_client_limit() {
    let mut bench = Bench::new();
    bench.accept(CLIENT);
    bench.pass(5000);
    assert_eq!(bench.sent_to(CLIENT), "-MASTERDOWN The primary of 'db' is not there\r\n");
    assert!(bench.closes(CLIENT) && bench.forwarder.deadline().is_none());
    for conn in [3, 4, 5] {
        bench.accept(ConnId(conn));
    }
    assert_eq!(bench.sent_to(ConnId(5)), "-ERR max number of clients reached\r\n");
}

#[test]
fn a_slow_reader_pauses_only_its_own_server_connection() {
    let mut bench = Bench::new();
    bench.accept(CLIENT);
    bench.connect(SERVER);
    let held = |bench: &Bench| {
        bench.actions.iter().filter(|a| matches!(a, Action::PauseReads { conn: SERVER })).count()
    };
    for _ in 0..16 {
        bench.call(Event::Received { conn: SERVER, bytes: &[b'x'; 64 << 10] });
    }
    assert_eq!(held(&bench), 0);
    bench.call(Event::Received { conn: SERVER, bytes: b"x" });
    assert_eq!(held(&bench), 1);
    bench.call(Event::Drained { conn: CLIENT });
    assert!(matches!(bench.actions.last(), Some(Action::ResumeReads { conn: SERVER })));
}

#[test]
fn a_removed_port_is_closed() {
    let mut bench = Bench::new();
    let old = bench.listener();
    bench.route(6381, 1);
    assert!(bench.actions.iter().any(|a| matches!(a, Action::Unlisten { token } if *token == old)));
    assert!(bench.listener() != old);
    let last = bench.listener();
    bench.route(0, 1);
    assert!(matches!(bench.actions.last(), Some(Action::Unlisten { token }) if *token == last));
}

#[test]
fn a_port_in_use_is_retried() {
    let mut bench = Bench::new();
    let first = bench.listener();
    bench.call(Event::ListenFailed { token: first, why: NetError::AddressInUse });
    bench.pass(500);
    assert_eq!(bench.listener(), first);
    bench.pass(500);
    assert!(bench.listener() != first);
}

#[test]
fn a_port_that_forwards_to_itself_is_closed() {
    let mut bench = Bench::new();
    bench.route(6380, 6380);
    bench.accept(CLIENT);
    bench.connect(SERVER);
    assert!(bench.closes(CLIENT) && bench.closes(SERVER));
    assert!(bench.actions.iter().any(|a| matches!(a, Action::Unlisten { .. })));
}

#[test]
fn a_remote_client_never_reaches_its_server_from_a_loopback_address() {
    let mut bench = Bench::new();
    let target = Target { host: "127.0.0.1".into(), port: 1 };
    let message = Box::new(Route { name: "db".into(), port: 6380, target, private_only: false });
    bench.call(Event::Message { from: Address(0), message });
    let (listener, local) = (bench.listener(), SocketAddr::from(([10, 0, 0, 1], 6380)));
    let peer = Peer::Tcp { local, remote: SocketAddr::from(([10, 0, 0, 7], 9)) };
    bench.call(Event::Accepted { conn: CLIENT, listener, peer: &peer });
    let source = Some(local.ip());
    assert!(matches!(bench.actions.last(), Some(Action::Connect { from, .. }) if *from == source));
    // The driver could not use that source address.
    let [local, remote] = [9, 1].map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
    for _ in 0..2 {
        let (token, _) = bench.attempt();
        bench.call(Event::Connected { conn: SERVER, token, peer: &Peer::Tcp { local, remote } });
        bench.pass(1);
    }
    assert!(bench.sent_to(CLIENT).starts_with("-DENIED") && bench.closes(SERVER));
}

#[test]
fn a_half_close_is_forwarded_after_the_requests_and_replies_still_arrive() {
    let mut bench = Bench::new();
    bench.call(Event::Started);
    assert!(bench.out.keeps_half_open());
    bench.accept(CLIENT);
    bench.connect(SERVER);
    bench.call(Event::Received { conn: CLIENT, bytes: b"PING" });
    bench.call(Event::HalfClosed { conn: CLIENT });
    assert_eq!(bench.sent_to(SERVER), "PING");
    bench.call(Event::Drained { conn: SERVER });
    assert!(matches!(bench.actions.last(), Some(Action::HalfClose { conn: SERVER })));
    bench.call(Event::Received { conn: SERVER, bytes: b"+PONG" });
    assert_eq!(bench.sent_to(CLIENT), "+PONG");
    assert!(!bench.closes(CLIENT) && !bench.closes(SERVER));
    bench.call(Event::HalfClosed { conn: SERVER });
    bench.call(Event::Closed { conn: SERVER, why: CloseReason::Local });
    assert!(bench.closes(CLIENT) && bench.closes(SERVER));
}

const SELECT: &str = "*2\r\n$6\r\nSELECT\r\n$1\r\n3\r\n";
const INCR: &str = "*2\r\n$4\r\nINCR\r\n$1\r\nk\r\n";

impl Bench {
    /// A client has selected a database, and a failover has been announced.
    fn holding(unanswered: &str) -> Self {
        let mut bench = Bench::new();
        bench.accept(CLIENT);
        bench.connect(SERVER);
        assert_eq!(bench.pass_on(CLIENT, SERVER, SELECT), SELECT);
        assert_eq!(bench.pass_on(SERVER, CLIENT, "+OK\r\n"), "+OK\r\n");
        assert_eq!(bench.pass_on(CLIENT, SERVER, unanswered), unanswered);
        bench.call(Event::Message { from: Address(0), message: Box::new(HoldRoute("db".into())) });
        bench
    }

    /// What reaches `to` when `from` sends this.
    fn pass_on(&mut self, from: ConnId, to: ConnId, text: &str) -> String {
        self.call(Event::Received { conn: from, bytes: text.as_bytes() });
        self.out.take_consumed();
        self.sent_to(to)
    }

    fn has_resumed(&self) -> bool {
        matches!(self.actions.last(), Some(Action::ResumeReads { conn: CLIENT }))
    }
}

#[test]
fn a_client_continues_on_the_new_primary_after_an_announced_failover() {
    for is_killed_first in [false, true] {
        let (mut bench, new) = (Bench::holding(INCR), ConnId(3));
        assert_eq!(bench.pass_on(CLIENT, SERVER, INCR), "");
        assert_eq!(bench.pass_on(SERVER, CLIENT, ":1\r\n"), ":1\r\n");
        if is_killed_first {
            bench.call(Event::Closed { conn: SERVER, why: CloseReason::Remote });
        }
        bench.route(6380, 2);
        assert_eq!(bench.attempt().1, 2);
        bench.connect(new);
        assert_eq!(bench.pass_on(CLIENT, new, INCR), SELECT);
        assert_eq!(bench.pass_on(new, CLIENT, "+OK\r\n"), "");
        assert!(bench.has_resumed() && !bench.closes(CLIENT));
        assert_eq!(bench.pass_on(CLIENT, new, INCR), INCR);
    }
}

#[test]
fn a_client_is_disconnected_if_its_request_or_its_state_is_in_doubt() {
    let mut bench = Bench::holding(INCR);
    bench.route(6380, 2);
    assert!(bench.closes(CLIENT));

    let mut bench = Bench::holding("");
    bench.route(6380, 2);
    bench.connect(ConnId(3));
    assert_eq!(bench.pass_on(ConnId(3), CLIENT, "-ERR DB index is out of range\r\n"), "");
    assert!(bench.closes(CLIENT));
}

#[test]
fn requests_wait_only_for_a_second_and_a_later_failover_moves_no_client() {
    let mut bench = Bench::holding("");
    assert_eq!(bench.pass_on(CLIENT, SERVER, INCR), "");
    bench.pass(1000);
    assert!(bench.has_resumed());
    assert_eq!(bench.pass_on(CLIENT, SERVER, INCR), INCR);
    bench.pass_on(SERVER, CLIENT, ":1\r\n");
    bench.route(6380, 2);
    assert!(bench.closes(CLIENT));
}

#[test]
fn before_an_exit_a_client_gets_its_replies_and_sends_no_further_request() {
    for unanswered in ["", INCR] {
        let mut bench = Bench::holding(unanswered);
        bench.call(Event::Message { from: Address(0), message: Box::new(CloseClients) });
        assert!(bench.actions.iter().any(|action| matches!(action, Action::Unlisten { .. })));
        assert_eq!(bench.closes(CLIENT), unanswered.is_empty());
        if !unanswered.is_empty() {
            assert_eq!(bench.pass_on(CLIENT, SERVER, INCR), "");
            bench.call(Event::Drained { conn: SERVER });
            assert!(matches!(bench.actions.last(), Some(Action::HalfClose { conn: SERVER })));
            assert_eq!(bench.pass_on(SERVER, CLIENT, ":1\r\n"), ":1\r\n");
            bench.call(Event::Closed { conn: SERVER, why: CloseReason::Remote });
            assert!(bench.closes(CLIENT));
        }
        // The exit waits for this count.
        for count in ["proxy_clients:1", "proxy_clients:0"] {
            let status = bench.forwarder.status(bench.now, Detail::Statistics, &mut bench.out);
            assert!(status.fields.contains(count), "{}", status.fields);
            bench.call(Event::Closed { conn: CLIENT, why: CloseReason::Local });
        }
    }
}

#[test]
fn before_an_exit_a_worker_can_record_its_last_job_but_pops_no_further_one() {
    let (mut bench, recording, its_server) = (Bench::new(), ConnId(3), ConnId(4));
    for (client, server) in [(CLIENT, SERVER), (recording, its_server)] {
        bench.accept(client);
        bench.connect(server);
    }
    let pop = encode("BRPOP jobs 1");
    bench.pass_on(CLIENT, SERVER, &pop);
    bench.pass_on(SERVER, CLIENT, "*2\r\n+jobs\r\n+first\r\n");
    bench.call(Event::Message { from: Address(0), message: Box::new(CloseClients) });
    bench.pass(200);
    assert_eq!(bench.pass_on(CLIENT, SERVER, &pop), "");
    assert_eq!(bench.pass_on(recording, its_server, INCR), INCR);
    bench.pass_on(its_server, recording, ":1\r\n");
    assert!(!bench.closes(recording));
    bench.pass(50);
    assert!(bench.closes(recording));
}

/// Requests that are separated by `; `.
fn encode(lines: &str) -> String {
    let bytes = lines.split("; ").flat_map(sim::local_client::request);
    String::from_utf8(bytes.collect()).expect("text")
}

const GREETED: &str = "+OK name shared-cursors\r\n";
const NEXT_SERVER: ConnId = ConnId(3);

impl Bench {
    fn in_replica_set() -> Self {
        Bench::new().into_replica_set()
    }

    /// Its route leads to a replica set, and it has connected one client.
    fn into_replica_set(mut self) -> Self {
        let route = ReplicaSetRoute {
            is_tls_optional: false,
            read_port: 0,
            prefers_replica: false,
            replica: None,
            tls: RouteTls::Off,
        };
        self.call(Event::Message { from: Address(0), message: Box::new(route) });
        self.accept(CLIENT);
        self.connect(SERVER);
        self.sent_to(SERVER);
        self
    }

    /// The client has the reply log 7, and has written once.
    fn logging() -> Self {
        let mut bench = Bench::in_replica_set();
        assert_eq!(bench.pass_on(CLIENT, SERVER, INCR), encode("DEPLOYMENT REPLIES OPEN"));
        assert_eq!(bench.pass_on(SERVER, CLIENT, &format!("{GREETED}:7\r\n")), "");
        assert_eq!(bench.pass_on(CLIENT, SERVER, INCR), INCR);
        assert_eq!(bench.pass_on(SERVER, CLIENT, ":1\r\n"), ":1\r\n");
        bench
    }

    /// Returns whether the client has been connected to the next server.
    fn lose_server(&mut self) -> bool {
        self.call(Event::Closed { conn: SERVER, why: CloseReason::Remote });
        self.pass(0);
        let is_kept = !self.closes(CLIENT);
        if is_kept {
            self.connect(NEXT_SERVER);
            assert_eq!(self.sent_to(NEXT_SERVER), encode("DEPLOYMENT PROXIED RESUMABLE name"));
        }
        is_kept
    }
}

#[test]
fn only_the_requests_that_have_not_run_are_sent_again_in_their_database() {
    let mut bench = Bench::logging();
    bench.pass_on(CLIENT, SERVER, &encode("INCR a; SELECT 2; INCR b; BLPOP c 5"));
    assert_eq!(bench.pass_on(SERVER, CLIENT, ":1\r\n+O"), ":1\r\n");
    bench.pass(2000);
    assert!(bench.lose_server());
    let fetch = bench.pass_on(NEXT_SERVER, NEXT_SERVER, GREETED);
    assert_eq!(fetch, encode("DEPLOYMENT REPLIES FETCH 7 2"));
    assert_eq!(bench.pass_on(NEXT_SERVER, CLIENT, "$9\r\n+OK\r\n:5\r\n\r\n"), "+OK\r\n:5\r\n");
    assert_eq!(bench.sent_to(NEXT_SERVER), encode("SELECT 2"));
    bench.pass(1000);
    assert_eq!(
        bench.pass_on(NEXT_SERVER, NEXT_SERVER, "+OK\r\n"),
        encode("DEPLOYMENT REPLIES OPEN")
    );
    assert_eq!(bench.pass_on(NEXT_SERVER, NEXT_SERVER, ":8\r\n"), encode("BLPOP c 4.000"));
    assert!(bench.has_resumed() && !bench.closes(CLIENT));
}

/// Sends requests, whose server ends after `millis` without a reply, again and again. Returns how
/// many servers have got them, of at most five.
fn servers_that_get(requests: &str, millis: u64, is_crash: bool) -> usize {
    let mut bench = Bench::in_replica_set();
    bench.pass_on(SERVER, CLIENT, GREETED);
    let mut sent = bench.pass_on(CLIENT, SERVER, &encode(requests));
    for servers in 0..5 {
        if sent != encode(requests) {
            let error = bench.sent_to(CLIENT);
            assert!(error.starts_with("-ERR The server crashed while") && bench.closes(CLIENT));
            return servers;
        }
        bench.pass(millis);
        bench.call(Event::Closed { conn: SERVER, why: CloseReason::Remote });
        bench.pass(200);
        if is_crash {
            bench.refuse();
            bench.pass(50);
        }
        bench.connect(SERVER);
        bench.sent_to(SERVER);
        sent = bench.pass_on(SERVER, SERVER, GREETED);
    }
    5
}

#[test]
fn a_request_that_may_crash_servers_is_not_carried_to_all_of_them() {
    assert_eq!(servers_that_get("LRANGE l 0 -1", 300, true), 1);
    assert_eq!(servers_that_get("GET a; KEYS *", 300, true), 1);
    assert_eq!(servers_that_get("LRANGE l 0 -1", 1, true), 2);
    assert_eq!(servers_that_get("GET a", 300, true), 3);
    assert_eq!(servers_that_get("KEYS *; XREAD STREAMS s 1", 300, true), 1);
    assert_eq!(servers_that_get("XREAD BLOCK 0 STREAMS s 1; KEYS *", 300, true), 5);
    assert_eq!(servers_that_get("LRANGE l 0 -1", 300, false), 5);
}

#[test]
fn a_costly_write_gets_its_reply_if_it_has_run_before_the_crash() {
    for (log, expected) in [("$4\r\n:3\r\n\r\n", ":3"), ("$0\r\n\r\n", "-ERR The server crashed")] {
        let mut bench = Bench::logging();
        bench.pass_on(CLIENT, SERVER, &encode("SUNIONSTORE d s"));
        bench.pass(300);
        bench.call(Event::Closed { conn: SERVER, why: CloseReason::Remote });
        bench.pass(0);
        bench.refuse();
        bench.pass(50);
        bench.connect(NEXT_SERVER);
        let reply = bench.pass_on(NEXT_SERVER, CLIENT, &format!("{GREETED}{log}"));
        assert!(reply.starts_with(expected), "{reply}");
        assert_eq!(bench.closes(CLIENT), expected != ":3");
        assert!(!bench.sent_to(NEXT_SERVER).contains("SUNIONSTORE"));
    }
}

#[test]
fn a_client_is_disconnected_if_a_request_in_flight_cannot_be_repeated() {
    for (requests, replies, is_kept) in [
        ("MULTI; INCR a", "+OK\r\n+QUEUED\r\n", true),
        ("MULTI; INCR a", "+OK\r\n-OOM\r\n", false),
        ("CONFIG SET maxmemory 1", "", false),
        ("CONFIG SET maxmemory 1", "+OK\r\n", true),
        ("MIGRATE h 1 k 0 1", "", false),
        ("RENAMED", "", false),
        ("BLPOP a 0; XREAD BLOCK 0 STREAMS log $", "", false),
        ("CLIENT MAINT_NOTIFICATIONS ON", "", true),
        ("CLIENT ID", ":4\r\n", true),
        ("CLIENT ID; BLPOP jobs 0", ":4\r\n", false),
        ("CLIENT ID", ":4\r\n>2\r\n$10\r\ninvalidate\r\n_\r\n", false),
        ("AUTH token", "", false),
        ("GET a", &format!("$2000000\r\n{}", "x".repeat(1 << 20)), false),
    ] {
        let mut bench = Bench::logging();
        bench.pass_on(CLIENT, SERVER, &encode(requests));
        bench.pass_on(SERVER, CLIENT, replies);
        assert_eq!(bench.lose_server(), is_kept, "{requests}");
    }
}

impl Bench {
    /// A new client sends each of these requests, and gets `+OK`.
    fn after_requests(lines: &str) -> Self {
        let mut bench = Bench::in_replica_set();
        bench.pass_on(SERVER, CLIENT, GREETED);
        for line in lines.split("; ") {
            assert_eq!(bench.pass_on(CLIENT, SERVER, &encode(line)), encode(line));
            assert_eq!(bench.pass_on(SERVER, CLIENT, "+OK\r\n"), "+OK\r\n");
        }
        bench
    }

    /// Loses the server. Returns what the next one is sent after the greeting.
    fn restoration(&mut self) -> String {
        self.call(Event::Closed { conn: SERVER, why: CloseReason::Remote });
        self.pass(0);
        assert!(!self.closes(CLIENT));
        self.connect(NEXT_SERVER);
        self.sent_to(NEXT_SERVER).replace(&encode("DEPLOYMENT PROXIED RESUMABLE name"), "")
    }
}

#[test]
fn the_next_server_gets_the_current_settings_and_not_their_history() {
    let alternating = "SELECT 1; AUTH token; ".repeat(500) + "SELECT 2";
    for (history, expected) in [
        ("HELLO 3 AUTH app old; SELECT 2; AUTH app new", "HELLO 3 AUTH app new; SELECT 2"),
        ("AUTH old; CLIENT SETNAME a; AUTH line\nbreak", "AUTH line\nbreak; CLIENT SETNAME a"),
        ("CLIENT TRACKING OFF; SELECT 1", "SELECT 1"),
        ("HELLO 3; CLIENT TRACKING ON; CLIENT TRACKING OFF", "HELLO 3"),
        ("HELLO 3 AUTH app old; SELECT 2; RESET", "RESET"),
        ("HELLO 3 AUTH app old; SELECT 2; RESET; AUTH app new", "AUTH app new"),
        (&alternating, "AUTH token; SELECT 2"),
    ] {
        let mut bench = Bench::after_requests(history);
        assert_eq!(bench.restoration(), encode(expected), "{history:.60}");
        assert_eq!(bench.sent_to(CLIENT), "", "{history:.60}");
    }
}

#[test]
fn a_client_that_has_written_continues_after_it_has_renewed_its_password() {
    let mut bench = Bench::logging();
    bench.pass_on(CLIENT, SERVER, &encode("AUTH new"));
    assert_eq!(bench.pass_on(SERVER, CLIENT, "+OK\r\n"), "+OK\r\n");
    assert_eq!(bench.sent_to(SERVER), encode("DEPLOYMENT REPLIES OPEN"));
    assert_eq!(bench.pass_on(SERVER, CLIENT, ":8\r\n"), "");
    assert_eq!(bench.restoration(), encode("AUTH new"));
    let fetch = bench.pass_on(NEXT_SERVER, NEXT_SERVER, &format!("{GREETED}+OK\r\n"));
    assert_eq!(fetch, encode("DEPLOYMENT REPLIES FETCH 8 0"));
}

#[test]
fn a_fetched_reply_can_return_a_setting_to_its_default() {
    let mut bench = Bench::logging();
    bench.pass_on(CLIENT, SERVER, &encode("SELECT 2; SELECT 0; INCR a"));
    bench.pass_on(SERVER, CLIENT, "+OK\r\n");
    assert_eq!(bench.restoration(), encode("SELECT 2"));
    bench.pass_on(NEXT_SERVER, NEXT_SERVER, &format!("{GREETED}+OK\r\n"));
    let sent = bench.pass_on(NEXT_SERVER, NEXT_SERVER, "$9\r\n+OK\r\n:5\r\n\r\n");
    assert_eq!(sent, encode("SELECT 0"));
}

#[test]
fn a_library_that_leaves_idle_connections_unread_is_notified_with_its_next_reply() {
    for (library, is_early) in
        [("node-redis", true), ("redis-py", false), ("go-redis(,go1)", false)]
    {
        let setup = format!("CLIENT SETINFO LIB-NAME {library}; CLIENT MAINT_NOTIFICATIONS ON");
        let mut bench = Bench::after_requests(&format!("HELLO 3; {setup}"));
        let address = MaintenanceAddress::parse("db.example").expect("an address");
        let message = Box::new(MoveClients { address, timeout: Span::secs(6) });
        bench.call(Event::Message { from: Address(0), message });
        bench.pass(3000);
        assert_eq!(bench.sent_to(CLIENT).contains("MOVING"), is_early, "{library}");
        assert_eq!(bench.pass_on(CLIENT, CLIENT, &encode("GET k")).contains("MOVING"), !is_early);
    }
}

const TAIL_READ: &str = "XREAD BLOCK 0 STREAMS log $";
const TAIL_QUERY: &str = "XREAD STREAMS log +";

#[test]
fn a_read_of_new_stream_entries_continues_where_it_has_begun() {
    let mut bench = Bench::logging();
    let sent = bench.pass_on(CLIENT, SERVER, &encode(&format!("{TAIL_READ}; GET a")));
    assert_eq!(sent, encode(&format!("{TAIL_QUERY}; {TAIL_READ}")));
    let last_entry = "*1\r\n*2\r\n+log\r\n*1\r\n*2\r\n+7-0\r\n*0\r\n";
    assert_eq!(bench.pass_on(SERVER, CLIENT, last_entry), "");
    assert!(bench.has_resumed());
    bench.pass_on(CLIENT, SERVER, &encode("GET a"));
    assert!(bench.lose_server());
    // The server has counted the query.
    let fetch = bench.pass_on(NEXT_SERVER, NEXT_SERVER, GREETED);
    assert_eq!(fetch, encode("DEPLOYMENT REPLIES FETCH 7 2"));
    let sent = bench.pass_on(NEXT_SERVER, NEXT_SERVER, "$0\r\n\r\n:8\r\n");
    assert!(sent.ends_with(&encode("XREAD BLOCK 0 STREAMS log 7-0; GET a")), "{sent}");
}

#[test]
fn the_next_primary_is_asked_for_the_end_of_a_stream_if_the_first_has_not_answered() {
    let mut bench = Bench::after_requests("PING");
    bench.pass_on(CLIENT, SERVER, &encode(TAIL_READ));
    assert!(bench.lose_server());
    let sent = bench.pass_on(NEXT_SERVER, NEXT_SERVER, GREETED);
    assert_eq!(sent, encode(&format!("{TAIL_QUERY}; {TAIL_READ}")));
    assert_eq!(bench.pass_on(NEXT_SERVER, CLIENT, "*-1\r\n+entry\r\n"), "+entry\r\n");
}

#[test]
fn an_unknown_outcome_ends_the_connection_without_an_error() {
    let unknown = format!("{GREETED}-ERR The outcome of these requests is unknown\r\n");
    for replies in
        [&unknown, "-ERR max number of clients reached\r\n", "-ERR unknown subcommand\r\n+OK\r\n"]
    {
        let mut bench = Bench::logging();
        bench.pass_on(CLIENT, SERVER, INCR);
        assert!(bench.lose_server());
        assert_eq!(bench.pass_on(NEXT_SERVER, CLIENT, replies), "");
        assert!(bench.closes(CLIENT) && !bench.sent_to(NEXT_SERVER).contains("INCR"));
    }
    let mut bench = Bench::logging();
    bench.pass_on(CLIENT, SERVER, INCR);
    bench.route(6380, 0);
    for (millis, is_closed) in [(0, false), (29_999, false), (1, true)] {
        bench.pass(millis);
        assert_eq!((bench.closes(CLIENT), bench.sent_to(CLIENT)), (is_closed, String::new()));
    }
}

#[test]
fn a_cursor_continues_only_on_a_server_that_shares_it() {
    for (greeting, is_kept) in [(GREETED, true), ("+OK other -\r\n", false)] {
        let mut bench = Bench::logging();
        bench.pass_on(CLIENT, SERVER, &encode("SCAN 0"));
        assert!(bench.lose_server());
        bench.pass_on(NEXT_SERVER, CLIENT, greeting);
        assert_eq!(bench.closes(CLIENT), !is_kept);
    }
}

#[test]
fn a_request_that_binds_a_client_waits_for_the_greeting() {
    let mut bench = Bench::in_replica_set();
    assert_eq!(bench.pass_on(CLIENT, SERVER, &encode("MONITOR")), "");
    bench.pass_on(SERVER, CLIENT, GREETED);
    let sent = bench.pass_on(CLIENT, SERVER, &encode("MONITOR"));
    assert_eq!(sent, encode("holdfast:notice leave; MONITOR"));
}

#[test]
fn a_primary_of_an_older_release_or_outside_a_deployment_is_refused() {
    for greeting in ["-ERR unknown subcommand 'PROXIED'\r\n", "+OK\r\n"] {
        let mut bench = Bench::in_replica_set();
        bench.pass_on(CLIENT, SERVER, INCR);
        let reply = bench.pass_on(SERVER, CLIENT, greeting);
        assert!(reply.starts_with("-ERR") && reply.contains(wire::release::TOO_OLD), "{reply}");
        assert!(bench.closes(CLIENT) && !bench.sent_to(SERVER).contains("INCR"));
    }
}

#[test]
fn a_large_reply_is_acknowledged_at_once() {
    let mut bench = Bench::logging();
    bench.pass_on(CLIENT, SERVER, &encode("LPOP jobs"));
    let reply = format!("+{}\r\n", "x".repeat(20_000));
    assert_eq!(bench.pass_on(SERVER, SERVER, &reply), encode("holdfast:notice 2"));
}

#[test]
fn a_medium_reply_is_acknowledged_with_the_next_request_or_after_a_delay() {
    let (mut bench, reply) = (Bench::logging(), format!("+{}\r\n", "x".repeat(2000)));
    bench.pass_on(CLIENT, SERVER, &encode("LPOP jobs"));
    assert_eq!(bench.pass_on(SERVER, SERVER, &reply), "");
    let sent = bench.pass_on(CLIENT, SERVER, &encode("LPOP jobs"));
    assert_eq!(sent, encode("holdfast:notice 2; LPOP jobs"));
    assert_eq!(bench.pass_on(SERVER, SERVER, &reply), "");
    bench.pass(20);
    assert_eq!(bench.sent_to(SERVER), encode("holdfast:notice 3"));
}

#[test]
fn a_subscriber_continues_at_its_position_and_its_write_follows_its_confirmations() {
    let mut bench = Bench::logging();
    let sent = bench.pass_on(CLIENT, SERVER, &encode("SUBSCRIBE a; INCR k"));
    assert!(
        sent.contains("frame-messages") && sent.contains("SUBSCRIBE") && !sent.contains("INCR")
    );
    let confirmation = encode("subscribe a 1");
    let frames = format!("@c 40 {}\r\n{confirmation}@m 41 3\r\none", confirmation.len());
    assert_eq!(bench.pass_on(SERVER, CLIENT, &frames), confirmation + "one");
    assert!(bench.lose_server());
    bench.pass_on(NEXT_SERVER, NEXT_SERVER, &format!("{GREETED}$0\r\n\r\n"));
    assert_eq!(
        bench.pass_on(NEXT_SERVER, NEXT_SERVER, ":8\r\n"),
        encode("holdfast:notice frame-messages; subscribe a; holdfast:notice catch-up:41")
    );
    let frames = "@c 43 2\r\nok@m 44 4\r\nlive@r 44 6\r\nmissed";
    assert_eq!(bench.pass_on(NEXT_SERVER, CLIENT, frames), "missed");
    bench.pass_on(CLIENT, NEXT_SERVER, INCR);
    bench.pass_on(NEXT_SERVER, CLIENT, ":2\r\n");
    assert_eq!(bench.pass_on(CLIENT, NEXT_SERVER, INCR), INCR, "a short reply needs no notice");
    bench.pass_on(NEXT_SERVER, CLIENT, &format!("+{}\r\n", "x".repeat(128)));
    // The server has counted the proxy's SUBSCRIBE.
    assert_eq!(bench.pass_on(CLIENT, NEXT_SERVER, INCR), encode("holdfast:notice 3; INCR k"));
}

const OPENER: ConnId = ConnId(10);
const TUNNEL: ConnId = ConnId(11);
const THIRD: ConnId = ConnId(12);

impl Bench {
    /// A second client has asked the server for a tunnel, and a third one waits for the answer.
    fn opening_tunnel() -> Self {
        let mut bench = Bench::with_room_for(9).into_replica_set();
        bench.accept(OPENER);
        bench.connect(TUNNEL);
        assert_eq!(bench.sent_to(TUNNEL), encode("DEPLOYMENT PROXIED TUNNEL"));
        bench.accept(THIRD);
        assert_eq!(bench.attempts(), (2, 0));
        bench
    }

    /// How many attempts have been direct, and how many through a tunnel.
    fn attempts(&self) -> (usize, usize) {
        let count = |is_one: fn(&&Action) -> bool| self.actions.iter().filter(is_one).count();
        let direct = count(|action| matches!(action, Action::Connect { .. }));
        (direct, count(|action| matches!(action, Action::ConnectInTunnel { .. })))
    }
}

#[test]
fn waiting_clients_join_a_new_tunnel_and_leave_one_that_is_silent() {
    let mut bench = Bench::opening_tunnel();
    assert_eq!(bench.pass_on(TUNNEL, TUNNEL, ":1"), "");
    assert_eq!(bench.pass_on(TUNNEL, TUNNEL, ":1\r\n"), encode("DEPLOYMENT PROXIED RESUMABLE -"));
    assert_eq!(bench.attempts(), (2, 1));
    bench.pass(500);
    bench.accept(ConnId(13));
    assert_eq!(bench.attempts(), (4, 1));
    assert!(!bench.closes(TUNNEL) && !bench.closes(THIRD));
}

#[test]
fn clients_connect_by_themselves_if_the_server_does_not_accept_a_tunnel() {
    for reply in [":0\r\n", "-ERR unknown subcommand\r\n", "-DENIED\r\n", ""] {
        let mut bench = Bench::opening_tunnel();
        assert_eq!(bench.pass_on(TUNNEL, OPENER, reply), "");
        bench.pass(500);
        bench.pass(50);
        assert_eq!(bench.attempts(), (4, 0), "{reply}");
        bench.connect(ConnId(13));
        assert_eq!(bench.sent_to(ConnId(13)), encode("DEPLOYMENT PROXIED RESUMABLE -"));
    }
}

#[test]
fn a_new_primary_is_asked_for_a_tunnel_once() {
    let mut bench = Bench::opening_tunnel();
    bench.route(6380, 2);
    bench.pass(50);
    assert!(bench.closes(TUNNEL));
    assert_eq!((bench.attempts(), bench.attempt().1), ((3, 0), 2));
}

#[test]
fn a_tls_client_gets_its_handshake_although_there_is_no_primary() {
    let mut bench = Bench::new();
    let route = ReplicaSetRoute {
        is_tls_optional: false,
        read_port: 0,
        prefers_replica: false,
        replica: None,
        tls: RouteTls::Decrypt,
    };
    bench.call(Event::Message { from: Address(0), message: Box::new(route) });
    bench.route(6380, 0);
    bench.accept(CLIENT);
    assert!(matches!(bench.actions.last(), Some(Action::StartTls { conn: CLIENT, .. })));
    bench.pass(10_000);
    assert_eq!(bench.sent_to(CLIENT), "", "an error in plaintext");
}

const READERS: [ConnId; 4] = [ConnId(20), ConnId(21), ConnId(22), ConnId(23)];
const REPLICA: ConnId = ConnId(30);

impl Bench {
    /// Four clients read from the replica at port 2. The second has asked it for a tunnel.
    fn opening_replica_tunnel() -> Self {
        let mut bench = Bench::with_room_for(9);
        let route = ReplicaSetRoute {
            is_tls_optional: false,
            read_port: 0,
            prefers_replica: true,
            replica: Some(Target { host: "10.0.0.1".into(), port: 2 }),
            tls: RouteTls::Off,
        };
        bench.call(Event::Message { from: Address(0), message: Box::new(route) });
        for (index, client) in READERS.into_iter().enumerate() {
            let primary = ConnId(client.0 + 20);
            bench.accept(client);
            if index == 1 {
                // The primary declines a tunnel, so that each client has one attempt.
                bench.connect(ConnId(50));
                bench.pass_on(ConnId(50), client, ":0\r\n");
            }
            bench.connect(primary);
            bench.sent_to(primary);
            bench.pass_on(primary, client, GREETED);
        }
        bench.actions.clear();
        bench.read(0);
        bench.read(1);
        bench.connect(REPLICA);
        assert_eq!(bench.sent_to(REPLICA), encode("DEPLOYMENT PROXIED TUNNEL"));
        bench
    }

    /// A client sends a read. Returns what its primary gets.
    fn read(&mut self, reader: usize) -> String {
        self.pass_on(READERS[reader], ConnId(READERS[reader].0 + 20), &encode("GET k"))
    }
}

#[test]
fn the_reads_of_several_clients_share_a_tunnel_to_the_replica() {
    let mut bench = Bench::opening_replica_tunnel();
    assert_eq!(bench.read(2), encode("GET k"));
    let requests = bench.pass_on(REPLICA, REPLICA, ":1\r\n");
    assert_eq!(requests, encode("DEPLOYMENT PROXIED READONLY; GET k"));
    assert_eq!(bench.pass_on(REPLICA, READERS[1], "+OK\r\n$1\r\nv\r\n"), "$1\r\nv\r\n");
    assert_eq!((bench.read(3), bench.attempts()), (String::new(), (2, 1)));
}

#[test]
fn a_replica_that_declines_a_tunnel_serves_the_reads_directly() {
    let mut bench = Bench::opening_replica_tunnel();
    let requests = bench.pass_on(REPLICA, REPLICA, ":0\r\n");
    assert_eq!(requests, encode("DEPLOYMENT PROXIED READONLY; GET k"));
    assert_eq!((bench.read(2), bench.attempts()), (String::new(), (3, 0)));
}

#[test]
fn the_primary_answers_if_the_replica_leaves_the_request_for_a_tunnel_unanswered() {
    let mut bench = Bench::opening_replica_tunnel();
    bench.pass(1250);
    assert_eq!(bench.sent_to(ConnId(READERS[1].0 + 20)), encode("GET k"));
    bench.pass(1000);
    assert_eq!((bench.read(2), bench.attempts()), (String::new(), (3, 0)));
}

#[test]
fn a_route_for_private_addresses_rejects_a_public_one() {
    let mut bench = Bench::new();
    let (name, target) = ("db".into(), Target { host: "10.0.0.1".into(), port: 1 });
    let route = Route { name, port: 6380, target, private_only: true };
    bench.call(Event::Message { from: Address(0), message: Box::new(route) });
    for (conn, ip, is_denied) in [(1, [192, 0, 2, 1], true), (2, [10, 0, 0, 9], false)] {
        let peer = Peer::Tcp { local: ([10, 0, 0, 2], 6380).into(), remote: (ip, 50_000).into() };
        let (conn, listener) = (ConnId(conn), bench.listener());
        bench.call(Event::Accepted { conn, listener, peer: &peer });
        assert_eq!(bench.sent_to(conn).starts_with("-DENIED"), is_denied);
    }
}
