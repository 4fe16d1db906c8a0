//! A script that never ends costs only its own client an error.

use super::exactly_once::{CLUSTER, SPARE, application, start};
use testkit::client::request;
use testkit::deployment::{PROXY_OFFSET, connect, expect};
use testkit::{Server, wait_until};

const ENDLESS: &str =
    "redis.call('incr', KEYS[1]) redis.log(redis.LOG_WARNING, 'it runs') while true do end";

fn other_clients_are_served_and_all_copies_stay_in_sync(directives: &str) {
    let set = start(directives, false);
    let (primary, proxy) = (&set.servers[set.primary()], set.servers[SPARE].port + PROXY_OFFSET);
    expect(primary.port, "CONFIG GET script-time-limit", "30000");
    expect(proxy, "CONFIG SET script-time-limit 600000", "OK");
    expect(primary.port, "CONFIG GET script-time-limit", "600000");
    let mut runaway = connect(proxy);
    runaway.ok("SET held 1");
    for round in 1..=2 {
        runaway.send(&request(&["EVAL", ENDLESS, "1", "held"]));
        wait_until("the script runs", || primary.dir.log().matches("it runs").count() == round);
        for port in [primary.port, proxy] {
            let mut other = application(port, false);
            let key = format!("{port}:{round}");
            assert_eq!(other.show(&format!("INCR {key}")).unwrap(), ":1");
            assert_eq!(other.show(&format!("GET {key}")).unwrap(), "1");
        }
        connect(if round == 1 { primary.port } else { proxy }).ok("SCRIPT KILL");
        assert!(runaway.rest_or_reply().ends_with("and its writes were undone"));
    }
    expect(proxy, "CONFIG SET script-time-limit 200", "OK");
    expect(primary.port, "CONFIG GET script-time-limit", "200");
    let error = runaway.call(&["EVAL", ENDLESS, "1", "held"]);
    assert!(error.starts_with("-ERR Script stopped after 200 ms"), "{error}");
    assert_eq!(runaway.line("INCR held"), ":2");
    for replica in set.with_role("replica") {
        let mut reader = connect(set.servers[replica].port);
        reader.line("READONLY");
        reader.repeat_until("GET held", "2");
    }
    assert_eq!(connect(primary.port).infos(["role", "stopped_scripts"]), ["master", "3"]);
}

#[test]
fn in_a_replica_set() {
    other_clients_are_served_and_all_copies_stay_in_sync("");
}

#[test]
fn in_a_cluster() {
    other_clients_are_served_and_all_copies_stay_in_sync(CLUSTER);
}

/// Counted in steps, one time slice of these scripts would take many minutes.
#[test]
fn a_script_whose_steps_are_slow_lets_other_clients_in() {
    let server = Server::with(&["--script-time-limit", "600000"]);
    let (mut runaway, mut other) = (server.client(), server.client());
    let fill = "for i = 1, 300000 do redis.call('sadd', 'large', i) end";
    runaway.call(&["EVAL", fill, "0"]);
    for step in ["redis.sha1hex(text)", "redis.call('sintercard', 2, 'large', 'large')"] {
        let script = format!(
            "local text = string.rep('a', 2e7) redis.call('incr', 'held')
             redis.log(redis.LOG_WARNING, [[{step}]]) while true do {step} end"
        );
        runaway.send(&request(&["EVAL", &script, "0"]));
        server.dir.wait_for_log(step);
        assert_eq!([other.line("SET other 1"), other.line("SCRIPT KILL")], ["+OK"; 2]);
        assert!(runaway.rest_or_reply().ends_with("and its writes were undone"));
    }
}
