//! A stub data plane without data: it replies to the control plane and records its messages.

use authority::restart::StartupData;
use cluster::message::{DataPlaneState, ExternalElection, RecoveryReport, ToCluster, ToNode};
use cluster::topology::{Lease, Topology};
use machine::{Address, Event, Instant, Machine, Now, Out, Span};
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::sync::Arc;

/// The state of the replication link.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Link {
    #[default]
    Up,
    Down,
    /// It is up only between two reports.
    Brief,
}

/// State shared with the test: what the stub has received, and what it is to send.
#[derive(Default)]
pub(crate) struct Seen {
    pub(crate) topology: Option<Arc<Topology>>,
    pub(crate) lease: Lease,
    pub(crate) replies: Vec<String>,
    /// What clients of other nodes have published.
    pub(crate) messages: Vec<cluster::message::Message>,
    pub(crate) commands: VecDeque<Vec<String>>,
    /// Messages to send to the control plane at the next tick.
    pub(crate) outbox: Vec<ToCluster>,
    pub(crate) promotions: usize,
    /// The replication stream is not being applied.
    pub(crate) frozen: bool,
    /// If set, the replication stream never reaches EOF, and last carried data this many
    /// milliseconds ago.
    pub(crate) endless: Option<u64>,
    pub(crate) link: Link,
    /// It never has a lease from the witnesses.
    pub(crate) external_election: ExternalElection,
    pub(crate) following: Option<String>,
    pub(crate) offset: u64,
    /// The key count to report for any slot.
    pub(crate) keys: u64,
}

impl Seen {
    /// Whether a write to `slot` would run at this time.
    pub(crate) fn writes(&self, slot: u16, at: u64) -> bool {
        self.topology.as_ref().is_some_and(|t| t.is_mine(slot) && t.me().primary.is_none())
            && self.lease.allows(Instant(at))
    }
}

/// Each primary's replication stream, by node ID. Replicas receive writes instantly.
pub(crate) type Streams = Rc<RefCell<BTreeMap<String, Stream>>>;

#[derive(Default)]
pub(crate) struct Stream {
    pub(crate) end: u64,
    /// The control plane's notes in the replication stream.
    notes: Vec<String>,
}

pub(crate) struct Stub {
    seen: Rc<RefCell<Seen>>,
    streams: Streams,
    cluster: Address,
    next: Instant,
    /// When the replication link was last up.
    linked_at: Instant,
    /// Writes are paused.
    paused: bool,
    /// The primary's ID, and how many of its notes were forwarded to the control plane.
    heeded: (String, usize),
}

const TICK: Span = Span::millis(50);

impl Stub {
    pub(crate) fn new(seen: Rc<RefCell<Seen>>, streams: Streams, cluster: Address) -> Self {
        seen.replace_with(|old| Seen { offset: old.offset, ..Seen::default() });
        Stub {
            seen,
            streams,
            cluster,
            next: Instant(0),
            linked_at: Instant(0),
            paused: false,
            heeded: Default::default(),
        }
    }

    fn tick(&mut self, now: Now, out: &mut Out) {
        self.next = now.mono + TICK;
        let shared = Rc::clone(&self.seen);
        let mut seen = shared.borrow_mut();
        if !seen.frozen {
            self.move_on(now, &mut seen, out);
        }
        let offset = seen.offset;
        if seen.link != Link::Down {
            self.linked_at = now.mono;
        }
        let age = seen.endless.unwrap_or(now.mono.since(self.linked_at).as_millis());
        let (linked, loading, data_age_ms) = (seen.link == Link::Up, false, Some(age));
        let state = ToCluster::State {
            is_last_choice: false,
            offset,
            linked,
            data_age_ms,
            loading,
            external_election: seen.external_election,
            external_lease_end: Instant(0),
        };
        out.send_message(self.cluster, Box::new(state));
        // It waits for no replication handshake unless its link is down, and copies nothing.
        out.send_message(
            self.cluster,
            Box::new(ToCluster::Recovery(RecoveryReport {
                start: if offset == 0 { StartupData::Missing } else { StartupData::Incomplete },
                persistent: true,
                answered: if seen.link == Link::Down { 0 } else { usize::MAX },
                source: false,
                failed: false,
            })),
        );
        for message in seen.outbox.drain(..) {
            out.send_message(self.cluster, Box::new(message));
        }
        while let Some(words) = seen.commands.pop_front() {
            let words = words.into_iter().map(String::into_bytes).collect();
            let held =
                DataPlaneState { no_keys: true, keys_in_slot: seen.keys, no_replicas: false };
            let message = ToCluster::Command { number: 1, words, held };
            out.send_message(self.cluster, Box::new(message));
        }
    }

