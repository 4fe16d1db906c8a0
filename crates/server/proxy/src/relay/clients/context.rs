//! The context of a client's requests: admission, backpressure, ordering and local replies.

use super::client::{Client, INITIAL_WINDOW};
use super::transaction::Transaction;
use crate::pools::filter;
use crate::relay::backends::Backend;
use crate::relay::commands::rules;
use crate::relay::config::Frontend;
use crate::relay::request::RequestId;
use machine::{Action, Level, Now, Out};
use session::{Session, admission, gate};
use wire::command::{self, Command, flag};

/// A client's requests wait while its output buffer exceeds this many bytes.
const MAX_QUEUED: usize = 1 << 20;
const MAX_WINDOW: u16 = 1024;

/// The context in which one client's requests are dispatched.
pub(crate) struct Context<'v> {
    pub(crate) session: &'v mut Session,
    pub(crate) client: &'v mut Client,
    /// The input that is being decoded.
    pub(crate) input: &'v [u8],
    pub(crate) now: Now,
    pub(crate) out: &'v mut Out,
}

impl<'v> Context<'v> {
    /// Returns whether the client's next request can be dispatched now.
    #[inline]
    pub(crate) fn can_dispatch(&mut self) -> bool {
        let client = &mut *self.client;
        if client.replies.len() >= usize::from(client.window) {
            client.waits = true;
        }
        if self.out.queued(self.session.conn) > MAX_QUEUED && !client.is_full {
            client.is_full = true;
            self.out.notify_when_drained(self.session.conn);
        }
        !client.waits && !client.is_full && !client.is_paused && !self.session.closing
    }

    /// Doubles the limit of unanswered requests if the client and the servers keep up.
    pub(crate) fn adjust_window(&mut self, is_congested: bool) {
        let keeps_up = self.out.queued(self.session.conn) <= MAX_QUEUED / 4 && !is_congested;
        self.client.window =
            if keeps_up { MAX_WINDOW.min(self.client.window * 2) } else { INITIAL_WINDOW };
    }

    /// Applies backpressure after a read of which `unread` bytes were not dispatched.
    #[inline]
    pub(crate) fn limit_input(&mut self, unread: usize, limit: usize) {
        let conn = self.session.conn;
        if self.client.is_full && unread > limit {
            let client = self.session.remote();
            self.out.log(
                Level::Warning,
                format_args!(
                    "Closing client {client}: it has sent more than {limit} bytes of requests \
                     without reading their replies"
                ),
            );
            self.out.close(conn);
        } else if unread > 0 && (self.client.waits || self.client.is_paused) {
            // Not for a full output buffer: many clients send a whole pipeline before they read.
            self.out.act(Action::PauseReads { conn });
        }
    }

    /// For a plain single-key request, returns the key and whether the request writes.
    #[inline]
    pub(crate) fn single_key<'a>(
        &self,
        frontend: &Frontend,
        spec: Option<&Command>,
        args: &[&'a [u8]],
    ) -> Option<(&'a [u8], bool)> {
        let spec = spec.filter(|spec| spec.one_key && !spec.flags.has(flag::BLOCKING))?;
        let is_plain = self.session.closed_gates == 0
            && !self.session.modes.readonly
            && !is_filtered(frontend, spec);
        let key = args.get(usize::from(spec.first_key)).filter(|_| is_plain)?;
        Some((key, !spec.flags.has(flag::READONLY)))
    }

