//! Cluster error messages and the arguments in COMMAND DOCS, compared with Redis.

use std::collections::BTreeSet;
use testkit::client::{Client, items};
use testkit::{Program, Server};
use wire::command;
use wire::value::Value;

/// Commands that fail with unassigned slots, with all slots served, and with invalid numbers.
const WRONG: &str = "\
CLUSTER GETKEYSINSLOT 1 x
CLUSTER GETKEYSINSLOT x 1
CLUSTER GETKEYSINSLOT -1 1
CLUSTER GETKEYSINSLOT 16384 1
CLUSTER GETKEYSINSLOT 1 -1
CLUSTER GETKEYSINSLOT 1 1
CLUSTER COUNTKEYSINSLOT x
CLUSTER COUNTKEYSINSLOT -1
CLUSTER COUNTKEYSINSLOT 16384
CLUSTER SETSLOT x STABLE
CLUSTER SETSLOT 1 NODE x
CLUSTER SETSLOT 1 MIGRATING x
CLUSTER MEET 127.0.0.1 x
CLUSTER FORGET x
CLUSTER REPLICAS x
CLUSTER RESET x
CLUSTER FOO BAR
MGET a b
MSET a 1 b
ZUNIONSTORE a 0 b
ZUNIONSTORE a 2 b c
LMPOP 2 a b FOO
LMPOP 2 a b LEFT
SINTERCARD 0 a
RENAME a b
LMOVE a b LEFT FOO
BLPOP a b x
DEL a b
SORT a BY x
SORT a STORE b
ZRANGE a 0 -1 BYSCORE BYLEX
ZRANGE a 0 -1 BYLEX BYSCORE
ZRANGE a 0 -1 BYSCORE WITHSCORES BYLEX
ZRANGESTORE {a}1 a 0 -1 BYLEX BYSCORE
MIGRATE 127.0.0.1 1 a 0 1 KEYS a b
SELECT 1
MOVE a 1";

#[test]
fn errors_in_a_cluster_are_those_of_redis() {
    let arguments = ["--save", "", "--cluster-enabled", "yes"];
    let servers = [Program::Holdfast, Program::Redis].map(|program| program.start_with(&arguments));
    let [mut ours, mut theirs] = servers.each_ref().map(Server::client);
    let mut compare = |when: &str| {
        for line in WRONG.lines() {
            assert_eq!(ours.line(line), theirs.line(line), "{when}: {line}");
        }
        for client in [&mut ours, &mut theirs] {
            client.line("CLUSTER ADDSLOTSRANGE 0 16383");
            client.repeat_until("GET a", "(null)");
        }
    };
    compare("nobody has a slot");
    compare("all are served");
}

/// The arguments in an answer to COMMAND DOCS of one command.
fn arguments(client: &mut Client, name: &str) -> Option<Value> {
    let answer = items(client.ask(&["COMMAND", "DOCS", name]));
    let Some(Value::Array(fields)) = answer.into_iter().nth(1) else { return None };
    let at = fields.iter().position(|field| *field == Value::Bulk(b"arguments".to_vec()))?;
    fields.into_iter().nth(at + 1)
}

/// Commands that have options of Valkey or Redis 8 in addition to those of Redis 7.0.
const EXTENDED: &str = "bgsave bitop client|kill client|list cluster|replicate cluster|setslot \
    geosearch geosearchstore hscan set shutdown xadd xread xreadgroup xtrim zinter zinterstore \
    zscan zunion zunionstore";

#[test]
fn extended_commands_have_the_options_of_redis_and_valkey() {
    let tokens = |program: Program| {
        let server = program.start();
        let of = |name: &str| {
            let docs = server.client().call(&["COMMAND", "DOCS", name]).replace(['[', ']'], "");
            let words: Vec<&str> = docs.split(' ').collect();
            let tokens = words.windows(2).filter(|pair| pair[0] == "token");
            tokens.map(|pair| format!("{name} {}", pair[1])).collect::<Vec<_>>()
        };
        EXTENDED.split(' ').flat_map(of).collect::<BTreeSet<_>>()
    };
    let mut expected = &tokens(Program::Redis88) | &tokens(Program::Valkey);
    // Redis 8.10 adds these.
    for name in ["xread", "xreadgroup"] {
        expected.extend(["MAXCOUNT", "MAXSIZE"].map(|token| format!("{name} {token}")));
    }
    assert_eq!(tokens(Program::Holdfast), expected);
}

#[test]
fn arguments_of_commands_are_those_of_redis() {
    let (ours, theirs) = (Server::start(), Program::Redis.start_with(&[]));
    let (mut ours, mut theirs) = (ours.client(), theirs.client());
    // Redis 7.2 added arguments to these commands.
    let newer = ["zrank", "zrevrank"];
    let mut some = 0;
    for row in command::all().iter().filter(|row| row.implemented) {
        let name = row.full_name().to_string();
        if EXTENDED.split(' ').any(|extended| extended == name) {
            continue;
        }
        let wanted = arguments(&mut theirs, &name);
        if wanted.is_some() && !newer.contains(&&*name) {
            assert_eq!(arguments(&mut ours, &name), wanted, "{name}");
            some += 1;
        }
    }
    assert!(some > 150, "{some}");
    for client in [&mut ours, &mut theirs] {
        client.line("HELLO 3");
    }
    let said = |client: &mut Client| {
        let text = client.line("COMMAND DOCS mset");
        text[text.find("arguments").expect("arguments")..].to_string()
    };
    assert_eq!(said(&mut ours), said(&mut theirs));
}
