//! A local cluster under `holdfast up`, including the failure of a primary.

use crate::support::admin::Nodes;
use crate::support::cluster::{LONG_NODE_TIMEOUT_MS, Up, metric, stop_check, wait_for_increments};
use rustix::process::{Signal, kill_process};
use std::fs;
use testkit::client::{Client, show};
use testkit::{Outcome, Process, Program, Server, holdfast_command, wait_until};

/// Starts `holdfast check` for this many seconds.
fn check(up: &Up, seconds: &str, options: &[&str]) -> Process {
    let mut command = holdfast_command(&["check", "127.0.0.1", &up.port.to_string(), "--json"]);
    Process::capture(command.args(["--duration", seconds]).args(options))
}

#[test]
fn a_killed_primary_is_replaced_and_nothing_acknowledged_is_lost() {
    let up = Up::with_node_timeout(LONG_NODE_TIMEOUT_MS);
    let (check, replica) = (check(&up, "120", &[]), up.replica_of(0));
    up.wait("writes", |up| up.query(0, &["dbsize"]).trim() != "0");
    kill_process(up.pid(0), Signal::KILL).expect("it runs");
    up.wait("a new primary", |up| up.query(replica, &["role"]).starts_with("master"));
    wait_for_increments(up.port + replica, 1000);
    stop_check(check, Signal::TERM);
    // The old primary was restarted without data, and replicates from the new one.
    up.wait_until_synced(0);
    up.wait_for_text(0, &["cluster", "info"], "cluster_state:ok");
}

#[test]
fn a_looping_benchmark_survives_the_loss_of_its_seed_node() {
    let up = Up::with(&["--node-timeout", "600000", "--no-restart"]);
    let mut command = holdfast_command(&["bench", "--cluster", "-p", &up.port.to_string()]);
    let mut bench = Process::capture(command.args("-q -l -c 3 -n 60 -t incr".split(' ')));
    let replica = up.replica_of(0);
    wait_for_increments(up.port, 20);
    kill_process(up.pid(0), Signal::KILL).expect("it runs");
    up.wait("a new primary", |up| up.query(replica, &["role"]).starts_with("master"));
    // More than one test sends.
    wait_for_increments(up.port + replica, 200);
    assert_eq!(bench.exit_status(), None);
}

/// A failed save is retried and logged; the client does not wait for it.
#[test]
fn an_announced_address_cannot_corrupt_nodes_conf() {
    let nodes = Nodes::start(Program::Holdfast, 1);
    let set = |address| nodes.query(0, &format!("CONFIG SET cluster-announce-ip {address}"));
    for address in ["10.0.0.1\nx", "10.0.0.1,x", "10.0.0.1@1"] {
        assert!(set(address).ends_with("contains an invalid character"), "{address}");
    }
    assert_eq!(["fe80::1%eth0", "db-1.example"].map(set), ["+OK"; 2]);
}

#[test]
fn the_bus_uses_the_latest_configured_source_address() {
    let node = |more: &[&str]| {
        let all = ["--cluster-enabled", "yes", "--save", "", "--bind", "127.0.0.1", "127.0.0.2"];
        Server::with(&[&all, more].concat())
    };
    let (one, other) = (node(&[]), node(&["--bind-source-addr", "127.0.0.1"]));
    let (mut client, mut caller) = (one.client(), other.client());
    assert_eq!(caller.line("CONFIG SET bind-source-addr 127.0.0.2"), "+OK");
    assert_eq!(caller.line(&format!("CLUSTER MEET 127.0.0.1 {}", one.port)), "+OK");
    // A node that announces no address is known by the source address of its connection.
    let address = format!(" 127.0.0.2:{}@", other.port);
    client.wait_for_text("CLUSTER NODES", &address);
}

