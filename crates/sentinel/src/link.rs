//! Connections to one server: one for commands, and to servers with data another for the channel on
//! which Sentinels greet.

use crate::address::Address;
use crate::group::Member;
use crate::names::Names;
use crate::periods::Periods;
use client::Reach;
use core::net::IpAddr;
use machine::{ConnId, Instant, Out, Span, Token};
use std::collections::{BTreeMap, VecDeque};
use wire::request::encode;

/// More unanswered requests than these are not sent to one server.
pub(crate) const MOST_PENDING: usize = 100;

/// How long an attempt to connect may take.
const ATTEMPT: Span = Span::secs(3);

/// What a reply is the answer to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Asked {
    Ping,
    Info,
    /// A greeting about this group.
    Hello(String),
    /// Whether the primary of this group is down.
    Down(String),
    /// To hand its role over.
    Handover,
    /// CLIENT PAUSE.
    Pause,
    /// CLIENT UNPAUSE.
    Resume,
    /// CONFIG REWRITE.
    Rewrite,
    /// To follow another server, or nobody.
    Directed,
    /// To let us in.
    Login,
    /// What follows shows in INFO.
    Nothing,
}

/// Whose a connection is.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Owner {
    /// A server of this group.
    Server(String, Member),
    /// A Sentinel, by its id.
    Fellow(String),
}

#[derive(Debug)]
enum State {
    Down,
    Trying(Reach),
    Up(ConnId),
}

/// What connections tell of the process at the other end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Life {
    /// There was none yet: it may still be starting.
    Unknown,
    Runs,
    /// There was one, and since then the host says that nobody listens.
    Ended,
}

/// One connection.
#[derive(Debug)]
struct Wire {
    state: State,
    /// When it came to stand.
    since: Instant,
}

/// Whose every connection and attempt is; `true`: it is for the channel.
#[derive(Default, Debug)]
pub(crate) struct Wires {
    conns: BTreeMap<ConnId, (Owner, bool)>,
    attempts: BTreeMap<Token, (Owner, bool)>,
    count: u64,
    pub(crate) names: Names,
}

impl Wires {
    /// Whose a connection is.
    pub(crate) fn owner(&self, conn: ConnId) -> Option<(Owner, bool)> {
        self.conns.get(&conn).cloned()
    }

    /// An attempt has ended; whose it was.
    pub(crate) fn settle(&mut self, token: Token) -> Option<(Owner, bool)> {
        self.attempts.remove(&token)
    }

    /// A connection has ended by itself; whose it was.
    pub(crate) fn ended(&mut self, conn: ConnId) -> Option<(Owner, bool)> {
        self.conns.remove(&conn)
    }

    fn begin(&mut self, owner: Owner, channel: bool) -> Token {
        self.count += 1;
        self.attempts.insert(Token(self.count), (owner, channel));
        Token(self.count)
    }
}

/// See the module's documentation.
#[derive(Debug)]
pub(crate) struct Link {
    command: Wire,
    channel: Option<Wire>,
    /// Replies to come.
    asked: VecDeque<Asked>,
    /// Our address at the connection for commands.
    pub(crate) local: Option<IpAddr>,
    /// When it was last tried to connect.
    tried: Option<Instant>,
    /// Whether the process is known to run, or to have ended.
    life: Life,
    /// The process has announced a shutdown.
    pub(crate) shuts_down: bool,
    /// When it last answered that it is well, and when it last answered a PING at all.
    pub(crate) well: Instant,
    pub(crate) answered: Instant,
    /// The first PING without an answer; at first that there is no link.
    pub(crate) unanswered: Option<Instant>,
    pub(crate) pinged: Option<Instant>,
    /// When anything last came on the channel.
    pub(crate) heard: Instant,
    /// When the last hello message was sent.
    pub(crate) hello_sent: Instant,
}

/// How a link is made.
pub(crate) struct Way<'a> {
    pub(crate) owner: Owner,
    pub(crate) address: &'a Address,
    pub(crate) source: Option<IpAddr>,
}

impl Link {
    /// One that is down. `data`: to a server that has a channel.
    pub(crate) fn new(data: bool, now: Instant) -> Self {
        let wire = || Wire { state: State::Down, since: now };
        Link {
            command: wire(),
            channel: data.then(wire),
            asked: VecDeque::new(),
            local: None,
            tried: None,
            life: Life::Unknown,
            shuts_down: false,
            well: now,
            answered: now,
            unanswered: Some(now),
            pinged: None,
            heard: now,
            hello_sent: now,
        }
    }

