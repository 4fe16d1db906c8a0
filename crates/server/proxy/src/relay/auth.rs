//! Connection commands (AUTH, HELLO, RESET and others), which determine a client's server login.

use super::backend::Backend;
use super::dispatch::OutgoingRequest;
use super::link::{PendingRequest, Recipient};
use super::login::{Login, LoginId, encode_auth};
use super::merge::is_error;
use super::reply_queue::RequestId;
use super::{ClientContext, Relay};
use connector::Credentials;
use machine::{Instant, Now, Out, Span};
use session::acl::DEFAULT_USER;
use session::{Handled, Mode, gate};
use wire::command::CommandId;
use wire::number::parse_usize;
use wire::reply::Reply;

/// Credentials that a server is verifying.
pub(super) struct PendingAuth {
    login: LoginId,
    /// The HELLO request without its credentials, to be run once they are accepted.
    hello: Option<Vec<Vec<u8>>>,
}

/// Delay after which unused server connections are closed.
const IDLE_TIMEOUT: Span = Span::secs(10);
/// So many logins without clients keep their connections until then, for clients that reconnect
/// often. More would fill the servers' `maxclients`.
const MAX_UNUSED_LOGINS: usize = 4;

const NO_SUCH_DATABASE: &[u8] = b"-ERR DB index is out of range\r\n";

impl Relay {
    /// Runs a connection command in the proxy. Returns `None` for any other command, and
    /// `Some(false)` if it must wait.
    pub(super) fn connection_command(
        &mut self,
        id: CommandId,
        args: &[&[u8]],
        cx: &mut ClientContext<'_>,
    ) -> Option<bool> {
        let clustered = matches!(self.backends[usize::from(cx.client.front)], Backend::Cluster(_));
        // Later requests use other connections and must not overtake earlier ones.
        let changes_login = matches!(id, CommandId::Auth | CommandId::Hello | CommandId::Reset);
        let db = new_database(id, args, cx).filter(|_| clustered);
        if (changes_login || db.is_some()) && !cx.is_answered() {
            return Some(false);
        } else if let Some(db) = db {
            return Some(self.try_database(db, args, cx));
        }
        if clustered
            && matches!(id, CommandId::Auth | CommandId::Hello)
            && let Some((credentials, hello)) = credentials(id, args)
        {
            if !self.leave_user(&credentials, cx) {
                return Some(true);
            }
            // The proxy knows no user but the default one of its own node.
            let default_user = self.admission(cx.client.front).acl.default_user();
            if default_user.is_nopass() || user_of(Some(&credentials)) != DEFAULT_USER {
                return Some(self.try_login(credentials, hello, args, cx));
            }
            self.log_in_locally(id, args, credentials, cx);
            return Some(true);
        }
        if let Backend::Pool(members) = &self.backends[usize::from(cx.client.front)]
            && id == CommandId::Auth
            && members.pool.redis_auth.is_none()
        {
            // nutcracker's wording, which its clients recognize.
            cx.reply_error("ERR Client sent AUTH, but no password is set");
            return Some(true);
        }
        if matches!(id, CommandId::ClientReply) {
            cx.reply_error("ERR CLIENT REPLY is not possible through a proxy");
            return Some(true);
        }
        if id == CommandId::Reset {
            self.reset_client(cx);
        }
        let previous_protocol = cx.session.protocol;
        let mut encoded = Vec::new();
        if self.run_connection_command(id, args, cx.session, cx.client.front, &mut encoded)
            == Handled::No
        {
            return None;
        }
        if cx.session.protocol != previous_protocol || id == CommandId::Reset && clustered {
            let reset = id == CommandId::Reset && clustered;
            cx.session.closed_gates |= if reset { gate::AUTH } else { 0 };
            let old = if reset { Login::default() } else { self.logins.get(cx.client.login) };
            let login = self.logins.acquire(&Login { protocol: cx.session.protocol, ..old });
            self.release_login(std::mem::replace(&mut cx.client.login, login), cx.now.mono);
        }
        cx.reply(&encoded);
        Some(true)
    }

    fn reset_client(&mut self, cx: &mut ClientContext<'_>) {
        self.end_queue(cx);
        cx.client.watched = None;
        self.close_dedicated(cx);
        for stream in std::mem::take(&mut cx.client.pubsub_links) {
            self.links.remove(stream, cx.out);
        }
    }

