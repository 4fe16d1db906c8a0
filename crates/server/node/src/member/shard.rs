//! Lossless mode in each event-loop iteration: advances the protocol, and releases replies.

use super::Member;
use crate::clustering::ClusterState;
use crate::node::Node;
use crate::request::{Call, CommandRejection, RequestContext};
use authority::commit::migration::InSyncSet;
use authority::mode::{Requirement, Supersession};
use lossless::{Record, Tenure};
use machine::{Instant, Level, Now, Out, Span};
use session::Session;
use wire::command::Command;
use wire::reply::Reply;
use wire::sentinel::STANDING_NOTICE;

/// Admission.
impl Node {
    /// The error for a data command that lossless mode rejects.
    pub(crate) fn lossless_error(&self, now: Instant) -> String {
        if self.clustering.is_some() {
            return "CLUSTERDOWN The cluster is down".into();
        }
        let reason = match self.requirement() {
            Requirement::Placement => return self.deployment_error(now),
            Requirement::Nothing if self.role.is_deposed() => {
                Some("This node has been replaced and has not resynced yet".into())
            }
            _ => self.lossless_reason(now),
        };
        format!("MASTERDOWN Lossless mode: {}", reason.as_deref().unwrap_or("try again"))
    }

    /// Why lossless mode has stopped this primary's writes, if it has.
    pub(crate) fn lossless_outage(&self, now: Instant) -> Option<String> {
        if self.member.has_timed_out() { self.lossless_reason(now) } else { None }
    }

    fn lossless_reason(&self, now: Instant) -> Option<String> {
        if self.member.is_absent() {
            return None;
        }
        let (_, reason) = self.member.get().lossless.state(&self.lossless_context(now));
        reason
    }

    /// The in-sync replicas that a write needs: `min-replicas-to-write`, which
    /// `min-replicas-max-lag 0` disables.
    pub(crate) fn min_replicas(&self) -> usize {
        if self.awaits_first_replica() { 0 } else { self.configured_min_replicas() }
    }

    /// A deployment's default applies only once the shard has had a replica.
    fn configured_min_replicas(&self) -> usize {
        let is_early = !self.is_member() || self.awaits_first_replica();
        if self.config.repl.max_lag == 0 || is_early && self.has_default_min_replicas() {
            0
        } else {
            self.config.repl.min_replicas as usize
        }
    }

    /// Whether this primary has been adopted, and no replica has joined its in-sync set yet. It
    /// admits writes as it did before, so that the adoption stops no client.
    pub(crate) fn awaits_first_replica(&self) -> bool {
        self.is_member()
            && self.member.get().profile.is_adopted()
            && self.member.record().is_none_or(Record::has_only_had_founder)
    }

    /// The number of replicas without which a write gets NOREPLICAS. A server of a deployment that
    /// is not serving has a more useful error for the client.
    pub(crate) fn replicas_to_admit_writes(&self) -> usize {
        let is_serving = self.is_member() && self.member.is_serving();
        if is_serving || !self.has_default_min_replicas() {
            self.configured_min_replicas()
        } else {
            0
        }
    }

    /// Whether a write that lacks a replica gets CLUSTERDOWN, after which clients and proxies
    /// retry. Right after a failover, a replica is likely to join soon.
    pub(crate) fn expects_replica(&self) -> bool {
        self.replica_links.lacks_replicas()
            && self.clustering.is_some()
            && self.has_default_min_replicas()
            && self.member.get().retirements.expects_failover(self.turn_began)
    }

    fn has_default_min_replicas(&self) -> bool {
        self.config.has_deployment_default("min-replicas-to-write")
    }

    /// Makes the reply at `start` wait until the data that it shows is committed. If commits have
    /// stopped, replies with an error instead.
    #[inline]
    pub(crate) fn guard_lossless_read(
        &mut self,
        spec: &Command,
        session: &mut Session,
        call: &Call<'_>,
        start: usize,
        cx: &mut RequestContext<'_>,
    ) {
        let batch = if self.member.get().held.is_waiting() {
            self.member.get().held.recent().batch_read(spec, &call.request, &self.data.keyspace)
        } else {
            0
        };
        if self.member.get_mut().held.record_read(batch, session) || self.data.block.is_some() {
            return;
        }
        // A transaction or script has more replies, or writes, which cannot be taken back.
        if session.transaction.running.is_some() || self.specs[spec.id as usize].handler.is_none() {
            session.written.lossless = session.written.lossless.max(batch);
        } else {
            let rejection = CommandRejection::Unavailable(self.lossless_error(cx.now.mono));
            self.discard_reply(start, cx);
            Reply::new(cx.buffer, session.protocol).error(rejection.report_to(session));
        }
    }
}

