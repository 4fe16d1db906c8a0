//! A Sentinel's client connections and command dispatch.

use crate::sentinel::Sentinel;
use machine::{Action, ConnId, Instant, Now, Out, Peer};
use session::acl::Violation;
use session::{
    Awaited, ClientFilter, ClientStats, ClientType, Delivery, Handled, Mode, Replies,
    ServerContext, Session, Topic, admission, describe, exists,
};
use wire::command::{Command, CommandId};
use wire::reply::Reply;
use wire::request::{Batch, Limits, Progress};

const NO_WITNESS: &str = "ERR A Sentinel can no longer be a witness. Run release 0.4.0 on it until \
    holdfast lossless enable has turned the servers into a deployment";

/// The maximum size of a request argument, in bytes.
const MAX_BULK: u64 = 16 << 10;
/// The output buffer limit at which a subscriber is disconnected, in bytes.
const MAX_OUTPUT: usize = 32 << 20;

/// The time, action queue and reply buffer of the current request.
pub(crate) struct RequestContext<'v> {
    pub(crate) now: Now,
    pub(crate) out: &'v mut Out,
    pub(crate) buffer: &'v mut Vec<u8>,
}

impl Sentinel {
    /// Opens a session for a new connection, if admission allows it.
    pub(crate) fn accepted(&mut self, conn: ConnId, peer: &Peer, now: Instant, out: &mut Out) {
        let has_proxy = self.groups.values().any(|group| group.settings.proxy_port > 0);
        let limit = self.server_config.clients_with_proxy.filter(|_| has_proxy);
        let admission = &self.server_config.admission;
        let capacity = admission.capacity().min(limit.map_or(usize::MAX, |limit| limit as usize));
        let has_room = self.sessions.len() < capacity;
        if admission.accept(&mut self.sessions, has_room, conn, peer, now, out) {
            self.stats.connections += 1;
        } else {
            self.stats.rejected += 1;
        }
    }

    /// Handles a half-closed connection. A client still gets its pending replies: the event recurs
    /// when reading resumes.
    pub(crate) fn half_closed(&mut self, conn: ConnId, out: &mut Out) {
        match self.sessions.get_mut(conn) {
            Some(session) if session.waiting.is_on() => {}
            Some(_) => out.close_after_flush(conn),
            None => out.close(conn),
        }
    }

    /// Runs every complete request in the bytes received from a client.
    pub(crate) fn requests(&mut self, conn: ConnId, bytes: &[u8], now: Now, out: &mut Out) {
        let Some(mut session) = self.sessions.take(conn) else { return out.consumed(bytes.len()) };
        if session.waiting.is_on() || session.closing {
            return self.sessions.put_back(session);
        }
        session.activity.active = now.mono;
        let mut buffer = out.take_reply(conn);
        let before = buffer.len();
        let mut cx = RequestContext { now, out, buffer: &mut buffer };
        let consumed = self.decode(&mut session, bytes, &mut cx);
        out.consumed(consumed);
        session.activity.input_bytes += consumed as u64;
        out.put_reply(conn, buffer, before);
        if session.closing {
            out.close_after_flush(conn);
        }
        self.sessions.put_back(session);
    }

    /// Decodes and runs requests. Returns the number of bytes consumed.
    fn decode(
        &mut self,
        session: &mut Session,
        bytes: &[u8],
        cx: &mut RequestContext<'_>,
    ) -> usize {
        let mut at = 0;
        let mut batch = Batch::new();
        while !session.closing && !session.waiting.is_on() && at < bytes.len() {
            let limits = self.server_config.admission.limits(session);
            let max_bulk = if limits.authenticated { MAX_BULK } else { limits.max_bulk };
            let limits = Limits { max_bulk, max_query: 1 << 20, ..limits };
            batch.clear();
            match session.decoder.decode(&bytes[at..], &mut batch, &limits) {
                Ok(Progress::More { consumed }) if batch.is_empty() => return at + consumed,
                Ok(Progress::More { consumed }) => {
                    for index in 0..batch.len() {
                        if session.waiting.is_on() {
                            // The rest is offered again when the session resumes.
                            session.decoder.rewind();
                            return batch.raw(index).as_ptr() as usize - bytes.as_ptr() as usize;
                        }
                        if !session.closing {
                            self.run(session, batch.args(index), cx);
                        }
                    }
                    at += consumed;
                }
                Ok(Progress::Assembled { consumed, request }) => {
                    at += consumed;
                    let args: Vec<&[u8]> = request.args.iter().map(|arg| &arg[..]).collect();
                    self.run(session, &args, cx);
                }
                // No valid request is this large.
                Ok(Progress::Want { .. }) => session.closing = true,
                Err(error) => {
                    session.closing = true;
                    let text = format!("ERR Protocol error: {error}");
                    Reply::new(cx.buffer, session.protocol).error(&text);
                }
            }
        }
        if session.closing { bytes.len() } else { at }
    }

