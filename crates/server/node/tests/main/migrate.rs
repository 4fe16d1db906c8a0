//! MIGRATE between Holdfast servers: concurrent commands, errors, and where the keys end up.

use crate::deployment::{Deployment, ip, replies, say};
use machine::Span;

/// Builds a `MIGRATE` command with server 1 as the target.
fn migrate(rest: &str) -> String {
    format!("MIGRATE {} 6379 {rest}", ip(1))
}

#[test]
fn keys_arrive_with_their_ttl_and_are_deleted_from_the_source_and_its_replicas() {
    let mut d = Deployment::new(1, 3);
    d.attach(2, 0);
    d.ask(0, "MSET a 1 b 2 c 3 d 4");
    d.ask(0, "PEXPIREAT b 99999999999999");
    let at = d.ask(0, "PEXPIRETIME b");
    assert_eq!(d.ask(0, &migrate("nothing 0 1000")), "NOKEY");
    assert_eq!(d.ask(0, &migrate("a 0 1000 COPY")), "OK");
    let busy = "-ERR Target instance replied with error: BUSYKEY Target key name already exists.";
    assert_eq!(d.ask(0, &migrate("a 0 1000")), busy);
    assert_eq!(d.ask(0, "GET a"), "1");
    let words = ["MIGRATE", "10.0.0.2", "6379", "", "3", "1000", "REPLACE", "KEYS", "a", "b", "x"];
    assert_eq!(d.ask_words(0, &words.map(str::as_bytes)), "OK");
    assert_eq!(d.ask(0, "MGET a b c"), "(null) (null) 3");
    assert_eq!(d.info(0, "migrate_cached_sockets"), "1");
    d.ask(1, "SELECT 3");
    assert_eq!(d.ask(1, "MGET a b"), "1 2");
    let there: i64 = d.ask(1, "PEXPIRETIME b")[1..].parse().expect("a number");
    let here: i64 = at[1..].parse().expect("a number");
    assert!((there - here).abs() < 1000, "{there} {here}");
    d.assert_equal(2, 0);
    // The connection is kept for ten seconds.
    d.world.run_for(Span::secs(12));
    assert_eq!(d.info(0, "migrate_cached_sockets"), "0");
    let refused = "-ERR Target instance replied with error: ERR DB index is out of range";
    assert_eq!(d.ask(0, &migrate("c 99 1000")), refused);
    // The target has stored the key despite the error, as in Redis.
    assert_eq!(d.ask(0, &migrate("c 0 1000 REPLACE")), "OK", "the database is selected anew");
    // Large enough to be sent in several portions.
    d.ask(0, "SETRANGE big 3000000 end");
    d.ask(0, "SETRANGE big2 3000000 end");
    let words = ["MIGRATE", "10.0.0.2", "6379", "", "0", "9000", "KEYS", "big", "big2", "d"];
    assert_eq!(d.ask_words(0, &words.map(str::as_bytes)), "OK");
    assert_eq!(d.ask(0, "DBSIZE"), ":0");
    d.ask(1, "SELECT 0");
    assert_eq!(d.ask(1, "STRLEN big2"), ":3000003");
    assert_eq!(d.ask(1, "GETRANGE big -4 -1").as_bytes(), b"\0end");
}

#[test]
fn a_target_with_a_password_requires_auth() {
    let mut d = Deployment::new(7, 2);
    d.ask(0, "MSET a 1 b 2 c 3");
    d.ask(1, "CONFIG SET requirepass secret");
    let refusals = [
        ("", "NOAUTH Authentication required."),
        (" AUTH secre", "WRONGPASS invalid username-password pair or user is disabled."),
        (" AUTH2 joe secret", "WRONGPASS invalid username-password pair or user is disabled."),
    ];
    for (words, why) in refusals {
        let refused = format!("-ERR Target instance replied with error: {why}");
        assert_eq!(d.ask(0, &migrate(&format!("a 0 1000{words}"))), refused);
    }
    assert_eq!((d.ask(0, "GET a"), d.ask(1, "DBSIZE")), ("1".into(), ":0".into()));
    assert_eq!(d.ask(0, &migrate("a 0 1000 AUTH secret")), "OK");
    assert_eq!(d.ask(0, &migrate("b 0 1000 AUTH2 default secret")), "OK");
    assert_eq!((d.ask(0, "DBSIZE"), d.ask(1, "MGET a b c")), (":1".into(), "1 2 (null)".into()));
}

