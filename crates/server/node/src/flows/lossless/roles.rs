//! Role changes in lossless mode, and the commands that wait for them.

use crate::lossless_mode::{Answer, Departure, Goal, LosslessMode, Request, Upstream};
use crate::node::Node;
use authority::access::Operation;
use cluster::message::{FailoverCause, ToCluster};
use lossless::{Address, Event, Failure, Member, Motive, Record, Tenure};
use machine::{Level, Now, Out, Span};
use replication::{Link, Target};
use session::Awaited;
use wire::sentinel::ELECTION_NOTICE;

/// How long the FAILOVER that returns the role to a restarted primary may pause writes.
const RETURN_TIMEOUT_MS: &[u8] = b"2000";

/// Events of the protocol.
impl Node {
    pub(super) fn on_lossless_event(
        &mut self,
        event: Event,
        was_leading: bool,
        now: Now,
        out: &mut Out,
    ) {
        match event {
            Event::Elected(Motive::Vacancy) if self.has_abandoned_shard() => {
                self.lossless.upstream_mut().begin_departure();
                self.lossless.tenure_mut().into_iter().for_each(Tenure::disable);
            }
            Event::Elected(motive) => self.on_elected(motive, now, out),
            Event::NotElected(motive, failure) => self.on_not_elected(motive, &failure, now, out),
            Event::WitnessesUnchanged(failure) => {
                let requests = self.lossless.take_requests(|it| matches!(it, Goal::Witnesses(_)));
                self.fail_requests(requests, &failure.to_string(), out);
            }
            Event::Replaced(primary) => self.on_replaced(&primary, now, out),
            Event::Disabled { was_in_sync } => {
                if !(was_leading && was_in_sync) {
                    // A successor may have served in between, so the held replies may be stale.
                    self.disconnect_held("another node may have been the primary since", out);
                }
                let is_unlinked = self.role.is_replica() && !self.primary_link.is_up();
                self.lossless.upstream_mut().on_disabled(is_unlinked && !was_in_sync);
                // The successor of a replaced primary also ends the shard if it gives away the last
                // slot, which must not turn the mode off for this node.
                let is_replaced =
                    self.clustering.is_some() && !self.role.is_replica() && !was_in_sync;
                if is_replaced {
                    // Its write lease may be from before the failover, and prove nothing.
                    let timeout = Span::millis(self.config.cluster.node_timeout);
                    self.lossless.bar_founding(now.mono + timeout);
                }
                self.config.lossless.on &=
                    is_replaced || self.lossless.upstream().departure().has_begun;
                self.end_lossless(now, out);
            }
        }
    }

    fn on_elected(&mut self, motive: Motive, now: Now, out: &mut Out) {
        let requested = self.lossless.goals().find_map(|goal| match goal {
            Goal::Promotion(cause) => Some(*cause),
            _ => None,
        });
        let cause = requested.or((motive == Motive::Vacancy).then_some(FailoverCause::Restart));
        if let Some(clustering) = self.clustering.as_ref().filter(|_| self.role.is_replicating()) {
            // The control plane answers with the promotion.
            if let Some(primary) =
                cluster::NodeId::parse(self.lossless.upstream().name().as_bytes())
            {
                clustering.send_to_control_plane(ToCluster::Elected { primary, cause }, out);
            }
        } else if let Some(link) = self.primary_link.link() {
            let is_invited = link.shard().is_copy_lost && motive == Motive::Vacancy;
            let inviters = self.lossless.upstream().inviters().clone();
            self.cancel_failover("this node was elected again", out);
            let usual = match motive {
                // Only a host that is running closes the link.
                Motive::Lapse if !self.primary_link.is_up() => FailoverCause::Crash,
                Motive::Lapse => FailoverCause::Timeout,
                _ => FailoverCause::Replicaof,
            };
            self.record_requested_promotion(cause.unwrap_or(usual), now);
            self.promote("elected by the witnesses", now, out);
            if requested.is_none() {
                self.notify_sentinels(ELECTION_NOTICE);
            }
            if is_invited {
                self.lossless.upstream_mut().owe_role(inviters);
            }
        } else {
            self.begin_holding(out);
            self.report_replication_state(now, out);
        }
        match motive {
            Motive::Takeover { .. } | Motive::Empty => self.recovery.make_authoritative(),
            _ => self.recovery.end_attempt(),
        }
        self.update_record(now, out);
        let requests = self.lossless.take_requests(Goal::is_election);
        self.complete_requests(requests, now, out);
    }

