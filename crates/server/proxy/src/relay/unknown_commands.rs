//! Commands that are not in the command table: those of modules or newer servers, and renamed ones.
//!
//! Guessing their keys would put data where it is not found again, and a renamed MONITOR would take
//! over a shared connection. So a server is asked once, by COMMAND INFO.

use super::backend::Backend;
use super::dedicated::DedicatedReason;
use super::dispatch::{OutgoingRequest, filtered};
use super::link::{PendingRequest, Recipient};
use super::merge::is_error;
use super::reply_queue::RequestId;
use super::{ClientContext, Relay};
use machine::{Now, Out};
use session::{admission, gate};
use wire::command::{self, Command, CommandId};
use wire::value::{self, Value};

/// How to handle such a command.
#[derive(Clone, Copy)]
pub(super) enum UnknownCommand {
    /// It is a new name for this command.
    Renamed(&'static Command),
    /// Routed by the key at this argument position.
    Keyed { key: usize, writes: bool, blocks: bool },
    /// It has no key at a fixed position. Only a cluster can redirect it to the right node.
    Keyless,
    /// It may block, or change the state of its connection or of one server.
    Unsupported,
}

impl UnknownCommand {
    /// Reads the reply to COMMAND INFO for one name; `None` if the server has no such command.
    fn read(reply: &[u8]) -> Option<Self> {
        let (Value::Array(commands), _) = value::decode(reply).ok()?? else { return None };
        let Value::Array(fields) = commands.first()? else { return None };
        let [name, _, Value::Array(flags) | Value::Set(flags), Value::Integer(key), ..] =
            &fields[..]
        else {
            return None;
        };
        if let Some(spec) = command::lookup(name.as_bytes()?) {
            return Some(UnknownCommand::Renamed(spec));
        }
        let has = |flag: &str| flags.iter().any(|it| it.as_bytes() == Some(flag.as_bytes()));
        Some(match usize::try_from(*key) {
            _ if has("admin") || has("pubsub") => UnknownCommand::Unsupported,
            Ok(key @ 1..) => {
                UnknownCommand::Keyed { key, writes: !has("readonly"), blocks: has("blocking") }
            }
            _ if has("blocking") => UnknownCommand::Unsupported,
            _ => UnknownCommand::Keyless,
        })
    }
}

impl Relay {
    /// Looks up a command by the name that it has on a frontend's servers.
    pub(super) fn command_named(&self, front: u16, name: &[u8]) -> Option<&'static Command> {
        self.admission(front).renames.find(name).or_else(|| {
            match self.foreign.get(&(front, name.to_ascii_lowercase()))? {
                UnknownCommand::Renamed(spec) => Some(spec),
                _ => None,
            }
        })
    }

    /// Dispatches a request with an unknown command. Returns false if it must wait.
    #[cold]
    pub(super) fn unknown(
        &mut self,
        args: &[&[u8]],
        raw: &[u8],
        cx: &mut ClientContext<'_>,
    ) -> bool {
        let (front, session) = (cx.client.front, &mut *cx.session);
        if admission::reject_http(args[0], session, cx.out) {
            return true;
        }
        let known = self.foreign.get(&(front, args[0].to_ascii_lowercase())).copied();
        // A name in the table is unknown only if `rename-command` has taken it away.
        let refusal = if command::lookup(args[0]).is_some() {
            session::unknown_command(args)
        } else if !session.is_authenticated() {
            admission::NOAUTH.into()
        } else if let Some(UnknownCommand::Renamed(spec)) = known {
            return self.dispatch_general(Some(spec), args, raw, cx);
        } else if session.closed_gates & (gate::QUEUED | gate::UNSUBSCRIBED) != 0 {
            session::unknown_command(args)
        } else if args[0].eq_ignore_ascii_case(b"proxy") {
            self.proxy_command(args, cx);
            return true;
        } else if self.is_filtered(None, cx) {
            filtered(args[0])
        } else if let Some(foreign) = known {
            return self.route_unknown(foreign, args, raw, cx);
        } else {
            return self.look_up(args, cx);
        };
        cx.reject(&refusal);
        true
    }

    fn route_unknown(
        &mut self,
        foreign: UnknownCommand,
        args: &[&[u8]],
        raw: &[u8],
        cx: &mut ClientContext<'_>,
    ) -> bool {
        let backend = &self.backends[usize::from(cx.client.front)];
        let word = |at: usize| args.get(at).copied().unwrap_or_default();
        match foreign {
            UnknownCommand::Keyed { key, writes, blocks: true } => {
                let spot = backend.shard_of(word(key), cx.client.replies.generation).unwrap_or(0);
                self.forward_dedicated(
                    &OutgoingRequest { shard: spot, writes, request: raw },
                    DedicatedReason::Blocks,
                    cx,
                )
            }
            UnknownCommand::Keyed { key, writes, .. } => {
                self.route_single_key(word(key), writes, raw, cx)
            }
            UnknownCommand::Keyless if matches!(backend, Backend::Cluster(_)) => {
                self.route_single_key(word(1), true, raw, cx)
            }
            _ => {
                let name = String::from_utf8_lossy(args[0]).to_ascii_uppercase();
                let why = "it has no key that selects a server";
                cx.reply_error(&format!("ERR {name} is not possible through a proxy: {why}"));
                true
            }
        }
    }

    /// Sends COMMAND INFO for a command. The client's request is held meanwhile.
    fn look_up(&mut self, args: &[&[u8]], cx: &mut ClientContext<'_>) -> bool {
        if !cx.is_answered() {
            return false;
        }
        let (front, spot) = (cx.client.front, self.any_shard(cx));
        let Some((server, _)) = self.backends[usize::from(front)].owner(spot) else {
            return self.defer(cx);
        };
        cx.hold(args);
        cx.client.waits = true;
        let mut request = Vec::new();
        let name = &args[0][..args[0].len().min(1024)];
        self.admission(front).renames.encode(CommandId::Command, &[b"INFO", name], &mut request);
        let request_id = cx.expect();
        let sending = OutgoingRequest { shard: spot, writes: false, request: &request };
        let expected = PendingRequest::new(Recipient::Lookup(request_id), &sending, cx.now.mono);
        self.send_to(server, cx.client.login, expected, &request, cx.out);
        true
    }

    /// Handles the COMMAND INFO reply: dispatches the held request again, or rejects it.
    #[cold]
    pub(super) fn looked_up(
        &mut self,
        request_id: RequestId,
        reply: &[u8],
        now: Now,
        out: &mut Out,
    ) {
        let Some(client) = self.client_of(request_id.conn, request_id.generation) else { return };
        let Some(held) = client.held.take() else { return };
        if let Some(foreign) = UnknownCommand::read(reply) {
            let key = (client.front, held[0].to_ascii_lowercase());
            client.held = Some(held);
            client.replies.take_back();
            self.foreign.insert(key, foreign);
            return self.resume(request_id.conn, now, out);
        }
        if is_error(reply) && !reply.starts_with(b"-ERR unknown") {
            return self.deliver(request_id, reply, now, out);
        }
        let (args, mut error): (Vec<_>, _) = (held.iter().map(|it| &it[..]).collect(), Vec::new());
        wire::reply::Reply::new(&mut error, wire::reply::Protocol::Resp2)
            .error(&session::unknown_command(&args));
        self.deliver(request_id, &error, now, out);
    }
}
