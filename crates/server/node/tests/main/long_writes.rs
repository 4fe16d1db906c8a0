//! Writes of many elements, which are computed on another thread and installed in one step.

use crate::deployment::{Client, Deployment, line, replies, request, say};
use machine::Span;

/// Enough elements for a long write.
const LEN: usize = 51_000;

/// Runs a line of Lua for each number `i` of [`LEN`].
fn fill(d: &mut Deployment, body: &str) {
    let script = format!("for i = 1, {LEN} do {body} end");
    assert_eq!(d.ask_words(0, &[b"EVAL", script.as_bytes(), b"0"]), "(null)");
}

/// A server with the set `s` of [`LEN`] members.
fn with_set() -> Deployment {
    let mut d = Deployment::new(1, 1);
    fill(&mut d, "redis.call('sadd', 's', i)");
    d
}

/// A replica set whose primary, server 0, has the list `l`.
fn replica_set() -> Deployment {
    let mut d = Deployment::replica_set();
    fill(&mut d, "redis.call('rpush', 'l', -i)");
    d
}

/// Lets server 0 receive the requests of several clients in one iteration, in this order. Returns
/// the replies of each client. Requests are separated by `; `.
fn at_once<const N: usize>(d: &mut Deployment, inputs: [&str; N]) -> [Vec<String>; N] {
    let clients = [(); N].map(|()| d.client(0));
    d.world.run_for(Span::millis(100));
    send_at_once(d, &clients, inputs);
    d.world.run_for(Span::secs(1));
    clients.map(|client| replies(&client))
}

fn send_at_once<const N: usize>(d: &mut Deployment, clients: &[Client; N], inputs: [&str; N]) {
    d.world.pause(d.machines[0]);
    for (client, input) in clients.iter().zip(inputs) {
        client.borrow_mut().outgoing.push_back(input.split("; ").flat_map(line).collect());
        d.world.run_for(Span::millis(10));
    }
    d.world.resume(d.machines[0]);
}

/// Runs a command at once, in a transaction that has more than data commands.
fn ask_inline(d: &mut Deployment, command: &str) -> String {
    let reply = d.ask_all(0, &["MULTI", "PING", command, "EXEC"]);
    reply.strip_prefix("PONG ").unwrap().into()
}

#[test]
fn each_long_write_has_the_effects_that_it_has_when_it_runs_at_once() {
    let mut d = Deployment::new(1, 1);
    fill(&mut d, "redis.call('sadd', 's', i) redis.call('rpush', 'l', -i)");
    fill(&mut d, "redis.call('geoadd', 'z', i / 1e5, 0, i)");
    d.ask_all(0, &["SADD t 1 2 x", "SETBIT b 60000000 1", "CONFIG SET notify-keyspace-events KA"]);
    let listener = d.sent(0, "SUBSCRIBE __keyspace@0__:d");
    let commands = "t SUNIONSTORE d s d; t SINTERSTORE d s s; l SDIFFSTORE d s t; \
        t SDIFFSTORE d s s; t SUNIONSTORE d s l; \
        t ZUNIONSTORE d 2 z t; t ZINTERSTORE d 2 z s AGGREGATE MAX; \
        t ZDIFFSTORE d 2 z t; t ZRANGESTORE d z 1 -1; t SORT l DESC STORE d; t BITOP NOT d b; \
        t GEOSEARCHSTORE d z FROMLONLAT 0 0 BYRADIUS 99 km; t GEORADIUS z 0 0 99 km STOREDIST d; \
        z ZREMRANGEBYRANK d 1 -2; z ZREMRANGEBYSCORE d -inf +inf; z ZPOPMAX d 50500; \
        z ZMPOP 2 none d MIN COUNT 50500; l RPOP d 50500; l LMPOP 1 d LEFT COUNT 99999; \
        l BLMPOP 0 2 none d RIGHT COUNT 50500; z BZMPOP 0 1 d MAX COUNT 99999";
    for (count, case) in (1..).zip(commands.split("; ")) {
        let (old, command) = case.split_once(' ').unwrap();
        let [inline, long] = [true, false].map(|is_inline| {
            let copy = format!("COPY {old} d REPLACE");
            d.ask_all(0, &[&copy, "PEXPIREAT d 9999999999999"]);
            d.world.run_for(Span::millis(10));
            replies(&listener);
            let reply = if is_inline { ask_inline(&mut d, command) } else { d.ask(0, command) };
            let state = ["DEBUG DIGEST-VALUE d", "PEXPIRETIME d", "OBJECT ENCODING d"];
            (reply, state.map(|query| d.ask(0, query)), replies(&listener))
        });
        assert!(inline == long, "{command}: {:?} {:?}", (&inline.1, &inline.2), (&long.1, &long.2));
        assert_eq!(d.count(0, "long_writes"), count, "{command}");
    }
}