    /// Runs a request. If it changes saved state, the reply waits for the save.
    fn run(&mut self, session: &mut Session, args: &[&[u8]], cx: &mut RequestContext<'_>) {
        self.stats.commands += 1;
        let spec = match self.admit(args, session) {
            Ok(spec) => spec,
            Err(_) if admission::reject_http(args[0], session, cx.out) => return,
            Err(text) => return Reply::new(cx.buffer, session.protocol).error(&text),
        };
        session.activity.last = Some(spec.id);
        if !self.authorize(spec, args, session, cx) {
            return;
        }
        if self.subscriptions.has_pending() {
            self.send_to(Some((session.id, cx.buffer)), cx.out);
        }
        let (start, changes) = (cx.buffer.len(), self.state.changes());
        self.execute(spec.id, args, session, cx);
        session.activity.commands += 1;
        // Subscription confirmations are messages, which CLIENT REPLY does not affect.
        match session.modes.replies {
            _ if topic(spec.id).is_some() => {}
            Replies::All => {}
            Replies::SkipNext => session.modes.replies = Replies::Skip,
            Replies::None => cx.buffer.truncate(start),
            Replies::Skip => {
                cx.buffer.truncate(start);
                session.modes.replies = Replies::All;
            }
        }
        // A client that has deleted its own user is closed before the save ends.
        if self.state.changes() > changes && !session.closing {
            let reply = cx.buffer.split_off(start);
            // A vote or hello takes effect even if it cannot be saved.
            let strict = !matches!(
                spec.id,
                CommandId::Publish
                    | CommandId::SentinelIsMasterDownByAddr
                    | CommandId::SentinelIsPrimaryDownByAddr
                    | CommandId::SentinelReset
            );
            self.state.hold(session.conn, reply, strict);
            session.waiting.begin(Awaited::Rewrite);
        }
    }

