//! The source of an atomic slot migration: copies the slots, gives them away, and drops them when
//! it sees the target's claim.

use crate::node::Node;
use crate::slot_jobs::{
    Destination, ExportLink, JobEnd, LinkFailure, Offer, Operation, Phase, SlotExport, find_target,
    is_target_gone,
};
use authority::access::Operation::{ConfirmGive, LeadShard, MoveSlots, WriteMarker};
use authority::commit::migration::Outcome;
use cluster::markers::{Job, Marker};
use cluster::{NodeView, Topology};
use connector::{Credentials, Target};
use machine::{Event, Level, Now, Out};
use store::effects::EffectsSummary;
use wire::bus::SlotSet;
use wire::command::{Command, flag};

fn failed(why: &str) -> JobEnd {
    JobEnd::Failed(why.into())
}

impl Node {
    pub(super) fn advance_export(
        &mut self,
        topology: &Topology,
        units: u32,
        now: Now,
        out: &mut Out,
    ) {
        if self.may(WriteMarker) {
            self.restore_given_slots(topology, now, out);
        }
        if self.slot_export.is_none() {
            self.start_export(topology, now, out);
        }
        if self.slot_export.is_some() {
            self.export_scripts();
        }
        let Some(mut export) = self.slot_export.take() else { return };
        let result = match export.phase() {
            Phase::Copying | Phase::Paused { .. } => {
                self.advance_copy(&mut export, topology, now, out)
            }
            Phase::Withdrawing { commit } => {
                self.advance_withdrawal(&mut export, commit, now, out);
                Ok(())
            }
            Phase::Given { commit } => self.advance_given(&mut export, commit, topology, now, out),
            Phase::CleaningUp => self.await_purge(export.job()),
        };
        if let Some(link) = export.link_mut().filter(|_| result.is_ok()) {
            link.send(&mut self.data.keyspace, units, now.mono, out);
        }
        self.slot_jobs.set_state(export.job().name, export.state(), now);
        self.slot_export = Some(export);
        if let Err(end) = result {
            self.end_export(end, now, out);
        }
    }

    /// Writes the markers that nodes.conf or an operator calls for.
    fn restore_given_slots(&mut self, topology: &Topology, now: Now, out: &mut Out) {
        let resumed = self.slot_markers.take_resumed();
        if let Some(job) = resumed.filter(|job| self.slot_markers.given() != Some(job)) {
            self.write_marker(&Marker::Give(job), now, out);
        }
        let given = self.slot_markers.given();
        let orphaned =
            given.filter(|job| is_target_gone(topology, job)).map(|job| job.slots.clone());
        let given = given.map(|job| job.slots.clone());
        let Some(slots) = self.slot_markers.take_ending().or(orphaned) else { return };
        let taken_back = given.map_or(0, |given| given.intersection(&slots).len());
        self.write_marker(&Marker::End(slots), now, out);
        if taken_back > 0 {
            let text = format_args!("Taking back {taken_back} slots whose target is not available");
            out.log(Level::Warning, text);
            if let Some(clustering) = &self.clustering {
                clustering.bump_epoch(out);
            }
        }
    }

    /// Resumes the job of a GIVE marker, or starts the next one.
    fn start_export(&mut self, topology: &Topology, now: Now, out: &mut Out) {
        if topology.me().primary.is_some() {
            while let Some(job) = self.slot_jobs.take_next() {
                self.finish_slot_job(
                    job.name,
                    failed("This node is no longer a primary"),
                    now,
                    out,
                );
            }
        }
        if !self.may(WriteMarker) {
            return;
        }
        let export = match (self.slot_markers.given(), &mut self.clustering) {
            (Some(job), Some(clustering)) => {
                self.slot_jobs.begin(job, Operation::Export, now, out);
                SlotExport::new(job.clone(), Phase::Given { commit: clustering.request_commit() })
            }
            _ => {
                let Some(job) = self.slot_jobs.take_next() else { return };
                // Commands record their effects only while there is a backlog.
                self.ensure_backlog();
                SlotExport::new(job, Phase::Copying)
            }
        };
        self.slot_export = Some(Box::new(export));
        self.slot_markers.request_report();
        self.sync_markers(now, out);
    }

