//! Closes the clients before an exit, each once it has its replies: a reply that is cut off may be
//! the only copy of a popped element.

use super::clients::Clients;
use super::frontends::Frontends;
use super::links::Links;
use crate::CLOSE_TIMEOUT;
use machine::{Action, ConnId, Instant, Now, Out};

/// Whether the relay's process is about to exit.
#[derive(Default)]
pub(crate) struct Shutdown {
    has_begun: bool,
    /// When the relay ends the process at the latest. `None`: the node that embeds it does.
    exit_by: Option<Instant>,
}

impl Shutdown {
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.exit_by
    }

    /// Closes the ports, and accepts no further requests.
    pub(crate) fn begin(&mut self, fronts: &mut Frontends, clients: &mut Clients, out: &mut Out) {
        self.has_begun = true;
        for front in 0..fronts.all().len() as u16 {
            fronts.unlisten(front, out);
        }
        let conns: Vec<ConnId> = clients.sessions().iter().map(|session| session.conn).collect();
        for conn in conns {
            clients.close_when_answered(conn, out);
        }
    }

    /// Makes the relay end the process once its clients have left.
    pub(crate) fn exit_soon(&mut self, now: Instant) {
        self.exit_by.get_or_insert(now + CLOSE_TIMEOUT);
    }

    /// Runs at the end of an event-loop iteration, after its requests have been queued.
    pub(crate) fn advance(
        &mut self,
        clients: &Clients,
        links: &mut Links,
        now: Now,
        out: &mut Out,
    ) {
        if self.exit_by.take_if(|at| *at <= now.mono || clients.sessions().is_empty()).is_some() {
            out.act(Action::Exit { status: 0 });
        } else if self.has_begun {
            links.unblock_all(out);
        }
    }
}
