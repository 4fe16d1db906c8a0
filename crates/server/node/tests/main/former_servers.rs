//! Two servers that a deployment no longer has return together, with a majority among themselves
//! and with a password that has since been revoked.

use crate::deployment::{Deployment, ip, line, replies};
use config::Config;
use machine::{Address, Span};
use std::cell::Cell;

/// The only founder that has stayed.
const PRESENT: usize = 0;
const FORMER: [usize; 2] = [1, 2];
/// The members at the start, and after each replacement.
const MEMBERS: [[usize; 3]; 3] = [[0, 1, 2], [0, 2, 3], [0, 3, 4]];
/// Enough to make every member a copy.
const ALL_COPIES: &str = "2";
/// The second former server is only a witness, so only its witness file has the later record.
const TWO_COPIES: &str = "1";

thread_local! {
    /// The password in the files of the servers that are not former ones.
    static FILE_PASSWORD: Cell<&'static str> = const { Cell::new("old") };
}

fn peers(members: [usize; 3]) -> String {
    members.map(|server| format!("{}:6379", ip(server))).join(" ")
}

fn configure(config: &mut Config, replicas: &str) {
    let is_own = |server: &usize| ip(*server).to_string() == config.bind;
    let is_second_former = is_own(&FORMER[1]);
    let members = MEMBERS.into_iter().find(|members| members.iter().any(is_own));
    for (name, value) in [
        ("deployment-name", "shop"),
        ("deployment-peers", &peers(members.expect("its peers"))),
        ("deployment-replicas", replicas),
        ("requirepass", if FORMER.iter().any(is_own) { "old" } else { FILE_PASSWORD.get() }),
    ] {
        config.apply(name, &Vec::from_iter(value.split(' '))).expect("a valid directive");
    }
    config.deployment.is_witness_only = replicas == TWO_COPIES && is_second_former;
    config.admission.acl.declare_user(b"app", &[b"on", b">old", b"+@all"]).expect("valid rules");
}

/// Replaces the former servers one after the other. They are down afterwards.
fn replaced(replicas: &'static str) -> Deployment {
    let mut d = Deployment::with(1, 5, move |config| configure(config, replicas));
    d.world.pause(d.machines[3]);
    d.world.pause(d.machines[4]);
    for (step, members) in MEMBERS.into_iter().enumerate() {
        if step > 0 {
            d.world.kill(d.machines[FORMER[step - 1]]);
            d.world.resume(d.machines[members[2]]);
        }
        for server in members {
            d.world.run_for(Span::secs(1));
            assert_eq!(d.ask(server, "AUTH old"), "OK");
            let peers = peers(members);
            let words = ["CONFIG", "SET", "deployment-peers", &peers].map(str::as_bytes);
            if server != members[2] {
                assert_eq!(d.ask_words(server, &words), "OK");
            }
        }
        d.world.run_for(Span::secs(20));
        d.wait(PRESENT, "deployment_state", "ok");
    }
    d
}

/// The founders, of which the former servers have saved this many keys, and are down. They need a
/// second to load each key.
fn crashed(keys: usize) -> Deployment {
    let mut d = Deployment::with(1, 3, |config| {
        configure(config, ALL_COPIES);
        config.apply("appendonly", &["no"]).expect("a valid directive");
        config.rdb.key_load_delay = 1_000_000;
        config.apply("rdbcompression", &["no"]).expect("a valid directive");
    });
    d.world.run_for(Span::secs(20));
    assert_eq!(d.ask(PRESENT, "AUTH old"), "OK");
    d.wait(PRESENT, "deployment_state", "ok");
    for key in 0..keys {
        assert_eq!(d.ask(PRESENT, &format!("SET {key} {}", "x".repeat(2000))), "OK");
    }
    for server in FORMER {
        assert_eq!(d.ask_all(server, &["AUTH old", "SAVE"]), "OK");
    }
    kill(&mut d, &FORMER);
    d
}

