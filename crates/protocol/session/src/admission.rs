//! The checks that every port applies: a server's, a Sentinel's and a proxy's.
//!
//! A connection passes [`Admission::accept`]. Each request is then decoded within
//! [`Admission::limits`], named by [`Renames::find`], validated by [`resolve`] and authorized by
//! [`Admission::check`]. A request that names no command is shown to [`reject_http`].

use crate::acl::Acl;
use crate::connection::{unknown_command, unknown_subcommand, wrong_arity};
use crate::gate;
use crate::renames::Renames;
use crate::session::{Session, Sessions, is_local};
use crate::tls::CertificateUser;
use machine::{ClientCertificate, ConnId, Instant, Level, Out, Peer};
use std::sync::Arc;
use wire::command::{self, Command, CommandId};
use wire::request::Limits;

/// The reply to a remote client in protected mode.
pub const DENIED: &str = "-DENIED Redis is running in protected mode because protected mode is \
    enabled and no password is set for the default user. In this mode connections are only \
    accepted from the loopback interface. If you want to connect from external computers to Redis \
    you may adopt one of the following solutions: 1) Just disable protected mode sending the \
    command 'CONFIG SET protected-mode no' from the loopback interface by connecting to Redis \
    from the same host the server is running, however MAKE SURE Redis is not publicly accessible \
    from internet if you do so. Use CONFIG REWRITE to make this change permanent. 2) \
    Alternatively you can just disable the protected mode by editing the Redis configuration \
    file, and setting the protected mode option to 'no', and then restarting the server. 3) If \
    you started the server manually just for testing, restart it with the '--protected-mode no' \
    option. 4) Set up an authentication password for the default user. NOTE: You only need to do \
    one of the above things in order for the server to start accepting connections from the \
    outside.\r\n";

/// The reply to a client that [`Admission::private_only`] rejects.
pub const DENIED_PUBLIC: &str = "-DENIED No password is set, so connections are only accepted \
    from loopback and private addresses. Set a password. To accept any client without one, set \
    'protected-mode no', or 'protected_mode: false' in a twemproxy pool.\r\n";

/// The error for a client beyond `maxclients`.
pub const TOO_MANY_CLIENTS: &str = "ERR max number of clients reached";
/// The error for a client that has not authenticated.
pub const NOAUTH: &str = "NOAUTH Authentication required.";
const DEBUG_DISABLED: &str = "ERR DEBUG command not allowed. If the enable-debug-command option is \
    set to \"local\", you can run it from a local connection, otherwise you need to set this \
    option in the configuration file, and then restart the server.";

/// The directives that `enable-protected-configs` is about.
pub const PROTECTED_CONFIGS: [&str; 2] = ["dir", "dbfilename"];

/// Which clients may use a dangerous command.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Allowed {
    /// None.
    #[default]
    No,
    /// All.
    Yes,
    /// Those that connect over loopback or a Unix socket.
    Local,
}

impl Allowed {
    fn to(self, session: &Session) -> bool {
        self == Allowed::Yes || self == Allowed::Local && session.is_local()
    }
}

/// The settings that decide which clients and requests a port accepts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Admission {
    /// The users, `requirepass` and the ACL directives.
    pub acl: Acl,
    /// `tls-auth-clients-user`.
    pub certificate_user: CertificateUser,
    /// `protected-mode`.
    pub protected_mode: bool,
    /// Without a password, only loopback and private addresses may connect. This takes the place of
    /// `protected-mode no` where that is the default, until the operator sets the directive.
    pub private_only: bool,
    /// `enable-debug-command`.
    pub debug_command: Allowed,
    /// `enable-protected-configs`.
    pub protected_configs: Allowed,
    /// `rename-command`.
    pub renames: Renames,
    /// `maxclients`.
    pub max_clients: u32,
    /// `proto-max-bulk-len`, in bytes.
    pub max_bulk: u64,
    /// `client-query-buffer-limit`, in bytes.
    pub max_query: usize,
}

impl Default for Admission {
    fn default() -> Self {
        let Limits { max_bulk, max_query, .. } = Limits::default();
        Admission {
            acl: Acl::default(),
            certificate_user: CertificateUser::Off,
            protected_mode: true,
            private_only: false,
            debug_command: Allowed::No,
            protected_configs: Allowed::No,
            renames: Renames::default(),
            max_clients: 10_000,
            max_bulk,
            max_query,
        }
    }
}

impl Admission {
    /// Opens a session for a new connection, or rejects the connection and returns false.
    /// The caller decides by [`Admission::capacity`] and its own limits whether there is room.
    pub fn accept(
        &self,
        sessions: &mut Sessions,
        has_room: bool,
        conn: ConnId,
        peer: &Peer,
        now: Instant,
        out: &mut Out,
    ) -> bool {
        let user = self.acl.default_user();
        if !has_room {
            out.queue(conn, format!("-{TOO_MANY_CLIENTS}\r\n").as_bytes());
        } else if self.is_local_only() && !is_local(peer) {
            out.queue(conn, DENIED.as_bytes());
        } else if self.is_private_only() && is_public(peer) {
            out.queue(conn, DENIED_PUBLIC.as_bytes());
        } else {
            sessions.open(conn, peer.clone(), now, user);
            let login = out.take_client_certificate().zip(sessions.get_mut(conn));
            if login.is_some_and(|(names, session)| !self.log_in_by_certificate(names, session)) {
                sessions.unmatched_certificates += 1;
            }
            return true;
        }
        out.close_after_flush(conn);
        false
    }

