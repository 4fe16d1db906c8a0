//! The witness processes with their files, and the servers' connections to them.

use super::World;
use super::network::{Call, Message};
use super::server::Process;
use crate::{Address, Motive, Record, Reply, Request, Requester, ShardId, Witness, WitnessId};
use machine::{ConnId, Instant, Span};
use std::collections::BTreeSet;

/// The port of the first witness.
const FIRST_PORT: u16 = 26_000;
/// The longest that a server waits for a reply, in milliseconds.
const TIMEOUT_MS: u64 = 1500;
/// TCP repeats a request to a host that is down, which resets the connection once it is up.
const RETRANSMISSION: Span = Span::millis(200);

pub(super) struct WitnessHost {
    pub(super) address: Address,
    pub(super) down_until: Instant,
    /// `None` until a connection starts the process.
    state: Option<Witness>,
    pub(super) file: Option<Witness>,
    /// The revision of `state` that is in the file.
    saved: u64,
    /// The content that is being written, and when that ends.
    writing: Option<(Witness, Instant)>,
    open: BTreeSet<ConnId>,
    /// Replies, each with the revision that must be saved first.
    unsent: Vec<(Call, Reply, u64)>,
}

/// A server's end of a connection to a witness.
#[derive(Clone, Copy)]
pub(super) struct Link {
    pub(super) call: Call,
    /// When its request times out.
    deadline: Option<Instant>,
}

impl WitnessHost {
    pub(super) fn new(index: usize) -> Self {
        WitnessHost {
            address: Address::new("w", FIRST_PORT + index as u16).unwrap(),
            down_until: Instant(0),
            state: None,
            file: None,
            saved: 0,
            writing: None,
            open: BTreeSet::new(),
            unsent: Vec::new(),
        }
    }

    /// Ends the process. The servers notice when they next send a request.
    pub(super) fn crash(&mut self, down_until: Instant) {
        (self.state, self.writing, self.down_until) = (None, None, down_until);
        self.open.clear();
        self.unsent.clear();
    }

    pub(super) fn is_writing(&self) -> bool {
        self.writing.is_some()
    }

    pub(super) fn close(&mut self, conn: ConnId, by_peer: bool) {
        self.open.remove(&conn);
        if let Some(state) = &mut self.state {
            state.closed(conn, by_peer);
        }
    }

    /// Its ID and its record of the shard, without an effect on the simulation.
    pub(super) fn peek(&self, shard: ShardId) -> Option<(WitnessId, Option<Record>)> {
        let mut state = self.state.as_ref().or(self.file.as_ref())?.clone();
        let (reply, _) = state.handle(ConnId(0), &Request::Get(shard), Instant(0))?;
        Some((reply.witness, reply.record))
    }
}

/// The witnesses' side.
impl World {
    fn connect(&mut self, server: usize, witness: usize) -> Option<Link> {
        let (call, now) = (Call { server, witness, conn: self.net.new_conn() }, self.net.now);
        let host = &mut self.witnesses[witness];
        if host.down_until > now || !self.net.connects(call.hosts()) {
            return None;
        }
        if host.state.is_none() {
            host.saved = 0;
            host.state = Some(match &host.file {
                Some(file) => Witness::parse(file.to_string(), now).unwrap(),
                None => Witness::new(WitnessId(self.net.random())),
            });
        }
        host.open.insert(call.conn);
        Some(Link { call, deadline: None })
    }

    pub(super) fn handle_request(&mut self, call: Call, request: &Request) {
        let (host, now) = (&mut self.witnesses[call.witness], self.net.now);
        let Some(state) = host.state.as_mut().filter(|_| host.open.contains(&call.conn)) else {
            if host.down_until <= now {
                self.net.send(call.hosts(), Message::Reply(call, None));
            } else {
                let again = Message::Request(call, Box::new(request.clone()));
                self.net.schedule(RETRANSMISSION, again);
            }
            return;
        };
        let before = state.revision();
        let (reply, revision) = state.handle(call.conn, request, now).unwrap();
        let has_changed = state.revision() != before;
        host.unsent.push((call, reply, revision));
        if let (Request::Store(record, _), true) = (request, has_changed) {
            self.log(format_args!("witness {} stores {record}", call.witness));
            self.interrupt_change(call);
        }
        if matches!(request, Request::Lease(..)) && now < self.schedule.loses_grants_until {
            self.net.cut(call.hosts(), now + Span::secs(1));
        }
        self.save_and_reply(call.witness);
    }

