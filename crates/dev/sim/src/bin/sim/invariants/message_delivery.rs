//! Invariant: after the faults end, a message published on any node reaches all subscribers of its
//! channel within a bounded time.

use crate::counter_client::{TAGS, slot_of};
use crate::deployment::{Deployment, Outcome};
use crate::pubsub::{Channel, PLAIN_CHANNELS};
use machine::Span;

/// Time limit for subscribers to resubscribe.
const SETTLED: Span = Span::secs(10);
/// How long messages may take.
const BOUND: Span = Span::secs(1);

/// Publishes on every node to every channel that it serves, and waits for delivery.
pub(crate) fn check_message_delivery(deployment: &mut Deployment) -> Outcome<()> {
    let Some(record) = deployment.record.clone() else { return Ok(()) };
    record.borrow_mut().closing = true;
    // Let clients detect dead connections first.
    deployment.run(Span::secs(2))?;
    let settled = |_: &Deployment| record.borrow().unsettled.is_empty();
    if !deployment.until(SETTLED, settled)? {
        let unsettled = &record.borrow().unsettled;
        return Err(format!("subscribers {unsettled:?} have not subscribed"));
    }
    for server in 0..deployment.servers.len() {
        let publisher = record.borrow_mut().add_publisher();
        for channel in channels(deployment, server) {
            let mut record = record.borrow_mut();
            let text = record.record_publish(publisher, channel, deployment.world.time());
            let held = record.subscriptions.iter().filter(|(_, held)| held.contains(&channel));
            let awaited: Vec<_> = held.map(|(subscriber, _)| (*subscriber, text.clone())).collect();
            record.awaited.extend(awaited);
            drop(record);
            deployment.send(server, &format!("{} {text}", channel.command("PUBLISH")));
        }
    }
    if !deployment.until(BOUND, |_| record.borrow().awaited.is_empty())? {
        let awaited = &record.borrow().awaited;
        let describe = |(subscriber, text): &(usize, String)| {
            let said = record.borrow().find(text).map(|(_, _, said)| said);
            format!("subscriber {subscriber} misses {text} ({said:?})")
        };
        let some: Vec<_> = awaited.iter().take(5).map(describe).collect();
        return Err(format!("{} messages have not come: {}", awaited.len(), some.join(", ")));
    }
    Ok(())
}

/// The channels that a server accepts publishes for: plain ones, and those of its shard.
fn channels(deployment: &Deployment, server: usize) -> Vec<Channel> {
    let view = deployment.view(server);
    let mine = |tag: &usize| view.topology.as_ref().is_some_and(|t| t.is_mine(slot_of(*tag)));
    let shards = (0..TAGS).filter(mine).map(|tag| Channel { sharded: true, tag });
    (0..PLAIN_CHANNELS).map(|tag| Channel { sharded: false, tag }).chain(shards).collect()
}
