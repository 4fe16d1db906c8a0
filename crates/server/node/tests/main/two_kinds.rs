//! A server that works as Redis does has no member state, and gets it without a restart.

use crate::deployment::{Deployment, ip};
use machine::Span;

#[test]
fn an_asynchronous_server_answers_the_commands_of_a_deployment() {
    let mut d = Deployment::chain(1, 2);
    let undeclared = "-ERR This server has no deployment-name";
    let cases = [
        ("DEPLOYMENT REPORT", undeclared),
        ("DEPLOYMENT REPORT HOLD-POPS", undeclared),
        ("DEPLOYMENT COMPARE 0000000000000001", "unknown"),
        ("DEPLOYMENT ORDER 0 RELEASE", undeclared),
        ("DEPLOYMENT REPLIES OPEN", "-ERR Only a resumable connection"),
        ("DEPLOYMENT ROUTE HOLD-POPS", "-ERR This server is in no deployment"),
        ("DEPLOYMENT LOGIN name", "-ERR This server shares no settings"),
        ("DEPLOYMENT MERGE 0000000000000001 text", "-ERR This server is not a member"),
        ("DEPLOYMENT SETTINGS DROP ALL", "-ERR This server shares no settings"),
        ("DEPLOYMENT SETTINGS TRUST", "-ERR This server is in no deployment"),
        ("LOSSLESS TAKEOVER FORCE", "-ERR This node is not in lossless mode"),
        ("LOSSLESS RECOVER 1.0000000000000001 KEEP", undeclared),
        ("LOSSLESS FORGET", "OK"),
        ("SENTINEL FAILOVER shop", "-ERR unknown"),
        ("ACL SETUSER app on", "OK"),
        ("PUBLISH channel message", ":0"),
    ];
    for server in 0..2 {
        let client = format!("{}1", d.info(server, "run_id"));
        for mode in ["OFF".into(), format!("RESUMABLE {client}")] {
            assert_eq!(d.ask(server, &format!("DEPLOYMENT PROXIED {mode}")), "OK");
            for (command, expected) in cases {
                let reply = d.ask(server, command);
                assert!(reply.starts_with(expected), "{command}: {reply}");
            }
        }
        assert_eq!(d.info(server, "lossless"), "off");
    }
}

#[test]
fn a_replica_that_had_local_writes_resyncs_before_it_joins_the_in_sync_set() {
    let mut d = Deployment::chain(1, 3);
    d.attach(2, 0);
    d.ask_all(1, &["CONFIG SET replica-read-only no", "SET local 1"]);
    assert_eq!(d.ask(1, "CONFIG SET replica-read-only yes"), "OK");
    let peers = Vec::from_iter((0..3).map(|server| format!("{}:6379", ip(server)))).join(" ");
    let words: [&[u8]; 6] =
        [b"CONFIG", b"SET", b"deployment-name", b"shop", b"deployment-peers", peers.as_bytes()];
    for server in 0..3 {
        assert_eq!(d.ask_words(server, &words), "OK");
    }
    d.world.run_for(Span::secs(10));
    d.wait(0, "lossless_copies", "3");
    assert_eq!(d.logged(1, "this replica has had local writes"), 1);
    assert_eq!(d.ask(1, "GET local"), "(null)");
    assert_eq!(d.logged(2, "this replica has had local writes"), 0);
}

#[test]
fn a_server_whose_state_file_has_no_state_starts_as_an_asynchronous_one() {
    let mut d = Deployment::new(1, 1);
    let empty = ::lossless::State::default().to_string();
    d.world.write_file(d.hosts[0], "lossless-6379.conf", empty.as_bytes());
    d.restart(0);
    d.wait(0, "loading", "0");
    assert_eq!(d.ask(0, "SET key 1"), "OK");
    assert_eq!(d.info(0, "lossless"), "off");
}
