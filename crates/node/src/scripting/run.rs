//! A script's run: what it may do, and what it goes on with after a pause.

use front::{Queue, Replies, Requests, Session};
use machine::{ConnId, Now};
use script::Script;
use wire::reply::Protocol;

/// What a script may do.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Rules {
    /// It must not write.
    pub(crate) read_only: bool,
    /// Memory was short when it began, and it has not said that it may run then.
    pub(crate) short: bool,
    /// All its keys have to be in one slot.
    pub(crate) one_slot: bool,
}

/// What is called.
#[derive(Clone, Debug)]
pub(crate) struct Callee {
    /// Its name in errors.
    pub(crate) name: String,
    pub(crate) script: Script,
    /// It is a function of a library.
    pub(crate) function: bool,
}

impl Callee {
    /// The command that ends it.
    pub(crate) fn killer(&self) -> &'static str {
        if self.function { "FUNCTION KILL" } else { "SCRIPT KILL" }
    }
}

/// One call of a script.
pub(crate) struct Run {
    pub(crate) conn: ConnId,
    pub(crate) callee: Callee,
    pub(crate) rules: Rules,
    /// The slot of the keys that it has used.
    pub(crate) slot: Option<u16>,
    /// It has run a command that writes: from then on it is not stopped half-way.
    pub(crate) wrote: bool,
    /// It is a part of a transaction that goes on after it.
    pub(crate) within: bool,
    /// When it began: for its commands no time passes.
    pub(crate) began: Now,
    /// The stopwatch then.
    pub(crate) ticks: u64,
    pub(crate) own: Own,
    /// The request that called it; kept when it pauses.
    pub(crate) request: Requests,
    /// Its client, if that is gone: it ends all the same.
    pub(crate) orphan: Option<Box<Session>>,
    /// What of the transaction is still to run.
    pub(crate) rest: Option<Rest>,
}

/// The rest of a transaction.
pub(crate) struct Rest {
    pub(crate) queue: Box<Queue>,
    /// The next request of it.
    pub(crate) next: usize,
    /// The stopwatch when it began.
    pub(crate) began: u64,
    /// Its client is gone.
    pub(crate) orphaned: bool,
}

/// What a script has otherwise than its client, whose session it runs in: the one that is not in
/// force is here.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Own {
    pub(crate) db: u32,
    pub(crate) protocol: Protocol,
    pub(crate) replies: Replies,
}

impl Own {
    /// What a script begins with.
    pub(crate) fn of(session: &Session) -> Self {
        Own { db: session.db, protocol: Protocol::Resp2, replies: Replies::All }
    }

    /// The other one comes into force.
    pub(crate) fn swap(&mut self, session: &mut Session) {
        std::mem::swap(&mut self.db, &mut session.db);
        std::mem::swap(&mut self.protocol, &mut session.protocol);
        std::mem::swap(&mut self.replies, &mut session.modes.replies);
        session.modes.script ^= true;
    }
}