    /// Ends the running export.
    pub(crate) fn end_export(&mut self, end: JobEnd, now: Now, out: &mut Out) {
        let Some(mut export) = self.slot_export.take() else { return };
        export.disconnect(&mut self.data.keyspace, out);
        self.finish_slot_job(export.job().name, end, now, out);
        self.slot_markers.request_report();
    }

    /// Advances a job that has not reached GIVE.
    fn advance_copy(
        &mut self,
        export: &mut SlotExport,
        topology: &Topology,
        now: Now,
        out: &mut Out,
    ) -> Result<(), JobEnd> {
        let Some(clustering) = &self.clustering else { return Ok(()) };
        let job = export.job();
        if !self.may(LeadShard) {
            return Err(failed("This node is no longer a primary"));
        } else if !job.slots.without(clustering.shard_slots()).is_empty() {
            return Err(failed("Slots are no longer owned by this node"));
        } else if topology.has_open(&job.slots) {
            return Err(failed("Slots are being manually migrated"));
        }
        let is_named = |target: &&NodeView| target.id == job.target && !target.fail;
        let target = find_target(topology, job).filter(is_named).map(|target| target.id);
        let target = target.and_then(|id| topology.node(id));
        let target = target.ok_or_else(|| failed("The target node has failed or been replaced"))?;
        // A CLUSTER command or MIGRATE that is under way may still change the slots.
        let may_give = self.may(MoveSlots(now.mono))
            && topology.ok
            && self.slot_markers.is_saved()
            && !clustering.has_pending_commands()
            && !self.migrations.may_delay();
        self.keep_link(export, target, now, out).map_err(JobEnd::Failed)?;
        if export.advance_pause(may_give, now.mono) {
            let job = Job { epoch: topology.me().config_epoch, ..export.job().clone() };
            self.write_marker(&Marker::Give(job), now, out);
            let commit = self.clustering.as_mut().map_or(0, |cluster| cluster.request_commit());
            export.set_phase(Phase::Withdrawing { commit });
        }
        Ok(())
    }

    /// Corrects the epoch of GIVE if the control plane has raised it, and claimed the slots with
    /// it, before it learned of the marker.
    fn advance_withdrawal(
        &mut self,
        export: &mut SlotExport,
        commit: u64,
        now: Now,
        out: &mut Out,
    ) {
        let epoch = self.slot_markers.applied_in();
        let stale = self.slot_markers.given().filter(|job| Some(job.epoch) < epoch).cloned();
        match (epoch, stale) {
            _ if !self.may(LeadShard) => export.set_phase(Phase::Given { commit }),
            (Some(_), None) => export.set_phase(Phase::Given { commit }),
            (Some(epoch), Some(job)) if self.may(WriteMarker) => {
                self.write_marker(&Marker::Give(Job { epoch, ..job }), now, out);
                let commit = self.clustering.as_mut().map_or(0, |cluster| cluster.request_commit());
                export.set_phase(Phase::Given { commit });
            }
            _ => {}
        }
    }

