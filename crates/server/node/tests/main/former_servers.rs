//! Two servers that a deployment has replaced return together, with a majority among themselves
//! and with a password that has since been revoked.

use crate::deployment::{Deployment, ip, line, replies};
use machine::Span;
use node::config::Config;

/// The only founder that has stayed.
const PRESENT: usize = 0;
const FORMER: [usize; 2] = [1, 2];
/// The members at the start, and after each replacement.
const MEMBERS: [[usize; 3]; 3] = [[0, 1, 2], [0, 2, 3], [0, 3, 4]];

fn peers(members: [usize; 3]) -> String {
    members.map(|server| format!("{}:6379", ip(server))).join(" ")
}

fn configure(config: &mut Config) {
    let is_own = |server: &usize| ip(*server).to_string() == config.bind;
    let members = MEMBERS.into_iter().find(|members| members.iter().any(is_own));
    for (name, value) in [
        ("deployment-name", "shop"),
        ("deployment-peers", &peers(members.expect("its peers"))),
        ("deployment-protected-mode", "yes"),
        ("requirepass", "old"),
    ] {
        config.apply(name, &Vec::from_iter(value.split(' '))).expect("a valid directive");
    }
    config.admission.acl.declare_user(b"app", &[b"on", b">old", b"+@all"]).expect("valid rules");
}

/// Replaces the former servers, which are down afterwards, and changes the passwords of `app`
/// and of this user.
fn replaced(user: &str) -> Deployment {
    let mut d = Deployment::with(1, 5, configure);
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
    d.ask(PRESENT, "DEPLOYMENT PROXIED");
    assert_eq!(d.ask(PRESENT, "ACL SETUSER app resetpass >new"), "OK");
    d.ask(PRESENT, "DEPLOYMENT PROXIED OFF");
    if user == "default" {
        for server in MEMBERS[2] {
            assert_eq!(d.ask(server, "CONFIG SET requirepass new"), "OK");
        }
    }
    d
}

/// Tries the old password on the former servers throughout their start and the next seconds.
/// Returns whether it has worked.
fn accepts_old_password(d: &mut Deployment, user: &str) -> bool {
    let requests = [line(&format!("AUTH {user} old")), line("CONFIG GET port")].concat();
    let mut clients = Vec::new();
    for pause in (0..100).map(Span::millis) {
        clients.extend(FORMER.map(|server| d.send(server, requests.clone())));
        d.world.run_for(pause);
    }
    d.world.run_for(Span::secs(1));
    clients.iter().flat_map(replies).any(|reply| reply == "port 6379")
}

/// Only [`PRESENT`] is left to tell them of the change.
fn start_former_servers(d: &mut Deployment) {
    d.world.kill(d.machines[3]);
    d.world.kill(d.machines[4]);
    for server in FORMER {
        d.world.restart(d.machines[server]);
    }
}

#[test]
fn they_wait_for_a_distant_present_server_and_remember_its_reply() {
    for user in ["default", "app"] {
        let mut d = replaced(user);
        for server in FORMER {
            d.world.link(d.hosts[PRESENT], d.hosts[server]).latency = Span::millis(200).0;
        }
        start_former_servers(&mut d);
        assert!(!accepts_old_password(&mut d, user), "{user}");
        d.world.kill(d.machines[PRESENT]);
        assert!(!accepts_old_password(&mut d, user), "{user}");
    }
}

#[test]
fn one_that_reaches_a_present_server_gives_the_other_no_majority() {
    let mut d = replaced("default");
    d.world.cut(d.hosts[PRESENT], d.hosts[FORMER[0]]);
    start_former_servers(&mut d);
    assert!(!accepts_old_password(&mut d, "default"));
}

#[test]
fn they_are_protected_before_they_have_read_their_state_files() {
    let mut d = replaced("default");
    for server in FORMER {
        d.world.stall_disk(d.hosts[server], Span::secs(3));
    }
    start_former_servers(&mut d);
    assert!(!accepts_old_password(&mut d, "default"));
}

/// This is also the state of a healthy deployment after a power failure that one host has not
/// survived.
#[test]
fn a_peer_that_never_answers_does_not_stop_their_majority() {
    let mut d = replaced("default");
    for server in FORMER {
        d.world.cut(d.hosts[PRESENT], d.hosts[server]);
    }
    start_former_servers(&mut d);
    assert!(accepts_old_password(&mut d, "default") && accepts_old_password(&mut d, "app"));
}
