//! Requests that have to be sent again: to another server, or later.

use super::Relay;
use super::behind::{Behind, PATIENCE};
use super::cluster::{self, Redirect};
use super::line::Place;
use super::link::{Expected, Stage, Whom};
use super::links::LinkId;
use super::login::{Login, LoginId};
use client::Target;
use core::net::IpAddr;
use machine::{Instant, Level, NetError, Now, Out, Span, Token};
use std::collections::BTreeMap;
use wire::reply::Protocol;
use wire::request::encode;

/// Requests that wait for a server, by when they are tried again.
#[derive(Default)]
pub(super) struct Parked {
    all: BTreeMap<(Instant, u64), Request>,
    count: u64,
}

struct Request {
    front: u16,
    login: LoginId,
    expected: Expected,
    bytes: Vec<u8>,
}

/// How long a request waits before it is tried again.
const PAUSE: Span = Span::millis(20);
/// So often a request follows at once where it is sent.
const HASTE: u8 = 4;
/// What a node has to hear before a request for a slot that it does not own yet.
const ASKING: &[u8] = b"*1\r\n$6\r\nASKING\r\n";

const UNKNOWN: &[u8] = b"-ERR The server was lost before it answered: this may have been done, \
    or not\r\n";
const ABSENT: &[u8] = b"-CLUSTERDOWN The server for this request was not found in time\r\n";

impl Parked {
    pub(super) fn next(&self) -> Option<Instant> {
        self.all.keys().next().map(|(at, _)| *at)
    }
}

impl Relay {
    /// Keeps a request for a while.
    #[cold]
    pub(super) fn park(
        &mut self,
        (front, login): (u16, LoginId),
        expected: Expected,
        bytes: Vec<u8>,
        now: Instant,
    ) {
        if let Behind::Cluster(cluster) = &mut self.behind[usize::from(front)] {
            cluster.doubt(now);
        }
        self.parked.count += 1;
        let request = Request { front, login, expected, bytes };
        self.parked.all.insert((now + PAUSE, self.parked.count), request);
    }

    /// Whether an error says that a request belongs elsewhere: then it goes there.
    #[cold]
    pub(super) fn goes_elsewhere(
        &mut self,
        id: LinkId,
        error: &[u8],
        now: Now,
        out: &mut Out,
    ) -> bool {
        let Some(link) = self.links.get_mut(id) else { return false };
        let (server, login) = (link.server, link.login);
        let (asked, front) = &self.servers[server as usize];
        let front = *front;
        if matches!(self.behind[usize::from(front)], Behind::Pool(_)) {
            return false;
        }
        let Some(redirect) = cluster::redirect(error, asked) else { return false };
        let Some(mut expected) = link.expected.front().copied() else { return false };
        let Whom::Client(place) = expected.whom else { return false };
        let mut bytes = link.kept.all()[..expected.len].to_vec();
        link.pass();
        let client = self.client_mut(place.conn).filter(|client| client.line.birth == place.birth);
        let Some(client) = client else { return true };
        // Those that were sent behind it come back as well, in their order; no more may follow.
        client.waits = true;
        if expected.since + PATIENCE <= now.mono {
            self.deliver(place, ABSENT, now, out);
            return true;
        }
        if expected.alone && is_burst(&bytes) {
            // What was watched is elsewhere now, and may have changed on its way.
            self.deliver_nothing(place, now, out);
            return true;
        }
        if let Some(bare) = bytes.strip_prefix(ASKING) {
            bytes = bare.to_vec();
            expected.passed = 0;
        }
        expected.len = bytes.len();
        expected.tries = expected.tries.saturating_add(1);
        match redirect {
            Redirect::Moved(slot, target) => {
                let server = self.server(&target, front);
                if let Behind::Cluster(cluster) = &mut self.behind[usize::from(front)] {
                    cluster.moved(slot, server);
                    cluster.doubt(now.mono);
                }
                if expected.tries <= HASTE {
                    self.send_on((server, login, place), expected, &bytes, out);
                    return true;
                }
            }
            Redirect::Ask(target) if expected.tries <= HASTE && !is_burst(&bytes) => {
                let server = self.server(&target, front);
                bytes.splice(..0, ASKING.iter().copied());
                expected.len = bytes.len();
                expected.passed = 1;
                self.send_on((server, login, place), expected, &bytes, out);
                return true;
            }
            _ => {}
        }
        self.park((front, login), expected, bytes, now.mono);
        true
    }

    /// Answers EXEC as if what was watched had changed.
    fn deliver_nothing(&mut self, place: Place, now: Now, out: &mut Out) {
        let speaks = self.sessions.get(place.conn).map(|session| session.protocol);
        let nothing: &[u8] = if speaks == Some(Protocol::Resp3) { b"_\r\n" } else { b"*-1\r\n" };
        self.deliver(place, nothing, now, out);
    }

    /// Sends a client's request to a server that another one has named.
    fn send_on(
        &mut self,
        (server, login, place): (u32, LoginId, Place),
        expected: Expected,
        bytes: &[u8],
        out: &mut Out,
    ) {
        if expected.alone {
            return self.send_alone((server, place), expected, bytes, out);
        }
        self.send_to(server, login, expected, bytes, out);
    }

    /// The number of a server behind a front.
    pub(super) fn server(&mut self, target: &Target, front: u16) -> u32 {
        let known = self.servers.iter().position(|(at, of)| at == target && *of == front);
        known.unwrap_or_else(|| {
            self.servers.push((target.clone(), front));
            self.servers.len() - 1
        }) as u32
    }

