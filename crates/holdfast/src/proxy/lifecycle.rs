//! Startup and shutdown logging for a standalone proxy.

use connector::MoveClients;
use machine::{Action, Detail, Event, Instant, Level, ListenOn, Machine, Now, Out, Signal, Status};
use proxy::{Relay, RelaySetup};

/// Wraps a `Relay` to report readiness and to log its addresses and shutdown signals.
pub(super) struct StandaloneProxy {
    relay: Relay,
    /// Required listeners that are not bound yet.
    awaited: Vec<ListenOn>,
    /// The client addresses, formatted for the log.
    places: String,
}

impl StandaloneProxy {
    pub(super) fn new(
        setup: RelaySetup,
        tls_to_servers: bool,
        maintenance: Option<MoveClients>,
        is_load_balanced: bool,
    ) -> Self {
        let listen = setup.frontends.iter().flat_map(|front| &front.listen);
        let mut awaited: Vec<ListenOn> =
            listen.filter(|(_, must)| *must).map(|(on, _)| on.clone()).collect();
        let name = |on: &ListenOn| match on {
            ListenOn::Tcp(at)
            | ListenOn::Tls(at)
            | ListenOn::Either(at)
            | ListenOn::Metrics(at) => at.to_string(),
            ListenOn::Unix { path, .. } => path.clone(),
        };
        let places = awaited.iter().map(name).collect::<Vec<_>>().join(", ");
        awaited.extend(setup.statistics.clone());
        StandaloneProxy {
            relay: Relay::new(setup)
                .with_tls_to_servers(tls_to_servers)
                .with_maintenance(maintenance)
                .with_pop_hold(is_load_balanced),
            awaited,
            places,
        }
    }

    #[cold]
    fn listening(&mut self, address: Option<std::net::SocketAddr>, out: &mut Out) {
        let same = |on: &ListenOn| match on {
            ListenOn::Tcp(at)
            | ListenOn::Tls(at)
            | ListenOn::Either(at)
            | ListenOn::Metrics(at) => address == Some(*at),
            ListenOn::Unix { .. } => address.is_none(),
        };
        let Some(at) = self.awaited.iter().position(same) else { return };
        self.awaited.swap_remove(at);
        if self.awaited.is_empty() {
            out.act(Action::Ready);
            out.log(Level::Notice, format_args!("Ready to accept connections at {}", self.places));
        }
    }
}

impl Machine for StandaloneProxy {
    #[inline]
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        match &event {
            Event::Listening { address, .. } => self.listening(*address, out),
            Event::Signal(signal) => {
                let name = if matches!(signal, Signal::Interrupt) { "SIGINT" } else { "SIGTERM" };
                out.log(Level::Notice, format_args!("Received {name}, shutting down the proxy"));
            }
            _ => {}
        }
        self.relay.handle(now, event, out);
    }

    fn status(&mut self, now: Now, detail: Detail, out: &mut Out) -> Status {
        self.relay.status(now, detail, out)
    }

    fn deadline(&self) -> Option<Instant> {
        self.relay.deadline()
    }
}