    /// Offers given slots to the target until it claims them.
    fn advance_given(
        &mut self,
        export: &mut SlotExport,
        commit: u64,
        topology: &Topology,
        now: Now,
        out: &mut Out,
    ) -> Result<(), JobEnd> {
        if !self.may(LeadShard) {
            return Err(outcome_after_demotion(topology, export.job()));
        }
        let name = export.job().name;
        let Some(job) = self.slot_markers.given().filter(|job| job.name == name).cloned() else {
            return Err(failed("The slots were taken back, because the target is not available"));
        };
        export.follow_marker(&job, &mut self.data.keyspace, out);
        let is_claimed = |slot: &u16| {
            topology.owner(*slot).is_some_and(|owner| owner.shard != topology.me().shard)
        };
        let claimed: SlotSet = job.slots.iter().filter(is_claimed).collect();
        if !claimed.is_empty() && self.may(WriteMarker) {
            if claimed == job.slots {
                export.disconnect(&mut self.data.keyspace, out);
                export.set_phase(Phase::CleaningUp);
            }
            self.write_marker(&Marker::Drop(claimed), now, out);
        } else if let Some(target) = find_target(topology, &job).filter(|_| claimed.is_empty()) {
            self.keep_link(export, target, now, out).map_err(JobEnd::Failed)?;
            let is_committed = self.is_give_committed(export, commit, now);
            if let Some(sender) = export.sender_mut() {
                sender.end(is_committed.then_some(job.epoch));
            }
        }
        Ok(())
    }

    /// Whether any successor of this node is sure to know of GIVE, and no claim contradicts it.
    fn is_give_committed(&mut self, export: &mut SlotExport, commit: u64, now: Now) -> bool {
        let Some(clustering) = &mut self.clustering else { return false };
        match clustering.commit_outcome(commit) {
            Some(Outcome::Committed { replicated }) => {
                self.may(ConfirmGive(now.mono))
                    && self.slot_markers.is_applied()
                    && (replicated || self.slot_markers.is_saved())
            }
            Some(Outcome::Failed) => {
                export.set_phase(Phase::Given { commit: clustering.request_commit() });
                false
            }
            None => false,
        }
    }

    fn await_purge(&self, job: &Job) -> Result<(), JobEnd> {
        let is_purged = self.slot_markers.get().dropped.intersection(&job.slots).is_empty();
        if is_purged || !self.may(LeadShard) { Err(JobEnd::Success) } else { Ok(()) }
    }
}

/// A source that has given away its last slot becomes a replica of the target.
fn outcome_after_demotion(topology: &Topology, job: &Job) -> JobEnd {
    let is_target = |owner: &NodeView| owner.id == job.target || owner.shard == job.target_shard;
    if job.slots.iter().all(|slot| topology.owner(slot).is_some_and(is_target)) {
        JobEnd::Success
    } else {
        failed("This node is no longer a primary; its successor may complete the migration")
    }
}

/// The link.
impl Node {
    /// Connects to `target` when that is due, and handles a failure of the link.
    ///
    /// # Errors
    /// Why the job has failed.
    fn keep_link(
        &mut self,
        export: &mut SlotExport,
        target: &NodeView,
        now: Now,
        out: &mut Out,
    ) -> Result<(), String> {
        let timeout = self.migration_timeout();
        let failure = export.link_mut().and_then(|link| {
            if link.peer() == target.id {
                link.check(&self.data.keyspace, timeout, now.mono)
            } else {
                Some(LinkFailure::Broken("The target node has been replaced".into()))
            }
        });
        if let Some(failure) = failure {
            export.disconnect(&mut self.data.keyspace, out);
            if let Some(problem) = export.retry(failure, timeout, now.mono)? {
                self.slot_jobs.set_problem(export.job().name, problem, out);
            }
        }
        if export.is_connect_due(now.mono) {
            let link = self.connect_to_target(export, target, now, out);
            export.set_link(link);
        }
        Ok(())
    }

