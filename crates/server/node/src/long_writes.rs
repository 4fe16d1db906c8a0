//! The write that is being computed in the background, and the requests that wait for it.
//!
//! The client's request runs twice. The first run freezes the keys and starts the computation. The
//! second passes all admission checks again, and installs the result. If a key has changed
//! meanwhile, it runs the handler instead. For the long read or write of a transaction, that
//! request is the EXEC. See docs/internals/long-requests.md.

use crate::delayed_request::DelayedRequest;
use machine::{AnyMessage, ConnId, Instant, Job, Out, Span, Ticket};
use session::Session;
use std::collections::VecDeque;
use store::command::{Context, Cost};
use store::frozen_write::{ComputedWrite, FrozenWrite, WriteInputs};
use wire::command::{self, Command, CommandId, flag};

/// A primary waits for its replicas' results for as long as its own has taken, and this much more.
const REPLICA_GRACE: Span = Span::millis(500);

/// A write on a primary, or the same write on a replica that expects it.
pub(crate) struct LongWrite {
    command: CommandId,
    /// Without the command's name.
    args: Vec<Vec<u8>>,
    db: u32,
    pub(crate) inputs: WriteInputs,
    ticket: Ticket,
    pub(crate) result: Option<Box<ComputedWrite>>,
    began: Instant,
    /// Until when the result waits for the replicas.
    deadline: Option<Instant>,
    /// The stopwatch when it began, and then the ticks that it has taken.
    pub(crate) ticks: u64,
    /// The memory that it is expected to need. No key is evicted for it.
    bytes: u64,
    /// The replication offset after its note, if the replicas have been told to compute it too.
    pub(crate) note_end: Option<u64>,
    /// Whether it has begun with a client's request, and not with the note of a primary.
    pub(crate) is_own: bool,
    /// That request, unless its client has left or it is running again.
    pub(crate) request: Option<DelayedRequest>,
}

impl LongWrite {
    /// Starts the computation. On a primary it has a client's request, and an estimate.
    pub(crate) fn start(
        (frozen, inputs): (FrozenWrite, WriteInputs),
        (spec, db, args): (&Command, u32, &[&[u8]]),
        own: Option<(DelayedRequest, Cost)>,
        now: Instant,
        out: &mut Out,
    ) -> Self {
        let (request, cost) = own.unzip();
        let reply_bytes = cost.map_or(0, Cost::buffer_bytes);
        LongWrite {
            command: spec.id,
            args: args[1..].iter().map(|arg| arg.to_vec()).collect(),
            db,
            inputs,
            ticket: out.offload_job(Job::new(move |_| Box::new(frozen.run(reply_bytes))).awaited()),
            result: None,
            began: now,
            deadline: None,
            ticks: out.ticks(),
            bytes: cost.map_or(0, Cost::bytes),
            note_end: None,
            is_own: request.is_some(),
            request,
        }
    }

    /// Whether the result has waited long enough for the replicas.
    pub(crate) fn is_overdue(&self, now: Instant) -> bool {
        self.deadline.is_some_and(|deadline| deadline <= now)
    }

    fn is_same(&self, spec: &Command, args: &[&[u8]]) -> bool {
        self.command == spec.id && self.args.iter().eq(&args[1..])
    }

    fn conflicts(&self, spec: &Command, db: u32, args: &[&[u8]]) -> bool {
        let keys = || command::key_positions(spec, args).into_iter().map(|key| args[key.index]);
        (spec.flags.has(flag::WRITE) || spec.is_script())
            && keys().any(|key| self.inputs.has(db, key))
    }
}

/// One write is computed at a time.
#[derive(Default)]
pub(crate) struct LongWrites {
    current: Option<LongWrite>,
    /// The current write's request is running for the second time.
    is_resuming: bool,
    /// Further long writes, and the requests that would change a key of the current one.
    waiting: VecDeque<DelayedRequest>,
    /// The jobs of writes that have ended without their result.
    abandoned: Vec<Ticket>,
    /// `long_writes`.
    count: u64,
}

impl LongWrites {
    #[inline]
    pub(crate) fn current(&self) -> Option<&LongWrite> {
        self.current.as_ref()
    }

    /// Whether there is a write or a waiting request.
    #[inline]
    pub(crate) fn is_on(&self) -> bool {
        self.current.is_some() || !self.waiting.is_empty()
    }

    /// Whether this node is a replica that does not have the expected write's result yet.
    pub(crate) fn is_computing_for_primary(&self) -> bool {
        self.current.as_ref().is_some_and(|write| !write.is_own && write.result.is_none())
    }

