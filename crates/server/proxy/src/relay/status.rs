//! The relay's readiness and statistics for the metrics port.

use super::Relay;
use super::backend::Backend;
use super::link::{Link, LinkState};
use connector::Target;
use machine::{Detail, Status};
use std::collections::BTreeMap;
use wire::slot::SLOTS;

/// The sums over some connections to one server.
#[derive(Clone, Copy, Default)]
pub(crate) struct ServerTotals {
    requests: u64,
    replies: u64,
    /// Connections that failed, timed out or were closed by the server.
    pub(crate) lost: u64,
    open: u64,
    pending: u64,
}

impl ServerTotals {
    pub(crate) fn add_traffic(&mut self, link: &Link) {
        self.requests += link.traffic.requests;
        self.replies += link.traffic.replies;
    }
}

impl Relay {
    /// Answers [`Machine::status`](machine::Machine::status). A failed server does not make the
    /// proxy unready, because every other proxy would fail in the same way.
    pub(super) fn report_status(&self, detail: Detail) -> Status {
        let has_no_slots = |backend: &Backend| match backend {
            Backend::Cluster(cluster) => cluster.servers.is_empty(),
            Backend::Pool(_) => false,
        };
        let not_ready = self.backends.iter().all(has_no_slots).then_some("no slot map");
        let mut status = Status { not_ready, ..Status::default() };
        if detail == Detail::Statistics {
            status.field("proxy_clients", self.sessions.len());
            status.field("proxy_connections_received", self.sessions.last_id());
            self.backends.iter().for_each(|backend| backend_fields(backend, &mut status));
            self.server_fields(&mut status);
        }
        status
    }

    fn server_fields(&self, status: &mut Status) {
        let mut totals: BTreeMap<u32, ServerTotals> = self.links.closed.clone();
        for link in self.links.iter() {
            let totals = totals.entry(link.server).or_default();
            totals.add_traffic(link);
            totals.open += u64::from(matches!(link.stage, LinkState::Ready(_)));
            totals.pending += link.pending.len() as u64;
        }
        // A server that has several indexes is listed once for each; the exporter adds them up.
        for (server, totals) in totals {
            let (Target { host, port }, _) = &self.servers[server as usize];
            status.field("backend", format_args!("{host}:{port}"));
            status.field("backend_requests", totals.requests);
            status.field("backend_replies", totals.replies);
            status.field("backend_lost_connections", totals.lost);
            status.field("backend_connections", totals.open);
            status.field("backend_pending_requests", totals.pending);
        }
    }
}

fn backend_fields(backend: &Backend, status: &mut Status) {
    match backend {
        Backend::Cluster(cluster) => {
            let known = (0..SLOTS as u16).filter(|slot| cluster.owner(*slot).is_some());
            status.field("proxy_slots", known.count());
        }
        Backend::Pool(members) => {
            status.field("pool", &members.pool.name);
            status.field("pool_clients", members.counts.client_connections);
            status.field("pool_ejected_servers", members.first.len() - backend.shards().len());
            status.field("pool_ejections", members.counts.server_ejects);
            status.field("pool_forward_errors", members.counts.forward_error);
        }
    }
}
