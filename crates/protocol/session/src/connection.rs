//! Connection commands: AUTH, HELLO, PING, ECHO, SELECT, RESET, QUIT and the cluster read modes.

use crate::acl::DEFAULT_USER;
use crate::admission::Admission;
use crate::client::{BAD_NAME, client, is_printable};
use crate::introspect;
use crate::session::Session;
use std::sync::Arc;
use wire::command::CommandId;
use wire::number;
use wire::reply::{Protocol, Reply};

/// The server state that connection commands need.
#[derive(Clone, Copy)]
pub struct ServerContext<'a> {
    /// The users and the names of commands.
    pub admission: &'a Admission,
    /// How many databases there are.
    pub databases: u32,
    /// What kind of server it is.
    pub mode: Mode,
    /// `master` or `replica`, for HELLO.
    pub role: &'static str,
    /// The version that HELLO reports.
    pub version: &'static str,
    /// `availability-zone`, for HELLO; may be empty.
    pub zone: &'a str,
}

/// The server mode.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mode {
    /// A primary or replica outside a cluster.
    Standalone,
    /// A node of a cluster: it has database 0 only.
    Cluster,
    /// A Sentinel, which has no data.
    Sentinel,
}

impl Mode {
    /// Returns the name that HELLO and INFO show.
    pub fn name(self) -> &'static str {
        match self {
            Mode::Standalone => "standalone",
            Mode::Cluster => "cluster",
            Mode::Sentinel => "sentinel",
        }
    }
}

/// Whether a command was handled.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Handled {
    /// It was a connection command, and has been answered.
    Yes,
    /// The caller must run it.
    No,
    /// AUTH or HELLO has been answered with WRONGPASS, which the caller logs.
    WrongPassword {
        /// The argument that names the user, if any.
        user: Option<usize>,
    },
}

/// Runs a connection command, a CLIENT subcommand on the own session, or COMMAND.
pub fn connection_command(
    id: CommandId,
    args: &[&[u8]],
    session: &mut Session,
    login: ServerContext<'_>,
    reply: &mut Reply<'_>,
) -> Handled {
    let clustered = login.mode == Mode::Cluster;
    match id {
        CommandId::Ping => ping(args, session, reply),
        CommandId::Echo => reply.bulk(args[1]),
        CommandId::Select => select(args[1], session, login, reply),
        CommandId::Auth => return auth(args, session, login, reply),
        CommandId::Hello => return hello(args, session, login, reply),
        CommandId::Quit => {
            reply.ok();
            session.closing = true;
        }
        CommandId::Reset if session.modes.replica => {
            reply.error("ERR can only reset normal client connections");
        }
        CommandId::Reset => {
            session.reset(login.admission.acl.default_user());
            reply.set_protocol(Protocol::Resp2);
            reply.simple("RESET");
        }
        CommandId::Readonly => {
            session.modes.readonly = true;
            reply.ok();
        }
        CommandId::Readwrite => {
            session.modes.readonly = false;
            reply.ok();
        }
        CommandId::Asking if clustered => {
            session.modes.asking = true;
            session.set_gates();
            reply.ok();
        }
        CommandId::Asking => {
            reply.error("ERR This instance has cluster support disabled");
        }
        // CLUSTER HELP is available only in cluster mode, which the caller checks.
        CommandId::ClusterHelp => return Handled::No,
        CommandId::CommandInfo | CommandId::CommandDocs => {
            return introspect::command(id, &usual_names(args, login), login.mode, reply);
        }
        _ if client(id, args, session, reply) == Handled::Yes => {}
        _ => return introspect::command(id, args, login.mode, reply),
    }
    Handled::Yes
}

/// The words of COMMAND INFO or DOCS, with the usual name for each renamed command.
fn usual_names<'a>(args: &[&'a [u8]], login: ServerContext<'_>) -> Vec<&'a [u8]> {
    let usual = |name: &&'a [u8]| match login.admission.renames.find(name) {
        Some(spec) => spec.name.as_bytes(),
        None if wire::command::lookup(name).is_some() => b"",
        None => *name,
    };
    args[..2].iter().copied().chain(args[2..].iter().map(usual)).collect()
}

fn ping(args: &[&[u8]], session: &mut Session, reply: &mut Reply<'_>) {
    // A RESP2 subscriber expects every reply in the form of a message.
    let listens = session.closed_gates & crate::gate::UNSUBSCRIBED != 0;
    match args {
        [_] | [_, _] if listens => {
            let heartbeat = args.get(1).and_then(|text| wire::sentinel::Heartbeat::parse(text));
            session.modes.heartbeat = heartbeat.or(session.modes.heartbeat);
            reply.array(2);
            reply.bulk(b"pong");
            reply.bulk(args.get(1).copied().unwrap_or_default());
        }
        [_] => reply.simple("PONG"),
        [_, text] => reply.bulk(text),
        _ => reply.error("ERR wrong number of arguments for 'ping' command"),
    }
}

fn select(word: &[u8], session: &mut Session, login: ServerContext<'_>, reply: &mut Reply<'_>) {
    let Some(db) = number::parse_i64(word) else {
        return reply.error("ERR value is not an integer or out of range");
    };
    if i32::try_from(db).is_err() {
        let (least, most) = (i32::MIN, i32::MAX);
        let text = format!("ERR value is out of range, value must between {least} and {most}");
        return reply.error(&text);
    }
    if login.mode == Mode::Cluster && login.databases == 1 && db != 0 {
        return reply.error("ERR SELECT is not allowed in cluster mode");
    }
    if db < 0 || db >= i64::from(login.databases) {
        return reply.error("ERR DB index is out of range");
    }
    session.db = db as u32;
    reply.ok();
}