    /// The memory that the current write is expected to need.
    pub(crate) fn bytes(&self) -> u64 {
        self.current.as_ref().map_or(0, |write| write.bytes)
    }

    /// Whether the other thread is still computing a result that is no longer wanted.
    pub(crate) fn has_abandoned_job(&self) -> bool {
        !self.abandoned.is_empty()
    }

    pub(crate) fn begin(&mut self, write: LongWrite) {
        assert!(self.current.replace(write).is_none(), "one write is computed at a time");
    }

    /// Takes the current write, whose inputs have to be released.
    pub(crate) fn end(&mut self) -> Option<LongWrite> {
        self.is_resuming = false;
        let write = self.current.take()?;
        self.abandoned.extend(write.result.is_none().then_some(write.ticket));
        Some(write)
    }

    /// Whether a finished job is that of a write.
    pub(crate) fn awaits(&self, ticket: Ticket) -> bool {
        self.current.as_ref().is_some_and(|write| write.ticket == ticket)
            || self.abandoned.contains(&ticket)
    }

    /// Keeps the result of that job. Returns it instead if its write has ended.
    pub(crate) fn finish(
        &mut self,
        ticket: Ticket,
        result: AnyMessage,
        now: Instant,
        out: &mut Out,
    ) -> Option<AnyMessage> {
        let Some(write) = self.current.as_mut().filter(|write| write.ticket == ticket) else {
            self.abandoned.retain(|other| *other != ticket);
            return Some(result);
        };
        write.result = Some(result.downcast().expect("the job returns a computed write"));
        write.ticks = out.ticks().saturating_sub(write.ticks);
        write.deadline = Some(now + now.since(write.began) + REPLICA_GRACE);
        None
    }

    /// Takes the client's request for its second run.
    pub(crate) fn resume(&mut self) -> Option<DelayedRequest> {
        self.is_resuming = true;
        self.current.as_mut()?.request.take()
    }

    /// Whether the running request is that of the current write. It has been admitted once, so the
    /// limits of memory and of its user do not apply again.
    #[inline]
    pub(crate) fn is_resuming(&self) -> bool {
        self.is_resuming
    }

    /// Whether that second run has reached the command that was computed.
    #[inline]
    pub(crate) fn is_resuming_at(&self, spec: &Command, args: &[&[u8]]) -> bool {
        self.is_resuming && self.current.as_ref().is_some_and(|write| write.is_same(spec, args))
    }

    /// Installs the result if it is that of this request, and is still valid.
    pub(crate) fn install(&mut self, spec: &Command, args: &[&[u8]], cx: &mut Context<'_>) -> bool {
        self.is_resuming = false;
        let Some(write) = &mut self.current else { return false };
        let is_same = write.is_same(spec, args);
        let Some(result) = &mut write.result else { return false };
        let is_installed = write.db == cx.data.db_slot.db()
            && (is_same || result.is_propagated_as(args))
            && result.install(&write.inputs, cx);
        self.count += u64::from(is_installed);
        is_installed
    }

    /// Whether a client's request has to wait, because it would make the result invalid.
    pub(crate) fn delays(&self, spec: &Command, args: &[&[u8]], session: &Session) -> bool {
        let Some(write) = self.current.as_ref().filter(|write| write.request.is_some()) else {
            return false;
        };
        match &session.transaction.queue {
            Some(queue) if spec.id == CommandId::Exec => (0..queue.requests.len()).any(|index| {
                let (spec, args, _) = queue.requests.get(index);
                write.conflicts(spec, session.db, &args)
            }),
            // Inside MULTI the command is only queued.
            Some(_) => false,
            None => write.conflicts(spec, session.db, args),
        }
    }

    pub(crate) fn hold(&mut self, request: DelayedRequest) {
        self.waiting.push_back(request);
    }

    /// Takes the waiting requests, if no write is being computed.
    pub(crate) fn take_waiting(&mut self) -> VecDeque<DelayedRequest> {
        if self.current.is_none() { std::mem::take(&mut self.waiting) } else { VecDeque::new() }
    }

    /// Gives up a client's request.
    pub(crate) fn forget(&mut self, conn: ConnId) {
        self.waiting.retain(|request| request.conn != conn);
        if let Some(write) = &mut self.current {
            write.request.take_if(|request| request.conn == conn);
        }
    }

    /// When a primary stops waiting for the replicas' results.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.current.as_ref().filter(|write| write.request.is_some())?.deadline
    }

    /// How many results have been installed.
    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    /// Resets that count, for CONFIG RESETSTAT.
    pub(crate) fn reset_count(&mut self) {
        self.count = 0;
    }
}
