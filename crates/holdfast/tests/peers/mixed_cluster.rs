//! Clusters of Holdfast and Redis nodes: automatic failover, manual failover and slot migration
//! work in both directions, and no acknowledged write is lost.

use crate::support::cluster::{LONG_NODE_TIMEOUT_MS, metric, stop_check, wait_for_increments};
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::process::{Command, Stdio};
use testkit::{
    Outcome, Process, Program, Server, ServerOptions, cluster, holdfast_command, until, wait_until,
};

/// The `cluster-node-timeout` of tests in which a Redis replica must detect a failure.
const NODE_TIMEOUT_MS: u32 = 3000;

/// Three primaries; the fourth node replicates from the first, the fifth from the second.
struct Mixed {
    nodes: [Server; 5],
    ids: [String; 5],
}

/// Each of the first two shards has one Redis node and one Holdfast node.
const PROGRAMS: [Program; 5] =
    [Program::Redis, Program::Holdfast, Program::Redis, Program::Holdfast, Program::Redis];

impl Mixed {
    fn start(node_timeout_ms: u32) -> Self {
        Self::of(PROGRAMS, [(3, 0), (4, 1)], node_timeout_ms)
    }

    /// Three primaries and two replicas; `pairs` has each replica with its primary.
    fn of(programs: [Program; 5], pairs: [(usize, usize); 2], node_timeout_ms: u32) -> Self {
        let nodes = programs
            .map(|program| ServerOptions::new(program).cluster_node(node_timeout_ms).start());
        let ids = nodes.each_ref().map(|node| node.client().line("CLUSTER MYID"));
        cluster::form(&nodes.each_ref(), 3).expect("a cluster");
        let mixed = Mixed { nodes, ids };
        mixed.settle();
        for (replica, primary) in pairs {
            let line = format!("CLUSTER REPLICATE {}", mixed.ids[primary]);
            assert_eq!(mixed.query(replica, &line), "+OK");
        }
        mixed.settle();
        mixed
    }

    fn query(&self, index: usize, line: &str) -> String {
        self.nodes[index].client().line(line)
    }

    /// Waits until all nodes see the same complete cluster, with every replica linked to its
    /// primary.
    fn settle(&self) {
        until("all see the same cluster", || {
            let mut views = (0..self.nodes.len()).map(|index| self.view(index));
            let first = views.next()??;
            views.all(|view| view.as_ref() == Some(&first)).then_some(())
        });
    }

    /// Each node's primary and slots, as one node sees them; `None` while the cluster is unhealthy.
    fn view(&self, index: usize) -> Option<BTreeMap<String, String>> {
        let mut view = BTreeMap::new();
        for line in self.query(index, "CLUSTER NODES").lines() {
            let words: Vec<&str> = line.split(' ').collect();
            let known = ["myself", "master", "slave"];
            let sound = words[2].split(',').all(|flag| known.contains(&flag));
            if !sound || words[7] != "connected" {
                return None;
            }
            view.insert(words[0].to_owned(), format!("{} {}", words[3], words[8..].join(" ")));
        }
        let info = self.query(index, "INFO replication");
        let linked = !info.contains("master_link_status:down");
        let served = self.query(index, "CLUSTER INFO").contains("cluster_state:ok");
        (view.len() == self.nodes.len() && linked && served).then_some(view)
    }

    /// `holdfast check`, once it has written to all primaries and its writes reach the replicas.
    fn load(&self, clients: u32) -> Process {
        let mut command = holdfast_command(&["check", "--json", "--clients", &clients.to_string()]);
        for node in &self.nodes {
            command.args(["127.0.0.1", &node.port.to_string()]);
        }
        let load = Process::capture(&mut command);
        wait_until("the check writes", || {
            let keys = |index: usize| self.nodes[index].client().integer("DBSIZE");
            (0..3).all(|index| keys(index) > 100)
        });
        for node in &self.nodes {
            let mut client = node.client();
            if client.info("role") == "slave" {
                let before = client.info("slave_repl_offset");
                wait_until("it is fed", || client.info("slave_repl_offset") != before);
            }
        }
        load
    }

