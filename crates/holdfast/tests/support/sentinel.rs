//! Fixtures for the tests in the modules named `sentinel`.

use testkit::client::Client;
use testkit::{Program, Server, ServerOptions, until, wait_until};

/// A primary, two replicas, and three Sentinels that know each other and all of them.
pub(crate) struct SentinelGroup {
    pub(crate) servers: [Server; 3],
    pub(crate) sentinels: [Server; 3],
}

impl SentinelGroup {
    /// Starts these Sentinels, monitoring Holdfast servers with the given
    /// `down-after-milliseconds`.
    pub(crate) fn start(sentinels: [Program; 3], down_after_ms: u32) -> Self {
        let first = Server::start();
        let port = first.port.to_string();
        let follow = ["--replicaof", "127.0.0.1", &port, "--repl-diskless-sync-delay", "0"];
        let servers = [first, Server::with(&follow), Server::with(&follow)];
        let text = format!(
            "# The watched one.\nsentinel monitor db 127.0.0.1 {port} 2\n\
             sentinel down-after-milliseconds db {down_after_ms}\n\
             sentinel failover-timeout db 5000\n"
        );
        let sentinels =
            sentinels.map(|program| ServerOptions::new(program).sentinel(&text).start());
        for sentinel in &sentinels {
            wait_until_ready(&mut sentinel.client(), 2, 2);
        }
        SentinelGroup { servers, sentinels }
    }

    /// Which server is the primary, if all Sentinels name the same.
    pub(crate) fn primary(&self) -> Option<usize> {
        let told = self.sentinels.each_ref().map(primary);
        let agreed = told.iter().all(|other| *other == told[0]);
        self.servers.iter().position(|server| place(server) == told[0]).filter(|_| agreed)
    }

    /// Fails over from this primary, retrying because the first request may fail under load.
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
}

/// Waits until a Sentinel knows this many replicas and peer Sentinels of `db`.
pub(crate) fn wait_until_ready(sentinel: &mut Client, replicas: u32, peers: u32) {
    // Otherwise it would enter TILT mode for 30 seconds after the machine stalls for a few seconds.
    sentinel.ok("SENTINEL DEBUG tilt-trigger 60000");
    let counts = [format!("num-slaves {replicas}"), format!("num-other-sentinels {peers}")];
    wait_until("it knows all", || {
        let shown = sentinel.line("SENTINEL MASTER db");
        counts.iter().all(|count| shown.contains(count))
    });
}

/// The primary's address according to this Sentinel.
pub(crate) fn primary(sentinel: &Server) -> String {
    sentinel.client().line("SENTINEL GET-MASTER-ADDR-BY-NAME db")
}

pub(crate) fn place(server: &Server) -> String {
    format!("[127.0.0.1 {}]", server.port)
}

/// A Holdfast Sentinel that monitors `primary` as `db`, with further directives.
pub(crate) fn monitor(primary: &Server, quorum: u32, more: &str) -> ServerOptions {
    let directives = format!("sentinel monitor db 127.0.0.1 {} {quorum}\n{more}", primary.port);
    ServerOptions::new(Program::Holdfast).sentinel(&directives)
}
