//! Several servers in one directory, as started from copies of one configuration file: each has its
//! own data.

use rustix::process::Signal;
use std::fs;
use testkit::client::Client;
use testkit::{Process, Program, ServerOptions, TestDir, ports, wait_until};

const AOF: &[&str] = &["--appendonly", "yes"];

/// Servers on consecutive ports, all with the same directory and directives.
struct Directory {
    dir: TestDir,
    first: u16,
    more: Vec<&'static str>,
    running: Vec<(u16, Process)>,
}

impl Directory {
    fn new(more: &[&'static str]) -> Self {
        let more = more.to_vec();
        Directory {
            dir: TestDir::new(),
            first: ports::reserve_range(10),
            more,
            running: Vec::new(),
        }
    }

    fn spawn(&self, port: u16) -> Process {
        let mut options = ServerOptions::new(Program::Holdfast).args(&self.more);
        options.spawn_process(&self.dir, port).expect("it starts")
    }

    /// Starts the server of the port with this number, and waits until it has its data.
    fn start(&mut self, number: u16) -> Client {
        let port = self.first + number;
        let mut process = self.spawn(port);
        let client = answers(port, &mut process);
        self.running.push((port, process));
        client
    }

    /// Stops all servers.
    fn stop(&mut self, signal: Signal) {
        self.running.iter().for_each(|(_, process)| process.signal(signal));
        for (_, mut process) in self.running.drain(..) {
            process.wait();
        }
    }
}

/// Waits until a server has loaded its data.
fn answers(port: u16, process: &mut Process) -> Client {
    process.wait_until_loaded(port).expect("the server starts");
    let mut client = Client::connect(port);
    assert_eq!(client.info("process_id"), process.id().to_string());
    client
}

#[test]
fn each_port_keeps_its_data_in_any_start_order() {
    for more in [&[][..], AOF] {
        let mut dir = Directory::new(more);
        for number in 0..3 {
            let mut client = dir.start(number);
            assert_eq!(client.line("DBSIZE"), ":0", "{number} {more:?}");
            assert_eq!(client.line(&format!("SET key {number}")), "+OK");
        }
        let (second, printed) = (dir.first + 1, dir.dir.log());
        let names = match more {
            [] => format!("keeps its data in dump-{second}.rdb (see"),
            _ => format!("keeps its data in dump-{second}.rdb and appendonlydir-{second} (see"),
        };
        assert_eq!(printed.matches(&names).count(), 1, "{printed}");
        dir.stop(Signal::TERM);
        for order in [[2, 0, 1], [1, 2, 0]] {
            for number in order {
                let mut client = dir.start(number);
                assert_eq!(client.line("GET key"), number.to_string(), "{order:?} {more:?}");
                assert_eq!(client.line("SAVE"), "+OK");
            }
            dir.stop(Signal::KILL);
        }
        // The server with the default file names has stopped: a new server does not get those
        // names, whichever others are running.
        for beside in [None, Some(1)] {
            beside.map(|number| dir.start(number));
            assert_eq!(dir.start(3).line("DBSIZE"), ":0", "{beside:?} {more:?}");
            dir.stop(Signal::KILL);
        }
        assert_eq!(dir.start(0).line("GET key"), "0", "{more:?}");
    }
}

#[test]
fn servers_started_concurrently_use_distinct_file_names() {
    let mut dir = Directory::new(AOF);
    for round in 0..2 {
        let ports = dir.first..dir.first + 6;
        let mut all: Vec<_> = ports.map(|port| (port, dir.spawn(port))).collect();
        for (port, process) in &mut all {
            let mut client = answers(*port, process);
            match round {
                0 => assert_eq!(client.line(&format!("SETNX key {port}")), ":1"),
                _ => assert_eq!(client.line("GET key"), port.to_string()),
            }
        }
        dir.running = all;
        dir.stop(if round == 0 { Signal::KILL } else { Signal::TERM });
    }
}

#[test]
fn a_server_alone_finds_its_data_at_another_port() {
    for more in [&[][..], AOF, &["--unixsocket", "socket"]] {
        let mut dir = Directory::new(more);
        for (count, number) in [0, 1, 0, 2].into_iter().enumerate() {
            let mut client = dir.start(number);
            assert_eq!(client.line("APPEND key x"), format!(":{}", count + 1), "{more:?}");
            dir.stop(Signal::TERM);
        }
        assert!(!dir.dir.file("holdfast.ports").exists(), "nobody shares the directory");
    }
}

#[test]
fn starting_one_empty_server_alone_loses_no_data() {
    for more in [&[][..], AOF] {
        let mut dir = Directory::new(more);
        for number in [0, 1] {
            dir.start(number);
            dir.stop(Signal::TERM);
        }
        for number in [0, 1] {
            assert_eq!(dir.start(number).line("SETNX key x"), ":1", "{more:?}");
        }
    }
}

#[test]
fn startup_waits_for_the_previous_server_to_exit() {
    for next in [0, 1] {
        let mut dir = Directory::new(&["--rdb-key-save-delay", "20000"]);
        let mut client = dir.start(0);
        for key in 0..50 {
            client.line(&format!("SET {key} x"));
        }
        let (port, mut before) = dir.running.pop().expect("it was started");
        let temporary = dir.dir.file(&format!("temp-{}.rdb", before.id()));
        client.send(b"SHUTDOWN\r\n");
        wait_until("it saves", || temporary.exists());
        let mut after = dir.spawn(port + next);
        assert_eq!(before.wait().code(), Some(0));
        let mut client = answers(port + next, &mut after);
        assert_eq!(client.line("DBSIZE"), ":50");
    }
}

#[test]
fn a_server_does_not_start_empty_while_another_holds_its_data() {
    let mut dir = Directory::new(&["--shutdown-timeout", "0"]);
    dir.start(0).line("SET key x");
    dir.stop(Signal::TERM);
    dir.start(1);
    let (port, process) = &dir.running[0];
    let data = dir.dir.file("dump.rdb");
    let why = format!("Another server (pid {}) keeps its data in {}", process.id(), data.display());
    // Its own port, and the one that the data came from.
    for port in [*port, dir.first] {
        let before = dir.dir.log().matches(&why).count();
        assert_eq!(dir.spawn(port).wait().code(), Some(1));
        let printed = dir.dir.log();
        assert!(printed.matches(&why).count() > before, "{port}: {printed}");
    }
}

#[test]
fn file_names_derived_from_the_port_stay_out_of_the_config_file() {
    let mut dir = Directory::new(AOF);
    dir.start(0);
    let port = dir.first + 1;
    let file = dir.dir.path("redis.conf");
    let text = format!(
        "port {port}\nbind 127.0.0.1\ndir {}\nappendonly yes\ndbfilename dump.rdb\n",
        dir.dir.data().display()
    );
    fs::write(&file, &text).expect("a file");
    let mut command = Program::Holdfast.command();
    command.arg(&file);
    let mut process = dir.dir.spawn(command);
    let mut client = answers(port, &mut process);
    let names = format!("[dbfilename dump-{port}.rdb appenddirname appendonlydir-{port}]");
    let shown = client.line("CONFIG GET dbfilename appenddirname");
    assert!(shown == names || shown.contains(&format!("appendonlydir-{port}")), "{shown}");
    assert_eq!(client.line("CONFIG REWRITE"), "+OK");
    assert_eq!(fs::read_to_string(&file).expect("a file"), text);
}
