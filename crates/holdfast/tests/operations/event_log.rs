//! EVENTLOG GET after restarts and failovers, and the file of the event history.

use crate::support::cluster::{LONG_NODE_TIMEOUT_MS, Up};
use crate::support::replication::{linked, replica_of, replicate_from};
use crate::support::sentinel::SentinelGroup;
use rustix::process::{Signal, kill_process};
use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};
use testkit::client::{Client, items, show};
use testkit::{Program, Server, ServerOptions, TestDir, ports, until, wait_until};
use wire::value::Value;

/// An event's fields, formatted by [`show`].
struct Event(BTreeMap<String, String>);

impl Event {
    /// The values of these fields, with `-` for one that is missing.
    fn fields(&self, names: &str) -> String {
        let value = |name| self.0.get(name).map_or("-", String::as_str);
        names.split(' ').map(value).collect::<Vec<_>>().join(" ")
    }

    fn integer(&self, name: &str) -> u128 {
        self.0[name].strip_prefix(':').expect("an integer").parse().expect("a number")
    }

    /// Asserts that the old primary was last in contact between `since` and this event.
    fn assert_contact_after(&self, since: u128) {
        let times = [since, self.integer("last-contact"), self.integer("time"), now_ms()];
        assert!(times.is_sorted(), "{times:?}");
    }
}

/// Newest first.
fn history(port: u16) -> Vec<Event> {
    let events = items(Client::connect(port).ask(&["EVENTLOG", "GET"]));
    let field = |pair: &[Value]| (show(&pair[0]), show(&pair[1]));
    events.into_iter().map(|event| Event(items(event).chunks(2).map(field).collect())).collect()
}

fn names(port: u16) -> Vec<String> {
    history(port).iter().map(|event| event.fields("event")).collect()
}

fn find(port: u16, name: &str) -> Option<Event> {
    history(port).into_iter().find(|event| event.fields("event") == name)
}

fn wait_for(port: u16, name: &str) -> Event {
    until(name, || find(port, name))
}

fn now_ms() -> u128 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("a time").as_millis()
}

fn file(server: &Server) -> PathBuf {
    server.dir.file(&format!("events-{}.log", server.port))
}

fn wait_until_written(path: PathBuf, event: &str) {
    until("the file has the event", || fs::read_to_string(&path).ok()?.find(event));
}

/// Writes a key, waits for its replication, and returns the replication ID and offset.
fn replicate_write(port: u16) -> (String, u128) {
    let mut client = Client::connect(port);
    // The key is in the first shard of a cluster.
    assert_eq!(client.line("SET b 1"), "+OK");
    let [id, offset] = client.infos(["master_replid", "master_repl_offset"]);
    assert_eq!(client.integer("WAIT 1 0"), 1);
    (id, offset.parse().expect("a number"))
}

#[test]
fn a_cluster_records_a_crash_and_manual_failovers() {
    let up = Up::with_node_timeout(LONG_NODE_TIMEOUT_MS);
    let (old, new) = (up.port, up.port + up.replica_of(0));
    let written = now_ms();
    let (id, offset) = replicate_write(old);
    kill_process(up.pid(0), Signal::KILL).expect("it runs");
    let event = wait_for(new, "promoted");
    let epoch = up.query(new - old, &["cluster", "info"]);
    assert!(epoch.contains(&format!("cluster_my_epoch{}\r", event.fields("epoch"))), "{epoch}");
    let expected = format!("127.0.0.1:{old} crash {id} :2 :2");
    assert_eq!(event.fields("old-primary cause replid votes quorum"), expected);
    assert!(event.integer("offset") >= offset);
    // The conversion between the server's two clocks may round down by a millisecond.
    event.assert_contact_after(written - 1);

    up.wait_for_text(0, &["role"], "connected");
    assert_eq!(wait_for(old, "started").fields("previous"), "crash");
    assert_eq!(wait_for(old, "demoted").fields("new-primary"), format!("127.0.0.1:{new}"));

    let (id, _) = replicate_write(new);
    let requested = now_ms();
    assert_eq!(Client::connect(old).line("CLUSTER FAILOVER"), "+OK");
    let event = wait_for(old, "promoted");
    assert_eq!(event.fields("old-primary cause replid"), format!("127.0.0.1:{new} manual {id}"));
    event.assert_contact_after(requested - 1);
    wait_until("the demotion", || names(new)[0] == "demoted");
    assert_eq!(history(new)[0].fields("replid offset"), event.fields("replid offset"));

    for (port, other, cause) in [(new, old, "force"), (old, new, "takeover")] {
        replicate_write(other);
        assert_eq!(Client::connect(port).line(&format!("CLUSTER FAILOVER {cause}")), "+OK");
        until(cause, || find(port, "promoted").filter(|event| event.fields("cause") == cause));
        wait_until("the demotion", || names(other)[0] == "demoted");
    }
}

