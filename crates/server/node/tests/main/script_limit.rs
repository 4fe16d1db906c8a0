//! Scripts under `script-time-limit`: the clients that go on meanwhile, and what an undo leaves.

use crate::deployment::{Client, Deployment, ip, line, replies, request, say};
use machine::Span;

const STOPPED: &str = "-ERR Script stopped after 1000 ms, and its writes were undone. Split its \
    work into several calls, or raise script-time-limit";
/// Loops until another client sets the key `go` of database 9, without holding that key before.
const AWAIT_GO: &str =
    "repeat for i = 1, 2e5 do end until redis.call('info', 'keyspace'):find('db9:')";

/// A primary with an AOF, and its replica.
fn pair() -> Deployment {
    let mut d = Deployment::loaded(1, 2, |config| {
        config.clients.script_limit = 1000;
        config.aof.on = true;
        config.apply("appendfsync", &["always"]).expect("a valid policy");
    });
    d.attach(1, 0);
    d
}

fn eval(text: &str) -> Vec<u8> {
    request(&[b"EVAL", text.as_bytes(), b"0"])
}

/// A script that never ends after this text, and catches every error.
fn endless(text: &str) -> Vec<u8> {
    eval(&format!("{text} while true do pcall(function() while true do end end) end"))
}

/// Advances time while giving the servers few event-loop iterations: a script's time slice costs
/// real time, but almost no virtual time.
pub(crate) fn pass(d: &mut Deployment, millis: u64) {
    for _ in 0..millis / 10 {
        d.machines.iter().for_each(|machine| d.world.pause(*machine));
        d.world.run_for(Span::micros(9_990));
        d.machines.iter().for_each(|machine| d.world.resume(*machine));
        d.world.run_for(Span::micros(10));
    }
}

/// A new client, whose requests have had the time to be answered.
fn send(d: &mut Deployment, requests: &[Vec<u8>]) -> Client {
    let client = d.send(0, requests.concat());
    pass(d, 60);
    client
}

fn answers(d: &mut Deployment, lines: &[&str]) -> Vec<String> {
    replies(&send(d, &Vec::from_iter(lines.iter().map(|words| line(words)))))
}

/// The replica, and the primary after a restart from its AOF, have the primary's data.
fn assert_all_copies_agree(d: &mut Deployment) {
    d.assert_equal(1, 0);
    assert_eq!(d.count(0, "sync_full"), 1);
    let content = d.content(0);
    d.world.pause(d.machines[1]);
    d.shut_down(0, "SHUTDOWN NOSAVE NOW");
    d.start_again(0);
    d.wait(0, "loading", "0");
    assert_eq!(d.content(0), content);
}

#[test]
fn an_endless_script_is_stopped_again_and_again_and_leaves_no_write() {
    let mut d = pair();
    d.ask_all(0, &["MSET a 1 b 2 c 3", "PEXPIRE b 600000", "HSET h:1 0 x"]);
    let before = d.content(0);
    for writes in [
        "redis.call('incr', 'a') redis.call('del', 'b') redis.call('set', 'new', 1)",
        "redis.call('rename', 'a', 'b') redis.call('move', 'c', 1) redis.call('hset', 'h:1', 1, 2)",
        "redis.call('set', 'a', 5) redis.call('flushall') redis.call('set', 'b', 6)",
        "redis.call('swapdb', 0, 1) redis.call('set', 'a', 7) redis.call('select', 2)",
        "for i = 1, 10000 do redis.call('set', i, i) end",
    ] {
        let script = send(&mut d, &[endless(writes), line("GET a")]);
        pass(&mut d, 1200);
        assert_eq!(replies(&script), [STOPPED, "1"], "{writes}");
        assert_eq!(d.content(0), before, "{writes}");
    }
    assert_eq!(d.count(0, "stopped_scripts"), 5);
    assert_all_copies_agree(&mut d);
}

#[test]
fn other_keys_are_served_and_come_before_the_script() {
    let mut d = pair();
    let text = format!(
        "redis.call('select', 1) redis.call('incr', 'written') redis.call('get', 'read') {AWAIT_GO}
         redis.call('select', 0) return redis.call('incr', 'later')"
    );
    let script = send(&mut d, &[eval(&text)]);
    let waiting = ["GET written", "SET read 1", "MGET other written", "DBSIZE", "EVAL return(1) 0"]
        .map(|words| send(&mut d, &[line("SELECT 1"), line(words)]));
    let lines = ["INCR later", "MULTI", "INCR later", "GET other", "EXEC", "SELECT 2", "INCR x"];
    let expected = [":1", "OK", "QUEUED", "QUEUED", ":2 (null)", "OK", ":1"];
    assert_eq!(answers(&mut d, &lines), expected);
    assert!(waiting.iter().all(|client| replies(client) == ["OK"]));
    assert_eq!(answers(&mut d, &["SELECT 9", "SET go 1"]), ["OK", "OK"]);
    assert_eq!(replies(&script), [":3"]);
    assert_eq!(waiting.each_ref().map(replies).concat(), ["1", "OK", "(null) 1", ":2", ":1"]);
    assert_all_copies_agree(&mut d);
}

