//! DEBUG, LATENCY and crash reports.

use std::fs;
use std::os::unix::process::ExitStatusExt;
use testkit::client::{items, requests, show};
use testkit::{Program, Server, TestDir, wait_until};
use wire::value::Value;

const OPEN: [&str; 4] = ["--save", "", "--enable-debug-command", "yes"];

#[test]
fn debug_respects_enable_debug_command() {
    let refused = "-ERR DEBUG command not allowed. If the enable-debug-command option is set to \
                   \"local\", you can run it from a local connection, otherwise you need to set \
                   this option in the configuration file, and then restart the server.";
    let server = Server::with(&["--requirepass", "x"]);
    assert_eq!(server.client().line("DEBUG HELP"), refused);
    assert_eq!(server.client().line("DEBUG"), "-ERR wrong number of arguments for 'debug' command");
    let server = Server::with(&["--enable-debug-command", "local", "--requirepass", "x"]);
    assert_eq!(server.client().line("DEBUG HELP"), "-NOAUTH Authentication required.");
    let mut client = server.client();
    client.line("AUTH x");
    assert!(client.line("DEBUG HELP").contains("SEGFAULT"));
    client.line("MULTI");
    assert_eq!(client.line("DEBUG SLEEP 0"), "+QUEUED");
    assert_eq!(client.line("EXEC"), "[+OK]");
    assert_eq!(
        client.line("CONFIG SET dir /"),
        "-ERR CONFIG SET failed (possibly related to argument 'dir') - can't set protected config"
    );
}

#[test]
fn latency_events_are_recorded() {
    let server = Server::with(&OPEN);
    let mut client = server.client();
    assert!(client.line("LATENCY DOCTOR").contains("latency-monitor-threshold"));
    client.line("DEBUG SLEEP 0.03");
    assert_eq!(client.line("LATENCY LATEST"), "[]");
    client.line("CONFIG SET latency-monitor-threshold 20");
    client.line("SLOWLOG RESET");
    let slept = std::time::Instant::now();
    client.line("DEBUG SLEEP 0.05");
    assert!(slept.elapsed().as_millis() >= 50);
    let latest = items(client.ask(&["LATENCY", "LATEST"]));
    let Value::Array(fields) = &latest[0] else { panic!("an array") };
    let fields: Vec<String> = fields.iter().map(show).collect();
    assert_eq!((fields[0].as_str(), &fields[2]), ("command", &fields[3]));
    let millis: u64 = fields[2].trim_start_matches(':').parse().expect("milliseconds");
    assert!((50..1000).contains(&millis), "{fields:?}");
    let history = client.line("LATENCY HISTORY command");
    assert_eq!(history, format!("[[{} {}]]", fields[1], fields[2]));
    assert!(client.line("LATENCY GRAPH command").starts_with("command - high "));
    assert!(client.line("LATENCY DOCTOR").contains("1. command: 1 times"));
    assert!(client.line("SLOWLOG GET").contains("[DEBUG SLEEP 0.05]"));
    assert_eq!(client.line("LATENCY HISTORY nosuch"), "[]");
    let none = "-ERR No samples available for event 'nosuch'";
    assert_eq!(client.line("LATENCY GRAPH nosuch"), none);
    assert_eq!(client.line("LATENCY RESET nosuch"), ":0");
    assert_eq!(client.line("LATENCY RESET"), ":1");
    assert!(client.line("LOLWUT").contains("Redis ver. 7.4"));
}

#[test]
fn debug_reload_preserves_the_data() {
    let server = Server::with(&OPEN);
    let mut client = server.client();
    client.line("DEBUG POPULATE 10000");
    client.line("SET t x PX 100000000");
    let digest = client.line("DEBUG DIGEST");
    assert_eq!(client.line("DEBUG RELOAD"), "+OK");
    assert_eq!(client.line("DEBUG DIGEST"), digest);
    assert!(client.line("DEBUG RELOAD NOSAVE").starts_with("-ERR unknown subcommand or wrong"));
    assert_eq!(client.line("MULTI"), "+OK");
    for line in ["SET in 1", "DEBUG RELOAD", "GET in"] {
        assert_eq!(client.line(line), "+QUEUED");
    }
    assert_eq!(client.line("EXEC"), "[+OK +OK 1]");
    assert_eq!(client.lines(&["DEBUG RELOAD", "SET after 1", "GET after"]), ["+OK", "+OK", "1"]);
}

#[test]
fn a_crash_leaves_a_report() {
    for (how, signal) in [("SEGFAULT", 11), ("PANIC", 6)] {
        let mut server = Server::with(&OPEN);
        let mut client = server.client();
        client.send(&requests([format!("DEBUG {how}").as_str()]));
        assert_eq!(client.rest(), "");
        let status = server.process.wait();
        assert_eq!(status.signal(), Some(signal), "{how}");
        let log = server.into_dir().log();
        assert!(log.contains(&format!("crashed by signal: {signal}")), "{log}");
        assert!(log.contains("STACK TRACE") && log.contains("BUG REPORT END"), "{log}");
    }
    let dir = TestDir::new();
    let logfile = dir.file("server.log");
    let name = logfile.to_string_lossy().into_owned();
    let mut server =
        Server::of(Program::Holdfast, dir, &[&OPEN[..], &["--logfile", &name]].concat());
    server.client().send(&requests(["DEBUG SEGFAULT"]));
    server.process.wait();
    wait_until("the report is in the file", || {
        let log = fs::read_to_string(&logfile).expect("a log");
        log.contains("BUG REPORT END")
    });
}
