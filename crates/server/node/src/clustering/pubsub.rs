//! Pub/Sub messages between the data plane and the control plane, with flow control.

use super::ClusterState;
use crate::backpressure::Backpressure;
use cluster::message::{Message, REPORT_STEP, ToCluster};
use machine::Out;
use session::{Awaited, Session, Sessions};
use std::collections::VecDeque;

/// Publishers wait while the control plane is behind by more bytes than this.
const MAX_IN_FLIGHT: u64 = 4 << 20;

pub(super) struct BusMessages {
    /// Published in this event-loop iteration.
    published: Vec<Message>,
    /// In lossless mode, those that wait for the commit of a batch.
    held: VecDeque<(u64, Message)>,
    /// Bytes that the control plane has not reported as forwarded.
    in_flight: u64,
    /// Bytes queued on the links of the bus, as last reported.
    on_links: u64,
    /// Bytes from other nodes that have been delivered, and not reported yet.
    delivered: u64,
    publishers: Backpressure,
}

impl Default for BusMessages {
    fn default() -> Self {
        BusMessages {
            published: Vec::new(),
            held: VecDeque::new(),
            in_flight: 0,
            on_links: 0,
            delivered: 0,
            publishers: Backpressure::new(
                Awaited::Bus,
                MAX_IN_FLIGHT,
                "The cluster bus is too slow for PUBLISH, delaying publishers",
            ),
        }
    }
}

impl ClusterState {
    /// A client has published a message, which the other nodes get once `batch` is committed.
    pub(crate) fn publish(
        &mut self,
        message: Message,
        batch: Option<u64>,
        session: &mut Session,
        out: &mut Out,
    ) {
        self.messages.in_flight += message.size();
        match batch {
            Some(batch) => self.messages.held.push_back((batch, message)),
            None => self.messages.published.push(message),
        }
        self.messages.publishers.apply(session, out);
    }

    /// Passes on the messages whose batches are committed.
    pub(crate) fn release_messages(&mut self, out: &mut Out) {
        let held = &mut self.messages.held;
        let count = held.partition_point(|(batch, _)| *batch <= out.opened().committed);
        if count > 0 {
            let messages = held.drain(..count).map(|(_, message)| message).collect();
            self.send_to_control_plane(ToCluster::Messages(messages), out);
        }
    }

    /// Discards the messages that wait for a commit.
    pub(crate) fn discard_held_messages(&mut self) {
        let bytes: u64 = self.messages.held.drain(..).map(|(_, message)| message.size()).sum();
        self.messages.in_flight = self.messages.in_flight.saturating_sub(bytes);
    }

    /// Passes the messages of an event-loop iteration to the control plane.
    pub(crate) fn send_messages(&mut self, sessions: &mut Sessions, out: &mut Out) {
        self.messages.publishers.update(self.messages.in_flight, sessions, out);
        self.release_messages(out);
        if !self.messages.published.is_empty() {
            let published = std::mem::take(&mut self.messages.published);
            self.send_to_control_plane(ToCluster::Messages(published), out);
        }
    }

    /// Records the control plane's flow control report.
    pub(crate) fn forwarded(&mut self, bytes: u64, queued: u64) {
        self.messages.in_flight = self.messages.in_flight.saturating_sub(bytes);
        self.messages.on_links = queued;
    }

    /// A message from another node has been delivered to the subscribers.
    pub(crate) fn delivered(&mut self, message: &Message, out: &mut Out) {
        self.messages.delivered += message.size();
        if self.messages.delivered >= REPORT_STEP {
            let bytes = std::mem::take(&mut self.messages.delivered);
            self.send_to_control_plane(ToCluster::Delivered { bytes }, out);
        }
    }

    /// `mem_cluster_links`. What is in flight may have been copied to every link by now.
    pub(crate) fn bus_memory(&self) -> u64 {
        let nodes = self.topology.as_ref().map_or(1, |topology| topology.nodes.len() as u64);
        self.messages.on_links + self.messages.in_flight.saturating_sub(REPORT_STEP) * nodes
    }
}