#[test]
fn setting_an_announced_address_does_not_wait_for_the_disk() {
    let server = Server::with(&["--cluster-enabled", "yes", "--save", ""]);
    let mut client = server.client();
    assert_eq!(
        client.lines(&["MULTI", "CONFIG SET cluster-announce-port 7777", "EXEC"])[2],
        "[+OK]"
    );
    client.ok("CLUSTER SAVECONFIG");
    let conf = server.dir.file("nodes.conf");
    fs::remove_file(&conf).expect("it was saved");
    fs::create_dir(&conf).expect("no file can take its place");
    assert_eq!(client.line("CONFIG SET cluster-announce-port 7001"), "+OK");
    let nodes = client.line("CLUSTER NODES");
    assert!(nodes.contains(":7001@"), "{nodes}");
    fs::remove_dir(&conf).expect("it is empty");
    wait_until("the file", || {
        let text = fs::read_to_string(&conf).unwrap_or_default();
        text.contains(":7001@")
    });
}

/// Failure tests need this. It drops the MEET, and optionally closes the link too.
#[test]
fn debug_drops_packets_of_the_bus() {
    let options = "--cluster-enabled yes --cluster-node-timeout 1000 --enable-debug-command yes";
    let options: Vec<&str> = options.split(' ').chain(["--save", ""]).collect();
    let (deaf, other) = (Server::with(&options), Server::with(&options));
    let (mut at_deaf, mut at_other) = (deaf.client(), other.client());
    let (port, bus) = (deaf.port, deaf.port.wrapping_add(10_000));
    // A MEET that is not answered is forgotten after a while.
    let mut meet = |what: &str, done: &mut dyn FnMut() -> bool| {
        wait_until(what, || {
            assert_eq!(at_other.line(&format!("CLUSTER MEET 127.0.0.1 {port} {bus}")), "+OK");
            done()
        });
    };
    let logged = |text: &str| deaf.dir.log().contains(text);
    assert_eq!(at_deaf.line("DEBUG DROP-CLUSTER-PACKET-FILTER 2"), "+OK");
    meet("it is dropped", &mut || logged("Packet that matches debug drop filter"));
    assert!(!logged("Closing link"));
    assert_eq!(at_deaf.line("DEBUG CLOSE-CLUSTER-LINK-ON-PACKET-DROP 1"), "+OK");
    meet("the link, too", &mut || logged("Closing link for matching packet type 2"));
    assert_eq!(at_deaf.line("CLUSTER NODES").lines().count(), 1);
    assert_eq!(at_deaf.line("DEBUG DROP-CLUSTER-PACKET-FILTER -1"), "+OK");
    meet("it is heard", &mut || at_deaf.line("CLUSTER NODES").lines().count() == 2);
}

/// A lease needs at least two rounds of PINGs within the node timeout.
#[test]
fn a_node_timeout_too_short_for_a_lease_is_warned_of() {
    let server = Server::with(&["--cluster-enabled", "yes", "--cluster-node-timeout", "150"]);
    let mut client = server.client();
    let warned = |timeout: u32| {
        let text = format!("WARNING: cluster-node-timeout is {timeout} milliseconds");
        server.dir.log().contains(&text)
    };
    wait_until("a warning at the start", || warned(150));
    // Directives are applied in order: after the last one, all warnings have been logged.
    for timeout in [200, 150, 199] {
        assert_eq!(client.line(&format!("CONFIG SET cluster-node-timeout {timeout}")), "+OK");
    }
    wait_until("a warning of another", || warned(199));
    assert!(!warned(200));
}

/// A node that has left the cluster but still replies cannot provide the topology.
#[test]
fn check_queries_other_nodes_when_one_has_left_the_cluster() {
    let up = Up::start();
    let alone = Server::with(&["--cluster-enabled", "yes", "--save", ""]);
    let (alone, port) = (alone.port.to_string(), up.port.to_string());
    let check = ["check", "127.0.0.1", &alone, "127.0.0.1", &port, "--json", "--duration", "1"];
    let output = holdfast_command(&check).output().expect("it runs");
    assert!(output.status.success(), "{output:?}");
    assert!(metric(&output, "writes") > 0.0);
    assert_eq!(metric(&output, "write_errors"), 0.0);
}

