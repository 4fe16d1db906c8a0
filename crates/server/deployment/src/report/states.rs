//! The fields of a report that have one of several states. In the text form, each is a pair of
//! booleans.

use super::field::Field;
use std::fmt;

/// Whether a server is stopping.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum Lifecycle {
    /// It has not been asked to stop.
    #[default]
    Running,
    /// It has.
    Stopping,
    /// It has, and delays that until the manager has replaced it: see [`Need`](crate::Need).
    Retained,
}

impl Lifecycle {
    /// Whether the server has been asked to stop.
    pub fn is_stopping(self) -> bool {
        self != Lifecycle::Running
    }

    /// Whether it delays that.
    pub fn is_retained(self) -> bool {
        self == Lifecycle::Retained
    }

    pub(super) fn read(&mut self, name: &str, value: &str) -> Option<()> {
        let state = match name {
            "is_stopping" => Lifecycle::Stopping,
            "is_retained" => Lifecycle::Retained,
            _ => return Some(()),
        };
        if bool::parse(value)? {
            *self = state.max(*self);
        }
        Some(())
    }
}

impl fmt::Display for Lifecycle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "is_stopping:{}", self.is_stopping())?;
        writeln!(f, "is_retained:{}", self.is_retained())
    }
}

/// What the witnesses report about a server's shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Service {
    /// Neither of the others, for example during an election.
    #[default]
    Undecided,
    /// Some copy holds the lease.
    Served,
    /// No copy does, and this server is out of sync.
    Lost,
}

impl Service {
    /// Whether some copy holds the lease.
    pub fn is_served(self) -> bool {
        self == Service::Served
    }

    /// Whether no copy does, and this server cannot be elected.
    pub fn is_lost(self) -> bool {
        self == Service::Lost
    }

    pub(super) fn read(&mut self, name: &str, value: &str) -> Option<()> {
        let state = match name {
            "is_served" => Service::Served,
            "is_lost" => Service::Lost,
            _ => return Some(()),
        };
        if bool::parse(value)? {
            *self = state;
        }
        Some(())
    }
}

impl fmt::Display for Service {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "is_served:{}", self.is_served())?;
        writeln!(f, "is_lost:{}", self.is_lost())
    }
}
