//! CLIENT, MONITOR, and the limits of clients.

use testkit::client::{requests, show};
use testkit::{Program, Server};

/// Requests that must get the same replies as from `redis-server`, each on its own connection.
const SAME: &[&str] = &[
    "CLIENT PAUSE x",
    "CLIENT PAUSE -1",
    "CLIENT PAUSE 1 foo",
    "CLIENT PAUSE 0",
    "CLIENT PAUSE 0 write",
    "CLIENT pauSE 0 write x",
    "CLIENT PAUSE x foo 1",
    "LOLWUT version x",
    "CLIENT PAUSE 99999999999999999999",
    "CLIENT UNPAUSE",
    "CLIENT UNPAUSE x",
    "CLIENT REPLY foo",
    "CLIENT REPLY on",
    "CLIENT UNBLOCK 1 foo",
    "CLIENT UNBLOCK x",
    "CLIENT UNBLOCK 9999",
    "CLIENT UNBLOCK 9999 error",
    "CLIENT KILL ID x",
    "CLIENT KILL ID 0",
    "CLIENT KILL ID 99999",
    "CLIENT KILL TYPE foo",
    "CLIENT KILL TYPE master",
    "CLIENT KILL TYPE replica",
    "CLIENT KILL TYPE pubsub",
    "CLIENT KILL USER foo",
    "CLIENT KILL SKIPME foo",
    "CLIENT KILL ADDR 1:1 LADDR",
    "CLIENT KILL foo",
    "CLIENT KILL 127.0.0.1:1",
    "CLIENT KILL ADDR 1:1",
    "CLIENT KILL LADDR 1:1 SKIPME no",
    "CLIENT KILL",
    "CLIENT LIST TYPE foo",
    "CLIENT LIST TYPE",
    "CLIENT LIST TYPE master",
    "CLIENT LIST TYPE pubsub",
    "CLIENT LIST ID",
    "CLIENT LIST ID x",
    "CLIENT LIST ID 99999",
    "CLIENT LIST ID 0 -1",
    "CLIENT LIST foo",
    "CLIENT GETREDIR",
    "CLIENT TRACKINGINFO",
    "CLIENT NO-EVICT x",
    "CLIENT NO-EVICT off",
    "CLIENT GETNAME x",
    "MONITOR x",
    "CONFIG GET client-output-buffer-limit",
    "CONFIG GET maxmemory-clients",
    "CONFIG SET maxmemory-clients 1mb maxmemory-clients 2mb",
    "CONFIG SET maxmemory-clients 101%",
    "CONFIG SET client-output-buffer-limit x",
];

#[test]
fn client_subcommands_match_redis() {
    let [ours, theirs] = [Program::Holdfast, Program::Redis].map(Program::start);
    for line in SAME {
        let answer = |server: &Server| server.client().exchange(&requests([*line]));
        assert_eq!(answer(&ours), answer(&theirs), "{line}");
    }
    for (value, error) in [
        ("normal 1 2", "Wrong number of arguments in buffer limit configuration."),
        ("other 1 2 3", "Invalid client class specified in buffer limit configuration."),
        (
            "normal 1 2 x",
            "Error in hard, soft or soft_seconds setting in buffer limit configuration.",
        ),
        ("normal 1mb 2kb 3 replica 0 0 0", ""),
    ] {
        let set = ["CONFIG", "SET", "client-output-buffer-limit", value];
        let (ours, theirs) = (ours.client().call(&set), theirs.client().call(&set));
        assert_eq!(ours, theirs, "{value}");
        assert!(ours.contains(error) && (!error.is_empty() || ours == "+OK"), "{ours}");
    }
    let get = "CONFIG GET client-output-buffer-limit";
    assert_eq!(ours.client().line(get), theirs.client().line(get));
}

#[test]
fn lolwut_without_a_number_prints_only_the_version() {
    let [ours, theirs] = [Program::Holdfast, Program::Redis].map(Program::start);
    let answer = |server: &Server| {
        let mut client = server.client();
        let version = client.info("redis_version");
        client.line("LOLWUT VERSION").replace(&version, "N")
    };
    assert_eq!(answer(&ours), answer(&theirs));
    assert_eq!(answer(&ours), "Redis ver. N\n");
}

