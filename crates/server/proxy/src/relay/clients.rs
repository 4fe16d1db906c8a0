//! The connected clients, and the delivery of replies to them.

pub(super) mod client;
pub(super) mod context;
mod reply_queue;

pub(super) mod transaction;

use super::login::LoginId;
use super::merge::{LINE_ENDING, ReplyMerger};
use super::request::{ClientId, RequestId};
use crate::resumption::SMALL_REPLY;
use client::Client;
use machine::{Action, ConnId, Job, Out};
use std::sync::Arc;

use session::{Session, Sessions};

/// The session and the record of each client, by connection.
#[derive(Default)]
pub(crate) struct Clients {
    sessions: Sessions,
    records: Vec<Option<Box<Client>>>,
    batch: ReplyBatch,
    /// The FT commands that all shards have answered in this event-loop iteration.
    answered_searches: Vec<(RequestId, Box<ReplyMerger>)>,
}

/// Holds a client's output buffer while consecutive replies are added to it.
#[derive(Default)]
struct ReplyBatch {
    conn: Option<ConnId>,
    buffer: Vec<u8>,
    before: usize,
}

impl ReplyBatch {
    #[inline]
    fn buffer_for(&mut self, conn: ConnId, out: &mut Out) -> &mut Vec<u8> {
        if self.conn != Some(conn) {
            self.flush(out);
            self.buffer = out.take_reply(conn);
            self.before = self.buffer.len();
            self.conn = Some(conn);
        }
        &mut self.buffer
    }

    #[inline]
    fn flush(&mut self, out: &mut Out) {
        if let Some(conn) = self.conn.take() {
            out.put_reply(conn, std::mem::take(&mut self.buffer), self.before);
        }
    }
}

/// The result of the job that merges a long reply.
pub(crate) struct LongReply {
    pub(crate) id: RequestId,
    pub(crate) bytes: Arc<[u8]>,
}

impl Clients {
    pub(crate) fn sessions(&self) -> &Sessions {
        &self.sessions
    }

    /// For [`session::Admission::accept`], after which the client must be [added](Self::add).
    pub(crate) fn sessions_mut(&mut self) -> &mut Sessions {
        &mut self.sessions
    }

    /// Creates the record for the session that was opened last.
    pub(crate) fn add(&mut self, conn: ConnId, front: u16, login: LoginId) -> &mut Client {
        let id = ClientId { conn, generation: self.sessions.last_id() as u32 };
        let at = conn.0 as usize;
        if self.records.len() <= at {
            self.records.resize_with(at + 1, || None);
        }
        self.records[at].insert(Box::new(Client::new(id, front, login)))
    }

    pub(crate) fn remove(&mut self, conn: ConnId) -> Option<Box<Client>> {
        self.sessions.close(conn);
        self.records.get_mut(conn.0 as usize)?.take()
    }

    #[inline]
    pub(crate) fn at(&mut self, conn: ConnId) -> Option<&mut Client> {
        self.records.get_mut(conn.0 as usize)?.as_deref_mut()
    }

    /// Returns the client, unless it has left.
    #[inline]
    pub(crate) fn get(&mut self, id: ClientId) -> Option<&mut Client> {
        self.at(id.conn).filter(|client| client.id == id)
    }

    pub(crate) fn with_session(&mut self, id: ClientId) -> Option<(&mut Client, &mut Session)> {
        let client = self.records.get_mut(id.conn.0 as usize)?.as_deref_mut();
        client.filter(|client| client.id == id).zip(self.sessions.get_mut(id.conn))
    }

    /// Whether a client has subscriptions.
    pub(crate) fn is_subscriber(&self, conn: ConnId) -> bool {
        let client = self.records.get(conn.0 as usize).and_then(Option::as_deref);
        client.is_some_and(|client| !client.pubsub_links.is_empty())
    }

    /// The clients of a frontend, without one that is taken out.
    pub(crate) fn of_frontend(&mut self, front: u16) -> impl Iterator<Item = &mut Client> {
        let all = self.records.iter_mut().flatten().map(|client| &mut **client);
        all.filter(move |client| client.front == front)
    }

    /// Takes a client out while its requests are dispatched.
    #[inline]
    pub(crate) fn take(&mut self, conn: ConnId) -> Option<(Box<Session>, Box<Client>)> {
        let client = self.records.get_mut(conn.0 as usize)?.take()?;
        Some((self.sessions.take(conn)?, client))
    }

