//! Commands that clients and peer Sentinels send to a Sentinel, and their effect on its
//! configuration file.

use connector::{Route, Target};
use machine::{
    Action, Address, ChildStatus, ConnId, Event, FileError, FileErrorKind, FileOp, FileOutput,
    Instant, Machine, Now, Out, Peer, Span, Stopwatch, Ticket, Token,
};
use sentinel::{Sentinel, ServerConfig, Settings, Setup, Words};

const CONN: ConnId = ConnId(1);
const FILE: &str = "# mine\nsentinel monitor db 10.0.0.1 6379 2\n";

/// A Sentinel with one client, and a mock disk that completes operations on demand.
struct Bench {
    sentinel: Sentinel,
    now: Now,
    out: Out,
    asked: Vec<(Ticket, FileOp)>,
    probed: Vec<Ticket>,
    lookups: Vec<Token>,
    /// The targets of the routes that the proxy has been sent.
    targets: Vec<Target>,
    exited: bool,
    file: Vec<u8>,
}

impl Bench {
    fn new() -> Self {
        Self::with(FILE.as_bytes())
    }

    /// Starts a Sentinel with this configuration file.
    fn with(file: &[u8]) -> Self {
        let text = String::from_utf8_lossy(file).into_owned();
        let ours = text.lines().filter_map(|line| line.strip_prefix("sentinel "));
        let words = |line: &str| line.split(' ').map(|word| word.into()).collect();
        let lines: Vec<Words> = ours.map(words).collect();
        let forwarder = Some(Address(1));
        let place = ServerConfig { port: 26379, forwarder, ..ServerConfig::default() };
        let settings = Settings::read(&lines, &|_| true).expect("settings");
        let mut bench = Bench {
            sentinel: Sentinel::new(Setup { settings, server: place, seed: 7 }),
            now: Now { mono: Instant(0) + Span::secs(100), ..Now::default() },
            out: Out::new(Stopwatch::Virtual(0)),
            asked: Vec::new(),
            probed: Vec::new(),
            lookups: Vec::new(),
            targets: Vec::new(),
            exited: false,
            file: file.into(),
        };
        bench.call(Event::Started);
        bench.save();
        let peer = Peer::Unix { path: "socket".into() };
        bench.call(Event::Accepted { conn: CONN, listener: Token(0), peer: &peer });
        bench
    }

    fn call(&mut self, event: Event<'_>) {
        self.sentinel.handle(self.now, event, &mut self.out);
        let mut actions = Vec::new();
        self.out.take_actions(&mut actions);
        for action in actions {
            match action {
                Action::File { ticket, op } => self.asked.push((ticket, op)),
                Action::Probe { ticket, .. } => self.probed.push(ticket),
                Action::Resolve { token, .. } => self.lookups.push(token),
                Action::Message { message, .. } => {
                    self.targets.extend(message.downcast::<Route>().map(|route| route.target));
                }
                Action::Exit { .. } => self.exited = true,
                _ => {}
            }
        }
    }

    /// Completes the pending check of a script's path with this exit status.
    fn probe(&mut self, status: i32) {
        let ticket = self.probed.remove(0);
        self.call(Event::Program { ticket, course: ChildStatus::Ended { status, signal: 0 } });
    }

    /// Completes all pending file operations.
    fn save(&mut self) {
        while !self.asked.is_empty() {
            let (ticket, op) = self.asked.remove(0);
            let output = match op {
                FileOp::Open { .. } => FileOutput::Opened { len: self.file.len() as u64 },
                FileOp::Read { .. } => FileOutput::Bytes(self.file.clone()),
                FileOp::Replace { data, .. } => {
                    self.file = data;
                    FileOutput::Done
                }
                _ => FileOutput::Done,
            };
            self.call(Event::FileDone { ticket, result: Ok(output) });
        }
    }

    /// What the client has received since the last call.
    fn heard(&mut self) -> String {
        let heard: Vec<u8> = self.out.output_of(CONN).0.writable().flatten().copied().collect();
        self.out.forget(CONN);
        String::from_utf8(heard).expect("text").replace("\r\n", " ")
    }

