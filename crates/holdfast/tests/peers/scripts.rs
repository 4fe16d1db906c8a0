//! Script errors and scripts in transactions, compared with Redis.

use crate::support::scripts::eval;
use std::collections::BTreeSet;
use testkit::client::Client;
use testkit::{Program, Server};

const BOTH: [Program; 2] = [Program::Redis, Program::Holdfast];

#[test]
fn an_error_of_a_command_is_counted_once() {
    let counted = |program: Program| {
        let server = program.start();
        let mut client = server.client();
        let mut told = Vec::new();
        // Nothing may be written.
        assert_eq!(client.line("CONFIG SET maxmemory 1"), "+OK");
        for text in [
            "return redis.call('set', 'a', 1)",
            "return redis.pcall('set', 'a', 1)",
            "redis.pcall('set', 'a', 1) return 1",
            "local error = redis.pcall('set', 'a', 1) error.err = nil return error",
            "return redis.error_reply(redis.pcall('set', 'a', 1).err)",
            "return redis.pcall('lpop', 'a', 'x')",
            "return redis.pcall('get')",
            "return redis.call('nosuch')",
            "return {err = 'OWN error'}",
        ] {
            client.line("CONFIG RESETSTAT");
            eval(&mut client, text, &[]);
            let info = client.call(&["INFO", "errorstats", "stats"]);
            let counts = |line: &&str| line.starts_with("errorstat_") || line.contains("_error_r");
            let counts: BTreeSet<_> = info.lines().filter(counts).map(str::to_owned).collect();
            told.push((text, counts));
        }
        told
    };
    let [redis, ours] = BOTH.map(counted);
    assert_eq!(ours, redis);
}

/// The replies to a transaction of one script.
fn transact(client: &mut Client, call: &[&str]) -> [String; 3] {
    [client.line("MULTI"), client.call(call), client.line("EXEC")]
}

#[test]
fn a_script_that_a_replica_rejects_is_not_queued() {
    const LIBRARY: &str = "#!lua name=a
        redis.register_function('w', function() return 1 end)
        redis.register_function{
            function_name='r', callback=function() return 1 end, flags={'no-writes'}}";
    let answered = |program: Program| {
        let [primary, replica] = [(); 2].map(|()| program.start());
        assert_eq!(primary.client().call(&["FUNCTION", "LOAD", LIBRARY]), "a");
        let mut client = replica.client();
        let [writes, reads] = ["#!lua\nreturn 2", "#!lua flags=no-writes\nreturn 2"];
        let names = [writes, reads].map(|text| client.call(&["SCRIPT", "LOAD", text]));
        client.ok(&format!("REPLICAOF 127.0.0.1 {}", primary.port));
        client.wait_for_info("master_link_status", "up");
        let calls: [&[&str]; 10] = [
            &["EVAL", writes, "0"],
            &["EVAL", reads, "0"],
            &["EVAL", "return redis.call('set', 'a', 1)", "0"],
            &["EVAL_RO", writes, "0"],
            &["EVALSHA", &names[0], "0"],
            &["EVALSHA", &names[1], "0"],
            &["EVALSHA", "none", "0"],
            &["FCALL", "w", "0"],
            &["FCALL", "R", "0"],
            &["FCALL_RO", "w", "0"],
        ];
        calls.map(|call| transact(&mut client, call))
    };
    let [redis, ours] = BOTH.map(answered);
    assert_eq!(ours, redis);
}

#[test]
fn a_script_with_keys_of_several_slots_is_not_queued() {
    let answered = |program| {
        let (_server, mut client) = cluster(program);
        ["return 1", "#!lua\nreturn 1", "#!lua flags=allow-cross-slot-keys\nreturn 1"]
            .map(|text| transact(&mut client, &["EVAL", text, "2", "foo", "bar"]))
    };
    let [redis, ours] = BOTH.map(answered);
    assert_eq!(ours, redis);
}

/// A cluster of one.
fn cluster(program: Program) -> (Server, Client) {
    let server = program.start_with(&["--cluster-enabled", "yes", "--save", ""]);
    let mut client = server.client();
    assert_eq!(client.line("CLUSTER ADDSLOTSRANGE 0 16383"), "+OK");
    client.repeat_until("SET ready 1", "+OK");
    (server, client)
}
