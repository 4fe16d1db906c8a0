//! Every change of the [role](authority::role), with what it does to the link and the clients; and
//! FAILOVER.

use crate::blocked::hold;
use crate::failover::{self, FailoverOptions};
use crate::node::Node;
use crate::replication_stream::new_id;
use authority::role::RoleChange;
use cluster::NodeId;
use machine::{Action, Level, Now, Out};
use replication::Target;
use session::Awaited;

impl Node {
    /// Becomes a replica of `target`. The data is kept until a complete snapshot has arrived.
    pub(crate) fn replicate_from(&mut self, target: Target, now: Now, out: &mut Out) {
        let was_primary = self.has_served_as_primary();
        self.demote(&target, None);
        self.link_to_primary(target, was_primary, now, out);
    }

    /// The same for a primary with a node ID. The link stays if it already leads to `target`.
    pub(crate) fn replicate_from_node(
        &mut self,
        id: NodeId,
        target: Target,
        now: Now,
        out: &mut Out,
    ) {
        let was_primary = self.has_served_as_primary();
        self.demote(&target, Some(id.as_str()));
        if self.primary_link.target() != Some(&target) {
            self.link_to_primary(target, was_primary, now, out);
        } else if was_primary {
            // The source of the copy has been elected meanwhile.
            self.record_demotion(None, now, out);
            self.defer_to_primary(now, out);
        }
        self.primary_link.expect_node(id);
    }

    /// Whether this node is a primary, and not just a replica that has yet to be assigned one.
    pub(crate) fn has_served_as_primary(&self) -> bool {
        !self.role.is_replica() && !self.recovery.starts_as_replica()
    }

    fn demote(&mut self, target: &Target, node_id: Option<&str>) {
        // With the lease, or during FAILOVER, no successor has been elected without its writes.
        let is_deposed = self.has_served_as_primary()
            && self.member.is_enrolled()
            && !self.member.is_serving()
            && !self.failover.is_on();
        if self.has_served_as_primary() {
            self.rescue.set_demoted(true);
        }
        self.follow_in_lossless(target, node_id);
        self.role.change(if is_deposed { RoleChange::Depose } else { RoleChange::Demote });
    }

    fn link_to_primary(&mut self, target: Target, was_primary: bool, now: Now, out: &mut Out) {
        if was_primary && self.is_member() && self.clustering.is_none() {
            self.disconnect_clients(out);
        }
        self.prepare_link(target, now, out);
        // While loading the offset is not known yet, and FAILOVER may still be aborted.
        if was_primary && !self.recovery.is_loading() && !self.failover.is_on() {
            self.record_demotion(None, now, out);
        }
        self.defer_to_primary(now, out);
        self.tick_link(now, out);
    }

    /// Makes this restarted primary copy lost writes from its replica at `source`.
    pub(super) fn start_copy(&mut self, source: Target, now: Now, out: &mut Out) {
        self.role.change(RoleChange::StartCopy);
        self.prepare_link(source, now, out);
        self.tick_link(now, out);
    }

    /// Lets a deposed primary serve reads again, because it has resynced or left lossless mode.
    pub(crate) fn reconcile(&mut self) {
        self.role.change(RoleChange::Reconcile);
    }

    /// Replaces the link by one to `target`, which connects at its next tick.
    fn prepare_link(&mut self, target: Target, now: Now, out: &mut Out) {
        // A transaction's earlier writes belong to the replication ID that ends here.
        self.stream.end_transaction();
        self.end_write_group();
        if let Some(table) = self.member.reply_table_mut() {
            table.close_all(now.mono);
        }
        self.primary_link.end(now.mono, out);
        self.waits.end_all(&mut self.statistics, out);
        if self.pause.pauses_replication() {
            self.postpone_waiters()
        } else {
            self.redirect_waiters(&target, out);
            self.blocking.unblock_all((&mut self.sessions, &mut self.statistics), out);
        }
        self.pause.demote();
        self.stream
            .revert_to_restored_id(!self.replica_links.has_readers(), self.recovery.is_loading());
        self.ensure_backlog();
        self.data.effects.record(false);
        out.act(Action::LogAs { role: 'S' });
        self.primary_link.begin(target, self.random.number(), now.mono);
        self.adjust_oom(out);
    }

    /// Makes blocked clients wait for the end of the pause, like new requests. The pausing
    /// client can then redirect them before they get an error.
    pub(crate) fn postpone_waiters(&mut self) {
        for held in self.blocking.take_all() {
            let Some(session) = self.sessions.get_mut(held.conn) else { continue };
            let (_, args, _) = held.requests.get(0);
            session.waiting.begin_with(Awaited::Pause, &args);
            session.waiting.end(Awaited::Elements);
            self.pause.postpone(held);
        }
    }

