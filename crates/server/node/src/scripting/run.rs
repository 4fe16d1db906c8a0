//! The state of a running script: its restrictions, and what it needs to resume after yielding.

use machine::{ConnId, Now};
use script::Script;
use session::{Queue, Replies, Requests, Session};
use wire::reply::Protocol;

/// What a script may do.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct ScriptRules {
    /// It must not write.
    pub(crate) read_only: bool,
    /// `maxmemory` was exceeded when it began, and it lacks the `allow-oom` flag.
    pub(crate) oom: bool,
    /// All its keys have to be in one slot.
    pub(crate) one_slot: bool,
}

/// The script or function being called.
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
    pub(crate) fn kill_command(&self) -> &'static str {
        if self.function { "FUNCTION KILL" } else { "SCRIPT KILL" }
    }
}

/// One call of a script.
pub(crate) struct ScriptRun {
    pub(crate) conn: ConnId,
    pub(crate) callee: Callee,
    pub(crate) rules: ScriptRules,
    /// The slot of the keys that it has used.
    pub(crate) slot: Option<u16>,
    /// It has run a write command. Without a guard, it can then no longer be killed.
    pub(crate) wrote: bool,
    /// The script is part of a transaction that continues after it.
    pub(crate) in_transaction: bool,
    /// When it began. Its commands all see this time.
    pub(crate) began: Now,
    /// The stopwatch reading when it began.
    pub(crate) ticks: u64,
    pub(crate) own: ScriptSessionState,
    /// The request that called it; kept when it pauses.
    pub(crate) request: Requests,
    /// Its session, if the client has disconnected. The script still runs to completion.
    pub(crate) orphan: Option<Box<Session>>,
    /// What of the transaction is still to run.
    pub(crate) rest: Option<PendingTransaction>,
}

/// The rest of a transaction.
pub(crate) struct PendingTransaction {
    pub(crate) queue: Box<Queue>,
    /// The index of its next request.
    pub(crate) next: usize,
    /// The stopwatch when it began.
    pub(crate) began: u64,
    /// Its client is gone.
    pub(crate) orphaned: bool,
}

/// The session settings that differ between a script and its client, which share a session. This
/// holds the set that is currently inactive.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ScriptSessionState {
    pub(crate) db: u32,
    pub(crate) protocol: Protocol,
    pub(crate) replies: Replies,
}

impl ScriptSessionState {
    /// Returns a script's initial settings.
    pub(crate) fn of(session: &Session) -> Self {
        ScriptSessionState { db: session.db, protocol: Protocol::Resp2, replies: Replies::All }
    }

    /// Swaps these settings with the session's.
    pub(crate) fn swap(&mut self, session: &mut Session) {
        std::mem::swap(&mut self.db, &mut session.db);
        std::mem::swap(&mut self.protocol, &mut session.protocol);
        std::mem::swap(&mut self.replies, &mut session.modes.replies);
        session.modes.script ^= true;
    }
}
