//! Chooses the flow that handles a request.

use super::{Context, Relay};
use crate::relay::clients::transaction::Transaction;
use crate::relay::commands::{UnknownCommand, rules};
use crate::relay::lanes::Lane;
use crate::relay::request::{LARGE, OutgoingRequest, PendingRequest, Recipient, Request};
use session::{admission, gate};
use std::sync::Arc;
use wire::command::{self, Command, CommandId, Group};
use wire::proxied::INLINE_FIELDSET;

impl Relay {
    /// Dispatches a request whose encoded form is `raw`.
    #[inline]
    pub(super) fn dispatch(&mut self, args: &[&[u8]], raw: &[u8], cx: &mut Context<'_>) -> bool {
        let spec = self.frontends[cx.client.front].admission.renames.find(args[0]);
        cx.session.activity.last = spec.map(|spec| spec.id);
        if self.links.logs_replies() && !self.choose_lane(spec, raw, cx) {
            return false;
        }
        let frontend = &self.frontends[cx.client.front];
        // With a margin for the ASKING that may be put before it.
        if raw.len() > LARGE / 2 {
            return cx.in_isolation(|cx| self.dispatch_general(spec, args, raw, cx));
        }
        match cx.single_key(frontend, spec, args) {
            Some((key, writes)) => self.route_single_key(key, writes, raw, cx),
            None => self.dispatch_general(spec, args, raw, cx),
        }
    }

    /// Chooses the lane for a request to a deployment. Returns false if the client first has to
    /// wait for its replies.
    #[inline]
    fn choose_lane(&self, spec: Option<&Command>, raw: &[u8], cx: &mut Context<'_>) -> bool {
        let client = &mut *cx.client;
        // A transaction chooses its lane at EXEC, and a tracking client has links of its own.
        let is_exempt = client.transaction.is_some() || cx.session.push.tracked.is_some();
        let needed = spec.filter(|_| !is_exempt).map_or(Lane::QUICK, Lane::first_for);
        if !client.replies.is_empty() {
            return needed <= client.lane || client.is_answered();
        }
        let further_bytes = cx.input.len().saturating_sub(raw.len());
        client.lane = if needed > Lane::QUICK {
            self.links.slow_lane(client.login, cx.now.mono)
        } else if further_bytes >= Lane::PIPELINE_BYTES && !is_exempt {
            Lane::BULK
        } else if further_bytes > 0 || client.logs_reads {
            // A write may follow, and would have to wait for a change of the lane.
            Lane::QUICK
        } else {
            needed
        };
        true
    }

