//! The state of each pool's migration into a cluster. [`MigrationMarkers`] describes how the
//! outcome is decided.

use super::backends::Backends;
use super::clients::Clients;
use super::links::{Link, Links};
use super::request::RequestId;
use super::retries::RETRY_DELAY;
use crate::MigrationMarkers;
use crate::pools::Pool;
use machine::{Instant, Level, Out, Span};
use std::collections::BTreeMap;
use wire::request::encode;

/// The migrations of the pools that name a cluster, by frontend index.
#[derive(Default)]
pub(crate) struct Migrations(BTreeMap<u16, Migration>);

/// Migration state of a pool whose configuration names a cluster.
struct Migration {
    name: String,
    /// The cluster's frontend, which has no listeners.
    to: u16,
    state: State,
    /// Whether a failed check of the marker keys has been logged during this pause.
    has_warned: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// The pool's servers serve the clients.
    Before,
    /// Clients are paused by PROXY HOLD, which is answered once no request is in flight.
    Held { by: RequestId, is_confirmed: bool, until: Instant },
    /// Clients wait for the marker keys to be checked: at this time, or `None` if in progress.
    Checking(Option<Instant>),
    /// The cluster serves the clients. While the configuration still lists servers, to which a
    /// restarted proxy would return, the marker is set again at this time: FLUSHALL or eviction may
    /// have removed it.
    Moved(Option<Instant>),
}

/// An importer that pauses clients for longer than this is considered dead.
const HOLD_TIMEOUT: Span = Span::secs(30);
const RENEWAL: Span = Span::millis(200);
/// A blocking request without a reply for this long is considered blocked.
const BLOCKED: Span = Span::millis(100);

/// What a migration needs next.
pub(crate) enum Step {
    /// PROXY HOLD is to be answered.
    ConfirmHold(RequestId),
    /// These requests are to be sent to the cluster. The first `skipped` replies do not count.
    Query { requests: Vec<u8>, skipped: u32 },
}

impl Migration {
    fn deadline(&self) -> Option<Instant> {
        match self.state {
            State::Held { until, .. } => Some(until),
            State::Checking(due) | State::Moved(due) => due,
            State::Before => None,
        }
    }

    fn check_markers(&mut self) -> Step {
        let markers = MigrationMarkers::of(&self.name);
        let mut requests = Vec::new();
        encode(&["DEL", &markers.ticket], &mut requests);
        encode(&["EXISTS", &markers.moved], &mut requests);
        self.state = State::Checking(None);
        Step::Query { requests, skipped: 1 }
    }

    fn conclude(&mut self, state: State, out: &mut Out) {
        self.state = state;
        self.has_warned = false;
        let backend = if state == State::Before { "the pool's servers" } else { "the cluster" };
        out.log(Level::Notice, format_args!("{}: routing to {backend}", self.name));
    }
}