    pub(super) fn finish_save(&mut self, witness: usize) {
        let host = &mut self.witnesses[witness];
        if let Some((content, _)) = host.writing.take_if(|(_, end)| *end <= self.net.now) {
            (host.saved, host.file) = (content.revision(), Some(content));
            self.save_and_reply(witness);
        }
    }

    fn save_and_reply(&mut self, witness: usize) {
        let (host, net) = (&mut self.witnesses[witness], &mut self.net);
        let unsaved = host.state.as_ref().filter(|state| state.revision() > host.saved);
        if let (Some(state), None) = (unsaved, &host.writing) {
            let limit = if net.is_unreliable && net.one_in(4) { 1500 } else { 10 };
            let duration = net.up_to_ms(limit);
            host.writing = Some((state.clone(), net.now + duration));
            net.schedule(duration, Message::Saved { witness });
        }
        for (call, reply, _) in host.unsent.extract_if(.., |(.., needed)| *needed <= host.saved) {
            if let Some(record) = &reply.record {
                self.checker.on_stored(reply.witness, record, net.now);
            }
            net.send(call.hosts(), Message::Reply(call, Some(Box::new(reply))));
        }
    }
}

/// The servers' side, which does what [`Links`](crate::Links) does.
impl World {
    pub(super) fn contact_witnesses(&mut self, server: usize, process: &mut Process) {
        let (now, mut is_needed) = (self.net.now, process.links.map(|_| false));
        for address in process.protocol.contacts() {
            is_needed[usize::from(address.port() - FIRST_PORT)] = true;
        }
        for (witness, is_needed) in is_needed.into_iter().enumerate() {
            let is_over = |link: &mut Link| !is_needed || link.deadline.is_some_and(|at| at <= now);
            if let Some(Link { call, .. }) = process.links[witness].take_if(is_over) {
                process.protocol.on_disconnect(&self.witnesses[witness].address);
                self.net.send(call.hosts(), Message::Close(call));
            }
            if is_needed && process.links[witness].is_none() {
                process.links[witness] = self.connect(server, witness);
            }
            if let Some(link) =
                process.links[witness].as_mut().filter(|link| link.deadline.is_none())
                && let address = &self.witnesses[witness].address
                && let Some(request) = process.protocol.next_request(address, now)
            {
                if let (Request::Store(record, _), Some(Motive::Takeover { .. })) =
                    (&request, process.protocol.electing())
                {
                    self.checker.on_takeover(record.term);
                }
                link.deadline = Some(now + Span::millis(100) + self.net.up_to_ms(TIMEOUT_MS));
                self.net.send(link.call.hosts(), Message::Request(link.call, Box::new(request)));
            }
        }
    }

    pub(super) fn handle_reply(&mut self, call: Call, reply: Option<Box<Reply>>) {
        let hung_for = self.servers[call.server].hung_until.since(self.net.now);
        if hung_for > Span(0) {
            return self.net.schedule(hung_for, Message::Reply(call, reply));
        }
        self.with_process(call.server, |world, process| {
            let (link, host) = (&mut process.links[call.witness], &world.witnesses[call.witness]);
            if link.is_none_or(|link| link.call.conn != call.conn) {
                return;
            }
            *link = reply.is_some().then_some(Link { call, deadline: None });
            match reply {
                Some(reply) => process.protocol.on_reply(&host.address, *reply, world.net.now),
                None => process.protocol.on_disconnect(&host.address),
            }
            world.advance(call.server, process);
        });
    }
}
