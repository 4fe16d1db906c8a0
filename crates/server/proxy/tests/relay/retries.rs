//! Requests that a node rejects or redirects, and errors that only look like that.

use crate::rig::{CLOSE, Client, EMPTY_LINE, Rig};
use sim::local_client::request;

const LOADING: &str = "-LOADING Redis is loading the dataset in memory";

#[test]
fn a_script_that_returns_a_redirect_runs_once() {
    for error in ["-ASK 15495 :1", "-MOVED 15495 :3", "-CLUSTERDOWN The cluster is down"] {
        for script in ["EVAL x 1 a", "FCALL f 0"] {
            let mut rig = Rig::cluster();
            let client = rig.client();
            rig.answers(1, script, error);
            assert_eq!(rig.ask(&client, &format!("{script}; GET a")), format!("{error}; 1"));
            assert_eq!((rig.heard(1, script), rig.heard(3, "")), (1, 0), "{script}: {error}");
        }
    }
}

#[test]
fn a_script_follows_the_redirect_of_its_keys_and_is_not_overtaken() {
    for redirect in ["-MOVED 15495 :2", "-ASK 15495 :2"] {
        let mut rig = Rig::cluster();
        let client = rig.client();
        rig.answers(1, "EVAL", "-MOVED 15495 :3");
        for head in ["EVAL  1 a", "SET"] {
            rig.answers(1, head, redirect);
        }
        assert_eq!(rig.ask(&client, "EVAL x 1 a; SET a 1"), "2; 2");
        assert_eq!(rig.log(2, &["EVAL", "SET"]), ["EVAL x 1 a", "SET a 1"]);
        assert_eq!(rig.heard(3, ""), 0);
    }
}

#[test]
fn a_rejected_write_is_not_repeated_after_a_later_write_of_its_key() {
    let mut rig = Rig::cluster();
    let client = rig.client();
    for head in ["SET a 1", "SET {a}other"] {
        rig.answers(1, head, LOADING);
    }
    assert_eq!(rig.ask(&client, "SET a 1; SET {a}other 1; SET a 2"), LOADING);
    rig.answers(1, "SET {a}other", "+OK");
    assert_eq!(rig.after(100, &client), "OK; 1");
    assert_eq!(rig.heard(1, "SET a 1"), 1);
}

#[test]
fn a_rejected_write_is_repeated_if_the_later_write_of_its_key_was_refused() {
    let refusal = "-NOREPLICAS Not enough good replicas to write.";
    let mut rig = Rig::cluster();
    let client = rig.client();
    rig.answers(1, "SET a 1", LOADING);
    rig.answers(1, "SET a 2", refusal);
    assert_eq!(rig.ask(&client, "SET a 1; SET a 2"), "");
    rig.answers(1, "SET a 1", "+OK");
    assert_eq!(rig.after(100, &client), format!("OK; {refusal}"));
}

#[test]
fn a_read_that_has_overtaken_a_rejected_write_is_repeated() {
    let mut rig = Rig::cluster();
    let client = rig.client();
    rig.answers(1, "SET", "-CLUSTERDOWN The cluster is down and only accepts read commands");
    rig.answers(1, "GET", "+old");
    assert_eq!(rig.ask(&client, "SET a new; GET a"), "");
    rig.answers(1, "SET", "+OK");
    rig.answers(1, "GET", "+new");
    assert_eq!(rig.after(100, &client), "OK; new");
}

#[test]
fn only_the_first_rejected_request_is_retried_until_it_succeeds() {
    let mut rig = Rig::cluster();
    let client = rig.client();
    rig.answers(1, "SET", LOADING);
    assert_eq!(rig.ask(&client, "SET a 1; SET a 2; SET a 3"), "");
    assert!(rig.heard(1, "SET a 1") > 5 && rig.heard(1, "SET a 2") == 1);
    rig.answers(1, "SET", "+OK");
    assert_eq!(rig.after(100, &client), "OK; OK; OK");
    assert!(rig.log(1, &["SET"]).ends_with(&["SET a 1", "SET a 2", "SET a 3"].map(String::from)));
}

