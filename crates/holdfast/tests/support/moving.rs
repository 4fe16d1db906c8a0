//! Fixtures for the tests in the modules named `moving`.

use std::process::{Command, Stdio};
use testkit::client::Client;
use testkit::{Process, Program, Server, ServerOptions, until};

/// Two primaries in one cluster: the first has the lower half of the slots.
pub(crate) struct Pair {
    nodes: [Server; 2],
    pub(crate) ports: [u16; 2],
    pub(crate) names: [String; 2],
}

impl Pair {
    pub(crate) fn start(programs: [Program; 2]) -> Self {
        let nodes = programs.map(|program| ServerOptions::new(program).cluster_node(2000).start());
        let ports = nodes.each_ref().map(|node| node.port);
        let names = nodes.each_ref().map(|node| node.client().line("CLUSTER MYID"));
        let pair = Pair { nodes, ports, names };
        for (index, range) in ["0 8191", "8192 16383"].iter().enumerate() {
            assert_eq!(pair.query(index, &format!("CLUSTER ADDSLOTSRANGE {range}")), "+OK");
            pair.query(index, &format!("CLUSTER SET-CONFIG-EPOCH {}", index + 1));
        }
        pair.query(0, &format!("CLUSTER MEET 127.0.0.1 {}", ports[1]));
        for port in ports {
            let mut client = Client::connect(port);
            until("the cluster is up", || {
                let info = client.line("CLUSTER INFO");
                info.contains("cluster_state:ok").then_some(())
            });
        }
        // Links of nodes that have just met may be made anew, and a lease dies with them: writers
        // wait for the next one.
        for (port, key) in ports.into_iter().zip(["bar", "foo"]) {
            let mut client = Client::connect(port);
            for _ in 0..100 {
                assert_eq!(client.line(&format!("SET {key} 0")), "+OK");
            }
            client.line(&format!("DEL {key}"));
        }
        pair
    }

    pub(crate) fn query(&self, index: usize, words: &str) -> String {
        self.nodes[index].client().line(words)
    }

    /// The slots that a node says it has, and those it says are open, names as numbers.
    pub(crate) fn slots(&self, index: usize) -> String {
        let text = self.query(index, "CLUSTER NODES");
        let line = text.lines().find(|line| line.contains("myself")).expect("itself");
        let slots: Vec<&str> = line.split(' ').skip(8).collect();
        slots.join(" ").replace(&self.names[0], "0").replace(&self.names[1], "1")
    }

    /// `redis-cli --cluster` with the first node; what it printed, and whether it succeeded.
    pub(crate) fn tool(&self, words: &[&str]) -> (bool, String) {
        let mut command = Command::new("redis-cli");
        command.args(["--cluster", words[0], &format!("127.0.0.1:{}", self.ports[0])]);
        // A migration that stalls at every slot runs into the general timeout.
        let output = Process::capture(command.args(&words[1..]).stdin(Stdio::null())).output();
        (output.status.success(), String::from_utf8_lossy(&output.stdout).into_owned())
    }

    pub(crate) fn reshard(&self, from: usize, to: usize, slots: u32) {
        let (from, to) = (&self.names[from], &self.names[to]);
        let slots = slots.to_string();
        let words = [
            "--cluster-from",
            from,
            "--cluster-to",
            to,
            "--cluster-slots",
            &slots,
            "--cluster-yes",
        ];
        let (done, printed) = self.tool(&[&["reshard"], &words[..]].concat());
        assert!(done, "{printed}");
    }

    pub(crate) fn check(&self) {
        until("the nodes agree", || self.tool(&["check"]).0.then_some(()));
        let (_, printed) = self.tool(&["check"]);
        assert!(printed.contains("[OK] All nodes agree about slots configuration."), "{printed}");
        assert!(printed.contains("[OK] All 16384 slots covered."), "{printed}");
        assert!(!printed.contains("WARNING"), "{printed}");
    }
}