    /// Dispatches a large request in the buffers that it was read into. Returns `None` if it is not
    /// a plain single-key request.
    pub(super) fn dispatch_uncopied(
        &mut self,
        words: &[Arc<[u8]>],
        args: &[&[u8]],
        cx: &mut Context<'_>,
    ) -> Option<bool> {
        let frontend = &self.frontends[cx.client.front];
        let spec = frontend.admission.renames.find(args[0]);
        let (key, writes) =
            cx.single_key(frontend, spec, args).filter(|_| self.links.has_files())?;
        let send = |relay: &mut Self, shard, cx: &mut Context<'_>| {
            let now = cx.now.mono;
            let outgoing = OutgoingRequest { shard, writes, request: &[] };
            let mut pending = PendingRequest::new(Recipient::Client(cx.expect()), &outgoing, now);
            pending.words = Some(Arc::new(words.to_vec()));
            relay.send(cx.client.front, cx.client.login, pending, &[], now, cx.out);
        };
        Some(cx.in_isolation(|cx| self.route_by(key, cx, send)))
    }

    /// Dispatches any request that is not a plain single-key request.
    fn dispatch_general(
        &mut self,
        spec: Option<&'static Command>,
        args: &[&[u8]],
        raw: &[u8],
        cx: &mut Context<'_>,
    ) -> bool {
        if cx.client.transaction.as_deref_mut().is_some_and(Transaction::skips_request) {
            return true;
        }
        let Some(parent) = spec else { return self.dispatch_unknown(args, raw, cx) };
        let spec = match cx.admit(&self.frontends[cx.client.front], parent, args) {
            Ok(spec) => spec,
            Err(why) => {
                // The settings may have changed while a node checked the request.
                cx.client.checks.verdict = None;
                return cx.reject(&why);
            }
        };
        cx.session.activity.last = Some(spec.id);
        if spec.id == CommandId::Client && self.set_notifications(args, cx) {
            return true;
        } else if !self.choose_replica(Some(spec), cx) {
            return false;
        } else if spec.id == CommandId::HimportSet
            && let Some(is_taken) = self.import_hash(args, cx)
        {
            return is_taken;
        }
        let request = Request { spec, args, raw };
        if cx.session.closed_gates & gate::demands(spec) & gate::QUEUED != 0 {
            return self.enqueue(request, cx);
        }
        if connector::is_blocking_pop(spec) && !self.shutdown.admit_pop() {
            cx.session.closing = true;
            cx.client.wait_for_replies();
            return true;
        }
        if spec.id == CommandId::Multi && self.begin_pipelined(raw, cx) {
            return true;
        }
        let verdict = cx.client.checks.verdict.take();
        if let Some(Err(error)) = verdict {
            return self.deny(spec, &error, cx);
        }
        if verdict.is_none()
            && let Some(is_taken) = self.authorize(request, cx)
        {
            return is_taken;
        }
        if let Some(is_taken) = self.transact(request, cx) {
            return is_taken;
        }
        if gate::is_subscription(spec) {
            return self.subscribe(request, cx);
        }
        if spec.group == Group::Search && self.backends[cx.client.front].deployment().is_some() {
            return self.search(request, cx);
        }
        if let Some(is_taken) = self.deployment_command(request, cx) {
            return is_taken;
        }
        let is_forwarded = spec.name == "help" && rules::unsupported_error(spec).is_none();
        if !is_forwarded && let Some(is_taken) = self.connection_command(spec.id, args, cx) {
            return is_taken;
        }
        self.route(request, cx)
    }

    /// Dispatches HIMPORT SET with the names of its fields, which only the proxy has. Returns
    /// `None` for a request that a node has to reject, or that has them already.
    fn import_hash(&mut self, args: &[&[u8]], cx: &mut Context<'_>) -> Option<bool> {
        let fieldsets = cx.session.fieldsets.as_ref().filter(|_| args[3] != INLINE_FIELDSET)?;
        let fields: Vec<Vec<u8>> = fieldsets.fields(args[3])?.into_iter().map(Vec::from).collect();
        if let Err(error) = fieldsets.pairs(args[3], &args[4..]) {
            return Some(cx.reject(error));
        }
        let fields: Vec<&[u8]> = fields.iter().map(Vec::as_slice).collect();
        let (words, mut raw) =
            ([&args[..3], &[INLINE_FIELDSET], &fields, &args[4..]].concat(), Vec::new());
        wire::request::encode(&words, &mut raw);
        Some(self.dispatch(&words, &raw, cx))
    }

    /// Dispatches a request whose command is not in the table.
    #[cold]
    fn dispatch_unknown(&mut self, args: &[&[u8]], raw: &[u8], cx: &mut Context<'_>) -> bool {
        if admission::reject_http(args[0], cx.session, cx.out) {
            return true;
        } else if !self.choose_replica(None, cx) {
            return false;
        }
        let known = self.commands.get(cx.client.front, args[0]);
        // A name in the table is unknown only if `rename-command` has taken it away.
        if command::lookup(args[0]).is_some() {
            cx.reject(&session::unknown_command(args))
        } else if !cx.session.is_authenticated() {
            cx.reject(admission::NOAUTH)
        } else if let Some(UnknownCommand::Renamed(spec)) = known {
            self.dispatch_general(Some(spec), args, raw, cx)
        } else if cx.session.closed_gates & (gate::QUEUED | gate::UNSUBSCRIBED) != 0 {
            cx.reject(&session::unknown_command(args))
        } else if args[0].eq_ignore_ascii_case(b"proxy") {
            self.proxy_command(args, cx)
        } else if self.frontends[cx.client.front].filters_commands {
            cx.reject(&rules::filtered_error(args[0]))
        } else if let Some(command) = known {
            self.route_unknown(command, args, raw, cx)
        } else {
            self.look_up(args, cx)
        }
    }

    fn route_unknown(
        &mut self,
        command: UnknownCommand,
        args: &[&[u8]],
        raw: &[u8],
        cx: &mut Context<'_>,
    ) -> bool {
        let backend = &self.backends[cx.client.front];
        let word = |at: usize| args.get(at).copied().unwrap_or_default();
        match command {
            UnknownCommand::Keyed { key, writes, blocks: true } => {
                let shard = backend.shard_of(word(key), cx.client.id.generation).unwrap_or(0);
                let outgoing = OutgoingRequest { shard, writes, request: raw };
                self.forward_dedicated(&outgoing, PendingRequest::blocking, cx)
            }
            UnknownCommand::Keyed { key, writes, .. } => {
                self.route_single_key(word(key), writes, raw, cx)
            }
            UnknownCommand::Keyless if backend.is_cluster() => {
                self.route_single_key(word(1), true, raw, cx)
            }
            _ => {
                let name = String::from_utf8_lossy(args[0]).to_ascii_uppercase();
                let why = "it has no key that selects a server";
                cx.reply_error(&format!("ERR {name} is not possible through a proxy: {why}"))
            }
        }
    }

    /// Sends COMMAND INFO for a command. The client's request is held meanwhile.
    fn look_up(&mut self, args: &[&[u8]], cx: &mut Context<'_>) -> bool {
        if !cx.client.is_answered() {
            return false;
        }
        let front = cx.client.front;
        let backend = &self.backends[front];
        let Some((server, _)) = backend.owner(backend.any_shard(cx.client.id.generation)) else {
            return self.deferred.defer(&mut self.backends, cx);
        };
        cx.hold(args);
        let mut request = Vec::new();
        let name = &args[0][..args[0].len().min(1024)];
        self.frontends.renames(front).encode(CommandId::Command, &[b"INFO", name], &mut request);
        let pending = PendingRequest::query(Recipient::Lookup(cx.expect()), &request, cx.now.mono);
        self.links.send(server, cx.client.login, pending, &request, cx.out);
        true
    }
}
