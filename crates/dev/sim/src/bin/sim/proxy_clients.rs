//! `--proxies`: proxies, and cluster-unaware clients that connect to them.
//!
//! The clients increment counters in pipelines. They must never receive a redirect or the reply to
//! another request, and a node's rejection only if the node has then executed a later write to the
//! same key: a retry would change their order.

use crate::counter_client::{Ack, Journal, TAGS, key};
use crate::deployment::{Deployment, Outcome};
use crate::server::{PORT, ip};
use connector::Target;
use machine::{Action, ConnId, Event, Instant, ListenOn, Machine, Now, Out, Span, Token};
use proxy::{BackendConfig, Frontend, Relay, RelaySetup, Seeds};
use sim::SimRng;
use sim::local_client::{request, take};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::net::{Ipv4Addr, SocketAddr};
use std::rc::Rc;
use wire::value::Value;

/// Where proxies listen.
const PROXY_PORT: u16 = 6379;
/// How many clients each proxy has.
const CLIENTS: usize = 2;
/// Longer than any fault: a request waits for a partitioned or paused server until it is replaced.
const REPLY_TIMEOUT: Span = Span::secs(60);
/// When all is well again, everything is answered in this time.
const LAST: Span = Span::secs(6);
/// How long to rest after something failed.
const PAUSE: Span = Span::millis(40);
/// The longest rest between two pipelines.
const REST: u64 = 20_000_000;
/// The most requests in one.
const MAX_PIPELINE: u64 = 6;

impl Deployment {
    /// Starts a proxy on each clients' host, and clients that use it.
    pub(crate) fn start_proxies(&mut self) {
        let nodes: Vec<Target> = (0..self.servers.len())
            .map(|server| Target { host: ip(server).to_string(), port: PORT })
            .collect();
        for host in self.clients.clone() {
            let nodes = nodes.clone();
            self.world.start(host, move |_| Box::new(relay(nodes.clone())));
            for _ in 0..CLIENTS {
                let (number, journal) = (self.counters, Rc::clone(&self.journal));
                self.counters += 1;
                self.world.start(host, move |seed| {
                    Box::new(ProxyClient::new(number, seed, Rc::clone(&journal)))
                });
            }
        }
    }
}

fn relay(nodes: Vec<Target>) -> Relay {
    let on = ListenOn::Tcp(SocketAddr::new(Ipv4Addr::LOCALHOST.into(), PROXY_PORT));
    let servers = BackendConfig::Cluster(Seeds { nodes, credentials: None });
    let front = Frontend::new(vec![(on, true)], 511, servers);
    Relay::new(RelaySetup {
        frontends: vec![front],
        files: 1000,
        version: "",
        statistics: None,
        host: String::new(),
    })
}

/// A request that awaits its reply.
#[derive(Clone, Copy, Debug)]
enum Request {
    Incr {
        tag: usize,
        sent: u64,
    },
    Echo(u64),
    Get(usize),
    /// MGET of counters in several slots, and how many.
    Several(usize),
}

impl Request {
    fn uses(self, counter: usize) -> bool {
        match self {
            Request::Incr { tag, .. } | Request::Get(tag) => tag == counter,
            Request::Several(count) => counter < count,
            Request::Echo(_) => false,
        }
    }
}

/// A cluster-unaware client of the proxy on its host.
struct ProxyClient {
    number: usize,
    journal: Rc<RefCell<Journal>>,
    rng: SimRng,
    conn: Option<ConnId>,
    calls: u64,
    asked: VecDeque<Request>,
    /// The rejections in this pipeline that no later write has explained yet.
    rejected: Vec<(Request, String)>,
    next: Instant,
    /// The hard deadline for all pending replies.
    latest: Instant,
    /// It has waited since all was well.
    warned: bool,
}

impl ProxyClient {
    fn new(number: usize, seed: u64, journal: Rc<RefCell<Journal>>) -> Self {
        ProxyClient {
            number,
            journal,
            rng: SimRng::new(seed),
            conn: None,
            calls: 0,
            asked: VecDeque::new(),
            rejected: Vec::new(),
            next: Instant(0),
            latest: Instant(0),
            warned: false,
        }
    }

