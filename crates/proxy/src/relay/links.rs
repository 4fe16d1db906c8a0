//! All connections to servers.

use super::link::{Expected, Link, Stage, Traffic};
use super::login::LoginId;
use client::{Reach, Target};
use machine::{ConnId, Instant, Out, Token};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use wire::extent::Extent;

/// With more than this on its way to a server, in bytes, whoever adds to it waits for his replies.
const MOST_KEPT: usize = 64 << 20;

/// Names a connection to a server: its place, and which of those that had the place it is. So
/// whoever has kept the name of one that is gone reaches nobody.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct LinkId {
    at: u32,
    life: u64,
}

/// See the module's documentation.
#[derive(Default)]
pub(crate) struct Links {
    all: Vec<Option<(u64, Box<Link>)>>,
    free: Vec<u32>,
    by_conn: Vec<Option<LinkId>>,
    /// By login and server: those that clients share.
    shared: Vec<Vec<Option<LinkId>>>,
    /// By server and login: those that one client had, and any may have now.
    idle: BTreeMap<(u32, LoginId), Vec<LinkId>>,
    attempts: BTreeMap<Token, LinkId>,
    /// With requests to be sent at the turn's end.
    unsent: Vec<LinkId>,
    count: u64,
    /// Cluster nodes that have lost a connection and not answered since. A dying process may still
    /// accept the next one, and a write sent over it would be in doubt too.
    pub(crate) suspect: BTreeSet<u32>,
    /// A server has more on its way than it should.
    pub(crate) heavy: bool,
    /// When unused connections are closed.
    pub(crate) sweep: Option<Instant>,
}

impl Links {
    #[inline]
    pub(crate) fn at(&self, conn: ConnId) -> Option<LinkId> {
        *self.by_conn.get(conn.0 as usize)?
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, id: LinkId) -> Option<&mut Link> {
        let (life, link) = self.all.get_mut(id.at as usize)?.as_mut()?;
        (*life == id.life).then_some(&mut **link)
    }

    /// The connection to a server that clients with this login share.
    #[inline]
    pub(crate) fn shared(&self, server: u32, login: LoginId) -> Option<LinkId> {
        *self.shared.get(login.0 as usize)?.get(server as usize)?
    }

    /// Shares a connection from now on.
    pub(crate) fn share(&mut self, server: u32, login: LoginId, id: LinkId) {
        let (login, server) = (login.0 as usize, server as usize);
        if self.shared.len() <= login {
            self.shared.resize_with(login + 1, Vec::new);
        }
        if self.shared[login].len() <= server {
            self.shared[login].resize(server + 1, None);
        }
        self.shared[login][server] = Some(id);
    }

    /// Gives a connection a request.
    #[inline]
    pub(crate) fn push(&mut self, id: LinkId, expected: Expected, request: &[u8]) {
        let Some(link) = self.get_mut(id) else { return };
        let (first, kept) = (link.push(expected, request), link.kept.len());
        self.heavy |= kept > MOST_KEPT;
        if first {
            self.unsent.push(id);
        }
    }

    /// The turn ends: sends all requests.
    #[inline]
    pub(crate) fn send(&mut self, out: &mut Out) {
        while let Some(id) = self.unsent.pop() {
            if let Some(link) = self.get_mut(id) {
                link.send(out);
            }
        }
    }

    /// Begins to connect.
    pub(crate) fn open(
        &mut self,
        (server, target): (u32, &Target),
        login: LoginId,
        out: &mut Out,
    ) -> LinkId {
        self.count += 1;
        let token = Token(self.count);
        let link = Link {
            server,
            login,
            stage: Stage::Reaching(Reach::begin(target, None, token, out)),
            extent: Extent::default(),
            expected: VecDeque::new(),
            kept: super::kept::Kept::default(),
            unsent: 0,
            heard: Instant(0),
            proven: false,
            is_probing: false,
            passed: 0,
            traffic: Traffic::default(),
            omen: None,
            owner: None,
            streams: false,
        };
        let at = self.free.pop().unwrap_or(self.all.len() as u32);
        if at as usize == self.all.len() {
            self.all.push(None);
        }
        self.all[at as usize] = Some((self.count, Box::new(link)));
        let id = LinkId { at, life: self.count };
        self.attempts.insert(token, id);
        id
    }

    pub(crate) fn attempt(&self, token: Token) -> Option<LinkId> {
        self.attempts.get(&token).copied()
    }

