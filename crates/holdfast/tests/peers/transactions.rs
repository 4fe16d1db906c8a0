//! MULTI, EXEC and WATCH, compared with `redis-server` command by command.

use testkit::{Program, Server, wait_until};

/// Lines of `client request`, where a client is a letter, as `redis-server` answers them.
const SAME: &[&str] = &[
    // Queued, run, and in order.
    "a MULTI; a SET k 1; a INCR k; a GET k; b GET k; a EXEC; b GET k",
    "a MULTI; a EXEC; a EXEC; a DISCARD; a UNWATCH; a EXEC x; a MULTI x; a DISCARD x",
    "a MULTI; a MULTI; a SET k 2; a EXEC; a GET k",
    "a MULTI; a WATCH k; a SET k 3; a EXEC; a GET k",
    "a MULTI; a SET k 9; a DISCARD; a GET k; a EXEC",
    // Errors at queueing abort the transaction; errors at execution do not.
    "a MULTI; a NOSUCH; a SET k 4; a EXEC; a GET k",
    "a MULTI; a SET k; a EXEC; a GET k",
    "a MULTI; a CONFIG NOSUCH; a EXEC; a EXEC",
    "a MULTI; a EXEC x; a EXEC",
    "a MULTI; a SET k word; a INCR k; a SET k 5; a EXEC; a GET k",
    "a MULTI; a NOSUCH; a DISCARD; a MULTI; a PING; a EXEC",
    "a MULTI; a SAVE; a EXEC",
    "a MULTI; a SHUTDOWN NOSAVE; a EXEC",
    "a MULTI; a PSYNC ? -1; a EXEC",
    "a MULTI; a SELECT 3; a SET k three; a SELECT 0; a EXEC; a GET k; a SELECT 3; a GET k; \
     a SELECT 0",
    "a MULTI; a SELECT 99; a PING; a EXEC",
    "a MULTI; a WAIT 3 0; a PING; a EXEC",
    "a MULTI; a CLIENT SETNAME me; a CLIENT GETNAME; a EXEC; a CLIENT GETNAME",
    "a MULTI; a AUTH x; a ECHO y; a UNWATCH; a EXEC",
    "a MULTI; a SET k 6; a RESET; a EXEC; a GET k",
    "a MULTI; a HELLO 3; a GET none; a EXEC; a GET none; a HELLO 2",
    "a HELLO 3; a WATCH k; b SET k 7; a MULTI; a GET k; a EXEC; a MULTI; a GET none; a EXEC; \
     a RESET",
    "a MULTI; a CONFIG SET nosuch 1; a CONFIG GET port; a EXEC",
    // WATCH.
    "a WATCH k; b SET k 8; a MULTI; a GET k; a EXEC; a MULTI; a GET k; a EXEC",
    "a WATCH k; a SET k 9; a MULTI; a GET k; a EXEC",
    "a WATCH k; b GET k; b SET other 1; a MULTI; a GET k; a EXEC",
    "a WATCH none; b DEL none; b EXISTS none; b SET none 1; a MULTI; a EXEC; b DEL none",
    "a WATCH none; b DEL none; a MULTI; a EXEC",
    "a WATCH k; b DEL k; a MULTI; a EXEC; b SET k 1",
    "a WATCH k; b SET k 1; a UNWATCH; a MULTI; a EXEC",
    "a WATCH k; b SET k 1; a MULTI; a DISCARD; a MULTI; a EXEC",
    "a WATCH k; b SETNX k 2; b GETSET other 1; b APPEND other x; a MULTI; a EXEC",
    "a WATCH k k k; b EXPIRE k 100; a MULTI; a EXEC",
    "a WATCH k; b PERSIST k; a MULTI; a EXEC",
    "a WATCH k; b PERSIST k; a MULTI; a EXEC",
    "a WATCH k; b TOUCH k; b OBJECT ENCODING k; b TTL k; a MULTI; a EXEC",
    "a WATCH k; b RENAME k n; a MULTI; a EXEC; a WATCH k; b RENAME n k; a MULTI; a EXEC",
    "a WATCH k; b COPY other k REPLACE; a MULTI; a EXEC",
    "a WATCH k; b SETRANGE k 0 z; a MULTI; a EXEC; a WATCH k; b INCR k; a MULTI; a EXEC",
    "a SET n 1; a WATCH n; b INCR n; a MULTI; a EXEC; a WATCH n; b APPEND n 2; a MULTI; a EXEC",
    "a WATCH n; b GETDEL n; a MULTI; a EXEC; a WATCH n; b GETDEL n; a MULTI; a EXEC",
    "b SELECT 1; a WATCH k; b SET k 1; a MULTI; a EXEC; b SELECT 0",
    "b SELECT 1; a WATCH k; b SET k 1; b MOVE k 0; a MULTI; a EXEC; b SELECT 0",
    "a WATCH k; a SELECT 1; a WATCH k; b SELECT 1; b SET k 2; b SELECT 0; a SELECT 0; a MULTI; \
     a EXEC",
    "a WATCH k; b FLUSHDB; a MULTI; a EXEC; a WATCH k; b FLUSHDB; a MULTI; a EXEC; b SET k 1",
    "a WATCH k; b FLUSHALL; a MULTI; a EXEC; a WATCH k; b FLUSHALL; a MULTI; a EXEC; b SET k 1",
    "a WATCH k; b SWAPDB 0 1; a MULTI; a EXEC; b SWAPDB 0 1; b EXISTS k",
    "a WATCH none; b SWAPDB 0 1; a MULTI; a EXEC; b SWAPDB 0 1",
    "a WATCH k; b SWAPDB 2 3; a MULTI; a EXEC",
    "b SELECT 1; b SET only 1; b SELECT 0; a WATCH only; b SWAPDB 0 1; a MULTI; a EXEC; \
     b SWAPDB 0 1",
    "a WATCH k; a RESET; b SET k 1; a MULTI; a EXEC",
    "a WATCH k; a MULTI; b SET k 1; a NOSUCH; a EXEC",
    "a WATCH k; b SET k 1; a MULTI; a EXEC x; a MULTI; a EXEC",
    "a WATCH; a UNWATCH x; a WATCH k; a MULTI; a UNWATCH; b SET k 2; a EXEC",
    // It expires between WATCH and EXEC.
    "a SET e 1 PX 1500; a WATCH e; b AWAIT e; a MULTI; a EXEC; a WATCH e; b EXISTS e; a MULTI; \
     a EXEC",
];

