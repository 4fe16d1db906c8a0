//! Client management: limits, CLIENT LIST and MONITOR.
//!
//! Unused features cost a request at most one flag check in `execute`.

mod client_list;
mod limits;
mod monitors;
mod output;
mod redact;

pub(crate) use client_list::{ClientList, ClientLists};
pub(crate) use limits::{ClientLimits, LimitContext};
pub(crate) use monitors::Monitors;
pub(crate) use redact::redacted_args;

use crate::primary::ReplicaLinks;
use machine::Out;
use session::{Awaited, ClientStats, ClientType, Session};

/// Returns the client type of a session.
pub(crate) fn kind(session: &Session, replica_links: &ReplicaLinks) -> ClientType {
    match replica_links.kind(session.conn) {
        ClientType::Normal if session.push.subscribed.is_some() => ClientType::Pubsub,
        kind => kind,
    }
}

/// Returns the CLIENT LIST values that the session itself does not store.
pub(crate) fn client_stats(session: &Session, kind: ClientType, out: &Out) -> ClientStats {
    ClientStats {
        kind,
        blocked: session.waiting.is_for(Awaited::Replicas)
            || session.waiting.is_for(Awaited::Elements)
            || session.waiting.is_for(Awaited::Pause),
        dirty: false,
        request: (0, 0),
        output: output::listed(out.queued(session.conn)),
        held: out.footprint(session.conn),
        sent: out.sent(session.conn),
    }
}