    /// This node is a primary in a shard: from now on its replies wait for commits.
    pub(crate) fn begin_holding(&mut self, out: &mut Out) {
        *self.lossless.upstream_mut() = Upstream::default();
        if self.lossless.is_enrolled() {
            self.ensure_backlog();
            self.stream.mark_synced();
            self.held.begin(self.stream.end());
            out.hold_writes(true);
            self.lossless.wake();
        } else if self.lossless.is_tainted() {
            // The local writes of a former replica are now the primary's.
            self.lossless.renew_copy();
        }
    }

    fn on_not_elected(&mut self, motive: Motive, failure: &Failure, now: Now, out: &mut Out) {
        let reason = self.lossless.explain(&failure.to_string());
        let requests = self.lossless.take_requests(Goal::is_election);
        let is_requested = !requests.is_empty();
        self.fail_requests(requests, &failure.to_string(), out);
        match &self.clustering {
            _ if matches!(motive, Motive::Vacancy | Motive::Lapse | Motive::Empty)
                && !is_requested =>
            {
                out.log(Level::Verbose, format_args!("Not elected by the witnesses: {reason}"));
            }
            Some(clustering) if !is_requested => {
                clustering.send_to_control_plane(ToCluster::NotElected { reason }, out);
            }
            _ if self.role.is_replicating() => self.record_aborted_failover(&reason, now, out),
            _ => {}
        }
    }

    /// Restarts a shard that has lost its data but has no slots, and so no acknowledged write. The
    /// source of an import keeps its keys until the slots are claimed.
    pub(super) fn resume_empty_shard(&mut self, now: Now, out: &mut Out) {
        if self.clustering.as_ref().is_some_and(|it| !it.holds_slots())
            && self.may(Operation::LeadShard)
            && self.lossless.is_named_primary()
            && !self.lossless.is_in_sync()
            && self.lossless.protocol().is_deserted(now.mono)
        {
            let text = "This lossless shard has no slots: this node replaces its in-sync set";
            out.log(Level::Notice, format_args!("{text}"));
            self.lossless.stand(Motive::Empty, now.mono);
        }
    }

    /// Replicates from the copy that has replaced this primary. In a cluster the control plane
    /// does that when the new primary claims the slots.
    fn on_replaced(&mut self, primary: &Member, now: Now, out: &mut Out) {
        if self.clustering.is_some() || self.recovery.is_closing() {
            return;
        }
        if self.is_member() && primary.identity.node_id.is_some() {
            return self.follow_replica_set(true, now, out);
        }
        let address = &primary.identity.address;
        let text = "is the shard's primary according to the witnesses: replicating from it";
        out.log(Level::Warning, format_args!("{address} {text}"));
        self.cancel_failover("another node has become the primary", out);
        self.replicate_from(
            self.lossless.upstream().inviters().preferred(address.target()),
            now,
            out,
        );
    }

    /// The node has left its shard, and replicates asynchronously. The caller turns `lossless` off,
    /// unless the node is to join another shard.
    pub(crate) fn end_lossless(&mut self, now: Now, out: &mut Out) {
        self.config.lossless.on |= self.is_member();
        self.lossless.upstream_mut().on_left();
        // A later shard gets the witnesses that this one had in the end.
        self.lossless.set_witnesses(self.config.lossless.addresses());
        self.reconcile();
        if self.role.is_primary() {
            self.held.end(&mut self.sessions, out);
            self.recovery.resume(now.mono, out);
            self.advance_recovery(now, out);
        }
        let requests = self.lossless.take_requests(|goal| *goal == Goal::Disable);
        self.complete_requests(requests, now, out);
        self.report_replication_state(now, out);
    }

