//! Fixtures for the tests in the modules named `sentinel`.

use testkit::{Program, Server, ServerOptions, until};

/// A primary, two replicas, and three Sentinels that know each other and all of them.
pub(crate) struct SentinelGroup {
    pub(crate) servers: [Server; 3],
    pub(crate) sentinels: [Server; 3],
}

impl SentinelGroup {
    /// These Sentinels over our servers. `patience_ms` is how long a server may be silent.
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
        let sentinels = sentinels.map(|it| ServerOptions::new(it).sentinel(&text).start());
        for sentinel in &sentinels {
            // Or each would do nothing for half a minute after the machine has stopped for seconds.
            assert_eq!(sentinel.client().line("SENTINEL DEBUG tilt-trigger 60000"), "+OK");
            until("all know each other", || {
                let shown = sentinel.client().line("SENTINEL MASTER db");
                let all = shown.contains("num-slaves 2") && shown.contains("num-other-sentinels 2");
                all.then_some(())
            });
        }
        SentinelGroup { servers, sentinels }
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
}

/// Where a Sentinel sends clients.
pub(crate) fn primary(sentinel: &Server) -> String {
    sentinel.client().line("SENTINEL GET-MASTER-ADDR-BY-NAME db")
}

pub(crate) fn place(server: &Server) -> String {
    format!("[127.0.0.1 {}]", server.port)
}
