//! Closes the clients before an exit, each once it has its replies: a reply that is cut off may be
//! the only copy of a popped element.

use super::clients::Clients;
use super::frontends::Frontends;
use super::links::Links;
use crate::CLOSE_TIMEOUT;
use connector::DRAIN_TIME;
use machine::{Action, ConnId, Instant, Now, Out, Span};

/// Whether the relay's process is about to exit.
#[derive(Default)]
pub(crate) struct Shutdown {
    /// A client has sent a blocking pop, so the shutdown begins with the [`DRAIN_TIME`].
    has_workers: bool,
    has_begun: bool,
    /// When it closes the ports and the clients.
    drain_end: Option<Instant>,
    /// When the relay ends the process at the latest. `None`: the node that embeds it does.
    exit_by: Option<Instant>,
}

impl Shutdown {
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.drain_end.or(self.exit_by)
    }

    pub(crate) fn has_begun(&self) -> bool {
        self.has_begun
    }

    /// A client has sent a blocking pop. Returns whether that may run.
    pub(crate) fn admit_pop(&mut self) -> bool {
        self.has_workers = true;
        !self.has_begun
    }

    pub(crate) fn begin(&mut self, now: Instant) {
        if !std::mem::replace(&mut self.has_begun, true) {
            self.drain_end = Some(now + if self.has_workers { DRAIN_TIME } else { Span(0) });
        }
    }

    /// Makes the relay end the process once its clients have left.
    pub(crate) fn exit_soon(&mut self, now: Instant) {
        self.exit_by.get_or_insert(self.drain_end.unwrap_or(now) + CLOSE_TIMEOUT);
    }

    /// Runs at the end of an event-loop iteration, after its requests have been queued.
    pub(crate) fn advance(
        &mut self,
        (fronts, clients): (&mut Frontends, &mut Clients),
        links: &mut Links,
        now: Now,
        out: &mut Out,
    ) {
        if self.drain_end.take_if(|end| *end <= now.mono).is_some() {
            for front in 0..fronts.all().len() as u16 {
                fronts.unlisten(front, out);
            }
            let conns: Vec<ConnId> =
                clients.sessions().iter().map(|session| session.conn).collect();
            for conn in conns {
                clients.close_when_answered(conn, out);
            }
        }
        if self.exit_by.take_if(|at| *at <= now.mono || clients.sessions().is_empty()).is_some() {
            out.act(Action::Exit { status: 0 });
        } else if self.has_begun {
            links.unblock_all(out);
        }
    }
}
