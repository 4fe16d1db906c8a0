//! Large requests and replies.
//!
//! A server closes the connection of a request that exceeds `proto-max-bulk-len` or
//! `client-query-buffer-limit`. So a request that could do so gets a connection to itself, and only
//! its sender fails. A large value is passed on in the buffer that it was read into.

use super::dispatch::OutgoingRequest;
use super::link::{PendingRequest, Recipient};
use super::links::LinkId;
use super::login::LoginId;
use super::{ClientContext, Relay};
use machine::{Now, Out};
use std::sync::Arc;
use wire::number;

/// The lowest value of both limits, in bytes.
pub(super) const LARGE: usize = 1 << 20;
/// A reply that announces more than this is not allocated in advance.
const MAX_ANNOUNCED: usize = u32::MAX as usize;

impl ClientContext<'_> {
    /// Dispatches a request that uses a different connection than the client's other requests, and
    /// so must not be in flight together with them. Returns false if it must wait.
    #[cold]
    pub(super) fn in_isolation(&mut self, take: impl FnOnce(&mut Self) -> bool) -> bool {
        let is_taken = self.is_answered() && take(self);
        self.client.waits |= !self.client.replies.is_empty();
        is_taken
    }
}

impl Relay {
    /// Like [`Relay::request`], but does not copy the large request. Returns `None` if it is not a
    /// plain single-key request.
    pub(super) fn request_uncopied(
        &mut self,
        words: &[Arc<[u8]>],
        args: &[&[u8]],
        cx: &mut ClientContext<'_>,
    ) -> Option<bool> {
        let spec = self.admission(cx.client.front).renames.find(args[0]);
        let (key, writes) = self.single_key(spec, args, cx).filter(|_| self.has_files())?;
        let send = |relay: &mut Self, spot, cx: &mut ClientContext<'_>| {
            let (request_id, now) = (cx.expect(), cx.now.mono);
            let sending = OutgoingRequest { shard: spot, writes, request: &[] };
            let mut expected = PendingRequest::new(Recipient::Client(request_id), &sending, now);
            expected.words = Some(Arc::new(words.to_vec()));
            relay.send(cx.client.front, cx.client.login, expected, &[], now, cx.out);
        };
        Some(cx.in_isolation(|cx| self.route_by(key, cx, send)))
    }

    /// A connection for one request. It is released when that is answered.
    #[cold]
    pub(super) fn borrow_link(&mut self, server: u32, login: LoginId, out: &mut Out) -> LinkId {
        let id = self.links.take_idle(server, login).unwrap_or_else(|| {
            self.links.open(server, &self.servers[server as usize].0, login, out)
        });
        // Its reply must not take the fast path.
        self.links.get_mut(id).into_iter().for_each(|link| link.proven = false);
        id
    }

    /// The reply that begins with `bytes` is incomplete. If it is a large string, asks the driver
    /// for the rest of it in one piece, and returns the length of its first line.
    #[cold]
    pub(super) fn want_large_reply(&mut self, id: LinkId, bytes: &[u8], out: &mut Out) -> usize {
        let digits = bytes.strip_prefix(b"$").and_then(|rest| {
            rest[..memchr::memchr(b'\n', &rest[..rest.len().min(24)])?].strip_suffix(b"\r")
        });
        let len = digits.and_then(number::parse_usize);
        let len = len.filter(|len| (LARGE..=MAX_ANNOUNCED).contains(len));
        let (Some(digits), Some(len), Some(link)) = (digits, len, self.links.get_mut(id)) else {
            return 0;
        };
        link.extent = wire::reply_scanner::ReplyScanner::default();
        out.request_body(len + 2);
        digits.len() + 3
    }

    /// The rest of a large string has arrived, with its line end.
    #[cold]
    pub(super) fn large_reply(&mut self, id: LinkId, body: Arc<[u8]>, now: Now, out: &mut Out) {
        let Some(link) = self.links.get_mut(id) else { return };
        link.on_received(now.mono, out);
        let len = body.len() - 2;
        let header = format!("${len}\r\n").into_bytes();
        let request_id = match link.pending.front() {
            Some(PendingRequest {
                recipient: Recipient::Client(request_id),
                skip_replies: 0,
                ..
            }) if !link.is_pubsub => *request_id,
            _ => return self.copied_reply(id, &[&header[..], &body].concat(), now, out),
        };
        let client = self.client_of(request_id.conn, request_id.generation);
        if !client.is_some_and(|client| client.replies.is_next(request_id))
            || self.retries.has(request_id.conn)
        {
            return self.copied_reply(id, &[&header[..], &body].concat(), now, out);
        }
        if let Some(link) = self.links.get_mut(id) {
            link.traffic.reply_bytes += (header.len() + len) as u64;
        }
        out.queue(request_id.conn, &header);
        out.queue_shared(request_id.conn, body, 0..len);
        // The line ending takes the normal path and completes the request.
        self.copied_reply(id, b"\r\n", now, out);
    }

    fn copied_reply(&mut self, id: LinkId, reply: &[u8], now: Now, out: &mut Out) {
        self.reply(id, reply, now, out);
        self.reply_writer.flush(out);
    }
}
