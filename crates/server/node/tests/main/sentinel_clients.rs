//! The servers of a replica set answer like Sentinels.

use crate::deployment::{Deployment, ip, replies, say};
use machine::Span;

#[test]
fn a_primary_that_is_cut_off_sends_clients_to_the_other_servers() {
    let mut d = Deployment::replica_set();
    let names_first = |d: &mut Deployment, server| {
        d.ask(server, "SENTINEL GET-MASTER-ADDR-BY-NAME shop").contains(&ip(0).to_string())
    };
    assert!(names_first(&mut d, 0) && !d.ask(0, "SENTINEL MASTERS").contains("s_down"));
    for other in [1, 2] {
        d.world.cut(d.hosts[0], d.hosts[other]);
    }
    let answers = [1200, 2000, 12_000].map(|millis| {
        d.world.run_for(Span::millis(millis));
        (names_first(&mut d, 0), d.ask(0, "SENTINEL MASTERS").contains("s_down"))
    });
    assert_eq!(answers, [(false, true); 3]);
}

#[test]
fn a_primary_that_is_cut_off_disconnects_a_client_after_its_error() {
    let mut d = Deployment::replica_set();
    let [application, operator] = [(); 2].map(|()| d.sent(0, "PING"));
    for other in [1, 2] {
        d.world.cut(d.hosts[0], d.hosts[other]);
    }
    d.world.run_for(Span::secs(3));
    say(&application, "GET a");
    say(&operator, "DBSIZE");
    d.world.run_for(Span::secs(1));
    assert!(replies(&application)[1].starts_with("-MASTERDOWN"));
    assert_eq!([application, operator].map(|client| client.borrow().connections), [2, 1]);
}

#[test]
fn a_former_primary_refuses_a_message_that_no_subscriber_would_get() {
    let mut d = Deployment::replica_set();
    assert_eq!(d.ask(0, "PUBLISH news 1"), ":0");
    d.sent(0, "FAILOVER");
    d.world.run_for(Span::secs(2));
    for command in ["PUBLISH news 2", "SPUBLISH news 2"] {
        assert!(replies(&d.sent(0, command))[0].starts_with("-READONLY"));
    }
}

#[test]
fn the_acl_rules_of_the_manual_allow_discovery_and_no_failover() {
    let manual = include_str!("../../../../../docs/start/connect.md");
    let rules = manual.lines().find(|line| line.starts_with("+sentinel ")).expect("the rules");
    let mut d = Deployment::replica_set();
    let created = d.sent(0, &format!("ACL SETUSER app on >secret {rules}"));
    d.world.run_for(Span::secs(1));
    assert_eq!(replies(&created), ["OK"]);
    let mut reply_to = |command: &str| {
        let client = d.sent(1, "AUTH app secret");
        client.borrow_mut().outgoing.push_back(format!("{command}\r\n").into_bytes());
        d.world.run_for(Span::millis(100));
        let replies = replies(&client);
        assert_eq!(replies[0], "OK");
        replies[1].clone()
    };
    for command in [
        "SENTINEL GET-MASTER-ADDR-BY-NAME shop",
        "SENTINEL REPLICAS shop",
        "CLIENT SETINFO LIB-NAME go-redis",
        "SUBSCRIBE +switch-master +replica-reconf-done -sdown",
    ] {
        let reply = reply_to(command);
        assert!(!reply.starts_with('-'), "{command}: {reply}");
    }
    for command in ["SENTINEL FAILOVER shop", "SUBSCRIBE news", "GET a"] {
        let reply = reply_to(command);
        assert!(reply.starts_with("-NOPERM"), "{command}: {reply}");
    }
}
