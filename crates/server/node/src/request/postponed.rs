//! Postponed requests: they wait for the end of a pause, a migration or a short load, or for
//! replicas that are applying a huge write.

use super::admit::{CommandRejection, LOADING};
use super::execute::counted_command;
use super::{Call, RequestContext};
use crate::delayed_request::DelayedRequest;
use crate::memory::QueueEffect;
use crate::node::Node;
use crate::shutdown::ShutdownOptions;
use crate::slot_jobs::Verdict;
use machine::{Action, Now, Out, Span};
use session::{Awaited, Requests, Session, gate};
use wire::command::{Command, CommandId, flag};

/// Redis serves clients during a load only after this many bytes, so they never see a smaller one.
const SHORT_LOAD_BYTES: u64 = 2 << 20;
/// How long requests wait for such a load if the disk or the primary is slow.
const SHORT_LOAD_TIMEOUT: Span = Span::secs(5);

impl Node {
    /// Postpones a request that a short load would reject. Returns whether it did.
    #[cold]
    pub(super) fn await_short_load(
        &mut self,
        refused: &CommandRejection,
        session: &mut Session,
        call: &Call<'_>,
        now: Now,
    ) -> bool {
        let may_wait = refused.text() == LOADING
            && session.transaction.running.is_none()
            && !self.replica_links.is_attached(session.conn);
        let Some(spec) = counted_command(call).filter(|_| may_wait && self.is_in_short_load(now))
        else {
            return false;
        };
        self.pause.admission_waiters().load_deadline.get_or_insert(now.mono + SHORT_LOAD_TIMEOUT);
        let held = self.keep(spec, session, call, Awaited::Pause);
        self.pause.admission_waiters().requests.push(held);
        true
    }

    /// Postpones a request that would be rejected while the replicas apply a huge write. On Redis,
    /// the other clients of such a write only wait too. Returns whether it did.
    #[cold]
    pub(crate) fn await_busy_replicas(
        &mut self,
        session: &mut Session,
        call: &Call<'_>,
        cx: &mut RequestContext<'_>,
    ) -> bool {
        let is_application_work = |spec: &&Command| {
            self.specs[spec.id as usize].demands & gate::LIMITED != 0 || spec.id == CommandId::Exec
        };
        let may_wait = session.is_authenticated()
            && !self.blocking.is_serving()
            && self.is_waiting_for_replicas(cx.now);
        let Some(spec) = counted_command(call).filter(|spec| may_wait && is_application_work(spec))
        else {
            return false;
        };
        let held = self.keep_before_end(spec, session, call, Awaited::Pause, cx.out);
        self.pause.admission_waiters().requests.push(held);
        true
    }

    fn is_waiting_for_replicas(&self, now: Now) -> bool {
        self.member.held().is_some_and(|held| held.awaits_busy_replicas(now.mono))
            && self.role.is_primary()
            && self.rejects_data_commands(now)
    }

    fn is_in_short_load(&mut self, now: Now) -> bool {
        let is_small = self.load_size().is_some_and(|size| size <= SHORT_LOAD_BYTES);
        let is_in_time =
            self.pause.admission_waiters().load_deadline.is_none_or(|until| now.mono < until);
        is_small && is_in_time && self.config.rdb.key_load_delay == 0
    }

    /// The size of the data that is being loaded, as far as it is known.
    fn load_size(&self) -> Option<u64> {
        let awaits_files = self.files.is_loading() || self.recovery.awaits_files();
        let files = awaits_files.then(|| self.files.progress().map_or(0, |(total, _)| total));
        files.or_else(|| self.primary_link.diskless_load_progress())
    }

    /// Has the requests that waited for a load run in the next iteration, once it has ended.
    pub(crate) fn end_short_load(&mut self, out: &mut Out) {
        if self.pause.admission_waiters().load_deadline.is_some() && self.load_size().is_none() {
            self.pause.admission_waiters().load_deadline = None;
            out.more_work(100);
        }
    }

