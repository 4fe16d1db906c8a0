//! Atomic slot migration: the components of the source and the target, and the list of jobs.
//!
//! The source copies the slots to the target and forwards their writes. It then pauses their
//! requests and gives them away with a [marker](cluster::markers); the target takes and claims
//! them. `docs/internals/slots.md` has the rules. The flows are in `flows/slot_migration/`.

mod claims;
mod export;
mod import;
mod link;
mod markers;
mod pause;
mod sender;

pub(crate) use claims::{ClaimStep, SlotClaims};
pub(crate) use export::{Phase, SlotExport, find_target, is_target_gone};
pub(crate) use import::{Offer, SlotImport};
pub(crate) use link::{Destination, ExportLink, LinkFailure};
pub(crate) use markers::ShardMarkers;
pub(crate) use pause::{SlotPause, Verdict};

use cluster::NodeId;
use cluster::markers::{Job, ranges};
use machine::{Level, Now, Out};
use std::collections::VecDeque;
use wire::reply::Reply;

/// The commands on a link that are not data: the argument after `CLUSTER SYNCSLOTS`.
pub(crate) mod link_command {
    /// Every key has been sent once.
    pub(crate) const COPIED: &[u8] = b"COPIED";
    /// The source has written GIVE, so no more data follows.
    pub(crate) const LAST: &[u8] = b"LAST";
    /// GIVE is committed. The next argument is its epoch.
    pub(crate) const GIVEN: &[u8] = b"GIVEN";
    /// The next argument is the source's function libraries, as FUNCTION DUMP returns them.
    pub(crate) const LIBRARIES: &[u8] = b"LIBRARIES";
    /// The next arguments are the commands that define the source's search indexes.
    pub(crate) const INDEXES: &[u8] = b"INDEXES";
    /// Asks for an acknowledgement.
    pub(crate) const ACK: &[u8] = b"ACK";
}

/// This node's part in a job.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Operation {
    Export,
    Import,
}

/// How a job has ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum JobEnd {
    Success,
    Cancelled,
    Failed(String),
}

/// One entry of CLUSTER GETSLOTMIGRATIONS.
struct JobRecord {
    job: Job,
    operation: Operation,
    state: &'static str,
    message: String,
    is_finished: bool,
    /// MIGRATESLOTS had the option REPLACE.
    replaces: bool,
    /// Unix times in seconds.
    created: u64,
    updated: u64,
    acknowledged: u64,
    /// Bytes that the target has not acknowledged.
    backlog: u64,
}

/// The running and recent jobs, and the exports that wait for their turn.
#[derive(Default)]
pub(crate) struct SlotJobs {
    /// Oldest first.
    records: VecDeque<JobRecord>,
    queue: VecDeque<Job>,
    /// The names of the imports that have not ended.
    imports: Vec<NodeId>,
}

impl SlotJobs {
    /// Lists a job, in place of an earlier attempt.
    pub(crate) fn begin(&mut self, job: &Job, operation: Operation, now: Now, out: &mut Out) {
        self.records.retain(|record| record.job.name != job.name);
        self.imports.retain(|name| *name != job.name);
        self.imports.extend((operation == Operation::Import).then_some(job.name));
        let time = now.wall.secs();
        self.records.push_back(JobRecord {
            job: job.clone(),
            operation,
            state: match operation {
                Operation::Export => "waiting-to-snapshot",
                Operation::Import => "receiving-snapshot",
            },
            message: String::new(),
            is_finished: false,
            replaces: false,
            created: time,
            updated: time,
            acknowledged: time,
            backlog: 0,
        });
        let Job { name, source, target, slots, .. } = job;
        let slots = ranges(slots, ",");
        let more = if slots.len() > 200 { "..." } else { "" };
        let text = format_args!(
            "Slot migration {name} started: slots {slots:.200}{more} from {source} to {target}"
        );
        out.log(Level::Notice, text);
    }

    /// Adds an export that starts after the earlier ones.
    pub(crate) fn enqueue(&mut self, job: Job, replaces: bool, now: Now, out: &mut Out) {
        self.begin(&job, Operation::Export, now, out);
        if let Some(record) = self.running(job.name) {
            record.replaces = replaces;
        }
        self.queue.push_back(job);
    }