    /// The command or subcommand of a request that the client may send, or the error reply.
    pub(crate) fn admit(
        &mut self,
        frontend: &Frontend,
        parent: &'static Command,
        args: &[&[u8]],
    ) -> Result<&'static Command, String> {
        // The servers may know more subcommands.
        let is_known = args.get(1).is_some_and(|word| command::lookup_sub(parent, word).is_some());
        let spec = if is_known || parent.subcommands.is_empty() || args.len() == 1 {
            admission::resolve(Some(parent), args, |_| true)?
        } else {
            parent
        };
        // The next request asks the nodes again whether it needs a password.
        self.client.is_probed = false;
        frontend.admission.authorize(spec, args, self.session)?;
        if is_filtered(frontend, parent) {
            return Err(rules::filtered_error(args[0]));
        }
        Ok(spec)
    }

    /// Returns whether a request sent now would run after the client's earlier ones, which may be
    /// in flight to a former owner. If not, the client waits for them.
    #[inline]
    pub(crate) fn is_in_order(&mut self, backend: &Backend) -> bool {
        let version = backend.version();
        if self.client.version != version && !self.client.is_answered() {
            return false;
        }
        self.client.version = version;
        true
    }

    /// Records that a multi-key request for this shard is in flight.
    pub(crate) fn fence(&mut self, backend: &Backend, shard: u16) {
        if backend.is_cluster() {
            self.client.fenced.insert(shard);
        }
    }

    /// Whether a request for these slots may follow the earlier ones. If not, the client waits.
    #[inline]
    pub(crate) fn may_follow(&mut self, slots: &[u16]) -> bool {
        let client = &mut *self.client;
        if client.fenced.is_empty() {
            return true;
        }
        if client.replies.is_empty() {
            client.fenced.clear();
        }
        !slots.iter().any(|slot| client.fenced.contains(slot)) || client.is_answered()
    }

    /// The same for a request that concerns every slot, such as FLUSHALL.
    pub(crate) fn may_follow_all(&mut self) -> bool {
        self.may_follow(self.client.fenced.first().copied().as_slice())
    }

    /// Dispatches a request that uses a different connection than the client's other requests, and
    /// so must not be in flight together with them. Returns false if it must wait.
    #[cold]
    pub(crate) fn in_isolation(&mut self, dispatch: impl FnOnce(&mut Self) -> bool) -> bool {
        let is_taken = self.client.is_answered() && dispatch(self);
        self.client.wait_for_replies();
        is_taken
    }

    /// Reserves the place of a server's reply.
    #[inline]
    pub(crate) fn expect(&mut self) -> RequestId {
        RequestId { client: self.client.id, number: self.client.replies.expect(), part: 0 }
    }

    /// Saves a request to be dispatched again, and makes the client wait.
    pub(crate) fn hold(&mut self, args: &[&[u8]]) {
        self.client.held = Some(args.iter().map(|arg| (*arg).into()).collect());
        self.client.waits = true;
    }

    /// Answers a request with a reply from the proxy itself. Returns true: the request is taken.
    pub(crate) fn reply(&mut self, reply: &[u8]) -> bool {
        self.client.replies.push_local(self.session.conn, reply, self.out);
        true
    }

    /// Answers with an error.
    pub(crate) fn reply_error(&mut self, text: &str) -> bool {
        let mut reply = Vec::new();
        wire::reply::Reply::new(&mut reply, self.session.protocol).error(text);
        self.reply(&reply)
    }

    /// Like [`Self::reply_error`], but inside MULTI also makes EXEC fail.
    pub(crate) fn reject(&mut self, why: &str) -> bool {
        if let Some(transaction) = &mut self.client.transaction {
            transaction.abort();
        }
        self.reply_error(why)
    }

    /// Answers with an error because all servers of the pool are ejected.
    #[cold]
    pub(crate) fn reply_no_server(&mut self, backend: &mut Backend) -> bool {
        backend.count(|counts| counts.forward_error += 1);
        self.reply_error("ERR Connection refused")
    }

    pub(crate) fn begin_transaction(&mut self, transaction: Transaction) {
        self.client.transaction = Some(Box::new(transaction));
        self.session.set_closed(gate::QUEUED | gate::SINGLE, true);
    }

    /// The input after `request`; `None` if that is a copy rather than a part of the input.
    pub(crate) fn input_after(&self, request: &[u8]) -> Option<&'v [u8]> {
        let start = self.input.element_offset(request.first()?)?;
        self.input.get(start + request.len()..)
    }
}

/// Whether the frontend's pool has `filter_commands`, and that rejects this command.
#[inline]
fn is_filtered(frontend: &Frontend, spec: &Command) -> bool {
    frontend.filters_commands && !filter::accepts(spec)
}
