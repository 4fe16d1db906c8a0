//! Blocking commands, transactions and subscriptions, while servers fail and slots move.

use crate::rig::Rig;

const LISTENING: &str = "*2\r\n$4\r\npong\r\n$1\r\nx";

#[test]
fn a_long_blocked_request_is_redirected_when_its_slot_moves() {
    let mut rig = Rig::cluster();
    let client = rig.client();
    rig.answers(1, "BLPOP", "");
    assert_eq!(rig.ask(&client, "BLPOP a 0") + &rig.after(60_000, &client), "");
    let questions = rig.heard(1, "CLUSTER") + rig.heard(2, "CLUSTER");
    assert!(questions < 10, "a blocked request caused {questions} slot map queries");
    rig.owner(2);
    rig.answers_late(1, "-CLUSTERDOWN The cluster is down");
    rig.answers(1, "BLPOP", "-MOVED 15495 :2");
    assert_eq!(rig.after(300, &client), "2");
}

#[test]
fn the_pool_timeout_does_not_apply_to_blocking_commands() {
    let mut rig = Rig::pool("timeout: 20");
    let client = rig.client();
    for server in [1, 2] {
        rig.answers(server, "", "");
    }
    client.borrow_mut().outgoing.push_back(sim::local_client::request("GET a"));
    assert_eq!(rig.after(30, &client), "-ERR Connection timed out");
    assert_eq!(rig.ask(&client, "BLPOP a 0"), "");
}

#[test]
fn a_pool_routes_all_pubsub_to_one_server() {
    let mut rig = Rig::pool("");
    for line in ["PUBLISH a b", "PUBLISH a b", "SUBSCRIBE a", "PSUBSCRIBE *"] {
        let client = rig.client();
        rig.ask(&client, line);
    }
    assert_eq!((rig.heard(1, "PUBLISH"), rig.heard(2, "")), (2, 0));
}

#[test]
fn a_subscription_follows_its_slot_and_a_refusal_ends_it() {
    let mut rig = Rig::cluster();
    let client = rig.client();
    rig.ask(&client, "GET a");
    rig.answers(1, "", "-NOAUTH no");
    assert_eq!(rig.ask(&client, "SUBSCRIBE a; ECHO on"), "-NOAUTH no; on");
    rig.answers(1, "SSUBSCRIBE", "-MOVED 15495 :2");
    rig.answers(2, "SSUBSCRIBE", "*3\r\n$10\r\nssubscribe\r\n$1\r\na\r\n:1");
    rig.answers(2, "PING", LISTENING);
    rig.owner(2);
    assert_eq!(rig.ask(&client, "SSUBSCRIBE a; PING x"), "ssubscribe a 1; pong x");
}

#[test]
fn auth_is_sent_to_the_successor_of_a_dead_server() {
    let mut rig = Rig::cluster();
    let client = rig.client();
    rig.world.kill(rig.servers[0]);
    assert_eq!(rig.ask(&client, "AUTH secret; GET a"), "");
    rig.owner(2);
    assert_eq!(rig.after(1500, &client), "2; 2");
}

#[test]
fn commands_for_all_nodes_wait_for_the_slot_map() {
    let mut rig = Rig::cluster();
    for server in [1, 2] {
        rig.answers(server, "CLUSTER", "*0");
    }
    let client = rig.client();
    assert_eq!(rig.ask(&client, "SCAN 0; FLUSHALL"), "");
    assert!(rig.after(5000, &client).starts_with("-CLUSTERDOWN"));
    rig.owner(2);
    assert_eq!(rig.after(2000, &client), "2");
}

#[test]
fn a_transaction_runs_only_where_its_keys_were_watched_all_the_time() {
    let mut rig = Rig::cluster();
    let client = rig.client();
    let transaction = "WATCH {a}2; MULTI; INCR a; EXEC";
    assert_eq!(rig.ask(&client, transaction), "1; 1; 1; 1");
    rig.ask(&client, "WATCH a");
    rig.world.kill(rig.servers[0]);
    rig.owner(2);
    rig.after(1500, &client);
    assert_eq!(rig.ask(&client, transaction), "2; OK; QUEUED; (null)");
    // After a nil reply the client would retry forever.
    assert!(rig.ask(&client, "WATCH a; MULTI; INCR b; EXEC").contains("-CROSSSLOT"));
    assert_eq!(rig.heard(2, "INCR"), 0);
}

#[test]
fn a_transaction_is_retried_after_tryagain_and_follows_ask() {
    let mut rig = Rig::cluster();
    let client = rig.client();
    rig.answers(1, "MGET", "-TRYAGAIN Multiple keys request during rehashing of slot");
    rig.answers(1, "EXEC", "-EXECABORT");
    assert_eq!(rig.ask(&client, "MULTI; MGET a {a}2; EXEC"), "");
    rig.answers(1, "MGET", "-ASK 15495 :2");
    assert_eq!((rig.after(100, &client), rig.heard(2, "ASKING")), ("2; 2; 2".into(), 1));
}

