//! Decodes a client's input, and resumes the client when the replies that it waits for arrive.

use super::{Context, Relay};
use crate::relay::request::{LARGE, RequestId};
use machine::{Action, ConnId, Now, Out};
use std::sync::Arc;
use wire::request::{Batch, Progress, encode};

impl Relay {
    /// Dispatches every complete request in a client's input.
    pub(super) fn requests(&mut self, conn: ConnId, input: &[u8], now: Now, out: &mut Out) {
        let Some((mut session, mut client)) = self.clients.take(conn) else {
            // The connection is being rejected.
            return out.consumed(input.len());
        };
        session.activity.active = now.mono;
        let mut cx = Context { session: &mut session, client: &mut client, input, now, out };
        let consumed = self.decode(input, &mut cx);
        cx.out.consumed(consumed);
        self.notify_before_reply(&mut cx);
        if cx.session.closing {
            cx.client.wait_for_replies();
        }
        cx.limit_input(input.len() - consumed, self.frontends[cx.client.front].admission.max_query);
        self.clients.put_back(session, client, out);
    }

    /// Runs `work` in the context of a client, if it is still connected.
    pub(super) fn with_client<T>(
        &mut self,
        conn: ConnId,
        now: Now,
        out: &mut Out,
        work: impl FnOnce(&mut Self, &mut Context<'_>) -> T,
    ) -> Option<T> {
        let (mut session, mut client) = self.clients.take(conn)?;
        let mut cx = Context { session: &mut session, client: &mut client, input: &[], now, out };
        let result = work(self, &mut cx);
        self.clients.put_back(session, client, out);
        Some(result)
    }

    /// Decodes and dispatches requests. Returns the number of bytes consumed.
    fn decode(&mut self, bytes: &[u8], cx: &mut Context<'_>) -> usize {
        let mut at = 0;
        let mut batch = Batch::new();
        while at < bytes.len() && cx.can_dispatch() {
            if !cx.session.is_authenticated() && self.awaits_probe(&bytes[at..], cx) {
                break;
            }
            let limits = self.frontends[cx.client.front].admission.limits(cx.session);
            batch.clear();
            match cx.session.decoder.decode(&bytes[at..], &mut batch, &limits) {
                Ok(Progress::More { consumed }) if batch.is_empty() => return at + consumed,
                Ok(Progress::More { consumed }) => {
                    for index in 0..batch.len() {
                        let raw = batch.raw(index);
                        // After RESET the nodes decide again whether a password is needed.
                        let is_reset = index > 0 && !cx.session.is_authenticated();
                        if !cx.can_dispatch()
                            || is_reset && self.awaits_probe(raw, cx)
                            || !self.dispatch(batch.args(index), raw, cx)
                        {
                            // The rest is offered again when the client resumes.
                            cx.session.decoder.rewind();
                            return raw.as_ptr() as usize - bytes.as_ptr() as usize;
                        }
                        if self.links.take_overloaded() {
                            cx.client.wait_for_replies();
                        }
                    }
                    at += consumed;
                }
                Ok(Progress::Want { consumed, len }) => {
                    cx.out.request_body(len);
                    return at + consumed;
                }
                Ok(Progress::Assembled { consumed, request }) => {
                    at += consumed;
                    self.dispatch_owned(request.args, cx);
                }
                Err(error) => {
                    cx.session.closing = true;
                    cx.client.has_protocol_error = true;
                    if !error.is_silent() {
                        cx.reply_error(&format!("ERR Protocol error: {error}"));
                    }
                }
            }
        }
        if cx.session.closing { bytes.len() } else { at }
    }

    /// Dispatches a request that owns its arguments. If it has to wait, it is held, since its bytes
    /// are not offered again.
    #[cold]
    fn dispatch_owned(&mut self, held: Vec<Arc<[u8]>>, cx: &mut Context<'_>) {
        let args: Vec<&[u8]> = held.iter().map(|arg| &arg[..]).collect();
        let is_large = args.iter().any(|arg| arg.len() > LARGE);
        let uncopied = is_large.then(|| self.dispatch_uncopied(&held, &args, cx)).flatten();
        let is_taken = uncopied.unwrap_or_else(|| {
            let mut raw = Vec::new();
            encode(&args, &mut raw);
            self.dispatch(&args, &raw, cx)
        });
        if !is_taken {
            cx.client.held = Some(held);
        }
    }

    /// Whether the requests in `bytes` of an unauthenticated client have to wait for a probe.
    #[cold]
    fn awaits_probe(&mut self, bytes: &[u8], cx: &mut Context<'_>) -> bool {
        let front = cx.client.front;
        !cx.client.is_probed
            && !self.frontends[front].admission.acl.default_user().requires_auth()
            && self.backends[front].is_cluster()
            && self.probes.entry(front).or_default().must_wait(bytes, cx)
    }

    /// Resumes a client that was waiting for its pending replies.
    pub(super) fn resume(&mut self, conn: ConnId, now: Now, out: &mut Out) {
        self.with_client(conn, now, out, |relay, cx| {
            if std::mem::take(&mut cx.client.waits) {
                cx.client.is_blocked = false;
                if !cx.client.invalidations.is_empty() {
                    cx.out.queue(conn, &std::mem::take(&mut cx.client.invalidations));
                }
                cx.adjust_window(relay.links.is_congested(cx.client.login, cx.client.lane));
                if let Some(held) = cx.client.held.take() {
                    relay.dispatch_owned(held, cx);
                }
                cx.out.act(Action::ResumeReads { conn });
            }
        });
    }

    /// Gives a client a reply, or a part of one, outside a batch.
    pub(super) fn deliver(&mut self, id: RequestId, reply: &[u8], now: Now, out: &mut Out) {
        let resumes = self.clients.deliver(id, reply, out);
        self.clients.flush(out);
        self.retries.answered(id, now.mono);
        if resumes {
            self.resume(id.client.conn, now, out);
        }
    }

    /// Defers the client's held request, which a server did not accept.
    #[cold]
    pub(super) fn defer_held(&mut self, conn: ConnId, now: Now, out: &mut Out) {
        let has_expired = self.with_client(conn, now, out, |relay, cx| {
            let has_expired = relay.deferred.defer(&mut relay.backends, cx);
            cx.client.held.take_if(|_| has_expired);
            cx.client.notifications.iter_mut().for_each(|own| own.abandon_request());
            has_expired
        });
        if has_expired == Some(true) {
            self.resume(conn, now, out);
        }
    }
}