fn play(server: &Server, script: &str) -> Vec<String> {
    let mut clients = [server.client(), server.client()];
    let step = |step: &str| {
        let step = step.trim();
        let client = &mut clients[usize::from(step.starts_with('b'))];
        let words = step[1..].trim();
        match words.strip_prefix("AWAIT ") {
            Some(key) => {
                wait_until("it expires", || client.integer(&format!("EXISTS {key}")) == 0);
                String::new()
            }
            None => client.line(words),
        }
    };
    script.split(';').map(step).collect()
}

#[test]
fn transactions_match_redis() {
    let [ours, theirs] = [Program::Holdfast, Program::Redis].map(Program::start);
    // The port is in an answer that is compared.
    let same = |text: &str, port: u16| text.replace(&port.to_string(), "PORT");
    for script in SAME {
        let answers = |server: &Server| {
            let lines = play(server, script);
            lines.iter().map(|line| same(line, server.port)).collect::<Vec<_>>()
        };
        let expected: Vec<String> = answers(&theirs).iter().map(|line| as_in_7_2(line)).collect();
        let got: Vec<String> = answers(&ours).iter().map(|line| as_in_7_2(line)).collect();
        assert_eq!(got, expected, "{script}");
    }
}

/// Commands on collections that change them, or nearly do.
const ON_COLLECTIONS: &str = "LREM l 0 no; LREM l 1 no; LREM l -1 no; LREM l 1 b; LTRIM l 0 -1; \
     LTRIM l 0 -2; LSET l 0 a; LINSERT l BEFORE no x; LPOP l 0; LPOP l; LMOVE l l LEFT LEFT; \
     SREM s no; SREM s b; SADD s b; SADD s x; SMOVE s t no; SMOVE s s b; SMOVE s t b; SPOP s 0; \
     HDEL h no; HDEL h b; HSET h b 2; HSET h b x; HSETNX h b x; HINCRBY h b 0; \
     ZREM z no; ZREM z b; ZADD z 2 b; ZADD z 2.5 b; ZADD z NX 9 b; ZADD z XX 9 no; \
     ZADD z GT 1 b; ZINCRBY z 0 b; ZREMRANGEBYRANK z 7 9; ZREMRANGEBYSCORE z 7 9; \
     ZREMRANGEBYLEX z [x [y; ZREMRANGEBYRANK z 0 0; ZPOPMIN z 0; ZPOPMIN z; ZPOPMAX z 2";

#[test]
fn watch_detects_collection_changes_as_redis_does() {
    let servers = [Server::start(), Program::Redis.start()];
    let large = "b CONFIG SET list-max-listpack-size 1; b CONFIG SET hash-max-listpack-entries 0; \
                 b CONFIG SET zset-max-listpack-entries 0";
    for form in ["b PING", large] {
        for command in ON_COLLECTIONS.split(';') {
            let script = format!(
                "{form}; b FLUSHALL; b RPUSH l a b c; b SADD s a b c; b SADD t x; \
                 b HSET h a 1 b 2 c 3; b ZADD z 1 a 2 b 3 c; a WATCH l s h z; b {command}; \
                 a MULTI; a PING; a EXEC"
            );
            let [ours, theirs] = servers.each_ref().map(|server| play(server, &script));
            assert_eq!(ours, theirs, "{script}");
        }
    }
}

/// The HELLO reply contains versions and the client ID.
fn as_in_7_2(line: &str) -> String {
    if line.contains("proto") { String::from("hello") } else { line.to_owned() }
}
