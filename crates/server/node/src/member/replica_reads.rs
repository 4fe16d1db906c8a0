//! Reads on the replicas of a deployment, and their confirmation by the primary.
//!
//! See docs/internals/replica-reads.md.

use super::Member;
use crate::clustering::RouteError;
use crate::node::Node;
use crate::replica_reads::{Admission, ReplicaState, Unconfirmed};
use crate::request::{Call, CommandRejection, RequestContext};
use lossless::{Address, Confirmation, CopyId, ProcessId};
use machine::{Now, Out};
use session::{Awaited, Session, gate};
use wire::command::{Command, CommandId, key_positions};
use wire::proxied::NOT_IN_SYNC;
use wire::reply::Reply;

/// Finds a key of a request, or of the transaction that it executes.
fn find_key<T>(
    (spec, args): (&'static Command, &[&[u8]]),
    session: &Session,
    mut test: impl FnMut(&[u8]) -> Option<T>,
) -> Option<T> {
    let mut find = |spec: &'static Command, args: &[&[u8]]| {
        if spec.one_key {
            return test(args.get(usize::from(spec.first_key))?);
        }
        key_positions(spec, args).into_iter().find_map(|key| test(args.get(key.index)?))
    };
    match &session.transaction.queue {
        Some(queue) => (0..queue.requests.len()).find_map(|index| {
            let (spec, args, _) = queue.requests.get(index);
            find(spec, &args)
        }),
        None => find(spec, args),
    }
}

/// A replica's requests.
impl Node {
    /// Whether this replica answers reads only with its primary's confirmation. An operator who
    /// makes a replica writable has accepted that it differs from the primary.
    #[inline]
    pub(crate) fn confirms_reads(&self) -> bool {
        self.role.is_replica()
            && self.may_have_lossless_primary()
            && self.config.replica.read_only
            && !self.config.deployment.stale_reads
            && !self.follows_unused_node()
    }

    /// A server that has lost its state learns of its shard only when its link comes up.
    #[inline]
    fn may_have_lossless_primary(&self) -> bool {
        let mode = self.member.mode();
        mode.is_lossless() || mode.is_declared() && !self.primary_link.is_up()
    }

    /// Whether the primary is a cluster node that has neither slots nor a shard. It has no key, and
    /// no lease under which it could confirm anything.
    fn follows_unused_node(&self) -> bool {
        !self.member.is_enrolled()
            && self.clustering.as_ref().is_some_and(|cluster| cluster.shard_slots().is_empty())
    }

    /// Postpones or rejects a read that such a replica cannot run now, and returns whether it did.
    /// Otherwise the read's reply is held, and `cx` gets the primary's time.
    pub(crate) fn hold_replica_read(
        &mut self,
        spec: &'static Command,
        session: &mut Session,
        call: &Call<'_>,
        cx: &mut RequestContext<'_>,
    ) -> bool {
        if !self.reads_data(spec, session) {
            return false;
        }
        if session.transaction.running.is_none() {
            if self.divert_replica_read(spec, session, call, cx) {
                return true;
            }
            cx.now.wall = self.member.get().replica_reads.time(cx.now);
        }
        self.await_confirmation(session);
        false
    }

    /// Makes the client's next reply wait for the primary's confirmation.
    pub(crate) fn await_confirmation(&mut self, session: &mut Session) {
        let offset = self.stream.confirmed();
        session.written.lossless = self.member.get_mut().held.record_replica_read(offset);
    }

    fn reads_data(&self, spec: &Command, session: &Session) -> bool {
        match &session.transaction.queue {
            // That no watched key has changed is a statement about the data too.
            Some(queue) if spec.id == CommandId::Exec => {
                queue.demands & gate::DATA != 0 || !session.transaction.watched.is_empty()
            }
            Some(_) => false,
            None => self.specs[spec.id as usize].demands & gate::DATA != 0,
        }
    }

    fn divert_replica_read(
        &mut self,
        spec: &'static Command,
        session: &mut Session,
        call: &Call<'_>,
        cx: &mut RequestContext<'_>,
    ) -> bool {
        let request = (spec, call.request.args);
        let admission = self.member.get().replica_reads.admission(cx.now.mono);
        if let Some(redirect) = self.redirect_for_given_slot(request, session) {
            self.refuse(session, call, &redirect.into(), cx);
        } else if admission == Admission::Reject {
            let hint = ". Read from the primary, or set deployment-stale-reads yes for old data";
            // A cluster's proxy recognises the exact text.
            let hint = if session.modes.is_proxied { "" } else { hint };
            let rejection = CommandRejection::Unavailable(format!("{NOT_IN_SYNC}{hint}"));
            self.refuse(session, call, &rejection, cx);
        } else if admission == Admission::Wait {
            let held = self.keep_before_end(spec, session, call, Awaited::Confirmation, cx.out);
            self.member.get_mut().replica_reads.await_sync(held);
        } else if self.has_doubtful_expiry(request, session, cx.now) {
            let held = self.keep_before_end(spec, session, call, Awaited::Confirmation, cx.out);
            let member = self.member.get_mut();
            let batch = member.held.record_replica_read(self.stream.confirmed());
            member.replica_reads.await_clock(batch, held);
        } else {
            return false;
        }
        true
    }

