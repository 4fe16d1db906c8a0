//! Under load, writes leave for the replicas when the earlier ones are committed.

use super::{durable, replies, shard, volatile};
use crate::deployment::{Client, Deployment, line};
use machine::Span;

/// Far more than the other traffic of the primary, so that its sent bytes count the writes.
const VALUE_LEN: u64 = 10_000;

/// Has a client send writes, and returns the milliseconds until the primary has sent them on.
fn time_to_leave(d: &mut Deployment, client: &Client, writes: u64) -> u64 {
    let (host, start) = (d.hosts[0], d.world.time());
    let expected = d.world.sent(host) + writes * VALUE_LEN;
    let write = line(&format!("SET k {}", "x".repeat(VALUE_LEN as usize)));
    client.borrow_mut().outgoing.push_back(write.repeat(writes as usize));
    assert!(d.world.run_until(Span::secs(1), |world| world.sent(host) >= expected));
    Span(d.world.time() - start).as_millis()
}

/// How long a write takes to leave right after a pipeline, with this round trip to the replica.
fn delay(mut d: Deployment, pipeline: u64, round_trip: Span) -> u64 {
    let clients = [d.client(0), d.client(0)];
    for client in &clients {
        client.borrow_mut().poll_interval = Some(Span::micros(100));
    }
    d.world.link(d.clients, d.hosts[0]).latency = Span::micros(100).0;
    for (from, to) in [(0, 1), (1, 0)] {
        d.world.link(d.hosts[from], d.hosts[to]).latency = round_trip.0 / 2;
    }
    d.world.run_for(Span::millis(100));
    assert_eq!(time_to_leave(&mut d, &clients[0], pipeline), 0);
    let delay = time_to_leave(&mut d, &clients[1], 1);
    d.world.run_for(Span::millis(300));
    assert_eq!(replies(&clients[0]), vec!["OK"; pipeline as usize]);
    assert_eq!(replies(&clients[1]), ["OK"]);
    delay
}

#[test]
fn a_write_waits_for_the_commit_of_many_earlier_ones_but_not_of_a_few() {
    assert_eq!(delay(shard(volatile), 4, Span::micros(5500)), 5);
    assert_eq!(delay(shard(volatile), 3, Span::micros(5500)), 0);
}

#[test]
fn a_write_does_not_wait_for_a_slow_commit() {
    for settings in [volatile, durable] {
        assert_eq!(delay(shard(settings), 4, Span::millis(60)), 10);
    }
}
