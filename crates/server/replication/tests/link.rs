//! The replica's handshake up to the PSYNC reply: what it sends and what it logs.

use machine::{Action, ConnId, Instant, NetError, Out, Span, Stopwatch, Token};
use replication::{AckOffsets, Link, LinkEvent, LinkOptions, ReplicationId, Target};
use std::net::{IpAddr, Ipv4Addr};

const CONN: ConnId = ConnId(7);
const PRIMARY: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1));
const ID: &str = "0123456789012345678901234567890123456789";

/// A link with a virtual clock.
struct Bench {
    link: Link,
    terms: LinkOptions,
    at: Option<(ReplicationId, u64)>,
    now: Instant,
    out: Out,
}

impl Bench {
    fn new(host: &str, terms: LinkOptions) -> Self {
        let now = Instant::default() + Span::secs(100);
        let target = Target { host: host.into(), port: 6379 };
        let terms = LinkOptions { port: 7000, timeout: Span::secs(60), ..terms };
        let out = Out::new(Stopwatch::Virtual(0));
        Bench { link: Link::new(target, now, 40), terms, at: None, now, out }
    }

    /// Advances time. Returns whether the link timed out.
    fn pass(&mut self, span: Span) -> bool {
        self.now = self.now + span;
        self.link.tick(&self.terms, AckOffsets::default(), self.now, &mut self.out)
    }

    fn connect(&mut self, token: u64) -> bool {
        self.link.connected(Token(token), CONN, self.now, &mut self.out)
    }

    fn fail(&mut self, token: u64) {
        self.link.connect_failed(Token(token), NetError::Refused, self.now, &mut self.out);
    }

    fn resolve(&mut self, token: u64, addresses: &[IpAddr]) {
        self.link.resolved(Token(token), addresses, self.now, &mut self.out);
    }

    /// Delivers bytes from the primary. Returns how many were consumed and whether the link is up.
    fn hear(&mut self, bytes: &[u8]) -> (usize, bool) {
        let mut done = 0;
        loop {
            let rest = &bytes[done..];
            let (taken, notice) =
                self.link.received(rest, &self.terms, self.at, self.now, &mut self.out);
            done += taken;
            if notice != LinkEvent::Again {
                return (done, notice != LinkEvent::Down);
            }
        }
    }

    /// The link's actions since the last call, followed by the requests that it has sent.
    fn told(&mut self) -> Vec<String> {
        let mut actions = Vec::new();
        self.out.take_actions(&mut actions);
        let mut told: Vec<String> = actions.iter().map(show).collect();
        let said: Vec<u8> = self.out.output_of(CONN).0.writable().flatten().copied().collect();
        self.out.forget(CONN);
        let said = String::from_utf8(said).expect("text");
        // Requests in one line each, without the lengths of their words.
        for request in said.split('*').skip(1) {
            let mut lines = request.split("\r\n").skip(1);
            let mut words = Vec::new();
            while let (Some(length), Some(word)) = (lines.next(), lines.next()) {
                assert_eq!(length, format!("${}", word.len()));
                words.push(word);
            }
            assert!(request.starts_with(&format!("{}\r\n", words.len())));
            told.push(format!("> {}", words.join(" ")));
        }
        told
    }
}

fn show(action: &Action) -> String {
    match action {
        Action::Log { text, .. } => text.clone(),
        Action::Resolve { token, host } => format!("{}: resolve {host}", token.0),
        Action::Connect { token, to, from } => format!("{}: connect {to} from {from:?}", token.0),
        Action::ConnectAny { token, to, from } => {
            format!("{}: connect {} from {from:?}", token.0, to[0])
        }
        Action::Close { conn, .. } => format!("close {}", conn.0),
        _ => String::from("something else"),
    }
}

#[test]
fn the_replica_resolves_connects_handshakes_and_sends_psync() {
    let terms = LinkOptions {
        source: Some(PRIMARY),
        announce_ip: Some("10.0.0.9".into()),
        user: Some(b"joe".to_vec()),
        password: Some(b"secret".to_vec()),
        recovering: true,
        failover: true,
        ..LinkOptions::default()
    };
    let mut b = Bench::new("db.example", terms);
    b.at = ReplicationId::parse(ID.as_bytes()).map(|id| (id, 41));
    assert!(!b.pass(Span::millis(0)));
    assert_eq!(b.link.state_name(), "connect");
    assert_eq!(b.told(), ["Connecting to MASTER db.example:6379", "41: resolve db.example"]);
    b.resolve(40, &[PRIMARY]);
    assert!(b.told().is_empty(), "a stale token");
    b.resolve(41, &[PRIMARY, IpAddr::V4(Ipv4Addr::LOCALHOST)]);
    assert_eq!(b.link.state_name(), "connecting");
    assert_eq!(b.told(), ["41: connect 10.0.0.1:6379 from Some(10.0.0.1)"]);
    assert!(!b.connect(40), "a stale token");
    assert!(b.connect(41));
    assert_eq!((b.link.state_name(), b.link.conn()), ("handshake", Some(CONN)));
    assert_eq!(b.told(), ["Non blocking connect for SYNC fired the event.", "> PING"]);
    assert_eq!(b.hear(b"-NOAUTH Authentication required.\r\n+O"), (34, true));
    let place = format!("> REPLCONF capa eof capa psync2 capa holdfast capa at:{ID}:41");
    let introduction = [
        "Master replied to PING, replication can continue...",
        "> AUTH joe secret",
        "> REPLCONF listening-port 7000",
        "> REPLCONF ip-address 10.0.0.9",
        &format!("{place} capa returned"),
        "> REPLCONF version 9.1.0",
    ];
    assert_eq!(b.told(), introduction);
    assert_eq!(b.hear(b"+OK\r\n-ERR what?\r\n+OK\n"), (21, true));
    assert!(b.told().is_empty() && !b.link.awaits_psync_reply());
    assert_eq!(b.hear(b"+OK\r\n-ERR\r\n"), (11, true));
    let question = [
        format!("Trying a partial resynchronization (request {ID}:42)."),
        format!("> PSYNC {ID} 42 FAILOVER"),
    ];
    assert_eq!(b.told(), question);
    assert!(b.link.awaits_psync_reply());
    assert_eq!(b.hear(b"\n\n+CONTINUE\r\n*1"), (13, true));
    assert!(b.link.is_streaming());
}