    /// Whether a connection is missing.
    pub(crate) fn is_down(&self) -> bool {
        let up = |wire: &Wire| matches!(wire.state, State::Up(_));
        !up(&self.command) || !self.channel.as_ref().is_none_or(up)
    }

    /// Whether commands can be sent.
    pub(crate) fn is_connected(&self) -> bool {
        matches!(self.command.state, State::Up(_))
    }

    /// Counts the server's silence from now.
    pub(crate) fn restart_timeout(&mut self, now: Instant) {
        self.unanswered = Some(now);
    }

    /// Whether an attempt to connect that began at this time or later was refused.
    pub(crate) fn was_refused_since(&self, since: Instant) -> bool {
        self.has_ended() && self.tried >= Some(since) && matches!(self.command.state, State::Down)
    }

    /// For how long it has not said that it is well, as far as that was asked.
    pub(crate) fn silence(&self, now: Instant) -> Span {
        match self.unanswered {
            Some(since) => now.since(since),
            None if self.is_down() => now.since(self.well),
            None => Span(0),
        }
    }

    /// Whether the process that was there is there no more.
    pub(crate) fn has_ended(&self) -> bool {
        self.life == Life::Ended
    }

    /// Whether it has ended without announcing that. An operator who shuts a primary down may stop
    /// the other servers and Sentinels next, and a failover that only some of them have seen loses
    /// writes when they start again.
    pub(crate) fn has_crashed(&self) -> bool {
        self.has_ended() && !self.shuts_down
    }

    /// Whether there has ever been a connection.
    pub(crate) fn has_stood(&self) -> bool {
        self.life != Life::Unknown
    }

    /// When the connection for commands came to stand.
    pub(crate) fn since(&self) -> Instant {
        self.command.since
    }

    /// How many replies are to come.
    pub(crate) fn pending(&self) -> usize {
        self.asked.len()
    }

    /// Whether this has been asked and not answered.
    pub(crate) fn awaits(&self, asked: &Asked) -> bool {
        self.asked.contains(asked)
    }

    /// Tries to connect what is missing, if that was not tried just now.
    pub(crate) fn open(
        &mut self,
        way: &Way<'_>,
        (period, now): (Span, Instant),
        (wires, out): (&mut Wires, &mut Out),
    ) {
        if way.address.port == 0 || self.tried.is_some_and(|tried| now.since(tried) < period) {
            return;
        }
        wires.names.refresh(&way.address.host, now, out);
        let addresses = wires.names.candidates(way.address);
        let to = (&addresses[..], way.address.port);
        for (channel, wire) in [(false, Some(&mut self.command)), (true, self.channel.as_mut())] {
            let Some(wire) = wire.filter(|wire| matches!(wire.state, State::Down)) else {
                continue;
            };
            self.tried = Some(now);
            let token = wires.begin(way.owner.clone(), channel);
            match Reach::to_addresses(to, way.source, token, out) {
                Ok(reach) => wire.state = State::Trying(reach),
                Err(_) => drop(wires.settle(token)),
            }
        }
    }

    fn wire(&mut self, channel: bool) -> Option<&mut Wire> {
        if channel { self.channel.as_mut() } else { Some(&mut self.command) }
    }

    /// An attempt has failed, since nobody listens there.
    pub(crate) fn refused(&mut self) {
        if self.life == Life::Runs {
            self.life = Life::Ended;
        }
    }

    /// A connection has ended by itself: it is made anew at once, which shows whether the process
    /// runs, unless it had only just come to stand.
    pub(crate) fn broke(&mut self, channel: bool, period: Span, now: Instant) {
        if self.wire(channel).is_some_and(|wire| now.since(wire.since) > period) {
            self.tried = None;
        }
        self.lost(channel);
    }

    /// An attempt has failed, or a connection has ended.
    pub(crate) fn lost(&mut self, channel: bool) {
        if let Some(wire) = self.wire(channel) {
            wire.state = State::Down;
        }
        if !channel {
            self.asked.clear();
        }
    }

