//! Runs Debian's redis-benchmark and Holdfast's with the same arguments, and compares the output
//! (without the measurements), the resulting data and the exit status.

use crate::support::cluster::Up;
use rustix::process::Signal;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, Stdio};
use testkit::client::{Client, request};
use testkit::{Process, Program, Server, holdfast, run_with_input, until};
use wire::value::Value;

/// Debian's program, then Holdfast's. The test runner may have set SIGINT to be ignored.
fn programs() -> [Command; 2] {
    let programs: [&[&str]; 2] = [&["redis-benchmark"], &[holdfast(), "bench"]];
    programs.map(|words| {
        let mut command = Command::new("env");
        command.arg("--default-signal=INT").args(words);
        command
    })
}

/// The output and exit status of a run.
#[derive(PartialEq, Eq, Debug)]
struct Told {
    status: Option<i32>,
    out: Vec<String>,
    errors: Vec<String>,
}

/// Runs a command with this input.
fn tell(mut command: Command, input: &[u8]) -> Told {
    let output = run_with_input(&mut command, input);
    Told { status: output.status.code(), out: lines(&output.stdout), errors: lines(&output.stderr) }
}

/// The lines without what varies between runs: progress lines, and all but the ends of the latency
/// distribution.
fn lines(text: &[u8]) -> Vec<String> {
    let text = String::from_utf8_lossy(text).replace('\r', "\n");
    let told = |line: &&str| {
        let inside = line.contains("% <= ") && !line.starts_with("100.000% <= ");
        let meanwhile = line.contains("(overall: ") || line.starts_with("clients: ");
        !(line.trim().is_empty() || meanwhile || inside)
    };
    let mut lines: Vec<String> = text.lines().filter(told).map(without_numbers).collect();
    lines.dedup();
    lines
}

/// Replaces decimal numbers, and the spaces before them, with `#`. A run may take zero time.
fn without_numbers(line: &str) -> String {
    let metric = |word: &str| {
        let word = word.trim_matches('"').trim_start_matches("p50=");
        word == "inf" || word.contains('.') && word.parse::<f64>().is_ok()
    };
    let words = line.split([' ', ',']).filter(|word| !word.is_empty());
    words.map(|word| if metric(word) { "#" } else { word }).collect::<Vec<_>>().join(" ")
}

/// Returns a client once the server has noticed that the others have disconnected.
fn client_of(server: &Server) -> Client {
    until("there is room for one more", || {
        let mut client = server.client();
        client.send(&request(&["AUTH", "secret"]));
        let reply = client.rest_or_reply();
        (!reply.is_empty() && !reply.starts_with("-ERR max number")).then_some(client)
    })
}

/// Keys and values, and how often each command was called.
fn state(server: &Server) -> Vec<String> {
    let mut client = client_of(server);
    let calls = client.call(&["INFO", "commandstats"]);
    let calls = calls.lines().filter_map(|line| line.split_once(",usec="));
    // Connection setup commands are ignored: there may be more connections than have work.
    let ours = ["info", "auth", "client|tracking", "config", "flushall", "hello", "select"];
    let mut state: Vec<String> = calls
        .map(|(calls, _)| calls.to_string())
        .filter(|calls| !ours.iter().any(|name| calls.starts_with(&format!("cmdstat_{name}"))))
        .collect();
    state.sort();
    for db in ["0", "3"] {
        client.line(&format!("SELECT {db}"));
        for key in ["key:__rand_int__", "key:000000000000", "own", "\u{fe}"] {
            state.push(client.call(&["GET", key]));
        }
        state.push(client.line("DBSIZE"));
    }
    state
}

/// Runs both on this server, each on empty databases, and compares.
fn compare(server: &Server, arguments: &[&OsStr], input: &[u8]) -> Told {
    let [theirs, ours] = programs().map(|mut command| {
        let mut client = client_of(server);
        client.line("FLUSHALL");
        client.line("CONFIG RESETSTAT");
        command.args(["-h", "127.0.0.1", "-p", &server.port.to_string()]).args(arguments);
        let told = tell(command, input);
        // How far a failing run gets is random.
        let state = if told.status == Some(0) { state(server) } else { Vec::new() };
        (told, state)
    });
    assert_eq!(ours, theirs, "{arguments:?}");
    ours.0
}

fn words(line: &str) -> Vec<&OsStr> {
    line.split(' ').map(OsStr::new).collect()
}

fn with_password(program: Program) -> Server {
    program.start_with(&["--save", "", "--requirepass", "secret"])
}

#[test]
fn reports_and_data_are_those_of_redis_benchmark() {
    for program in [Program::Redis, Program::Holdfast] {
        let server = with_password(program);
        for line in [
            "-n 100 -c 5",
            "-n 100 -c 5 -q",
            "-n 100 -c 5 --csv --precision 1 -t set,get,lrange_300",
            "-n 100 -c 5 --threads 2 -t PING,mset -3",
            "-n 160 -c 5 -P 16 -d 2000 -t set",
            "-n 100 -c 1 -r 1 -t set,zadd",
            "-n 100 -c 1 -r -7 --dbnum 3 -q SET own __rand_int__",
            "-n 10 -c 5 -t get -d -1 -P 0",
            "-n 100 -c 5 -t get SET own 1",
        ] {
            let told = compare(&server, &words(&format!("-a secret {line}")), b"");
            assert_eq!(told.status, Some(0), "{line}: {told:?}");
        }
    }
}