#[test]
fn clients_are_not_redirected_to_a_node_without_an_address() {
    let nodes = Nodes::cluster(Program::Holdfast, 3);
    let owner = nodes.at(0);
    assert_eq!(nodes.query(1, "GET b"), format!("-MOVED 3300 {owner}"));
    assert_eq!(nodes.query(0, "CLUSTER RESET HARD"), "+OK");
    wait_until("noaddr", || nodes.query(1, "CLUSTER NODES").contains("noaddr"));
    // As in Redis, the gossip of a node that has not noticed yet may briefly restore the address.
    wait_until("the slot is not served", || {
        let reply = nodes.query(1, "GET b");
        let is_down = reply.starts_with("-CLUSTERDOWN ");
        assert!(is_down || reply == format!("-MOVED 3300 {owner}"), "{reply}");
        is_down
    });
}

#[test]
fn a_new_replica_serves_wait_after_its_promotion_and_unsubscribes_when_it_leaves() {
    let nodes = Nodes::cluster(Program::Holdfast, 4);
    let (mut admin, mut subscriber) = (nodes.nodes[3].client(), nodes.nodes[3].client());
    let join = |admin: &mut Client, node| {
        let line = format!("CLUSTER REPLICATE {}", nodes.id(node));
        admin.repeat_until(&line, "+OK");
    };
    for line in ["FLUSHALL".into(), format!("CLUSTER MEET 127.0.0.1 {}", nodes.port)] {
        assert_eq!(admin.line(&line), "+OK");
    }
    join(&mut admin, 0);
    subscriber.repeat_until("SSUBSCRIBE b", "[ssubscribe b :1]");
    join(&mut admin, 1);
    assert_eq!(show(&subscriber.read()), "[sunsubscribe b :0]");
    admin.wait_for_info("master_link_status", "up");
    assert_eq!(admin.line("CLUSTER FAILOVER TAKEOVER"), "+OK");
    admin.wait_for_info("role", "master");
    assert!(admin.line("WAIT 0 0").starts_with(':'));
}

/// Fails over and back, three times in every shard: no client sees an error.
#[test]
fn manual_failovers_cause_no_client_errors() {
    let up = Up::with_node_timeout(15_000);
    // Each role change is saved four times; a busy disk must not look like an error.
    let check = check(&up, "12", &["--timeout-ms", "10000"]);
    up.wait("writes", |up| up.query(0, &["dbsize"]).trim() != "0");
    let replicas: Vec<u16> = (0..3).map(|shard| up.replica_of(shard)).collect();
    for round in 0..3 {
        for shard in 0..3 {
            let pair = [shard, replicas[usize::from(shard)]];
            let (other, replica) = (pair[round % 2], pair[1 - round % 2]);
            assert_eq!(up.query(replica, &["cluster", "failover"]).trim(), "OK");
            up.wait_for_text(replica, &["role"], "master");
            up.wait_until_synced(other);
        }
    }
    let refused = up.query(replicas[0], &["cluster", "failover"]);
    assert_eq!(refused.trim(), "ERR You should send CLUSTER FAILOVER to a replica");
    let output = check.output();
    assert!(output.status.success(), "{output:?}");
    for name in ["lost", "unacknowledged", "read_errors", "write_errors"] {
        assert_eq!(metric(&output, name), 0.0, "{output:?}");
    }
}

/// Its data belongs to its former primary, and no cluster would accept a node that has keys.
#[test]
fn a_replica_that_leaves_the_cluster_drops_its_keys() {
    let up = Up::start();
    let replica = up.replica_of(0);
    // In the slots of the first primary.
    assert_eq!(up.query(0, &["set", "hello", "1"]).trim(), "OK");
    up.wait("its copy", |up| up.query(replica, &["dbsize"]).contains('1'));
    assert_eq!(up.query(replica, &["cluster", "reset"]).trim(), "OK");
    assert_eq!(up.query(replica, &["dbsize"]).trim(), "0");
    assert!(up.query(replica, &["role"]).starts_with("master"));
    assert_eq!(up.query(0, &["get", "hello"]).trim(), "1");
}