    /// Postpones a request if its keys are being migrated or used by a long write, or its client is
    /// about to move to another server. Returns whether it did.
    pub(super) fn hold_for_move(
        &mut self,
        spec: &'static Command,
        session: &mut Session,
        call: &Call<'_>,
        out: &mut Out,
    ) -> bool {
        if self.migrations.delays(spec, call.request.args, session) {
            let held = self.keep_before_end(spec, session, call, Awaited::Keys, out);
            self.migrations.hold(held);
            return true;
        }
        // A blocked client that is being served keeps its place in the queue.
        if self.long_writes.delays(spec, call.request.args, session) && !self.blocking.is_serving()
        {
            let held = self.keep_before_end(spec, session, call, Awaited::LongWrite, out);
            self.long_writes.hold(held);
            return true;
        }
        // The handover or a stopping proxy may disconnect this worker, which might lose the job.
        let is_leaving = self.member.is_handing_over() && session.resumable.is_none();
        let is_late_pop = (is_leaving || self.member.holds_pops())
            && connector::is_blocking_pop(spec)
            && session.transaction.queue.is_none();
        if is_late_pop {
            let held = self.keep(spec, session, call, Awaited::Pause);
            self.pause.postpone(held);
        }
        is_late_pop
    }

    /// Postpones a request if clients are paused. Returns whether it did.
    pub(super) fn hold_for_pause(
        &mut self,
        spec: &'static Command,
        session: &mut Session,
        call: &Call<'_>,
        out: &mut Out,
    ) -> bool {
        if !self.pause.is_on() || self.replica_links.is_attached(session.conn) {
            return false;
        }
        // Other shards depend on this node as their witness, its replicas on its confirmations, and
        // the manager on its reports.
        let is_of_server = lossless::is_witness_request(call.request.args)
            || lossless::is_confirmation_request(call.request.args);
        if spec.id == CommandId::Replconf && is_of_server || spec.id == CommandId::DeploymentReport
        {
            return false;
        }
        if self.pause.is_for_script() && is_allowed_during_script(spec, call.request.args, session)
        {
            return false;
        }
        let queue = session.transaction.queue.as_ref().filter(|_| spec.id == CommandId::Exec);
        let writes = self.may_write(spec, call.request.args)
            || queue.is_some_and(|queue| {
                let requests = (0..queue.requests.len()).map(|index| queue.requests.get(index));
                requests.into_iter().any(|(spec, args, _)| self.may_write(spec, &args))
            });
        let demands = self.specs[spec.id as usize].demands | queue.map_or(0, |queue| queue.demands);
        if !self.pause.delays(writes || self.pause.delays_reads() && demands & gate::DATA != 0) {
            return false;
        }
        let held = if self.pause.is_only_for_script() {
            self.keep_before_end(spec, session, call, Awaited::Pause, out)
        } else {
            self.keep(spec, session, call, Awaited::Pause)
        };
        self.pause.postpone(held);
        true
    }

    /// Postpones or rejects a request whose slot is changing owner. Returns whether it did.
    pub(super) fn hold_for_slot(
        &mut self,
        spec: &'static Command,
        session: &mut Session,
        call: &Call<'_>,
        cx: &mut RequestContext<'_>,
    ) -> bool {
        match (self.slot_pause.verdict(spec, call.request.args, session), &self.clustering) {
            // A blocked client that is being served keeps its place in the queue.
            (Some(Verdict::Wait), _)
                if self.blocking.is_serving() && !self.slot_pause.is_closed(call.slot) =>
            {
                return false;
            }
            (Some(Verdict::Wait), _) => {
                let held = self.keep(spec, session, call, Awaited::Slot);
                self.slot_pause.hold(held);
            }
            (Some(Verdict::Reject(slot)), Some(clustering)) => {
                let error = clustering.closed_slot(slot, session, &self.config.cluster);
                self.refuse(session, call, &error.into(), cx);
            }
            _ => return false,
        }
        true
    }

    /// Whether a command may write. A script can declare `no-writes`.
    fn may_write(&self, spec: &Command, args: &[&[u8]]) -> bool {
        let may = spec.flags.has(flag::WRITE) || spec.flags.has(flag::MAY_REPLICATE);
        may && !self.scripting.flags(spec.id, args).is_some_and(|flags| flags.no_writes)
            || self.is_member()
                && self.role.is_primary()
                && self.scripting.needs_note(spec.id, args)
    }

