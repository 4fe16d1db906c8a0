//! Sentinels of ours and of Redis in one quorum, over our servers.

use rustix::process::Signal;
use std::fs;
use std::net::TcpStream;
use testkit::client::Client;
use testkit::server::{Home, Program, Server, free_port, until};

/// A Sentinel with this file, or with the one that stands in its folder.
pub(crate) fn watcher(program: Program, home: Home, text: Option<&str>) -> Server {
    let file = home.file("sentinel.conf");
    if let Some(text) = text {
        fs::write(&file, text).expect("a file");
    }
    Server::run(home, |home, port| {
        let mut command = program.command();
        command.arg(home.file("sentinel.conf")).arg("--sentinel");
        command.args(["--port", &port.to_string()]);
        command
    })
}

/// A primary, two replicas, and three Sentinels that know each other and all of them.
pub(crate) struct Watched {
    pub(crate) servers: [Server; 3],
    pub(crate) sentinels: [Server; 3],
}

impl Watched {
    /// These Sentinels over our servers. `patience_ms` is how long a server may be silent.
    pub(crate) fn start(sentinels: [Program; 3], patience_ms: u32) -> Self {
        let first = Server::start();
        let port = first.port.to_string();
        let follow = ["--replicaof", "127.0.0.1", &port, "--repl-diskless-sync-delay", "0"];
        let servers = [first, Server::with(&follow), Server::with(&follow)];
        let text = format!(
            "# The watched one.\nsentinel monitor db 127.0.0.1 {port} 2\n\
             sentinel down-after-milliseconds db {patience_ms}\n\
             sentinel failover-timeout db 5000\n"
        );
        let sentinels = sentinels.map(|program| watcher(program, Home::new(), Some(&text)));
        for sentinel in &sentinels {
            // Or each would do nothing for half a minute after the machine has stopped for seconds.
            assert_eq!(sentinel.client().line("SENTINEL DEBUG tilt-trigger 60000"), "+OK");
            until("all know each other", || {
                let shown = sentinel.client().line("SENTINEL MASTER db");
                let all = shown.contains("num-slaves 2") && shown.contains("num-other-sentinels 2");
                all.then_some(())
            });
        }
        Watched { servers, sentinels }
    }

    /// Which server is the primary, if all Sentinels name the same.
    pub(crate) fn primary(&self) -> Option<usize> {
        let told = self.sentinels.each_ref().map(primary);
        let agreed = told.iter().all(|other| *other == told[0]);
        self.servers.iter().position(|server| place(server) == told[0]).filter(|_| agreed)
    }

    /// Has this primary hand over to another, which a busy one may not do at the first request.
    pub(crate) fn fail_over(&self, old: usize) -> usize {
        let port = format!(" port {} ", self.servers[old].port);
        until("it hands over", || {
            let mut leader = self.sentinels[0].client();
            let shown = leader.line("SENTINEL MASTER db");
            if shown.contains(&port) && !shown.contains("failover_in_progress") {
                leader.line("SENTINEL FAILOVER db");
            }
            self.primary().filter(|new| *new != old)
        })
    }

    /// Waits until another than this one is the primary.
    pub(crate) fn other(&self, old: usize) -> usize {
        until("all name another", || self.primary().filter(|new| *new != old))
    }
}

/// Where a Sentinel sends clients.
fn primary(sentinel: &Server) -> String {
    sentinel.client().line("SENTINEL GET-MASTER-ADDR-BY-NAME db")
}

/// The answer to a request, or nothing if the connection is ended before.
fn say(port: u16, request: &[u8]) -> String {
    let mut client = Client::connect(port);
    client.send(request);
    client.rest_or_reply()
}

fn place(server: &Server) -> String {
    format!("[127.0.0.1 {}]", server.port)
}

/// Who knows nothing of Sentinels finds the primary at one port, also after a failover.
fn follows_one_port(watchers: &[Server; 3]) {
    let fixed = free_port();
    assert_eq!(watchers[0].client().line(&format!("SENTINEL SET db proxy-port {fixed}")), "+OK");
    until("the port is there", || TcpStream::connect(("127.0.0.1", fixed)).ok());
    assert_eq!(Client::connect(fixed).line("GET key"), "other");
    let mut plain = Client::connect(fixed);
    assert_eq!(plain.line("INCR passed-on"), ":1");
    // The last one may not be over.
    let fail_over = || watchers[2].client().line("SENTINEL FAILOVER db") == "+OK";
    until("another begins", || fail_over().then_some(()));
    // It is sent away when the primary is another one.
    assert_eq!(plain.rest(), "");
    until("writes go on", || {
        // The old one may be where the port leads for another moment.
        let said = say(fixed, b"INCR passed-on\r\n");
        assert!(said == ":2" || said.is_empty() || said.starts_with("-READONLY"), "{said}");
        (said == ":2").then_some(())
    });
    // Redis's own would not read the line for it.
    assert_eq!(watchers[0].client().line("SENTINEL SET db proxy-port 0"), "+OK");
}

#[test]
fn ours_and_theirs_agree_on_a_new_primary_and_read_each_others_files() {
    let programs = [Program::Holdfast, Program::Redis, Program::Holdfast];
    let mut group = Watched::start(programs, 1000);
    group.servers[0].client().line("SET key value");
    for replica in &group.servers[1..] {
        until("it has the key", || (replica.client().line("GET key") == "value").then_some(()));
    }
    group.servers[0].process().signal(Signal::STOP);
    let new = group.other(0);
    assert_eq!(group.servers[new].client().line("SET key other"), "+OK");
    // The old one comes back, and takes itself for the primary.
    group.servers[0].process().signal(Signal::CONT);
    // Clients are sent away then, and this may be one of them.
    let old = group.servers[0].port;
    until("it follows", || (say(old, b"GET key\r\n") == "other").then_some(()));

    follows_one_port(&group.sentinels);
    let new = &group.servers[group.other(new)];

    let [one, two, three] = group.sentinels;
    let homes = [one.into_home(), two.into_home()];
    let swapped = programs[..2].iter().rev().zip(homes);
    for (program, home) in swapped {
        let ids = fs::read_to_string(home.file("sentinel.conf")).expect("a file");
        let id = ids.lines().find_map(|line| line.strip_prefix("sentinel myid ")).expect("an id");
        let again = watcher(*program, home, None);
        assert_eq!(again.client().line("SENTINEL MYID"), id);
        assert_eq!(primary(&again), place(new));
        let shown = again.client().line("SENTINEL MASTER db");
        assert!(shown.contains("num-slaves 2") && shown.contains("num-other-sentinels 2"));
    }
    assert_eq!(primary(&three), place(new));
}