    fn ask(&mut self, line: &str) -> String {
        self.call(Event::Received { conn: CONN, bytes: format!("{line}\r\n").as_bytes() });
        self.heard()
    }

    /// Requests a vote, completes the save and returns the reply.
    fn vote(&mut self, epoch: u64, candidate: &str) -> String {
        let line = format!("SENTINEL is-master-down-by-addr 10.0.0.1 6379 {epoch} {candidate}");
        let early = self.ask(&line);
        self.save();
        early + &self.heard()
    }

    /// Delivers the hello of the Sentinel with this number, and lets so many tenths of a second
    /// pass. No Sentinel answers a PING.
    fn hello(&mut self, number: u8, tenths: u32) {
        let hello = format!("10.0.1.{number},26379,id{number},0,db,10.0.0.1,6379,0");
        self.ask(&format!("PUBLISH __sentinel__:hello {hello}"));
        for _ in 0..tenths {
            self.now.mono = self.now.mono + Span::millis(100);
            self.call(Event::Wake);
            self.save();
        }
        self.heard();
    }

    /// The numbers of the Sentinels that count as voters.
    fn peers(&mut self) -> Vec<u8> {
        let listed = self.ask("SENTINEL SENTINELS db");
        (1..10).filter(|number| listed.contains(&format!(" id{number} "))).collect()
    }
}

#[test]
fn there_is_one_vote_an_epoch_and_it_outlives_a_restart() {
    let mut bench = Bench::new();
    let vote = |of: &str, epoch: u64| format!("*3 :0 ${} {of} :{epoch} ", of.len());
    assert_eq!(bench.vote(5, "one"), vote("one", 5));
    assert_eq!(bench.vote(5, "two"), vote("one", 5));
    assert_eq!(bench.vote(4, "two"), vote("one", 5));
    let mut again = Bench::with(&bench.file);
    // The candidate is not saved, but no second vote is granted in that epoch.
    assert_eq!(again.vote(5, "two"), vote("*", 5));
    assert_eq!(again.vote(6, "two"), vote("two", 6));
}

#[test]
fn sentinels_that_fail_right_after_others_have_joined_still_count_as_voters() {
    let mut bench = Bench::new();
    (1..=3).for_each(|number| bench.hello(number, 2));
    bench.hello(4, 400);
    assert_eq!(bench.peers(), [1, 2, 3, 4]);
}

#[test]
fn a_sentinel_replaces_one_that_was_missing_when_it_joined() {
    let mut bench = Bench::new();
    bench.hello(1, 0);
    bench.hello(2, 20);
    let mut restarted = Bench::with(&bench.file);
    for bench in [&mut bench, &mut restarted] {
        bench.hello(3, 1);
        // This one was only slow.
        bench.hello(1, 400);
        assert_eq!(bench.peers(), [1, 3]);
    }
}

#[test]
fn an_out_of_range_epoch_is_rejected() {
    let mut bench = Bench::new();
    for epoch in ["-1", "18446744073709551615", "x"] {
        let line = format!("SENTINEL is-master-down-by-addr 10.0.0.1 6379 {epoch} one");
        assert_eq!(bench.ask(&line), "-ERR value is not an integer or out of range ");
    }
    let hello = "10.0.0.9,1,other,18446744073709551615,db,10.0.0.8,1,18446744073709551615";
    assert_eq!(bench.ask(&format!("PUBLISH __sentinel__:hello {hello}")), ":1 ");
    assert_eq!(bench.ask("SENTINEL get-master-addr-by-name db"), "*2 $8 10.0.0.1 $4 6379 ");
}

#[test]
fn a_vote_is_not_sent_before_it_is_saved() {
    let mut bench = Bench::new();
    let line = "SENTINEL is-master-down-by-addr 10.0.0.1 6379 1 one";
    assert_eq!(bench.ask(line), "");
    // Later requests wait as well.
    assert_eq!(bench.ask("PING"), "");
    bench.save();
    assert!(bench.heard().starts_with("*3 :0 $3 one :1 "));
    let text = String::from_utf8(bench.file.clone()).expect("text");
    assert!(text.starts_with(FILE) && text.contains("\nsentinel leader-epoch db 1\n"), "{text}");
}

