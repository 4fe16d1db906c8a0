//! `--proxies`: proxies, and cluster-unaware clients that connect to them.
//!
//! The clients increment counters in pipelines. They must never receive a redirect or the reply to
//! another request, and a node's rejection only if the node has then executed a later write to the
//! same key: a retry would change their order.

use crate::client::{self, Client, Connection};
use crate::counter_client::{Ack, Journal, TAGS, key};
use crate::deployment::Deployment;
use crate::server::{PORT, ip};
use connector::Target;
use machine::{ListenOn, Span};
use proxy::{BackendConfig, Frontend, Relay, RelaySetup, Seeds};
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
const REST: Span = Span::millis(20);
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
                client::start(
                    &mut self.world,
                    host,
                    ProxyClient { number, journal, ..ProxyClient::default() },
                );
            }
        }
    }
}

fn relay(nodes: Vec<Target>) -> Relay {
    let on = ListenOn::Tcp(SocketAddr::new(Ipv4Addr::LOCALHOST.into(), PROXY_PORT));
    let servers = BackendConfig::Cluster(Seeds { nodes, ..Seeds::default() });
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
#[derive(Clone, Default)]
struct ProxyClient {
    number: usize,
    journal: Rc<RefCell<Journal>>,
    asked: VecDeque<Request>,
    /// The rejections in this pipeline that no later write has explained yet.
    rejected: Vec<(Request, String)>,
    /// The hard deadline for all pending replies.
    latest: u64,
    /// It has waited since all was well.
    warned: bool,
}

impl ProxyClient {
    fn ask(&mut self, conn: &mut Connection<'_>) {
        if self.journal.borrow().writes_paused {
            return conn.wake_in(PAUSE);
        }
        for _ in 0..conn.rng.between(1, MAX_PIPELINE + 1) {
            let tag = conn.rng.below(TAGS);
            let (words, asked) = match conn.rng.between(0, 6) {
                0 => {
                    let token = conn.rng.between(0, 1 << 40);
                    (format!("ECHO {token}"), Request::Echo(token))
                }
                1 => (format!("GET {}", key(self.number, tag)), Request::Get(tag)),
                2 => {
                    let keys: Vec<String> = (0..=tag).map(|tag| key(self.number, tag)).collect();
                    (format!("MGET {}", keys.join(" ")), Request::Several(tag + 1))
                }
                _ => {
                    let words = self.journal.borrow_mut().increment(self.number, tag);
                    (words, Request::Incr { tag, sent: conn.now })
                }
            };
            conn.send(&words);
            self.asked.push_back(asked);
        }
        conn.wake_in(LAST);
        self.latest = conn.now + REPLY_TIMEOUT.0;
    }

    fn report_violation(&mut self, what: String) {
        self.journal.borrow_mut().violation.get_or_insert(what);
    }
}

impl Client for ProxyClient {
    fn on_wake(&mut self, conn: &mut Connection<'_>) {
        if !self.asked.is_empty() {
            let is_paused = self.journal.borrow().writes_paused;
            conn.wake_in(LAST);
            if conn.now >= self.latest || is_paused && std::mem::replace(&mut self.warned, true) {
                self.report_violation(format!("a proxy did not answer {:?}", self.asked));
            }
        } else if conn.is_busy() {
            conn.wake_in(REPLY_TIMEOUT);
            conn.connect_to((Ipv4Addr::LOCALHOST, PROXY_PORT).into());
        } else {
            self.ask(conn);
        }
    }

    fn on_connect(&mut self, conn: &mut Connection<'_>) {
        self.ask(conn);
    }

    fn on_disconnect(&mut self, conn: &mut Connection<'_>) {
        self.asked.clear();
        self.rejected.clear();
        conn.wake_in(PAUSE);
    }

    fn on_reply(&mut self, reply: &Value, conn: &mut Connection<'_>) {
        conn.answered();
        let Some(asked) = self.asked.pop_front() else {
            return self.report_violation(format!("{reply:?} came without a request"));
        };
        match (asked, reply) {
            (Request::Incr { tag, sent }, Value::Integer(count)) => {
                let (client, value, at) = (self.number, *count, conn.now);
                let ack = Ack { client, tag, value, sent, at, ..Ack::default() };
                self.journal.borrow_mut().proxy_acks.push(ack);
                self.rejected.retain(|(earlier, _)| !earlier.uses(tag));
            }
            (Request::Echo(token), Value::Bulk(text))
                if *text == token.to_string().into_bytes() => {}
            (Request::Get(_), Value::Bulk(_) | Value::Null) => {}
            (Request::Several(count), Value::Array(values)) if values.len() == count => {}
            (Request::Echo(_), _) => self.report_violation(format!("{reply:?} answers {asked:?}")),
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
            _ => self.report_violation(format!("{reply:?} answers {asked:?}")),
        }
        if self.asked.is_empty() {
            if let Some((_, text)) = self.rejected.pop() {
                self.report_violation(format!("a plain client received {text}"));
            }
            conn.rest(REST);
        }
    }
}
