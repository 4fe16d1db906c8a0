//! Closes the clients before an exit, each once it has its replies: a reply that is cut off may be
//! the only copy of a popped element.

use super::Relay;
use super::link::LinkState;
use super::links::LinkId;
use crate::CLOSE_TIMEOUT;
use machine::{Action, ConnId, Instant, Now, Out};

/// The state of a relay whose process is about to exit.
#[derive(Default)]
pub(super) struct Shutdown {
    /// When the relay ends the process at the latest. `None`: the node that embeds it does.
    pub(super) exit_by: Option<Instant>,
}

impl Relay {
    /// Closes the ports, and accepts no further requests.
    pub(super) fn close_clients(&mut self, now: Now, out: &mut Out) {
        self.shutdown.get_or_insert_default();
        (0..self.backends.len() as u16).for_each(|front| self.unlisten(front, out));
        for conn in self.sessions.iter().map(|session| session.conn).collect::<Vec<ConnId>>() {
            self.with_client(conn, now, out, |_, cx| {
                cx.session.closing = true;
                cx.client.waits |= !cx.client.replies.is_empty();
            });
        }
    }

    /// Handles SIGTERM and SIGINT.
    pub(super) fn exit_soon(&mut self, now: Now, out: &mut Out) {
        self.close_clients(now, out);
        self.shutdown.get_or_insert_default().exit_by.get_or_insert(now.mono + CLOSE_TIMEOUT);
    }

    /// Runs at the end of an event-loop iteration, after its requests have been queued.
    pub(super) fn advance_shutdown(&mut self, now: Instant, out: &mut Out) {
        let Some(Shutdown { exit_by }) = &mut self.shutdown else { return };
        if exit_by.take_if(|at| *at <= now || self.sessions.is_empty()).is_some() {
            return out.act(Action::Exit { status: 0 });
        }
        let blocked = self.links.oldest().filter_map(|(id, _, (blocks, _))| blocks.then_some(id));
        for id in blocked.collect::<Vec<LinkId>>() {
            // At EOF, the server unblocks the request, but still sends a reply that it has.
            if let Some(link) = self.links.get_mut(id)
                && let LinkState::Ready(conn) = link.stage
                && !std::mem::replace(&mut link.is_half_closing, true)
            {
                out.notify_when_drained(conn);
            }
        }
    }
}