impl Migrations {
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.0.values().filter_map(Migration::deadline).min()
    }

    /// The frontends whose migration has a next step.
    pub(crate) fn in_progress(&self) -> Vec<u16> {
        self.0
            .iter()
            .filter_map(|(front, migration)| migration.deadline().map(|_| *front))
            .collect()
    }

    /// Returns the frontend that serves this frontend's clients.
    pub(crate) fn serving_frontend(&self, front: u16) -> u16 {
        match self.0.get(&front) {
            Some(Migration { state: State::Moved(_), to, .. }) => *to,
            _ => front,
        }
    }

    pub(crate) fn pauses_clients(&self, front: u16) -> bool {
        let state = self.0.get(&front).map(|migration| migration.state);
        matches!(state, Some(State::Held { .. } | State::Checking(_)))
    }

    /// Returns the frontend of the cluster that a pool names, and the pool's marker keys there.
    pub(crate) fn destination(&self, front: u16) -> Option<(u16, MigrationMarkers)> {
        self.0.get(&front).map(|migration| (migration.to, MigrationMarkers::of(&migration.name)))
    }

    /// Adds a migration to the frontend `to`. A pool that `is_new` may already have been migrated.
    pub(crate) fn add(&mut self, front: u16, pool: &Pool, to: u16, is_new: bool, out: &mut Out) {
        let name = pool.name.clone();
        if is_new && !pool.servers.is_empty() {
            let text = format_args!("{name}: pausing clients to check the migration state");
            out.log(Level::Notice, text);
        }
        let state = if is_new { State::Checking(Some(Instant(0))) } else { State::Before };
        self.0.insert(front, Migration { name, to, state, has_warned: false });
    }

    /// Removes a pool's migration, and returns the cluster's frontend.
    pub(crate) fn remove(&mut self, front: u16, out: &mut Out) -> Option<u16> {
        let migration = self.0.remove(&front)?;
        if let State::Held { by, .. } = migration.state {
            out.close(by.client.conn);
        }
        Some(migration.to)
    }

    /// Ends the migration of a pool that no longer lists servers.
    pub(crate) fn finish(&mut self, front: u16, out: &mut Out) {
        if let Some(migration) = self.0.get_mut(&front) {
            migration.conclude(State::Moved(None), out);
        }
    }

    /// Begins the pause that PROXY HOLD asks for.
    pub(crate) fn hold(&mut self, front: u16, by: RequestId, now: Instant, out: &mut Out) {
        let Some(Migration { name, state, .. }) = self.0.get_mut(&front) else { return };
        *state = State::Held { by, is_confirmed: false, until: now + HOLD_TIMEOUT };
        let text = format_args!("{name}: pausing reads and writes to switch to the cluster");
        out.log(Level::Warning, text);
    }

    /// Returns the step of a pool's migration that is due.
    pub(crate) fn advance(
        &mut self,
        front: u16,
        clients: &mut Clients,
        links: &Links,
        now: Instant,
        out: &mut Out,
    ) -> Option<Step> {
        let migration = self.0.get_mut(&front)?;
        match migration.state {
            State::Held { by, .. } if clients.get(by.client).is_none() => {
                Some(migration.check_markers())
            }
            State::Held { by, until, .. } if until <= now => {
                out.close(by.client.conn);
                Some(migration.check_markers())
            }
            State::Held { by, is_confirmed: false, until } if is_drained(front, links, now) => {
                migration.state = State::Held { by, is_confirmed: true, until };
                Some(Step::ConfirmHold(by))
            }
            State::Checking(Some(due)) if due <= now => Some(migration.check_markers()),
            State::Moved(Some(due)) if due <= now => {
                let marker = MigrationMarkers::of(&migration.name).moved;
                let mut requests = Vec::new();
                encode(&["SET", &marker, "again", "NX"], &mut requests);
                migration.state = State::Moved(Some(now + RENEWAL));
                Some(Step::Query { requests, skipped: 0 })
            }
            _ => None,
        }
    }

    /// Handles the reply, or the error, to the check of a pool's marker keys. Returns whether the
    /// pause is over.
    pub(crate) fn markers_checked(
        &mut self,
        front: u16,
        reply: &[u8],
        backends: &mut Backends,
        now: Instant,
        out: &mut Out,
    ) -> bool {
        let migration = self.0.get_mut(&front);
        let Some(migration @ Migration { state: State::Checking(None), .. }) = migration else {
            return false;
        };
        match reply {
            b":0\r\n" => migration.conclude(State::Before, out),
            b":1\r\n" => migration.conclude(State::Moved(Some(now + RENEWAL)), out),
            _ => {
                if !std::mem::replace(&mut migration.has_warned, true) {
                    let cause = String::from_utf8_lossy(reply);
                    let text = format_args!(
                        "{}: reads and writes stay paused until the cluster reports whether the \
                         import has finished: {}",
                        migration.name,
                        cause.trim_end()
                    );
                    out.log(Level::Warning, text);
                }
                backends[migration.to].refresh_soon(now);
                migration.state = State::Checking(Some(now + RETRY_DELAY));
                return false;
            }
        }
        true
    }
}

/// Returns whether a pool's servers have no requests in flight, other than blocked ones.
fn is_drained(front: u16, links: &Links, now: Instant) -> bool {
    let is_quiet = |link: &Link| {
        let oldest = link.pending().front();
        oldest.is_none_or(|oldest| {
            oldest.blocks && link.is_ready() && now.since(oldest.sent) >= BLOCKED
        })
    };
    links.iter().all(|(_, link)| link.front != front || is_quiet(link))
}