    fn ask(&mut self, now: Now, conn: ConnId, out: &mut Out) {
        if self.journal.borrow().writes_paused {
            self.next = now.mono + PAUSE;
            return;
        }
        for _ in 0..self.rng.between(1, MAX_PIPELINE + 1) {
            let tag = self.rng.between(0, TAGS as u64) as usize;
            let (words, asked) = match self.rng.between(0, 6) {
                0 => {
                    let token = self.rng.between(0, 1 << 40);
                    (format!("ECHO {token}"), Request::Echo(token))
                }
                1 => (format!("GET {}", key(self.number, tag)), Request::Get(tag)),
                2 => {
                    let keys: Vec<String> = (0..=tag).map(|tag| key(self.number, tag)).collect();
                    (format!("MGET {}", keys.join(" ")), Request::Several(tag + 1))
                }
                _ => {
                    let counter = (self.number, tag);
                    *self.journal.borrow_mut().attempts.entry(counter).or_default() += 1;
                    let words = format!("INCR {}", key(self.number, tag));
                    (words, Request::Incr { tag, sent: now.mono.0 })
                }
            };
            out.queue(conn, &request(&words));
            self.asked.push_back(asked);
        }
        self.next = now.mono + LAST;
        self.latest = now.mono + REPLY_TIMEOUT;
    }

    fn reply(&mut self, now: Now, value: &Value) {
        let Some(asked) = self.asked.pop_front() else {
            return self.report_violation(format!("{value:?} came without a request"));
        };
        match (asked, value) {
            (Request::Incr { tag, sent }, Value::Integer(value)) => {
                let ack = Ack {
                    client: self.number,
                    tag,
                    value: *value,
                    server: 0,
                    epoch: 0,
                    asking: false,
                    sent,
                    at: now.mono.0,
                };
                self.journal.borrow_mut().proxy_acks.push(ack);
                self.rejected.retain(|(earlier, _)| !earlier.uses(tag));
            }
            (Request::Echo(token), Value::Bulk(text))
                if *text == token.to_string().into_bytes() => {}
            (Request::Get(_), Value::Bulk(_) | Value::Null) => {}
            (Request::Several(count), Value::Array(values)) if values.len() == count => {}
            (Request::Echo(_), _) => self.report_violation(format!("{value:?} answers {asked:?}")),
            (_, Value::Error(text)) => {
                let text = String::from_utf8_lossy(text).into_owned();
                let late = text.ends_with("was not found in time");
                let is_one_of = |codes: &[&str]| codes.iter().any(|code| text.starts_with(code));
                if is_one_of(&["MOVED", "ASK", "TRYAGAIN", "READONLY"]) {
                    self.report_violation(format!("a plain client received {text}"));
                } else if !late && is_one_of(&["CLUSTERDOWN", "LOADING"]) {
                    self.rejected.push((asked, text));
                }
            }
            _ => self.report_violation(format!("{value:?} answers {asked:?}")),
        }
        if self.asked.is_empty() {
            if let Some((_, text)) = self.rejected.pop() {
                self.report_violation(format!("a plain client received {text}"));
            }
            self.next = now.mono + Span(self.rng.between(1, REST));
        }
    }

    fn report_violation(&mut self, what: String) {
        self.journal.borrow_mut().violation.get_or_insert(what);
    }

    fn lost(&mut self, now: Now) {
        self.conn = None;
        self.asked.clear();
        self.rejected.clear();
        self.next = now.mono + PAUSE;
    }
}

impl Machine for ProxyClient {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        match event {
            Event::Wake if now.mono >= self.next => match self.conn {
                Some(_) if !self.asked.is_empty() => {
                    let hush = self.journal.borrow().writes_paused;
                    self.next = now.mono + LAST;
                    if now.mono >= self.latest || hush && std::mem::replace(&mut self.warned, hush)
                    {
                        let asked = &self.asked;
                        self.report_violation(format!("a proxy did not answer {asked:?}"));
                    }
                }
                Some(conn) => self.ask(now, conn, out),
                None => {
                    self.calls += 1;
                    self.next = now.mono + REPLY_TIMEOUT;
                    let to = SocketAddr::new(Ipv4Addr::LOCALHOST.into(), PROXY_PORT);
                    out.act(Action::Connect { token: Token(self.calls), to, from: None });
                }
            },
            Event::Connected { conn, .. } => {
                self.conn = Some(conn);
                self.ask(now, conn, out);
            }
            Event::ConnectFailed { .. } | Event::Closed { .. } => self.lost(now),
            Event::Received { conn, bytes } => match take(bytes) {
                Some((values, taken)) => {
                    out.consumed(taken);
                    for value in &values {
                        self.reply(now, value);
                    }
                }
                None => out.close(conn),
            },
            _ => {}
        }
    }

    fn deadline(&self) -> Option<Instant> {
        Some(self.next)
    }
}

/// Fails with the first violation that a proxy or stream client has reported.
pub(crate) fn check_client_violation(journal: &Journal) -> Outcome<()> {
    journal.violation.clone().map_or(Ok(()), Err)
}