/// The same after a recovery has given up the former servers, and the password has changed.
fn given_up(keys: usize) -> Deployment {
    let mut d = crashed(keys);
    d.ask(PRESENT, "LOSSLESS RECOVER 1.00000000000000aa KEEP");
    d.wait(PRESENT, "deployment_id", "00000000000000aa");
    assert_eq!(d.ask(PRESENT, "CONFIG SET requirepass new"), "OK");
    d
}

/// Tries the old password of both users on these servers, throughout their start and the next
/// seconds. Returns the users for which it has worked.
fn accepted_users(d: &mut Deployment, servers: [usize; 2]) -> Vec<&'static str> {
    let mut clients = [("app", Vec::new()), ("default", Vec::new())];
    let first_client = d.world.next_address();
    for pause in (0..100).map(Span::millis) {
        for (user, clients) in &mut clients {
            let requests = [line(&format!("AUTH {user} old")), line("CONFIG GET port")].concat();
            clients.extend(servers.map(|server| d.send(server, requests.clone())));
        }
        d.world.run_for(pause);
    }
    d.world.run_for(Span::secs(1));
    // Hundreds of polling clients would slow the rest of the test down.
    for client in first_client.0..d.world.next_address().0 {
        d.world.kill(Address(client));
    }
    let accepted = clients
        .into_iter()
        .filter(|(_, clients)| clients.iter().flat_map(replies).any(|reply| reply == "port 6379"));
    accepted.map(|(user, _)| user).collect()
}

#[track_caller]
fn assert_refused(d: &mut Deployment) {
    assert_eq!(accepted_users(d, FORMER), [""; 0]);
}

fn start(d: &mut Deployment, servers: [usize; 2]) {
    for server in servers {
        d.start_again(server);
    }
}

fn saved_record(d: &Deployment, server: usize) -> lossless::Record {
    let file = d.world.file(d.hosts[server], "lossless-6379.conf").expect("a state file");
    lossless::State::parse(file).expect("a valid file").record.expect("a record")
}

fn kill(d: &mut Deployment, servers: &[usize]) {
    for &server in servers {
        d.world.kill(d.machines[server]);
    }
}

#[test]
fn replaced_servers_trust_no_user_although_they_never_reach_a_present_server() {
    for replicas in [ALL_COPIES, TWO_COPIES] {
        let mut d = replaced(replicas);
        kill(&mut d, &MEMBERS[2]);
        start(&mut d, FORMER);
        assert_refused(&mut d);
        assert_eq!(d.ask(FORMER[0], "AUTH old"), "OK");
        assert_eq!(d.info(FORMER[0], "lossless_witnesses_outdated"), "1");
        assert!(d.info(FORMER[0], "lossless_reason").contains("if it has been replaced"));
    }
}

#[test]
fn the_old_password_cannot_make_a_replaced_server_its_own_witness() {
    for replicas in [ALL_COPIES, TWO_COPIES] {
        let mut d = replaced(replicas);
        kill(&mut d, &MEMBERS[2]);
        start(&mut d, FORMER);
        d.world.run_for(Span::secs(3));
        for server in FORMER {
            let mut record = saved_record(&d, FORMER[0]);
            record.term.number += 100;
            record.witness_sets[0]
                .retain(|witness| witness.address.host() == ip(server).to_string());
            let (shard, record) = (record.shard.to_string(), record.to_string());
            let store = ["REPLCONF", "WITNESS", &shard, "STORE", &record].map(str::as_bytes);
            d.try_ask(server, line("PING"));
            assert_eq!(d.ask(server, "AUTH old"), "OK");
            let reply = d.ask_words(server, &store);
            assert!(reply.contains(&shard), "{reply}");
        }
        assert_refused(&mut d);
    }
}

