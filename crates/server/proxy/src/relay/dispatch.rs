//! Request dispatch: admission checks, routing by key and choice of server connection.

use super::backend::Backend;
use super::keyless;
use super::large::LARGE;
use super::link::{PendingRequest, Recipient};
use super::reply_queue::RequestId;
use super::retry::{Cause, Retry};
use super::{ClientContext, Relay};
use crate::pools::filter;
use machine::{Instant, Out};
use session::{admission, gate};
use wire::command::{self, Command, CommandId, flag};

/// A request that is sent to a server.
pub(super) struct OutgoingRequest<'r> {
    pub(super) shard: u16,
    pub(super) writes: bool,
    pub(super) request: &'r [u8],
}

impl Relay {
    /// Dispatches a request whose encoded form is `raw`. Returns false if it must wait until the
    /// client's earlier requests are answered.
    #[inline]
    pub(super) fn request(
        &mut self,
        args: &[&[u8]],
        raw: &[u8],
        cx: &mut ClientContext<'_>,
    ) -> bool {
        let spec = self.admission(cx.client.front).renames.find(args[0]);
        // With a margin for the ASKING that may be put before it.
        if raw.len() > LARGE / 2 {
            return cx.in_isolation(|cx| self.dispatch_general(spec, args, raw, cx));
        }
        match self.single_key(spec, args, cx) {
            Some((key, writes)) => self.route_single_key(key, writes, raw, cx),
            None => self.dispatch_general(spec, args, raw, cx),
        }
    }

    /// For a plain single-key request, returns the key and whether the request writes.
    #[inline]
    pub(super) fn single_key<'a>(
        &self,
        spec: Option<&Command>,
        args: &[&'a [u8]],
        cx: &ClientContext<'_>,
    ) -> Option<(&'a [u8], bool)> {
        let spec = spec.filter(|spec| spec.one_key && !spec.flags.has(flag::BLOCKING))?;
        let is_plain = cx.session.closed_gates == 0 && !self.is_filtered(Some(spec), cx);
        let key = args.get(usize::from(spec.first_key)).filter(|_| is_plain)?;
        Some((key, !spec.flags.has(flag::READONLY)))
    }

    /// Whether the client's pool has `filter_commands`, and that rejects this command.
    #[inline]
    pub(super) fn is_filtered(&self, spec: Option<&Command>, cx: &ClientContext<'_>) -> bool {
        self.setup.frontends[usize::from(cx.client.front)].filters_commands
            && !spec.is_some_and(filter::accepts)
    }

    /// Routes a single-key request.
    #[inline]
    pub(super) fn route_single_key(
        &mut self,
        key: &[u8],
        writes: bool,
        raw: &[u8],
        cx: &mut ClientContext<'_>,
    ) -> bool {
        self.route_by(key, cx, |relay, spot, cx| {
            relay.forward(&OutgoingRequest { shard: spot, writes, request: raw }, cx);
        })
    }

