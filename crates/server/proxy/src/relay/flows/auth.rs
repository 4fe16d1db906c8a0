//! Connection commands (AUTH, HELLO, RESET and others), which determine a client's server login.

use super::{Context, Relay};
use crate::relay::clients::client::PendingAuth;
use crate::relay::commands::rules;
use crate::relay::login::{Login, Mode, encode_auth};
use crate::relay::merge::is_error;
use crate::relay::request::{ClientId, PendingRequest, Recipient};
use connector::Credentials;
use machine::Now;
use session::acl::DEFAULT_USER;
use session::gate;
use wire::command::CommandId;

/// This many logins without clients keep their connections for a while, for clients that reconnect
/// often. More would fill the servers' `maxclients`.
const MAX_UNUSED_LOGINS: usize = 4;

const NO_SUCH_DATABASE: &[u8] = b"-ERR DB index is out of range\r\n";

impl Relay {
    /// Runs a connection command in the proxy. Returns `None` for any other command.
    pub(super) fn connection_command(
        &mut self,
        id: CommandId,
        args: &[&[u8]],
        cx: &mut Context<'_>,
    ) -> Option<bool> {
        let front = cx.client.front;
        let pool = self.backends[front].pool();
        let is_cluster = pool.is_none();
        let db = rules::new_database(id, args, cx.session.db).filter(|_| is_cluster);
        // Later requests use other connections and must not overtake earlier ones.
        let changes_login = matches!(id, CommandId::Auth | CommandId::Hello | CommandId::Reset);
        let stops_reading =
            id == CommandId::Readwrite && self.links.login(cx.client.login).mode == Mode::Reading;
        if (changes_login || stops_reading || db.is_some()) && !cx.client.is_answered() {
            return Some(false);
        }
        if let Some(db) = db {
            return Some(self.select(db, args, cx));
        }
        match id {
            CommandId::Auth | CommandId::Hello if is_cluster => {
                if let Some((credentials, hello)) = credentials(id, args) {
                    return Some(self.log_in(id, args, credentials, hello, cx));
                }
            }
            // nutcracker's wording, which its clients recognize.
            CommandId::Auth if pool.is_some_and(|pool| pool.config().redis_auth.is_none()) => {
                return Some(cx.reply_error("ERR Client sent AUTH, but no password is set"));
            }
            CommandId::ClientReply => {
                return Some(cx.reply_error("ERR CLIENT REPLY is not possible through a proxy"));
            }
            CommandId::Readwrite if stops_reading => {
                cx.client.set_mode(Mode::Plain, &mut self.links, cx.now.mono);
            }
            CommandId::Reset => {
                self.trackers.remove(cx.session);
                self.end_transaction(cx);
                cx.client.watched = None;
                self.links.close(cx.client.dedicated.take(), cx.out);
                self.links.close(cx.client.pubsub_links.drain(..), cx.out);
                cx.client.notifications = None;
            }
            _ => {}
        }
        let previous_protocol = cx.session.protocol;
        let reply = self.frontends.run_connection_command(front, id, args, cx.session)?;
        let logs_out = id == CommandId::Reset && is_cluster;
        cx.session.modes.readonly |=
            logs_out && self.frontends.begins_readonly(cx.client.front, &cx.session.peer);
        if logs_out || cx.session.protocol != previous_protocol {
            cx.session.closed_gates |= if logs_out { gate::AUTH } else { 0 };
            let old =
                if logs_out { Login::default() } else { self.links.login(cx.client.login).clone() };
            let login = Login { protocol: cx.session.protocol, ..old };
            cx.client.set_login(&login, &mut self.links, cx.now.mono);
        }
        Some(cx.reply(&reply))
    }