#[test]
fn a_search_of_a_very_long_list_is_long_unless_it_ends_soon() {
    let mut d = Deployment::new(1, 1);
    let part = format!("RPUSH l{}", " x".repeat(100_000));
    d.ask_all(0, &[&part[..]; 8]);
    d.ask_all(0, &["LPUSH l first", "RPUSH l twice twice last"]);
    let cases = [
        ("LINSERT l AFTER first second", ":800005", 0),
        ("LREM l -1 last", ":1", 0),
        ("LINSERT l BEFORE twice new", ":800005", 1),
        ("LREM l 0 twice", ":2", 2),
        ("LREM l -2 new", ":1", 3),
    ];
    for (command, reply, count) in cases {
        assert_eq!(
            (&d.ask(0, command)[..], d.count(0, "long_writes")),
            (reply, count),
            "{command}"
        );
    }
    assert_eq!(d.ask_all(0, &["LREM l 0 x", "LRANGE l 0 -1"]), "first second");
}

#[test]
fn the_replicas_lose_the_same_members_in_a_long_pop() {
    let mut d = Deployment::replica_set();
    fill(&mut d, "redis.call('sadd', 's', i)");
    d.ask(0, "COPY s t");
    for (command, popped) in [("SPOP s 50500", 50_500), ("SPOP t 99999", LEN)] {
        assert_eq!(d.ask(0, command).split(' ').count(), popped);
        assert_eq!(d.digest(1), d.digest(0));
    }
    assert_eq!((d.ask(0, "SCARD s"), d.count(0, "long_writes")), (":500".into(), 2));
}

#[test]
fn a_transaction_stays_atomic_and_only_the_writers_of_its_long_read_wait() {
    let mut d = with_set();
    let [drain, writer, other] = at_once(
        &mut d,
        [
            "MULTI; INCR n; SMEMBERS s; DEL s; EXEC; GET n",
            "SADD s late; SCARD s",
            "INCR n; SCARD s",
        ],
    );
    let words = Vec::from_iter(drain[4].split(' '));
    assert_eq!((words[0], words.len(), words[LEN + 1]), (":2", LEN + 2, ":1"));
    assert_eq!(drain[5], "2");
    assert_eq!(writer, [":1", ":1"]);
    assert_eq!(other, [":1", &format!(":{LEN}")]);
    assert_eq!(d.count(0, "long_writes"), 1);
    assert!(d.info(0, "cmdstat_exec").starts_with("calls=1,"));
}

#[test]
fn a_transaction_fails_if_a_watched_key_changes_during_its_long_command() {
    let mut d = with_set();
    let [watcher, _] = at_once(&mut d, ["WATCH n; MULTI; SINTERSTORE d s s; EXEC", "INCR n"]);
    assert_eq!(watcher[3], "(null)");
    assert_eq!(d.ask(0, "EXISTS d"), ":0");
    assert_eq!(d.ask(0, "SADD s x"), ":1");
}

#[test]
fn a_long_command_sees_the_earlier_writes_of_its_transaction() {
    for (earlier, len) in [("SADD s x", LEN + 1), ("FLUSHDB", 0)] {
        let mut d = with_set();
        let reply = d.ask_all(0, &["MULTI", earlier, "SINTERSTORE d s s", "EXEC"]);
        assert!(reply.ends_with(&format!(" :{len}")), "{reply}");
    }
}

#[test]
fn a_transaction_shows_no_field_that_has_expired_while_its_read_was_waiting() {
    let mut d = Deployment::new(1, 1);
    fill(&mut d, "redis.call('hset', 'h', i, 'v')");
    d.ask_all(0, &["DEBUG SET-ACTIVE-EXPIRE 0", "HPEXPIRE h 300 FIELDS 1 1"]);
    let [reader, _] = at_once(&mut d, ["MULTI; HVALS h; EXEC", "CLIENT PAUSE 500"]);
    assert_eq!(reader[2].split(' ').count(), LEN - 1);
}

#[test]
fn the_replicas_compute_the_long_write_of_a_transaction_and_not_its_long_read() {
    let mut d = replica_set();
    let reply = d.ask_all(0, &["MULTI", "SORT l STORE d", "EXPIRE d 999", "LINDEX d 0", "EXEC"]);
    assert_eq!(reply, format!(":{LEN} :1 -{LEN}"));
    assert!(d.ask_all(0, &["MULTI", "LRANGE l 0 -1", "DEL l", "EXEC"]).ends_with(" -51000 :1"));
    for (server, count) in [2, 1, 1].into_iter().enumerate() {
        assert_eq!(d.count(server, "long_writes"), count);
        assert_eq!(d.digest(server), d.digest(0));
    }
}