#[test]
fn sentinel_set_is_atomic_and_its_error_quotes_the_argument() {
    let mut bench = Bench::new();
    let refused = bench.ask("SENTINEL SET db quorum 3 down-after-milliseconds abc");
    let why = "-ERR Invalid argument 'abc' for SENTINEL SET 'down-after-milliseconds' ";
    assert_eq!(refused, why);
    assert!(bench.ask("SENTINEL MASTER db").contains("$6 quorum $1 2 "));
    assert_eq!(bench.ask("SENTINEL SET db quorum 3 auth-pass \"two words\""), "");
    bench.save();
    assert_eq!(bench.heard(), "+OK ");
    let text = String::from_utf8(bench.file.clone()).expect("text");
    assert!(text.contains("monitor db 10.0.0.1 6379 3\n"), "{text}");
    assert!(text.contains("\nsentinel auth-pass db \"two words\"\n"), "{text}");
}

#[test]
fn only_commands_of_sentinels_are_known() {
    let mut bench = Bench::new();
    assert_eq!(bench.ask("GET a"), "-ERR unknown command 'GET', with args beginning with: 'a'  ");
    assert!(bench.ask("SENTINEL nonsense").starts_with("-ERR unknown subcommand 'nonsense'."));
    assert!(bench.ask("SENTINEL SET db").contains("arguments for 'sentinel|set' command"));
    assert_eq!(bench.ask("SENTINEL get-master-addr-by-name db"), "*2 $8 10.0.0.1 $4 6379 ");
    assert_eq!(bench.ask("SENTINEL get-master-addr-by-name other"), "*-1 ");
    assert!(bench.ask("HELLO 3").contains("$4 mode $8 sentinel "));
}

#[test]
fn sentinel_set_checks_that_a_script_is_executable() {
    let mut bench =
        Bench::with(b"sentinel deny-scripts-reconfig no\nsentinel monitor db 10.0.0.1 1 1");
    assert_eq!(bench.ask("SENTINEL SET db notification-script /missing quorum 2"), "");
    bench.probe(1);
    let why = "-ERR Notification script seems non existing or non executable ";
    assert_eq!(bench.heard(), why);
    assert!(bench.ask("SENTINEL MASTER db").contains("$6 quorum $1 1 "));
    assert_eq!(bench.ask("SENTINEL SET db notification-script /there quorum 2"), "");
    bench.probe(0);
    bench.save();
    assert_eq!(bench.heard(), "+OK ");
    let text = String::from_utf8(bench.file.clone()).expect("text");
    assert!(text.contains("\nsentinel notification-script db /there\n"), "{text}");
}

#[test]
fn a_file_that_cannot_be_replaced_is_written_over_and_one_that_is_gone_comes_back() {
    let mut bench = Bench::new();
    bench.ask("SENTINEL FLUSHCONFIG");
    let refused = |kind| Err(FileError { kind, text: String::new() });
    let mut ops = Vec::new();
    while let Some((ticket, op)) = (!bench.asked.is_empty()).then(|| bench.asked.remove(0)) {
        let result = match &op {
            FileOp::Open { .. } => refused(FileErrorKind::NotFound),
            FileOp::Replace { .. } => refused(FileErrorKind::Other),
            _ => Ok(FileOutput::Done),
        };
        ops.push(op);
        bench.call(Event::FileDone { ticket, result });
    }
    let Some(FileOp::Overwrite { data, .. }) = ops.pop() else { panic!("{ops:?}") };
    assert!(data.starts_with(FILE.as_bytes()));
    assert_eq!(bench.heard(), "+OK ");
}