    /// Stops the check once it writes to each of these primaries. No write may be lost.
    fn stop_load(&self, load: Process, primaries: [usize; 3]) {
        for primary in primaries {
            wait_for_increments(self.nodes[primary].port, 100);
        }
        assert!(metric(&stop_check(load, Signal::TERM), "writes") > 300.0);
    }

    fn has_logged(&self, index: usize, text: &str) -> bool {
        self.nodes[index].dir.log().contains(text)
    }

    /// Kills a primary, whose replica takes its place; it comes back as the replica.
    fn replace(&mut self, primary: usize, replica: usize) {
        self.nodes[primary].process.kill();
        self.promoted(replica);
        self.nodes[primary].restart();
        self.settle();
        assert!(self.query(primary, "ROLE").contains("slave"));
    }

    /// Runs a manual failover to this replica.
    fn manual_failover(&self, replica: usize) {
        assert_eq!(self.query(replica, "CLUSTER FAILOVER"), "+OK");
        self.promoted(replica);
        self.settle();
    }

    fn promoted(&self, index: usize) {
        wait_until("it is a primary", || self.query(index, "ROLE").contains("master"));
    }

    /// `redis-cli --cluster` with a node; what it prints.
    fn tool(&self, index: usize, line: &str) -> String {
        let mut words = line.split(' ');
        let verb = words.next().unwrap_or_default();
        let at = format!("127.0.0.1:{}", self.nodes[index].port);
        let mut command = Command::new("redis-cli");
        command.args(["--cluster", verb, &at]).args(words).stdin(Stdio::null());
        Outcome::of(&mut command).assert_code(0).stdout
    }

    fn reshard(&self, from: usize, to: usize) {
        let (from, to) = (&self.ids[from], &self.ids[to]);
        let line = format!("--cluster-from {from} --cluster-to {to} --cluster-slots 100");
        self.tool(2, &format!("reshard {line} --cluster-yes"));
        self.settle();
    }

    /// Checks that every node reports a healthy cluster, and that replicas match their primaries.
    fn prove(&self, pairs: [(usize, usize); 2]) {
        for index in 0..self.nodes.len() {
            let text = self.tool(index, "check");
            assert!(text.contains("[OK] All nodes agree about slots configuration."), "{text}");
            assert!(text.contains("[OK] All 16384 slots covered."), "{text}");
            assert!(!text.contains("[WARNING]") && !text.contains("[ERR]"), "{text}");
        }
        for (primary, replica) in pairs {
            wait_until("the replica holds the same", || {
                self.content(primary) == self.content(replica)
            });
        }
    }

    /// The data written by `holdfast check` that this node holds.
    fn content(&self, index: usize) -> Vec<String> {
        let mut client = self.nodes[index].client();
        assert_eq!(client.line("READONLY"), "+OK");
        let lines: Vec<String> = (0..1000).map(|n| format!("GET holdfast:check:{n}")).collect();
        let replies = lines.iter().zip(client.lines(&lines));
        let here = replies.filter(|(_, reply)| !reply.starts_with("-MOVED"));
        let here: Vec<String> = here.map(|(line, reply)| format!("{line} {reply}")).collect();
        assert!(here.len() > 100, "{here:?}");
        here
    }
}

#[test]
fn a_holdfast_replica_replaces_a_redis_primary_before_the_node_timeout() {
    let mut mixed = Mixed::start(LONG_NODE_TIMEOUT_MS);
    // Redis writes to a replica before it writes to the client that changed something, but after
    // it has answered clients that came later in the same event-loop iteration: killed in between,
    // it loses their acknowledged writes. A single client is safe.
    let load = mixed.load(1);
    mixed.replace(0, 3);
    mixed.stop_load(load, [3, 1, 2]);
    mixed.prove([(3, 0), (1, 4)]);
}