#[test]
fn only_writes_to_a_migrating_key_are_blocked() {
    let mut d = Deployment::new(2, 2);
    d.ask(0, "MSET a 1 b 2 c 3");
    d.world.pause(d.machines[1]);
    let mover = d.sent(0, &migrate("a 0 5000"));
    let waiting = ["INCR a", "DEL b a", "FLUSHALL", "RENAME b a"].map(|words| d.sent(0, words));
    let again = d.sent(0, &migrate("a 0 5000"));
    let transaction = d.sent(0, "MULTI");
    say(&transaction, "SET a 5");
    say(&transaction, "EXEC");
    d.world.run_for(Span::millis(100));
    assert_eq!(replies(&transaction), ["OK", "QUEUED"]);
    for client in waiting.iter().chain([&again, &mover]) {
        assert!(replies(client).is_empty());
    }
    for (words, reply) in [("GET a", "1"), ("INCR c", ":4"), ("SET d 1", "OK"), ("PING", "PONG")] {
        assert_eq!(d.ask(0, words), reply);
    }
    assert_eq!(d.info(0, "blocked_clients"), "7");
    // As in Redis, the command of a client that leaves runs. That of a killed client does not.
    waiting[0].borrow_mut().disconnect = true;
    let clients = d.ask(0, "CLIENT LIST");
    let flusher = clients.lines().find(|client| client.contains("cmd=flushall")).unwrap();
    let id = flusher.split([' ', '=']).nth(1).unwrap();
    assert_eq!(d.ask(0, &format!("CLIENT KILL ID {id}")), ":1");
    d.world.run_for(Span::millis(100));
    d.world.resume(d.machines[1]);
    d.world.run_for(Span::millis(500));
    assert_eq!(replies(&mover), ["OK"]);
    // They ran in the order in which they came, as if they had come just now.
    assert_eq!(d.ask(1, "GET a"), "1");
    assert_eq!(replies(&waiting[1]), [":2"]);
    assert_eq!(replies(&waiting[3]), ["-ERR no such key"]);
    assert_eq!(replies(&again), ["NOKEY"]);
    assert_eq!(replies(&transaction).len(), 1);
    assert_eq!(d.ask(0, "MGET a b c d"), "5 (null) 4 1");
    assert_eq!(d.info(0, "blocked_clients"), "0");
}

#[test]
fn migrate_copy_blocks_no_writes() {
    let mut d = Deployment::new(3, 2);
    d.ask(0, "SET a 1");
    d.world.pause(d.machines[1]);
    let mover = d.sent(0, &migrate("a 0 5000 COPY"));
    assert_eq!(d.ask(0, "INCR a"), ":2");
    d.world.resume(d.machines[1]);
    d.world.run_for(Span::millis(500));
    assert_eq!(replies(&mover), ["OK"]);
    assert_eq!((d.ask(0, "GET a"), d.ask(1, "GET a")), ("2".into(), "1".into()));
}