    pub(crate) fn keep(
        &self,
        spec: &'static Command,
        session: &mut Session,
        call: &Call<'_>,
        awaited: Awaited,
    ) -> DelayedRequest {
        let mut requests = Requests::default();
        requests.push(spec, call.request.args, call.request.bodies);
        session.waiting.begin_with(awaited, call.request.args);
        DelayedRequest { conn: session.conn, requests, waited: self.blocking.waited() }
    }

    /// Keeps a request that Redis would not have delayed. The end of the client's input waits too,
    /// so that a client that sends and leaves loses no request. But a blocked client must be seen
    /// to leave, and a consumer that has left while it was paced must not take an element.
    pub(crate) fn keep_before_end(
        &self,
        spec: &'static Command,
        session: &mut Session,
        call: &Call<'_>,
        awaited: Awaited,
        out: &mut Out,
    ) -> DelayedRequest {
        let is_paced_pop =
            matches!(awaited, Awaited::UserLimit) && QueueEffect::of(spec) == QueueEffect::Consumes;
        if !is_paced_pop && !spec.flags.has(flag::BLOCKING) {
            out.act(Action::PauseReads { conn: session.conn });
        }
        self.keep(spec, session, call, awaited)
    }

    /// Runs the postponed requests whose load or pause has ended.
    pub(crate) fn run_postponed(&mut self, now: Now, out: &mut Out) {
        if !self.pause.admission_waiters().requests.is_empty()
            && !self.is_in_short_load(now)
            && !self.is_waiting_for_replicas(now)
        {
            for held in std::mem::take(&mut self.pause.admission_waiters().requests) {
                self.run_held(&held, Awaited::Pause, now, out);
            }
        }
        if self.pause.is_on() {
            return;
        }
        let is_frozen = self.clustering.as_ref().is_some_and(|clustering| clustering.is_frozen());
        if !is_frozen && !self.awaits_disk() {
            self.primary_link.resume(out);
        }
        for held in self.pause.take_postponed() {
            self.run_held(&held, Awaited::Pause, now, out);
        }
    }

    /// Runs a postponed or blocked request, and resumes its client.
    pub(crate) fn run_held(
        &mut self,
        held: &DelayedRequest,
        awaited: Awaited,
        now: Now,
        out: &mut Out,
    ) {
        let DelayedRequest { conn, requests, waited } = held;
        let (spec, args, bodies) = requests.get(0);
        // A proxy sends the request again. Another client of a demoted primary gets an error for a
        // write, but its PUBLISH would succeed without reaching the subscribers.
        let is_dropped = |session: &Session| {
            session.closing && (session.resumable.is_some() || !spec.flags.has(flag::WRITE))
        };
        if self.sessions.get(*conn).is_some_and(is_dropped) {
            return;
        }
        let Some(mut session) = self.sessions.take(*conn) else { return };
        self.update_gates();
        self.blocking.set_retry_deadline(*waited);
        session.waiting.end(awaited);
        let acting = std::mem::replace(&mut self.current_client, session.id);
        let mut buffer = out.take_reply(*conn);
        let before = buffer.len();
        let ticks = out.ticks();
        let stamp = self.config.stamp(now);
        let mut cx = RequestContext { now, out, buffer: &mut buffer, ticks, stamp, read_at: ticks };
        self.execute_stored(Some(spec), &mut session, &args, bodies, &mut cx);
        self.charge(&mut session, cx.ticks.saturating_sub(ticks), now);
        if !session.waiting.is_on() {
            out.act(Action::ResumeReads { conn: *conn });
        }
        self.blocking.set_retry_deadline(None);
        self.current_client = acting;
        self.finish_requests(session, buffer, before, out);
    }
}

/// Whether a request may run while a script has yielded.
fn is_allowed_during_script(spec: &Command, args: &[&[u8]], session: &Session) -> bool {
    match spec.id {
        // A script's partial writes must not be saved.
        CommandId::Shutdown => {
            ShutdownOptions::parse(&args[1..]).is_none_or(|exit| exit.save == Some(false))
        }
        CommandId::Ping | CommandId::ClientSetname => true,
        // A Sentinel's PING would queue behind these, and it would mark this node as down. Redis,
        // Valkey and Holdfast Sentinels all use this name prefix.
        CommandId::Info | CommandId::Publish => session.label.name.starts_with("sentinel-"),
        _ => spec.flags.has(flag::ALLOW_BUSY),
    }
}
