//! A replica that has moved to another shard.

use crate::support::shard::{add_replica, meet, node, wait_for_reply};
use testkit::Program;

/// Its replication offset is the higher one, but belongs to the data of its former shard.
#[test]
fn a_replica_that_has_not_synced_with_its_new_shard_is_not_elected() {
    for validity_factor in ["0", "10"] {
        let arguments = ["--cluster-replica-validity-factor", validity_factor];
        let [mut primary, former, third] = ["0 9999", "10000 12999", "13000 16383"]
            .map(|slots| node(Program::Holdfast, slots, &[]));
        let replica = add_replica(&primary, Program::Holdfast, &arguments);
        let moved = add_replica(&former, Program::Holdfast, &arguments);
        let servers = [&primary, &former, &third, &replica, &moved];
        for (index, one) in servers.iter().enumerate() {
            servers[..index].iter().for_each(|other| meet(one, other));
        }
        wait_for_reply(&primary, "SET b 1", "+OK");
        wait_for_reply(&former, &format!("SET d {}", "x".repeat(10_000)), "+OK");
        wait_for_reply(&replica, "DBSIZE", ":1");
        wait_for_reply(&moved, "DBSIZE", ":1");

        assert_eq!(primary.client().line("CONFIG SET rdb-key-save-delay 600000000"), "+OK");
        let id = primary.client().line("CLUSTER MYID");
        assert_eq!(moved.client().line(&format!("CLUSTER REPLICATE {id}")), "+OK");
        for observer in [&former, &third, &replica] {
            for port in [replica.port, moved.port] {
                wait_for_reply(observer, &format!("CLUSTER REPLICAS {id}"), &format!(":{port}@"));
            }
        }
        primary.process.kill();
        wait_for_reply(&replica, "SET bar 1", "+OK");
        assert_eq!(replica.client().line("INCR b"), ":2");
    }
}
