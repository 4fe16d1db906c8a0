//! Reads and decodes client requests, with backpressure.

use super::large::LARGE;
use super::{Client, ClientContext, Relay};
use machine::{Action, ConnId, Level, Now, Out};
use session::Session;
use std::sync::Arc;
use wire::request::{Batch, Progress, encode};

/// A client's requests wait while its output buffer exceeds this many bytes.
const MAX_QUEUED: usize = 1 << 20;
/// Initial limit of unanswered requests per client. It is small because reply sizes are unknown,
/// and doubles each time the client keeps up with the replies.
pub(super) const INITIAL_WINDOW: u16 = 32;
const MAX_WINDOW: u16 = 1024;

impl Relay {
    /// Dispatches every complete request in a client's input.
    pub(super) fn requests(&mut self, conn: ConnId, bytes: &[u8], now: Now, out: &mut Out) {
        let client = self.clients.get_mut(conn.0 as usize).and_then(Option::take);
        let (Some(mut client), Some(mut session)) = (client, self.sessions.take(conn)) else {
            // The connection is being rejected.
            return out.consumed(bytes.len());
        };
        session.activity.active = now.mono;
        let mut cx =
            ClientContext { session: &mut session, client: &mut client, input: bytes, now, out };
        let consumed = self.decode(bytes, &mut cx);
        out.consumed(consumed);
        // The connection closes once all earlier requests are answered.
        client.waits |= session.closing && !client.replies.is_empty();
        let (unread, limit) = (bytes.len() - consumed, self.admission(client.front).max_query);
        if client.full && unread > limit {
            let client = session.remote();
            out.log(
                Level::Warning,
                format_args!(
                    "Closing client {client}: it has sent more than {limit} bytes of requests \
                     without reading their replies"
                ),
            );
            out.close(conn);
        } else if unread > 0 && (client.waits || client.paused) {
            // Not for a full output buffer: many clients send a whole pipeline before they read.
            out.act(Action::PauseReads { conn });
        }
        self.put_back(session, client, out);
    }

    /// Runs `work` in the context of a client, if it is still connected.
    pub(super) fn with_client(
        &mut self,
        conn: ConnId,
        now: Now,
        out: &mut Out,
        work: impl FnOnce(&mut Self, &mut ClientContext<'_>),
    ) {
        let client = self.clients.get_mut(conn.0 as usize).and_then(Option::take);
        if let (Some(mut client), Some(mut session)) = (client, self.sessions.take(conn)) {
            work(
                self,
                &mut ClientContext {
                    session: &mut session,
                    client: &mut client,
                    input: &[],
                    now,
                    out,
                },
            );
            self.put_back(session, client, out);
        }
    }

    fn put_back(&mut self, session: Box<Session>, client: Box<Client>, out: &mut Out) {
        let conn = session.conn;
        if session.closing && client.replies.is_empty() {
            out.close_after_flush(conn);
        }
        self.sessions.put_back(session);
        self.clients[conn.0 as usize] = Some(client);
    }

    /// Decodes and dispatches requests. Returns the number of bytes consumed.
    fn decode(&mut self, bytes: &[u8], cx: &mut ClientContext<'_>) -> usize {
        let mut at = 0;
        let mut batch = Batch::new();
        while at < bytes.len() && can_dispatch(cx) {
            if !cx.session.is_authenticated() && self.awaits_probe(&bytes[at..], cx) {
                break;
            }
            let limits = self.admission(cx.client.front).limits(cx.session);
            batch.clear();
            match cx.session.decoder.decode(&bytes[at..], &mut batch, &limits) {
                Ok(Progress::More { consumed }) if batch.is_empty() => return at + consumed,
                Ok(Progress::More { consumed }) => {
                    for index in 0..batch.len() {
                        let raw = batch.raw(index);
                        // After RESET the nodes decide again whether a password is needed.
                        let is_reset = index > 0 && !cx.session.is_authenticated();
                        if !can_dispatch(cx)
                            || is_reset && self.awaits_probe(raw, cx)
                            || !self.request(batch.args(index), raw, cx)
                        {
                            // The rest is offered again when the client resumes.
                            cx.session.decoder.rewind();
                            return raw.as_ptr() as usize - bytes.as_ptr() as usize;
                        }
                        cx.client.waits |=
                            std::mem::take(&mut self.links.heavy) && !cx.client.replies.is_empty();
                    }
                    at += consumed;
                }
                Ok(Progress::Want { consumed, len }) => {
                    cx.out.request_body(len);
                    return at + consumed;
                }
                Ok(Progress::Assembled { consumed, request }) => {
                    at += consumed;
                    self.assembled(request.args, cx);
                }
                Err(error) => {
                    cx.session.closing = true;
                    cx.client.replies.ends_with_protocol_error = true;
                    if !error.is_silent() {
                        cx.reply_error(&format!("ERR Protocol error: {error}"));
                    }
                }
            }
        }
        if cx.session.closing { bytes.len() } else { at }
    }

    /// A request that owns its arguments. If it has to wait, it is held, since its bytes are not
    /// offered again.
    #[cold]
    fn assembled(&mut self, held: Vec<Arc<[u8]>>, cx: &mut ClientContext<'_>) {
        let args: Vec<&[u8]> = held.iter().map(|arg| &arg[..]).collect();
        let is_large = args.iter().any(|arg| arg.len() > LARGE);
        let shared = is_large.then(|| self.request_uncopied(&held, &args, cx)).flatten();
        let is_taken = shared.unwrap_or_else(|| {
            let mut raw = Vec::new();
            encode(&args, &mut raw);
            self.request(&args, &raw, cx)
        });
        if !is_taken {
            cx.client.held = Some(held);
        }
    }

    /// Resumes a client that was waiting for its pending replies.
    pub(super) fn resume(&mut self, conn: ConnId, now: Now, out: &mut Out) {
        self.with_client(conn, now, out, |relay, cx| {
            if !std::mem::take(&mut cx.client.waits) {
                return;
            }
            let takes = cx.out.queued(conn) <= MAX_QUEUED / 4;
            cx.client.window =
                if takes { MAX_WINDOW.min(cx.client.window * 2) } else { INITIAL_WINDOW };
            if let Some(held) = cx.client.held.take() {
                relay.assembled(held, cx);
            }
            cx.out.act(Action::ResumeReads { conn });
        });
    }

    /// Resumes reading from a client whose output buffer has drained.
    pub(super) fn drained(&mut self, conn: ConnId, out: &mut Out) {
        if let Some(client) = self.client_mut(conn)
            && client.full
        {
            client.full = false;
            out.act(Action::ResumeReads { conn });
        }
    }
}

/// Returns whether the client's next request can be dispatched now.
fn can_dispatch(cx: &mut ClientContext<'_>) -> bool {
    let Client { replies: line, waits, full, paused, window, .. } = cx.client;
    if line.len() >= usize::from(*window) {
        *waits = true;
    }
    if cx.out.queued(cx.session.conn) > MAX_QUEUED && !*full {
        *full = true;
        cx.out.notify_when_drained(cx.session.conn);
    }
    let Session { closing, .. } = cx.session;
    !*waits && !*full && !*paused && !*closing
}
