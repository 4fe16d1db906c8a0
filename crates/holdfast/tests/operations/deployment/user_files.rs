//! Users that come from the files of only some servers.

use super::settings::can_read;
use std::fs;
use testkit::deployment::{Deployment, PASSWORD, TWO_SHARDS, connect, expect, peers, query};
use testkit::{Server, TestDir, wait_until};

/// A slow host is not replaced in the middle of a test.
const PATIENT: &str = "lossless-lease 3000";
const APP: &str = "user app on >pw ~* &* +@all";

/// Three servers, each with an ACL file of its own in the returned directory.
fn with_acl_files(users: &str) -> (Deployment, TestDir) {
    let (mut set, files) = (Deployment::declare(3, PATIENT), TestDir::new());
    for index in 0..3 {
        let path = files.file(&format!("{index}.acl"));
        fs::write(&path, users).unwrap();
        set.add(&format!("aclfile {}", path.display()));
    }
    set.settle();
    (set, files)
}

#[test]
fn acl_load_on_one_server_applies_to_all() {
    let (mut set, files) = with_acl_files(&format!("{APP}\nuser gone on >pw +@all"));
    fs::write(files.file("1.acl"), "user app on >new ~* &* +@all\nuser added on >pw +@all")
        .unwrap();
    let mut deleted = connect(set.servers[1].port);
    assert_eq!(deleted.lines(&["AUTH gone pw", "ACL LOAD"]), ["+OK", "+OK"]);
    let check = |set: &Deployment| {
        for server in &set.servers {
            wait_until("the new password works", || can_read(server.port, "app new"));
            let logins = ["added pw", "app pw", "gone pw"];
            assert_eq!(logins.map(|login| can_read(server.port, login)), [true, false, false]);
        }
    };
    check(&set);
    // The old file of another server does not undo the change.
    connect(set.first).ok("ACL LOAD");
    set.servers[2].process.kill();
    set.servers[2].restart();
    check(&set);

    let version = || connect(set.first).info("deployment_settings_version");
    let before = version();
    fs::copy(files.file("1.acl"), files.file("0.acl")).unwrap();
    connect(set.first).ok("ACL LOAD");
    assert_eq!(version(), before);
}

#[test]
fn acl_load_does_not_lock_the_other_servers_out() {
    let (set, files) = with_acl_files(APP);
    fs::write(files.file("0.acl"), "user default on >other ~* &* +@all").unwrap();
    let reply = connect(set.first).line("ACL LOAD");
    assert!(reply.contains("has loaded the file") && reply.contains("locked out"), "{reply}");
    // That replica cannot log in to its primary to have a read confirmed.
    let mut other = connect(set.first + 1);
    assert_eq!(other.line(&format!("AUTH default {PASSWORD}")), "+OK");
    assert!(other.line("AUTH default other").starts_with("-WRONGPASS"));
}

#[test]
fn a_new_server_without_users_gets_those_of_the_other_servers_files() {
    for (count, directives) in [(3, ""), (4, TWO_SHARDS)] {
        let mut deployment = Deployment::declare(count, &format!("{directives}\n{PATIENT}"));
        (0..count).for_each(|_| deployment.add(APP));
        deployment.settle();
        assert_eq!(connect(deployment.first).info("deployment_settings"), "0");
        let all = peers(deployment.first, count + 1);
        deployment.add(&format!("deployment-peers {all}"));
        deployment.configure(&["deployment-peers", &all]);
        let new = deployment.first + count;
        expect(new, "INFO deployment", "deployment_ready:1");
        assert_eq!(query(new, "ACL USERS").unwrap(), "[app default]");
    }
}

#[test]
fn the_users_of_a_founding_server_reach_the_others() {
    let mut set = Deployment::declare(3, PATIENT);
    for users in ["", APP, ""] {
        set.add(users);
    }
    set.settle();
    for server in &set.servers {
        wait_until("the user works", || can_read(server.port, "app pw"));
    }
}

#[test]
fn a_user_that_is_removed_from_the_files_is_gone_after_a_rolling_restart() {
    let (mut set, files) = with_acl_files(APP);
    for index in 0..3 {
        fs::write(files.file(&format!("{index}.acl")), "").unwrap();
        set.stop(&[index]);
        Server::restart(&mut set.servers[index]);
        set.settle();
    }
    for server in &set.servers {
        expect(server.port, "ACL USERS", "[default]");
    }
}

#[test]
fn a_server_without_users_follows_the_files_with_which_the_others_restart() {
    let (mut set, files) = (Deployment::declare(3, PATIENT), TestDir::new());
    let path = files.file("users.acl");
    fs::write(&path, format!("{APP}\nuser gone on >pw +@all")).unwrap();
    let line = format!("aclfile {}", path.display());
    for users in [&line, &line, ""] {
        set.add(users);
    }
    set.settle();
    let bare = set.servers[2].port;
    wait_until("the user works", || can_read(bare, "gone pw"));
    fs::write(&path, "user app on >new ~* &* +@all\nuser added on >pw +@all").unwrap();
    for index in 0..2 {
        set.stop(&[index]);
        set.servers[index].restart();
        set.settle();
    }
    expect(bare, "ACL USERS", "[added app default]");
    wait_until("the new password works", || can_read(bare, "app new"));
    assert!(!can_read(bare, "app pw"));
}