    /// Becomes a primary under a new replication ID. `reason` is the reason to log.
    pub(crate) fn promote(&mut self, reason: &str, now: Now, out: &mut Out) {
        if self.role.is_primary() {
            return;
        }
        self.role.change(RoleChange::Promote);
        self.end_earlier_logs(now.mono, out);
        self.files.aof_mut().flush_local(&self.stream, out);
        self.primary_link.end(now.mono, out);
        out.act(Action::LogAs { role: 'M' });
        self.adjust_oom(out);
        // Sub-replicas learn the new ID when they reconnect.
        self.replica_links.drop_all(out);
        let id = new_id(&mut self.random);
        self.stream.branch(id);
        self.data.effects.record(self.stream.has_backlog());
        self.begin_holding(out);
        self.protect_inherited_keys(out);
        if self.sentinels().next().is_some() && !self.config.process.source.path.is_empty() {
            self.rewriting.expect_request(now.mono);
        }
        out.log(
            Level::Notice,
            format_args!("MASTER MODE enabled ({reason}). New replication ID is {id}"),
        );
        self.update_record(now, out);
    }

    /// Checks, between two events, that the link and the recovery agree with the role.
    #[inline]
    pub(crate) fn assert_role(&self) {
        let (role, is_copying) = (self.role, self.recovery.is_copying());
        debug_assert_eq!(role.is_primary(), self.primary_link.link().is_none(), "{role:?}");
        // After a promotion from outside, the recovery ends its copy only when that times out.
        debug_assert!(role.is_primary() || role.is_copying() == is_copying, "{role:?}");
    }
}

/// FAILOVER.
impl Node {
    /// Starts or aborts a manual failover.
    pub(crate) fn begin_failover(
        &mut self,
        words: &[&[u8]],
        now: Now,
        out: &mut Out,
    ) -> Result<(), &'static str> {
        if self.clustering.is_some() {
            return Err("ERR FAILOVER not allowed in cluster mode.");
        }
        if let [word] = words
            && word.eq_ignore_ascii_case(b"abort")
        {
            if !self.failover.is_on() {
                return Err("ERR No failover in progress.");
            }
            self.abort_failover("Failover manually aborted", now, out);
            return Ok(());
        }
        let mut request = FailoverOptions::parse(words)?;
        if self.failover.is_on() {
            return Err("ERR FAILOVER already in progress.");
        }
        if self.role.is_replicating() {
            return Err("ERR FAILOVER is not valid when server is a replica.");
        }
        if self.needs_witness_lease() {
            let replica = self.member.find_replica(|host, port| request.allows(host, port));
            let (host, port) =
                replica.ok_or("ERR FAILOVER target replica is not in the in-sync set.")?;
            request.set_target(host, port);
        }
        self.failover.begin(&request, &self.replica_links, &self.sessions, now.mono, out)?;
        self.pause.hold(hold::FAILOVER, true);
        Ok(())
    }

    /// Advances a manual failover at the end of an event-loop iteration.
    pub(crate) fn check_failover(&mut self, now: Now, out: &mut Out) {
        // No replica counts as caught up while replies are held, which a demotion would drop.
        let holds_replies = self.member.held().is_some_and(|held| held.is_waiting());
        let end = if holds_replies { u64::MAX } else { self.stream.end() };
        let memory = self.memory_use();
        let step =
            self.failover.check(end, memory, &self.replica_links, &self.sessions, now.mono, out);
        self.apply_failover_step(step, now, out);
    }

    /// Handles a rejected PSYNC. `primary`: the target rejected it because it is already a primary.
    pub(super) fn psync_rejected(&mut self, primary: bool, now: Now, out: &mut Out) {
        self.primary_link.abort_snapshot(out);
        let step = self.failover.rejected(primary);
        self.apply_failover_step(step, now, out);
    }

    fn apply_failover_step(&mut self, step: failover::FailoverStep, now: Now, out: &mut Out) {
        match step {
            failover::FailoverStep::Wait => {}
            failover::FailoverStep::Demote(target) if let Some(id) = self.member_at(&target) => {
                self.replicate_from_node(id, target, now, out);
            }
            failover::FailoverStep::Demote(target) => self.replicate_from(target, now, out),
            failover::FailoverStep::Abort(why) => self.abort_failover(why, now, out),
        }
    }

    /// Aborts a manual failover, and promotes this node again if it was already demoted.
    fn abort_failover(&mut self, why: &str, now: Now, out: &mut Out) {
        let handed = self.failover.abort(why, out);
        self.pause.hold(hold::FAILOVER, false);
        if handed {
            self.promote("FAILOVER was aborted", now, out);
        }
    }

    /// Ends a manual failover, if there is one, and leaves the role as it is.
    pub(crate) fn cancel_failover(&mut self, why: &str, out: &mut Out) {
        if self.failover.is_on() {
            self.failover.abort(why, out);
            self.pause.hold(hold::FAILOVER, false);
        }
    }

    /// Handles an accepted PSYNC, which completes a manual failover.
    pub(super) fn accepted_by_primary(&mut self, now: Now, out: &mut Out) {
        let paused = self.failover.began();
        if self.failover.done() {
            self.record_demotion(paused, now, out);
            self.pause.hold(hold::FAILOVER, false);
        }
    }
}
