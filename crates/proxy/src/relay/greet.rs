//! Connection commands (AUTH, HELLO, RESET and others), which determine a client's server login.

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

/// Credentials that a server is verifying.
pub(super) struct Trial {
    login: LoginId,
    /// The HELLO request without its credentials, to be run once they are accepted.
    hello: Option<Vec<Vec<u8>>>,
}

/// Delay after which unused server connections are closed.
const IDLE: Span = Span::secs(10);

impl Relay {
    /// Runs a connection command in the proxy. Returns `None` for any other command, and
    /// `Some(false)` if it must wait.
    pub(super) fn own(
        &mut self,
        id: CommandId,
        args: &[&[u8]],
        visit: &mut Visit<'_>,
    ) -> Option<bool> {
        let clustered = matches!(self.behind[usize::from(visit.client.front)], Behind::Cluster(_));
        // Later requests use other connections and must not overtake earlier ones.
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
            // nutcracker's wording, which its clients recognize.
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

    /// Verifies credentials by sending AUTH to one of the servers.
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

    /// Retries an AUTH or COMMAND INFO query whose node was lost.
    #[cold]
    pub(super) fn not_tried(&mut self, place: Place, now: Now, out: &mut Out) {
        let Some(client) = self.client_of(place.conn, place.birth) else { return };
        client.line.take_back();
        if let Some(trial) = client.trial.take() {
            self.leave(trial.login, now.mono);
        }
        self.defer_held(place.conn, now, out);
    }

    /// Handles the server's reply to a client's credentials.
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

    /// Releases one reference to a login.
    pub(super) fn leave(&mut self, login: LoginId, now: Instant) {
        if self.logins.leave(login) {
            self.sweep_after(now);
        }
    }

    /// Schedules the closing of unused connections.
    pub(super) fn sweep_after(&mut self, now: Instant) {
        self.links.sweep.get_or_insert(now + IDLE);
    }

    /// Closes idle connections and those of unused logins.
    pub(super) fn sweep(&mut self, out: &mut Out) {
        self.links.close_idle(out);
        for login in self.logins.unused() {
            if self.links.close_of(login, out) {
                self.logins.forget(login);
            }
        }
    }
}

/// Extracts the credentials from AUTH or HELLO. For HELLO, also returns the remaining arguments.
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
