//! Asks a node whether a client's user may send a request that the proxy answers or splits.
//!
//! Only the nodes know the ACL rules, and ACL DRYRUN needs a permission of its own. So a node gets
//! the request as that user, in a form that has no effect, and either replies NOPERM or does not.
//! If no node answers, the request proceeds: the nodes still check everything that touches data.

use super::auth::new_database;
use super::backend::Backend;
use super::dispatch::OutgoingRequest;
use super::link::{Owner, PendingRequest, Recipient};
use super::links::LinkId;
use super::reply_queue::RequestId;
use super::{Client, ClientContext, Relay, keyless, split};
use machine::{NetError, Now, Out};
use wire::command::{self, Command, CommandId, flag};
use wire::request::encode;

/// The state of a client's checks.
#[derive(Default)]
pub(super) struct Checks {
    /// The answer for the held request: the node's error if it has denied it.
    pub(super) verdict: Option<Result<(), String>>,
    /// The connection on which a node checks the commands of its transaction.
    pub(super) link: Option<LinkId>,
    /// The `part` of the check whose answer counts. It changes when a check ends or is given up.
    serial: u32,
    /// How many nodes its checks have moved on from, because they were silent.
    skipped_nodes: u16,
    /// How often that has happened for the held request.
    repeats: u8,
}

/// The last node that is asked may take its time, so that a slow network cannot prevent an answer.
const MAX_REPEATS: usize = 3;

/// How a request is checked.
enum Check {
    /// On the shared connection, as it is.
    Verbatim,
    /// On the shared connection, with these arguments for the subcommand, which change nothing.
    Arguments(&'static [&'static [u8]]),
    /// On a connection of its own, because it changes the connection's state.
    Isolated,
}

impl Relay {
    /// Checks a request if no node would otherwise see it whole. Returns `None` if it may proceed,
    /// and otherwise whether it has been taken.
    pub(super) fn check_permission(
        &mut self,
        spec: &Command,
        args: &[&[u8]],
        cx: &mut ClientContext<'_>,
    ) -> Option<bool> {
        if let Some(verdict) = cx.client.checks.verdict.take() {
            self.deny(spec, &verdict.err()?, cx);
            return Some(true);
        }
        // The clients of a pool have no users.
        let backend = &self.backends[usize::from(cx.client.front)];
        let check = check_for(spec, args, cx).filter(|_| matches!(backend, Backend::Cluster(_)))?;
        if !cx.is_answered() {
            return Some(false);
        }
        let shards = backend.shards();
        let turn =
            cx.client.replies.generation as usize + usize::from(cx.client.checks.skipped_nodes);
        let (server, _) = backend.owner(*shards.get(turn % shards.len().max(1))?)?;
        let mut request = Vec::new();
        match check {
            Check::Arguments(rest) => encode(&[&args[..2], rest].concat(), &mut request),
            _ => encode(args, &mut request),
        }
        let link = match check {
            Check::Isolated => Some(self.isolated_link(server, cx)?),
            _ => None,
        };
        cx.hold(args);
        cx.client.waits = true;
        let sending = OutgoingRequest { shard: 0, writes: false, request: &request };
        let id = RequestId { part: cx.client.checks.serial, ..cx.expect() };
        let expected = PendingRequest::new(Recipient::Permission(id), &sending, cx.now.mono);
        match link {
            Some(link) => self.links.push(link, expected, &request),
            None => self.send_to(server, cx.client.login, expected, &request, cx.out),
        }
        Some(true)
    }

    /// The client's connection for checks; a new one unless the client is in a transaction.
    fn isolated_link(&mut self, server: u32, cx: &mut ClientContext<'_>) -> Option<LinkId> {
        if cx.client.transaction.is_none() && self.can_acquire(server, cx) {
            let owner = Owner { conn: cx.session.conn, generation: cx.client.replies.generation };
            cx.client.checks.link = Some(self.acquire(server, cx.client.login, owner, cx.out));
        }
        cx.client.checks.link.filter(|link| self.links.server(*link).is_some())
    }