    fn run_connection_command(
        &self,
        id: CommandId,
        args: &[&[u8]],
        session: &mut super::Session,
        front: u16,
        encoded: &mut Vec<u8>,
    ) -> Handled {
        let login = session::ServerContext {
            admission: self.admission(front),
            // A node has to confirm any other database.
            databases: session.db + 1,
            mode: Mode::Standalone,
            role: "master",
            version: self.setup.version,
            zone: "",
        };
        let mut reply = Reply::new(encoded, session.protocol);
        session::connection_command(id, args, session, login, &mut reply)
    }

    /// Before a client changes its user, gives up the connections that have the permissions of the
    /// old one. Returns false, after an error reply, if that would lose subscriptions.
    fn leave_user(&mut self, next: &Credentials, cx: &mut ClientContext<'_>) -> bool {
        if user_of(self.logins.get(cx.client.login).credentials.as_ref()) == user_of(Some(next)) {
            return true;
        }
        if !cx.client.pubsub_links.is_empty() {
            cx.reply_error(
                "ERR A subscriber cannot change its user through a proxy: send RESET first",
            );
            return false;
        }
        // If keys were watched, EXEC then fails as if they had changed.
        self.close_dedicated(cx);
        true
    }

    /// AUTH, or HELLO with credentials, at the port of a node that has a password.
    fn log_in_locally(
        &mut self,
        id: CommandId,
        args: &[&[u8]],
        credentials: Credentials,
        cx: &mut ClientContext<'_>,
    ) {
        let mut reply = Vec::new();
        self.run_connection_command(id, args, cx.session, cx.client.front, &mut reply);
        if !is_error(&reply) {
            let login = self.logins.acquire(&Login::new(credentials, cx.session));
            self.release_login(std::mem::replace(&mut cx.client.login, login), cx.now.mono);
        }
        cx.reply(&reply);
    }

    /// Verifies credentials by sending AUTH to one of the servers.
    fn try_login(
        &mut self,
        credentials: Credentials,
        hello: Option<Vec<Vec<u8>>>,
        args: &[&[u8]],
        cx: &mut ClientContext<'_>,
    ) -> bool {
        let login = Login::new(credentials.clone(), cx.session);
        self.verify_login(&login, hello, args, cx, |renames, request| {
            encode_auth(&credentials, renames, request);
        })
    }

    /// Changes the client's database, if one of the servers can select it.
    fn try_database(&mut self, db: u32, args: &[&[u8]], cx: &mut ClientContext<'_>) -> bool {
        // If keys were watched, EXEC then fails as if they had changed.
        self.close_dedicated(cx);
        let login = Login { db, ..self.logins.get(cx.client.login) };
        self.verify_login(&login, None, args, cx, |renames, request| {
            renames.encode(CommandId::Select, &args[1..], request);
        })
    }

    /// The client gets this login, unless it or the request that `encode` writes fails.
    fn verify_login(
        &mut self,
        login: &Login,
        hello: Option<Vec<Vec<u8>>>,
        args: &[&[u8]],
        cx: &mut ClientContext<'_>,
        encode: impl FnOnce(&session::Renames, &mut Vec<u8>),
    ) -> bool {
        let any = self.any_shard(cx);
        let Some((server, _)) = self.backends[usize::from(cx.client.front)].owner(any) else {
            return self.defer(cx);
        };
        cx.hold(args);
        let mut request = Vec::new();
        encode(self.renames_at(server), &mut request);
        let login = self.logins.acquire(login);
        self.close_unused_logins(MAX_UNUSED_LOGINS, cx.out);
        cx.client.pending_auth = Some(Box::new(PendingAuth { login, hello }));
        cx.client.waits = true;
        let recipient = Recipient::Auth(cx.expect());
        let sending = OutgoingRequest { shard: any, writes: false, request: &request };
        let expected = PendingRequest::new(recipient, &sending, cx.now.mono);
        self.send_to(server, login, expected, &request, cx.out);
        true
    }