#[test]
fn client_reply_suppresses_replies() {
    let [ours, theirs] = [Program::Holdfast, Program::Redis].map(Program::start);
    let large = "x".repeat(40_000);
    for lines in [
        vec!["CLIENT REPLY OFF", "SET k 1", "NOSUCH", "GET", "CLIENT REPLY ON", "GET k"],
        vec!["CLIENT REPLY SKIP", "GET k", "GET k", "PING"],
        vec!["CLIENT REPLY SKIP", "NOSUCH", "PING"],
        vec!["CLIENT REPLY SKIP", "CLIENT REPLY SKIP", "PING", "ECHO a"],
        vec!["CLIENT REPLY OFF", "CLIENT REPLY SKIP", "PING", "CLIENT REPLY ON"],
        vec!["CLIENT REPLY SKIP", "MULTI", "SET k 2", "EXEC", "GET k"],
        vec!["MULTI", "SET k 3", "GET k", "CLIENT REPLY SKIP", "EXEC", "GET k"],
        vec!["CLIENT REPLY OFF", "MULTI", "SET k 4", "EXEC", "CLIENT REPLY ON", "GET k"],
        vec!["CLIENT REPLY OFF", "RESET", "PING"],
        vec!["CLIENT REPLY SKIP", "GET large", "PING"],
        vec!["CLIENT REPLY OFF", "GET large", "CLIENT REPLY ON", "GET large"],
    ] {
        let answer = |server: &Server| {
            assert_eq!(server.client().call(&["SET", "large", &large]), "+OK");
            server.client().exchange(&requests(lines.iter().copied()))
        };
        assert_eq!(answer(&ours), answer(&theirs), "{lines:?}");
    }
}

#[test]
fn monitor_shows_executed_commands() {
    let [ours, theirs] = [Program::Holdfast, Program::Redis].map(Program::start);
    let lines = [
        "MULTI",
        "SET a 1",
        "SELECT 2",
        "INCR a",
        "EXEC",
        "NOSUCH",
        "GET",
        "AUTH secret",
        "HELLO 3 AUTH a b",
        "CONFIG GET port",
        "CLIENT LIST",
        "CLIENT GETNAME",
        "INCR x",
        "FLUSHALL",
        "CLIENT REPLY OFF",
        "SET a quiet",
        "CLIENT REPLY ON",
        "GET a",
        "ECHO last",
    ];
    let shown = |server: &Server| {
        let mut monitor = server.client();
        assert_eq!(monitor.line("MONITOR"), "+OK");
        assert_eq!(monitor.line("GET k"), "-ERR Replica can't interact with the keyspace");
        let mut client = server.client();
        client.send(&requests(lines));
        assert_eq!(client.call(&["SET", "odd", "a\"b\\\n\r\t\u{7}\u{8}\0é"]).len(), 3);
        let addr = client.stream.local_addr().expect("an address").to_string();
        let mut shown = Vec::new();
        loop {
            let line = show(&monitor.read());
            let (time, rest) = line.split_once(' ').expect("a time first");
            assert!(time[1..].parse::<f64>().expect("seconds") > 1e9, "{line}");
            shown.push(rest.replace(&addr, "CLIENT"));
            if line.contains("odd") {
                break;
            }
        }
        monitor.send(&requests(["PING", "MONITOR", "RESET", "SET k 1"]));
        assert_eq!(show(&monitor.read()), "+PONG");
        assert!(show(&monitor.read()).ends_with("\"PING\""));
        assert_eq!(show(&monitor.read()), "+RESET");
        assert_eq!(show(&monitor.read()), "+OK");
        assert_eq!(server.client().line("PING"), "+PONG");
        assert_eq!(monitor.line("GET k"), "1");
        shown
    };
    assert_eq!(shown(&ours), shown(&theirs));
}