#[test]
fn atomic_requests_that_span_servers_are_rejected() {
    let mut rig = Rig::cluster();
    let client = rig.client();
    rig.answers(1, "MSETNX a 1 b 2", "-CROSSSLOT");
    assert_eq!(rig.ask(&client, "MSETNX a 1 b 2"), "-CROSSSLOT");
    let mut rig = Rig::pool("");
    let client = rig.client();
    let pairs: String = (0..20).map(|n| format!(" key{n}x 1")).collect();
    assert!(rig.ask(&client, &format!("MSETEX 20{pairs}")).starts_with("-CROSSSLOT"));
    assert!(rig.ask(&client, "MULTI; FLUSHALL; EXEC").contains("-EXECABORT"));
}

#[test]
fn a_retried_request_is_not_overtaken() {
    for first in ["MSET a 1 {a}2 1", "MSET b 1 a 1 {a}2 1", "MULTI; MSET a 1 {a}2 1; EXEC"] {
        for second in ["SET a 2", "DEL b a", "FLUSHALL"] {
            let mut rig = Rig::cluster();
            let client = rig.client();
            let again = "-TRYAGAIN Multiple keys request during rehashing of slot";
            for head in ["MSET a", "EXEC"] {
                rig.answers(1, head, again);
            }
            rig.ask(&client, &format!("{first}; GET other; {second}"));
            assert_eq!((rig.heard(1, "GET"), rig.heard(1, &second[..3])), (1, 0), "{first}");
            for head in ["MSET a", "EXEC"] {
                rig.answers(1, head, "+OK");
            }
            rig.after(100, &client);
            assert!(rig.heard(1, &second[..3]) > 0, "{first}; {second}");
        }
    }
}

#[test]
fn a_client_without_permission_for_asking_gets_noperm() {
    let mut rig = Rig::cluster();
    let client = rig.client();
    rig.answers(1, "GET", "-ASK 15495 :2");
    rig.answers(2, "ASKING", "-NOPERM no");
    rig.answers(2, "GET", "-MOVED 15495 :1");
    assert_eq!(rig.ask(&client, "GET a"), "-NOPERM no");
    rig.answers(2, "GET", "+here");
    assert_eq!(rig.ask(&client, "GET a"), "here");
}

#[test]
fn a_silent_node_does_not_stall_the_requests_that_the_proxy_answers() {
    let range = |first, last, port| format!("*3\r\n:{first}\r\n:{last}\r\n*2\r\n$0\r\n\r\n:{port}");
    let slots = format!("*2\r\n{}\r\n{}", range(0, 8000, 1), range(8001, 16383, 2));
    let cases = [("", "PING", "PONG"), ("", "MULTI", "OK"), ("MULTI", "GET a", "QUEUED")];
    for (silent, (before, line, reply)) in cases.into_iter().flat_map(|case| [(1, case), (2, case)])
    {
        let mut rig = Rig::cluster();
        (1..=2).for_each(|server| rig.answers(server, "CLUSTER", &slots));
        let client = rig.client();
        rig.ask(&client, if before.is_empty() { "PING" } else { before });
        rig.world.pause(rig.servers[silent - 1]);
        assert_eq!(rig.ask(&client, line) + &rig.after(400, &client), reply, "{line}, {silent}");
        // The late answer belongs to no request.
        rig.world.resume(rig.servers[silent - 1]);
        assert_eq!(rig.ask(&client, "RESET; ECHO next"), "RESET; next", "{line}, {silent}");
    }
}

#[test]
fn commands_are_sent_only_after_multi_is_accepted_unless_the_client_sees_its_reply() {
    for mut rig in [Rig::cluster(), Rig::pool("")] {
        let client = rig.client();
        assert_eq!(rig.ask(&client, "MULTI; INCR a"), "OK; QUEUED");
        (1..=2).for_each(|server| rig.answers(server, "MULTI", "-ERR no"));
        let reply = rig.ask(&client, "EXEC");
        assert_eq!(reply, "-EXECABORT Transaction discarded because of: ERR no");
        assert_eq!(rig.heard(1, "INCR") + rig.heard(2, "INCR"), 0);
    }
}

#[test]
fn commands_that_ran_without_multi_are_not_retried() {
    let mut rig = Rig::cluster();
    let client = rig.client();
    rig.answers(1, "MULTI", "-ERR no");
    rig.answers(1, "EXEC", "-CLUSTERDOWN The cluster is down");
    rig.ask(&client, "MULTI; INCR a; EXEC");
    assert_eq!(rig.heard(1, "INCR"), 1);
}

#[test]
fn the_proxy_answers_ping_while_no_node_can_check_it() {
    let mut rig = Rig::cluster();
    let client = rig.client();
    rig.ask(&client, "GET a");
    rig.world.kill(rig.servers[0]);
    assert_eq!(rig.ask(&client, "PING; MULTI; INCR a; DISCARD"), "PONG; OK; QUEUED; OK");
}