    fn connect_to_target(
        &mut self,
        export: &SlotExport,
        target: &NodeView,
        now: Now,
        out: &mut Out,
    ) -> ExportLink {
        let (job, keyspace) = (export.job().clone(), &self.data.keyspace);
        let tables = job.slots.iter().flat_map(|slot| keyspace.tables_of(slot));
        let size = tables.map(|(_, table)| (table.footprint() + table.overhead()) as u64).sum();
        let (is_lossless, replaces) =
            (self.member.is_enrolled(), self.slot_jobs.replaces(job.name));
        let offer = Offer { job, is_given: export.is_given(), size, is_lossless, replaces };
        let some = |bytes: &[u8]| (!bytes.is_empty()).then(|| bytes.to_vec());
        let login = &self.config.primary_login;
        // A cluster without replicas needs no `masterauth`, and most likely has one password.
        let password =
            some(&login.password).or_else(|| some(self.config.admission.acl.requirepass()));
        let credentials =
            password.map(|password| Credentials { user: some(&login.user), password });
        let to = Destination {
            peer: target.id,
            target: Target { host: target.at.ip.clone(), port: target.at.port },
            credentials,
            source: self.config.repl.source.parse().ok(),
            tls: self.config.tls.cluster,
        };
        ExportLink::connect(to, offer, keyspace, self.random.number(), now.mono, out)
    }

    /// Whether an event belongs to a link to a target.
    #[inline]
    pub(crate) fn is_export_event(&self, event: &Event<'_>) -> bool {
        match event {
            Event::Connected { token, .. }
            | Event::ConnectFailed { token, .. }
            | Event::Resolved { token, .. } => ExportLink::owns_token(*token),
            Event::Received { conn, .. } | Event::Closed { conn, .. } => {
                self.slot_export.as_ref().and_then(|export| export.link()?.conn()) == Some(*conn)
            }
            _ => false,
        }
    }

    pub(crate) fn on_export_event(&mut self, event: Event<'_>, now: Now, out: &mut Out) {
        let name = self.slot_export.as_ref().map(|export| export.job().name);
        match (event, self.slot_export.as_mut().and_then(|export| export.link_mut())) {
            (Event::Connected { conn, token, .. }, Some(link)) if link.awaits(token) => {
                link.connected(conn, out)
            }
            (Event::Connected { conn, .. }, _) => out.close(conn),
            (Event::ConnectFailed { token, why }, Some(link)) if link.awaits(token) => {
                link.broken(format_args!("cannot be reached: {why}"));
            }
            (Event::Resolved { token, addresses }, Some(link)) if link.awaits(token) => {
                link.resolved(addresses, out)
            }
            (Event::Closed { .. }, Some(link)) => link.closed(&mut self.data.keyspace),
            (Event::Received { bytes, .. }, Some(link)) => {
                link.received(bytes, now.mono, out);
                let backlog = link.sender().map_or(0, |sender| sender.backlog());
                if let Some(name) = name {
                    self.slot_jobs.acknowledged(name, backlog, now);
                }
            }
            _ => {}
        }
    }
}

/// Forwarding writes.
impl Node {
    /// Forwards the effects that have just been propagated, as far as the target has their keys.
    #[cold]
    pub(in crate::flows) fn forward_to_target(
        &mut self,
        db: u32,
        taken: EffectsSummary,
        args: &[&[u8]],
    ) {
        if let Some(sender) = self.slot_export.as_mut().and_then(|export| export.sender_mut()) {
            sender.forward(
                &self.data.keyspace,
                db,
                &self.data.encoded,
                taken.verbatim.then_some(args),
            );
        }
    }

    /// Whether requests must pass [`Node::prepare_export`].
    pub(crate) fn is_exporting_within_slot(&self) -> bool {
        self.slot_export
            .as_ref()
            .and_then(|export| export.sender())
            .is_some_and(|sender| sender.is_within_slot())
    }

    /// Runs before a command, which may combine keys that the target has with others.
    pub(crate) fn prepare_export(&mut self, spec: &'static Command, args: &[&[u8]]) {
        let sender = self.slot_export.as_mut().and_then(|export| export.sender_mut());
        if let Some(sender) = sender.filter(|_| !spec.one_key && spec.flags.has(flag::WRITE)) {
            sender.prepare(&self.data.keyspace, spec, args);
        }
    }
}
