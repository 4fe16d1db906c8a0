//! The operating system environment: open file limits, the process title and system call filters.

use rustix::process::Signal;
use testkit::client::Client;
use testkit::{Program, Server, ServerOptions};

#[test]
fn maxclients_is_limited_by_the_open_file_limit() {
    let [ours, theirs] = [Program::Holdfast, Program::Redis].map(|program| {
        let server = ServerOptions::new(program).ulimit("-n 200").args(&["--save", ""]).start();
        let clients = server.client().line("CONFIG GET maxclients");
        let log = server.dir.log();
        let lines = log.lines().filter_map(|line| line.split_once(" # "));
        let lines = lines.map(|(_, text)| String::from(text));
        let lines: Vec<String> = lines.filter(|text| text.contains("maximum open")).collect();
        (clients, lines)
    });
    assert_eq!(ours, theirs);
}

#[test]
fn the_first_16_kilobytes_of_a_reply_are_within_any_limit() {
    let limit = ["--save", "", "--client-output-buffer-limit", "normal 8192 0 0"];
    let lengths = |program: Program| {
        let server = program.start_with(&limit);
        [12_000, 16_300, 17_000].map(|length| {
            let mut client = server.client();
            client.line(&format!("SETRANGE {length} {} x", length - 1));
            client.send(format!("GET {length}\r\n").as_bytes());
            client.rest_or_reply().len()
        })
    };
    let theirs = lengths(Program::Redis);
    assert_eq!(lengths(Program::Holdfast), theirs);
    assert_eq!(theirs[2], 0);
}

#[test]
fn the_process_title_can_be_changed() {
    let servers = [Program::Holdfast, Program::Redis].map(|program| {
        let server = program.start();
        let set = ["CONFIG", "SET", "proc-title-template"];
        let mut client = server.client();
        assert_eq!(client.call(&[&set[..], &["mine {title} {port} and more"]].concat()), "+OK");
        let shown = |server: &Server| {
            let title = server.proc("cmdline").replace(&server.port.to_string(), "PORT");
            String::from(title.trim_end_matches('\0'))
        };
        let long = shown(&server);
        client.call(&[&set[..], &["a {title}"]].concat());
        let short = shown(&server);
        assert!(client.call(&[&set[..], &["{x}"]].concat()).contains("unknown variables"));
        [long, short]
    });
    assert_eq!(servers[0], ["mine redis-server PORT and more", "a redis-server"]);
    assert_eq!(servers[0], servers[1]);
}

/// Kills a program at the system calls that Debian's redis-server.service forbids, as its filter
/// does.
const FILTER: &str = r#"
import ctypes, os, struct, sys
calls = {
    "x86_64": [141, 142, 144, 160, 203, 237, 238, 251, 256, 279, 314],
    "aarch64": [30, 118, 119, 122, 140, 164, 235, 237, 238, 239, 274],
}[os.uname().machine]
step = lambda *words: struct.pack("HBBI", *words)
code = step(0x20, 0, 0, 0)
for call in calls:
    code += step(0x15, 0, 1, call) + step(0x06, 0, 0, 0x80000000)
code = ctypes.create_string_buffer(code + step(0x06, 0, 0, 0x7fff0000))
program = struct.pack("HxxxxxxQ", len(code) // 8, ctypes.addressof(code))
libc = ctypes.CDLL(None)
assert libc.prctl(38, 1, 0, 0, 0) == 0 and libc.prctl(22, 2, program, 0, 0) == 0
os.execv(sys.argv[1], sys.argv[1:])
"#;

#[test]
fn a_server_runs_under_the_syscall_filter_of_the_systemd_unit() {
    let filter = ["/usr/bin/python3", "-c", FILTER];
    let mut server = ServerOptions::new(Program::Holdfast).wrapper(&filter).start();
    let seccomp = server.proc("status").lines().any(|line| line == "Seccomp:\t2");
    assert!(seccomp, "there is a filter");
    let mut client = Client::connect(server.port);
    client.line("SET a 1");
    assert_eq!(client.line("SAVE"), "+OK");
    server.process.signal(Signal::TERM);
    assert_eq!(server.process.wait().code(), Some(0));
}
