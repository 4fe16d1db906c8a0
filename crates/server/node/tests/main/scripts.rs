//! Slow scripts on complete servers, as other clients see them.

use crate::deployment::{Deployment, line, replies, request, show};
use machine::Span;

/// Runs for several event-loop iterations between its two writes.
const SLOW: &str = "redis.call('incr','a') for i=1,2e6 do end redis.call('incr','b') return 'done'";
const ENDLESS: &str = "while true do pcall(redis.call, 'get', 'a') end";

fn eval(text: &str) -> Vec<u8> {
    request(&[b"EVAL", text.as_bytes(), b"0"])
}

#[test]
fn a_slow_script_is_atomic() {
    let mut d = Deployment::chain(61, 2);
    let script = d.send(0, eval(SLOW));
    let both = d.send(0, line("MGET a b"));
    d.world.run_for(Span::secs(1));
    assert_eq!((replies(&script), replies(&both)), (vec!["done".into()], vec!["1 1".into()]));
    d.assert_equal(1, 0);
}

#[test]
fn the_commands_of_a_slow_script_are_counted_after_it_has_yielded_too() {
    let mut d = Deployment::new(1, 1);
    d.send(0, eval(SLOW));
    d.world.run_for(Span::secs(1));
    assert!(d.info(0, "cmdstat_incr").starts_with("calls=2,"));
}

#[test]
fn a_transaction_continues_after_a_slow_script() {
    let mut d = Deployment::chain(62, 2);
    let desk = d.send(0, line("MULTI"));
    let parts = [eval(SLOW), line("INCR b"), eval(SLOW), line("GET b"), line("EXEC")];
    desk.borrow_mut().outgoing.extend(parts);
    d.world.run_for(Span::secs(1));
    assert_eq!(replies(&desk), ["OK", "QUEUED", "QUEUED", "QUEUED", "QUEUED", "done :2 done 3"]);
    d.assert_equal(1, 0);
}

#[test]
fn a_script_ends_although_its_client_is_gone() {
    let mut d = Deployment::chain(63, 2);
    d.send(0, eval(SLOW));
    d.ask(0, "PING");
    d.ask(0, "CLIENT KILL TYPE normal SKIPME yes");
    d.world.run_for(Span::secs(1));
    assert_eq!(d.ask(0, "MGET a b"), "1 1");
    d.assert_equal(1, 0);
}

#[test]
fn other_clients_get_busy_during_a_long_script() {
    let mut d = Deployment::with(64, 1, |config| config.clients.busy_after = 20);
    let script = d.send(0, eval(ENDLESS));
    let waits = d.send(0, line("GET a"));
    d.world.run_for(Span::millis(200));
    assert!(replies(&waits)[0].contains("BUSY Redis is busy running a script."));
    assert!(d.ask(0, "SHUTDOWN").contains("BUSY"));
    assert_eq!(d.ask(0, "SCRIPT KILL"), "OK");
    d.world.run_for(Span::millis(200));
    assert!(replies(&script)[0].contains("Script killed by user"));
    assert_eq!(d.ask(0, "SET a 1"), "OK");
    assert_eq!(d.logged(0, "Slow script detected"), 1);
}

#[test]
fn a_slow_script_serves_blocked_clients() {
    let mut d = Deployment::new(65, 1);
    let waits = d.send(0, line("BLPOP l 0"));
    d.world.run_for(Span::millis(50));
    let script = d.send(0, eval("redis.call('rpush','l','x') for i=1,2e6 do end return 1"));
    d.world.run_for(Span::secs(1));
    assert_eq!((replies(&script), replies(&waits)), (vec![":1".into()], vec!["l x".into()]));
}

#[test]
fn a_new_script_runs_when_the_script_cache_is_full() {
    let mut d = Deployment::new(66, 1);
    for round in 0..2 {
        for number in 0..500 {
            let reply = d.try_ask(0, eval(&format!("return {number}")));
            assert_eq!(reply.map(|value| show(&value)), Some(format!(":{number}")), "{round}");
        }
    }
    let reply = d.try_ask(0, eval("return 'new'"));
    assert_eq!(reply.map(|value| show(&value)).as_deref(), Some("new"));
}

#[test]
fn a_transaction_of_a_disconnected_client_leaves_no_subscription_or_tracking() {
    let mut d = Deployment::with(67, 1, |config| config.clients.busy_after = 20);
    let gone = d.send(0, line("HELLO 3"));
    let parts = [line("MULTI"), eval(ENDLESS), line("SUBSCRIBE news"), line("CLIENT TRACKING ON")];
    gone.borrow_mut().outgoing.extend(parts);
    gone.borrow_mut().outgoing.extend([line("INCR a"), line("EXEC")]);
    d.world.run_for(Span::millis(200));
    gone.borrow_mut().disconnect = true;
    d.world.run_for(Span::millis(20));
    // It has reconnected as a new client, which may reuse the closed connection's ID.
    assert_eq!(gone.borrow().connections, 2);
    assert_eq!(d.ask(0, "SCRIPT KILL"), "OK");
    d.world.run_for(Span::millis(200));
    assert_eq!(d.ask(0, "GET a"), "1");
    assert_eq!(d.ask(0, "PUBSUB NUMSUB news"), "news :0");
    assert_eq!(d.info(0, "tracking_clients"), "0");
}

#[test]
fn a_write_that_is_not_propagated_does_not_wait_for_the_aof() {
    let mut d = Deployment::with_aof(68, 1);
    let script = eval("redis.set_repl(redis.REPL_NONE) return redis.call('incr', 'a')");
    assert_eq!(d.try_ask(0, script).map(|value| show(&value)).as_deref(), Some(":1"));
}
