//! ACL on one server: changes in mid-connection, the files, and the secrecy of passwords.

use crate::support::acl::log_in;
use std::fs;
use testkit::client::{Client, requests, show};
use testkit::{Program, Server, ServerOptions, TestDir};

pub(crate) const KEY_DENIED: &str = "-NOPERM No permissions to access a key";

/// A server with the user `app`, and an unrestricted client.
fn with_app(rules: &str) -> (Server, Client) {
    let server = Server::start();
    let mut admin = server.client();
    admin.ok(&format!("ACL SETUSER app on >pw {rules}"));
    (server, admin)
}

#[test]
fn a_change_applies_to_connected_clients_in_both_directions() {
    let (server, mut admin) = with_app("+@all ~* &*");
    let mut app = log_in(server.port, "app");
    admin.ok("ACL SETUSER app resetkeys ~a");
    assert_eq!([app.line("GET a"), app.line("GET b")], ["(null)", KEY_DENIED]);
    admin.ok("ACL SETUSER app allkeys off");
    assert_eq!(app.line("GET b"), "(null)");
    assert!(admin.line("CLIENT LIST USER app").contains(" cmd=get user=app "));
    // The sessions of the default user must follow it through a change of `requirepass`.
    let mut other = server.client();
    other.ok("CONFIG SET requirepass pw");
    admin.ok("ACL SETUSER default -get");
    assert!(other.line("GET a").starts_with("-NOPERM User default has no permissions to run"));
    assert_eq!(admin.line("CLIENT KILL USER app"), ":1");
    assert_eq!(app.rest(), "");
}

#[test]
fn a_blocked_client_takes_no_element_after_losing_access() {
    let (server, mut admin) = with_app("+@all ~*");
    let denied = format!("{KEY_DENIED}\\r\\n");
    for (change, rest) in [("ACL SETUSER app resetkeys", &*denied), ("ACL DELUSER app", "")] {
        admin.ok("ACL SETUSER app allkeys");
        let mut app = log_in(server.port, "app");
        app.send(&requests(["BLPOP list 0"]));
        admin.wait_for_info("blocked_clients", "1");
        assert_eq!(admin.lines(&[change, "RPUSH list x", "LPOP list"])[2], "x", "{change}");
        app.finish();
        assert_eq!(app.rest(), rest);
    }
}

#[test]
fn a_paused_request_is_checked_when_it_runs() {
    let (server, mut admin) = with_app("+@all ~*");
    let mut app = log_in(server.port, "app");
    admin.ok("CLIENT PAUSE 600000 WRITE");
    app.send(&requests(["SET a 1"]));
    admin.wait_for_info("blocked_clients", "1");
    admin.ok("ACL SETUSER app resetkeys");
    admin.ok("CLIENT UNPAUSE");
    assert_eq!(show(&app.read()), KEY_DENIED);
}

#[test]
fn a_transaction_ends_with_the_deletion_of_its_user() {
    let (server, mut admin) = with_app("+@all ~* &*");
    let mut app = log_in(server.port, "app");
    app.send(&requests(["MULTI", "ACL DELUSER app", "SET a 1", "EXEC", "SET b 1"]));
    assert!(app.rest().contains("*2\\r\\n:1\\r\\n-NOPERM ACLs rules changed"));
    assert_eq!(admin.line("DBSIZE"), ":0");
}

#[test]
fn subscribers_and_monitors_are_closed_when_they_lose_access() {
    let (server, mut admin) = with_app("+@all &a &b &p*");
    let lines = ["SUBSCRIBE a", "SUBSCRIBE b", "SSUBSCRIBE b", "PSUBSCRIBE p*", "MONITOR"];
    let [mut kept, closed @ ..] = lines.map(|line| {
        let mut client = log_in(server.port, "app");
        assert!(!client.line(line).starts_with('-'));
        client
    });
    admin.ok("ACL SETUSER app resetchannels &a &p? -monitor");
    assert_eq!(admin.line("PUBLISH a secret"), ":1");
    for mut client in closed {
        assert!(!client.rest().contains("secret"));
    }
    assert_eq!(show(&kept.read()), "[message a secret]");
}

