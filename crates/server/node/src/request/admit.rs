//! The slow path of admission, which finds the error for a rejected command. The fast path is one
//! AND in `execute`.

use super::RequestContext;
use crate::clustering::RouteError;
use crate::memory::QueueEffect;
use crate::node::Node;
use GateError::{AofWrite, Fixed, Lossless, Subscribed, Unavailable};
use script::Flags;
use session::{Session, gate};
use wire::command::{Command, CommandId};
use wire::proxied::SCRIPT_NOT_RUN;

/// Why a request is rejected.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum CommandRejection {
    /// An ordinary error.
    Error(String),
    /// This server cannot serve the request now, although another primary might.
    Unavailable(String),
    /// A cluster redirect, or the cluster cannot serve the keys.
    Redirect(String),
    /// An ASK redirect, which waits until the replicas have the last deletion by MIGRATE.
    Ask(String),
}

impl From<RouteError> for CommandRejection {
    fn from(refusal: RouteError) -> Self {
        match refusal {
            RouteError::Ask { .. } => CommandRejection::Ask(refusal.to_string()),
            _ => CommandRejection::Redirect(refusal.to_string()),
        }
    }
}

impl CommandRejection {
    /// Returns the error reply.
    pub(crate) fn text(&self) -> &str {
        let (Self::Error(text) | Self::Unavailable(text) | Self::Redirect(text) | Self::Ask(text)) =
            self;
        text
    }

    /// Returns the error reply for a session, and records there if the server is unavailable.
    pub(crate) fn report_to(&self, session: &mut Session) -> &str {
        if let (Self::Unavailable(_), Some(resumable)) = (self, &mut session.resumable) {
            resumable.was_unavailable = true;
        }
        self.text()
    }

    /// The error reply for a script of a cluster's proxy, if that proxy may retry the script.
    pub(super) fn text_for_script(&self) -> Option<String> {
        let codes = ["MOVED ", "ASK ", "TRYAGAIN ", "CLUSTERDOWN ", "LOADING ", "MASTERDOWN "];
        let text = self.text();
        codes.iter().any(|code| text.starts_with(code)).then(|| format!("{text}{SCRIPT_NOT_RUN}"))
    }
}

/// Returns the error of the first admission check that fails, in Redis's order. `closed` holds the
/// checks that are active for every session.
pub(crate) fn refusal(
    session: &Session,
    closed: u32,
    demands: u32,
    reasons: GateReasons,
) -> Option<GateError> {
    let shut = demands & (session.closed_gates | closed);
    let reasons = GateReasons { standby: reasons.standby && !session.modes.replays, ..reasons };
    GATES
        .iter()
        .find(|(bit, applies, _)| shut & bit != 0 && applies(reasons))
        .map(|(_, _, error)| *error)
}

/// The states behind admission checks that have more than one possible cause.
#[derive(Clone, Copy, Debug)]
pub(crate) struct GateReasons {
    /// The append-only file cannot be written.
    pub(crate) aof_failed: bool,
    /// The last save failed.
    pub(crate) misconf: bool,
    /// Fewer than `min-replicas-to-write` good replicas are connected.
    pub(crate) too_few_replicas: bool,
    /// This primary's replicas and Sentinels are silent.
    pub(crate) cut_off: bool,
    /// This node is a read-only replica.
    pub(crate) readonly: bool,
    /// Only a mirror may write.
    pub(crate) standby: bool,
    /// This replica could not apply a command of its primary.
    pub(crate) diverged: bool,
}

/// Returns the admission checks that EXEC needs for its queued requests.
#[cold]
pub(crate) fn demands_of_queue(id: CommandId, session: &Session) -> u32 {
    match &session.transaction.queue {
        Some(queue) if id == CommandId::Exec => queue.demands & !(gate::QUEUED | gate::SINGLE),
        _ => 0,
    }
}

/// What a request does to a queue. EXEC does what its commands do.
#[cold]
fn queue_effect(spec: &Command, session: &Session) -> QueueEffect {
    match &session.transaction.queue {
        Some(queue) if spec.id == CommandId::Exec => {
            let queued = (0..queue.requests.len()).map(|index| queue.requests.get(index).0);
            queued.map(QueueEffect::of).max().unwrap_or(QueueEffect::None)
        }
        _ => QueueEffect::of(spec),
    }
}

