//! CLIENT subcommands on the caller's own session, and CLIENT LIST formatting.

use crate::client_tracking::{redirect, set_caching, tracking_info};
use crate::connection::Handled;
use crate::session::{Replies, Session, Side, write_address};
use crate::tracking::TrackingMode;
use machine::Instant;
use wire::command::CommandId;
use wire::number;
use wire::reply::{Protocol, Reply};

/// A client's type, as in CLIENT LIST TYPE.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClientType {
    /// An ordinary client.
    Normal,
    /// This node's primary.
    Primary,
    /// A replica.
    Replica,
    /// A subscriber.
    Pubsub,
}

impl ClientType {
    /// Parses a type name, ignoring case.
    pub fn by_name(name: &[u8]) -> Option<Self> {
        Some(match name.to_ascii_lowercase().as_slice() {
            b"normal" => ClientType::Normal,
            b"master" | b"primary" => ClientType::Primary,
            b"slave" | b"replica" => ClientType::Replica,
            b"pubsub" => ClientType::Pubsub,
            _ => return None,
        })
    }
}

/// The statistics of a client that its session does not hold.
#[derive(Clone, Copy, Debug)]
pub struct ClientStats {
    /// The client's type.
    pub kind: ClientType,
    /// It is blocked.
    pub blocked: bool,
    /// One of its watched keys has changed.
    pub dirty: bool,
    /// Bytes of the current request with its framing, and of its arguments alone.
    pub request: (usize, usize),
    /// Output bytes in its buffer, output bytes in shared chunks, and the number of those chunks.
    pub output: (usize, usize, usize),
    /// Bytes of memory that its output takes.
    pub held: usize,
    /// Bytes written to it.
    pub sent: u64,
}

impl ClientStats {
    /// Bytes of memory that the session takes, in constant time.
    pub fn footprint(&self, session: &Session) -> usize {
        let texts = [&session.label.name, &session.label.library[0], &session.label.library[1]];
        let input = session.decoder.held_bytes() + self.request.0 + self.request.1;
        size_of::<Session>()
            + texts.iter().map(|text| text.capacity()).sum::<usize>()
            + input
            + session.transaction.footprint()
            + session.waiting.footprint()
            + session.fieldsets.as_ref().map_or(0, |fieldsets| fieldsets.footprint())
            + session.push.subscribed.as_ref().map_or(0, |subscribed| subscribed.footprint())
            + session.push.tracked.as_ref().map_or(0, |tracked| tracked.footprint())
            + self.held
    }
}

/// Appends a session's CLIENT LIST line. It does not allocate, because there may be very many
/// sessions.
pub fn describe(session: &Session, stats: &ClientStats, now: Instant, line: &mut Vec<u8>) {
    client_info(session, stats, now, line);
    line.pop();
    // Newer fields go last, for parsers that expect the order of Redis 7.
    number(line, " watch=", session.transaction.watched.len() as u64);
    text(line, if session.modes.redirect { " capa=r" } else { " capa=" });
    number(line, " tot-net-in=", session.activity.input_bytes);
    number(line, " tot-net-out=", stats.sent);
    number(line, " tot-cmds=", session.activity.commands);
    line.push(b'\n');
}

/// Appends the line of CLIENT INFO and ACL LOG. It has only the fields of Redis 7.2, because
/// clients such as go-redis reject any other.
pub fn client_info(session: &Session, stats: &ClientStats, now: Instant, line: &mut Vec<u8>) {
    let seconds = |since| now.since(since).0 / 1_000_000_000;
    let (buffer, shared, pieces) = stats.output;
    let [library, version] = &session.label.library;
    let queue = session.transaction.queue.as_ref();
    number(line, "id=", session.id);
    text(line, " addr=");
    write_address(&session.peer, Side::Remote, line);
    text(line, " laddr=");
    write_address(&session.peer, Side::Local, line);
    number(line, " fd=", u64::from(session.conn.0));
    text(line, " name=");
    text(line, &session.label.name);
    number(line, " age=", seconds(session.activity.since));
    number(line, " idle=", seconds(session.activity.active));
    text(line, " flags=");
    write_flags(session, stats, line);
    number(line, " db=", u64::from(session.db));
    let subscribed =
        session.push.subscribed.as_ref().map_or([0; 3], |subscribed| subscribed.counts());
    for (name, count) in [" sub=", " psub=", " ssub="].into_iter().zip(subscribed) {
        number(line, name, count as u64);
    }
    text(line, " multi=");
    number::write_i64(session.transaction.depth().map_or(-1, |depth| depth as i64), line);
    number(line, " qbuf=", (session.decoder.input_bytes() + stats.request.0) as u64);
    let arguments = stats.request.1 + session.waiting.kept_bytes();
    number(line, " qbuf-free=0 argv-mem=", arguments as u64);
    number(line, " multi-mem=", queue.map_or(0, |queue| queue.requests.bytes()) as u64);
    number(line, " rbs=", buffer as u64);
    number(line, " rbp=", buffer as u64);
    number(line, " obl=", buffer as u64);
    number(line, " oll=", pieces as u64);
    number(line, " omem=", shared as u64);
    number(line, " tot-mem=", stats.footprint(session) as u64);
    let writes = buffer + shared > 0 && stats.request.0 == 0;
    text(line, if writes { " events=rw cmd=" } else { " events=r cmd=" });
    match session.activity.last {
        Some(id) => write_name(id, line),
        None => text(line, "NULL"),
    }
    text(line, " user=");
    line.extend_from_slice(session.user.name());
    text(line, " redir=");
    number::write_i64(redirect(session), line);
    text(line, if session.protocol == Protocol::Resp3 { " resp=3" } else { " resp=2" });
    text(line, " lib-name=");
    text(line, library);
    text(line, " lib-ver=");
    text(line, version);
    line.push(b'\n');
}

