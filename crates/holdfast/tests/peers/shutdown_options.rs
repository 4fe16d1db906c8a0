//! SHUTDOWN SAFE and FAILOVER, with Valkey as the control.

use crate::support::shard::{add_replica, meet, node, wait_for_reply};
use rustix::process::Signal;
use testkit::{Program, Server, TestDir};

#[test]
fn a_safe_shutdown_is_refused_while_the_node_serves_slots() {
    for program in [Program::Holdfast, Program::Valkey] {
        let alone = Server::of(program, TestDir::new(), &["--save", ""]);
        let refused = "-ERR SHUTDOWN FAILOVER is only supported in cluster mode.";
        assert_eq!(alone.client().line("SHUTDOWN FAILOVER"), refused);
        let mut server = node(program, "0 16383", &["--shutdown-on-sigterm", "safe"]);
        let mut client = server.client();
        server.process.signal(Signal::TERM);
        server.process.wait_for_log("Can't exit.").expect("a refusal");
        for line in ["SHUTDOWN SAFE", "SHUTDOWN FAILOVER SAFE"] {
            assert_eq!(client.line(line), "-ERR Errors trying to SHUTDOWN. Check logs.");
        }
        server.shut_down(&mut client, "SHUTDOWN SAFE FORCE").expect("an exit");
    }
}

/// The node timeout is too long for an automatic failover, and a clean exit is no crash.
#[test]
fn a_replica_takes_over_when_its_primary_shuts_down() {
    for (program, options) in [(Program::Holdfast, "failover safe"), (Program::Valkey, "failover")]
    {
        let mut primary = node(program, "0 9999", &[]);
        let voters = ["10000 12999", "13000 16383"].map(|slots| node(program, slots, &[]));
        let replica = add_replica(&primary, program, &[]);
        meet(&voters[0], &voters[1]);
        // A voter can list the replica before it knows whose it is, and then denies its vote.
        let replicas = format!("CLUSTER REPLICAS {}", primary.client().line("CLUSTER MYID"));
        for voter in &voters {
            meet(voter, &primary);
            meet(voter, &replica);
            wait_for_reply(voter, &replicas, " connected");
        }
        for server in voters.iter().chain([&primary, &replica]) {
            wait_for_reply(server, "CLUSTER INFO", "cluster_state:ok");
        }
        let mut client = primary.client();
        wait_for_reply(&primary, "SET b 1", "+OK");
        wait_for_reply(&replica, "DBSIZE", ":1");
        assert_eq!(client.call(&["CONFIG", "SET", "shutdown-on-sigterm", options]), "+OK");
        primary.process.signal(Signal::TERM);
        assert!(primary.process.wait().success());
        wait_for_reply(&replica, "SET bar 1", "+OK");
        assert_eq!(replica.client().line("INCR b"), ":2");
    }
}

/// The stalled replica is asked first, because the other one has `cluster-replica-no-failover`.
#[test]
fn a_shutdown_skips_a_stalled_replica() {
    let mut primary = node(Program::Holdfast, "0 16383", &[]);
    let stalled = add_replica(&primary, Program::Holdfast, &[]);
    let other = add_replica(&primary, Program::Holdfast, &["--cluster-replica-no-failover", "yes"]);
    let replicas = format!("CLUSTER REPLICAS {}", primary.client().line("CLUSTER MYID"));
    for replica in [&stalled, &other] {
        wait_for_reply(&primary, &replicas, &format!(":{}@", replica.port));
    }
    wait_for_reply(&primary, &replicas, "nofailover");
    wait_for_reply(&primary, "SET b 1", "+OK");
    wait_for_reply(&other, "DBSIZE", ":1");
    stalled.process.signal(Signal::STOP);
    primary.shut_down(&mut primary.client(), "SHUTDOWN FAILOVER SAFE").expect("an exit");
    wait_for_reply(&other, "ROLE", "master");
    assert_eq!(other.client().line("DBSIZE"), ":1");
}
