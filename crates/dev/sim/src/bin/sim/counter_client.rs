//! A cluster client that increments counters, one request at a time, and records the replies.
//!
//! It follows redirects, reloads the slot map after a failure, and times out after 500 ms. A
//! request without a reply may or may not have run. In outage runs it also sends WAITAOF
//! occasionally.

use crate::deployment::Outcome;
use crate::invariants::Observation;
use crate::server::{NodeView, PORT, ip, new_ip, server_at};
use machine::{Action, ConnId, Event, Instant, Machine, Now, Out, Span, Token};
use sim::SimRng;
use sim::local_client::{request, take};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::LazyLock;
use wire::slot::{SLOTS, slot};
use wire::value::Value;

/// Counters of a client lie in so many slots, which all clients have in common.
pub(crate) const TAGS: usize = 12;
/// How long a reply may take.
const REPLY_TIMEOUT: Span = Span::millis(500);
/// The timeout of WAITAOF, which must allow for `everysec`, and the timeout for its reply.
const WAITAOF_TIMEOUTS: (Span, Span) = (Span::millis(1500), Span::secs(2));
/// The client backs off after this many redirects.
const MAX_REDIRECTS: u32 = 5;
/// How long to rest after something failed.
const PAUSE: Span = Span::millis(40);

/// The name of a client's counter in the slot of `tag`.
pub(crate) fn key(client: usize, tag: usize) -> String {
    format!("c{client}:{{t{tag}}}")
}

/// The slot of a tag.
pub(crate) fn slot_of(tag: usize) -> u16 {
    static SLOTS_OF: LazyLock<Vec<u16>> =
        LazyLock::new(|| (0..TAGS).map(|tag| slot(key(0, tag).as_bytes())).collect());
    SLOTS_OF[tag]
}

/// A write that was acknowledged.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Ack {
    pub(crate) client: usize,
    pub(crate) tag: usize,
    /// What INCR answered.
    pub(crate) value: i64,
    /// Who answered, and the epoch of its claim then.
    pub(crate) server: usize,
    pub(crate) epoch: u64,
    /// Asked after an ASK: whoever answered does not own the slot yet.
    pub(crate) asking: bool,
    pub(crate) sent: u64,
    pub(crate) at: u64,
}

/// The clients' requests and replies, for the invariant checkers.
#[derive(Default)]
pub(crate) struct Journal {
    pub(crate) acks: Vec<Ack>,
    pub(crate) reads: Vec<Observation>,
    /// Acknowledgements received through proxies; the server is unknown.
    pub(crate) proxy_acks: Vec<Ack>,
    /// The first violation reported by a client.
    pub(crate) violation: Option<String>,
    /// The writes that WAITAOF confirmed on the primary and all replicas.
    pub(crate) fsynced: Vec<Ack>,
    /// Number of INCRs sent per counter: an upper bound on its value.
    pub(crate) attempts: BTreeMap<(usize, usize), i64>,
    /// The latest reply that was an error, by client and tag.
    pub(crate) last_errors: BTreeMap<(usize, usize), String>,
    /// Clients pause their writes.
    pub(crate) writes_paused: bool,
    /// Servers that have a new address.
    pub(crate) moved: BTreeSet<usize>,
}

impl Journal {
    /// Records an attempt to increment a counter, and returns the command.
    pub(crate) fn increment(&mut self, client: usize, tag: usize) -> String {
        *self.attempts.entry((client, tag)).or_default() += 1;
        format!("INCR {}", key(client, tag))
    }

    /// Fails with the first violation that a client has reported.
    pub(crate) fn check(&self) -> Outcome<()> {
        self.violation.clone().map_or(Ok(()), Err)
    }
}

enum State {
    Rest,
    /// Waits for a connection, then sends.
    Calling(Request),
    Waiting(Request),
}

#[derive(Clone, Copy)]
enum Request {
    Slots,
    Incr { tag: usize, asking: bool },
    Get { client: usize, tag: usize },
    WaitAof(Ack),
}

/// The workload of the counter clients.
#[derive(Clone)]
pub(crate) struct Workload {
    /// The longest rest between two requests.
    pub(crate) rest: Span,
    /// Of how many clients each reads the counters.
    pub(crate) reads: usize,
    /// If set, clients send WAITAOF for the primary and this many replicas.
    pub(crate) disks: Option<usize>,
    pub(crate) journal: Rc<RefCell<Journal>>,
    pub(crate) views: Vec<Rc<RefCell<NodeView>>>,
}

