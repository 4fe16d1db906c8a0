//! The relay of a deployment completes the requests of a lost link from its reply log.

use crate::rig::{Client, Rig};
use wire::proxied::SCRIPT_NOT_RUN;

const FETCH: &str = "DEPLOYMENT REPLIES FETCH";
const UNKNOWN: &str = "-ERR The outcome of these requests is unknown";
const DOWN: &str = "-CLUSTERDOWN The cluster is down";
const IN_DOUBT: &str = "the command may have been executed";

/// Server 1 has a log, and answers none of these commands.
fn logging(silent: &[&str]) -> (Rig, Client) {
    let mut rig = Rig::deployment();
    let client = rig.client();
    assert_eq!(rig.ask(&client, "SET first 1"), "1");
    for command in silent {
        rig.answers(1, command, "");
    }
    (rig, client)
}

/// Server 2 replaces server 1, and has these replies in its log, each ending in `;`.
fn fail_over(rig: &mut Rig, log: &str) {
    let log = log.replace(';', "\r\n");
    rig.answers(2, FETCH, &format!("${}\r\n{log}", log.len()));
    rig.owner(2);
    rig.world.kill(rig.servers[0]);
}

#[test]
fn only_the_writes_that_have_not_run_are_sent_again() {
    let (mut rig, client) = logging(&["INCR"]);
    assert_eq!(rig.ask(&client, "INCR a; INCR b; INCR c"), "");
    fail_over(&mut rig, ":5;");
    assert_eq!(rig.ask(&client, "DEL d"), "5; 2; 2; 2");
    let expected =
        [&format!("{FETCH} 7 1"), "DEPLOYMENT REPLIES OPEN", "INCR b", "INCR c", "DEL d"];
    assert_eq!(rig.log(2, &["DEPLOYMENT", "INCR", "DEL"]), expected);
}

#[test]
fn a_write_waits_for_its_log_but_reads_and_administration_do_not() {
    let mut rig = Rig::deployment();
    let client = rig.client();
    rig.answers(1, "DEPLOYMENT REPLIES OPEN", "");
    assert_eq!(rig.ask(&client, "GET a; SLOWLOG RESET"), "1; 1");
    assert_eq!((rig.ask(&client, "INCR a"), rig.heard(1, "INCR")), (String::new(), 0));
    rig.answers_late(1, "-CLUSTERDOWN The cluster is down");
    assert_eq!((rig.after(300, &client), rig.heard(1, "INCR")), (String::new(), 0));
    rig.answers_late(1, ":8");
    assert_eq!(rig.after(300, &client), "1");
}

#[test]
fn a_read_is_never_repeated_after_a_later_write_of_its_client() {
    let (mut rig, client) = logging(&["GET", "INCR"]);
    assert_eq!((rig.ask(&client, "GET a; INCR a"), rig.heard(1, "INCR")), (String::new(), 0));
    rig.answers(1, "INCR", ":1");
    rig.answers_late(1, "+0");
    assert_eq!(rig.after(300, &client), "0; 1");

    rig.answers(1, "INCR", "");
    assert_eq!(rig.ask(&client, "GET a; INCR a"), "");
    assert_eq!(
        rig.log(1, &["holdfast:notice log", "INCR"])[1..],
        ["holdfast:notice log-reads", "INCR a"]
    );
    fail_over(&mut rig, ">0;:2;");
    let replies = rig.after(300, &client);
    assert!(replies.ends_with(&format!("{IN_DOUBT}; 2")), "{replies}");
    assert_eq!(rig.heard(2, "GET"), 0);
}

#[test]
fn the_read_of_another_client_is_repeated() {
    let (mut rig, writer) = logging(&["GET", "INCR"]);
    let reader = rig.client();
    reader.borrow_mut().outgoing.extend(["GET a", "GET b"].map(sim::local_client::request));
    assert_eq!(rig.after(30, &reader) + &rig.ask(&writer, "INCR a"), "");
    assert_eq!(rig.log(1, &["GET", "INCR"]), ["GET a", "GET b", "INCR a"]);
    fail_over(&mut rig, ">0;+old;:9;");
    assert_eq!([rig.after(300, &writer), rig.after(0, &reader)], ["9", "2; 2"]);
}