    /// `maxclients`, as a number of sessions.
    pub fn capacity(&self) -> usize {
        self.max_clients as usize
    }

    /// Whether protected mode rejects remote clients.
    pub fn is_local_only(&self) -> bool {
        self.protected_mode && self.acl.default_user().is_nopass()
    }

    /// Whether clients with a public address are rejected for want of a password.
    pub fn is_private_only(&self) -> bool {
        self.private_only && !self.acl.default_user().requires_auth()
    }

    /// Authenticates a new session as the enabled user that its certificate names, if any.
    /// Returns false if the certificate has names, and none is that of such a user.
    pub fn log_in_by_certificate(
        &self,
        certificate: ClientCertificate,
        session: &mut Session,
    ) -> bool {
        let names = match self.certificate_user {
            CertificateUser::Off => Vec::new(),
            CertificateUser::CommonName => Vec::from_iter(certificate.common_name),
            CertificateUser::Uri => certificate.uris,
        };
        let mut users = names.iter().filter_map(|name| self.acl.user(name.as_bytes()));
        let Some(user) = users.find(|user| user.is_enabled()) else { return names.is_empty() };
        session.set_user(Arc::clone(user));
        session.set_closed(gate::AUTH, false);
        true
    }

    /// A copy for a proxy, whose clients' permissions are checked by the servers.
    pub fn for_proxy(&self) -> Self {
        let (acl, certificate_user) = (self.acl.credentials_only(), CertificateUser::Off);
        Admission { acl, certificate_user, ..self.clone() }
    }

    /// How large a session's next request may be. Before AUTH it must be small.
    #[inline]
    pub fn limits(&self, session: &Session) -> Limits {
        let authenticated = session.is_authenticated();
        if session.modes.replays {
            // Any value that a primary can hold.
            return Limits { authenticated, max_bulk: u32::MAX.into(), max_query: usize::MAX };
        }
        Limits { authenticated, max_bulk: self.max_bulk, max_query: self.max_query }
    }

    /// Checks the [demands](gate::demands) of a command that depend on the client.
    ///
    /// # Errors
    /// The error reply.
    pub fn check(&self, demands: u32, session: &Session) -> Result<(), &'static str> {
        if demands & gate::PROTECTED != 0 && !self.debug_command.to(session) {
            return Err(DEBUG_DISABLED);
        }
        if demands & session.closed_gates & gate::AUTH != 0 { Err(NOAUTH) } else { Ok(()) }
    }

    /// Checks that a session may change this directive by CONFIG SET.
    ///
    /// # Errors
    /// The error reply.
    pub fn check_directive(&self, name: &[u8], session: &Session) -> Result<(), String> {
        let is_named = |protected: &&str| name.eq_ignore_ascii_case(protected.as_bytes());
        if self.protected_configs.to(session) || !PROTECTED_CONFIGS.iter().any(is_named) {
            return Ok(());
        }
        let name = String::from_utf8_lossy(name);
        Err(format!(
            "ERR CONFIG SET failed (possibly related to argument '{name}') - can't set protected \
             config"
        ))
    }

    /// [`Admission::check`], the directives of CONFIG SET and the restrictions on subscribers: all
    /// checks of a port that has no data of its own.
    ///
    /// # Errors
    /// The error reply.
    pub fn authorize(
        &self,
        spec: &Command,
        args: &[&[u8]],
        session: &Session,
    ) -> Result<(), String> {
        let demands = gate::demands(spec);
        self.check(demands, session)?;
        if demands & session.closed_gates & gate::UNSUBSCRIBED != 0 {
            return Err(gate::subscribed(spec));
        }
        if spec.id != CommandId::ConfigSet {
            return Ok(());
        }
        args[2..].iter().step_by(2).try_for_each(|name| self.check_directive(name, session))
    }
}

/// Whether a peer's address is neither a loopback nor a private one.
pub fn is_public(peer: &Peer) -> bool {
    matches!(peer, Peer::Tcp { remote, .. } if !machine::is_private_address(remote.ip()))
}

/// The command or subcommand of a request whose first word names `spec`. `exists` says whether this
/// kind of port has a command.
///
/// # Errors
/// The error reply for an unknown command or a wrong number of arguments.
#[inline]
pub fn resolve(
    spec: Option<&'static Command>,
    args: &[&[u8]],
    exists: impl Fn(&Command) -> bool,
) -> Result<&'static Command, String> {
    let spec = spec.filter(|spec| exists(spec)).ok_or_else(|| unknown_command(args))?;
    let spec = match args.get(1) {
        Some(word) if !spec.subcommands.is_empty() => command::lookup_sub(spec, word)
            .filter(|spec| exists(spec))
            .ok_or_else(|| unknown_subcommand(spec.name, word))?,
        _ => spec,
    };
    if spec.accepts(args.len()) { Ok(spec) } else { Err(wrong_arity(spec)) }
}

/// Closes a session whose unknown command `name` is part of an HTTP request, and returns whether it
/// was. A web page can make a browser send one, with commands in its body.
#[cold]
pub fn reject_http(name: &[u8], session: &mut Session, out: &mut Out) -> bool {
    if !name.eq_ignore_ascii_case(b"post") && !name.eq_ignore_ascii_case(b"host:") {
        return false;
    }
    session.closing = true;
    let client = session.remote();
    out.log(
        Level::Warning,
        format_args!("Possible SECURITY ATTACK detected: {client} sends HTTP. Connection aborted."),
    );
    true
}
