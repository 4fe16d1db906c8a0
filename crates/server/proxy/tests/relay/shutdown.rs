//! SIGTERM while requests are in flight.

use crate::rig::{Client, EOF, Rig};
use machine::Signal;

/// Sends a request that the server leaves unanswered, and then the signal.
fn terminated(mut rig: Rig, request: &str) -> (Rig, Client) {
    let client = rig.client();
    (1..=2).for_each(|server| rig.answers(server, request, ""));
    assert_eq!(rig.ask(&client, request), "");
    rig.world.signal(rig.relay, Signal::Terminate);
    (rig, client)
}

#[test]
fn a_client_gets_its_reply_and_sends_no_further_request() {
    for rig in [Rig::cluster(), Rig::pool("")] {
        let (mut rig, client) = terminated(rig, "LPOP a");
        assert_eq!(rig.after(20, &client), "");
        client.borrow_mut().outgoing.push_back(sim::local_client::request("RPOP a"));
        assert_eq!(rig.after(20, &client), "");
        (1..=2).for_each(|server| rig.answers_late(server, "+element"));
        assert_eq!(rig.after(50, &client), "element");
        assert_eq!(rig.heard(1, "RPOP") + rig.heard(2, "RPOP"), 0);
        assert_eq!(rig.world.exit_status(rig.relay), Some(0));
    }
}

#[test]
fn a_blocked_client_is_disconnected_but_gets_an_element_that_was_popped_for_it() {
    for is_popped in [false, true] {
        let (mut rig, client) = terminated(Rig::cluster(), "BLPOP a 0");
        if is_popped {
            rig.answers(1, EOF, "+element");
        }
        assert_eq!(rig.after(50, &client), if is_popped { "element" } else { "" });
        rig.after(250, &client);
        assert_eq!(rig.world.exit_status(rig.relay), Some(0));
    }
}

#[test]
fn a_worker_can_record_its_last_job_but_pops_no_further_one() {
    let mut rig = Rig::cluster();
    let [popping, recording] = [(); 2].map(|()| rig.client());
    assert_eq!(rig.ask(&popping, "BRPOP a 1"), "1");
    rig.world.signal(rig.relay, Signal::Terminate);
    rig.after(100, &popping);
    popping.borrow_mut().outgoing.push_back(sim::local_client::request("BRPOP a 1"));
    recording.borrow_mut().outgoing.push_back(sim::local_client::request("HSET a job 1"));
    assert_eq!((rig.after(100, &recording), rig.heard(1, "BRPOP")), ("1".into(), 1));
    rig.after(100, &popping);
    assert_eq!(rig.world.exit_status(rig.relay), Some(0));
}

#[test]
fn a_silent_server_delays_the_exit_by_200_ms() {
    let (mut rig, client) = terminated(Rig::cluster(), "LPOP a");
    rig.after(190, &client);
    assert_eq!(rig.world.exit_status(rig.relay), None);
    rig.after(20, &client);
    assert_eq!(rig.world.exit_status(rig.relay), Some(0));
}
