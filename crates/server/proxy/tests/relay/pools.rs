//! Pools: ejection of servers, unknown commands, the command filter, admission and databases.

use crate::rig::{Client, Rig};

const EJECTS: &str = "auto_eject_hosts: true\n  server_failure_limit: 2";

/// A client, and the server of the key `a`.
fn client_and_server(rig: &mut Rig) -> (Client, usize) {
    let client = rig.client();
    let server = rig.ask(&client, "GET a").parse().expect("a server's number");
    (client, server)
}

#[test]
fn a_server_is_ejected_for_failures_in_a_row() {
    for error in ["-LOADING data", "-OOM no", "-BUSY script"] {
        let mut rig = Rig::pool(EJECTS);
        let (client, server) = client_and_server(&mut rig);
        rig.answers(server, "SET", error);
        for _ in 0..3 {
            assert_eq!(rig.ask(&client, "SET a 1; GET a"), format!("{error}; {server}"));
        }
        rig.ask(&client, "SET a 1; SET a 1");
        assert_eq!(rig.ask(&client, "GET a"), (3 - server).to_string());
    }
}

#[test]
fn a_protocol_error_after_a_reply_fails_the_next_request() {
    let mut rig = Rig::pool("");
    let (client, server) = client_and_server(&mut rig);
    rig.answers(server, "GET", "+first\r\n?");
    assert!(rig.ask(&client, "GET a; SET a 1").starts_with("first; -ERR The server was lost"));
}

#[test]
fn a_surplus_reply_does_not_answer_a_request_that_has_not_been_sent() {
    let mut rig = Rig::pool("");
    let (client, server) = client_and_server(&mut rig);
    rig.answers(server, "GET", "+first\r\n+surplus");
    // RESET holds the next request back until the first reply has arrived.
    assert_eq!(rig.ask(&client, "GET a; RESET; SET a 1"), format!("first; RESET; {server}"));
}

#[test]
fn a_server_that_closes_idle_connections_is_not_ejected() {
    let mut rig = Rig::pool(&EJECTS.replace('2', "1"));
    let (client, server) = client_and_server(&mut rig);
    rig.restart(server);
    rig.after(100, &client);
    assert_eq!(rig.ask(&client, "GET a"), server.to_string());
}

#[test]
fn an_unknown_command_is_routed_by_its_key_or_rejected() {
    let mut rig = Rig::pool("");
    let (client, server) = client_and_server(&mut rig);
    let info = |name: &str, key| format!("*1\r\n*4\r\n+{name}\r\n:-1\r\n*0\r\n:{key}");
    for at in [1, 2] {
        rig.answers(at, "COMMAND INFO", "*1\r\n$-1");
        rig.answers(at, "COMMAND INFO X.SET", &info("x.set", 2));
        rig.answers(at, "COMMAND INFO X.ALL", &info("x.all", 0));
        rig.answers(at, "COMMAND INFO mon", &info("monitor", 0));
    }
    for option in 0..8 {
        assert_eq!(rig.ask(&client, &format!("X.SET {option}{option} a")), server.to_string());
    }
    assert_eq!(rig.heard(1, "COMMAND") + rig.heard(2, "COMMAND"), 1);
    assert!(rig.ask(&client, "X.ALL a").starts_with("-ERR X.ALL is not possible"));
    assert!(rig.ask(&client, "mon").starts_with("-ERR MONITOR is not possible"));
    assert!(rig.ask(&client, "NOSUCH a").starts_with("-ERR unknown command 'NOSUCH'"));
}

#[test]
fn the_filter_rejects_what_nutcracker_rejects() {
    let mut rig = Rig::default_pool("");
    let (client, server) = client_and_server(&mut rig);
    for line in ["FLUSHALL", "CONFIG SET save x", "XADD a * f v", "MULTI", "X.SET a"] {
        assert!(rig.ask(&client, line).ends_with("'filter_commands: false'"), "{line}");
    }
    assert_eq!(rig.ask(&client, "PING; EVAL x 1 a"), format!("PONG; {server}"));
}

#[test]
fn without_a_password_a_pool_serves_only_private_addresses() {
    const PUBLIC: [u8; 4] = [192, 0, 2, 1];
    for (lines, ip, reply) in [
        ("", [192, 168, 0, 1], "PONG"),
        ("", PUBLIC, "-DENIED"),
        ("cluster: 127.0.0.1:3", PUBLIC, "-DENIED"),
        ("redis_auth: secret", PUBLIC, "-NOAUTH"),
        ("protected_mode: false", PUBLIC, "PONG"),
    ] {
        let mut rig = Rig::default_pool(lines);
        let client = rig.remote_client(ip);
        let replies = rig.ask(&client, "PING");
        assert!(replies.starts_with(reply), "{lines}: {replies}");
    }
}

/// nutcracker 0.5 sends these two requests in this order, and ignores an error of the first.
#[test]
fn the_database_is_selected_before_the_password_is_sent() {
    let mut rig = Rig::default_pool("redis_auth: secret\n  redis_db: 3");
    (1..=2).for_each(|server| rig.answers(server, "SELECT", "-NOAUTH Authentication required."));
    let client = rig.client();
    assert_eq!(rig.ask(&client, "AUTH secret"), "OK");
    let server = rig.ask(&client, "GET a").parse().expect("a server's number");
    assert_eq!(rig.log(server, &[""]), ["SELECT 3", "AUTH secret", "GET a"]);
}
