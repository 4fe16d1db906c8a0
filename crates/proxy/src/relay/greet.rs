//! AUTH, HELLO and the like: as whom a client's requests reach the servers.

use super::behind::Behind;
use super::dispatch::Sending;
use super::join::is_error;
use super::line::Place;
use super::link::{Expected, Whom};
use super::login::{Login, LoginId, encode_auth};
use super::{Relay, Visit};
use client::Credentials;
use front::{Mode, Spoken, gate};
use machine::{Instant, Now, Out, Span};
use wire::command::CommandId;
use wire::reply::Reply;

/// A password that the servers are asked about.
pub(super) struct Trial {
    login: LoginId,
    /// HELLO without the password, to be answered when that is right.
    hello: Option<Vec<Vec<u8>>>,
}

/// How long after their last use connections are closed.
const IDLE: Span = Span::secs(10);

impl Relay {
    /// What is about the client's own session. None: it is another command. False: it has to wait.
    pub(super) fn own(
        &mut self,
        id: CommandId,
        args: &[&[u8]],
        visit: &mut Visit<'_>,
    ) -> Option<bool> {
        let clustered = matches!(self.behind[usize::from(visit.client.front)], Behind::Cluster(_));
        // What follows goes over other connections, and must not overtake.
        let changes_login = matches!(id, CommandId::Auth | CommandId::Hello | CommandId::Reset);
        if changes_login && !visit.is_answered() {
            return Some(false);
        }
        if clustered
            && matches!(id, CommandId::Auth | CommandId::Hello)
            && let Some((credentials, hello)) = credentials(id, args)
        {
            if self.admission(visit.client.front).password.is_empty() {
                return Some(self.try_login(credentials, hello, args, visit));
            }
            self.log_in_locally(id, args, credentials, visit);
            return Some(true);
        }
        if let Behind::Pool(members) = &self.behind[usize::from(visit.client.front)]
            && id == CommandId::Auth
            && members.pool.redis_auth.is_none()
        {
            // In nutcracker's words, which its clients know.
            visit.refuse("ERR Client sent AUTH, but no password is set");
            return Some(true);
        }
        if matches!(id, CommandId::ClientReply) {
            visit.refuse("ERR CLIENT REPLY is not possible through a proxy");
            return Some(true);
        }
        if id == CommandId::Reset {
            visit.client.queue = None;
            visit.client.watched = None;
            self.drop_own(visit);
            for stream in std::mem::take(&mut visit.client.streams) {
                self.links.remove(stream, visit.out);
            }
        }
        let spoke = visit.session.protocol;
        let mut said = Vec::new();
        if self.speak(id, args, visit.session, visit.client.front, &mut said) == Spoken::Foreign {
            return None;
        }
        if visit.session.protocol != spoke || id == CommandId::Reset && clustered {
            let reset = id == CommandId::Reset && clustered;
            visit.session.closed |= if reset { gate::AUTH } else { 0 };
            let old = if reset { Login::default() } else { self.logins.get(visit.client.login) };
            let login = self.logins.join(&Login { protocol: visit.session.protocol, ..old });
            self.leave(std::mem::replace(&mut visit.client.login, login), visit.now.mono);
        }
        visit.say(&said);
        Some(true)
    }

    fn speak(
        &self,
        id: CommandId,
        args: &[&[u8]],
        session: &mut super::Session,
        front: u16,
        said: &mut Vec<u8>,
    ) -> Spoken {
        let login = front::Login {
            admission: self.admission(front),
            databases: 1,
            mode: Mode::Standalone,
            role: "master",
            version: self.setup.version,
        };
        let mut reply = Reply::new(said, session.protocol);
        front::speak(id, args, session, login, &mut reply)
    }

    /// AUTH, or HELLO with credentials, at the port of a node that has a password.
    fn log_in_locally(
        &mut self,
        id: CommandId,
        args: &[&[u8]],
        credentials: Credentials,
        visit: &mut Visit<'_>,
    ) {
        let mut reply = Vec::new();
        self.speak(id, args, visit.session, visit.client.front, &mut reply);
        if !is_error(&reply) {
            let login = self.logins.join(&Login::new(credentials, visit.session.protocol));
            self.leave(std::mem::replace(&mut visit.client.login, login), visit.now.mono);
        }
        visit.say(&reply);
    }