    /// Moves a direct replica to the shard's new primary, unless a cluster does that or the
    /// Sentinels may not know of it. It would otherwise be chained or disconnected, and could
    /// not be in sync.
    pub(super) fn follow_elected_primary(&mut self, now: Now, out: &mut Out) {
        let is_idle = self.lossless.protocol().electing().is_none() && !self.failover.is_on();
        if self.clustering.is_some() || self.is_member() || !self.role.is_replica() || !is_idle {
            return;
        }
        let Some(record) = self.lossless.protocol().record() else { return };
        let (primary, is_own) = (record.primary().clone(), self.lossless.is_named_primary());
        let name = primary.identity.name();
        let is_replaced = self.lossless.upstream().followed().is_some_and(|it| it != name)
            || self.is_chained_by_accident(now);
        let target = primary.identity.address.target();
        let preferred = self.lossless.upstream().inviters().preferred(target.clone());
        let is_target =
            self.primary_link.target().is_some_and(|it| [&target, &preferred].contains(&it));
        let is_direct = if is_target {
            true
        } else if is_replaced {
            if is_own || self.is_monitored_by_sentinels() && !self.has_witness_failover() {
                return;
            }
            self.on_replaced(&primary, now, out);
            true
        } else if self.primary_link.is_up() {
            // The target may be another name of the primary.
            self.lossless.is_in_sync() && !is_own
        } else if self.has_outdated_role() && !self.lossless.is_in_sync() {
            true
        } else {
            return;
        };
        self.lossless.upstream_mut().set_followed(is_direct.then_some(name));
    }

    /// Whether the previous primary has restarted without files, and its old `replicaof` has made
    /// it the replica of a replica.
    fn is_chained_by_accident(&mut self, now: Now) -> bool {
        let is_in_sync = self.lossless.is_in_sync();
        let is_excluded = self.primary_link.is_up() && self.lossless.is_predecessor();
        self.lossless.upstream_mut().check_replicaof(is_in_sync, is_excluded, now.mono)
    }

    /// Remembers a primary that invites this replica to replace it, until it serves again.
    pub(super) fn track_inviters(&mut self) {
        let has_fixed_address = self.clustering.is_none() && !self.is_member();
        let Some(link) = self.primary_link.link().filter(|_| has_fixed_address) else { return };
        let primary =
            self.lossless.protocol().record().map(|it| it.primary().identity.address.clone());
        let is_serving = self.primary_link.is_up() && self.lossless.is_in_sync();
        let (report, target) = (link.shard(), link.target());
        let peer = self.lossless.upstream().peer().cloned();
        let inviters = self.lossless.upstream_mut().inviters_mut();
        if report.is_copy_lost {
            let named = str::from_utf8(&report.address).ok().and_then(Address::parse);
            let guesses = [Address::new(&target.host, target.port), primary, peer];
            let guesses = guesses.into_iter().flatten().filter(|it| it.port() == target.port);
            match named {
                Some(address) => inviters.add(address, target),
                None => guesses.for_each(|address| inviters.add(address, target)),
            }
        } else if is_serving && primary.is_some_and(|it| inviters.contains(&it)) {
            inviters.clear();
        }
    }

    /// Gives the role back to the restarted primary that this node has replaced. If its successor
    /// has restarted too, the earlier of the two gets it.
    pub(super) fn return_role(&mut self, now: Now, out: &mut Out) {
        if !self.lossless.upstream().owes_role() {
            return;
        }
        let inviters = self.lossless.upstream().inviters();
        let first = inviters.addresses().find(|it| self.lossless.has_replica_at(it));
        let Some(address) = self.lossless.find_replica(|it| Some(it) == first) else { return };
        let (host, port) = (address.host().to_owned(), address.port().to_string());
        let words = [b"TO", host.as_bytes(), port.as_bytes(), b"TIMEOUT", RETURN_TIMEOUT_MS];
        if self.begin_failover(&words, now, out).is_ok() {
            self.lossless.upstream_mut().end_pending();
        }
    }
}

/// The replica's side.
impl Node {
    /// This node is about to replicate from `target`, whose node ID is `node_id` in a cluster.
    pub(crate) fn follow_in_lossless(&mut self, target: &Target, node_id: Option<&str>) {
        let address = Address::new(&target.host, target.port).map(|it| it.to_string());
        let name = node_id.map(String::from).or(address).unwrap_or_default();
        let was_primary = self.has_served_as_primary();
        if was_primary && self.lossless.is_enrolled() {
            self.break_watches();
        }

        // In a cluster, a primary leaves for another shard when it has no slots left.
        let is_leaving = self.lossless.tenure().is_some_and(|tenure| match node_id {
            Some(id) => self.clustering.is_some() && !tenure.names(id),
            None => was_primary && !self.failover.is_on() && self.may_abandon_shard(),
        });
        let abandoned = self.lossless.protocol().record().map(|record| record.shard);
        let abandoned = abandoned.filter(|_| was_primary && node_id.is_none());
        match self.lossless.tenure_mut().filter(|_| is_leaving) {
            Some(tenure) => tenure.disable(),
            None => self.lossless.step_down(),
        }
        self.lossless.stop_announcing();
        let departure = Departure { has_begun: is_leaving, abandoned };
        self.lossless.upstream_mut().follow(name, departure, self.recovery.starts_as_replica());
    }