    /// Gives back what [`Self::take`] lent. A closing client is closed once it has all replies.
    #[inline]
    pub(crate) fn put_back(&mut self, session: Box<Session>, client: Box<Client>, out: &mut Out) {
        let conn = session.conn;
        if session.closing && client.replies.is_empty() {
            out.close_after_flush(conn);
        }
        self.sessions.put_back(session);
        self.records[conn.0 as usize] = Some(client);
    }

    /// Gives a client a reply, or a part of one. It is batched with consecutive replies until the
    /// next [flush](Self::flush). Returns whether the client is to be resumed.
    #[inline]
    pub(crate) fn deliver(&mut self, id: RequestId, reply: &[u8], out: &mut Out) -> bool {
        let conn = id.client.conn;
        let client = self.records.get_mut(conn.0 as usize).and_then(Option::as_deref_mut);
        let Some(client) = client.filter(|client| client.id == id.client) else { return false };
        client.logs_reads &= reply.len() <= SMALL_REPLY;
        match client.replies.take(id, reply, self.batch.buffer_for(conn, out)) {
            None => {}
            Some(merger) if merger.is_search() => self.answered_searches.push((id, merger)),
            Some(merger) => {
                let job = Job::new(move |_| Box::new(LongReply { id, bytes: merger.merge_long() }));
                out.offload_job(job.awaited());
            }
        }
        client.waits && client.replies.is_empty()
    }

    /// Takes an FT command whose parts are complete.
    #[inline]
    pub(crate) fn take_answered_search(&mut self) -> Option<(RequestId, Box<ReplyMerger>)> {
        self.answered_searches.pop()
    }

    /// Sends a long reply except for its [`LINE_ENDING`], or gives it to its merger. Returns false
    /// if the client waits for an earlier reply.
    pub(crate) fn take_pieces(
        &mut self,
        id: RequestId,
        pieces: &[Arc<[u8]>],
        out: &mut Out,
    ) -> bool {
        let Some(client) = self.at(id.client.conn).filter(|client| client.id == id.client) else {
            return false;
        };
        if let Some(merger) = client.replies.merger(id) {
            merger.keep_long_part(id.part, pieces.to_vec());
            return true;
        } else if !client.replies.is_next(id) {
            return false;
        }
        let mut left = pieces.iter().map(|piece| piece.len()).sum::<usize>() - LINE_ENDING.len();
        for piece in pieces {
            let len = piece.len().min(left);
            out.queue_shared(id.client.conn, Arc::clone(piece), 0..len);
            left -= len;
        }
        true
    }

    /// Ends a batch of replies. Until then nothing else may write to its client.
    #[inline]
    pub(crate) fn flush(&mut self, out: &mut Out) {
        self.batch.flush(out);
    }

    /// Handles EOF. A half-closed client still gets its replies; any other connection is closed.
    pub(crate) fn half_closed(&mut self, conn: ConnId, out: &mut Out) {
        match self.at(conn) {
            // It may have unread requests. The event is repeated when reading resumes.
            Some(client) if client.is_full => out.act(Action::PauseReads { conn }),
            // A blocked or subscribed client could wait indefinitely.
            Some(client)
                if client.is_blocked
                    || client.dedicated.is_some()
                    || !client.pubsub_links.is_empty() =>
            {
                out.close(conn);
            }
            Some(client) if !client.replies.is_empty() => self.close_when_answered(conn, out),
            _ => out.close_after_flush(conn),
        }
    }

    /// Accepts no further requests from a client, and closes it once it has its replies.
    pub(crate) fn close_when_answered(&mut self, conn: ConnId, out: &mut Out) {
        if let Some((mut session, mut client)) = self.take(conn) {
            session.closing = true;
            client.wait_for_replies();
            self.put_back(session, client, out);
        }
    }

    /// Makes a subscriber that may have missed messages reconnect. In RESP3 it may also have writes
    /// in flight, and gets their replies first, unless one of its requests may block.
    pub(crate) fn disconnect_subscriber(&mut self, conn: ConnId, out: &mut Out) {
        if self.at(conn).is_some_and(|client| client.is_blocked || client.dedicated.is_some()) {
            out.close_after_flush(conn);
        } else {
            self.close_when_answered(conn, out);
        }
    }

    /// Resumes reading from a client whose output buffer has drained.
    pub(crate) fn drained(&mut self, conn: ConnId, out: &mut Out) {
        if self.at(conn).is_some_and(|client| std::mem::take(&mut client.is_full)) {
            out.act(Action::ResumeReads { conn });
        }
    }
}
