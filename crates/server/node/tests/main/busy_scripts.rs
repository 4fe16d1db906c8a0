//! Scripts that run for seconds: what continues concurrently, and what has to wait.

use crate::deployment::{Client, Deployment, line, replies, request};
use machine::Span;

/// A script in which `rest(n)` lasts for n seconds, or up to one less.
fn eval(text: &str) -> Vec<u8> {
    let text = format!(
        "local function clock()
           return tonumber(redis.call('info', 'server'):match('uptime_in_seconds:(%d+)'))
         end
         local function rest(seconds)
           local over = clock() + seconds
           repeat for i = 1, 2e5 do end until clock() >= over
         end
         {text}"
    );
    request(&[b"EVAL", text.as_bytes(), b"0"])
}

/// A new client, whose requests have reached a server.
fn sent(d: &mut Deployment, server: usize, requests: &[Vec<u8>]) -> Client {
    let client = d.send(server, requests.concat());
    pass(d, server, 400);
    client
}

/// Advances time while giving a server few event-loop iterations: a script's time slice costs real
/// time, but almost no virtual time.
fn pass(d: &mut Deployment, server: usize, millis: u64) {
    for _ in 0..millis / 100 {
        d.world.pause(d.machines[server]);
        d.world.run_for(Span::micros(99_990));
        d.world.resume(d.machines[server]);
        d.world.run_for(Span::micros(10));
    }
}

/// It lasts for longer than `repl-timeout`.
const LONG: &str = "redis.call('incr', 'a') rest(10) return redis.call('incr', 'b')";

/// The replica has all data, over the only link that it ever had.
fn assert_one_link(d: &mut Deployment) {
    d.assert_equal(1, 0);
    assert_eq!(d.logged(1, "Connecting to MASTER"), 1, "{}", d.tail());
}

#[test]
fn a_replica_stays_connected_to_a_busy_primary_and_sees_no_partial_script() {
    let mut d = Deployment::chain(1, 2);
    let script = sent(&mut d, 0, &[eval(LONG)]);
    pass(&mut d, 0, 8000);
    assert_eq!(d.info(1, "master_link_status"), "up");
    assert_eq!(d.ask(1, "MGET a b"), "(null) (null)");
    pass(&mut d, 0, 3000);
    assert_eq!(replies(&script), [":1"]);
    assert_one_link(&mut d);
}

#[test]
fn a_primary_stays_connected_to_a_busy_replica() {
    let mut d = Deployment::chain(2, 2);
    let script = sent(&mut d, 1, &[eval("rest(10) return redis.call('exists', 'a')")]);
    d.ask(0, "SET a 1");
    pass(&mut d, 1, 11_000);
    assert_eq!(replies(&script), [":0"]);
    assert_one_link(&mut d);
}

#[test]
fn a_full_sync_outlasts_a_script() {
    for setting in ["repl-diskless-sync yes", "repl-diskless-sync no", "repl-diskless-sync-delay 3"]
    {
        let mut d = Deployment::new(3, 2);
        for key in 0..100 {
            d.ask(0, &format!("SET {key} 1"));
        }
        d.ask(0, "MSET a 1 b 1");
        assert_eq!(d.ask(0, &format!("CONFIG SET rdb-key-save-delay 20000 {setting}")), "OK");
        d.follow(1, 0);
        d.wait(0, "connected_slaves", "1");
        sent(&mut d, 0, &[eval(LONG)]);
        pass(&mut d, 0, 11_000);
        assert_one_link(&mut d);
    }
}

/// Runs a transaction whose client leaves during its first script.
fn abandon(d: &mut Deployment, rest: Vec<u8>) {
    let client = sent(d, 0, &[line("MULTI"), eval("rest(2)"), rest, line("EXEC")]);
    client.borrow_mut().disconnect = true;
    pass(d, 0, 5000);
}

#[test]
fn every_script_of_an_abandoned_transaction_ends() {
    let mut d = Deployment::new(4, 1);
    abandon(&mut d, eval("rest(2) redis.call('incr', 'a')"));
    assert_eq!(d.ask(0, "GET a"), "1");
}

#[test]
fn the_replies_of_an_abandoned_transaction_are_discarded() {
    let mut d = Deployment::new(5, 1);
    d.try_ask(0, request(&[b"SET", b"large", &vec![b'x'; 1 << 20]]));
    abandon(&mut d, line("GET large"));
    assert_eq!(d.ask(0, "PING"), "PONG");
}

#[test]
fn a_script_error_in_a_transaction_is_counted_once() {
    let mut d = Deployment::new(6, 1);
    sent(&mut d, 0, &[line("MULTI"), eval("rest(2) error('no')"), line("EXEC")]);
    pass(&mut d, 0, 3000);
    assert_eq!(d.count(0, "total_error_replies"), 1);
}