/// A replica that is loading its first snapshot replies to clients with an error.
#[test]
fn clients_are_not_sent_to_a_loading_replica() {
    let up = Up::start();
    let slow = ["--cluster-enabled", "yes", "--save", "", "--key-load-delay", "20000"];
    let replica = Server::with(&slow);
    let (mut client, port) = (replica.client(), replica.port.to_string());
    let id = client.line("CLUSTER MYID");
    assert_eq!(id.len(), 40, "{id}");
    up.query(0, &["debug", "populate", "1000"]);
    let bus = replica.port.wrapping_add(10_000).to_string();
    assert_eq!(up.query(0, &["cluster", "meet", "127.0.0.1", &port, &bus]).trim(), "OK");
    let primary = up.query(0, &["cluster", "myid"]);
    let follow = format!("CLUSTER REPLICATE {}", primary.trim());
    client.repeat_until(&follow, "+OK");
    up.wait_for_text(0, &["cluster", "shards"], "loading");
    assert!(!up.query(0, &["cluster", "slots"]).contains(&id));
    assert_eq!(client.line("CONFIG SET key-load-delay 0"), "+OK");
    up.wait_for_text(0, &["cluster", "slots"], &id);
    assert!(!up.query(0, &["cluster", "shards"]).contains("loading"));
}

#[test]
fn cluster_shards_shows_the_current_offset_of_the_node_itself() {
    let up = Up::start();
    let before = up.query(0, &["cluster", "shards"]);
    let script = "redis.call('set', KEYS[1], string.rep('v', 1e6))";
    up.query(0, &["eval", script, "1", "hello"]);
    let has_grown =
        |reply: &str| reply.lines().any(|line| line.parse().is_ok_and(|n: u64| n > 1_000_000));
    assert!(!has_grown(&before) && has_grown(&up.query(0, &["cluster", "shards"])));
}

#[test]
fn a_replica_redirects_writes() {
    let up = Up::start();
    for command in [&["set", "foo", "1"][..], &["get", "foo"], &["mset", "foo", "1"]] {
        let moved = format!("MOVED 12182 127.0.0.1:{}", up.port + 2);
        // The replica of that very slot, another replica, another primary.
        for index in [5, 3, 0] {
            assert_eq!(up.query(index, command).trim(), moved, "{command:?} at {index}");
        }
    }
    assert_eq!(
        up.query(5, &["flushall"]).trim(),
        "READONLY You can't write against a read only replica."
    );
    let set = ["config", "set", "cluster-replica-no-failover", "yes"];
    assert_eq!(up.query(5, &set).trim(), "OK");
    for (index, shown) in [(5, "myself,slave,nofailover "), (0, " slave,nofailover ")] {
        up.wait_for_text(index, &["cluster", "nodes"], shown);
    }
}

#[test]
fn a_stopped_primary_acknowledges_no_writes_when_resumed() {
    let up = Up::start();
    let check = check(&up, "120", &[]);
    up.wait("writes", |up| up.query(1, &["dbsize"]).trim() != "0");
    let (pid, replica) = (up.pid(1), up.replica_of(1));
    kill_process(pid, Signal::STOP).expect("it runs");
    up.wait("a new primary", |up| up.query(replica, &["role"]).starts_with("master"));
    wait_for_increments(up.port + replica, 1000);
    kill_process(pid, Signal::CONT).expect("it is there");
    up.wait_until_synced(1);
    stop_check(check, Signal::TERM);
}