#[inline(always)]
fn number(line: &mut Vec<u8>, name: &str, value: u64) {
    text(line, name);
    number::write_u64(value, line);
}

fn text(line: &mut Vec<u8>, text: &str) {
    line.extend_from_slice(text.as_bytes());
}

/// The full name of a command: `client|list`.
fn write_name(id: CommandId, line: &mut Vec<u8>) {
    let spec = wire::command::get(id);
    if let Some(parent) = spec.parent {
        text(line, wire::command::get(parent).name);
        line.push(b'|');
    }
    text(line, spec.name);
}

pub(crate) fn write_flags(session: &Session, stats: &ClientStats, line: &mut Vec<u8>) {
    let modes = &session.modes;
    let caches = session.push.tracked.as_ref().map(|tracked| tracked.mode);
    let is_broadcast = caches == Some(TrackingMode::Broadcast);
    let set = [
        (modes.monitor, b'O'),
        (stats.kind == ClientType::Replica, b'S'),
        (stats.kind == ClientType::Primary, b'M'),
        (stats.kind == ClientType::Pubsub, b'P'),
        (session.transaction.depth().is_some(), b'x'),
        (stats.blocked, b'b'),
        (session.push.tracked.is_some(), b't'),
        (session.push.tracked.as_ref().is_some_and(|tracked| tracked.broken), b'R'),
        (is_broadcast, b'B'),
        (stats.dirty, b'd'),
        (session.closing, b'c'),
        (matches!(session.peer, machine::Peer::Unix { .. }), b'U'),
        (modes.readonly, b'r'),
        (modes.no_evict, b'e'),
        (modes.no_touch, b'T'),
        (modes.import_source, b'I'),
    ];
    let before = line.len();
    line.extend(set.iter().filter(|(is, _)| *is).map(|(_, flag)| *flag));
    if line.len() == before {
        line.push(b'N');
    }
}

pub(crate) const SYNTAX: &str = "ERR syntax error";

/// Runs a subcommand of CLIENT that concerns its own session only.
pub(crate) fn client(
    id: CommandId,
    args: &[&[u8]],
    session: &mut Session,
    reply: &mut Reply<'_>,
) -> Handled {
    match id {
        CommandId::ClientId => reply.integer(session.id as i64),
        CommandId::ClientGetname if session.label.name.is_empty() => reply.null(),
        CommandId::ClientGetname => reply.bulk(session.label.name.as_bytes()),
        CommandId::ClientSetname => {
            if is_printable(args[2]) {
                session.label.name = String::from_utf8_lossy(args[2]).into_owned();
                reply.ok();
            } else {
                reply.error(BAD_NAME);
            }
        }
        CommandId::ClientSetinfo => set_info(args[2], args[3], session, reply),
        CommandId::ClientCapa => {
            // Unknown capabilities are those of newer servers.
            let is_redirect = |word: &&[u8]| word.eq_ignore_ascii_case(b"redirect");
            session.modes.redirect |= args[2..].iter().any(is_redirect);
            reply.ok();
        }
        CommandId::ClientNoEvict => switch(args[2], &mut session.modes.no_evict, reply),
        CommandId::ClientNoTouch => {
            switch(args[2], &mut session.modes.no_touch, reply);
            session.set_gates();
        }
        CommandId::ClientReply => set_replies(args[2], session, reply),
        CommandId::ClientCaching => set_caching(args[2], session, reply),
        CommandId::ClientGetredir => reply.integer(redirect(session)),
        CommandId::ClientTrackinginfo => tracking_info(session, reply),
        _ => return Handled::No,
    }
    Handled::Yes
}

fn switch(word: &[u8], mode: &mut bool, reply: &mut Reply<'_>) {
    *mode = match word.to_ascii_lowercase().as_slice() {
        b"on" => true,
        b"off" => false,
        _ => return reply.error(SYNTAX),
    };
    reply.ok();
}

/// CLIENT REPLY. OFF and SKIP get no reply themselves.
fn set_replies(word: &[u8], session: &mut Session, reply: &mut Reply<'_>) {
    let replies = &mut session.modes.replies;
    match word.to_ascii_lowercase().as_slice() {
        b"on" => {
            *replies = Replies::All;
            reply.ok();
        }
        b"off" => *replies = Replies::None,
        b"skip" if *replies == Replies::None => {}
        b"skip" => *replies = Replies::SkipNext,
        _ => reply.error(SYNTAX),
    }
    session.set_gates();
}

pub(crate) const BAD_NAME: &str =
    "ERR Client names cannot contain spaces, newlines or special characters.";

pub(crate) fn is_printable(word: &[u8]) -> bool {
    word.iter().all(|byte| (b'!'..=b'~').contains(byte))
}

fn set_info(field: &[u8], value: &[u8], session: &mut Session, reply: &mut Reply<'_>) {
    let index = match field.to_ascii_lowercase().as_slice() {
        b"lib-name" => 0,
        b"lib-ver" => 1,
        _ => {
            let field = String::from_utf8_lossy(field);
            return reply.error(&format!("ERR Unrecognized option '{field}'"));
        }
    };
    if !is_printable(value) {
        let field = ["lib-name", "lib-ver"][index];
        return reply
            .error(&format!("ERR {field} cannot contain spaces, newlines or special characters."));
    }
    session.label.library[index] = String::from_utf8_lossy(value).into_owned();
    reply.ok();
}