    /// Whether this primary is its shard's only copy and has no keys, or no replica has ever
    /// joined. Sentinels may have promoted one that had not learnt of lossless mode yet.
    pub(crate) fn may_abandon_shard(&self) -> bool {
        let record = self.lossless.tenure().map(|tenure| tenure.record());
        let sole = record.filter(|record| record.members.len() == 1);
        let sole = sole.filter(|_| !self.is_member());
        sole.is_some_and(|record| record.has_only_had_founder() || self.data.keyspace.is_empty())
    }

    /// Whether this former primary, which has just been elected, would have left its shard on
    /// REPLICAOF if it had held the role then.
    fn has_abandoned_shard(&self) -> bool {
        let abandoned = self.lossless.upstream().departure().abandoned;
        let record = self.lossless.tenure().map(Tenure::record);
        record.is_some_and(|it| Some(it.shard) == abandoned && it.has_only_had_founder())
    }

    /// The link is up: takes the record that the primary has sent in the handshake.
    pub(crate) fn on_synced(&mut self, out: &mut Out) {
        self.adopt_group(out);
        self.lossless.upstream_mut().on_synced();
        self.reconcile();
        let Some(link) = self.primary_link.link().filter(|_| !self.role.is_copying()) else {
            return;
        };
        match primary_record(link) {
            Some(record) => self.lossless.offer(record, self.config.lossless.on),
            None if self.lossless.is_enrolled() => self.lossless.upstream_mut().on_missing_record(),
            None => {}
        }
    }

    /// Handles a replicated PING, which may announce the record.
    pub(crate) fn apply_lossless_note(&mut self, ping: &[&[u8]], now: Now, out: &mut Out) {
        match LosslessMode::parse_note(ping).filter(|_| !self.role.is_copying()) {
            Some(Some(record)) => self.lossless.offer(record, self.config.lossless.on),
            Some(None) if self.lossless.is_enrolled() => {
                self.lossless.upstream_mut().on_disabled(false);
                self.lossless.forget();
                self.config.lossless.on &= self.lossless.upstream().departure().has_begun;
                self.end_lossless(now, out);
            }
            Some(None) => drop(self.lossless.upstream_mut().take_declined()),
            None => {}
        }
    }

    /// Leaves a shard that does not need this replica of an asynchronous primary, and repeats a
    /// declined full resync once the witnesses allow it.
    pub(super) fn check_primary_shard(&mut self, now: Now, out: &mut Out) {
        let is_asynchronous = self.lossless.upstream().is_asynchronous();
        if is_asynchronous && self.primary_link.is_up() && !self.lossless.is_in_sync() {
            self.lossless.forget();
            // In a cluster, the primary may have the directives and wait for its first slot.
            self.config.lossless.on &= self.clustering.is_some();
            self.end_lossless(now, out);
        }
        if self.lossless.upstream().awaits_resync() && self.may_discard_copy() {
            self.lossless.upstream_mut().end_pending();
            self.primary_link.retry_now(now.mono);
        }
    }

    /// Replaces the data of a replica that has had local writes, once it can get no further ones.
    pub(super) fn resync_if_tainted(&mut self, now: Now, out: &mut Out) {
        let is_read_only = self.config.replica.read_only && self.config.memory.replica_ignores;
        let is_tainted = self.lossless.is_enrolled() && self.lossless.is_tainted();
        if is_tainted && is_read_only && self.primary_link.is_up() {
            let text = "Requesting a full resync, because this replica has had local writes";
            out.log(Level::Notice, format_args!("{text} and cannot join the in-sync set"));
            self.drop_link(now, out);
            self.stream.mark_unsynced();
        }
    }

