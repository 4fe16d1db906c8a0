//! The requests of each command that changes a cluster fail in turn.

use super::every_request;
use crate::support::admin::Nodes;
use crate::support::backup::at;
use crate::support::proxy::{pool_config, start_pool};
use testkit::{Fault, Faults, Program, Relay, Server, TestDir, holdfast_command, wait_until};

/// Keys in slot 0, which `reshard` moves first.
const KEYS: [&str; 3] = ["{06S}a", "{06S}b", "{06S}c"];
/// These commands stop at the first error, so the other faults would repeat the same cases.
const FAULTS: [Fault; 2] = [Fault::ErrorReply, Fault::CloseAfter];

/// The tools repeat CLUSTER NODES until the nodes agree.
fn is_not_a_poll(request: &str) -> bool {
    request != "CLUSTER NODES"
}

/// Nodes that announce the ports of relays, so that all requests to them can fail.
struct Cluster {
    nodes: Nodes,
    relays: Vec<Relay>,
    faults: Faults,
}

impl Cluster {
    fn empty(count: u16) -> Self {
        let (nodes, faults) = (Nodes::start(Program::Holdfast, count), Faults::default());
        let announce = |node: &Server| {
            let (relay, bus) = (faults.relay(node.port).expect("a relay"), node.port + 10_000);
            let ports =
                format!("cluster-announce-port {} cluster-announce-bus-port {bus}", relay.port);
            node.client().ok(&format!("CONFIG SET {ports} cluster-node-timeout 60000"));
            relay
        };
        let relays = nodes.nodes.iter().map(announce).collect();
        Cluster { nodes, relays, faults }
    }

    /// A cluster of the first three nodes.
    fn start(count: u16) -> Self {
        let cluster = Cluster::empty(count);
        cluster.nodes.expect(0, &cluster.create(), "");
        for key in KEYS {
            assert_eq!(cluster.nodes.query(0, &format!("SET {key} {key}")), "+OK");
        }
        cluster
    }

    fn at(&self, index: u16) -> String {
        at(self.relays[usize::from(index)].port)
    }

    fn create(&self) -> String {
        format!("create --yes {} {} {}", self.at(0), self.at(1), self.at(2))
    }

    fn wait_until_in_order(&self) {
        wait_until("agreement", || self.nodes.tool(&format!("check {}", self.at(0))).0 == 0);
    }

    /// Which of the first two nodes has the keys, and the other. Each key must exist exactly once.
    fn owner_and_other(&self) -> (u16, u16) {
        self.wait_until_in_order();
        let owner = u16::from(self.nodes.keys(&[0]) == 0);
        let all = KEYS.join(" ");
        assert_eq!(self.nodes.query(owner, &format!("MGET {all}")), format!("[{all}]"));
        assert_eq!(self.nodes.keys(&[0, 1, 2]), 3);
        (owner, 1 - owner)
    }

    /// Runs a command that moves the keys, with each fault, and `fix` after each failure.
    fn sweep_moves(&self, is_counted: fn(&str) -> bool, prepare: impl Fn(u16, u16) -> String) {
        for fault in FAULTS {
            self.faults.sweep(fault, is_counted, |round| {
                let (from, to) = self.owner_and_other();
                let line = prepare(from, to);
                let (code, said) = round.run(|| self.nodes.tool(&line));
                if code == 0 {
                    assert_eq!(self.owner_and_other().0, to, "{said}");
                } else {
                    wait_until("a repair", || {
                        self.nodes.tool(&format!("fix --yes {}", self.at(0))).0 == 0
                    });
                    self.owner_and_other();
                }
            });
        }
    }

    fn on_each_node(&self, line: &str) {
        self.nodes.nodes.iter().for_each(|node| node.client().ok(line));
    }

    fn reshard(&self, from: u16, to: u16) -> String {
        let (from, to) = (self.nodes.id(from), self.nodes.id(to));
        format!("reshard {} --from {from} --to {to} --slots 1 --yes", self.at(0))
    }
}

#[test]
fn a_reshard_key_by_key_loses_no_key() {
    let cluster = Cluster::start(3);
    cluster.sweep_moves(every_request, |from, to| cluster.reshard(from, to) + " --key-by-key");
}

#[test]
fn an_atomic_reshard_loses_no_key() {
    let cluster = Cluster::start(3);
    let is_job = |request: &str| {
        request.starts_with("CLUSTER MIGRATESLOTS")
            || request.starts_with("CLUSTER GETSLOTMIGRATIONS")
    };
    cluster.sweep_moves(is_job, |from, to| cluster.reshard(from, to));
}

#[test]
fn a_fix_of_an_interrupted_migration_loses_no_key() {
    let cluster = Cluster::start(3);
    let nodes = &cluster.nodes;
    cluster.sweep_moves(is_not_a_poll, |from, to| {
        nodes.query(to, &format!("CLUSTER SETSLOT 0 IMPORTING {}", nodes.id(from)));
        nodes.query(from, &format!("CLUSTER SETSLOT 0 MIGRATING {}", nodes.id(to)));
        let copy = format!("MIGRATE 127.0.0.1 {} {} 0 60000 COPY", nodes.port + to, KEYS[0]);
        assert_eq!(nodes.query(from, &copy), "+OK");
        format!("fix --yes {}", cluster.at(0))
    });
}

