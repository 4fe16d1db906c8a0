//! The relay of a deployment keeps long requests and pipelines away from the other clients.

use crate::rig::Rig;

#[test]
fn no_client_waits_behind_the_long_request_of_another() {
    let mut rig = Rig::deployment();
    let [slow, quick, other] = [(); 3].map(|()| rig.client());
    rig.answers(1, "LRANGE", "");
    assert_eq!(rig.ask(&slow, "LRANGE l 0 -1"), "");
    assert_eq!([rig.ask(&quick, "GET a"), rig.ask(&other, "HGETALL h")], ["1", "1"]);
    let [long, get, hash] =
        ["LRANGE l 0 -1", "GET a", "HGETALL h"].map(|line| rig.connection_of(1, line));
    assert!(long != get && long != hash && get != hash);
}

#[test]
fn no_read_waits_for_the_commit_of_another_client() {
    let mut rig = Rig::deployment();
    let [writer, reader] = [(); 2].map(|()| rig.client());
    rig.answers(1, "SET", "");
    assert_eq!(rig.ask(&writer, "SET a 1"), "");
    assert_eq!(rig.ask(&reader, "GET b"), "1");
    assert_ne!(rig.connection_of(1, "GET b"), rig.connection_of(1, "SET a 1"));
}

#[test]
fn a_write_does_not_overtake_the_read_before_it() {
    let mut rig = Rig::deployment();
    let client = rig.client();
    rig.answers(1, "GET a", "");
    assert_eq!([rig.ask(&client, "GET a"), rig.ask(&client, "SET a 2")], ["", ""]);
    assert_eq!(rig.heard(1, "SET"), 0);
    rig.answers_late(1, "+late");
    assert_eq!(rig.after(300, &client), "late; 1");
}

#[test]
fn a_transaction_with_a_long_command_leaves_the_shared_link() {
    let mut rig = Rig::deployment();
    let client = rig.client();
    rig.ask(&client, "GET a; MULTI; LRANGE l 0 -1; EXEC");
    rig.ask(&client, "MULTI; GET b; EXEC");
    let [get, long, short] =
        ["GET a", "LRANGE l 0 -1", "GET b"].map(|line| rig.connection_of(1, line));
    assert!(long != get && short == get);
}

#[test]
fn a_tracking_client_keeps_its_link_for_a_long_transaction() {
    let mut rig = Rig::deployment();
    let client = rig.client();
    rig.ask(&client, "CLIENT TRACKING ON NOLOOP");
    rig.ask(&client, "GET a");
    rig.ask(&client, "MULTI; LRANGE l 0 -1; EXEC");
    assert_eq!(rig.connection_of(1, "LRANGE l 0 -1"), rig.connection_of(1, "GET a"));
}

#[test]
fn a_client_changes_its_lane_only_when_it_has_all_its_replies() {
    let mut rig = Rig::deployment();
    let client = rig.client();
    rig.answers(1, "GET a", "");
    assert_eq!(rig.ask(&client, "GET a; LRANGE l 0 -1; GET b"), "");
    assert_eq!(rig.heard(1, "LRANGE"), 0);
    rig.answers_late(1, "+late");
    assert_eq!(rig.after(300, &client), "late; 1; 1");
    assert_eq!(rig.connection_of(1, "GET b"), rig.connection_of(1, "LRANGE l 0 -1"));
    assert_eq!(rig.ask(&client, "GET c; GET d"), "1; 1");
    assert_eq!(rig.connection_of(1, "GET c"), rig.connection_of(1, "GET a"));
}

#[test]
fn a_pipeline_has_a_lane_of_its_own() {
    let mut rig = Rig::deployment();
    let client = rig.client();
    assert_eq!(rig.ask(&client, "GET single"), "1");
    let pipeline = ["GET first"].into_iter().chain(["GET next"; 400]);
    client.borrow_mut().outgoing.push_back(pipeline.flat_map(sim::local_client::request).collect());
    assert_eq!(rig.after(300, &client).split("; ").count(), 401);
    assert_ne!(rig.connection_of(1, "GET first"), rig.connection_of(1, "GET single"));
}

#[test]
fn a_long_reply_arrives_whole_and_not_at_all_from_a_lost_link() {
    let mut rig = Rig::deployment();
    let client = rig.client();
    let elements = Vec::from_iter((0..40_000).map(|number| number.to_string()));
    let lines = Vec::from_iter(elements.iter().map(|text| format!("${}\r\n{text}", text.len())));
    rig.answers(1, "LRANGE", &format!("*40000\r\n{}", lines.join("\r\n")));
    assert!(rig.ask(&client, "LRANGE l 0 -1; GET a") == elements.join(" ") + "; 1");
    rig.answers(1, "LRANGE", &format!("*40001\r\n{}", lines.join("\r\n")));
    assert_eq!(rig.ask(&client, "LRANGE l 0 -1"), "");
    rig.world.pause(rig.servers[0]);
    rig.owner(2);
    assert_eq!(rig.after(3000, &client), "2");
}

#[test]
fn a_long_reply_that_is_merged_keeps_its_place_in_the_pipeline() {
    let mut rig = Rig::deployment();
    let client = rig.client();
    let keys = Vec::from_iter((0..40_000).map(|number| format!("{number:05}")));
    let lines = Vec::from_iter(keys.iter().chain(&keys[..1]).map(|key| format!("$5\r\n{key}")));
    rig.answers(1, "KEYS", &format!("*40001\r\n{}", lines.join("\r\n")));
    let all = keys.join(" ");
    assert!(rig.ask(&client, "KEYS *; GET a; KEYS *") == format!("{all}; 1; {all}"));
}