    fn may_discard_copy(&self) -> bool {
        let since = self.primary_link.link().and_then(|link| link.down_since());
        since.is_some_and(|since| self.lossless.may_discard(self.clustering.is_some(), since))
    }

    /// Gives up this node's copy for a full resync. Returns false if the shard may need it.
    pub(crate) fn discard_copy(&mut self, out: &mut Out) -> bool {
        if self.lossless.is_engaged() && !self.role.is_copying() && !self.may_discard_copy() {
            self.lossless.upstream_mut().defer_resync();
            // The witnesses that this node knows may all have been replaced.
            let own = self.lossless.protocol().record().map(|record| record.shard);
            let record = self.primary_link.link().and_then(primary_record);
            if let Some(record) = record.filter(|record| Some(record.shard) == own) {
                self.lossless.learn(record);
            }
            let text = "Delaying the full resync until the witnesses confirm that this copy is not \
                        in the in-sync set. If the shard no longer exists, send LOSSLESS FORGET";
            out.log(Level::Warning, format_args!("{text}"));
            return false;
        }
        self.lossless.renew_copy();
        true
    }
}

/// The record that the primary has sent in the handshake.
fn primary_record(link: &Link) -> Option<Record> {
    Record::parse(str::from_utf8(&link.shard().record).ok()?)
}

/// Commands that wait for the witnesses.
impl Node {
    /// Answers the commands whose witness change is over, or that can no longer succeed.
    pub(super) fn check_requests(&mut self, now: Now, out: &mut Out) {
        let tenure = self.lossless.tenure().filter(|tenure| !tenure.is_changing_witnesses());
        let current = tenure.map(|it| it.record().witnesses().iter().map(|it| it.address.clone()));
        if let Some(goal) = current.map(|addresses| Goal::Witnesses(addresses.collect())) {
            let requests = self.lossless.take_requests(|other| *other == goal);
            self.complete_requests(requests, now, out);
        }
        if self.lossless.protocol().electing().is_none() {
            let requests = self.lossless.take_requests(Goal::is_election);
            let why = match self.lossless.is_enrolled() && !self.role.is_replica() {
                true => "the witnesses already have a shard with this node. See INFO replication",
                false => "the election was interrupted",
            };
            self.fail_requests(requests, why, out);
        }
        let requests = self.lossless.take_expired_requests(now.mono);
        let why = "the witnesses did not confirm the change in time. It may still take effect";
        self.fail_requests(requests, why, out);
    }

    fn complete_requests(&mut self, requests: Vec<Request>, now: Now, out: &mut Out) {
        self.lossless.check_lease(now.mono);
        for Request { conn, answer, .. } in requests {
            let Some(conn) = conn else { continue };
            match answer {
                Answer::Status => {
                    self.sessions.reply_deferred(conn, Awaited::Witnesses, b"+OK\r\n", out)
                }
                Answer::None => self.sessions.end_wait(conn, Awaited::Witnesses, out),
                Answer::Run(request) => self.run_held(&request, Awaited::Witnesses, now, out),
            }
        }
    }

    fn fail_requests(&mut self, requests: Vec<Request>, why: &str, out: &mut Out) {
        for Request { conn, goal, answer, .. } in requests {
            let what = match goal {
                Goal::Promotion(_) => "Cannot promote this node:",
                Goal::Shard => {
                    "Cannot take a slot, as founding a lossless shard needs all witnesses:"
                }
                Goal::Witnesses(_) => {
                    "CONFIG SET failed (possibly related to argument 'lossless-witnesses') -"
                }
                _ => "CONFIG SET failed (possibly related to argument 'lossless') -",
            };
            let text = self.lossless.explain(&format!("{what} {why}"));
            out.log(Level::Warning, format_args!("{text}"));
            if let Goal::Enable { previous_witnesses } = goal
                && !self.lossless.is_enrolled()
            {
                (self.config.lossless.on, self.config.lossless.witnesses) =
                    (false, previous_witnesses);
                self.lossless.step_down();
            }
            let Some(conn) = conn else { continue };
            match answer {
                Answer::None => self.sessions.end_wait(conn, Awaited::Witnesses, out),
                Answer::Status | Answer::Run(_) => {
                    let reply = format!("-ERR {text}\r\n");
                    self.sessions.reply_deferred(conn, Awaited::Witnesses, reply.as_bytes(), out);
                }
            }
        }
    }
}