#[test]
fn an_ip_address_needs_no_lookup_and_auth_no_user_name() {
    for (host, to) in [("10.0.0.1", "10.0.0.1:6379"), ("::1", "[::1]:6379")] {
        let mut b = Bench::new(
            host,
            LinkOptions { password: Some(b"secret".to_vec()), ..LinkOptions::default() },
        );
        b.pass(Span::millis(0));
        let connects = format!("41: connect {to} from None");
        assert_eq!(b.told(), [format!("Connecting to MASTER {host}:6379"), connects]);
        assert!(b.connect(41));
        b.hear(b"+PONG\r\n");
        assert_eq!(b.told()[3..5], ["> AUTH secret", "> REPLCONF listening-port 7000"]);
    }
}

#[test]
fn an_unreachable_primary_is_retried() {
    let mut b = Bench::new("db.example", LinkOptions::default());
    b.pass(Span::millis(0));
    b.told();
    b.resolve(41, &[]);
    assert_eq!(b.told(), ["Unable to resolve MASTER 'db.example'"]);
    b.pass(Span::millis(999));
    assert!(b.told().is_empty());
    b.pass(Span::millis(1));
    assert_eq!(b.told()[1], "42: resolve db.example");
    b.resolve(42, &[PRIMARY]);
    b.told();
    b.fail(41);
    assert!(b.told().is_empty(), "a stale token");
    b.fail(42);
    assert_eq!(b.told(), ["Error condition on socket for SYNC: Connection refused"]);
    b.pass(Span::secs(1));
    b.resolve(43, &[PRIMARY]);
    b.told();
    assert!(!b.pass(Span::secs(60)));
    assert!(b.pass(Span::millis(1)));
    assert_eq!(b.told(), ["Timeout connecting to the MASTER..."]);
    assert!(!b.connect(43), "it was given up");
}

#[test]
fn a_snapshot_is_refused_only_from_a_holdfast_primary_that_checks_no_claim() {
    for (suffix, is_refused) in [(" holdfast 0", true), (" holdfast 0 checked", false), ("", false)]
    {
        let mut b = Bench::new("10.0.0.1", LinkOptions::default());
        b.pass(Span::millis(0));
        assert!(b.connect(41));
        b.hear(b"+PONG\r\n+OK\r\n+OK\r\n+OK\r\n");
        let (_, is_up) = b.hear(format!("+FULLRESYNC {ID} 0{suffix}\r\n").as_bytes());
        let refusal = format!("The primary 10.0.0.1:6379 {}", wire::release::TOO_OLD);
        assert_eq!((!is_up, b.told().contains(&refusal)), (is_refused, is_refused), "{suffix}");
    }
}

#[test]
fn an_invalid_handshake_reply_closes_the_link() {
    let answers: [(&[&[u8]], &str); 4] = [
        (&[b"-ERR no\r\n"], "Error reply to PING from master: -ERR no"),
        (&[b"+PONG\r\n", b"-WRONGPASS no\r\n"], "Unable to AUTH to MASTER: -WRONGPASS no"),
        (&[&[b'+'; 16 * 1024 + 1]], "MASTER sent an overlong handshake line"),
        (
            &[b"+PONG\r\n+OK\r\n+OK\r\n+OK\r\n+OK\r\n", b"-NOMASTERLINK no\r\n"],
            "Master is currently unable to PSYNC: -NOMASTERLINK no",
        ),
    ];
    for (answers, complaint) in answers {
        let mut b = Bench::new(
            "10.0.0.1",
            LinkOptions { password: Some(b"x".to_vec()), ..LinkOptions::default() },
        );
        b.pass(Span::millis(0));
        b.connect(41);
        for answer in answers {
            b.told();
            b.hear(answer);
        }
        assert_eq!(b.told(), [complaint, "close 7"]);
        assert_eq!((b.link.state_name(), b.link.conn()), ("connect", None));
    }
    // An incomplete line of the maximum length is not an error.
    let mut b = Bench::new("10.0.0.1", LinkOptions::default());
    b.pass(Span::millis(0));
    b.connect(41);
    assert_eq!(b.hear(&[b'+'; 1024]), (0, true));
}
