//! Before an exit: gives the clients time to move, and then closes each once it has its replies. A
//! reply that is cut off may be the only copy of a popped element.

use super::clients::Clients;
use super::frontends::Frontends;
use super::links::Links;
use crate::CLOSE_TIMEOUT;
use crate::maintenance::Maintenance;
use connector::{DRAIN_TIME, MoveClients};
use machine::{Action, Address, ConnId, Instant, Now, Out, Span};

/// Whether the relay's process is about to exit.
#[derive(Default)]
pub(crate) struct Shutdown {
    /// What a standalone proxy does first when it gets a signal.
    on_signal: Option<MoveClients>,
    maintenance: Option<Maintenance>,
    /// A client may be a job worker, so the shutdown begins with the [`DRAIN_TIME`].
    has_workers: bool,
    /// The primaries have yet to be asked to hold their blocking pops during that time.
    needs_pop_hold: bool,
    has_begun: bool,
    /// When it closes the ports and the clients.
    drain_end: Option<Instant>,
    /// When the relay ends the process at the latest. `None`: the node that embeds it does.
    exit_by: Option<Instant>,
}

impl Shutdown {
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.drain_end.or(self.exit_by).or(self.maintenance.as_ref().map(Maintenance::deadline))
    }

    pub(crate) fn has_begun(&self) -> bool {
        self.has_begun || self.maintenance.is_some()
    }

    pub(crate) fn set_move_on_signal(&mut self, request: Option<MoveClients>) {
        self.on_signal = request;
    }

    /// Workers may pop their jobs through other proxies, and record them through this one.
    pub(crate) fn set_load_balanced(&mut self) {
        (self.has_workers, self.needs_pop_hold) = (true, true);
    }

    /// Returns true once, when the pops have to be held.
    #[inline]
    pub(crate) fn take_pop_hold(&mut self) -> bool {
        self.has_begun && std::mem::take(&mut self.needs_pop_hold)
    }

    pub(crate) fn moves_clients(&self) -> bool {
        self.on_signal.is_some()
    }

    #[inline]
    pub(crate) fn maintenance(&self) -> Option<&Maintenance> {
        self.maintenance.as_ref()
    }

    /// The node that embeds this proxy is stopping.
    pub(crate) fn move_clients(&mut self, request: MoveClients, node: Address, now: Now) {
        self.maintenance = Some(Maintenance::begin(request, Some(node), now));
    }

    /// That node has aborted its shutdown.
    pub(crate) fn keep_clients(&mut self) {
        self.maintenance = None;
    }

    /// A second signal does not wait for the clients to move.
    pub(crate) fn on_signal(&mut self, now: Now) {
        match self.on_signal.clone().filter(|_| !self.has_begun()) {
            Some(request) => self.maintenance = Some(Maintenance::begin(request, None, now)),
            None => self.exit_soon(now.mono),
        }
    }

    /// Takes the number of clients that have yet to move.
    pub(crate) fn on_clients_checked(&mut self, remaining: usize, now: Instant, out: &mut Out) {
        let is_over = self.maintenance.take_if(|own| own.on_checked(remaining, now, out)).is_some();
        if is_over && self.moves_clients() {
            self.exit_soon(now);
        }
    }

    /// A client has sent a blocking pop. Returns whether that may run.
    pub(crate) fn admit_pop(&mut self) -> bool {
        self.has_workers = true;
        !self.has_begun
    }

    pub(crate) fn begin(&mut self, now: Instant) {
        self.maintenance = None;
        if !std::mem::replace(&mut self.has_begun, true) {
            self.drain_end = Some(now + if self.has_workers { DRAIN_TIME } else { Span(0) });
        }
    }

    /// Makes the relay end the process once its clients have left.
    fn exit_soon(&mut self, now: Instant) {
        self.begin(now);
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
