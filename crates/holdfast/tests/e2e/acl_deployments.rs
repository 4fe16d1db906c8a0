//! Replication, recovery and failover with the minimal users that Redis documents.

use crate::support::acl::log_in;
use crate::support::cluster::LONG_NODE_TIMEOUT_MS;
use crate::support::sentinel::wait_until_ready;
use std::fs;
use testkit::{Program, Server, ServerOptions, until, wait_until};

const USERS: &str = "user default off\nuser admin on >pw ~* &* +@all\n\
    user replica on >pw +psync +replconf +ping\n\
    user sentinel on >pw &__sentinel__:hello +multi +slaveof +ping +exec +subscribe \
    +config|rewrite +role +publish +info +client|setname +client|kill +script|kill\n\
    masteruser replica\nmasterauth pw\nrepl-diskless-sync-delay 0\n";

fn start(directives: &str) -> Server {
    let server = ServerOptions::new(Program::Holdfast).config(&format!("{USERS}{directives}"));
    let server = server.start();
    wait(&server, "loading", "0");
    server
}

fn ask(server: &Server, line: &str) -> String {
    log_in(server.port, "admin").line(line)
}

fn wait(server: &Server, field: &str, value: &str) {
    // A failover disconnects clients, so each attempt has its own connection.
    let line = format!("{field}:{value}\r\n");
    until(&line, || {
        let mut connection = server.connect().ok()?;
        connection.call("AUTH admin pw").ok()?;
        connection.show("INFO").ok()?.contains(&line).then_some(())
    });
}

fn replicate(primary: &Server, replica: &Server, key: &str) {
    wait(replica, "master_link_status", "up");
    let mut client = log_in(primary.port, "admin");
    client.repeat_until(&format!("SET {key} 1"), "+OK");
    assert_eq!(client.line("WAIT 1 0"), ":1");
}

fn pair() -> [Server; 2] {
    let primary = start("");
    let replica = start(&format!("replicaof 127.0.0.1 {}", primary.port));
    replicate(&primary, &replica, "first");
    [primary, replica]
}

fn assert_nothing_denied(servers: &[&Server]) {
    for server in servers {
        assert_eq!(ask(server, "ACL LOG"), "[]");
    }
}

#[test]
fn a_primary_recovers_from_its_replica_and_fails_over() {
    let [mut primary, replica] = pair();
    assert_eq!(ask(&primary, "SAVE"), "+OK");
    replicate(&primary, &replica, "unsaved");
    primary.process.kill();
    primary.restart();
    wait_until("it has recovered", || ask(&primary, "GET unsaved") == "1");
    replicate(&primary, &replica, "recovered");
    assert_eq!(ask(&primary, "FAILOVER"), "+OK");
    wait(&replica, "role", "master");
    replicate(&replica, &primary, "last");
    assert_eq!(ask(&primary, "DBSIZE"), ":4");
    assert_nothing_denied(&[&primary, &replica]);
}

#[test]
fn a_replica_logs_the_permissions_that_it_lacks() {
    let primary = start("");
    assert_eq!(ask(&primary, "ACL SETUSER replica -psync -replconf"), "+OK");
    let mut replica = start(&format!("replicaof 127.0.0.1 {}", primary.port));
    for command in ["replconf", "psync"] {
        let text = format!("User replica has no permissions to run the '{command}' command");
        replica.process.wait_for_log(&text).expect("a warning");
    }
}

#[test]
fn migrate_authenticates_as_a_user() {
    let (source, target) = (start(""), start("user mover on >pw ~a +select +restore"));
    assert_eq!(ask(&source, "MSET a 1 b 2"), "+OK");
    let migrate = |key| format!("MIGRATE 127.0.0.1 {} {key} 0 60000 AUTH2 mover pw", target.port);
    assert_eq!(ask(&source, &migrate("a")), "+OK");
    assert!(ask(&source, &migrate("b")).contains("NOPERM"));
    assert_eq!([ask(&source, "KEYS *"), ask(&target, "KEYS *")], ["[b]", "[a]"]);
}

fn sentinels(primary: &Server) -> [Server; 2] {
    let config = format!(
        "user default off\nuser admin on >pw &* +@all\n\
         user peer on >pw &__sentinel__:hello +ping +publish +client|setname \
         +sentinel|is-master-down-by-addr\n\
         sentinel sentinel-user peer\nsentinel sentinel-pass pw\n\
         sentinel monitor db 127.0.0.1 {} 2\nsentinel failover-timeout db 5000\n\
         sentinel down-after-milliseconds db 600000\n\
         sentinel auth-user db sentinel\nsentinel auth-pass db pw",
        primary.port
    );
    let sentinels =
        [(); 2].map(|()| ServerOptions::new(Program::Holdfast).sentinel(&config).start());
    for sentinel in &sentinels {
        wait_until_ready(&mut log_in(sentinel.port, "admin"), 1, 1);
    }
    sentinels
}