    /// Dispatches the held request again, with the node's verdict. An empty `reply` means that the
    /// connection was lost.
    #[cold]
    pub(super) fn permission_checked(
        &mut self,
        request_id: RequestId,
        reply: &[u8],
        now: Now,
        out: &mut Out,
    ) {
        let Some(client) = self.client_awaiting(request_id) else { return };
        client.end_check();
        client.checks.repeats = 0;
        // After a password change, only new connections fail. If MULTI failed for that reason, its
        // commands would run on the shared connection, outside the transaction.
        let is_logged_out = client.checks.link.is_none() && reply.starts_with(b"-WRONGPASS ");
        client.checks.verdict = Some(match is_denial(reply) || is_logged_out {
            true => Err(String::from_utf8_lossy(reply[1..].trim_ascii_end()).into_owned()),
            false => Ok(()),
        });
        // Commands that are sent over it later would run unless it is inside MULTI.
        let is_refused = client.transaction.is_none() && reply != b"+OK\r\n";
        if let Some(link) = client.checks.link.take_if(|_| is_refused) {
            self.links.remove(link, out);
        }
        self.resume(request_id.conn, now, out);
        // Only a transaction keeps the connection.
        let client = self.client_of(request_id.conn, request_id.generation);
        let client = client.filter(|client| client.transaction.is_none());
        if let Some(link) = client.and_then(|client| client.checks.link.take()) {
            self.links.remove(link, out);
        }
    }

    fn client_awaiting(&mut self, check: RequestId) -> Option<&mut Client> {
        self.client_of(check.conn, check.generation).filter(|it| it.checks.serial == check.part)
    }

    /// Moves the checks that wait on a silent connection to other nodes, so that the loss of one
    /// shard does not stall requests which do not need it.
    #[cold]
    pub(super) fn repeat_checks(&mut self, id: LinkId, shards: usize, now: Now, out: &mut Out) {
        let Some(link) = self.links.get_mut(id).filter(|_| shards > 1) else { return };
        if link.pending.front().is_some_and(|it| matches!(it.recipient, Recipient::Queued(_))) {
            // The node that runs the transaction checks its commands anyway.
            return self.lost(id, Some(NetError::TimedOut), now, out);
        }
        let checks = link.pending.iter().filter_map(|request| match request.recipient {
            Recipient::Permission(check) => Some(check),
            _ => None,
        });
        let most = (shards - 1).min(MAX_REPEATS);
        for check in Vec::from_iter(checks) {
            let client = self.client_awaiting(check);
            let Some(client) = client.filter(|it| usize::from(it.checks.repeats) < most) else {
                continue;
            };
            client.end_check();
            client.checks.skipped_nodes = client.checks.skipped_nodes.wrapping_add(1);
            client.checks.repeats += 1;
            if let Some(link) = client.checks.link.take() {
                self.links.remove(link, out);
            }
            self.resume(check.conn, now, out);
        }
    }

    /// Answers a request that has been queued: the node that has accepted MULTI queues it too.
    pub(super) fn check_queued(&mut self, raw: &[u8], cx: &mut ClientContext<'_>) {
        let Some(link) = cx.client.checks.link.filter(|link| self.links.server(*link).is_some())
        else {
            return cx.reply(QUEUED);
        };
        let sending = OutgoingRequest { shard: 0, writes: false, request: raw };
        let expected = PendingRequest::new(Recipient::Queued(cx.expect()), &sending, cx.now.mono);
        self.links.push(link, expected, raw);
    }