#[test]
fn only_the_writers_of_its_keys_wait_and_they_follow_it() {
    let mut d = with_set();
    let answers = at_once(
        &mut d,
        [
            "SINTERSTORE d s s; SCARD d",
            "SADD s late; SISMEMBER d late",
            "MULTI; SCARD d; DEL d; EXEC",
            "EXISTS d; SET other 1; SCARD s",
        ],
    );
    assert_eq!(answers[0][0], format!(":{LEN}"));
    assert_eq!(answers[1], [":1", ":0"]);
    assert_eq!(answers[2][3], format!(":{LEN} :1"));
    assert_eq!(answers[3], [":0", "OK", &format!(":{LEN}")]);
    assert_eq!(d.count(0, "long_writes"), 1);
    assert!(d.info(0, "cmdstat_sinterstore").starts_with("calls=1,"));
}

#[test]
fn a_result_whose_input_has_changed_is_not_installed() {
    for (change, expected) in [("FLUSHALL", 0), ("EVAL redis.call('srem','s',1) 0", LEN - 1)] {
        let mut d = with_set();
        let [stored, _] = at_once(&mut d, ["SINTERSTORE d s s", change]);
        assert_eq!(stored, [format!(":{expected}")]);
        assert_eq!(d.count(0, "long_writes"), 0);
    }
}

#[test]
fn long_writes_follow_each_other_and_wake_a_blocked_client() {
    let mut d = with_set();
    let answers = at_once(&mut d, ["ZUNIONSTORE d 1 s", "BZPOPMIN d 0", "ZUNIONSTORE e 1 s"]);
    assert_eq!(answers, [[format!(":{LEN}")], ["d 1 1".into()], [format!(":{LEN}")]]);
    assert_eq!(d.count(0, "long_writes"), 2);
}

#[test]
fn its_reply_can_be_skipped_and_a_monitor_sees_it_once() {
    let mut d = with_set();
    let monitor = d.sent(0, "MONITOR");
    let [answers] = at_once(&mut d, ["CLIENT REPLY SKIP; SINTERSTORE d s s; EXISTS d"]);
    assert_eq!(answers, [":1"]);
    assert_eq!(replies(&monitor).iter().filter(|text| text.contains("SINTERSTORE")).count(), 1);
}

#[test]
fn the_rules_of_its_user_apply_on_the_other_thread() {
    let mut d = with_set();
    d.ask(0, "ACL SETUSER own on nopass ~s ~d +@all");
    d.ask(0, "AUTH own any");
    for command in ["SORT s GET #", "SORT s GET # STORE d"] {
        assert!(d.ask(0, command).starts_with("-ERR GET option of SORT denied"), "{command}");
    }
}

#[test]
fn a_demoted_primary_installs_nothing() {
    let mut d = with_set();
    let [stored, _] = at_once(&mut d, ["SINTERSTORE d s s", "REPLICAOF 10.9.9.9 6379"]);
    assert!(stored[0].starts_with("-READONLY"), "{stored:?}");
    assert_eq!(d.ask(0, "EXISTS d"), ":0");
}

#[test]
fn the_replicas_of_a_deployment_compute_it_before_they_have_to_apply_it() {
    let mut d = replica_set();
    d.ask_all(0, &["DEBUG SET-ACTIVE-EXPIRE 0", "SET d old PX 1"]);
    assert_eq!(d.ask(0, "SORT l STORE d"), format!(":{LEN}"));
    assert!(d.ask(0, "LMPOP 1 l RIGHT COUNT 50500").starts_with("l -51000 "));
    for server in 0..3 {
        assert_eq!(d.count(server, "long_writes"), 2);
        assert_eq!(d.digest(server), d.digest(0));
    }
}

#[test]
fn the_time_for_writing_a_huge_value_is_not_taken_for_a_stalled_disk() {
    for (len, is_stalled) in [(32 << 20, false), (1, true)] {
        let mut d = Deployment::replica_set();
        let client = d.sent(0, "PING");
        d.world.stall_disk(d.hosts[0], Span::millis(3000));
        client.borrow_mut().outgoing.push_back(request(&[b"SET", b"k", &vec![b'v'; len]]));
        d.world.run_for(Span::secs(5));
        assert_eq!(d.logged(0, "disk that does not respond") > 0, is_stalled, "{len} bytes");
        assert!(is_stalled || replies(&client) == ["PONG", "OK"]);
    }
}

#[test]
fn a_replica_that_is_silent_delays_it_only_for_a_while() {
    let mut d = replica_set();
    let client = d.sent(0, "PING");
    d.world.pause(d.machines[2]);
    say(&client, "SORT l STORE d");
    d.world.run_for(Span::millis(200));
    assert_eq!(d.count(0, "long_writes"), 0);
    d.world.run_for(Span::secs(5));
    assert_eq!(replies(&client), ["PONG", &format!(":{LEN}")]);
    d.world.resume(d.machines[2]);
    d.world.run_for(Span::secs(5));
    assert_eq!(d.digest(2), d.digest(0));
}