    /// A connection to a server could not be made, or is over.
    pub(super) fn lost(&mut self, id: LinkId, why: Option<NetError>, now: Now, out: &mut Out) {
        let Some(mut link) = self.links.remove(id, out) else { return };
        let sent = matches!(link.stage, Stage::Ready(_));
        if let Some(owner) = link.owner
            && let Some(client) = self.client_mut(owner.conn)
        {
            client.own.take_if(|own| *own == id);
            client.streams.retain(|stream| *stream != id);
            if link.streams {
                // It may have missed messages: as with a server that is lost, it begins anew.
                return out.close_after_flush(owner.conn);
            }
        }
        let front = self.servers[link.server as usize].1;
        let mut error = UNKNOWN.to_vec();
        let clustered = match &mut self.behind[usize::from(front)] {
            Behind::Cluster(cluster) => {
                cluster.doubt(now.mono);
                true
            }
            Behind::Pool(members) => {
                if let Some(index) = members.index(link.server) {
                    members.counts.count_end(index, &link, why);
                    if let Some(name) = members.failed(index, now) {
                        let text = format_args!("{name} fails, and is left out for a time");
                        out.log(Level::Notice, text);
                    }
                }
                if let Some(why) = why {
                    error = format!("-ERR {why}\r\n").into_bytes();
                }
                false
            }
        };
        // What was to leave at the end of this turn has not left.
        let mut sent = if sent { link.kept.len() - link.unsent } else { 0 };
        for (expected, bytes) in link.drain() {
            let in_doubt = expected.writes && sent > 0;
            sent = sent.saturating_sub(expected.len);
            match expected.whom {
                Whom::Client(place) if expected.alone && is_burst(&bytes) && !in_doubt => {
                    self.deliver_nothing(place, now, out);
                }
                Whom::Front(front) => {
                    if let Behind::Cluster(cluster) = &mut self.behind[usize::from(front)] {
                        cluster.unanswered(now.mono);
                    }
                }
                Whom::Client(place) if clustered && !in_doubt => {
                    if let Some(client) = self.client_mut(place.conn) {
                        client.waits |= client.line.birth == place.birth;
                    }
                    self.park((front, link.login), expected, bytes, now.mono);
                }
                Whom::Client(place) => self.deliver(place, &error, now, out),
                Whom::Trial(place) => self.tried(place, &error, now, out),
            }
        }
    }

    pub(super) fn resolved(&mut self, token: Token, found: &[IpAddr], now: Now, out: &mut Out) {
        let Some(id) = self.links.attempt(token) else { return };
        let Some(link) = self.links.get_mut(id) else { return };
        if let Stage::Reaching(reach) = &mut link.stage
            && let Err(why) = reach.resolved(found, out)
        {
            self.lost(id, Some(why), now, out);
        }
    }

    /// It is time for something.
    pub(super) fn wake(&mut self, now: Now, out: &mut Out) {
        while let Some(entry) = self.parked.all.first_entry()
            && entry.key().0 <= now.mono
        {
            let Request { front, login, expected, bytes } = entry.remove();
            match expected.whom {
                Whom::Client(place) if expected.since + PATIENCE <= now.mono => {
                    self.deliver(place, ABSENT, now, out);
                }
                _ => self.send((front, login), expected, &bytes, now.mono, out),
            }
        }
        self.look_for_silence(now, out);
        if self.sweep.take_if(|at| *at <= now.mono).is_some() {
            self.sweep(out);
        }
        for front in 0..self.behind.len() {
            match &mut self.behind[front] {
                Behind::Cluster(cluster) => {
                    if cluster.ask(now.mono) {
                        self.question(front as u16, now.mono, out);
                    }
                }
                Behind::Pool(members) => {
                    if members.again.is_some_and(|again| again <= now.mono) {
                        members.rebuild(now.mono);
                    }
                }
            }
        }
    }

    /// Asks a node who owns what: each time the next one.
    fn question(&mut self, front: u16, now: Instant, out: &mut Out) {
        let Behind::Cluster(cluster) = &self.behind[usize::from(front)] else { return };
        let known = cluster.servers.iter().map(|server| &self.servers[*server as usize].0);
        let nodes: Vec<&Target> = known.chain(&cluster.seeds.nodes).collect();
        let Some(target) = nodes.get(cluster.question.count % nodes.len().max(1)) else { return };
        let target = (*target).clone();
        let credentials = cluster.seeds.credentials.clone();
        let login = cluster
            .login
            .unwrap_or_else(|| self.logins.join(&Login { credentials, ..Login::default() }));
        if let Behind::Cluster(cluster) = &mut self.behind[usize::from(front)] {
            cluster.login = Some(login);
        }
        let server = self.server(&target, front);
        let mut request = Vec::new();
        encode(&["CLUSTER", "SLOTS"], &mut request);
        let expected = Expected {
            whom: Whom::Front(front),
            spot: 0,
            writes: false,
            alone: false,
            tries: 0,
            passed: 0,
            len: request.len(),
            since: now,
        };
        self.send_to(server, login, expected, &request, out);
    }
}

/// Whether these are several requests that belong together.
fn is_burst(bytes: &[u8]) -> bool {
    bytes.starts_with(b"*1\r\n$5\r\nMULTI\r\n")
}
