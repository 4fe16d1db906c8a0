//! DEBUG, compared with Redis.

use testkit::client::Client;
use testkit::{Program, Server};

#[test]
fn debug_replies_match_redis() {
    let arguments = ["--save", "", "--enable-debug-command", "yes"];
    let servers = [Program::Holdfast, Program::Redis].map(|program| program.start_with(&arguments));
    let [mut ours, mut theirs] = servers.each_ref().map(Server::client);
    let kinds = "string integer double null array set map attrib verbatim true false bignum nosuch";
    let kinds: Vec<_> = kinds.split(' ').map(|kind| format!("DEBUG PROTOCOL {kind}")).collect();
    for version in ["HELLO 2", "HELLO 3"] {
        ours.line(version);
        theirs.line(version);
        let kinds = kinds.iter().map(String::as_str);
        for line in kinds.chain([
            "DEBUG DIGEST",
            "DEBUG POPULATE 100",
            "DEBUG POPULATE 50 other 100",
            "DEBUG POPULATE x",
            "DBSIZE",
            "GET key:7",
            "STRLEN other:49",
            "SET n 12",
            "SET t x EX 1000",
            "SELECT 3",
            "SET n 13",
            "DEBUG DIGEST",
            "DEBUG DIGEST-VALUE n t nosuch",
            "SELECT 0",
            "DEBUG DIGEST-VALUE n t nosuch key:1",
            "DEBUG OBJECT nosuch",
            "DEBUG SET-ACTIVE-EXPIRE 0",
            "DEBUG SET-ACTIVE-EXPIRE 1",
            "DEBUG ERROR MYERR",
            "DEBUG LOG x",
            "DEBUG CHANGE-REPL-ID",
            "DEBUG PAUSE-CRON 0",
            "DEBUG DROP-CLUSTER-PACKET-FILTER x",
            "DEBUG DROP-CLUSTER-PACKET-FILTER 1",
            "DEBUG DROP-CLUSTER-PACKET-FILTER -1",
            "DEBUG DROP-CLUSTER-PACKET-FILTER",
            "DEBUG SLEEP 0",
            "DEBUG nosuch",
            "DEBUG DIGEST x",
            "FLUSHALL",
        ]) {
            assert_eq!(ours.line(line), theirs.line(line), "{version}: {line}");
        }
    }
    let words = |client: &mut Client| -> Vec<String> {
        client.line("SET k abcdef");
        let line = client.line("DEBUG OBJECT k");
        line.split(' ').map(|word| word.split(':').next().unwrap_or(word).into()).collect()
    };
    assert_eq!(words(&mut ours), words(&mut theirs));
    assert!(ours.line("DEBUG OBJECT k").contains(" encoding:embstr serializedlength:7 "));
}
