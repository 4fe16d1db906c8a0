//! Replies that depend on time, on the state of a connection, or on what a script has done.

use crate::replication::{follow, linked, start};
use std::fs;
use testkit::client::{Client, request, requests};
use testkit::server::{Home, Program, Server, until};

const BOTH: [Program; 2] = [Program::Redis, Program::Holdfast];

fn eval(client: &mut Client, script: &str) -> String {
    client.call(&["EVAL", script, "0"])
}

#[test]
fn time_passes_between_the_commands_of_a_pipeline() {
    for program in BOTH {
        let server = start(program, &["--enable-debug-command", "yes"]);
        let mut client = server.client();
        let lines = ["SET x 1 PX 20", "TIME", "DEBUG SLEEP 0.3", "GET x", "SET y 1 PX 10000"];
        client.send(&requests(lines));
        let [_, time, _, value, _] = lines.map(|_| client.rest_or_reply());
        assert_eq!(value, "(null)", "{program:?}");
        let seconds = time.trim_matches(['[', ']']).split_once(' ').expect("two numbers");
        let [whole, micros] = [seconds.0, seconds.1].map(|it| it.parse::<i64>().expect("digits"));
        let lifetime = client.integer("PEXPIRETIME y") - (whole * 1000 + micros / 1000);
        assert!(lifetime >= 10_290, "{program:?}: {lifetime} ms");
    }
}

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
        eval(&mut reader, "redis.call('get', 'k') redis.call('set', 'k', 1) return 2"),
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
        eval(&mut client, script);
        eval(&mut client, &format!("return redis.sha1hex('{script}')"))
    });
    for n in 3..600 {
        assert_eq!(client.call(&["EVALSHA", &names[0], "0"]), ":1");
        assert_eq!(eval(&mut client, &format!("return {n}")), format!(":{n}"));
    }
    assert!(client.call(&["EVALSHA", &names[1], "0"]).starts_with("-NOSCRIPT"));
}

#[test]
fn numbers_are_passed_to_commands_as_by_redis_7_2() {
    let server = Server::start();
    let mut client = server.client();
    for (number, text) in [("19.99", "19.99"), ("1e17", "100000000000000000"), ("-0", "0")] {
        let script = format!("redis.call('set', 'k', {number}) return redis.call('get', 'k')");
        assert_eq!(eval(&mut client, &script), text);
    }
}

#[test]
fn scripts_and_subscribers_get_the_replies_of_redis() {
    let chain = format!("return {}7", "false or ".repeat(1000));
    let branches: String = (1..1500).map(|n| format!("elseif x == {n} then return {n} ")).collect();
    let branches = format!("local x = 1499 if x == 0 then return 0 {branches} end");
    let scripts = [
        "redis.call('sadd', 's', 'c', 'a', 'b') return redis.call('sort', 's', 'by', 'nosort')",
        "local function f(n) if n == 0 then return 'end' end return f(n - 1) end return f(25000)",
        "return (('a'):gsub('a', coroutine.wrap(function() for _ = 1, 3e6 do end return 'b' end)))",
        "return 'a\0b' -- \0\n .. 'c'",
        "for i = 1 do end",
        "while true do local function f() break end end",
        "local f = tostring\n(1)",
        &chain,
        &branches,
    ];
    let [theirs, ours] = BOTH.map(|program| {
        let server = start(program, &[]);
        let mut client = server.client();
        let mut replies: Vec<String> = scripts.map(|script| eval(&mut client, script)).into();
        replies.extend(["SUBSCRIBE a", "PUBLISH b c"].map(|line| client.line(line)));
        replies
    });
    assert_eq!(ours, theirs);
}

#[test]
fn info_reports_expiry_times_and_output_buffers() {
    let server = Server::start();
    let (mut client, mut slow) = (server.client(), server.client());
    assert_eq!(client.call(&["SET", "k", &"v".repeat(1 << 20), "EX", "1000"]), "+OK");
    let ttl = client.info("db0").rsplit('=').next().map(str::parse::<u64>);
    assert!(matches!(ttl, Some(Ok(500_000..=1_000_000))), "{ttl:?}");
    slow.send(&request(&["GET", "k"]).repeat(100));
    until("the buffer is reported", || {
        let bytes = client.info("client_recent_max_output_buffer").parse::<u64>();
        bytes.ok().filter(|bytes| *bytes > 1 << 19)
    });
}

#[test]
fn the_log_names_roles_and_replicas() {
    let (primary, replica) = (Server::start(), Server::start());
    follow(&replica, primary.port);
    linked(&replica);
    until("a line has the role", || replica.home.printed().contains(":S ").then_some(()));
    let lost = format!("Connection with replica 127.0.0.1:{} lost.", replica.port);
    drop(replica);
    until("the loss is logged", || primary.home.printed().contains(&lost).then_some(()));
}

#[test]
fn an_odd_host_name_stays_text() {
    for host in ["a b", "a\nrole:forged"] {
        let home = Home::new();
        let file = home.beside("redis.conf");
        fs::write(&file, "save \"\"\n").expect("a file");
        let run = |home: &Home, port: u16| {
            let mut command = Program::Holdfast.command();
            command.arg(&file).args(["--port", &port.to_string(), "--dir"]).arg(home.data());
            command
        };
        let server = Server::run(home, run);
        assert_eq!(server.client().call(&["REPLICAOF", host, "6379"]), "+OK");
        assert_eq!(server.client().line("CONFIG REWRITE"), "+OK");
        let server = Server::run(server.into_home(), run);
        let mut client = server.client();
        assert_eq!(client.line("CONFIG GET replicaof"), format!("[replicaof {host} 6379]"));
        assert!(!client.line("INFO replication").contains("\nrole:forged"));
        assert!(!server.home.printed().contains("\nrole:forged"));
    }
}