#[test]
fn a_promoted_replica_drops_the_result_that_its_primary_has_announced() {
    let mut d = replica_set();
    let client = d.sent(0, "PING");
    d.world.pause(d.machines[2]);
    say(&client, "SORT l STORE d");
    d.world.run_for(Span::millis(100));
    d.world.kill(d.machines[0]);
    d.world.resume(d.machines[2]);
    d.world.run_for(Span::secs(5));
    let primary = if d.info(1, "role") == "master" { 1 } else { 2 };
    assert_eq!(d.ask_all(primary, &["RPUSH l 1", "EXISTS d"]), ":0");
    assert_eq!(d.ask(primary, "SORT l STORE d"), format!(":{}", LEN + 1));
    assert_eq!(d.count(primary, "long_writes"), 1);
    assert_eq!(d.digest(1), d.digest(2));
}

#[test]
fn a_huge_value_reaches_the_replica_and_the_aof() {
    let mut d = Deployment::with_aof(1, 2);
    d.attach(1, 0);
    let value = Vec::from_iter((0..17 << 20).map(|index: usize| (index % 251) as u8));
    assert_eq!(d.ask_words(0, &[b"SET", b"a", &value, b"EX", b"999"]), "OK");
    assert_eq!(d.ask_words(0, &[b"RPUSH", b"b", b"first", &value, b"last"]), ":3");
    d.world.run_for(Span::secs(2));
    let digest = d.digest(0);
    assert_eq!(d.digest(1), digest);
    for server in [1, 0] {
        d.restart(server);
        d.wait(server, "loading", "0");
        assert_eq!(d.digest(server), digest);
    }
}

/// Suspends both replicas, sends a write of this many megabytes, and lets four seconds pass.
/// Returns new clients that have then sent a read, a read of that key, a write and a transaction.
fn clients_behind_silent_replicas(d: &mut Deployment, megabytes: usize) -> [Client; 4] {
    d.world.pause(d.machines[1]);
    d.world.pause(d.machines[2]);
    d.send(0, request(&[b"SET", b"huge", &vec![b'x'; (megabytes << 20) + 1]]));
    d.world.run_for(Span::secs(4));
    let inputs = ["GET other", "STRLEN huge", "INCR n", "MULTI; GET other; EXEC"];
    let clients = inputs.map(|input| d.send(0, input.split("; ").flat_map(line).collect()));
    d.world.run_for(Span::millis(100));
    clients
}

#[test]
fn clients_wait_while_the_replicas_apply_a_huge_write() {
    let mut d = Deployment::replica_set();
    let clients = clients_behind_silent_replicas(&mut d, 20);
    d.world.resume(d.machines[1]);
    d.world.resume(d.machines[2]);
    d.world.run_for(Span::secs(3));
    let last_replies = clients.map(|client| replies(&client).pop().unwrap());
    assert_eq!(last_replies, ["(null)", ":20971521", ":1", "(null)"]);
}

#[test]
fn they_get_errors_once_the_write_does_not_explain_the_silence() {
    for (megabytes, seconds) in [(0, 1), (20, 3)] {
        let mut d = Deployment::replica_set();
        let [reader, ..] = clients_behind_silent_replicas(&mut d, megabytes);
        d.world.run_for(Span::secs(seconds));
        assert!(replies(&reader).pop().is_some_and(|reply| reply.starts_with('-')), "{megabytes}");
    }
}

#[test]
fn a_replica_gets_many_deliveries_in_few_commands() {
    let mut d = Deployment::pair(1, |_| {});
    d.ask_words(0, &[b"EVAL", b"for i = 1, 2500 do redis.call('xadd', 'x', i, 'f', i) end", b"0"]);
    d.ask_all(0, &["XGROUP CREATE x g 0", "XREADGROUP GROUP g first STREAMS x >"]);
    d.world.run_for(Span::millis(100));
    assert!(d.info(1, "cmdstat_xclaim").starts_with("calls=103,"));
    d.ask_all(0, &["XCLAIM x g other 0 700", "XDEL x 900 1500"]);
    d.ask_all(0, &["XAUTOCLAIM x g second 0 0 COUNT 2000", "XREADGROUP GROUP g first STREAMS x 0"]);
    d.world.run_for(Span::millis(100));
    // The consumers' times follow the pending entries, and are each server's own.
    let [primary, replica] = [0, 1].map(|server| {
        let state = d.ask(server, "XINFO STREAM x FULL COUNT 0");
        state.split_once(" consumers ").unwrap().0.to_owned()
    });
    assert!(primary == replica && primary.contains(" pel-count :2498 "));
}