    /// The command of a request that the session may run, or the error reply.
    fn admit(&self, args: &[&[u8]], session: &Session) -> Result<&'static Command, String> {
        let admission = &self.server_config.admission;
        // UPGRADE(0.4): its servers may use a Sentinel as a witness, and log this error.
        if args.starts_with(&[b"REPLCONF", b"WITNESS"]) {
            return Err(NO_WITNESS.into());
        }
        let is_supported =
            |spec: &Command| spec.id == CommandId::Quit || exists(spec, Mode::Sentinel);
        let spec = admission::resolve(admission.renames.find(args[0]), args, is_supported)?;
        admission.authorize(spec, args, session).map(|()| spec)
    }

    fn execute(
        &mut self,
        id: CommandId,
        args: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        let mut reply = Reply::new(cx.buffer, session.protocol);
        if let Some(topic) = topic(id) {
            return if matches!(id, CommandId::Subscribe | CommandId::Psubscribe) {
                self.subscriptions.subscribe(topic, &args[1..], session, &mut reply)
            } else {
                self.subscriptions.unsubscribe(topic, &args[1..], session, &mut reply)
            };
        }
        match id {
            CommandId::Publish if args[1] != wire::sentinel::HELLO_CHANNEL.as_bytes() => {
                reply.error("ERR Only HELLO messages are accepted by Sentinel instances.");
            }
            CommandId::Publish => {
                self.handle_hello(args[2], cx.now.mono, cx.out);
                reply.integer(1);
            }
            CommandId::Info => {
                let text = self.info(&args[1..], cx.now);
                reply.verbatim(*b"txt", text.as_bytes());
            }
            id if id != CommandId::AclHelp
                && wire::command::get(id).parent == Some(CommandId::Acl) =>
            {
                self.acl_command(id, args, session, cx)
            }
            CommandId::EventlogGet => self.state.history.log.get(&args[2..], &mut reply),
            CommandId::Role => {
                reply.array(2);
                reply.bulk(b"sentinel");
                reply.array(self.groups.len());
                self.groups.keys().for_each(|name| reply.bulk(name.as_bytes()));
            }
            CommandId::Shutdown => match check_shutdown(&args[1..]) {
                Ok(()) => {
                    session.closing = true;
                    cx.out.act(Action::Exit { status: 0 });
                }
                Err(text) => reply.error(text),
            },
            CommandId::ClientList | CommandId::ClientInfo | CommandId::ClientKill => {
                self.clients(id, args, session, cx);
            }
            _ => self.connection_command(id, args, session, cx),
        }
    }

    /// Runs a connection command, or else a subcommand of SENTINEL.
    fn connection_command(
        &mut self,
        id: CommandId,
        args: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        let login = ServerContext {
            admission: &self.server_config.admission,
            databases: 1,
            mode: Mode::Sentinel,
            role: "",
            version: self.server_config.version,
            zone: "",
        };
        let previous_protocol = session.protocol;
        let mut reply = Reply::new(cx.buffer, session.protocol);
        if let Some(expected) = wire::sentinel::expected_id(id, args) {
            session.closing = expected != self.settings.id.as_bytes();
            if session.closing {
                return reply.error("WRONGGROUP This Sentinel has another ID");
            }
            return reply.ok();
        }
        match session::connection_command(id, args, session, login, &mut reply) {
            Handled::Yes => {}
            Handled::No => self.sentinel(id, args, session, cx),
            Handled::WrongPassword { user } => {
                self.log_violation(Violation::of_login(args, user, session), session, cx);
            }
        }
        if session.protocol != previous_protocol {
            self.subscriptions.update_protocol(session);
        }
    }

    /// CLIENT LIST, INFO and KILL.
    fn clients(
        &mut self,
        id: CommandId,
        args: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        let now = cx.now.mono;
        let mut reply = Reply::new(cx.buffer, session.protocol);
        let acl = &self.server_config.admission.acl;
        let filter = match id {
            CommandId::ClientKill => ClientFilter::parse_kill(&args[2..], 1, acl),
            CommandId::ClientList => ClientFilter::parse_list(&args[2..], 1, acl),
            _ => Ok(ClientFilter::of_id(session.id)),
        };
        let filter = match filter {
            Ok(filter) => filter,
            Err(error) => return reply.error(&error),
        };
        let matches = |other: &Session| filter.matches(other, &metrics(other, cx.out), now);
        let own = filter.includes_caller && matches(session);
        let others = self.sessions.iter().filter(|other| matches(other));
        if id != CommandId::ClientKill {
            let mut text = Vec::new();
            for other in others.chain(own.then_some(&*session)) {
                describe(other, &metrics(other, cx.out), now, &mut text);
            }
            return reply.verbatim(*b"txt", &text);
        }
        let others: Vec<ConnId> = others.map(|other| other.conn).collect();
        for conn in &others {
            self.sessions.disconnect(*conn, cx.out);
        }
        session.closing |= own;
        match (args.len(), others.len() + usize::from(own)) {
            (3, 0) => reply.error("ERR No such client"),
            (3, _) => reply.ok(),
            (_, killed) => reply.integer(killed as i64),
        }
    }

    /// Delivers pending events to subscribers.
    pub(crate) fn send_messages(&mut self, out: &mut Out) {
        if self.subscriptions.has_pending() {
            self.send_to(None, out);
        }
    }

    fn send_to(&mut self, own: Option<(u64, &mut Vec<u8>)>, out: &mut Out) {
        let delivery = Delivery { barriers: &[], limit: MAX_OUTPUT as u64, position: 0 };
        for conn in self.subscriptions.send(&self.sessions, own, &delivery, out) {
            self.sessions.disconnect(conn, out);
        }
    }
}

/// Checks the arguments of SHUTDOWN. A Sentinel exits at once, so there is never one to abort.
fn check_shutdown(words: &[&[u8]]) -> Result<(), &'static str> {
    let count =
        |name: &str| words.iter().filter(|w| w.eq_ignore_ascii_case(name.as_bytes())).count();
    let [save, nosave, now, force, safe, abort] =
        ["save", "nosave", "now", "force", "safe", "abort"].map(count);
    if abort > 0 && abort == words.len() {
        return Err("ERR No shutdown in progress.");
    }
    let is_valid = save + nosave + now + force + safe == words.len() && (save == 0 || nosave == 0);
    if is_valid { Ok(()) } else { Err("ERR syntax error") }
}

/// The kind of subscription that a command starts or ends.
fn topic(id: CommandId) -> Option<Topic> {
    match id {
        CommandId::Subscribe | CommandId::Unsubscribe => Some(Topic::Channel),
        CommandId::Psubscribe | CommandId::Punsubscribe => Some(Topic::Pattern),
        _ => None,
    }
}

fn kind(session: &Session) -> ClientType {
    if session.push.subscribed.is_some() { ClientType::Pubsub } else { ClientType::Normal }
}

pub(crate) fn metrics(session: &Session, out: &Out) -> ClientStats {
    ClientStats {
        kind: kind(session),
        blocked: false,
        dirty: false,
        request: (0, 0),
        output: (out.queued(session.conn), 0, 0),
        held: out.footprint(session.conn),
        sent: out.sent(session.conn),
    }
}
