//! CLIENT PAUSE, KILL and NO-TOUCH, output buffer limits, and writable replicas.

use crate::deployment::{Deployment, line, request};
use machine::Span;

#[test]
fn client_pause_stops_the_replication_stream() {
    let mut d = Deployment::chain(41, 2);
    d.ask(0, "SET k 1");
    d.assert_equal(1, 0);
    d.ask(0, "SET short 1 PX 500");
    assert_eq!(d.ask(0, "CLIENT PAUSE 20000 WRITE"), "OK");
    let before = d.info(0, "master_repl_offset");
    let writer = d.send(0, line("INCR k"));
    // Long enough for replication PINGs to be due and for the key to expire.
    d.world.run_for(Span::secs(4));
    assert_eq!(d.ask(0, "GET short"), "(null)");
    assert_eq!(d.info(0, "master_repl_offset"), before);
    assert_eq!(d.ask(1, "GET k"), "1");
    assert!(writer.borrow().replies.is_empty());
    // The pause times out.
    d.world.run_for(Span::secs(17));
    assert_eq!(writer.borrow().replies.len(), 1);
    assert_eq!(d.ask(0, "GET k"), "2");
    d.assert_equal(1, 0);
    assert_eq!(d.info(0, "connected_slaves"), "1");
}

#[test]
fn a_client_killed_during_a_pause_does_not_write_after_it() {
    let mut d = Deployment::new(43, 1);
    assert_eq!(d.ask(0, "CLIENT PAUSE 20000 WRITE"), "OK");
    let writer = d.send(0, line("SET k 1"));
    d.world.run_for(Span::millis(50));
    d.ask_all(0, &["MULTI", "CLIENT KILL TYPE normal", "CLIENT UNPAUSE", "EXEC"]);
    d.world.run_for(Span::millis(50));
    assert!(writer.borrow().replies.is_empty());
    assert_eq!(d.ask(0, "EXISTS k"), ":0");
}

#[test]
fn a_replica_over_its_output_buffer_limit_is_disconnected() {
    let mut d = Deployment::pair(42, |config| {
        config.clients.output.replica.hard = 4 << 20;
        config.repl_timeout = 3600;
    });
    d.world.link(d.hosts[0], d.hosts[1]).bandwidth = Some(10 << 10);
    let value = "v".repeat(100_000);
    let mut writes = 0;
    while writes < 70 && d.logged(0, "for overcoming of output buffer limits") == 0 {
        d.ask(0, &format!("SET k{writes} {value}"));
        writes += 1;
    }
    // The socket takes 1 MiB. The write that then reaches the limit is the last.
    assert_eq!(writes, (5_usize << 20).div_ceil(value.len()));
}

#[test]
fn client_no_touch_leaves_the_idle_time_unchanged() {
    let mut d = Deployment::new(43, 1);
    let idle = |d: &mut Deployment| -> u64 {
        d.ask(0, "OBJECT IDLETIME k").trim_start_matches(':').parse().expect("seconds")
    };
    d.ask(0, "SET k 1");
    d.world.run_for(Span::secs(10));
    assert_eq!(d.ask(0, "CLIENT NO-TOUCH on"), "OK");
    assert_eq!(d.ask(0, "GET k"), "1");
    assert!(idle(&mut d) >= 10);
    assert_eq!(d.ask(0, "CLIENT NO-TOUCH off"), "OK");
    assert_eq!(d.ask(0, "GET k"), "1");
    assert_eq!(idle(&mut d), 0);
}

#[test]
fn a_writable_replica_expires_its_own_keys_and_no_others() {
    let mut d = Deployment::pair(44, |config| config.replica.read_only = false);
    d.ask(0, "SET theirs 1 PX 300");
    assert_eq!(d.ask(0, "WAIT 1 1000"), ":1");
    d.world.cut(d.hosts[0], d.hosts[1]);
    for n in 0..200 {
        assert_eq!(d.ask(1, &format!("SET own:{n} 1 PX 300")), "OK");
    }
    assert_eq!(d.ask(1, "SET stays 1 PX 300"), "OK");
    assert_eq!(d.ask(1, "PERSIST stays"), ":1");
    d.world.run_for(Span::secs(3));
    assert_eq!(d.ask(1, "DBSIZE"), ":2");
    assert_eq!(d.ask(1, "GET theirs"), "(null)");
    assert_eq!(d.ask(1, "GET stays"), "1");
}

#[test]
fn client_kill_closes_the_primary_link_by_type_or_address() {
    let mut d = Deployment::chain(45, 2);
    for (words, answer, downs) in [
        ("CLIENT KILL TYPE normal ADDR 10.0.0.1:6379", ":0", 0),
        ("CLIENT KILL 10.0.0.1:6379", "OK", 1),
        ("CLIENT KILL ADDR 10.0.0.1:6379", ":1", 2),
        ("CLIENT KILL TYPE master", ":1", 3),
        ("CLIENT KILL TYPE master ID 1", ":0", 3),
    ] {
        assert_eq!(d.ask(1, words), answer, "{words}");
        d.wait(1, "master_link_status", "up");
        assert_eq!(d.count(0, "sync_partial_ok"), downs, "{words}");
    }
    assert_eq!(d.count(0, "sync_full"), 1);
}

#[test]
fn a_paused_replica_with_a_full_buffer_stays_connected() {
    let mut d = Deployment::pair(46, |config| config.repl_backlog_size = 64 << 20);
    assert_eq!(d.ask(1, "CLIENT PAUSE 60000 WRITE"), "OK");
    let value = vec![b'v'; 1 << 20];
    for n in 0..24 {
        d.ask_words(0, &[b"SET", format!("k{n}").as_bytes(), &value]);
    }
    // Several times `repl-timeout`.
    d.world.run_for(Span::secs(20));
    assert_eq!(d.info(1, "master_link_status"), "up", "{}", d.tail());
    assert_eq!(d.ask(1, "DBSIZE"), ":0");
    assert_eq!(d.ask(1, "CLIENT UNPAUSE"), "OK");
    d.assert_equal(1, 0);
    assert_eq!(d.ask(1, "DBSIZE"), ":24");
    assert_eq!((d.count(0, "sync_full"), d.count(0, "sync_partial_ok")), (1, 0));
    assert_eq!(d.logged(1, "MASTER timeout"), 0);
}

#[test]
fn a_failed_oom_score_adj_rolls_back_config_set() {
    // Simulated processes have no oom_score_adj.
    let mut d = Deployment::new(47, 1);
    let set = "CONFIG SET maxmemory 7gb oom-score-adj-values 1\u{a0}2\u{a0}3 oom-score-adj yes";
    let words: Vec<String> = set.split(' ').map(|word| word.replace('\u{a0}', " ")).collect();
    let words: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
    let refusal = "ERR CONFIG SET failed (possibly related to argument 'oom-score-adj-values') - \
                   Failed to set current oom_score_adj. Check server logs.";
    let answer = d.try_ask(0, request(&words)).expect("an answer");
    assert_eq!(answer, wire::value::Value::Error(refusal.into()));
    assert_eq!(d.ask(0, "CONFIG GET maxmemory"), "maxmemory 0");
    assert_eq!(d.ask(0, "CONFIG GET oom-score-adj"), "oom-score-adj no");
    assert_eq!(d.logged(0, "Unable to read oom_score_adj: "), 1);
    assert_eq!(d.ask(0, "CONFIG SET maxmemory 7gb oom-score-adj no"), "OK");
}
