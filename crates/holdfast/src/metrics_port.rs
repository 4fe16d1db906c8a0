//! Connects the metrics port to a state machine of this process.

use driver::{Mailboxes, MetricsServer};
use http_server::exporter::{Exporter, Program, Server};
use machine::{Address, NetError};
use std::net::{IpAddr, SocketAddr};

/// Length of the accept queue.
const BACKLOG: u32 = 511;

/// Serves the listeners that a server opens itself, at startup or for CONFIG SET.
pub(crate) fn on_demand(mailboxes: Mailboxes, node: Address) -> MetricsServer {
    let exporter = exporter(Program::Server, mailboxes, node);
    Box::new(move |listener| Ok(Box::new(exporter.serve(vec![listener])?)))
}

/// Serves a port that never changes, unless it is 0. Each address says whether it is required.
pub(crate) fn start(
    program: Program,
    (addresses, port): (&[(IpAddr, bool)], u16),
    (mailboxes, machine): (Mailboxes, Address),
) -> Result<Option<Server>, String> {
    if port == 0 {
        return Ok(None);
    }
    let failed = |why| format!("Failed listening on port {port} (metrics-port): {why}");
    let mut listeners = Vec::new();
    for (ip, is_required) in addresses {
        match driver::tcp_listener(SocketAddr::new(*ip, port), BACKLOG) {
            Ok(listener) => listeners.push(listener),
            Err(NetError::AddressNotAvailable | NetError::Other(_)) if !is_required => {}
            Err(why) => return Err(failed(format!("{ip}: {why}"))),
        }
    }
    let server = exporter(program, mailboxes, machine).serve(listeners);
    server.map(Some).map_err(|error| failed(error.to_string()))
}

fn exporter(program: Program, mailboxes: Mailboxes, machine: Address) -> Exporter {
    Exporter::new(program, move |detail, answer| mailboxes.request_status(machine, detail, answer))
}
