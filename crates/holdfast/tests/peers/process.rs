//! The server process: shutdown, signals and `oom-score-adj`.

use rustix::process::Signal;
use std::fs;
use testkit::client::assert_same_replies;
use testkit::{Program, Server, wait_until};

#[test]
fn shutdown_can_be_aborted_and_signals_use_their_configured_flags() {
    let mut server = Server::with(&["--save", "3600 1"]);
    let mut client = server.client();
    for key in 0..50 {
        assert_eq!(client.line(&format!("SET {key} x")), "+OK");
    }
    let real = Program::Redis.start();

    let invalid = ["SHUTDOWN ABORT", "SHUTDOWN SAVE NOSAVE", "SHUTDOWN ABORT NOW", "SHUTDOWN x"];
    assert_same_replies(&mut client, &mut real.client(), invalid);
    assert_eq!(client.line("CONFIG SET rdb-key-save-delay 1000000"), "+OK");
    let mut other = server.client();
    other.send(b"SHUTDOWN\r\n");
    client.wait_for_info("rdb_bgsave_in_progress", "1");
    assert_eq!(client.line("SHUTDOWN ABORT"), "+OK");
    assert_eq!(other.rest_or_reply(), "-ERR Errors trying to SHUTDOWN. Check logs.");
    assert_eq!(other.line("PING"), "+PONG");
    assert_eq!(client.line("SHUTDOWN ABORT"), "-ERR No shutdown in progress.");
    assert_eq!(client.call(&["CONFIG", "SET", "shutdown-on-sigterm", "nosave now"]), "+OK");
    server.process.signal(Signal::TERM);
    assert_eq!(server.process.wait().code(), Some(0));
    assert!(!server.dir.file("dump.rdb").exists());
}

#[test]
fn oom_score_adj_matches_redis() {
    let score = |server: &Server| server.proc("oom_score_adj");
    let before = fs::read_to_string("/proc/self/oom_score_adj").expect("our own score");
    let rule = ["--save", "", "--oom-score-adj", "yes", "--oom-score-adj-values", "7 200 800"];
    let servers = [Program::Holdfast, Program::Redis].map(|p| p.start_with(&rule));
    let [ours, theirs] = &servers;
    let set = |words: &str| {
        let [ours, theirs] = [ours, theirs].map(|server| server.client().line(words));
        assert_eq!(ours, theirs, "{words}");
    };
    // The OOM score is updated shortly after a role change.
    let is_as = |expected: &str, why: &str| {
        assert_eq!(score(theirs), expected, "{why}");
        wait_until(why, || score(ours) == expected);
    };
    let base: i64 = before.trim().parse().expect("a number");
    let relative = |add: i64| format!("{}\n", (base + add).min(1000));
    is_as(&relative(7), "a primary");
    set("CONFIG SET oom-score-adj relative");
    set("REPLICAOF 127.0.0.1 1");
    is_as(&relative(200), "a replica");
    set("REPLICAOF NO ONE");
    is_as(&relative(7), "a primary again");
    for (words, expected) in [
        ("CONFIG SET oom-score-adj absolute", String::from("7\n")),
        ("CONFIG SET oom-score-adj no", before.clone()),
        ("CONFIG SET maxmemory 0", before.clone()),
    ] {
        set(words);
        // The change is complete by the time the client gets its reply.
        assert_eq!(score(ours), score(theirs), "{words}");
        if base == 0 {
            assert_eq!(score(ours), expected, "{words}");
        }
    }
    for words in ["MULTI", "CONFIG SET oom-score-adj-values 1", "EXEC"] {
        set(words);
    }
    let mut client = ours.client();
    for words in ["MULTI", "CONFIG SET oom-score-adj yes", "EXEC"] {
        client.line(words);
    }
    wait_until("it has followed a transaction", || score(ours) == relative(7));
    set("CONFIG SET oom-score-adj-values 1 2");
    set("CONFIG SET oom-score-adj-values x");
}