    /// Redirects and the node's own condition do not count: another node may run the transaction.
    #[cold]
    pub(super) fn queued_checked(&mut self, id: RequestId, reply: &[u8], now: Now, out: &mut Out) {
        let is_rejected = is_denial(reply) || reply.starts_with(b"-ERR ");
        let client = self.client_of(id.conn, id.generation).filter(|_| is_rejected);
        let transaction = client.and_then(|client| client.transaction.as_mut());
        let reply = transaction.map_or(QUEUED, |transaction| {
            transaction.aborted = true;
            reply
        });
        self.deliver(id, reply, now, out);
    }

    /// Discards the copy of the client's transaction, so that its connection can be reused.
    pub(super) fn end_checks(&mut self, cx: &mut ClientContext<'_>) {
        let Some(link) = cx.client.checks.link.take() else { return };
        let mut request = Vec::new();
        self.admission(cx.client.front).renames.encode(CommandId::Discard, &[], &mut request);
        let sending = OutgoingRequest { shard: 0, writes: false, request: &request };
        self.links.push(
            link,
            PendingRequest::new(Recipient::Discard, &sending, cx.now.mono),
            &request,
        );
    }

    /// Handles the reply to that DISCARD, which the user may lack the permission for.
    #[cold]
    pub(super) fn discarded(&mut self, link: LinkId, reply: &[u8], now: Now, out: &mut Out) {
        if reply == b"+OK\r\n" {
            self.links.release(link);
            self.sweep_after(now.mono);
        } else {
            self.links.remove(link, out);
        }
    }
}

impl Client {
    fn end_check(&mut self) {
        self.replies.take_back();
        self.checks.serial = self.checks.serial.wrapping_add(1);
    }
}

pub(super) const QUEUED: &[u8] = b"+QUEUED\r\n";

/// Whether an ACL rule has rejected a request.
pub(super) fn is_denial(reply: &[u8]) -> bool {
    reply.starts_with(b"-NOPERM ")
        || reply.starts_with(b"-EXECABORT Transaction discarded because of: NOPERM ")
}

/// Returns `None` for a request that a node checks anyway, or that needs no permission.
fn check_for(spec: &Command, args: &[&[u8]], cx: &ClientContext<'_>) -> Option<Check> {
    use CommandId as Id;
    Some(match spec.id {
        Id::Exec if cx.client.transaction.as_ref().is_some_and(|it| !it.aborted) => return None,
        Id::Watch if cx.client.transaction.is_none() => return None,
        Id::Multi | Id::Watch | Id::Readonly | Id::Asking => Check::Isolated,
        // A connection of the new database gets it. Here it would change that of other clients.
        Id::Select if new_database(spec.id, args, cx).is_some() => return None,
        Id::ClientSetname => Check::Arguments(&[b""]),
        Id::ClientSetinfo => Check::Arguments(&[b"LIB-NAME", b""]),
        Id::ClientCapa => Check::Arguments(&[b"none"]),
        Id::ClientNoEvict | Id::ClientNoTouch => Check::Arguments(&[b"OFF"]),
        Id::Ping | Id::Echo | Id::Select | Id::Readwrite => Check::Verbatim,
        Id::Exec | Id::Discard | Id::Unwatch => Check::Verbatim,
        Id::ClientId | Id::ClientGetname | Id::ClientCaching => Check::Verbatim,
        Id::ClientGetredir | Id::ClientTrackinginfo => Check::Verbatim,
        _ if spec.parent.unwrap_or(spec.id) == Id::Command => Check::Verbatim,
        _ if spec.name == "help" && keyless::unsupported_error(spec).is_some() => Check::Verbatim,
        // A node checks the permissions first, and then replies CROSSSLOT.
        _ if is_split_write(spec, args) => Check::Verbatim,
        _ => return None,
    })
}

fn is_split_write(spec: &Command, args: &[&[u8]]) -> bool {
    split::can_be_split(spec) && spec.flags.has(flag::WRITE) && {
        let (keys, first) = (command::key_positions(spec, args), wire::slot::slot(args[1]));
        keys.iter().any(|key| wire::slot::slot(args[key.index]) != first)
    }
}
