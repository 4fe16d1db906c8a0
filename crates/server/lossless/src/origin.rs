//! Whether a copy ID from the state file belongs to this server.
//!
//! A server that starts from a copy of another's directory finds the other's ID, and may lack
//! writes that were acknowledged under it since. It cannot be told from a server whose address has
//! changed, so both lose the ID. The exception is the directory of a primary that was shut down:
//! nothing is acknowledged after that until a new term begins.

use crate::id::Term;
use crate::state_file::State;
use machine::{Instant, Span};

/// How long the shard is observed. A lease of the server's previous process ends sooner, and the
/// server learns the address at which other hosts reach it.
const OBSERVATION: Span = Span::millis(1500);

/// Where a server's copy ID comes from.
#[derive(Clone, Debug, Default)]
pub struct Origin {
    /// The name of the server that stored the ID, until that is known to be this server.
    stored_by: Option<String>,
    /// The term in which that server was shut down, unless it crashed.
    shutdown_term: Option<Term>,
    was_primary: bool,
    /// The state of the shard, and since when.
    observed: Option<(Service, Instant)>,
    may_stand: bool,
}

/// Who serves the shard, as far as a server can tell.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Service {
    /// This server knows no shard.
    NoShard,
    /// Too few witnesses answer.
    Unknown,
    /// No copy holds the lease of this term.
    Vacant(Term),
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
    /// The origin of the ID in this state file.
    pub fn new(state: &State) -> Self {
        let closed = state.copy.filter(|copy| copy.was_shut_down).zip(state.record.as_ref());
        Origin {
            stored_by: state.server.clone(),
            shutdown_term: closed.map(|(_, record)| record.term),
            was_primary: closed.is_some_and(|(copy, record)| record.primary().copy == copy.id),
            ..Origin::default()
        }
    }

    /// The name for the state file, if it is not known to be this server's.
    pub fn stored_by(&self) -> Option<&str> {
        self.stored_by.as_deref()
    }

    /// The term in which the server that stored the ID was shut down, unless it crashed.
    pub fn shutdown_term(&self) -> Option<Term> {
        self.shutdown_term
    }

    /// The only term that the copy may succeed, while the ID may be another server's.
    pub fn final_term(&self) -> Option<Term> {
        self.shutdown_term.filter(|_| self.was_primary && self.stored_by.is_some())
    }

    /// Whether the state file may record a clean shutdown in this term. In another server's name,
    /// it may only repeat what that server has recorded.
    pub fn may_record_shutdown(&self, term: Option<Term>) -> bool {
        self.stored_by.is_none() || self.shutdown_term.is_some() && self.shutdown_term == term
    }

    /// Whether the copy may acknowledge offsets under its ID, and be elected.
    pub fn is_trusted(&self, is_linked: bool) -> bool {
        self.stored_by.is_none() || self.may_stand && !is_linked
    }

    /// Takes this server's name and the state of its shard. Returns whether it needs a new ID.
    pub fn observe(&mut self, name: &str, service: Service, now: Instant) -> bool {
        self.stored_by.take_if(|stored_by| stored_by == name || service == Service::Own);
        if self.stored_by.is_none() || service == Service::Candidate {
            return false;
        }
        self.observed.take_if(|(observed, _)| *observed != service);
        let is_steady = now.since(self.observed.get_or_insert((service, now)).1) >= OBSERVATION;
        self.may_stand = is_steady && self.final_term().map(Service::Vacant) == Some(service);
        matches!(service, Service::NoShard | Service::Linked)
            || is_steady && !self.may_stand && service != Service::Unknown
    }
}