/// The earliest Unix time at which this Sentinel can have had the primary's latest reply.
fn last_reply_of_primary(sentinel: &Server) -> u128 {
    let asked = now_ms();
    let shown = sentinel.client().line("SENTINEL MASTER db");
    let age = shown.split(' ').skip_while(|word| *word != "last-ok-ping-reply").nth(1);
    asked - age.expect("the field").parse::<u128>().expect("a number")
}

#[test]
fn the_leading_sentinel_records_its_failovers_and_keeps_them_across_a_kill() {
    let mut group = SentinelGroup::start([Program::Holdfast; 3], 600_000);
    let addresses = group.servers.each_ref().map(|server| format!("127.0.0.1:{}", server.port));
    let requested = now_ms();
    let second = group.fail_over(0);
    let event = wait_for(group.sentinels[0].port, "failover");
    let expected = format!("db {} {} manual -", addresses[0], addresses[second]);
    assert_eq!(event.fields("name old-primary new-primary cause votes"), expected);
    event.assert_contact_after(requested - 1);
    let promoted = wait_for(group.servers[second].port, "promoted");
    assert_eq!(promoted.fields("old-primary cause"), format!("{} manual", addresses[0]));
    let demoted = wait_for(group.servers[0].port, "demoted");
    assert_eq!(demoted.fields("replid offset"), promoted.fields("replid offset"));

    for sentinel in &group.sentinels {
        let ask = |about| sentinel.client().call(&["SENTINEL", about, "db"]);
        wait_until("it has reached all servers", || {
            let shown = ["MASTER", "REPLICAS"].map(ask);
            let is_ready = shown[1].matches("master-link-status ok").count() == 2;
            is_ready && shown[0].contains(" flags master ")
        });
    }
    // A process that is killed with unread requests resets its connections. The last contact is
    // then its last reply, and not its end.
    let replied = group.sentinels.each_ref().map(last_reply_of_primary);
    group.servers[second].process.kill();
    let third = until("a failover", || group.primary().filter(|new| *new != second));
    let crash = |server: &Server| {
        find(server.port, "failover").filter(|event| event.fields("cause") == "crash")
    };
    let sentinels = group.sentinels.iter_mut().zip(replied);
    let mut leaders: Vec<_> = sentinels.filter(|(sentinel, _)| crash(sentinel).is_some()).collect();
    let [(leader, replied)] = &mut leaders[..] else { panic!("{} leaders", leaders.len()) };
    wait_until_written(file(leader), "cause=crash");
    leader.restart();
    let event = until("the history is read", || crash(leader));
    let expected = format!("{} {} :2", addresses[second], addresses[third]);
    assert_eq!(event.fields("old-primary new-primary quorum"), expected);
    assert!((2..=3).contains(&event.integer("votes")) && event.integer("epoch") >= 2);
    // The Sentinel rounds the age of the reply down, and so may the conversion between its clocks.
    event.assert_contact_after(*replied - 2);
    assert_eq!(wait_for(group.servers[third].port, "promoted").fields("cause"), "replicaof");
}

#[test]
fn a_sentinel_in_a_public_directory_keeps_the_file_next_to_its_configuration() {
    let (dir, absent) = (TestDir::new(), ports::reserve());
    fs::set_permissions(dir.data(), Permissions::from_mode(0o1777)).expect("a directory");
    let directives = format!(
        "sentinel monitor 123 127.0.0.1 {absent} 1\nsentinel down-after-milliseconds 123 10"
    );
    let options = ServerOptions::new(Program::Holdfast).sentinel(&directives);
    let sentinel = options.try_start_in(dir).expect("it starts");
    let event = wait_for(sentinel.port, "failover-aborted");
    let expected = format!("123 127.0.0.1:{absent} no replica was eligible");
    assert_eq!(event.fields("name old-primary reason"), expected);
    let name = format!("events-{}.log", sentinel.port);
    wait_until_written(sentinel.config_file().with_file_name(name), "failover-aborted");
    assert!(sentinel.dir.file_names().is_empty());
}