#[test]
fn sentinels_fail_over_a_killed_primary() {
    let [mut primary, replica] = pair();
    let sentinels = sentinels(&primary);
    primary.process.kill();
    wait(&replica, "role", "master");
    for sentinel in &sentinels {
        let address = format!("[127.0.0.1 {}]", replica.port);
        let is_known = || ask(sentinel, "SENTINEL GET-MASTER-ADDR-BY-NAME db") == address;
        wait_until("the new primary is known", is_known);
    }
    assert_nothing_denied(&[&replica, &sentinels[0], &sentinels[1]]);
}

#[test]
fn a_manual_failover_logs_what_it_would_need_to_lose_no_write() {
    let [primary, replica] = pair();
    let [mut sentinel, _peer] = sentinels(&primary);
    wait_until("it starts", || ask(&sentinel, "SENTINEL FAILOVER db") == "+OK");
    wait(&replica, "role", "master");
    for command in ["client|pause", "failover"] {
        let text = format!("to run the '{command}' command): grant that command to 'sentinel auth");
        sentinel.process.wait_for_log(&text).expect("a warning");
    }
}

#[test]
fn a_sentinel_saves_its_users() {
    let options = ServerOptions::new(Program::Holdfast);
    let mut sentinel = options.sentinel("requirepass pw\nuser old on nopass").start();
    let mut admin = log_in(sentinel.port, "default");
    let mut old = log_in(sentinel.port, "old");
    assert!(old.line("SENTINEL MASTERS").contains("run the 'sentinel|masters' command"));
    assert_eq!([admin.line("ACL DELUSER old"), old.rest()], [":1", ""]);
    admin.ok("ACL SETUSER app on >pw +sentinel|masters");
    sentinel.process.kill();
    // The saved users must not keep an edited `requirepass` from taking effect.
    let saved = fs::read_to_string(sentinel.config_file()).expect("a file");
    fs::write(sentinel.config_file(), saved.replace("requirepass pw", "requirepass new")).unwrap();
    sentinel.restart();
    assert_eq!(log_in(sentinel.port, "app").line("SENTINEL MASTERS"), "[]");
    let mut admin = sentinel.client();
    admin.ok("AUTH new");
    assert_eq!(admin.line("ACL USERS"), "[app default]");
}

#[test]
fn a_sentinel_loads_and_saves_an_acl_file() {
    let dir = testkit::TestDir::new();
    fs::write(dir.file("users.acl"), "user app on >pw +ping\n").expect("a file");
    let options = ServerOptions::new(Program::Holdfast).sentinel("aclfile users.acl");
    let sentinel = options.try_start_in(dir).expect("it starts");
    let (mut admin, mut app) = (sentinel.client(), log_in(sentinel.port, "app"));
    admin.ok("ACL SETUSER saved");
    admin.ok("ACL SAVE");
    let file = sentinel.dir.file("users.acl");
    let saved = fs::read_to_string(&file).expect("a file");
    fs::write(&file, saved.replace("user app", "user renamed")).expect("a file");
    admin.ok("ACL LOAD");
    assert_eq!([admin.line("ACL USERS"), app.rest()], ["[default renamed saved]", ""]);
}

#[test]
fn a_cluster_fails_over_manually_and_after_a_kill() {
    let directives = format!("cluster-enabled yes\ncluster-node-timeout {LONG_NODE_TIMEOUT_MS}");
    let mut nodes = [(); 4].map(|()| start(&directives));
    for (node, slots) in nodes.iter().zip(["2 16383", "0 0", "1 1"]) {
        assert_eq!(ask(node, &format!("CLUSTER ADDSLOTSRANGE {slots}")), "+OK");
        assert_eq!(ask(&nodes[3], &format!("CLUSTER MEET 127.0.0.1 {}", node.port)), "+OK");
    }
    let id = ask(&nodes[0], "CLUSTER MYID");
    let replicates = || ask(&nodes[3], &format!("CLUSTER REPLICATE {id}")) == "+OK";
    wait_until("it knows its primary", replicates);
    let wait_until_all_know_a_replica_of = |nodes: &[Server], primary: usize| {
        let line = format!("slave {}", ask(&nodes[primary], "CLUSTER MYID"));
        for node in nodes {
            let is_up = || ask(node, "CLUSTER INFO").contains("cluster_state:ok");
            wait_until(&line, || ask(node, "CLUSTER NODES").contains(&line) && is_up());
        }
    };
    wait_until_all_know_a_replica_of(&nodes, 0);
    replicate(&nodes[0], &nodes[3], "a");
    assert_eq!(ask(&nodes[3], "CLUSTER FAILOVER"), "+OK");
    wait_until_all_know_a_replica_of(&nodes, 3);
    replicate(&nodes[3], &nodes[0], "b");
    nodes[3].process.kill();
    wait_until("it has taken over", || ask(&nodes[0], "GET b") == "1");
    assert_nothing_denied(&[&nodes[0], &nodes[1], &nodes[2]]);
}