#[test]
fn broadcast_tracking_names_only_readable_keys() {
    let (server, mut admin) = with_app("+@all ~a* %W~b*");
    let mut app = log_in(server.port, "app");
    app.line("HELLO 3");
    app.ok("CLIENT TRACKING ON BCAST");
    admin.ok("MSET a1 x b1 x c1 x");
    assert_eq!(show(&app.read()), ">[invalidate [a1]]");
}

#[test]
fn users_survive_a_rewrite_and_a_restart() {
    let directives = "user old on nopass\nrequirepass pw\nuser app on >pw ~a +get";
    let mut server = ServerOptions::new(Program::Holdfast).config(directives).start();
    let mut admin = log_in(server.port, "default");
    assert_eq!(admin.line("ACL DELUSER old"), ":1");
    admin.ok("ACL SETUSER new on >pw ~it's (%R~b +get db=1)");
    admin.ok("ACL SETUSER default -flushall");
    admin.ok("CONFIG REWRITE");
    let users = admin.line("ACL LIST");
    server.process.kill();
    server.restart();
    assert_eq!(log_in(server.port, "default").line("ACL LIST"), users);
}

fn with_acl_file(text: &str) -> Server {
    let dir = TestDir::new();
    fs::write(dir.file("users.acl"), text).expect("a file");
    let options = ServerOptions::new(Program::Holdfast).args(&["--aclfile", "users.acl"]);
    options.spawn_in(dir).expect("it starts")
}

#[test]
fn an_acl_file_is_loaded_entirely_or_not_at_all() {
    let mut server = with_acl_file("\u{feff}user default off\r\nuser a on >pw +@all\r\n");
    server.process.wait_until_listening(server.port).expect("it listens");
    assert!(server.client().line("PING").starts_with("-NOAUTH"));
    let (mut a, file) = (log_in(server.port, "a"), server.dir.file("users.acl"));
    let users = a.line("ACL LIST");
    fs::write(&file, "user b on >pw +@all\nuser c +nosuch\n").expect("a file");
    assert!(a.line("ACL LOAD").starts_with("-ERR users.acl:2: Error in applying operation"));
    fs::remove_file(&file).expect("a file");
    assert!(a.line("ACL LOAD").starts_with("-ERR Error loading ACLs, opening file 'users.acl'"));
    assert_eq!(a.line("ACL LIST"), users);
    a.ok("ACL SAVE");
    let saved = fs::read_to_string(&file).expect("it is saved");
    assert_eq!(format!("[{}]", saved.trim_end().replace('\n', " ")), users);
    // The client that deletes its own user still gets the reply.
    fs::write(&file, "user b on >pw +@all\n").expect("a file");
    a.send(&requests(["ACL LOAD", "PING"]));
    assert_eq!(a.rest(), "+OK\\r\\n");
    log_in(server.port, "b");
}

#[test]
fn an_invalid_acl_file_prevents_the_start() {
    let mut server = with_acl_file("user a on >two secret\n");
    assert_eq!(server.process.wait().code(), Some(1));
    let log = server.dir.log();
    assert!(log.contains("users.acl:1: Syntax error") && !log.contains("secret"), "{log}");
}

#[test]
fn passwords_reach_no_log_and_no_process_title() {
    let arguments = ["--user", "app on >secret1 +@all", "--slowlog-log-slower-than", "0"];
    let arguments: Vec<&str> = arguments.iter().flat_map(|words| words.split(' ')).collect();
    let server = Server::with(&[&arguments[..], &["--loglevel", "debug"]].concat());
    let (mut monitor, mut client) = (server.client(), server.client());
    monitor.ok("MONITOR");
    for line in ["AUTH app secret2", "HELLO 2 AUTH app secret1", "ACL SETUSER b >secret3", "PING"] {
        client.line(line);
    }
    let monitored = monitor.replies(3).concat();
    let (slow, denied) = (client.line("SLOWLOG GET -1"), client.line("ACL LOG"));
    assert!(monitored.contains("PING") && slow.contains("SETUSER") && denied.contains("auth"));
    for text in [monitored, slow, denied, server.dir.log(), server.proc("cmdline")] {
        assert!(!text.contains("secret"), "{text}");
    }
}

#[test]
fn generated_passwords_differ_between_calls_and_processes() {
    let servers = [Server::start(), Server::start()];
    let generate = |index: usize| servers[index].client().line("ACL GENPASS");
    let [a, b, c] = [0, 0, 1].map(generate);
    assert!(a.len() == 64 && a != b && a != c, "{a} {b} {c}");
}