    /// A connection stands, and this is said first; so many replies will answer it.
    pub(crate) fn stands(
        &mut self,
        (conn, owner, channel): (ConnId, Owner, bool),
        (greeting, replies): (&[u8], usize),
        now: Instant,
        (wires, out): (&mut Wires, &mut Out),
    ) {
        let Some(wire) = self.wire(channel) else { return out.close(conn) };
        *wire = Wire { state: State::Up(conn), since: now };
        (self.life, self.shuts_down) = (Life::Runs, false);
        wires.conns.insert(conn, (owner, channel));
        out.queue(conn, greeting);
        if channel {
            self.heard = now;
        } else {
            self.asked = std::iter::repeat_n(Asked::Nothing, replies).collect();
            if replies > 1 {
                self.asked[0] = Asked::Login;
            }
        }
    }

    /// Sends a command; whether it could be sent.
    pub(crate) fn ask(&mut self, words: &[&str], asked: Asked, out: &mut Out) -> bool {
        let State::Up(conn) = self.command.state else { return false };
        let mut bytes = Vec::new();
        encode(words, &mut bytes);
        out.queue(conn, &bytes);
        self.asked.push_back(asked);
        true
    }

    /// Asks whether it is well.
    pub(crate) fn ping(&mut self, name: &str, now: Instant, out: &mut Out) {
        if self.ask(&[name], Asked::Ping, out) {
            self.pinged = Some(now);
            self.unanswered.get_or_insert(now);
        }
    }

    /// Asks whether it is well, if it has not said so lately.
    pub(crate) fn ping_if_due(&mut self, name: &str, period: Span, now: Instant, out: &mut Out) {
        let asked = self.pinged.is_some_and(|at| now.since(at) <= Span(period.0 / 2));
        if now.since(self.answered) > period && !asked {
            self.ping(name, now, out);
        }
    }

    /// What the next reply is the answer to.
    pub(crate) fn answer(&mut self) -> Option<Asked> {
        self.asked.pop_front()
    }

    /// A PING was answered: whether by one who is well.
    pub(crate) fn ponged(&mut self, well: bool, now: Instant) {
        self.answered = now;
        if well {
            self.well = now;
            self.unanswered = None;
        }
    }

    /// Forgets attempts to connect that get no answer. The system asks an unreachable host again
    /// after ever longer pauses, and would see late that it is back.
    fn give_up(&mut self, now: Instant, wires: &mut Wires) {
        let late = self.tried.is_some_and(|tried| now.since(tried) >= ATTEMPT);
        for wire in [Some(&mut self.command), self.channel.as_mut()].into_iter().flatten() {
            if let State::Trying(reach) = &wire.state
                && late
            {
                wires.settle(reach.token());
                wire.state = State::Down;
            }
        }
    }

    /// Closes what has been silent for long, to be made anew: it may be dead without our knowing.
    pub(crate) fn renew(
        &mut self,
        down_after: Span,
        periods: &Periods,
        now: Instant,
        (wires, out): (&mut Wires, &mut Out),
    ) {
        let old = |wire: &Wire| {
            matches!(wire.state, State::Up(_)) && now.since(wire.since) > periods.reconnect
        };
        self.give_up(now, wires);
        let half = Span(down_after.0 / 2);
        let unanswered = self.unanswered.is_some_and(|since| now.since(since) > half);
        if old(&self.command) && unanswered && now.since(self.answered) > half {
            self.cut(false, wires, out);
        }
        let silent = now.since(self.heard) > Span(periods.publish.0 * 3);
        if self.channel.as_ref().is_some_and(old) && silent {
            self.cut(true, wires, out);
        }
    }

    /// Closes one of its connections, or gives up making it.
    pub(crate) fn cut(&mut self, channel: bool, wires: &mut Wires, out: &mut Out) {
        let Some(wire) = self.wire(channel) else { return };
        match &wire.state {
            State::Down => {}
            State::Trying(reach) => drop(wires.settle(reach.token())),
            State::Up(conn) => {
                wires.conns.remove(conn);
                out.close(*conn);
            }
        }
        self.lost(channel);
    }

    /// Replaces the connection for commands, or the attempt to make it, without delay.
    pub(crate) fn reconnect(&mut self, wires: &mut Wires, out: &mut Out) {
        self.cut(false, wires, out);
        if self.channel.as_ref().is_some_and(|wire| matches!(wire.state, State::Trying(_))) {
            self.cut(true, wires, out);
        }
        self.tried = None;
    }

    /// Closes both.
    pub(crate) fn close(&mut self, wires: &mut Wires, out: &mut Out) {
        self.cut(false, wires, out);
        self.cut(true, wires, out);
    }
}