#[test]
fn an_undo_keeps_what_the_other_clients_have_written() {
    let mut d = pair();
    let script = send(&mut d, &[endless("redis.call('incr', 'a')")]);
    assert_eq!(answers(&mut d, &["INCR b"]), [":1"]);
    let waiting = send(&mut d, &[line("INCR a")]);
    pass(&mut d, 1200);
    assert_eq!([replies(&script), replies(&waiting)].concat(), [STOPPED, ":1"]);
    assert_eq!(d.ask(0, "MGET a b"), "1 1");
    assert_all_copies_agree(&mut d);
}

#[test]
fn no_reply_waits_for_the_fsync_of_a_write_that_is_not_in_the_aof() {
    let mut d = pair();
    let script = send(&mut d, &[endless("redis.call('mset', 'a', 1, 'b', 2)")]);
    assert_eq!(answers(&mut d, &["GET other"]), ["(null)"]);
    assert_eq!(answers(&mut d, &["SCRIPT KILL", "GET a"]), ["OK", "(null)"]);
    assert_eq!(replies(&script).len(), 1);
}

#[test]
fn a_script_that_reads_unnamed_keys_holds_all_of_them() {
    for command in ["'keys', '*'", "'dbsize'", "'scan', 0", "'sort', 'l', 'by', 'w*'", "'flushdb'"]
    {
        let mut d = pair();
        send(&mut d, &[endless(&format!("redis.call({command})"))]);
        let waiting = send(&mut d, &[line("SET w1 1")]);
        assert!(replies(&waiting).is_empty(), "{command}");
        pass(&mut d, 1200);
        assert_eq!(replies(&waiting), ["OK"], "{command}");
    }
}

#[test]
fn a_transaction_waits_if_it_has_queued_or_watched_a_key_of_the_script() {
    let mut d = pair();
    let watcher = send(&mut d, &[line("WATCH a"), line("MULTI"), line("INCR b")]);
    let text = format!("redis.call('get', 'a') {AWAIT_GO} redis.call('incr', 'a')");
    send(&mut d, &[eval(&text)]);
    say(&watcher, "EXEC");
    let writer = send(&mut d, &[line("MULTI"), line("INCR a"), line("EXEC")]);
    assert_eq!([replies(&watcher), replies(&writer)].concat().join(" "), "OK OK QUEUED OK QUEUED");
    answers(&mut d, &["SELECT 9", "SET go 1"]);
    assert_eq!([replies(&watcher), replies(&writer)].concat(), ["(null)", ":2"]);
}

#[test]
fn only_the_script_of_a_transaction_is_undone() {
    let mut d = pair();
    let script = endless("redis.call('incr', 'a') redis.call('select', 1) redis.call('incr', 'b')");
    let client =
        send(&mut d, &[line("MULTI"), line("INCR a"), script, line("INCR a"), line("EXEC")]);
    let reader = send(&mut d, &[line("GET a")]);
    pass(&mut d, 1200);
    assert_eq!(replies(&client)[4], format!(":1 {STOPPED} :2"));
    assert_eq!(replies(&reader), ["2"]);
    assert_all_copies_agree(&mut d);
}

#[test]
fn messages_of_a_script_are_sent_at_its_end_or_never() {
    let mut d = pair();
    d.ask(0, "CONFIG SET notify-keyspace-events K$");
    let subscribers = [0, 1].map(|server| d.sent(server, "PSUBSCRIBE news"));
    say(&subscribers[0], "SUBSCRIBE __keyspace@0__:a");
    let publishing = "redis.call('set', 'a', 1) local n = redis.call('publish', 'news', 'script')";
    send(&mut d, &[endless(publishing)]);
    for subscriber in &subscribers {
        subscriber.borrow_mut().replies.clear();
    }
    assert_eq!(answers(&mut d, &["PUBLISH news other"]), [":1"]);
    assert_eq!(subscribers.each_ref().map(replies), [["pmessage news news other"]; 2]);
    pass(&mut d, 1200);
    let script = send(&mut d, &[eval(&format!("{publishing} {AWAIT_GO} return n"))]);
    assert!(subscribers.iter().all(|subscriber| replies(subscriber).is_empty()));
    answers(&mut d, &["SELECT 9", "SET go 1"]);
    assert_eq!(replies(&script), [":1"]);
    let message = "pmessage news news script";
    assert_eq!(replies(&subscribers[0]), ["message __keyspace@0__:a set", message]);
    assert_eq!(replies(&subscribers[1]), [message]);
}