#[test]
fn a_command_without_a_replicated_effect_stays_in_doubt() {
    let (mut rig, client) = logging(&["SCRIPT", "INCR"]);
    assert_eq!(rig.ask(&client, "SCRIPT KILL; INCR a"), "");
    fail_over(&mut rig, "");
    let replies = rig.after(300, &client);
    assert!(replies.ends_with(&format!("{IN_DOUBT}; 2")), "{replies}");
    assert_eq!(rig.heard(2, "SCRIPT"), 0);
}

#[test]
fn the_shard_that_had_the_slot_is_asked_too() {
    for (answer, expected) in [("$4\r\n:5\r\n", "5"), (UNKNOWN, IN_DOUBT)] {
        let (mut rig, client) = logging(&["INCR"]);
        assert_eq!(rig.ask(&client, "INCR a"), "");
        rig.answers(2, FETCH, UNKNOWN);
        rig.answers(1, FETCH, answer);
        rig.owner(2);
        let reply = rig.after(2000, &client);
        assert!(reply.ends_with(expected), "{reply}");
        assert_eq!([rig.heard(2, FETCH), rig.heard(1, FETCH), rig.heard(2, "INCR")], [1, 1, 0]);
    }
}

#[test]
fn a_write_fails_if_no_primary_answers_in_time() {
    let (mut rig, client) = logging(&["INCR"]);
    assert_eq!(rig.ask(&client, "INCR a"), "");
    rig.answers(1, FETCH, "-CLUSTERDOWN The cluster is down");
    rig.restart(1);
    assert_eq!(rig.after(9000, &client), "");
    assert!(rig.after(2000, &client).ends_with(IN_DOUBT));
    assert_eq!(rig.heard(1, "INCR"), 1);
}

#[test]
fn a_blocked_pop_waits_for_the_rest_of_its_timeout() {
    let (mut rig, client) = logging(&["BLPOP"]);
    assert_eq!(rig.ask(&client, "BLPOP jobs 10") + &rig.after(3000, &client), "");
    fail_over(&mut rig, "");
    assert_eq!(rig.after(300, &client), "2");
    assert_eq!(rig.heard(2, "BLPOP jobs 6."), 1);
}

#[test]
fn a_node_that_is_the_primary_again_gets_a_new_log() {
    let (mut rig, client) = logging(&[]);
    for owner in [2, 1] {
        rig.owner(owner);
        assert_eq!(rig.after(11_000, &client), "");
    }
    assert_eq!(rig.ask(&client, "INCR a"), "1");
    assert_eq!(rig.heard(1, "DEPLOYMENT REPLIES OPEN"), 2);
}

#[test]
fn wait_follows_a_primary_that_has_been_demoted() {
    let (mut rig, client) = logging(&[]);
    let error = "-ERR WAITAOF cannot be used with replica instances. Please also note that writes \
        to replicas are just local and are not propagated.";
    rig.answers(1, "WAITAOF", error);
    rig.answers(2, "WAITAOF", "*2\r\n:1\r\n:2");
    rig.owner(2);
    assert_eq!(rig.ask(&client, "WAITAOF 1 1 0"), "1 2");
}

#[test]
fn a_former_primary_that_is_a_replica_now_does_not_delay_the_error() {
    let (mut rig, client) = logging(&["INCR"]);
    assert_eq!(rig.ask(&client, "INCR a"), "");
    let node = |port| format!("*2\r\n$0\r\n\r\n:{port}");
    let slots = format!("*1\r\n*4\r\n:0\r\n:16383\r\n{}\r\n{}", node(2), node(1));
    for (server, answer) in [(1, "-CLUSTERDOWN The cluster is down"), (2, UNKNOWN)] {
        rig.answers(server, FETCH, answer);
        rig.answers(server, "CLUSTER", &slots);
    }
    rig.restart(1);
    assert!(rig.after(1000, &client).ends_with(IN_DOUBT));
}

/// A client waits in XREAD with `$` at server 1, whose stream ends with the entry 7-0.
fn tailing() -> (Rig, Client) {
    let (mut rig, client) = logging(&["XREAD BLOCK"]);
    rig.answers(1, "XREAD STREAMS log +", "*1\r\n*2\r\n+log\r\n*1\r\n*2\r\n+7-0\r\n*0");
    assert_eq!(rig.ask(&client, "XREAD BLOCK 0 STREAMS log $; TYPE log"), "");
    (rig, client)
}