/// Returns the admission checks for a script's declared flags. A script without flags is checked
/// per command.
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
    /// Returns the admission checks of a queued request: those of its command and its script.
    pub(super) fn demands_in_queue(&self, spec: &Command, args: &[&[u8]]) -> u32 {
        let script = self.scripting.flags(spec.id, args).map_or(0, demands_of_script);
        self.specs[spec.id as usize].demands | script
    }

    /// Evicts if needed, and returns `demands` with the memory check set only if memory is
    /// exhausted.
    pub(super) fn check_memory(
        &mut self,
        spec: &Command,
        demands: u32,
        session: &Session,
        cx: &mut RequestContext<'_>,
    ) -> u32 {
        use CommandId::{Discard, Exec, Quit, Reset};
        // Queueing uses memory, whatever the command.
        let queued = session.transaction.queue.is_some()
            && !matches!(spec.id, Discard | Exec | Quit | Reset)
            && session.is_authenticated();
        if self.active_gates & gate::MEMORY == 0 || !(queued || demands & gate::MEMORY != 0) {
            return demands;
        }
        if self.long_writes.is_resuming()
            || self.ensure_memory(session, cx)
            || self.fits_in_reserve(queue_effect(spec, session), cx.out)
        {
            demands & !gate::MEMORY
        } else {
            demands | gate::MEMORY
        }
    }

    /// Returns the current causes of closed gates.
    pub(crate) fn reasons(&self) -> GateReasons {
        GateReasons {
            aof_failed: self.files.aof().write_error().is_some(),
            misconf: self.files.is_misconfigured(&self.config),
            too_few_replicas: self.role.is_primary() && self.replica_links.lacks_replicas(),
            cut_off: self.role.is_primary() && self.isolation.is_cut_off(),
            standby: self.config.clients.standby,
            diverged: self.stream.has_diverged(),
            readonly: self.role.is_replicating()
                && self.config.replica.read_only
                && !self.pause.hides_role(),
        }
    }
}

/// The error of an admission check.
#[derive(Clone, Copy)]
pub(crate) enum GateError {
    /// Always this reply.
    Fixed(&'static str),
    /// The same, for [`CommandRejection::Unavailable`].
    Unavailable(&'static str),
    /// A RESP2 subscriber may not run the command, which the reply names.
    Subscribed,
    /// [`AOF_WRITE_ERROR`] and its cause.
    AofWrite,
    /// Lossless mode rejects data commands, and the reply says why.
    Lossless,
}

type Gate = (u32, fn(GateReasons) -> bool, GateError);

/// The error while the dataset is loading.
pub(crate) const LOADING: &str = "LOADING Redis is loading the dataset in memory";

const MISCONF: &str = "MISCONF Redis is configured to save RDB snapshots, but it's currently \
    unable to persist to disk. Commands that may modify the data set are disabled, because this \
    instance is configured to report errors during writes if RDB snapshotting fails \
    (stop-writes-on-bgsave-error option). Please check the Redis logs for details about the RDB \
    error.";

/// The prefix of the error for a failed AOF write. The cause is appended.
pub(crate) const AOF_WRITE_ERROR: &str = "MISCONF Errors writing to the AOF file: ";

pub(super) const NOREPLICAS: &str = "NOREPLICAS Not enough good replicas to write.";

const CUT_OFF: &str = "NOREPLICAS This primary is cut off from its replicas and Sentinels, which \
    may replace it. If their hosts are lost, send it REPLICAOF NO ONE.";

const STANDBY: &str = "READONLY This server is a standby, to which only holdfast mirror writes.";

const DIVERGED: &str =
    "MASTERDOWN This replica has diverged from its master and is waiting for a full resync.";

/// Gates and their errors, in the order in which Redis checks them after
/// [`Admission::check`](session::Admission::check).
const GATES: [Gate; 17] = [
    (gate::SINGLE, |_| true, Fixed("ERR Command not allowed inside a transaction")),
    (gate::MEMORY, |_| true, Fixed("OOM command not allowed when used memory > 'maxmemory'.")),
    (gate::WRITE, |reasons| reasons.misconf, Unavailable(MISCONF)),
    (gate::WRITE, |reasons| reasons.aof_failed, AofWrite),
    // Health checks and Sentinels only send PING.
    (gate::HEALTHY, |reasons| reasons.aof_failed && !reasons.misconf, AofWrite),
    (gate::HEALTHY, |_| true, Unavailable(MISCONF)),
    (gate::WRITE, |reasons| reasons.too_few_replicas, Unavailable(NOREPLICAS)),
    (gate::WRITE, |reasons| reasons.cut_off, Unavailable(CUT_OFF)),
    (
        gate::WRITE,
        |reasons| reasons.readonly,
        Unavailable("READONLY You can't write against a read only replica."),
    ),
    (gate::WRITE, |reasons| reasons.standby, Fixed(STANDBY)),
    (gate::UNSUBSCRIBED, |_| true, Subscribed),
    (gate::FRESH, |reasons| reasons.diverged, Unavailable(DIVERGED)),
    (
        gate::FRESH,
        |_| true,
        Unavailable(
            "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.",
        ),
    ),
    (gate::LOADED, |_| true, Unavailable(LOADING)),
    (gate::SETTLED, |_| true, Unavailable(LOADING)),
    (gate::DATA, |_| true, Lossless),
    (gate::KEYSPACE, |_| true, Fixed("ERR Replica can't interact with the keyspace")),
];
