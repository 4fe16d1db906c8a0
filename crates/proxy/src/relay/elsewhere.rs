//! Requests that have to be sent again: to another server, or later.

use super::Relay;
use super::behind::{ABSENT, Behind, PATIENCE, PAUSE};
use super::cluster::{self, Redirect};
use super::dispatch::Sending;
use super::line::Place;
use super::link::{Expected, Stage, Whom};
use super::links::LinkId;
use super::login::LoginId;
use client::Target;
use core::net::IpAddr;
use machine::{Instant, NetError, Now, Out, Token};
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

/// So often a request follows at once where it is sent.
const HASTE: u8 = 4;
/// What a node has to hear before a request for a slot that it does not own yet.
const ASKING: &[u8] = b"*1\r\n$6\r\nASKING\r\n";

const UNKNOWN: &[u8] = b"-ERR The server was lost before it answered: this may have been done, \
    or not\r\n";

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
        let Some(redirect) = self.learn_from(id, error, now.mono) else { return false };
        let Some(link) = self.links.get_mut(id) else { return false };
        let (server, login) = (link.server, link.login);
        let front = self.servers[server as usize].1;
        let Some(mut expected) = link.expected.front().copied() else { return false };
        let Whom::Client(place) = expected.whom else { return false };
        let mut bytes = link.kept.all()[..expected.len].to_vec();
        link.pass();
        let client = self.client_mut(place.conn).filter(|client| client.line.birth == place.birth);
        let Some(client) = client else { return true };
        // Those that were sent behind it come back as well, in their order; no more may follow.
        client.waits = true;
        expected.comes_back(now.mono);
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
            expected.passed -= 1;
        }
        expected.len = bytes.len();
        expected.tries = expected.tries.saturating_add(1);
        match redirect {
            Redirect::Moved(slot, target) => {
                let server = self.server(&target, front);
                expected.spot = slot;
                if expected.tries <= HASTE {
                    self.send_on((server, login, place), expected, &bytes, out);
                    return true;
                }
            }
            Redirect::Ask(target) => {
                let server = self.server(&target, front);
                bytes.splice(..0, ASKING.iter().copied());
                expected.len = bytes.len();
                expected.passed += 1;
                self.send_on((server, login, place), expected, &bytes, out);
                return true;
            }
            Redirect::Later => {}
        }
        self.park((front, login), expected, bytes, now.mono);
        true
    }

    /// Takes note of what a node's error says about where a request belongs.
    pub(super) fn learn_from(
        &mut self,
        id: LinkId,
        error: &[u8],
        now: Instant,
    ) -> Option<Redirect> {
        let (asked, front) = &self.servers[self.links.server(id)? as usize];
        let (redirect, front) = (cluster::redirect(error, asked)?, *front);
        let moved = match &redirect {
            Redirect::Moved(slot, target) => Some((*slot, self.server(target, front))),
            _ => None,
        };
        let Behind::Cluster(cluster) = &mut self.behind[usize::from(front)] else { return None };
        if let Some((slot, server)) = moved {
            cluster.moved(slot, server);
            cluster.doubt(now);
        }
        Some(redirect)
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
        let ready = matches!(link.stage, Stage::Ready(_));
        if let Some(owner) = link.owner
            && let Some(client) = self.client_mut(owner.conn)
        {
            client.own.take_if(|own| *own == id);
            client.streams.retain(|stream| *stream != id);
            if link.streams && !ready {
                return self.defer_held(owner.conn, now, out);
            }
            if link.streams {
                // It may have missed messages: as with a server that is lost, it begins anew.
                return out.close_after_flush(owner.conn);
            }
        }
        let front = self.servers[link.server as usize].1;
        let clustered = matches!(self.behind[usize::from(front)], Behind::Cluster(_));
        self.links.suspect.extend((clustered && ready).then_some(link.server));
        let error = match why.filter(|_| !clustered) {
            Some(why) => format!("-ERR {why}\r\n").into_bytes(),
            None => UNKNOWN.to_vec(),
        };
        self.behind[usize::from(front)].lost(&link, why, now, out);
        // What was to leave at the end of this turn has not left.
        let mut sent = if ready { link.kept.len() - link.unsent } else { 0 };
        for (mut expected, bytes) in link.drain() {
            if ready {
                expected.comes_back(now.mono);
            }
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
                Whom::Move(front) => self.verdict(front, &error, now.mono, out),
                Whom::Trial(place) => self.not_tried(place, now, out),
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
                Whom::Move(front) => self.verdict(front, ABSENT, now.mono, out),
                _ => self.send(
                    (front, login),
                    Expected { sent: now.mono, ..expected },
                    &bytes,
                    now.mono,
                    out,
                ),
            }
        }
        self.resume_deferred(now, out);
        self.go_on_moving(now, out);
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
        let Behind::Cluster(cluster) = &mut self.behind[usize::from(front)] else { return };
        let known = cluster.servers.iter().map(|server| &self.servers[*server as usize].0);
        let nodes: Vec<&Target> = known.chain(&cluster.seeds.nodes).collect();
        let Some(target) = nodes.get(cluster.question.count % nodes.len().max(1)) else { return };
        let target = (*target).clone();
        let login = cluster.login(&mut self.logins);
        let server = self.server(&target, front);
        let mut request = Vec::new();
        encode(&["CLUSTER", "SLOTS"], &mut request);
        let sending = Sending { spot: 0, writes: false, request: &request };
        let expected = Expected::new(Whom::Front(front), &sending, now);
        self.send_to(server, login, expected, &request, out);
    }
}

/// Whether these are several requests that belong together.
fn is_burst(bytes: &[u8]) -> bool {
    bytes.starts_with(b"*1\r\n$5\r\nMULTI\r\n")
}
