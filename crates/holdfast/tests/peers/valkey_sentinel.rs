//! Valkey's additions to the SENTINEL command.

use crate::support::sentinel::SentinelGroup;
use crate::support::shard::wait_for_reply;
use testkit::client::assert_same_replies;
use testkit::{Program, ServerOptions, ports, until};

#[test]
fn aliases_and_multiple_settings_work_as_in_valkey() {
    let port = ports::reserve();
    let monitor = format!("sentinel monitor db 127.0.0.1 {port} 2");
    let sentinels = [Program::Holdfast, Program::Valkey];
    let sentinels = sentinels.map(|program| ServerOptions::new(program).sentinel(&monitor).start());
    let [mut ours, mut theirs] = sentinels.each_ref().map(|sentinel| sentinel.client());
    let script = format!(
        "GET-PRIMARY-ADDR-BY-NAME db;GET-PRIMARY-ADDR-BY-NAME x;PRIMARY x;PRIMARY;\
         IS-PRIMARY-DOWN-BY-ADDR 127.0.0.1 {port} 0 *;SET db primary-reboot-down-after-period 5;\
         CONFIG SET announce-port 7 announce-ip 127.0.0.9;CONFIG SET announce-port 8 x 1;\
         CONFIG SET announce-port 8 announce-port 9;CONFIG SET announce-port 8 announce-ip;\
         CONFIG SET announce-port 8 resolve-hostnames x;CONFIG SET announce-port;\
         CONFIG GET announce-port announce-* x;FAILOVER db x;FAILOVER x COORDINATED;\
         FAILOVER db COORDINATED x"
    );
    let lines = script.split(';').map(|line| format!("SENTINEL {line}"));
    assert_same_replies(&mut ours, &mut theirs, lines);
    assert!(ours.line("SENTINEL PRIMARY db").starts_with("[name db "));
    assert!(ours.line("SENTINEL PRIMARIES").starts_with("[[name db "));
}

#[test]
fn a_coordinated_failover_needs_an_election() {
    let programs = [Program::Holdfast, Program::Valkey, Program::Holdfast];
    let mut group = SentinelGroup::start(programs, 60_000);
    let mut leader = group.sentinels[0].client();
    assert_eq!(group.servers[0].client().line("SET a 1"), "+OK");
    group.sentinels[1..].iter_mut().for_each(|sentinel| sentinel.process.kill());
    assert_eq!(leader.line("SENTINEL DEBUG election-timeout 200"), "+OK");
    let start = "SENTINEL FAILOVER db COORDINATED";
    wait_for_reply(&group.sentinels[0], start, "+OK");
    group.sentinels[0].process.wait_for_log("-failover-abort-not-elected").expect("no majority");
    assert_eq!(leader.line("SENTINEL DEBUG election-timeout 10000"), "+OK");
    group.sentinels[1..].iter_mut().for_each(|sentinel| sentinel.restart());
    let old = format!(" port {} ", group.servers[0].port);
    let new = until("a new primary", || {
        let shown = leader.line("SENTINEL PRIMARY db");
        if shown.contains(&old) && !shown.contains("failover_in_progress") {
            leader.line(start);
        }
        group.primary().filter(|new| *new != 0)
    });
    assert_eq!(group.servers[new].client().line("INCR a"), ":2");
}
