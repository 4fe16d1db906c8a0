//! The counters with which both proxies report what the loss of a server has meant for clients.

use machine::Status;

#[derive(Default)]
pub(crate) struct Outcomes {
    /// Connections to a server whose requests have continued on another connection.
    pub(crate) resumed: u64,
    /// Errors and disconnects that have left a client in doubt whether a request has run.
    pub(crate) unknown: u64,
}

impl Outcomes {
    pub(crate) fn report(&self, status: &mut Status) {
        status.field("proxy_resumed_connections", self.resumed);
        status.field("proxy_unknown_outcomes", self.unknown);
    }
}