#[test]
fn a_read_of_new_stream_entries_continues_where_it_has_begun() {
    for is_migration in [false, true] {
        let (mut rig, client) = tailing();
        if is_migration {
            rig.owner(2);
            rig.answers_late(1, "-MOVED 10591 :2");
        } else {
            fail_over(&mut rig, "");
        }
        assert_eq!(rig.after(1000, &client), "2; 2");
        assert_eq!(rig.log(2, &["XREAD"]), ["XREAD BLOCK 0 STREAMS log 7-0"]);
    }
}

#[test]
fn the_next_primary_is_asked_for_the_end_of_a_stream_if_the_first_has_not_answered() {
    let (mut rig, client) = logging(&["XREAD"]);
    rig.answers(2, "XREAD STREAMS log +", "*-1");
    assert_eq!(rig.ask(&client, "XREAD BLOCK 0 STREAMS log $"), "");
    fail_over(&mut rig, "");
    assert_eq!(rig.after(1000, &client), "2");
    assert_eq!(rig.log(2, &["XREAD BLOCK"]), ["XREAD BLOCK 0 STREAMS log 0-0"]);
}

#[test]
fn outside_a_deployment_a_read_of_new_stream_entries_does_not_begin_again() {
    for (id, is_repeated) in [("$", false), ("7-0", true)] {
        let mut rig = Rig::cluster();
        let client = rig.client();
        rig.answers(1, "XREAD", "");
        assert_eq!(rig.ask(&client, &format!("XREAD BLOCK 0 STREAMS log {id}")), "");
        fail_over(&mut rig, "");
        assert_eq!(rig.after(1000, &client).is_empty(), !is_repeated);
        let has_reconnected = client.borrow().connections > 1;
        assert_eq!((rig.heard(2, "XREAD") > 0, has_reconnected), (is_repeated, !is_repeated));
    }
}

#[test]
fn a_rejected_script_is_retried_although_the_node_has_recovered_at_once() {
    for (script, error) in [
        ("EVAL x 1 a", format!("-MOVED 15495 :2{SCRIPT_NOT_RUN}")),
        ("EVAL x 1 a", format!("{DOWN}{SCRIPT_NOT_RUN}")),
        ("FCALL_RO f 1 a", DOWN.into()),
    ] {
        let mut rig = Rig::deployment();
        let client = rig.client();
        rig.answers(1, script, &error);
        let early = rig.ask(&client, script);
        rig.answers(1, script, ":2");
        assert_eq!(early + &rig.after(100, &client), "2", "{error}");
    }
}

#[test]
fn a_script_with_an_error_of_its_own_runs_once_although_the_cluster_has_failed_since() {
    let (mut rig, client) = logging(&[]);
    rig.answers(1, "EVAL x", DOWN);
    rig.answers(1, "EVAL  1 a", &format!("{DOWN}{SCRIPT_NOT_RUN}"));
    assert_eq!(rig.ask(&client, "EVAL x 1 a"), DOWN);
    assert_eq!(rig.heard(1, "EVAL x"), 1);
}

const FATAL: &str = "-ERR The server crashed while this request was in flight";

#[test]
fn a_costly_request_that_has_run_long_is_not_carried_to_the_next_primary() {
    for request in ["LRANGE l 0 -1", "SUNIONSTORE {l}d {l}s"] {
        let name = request.split(' ').next().unwrap();
        let (mut rig, client) = logging(&[name, "GET"]);
        let bystander = rig.client();
        assert_eq!(rig.ask(&client, request) + &rig.ask(&bystander, "GET a"), "");
        rig.world.kill(rig.servers[0]);
        assert_eq!(rig.after(100, &bystander), "");
        fail_over(&mut rig, "");
        assert_eq!(rig.after(1000, &bystander), "2");
        let reply = rig.after(0, &client);
        assert!(reply.starts_with(FATAL), "{reply}");
        assert_eq!(rig.heard(2, name), 0);
        assert_eq!(rig.ask(&client, request), "2", "the client may try again");
    }
}

#[test]
fn a_costly_request_is_repeated_if_its_server_has_not_crashed() {
    let (mut rig, client) = logging(&["LRANGE"]);
    assert_eq!(rig.ask(&client, "LRANGE l 0 -1"), "");
    rig.world.pause(rig.servers[0]);
    rig.owner(2);
    assert_eq!(rig.after(3000, &client), "2");
}
