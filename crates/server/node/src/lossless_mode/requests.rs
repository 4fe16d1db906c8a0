//! Commands whose replies wait for the witnesses.

use super::{GenerationOrder, LosslessMode};
use crate::delayed_request::DelayedRequest;
use cluster::message::FailoverCause;
use machine::{ConnId, Instant, Span};

/// How long a command waits.
const TIMEOUT: Span = Span::secs(5);

/// The waiting commands.
#[derive(Default)]
pub(super) struct Requests(Vec<Request>);

/// A command that waits.
pub(crate) struct Request {
    /// `None` once the client has disconnected. A change that has begun goes on.
    pub(crate) conn: Option<ConnId>,
    pub(crate) goal: Goal,
    pub(crate) answer: Answer,
    deadline: Instant,
}

/// What a command waits for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Goal {
    /// CLUSTER SETSLOT, on a primary that has to found its shard before it takes a slot.
    Shard,
    /// REPLICAOF NO ONE, PSYNC FAILOVER or LOSSLESS TAKEOVER.
    Promotion(FailoverCause),
    /// LOSSLESS RECOVER, until the server is able to enter the generation.
    Generation(Box<GenerationOrder>),
    /// The same from then on, until the state file is saved.
    SavedGeneration,
}

impl Goal {
    /// Whether this node's election meets it.
    pub(crate) fn is_election(&self) -> bool {
        matches!(self, Goal::Promotion(_) | Goal::Shard)
    }
}

/// How a command is answered.
pub(crate) enum Answer {
    /// With OK or an error.
    Status,
    /// It ran in a transaction and has had its reply. Only later commands wait.
    None,
    /// With the shard's record, or an error.
    Record,
    /// By running this request, or with an error.
    Run(DelayedRequest),
}

impl Requests {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl LosslessMode {
    /// Makes a command wait.
    pub(crate) fn add_request(&mut self, conn: ConnId, goal: Goal, answer: Answer, now: Instant) {
        self.requests.0.push(Request { conn: Some(conn), goal, answer, deadline: now + TIMEOUT });
        self.wake();
    }

    /// What the waiting commands wait for.
    pub(crate) fn goals(&self) -> impl Iterator<Item = &Goal> {
        self.requests.0.iter().map(|request| &request.goal)
    }

    /// Lets a command that has been removed go on waiting.
    pub(crate) fn resume_request(&mut self, request: Request) {
        self.requests.0.push(request);
    }

    /// Removes the commands with such a goal.
    pub(crate) fn take_requests(&mut self, matches: impl Fn(&Goal) -> bool) -> Vec<Request> {
        self.requests.0.extract_if(.., |request| matches(&request.goal)).collect()
    }

    /// Removes the commands that have timed out.
    pub(crate) fn take_expired_requests(&mut self, now: Instant) -> Vec<Request> {
        self.requests.0.extract_if(.., |request| request.deadline <= now).collect()
    }

    /// A client has disconnected.
    pub(crate) fn forget_client(&mut self, conn: ConnId) {
        for request in &mut self.requests.0 {
            request.conn.take_if(|waiting| *waiting == conn);
        }
    }
}