    /// AUTH, or HELLO with credentials, from a client of a cluster.
    fn log_in(
        &mut self,
        id: CommandId,
        args: &[&[u8]],
        credentials: Credentials,
        hello: Option<Vec<Vec<u8>>>,
        cx: &mut Context<'_>,
    ) -> bool {
        let (front, user) = (cx.client.front, user_of(Some(&credentials)));
        // The client's own connections have the permissions of its old user.
        if user != user_of(self.links.login(cx.client.login).credentials.as_ref()) {
            if !cx.client.pubsub_links.is_empty() {
                return cx.reply_error(
                    "ERR A subscriber cannot change its user through a proxy: send RESET first",
                );
            }
            // If keys were watched, EXEC then fails as if they had changed.
            self.links.close(cx.client.dedicated.take(), cx.out);
        }
        // The proxy knows no user but the default one of its own node.
        let deployment = self.backends[front].deployment();
        if self.frontends[front].admission.acl.default_user().is_nopass()
            || user != DEFAULT_USER
            || deployment.is_some_and(|deployment| deployment.forwards_passwords())
        {
            let mut request = Vec::new();
            encode_auth(&credentials, self.frontends.renames(front), &mut request);
            let login = self.links.login(cx.client.login).with_credentials(credentials, cx.session);
            return self.verify_login(&login, hello, args, &request, cx);
        }
        let reply = self.frontends.run_connection_command(front, id, args, cx.session);
        let reply = reply.unwrap_or_default();
        if !is_error(&reply) {
            let login = self.links.login(cx.client.login).with_credentials(credentials, cx.session);
            cx.client.set_login(&login, &mut self.links, cx.now.mono);
        }
        cx.reply(&reply)
    }

    /// Changes the client's database, if one of the servers can select it.
    fn select(&mut self, db: u32, args: &[&[u8]], cx: &mut Context<'_>) -> bool {
        // If keys were watched, EXEC then fails as if they had changed.
        self.links.close(cx.client.dedicated.take(), cx.out);
        let mut request = Vec::new();
        self.frontends.renames(cx.client.front).encode(CommandId::Select, &args[1..], &mut request);
        let login = Login { db, ..self.links.login(cx.client.login).clone() };
        self.verify_login(&login, None, args, &request, cx)
    }

    /// The client gets this login, unless its handshake or `request` fails on one of the servers.
    fn verify_login(
        &mut self,
        login: &Login,
        hello: Option<Vec<Vec<u8>>>,
        args: &[&[u8]],
        request: &[u8],
        cx: &mut Context<'_>,
    ) -> bool {
        let backend = &self.backends[cx.client.front];
        let Some((server, _)) = backend.owner(backend.any_shard(cx.client.id.generation)) else {
            return self.deferred.defer(&mut self.backends, cx);
        };
        cx.hold(args);
        let login = self.links.logins().acquire(login);
        self.links.close_unused_logins(MAX_UNUSED_LOGINS, cx.out);
        cx.client.pending_auth = Some(Box::new(PendingAuth { login, hello }));
        let pending = PendingRequest::query(Recipient::Auth(cx.expect()), request, cx.now.mono);
        self.links.send(server, login, pending, request, cx.out);
        true
    }

    /// Handles the server's reply to that request, and returns the reply for the client.
    #[cold]
    pub(super) fn login_reply(&mut self, id: ClientId, reply: &[u8], now: Now) -> Option<Vec<u8>> {
        let (client, session) = self.clients.with_session(id)?;
        let PendingAuth { login, hello } = *client.pending_auth.take()?;
        client.held = None;
        if is_error(reply) {
            self.links.release_login(login, now.mono);
            // To its clients, the proxy is a standalone server.
            let has_one_db = reply == b"-ERR SELECT is not allowed in cluster mode\r\n";
            return Some(if has_one_db { NO_SUCH_DATABASE } else { reply }.to_vec());
        }
        let old = std::mem::replace(&mut client.login, login);
        self.links.release_login(old, now.mono);
        session.closed_gates &= !gate::AUTH;
        session.db = self.links.login(login).db;
        session.set_user_name(user_of(self.links.login(login).credentials.as_ref()));
        let Some(hello) = hello else { return Some(reply.to_vec()) };
        let args: Vec<&[u8]> = hello.iter().map(Vec::as_slice).collect();
        let reply =
            self.frontends.run_connection_command(client.front, CommandId::Hello, &args, session);
        let login = Login { protocol: session.protocol, ..self.links.login(login).clone() };
        client.set_login(&login, &mut self.links, now.mono);
        reply
    }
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
    let (mut kept, mut found) = (args.get(..2)?.to_vec(), None);
    for option in session::hello_options(args) {
        match option {
            [_, user, password] => found = Some(of(Some(user), password)),
            _ => kept.extend(option),
        }
    }
    Some((found?, Some(kept.into_iter().map(<[u8]>::to_vec).collect())))
}
