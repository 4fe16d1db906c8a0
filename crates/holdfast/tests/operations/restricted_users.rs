//! What the users of the manual cannot do, and the secrets that they cannot read.

use crate::support::backup::{at, follow, wait_for_archive};
use crate::support::cluster::Up;
use crate::support::dashboard::{column, doctor};
use std::fs;
use testkit::client::Client;
use testkit::{Outcome, Server, TestDir, holdfast_command, tree};

/// The first digits of the SHA-256 of `secret`.
const HASH: &str = "2bb80d537b1da3e3";

fn log_in(port: u16, credentials: &str) -> Client {
    let mut client = Client::connect(port);
    client.ok(&format!("AUTH {credentials}"));
    client
}

/// A replica set with the users of these pages, and an administrator's connection to a proxy port.
fn replica_set(pages: &[&str]) -> (Up, Client) {
    let up = Up::with(&["--replica-set", "--requirepass", "secret", "--masterauth", "secret"]);
    let mut admin = log_in(up.port + 500, "secret");
    for page in pages {
        let text =
            fs::read_to_string(tree::root().join("docs/operate").join(page)).expect("a page");
        for line in text.lines().filter(|line| line.starts_with("ACL SETUSER")) {
            admin.ok(line);
        }
    }
    (up, admin)
}

#[test]
fn the_monitor_user_reads_no_secret_and_suffices_for_doctor() {
    let (up, mut admin) = replica_set(&["monitoring.md"]);
    for port in [up.port, up.port + 500] {
        let mut monitor = log_in(port, "monitor PASSWORD");
        for line in ["CONFIG GET *", "CONFIG GET requirepass primaryauth", "ACL LIST"] {
            let (hidden, shown) = (monitor.line(line), admin.line(line));
            assert!(shown.contains("secret") || shown.contains(HASH), "{line}: {shown}");
            assert!(!hidden.starts_with('-'), "{line}: {hidden}");
            assert!(!hidden.contains(" secret") && !hidden.contains(HASH), "{line}: {hidden}");
        }
    }
    let checks = |options: &[&str]| column(&doctor(up.port, options).1["risks"], "check").join(" ");
    assert_eq!(checks(&["--user", "monitor", "-a", "PASSWORD"]), checks(&["-a", "secret"]));
}

#[test]
fn every_reply_with_a_secret_needs_the_permission_to_change_it() {
    let passwords = ["requirepass", "lossless-witness-password", "tls-key-file-pass"];
    let options = passwords.map(|name| [format!("--{name}"), "secret".into()]).concat();
    let server = Server::with(&Vec::from_iter(options.iter().map(String::as_str)));
    let mut admin = log_in(server.port, "secret");
    admin.ok("ACL SETUSER reader on >other +config|get +acl|getuser +multi +exec");
    let mut reader = log_in(server.port, "reader other");
    let lines = ["MULTI", "CONFIG GET *pass*", "ACL GETUSER default", "EXEC"];
    let hidden = reader.lines(&lines).join(" ");
    assert!(hidden.contains(&"*".repeat(64)), "{hidden}");
    assert!(!hidden.contains("secret") && !hidden.contains(HASH), "{hidden}");
    admin.ok("ACL SETUSER reader +config|set +acl|setuser");
    let shown = reader.lines(&lines).join(" ");
    assert!(shown.matches("secret").count() == 3 && shown.contains(HASH), "{shown}");
}

#[test]
fn the_backup_user_saves_everything_and_changes_nothing() {
    let (up, mut admin) = replica_set(&["backup.md"]);
    admin.ok("CONFIG SET timeout 700");
    let mut backup = log_in(up.port + 500, "backup PASSWORD");
    for line in [
        "DEPLOYMENT SETTINGS DROP ALL",
        "DEPLOYMENT SETTINGS DROP DIRECTIVE timeout",
        "DEPLOYMENT SETTINGS DROP USER restore",
        "DEPLOYMENT SETTINGS TRUST",
        "REPLCONF WITNESS",
        "REPLCONF copy 1",
    ] {
        assert!(backup.line(line).starts_with("-NOPERM"), "{line}");
    }
    assert!(backup.line("DEPLOYMENT SETTINGS LIST").contains("700"));
    assert!(backup.line("ACL LIST").contains(HASH));
    let dir = TestDir::new();
    let follower = follow(up.port, &dir, &["--user", "backup", "--pass", "PASSWORD"]);
    admin.ok("SET key value");
    wait_for_archive(&dir);
    assert!(!follower.log().contains("not saved"), "{}", follower.log());
    assert_eq!(admin.integer("DEPLOYMENT SETTINGS DROP DIRECTIVE timeout"), 1);
}

#[test]
fn the_environment_names_the_user_only_of_its_own_password() {
    let server = Server::with(&["--requirepass", "secret"]);
    log_in(server.port, "secret").ok("ACL SETUSER admin on >other +@all");
    let uri = format!("redis://{}", at(server.port));
    for (options, user) in [(&[][..], "admin\n"), (&["-a", "secret"], "default\n")] {
        let mut command = holdfast_command(&["cli", "-u", &uri]);
        command.env("HOLDFAST_USER", "admin").env("REDISCLI_AUTH", "other");
        assert_eq!(Outcome::of(command.args(options).args(["ACL", "WHOAMI"])).stdout, user);
    }
}

#[test]
fn check_leaves_the_keys_of_applications_alone() {
    let server = Server::start();
    let mut client = server.client();
    client.lines(&Vec::from_iter((0..1000).map(|n| format!("SET key_{n} 7"))));
    Outcome::of(&mut holdfast_command(&["check", "--duration", "1", &at(server.port)]))
        .assert_code(0);
    let values = client.lines(&Vec::from_iter((0..1000).map(|n| format!("GET key_{n}"))));
    assert!(values.iter().all(|value| value == "7"));
}