#[test]
fn an_old_primary_records_the_writes_that_it_discards() {
    for load in ["disabled", "flushdb"] {
        let mut old = Server::with(&["--appendonly", "yes", "--repl-diskless-load", load]);
        let new = Server::start();
        replicate_from(&new, old.port);
        let (id, _) = replicate_write(old.port);
        assert_eq!(new.client().line("REPLICAOF NO ONE"), "+OK");
        assert_eq!(old.client().call(&["SET", "lost", &"x".repeat(1000)]), "+OK");
        let end: u128 = old.client().info("master_repl_offset").parse().expect("a number");
        replicate_from(&old, new.port);

        assert_eq!(names(new.port), ["promoted", "demoted", "started"]);
        let promoted = wait_for(new.port, "promoted");
        assert_eq!(promoted.fields("cause replid epoch"), format!("replicaof {id} -"));
        assert!(promoted.integer("offset") + 1000 < end);
        wait_until_written(file(&old), "full-resync");
        old.restart();
        assert_eq!(names(old.port), ["started", "full-resync", "demoted", "started"]);
        for (name, field) in [("demoted", "new-primary"), ("full-resync", "primary")] {
            let event = wait_for(old.port, name);
            let expected = format!("127.0.0.1:{} {id}", new.port);
            assert_eq!(event.fields(&format!("{field} replid")), expected);
            // The primary may have sent a replication PING meanwhile.
            assert!([end, end + 14].contains(&event.integer("offset")));
        }
    }
}

#[test]
fn a_start_records_how_the_last_process_ended_once_the_server_has_replicated() {
    let mut server = Server::start();
    server.shut_down(&mut server.client(), "SHUTDOWN").expect("it exits");
    assert!(server.dir.file_names().is_empty());
    server.restart();
    assert_eq!(names(server.port), ["started"]);

    let replica = replica_of(&server, &[]);
    linked(&replica);
    let (id, offset) = replicate_write(server.port);
    assert_eq!(names(replica.port), ["started"]);
    server.shut_down(&mut server.client(), "SHUTDOWN SAVE").expect("it exits");
    server.restart();
    wait_until_written(file(&server), "previous=shutdown");
    server.restart();
    let events = history(server.port);
    let starts: Vec<_> = events.iter().map(|event| event.fields("event previous replid")).collect();
    let after = |how| format!("started {how} {id}");
    assert_eq!(starts, [after("crash"), after("shutdown"), "started - -".into()]);
    assert!(events[1].integer("offset") >= offset);
}

#[test]
fn an_unusable_file_affects_nothing_but_the_history_of_the_next_process() {
    let (primary, mut replica) = (Server::start(), Server::start());
    fs::create_dir(file(&replica)).expect("a directory in its place");
    replica.restart();
    replicate_from(&replica, primary.port);
    assert_eq!(replica.client().line("REPLICAOF NO ONE"), "+OK");
    assert_eq!(replica.client().line("SET key 1"), "+OK");
    assert_eq!(names(replica.port), ["promoted", "demoted", "started"]);
    replica.process.wait_for_log("Cannot write event history").expect("a warning");
    replica.shut_down(&mut replica.client(), "SHUTDOWN").expect("it exits");
}

#[test]
fn the_command_is_for_administrators_and_works_on_a_stale_replica() {
    let primary = ports::reserve().to_string();
    let server =
        Server::with(&["--replicaof", "127.0.0.1", &primary, "--replica-serve-stale-data", "no"]);
    let mut client = server.client();
    client.line("HELLO 3");
    let reply = client.line("EVENTLOG GET 1");
    assert!(reply.starts_with("[{time: :") && reply.ends_with(", event: started}]"), "{reply}");
    assert!(client.line("EVENTLOG HELP").contains("+GET"));
    let info = client.line("COMMAND INFO eventlog|get");
    assert!(info.contains("+loading") && info.contains("[+@admin +@slow +@dangerous]"), "{info}");
}