#[test]
fn a_blocked_client_gets_no_element_that_is_undone() {
    let mut d = pair();
    let [first, second, other] =
        ["held", "held", "free"].map(|key| d.sent(0, &format!("BLPOP {key} 0")));
    send(&mut d, &[endless("redis.call('rpush', 'held', 'undone')")]);
    answers(&mut d, &["RPUSH free job"]);
    assert_eq!(replies(&other), ["free job"]);
    pass(&mut d, 1200);
    let text = format!("redis.call('rpush', 'held', 'kept') {AWAIT_GO}");
    send(&mut d, &[eval(&text)]);
    assert!(replies(&first).is_empty());
    answers(&mut d, &["SELECT 9", "SET go 1"]);
    assert_eq!((replies(&first), replies(&second).len()), (vec!["held kept".into()], 0));
}

#[test]
fn an_expired_key_that_the_script_has_removed_expires_on_the_replica_too() {
    let mut d = Deployment::pair(1, |config| {
        config.clients.script_limit = 1000;
    });
    d.ask_all(0, &["DEBUG SET-ACTIVE-EXPIRE 0", "SET old 1 PX 10"]);
    d.world.run_for(Span::millis(50));
    send(&mut d, &[endless("redis.call('get', 'old')")]);
    pass(&mut d, 1200);
    d.ask(0, "DEBUG SET-ACTIVE-EXPIRE 1");
    d.assert_equal(1, 0);
    assert_eq!(d.ask(1, "DBSIZE"), ":0");
}

#[test]
fn a_script_or_function_that_has_written_can_be_killed() {
    let mut d = pair();
    d.ask(0, "CONFIG SET busy-reply-threshold 100");
    let library = "#!lua name=l\n redis.register_function('f', function()
        redis.call('incr', 'a') while true do end end)";
    d.ask_words(0, &[b"FUNCTION", b"LOAD", library.as_bytes()]);
    for (call, kill) in
        [(endless("redis.call('incr', 'a')"), "SCRIPT KILL"), (line("FCALL f 0"), "FUNCTION KILL")]
    {
        let script = send(&mut d, &[call]);
        pass(&mut d, 100);
        let seen = answers(&mut d, &["GET a", "GET b", "PING", kill]);
        assert!(seen[0].starts_with("-BUSY "), "{seen:?}");
        assert_eq!(seen[1..], ["(null)", "PONG", "OK"]);
        pass(&mut d, 60);
        let error = format!("-ERR Script killed by user with {kill}, and its writes were undone");
        assert_eq!((replies(&script), d.ask(0, "EXISTS a")), (vec![error], ":0".into()));
    }
}

#[test]
fn an_operator_can_find_and_remove_a_client_that_repeats_its_script() {
    let mut d = pair();
    d.ask(0, "CONFIG SET busy-reply-threshold 100");
    let script = endless("for i = 1, 10000 do redis.call('set', i, i) end");
    send(&mut d, &[line("CLIENT SETNAME runaway"), script.clone(), script.clone(), script]);
    pass(&mut d, 100);
    assert!(answers(&mut d, &["CLIENT LIST"])[0].contains("name=runaway"));
    let operator = send(&mut d, &[line("SCRIPT KILL"), line("ACL SETUSER default -eval")]);
    pass(&mut d, 100);
    assert_eq!(replies(&operator), ["OK", "OK"]);
    assert_eq!(d.count(0, "stopped_scripts"), 1);
}

#[test]
fn a_script_is_undone_after_its_client_has_left_and_during_a_rewrite() {
    let mut d = pair();
    d.ask_all(0, &["MSET a 1 b 2", "CONFIG SET rdb-key-save-delay 200000", "BGREWRITEAOF"]);
    let script = send(&mut d, &[endless("redis.call('incr', 'a') redis.call('flushall')")]);
    script.borrow_mut().disconnect = true;
    pass(&mut d, 1200);
    d.wait(0, "aof_rewrite_in_progress", "0");
    assert_eq!([d.info(0, "aof_last_bgrewrite_status"), d.ask(0, "MGET a b")], ["ok", "1 2"]);
    assert_all_copies_agree(&mut d);
}

