//! Client management: limits, CLIENT LIST and MONITOR.
//!
//! Unused features cost a request at most one flag check in `execute`.

mod limits;
mod listing;
mod monitors;
mod output;
mod secrets;

pub(crate) use limits::{Limited, Limits};
pub(crate) use listing::{Listing, Listings};
pub(crate) use monitors::Monitors;
pub(crate) use secrets::shown;

use crate::serving::Serving;
use front::{Awaited, Figures, Kind, Session};
use machine::Out;

/// Returns the client type of a session.
pub(crate) fn kind(session: &Session, serving: &Serving) -> Kind {
    match serving.kind(session.conn) {
        Kind::Normal if session.hearing.subscribed.is_some() => Kind::Pubsub,
        kind => kind,
    }
}

/// Returns the CLIENT LIST values that the session itself does not store.
pub(crate) fn figures(session: &Session, kind: Kind, out: &Out) -> Figures {
    Figures {
        kind,
        blocked: session.waiting.is_for(Awaited::Replicas)
            || session.waiting.is_for(Awaited::Elements)
            || session.waiting.is_for(Awaited::Pause),
        dirty: false,
        request: (0, 0),
        output: output::listed(out.queued(session.conn)),
        held: out.footprint(session.conn),
    }
}