    /// A connection stands: its first words leave. None: nobody wants it any more.
    pub(crate) fn connected(
        &mut self,
        (conn, token): (ConnId, Token),
        (greeting, count): (Vec<u8>, u32),
        out: &mut Out,
    ) -> Option<LinkId> {
        let id = self.attempts.remove(&token)?;
        if self.by_conn.len() <= conn.0 as usize {
            self.by_conn.resize(conn.0 as usize + 1, None);
        }
        self.by_conn[conn.0 as usize] = Some(id);
        let server = self.get_mut(id)?.server;
        let is_suspect = self.suspect.contains(&server);
        let link = self.get_mut(id)?;
        if count > 0 {
            link.stage = Stage::Greeting(conn, count);
            out.queue(conn, &greeting);
        } else if is_suspect {
            (link.stage, link.is_probing) = (Stage::Greeting(conn, 1), true);
            out.queue(conn, b"*1\r\n$4\r\nPING\r\n");
        } else {
            link.stage = Stage::Ready(conn);
            link.send(out);
        }
        Some(id)
    }

    /// Forgets a connection. If it stands, it is closed.
    pub(crate) fn remove(&mut self, id: LinkId, out: &mut Out) -> Option<Box<Link>> {
        self.get_mut(id)?;
        let (_, link) = self.all[id.at as usize].take()?;
        self.free.push(id.at);
        match &link.stage {
            Stage::Reaching(reach) => drop(self.attempts.remove(&reach.token())),
            Stage::Greeting(conn, _) | Stage::Ready(conn) => {
                self.by_conn[conn.0 as usize] = None;
                out.close(*conn);
            }
        }
        if let Some(idle) = self.idle.get_mut(&(link.server, link.login)) {
            idle.retain(|other| *other != id);
        }
        if self.shared(link.server, link.login) == Some(id) {
            self.shared[link.login.0 as usize][link.server as usize] = None;
        }
        Some(link)
    }

    /// The server at the other end.
    pub(crate) fn server(&self, id: LinkId) -> Option<u32> {
        let (life, link) = self.all.get(id.at as usize)?.as_ref()?;
        (*life == id.life).then_some(link.server)
    }

    /// How many there have been, or were tried.
    pub(crate) fn ever(&self) -> u64 {
        self.count
    }

    /// How many there are.
    pub(crate) fn len(&self) -> usize {
        self.all.len() - self.free.len()
    }

    /// How many requests a connection has answered; `None` if it is gone.
    pub(crate) fn answered(&self, id: LinkId) -> Option<u64> {
        let (life, link) = self.all.get(id.at as usize)?.as_ref()?;
        (*life == id.life).then(|| link.traffic.requests - link.expected.len() as u64)
    }

    /// Whether a released connection is at hand.
    pub(crate) fn has_idle(&self, server: u32, login: LoginId) -> bool {
        self.idle.get(&(server, login)).is_some_and(|idle| !idle.is_empty())
    }

    /// Whether there are any.
    pub(crate) fn is_busy(&self) -> bool {
        self.free.len() < self.all.len()
    }

    /// All of them.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Link> {
        self.all.iter().flatten().map(|(_, link)| &**link)
    }

    /// Those that owe an answer: to which server, whether to a blocking request, and since when
    /// they are silent.
    pub(crate) fn oldest(&self) -> impl Iterator<Item = (LinkId, u32, (bool, Instant))> {
        self.all.iter().zip(0..).filter_map(|(link, at)| {
            let (life, link) = link.as_ref()?;
            let id = LinkId { at, life: *life };
            let first = link.expected.front()?;
            Some((id, link.server, (first.blocks, first.sent.max(link.heard))))
        })
    }

    /// A client needs it no longer.
    pub(crate) fn release(&mut self, id: LinkId) {
        if let Some(link) = self.get_mut(id) {
            link.owner = None;
            let key = (link.server, link.login);
            self.idle.entry(key).or_default().push(id);
        }
    }

    /// One that was released.
    pub(crate) fn take_idle(&mut self, server: u32, login: LoginId) -> Option<LinkId> {
        self.idle.get_mut(&(server, login))?.pop()
    }

    /// Closes those that were released.
    pub(crate) fn close_idle(&mut self, out: &mut Out) {
        for id in std::mem::take(&mut self.idle).into_values().flatten() {
            self.remove(id, out);
        }
    }

    /// Closes all of a login that nobody waits for; whether none is left.
    pub(crate) fn close_of(&mut self, login: LoginId, out: &mut Out) -> bool {
        let mut all = true;
        for at in 0..self.all.len() {
            let of_login = self.all[at].as_ref().filter(|(_, link)| link.login == login);
            if let Some((life, link)) = of_login {
                let unused = link.expected.is_empty() && link.owner.is_none();
                if unused {
                    self.remove(LinkId { at: at as u32, life: *life }, out);
                }
                all &= unused;
            }
        }
        all
    }
}