/// Any other user may have been revoked while this server was only cut off from its shard.
#[test]
fn an_unverified_witness_stores_a_failover_only_for_the_servers_own_user() {
    let (mut d, server) = (crashed(0), FORMER[0]);
    kill(&mut d, &[PRESENT]);
    d.start_again(server);
    d.world.run_for(Span::secs(3));
    let mut record = saved_record(&d, server);
    record.term.number += 100;
    let (shard, record) = (record.shard.to_string(), record.to_string());
    let store = ["REPLCONF", "WITNESS", &shard, "STORE", &record].map(str::as_bytes);
    for (user, is_stored) in [("app", false), ("default", true)] {
        assert_eq!(d.ask(server, &format!("AUTH {user} old")), "OK");
        assert_eq!(d.ask_words(server, &store).contains(&record), is_stored, "{user}");
    }
}

/// Such a change leaves no trace in the deployment's settings.
#[test]
fn replaced_servers_refuse_a_password_that_was_changed_only_in_the_files() {
    let mut d = replaced(ALL_COPIES);
    FILE_PASSWORD.set("new");
    kill(&mut d, &MEMBERS[2]);
    for server in MEMBERS[2] {
        d.start_again(server);
    }
    start(&mut d, FORMER);
    assert_refused(&mut d);
}

#[test]
fn replaced_servers_are_protected_before_they_have_read_their_state_files() {
    let mut d = replaced(ALL_COPIES);
    kill(&mut d, &MEMBERS[2]);
    for server in FORMER {
        d.world.stall_disk(d.hosts[server], Span::secs(3));
    }
    start(&mut d, FORMER);
    assert_refused(&mut d);
}

/// The shard has lost its data, so no primary serves.
#[test]
fn a_majority_of_the_present_servers_trusts_its_users_after_all_have_crashed() {
    for replicas in [ALL_COPIES, TWO_COPIES] {
        let mut d = replaced(replicas);
        kill(&mut d, &MEMBERS[2]);
        start(&mut d, [3, 4]);
        assert_eq!(accepted_users(&mut d, [4, 4]), ["app", "default"], "{replicas}");
    }
}

#[test]
fn a_majority_trusts_its_users_while_it_loads_its_data() {
    let mut d = crashed(60);
    kill(&mut d, &[PRESENT]);
    start(&mut d, FORMER);
    assert_eq!(accepted_users(&mut d, FORMER), ["app", "default"]);
    assert_eq!(d.ask(FORMER[0], "AUTH old"), "OK");
    assert_eq!(d.info(FORMER[0], "loading"), "1");
}

#[test]
fn given_up_servers_wait_for_a_distant_successor_and_remember_its_reply_after_a_restart() {
    let mut d = given_up(0);
    for server in FORMER {
        d.world.link(d.hosts[PRESENT], d.hosts[server]).latency = Span::millis(200).0;
    }
    start(&mut d, FORMER);
    assert_refused(&mut d);
    kill(&mut d, &MEMBERS[0]);
    start(&mut d, FORMER);
    assert_refused(&mut d);
}

#[test]
fn a_given_up_server_that_reaches_the_successor_gives_the_other_no_majority() {
    let mut d = given_up(0);
    d.world.cut(d.hosts[PRESENT], d.hosts[FORMER[0]]);
    d.world.link(d.hosts[PRESENT], d.hosts[FORMER[1]]).latency = Span::millis(200).0;
    d.start_again(FORMER[0]);
    d.world.run_for(Span::secs(2));
    d.start_again(FORMER[1]);
    assert_refused(&mut d);
}

#[test]
fn given_up_servers_remember_a_reply_that_arrives_while_they_load_their_data() {
    let mut d = given_up(60);
    start(&mut d, FORMER);
    assert_refused(&mut d);
    assert_eq!(d.ask(FORMER[0], "AUTH old"), "OK");
    assert_eq!(d.info(FORMER[0], "loading"), "1");
    kill(&mut d, &MEMBERS[0]);
    start(&mut d, FORMER);
    d.world.run_for(Span::secs(70));
    assert_refused(&mut d);
}