#[test]
fn arguments_may_be_any_bytes() {
    let server = with_password(Program::Holdfast);
    let bytes = OsStr::from_bytes;
    let start = words("-a secret -n 10 -c 2");
    let any = [bytes(b"SET"), bytes(b"\xc3\xbe"), bytes(b"a\xff")];
    assert_eq!(compare(&server, &[&start[..], &any].concat(), b"").status, Some(0));
    let last = [&start[..], &words("-q -x SET own")].concat();
    let long = [&b"\xff\r\n"[..], &[b'x'; 100_000]].concat();
    assert_eq!(compare(&server, &last, &long).status, Some(0));
    // Redis's program truncates a value at a NUL byte.
    let [_, mut ours] = programs();
    ours.args(["-p", &server.port.to_string()]).args(last);
    assert_eq!(tell(ours, b"a\0b").status, Some(0));
    assert_eq!(client_of(&server).ask(&["GET", "own"]), Value::Bulk(b"a\0b".to_vec()));
}

#[test]
fn a_uri_gives_all_connection_options() {
    let server = with_password(Program::Holdfast);
    let port = server.port;
    for (uri, status) in [
        (format!("redis://default:secret@127.0.0.1:{port}/3"), 0),
        (format!("REDIS://default:%73ecre%74@127.0.0.1:{port}"), 0),
        (format!("redis://secret@127.0.0.1:{port}/0"), 0),
        (format!("redis://default:wrong@127.0.0.1:{port}"), 1),
        (format!("redis://127.0.0.1:{port}"), 1),
        (format!("redis://a%@127.0.0.1:{port}"), 1),
        (format!("redis://a%4x@127.0.0.1:{port}"), 1),
        (format!("127.0.0.1:{port}"), 1),
    ] {
        let told = compare(&server, &words(&format!("-u {uri} -n 10 -c 2 -t set")), b"");
        assert_eq!(told.status, Some(status), "{uri}: {told:?}");
    }
}

#[test]
fn errors_match_redis_benchmark() {
    let server = with_password(Program::Holdfast);
    for line in ["-q", "-a wrong", "-a secret -q -n 10 NOSUCH", "-a secret -q -n 10 --dbnum 99"] {
        let told = compare(&server, &words(line), b"");
        assert_eq!(told.status, Some(1), "{line}: {told:?}");
    }
    // Whether or not the server supports it.
    compare(&server, &words("-a secret -q -n 10 --enable-tracking -t set"), b"");
    for line in ["--nosuch", "-q -n", "-u", "-r -x 1"] {
        let [theirs, ours] = programs().map(|mut command| {
            command.args(words(line));
            let told = tell(command, b"");
            // Holdfast describes the options in its own words.
            (told.status, told.errors, told.out[0].clone())
        });
        assert_eq!(ours, theirs, "{line}");
    }
}

#[test]
fn an_interrupt_stops_the_benchmark_and_a_hangup_does_not() {
    let server = Server::start();
    let mut client = server.client();
    for line in ["-l -q -n 1000 -t set -c 9", "-I -c 9"] {
        for mut command in programs() {
            command.args(["-p", &server.port.to_string()]).args(words(line));
            command.stdin(Stdio::null()).stdout(Stdio::null());
            let mut child = Process::spawn(&mut command).expect("it starts");
            client.wait_for_info("connected_clients", "10");
            for signal in [Signal::HUP, Signal::INT] {
                child.signal(signal);
            }
            let status = child.wait();
            assert_eq!(status.signal(), Some(Signal::INT.as_raw()), "{command:?}");
            client.wait_for_info("connected_clients", "1");
        }
    }
}

#[test]
fn rejected_idle_connections_stop_the_benchmark() {
    for program in [Program::Redis, Program::Holdfast] {
        let server = with_password(program);
        client_of(&server).line("CONFIG SET maxclients 5");
        let told = compare(&server, &words("-a secret -I -c 10"), b"");
        assert_eq!(told.status, Some(1));
        assert_eq!(told.errors, ["Error from server: ERR max number of clients reached"]);
    }
}

#[test]
fn cluster_reports_match_redis_benchmark() {
    let up = Up::start();
    let port = up.port.to_string();
    let [theirs, ours] = programs().map(|mut command| {
        command.args(["-p", &port, "--cluster", "-c", "6", "-n", "300", "-t", "set,lpush"]);
        tell(command, b"")
    });
    assert_eq!(ours, theirs);
    assert!(ours.out.iter().any(|line| line == "cluster mode: yes (3 masters)"), "{ours:?}");
}
