//! Credentials, protocol and database of server connections.

use super::request::ClientId;
use crate::pools::Pool;
use connector::Credentials;
use session::{Renames, Session};
use wire::command::CommandId;
use wire::reply::Protocol;

/// The handshake parameters of a server connection. Clients with equal logins share connections.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Login {
    pub(crate) credentials: Option<Credentials>,
    pub(crate) protocol: Protocol,
    pub(crate) db: u32,
    /// The database is selected before AUTH, and so only on a server that requires no password.
    /// nutcracker does that, and the keys that it has written have to be found.
    pub(crate) selects_first: bool,
    /// For [probes](super::probes), which need connections of their own.
    pub(crate) is_probe: bool,
    pub(crate) mode: Mode,
}

/// What the nodes of a deployment are told about a connection.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) enum Mode {
    /// Nothing.
    #[default]
    Plain,
    /// That it comes from a proxy. This holds for the other modes too.
    Proxied,
    /// That it carries the reads of clients that have sent READONLY.
    Reading,
    /// CLIENT TRACKING ON with these options, for this client alone.
    Tracking(ClientId, Vec<Vec<u8>>),
}

impl Login {
    /// This login with other credentials.
    pub(crate) fn with_credentials(&self, credentials: Credentials, session: &Session) -> Self {
        let (protocol, db, mode) = (session.protocol, session.db, self.mode.clone());
        Login { credentials: Some(credentials), protocol, db, mode, ..Login::default() }
    }

    /// The client whose keys the connections of this login track.
    pub(crate) fn tracker(&self) -> Option<ClientId> {
        if let Mode::Tracking(client, _) = self.mode { Some(client) } else { None }
    }

    /// Returns the login for a pool's servers.
    pub(crate) fn of_pool(pool: &Pool) -> Self {
        let password = pool.redis_auth.clone();
        let credentials = password.map(|password| Credentials { user: None, password });
        let selects_first = credentials.is_some() && pool.redis_db != 0;
        Login { credentials, db: pool.redis_db, selects_first, ..Login::default() }
    }

    /// Returns the encoded handshake requests and their count. With `resets`, a login without
    /// credentials starts with RESET.
    pub(crate) fn greeting(&self, resets: bool, renames: &Renames) -> (Vec<u8>, u32) {
        let (mut encoded, mut count) = (Vec::new(), 0);
        if self.selects_first {
            renames.encode(CommandId::Select, &[self.db.to_string().as_bytes()], &mut encoded);
            count += 1;
        }
        if let Some(credentials) = &self.credentials {
            encode_auth(credentials, renames, &mut encoded);
            count += 1;
        } else if resets {
            renames.encode(CommandId::Reset, &[], &mut encoded);
            count += 1;
        }
        if self.protocol == Protocol::Resp3 {
            renames.encode(CommandId::Hello, &[b"3"], &mut encoded);
            count += 1;
        }
        if self.db != 0 && !self.selects_first {
            renames.encode(CommandId::Select, &[self.db.to_string().as_bytes()], &mut encoded);
            count += 1;
        }
        if self.mode != Mode::Plain {
            let words: &[&[u8]] =
                if self.mode == Mode::Reading { &[b"PROXIED", b"READONLY"] } else { &[b"PROXIED"] };
            renames.encode(CommandId::Deployment, words, &mut encoded);
            count += 1;
        }
        if let Mode::Tracking(_, options) = &self.mode {
            let words =
                [&b"TRACKING"[..], b"ON"].into_iter().chain(options.iter().map(Vec::as_slice));
            renames.encode(CommandId::Client, &words.collect::<Vec<_>>(), &mut encoded);
            count += 1;
        }
        (encoded, count)
    }
}

pub(crate) fn encode_auth(credentials: &Credentials, renames: &Renames, into: &mut Vec<u8>) {
    let words = credentials.user.iter().chain([&credentials.password]);
    renames.encode(CommandId::Auth, &words.map(Vec::as_slice).collect::<Vec<_>>(), into);
}

/// Index of a login in [`Logins`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct LoginId(pub(crate) u32);

/// The logins in use, with reference counts.
#[derive(Default)]
pub(crate) struct Logins {
    all: Vec<Option<(Login, u32)>>,
    /// Those without references, in the order in which they lost their last.
    unused: Vec<LoginId>,
}

impl Logins {
    /// Adds a reference to a login, registering it if it is new.
    pub(crate) fn acquire(&mut self, login: &Login) -> LoginId {
        let is_same =
            |entry: &Option<(Login, u32)>| entry.as_ref().is_some_and(|(known, _)| known == login);
        let known = self.all.iter().position(is_same);
        let at = known.or_else(|| self.all.iter().position(Option::is_none)).unwrap_or_else(|| {
            self.all.push(None);
            self.all.len() - 1
        });
        let (_, users) = self.all[at].get_or_insert_with(|| (login.clone(), 0));
        *users += 1;
        let id = LoginId(at as u32);
        self.unused.retain(|unused| *unused != id);
        id
    }

    /// Drops a reference. Returns whether it was the last one.
    pub(crate) fn release(&mut self, id: LoginId) -> bool {
        let Some(Some((_, users))) = self.all.get_mut(id.0 as usize) else { return false };
        self.unused.extend((*users == 1).then_some(id));
        *users = users.saturating_sub(1);
        *users == 0
    }

    /// Returns the logins without references, the most recently used last.
    pub(crate) fn unused(&self) -> Vec<LoginId> {
        self.unused.clone()
    }

    /// Removes a login, so that its ID can be reused.
    pub(crate) fn forget(&mut self, id: LoginId) {
        self.all[id.0 as usize] = None;
        self.unused.retain(|unused| *unused != id);
    }

    pub(crate) fn get(&self, id: LoginId) -> &Login {
        const NONE: &Login = &Login {
            credentials: None,
            protocol: Protocol::Resp2,
            db: 0,
            selects_first: false,
            is_probe: false,
            mode: Mode::Plain,
        };
        self.all.get(id.0 as usize).and_then(Option::as_ref).map_or(NONE, |(login, _)| login)
    }
}
