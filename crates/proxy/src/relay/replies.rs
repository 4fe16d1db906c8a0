//! From a server's bytes to replies, and from these to clients.

use super::behind::Behind;
use super::join::is_error;
use super::line::Place;
use super::link::{Expected, Stage, Whom};
use super::links::LinkId;
use super::{Relay, cluster};
use machine::{ConnId, Instant, Level, Now, Out, Token};

/// In place of WRONGPASS, for which a client would blame its own password.
const POOL_REFUSED: &[u8] =
    b"-NOAUTH Authentication required: the servers refuse the pool's redis_auth\r\n";

const NO_MULTI: &[u8] =
    b"-NOPERM The server has refused MULTI: the commands may have run one by one\r\n";

impl Relay {
    /// A connection to a server stands.
    pub(super) fn connected(&mut self, conn: ConnId, token: Token, out: &mut Out) {
        let login =
            self.links.attempt(token).and_then(|id| self.links.get_mut(id)).map(|l| l.login);
        let login = login.map(|login| self.logins.get(login)).unwrap_or_default();
        if self.links.connected((conn, token), &login, out).is_none() {
            out.close(conn);
        }
    }

    /// Bytes of a server: hands out every whole reply in them.
    pub(super) fn replies(&mut self, id: LinkId, bytes: &[u8], now: Now, out: &mut Out) {
        let mut at = 0;
        while at < bytes.len() {
            let Some(link) = self.links.get_mut(id) else {
                at = bytes.len();
                break;
            };
            link.heard = now.mono;
            match link.extent.find(&bytes[at..]) {
                Ok(None) => break,
                Ok(Some(len)) => {
                    let reply = &bytes[at..at + len];
                    at += len;
                    self.reply(id, reply, now, out);
                }
                Err(why) => {
                    let target = &self.servers[link.server as usize].0;
                    let (host, port) = (&target.host, target.port);
                    out.log(
                        Level::Warning,
                        format_args!("{host}:{port} does not speak Redis's protocol: {why}"),
                    );
                    self.lost(id, None, now, out);
                }
            }
        }
        self.pen.put_down(out);
        out.consumed(at);
    }

    #[inline]
    fn reply(&mut self, id: LinkId, reply: &[u8], now: Now, out: &mut Out) {
        let Some(link) = self.links.get_mut(id) else { return };
        if matches!(link.stage, Stage::Greeting(..)) {
            return self.greeted(id, reply, now, out);
        }
        link.traffic.replies += 1;
        link.traffic.reply_bytes += reply.len() as u64;
        if let Some(Expected { whom: Whom::Client(place), passed: 0, .. }) = link.expected.front()
            && link.is_plain()
            && !matches!(reply[0], b'-' | b'!' | b'>')
        {
            let place = *place;
            link.pass();
            return self.hand(place, reply, now, out);
        }
        self.pen.put_down(out);
        let owner = link.owner;
        if !link.proven {
            link.proven = true;
            let server = link.server;
            self.works(server);
        }
        let Some(link) = self.links.get_mut(id) else { return };
        if let Some(owner) = owner.filter(|_| link.streams) {
            return self.heard(id, owner, reply, now, out);
        }
        // What nobody asked for is a message, and nobody on a shared connection listens.
        let Some(expected) = link.expected.front().filter(|_| reply[0] != b'>') else { return };
        if link.passed < expected.passed {
            link.passed += 1;
            if is_error(reply) && link.omen.is_none() {
                link.omen = Some(reply.to_vec());
            }
            return;
        }
        link.passed = 0;
        let omen = link.omen.take();
        let mut errors = omen.as_deref().into_iter().chain([reply]);
        if is_error(reply) && errors.any(|error| self.goes_elsewhere(id, error, now, out)) {
            return;
        }
        let apart = omen.is_some() && reply.starts_with(b"-ERR EXEC without MULTI");
        let reply = if apart { NO_MULTI } else { reply };
        let Some(link) = self.links.get_mut(id) else { return };
        let whom = link.expected.front().map(|expected| expected.whom);
        link.pass();
        if let Some(owner) = owner {
            self.answered_alone(id, owner, now.mono, out);
        }
        match whom {
            Some(Whom::Client(place)) => self.deliver(place, reply, now, out),
            Some(Whom::Trial(place)) => self.tried(place, reply, now, out),
            Some(Whom::Front(front)) => self.told(front, id, reply, now.mono, out),
            Some(Whom::Move(front)) => {
                self.verdict(front, omen.as_deref().unwrap_or(reply), now.mono, out)
            }
            None => {}
        }
    }

