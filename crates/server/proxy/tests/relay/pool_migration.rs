//! Migration of a pool into a cluster, which consists of server 3.

use crate::rig::{Client, Rig};

/// Returns the rig, a normal client and the migration tool's client.
fn moving(lines: &str) -> (Rig, Client, Client) {
    let mut rig = Rig::pool(&format!("cluster: 127.0.0.1:3\n  {lines}"));
    rig.owner(3);
    rig.answers(3, "EXISTS", ":0");
    for server in [1, 2] {
        rig.answers(server, "GET", "+pool");
    }
    let (client, mover) = (rig.client(), rig.client());
    (rig, client, mover)
}

#[test]
fn clients_are_paused_and_resume_on_the_cluster() {
    let (mut rig, client, mover) = moving("");
    assert!(rig.ask(&mover, "PROXY POOL").starts_with("p 2 0 "));
    assert_eq!(rig.ask(&mover, "PROXY TICKET"), "3");
    for server in [1, 2] {
        rig.answers(server, "INCR", "");
    }
    assert_eq!(rig.ask(&client, "GET a; INCR a"), "pool");
    assert_eq!(rig.ask(&mover, "PROXY HOLD"), "", "a write is on its way");
    for server in [1, 2] {
        rig.answers_late(server, ":7");
    }
    assert_eq!(rig.after(100, &mover), "OK");
    let newcomer = rig.client();
    assert_eq!([rig.ask(&client, "GET a"), rig.ask(&newcomer, "GET a")], ["7", ""]);
    rig.answers(3, "EXISTS", ":1");
    mover.borrow_mut().disconnect = true;
    assert_eq!([rig.after(100, &client), rig.after(0, &newcomer)], ["3", "3"]);
    assert_eq!(client.borrow().connections, 1);
    rig.after(1000, &client);
    assert!(rig.heard(3, "SET {holdfast}:moved:p") > 1, "the mark may be flushed or evicted");
}

#[test]
fn a_hung_migration_loses_its_ticket_before_clients_resume() {
    let (mut rig, client, mover) = moving("");
    assert_eq!(rig.ask(&mover, "PROXY HOLD"), "OK");
    rig.answers(3, "DEL {holdfast}:moving:p", "-CLUSTERDOWN The cluster is down");
    assert_eq!(rig.ask(&client, "GET a") + &rig.after(40_000, &client), "");
    rig.answers(3, "DEL {holdfast}:moving:p", ":1");
    assert_eq!(rig.after(100, &client), "pool");
}

#[test]
fn a_restarted_proxy_does_not_return_to_the_pool() {
    let (mut rig, ..) = moving("");
    rig.answers(3, "EXISTS", ":1");
    rig.world.kill(rig.servers[2]);
    rig.world.kill(rig.relay);
    rig.world.restart(rig.relay);
    let client = rig.client();
    assert_eq!(rig.ask(&client, "GET a") + &rig.after(20_000, &client), "");
    rig.world.restart(rig.servers[2]);
    assert_eq!(rig.after(3000, &client), "3");
}

#[test]
fn the_switch_keeps_authentication_and_aborts_watched_transactions() {
    let (mut rig, client, mover) = moving("redis_auth: secret");
    let anonymous = rig.client();
    assert!(rig.ask(&anonymous, "PROXY HOLD").starts_with("-NOAUTH"));
    rig.ask(&client, "AUTH secret; WATCH a; MULTI; INCR a");
    assert_eq!(rig.ask(&mover, "AUTH secret; PROXY HOLD"), "OK; OK");
    rig.answers(3, "EXISTS", ":1");
    mover.borrow_mut().disconnect = true;
    assert_eq!(rig.ask(&client, "INCR a; EXEC"), "QUEUED; (null)");
    // After reconnecting, the proxy sends AUTH only for the client that authenticated.
    rig.answers(3, "AUTH", "-WRONGPASS");
    rig.world.kill(rig.servers[2]);
    rig.world.restart(rig.servers[2]);
    assert_eq!([rig.ask(&client, "GET a"), rig.ask(&anonymous, "GET a")], ["-WRONGPASS", "3"]);
}

#[test]
fn a_reload_applies_the_pools_client_limit_to_the_cluster() {
    let (mut rig, client, mover) = moving("");
    assert_eq!(rig.ask(&mover, "PROXY HOLD"), "OK");
    rig.answers(3, "EXISTS", ":1");
    mover.borrow_mut().disconnect = true;
    assert_eq!(rig.ask(&client, "GET a"), "3");
    rig.reload_pool("cluster: 127.0.0.1:3\n  timeout: 5000", 1);
    let newcomer = rig.client();
    assert!(rig.after(0, &newcomer).starts_with("-ERR max number of clients reached"));
    assert_eq!(rig.ask(&client, "GET a"), "3");
}
