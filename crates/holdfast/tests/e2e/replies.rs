//! Replies that depend on time, on the state of a connection, or on what a script has done.

use crate::support::replication::replicate_from;
use crate::support::scripts::eval;
use testkit::client::request;
use testkit::{Program, Server, ServerOptions, wait_until};

#[test]
fn keys_that_a_script_reads_are_tracked() {
    let server = Server::start();
    let (mut reader, mut writer) = (server.client(), server.client());
    reader.line("HELLO 3");
    assert_eq!(reader.line("CLIENT TRACKING ON"), "+OK");
    let script = "redis.call('get', 'undeclared') return 1";
    assert_eq!(reader.call(&["EVAL", script, "1", "unread"]), ":1");
    assert_eq!(writer.line("MSET unread 1 undeclared 1"), "+OK");
    assert_eq!(reader.rest_or_reply(), ">[invalidate [undeclared]]");
    assert_eq!(
        eval(&mut reader, "redis.call('get', 'k') redis.call('set', 'k', 1) return 2", &[]),
        ":2"
    );
    assert_eq!(reader.rest_or_reply(), ">[invalidate [k]]");
    assert_eq!(reader.line("PING"), "+PONG");
}

#[test]
fn the_least_recently_used_script_is_evicted() {
    let server = Server::start();
    let mut client = server.client();
    let names = ["return 1", "return 2"].map(|script| {
        eval(&mut client, script, &[]);
        eval(&mut client, &format!("return redis.sha1hex('{script}')"), &[])
    });
    for n in 3..600 {
        assert_eq!(client.call(&["EVALSHA", &names[0], "0"]), ":1");
        assert_eq!(eval(&mut client, &format!("return {n}"), &[]), format!(":{n}"));
    }
    assert!(client.call(&["EVALSHA", &names[1], "0"]).starts_with("-NOSCRIPT"));
}

#[test]
fn numbers_are_passed_to_commands_as_by_redis_7_2() {
    let server = Server::start();
    let mut client = server.client();
    for (number, text) in [("19.99", "19.99"), ("1e17", "100000000000000000"), ("-0", "0")] {
        let script = format!("redis.call('set', 'k', {number}) return redis.call('get', 'k')");
        assert_eq!(eval(&mut client, &script, &[]), text);
    }
}

#[test]
fn info_reports_expiry_times_and_output_buffers() {
    let server = Server::start();
    let (mut client, mut slow) = (server.client(), server.client());
    assert_eq!(client.call(&["SET", "k", &"v".repeat(1 << 20), "EX", "1000"]), "+OK");
    let ttl = client.info("db0").rsplit('=').next().map(str::parse::<u64>);
    assert!(matches!(ttl, Some(Ok(500_000..=1_000_000))), "{ttl:?}");
    slow.send(&request(&["GET", "k"]).repeat(100));
    wait_until("the buffer is reported", || {
        client.number("client_recent_max_output_buffer") > 1 << 19
    });
}

#[test]
fn the_log_names_roles_and_replicas() {
    let (primary, replica) = (Server::start(), Server::start());
    replicate_from(&replica, primary.port);
    replica.dir.wait_for_log(":S ");
    let lost = format!("Connection with replica 127.0.0.1:{} lost.", replica.port);
    drop(replica);
    primary.dir.wait_for_log(&lost);
}

#[test]
fn an_odd_host_name_stays_text() {
    for host in ["a b", "a\nrole:forged"] {
        let mut server = ServerOptions::new(Program::Holdfast).config("save \"\"").start();
        assert_eq!(server.client().call(&["REPLICAOF", host, "6379"]), "+OK");
        assert_eq!(server.client().line("CONFIG REWRITE"), "+OK");
        server.restart();
        let mut client = server.client();
        assert_eq!(client.line("CONFIG GET replicaof"), format!("[replicaof {host} 6379]"));
        assert!(!client.line("INFO replication").contains("\nrole:forged"));
        assert!(!server.dir.log().contains("\nrole:forged"));
    }
}

#[test]
fn a_script_error_does_not_crash_the_server() {
    let server = Server::start();
    let mut client = server.client();
    for text in ["error({})", "return cjson.decode('x')", "return redis.call('nosuch')", "x = 1"] {
        assert!(eval(&mut client, text, &[]).starts_with("-ERR"), "{text}");
    }
    assert_eq!(client.line("PING"), "+PONG");
}
