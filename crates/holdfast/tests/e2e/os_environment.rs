//! The operating system environment: closed terminals, rotated logs, Unix sockets and TCP options.

use crate::support::cluster::Up;
use rustix::net::{SendFlags, send};
use rustix::process::{Pid, Signal, kill_process};
use std::fs;
use std::net::TcpStream;
use testkit::{Outcome, Program, Server, TestDir, ports, until, wait_until};

#[test]
fn a_closed_terminal_does_not_stop_a_server() {
    let server = Server::start();
    server.process.signal(Signal::HUP);
    assert_eq!(server.client().line("PING"), "+PONG");
    assert_eq!(server.stop(Signal::TERM).0.code(), Some(0));
}

/// Its nodes are ordinary servers, which do not exit when the terminal closes.
#[test]
fn a_closed_terminal_stops_holdfast_up_and_its_nodes() {
    let up = Up::start();
    let nodes: Vec<String> =
        (0..6).map(|index| format!("/proc/{}", up.pid(index).as_raw_nonzero())).collect();
    let status = fs::read_to_string(format!("{}/status", nodes[0])).expect("a node runs");
    let parent = status.lines().find_map(|line| line.strip_prefix("PPid:")?.trim().parse().ok());
    let parent = Pid::from_raw(parent.expect("a parent")).expect("a pid");
    kill_process(parent, Signal::HUP).expect("it runs");
    for node in nodes {
        // The parent may be slow to reap the process.
        let runs =
            || fs::read_to_string(format!("{node}/cmdline")).is_ok_and(|line| !line.is_empty());
        wait_until("the node ends", || !runs());
    }
}

#[test]
fn a_unix_socket_is_replaced_only_if_stale() {
    let dir = TestDir::new();
    let path = dir.path("server.sock");
    let name = path.to_str().expect("a path in text");
    let first = Server::with(&["--save", "", "--unixsocket", name]);
    let mut command = Program::Holdfast.command();
    let port = ports::reserve().to_string();
    command.args(["--save", "", "--bind", "127.0.0.1", "--port", &port, "--unixsocket", name]);
    let said = Outcome::of(&mut command).assert_code(1).stdout;
    assert!(
        said.contains("another server is listening there: choose another 'unixsocket'"),
        "{said}"
    );
    assert!(std::os::unix::net::UnixStream::connect(&path).is_ok());
    // The socket file of a killed server is stale.
    first.stop(Signal::KILL);
    assert!(path.exists());
    let next = Server::with(&["--save", "", "--unixsocket", name]);
    assert!(std::os::unix::net::UnixStream::connect(&path).is_ok());
    drop(next);
}

#[test]
fn a_rotated_log_file_is_recreated() {
    let server = Server::with(&["--logfile", "server.log"]);
    let (log, moved) = (server.dir.file("server.log"), server.dir.file("server.log.1"));
    fs::rename(&log, &moved).expect("the log is moved");
    let before = fs::read(&moved).expect("the old log");
    assert_eq!(server.client().line("SAVE"), "+OK");
    let text = until("there is a new log", || fs::read_to_string(&log).ok());
    assert!(text.contains("Background saving"), "{text}");
    assert_eq!(fs::read(&moved).expect("the old log"), before);
}

#[test]
fn requests_after_tcp_urgent_data_are_read() {
    let server = Server::start();
    let stream = TcpStream::connect(("127.0.0.1", server.port)).expect("a connection");
    let mut client = server.client();
    client.line("PING");
    // All bytes have arrived by the time the server reads.
    server.process.signal(Signal::STOP);
    for (bytes, flags) in [
        (&b"SET a 1\r\n"[..], SendFlags::empty()),
        (b"!", SendFlags::OOB),
        (b"SET b 2\r\n", SendFlags::empty()),
    ] {
        assert_eq!(send(&stream, bytes, flags).expect("room"), bytes.len());
    }
    server.process.signal(Signal::CONT);
    client.repeat_until("MGET a b", "[1 2]");
}

#[test]
fn the_bus_listens_on_every_bind_address() {
    let server = Server::with(&["--cluster-enabled", "yes", "--bind", "localhost", "127.0.0.2"]);
    assert_eq!(server.client().line("CONFIG GET bind"), "[bind localhost 127.0.0.2]");
    for host in ["127.0.0.1", "127.0.0.2"] {
        assert!(TcpStream::connect((host, server.port)).is_ok(), "{host}");
        assert!(TcpStream::connect((host, server.port + 10_000)).is_ok(), "{host}");
    }
    assert!(TcpStream::connect(("127.0.0.3", server.port + 10_000)).is_err());
}

#[test]
fn tcp_keepalive_applies_to_new_connections() {
    let server = Server::with(&["--save", "", "--tcp-keepalive", "0"]);
    // The kernel lists the active timer of each socket: 02 is keepalive.
    let is_probed = |stream: &TcpStream| {
        let port = |port: u16| format!(":{port:04X}");
        let (own, peer) = (port(server.port), port(stream.local_addr().expect("a port").port()));
        let table = fs::read_to_string("/proc/net/tcp").expect("the table of sockets");
        let row = table.lines().find_map(|line| {
            let words: Vec<&str> = line.split_whitespace().collect();
            let found = words.get(1)?.ends_with(&own) && words.get(2)?.ends_with(&peer);
            found.then(|| words[5].starts_with("02:"))
        });
        row.expect("the connection is listed")
    };
    let connect = || {
        let stream = TcpStream::connect(("127.0.0.1", server.port)).expect("a connection");
        // A reply on a later connection proves that this one was accepted.
        assert_eq!(server.client().line("PING"), "+PONG");
        stream
    };
    assert!(!is_probed(&connect()));
    assert_eq!(server.client().line("CONFIG SET tcp-keepalive 100"), "+OK");
    assert!(is_probed(&connect()));
    assert_eq!(server.client().line("CONFIG SET tcp-keepalive 0"), "+OK");
    assert!(!is_probed(&connect()));
}

#[test]
fn cpu_lists_apply_to_their_threads_and_an_unusable_one_is_reported() {
    let cpus = |status: &str| -> String {
        let list = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:"));
        list.expect("a list").trim().into()
    };
    let all = cpus(&fs::read_to_string("/proc/self/status").expect("a status"));
    let first = all.split([',', '-']).next().expect("a CPU");
    let last = all.rsplit([',', '-']).next().expect("a CPU");
    let lists = ["--server-cpulist", first, "--bgsave-cpulist", last, "--bio-cpulist", "3-1"];
    let mut server = Server::with(&lists);
    server.process.wait_for_log("Ignoring bio-cpulist").expect("a warning");
    assert_eq!(server.client().line("SAVE"), "+OK");
    let of_thread = |name: &str| {
        let tasks = fs::read_dir(format!("/proc/{}/task", server.pid())).expect("threads");
        let mut all =
            tasks.filter_map(|task| fs::read_to_string(task.ok()?.path().join("status")).ok());
        cpus(
            &all.find(|status| status.starts_with(&format!("Name:\t{name}\n")))
                .expect("the thread"),
        )
    };
    let found = [cpus(&server.proc("status")), of_thread("jobs"), of_thread("files")];
    assert_eq!(found, [first, last, &all]);
}