    /// Sends the client to the primary if another shard may have written to the slot. The
    /// replication stream shows that before the topology does.
    fn redirect_for_given_slot(
        &self,
        request: (&'static Command, &[&[u8]]),
        session: &Session,
    ) -> Option<RouteError> {
        let clustering = self.clustering.as_ref()?;
        let slot = find_key(request, session, |key| Some(self.data.slot(key)))?;
        let is_given = self.slot_markers.given().is_some_and(|job| job.slots.contains(slot));
        (is_given || clustering.has_passed_on(slot))
            .then(|| clustering.closed_slot(slot, session, &self.config.cluster))
    }

    /// Whether a key or a field of a request may or may not have expired on the primary.
    fn has_doubtful_expiry(
        &self,
        request: (&'static Command, &[&[u8]]),
        session: &Session,
        now: Now,
    ) -> bool {
        self.member.get().replica_reads.doubtful_times(now.mono).is_some_and(|times| {
            let find = |key: &[u8]| {
                let entry = self.data.keyspace.find(session.db, key)?;
                entry.expires_between(*times.start(), *times.end()).then_some(())
            };
            find_key(request, session, find).is_some()
        })
    }
}

/// A replica's event-loop iterations.
impl Node {
    /// Runs the reads that have waited for the replica to be in sync, or for the primary's time.
    #[inline]
    pub(super) fn run_postponed_reads(&mut self, now: Now, out: &mut Out) {
        if !self.member.get().replica_reads.has_ready() {
            return;
        }
        for (request, reading) in self.member.get_mut().replica_reads.take_ready() {
            self.member.get_mut().replica_reads.set_fresh_reading(reading);
            self.run_held(&request, Awaited::Confirmation, now, out);
        }
        self.member.get_mut().replica_reads.set_fresh_reading(None);
    }

    /// Releases the confirmed replies, and asks for the next confirmation.
    pub(super) fn advance_replica_reads(&mut self, now: Now, out: &mut Out) {
        if !self.confirms_reads() {
            return self.stop_confirming(now, out);
        }
        let state = ReplicaState {
            copy: self.member.get().lossless.copy_id(),
            replication_id: self.stream.identity().id,
            is_linked: self.primary_link.is_up(),
            is_in_sync: self.is_in_sync_replica(now.mono),
        };
        let Member { replica_reads, held, .. } = self.member.get_mut();
        if let Err(why) = replica_reads.release(&state, held, now, out) {
            self.discard_reads(why, out);
        }
        let Member { replica_reads, held, .. } = self.member.get_mut();
        if replica_reads.uses_link(held) {
            let target = self.primary_link.target();
            let primary = target.and_then(|target| Address::new(&target.host, target.port));
            replica_reads.ask(primary, held, now.mono, out);
        }
    }

    /// The server has left its shard, or the operator has allowed stale reads.
    fn stop_confirming(&mut self, now: Now, out: &mut Out) {
        if !self.member.get().replica_reads.is_on() {
            return;
        }
        self.member.get_mut().replica_reads.stop(now.mono, out);
        if self.primary_link.is_up() {
            self.member.get_mut().held.end(&mut self.sessions, out);
        } else {
            self.discard_reads(Unconfirmed::Timeout, out);
        }
    }

    /// This replica has been elected. The reads that have seen all its data are committed with its
    /// first batch as the primary.
    pub(super) fn take_over_reads(&mut self, out: &mut Out) {
        if self.member.held().is_some() {
            return;
        }
        let Member { replica_reads, held, .. } = self.member.get_mut();
        replica_reads.stop(self.turn_began, out);
        held.close_replica_batch(self.turn_began);
        if held.awaited_offset().is_some_and(|offset| offset < self.stream.end()) {
            self.discard_reads(Unconfirmed::Behind, out);
        }
    }

    fn discard_reads(&mut self, why: Unconfirmed, out: &mut Out) {
        self.disconnect_held(&why.to_string(), out);
        self.member.get_mut().held.end(&mut self.sessions, out);
    }
}

/// The primary.
impl Node {
    /// `REPLCONF CONFIRM-READS`. The reply is a read of all keys, so it leaves only under the
    /// lease, and after the commit of every write that the replica can have seen.
    pub(crate) fn confirm_reads(
        &mut self,
        args: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        let Some((copy, process)) = Confirmation::requester(args) else {
            return Reply::new(cx.buffer, session.protocol).error("ERR syntax error");
        };
        session.modes.is_observer = true;
        let confirmation = self.confirmation(copy, process, cx.now).filter(|_| {
            let held = &mut self.member.get_mut().held;
            held.record_read(held.recent().batch(None), session)
        });
        let text = confirmation.map_or(Confirmation::LATER.into(), |reply| reply.to_string());
        Reply::new(cx.buffer, session.protocol).simple(&text);
    }

    fn confirmation(&self, copy: CopyId, process: ProcessId, now: Now) -> Option<Confirmation> {
        let held = self.member.held().filter(|_| self.role.is_primary())?;
        let tenure = self.member.get().lossless.tenure().filter(|_| self.member.is_serving())?;
        Some(Confirmation {
            replication_id: self.stream.identity().id.to_string(),
            needed_offset: tenure.committed_without(copy, process)?.max(held.inherited_offset()),
            clock: now.wall.0,
        })
    }
}
