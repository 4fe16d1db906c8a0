//! Finds the primary through Sentinels, and sends its address to the forwarder.
//!
//! All Sentinels are polled, because one that was partitioned or has just started may name a former
//! primary. Whenever one names another server than the current one, all named servers are asked for
//! their ROLE. Of those that are not dead or replicas, the one that most Sentinels name is chosen.

use crate::poller::Poller;
use connector::{Credentials, Route, Target};
use machine::{Action, Address, Event, Instant, Level, Machine, Now, Out, Signal};
use wire::value::Value;

/// Configuration of a [`PrimaryDiscovery`].
pub struct DiscoveryConfig {
    /// The Sentinels.
    pub sentinels: Vec<Target>,
    /// Credentials for the Sentinels and servers, if needed.
    pub credentials: Option<Credentials>,
    /// Whether the Sentinels and servers use TLS.
    pub tls: bool,
    /// The name under which the primary is monitored.
    pub master: String,
    /// The port that clients connect to.
    pub port: u16,
    /// Address of the [`Forwarder`](crate::Forwarder) that receives the routes.
    pub forwarder: Address,
}

/// State machine that tracks the current primary by polling Sentinels.
pub struct PrimaryDiscovery {
    config: DiscoveryConfig,
    sentinels: Vec<Sentinel>,
    /// The servers that Sentinels name, in the order in which they were first named. Empty while
    /// all name the current one.
    candidates: Vec<Poller>,
    current: Option<Target>,
    tokens: u64,
}

struct Sentinel {
    poller: Poller,
    /// The failure that was logged last.
    logged: String,
}

impl Sentinel {
    /// The server that it names, or why it names none; `None` before its first reply.
    fn primary(&self, name: &str) -> Option<Result<Target, String>> {
        let text = |value: &Value| String::from_utf8(value.as_bytes()?.to_vec()).ok();
        let address = |parts: &[Value]| match parts {
            [host, port] => Some(Target { host: text(host)?, port: text(port)?.parse().ok()? }),
            _ => None,
        };
        let unknown = || format!("does not monitor '{name}'");
        Some(match self.poller.outcome.as_ref()? {
            Ok(Value::Array(parts)) => address(parts).ok_or_else(unknown),
            Ok(Value::Error(why)) => Err(format!("answers: {}", String::from_utf8_lossy(why))),
            Ok(_) => Err(unknown()),
            Err(why) => Err(why.clone()),
        })
    }
}

/// Whether a server can be the primary; `None` before its first reply. One that rejects ROLE, for
/// want of a password for example, is alive, and the Sentinels are believed.
fn may_be_primary(server: &Poller) -> Option<bool> {
    Some(match server.outcome.as_ref()? {
        Ok(Value::Array(role)) => role.first().and_then(Value::as_bytes) == Some(b"master"),
        Ok(_) => true,
        Err(_) => false,
    })
}

impl PrimaryDiscovery {
    /// Creates the state machine, which connects on its first wake-up.
    pub fn new(quest: DiscoveryConfig) -> Self {
        let words = ["SENTINEL", "GET-MASTER-ADDR-BY-NAME", &quest.master];
        let poll = |target: &Target| Sentinel {
            poller: Poller::new(target.clone(), quest.credentials.as_ref(), quest.tls, &words),
            logged: String::new(),
        };
        let sentinels = quest.sentinels.iter().map(poll).collect();
        PrimaryDiscovery {
            config: quest,
            sentinels,
            candidates: Vec::new(),
            current: None,
            tokens: 0,
        }
    }

    fn pollers(&mut self) -> impl Iterator<Item = &mut Poller> {
        self.sentinels.iter_mut().map(|sentinel| &mut sentinel.poller).chain(&mut self.candidates)
    }

    /// The server that each working Sentinel names. Logs the failures of the others.
    fn named(&mut self, out: &mut Out) -> Vec<Target> {
        let mut named = Vec::new();
        for sentinel in &mut self.sentinels {
            match sentinel.primary(&self.config.master) {
                Some(Ok(target)) => {
                    sentinel.logged.clear();
                    named.push(target);
                }
                Some(Err(why)) if why != sentinel.logged => {
                    let Target { host, port } = &sentinel.poller.target;
                    out.log(Level::Warning, format_args!("Sentinel {host}:{port} {why}"));
                    sentinel.logged = why;
                }
                _ => {}
            }
        }
        named
    }

    fn update_candidates(&mut self, named: &[Target], out: &mut Out) {
        let is_settled = named.iter().all(|target| Some(target) == self.current.as_ref());
        let wanted = if is_settled { &[] } else { named };
        let unwanted = self.candidates.extract_if(.., |server| !wanted.contains(&server.target));
        unwanted.for_each(|mut server| server.close(out));
        // The current one goes first, so that a newer name wins a tie.
        let current = wanted.iter().filter(|target| Some(*target) == self.current.as_ref());
        for target in current.chain(wanted) {
            if self.candidates.iter().all(|server| server.target != *target) {
                let (credentials, tls) = (self.config.credentials.as_ref(), self.config.tls);
                self.candidates.push(Poller::new(target.clone(), credentials, tls, &["ROLE"]));
            }
        }
    }

    fn choose(&mut self, out: &mut Out) {
        let named = self.named(out);
        self.update_candidates(&named, out);
        let rank = |server: &&Poller| {
            let votes = named.iter().filter(|target| **target == server.target).count();
            (may_be_primary(server) != Some(false), votes)
        };
        let Some(best) = self.candidates.iter().max_by_key(rank) else { return };
        // The port opens with the first route, and then explains why a client is not served.
        let is_first = self.current.is_none();
        let is_chosen = may_be_primary(best).is_some_and(|may| may || is_first);
        if !is_chosen || self.current.as_ref() == Some(&best.target) {
            return;
        }
        let (name, target) = (self.config.master.clone(), best.target.clone());
        let Target { host, port } = &target;
        out.log(Level::Notice, format_args!("The primary of '{name}' is {host}:{port}"));
        self.current = Some(target.clone());
        out.send_message(
            self.config.forwarder,
            Box::new(Route { name, port: self.config.port, target, private_only: false }),
        );
    }
}

impl Machine for PrimaryDiscovery {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        if self.pollers().any(|poller| poller.handle(&event, now.mono, out)) {
            return self.choose(out);
        }
        match event {
            Event::Started => out.act(Action::Ready),
            Event::Wake => {
                let mut tokens = self.tokens;
                self.pollers().for_each(|poller| poller.wake(&mut tokens, now.mono, out));
                self.tokens = tokens;
                self.choose(out);
            }
            Event::Connected { conn, .. } => out.close(conn),
            Event::Received { bytes, .. } => out.consumed(bytes.len()),
            Event::Signal(Signal::Interrupt | Signal::Terminate) => {
                out.act(Action::Exit { status: 0 });
            }
            _ => {}
        }
    }

    fn deadline(&self) -> Option<Instant> {
        let pollers =
            self.sentinels.iter().map(|sentinel| &sentinel.poller).chain(&self.candidates);
        pollers.map(|poller| poller.next).min()
    }
}