#[test]
fn a_redis_replica_replaces_a_holdfast_primary() {
    let mut mixed = Mixed::start(NODE_TIMEOUT_MS);
    let load = mixed.load(1);
    mixed.replace(0, 3);
    mixed.stop_load(load, [3, 1, 2]);
    let load = mixed.load(4);
    mixed.replace(1, 4);
    mixed.stop_load(load, [3, 4, 2]);
    mixed.prove([(3, 0), (4, 1)]);
}

/// The Redis replica stands for election only after FAIL, long after the Holdfast replica could.
#[test]
fn a_fast_failover_does_not_overtake_a_redis_replica_with_more_data() {
    let (redis, holdfast) = (Program::Redis, Program::Holdfast);
    let mut mixed =
        Mixed::of([redis, holdfast, holdfast, holdfast, redis], [(3, 0), (4, 0)], NODE_TIMEOUT_MS);
    let mut writer = mixed.nodes[0].client();
    assert_eq!(writer.line("SET bar old"), "+OK");
    assert_eq!(writer.line("WAIT 2 0"), ":2");
    assert_eq!(mixed.query(3, "CONFIG SET masterauth wrong"), "+OK");
    assert_eq!(mixed.query(3, "CLIENT KILL TYPE master"), ":1");
    assert_eq!(writer.line("SET bar new"), "+OK");
    assert_eq!(writer.line("WAIT 1 0"), ":1");
    mixed.nodes[0].process.kill();
    let is_primary = |index: &usize| mixed.query(*index, "ROLE").starts_with("[master");
    assert_eq!(until("a failover", || [3, 4].into_iter().find(is_primary)), 4);
    wait_until("it serves the write", || mixed.query(4, "GET bar") == "new");
}

#[test]
fn roles_and_slots_move_between_redis_and_holdfast() {
    let mixed = Mixed::start(LONG_NODE_TIMEOUT_MS);
    let load = mixed.load(4);
    mixed.reshard(0, 1);
    mixed.reshard(1, 0);
    for replica in [3, 4] {
        mixed.manual_failover(replica);
    }
    for former in [0, 1] {
        mixed.manual_failover(former);
    }
    mixed.stop_load(load, [0, 1, 2]);
    // No primary has paused its writers until the end of a failover's time limit.
    assert!(!(0..5).any(|node| mixed.has_logged(node, "Manual failover timed out.")));
    mixed.prove([(0, 3), (1, 4)]);
    // A replica without data cannot take over, so the primary is not asked to pause writes.
    assert_eq!(mixed.query(2, "CONFIG SET repl-diskless-sync-delay 60"), "+OK");
    assert_eq!(mixed.query(3, &format!("CLUSTER REPLICATE {}", mixed.ids[2])), "+OK");
    wait_until("it is about to sync", || {
        let known = mixed.query(2, &format!("CLUSTER REPLICAS {}", mixed.ids[2]));
        let waits = mixed.query(2, "INFO replication").contains("state=wait_bgsave");
        waits && known.contains(&mixed.ids[3])
    });
    assert_eq!(mixed.query(3, "CLUSTER FAILOVER"), "+OK");
    wait_until("it has given up", || {
        assert_eq!(mixed.query(2, "SET foo 1"), "+OK");
        mixed.has_logged(3, "Manual failover timed out.")
    });
    // Redis logs this when it pauses its writers, as node 0 did above.
    let paused = |node| mixed.has_logged(node, "Manual failover requested by replica");
    assert!(paused(0) && !paused(2));
}

/// The other Holdfast voter withholds the new primary's lease until the node timeout, unless it
/// learns that the Redis node has stepped down. `cargo systest interop/cluster` limits the downtime
/// of this failover to one second.
#[test]
fn a_manual_failover_from_redis_does_not_wait_for_the_node_timeout() {
    let mixed = Mixed::start(LONG_NODE_TIMEOUT_MS);
    assert_eq!(mixed.query(3, "CLUSTER FAILOVER"), "+OK");
    wait_until("a write", || mixed.query(3, "SET bar 1") == "+OK");
}