#[test]
fn a_failed_config_save_is_reported_and_retried() {
    let mut bench = Bench::new();
    assert_eq!(bench.ask("SENTINEL SET db quorum 3"), "");
    let (ticket, _) = bench.asked.remove(0);
    let error = FileError { kind: FileErrorKind::Denied, text: "Permission denied".into() };
    bench.call(Event::FileDone { ticket, result: Err(error) });
    assert_eq!(bench.heard(), "-ERR Failed to save config file. Check server logs. ");
    for (seconds, asked) in [(9, 0), (1, 1)] {
        bench.now.mono = bench.now.mono + Span::secs(seconds);
        bench.call(Event::Wake);
        assert_eq!(bench.asked.len(), asked);
    }
    bench.save();
    let text = String::from_utf8(bench.file.clone()).expect("text");
    assert!(text.contains("monitor db 10.0.0.1 6379 3\n"), "{text}");
}

#[test]
fn shutdown_checks_its_arguments() {
    let mut bench = Bench::new();
    assert_eq!(bench.ask("SHUTDOWN ABORT"), "-ERR No shutdown in progress. ");
    for words in ["ABORT NOW", "SAVE NOSAVE", "LATER"] {
        assert_eq!(bench.ask(&format!("SHUTDOWN {words}")), "-ERR syntax error ");
    }
    assert!(!bench.exited);
    assert_eq!(bench.ask("SHUTDOWN NOSAVE NOW"), "");
    assert!(bench.exited);
}

#[test]
fn monitor_accepts_a_host_name_only_if_it_resolves() {
    let mut bench = Bench::with(b"sentinel resolve-hostnames yes\n");
    let found = [std::net::IpAddr::from([10, 0, 0, 5])];
    for (addresses, reply, address) in [
        (&[][..], "-ERR Invalid IP address or hostname specified ", "*-1 "),
        (&found[..], "+OK ", "*2 $8 10.0.0.5 $4 6379 "),
    ] {
        assert_eq!(bench.ask("SENTINEL MONITOR db db.example 6379 2"), "");
        let token = bench.lookups.remove(0);
        bench.call(Event::Resolved { token, addresses });
        bench.save();
        assert_eq!(bench.heard(), reply);
        assert_eq!(bench.ask("SENTINEL get-master-addr-by-name db"), address);
    }
}

#[test]
fn a_proxy_port_has_no_target_until_the_primary_is_resolved() {
    let mut bench = Bench::with(
        b"sentinel resolve-hostnames yes\nsentinel monitor db db.example 6379 2\n\
          sentinel proxy-port db 6380\n",
    );
    bench.call(Event::Wake);
    for token in std::mem::take(&mut bench.lookups) {
        bench.call(Event::Resolved { token, addresses: &[[10, 0, 0, 1].into()] });
    }
    bench.call(Event::TurnEnd { units: 1 });
    let targets = bench.targets.iter().map(|target| (target.host.as_str(), target.port));
    assert_eq!(Vec::from_iter(targets), [("", 0), ("10.0.0.1", 6379)]);
}

#[test]
fn another_sentinel_may_know_the_primary_by_name() {
    let mut bench = Bench::with(format!("{FILE}sentinel resolve-hostnames yes\n").as_bytes());
    let line = "SENTINEL is-master-down-by-addr db.example 6379 1 one";
    bench.ask(line);
    let token = bench.lookups.remove(0);
    bench.call(Event::Resolved { token, addresses: &[[10, 0, 0, 1].into()] });
    bench.ask(line);
    bench.save();
    assert_eq!(bench.heard(), "*3 :0 $3 one :1 ");
}

#[test]
fn a_file_written_by_7ca026d4_loads_and_is_written_back_unchanged() {
    let file = include_str!("fixtures/7ca026d4/sentinel.conf");
    let mut bench = Bench::with(file.as_bytes());
    let shown = bench.ask("SENTINEL MASTER db");
    for field in ["num-slaves $1 2", "num-other-sentinels $1 2", "config-epoch $1 1"] {
        assert!(shown.contains(field), "{field}: {shown}");
    }
    bench.ask("SENTINEL FLUSHCONFIG");
    bench.save();
    assert_eq!(String::from_utf8_lossy(&bench.file), file);
}