    /// A primary writes while it may; a replica has what its primary has written.
    fn move_on(&mut self, now: Now, seen: &mut Seen, out: &mut Out) {
        let mut streams = self.streams.borrow_mut();
        if let Some(primary) = &seen.following {
            let Some(stream) = streams.get(primary).filter(|_| seen.link != Link::Down) else {
                return;
            };
            seen.offset = stream.end;
            if self.heeded.0 != *primary {
                self.heeded = (primary.clone(), 0);
            }
            for text in &stream.notes[self.heeded.1..] {
                out.send_message(self.cluster, Box::new(ToCluster::Note { text: text.clone() }));
            }
            self.heeded.1 = stream.notes.len();
        } else if let Some(topology) = &seen.topology
            && seen.lease.allows(now.mono)
            && !self.paused
        {
            seen.offset += 10;
            streams.entry(topology.me().id.to_string()).or_default().end = seen.offset;
        }
    }

    /// Appends a note to this node's replication stream.
    fn note(&self, text: &str, seen: &Seen) {
        if let Some(topology) = &seen.topology {
            let mut streams = self.streams.borrow_mut();
            let stream = streams.entry(topology.me().id.to_string()).or_default();
            stream.notes.push(text.to_owned());
        }
    }

    fn on_message(&mut self, now: Now, from: Address, message: ToNode, out: &mut Out) {
        let shared = Rc::clone(&self.seen);
        let mut seen = shared.borrow_mut();
        match message {
            ToNode::Topology(topology) => {
                let generation = topology.generation;
                seen.topology = Some(topology);
                out.send_message(from, Box::new(ToCluster::Applied { generation }));
            }
            ToNode::Lease(lease) => seen.lease = lease,
            ToNode::Freeze { to_the_end: true, .. } if seen.endless.is_some() => {}
            ToNode::Freeze { epoch, to_the_end } => {
                if to_the_end && !seen.frozen {
                    self.move_on(now, &mut seen, out);
                }
                seen.frozen = true;
                let offset = seen.offset;
                let message = ToCluster::Frozen { epoch, offset, data_age_ms: Some(0) };
                out.send_message(from, Box::new(message));
            }
            ToNode::Thaw => seen.frozen = false,
            ToNode::ReplicateFrom { id, is_new_shard, .. } => {
                if is_new_shard && seen.link == Link::Down {
                    seen.offset = 0;
                }
                seen.frozen = false;
                seen.following = Some(id.to_string());
            }
            ToNode::Promote(_) | ToNode::Leave => {
                seen.frozen = false;
                seen.following = None;
                seen.promotions += 1;
            }
            ToNode::PauseWrites => {
                self.paused = true;
                let message = ToCluster::PausedAt { offset: seen.offset };
                out.send_message(from, Box::new(message));
            }
            ToNode::ResumeWrites => self.paused = false,
            ToNode::ReportState | ToNode::CopyFromReplica | ToNode::RetryCopies => {}
            ToNode::GivenUp(_) | ToNode::RefusedNode => {}
            ToNode::Forwarded { .. } | ToNode::FailoverAborted { .. } => {}
            ToNode::ResumeGive(_) | ToNode::MigrationApplied { .. } | ToNode::Claimed { .. } => {}
            ToNode::RequestElection { .. } => panic!("the stub is never in lossless mode"),
            ToNode::Message(message) => seen.messages.push(message),
            ToNode::Note { number, text } => {
                self.note(&text, &seen);
                out.send_message(
                    from,
                    Box::new(ToCluster::Noted { number, committed: true, kept: false }),
                );
            }
            ToNode::Reply { number: 1, reply } => {
                seen.replies.push(String::from_utf8_lossy(&reply).into_owned());
            }
            // The reply to a command that the control plane issued itself.
            ToNode::Reply { .. } => {}
        }
    }
}

impl Machine for Stub {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        match event {
            Event::Started => self.next = now.mono + TICK,
            Event::Wake => self.tick(now, out),
            Event::Message { from, message } => {
                if let Ok(message) = message.downcast::<ToNode>() {
                    self.on_message(now, from, *message, out);
                }
            }
            _ => {}
        }
    }

    fn deadline(&self) -> Option<Instant> {
        Some(self.next)
    }
}
