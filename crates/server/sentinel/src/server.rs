//! The state of one monitored server, a primary or a replica.

use crate::address::Address;
use crate::link::Link;
use crate::server_info::ServerInfo;
use machine::{Instant, Span};

/// The role that a server reports.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Role {
    Primary,
    Replica,
}

impl Role {
    /// The role's name in Redis's replies.
    pub(crate) fn word(self) -> &'static str {
        if self == Role::Primary { "master" } else { "slave" }
    }
}

/// A replica's progress in switching to the new primary.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Reconf {
    No,
    Sent(Instant),
    InProgress,
    Done,
}

/// Whether a server replies BUSY because it is running a script.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Busy {
    No,
    Since(Instant),
    /// SCRIPT KILL or FUNCTION KILL has been sent.
    KillSent,
}

/// When a condition began, if it holds now, and when it last began.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Since {
    pub(crate) now: Option<Instant>,
    pub(crate) last: Option<Instant>,
}

impl Since {
    pub(crate) fn begin(&mut self, now: Instant) {
        (self.now, self.last) = (Some(now), Some(now));
    }

    /// Whether the condition has not begun within the last `span`.
    pub(crate) fn is_past(&self, span: Span, now: Instant) -> bool {
        self.last.is_none_or(|last| now.since(last) > span)
    }
}

/// A monitored primary or replica.
#[derive(Debug)]
pub(crate) struct Server {
    /// Another deployment's server has answered at its address.
    pub(crate) is_foreign: bool,
    pub(crate) address: Address,
    pub(crate) link: Link,
    /// When the last hello was published on it; `None` forces one now.
    pub(crate) hello_published: Option<Instant>,
    /// When it was last sent a [heartbeat](crate::heartbeat).
    pub(crate) heartbeat_sent: Instant,
    /// Subjectively down (SDOWN).
    pub(crate) sdown: Since,
    /// Its last INFO, as text, and when that came.
    pub(crate) text: String,
    pub(crate) refreshed: Option<Instant>,
    pub(crate) info: ServerInfo,
    /// Its reported role, and since when.
    pub(crate) role: Role,
    pub(crate) role_since: Instant,
    /// It restarted as a replica, which is due to a stale configuration file, not a failover.
    pub(crate) demoted_at_start: bool,
    /// Since when it has replicated from its current primary.
    pub(crate) follows_since: Instant,
    /// When a restart was detected, if `master-reboot-down-after-period` applies.
    pub(crate) rebooted: Option<Instant>,
    /// When it was last sent REPLICAOF to correct its configuration.
    pub(crate) corrected: Option<Instant>,
    /// It has published that the witnesses have elected it.
    pub(crate) has_announced_election: bool,
    pub(crate) busy: Busy,
    pub(crate) reconf: Reconf,
}

impl Server {
    pub(crate) fn new(address: Address, role: Role, now: Instant) -> Self {
        Server {
            is_foreign: false,
            address,
            link: Link::new(true, now),
            hello_published: Some(now),
            heartbeat_sent: now,
            sdown: Since::default(),
            text: String::new(),
            refreshed: None,
            info: ServerInfo::default(),
            role,
            role_since: now,
            demoted_at_start: false,
            follows_since: now,
            rebooted: None,
            corrected: None,
            has_announced_election: false,
            busy: Busy::No,
            reconf: Reconf::No,
        }
    }

    /// Whether it replicates from this address.
    pub(crate) fn replicates_from(&self, primary: &Address) -> bool {
        self.info.primary.as_ref().is_some_and(|upstream| primary.is_same(upstream))
    }

    /// Whether both have reported the same run ID.
    pub(crate) fn is_same_process(&self, other: &Server) -> bool {
        self.info.run_id.is_some() && self.info.run_id == other.info.run_id
    }

    /// Whether it has sent INFO on the current connection, so that its run ID is known.
    pub(crate) fn is_identified(&self) -> bool {
        self.refreshed >= Some(self.link.since())
    }
}