    /// Calls `send` with the shard of a key. Returns false instead if the request must wait.
    #[inline]
    pub(super) fn route_by(
        &mut self,
        key: &[u8],
        cx: &mut ClientContext<'_>,
        send: impl FnOnce(&mut Self, u16, &mut ClientContext<'_>),
    ) -> bool {
        if !self.is_in_order(cx) {
            return false;
        }
        let backend = &self.backends[usize::from(cx.client.front)];
        match backend.shard_of(key, cx.client.replies.generation) {
            Some(shard) if !cx.may_follow(&[shard]) => return false,
            Some(shard) => send(self, shard, cx),
            None => self.no_server(cx),
        }
        true
    }

    /// Returns whether a request sent now would run after the client's earlier ones, which may be
    /// in flight to a former owner. If not, the client waits for them.
    #[inline]
    pub(super) fn is_in_order(&self, cx: &mut ClientContext<'_>) -> bool {
        let version = self.backends[usize::from(cx.client.front)].version();
        if cx.client.replies.version != version && !cx.is_answered() {
            return false;
        }
        cx.client.replies.version = version;
        true
    }

    /// Records that a multi-key request for this shard is in flight.
    pub(super) fn fence(&self, shard: u16, cx: &mut ClientContext<'_>) {
        if let Backend::Cluster(_) = self.backends[usize::from(cx.client.front)] {
            cx.client.replies.fenced.insert(shard);
        }
    }

    /// Forwards a request to the owner of its shard.
    #[inline]
    pub(super) fn forward(&mut self, sending: &OutgoingRequest<'_>, cx: &mut ClientContext<'_>) {
        self.send_for(cx.expect(), sending, cx);
    }

    /// Forwards one fragment of a client's request.
    #[inline]
    pub(super) fn send_for(
        &mut self,
        request_id: RequestId,
        sending: &OutgoingRequest<'_>,
        cx: &mut ClientContext<'_>,
    ) {
        let expected = PendingRequest::new(Recipient::Client(request_id), sending, cx.now.mono);
        let (front, login) = (cx.client.front, cx.client.login);
        self.send(front, login, expected, sending.request, cx.now.mono, cx.out);
    }

    /// Sends a request to the owner of its shard, or queues it for retry if there is none.
    #[inline]
    pub(super) fn send(
        &mut self,
        front: u16,
        login: super::LoginId,
        expected: PendingRequest,
        request: &[u8],
        now: Instant,
        out: &mut Out,
    ) {
        let Some((first, connections)) = self.backends[usize::from(front)].owner(expected.shard)
        else {
            let retry = Retry { front, login, expected, bytes: request.to_vec() };
            return self.retry_later(retry, Cause::Unanswered, now, out);
        };
        if let Recipient::Client(request_id) = expected.recipient
            && expected.dedicated
        {
            return self.send_dedicated(first, request_id, expected, request, out);
        }
        // All requests of a client use the same connection, which preserves their order.
        let way = match expected.recipient {
            Recipient::Client(request_id) if connections > 1 => request_id.conn.0 % connections,
            _ => 0,
        };
        self.send_to(first + way, login, expected, request, out);
    }

    #[inline]
    pub(super) fn send_to(
        &mut self,
        server: u32,
        login: super::LoginId,
        expected: PendingRequest,
        request: &[u8],
        out: &mut Out,
    ) {
        if expected.words.is_some()
            || expected.held_back > 0
            || (expected.is_large() || expected.is_suspect()) && self.has_files()
        {
            let link = self.borrow_link(server, login, out);
            return self.links.push(link, expected, request);
        }
        let link = self.links.shared(server, login).unwrap_or_else(|| {
            let target = &self.servers[server as usize].0;
            self.links.open_shared(server, target, login, out)
        });
        self.links.push(link, expected, request);
    }

    /// Dispatches any request that is not a plain single-key request.
    pub(super) fn dispatch_general(
        &mut self,
        spec: Option<&'static Command>,
        args: &[&[u8]],
        raw: &[u8],
        cx: &mut ClientContext<'_>,
    ) -> bool {
        if cx.client.transaction.as_mut().is_some_and(|it| it.skips_request()) {
            return true;
        }
        let Some(parent) = spec else { return self.unknown(args, raw, cx) };
        let spec = match self.admit(parent, args, cx) {
            Ok(spec) => spec,
            Err(why) => {
                // The settings may have changed while a node checked the request.
                cx.client.checks.verdict = None;
                cx.reject(&why);
                return true;
            }
        };
        let shut = cx.session.closed_gates & gate::demands(spec);
        if shut & gate::QUEUED != 0 {
            self.enqueue(spec, args, raw, cx);
            return true;
        }
        if spec.id == CommandId::Multi && self.begin_pipelined(raw, cx) {
            return true;
        }
        if let Some(done) = self.check_permission(spec, args, cx) {
            return done;
        }
        if let Some(done) = self.transact(spec, args, raw, cx) {
            return done;
        }
        if gate::is_subscription(spec) {
            return self.subscription_command(spec, args, raw, cx);
        }
        let is_forwarded = spec.name == "help" && keyless::unsupported_error(spec).is_none();
        if !is_forwarded && let Some(done) = self.connection_command(spec.id, args, cx) {
            return done;
        }
        let keys = command::key_positions(spec, args);
        if !self.is_in_order(cx) {
            return false;
        }
        if keys.is_empty() {
            // Such as FLUSHALL, which concerns every slot.
            let fenced = cx.client.replies.fenced.first().copied();
            let follows = cx.may_follow(fenced.as_slice());
            return follows && self.route_keyless(spec, args, raw, cx);
        }
        self.route_multi_key(spec, args, &keys, raw, cx)
    }

    /// The command or subcommand of a request that the client may send, or the error reply.
    pub(super) fn admit(
        &self,
        parent: &'static Command,
        args: &[&[u8]],
        cx: &mut ClientContext<'_>,
    ) -> Result<&'static Command, String> {
        // The servers may know more subcommands.
        let is_known = args.get(1).is_some_and(|word| command::lookup_sub(parent, word).is_some());
        let spec = match is_known || parent.subcommands.is_empty() || args.len() == 1 {
            true => admission::resolve(Some(parent), args, |_| true)?,
            false => parent,
        };
        // The next request asks the nodes again whether it needs a password.
        cx.client.probed = false;
        self.admission(cx.client.front).authorize(spec, args, cx.session)?;
        if self.is_filtered(Some(parent), cx) {
            return Err(filtered(args[0]));
        }
        Ok(spec)
    }

    /// Rejects a request because all servers of the pool are ejected.
    #[cold]
    pub(super) fn no_server(&mut self, cx: &mut ClientContext<'_>) {
        if let Backend::Pool(members) = &mut self.backends[usize::from(cx.client.front)] {
            members.counts.forward_error += 1;
        }
        cx.reply_error("ERR Connection refused");
    }
}

/// The error for a command that `filter_commands` rejects.
pub(super) fn filtered(name: &[u8]) -> String {
    let name = String::from_utf8_lossy(&name[..name.len().min(128)]);
    format!("ERR command '{name}' is rejected: this pool has filter_commands")
}