    /// The servers know who may come in: one of them is asked.
    fn try_login(
        &mut self,
        credentials: Credentials,
        hello: Option<Vec<Vec<u8>>>,
        args: &[&[u8]],
        visit: &mut Visit<'_>,
    ) -> bool {
        let any = self.any(visit);
        let Some((server, _)) = self.behind[usize::from(visit.client.front)].owner(any) else {
            return self.defer(visit);
        };
        visit.hold(args);
        let mut request = Vec::new();
        encode_auth(&credentials, self.renames_at(server), &mut request);
        let login = self.logins.join(&Login::new(credentials, visit.session.protocol));
        visit.client.trial = Some(Box::new(Trial { login, hello }));
        visit.client.waits = true;
        let (conn, birth) = (visit.session.conn, visit.client.line.birth);
        let number = visit.client.line.expect();
        let whom = Whom::Trial(Place { conn, birth, number, part: 0 });
        let sending = Sending { spot: any, writes: false, request: &request };
        let expected = Expected::new(whom, &sending, visit.now.mono);
        self.send_to(server, login, expected, &request, visit.out);
        true
    }

    /// The node that was asked about a password or a command is lost: its successor will be.
    #[cold]
    pub(super) fn not_tried(&mut self, place: Place, now: Now, out: &mut Out) {
        let Some(client) = self.client_of(place.conn, place.birth) else { return };
        client.line.take_back();
        if let Some(trial) = client.trial.take() {
            self.leave(trial.login, now.mono);
        }
        self.defer_held(place.conn, now, out);
    }

    /// A server has said whether a password is right.
    #[cold]
    pub(super) fn tried(&mut self, place: Place, reply: &[u8], now: Now, out: &mut Out) {
        let client = self.client_mut(place.conn).filter(|client| client.line.birth == place.birth);
        let Some(client) = client else { return };
        let Some(trial) = client.trial.take() else { return };
        client.held = None;
        if is_error(reply) {
            self.leave(trial.login, now.mono);
            return self.deliver(place, reply, now, out);
        }
        let Some(client) = self.client_mut(place.conn) else { return };
        let front = client.front;
        let old = std::mem::replace(&mut client.login, trial.login);
        self.leave(old, now.mono);
        self.sessions.get_mut(place.conn).into_iter().for_each(|it| it.closed &= !gate::AUTH);
        let Some(hello) = trial.hello else { return self.deliver(place, reply, now, out) };
        let Some(mut session) = self.sessions.take(place.conn) else { return };
        let args: Vec<&[u8]> = hello.iter().map(Vec::as_slice).collect();
        let mut said = Vec::new();
        self.speak(CommandId::Hello, &args, &mut session, front, &mut said);
        let login = Login { protocol: session.protocol, ..self.logins.get(trial.login) };
        self.sessions.put_back(session);
        let login = self.logins.join(&login);
        if let Some(client) = self.client_mut(place.conn) {
            client.login = login;
        }
        self.leave(trial.login, now.mono);
        self.deliver(place, &said, now, out);
    }

    /// One client less has this login.
    pub(super) fn leave(&mut self, login: LoginId, now: Instant) {
        if self.logins.leave(login) {
            self.sweep_after(now);
        }
    }

    /// Connections may be without use from now on.
    pub(super) fn sweep_after(&mut self, now: Instant) {
        self.links.sweep.get_or_insert(now + IDLE);
    }

    /// Closes connections that nobody has used for a while.
    pub(super) fn sweep(&mut self, out: &mut Out) {
        self.links.close_idle(out);
        for login in self.logins.unused() {
            if self.links.close_of(login, out) {
                self.logins.forget(login);
            }
        }
    }
}

/// The name and password in AUTH or HELLO, and what is left of HELLO without them.
fn credentials(id: CommandId, args: &[&[u8]]) -> Option<(Credentials, Option<Vec<Vec<u8>>>)> {
    let of = |user: Option<&[u8]>, password: &[u8]| Credentials {
        user: user.map(<[u8]>::to_vec),
        password: password.to_vec(),
    };
    if id == CommandId::Auth {
        return match args {
            [_, password] => Some((of(None, password), None)),
            [_, user, password] => Some((of(Some(user), password), None)),
            _ => None,
        };
    }
    let at = args.iter().skip(2).position(|word| word.eq_ignore_ascii_case(b"auth"))? + 2;
    let (user, password) = (args.get(at + 1)?, args.get(at + 2)?);
    let rest = args[..at].iter().chain(&args[at + 3..]).map(|word| word.to_vec()).collect();
    Some((of(Some(user), password), Some(rest)))
}
