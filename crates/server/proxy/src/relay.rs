//! The request-level proxy: routes each request to the server that holds its keys.
//!
//! [`Relay`] lists the components. Each has private state and receives the others that it needs as
//! arguments. `flows` combines them. See docs/internals/proxy.md.

mod backends;
mod clients;
mod commands;
pub(crate) mod config;
mod cursors;
mod deferred;
mod flows;
mod frontends;
mod info;
mod lanes;
mod links;
mod login;
mod merge;
mod migrations;
mod notifications;
mod probes;
mod request;
mod retries;
mod shutdown;
mod statistics;
mod trackers;

use crate::outcomes::Outcomes;
use backends::Backends;
use clients::Clients;
use commands::Commands;
use config::Setup;
use cursors::SearchCursors;
use deferred::Deferred;
use frontends::Frontends;
use links::Links;

use migrations::Migrations;
use probes::Probes;
use retries::Retries;
use shutdown::Shutdown;
use statistics::Statistics;
use std::collections::BTreeMap;
use trackers::Trackers;

/// State machine that routes requests to backend servers and returns replies in request order.
///
/// A message of type `Result<Vec<Frontend>, String>` replaces the frontends without disconnecting
/// clients; an `Err` is logged. A node with an embedded relay sends it its [`session::Admission`],
/// [`connector::ProxyTransport`] and [`connector::SlotMap`] whenever they change.
pub struct Relay {
    frontends: Frontends,
    backends: Backends,
    clients: Clients,
    links: Links,

    commands: Commands,
    retries: Retries,
    deferred: Deferred,
    /// By frontend index.
    probes: BTreeMap<u16, Probes>,
    trackers: Trackers,
    cursors: SearchCursors,
    migrations: Migrations,
    statistics: Statistics,
    outcomes: Outcomes,
    shutdown: Shutdown,
}

impl Relay {
    /// Creates a relay, which starts listening on [`machine::Event::Started`].
    pub fn new(setup: Setup) -> Self {
        Relay {
            frontends: Frontends::new(setup.frontends, setup.version),
            backends: Backends::default(),
            clients: Clients::default(),
            links: Links::new(setup.files),

            commands: Commands::default(),
            retries: Retries::default(),
            deferred: Deferred::default(),
            probes: BTreeMap::new(),
            trackers: Trackers::default(),
            cursors: SearchCursors::default(),
            migrations: Migrations::default(),
            statistics: Statistics::new(setup.statistics, setup.host),
            outcomes: Outcomes::default(),
            shutdown: Shutdown::default(),
        }
    }

    /// Sets the port whose clients begin as if they had sent READONLY; 0 for none.
    #[must_use]
    pub fn with_read_port(mut self, port: u16) -> Self {
        self.frontends.set_read_port(port);
        self
    }

    /// Makes it send maintenance notifications when it gets a signal, before it exits.
    #[must_use]
    pub fn with_maintenance(mut self, request: Option<connector::MoveClients>) -> Self {
        self.shutdown.set_move_on_signal(request);
        self
    }

    /// Sets whether it has the primaries of its deployment hold their blocking pops when it stops.
    #[must_use]
    pub fn with_pop_hold(mut self, is_load_balanced: bool) -> Self {
        if is_load_balanced {
            self.shutdown.set_load_balanced();
        }
        self
    }

    /// Sets whether connections to servers use TLS.
    #[must_use]
    pub fn with_tls_to_servers(mut self, tls: bool) -> Self {
        self.links.set_tls(tls);
        self
    }
}