#[test]
fn fix_deletes_a_stray_key_only_if_the_owner_has_it() {
    let cluster = Cluster::start(3);
    let (nodes, key) = (&cluster.nodes, KEYS[0]);
    let fix = format!("fix --search-multiple-owners {}", cluster.at(0));
    let is_restore = |request: &str| request.starts_with("RESTORE");
    cluster.faults.sweep(Fault::ErrorReply, is_restore, |round| {
        // The other node has all keys, and the owner only one of them.
        let (owner, other) = cluster.owner_and_other();
        nodes.query(other, &format!("CLUSTER SETSLOT 0 IMPORTING {}", nodes.id(owner)));
        for key in KEYS {
            nodes.query(owner, &format!("MIGRATE 127.0.0.1 {} {key} 0 60000", nodes.port + other));
        }
        nodes.query(other, "CLUSTER SETSLOT 0 STABLE");
        nodes.query(owner, &format!("SET {key} {key}"));
        if round.run(|| nodes.tool(&fix)).0 != 0 {
            nodes.expect(0, &fix, "");
        }
        cluster.owner_and_other();
    });
}

#[test]
fn an_import_loses_no_key() {
    let (cluster, source) = (Cluster::start(3), Server::start());
    let relay = cluster.faults.relay(source.port).expect("a relay");
    let import = format!("import {} --from {} --replace", cluster.at(0), at(relay.port));
    for fault in FAULTS {
        cluster.faults.sweep(fault, is_not_a_poll, |round| {
            cluster.nodes.query(0, "FLUSHALL");
            source.client().lines(&KEYS.map(|key| format!("SET {key} {key}")));
            if round.run(|| cluster.nodes.tool(&import)).0 != 0 {
                cluster.nodes.expect(0, &import, "");
            }
            assert_eq!(cluster.owner_and_other().0, 0);
        });
    }
}

#[test]
fn a_live_import_loses_no_key() {
    let (cluster, source) = (Cluster::start(3), Server::with(&["--repl-diskless-sync-delay", "0"]));
    let (nodes, relay) = (&cluster.nodes, cluster.faults.relay(source.port).expect("a relay"));
    let setting = format!("cluster: {}", nodes.at(0));
    let is_counted = |request: &str| is_not_a_poll(request) && !request.contains(" ACK ");
    for fault in FAULTS {
        cluster.faults.sweep(fault, is_counted, |round| {
            cluster.on_each_node("FLUSHALL");
            source.client().lines(&KEYS.map(|key| format!("SET {key} old")));
            let proxy = start_pool(|port| pool_config(port, &[&setting], &[source.port]));
            let to_proxy = cluster.faults.relay(proxy.port).expect("a relay");
            let (from, through) = (at(relay.port), at(to_proxy.port));
            let import =
                format!("import {} --from {from} --proxy {through} --replace", cluster.at(0));
            let (code, _) = round.run(|| nodes.tool(&import));
            // The write must survive, whichever side serves it.
            proxy.client().repeat_until(&format!("SET {} new", KEYS[0]), "+OK");
            if code != 0 {
                let (code, said) = nodes.tool(&import);
                // The first run may have failed after the switch.
                let refusals = ["was already imported", "already serves a cluster"];
                assert!(code == 0 || refusals.iter().any(|text| said.contains(text)), "{said}");
            }
            let read = format!("MGET {}", KEYS.join(" "));
            assert_eq!(nodes.query(0, &read), "[new old old]");
            source.client().ok("FLUSHALL");
            proxy.client().repeat_until(&read, "[new old old]");
        });
    }
}

/// Leaves out the transactions that only advance the checkpoints of the 16,384 slots.
fn changes_a_mirrors_target(request: &str) -> bool {
    ["REPLAY", "FLUSHALL", "FUNCTION"].iter().any(|name| request.starts_with(name))
        || request.contains("{06S}a")
}

#[test]
fn a_mirror_into_a_cluster_applies_each_write_once() {
    let (cluster, source) = (Cluster::start(3), Server::with(&["--repl-diskless-sync-delay", "0"]));
    let (mut writer, mut reader) = (source.client(), cluster.nodes.nodes[0].client());
    let [counter, foreign, _] = KEYS;
    let (increment, read) = (format!("INCR {counter}"), format!("MGET {counter} {foreign}"));
    let mut write = || format!("[{} (null)]", writer.integer(&increment));
    for fault in [Fault::ErrorReply, Fault::CloseAfter, Fault::Outage] {
        cluster.faults.sweep(fault, changes_a_mirrors_target, |round| {
            cluster.on_each_node("CONFIG SET standby no");
            cluster.on_each_node("FLUSHALL");
            reader.ok(&format!("SET {foreign} 1"));
            cluster.on_each_node("CONFIG SET standby yes");
            let dir = TestDir::new();
            let spawn = || {
                let mut command = holdfast_command(&["mirror", &at(source.port), &cluster.at(0)]);
                command.args(["--replace", "--dir"]).arg(dir.file("spool"));
                dir.spawn(command)
            };
            let running = round.run(|| {
                let process = spawn();
                for _ in 0..2 {
                    let expected = write();
                    wait_until("the write or the fault", || {
                        cluster.faults.failed().is_some() || reader.line(&read) == expected
                    });
                }
                (fault != Fault::Outage).then_some(process)
            });
            let _process = running.unwrap_or_else(spawn);
            reader.repeat_until(&read, &write());
        });
    }
}

