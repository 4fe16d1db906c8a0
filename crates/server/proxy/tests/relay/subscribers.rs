//! The relay of a deployment keeps its subscribers on the node to which it publishes.

use crate::rig::Rig;

/// Server 1 has all slots but the last, which the server `last` has.
fn set_owner_of_last_slot(rig: &Rig, last: usize) {
    let range = |first, end, port| format!("*3\r\n:{first}\r\n:{end}\r\n*2\r\n$0\r\n\r\n:{port}");
    let slots = format!("*2\r\n{}\r\n{}", range(0, 16382, 1), range(16383, 16383, last));
    for server in 1..=3 {
        rig.answers(server, "CLUSTER", &slots);
    }
}

fn deployment() -> Rig {
    let rig = Rig::deployment();
    set_owner_of_last_slot(&rig, 2);
    for server in 1..=3 {
        rig.answers(server, "SUBSCRIBE", "*3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1");
        rig.answers(server, "SSUBSCRIBE", "*3\r\n$10\r\nssubscribe\r\n$1\r\na\r\n:1");
        rig.answers(server, "PING", "*2\r\n$4\r\npong\r\n$1\r\nx");
    }
    rig
}

#[test]
fn messages_and_subscriptions_meet_on_one_node() {
    let mut rig = deployment();
    let [publisher, subscriber] = [(); 2].map(|()| rig.client());
    rig.ask(&publisher, "PUBLISH a 1; MULTI; PUBLISH a 2; EXEC");
    assert_eq!(rig.ask(&subscriber, "SSUBSCRIBE a; SUBSCRIBE a"), "ssubscribe a 1; subscribe a 1");
    assert_eq!([rig.heard(2, "PUBLISH"), rig.heard(2, "SUBSCRIBE")], [2, 1]);
    assert_eq!(rig.heard(1, "SSUBSCRIBE"), 1);
    rig.after(11_000, &subscriber);
    assert_eq!(subscriber.borrow().connections, 1);
}

#[test]
fn a_subscriber_is_disconnected_when_the_messages_go_to_another_node() {
    let mut rig = deployment();
    let [subscriber, of_shard] = [(); 2].map(|()| rig.client());
    assert_eq!(rig.ask(&subscriber, "SUBSCRIBE a"), "subscribe a 1");
    assert_eq!(rig.ask(&of_shard, "SSUBSCRIBE a"), "ssubscribe a 1");
    set_owner_of_last_slot(&rig, 3);
    rig.after(11_000, &subscriber);
    assert_eq!([&subscriber, &of_shard].map(|client| client.borrow().connections), [2, 1]);
}

#[test]
fn a_subscriber_gets_the_reply_to_its_write_before_it_is_disconnected() {
    let mut rig = deployment();
    let client = rig.client();
    rig.answers(1, "SET", "");
    rig.ask(&client, "HELLO 3");
    assert_eq!(rig.ask(&client, "SUBSCRIBE a; SET a 1"), "subscribe a 1");
    rig.world.kill(rig.servers[1]);
    assert_eq!(rig.after(100, &client), "");
    rig.answers_late(1, "+late");
    assert_eq!(rig.after(2000, &client), "late");
    assert_eq!(client.borrow().connections, 2);
}