/// The protocol.
impl Node {
    /// Advances the protocol if that is due.
    #[inline]
    pub(crate) fn advance_lossless(&mut self, now: Now, out: &mut Out) {
        let due = self.member.member.as_ref().and_then(|member| member.lossless.deadline());
        if due.is_some_and(|due| due <= now.mono) {
            self.run_protocol(now, out);
        }
    }

    #[cold]
    fn run_protocol(&mut self, now: Now, out: &mut Out) {
        let identity = self.identity();
        self.member.get_mut().lossless.set_identity(identity);
        let candidates = self.witness_candidates();
        self.member.get_mut().lossless.search_at(candidates);
        if self.member.get().lossless.is_loading() {
            return self.member.get_mut().lossless.announce_loading(
                self.files.damage().is_some(),
                now.mono,
                out,
            );
        }
        let may_take_over = self.has_witness_failover() && !self.is_exiting();
        self.member.get_mut().lossless.allow_takeover(may_take_over);
        let memory_use = self.memory_use();
        let cluster = self.clustering.as_ref().and_then(ClusterState::topology);
        self.member.get_mut().lossless.list_replicas(
            &self.replica_links,
            &self.sessions,
            cluster.map(AsRef::as_ref),
            memory_use,
        );
        // A yielded script must end under the role with which it began.
        if self.scripting.paused().is_some() && !self.member.is_elected() {
            self.member.get_mut().lossless.postpone(now.mono);
        } else {
            self.take_step(now, out);
        }
        self.follow_record(now, out);
        if self.role.is_primary() && !self.pause.stops_stream() {
            self.end_write_group();
            let replicas = self.replica_links.replicas();
            self.member.get_mut().lossless.announce_record(replicas, &mut self.stream, now.mono);
            // A script's transaction may be open in the replication stream.
            if self.has_witness_failover() && self.scripting.paused().is_none() {
                self.member.get_mut().lossless.request_replacement(&mut self.stream, now.mono);
            }
        }
        let needs_lease = self.needs_witness_lease() && !self.is_loading();
        self.member.get_mut().lossless.time_missing_lease(needs_lease, now.mono);
        self.log_lossless_changes(now.mono, out);
        let aof_ids = self.aof_ids();
        self.member.get_mut().lossless.flush(aof_ids, now.mono, out);
        self.on_state_saved(now, out);
        self.on_shard_change(now, out);
        self.report_standing(out);
        self.update_gates();
    }

    fn take_step(&mut self, now: Now, out: &mut Out) {
        self.enter_generations(now, out);
        if self.clustering.as_ref().is_some_and(ClusterState::is_given_up) {
            self.supersede(Supersession::GivenUp, out);
        }
        if self.is_superseded() {
            self.stay_superseded(now, out);
            return self.check_requests(now, out);
        }
        self.check_primary_shard(now, out);
        self.resync_if_tainted(now, out);
        self.member.get_mut().lossless.check_origin(self.primary_link.is_up(), now.mono, out);
        let was_leading = self.member.is_elected();
        let situation = self.situation(now);
        if let Some(event) = self.member.get_mut().lossless.advance(&situation, now.mono) {
            self.on_lossless_event(event, was_leading, now, out);
        }
        self.check_requests(now, out);
        self.resume_empty_shard(now, out);
        self.follow_elected_primary(now, out);
    }

    /// Keeps the directives in line with the record, so that CONFIG REWRITE saves them.
    fn follow_record(&mut self, now: Now, out: &mut Out) {
        self.show_mode();
        let Some(record) = self.member.record() else {
            // An earlier restart record would make the data of a lost shard look unrelated.
            if self.member.get().lossless.protocol().is_founding() && self.recovery.keep_record() {
                self.update_record(now, out);
            }
            return;
        };
        let witnesses = record.witnesses().iter().map(|witness| &witness.address);
        self.config.lossless.set_addresses(witnesses);
        let was_copying = self.role.is_copying();
        let is_new = self.recovery.keep_record();
        if self.recovery.yield_to_witnesses(now.mono) || is_new {
            if was_copying {
                self.promote("the shard is in lossless mode", now, out);
            }
            self.update_record(now, out);
        }
        if (!self.role.is_replica() || self.has_outdated_role()) && self.invites_replicas() {
            // The replicas learn of the invitation when they reconnect.
            self.replica_links.drop_all(out);
        }
    }

    fn log_lossless_changes(&mut self, now: Instant, out: &mut Out) {
        let is_stalled = self.member.is_serving() && self.disk(now).is_blocking();
        let is_failing =
            self.member.has_timed_out() || self.member.get().held.is_stuck() || is_stalled;
        // A spare rejects writes by design, and a superseded server has logged why it does.
        let is_expected =
            matches!(self.requirement(), Requirement::Placement | Requirement::Operator);
        let problem = if is_failing && !is_expected { self.lossless_reason(now) } else { None };
        if !self.is_superseded() {
            self.member.get_mut().lossless.log_changes(problem, out);
        }
    }