#[test]
fn invalid_arguments_leave_nothing_behind() {
    let up = Up::start();
    let run =
        |args: &[&str]| Outcome::of(holdfast_command(&["up"]).args(args)).assert_code(1).stderr;
    let port = up.port.to_string();
    let dir = up.dir.data();
    let dir = dir.to_str().expect("a plain path");
    assert!(run(&["--primaries", "2"]).contains("at least 3 primaries"));
    assert!(run(&["--dir", dir]).contains("in use by another"));
    let other = tempfile::tempdir().expect("a directory");
    let other = other.path().to_str().expect("a plain path");
    assert!(run(&["--port", &port, "--dir", other]).contains("cannot be used"));
    assert!(run(&["--port", "60000", "--dir", other]).contains("--port must be between"));
    assert!(run(&["--port", "0", "--dir", other]).contains("--port must be between"));
    assert!(run(&["--primaries", "60000", "--dir", other]).contains("too many"));
}

#[test]
fn a_transaction_stays_in_one_slot_of_its_node() {
    let up = Up::start();
    let mut client = Client::connect(up.port);
    // The first node has the first third of the slots.
    let (mut here, mut there) = (Vec::new(), Vec::new());
    for n in 0..100 {
        let key = format!("k{n}");
        let slot = client.integer(&format!("CLUSTER KEYSLOT {key}"));
        if slot < 5461 { here.push((slot, key)) } else { there.push((slot, key)) }
    }
    let [(_, one), (_, two)] = &here[..2] else { panic!("two keys of the first node") };
    let (slot, elsewhere) = &there[0];
    let mut run = |lines: &[&str]| Vec::from_iter(lines.iter().map(|line| client.line(line)));
    let lines = ["MULTI", &format!("SET {one} 1"), &format!("GET {one}"), "EXEC"];
    assert_eq!(run(&lines), ["+OK", "+QUEUED", "+QUEUED", "[+OK 1]"]);
    // A command that is rejected when queued aborts the transaction.
    let replies = run(&["MULTI", &format!("SET {elsewhere} 1"), "EXEC", "EXEC"]);
    assert!(replies[1].starts_with(&format!("-MOVED {slot} 127.0.0.1:")), "{replies:?}");
    let aborted = "-EXECABORT Transaction discarded because of previous errors.";
    assert_eq!(replies[2..], [aborted, "-ERR EXEC without MULTI"]);
    let lines = ["MULTI", &format!("MSET {one} 1 {two} 2"), "EXEC"];
    let crossing = "-CROSSSLOT Keys in request don't hash to the same slot";
    assert_eq!(run(&lines), ["+OK", crossing, aborted]);
    // Each command is valid alone, but not in one transaction with the others.
    let replies = run(&[
        "MULTI",
        &format!("SET {one} 2"),
        &format!("SET {two} 2"),
        "EXEC",
        "EXEC",
        &format!("GET {one}"),
    ]);
    assert_eq!(replies[3..], [crossing, "-ERR EXEC without MULTI", "1"]);
    // The control plane cannot reply in time to keep the order of the replies.
    let replies = run(&["MULTI", "CLUSTER BUMPEPOCH", "CLUSTER MYID", "EXEC"]);
    assert!(replies[3].starts_with("[-ERR Command not allowed inside a transaction "));
    assert!(client.line("CLUSTER HELP").contains("KEYSLOT"));
}

#[test]
fn the_key_of_a_subcommand_is_routed_by_slot() {
    let up = Up::start();
    let mut client = Client::connect(up.port);
    for key in ["a", "b", "c", "d", "e", "f"] {
        let slot = client.integer(&format!("CLUSTER KEYSLOT {key}"));
        let encoding = client.line(&format!("OBJECT ENCODING {key}"));
        let usage = client.line(&format!("MEMORY USAGE {key}"));
        if slot < 5461 {
            assert_eq!(client.line(&format!("SET {key} 1")), "+OK");
            assert_eq!(client.line(&format!("OBJECT ENCODING {key}")), "int");
        } else {
            let moved = format!("-MOVED {slot} 127.0.0.1:");
            assert!(
                encoding.starts_with(&moved) && usage.starts_with(&moved),
                "{encoding} {usage}"
            );
        }
    }
}
