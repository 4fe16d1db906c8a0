//! ACL with replication, the AOF and a failing disk.

use crate::deployment::{Deployment, line, replies};
use machine::Span;

#[test]
fn the_replication_stream_and_the_aof_are_applied_whatever_the_users_may_do() {
    let mut d = Deployment::loaded(1, 2, |config| {
        config.aof.on = true;
        config.admission.acl.set_user(b"default", &[b"-@write"]).expect("a rule");
    });
    d.attach(1, 0);
    assert!(d.ask(0, "SET a 1").starts_with("-NOPERM"));
    assert_eq!(d.ask(0, "ACL SETUSER default +set"), "OK");
    assert_eq!(d.ask(0, "SET a 1"), "OK");
    d.assert_equal(1, 0);
    d.restart(0);
    assert_eq!([d.ask(0, "GET a"), d.ask(1, "GET a")], ["1", "1"]);
    assert!(d.ask(0, "SET a 2").starts_with("-NOPERM"));
}

#[test]
fn a_replica_is_disconnected_with_its_user_and_resumes_when_that_returns() {
    let mut d = Deployment::with(2, 2, |config| {
        (config.primary_login.user, config.primary_login.password) =
            (b"replica".into(), b"pw".into());
    });
    let create = "ACL SETUSER replica on >pw +psync +replconf +ping";
    d.ask(0, create);
    d.attach(1, 0);
    d.ask(0, "ACL DELUSER replica");
    d.ask(0, "SET a 1");
    d.world.run_for(Span::secs(3));
    assert_eq!(d.ask(1, "GET a"), "(null)");
    assert!(d.logged(1, "Unable to AUTH to MASTER: -WRONGPASS") > 0);
    d.ask(0, create);
    d.assert_equal(1, 0);
    assert_eq!(d.count(0, "sync_full"), 1);
}

fn with_acl_file(seed: u64) -> Deployment {
    let mut d = Deployment::with(seed, 1, |config| config.admission.acl.file = "users.acl".into());
    d.ask(0, "ACL SETUSER saved");
    assert_eq!(d.ask(0, "ACL SAVE"), "OK");
    d
}

#[test]
fn a_failed_save_keeps_the_file() {
    let mut d = with_acl_file(3);
    d.ask(0, "ACL SETUSER unsaved");
    d.world.fail_disk(d.hosts[0], true);
    assert!(d.ask(0, "ACL SAVE").starts_with("-ERR There was an error trying to save the ACLs"));
    assert_eq!(d.logged(0, "ACL SAVE cannot replace 'users.acl'"), 1);
    d.world.fail_disk(d.hosts[0], false);
    assert_eq!(d.ask(0, "ACL USERS"), "default saved unsaved");
    assert_eq!(d.ask(0, "ACL LOAD"), "OK");
    assert_eq!(d.ask(0, "ACL USERS"), "default saved");
    assert_eq!(d.world.open_files(d.machines[0]), 0);
}

#[test]
fn concurrent_saves_and_loads_all_get_their_replies() {
    let mut d = with_acl_file(4);
    d.world.slow_disk(d.hosts[0], 100);
    let clients = [(); 4].map(|()| d.client(0));
    for client in &clients {
        let lines = ["ACL LOAD", "MULTI", "ACL SAVE", "EXEC", "ACL SAVE", "ACL USERS"];
        client.borrow_mut().outgoing.push_back(lines.map(line).concat());
    }
    d.world.run_for(Span::secs(60));
    for client in &clients {
        assert_eq!(replies(client), ["OK", "OK", "QUEUED", "OK", "OK", "default saved"]);
    }
}
