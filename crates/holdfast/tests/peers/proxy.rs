//! `holdfast proxy` in front of a cluster, compared with a single server.

use crate::support::cluster::Up;
use crate::support::proxy::proxy;
use testkit::Program;
use testkit::client::{Client, show};

/// Commands that must get the same replies from the proxy as from a single server. The keys are in
/// many slots.
const LINES: &str = "\
SET a 1
SET b 2 EX 100
MSET c 3 d 4 e 5
MGET a b c d nobody e
INCR a
INCRBY a x
APPEND a 7
STRLEN a
EXISTS a b nobody c
TOUCH a b nobody
DBSIZE
LPUSH list 1 2 3
LRANGE list 0 -1
BLPOP list 1
BLPOP nobody 0.01
LPUSH a x
TYPE list
OBJECT ENCODING c
HSET hash f v g w
HMGET hash f g h
SADD {s}one a b
SADD {s}two b c
SINTER {s}one {s}two
ZADD zset 1 a 2 b
ZRANGE zset 0 -1 WITHSCORES
SORT list DESC
MULTI
SET {t}a 1
INCR {t}a
GET {t}a
EXEC
MULTI
DISCARD
EXEC
MULTI
EXEC
MULTI
INCR
EXEC
WATCH a
MULTI
INCR a
EXEC
UNWATCH
EVAL return{KEYS[1],ARGV[1]} 1 a b
EVAL return(1) 0
SCRIPT LOAD return(2)
EVALSHA 7f923f79fe76194c868d7e1d0820de36700eb649 0
SCRIPT EXISTS 7f923f79fe76194c868d7e1d0820de36700eb649 x
GET
NOSUCH a b
ECHO hello
PING
PING hello
SELECT 0
SELECT 99
CLIENT SETNAME me
CLIENT GETNAME
ASKING
DEL a b c d e nobody
UNLINK list hash
KEYS nobody
FLUSHALL
DBSIZE
SUBSCRIBE one two
PING
GET a
UNSUBSCRIBE one
UNSUBSCRIBE
GET a
RESET
QUIT";

#[test]
fn a_standalone_client_can_use_the_whole_cluster() {
    let up = Up::with_node_timeout(15_000);
    let proxy = proxy(&["--cluster", &format!("127.0.0.1:{}", up.port)]);
    let redis = Program::Redis.start();
    let (mut ours, mut theirs) = (proxy.client(), redis.client());
    for line in LINES.lines() {
        // A reply for each channel.
        let more = usize::from(line == "SUBSCRIBE one two");
        let query = |client: &mut Client| {
            let first = client.line(line);
            (0..more).fold(first, |all, _| all + &show(&client.read()))
        };
        assert_eq!(query(&mut ours), query(&mut theirs), "{line}");
    }
    let mut client = proxy.client();
    assert_eq!(client.info("redis_mode"), "standalone");
    assert_eq!(client.line("SUNION a b"), "-CROSSSLOT Keys in request don't hash to the same slot");
    assert!(client.line("MONITOR").contains("it applies to one server"));
    // A full scan returns each key once, whichever server it is on.
    (0..300).for_each(|n| assert_eq!(client.line(&format!("SET key{n} {n}")), "+OK"));
    let (mut cursor, mut found) = (String::from("0"), Vec::new());
    loop {
        let reply = client.line(&format!("SCAN {cursor}"));
        let inner = reply.trim_start_matches('[').trim_end_matches(']');
        let (next, keys) = inner.split_once(' ').expect("a cursor and keys");
        let keys = keys.trim_matches(['[', ']']).split_whitespace();
        found.extend(keys.map(String::from));
        if next == "0" {
            break;
        }
        cursor = next.into();
    }
    found.sort();
    found.dedup();
    assert_eq!(found.len(), 300);
}
