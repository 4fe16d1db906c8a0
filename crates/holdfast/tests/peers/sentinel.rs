//! Holdfast and Redis Sentinels in one quorum, monitoring Holdfast servers.

use crate::support::sentinel::{SentinelGroup, place, primary};
use rustix::process::Signal;
use std::fs;
use testkit::client::Client;
use testkit::{Program, Server, ports, until, wait_for_port, wait_until};

/// The reply to a request; empty if the connection is closed first.
fn query(port: u16, request: &[u8]) -> String {
    let mut client = Client::connect(port);
    client.send(request);
    client.rest_or_reply()
}

impl SentinelGroup {
    /// Waits until all Sentinels name a primary other than `old`.
    pub(crate) fn wait_for_new_primary(&self, old: usize) -> usize {
        until("all name another", || self.primary().filter(|new| *new != old))
    }
}

/// A client without Sentinel support reaches the primary at one port, even after a failover.
fn follows_one_port(sentinels: &[Server; 3]) {
    let fixed = ports::reserve();
    assert_eq!(sentinels[0].client().line(&format!("SENTINEL SET db proxy-port {fixed}")), "+OK");
    wait_for_port(fixed);
    assert_eq!(Client::connect(fixed).line("GET key"), "other");
    let mut plain = Client::connect(fixed);
    assert_eq!(plain.line("INCR passed-on"), ":1");
    // The last one may not be over.
    let fail_over = || sentinels[2].client().line("SENTINEL FAILOVER db") == "+OK";
    wait_until("another begins", fail_over);
    // The client is disconnected when the primary changes.
    assert_eq!(plain.rest(), "");
    wait_until("writes go on", || {
        // The port may briefly still lead to the old primary.
        let said = query(fixed, b"INCR passed-on\r\n");
        assert!(said == ":2" || said.is_empty() || said.starts_with("-READONLY"), "{said}");
        said == ":2"
    });
    // Redis Sentinel would not accept that directive.
    assert_eq!(sentinels[0].client().line("SENTINEL SET db proxy-port 0"), "+OK");
}

#[test]
fn holdfast_and_redis_sentinels_agree_on_a_failover_and_read_each_others_files() {
    let programs = [Program::Holdfast, Program::Redis, Program::Holdfast];
    let group = SentinelGroup::start(programs, 1000);
    group.servers[0].client().line("SET key value");
    for replica in &group.servers[1..] {
        wait_until("it has the key", || replica.client().line("GET key") == "value");
    }
    group.servers[0].process.signal(Signal::STOP);
    let new = group.wait_for_new_primary(0);
    assert_eq!(group.servers[new].client().line("SET key other"), "+OK");
    // The old primary returns, and still considers itself the primary.
    group.servers[0].process.signal(Signal::CONT);
    // Clients are disconnected then, and this may be one of them.
    let old = group.servers[0].port;
    wait_until("it follows", || query(old, b"GET key\r\n") == "other");

    follows_one_port(&group.sentinels);
    let new = &group.servers[group.wait_for_new_primary(new)];

    let [mut one, mut two, three] = group.sentinels;
    one.process.kill();
    two.process.kill();
    let swapped = programs[..2].iter().rev().zip([one, two]);
    for (program, mut again) in swapped {
        let ids = fs::read_to_string(again.config_file()).expect("a file");
        let id = ids.lines().find_map(|line| line.strip_prefix("sentinel myid ")).expect("an id");
        again.options.program = *program;
        again.restart();
        assert_eq!(again.client().line("SENTINEL MYID"), id);
        assert_eq!(primary(&again), place(new));
        let shown = again.client().line("SENTINEL MASTER db");
        assert!(shown.contains("num-slaves 2") && shown.contains("num-other-sentinels 2"));
    }
    assert_eq!(primary(&three), place(new));
}
