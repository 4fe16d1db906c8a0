//! What is known of one server, a primary or a replica.

use crate::address::Address;
use crate::info::Report;
use crate::link::Link;
use machine::{Instant, Span};

/// What a server says it is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Role {
    Primary,
    Replica,
}

impl Role {
    /// In Redis's words.
    pub(crate) fn word(self) -> &'static str {
        if self == Role::Primary { "master" } else { "slave" }
    }
}

/// How far a replica is on its way to a new primary.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Reconf {
    No,
    Sent(Instant),
    InProgress,
    Done,
}

/// Whether a server answers that it runs a script.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Busy {
    No,
    Since(Instant),
    /// It has been told to kill it.
    Told,
}

/// Since when something holds, and when it last did.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Since {
    pub(crate) now: Option<Instant>,
    pub(crate) last: Option<Instant>,
}

impl Since {
    pub(crate) fn begin(&mut self, now: Instant) {
        (self.now, self.last) = (Some(now), Some(now));
    }

    /// Whether it does not hold, and has not begun to for so long.
    pub(crate) fn is_past(&self, span: Span, now: Instant) -> bool {
        self.last.is_none_or(|last| now.since(last) > span)
    }
}

/// See the module's documentation.
#[derive(Debug)]
pub(crate) struct Server {
    pub(crate) address: Address,
    pub(crate) link: Link,
    /// When we last said hello through it; none: it is time to.
    pub(crate) greeted: Option<Instant>,
    /// Down for us alone.
    pub(crate) down: Since,
    /// Its last INFO, as text, and when that came.
    pub(crate) text: String,
    pub(crate) refreshed: Option<Instant>,
    pub(crate) says: Report,
    /// What it says it is, and since when.
    pub(crate) role: Role,
    pub(crate) role_since: Instant,
    /// It has another role since it was started again: nobody has given that to it, its settings
    /// are old.
    pub(crate) demoted_at_start: bool,
    /// Since when it follows whom it follows.
    pub(crate) follows_since: Instant,
    /// Since when it has been another process, if that counts.
    pub(crate) rebooted: Option<Instant>,
    /// When it was last told whom to follow, since it had strayed.
    pub(crate) corrected: Option<Instant>,
    pub(crate) busy: Busy,
    pub(crate) reconf: Reconf,
}

impl Server {
    pub(crate) fn new(address: Address, role: Role, now: Instant) -> Self {
        Server {
            address,
            link: Link::new(true, now),
            greeted: Some(now),
            down: Since::default(),
            text: String::new(),
            refreshed: None,
            says: Report::default(),
            role,
            role_since: now,
            demoted_at_start: false,
            follows_since: now,
            rebooted: None,
            corrected: None,
            busy: Busy::No,
            reconf: Reconf::No,
        }
    }

    /// Whether it follows a primary at this address.
    pub(crate) fn follows(&self, primary: &Address) -> bool {
        self.says.primary.as_ref().is_some_and(|upstream| primary.is_same(upstream))
    }

    /// Whether both have reported the same run ID.
    pub(crate) fn is_same_process(&self, other: &Server) -> bool {
        self.says.run_id.is_some() && self.says.run_id == other.says.run_id
    }

    /// Whether it has sent INFO on the current connection, so that its run ID is known.
    pub(crate) fn is_identified(&self) -> bool {
        self.refreshed >= Some(self.link.since())
    }
}
