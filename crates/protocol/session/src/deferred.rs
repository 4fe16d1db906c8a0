//! Deferred replies, and disconnection of clients by the server.

use crate::session::{Awaited, Replies, Sessions};
use machine::{Action, ConnId, Out};

impl Sessions {
    /// Sends a deferred reply, if the client is still connected and wants replies, and ends its
    /// wait.
    pub fn reply_deferred(&mut self, conn: ConnId, awaited: Awaited, reply: &[u8], out: &mut Out) {
        if self.wants_reply(conn) {
            // The reply may reflect writes that are not durable yet.
            let written = self.get(conn).map(|session| session.written).unwrap_or_default();
            for barrier in written.barriers(0, out.opened()).into_iter().flatten() {
                out.gate(conn, barrier);
            }
            out.queue(conn, reply);
        }
        self.end_wait(conn, awaited, out);
    }

    /// Whether a waiting client is connected and wants this reply. Consumes a CLIENT REPLY SKIP.
    pub fn wants_reply(&mut self, conn: ConnId) -> bool {
        let Some(session) = self.get_mut(conn) else { return false };
        match session.modes.replies {
            Replies::All => true,
            Replies::None => false,
            Replies::Skip | Replies::SkipNext => {
                session.modes.replies = Replies::All;
                session.set_gates();
                false
            }
        }
    }

    /// Ends one wait, and resumes the client if it has no other.
    pub fn end_wait(&mut self, conn: ConnId, awaited: Awaited, out: &mut Out) {
        if let Some(session) = self.get_mut(conn)
            && session.waiting.end(awaited)
        {
            out.act(Action::ResumeReads { conn });
        }
    }

    /// Closes a client's connection immediately. None of its remaining requests run.
    pub fn disconnect(&mut self, conn: ConnId, out: &mut Out) {
        if let Some(session) = self.get_mut(conn) {
            session.closing = true;
        }
        out.close(conn);
    }

    /// Disconnects a client because this server cannot complete its requests. If it has a proxy,
    /// that continues it on another connection.
    pub fn interrupt(&mut self, conn: ConnId, out: &mut Out) {
        if let Some(resumable) = self.get_mut(conn).and_then(|own| own.resumable.as_mut()) {
            resumable.is_retired = true;
        }
        self.disconnect(conn, out);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use machine::{Instant, Peer, Stopwatch};

    fn resumed(out: &mut Out) -> usize {
        let mut actions = Vec::new();
        out.take_actions(&mut actions);
        actions.iter().filter(|action| matches!(action, Action::ResumeReads { .. })).count()
    }

    fn with_client(conn: ConnId) -> Sessions {
        let (mut sessions, peer) = (Sessions::default(), Peer::Unix { path: "socket".into() });
        sessions.open(conn, peer, Instant(0), crate::acl::Acl::default().default_user());
        sessions
    }

    #[test]
    fn a_client_resumes_only_when_all_its_waits_have_ended() {
        let (conn, mut out) = (ConnId(3), Out::new(Stopwatch::Virtual(0)));
        let mut sessions = with_client(conn);
        for awaited in [Awaited::Memory, Awaited::Listeners] {
            sessions.get_mut(conn).unwrap().waiting.begin(awaited);
        }
        sessions.end_wait(conn, Awaited::Memory, &mut out);
        assert!(sessions.get(conn).unwrap().waiting.is_for(Awaited::Listeners));
        assert_eq!(resumed(&mut out), 0);
        sessions.reply_deferred(conn, Awaited::Listeners, b"+OK\r\n", &mut out);
        assert_eq!((resumed(&mut out), out.queued(conn)), (1, 5));
    }

    #[test]
    fn a_reply_that_is_to_be_skipped_is_the_late_one() {
        let (conn, mut out) = (ConnId(0), Out::new(Stopwatch::Virtual(0)));
        let mut sessions = with_client(conn);
        sessions.get_mut(conn).unwrap().modes.replies = Replies::Skip;
        for queued in [0, 5] {
            sessions.reply_deferred(conn, Awaited::Save, b"+OK\r\n", &mut out);
            assert_eq!(out.queued(conn), queued);
        }
    }
}