#[test]
fn all_requests_of_a_pipeline_time_out_together() {
    let mut rig = Rig::cluster();
    let client = rig.client();
    rig.answers(1, "SET", LOADING);
    let replies = rig.ask(&client, &["SET a 1"; 20].join("; ")) + &rig.after(5000, &client);
    assert_eq!(replies.matches("-CLUSTERDOWN").count(), 20);
}

#[test]
fn clients_beyond_the_file_descriptors_are_refused_and_others_are_served() {
    let mut rig = Rig::cluster();
    rig.answers(1, "BLPOP", "");
    let clients: Vec<_> = (0..12).map(|_| rig.client()).collect();
    let replies: Vec<_> =
        clients.iter().map(|client| rig.ask(client, "GET a; BLPOP a 0")).collect();
    assert_eq!(replies[0], "1");
    assert_eq!(replies[11], "1; -ERR max number of clients reached");
}

#[test]
fn a_read_for_which_the_node_closes_the_connection_fails_alone() {
    let mut rig = Rig::cluster();
    let [first, second] = [rig.client(), rig.client()];
    rig.answers(1, "GET large", CLOSE);
    first.borrow_mut().outgoing.extend(["GET large", "GET a"].map(request));
    assert_eq!(rig.ask(&second, "GET b; GET c"), "1; 1");
    let replies = rig.after(0, &first);
    assert!(replies.ends_with("client-output-buffer-limit or maxmemory-clients; 1"), "{replies}");
    assert_eq!(rig.heard(1, "GET large"), 3);
}

/// Server 1 leaves one write unanswered, and another client then sends a second one.
fn with_silent_node() -> (Rig, [Client; 2]) {
    let mut rig = Rig::cluster();
    let clients = [rig.client(), rig.client()];
    rig.answers(1, "SET a", "");
    assert_eq!(rig.ask(&clients[0], "SET a 1"), "");
    assert_eq!(rig.ask(&clients[1], "SET b 1"), "");
    assert_eq!(rig.log(1, &["SET"]), ["SET a 1"]);
    (rig, clients)
}

#[test]
fn a_write_is_held_while_its_node_is_silent_and_goes_to_the_successor() {
    let (mut rig, [first, second]) = with_silent_node();
    rig.owner(2);
    assert_eq!(rig.after(600, &second), "2");
    assert!(rig.after(0, &first).contains("may have been executed"));
    assert_eq!(rig.log(2, &["SET"]), ["SET b 1"]);
}

#[test]
fn a_request_to_a_node_that_is_then_replaced_does_not_wait_for_a_second() {
    let mut rig = Rig::cluster();
    let client = rig.client();
    rig.answers(1, "SET a", "");
    assert_eq!(rig.ask(&client, "SET a 1"), "");
    rig.owner(2);
    assert_eq!(rig.after(200, &client), "");
    assert!(rig.after(400, &client).contains("may have been executed"));
}

#[test]
fn a_connection_is_tested_every_second_while_its_node_is_silent() {
    let (mut rig, [first, _]) = with_silent_node();
    assert_eq!(rig.heard(1, EMPTY_LINE), 0);
    assert_eq!((rig.after(3000, &first), rig.heard(1, EMPTY_LINE)), (String::new(), 3));
    rig.answers_late(1, "+OK");
    assert_eq!((rig.after(3000, &first), rig.heard(1, EMPTY_LINE)), ("OK".into(), 3));
}

#[test]
fn a_blocked_connection_is_tested_every_five_seconds() {
    let mut rig = Rig::cluster();
    let client = rig.client();
    rig.answers(1, "BLPOP", "");
    assert_eq!(rig.ask(&client, "BLPOP a 0"), "");
    assert_eq!((rig.after(4000, &client), rig.heard(1, EMPTY_LINE)), (String::new(), 0));
    assert_eq!((rig.after(12_000, &client), rig.heard(1, EMPTY_LINE)), (String::new(), 3));
    rig.answers_late(1, "+OK");
    assert_eq!((rig.after(12_000, &client), rig.heard(1, EMPTY_LINE)), ("OK".into(), 3));
}

#[test]
fn a_held_write_is_sent_when_its_node_answers_again() {
    let (mut rig, [first, second]) = with_silent_node();
    rig.answers_late(1, "+OK");
    assert_eq!((rig.after(20, &first), rig.after(0, &second)), ("OK".into(), "1".into()));
}
