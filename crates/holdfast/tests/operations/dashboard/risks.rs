//! Risks that `doctor` and the dashboard find in what real servers report.

use crate::support::acl::log_in;
use crate::support::dashboard::{column, doctor, local};
use crate::support::replication::replica_of;
use crate::support::shard::node;
use testkit::{Program, Server};

#[test]
fn users_and_passwords_that_would_fail_later_are_found() {
    let secure = ["--requirepass", "pw", "--masterauth", "pw", "--repl-diskless-sync-delay", "0"];
    let primary = Server::with(&secure);
    let replica = replica_of(&primary, &secure);
    let [mut first, mut second] = [&primary, &replica].map(|server| log_in(server.port, "default"));
    second.wait_for_info("master_link_status", "up");
    let findings = || {
        let (_, report) = doctor(primary.port, &["-a", "pw"]);
        let mut messages = column(&report["risks"], "message");
        let of_the_setup = ["All 2 nodes", "The replication of"];
        messages.retain(|message| !of_the_setup.iter().any(|start| message.starts_with(start)));
        messages.join(" ").replace(&local(replica.port), "REPLICA")
    };
    assert_eq!(findings(), "");
    first.ok("ACL SETUSER app on >pw +@all");
    second.ok("CONFIG SET masterauth wrong");
    let found = findings();
    assert!(found.starts_with("User 'app' does not exist on REPLICA. Another server"), "{found}");
    assert!(found.contains("rejects the masteruser or masterauth of REPLICA."), "{found}");
    second.ok("ACL SETUSER app on >pw +@read");
    second.ok("CONFIG SET masteruser app masterauth pw");
    let differs = "User 'app' has other passwords or rules on REPLICA than on";
    assert_eq!(findings(), format!("{differs} {}.", local(primary.port)));
}

#[test]
fn keys_in_slots_that_a_node_does_not_own_are_logged_and_found() {
    let mut server = node(Program::Holdfast, "0 16383", &[]);
    let mut client = server.client();
    client.repeat_until("MSET {b}1 1 {b}2 2", "+OK");
    client.ok("SET c 1");
    assert!(!client.line("CLUSTER INFO").contains("unowned"));
    client.ok("CLUSTER DELSLOTS 3300");
    server.shut_down(&mut client, "SHUTDOWN SAVE").unwrap();
    server.restart();
    let logged = "has loaded 2 keys in slots that it does not own";
    server.dir.wait_for_log(logged);
    let (_, report) = doctor(server.port, &[]);
    assert!(column(&report["risks"], "check").contains(&"unowned-keys"), "{report:#}");
}