/// A cluster-aware client that increments its own counters.
pub(crate) struct CounterClient {
    number: usize,
    rng: SimRng,
    workload: Workload,
    conns: BTreeMap<usize, ConnId>,
    owners: Vec<Option<usize>>,
    state: State,
    /// Whom the request at hand is for.
    target: usize,
    /// How often it was sent elsewhere.
    hops: u32,
    /// Counts connection attempts, to recognize stale results.
    calls: u64,
    /// When the current request was sent.
    sent: u64,
    next: Instant,
}

impl CounterClient {
    pub(crate) fn new(number: usize, seed: u64, workload: &Workload) -> Self {
        CounterClient {
            number,
            rng: SimRng::new(seed),
            workload: workload.clone(),
            conns: BTreeMap::new(),
            owners: Vec::new(),
            state: State::Rest,
            target: 0,
            hops: 0,
            calls: 0,
            sent: 0,
            next: Instant(0),
        }
    }

    fn begin(&mut self, now: Now, out: &mut Out) {
        if self.workload.journal.borrow().writes_paused {
            return self.rest(now, PAUSE);
        }
        self.hops = 0;
        let tag = self.rng.below(TAGS);
        if self.owners.is_empty() {
            self.owners = apart(&self.workload.views);
        }
        let reads = self.workload.reads;
        let look = reads > 0 && self.rng.one_in(3);
        let (server, what) = match self.owners.get(usize::from(slot_of(tag))).copied().flatten() {
            Some(server) if look => (server, Request::Get { client: self.rng.below(reads), tag }),
            Some(server) => (server, Request::Incr { tag, asking: false }),
            None => (self.rng.below(self.workload.views.len()), Request::Slots),
        };
        self.ask(now, server, what, out);
    }

    fn ask(&mut self, now: Now, server: usize, what: Request, out: &mut Out) {
        self.target = server;
        self.next = now.mono
            + if let Request::WaitAof(_) = what { WAITAOF_TIMEOUTS.1 } else { REPLY_TIMEOUT };
        if let Some(conn) = self.conns.get(&server).copied() {
            return self.send(now, conn, what, out);
        }
        self.calls += 1;
        self.state = State::Calling(what);
        let moved = self.workload.journal.borrow().moved.contains(&server);
        let to = SocketAddr::new(if moved { new_ip(server) } else { ip(server) }, PORT);
        out.act(Action::Connect { token: Token(self.calls), to, from: None });
    }

    fn send(&mut self, now: Now, conn: ConnId, what: Request, out: &mut Out) {
        if let Request::Incr { asking: true, .. } = what {
            out.queue(conn, &request("ASKING"));
        }
        let Workload { disks, journal, .. } = &self.workload;
        let words = match what {
            Request::Slots => String::from("CLUSTER SLOTS"),
            Request::Get { client, tag } => format!("GET {}", key(client, tag)),
            Request::WaitAof(_) => {
                format!("WAITAOF 1 {} {}", disks.unwrap_or(0), WAITAOF_TIMEOUTS.0.as_millis())
            }
            Request::Incr { tag, .. } => journal.borrow_mut().increment(self.number, tag),
        };
        out.queue(conn, &request(&words));
        (self.state, self.sent) = (State::Waiting(what), now.mono.0);
    }

    fn rest(&mut self, now: Now, span: Span) {
        self.state = State::Rest;
        self.next = now.mono + span;
    }

    /// Schedules the next request after a success.
    fn go_on(&mut self, now: Now) {
        let rest = self.rng.between(1, self.workload.rest.0);
        self.rest(now, Span(rest));
    }

    /// Discards the slot map and backs off after an error or timeout.
    fn fail(&mut self, now: Now) {
        self.owners.clear();
        self.rest(now, PAUSE);
    }

