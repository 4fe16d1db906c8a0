//! Clients take turns: a pipeline delays no other client, and waits while its replies are read.

use crate::deployment::{Deployment, line, replies, say};
use machine::Span;

/// A reply of this size is copied, and not shared with its key.
const VALUE_BYTES: usize = 8000;
const MIB: u64 = 1 << 20;

/// A server that ends a client's turn after each request.
fn with_shortest_turns() -> Deployment {
    let mut d = Deployment::new(1, 1);
    d.world.set_time_slice(Span(0));
    d.ask_words(0, &[b"SET", b"k", &[b'v'; VALUE_BYTES]]);
    d
}

/// The memory that the replies to all clients take.
fn unread_bytes(d: &mut Deployment) -> u64 {
    let list = d.ask(0, "CLIENT LIST");
    let sizes = list.split(' ').filter_map(|field| field.strip_prefix("omem="));
    sizes.map(|size| size.parse::<u64>().unwrap()).sum()
}

#[test]
fn a_request_runs_between_those_of_another_clients_pipeline() {
    let mut d = with_shortest_turns();
    let [pipeliner, other] = [(); 2].map(|()| d.sent(0, "PING"));
    d.world.pause(d.machines[0]);
    pipeliner.borrow_mut().outgoing.push_back(line("INCR n").repeat(100));
    d.world.run_for(Span::millis(10));
    say(&other, "GET n");
    d.world.run_for(Span::millis(10));
    d.world.resume(d.machines[0]);
    d.world.run_for(Span::secs(1));
    assert_eq!(replies(&other), ["PONG", "1"]);
    let counts = (1..=100).map(|count| format!(":{count}"));
    assert_eq!(replies(&pipeliner)[1..], Vec::from_iter(counts));
}

#[test]
fn a_transaction_and_a_script_run_in_one_turn() {
    let mut d = with_shortest_turns();
    d.chatter(0, || line("INCR n").repeat(500));
    d.world.run_for(Span::millis(50));
    d.ask_all(0, &["MULTI", "SET n 0", "INCR n", "INCR n"]);
    assert_eq!(d.ask(0, "EXEC"), "OK :1 :2");
    let script =
        b"redis.call('set', 'n', 0) redis.call('incr', 'n') return redis.call('incr', 'n')";
    assert_eq!(d.ask_words(0, &[b"EVAL", script, b"0"]), ":2");
}

#[test]
fn the_pipeline_of_a_client_that_has_disconnected_runs_to_its_end() {
    let mut d = with_shortest_turns();
    let client = d.sent(0, "CLIENT REPLY OFF");
    d.world.pause(d.machines[0]);
    client.borrow_mut().outgoing.push_back(line("INCR n").repeat(100));
    d.world.run_for(Span::millis(10));
    client.borrow_mut().disconnect = true;
    d.world.run_for(Span::millis(10));
    d.world.resume(d.machines[0]);
    d.world.run_for(Span::secs(1));
    assert_eq!(d.ask(0, "GET n"), "100");
}

#[test]
fn a_pipeline_runs_only_as_fast_as_its_client_reads() {
    let mut d = with_shortest_turns();
    assert_eq!(d.ask(0, "CONFIG SET maxmemory-clients 20mb"), "OK");
    d.limit_client_bandwidth(0, 100 * MIB);
    let client = d.send(0, line("GET k").repeat(8000));
    assert!(d.world.run_until(Span::secs(60), |_| client.borrow().replies.len() == 8000));
    assert_eq!(d.count(0, "evicted_clients"), 0);
}

#[test]
fn a_client_that_reads_only_after_its_whole_pipeline_is_served() {
    let mut d = with_shortest_turns();
    let process = d.world.next_address();
    let client = d.sent(0, "PING");
    d.world.pause(d.machines[0]);
    client
        .borrow_mut()
        .outgoing
        .push_back([line("GET k").repeat(4000), line("SET end 1")].concat());
    d.world.run_for(Span::millis(10));
    d.world.pause(process);
    d.world.resume(d.machines[0]);
    d.world.run_for(Span::millis(100));
    assert!((8 * MIB..9 * MIB).contains(&unread_bytes(&mut d)));
    d.world.run_for(Span::secs(1));
    assert_eq!(d.ask(0, "GET end"), "1");
    d.world.resume(process);
    assert!(d.world.run_until(Span::secs(60), |_| client.borrow().replies.len() == 4002));
}
