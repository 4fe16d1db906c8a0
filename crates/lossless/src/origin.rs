//! Whether a copy ID from the state file belongs to this server.
//!
//! A server that starts from a copy of another's directory finds the other's ID, and may lack
//! writes that were acknowledged under it since. If the copy is a snapshot of the whole volume, it
//! differs from a server whose address has changed only in that the shard is served without it.

use machine::{Instant, Span};

/// How long the shard is observed. A lease of the server's previous process ends sooner, and the
/// original copy has time to be elected.
const OBSERVATION: Span = Span::millis(1500);

/// Where a server's copy ID comes from.
#[derive(Clone, Debug, Default)]
pub struct Origin {
    /// The name of the server that stored the ID, until that is known to be this server.
    stored_by: Option<String>,
    /// The ID was stored in another directory.
    is_copied: bool,
    /// The state of the shard, and since when.
    observed: Option<(Service, Instant)>,
    may_stand: bool,
}

/// Who serves the shard, as far as a server can tell.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Service {
    /// Too few witnesses answer.
    Unknown,
    /// No copy holds the lease.
    Vacant,
    /// This server stands for election.
    Candidate,
    /// This server has been elected.
    Own,
    /// Another process holds the lease.
    Other,
    /// This server is replicating from its primary.
    Linked,
}

impl Origin {
    /// The ID was stored by the server with this [name](crate::Identity::name).
    /// `is_copied`: in another directory.
    pub fn new(stored_by: Option<String>, is_copied: bool) -> Self {
        Origin { stored_by, is_copied, ..Origin::default() }
    }

    /// The name for the state file, if it is not known to be this server's.
    pub fn stored_by(&self) -> Option<&str> {
        self.stored_by.as_deref()
    }

    /// Whether the copy may acknowledge offsets under its ID, and be elected.
    pub fn is_trusted(&self, is_linked: bool) -> bool {
        self.stored_by.is_none() || self.may_stand && !is_linked
    }

    /// Takes this server's name and the state of its shard. Returns whether it needs a new ID.
    pub fn observe(&mut self, name: &str, service: Service, now: Instant) -> bool {
        self.stored_by.take_if(|stored_by| stored_by == name || service == Service::Own);
        if self.stored_by.is_none() || self.is_copied || service == Service::Candidate {
            return self.stored_by.is_some() && self.is_copied;
        }
        self.observed.take_if(|(observed, _)| *observed != service);
        let is_steady = now.since(self.observed.get_or_insert((service, now)).1) >= OBSERVATION;
        self.may_stand = is_steady && service == Service::Vacant;
        service == Service::Linked || is_steady && service == Service::Other
    }
}