#[test]
fn client_reply_off_and_skip_suppress_the_reply_of_a_slow_script() {
    for mode in ["CLIENT REPLY OFF", "CLIENT REPLY SKIP"] {
        let mut d = Deployment::new(7, 1);
        let client = sent(&mut d, 0, &[line(mode), eval("rest(2)"), line("CLIENT REPLY ON")]);
        pass(&mut d, 0, 3000);
        assert_eq!(replies(&client), ["OK"], "{mode}");
    }
}

#[test]
fn a_script_replies_only_after_its_writes_are_fsynced() {
    let mut d = Deployment::with_aof(8, 1);
    d.ask(0, "CONFIG SET appendfsync always");
    // The first request opens a batch in the event-loop iteration in which the script writes.
    let client = sent(&mut d, 0, &[line("SET b 1"), eval("redis.call('incr', 'a') rest(3)")]);
    pass(&mut d, 0, 1000);
    assert_eq!(replies(&client), ["OK"]);
    d.world.fail_disk(d.hosts[0], true);
    pass(&mut d, 0, 3000);
    assert!(replies(&client).is_empty());
}

#[test]
fn a_key_that_expires_in_a_script_also_expires_on_replicas() {
    let mut d = Deployment::pair(9, |_| {});
    d.ask(0, "DEBUG SET-ACTIVE-EXPIRE 0");
    d.ask_all(0, &["SADD old x", "SADD new y", "PEXPIRE old 10"]);
    sent(&mut d, 0, &[eval("rest(2) redis.call('sunionstore', 'all', 'old', 'new')")]);
    pass(&mut d, 0, 3000);
    assert_eq!([d.ask(0, "SMEMBERS all"), d.ask(1, "SMEMBERS all")], ["y", "y"]);
}

#[test]
fn a_message_reaches_replicas_after_the_writes_of_its_script() {
    let mut d = Deployment::chain(10, 2);
    let listener = sent(&mut d, 1, &[line("SUBSCRIBE news")]);
    sent(&mut d, 0, &[eval("redis.call('incr', 'a') redis.call('publish', 'news', 'a') rest(2)")]);
    assert_eq!(replies(&listener), ["subscribe news :1"]);
    pass(&mut d, 0, 3000);
    assert_eq!(replies(&listener), ["message news a"]);
}

#[test]
fn a_snapshot_replaces_no_data_under_a_script() {
    for load in ["disabled", "swapdb"] {
        let mut d = Deployment::with(11, 2, |config| config.repl.diskless_delay = 2);
        d.ask(0, "SET a new");
        d.ask(1, "SET a old");
        d.ask(1, &format!("CONFIG SET repl-diskless-load {load}"));
        d.follow(1, 0);
        let script = sent(&mut d, 1, &[eval("rest(10) return redis.call('get', 'a')")]);
        pass(&mut d, 1, 11_000);
        assert_eq!(replies(&script), ["old"], "{load}");
        assert_one_link(&mut d);
    }
}

#[test]
fn shutdown_save_includes_all_writes_of_a_running_script() {
    let mut d = Deployment::new(12, 1);
    sent(&mut d, 0, &[eval("redis.call('incr', 'a') rest(3) redis.call('incr', 'b')")]);
    sent(&mut d, 0, &[line("SHUTDOWN SAVE")]);
    pass(&mut d, 0, 5000);
    assert_eq!(d.world.exit_status(d.machines[0]), Some(0));
    d.restart(0);
    assert_eq!(d.ask(0, "MGET a b"), "1 1");
}

#[test]
fn a_busy_server_shuts_down_although_a_replica_lags() {
    let mut d = Deployment::pair(13, |config| config.process.shutdown_timeout = 1);
    d.ask(0, "WAIT 1 0");
    d.world.pause(d.machines[1]);
    d.ask(0, "SET a 1");
    sent(&mut d, 0, &[eval(LONG)]);
    sent(&mut d, 0, &[line("SHUTDOWN NOSAVE")]);
    pass(&mut d, 0, 2000);
    assert_eq!(d.world.exit_status(d.machines[0]), Some(0));
}

#[test]
fn a_sentinel_does_not_wait_for_a_script() {
    let mut d = Deployment::new(14, 1);
    sent(&mut d, 0, &[eval(LONG)]);
    let asked = ["CLIENT SETNAME sentinel-1-cmd", "INFO", "PUBLISH __sentinel__:hello hi", "PING"];
    let sentinel = sent(&mut d, 0, &asked.map(line));
    assert_eq!(replies(&sentinel).pop().as_deref(), Some("PONG"));
    assert!(replies(&sent(&mut d, 0, &[line("INFO")])).is_empty());
}

#[test]
fn a_blocked_client_is_served_after_the_script() {
    let mut d = Deployment::with(15, 1, |config| config.clients.busy_after = 20);
    let waits = sent(&mut d, 0, &[line("BLPOP l 0")]);
    sent(&mut d, 0, &[eval("redis.call('lpush', 'l', 1) rest(3) redis.call('lpush', 'l', 2)")]);
    sent(&mut d, 0, &[line("HELLO 2")]);
    pass(&mut d, 0, 3000);
    assert_eq!(replies(&waits), ["l 2"]);
}