    /// Retries an AUTH or COMMAND INFO query whose node was lost.
    #[cold]
    pub(super) fn retry_query(&mut self, request_id: RequestId, now: Now, out: &mut Out) {
        let Some(client) = self.client_of(request_id.conn, request_id.generation) else { return };
        client.replies.take_back();
        if let Some(trial) = client.pending_auth.take() {
            self.release_login(trial.login, now.mono);
        }
        self.defer_held(request_id.conn, now, out);
    }

    /// Handles the server's reply to a client's credentials.
    #[cold]
    pub(super) fn auth_replied(
        &mut self,
        request_id: RequestId,
        reply: &[u8],
        now: Now,
        out: &mut Out,
    ) {
        let client = self
            .client_mut(request_id.conn)
            .filter(|client| client.replies.generation == request_id.generation);
        let Some(client) = client else { return };
        let Some(trial) = client.pending_auth.take() else { return };
        client.held = None;
        if is_error(reply) {
            self.release_login(trial.login, now.mono);
            // To its clients, the proxy is a standalone server.
            let reply = match reply {
                b"-ERR SELECT is not allowed in cluster mode\r\n" => NO_SUCH_DATABASE,
                other => other,
            };
            return self.deliver(request_id, reply, now, out);
        }
        let Some(client) = self.client_mut(request_id.conn) else { return };
        let front = client.front;
        let old = std::mem::replace(&mut client.login, trial.login);
        self.release_login(old, now.mono);
        if let Some(session) = self.sessions.get_mut(request_id.conn) {
            session.closed_gates &= !gate::AUTH;
            session.db = self.logins.get(trial.login).db;
        }
        let Some(hello) = trial.hello else { return self.deliver(request_id, reply, now, out) };
        let Some(mut session) = self.sessions.take(request_id.conn) else { return };
        let args: Vec<&[u8]> = hello.iter().map(Vec::as_slice).collect();
        let mut encoded = Vec::new();
        self.run_connection_command(CommandId::Hello, &args, &mut session, front, &mut encoded);
        let login = Login { protocol: session.protocol, ..self.logins.get(trial.login) };
        self.sessions.put_back(session);
        let login = self.logins.acquire(&login);
        if let Some(client) = self.client_mut(request_id.conn) {
            client.login = login;
        }
        self.release_login(trial.login, now.mono);
        self.deliver(request_id, &encoded, now, out);
    }

    /// Releases one reference to a login.
    pub(super) fn release_login(&mut self, login: LoginId, now: Instant) {
        if self.logins.release(login) {
            self.sweep_after(now);
        }
    }

    /// Closes the connections of unused logins, except for the `kept` that were used last.
    fn close_unused_logins(&mut self, kept: usize, out: &mut Out) {
        for login in self.logins.unused().into_iter().rev().skip(kept) {
            if self.links.close_of(login, out) {
                self.logins.forget(login);
            }
        }
    }

    /// Schedules the closing of unused connections.
    pub(super) fn sweep_after(&mut self, now: Instant) {
        self.links.sweep.get_or_insert(now + IDLE_TIMEOUT);
    }

    /// Closes idle connections and those of unused logins.
    pub(super) fn sweep(&mut self, out: &mut Out) {
        self.links.close_idle(out);
        self.close_unused_logins(0, out);
    }
}

/// The database that a SELECT would change to.
pub(super) fn new_database(id: CommandId, args: &[&[u8]], cx: &ClientContext<'_>) -> Option<u32> {
    let number = parse_usize(args.get(1).filter(|_| id == CommandId::Select)?)?;
    u32::try_from(number).ok().filter(|db| *db != cx.session.db)
}

fn user_of(credentials: Option<&Credentials>) -> &[u8] {
    credentials.and_then(|credentials| credentials.user.as_deref()).unwrap_or(DEFAULT_USER)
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
    // As on a server, the last AUTH counts, and the argument of SETNAME is not an option.
    let (mut kept, mut rest) = (args.get(..2)?.to_vec(), &args[2..]);
    let mut found = None;
    while !rest.is_empty() {
        rest = match rest {
            [word, user, password, rest @ ..] if word.eq_ignore_ascii_case(b"auth") => {
                found = Some(of(Some(user), password));
                rest
            }
            _ => {
                let (option, rest) = rest.split_at(rest.len().min(2));
                kept.extend(option);
                rest
            }
        };
    }
    Some((found?, Some(kept.into_iter().map(<[u8]>::to_vec).collect())))
}