    /// Tells the Sentinels, the lease keeper and the control plane what has changed for them.
    fn report_standing(&mut self, out: &mut Out) {
        let has_new_standing = self.member.get_mut().lossless.take_standing_change();
        if has_new_standing {
            self.notify_sentinels(STANDING_NOTICE);
        }
        let keeper = self.member.setup.keeper;
        let has_new_lease =
            self.member.get_mut().lossless.instruct_keeper(keeper, &self.config, out);
        if let Some(clustering) = &mut self.clustering
            && (has_new_lease || has_new_standing)
        {
            clustering.request_report();
        }
    }
}

/// Commits.
impl Node {
    /// Commits what all copies have acknowledged, and releases the replies that wait for it.
    #[inline]
    pub(crate) fn release_replies(&mut self, now: Now, out: &mut Out) {
        if self.member.held().is_some() {
            self.commit_batches(now, out);
        } else if !self.member.is_absent() {
            self.advance_replica(now, out);
        }
    }

    fn advance_replica(&mut self, now: Now, out: &mut Out) {
        if self.member.is_enrolled() {
            let situation = self.situation(now);
            self.member.get_mut().lossless.acknowledge(&situation);
        }
        self.advance_replica_reads(now, out);
    }

    fn commit_batches(&mut self, now: Now, out: &mut Out) {
        if !self.member.get().lossless.covers(now.mono) {
            self.member.get_mut().lossless.check_lease(now.mono);
        }
        let has_lease = self.member.get().lossless.covers(now.mono);
        self.member.get_mut().held.close_batch(self.stream.end(), has_lease, now.mono, out);
        if self.role.is_replicating() {
            self.disconnect_held("this node is no longer the primary", out);
            return self.member.get_mut().held.end(&mut self.sessions, out);
        }
        // A pause may be for a failover, whose candidate waits for this node to give up its lease.
        if !self.member.get().held.is_waiting() && !self.pause.stops_stream() {
            return;
        }
        self.member.get_mut().lossless.read_acknowledgements(self.replica_links.replicas());
        let situation = self.situation(now);
        self.member.get_mut().lossless.commit(&situation, now.mono);
        let min_replicas = self.min_replicas();
        let Member { lossless, held, .. } = self.member.get_mut();
        if let Some(tenure) = lossless.tenure().filter(|_| lossless.is_serving()) {
            held.release(tenure.committed(), tenure.may_write(min_replicas), out);
            held.on_commit(tenure.committed().unwrap_or_default(), now.mono);
        }
        held.update(&mut self.sessions, now.mono, out);
        if let Some(clustering) = &mut self.clustering {
            clustering.release_messages(out);
        }
    }

    /// Disconnects the clients whose replies have been held for `repl-timeout`. Called from cron.
    pub(super) fn time_out_held_replies(&mut self, now: Now, out: &mut Out) {
        if self.member.get().held.wait(now.mono) > Span::secs(self.config.repl_timeout) {
            self.disconnect_held("their writes were not committed within repl-timeout", out);
        }
    }

    pub(super) fn disconnect_held(&mut self, why: &str, out: &mut Out) {
        if let Some(clustering) = &mut self.clustering {
            clustering.discard_held_messages();
        }
        if !self.member.get().held.is_waiting() {
            return;
        }
        let count = self.member.get().held.disconnect(&mut self.sessions, out);
        if count > 0 {
            let text = format_args!("Disconnecting {count} clients without their replies: {why}");
            out.log(Level::Warning, text);
        }
    }

    /// In lossless mode, what the steps of a slot migration wait for.
    pub(crate) fn in_sync_set(&mut self, now: Now) -> Option<InSyncSet> {
        if !self.needs_witness_lease() {
            return None;
        }
        if !self.clustering.as_ref()?.awaits_commit() {
            return Some(InSyncSet { committed: None, has_replicas: false });
        }
        self.member.get_mut().lossless.read_acknowledgements(self.replica_links.replicas());
        let situation = self.situation(now);
        self.member.get_mut().lossless.commit(&situation, now.mono);
        if self.member.get().lossless.tenure().is_some_and(Tenure::has_reserve)
            && let Some(tenure) = self.member.get_mut().lossless.tenure_mut()
        {
            tenure.drop_reserve();
        }
        let tenure = self.member.get().lossless.tenure();
        let tenure = tenure.filter(|tenure| self.member.is_serving() && !tenure.has_reserve());
        let has_replicas = tenure.is_some_and(|tenure| tenure.replicas_in_sync() > 0);
        Some(InSyncSet { committed: tenure.and_then(Tenure::committed), has_replicas })
    }
}
