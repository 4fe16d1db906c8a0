//! Pub/Sub messages on the cluster bus.
//!
//! PUBLISH goes to all nodes, SPUBLISH to those of this shard. Delivery is not acknowledged: a
//! disconnected node misses messages, as a disconnected subscriber does.

use crate::bus::Flow;
use crate::cluster::Cluster;
use crate::message::{Message, REPORT_STEP, ToNode};
use alloc::vec::Vec;
use machine::{ConnId, Instant, Level, Out, Span};
use wire::bus::{Body, encode, encode_light, flag};

/// Beyond this, messages from other nodes are dropped. Their links cannot be paused, because they
/// carry heartbeats too.
const MAX_UNDELIVERED: u64 = 1 << 30;

/// A decrease is reported at least a period later: a closed link's buffer is not freed at once.
const PERIOD: Span = Span::millis(200);

impl Cluster {
    /// Forwards messages published on this node to its peers.
    pub(crate) fn forward_published(&mut self, messages: Vec<Message>, out: &mut Out) {
        self.links.flow.forwarded += messages.iter().map(Message::size).sum::<u64>();
        let all = self.pubsub_links(false);
        let shard = self.pubsub_links(true);
        for Message { sharded, channel, message } in messages {
            let body = Body::Publish { sharded, channel, message };
            let listeners = if sharded { &shard } else { &all };
            let (mut light, mut full) = (Vec::new(), Vec::new());
            encode_light(&body, &mut light);
            if listeners.iter().any(|(_, light)| !light) {
                encode(&self.packet(body), &mut full);
            }
            for (conn, takes_light) in listeners {
                self.send_encoded(*conn, if *takes_light { &light } else { &full }, out);
            }
        }
    }

    /// The links to forward on, and whether each peer supports light packets.
    fn pubsub_links(&self, shard: bool) -> Vec<(ConnId, bool)> {
        let me = self.members.me();
        let my_primary = me.primary().unwrap_or(me.id());
        let others = self.members.others().filter(|(_, member)| {
            let of_shard = member.primary().unwrap_or(member.id()) == my_primary;
            let is_admitted =
                member.conn().is_some_and(|conn| self.admits(conn, Some(member.id())));
            !member.is(flag::HANDSHAKE) && is_admitted && (of_shard || !shard)
        });
        others.filter_map(|(_, member)| Some((member.conn()?, member.light))).collect()
    }

    /// Passes a message published on another node to the data plane.
    pub(crate) fn handle_published(&mut self, message: Message, out: &mut Out) {
        let flow = &mut self.links.flow;
        if flow.undelivered <= MAX_UNDELIVERED {
            flow.undelivered += message.size();
            self.send_to_data_plane(ToNode::Message(message), out);
        } else if !core::mem::replace(&mut flow.is_dropping, true) {
            let text = "Dropping Pub/Sub messages from other nodes: 1 GB awaits delivery here";
            out.log(Level::Warning, format_args!("{text}"));
        }
    }

    /// The data plane has delivered messages of this size.
    pub(crate) fn delivered(&mut self, bytes: u64) {
        let flow = &mut self.links.flow;
        flow.undelivered = flow.undelivered.saturating_sub(bytes);
        flow.is_dropping &= flow.undelivered > MAX_UNDELIVERED / 2;
    }

    /// Reports the progress with published messages, and the memory that they take on the links.
    pub(crate) fn report_forwarded(&mut self, now: Instant, out: &mut Out) {
        let Flow { forwarded: bytes, queued: reported, .. } = self.links.flow;
        if bytes < REPORT_STEP && reported == 0 {
            return;
        }
        let current: u64 = self.links.iter().map(|(conn, _)| buffer_memory(conn, out)).sum();
        let flow = &mut self.links.flow;
        if now.since(flow.since) >= PERIOD {
            (flow.peaks, flow.since) = ([flow.peaks[1], 0], now);
        }
        flow.peaks[1] = flow.peaks[1].max(current);
        let queued = flow.peaks[0].max(flow.peaks[1]);
        if bytes >= REPORT_STEP || queued.abs_diff(reported) >= REPORT_STEP.min(reported) {
            (flow.forwarded, flow.queued) = (0, queued);
            self.send_to_data_plane(ToNode::Forwarded { bytes, queued }, out);
        }
    }
}

/// An upper bound of the memory that a link's send buffer takes: the allocator rounds each of its
/// pieces up by as much as a quarter. Too low a value would evict keys.
fn buffer_memory(conn: ConnId, out: &Out) -> u64 {
    let capacity = out.exclusive(conn) as u64;
    if out.queued(conn) == 0 { 0 } else { capacity + capacity / 4 }
}
