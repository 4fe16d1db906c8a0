//! Fixtures for the tests in the modules named `slot_migration`.

use testkit::client::Client;
use testkit::{Program, Server, ServerOptions, cluster};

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
        cluster::form(&nodes.each_ref(), 2).expect("a cluster");
        // Links of nodes that have just met may reconnect, which ends the lease: writers
        // wait for the next one.
        for (port, key) in ports.into_iter().zip(["bar", "foo"]) {
            let mut client = Client::connect(port);
            for _ in 0..100 {
                assert_eq!(client.line(&format!("SET {key} 0")), "+OK");
            }
            client.line(&format!("DEL {key}"));
        }
        Pair { nodes, ports, names }
    }

    pub(crate) fn query(&self, index: usize, words: &str) -> String {
        self.nodes[index].client().line(words)
    }
}