#[test]
fn a_target_that_does_not_answer_gets_nothing_more_and_the_keys_stay() {
    let mut d = Deployment::new(4, 2);
    d.ask(0, "MSET a 1 b 2");
    d.ask(0, &migrate("b 0 1000 COPY"));
    d.world.pause(d.machines[1]);
    let mover = d.sent(0, &migrate("a 0 700"));
    let writer = d.sent(0, "INCR a");
    d.world.run_for(Span::millis(400));
    assert!(replies(&mover).is_empty() && replies(&writer).is_empty());
    d.world.run_for(Span::millis(300));
    let lost = "-IOERR error or timeout reading to target instance";
    assert_eq!(replies(&mover), [lost]);
    assert_eq!(d.ask(0, "GET a"), "2");
    d.world.resume(d.machines[1]);
    // An unreachable target, and then one that refuses connections.
    d.world.cut(d.hosts[0], d.hosts[1]);
    let unreachable = "-IOERR error or timeout connecting to the client";
    assert_eq!(d.ask(0, &migrate("a 0 500")), unreachable);
    d.world.heal_all();
    d.world.kill(d.machines[1]);
    let refused = "-IOERR error or timeout writing to target instance";
    assert_eq!(d.ask(0, &migrate("a 0 500")), refused);
    assert_eq!(d.ask(0, "MULTI"), "OK");
    assert_eq!(d.ask(0, &migrate("a 0 500")), "QUEUED");
    let refused = "-ERR Command not allowed inside a transaction";
    assert_eq!(d.ask(0, "EXEC"), refused);
    assert_eq!(d.ask(0, "GET a"), "2");
}

/// The cached connection may close during the next MIGRATE, which then reconnects once.
#[test]
fn a_connection_that_ends_before_an_answer_is_replaced() {
    let mut d = Deployment::new(5, 2);
    d.ask(0, "MSET a 1 b 2");
    assert_eq!(d.ask(0, &migrate("a 0 1000")), "OK");
    d.world.pause(d.machines[1]);
    let mover = d.sent(0, &migrate("b 0 1000"));
    d.world.kill(d.machines[1]);
    d.world.restart(d.machines[1]);
    d.world.run_for(Span::millis(500));
    assert_eq!(replies(&mover), ["OK"]);
    d.ask(0, "SET b 3");
    d.world.pause(d.machines[1]);
    let mover = d.sent(0, &migrate("b 0 1000"));
    d.world.kill(d.machines[1]);
    d.world.run_for(Span::millis(500));
    assert_eq!(replies(&mover), ["-IOERR error or timeout writing to target instance"]);
    assert_eq!(d.ask(0, "GET b"), "3");
}

#[test]
fn keys_are_deleted_after_a_pause_and_kept_after_a_demotion() {
    let mut d = Deployment::new(6, 3);
    d.attach(2, 0);
    d.ask(0, "MSET a 1 b 2");
    let offset = |d: &mut Deployment| d.info(0, "master_repl_offset");
    d.world.pause(d.machines[1]);
    let mover = d.sent(0, &migrate("a 0 5000"));
    d.ask(0, "CLIENT PAUSE 1000 WRITE");
    let before = offset(&mut d);
    d.world.resume(d.machines[1]);
    d.world.run_for(Span::millis(500));
    assert!(replies(&mover).is_empty());
    assert_eq!((d.ask(0, "GET a"), offset(&mut d)), ("1".into(), before));
    d.world.run_for(Span::secs(1));
    assert_eq!(replies(&mover), ["OK"]);
    assert_eq!(d.ask(0, "GET a"), "(null)");
    d.world.pause(d.machines[1]);
    let mover = d.sent(0, &migrate("b 0 5000"));
    d.ask(2, "REPLICAOF NO ONE");
    d.attach(0, 2);
    d.world.resume(d.machines[1]);
    d.world.run_for(Span::millis(500));
    let reply = replies(&mover).remove(0);
    assert!(reply.starts_with("-UNBLOCKED "), "{reply}");
    assert_eq!(d.ask(0, "GET b"), "2");
    d.assert_equal(0, 2);
}

#[test]
fn a_script_waits_for_migrating_keys() {
    let mut d = Deployment::new(31, 2);
    d.ask(0, "SET a old");
    d.world.pause(d.machines[1]);
    d.sent(0, &migrate("a 0 5000"));
    let script = d.sent(0, "EVAL return(redis.call('set',KEYS[1],'new')) 1 a");
    d.world.resume(d.machines[1]);
    d.world.run_for(Span::millis(100));
    assert_eq!(replies(&script), ["OK"]);
    assert_eq!([d.ask(0, "GET a"), d.ask(1, "GET a")], ["new", "old"]);
}
