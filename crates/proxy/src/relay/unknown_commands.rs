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
use front::{admission, gate};
use machine::{Now, Out};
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
        if let Some(row) = command::lookup(name.as_bytes()?) {
            return Some(UnknownCommand::Renamed(row));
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
                UnknownCommand::Renamed(row) => Some(row),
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
        visit: &mut ClientContext<'_>,
    ) -> bool {
        let (front, session) = (visit.client.front, &mut *visit.session);
        if admission::reject_http(args[0], session, visit.out) {
            return true;
        }
        let known = self.foreign.get(&(front, args[0].to_ascii_lowercase())).copied();
        // A name in the table is unknown only if `rename-command` has taken it away.
        let refusal = if command::lookup(args[0]).is_some() {
            front::unknown_command(args)
        } else if !session.is_authenticated() {
            admission::NOAUTH.into()
        } else if let Some(UnknownCommand::Renamed(row)) = known {
            return self.dispatch_general(Some(row), args, raw, visit);
        } else if session.closed_gates & (gate::QUEUED | gate::UNSUBSCRIBED) != 0 {
            front::unknown_command(args)
        } else if args[0].eq_ignore_ascii_case(b"proxy") {
            self.proxy_command(args, visit);
            return true;
        } else if self.is_filtered(None, visit) {
            filtered(args[0])
        } else if let Some(foreign) = known {
            return self.route_unknown(foreign, args, raw, visit);
        } else {
            return self.look_up(args, visit);
        };
        visit.reject(&refusal);
        true
    }

    fn route_unknown(
        &mut self,
        foreign: UnknownCommand,
        args: &[&[u8]],
        raw: &[u8],
        visit: &mut ClientContext<'_>,
    ) -> bool {
        let behind = &self.backends[usize::from(visit.client.front)];
        let word = |at: usize| args.get(at).copied().unwrap_or_default();
        match foreign {
            UnknownCommand::Keyed { key, writes, blocks: true } => {
                let spot = behind.shard_of(word(key), visit.client.replies.generation).unwrap_or(0);
                self.forward_dedicated(
                    &OutgoingRequest { shard: spot, writes, request: raw },
                    DedicatedReason::Blocks,
                    visit,
                )
            }
            UnknownCommand::Keyed { key, writes, .. } => {
                self.route_single_key(word(key), writes, raw, visit)
            }
            UnknownCommand::Keyless if matches!(behind, Backend::Cluster(_)) => {
                self.route_single_key(word(1), true, raw, visit)
            }
            _ => {
                let name = String::from_utf8_lossy(args[0]).to_ascii_uppercase();
                let why = "it has no key that selects a server";
                visit.reply_error(&format!("ERR {name} is not possible through a proxy: {why}"));
                true
            }
        }
    }

    /// Sends COMMAND INFO for a command. The client's request is held meanwhile.
    fn look_up(&mut self, args: &[&[u8]], visit: &mut ClientContext<'_>) -> bool {
        if !visit.is_answered() {
            return false;
        }
        let (front, spot) = (visit.client.front, self.any_shard(visit));
        let Some((server, _)) = self.backends[usize::from(front)].owner(spot) else {
            return self.defer(visit);
        };
        visit.hold(args);
        visit.client.waits = true;
        let mut request = Vec::new();
        let name = &args[0][..args[0].len().min(1024)];
        self.admission(front).renames.encode(CommandId::Command, &[b"INFO", name], &mut request);
        let (conn, birth) = (visit.session.conn, visit.client.replies.generation);
        let place =
            RequestId { conn, generation: birth, number: visit.client.replies.expect(), part: 0 };
        let sending = OutgoingRequest { shard: spot, writes: false, request: &request };
        let expected = PendingRequest::new(Recipient::Lookup(place), &sending, visit.now.mono);
        self.send_to(server, visit.client.login, expected, &request, visit.out);
        true
    }

    /// Handles the COMMAND INFO reply: dispatches the held request again, or rejects it.
    #[cold]
    pub(super) fn looked_up(&mut self, place: RequestId, reply: &[u8], now: Now, out: &mut Out) {
        let Some(client) = self.client_of(place.conn, place.generation) else { return };
        let Some(held) = client.held.take() else { return };
        if let Some(foreign) = UnknownCommand::read(reply) {
            let key = (client.front, held[0].to_ascii_lowercase());
            client.held = Some(held);
            client.replies.take_back();
            self.foreign.insert(key, foreign);
            return self.resume(place.conn, now, out);
        }
        if is_error(reply) && !reply.starts_with(b"-ERR unknown") {
            return self.deliver(place, reply, now, out);
        }
        let (args, mut error): (Vec<_>, _) = (held.iter().map(|it| &it[..]).collect(), Vec::new());
        wire::reply::Reply::new(&mut error, wire::reply::Protocol::Resp2)
            .error(&front::unknown_command(&args));
        self.deliver(place, &error, now, out);
    }
}