const WRONGPASS: &str = "WRONGPASS invalid username-password pair or user is disabled.";

const NO_PASSWORD: &str = "ERR AUTH <password> called without any password configured for the \
    default user. Are you sure your configuration is correct?";

const HELLO_NOAUTH: &str = "NOAUTH HELLO must be called with the client already authenticated, \
    otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client \
    and select the RESP protocol version at the same time";

fn auth(
    args: &[&[u8]],
    session: &mut Session,
    login: ServerContext<'_>,
    reply: &mut Reply<'_>,
) -> Handled {
    let acl = &login.admission.acl;
    let (name, password) = match args {
        [_, _] if acl.default_user().is_nopass() => return refuse(NO_PASSWORD, reply),
        [_, password] => (DEFAULT_USER, *password),
        [_, name, password] => (*name, *password),
        _ => return refuse("ERR syntax error", reply),
    };
    let Some(user) = acl.authenticate(name, password) else {
        reply.error(WRONGPASS);
        return Handled::WrongPassword { user: (args.len() == 3).then_some(1) };
    };
    session.set_user(Arc::clone(user));
    session.set_closed(crate::gate::AUTH, false);
    reply.ok();
    Handled::Yes
}

fn refuse(error: &str, reply: &mut Reply<'_>) -> Handled {
    reply.error(error);
    Handled::Yes
}

fn hello(
    args: &[&[u8]],
    session: &mut Session,
    login: ServerContext<'_>,
    reply: &mut Reply<'_>,
) -> Handled {
    let protocol = match args.get(1).map(|version| number::parse_i64(version)) {
        None => session.protocol,
        Some(Some(2)) => Protocol::Resp2,
        Some(Some(3)) => Protocol::Resp3,
        Some(Some(_)) => return refuse("NOPROTO unsupported protocol version", reply),
        Some(None) => {
            return refuse("ERR Protocol version is not an integer or out of range", reply);
        }
    };
    let (mut name, mut user_at, mut at) = (None, None, 2);
    for option in hello_options(args) {
        match (option[0].to_ascii_lowercase().as_slice(), &option[1..]) {
            (b"auth", [_, _]) => user_at = Some(at + 1),
            (b"setname", [word]) if !is_printable(word) => return refuse(BAD_NAME, reply),
            (b"setname", [word]) => name = Some(String::from_utf8_lossy(word).into_owned()),
            _ => {
                let option = String::from_utf8_lossy(option[0]);
                return refuse(&format!("ERR Syntax error in HELLO option '{option}'"), reply);
            }
        }
        at += option.len();
    }
    match user_at.map(|at| login.admission.acl.authenticate(args[at], args[at + 1])) {
        Some(Some(user)) => session.set_user(Arc::clone(user)),
        Some(None) => {
            reply.error(WRONGPASS);
            return Handled::WrongPassword { user: user_at };
        }
        None if session.is_authenticated() => {}
        None => return refuse(HELLO_NOAUTH, reply),
    }
    session.set_closed(crate::gate::AUTH, false);
    session.protocol = protocol;
    if let Some(name) = name {
        session.label.name = name;
    }
    reply.set_protocol(protocol);
    hello_reply(session, login, reply);
    Handled::Yes
}

/// Each option of a HELLO request with its arguments. Only a complete AUTH has three words. A user,
/// a password or a name may be that word too, and the last AUTH counts.
pub fn hello_options<'w, 'a>(args: &'w [&'a [u8]]) -> impl Iterator<Item = &'w [&'a [u8]]> {
    let mut rest = args.get(2..).unwrap_or_default();
    std::iter::from_fn(move || {
        let len = if rest.first()?.eq_ignore_ascii_case(b"auth") { 3 } else { 2 };
        rest.split_off(..len.min(rest.len()))
    })
}

fn hello_reply(session: &Session, login: ServerContext<'_>, reply: &mut Reply<'_>) {
    let has_role = login.mode != Mode::Sentinel;
    reply.map(6 + usize::from(has_role) + usize::from(!login.zone.is_empty()));
    reply.field("server").bulk(b"redis");
    reply.field("version").bulk(login.version.as_bytes());
    reply.field("proto").integer(if session.protocol == Protocol::Resp3 { 3 } else { 2 });
    reply.field("id").integer(session.id as i64);
    reply.field("mode").bulk(login.mode.name().as_bytes());
    if has_role {
        reply.field("role").bulk(login.role.as_bytes());
    }
    reply.field("modules").array(0);
    if !login.zone.is_empty() {
        reply.field("availability_zone").bulk(login.zone.as_bytes());
    }
}

/// The error for a subcommand that does not exist.
pub fn unknown_subcommand(command: &str, word: &[u8]) -> String {
    let word = String::from_utf8_lossy(&word[..word.len().min(128)]);
    let name = command.to_ascii_uppercase();
    format!("ERR unknown subcommand '{word}'. Try {name} HELP.")
}

/// The error for a command that does not exist.
pub fn unknown_command(args: &[&[u8]]) -> String {
    let shown = |word: &[u8], most: usize| {
        String::from_utf8_lossy(&word[..word.len().min(most)]).into_owned()
    };
    let name = shown(args[0], 128);
    let mut rest = String::new();
    for arg in &args[1..] {
        if rest.len() >= 128 {
            break;
        }
        let most = 128 - rest.len();
        rest.push_str(&format!("'{}' ", shown(arg, most)));
    }
    format!("ERR unknown command '{name}', with args beginning with: {rest}")
}

/// The error for a command with too few or too many arguments.
pub fn wrong_arity(spec: &wire::command::Command) -> String {
    format!("ERR wrong number of arguments for '{}' command", spec.full_name())
}
