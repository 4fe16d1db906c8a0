//! Replies that depend on time, on the state of a connection, or on what a script has done.

use crate::support::replication::start;
use crate::support::scripts::eval;
use testkit::Program;
use testkit::client::requests;

const BOTH: [Program; 2] = [Program::Redis, Program::Holdfast];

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
        let [whole, micros] =
            [seconds.0, seconds.1].map(|part| part.parse::<i64>().expect("digits"));
        let lifetime = client.integer("PEXPIRETIME y") - (whole * 1000 + micros / 1000);
        assert!(lifetime >= 10_290, "{program:?}: {lifetime} ms");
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
        let mut replies: Vec<String> = scripts.map(|script| eval(&mut client, script, &[])).into();
        replies.extend(["SUBSCRIBE a", "PUBLISH b c"].map(|line| client.line(line)));
        replies
    });
    assert_eq!(ours, theirs);
}