    /// A server has answered: it is not about to be left out.
    #[cold]
    fn works(&mut self, server: u32) {
        let front = self.servers[server as usize].1;
        if let Behind::Pool(members) = &mut self.behind[usize::from(front)] {
            members.works(server);
        }
    }

    /// A server has answered the first words of a connection.
    #[cold]
    fn greeted(&mut self, id: LinkId, reply: &[u8], now: Now, out: &mut Out) {
        let Some(link) = self.links.get_mut(id) else { return };
        if !is_error(reply) || link.is_probing {
            let server = link.server;
            link.greeted(out);
            self.links.suspect.remove(&server);
            return;
        }
        // Whoever waits is told why it cannot be.
        let Some(mut link) = self.links.remove(id, out) else { return };
        let front = usize::from(self.servers[link.server as usize].1);
        let wrong = reply.starts_with(b"-WRONGPASS") || reply.starts_with(b"-ERR invalid password");
        let reply = match self.behind[front] {
            Behind::Pool(_) if wrong => POOL_REFUSED,
            _ => reply,
        };
        if let Some(owner) = link.owner.filter(|_| link.streams) {
            out.queue(owner.conn, reply);
            return out.close_after_flush(owner.conn);
        }
        for (expected, _) in link.drain() {
            match expected.whom {
                Whom::Client(place) => self.deliver(place, reply, now, out),
                Whom::Trial(place) => self.tried(place, reply, now, out),
                Whom::Front(front) => self.told(front, id, reply, now.mono, out),
                Whom::Move(front) => self.verdict(front, reply, now.mono, out),
            }
        }
    }

    /// The same as [`Relay::deliver`], for replies that may come one after another.
    #[inline]
    fn hand(&mut self, place: Place, reply: &[u8], now: Now, out: &mut Out) {
        let client = self.clients.get_mut(place.conn.0 as usize).and_then(Option::as_deref_mut);
        let Some(client) = client.filter(|client| client.line.birth == place.birth) else { return };
        client.line.take(place, reply, self.pen.at(place.conn, out));
        if client.waits && client.line.is_empty() {
            self.pen.put_down(out);
            self.resume(place.conn, now, out);
        }
    }

    /// Gives a client a reply, or a part of one.
    pub(super) fn deliver(&mut self, place: Place, reply: &[u8], now: Now, out: &mut Out) {
        let Some(client) = self.client_mut(place.conn) else { return };
        if client.line.birth != place.birth {
            return;
        }
        let mut buffer = out.take_reply(place.conn);
        let before = buffer.len();
        client.line.take(place, reply, &mut buffer);
        let goes_on = client.waits && client.line.is_empty();
        out.put_reply(place.conn, buffer, before);
        if goes_on {
            self.resume(place.conn, now, out);
        }
    }

    /// A node has said who owns which slots.
    #[cold]
    fn told(&mut self, front: u16, id: LinkId, reply: &[u8], now: Instant, out: &mut Out) {
        let server = self.links.get_mut(id).map(|link| link.server);
        let asked = server.map(|server| self.servers[server as usize].0.clone());
        let ranges = asked.and_then(|asked| cluster::read(reply, &asked));
        let ranges = ranges.filter(|ranges| !ranges.is_empty());
        let ranges: Option<Vec<(u16, u16, u32)>> = ranges.map(|ranges| {
            let number = |(first, last, target)| (first, last, self.server(&target, front));
            ranges.into_iter().map(number).collect()
        });
        let Behind::Cluster(cluster) = &mut self.behind[usize::from(front)] else { return };
        match ranges {
            Some(ranges) => cluster.told(&ranges, now),
            None => {
                if is_error(reply) && cluster.question.failures == 0 {
                    let why = String::from_utf8_lossy(&reply[1..]);
                    let why = why.trim_end();
                    let advice =
                        if why.starts_with("NOAUTH") { " Give the proxy a password." } else { "" };
                    let text = format_args!("The cluster does not tell who owns it: {why}{advice}");
                    out.log(Level::Warning, text);
                }
                cluster.unanswered(now);
            }
        }
    }
}
