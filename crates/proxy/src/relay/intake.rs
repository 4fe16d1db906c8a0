//! From a client's bytes to its requests.

use super::large::LARGE;
use super::{Client, Relay, Visit};
use front::Session;
use machine::{Action, ConnId, Level, Now, Out};
use std::sync::Arc;
use wire::request::{Batch, Progress, encode};

/// With more than this on its way to a client, in bytes, its requests wait.
const MOST_QUEUED: usize = 1 << 20;
/// So many requests are passed on before the first ones are answered: few as long as nobody knows
/// how large the replies are, and more with each time that the client has taken them.
pub(super) const FIRST_WINDOW: u16 = 32;
const LARGEST_WINDOW: u16 = 1024;

impl Relay {
    /// Bytes of a client: passes every complete request in them on.
    pub(super) fn requests(&mut self, conn: ConnId, bytes: &[u8], now: Now, out: &mut Out) {
        let client = self.clients.get_mut(conn.0 as usize).and_then(Option::take);
        let (Some(mut client), Some(mut session)) = (client, self.sessions.take(conn)) else {
            // One that is being turned away.
            return out.consumed(bytes.len());
        };
        session.times.active = now.mono;
        let mut visit = Visit { session: &mut session, client: &mut client, now, out };
        let consumed = self.decode(bytes, &mut visit);
        out.consumed(consumed);
        // It is closed when all before that is answered.
        client.waits |= session.closing && !client.line.is_empty();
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

    /// Goes on with a client, if it is still there.
    pub(super) fn visit(
        &mut self,
        conn: ConnId,
        now: Now,
        out: &mut Out,
        work: impl FnOnce(&mut Self, &mut Visit<'_>),
    ) {
        let client = self.clients.get_mut(conn.0 as usize).and_then(Option::take);
        if let (Some(mut client), Some(mut session)) = (client, self.sessions.take(conn)) {
            work(self, &mut Visit { session: &mut session, client: &mut client, now, out });
            self.put_back(session, client, out);
        }
    }

    fn put_back(&mut self, session: Box<Session>, client: Box<Client>, out: &mut Out) {
        let conn = session.conn;
        if session.closing && client.line.is_empty() {
            out.close_after_flush(conn);
        }
        self.sessions.put_back(session);
        self.clients[conn.0 as usize] = Some(client);
    }

    /// How many bytes are done with.
    fn decode(&mut self, bytes: &[u8], visit: &mut Visit<'_>) -> usize {
        let mut at = 0;
        let mut batch = Batch::new();
        while at < bytes.len() && goes_on(visit) {
            if !visit.session.is_authenticated() && self.awaits_probe(&bytes[at..], visit) {
                break;
            }
            let limits = self.admission(visit.client.front).limits(visit.session);
            batch.clear();
            match visit.session.decoder.decode(&bytes[at..], &mut batch, &limits) {
                Ok(Progress::More { consumed }) if batch.is_empty() => return at + consumed,
                Ok(Progress::More { consumed }) => {
                    for index in 0..batch.len() {
                        let raw = batch.raw(index);
                        if !goes_on(visit) || !self.request(batch.args(index), raw, visit) {
                            // The rest will be offered again when the client goes on.
                            visit.session.decoder.rewind();
                            return raw.as_ptr() as usize - bytes.as_ptr() as usize;
                        }
                        visit.client.waits |=
                            std::mem::take(&mut self.links.heavy) && !visit.client.line.is_empty();
                    }
                    at += consumed;
                }
                Ok(Progress::Want { consumed, len }) => {
                    visit.out.want(len);
                    return at + consumed;
                }
                Ok(Progress::Assembled { consumed, request }) => {
                    at += consumed;
                    self.assembled(request.args, visit);
                }
                Err(error) => {
                    (visit.session.closing, visit.client.garbled) = (true, true);
                    if !error.is_silent() {
                        visit.refuse(&format!("ERR Protocol error: {error}"));
                    }
                }
            }
        }
        if visit.session.closing { bytes.len() } else { at }
    }

    /// A request that owns its arguments. If it has to wait, it is held, since its bytes are not
    /// offered again.
    #[cold]
    fn assembled(&mut self, held: Vec<Arc<[u8]>>, visit: &mut Visit<'_>) {
        let args: Vec<&[u8]> = held.iter().map(|arg| &arg[..]).collect();
        let is_large = args.iter().any(|arg| arg.len() > LARGE);
        let shared = is_large.then(|| self.request_uncopied(&held, &args, visit)).flatten();
        let is_taken = shared.unwrap_or_else(|| {
            let mut raw = Vec::new();
            encode(&args, &mut raw);
            self.request(&args, &raw, visit)
        });
        if !is_taken {
            visit.client.held = Some(held);
        }
    }

    /// All that a client has asked for is answered: it goes on, if it waited for that.
    pub(super) fn resume(&mut self, conn: ConnId, now: Now, out: &mut Out) {
        self.visit(conn, now, out, |relay, visit| {
            if !std::mem::take(&mut visit.client.waits) {
                return;
            }
            let takes = visit.out.queued(conn) <= MOST_QUEUED / 4;
            visit.client.window =
                if takes { LARGEST_WINDOW.min(visit.client.window * 2) } else { FIRST_WINDOW };
            if let Some(held) = visit.client.held.take() {
                relay.assembled(held, visit);
            }
            visit.out.act(Action::ResumeReads { conn });
        });
    }

    /// A client has taken what was sent to it.
    pub(super) fn drained(&mut self, conn: ConnId, out: &mut Out) {
        if let Some(client) = self.client_mut(conn)
            && client.full
        {
            client.full = false;
            out.act(Action::ResumeReads { conn });
        }
    }
}

/// Whether a client's next request is read now.
fn goes_on(visit: &mut Visit<'_>) -> bool {
    let Client { line, waits, full, paused, window, .. } = visit.client;
    if line.len() >= usize::from(*window) {
        *waits = true;
    }
    if visit.out.queued(visit.session.conn) > MOST_QUEUED && !*full {
        *full = true;
        visit.out.tell_drained(visit.session.conn);
    }
    let Session { closing, .. } = visit.session;
    !*waits && !*full && !*paused && !*closing
}