    /// Whether an export replaces the keys that its target has in the slots.
    pub(crate) fn replaces(&mut self, name: NodeId) -> bool {
        self.running(name).is_some_and(|record| record.replaces)
    }

    /// The exports that have not started.
    pub(crate) fn queued(&self) -> &VecDeque<Job> {
        &self.queue
    }

    /// Whether no export is queued and no import is running.
    #[inline]
    pub(crate) fn is_idle(&self) -> bool {
        self.queue.is_empty() && self.imports.is_empty()
    }

    /// A running import that is not among these.
    pub(crate) fn other_import(
        &self,
        names: impl Iterator<Item = NodeId> + Clone,
    ) -> Option<NodeId> {
        self.imports.iter().copied().find(|import| names.clone().all(|name| name != *import))
    }

    pub(crate) fn take_next(&mut self) -> Option<Job> {
        self.queue.pop_front()
    }

    fn running(&mut self, name: NodeId) -> Option<&mut JobRecord> {
        self.records.iter_mut().rfind(|record| record.job.name == name && !record.is_finished)
    }

    pub(crate) fn set_state(&mut self, name: NodeId, state: &'static str, now: Now) {
        if let Some(record) = self.running(name).filter(|record| record.state != state) {
            (record.state, record.updated) = (state, now.wall.secs());
        }
    }

    /// Records that the peer has been heard from.
    pub(crate) fn acknowledged(&mut self, name: NodeId, backlog: u64, now: Now) {
        if let Some(record) = self.running(name) {
            (record.acknowledged, record.backlog) = (now.wall.secs(), backlog);
        }
    }

    /// Records why a job is waiting, and logs it unless it is known.
    pub(crate) fn set_problem(&mut self, name: NodeId, problem: String, out: &mut Out) {
        if let Some(record) = self.running(name).filter(|record| record.message != problem) {
            out.log(Level::Notice, format_args!("Slot migration {name} is waiting: {problem}"));
            record.message = problem;
        }
    }

    /// Ends a job, and keeps at most `limit` entries.
    pub(crate) fn finish(
        &mut self,
        name: NodeId,
        end: JobEnd,
        limit: u64,
        now: Now,
        out: &mut Out,
    ) {
        self.imports.retain(|import| *import != name);
        let Some(record) = self.running(name) else { return };
        (record.is_finished, record.updated, record.backlog) = (true, now.wall.secs(), 0);
        (record.state, record.message) = match end {
            JobEnd::Success => ("success", String::new()),
            JobEnd::Cancelled => ("cancelled", String::new()),
            JobEnd::Failed(why) => ("failed", why),
        };
        let JobRecord { state, message, .. } = record;
        let (level, colon) =
            if message.is_empty() { (Level::Notice, "") } else { (Level::Warning, ": ") };
        out.log(
            level,
            format_args!("Slot migration {name} ended with state {state}{colon}{message}"),
        );
        while self.records.len() as u64 > limit
            && let Some(oldest) = self.records.iter().position(|record| record.is_finished)
        {
            self.records.remove(oldest);
        }
    }

    /// CLUSTER GETSLOTMIGRATIONS.
    pub(crate) fn describe(&self, reply: &mut Reply<'_>) {
        reply.array(self.records.len());
        self.records.iter().rev().for_each(|record| record.describe(reply));
    }
}

impl JobRecord {
    fn describe(&self, reply: &mut Reply<'_>) {
        let text = |reply: &mut Reply<'_>, name: &str, value: &str| {
            reply.field(name).bulk(value.as_bytes());
        };
        let number = |reply: &mut Reply<'_>, name: &str, value: u64| {
            reply.field(name).integer(value as i64);
        };
        reply.map(12);
        text(reply, "name", self.job.name.as_str());
        text(
            reply,
            "operation",
            if self.operation == Operation::Export { "EXPORT" } else { "IMPORT" },
        );
        text(reply, "slot_ranges", &ranges(&self.job.slots, " "));
        text(reply, "target_node", self.job.target.as_str());
        text(reply, "source_node", self.job.source.as_str());
        number(reply, "create_time", self.created);
        number(reply, "last_update_time", self.updated);
        number(reply, "last_ack_time", self.acknowledged);
        text(reply, "state", self.state);
        text(reply, "message", &self.message);
        number(reply, "cow_size", 0);
        number(reply, "remaining_repl_size", self.backlog);
    }
}