#[test]
fn a_full_sync_begins_between_two_scripts_and_has_no_write_of_either() {
    let mut d = Deployment::with(1, 2, |config| config.clients.script_limit = 1000);
    d.ask(0, "SET a 1");
    let script = endless("redis.call('incr', 'a')");
    send(&mut d, &[script.clone(), script.clone()]);
    d.send(1, line(&format!("REPLICAOF {} 6379", ip(0))));
    pass(&mut d, 400);
    send(&mut d, &[script.clone(), script]);
    pass(&mut d, 2500);
    assert_eq!(d.logged(0, "Starting snapshot for SYNC"), 1);
    pass(&mut d, 2000);
    d.assert_equal(1, 0);
    assert_eq!((d.ask(1, "GET a"), d.count(0, "stopped_scripts")), ("1".into(), 4));
}

#[test]
fn a_cache_that_is_just_full_takes_writes_during_a_script() {
    let mut d = pair();
    d.ask_all(0, &["SETRANGE large 1000000 x", "CONFIG SET maxmemory-policy allkeys-lru"]);
    let limit = d.count(0, "used_memory_dataset") + 10_000;
    d.ask(0, &format!("CONFIG SET maxmemory {limit}"));
    send(&mut d, &[endless("")]);
    let writer = send(&mut d, &[line("SETRANGE a 30000 x"), line("SETRANGE b 90000 x")]);
    assert_eq!(replies(&writer), [":30001", ":90001"]);
    let writer = send(&mut d, &[line("SET c 1")]);
    assert!(replies(&writer).is_empty(), "the margin is used up");
    pass(&mut d, 1200);
    assert_eq!(replies(&writer), ["OK"]);
    assert!(d.count(0, "evicted_keys") > 0);
}

#[test]
fn a_full_cache_evicts_no_key_of_a_script() {
    let mut d = pair();
    d.ask(0, "CONFIG SET maxmemory 100000 maxmemory-policy allkeys-random");
    let text = format!("redis.call('setrange', 'large', 200000, 'x') {AWAIT_GO}");
    send(&mut d, &[eval(&text)]);
    let writer = send(&mut d, &[line("GET other"), line("SET other 1")]);
    assert_eq!(replies(&writer), ["(null)"]);
    pass(&mut d, 1200);
    assert_eq!(replies(&writer), ["OK"]);
    assert_eq!(d.count(0, "evicted_keys"), 0);
    assert_all_copies_agree(&mut d);
}

#[test]
fn a_script_is_stopped_before_it_exhausts_the_memory() {
    let mut d = Deployment::with(1, 1, |config| {
        config.clients.script_limit = 1000;
        config.set_usable_memory(64 << 20);
    });
    let fill = |count| format!("for i = 1, {count} do redis.pcall('setrange', i, 1e6, 'x') end");
    let error = d.ask_words(0, &[b"EVAL", fill(1000).as_bytes(), b"0"]);
    assert!(error.starts_with("-OOM Script stopped before it exhausted"), "{error}");
    assert_eq!(d.ask(0, "DBSIZE"), ":0");
    assert_eq!(d.ask_words(0, &[b"EVAL", fill(40).as_bytes(), b"0"]), "(null)");
    assert_eq!(d.ask(0, "DBSIZE"), ":40");
}

#[test]
fn a_script_that_cannot_yield_is_stopped_and_undone() {
    let stuck = "redis.call('set', 'a', 1)
        pcall(table.sort, {3, 2, 1}, function() while true do end end) return 'caught'";
    for (limit, cause) in [("5", "after 5 ms"), ("30000", "in a callback")] {
        let mut d = Deployment::new(1, 1);
        d.ask(0, &format!("CONFIG SET script-time-limit {limit}"));
        let error = d.ask_words(0, &[b"EVAL", stuck.as_bytes(), b"0"]);
        assert!(error.starts_with(&format!("-ERR Script stopped {cause}")), "{error}");
        assert_eq!(d.ask(0, "EXISTS a"), ":0");
    }
}

#[test]
fn a_script_on_a_replica_is_stopped_too() {
    let mut d = pair();
    let script = d.send(1, endless("redis.call('get', 'a')"));
    pass(&mut d, 60);
    answers(&mut d, &["SET a 1"]);
    pass(&mut d, 1200);
    assert_eq!(replies(&script), [STOPPED]);
    assert_all_copies_agree(&mut d);
}