    fn reply(&mut self, now: Now, value: &Value, out: &mut Out) {
        let State::Waiting(asked) = std::mem::replace(&mut self.state, State::Rest) else { return };
        let (journal, sent, at) = (Rc::clone(&self.workload.journal), self.sent, now.mono.0);
        match (asked, value) {
            (Request::Slots, Value::Array(ranges)) => {
                self.owners = owners(ranges);
                self.go_on(now);
            }
            (Request::Get { client, tag }, value) => {
                let Some(value) = number(value) else { return self.fail(now) };
                let read = Observation { counter: (client, tag), held: (value, value), sent, at };
                journal.borrow_mut().reads.push(read);
                self.go_on(now);
            }
            (Request::WaitAof(kept), Value::Array(disks)) => {
                let all = [1, self.workload.disks.unwrap_or(0) as i64].map(Value::Integer);
                if *disks == all {
                    journal.borrow_mut().fsynced.push(kept);
                }
                self.go_on(now);
            }
            (Request::Incr { asking: true, .. }, Value::Simple(_)) => {
                // The answer to ASKING.
                self.state = State::Waiting(asked);
            }
            (Request::Incr { tag, asking }, Value::Integer(value)) => {
                let epoch = self.workload.views[self.target].borrow().epoch_for(slot_of(tag));
                let (client, server) = (self.number, self.target);
                let ack = Ack { client, tag, value: *value, server, epoch, asking, sent, at };
                journal.borrow_mut().acks.push(ack);
                if self.workload.disks.is_some() && self.rng.one_in(30) {
                    // WAITAOF must use the connection that wrote.
                    return self.ask(now, server, Request::WaitAof(ack), out);
                }
                self.go_on(now);
            }
            (Request::Incr { tag, .. }, Value::Error(text)) => match parse_redirect(text) {
                Some((server, asking))
                    if server < self.workload.views.len()
                        && server != self.target
                        && self.hops < MAX_REDIRECTS =>
                {
                    self.hops += 1;
                    if let Some(owner) = self.owners.get_mut(usize::from(slot_of(tag)))
                        && !asking
                    {
                        *owner = Some(server);
                    }
                    self.ask(now, server, Request::Incr { tag, asking }, out);
                }
                _ => {
                    let text = String::from_utf8_lossy(text).into_owned();
                    journal.borrow_mut().last_errors.insert((self.number, tag), text);
                    self.fail(now);
                }
            },
            _ => self.fail(now),
        }
    }

    fn closed(&mut self, now: Now, conn: ConnId) {
        let is_target = self.conns.get(&self.target) == Some(&conn);
        self.conns.retain(|_, other| *other != conn);
        if is_target && matches!(self.state, State::Waiting(_)) {
            self.fail(now);
        }
    }

    fn wake(&mut self, now: Now, out: &mut Out) {
        if let State::Rest = self.state {
            return self.begin(now, out);
        }
        // A late answer must not be taken for that of the next request.
        if let Some(conn) = self.conns.remove(&self.target) {
            out.close(conn);
        }
        self.fail(now);
    }
}

impl Machine for CounterClient {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        match event {
            Event::Wake if now.mono >= self.next => self.wake(now, out),
            Event::Connected { conn, token, .. } => match self.state {
                State::Calling(what) if token.0 == self.calls => {
                    self.conns.insert(self.target, conn);
                    self.next = now.mono + REPLY_TIMEOUT;
                    self.send(now, conn, what, out);
                }
                _ => out.close(conn),
            },
            Event::ConnectFailed { token, .. }
                if token.0 == self.calls && matches!(self.state, State::Calling(_)) =>
            {
                self.fail(now);
            }
            Event::Closed { conn, .. } => self.closed(now, conn),
            Event::Received { conn, bytes } => {
                let Some((values, taken)) = take(bytes) else { return out.close(conn) };
                out.consumed(taken);
                if self.conns.get(&self.target) == Some(&conn) {
                    for value in &values {
                        self.reply(now, value, out);
                    }
                }
            }
            _ => {}
        }
    }

    fn deadline(&self) -> Option<Instant> {
        Some(self.next)
    }
}

/// What a counter holds that was read, if this is no error.
fn number(value: &Value) -> Option<i64> {
    match value {
        Value::Null => Some(0),
        value => std::str::from_utf8(value.as_bytes()?).ok()?.parse().ok(),
    }
}

/// Returns the fixed slot map of standalone servers; empty for a cluster.
fn apart(views: &[Rc<RefCell<NodeView>>]) -> Vec<Option<usize>> {
    if views.iter().all(|view| view.borrow().share.is_none()) {
        return Vec::new();
    }
    let owner = |slot| views.iter().position(|view| view.borrow().owns(slot));
    (0..SLOTS as u16).map(owner).collect()
}

/// The server that a MOVED or an ASK names, and whether it is an ASK.
pub(crate) fn parse_redirect(text: &[u8]) -> Option<(usize, bool)> {
    let mut words = std::str::from_utf8(text).ok()?.split(' ');
    let asks = match words.next()? {
        "MOVED" => false,
        "ASK" => true,
        _ => return None,
    };
    let place = words.nth(1)?;
    Some((server_at(place.rsplit_once(':')?.0)?, asks))
}

/// The owners of all slots, as CLUSTER SLOTS tells them.
fn owners(ranges: &[Value]) -> Vec<Option<usize>> {
    let mut owners = vec![None; SLOTS];
    for range in ranges {
        let Value::Array(items) = range else { continue };
        let [Value::Integer(from), Value::Integer(to), Value::Array(node), ..] = &items[..] else {
            continue;
        };
        let host = node.first().and_then(Value::as_bytes).unwrap_or_default();
        let server = std::str::from_utf8(host).ok().and_then(server_at);
        for owner in owners.iter_mut().take(*to as usize + 1).skip(*from as usize) {
            *owner = server;
        }
    }
    owners
}