#[test]
fn a_failed_create_says_whether_the_nodes_are_empty_again() {
    let cluster = Cluster::empty(3);
    let is_meet = |request: &str| request.starts_with("CLUSTER MEET");
    cluster.faults.fail_among(0, Fault::Outage, is_meet);
    let said = cluster.nodes.expect(1, &cluster.create(), "was not reset");
    assert!(!said.contains("empty again"), "{said}");
    cluster.faults.fail_among(0, Fault::ErrorReply, is_meet);
    cluster.nodes.expect(1, &cluster.create(), "The nodes are empty again");
    cluster.nodes.expect(0, &cluster.create(), "All 16384 slots covered");
}

#[test]
fn a_failed_del_node_is_not_reported_as_a_success() {
    let cluster = Cluster::start(4);
    let nodes = &cluster.nodes;
    let is_change = |request: &str| {
        request.starts_with("CLUSTER FORGET") || request.starts_with("CLUSTER RESET")
    };
    cluster.faults.sweep(Fault::CloseBefore, is_change, |round| {
        nodes.expect(0, &format!("add-node {} {}", cluster.at(3), cluster.at(0)), "[OK]");
        let id = nodes.id(3);
        let (code, said) = round.run(|| nodes.tool(&format!("del-node {} {id}", cluster.at(0))));
        assert_eq!(code == 0, round.failed.is_none(), "{said}");
        if code != 0 {
            // The node itself still knows the cluster.
            nodes.expect(0, &format!("del-node {} {id}", cluster.at(3)), "");
        }
        assert!((0..3).all(|index| !nodes.query(index, "CLUSTER NODES").contains(&id)));
        assert_eq!(cluster.owner_and_other().0, 0);
        // The others ignore a forgotten ID for a minute.
        nodes.query(3, "CLUSTER RESET HARD");
    });
}

#[test]
fn a_failed_add_node_can_be_repeated() {
    let cluster = Cluster::start(4);
    let nodes = &cluster.nodes;
    let add = format!("add-node {} {}", cluster.at(3), cluster.at(0));
    let is_change =
        |request: &str| request.starts_with("CLUSTER MEET") || request.starts_with("FUNCTION");
    for fault in FAULTS {
        cluster.faults.sweep(fault, is_change, |round| {
            let id = nodes.id(3);
            let knows = |index, id: &str| nodes.query(index, "CLUSTER NODES").contains(id);
            let has_joined = || (0..3).all(|index| knows(index, &id) && knows(3, &nodes.id(index)));
            if round.run(|| nodes.tool(&add)).0 == 0 {
                assert!(has_joined());
            } else {
                // If only a reply was lost, the node may join by itself.
                wait_until("the node is added", || has_joined() || nodes.tool(&add).0 == 0);
            }
            assert_eq!(cluster.owner_and_other().0, 0);
            nodes.expect(0, &format!("del-node {} {id}", cluster.at(0)), "");
            nodes.query(3, "CLUSTER RESET HARD");
        });
    }
}

/// A handshake that is under way when `add-node` rolls back leaves this state.
#[test]
fn add_node_joins_a_node_that_the_cluster_knows_but_that_has_been_reset() {
    let cluster = Cluster::start(4);
    let add = format!("add-node {} {}", cluster.at(3), cluster.at(0));
    cluster.nodes.expect(0, &add, "");
    assert_eq!(cluster.nodes.query(3, "CLUSTER RESET SOFT"), "+OK");
    cluster.nodes.expect(0, &add, "");
    assert_eq!(cluster.owner_and_other().0, 0);
    assert!(cluster.nodes.query(3, "CLUSTER INFO").contains("cluster_known_nodes:4"));
}

#[test]
fn a_failed_rebalance_can_be_repeated() {
    let cluster = Cluster::start(3);
    let nodes = &cluster.nodes;
    let is_job = |request: &str| request.starts_with("CLUSTER MIGRATESLOTS");
    let rebalance = format!("rebalance {}", cluster.at(0));
    for fault in FAULTS {
        cluster.faults.sweep(fault, is_job, |round| {
            let (from, to) = (nodes.id(1), nodes.id(0));
            let move_slots = format!("--from {from} --to {to} --slots 300 --yes");
            nodes.expect(0, &format!("reshard {} {move_slots}", cluster.at(0)), "");
            cluster.wait_until_in_order();
            if round.run(|| nodes.tool(&rebalance)).0 != 0 {
                wait_until("a second run", || nodes.tool(&rebalance).0 == 0);
            }
            cluster.owner_and_other();
            nodes.expect(0, &rebalance, "No rebalancing needed");
        });
    }
}
