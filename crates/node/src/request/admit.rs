//! Whether a command may run now. The quick answer is one AND in `execute`; this is the slow one.

use super::Visit;
use crate::clustering::Refusal;
use crate::node::Node;
use front::{Session, gate};
use script::Flags;
use wire::command::{Command, CommandId};

/// Why a request does not run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Refused {
    /// For this reason.
    Because(String),
    /// Another node is to be asked, or the cluster does not serve its keys.
    Elsewhere(String),
}

impl From<Refusal> for Refused {
    fn from(refusal: Refusal) -> Self {
        Refused::Elsewhere(refusal.to_string())
    }
}

impl Refused {
    /// The error as a client gets it.
    pub(crate) fn text(&self) -> &str {
        let (Refused::Because(text) | Refused::Elsewhere(text)) = self;
        text
    }
}

/// The first gate that a command demands and finds closed, as an error, in Redis's order.
/// `closed` are the gates closed for every session.
pub(crate) fn refusal(
    session: &Session,
    closed: u32,
    demands: u32,
    reasons: Reasons,
) -> Option<&'static str> {
    let shut = demands & (session.closed | closed);
    GATES
        .iter()
        .find(|(bit, applies, _)| shut & bit != 0 && applies(reasons))
        .map(|(_, _, error)| *error)
}

/// Why a gate that several states can close is closed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reasons {
    /// The append-only file cannot be written.
    pub(crate) unwritten: bool,
    /// The last save failed.
    pub(crate) misconf: bool,
    /// Too few replicas follow.
    pub(crate) lonely: bool,
    /// We are a read-only replica.
    pub(crate) readonly: bool,
    /// This replica could not apply a command of its primary.
    pub(crate) diverged: bool,
}

/// What EXEC demands for the requests it will run.
#[cold]
pub(crate) fn demands_of_queue(id: CommandId, session: &Session) -> u32 {
    match &session.transaction.queue {
        Some(queue) if id == CommandId::Exec => queue.demands & !(gate::QUEUED | gate::SINGLE),
        _ => 0,
    }
}

/// What a script demands that has said what it does. Others are stopped when they do it.
pub(crate) fn demands_of_script(flags: Flags) -> u32 {
    let writes = flags.declared && !flags.no_writes;
    let rules = [
        (flags.declared && !flags.allow_stale, gate::FRESH),
        (writes, gate::WRITE),
        (writes && !flags.allow_oom, gate::MEMORY),
    ];
    rules.into_iter().filter(|(applies, _)| *applies).fold(0, |word, (_, bit)| word | bit)
}

impl Node {
    /// What a request demands that is queued: its command's row, and its script.
    pub(super) fn demands_in_queue(&self, row: &Command, args: &[&[u8]]) -> u32 {
        let script = self.scripting.flags(row.id, args).map_or(0, demands_of_script);
        self.specs[row.id as usize].demands | script
    }

    /// What a command demands, once memory has been looked at: nothing of it where there is room.
    pub(super) fn weigh_memory(
        &mut self,
        id: CommandId,
        demands: u32,
        session: &Session,
        visit: &mut Visit<'_>,
    ) -> u32 {
        use CommandId::{Discard, Exec, Quit, Reset};
        // A queue takes memory, whatever it holds.
        let queued = session.transaction.queue.is_some()
            && !matches!(id, Discard | Exec | Quit | Reset)
            && session.is_authenticated();
        if self.closed & gate::MEMORY == 0 || !(queued || demands & gate::MEMORY != 0) {
            return demands;
        }
        if self.has_room(visit.now, visit.out) {
            demands & !gate::MEMORY
        } else {
            demands | gate::MEMORY
        }
    }

    /// Why gates are closed.
    pub(crate) fn reasons(&self) -> Reasons {
        Reasons {
            unwritten: self.files.aof().broken().is_some(),
            misconf: self.files.is_misconfigured(&self.config),
            lonely: !self.following.is_on() && self.serving.lacks_replicas(&self.config.repl),
            diverged: self.stream.has_diverged(),
            readonly: self.following.is_on()
                && self.config.replica_read_only
                && !self.pause.hides_role(),
        }
    }
}

type Gate = (u32, fn(Reasons) -> bool, &'static str);

/// What is answered while data is loaded.
pub(crate) const LOADING: &str = "LOADING Redis is loading the dataset in memory";

const MISCONF: &str = "MISCONF Redis is configured to save RDB snapshots, but it's currently \
    unable to persist to disk. Commands that may modify the data set are disabled, because this \
    instance is configured to report errors during writes if RDB snapshotting fails \
    (stop-writes-on-bgsave-error option). Please check the Redis logs for details about the RDB \
    error.";

/// The reason follows it.
pub(crate) const UNWRITTEN: &str = "MISCONF Errors writing to the AOF file: ";

/// Gates and their errors, in the order in which Redis checks them after
/// [`Admission::check`](front::Admission::check).
const GATES: [Gate; 14] = [
    (gate::SINGLE, |_| true, "ERR Command not allowed inside a transaction"),
    (gate::MEMORY, |_| true, "OOM command not allowed when used memory > 'maxmemory'."),
    (gate::WRITE, |reasons| reasons.misconf, MISCONF),
    (gate::WRITE, |reasons| reasons.unwritten, UNWRITTEN),
    // Health checks and Sentinels look at nothing else.
    (gate::SOUND, |reasons| reasons.unwritten && !reasons.misconf, UNWRITTEN),
    (gate::SOUND, |_| true, MISCONF),
    (gate::WRITE, |reasons| reasons.lonely, "NOREPLICAS Not enough good replicas to write."),
    (
        gate::WRITE,
        |reasons| reasons.readonly,
        "READONLY You can't write against a read only replica.",
    ),
    (gate::UNSUBSCRIBED, |_| true, gate::SUBSCRIBED),
    (
        gate::FRESH,
        |reasons| reasons.diverged,
        "MASTERDOWN This replica has diverged from its master and is waiting for a full resync.",
    ),
    (
        gate::FRESH,
        |_| true,
        "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.",
    ),
    (gate::LOADED, |_| true, LOADING),
    (gate::SETTLED, |_| true, LOADING),
    (gate::KEYSPACE, |_| true, "ERR Replica can't interact with the keyspace"),
];
