//! Lossless mode in each event-loop iteration: advances the protocol, and releases replies.

mod links;
mod roles;

use crate::clustering::ClusterState;
use crate::lossless_mode::{AofIds, InfoContext, Situation};
use crate::node::Node;
use crate::request::{Call, RequestContext};
use authority::commit::migration::InSyncSet;
use authority::restart::StartupData;
use lossless::{Address, DataOffsets, Identity, Tenure};
use machine::{Level, Now, Out, Span};
use replication::{Link, ReplicaState};
use session::{Session, Topic};
use std::net::IpAddr;
use wire::command::Command;
use wire::reply::Reply;
use wire::sentinel::{HELLO_CHANNEL, STANDING_NOTICE};

/// A Holdfast replica that reports no copy for this long does not support lossless mode.
const COPY_TIMEOUT: Span = Span::secs(5);

/// Admission.
impl Node {
    /// Whether `lossless yes` applies to this node, which in a cluster needs slots for that.
    pub(crate) fn needs_shard(&self) -> bool {
        self.config.lossless.on
            && !self.role.is_replica()
            && (!self.config.is_declared() || self.member.may_found(self.clustering.is_some()))
            && (self.clustering.as_ref().is_none_or(ClusterState::holds_slots)
                || self.slot_markers.has_imports())
    }

    /// The error for a data command that lossless mode rejects.
    pub(crate) fn lossless_error(&self, now: machine::Instant) -> String {
        if self.clustering.is_some() {
            return "CLUSTERDOWN The cluster is down".into();
        }
        let reason = match self.role.is_deposed() {
            true => Some("This node has been replaced and has not resynced yet".into()),
            false if self.withholds_data() => return self.deployment_error(now),
            false => self.lossless_reason(now),
        };
        format!("MASTERDOWN Lossless mode: {}", reason.as_deref().unwrap_or("try again"))
    }

    /// Why lossless mode has stopped this primary's writes, if it has.
    pub(crate) fn lossless_outage(&self, now: machine::Instant) -> Option<String> {
        self.lossless.has_timed_out().then(|| self.lossless_reason(now)).flatten()
    }

    fn lossless_reason(&self, now: machine::Instant) -> Option<String> {
        self.lossless.state(&self.lossless_context(now)).1
    }

    /// `min-replicas-to-write`, which `min-replicas-max-lag 0` disables.
    pub(crate) fn min_replicas(&self) -> usize {
        if self.config.repl.max_lag == 0 { 0 } else { self.config.repl.min_replicas as usize }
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
        let batch = match self.held.is_waiting() {
            true => self.held.recent().batch_read(spec, &call.request, &self.data.keyspace),
            false => 0,
        };
        if self.held.record_read(batch, session) || self.data.block.is_some() {
            return;
        }
        // A transaction or script has more replies, or writes, which cannot be taken back.
        if session.transaction.running.is_some() || self.specs[spec.id as usize].handler.is_none() {
            session.written.lossless = session.written.lossless.max(batch);
        } else {
            self.discard_reply(start, cx);
            Reply::new(cx.buffer, session.protocol).error(&self.lossless_error(cx.now.mono));
        }
    }
}

/// The end of an event-loop iteration.
impl Node {
    /// Advances the protocol if that is due.
    #[inline]
    pub(crate) fn advance_lossless(&mut self, now: Now, out: &mut Out) {
        if self.lossless.deadline().is_some_and(|due| due <= now.mono) {
            self.run_protocol(now, out);
        }
    }

    #[cold]
    fn run_protocol(&mut self, now: Now, out: &mut Out) {
        self.lossless.set_identity(self.identity());
        self.lossless.allow_takeover(self.has_witness_failover() && !self.is_exiting());
        let cluster = self.clustering.as_ref().and_then(ClusterState::topology);
        self.lossless.list_replicas(
            &self.replica_links,
            &self.sessions,
            cluster.map(AsRef::as_ref),
            self.memory_use(),
        );
        self.lossless.search_at(self.witness_candidates());
        // A yielded script must end under the role with which it began.
        if self.scripting.paused().is_some() && self.lossless.tenure().is_none() {
            self.lossless.postpone(now.mono);
        } else {
            self.check_primary_shard(now, out);
            self.resync_if_tainted(now, out);
            self.track_inviters();
            self.advance_roll_call(now);
            self.lossless.check_origin(self.primary_link.is_up(), now.mono, out);
            let was_leading = self.lossless.tenure().is_some();
            if let Some(event) = self.lossless.advance(&self.situation(now), now.mono) {
                self.on_lossless_event(event, was_leading, now, out);
                self.advance_roll_call(now);
            }
            self.check_requests(now, out);
            self.resume_empty_shard(now, out);
            self.follow_elected_primary(now, out);
            self.return_role(now, out);
        }
        self.follow_record(now, out);
        if self.role.is_primary() && !self.pause.stops_stream() {
            self.lossless.announce_record(
                self.replica_links.replicas(),
                &mut self.stream,
                now.mono,
            );
        }
        self.lossless
            .time_missing_lease(self.needs_witness_lease() && !self.is_loading(), now.mono);
        let is_stalled = self.lossless.is_serving() && self.files.aof().is_stalled(now.mono);
        let is_failing = self.lossless.has_timed_out() || self.held.is_stuck() || is_stalled;
        let problem = is_failing.then(|| self.lossless.state(&self.lossless_context(now.mono)).1);
        self.lossless.log_changes(problem.flatten().filter(|_| !self.withholds_data()), out);
        let is_wanted = self.config.lossless.on || self.config.is_declared();
        self.lossless.flush(self.aof_ids(), is_wanted, now.mono, out);
        self.on_shard_change(now, out);
        let has_new_standing = self.lossless.take_standing_change();
        if has_new_standing {
            self.notify_sentinels(STANDING_NOTICE);
        }
        if self.lossless.instruct_keeper(&self.config, out) || has_new_standing {
            self.clustering.iter_mut().for_each(ClusterState::request_report);
        }
        self.update_gates();
    }

    fn advance_roll_call(&mut self, now: Now) {
        let is_leading = self.lossless.tenure().is_some();
        self.lossless.roll_call().advance(is_leading, self.replica_links.replicas(), now.mono);
    }

    /// Keeps the directives in line with the record, so that CONFIG REWRITE saves them.
    fn follow_record(&mut self, now: Now, out: &mut Out) {
        let Some(record) = self.lossless.protocol().record() else { return };
        self.config.lossless.on = true;
        self.config.lossless.set_addresses(record.witnesses().iter().map(|it| &it.address));
        let was_copying = self.role.is_copying();
        let is_new = self.recovery.keep_record();
        if self.recovery.yield_to_witnesses(now.mono) || is_new {
            if was_copying {
                self.promote("the shard is in lossless mode", now, out);
            }
            self.update_record(now, out);
        }
        if (!self.role.is_replica() || self.has_outdated_role()) && self.invites_replicas() {
            // They learn of the invitation when they reconnect.
            self.replica_links.drop_all(out);
        }
    }

    /// Commits what all copies have acknowledged, and releases the replies that wait for it.
    #[inline]
    pub(crate) fn release_replies(&mut self, now: Now, out: &mut Out) {
        if self.held.is_on() {
            self.commit_batches(now, out);
        } else if self.lossless.is_enrolled() {
            self.lossless.acknowledge(&self.situation(now));
        }
    }

    fn commit_batches(&mut self, now: Now, out: &mut Out) {
        if !self.lossless.covers(now.mono) {
            self.lossless.check_lease(now.mono);
        }
        self.held.close_batch(self.stream.end(), self.lossless.covers(now.mono), now.mono, out);
        if self.role.is_replicating() {
            self.disconnect_held("this node is no longer the primary", out);
            return self.held.end(&mut self.sessions, out);
        }
        // A pause may be for a failover, whose candidate waits for this node to give up its lease.
        if !self.held.is_waiting() && !self.pause.stops_stream() {
            return;
        }
        self.lossless.read_acknowledgements(self.replica_links.replicas());
        self.lossless.commit(&self.situation(now), now.mono);
        if let Some(tenure) = self.lossless.tenure().filter(|_| self.lossless.is_serving()) {
            let may_write = tenure.may_write(self.min_replicas());
            self.held.release(tenure.committed(), may_write, out);
        }
        self.held.update(&mut self.sessions, now.mono, out);
        self.clustering.iter_mut().for_each(|clustering| clustering.release_messages(out));
    }

    /// Disconnects the clients whose replies have been held for `repl-timeout`. Called from cron.
    pub(crate) fn time_out_held_replies(&mut self, now: Now, out: &mut Out) {
        if self.held.wait(now.mono) > Span::secs(self.config.repl_timeout) {
            self.disconnect_held("their writes were not committed within repl-timeout", out);
        }
    }

    pub(crate) fn disconnect_held(&mut self, why: &str, out: &mut Out) {
        self.clustering.iter_mut().for_each(ClusterState::discard_held_messages);
        let count = self.held.is_waiting().then(|| self.held.disconnect(&mut self.sessions, out));
        if let Some(count) = count.filter(|count| *count > 0) {
            let text = format_args!("Disconnecting {count} clients without their replies: {why}");
            out.log(Level::Warning, text);
        }
    }

    /// In lossless mode, what the steps of a slot migration wait for.
    pub(crate) fn in_sync_set(&mut self, now: Now) -> Option<InSyncSet> {
        if !self.needs_witness_lease() {
            return None;
        } else if !self.clustering.as_ref()?.awaits_commit() {
            return Some(InSyncSet { committed: None, has_replicas: false });
        }
        self.lossless.read_acknowledgements(self.replica_links.replicas());
        self.lossless.commit(&self.situation(now), now.mono);
        if self.lossless.tenure().is_some_and(Tenure::has_reserve) {
            self.lossless.tenure_mut().into_iter().for_each(Tenure::drop_reserve);
        }
        let tenure =
            self.lossless.tenure().filter(|it| self.lossless.is_serving() && !it.has_reserve());
        let has_replicas = tenure.is_some_and(|tenure| tenure.replicas_in_sync() > 0);
        Some(InSyncSet { committed: tenure.and_then(Tenure::committed), has_replicas })
    }
}

/// The node's state, for the protocol and for INFO.
impl Node {
    pub(crate) fn aof_ids(&self) -> AofIds {
        let (ids, fsynced) = (self.stream.identity(), self.files.aof().fsynced_offset());
        let previous = ids.previous.filter(|(_, end)| fsynced.is_none_or(|it| it <= *end));
        [Some(ids.id), previous.map(|(id, _)| id)]
    }

    fn situation(&self, now: Now) -> Situation {
        let link = self.primary_link.link().filter(|_| !self.role.is_copying());
        let may_take_over =
            self.config.repl.priority != 0 && !self.config.cluster.replica_no_failover;
        let is_replaced =
            self.files.is_loading() || self.primary_link.link().is_some_and(Link::is_syncing);
        // A primary without slots that has lost its files does not ask the witnesses, so it cannot
        // know that it should invite its replicas.
        let is_orphaned = self.lossless.upstream().awaits_resync()
            && self.clustering.as_ref().is_some_and(|it| it.shard_slots().is_empty());
        let is_invited = |link: &Link| (link.shard().is_copy_lost || is_orphaned) && may_take_over;
        // A replaced primary may not know yet that its slots have moved, but gets no write lease.
        let has_current_slots =
            |it: &ClusterState| !it.is_recovering() && !it.lacks_lease(now.mono);
        let aof = &self.config.aof;
        Situation {
            link: link.map(|link| (link.is_streaming(), is_invited(link))),
            is_clustered: self.clustering.is_some(),
            data: DataOffsets {
                applied: (!is_replaced).then(|| self.stream.confirmed()),
                fsynced: self.files.aof().fsynced_offset(),
                fsyncs_always: aof.on && aof.fsync == "always" && !aof.no_fsync_on_rewrite,
            },
            data_term: self.stream.term(),
            end: self.stream.end(),
            min_replicas: self.min_replicas(),
            has_held_replies: self.held.is_waiting()
                || self.clustering.as_ref().is_some_and(ClusterState::awaits_commit),
            needs_shard: self.needs_shard(),
            may_found: !self.recovery.is_undecided()
                && !self.recovery.role_check().is_on()
                && !self.recovery.expects_replicas(now.mono)
                && !self.lossless.is_founding_barred(now.mono)
                && self.clustering.as_ref().is_none_or(has_current_slots),
            is_paused: self.pause.stops_stream(),
            is_disk_stalled: self.files.aof().is_stalled(now.mono),
        }
    }

    /// Whether this primary cannot be elected, so that an in-sync replica should replace it.
    /// Restored data waits for the operator instead.
    pub(crate) fn invites_replicas(&self) -> bool {
        self.lossless.is_enrolled()
            && (!self.lossless.is_in_sync() || self.lossless.is_unable_to_stand())
            && self.lossless.protocol().electing().is_none()
            && self.recovery.startup_data() != StartupData::Restored
    }

    /// Whether the shard's last primary has restarted with a `replicaof` from before its promotion.
    /// The servers then replicate from each other, usually without a link.
    pub(crate) fn has_outdated_role(&self) -> bool {
        let has_no_primary = !self.primary_link.is_up() || self.lossless.protocol().is_vacant();
        self.clustering.is_none() && has_no_primary && self.lossless.is_named_primary()
    }

    pub(crate) fn is_monitored_by_sentinels(&self) -> bool {
        self.subscriptions.subscriber_count(Topic::Channel, HELLO_CHANNEL.as_bytes()) > 0
    }

    /// Whether all cluster nodes, or all Sentinels, accept a primary that has stood by itself.
    /// Without either, clients have a fixed address for the primary.
    pub(crate) fn has_witness_failover(&self) -> bool {
        if let Some(clustering) = &self.clustering {
            return clustering.topology().is_some_and(|it| it.has_witness_failover);
        }
        let mut sentinels = self.sentinels().peekable();
        self.is_member()
            || sentinels.peek().is_some() && sentinels.all(|it| it.modes.follows_witnesses)
    }

    /// The Sentinels' connections to the hello channel.
    pub(crate) fn sentinels(&self) -> impl Iterator<Item = &Session> {
        let subscribers = self.subscriptions.subscribers(HELLO_CHANNEL.as_bytes());
        let sessions = subscribers.filter_map(|id| self.sessions.by_id(id));
        sessions.filter(|session| session.label.name.starts_with("sentinel-"))
    }

    fn is_exiting(&self) -> bool {
        self.shutdown.is_in_progress() || self.recovery.is_closing()
    }

    /// How the other members of the shard know this node.
    pub(crate) fn identity(&self) -> Option<Identity> {
        let me = match &self.clustering {
            Some(clustering) => Some(clustering.topology()?.me()),
            None => None,
        };
        let surveyed = self.manager.local_ip().map(|ip| self.reachable_ip(ip));
        let announced = [
            Some(&self.config.repl.announce_ip),
            me.map(|_| &self.config.cluster.announce.ip),
            surveyed.as_ref(),
            me.map(|me| &me.at.ip),
        ];
        let host = announced.into_iter().flatten().find(|host| !host.is_empty()).cloned();
        let host = host.or_else(|| Some(self.reachable_ip(self.lossless.local_ip()?)))?;
        let address = Address::new(&host, self.config.announced_replication_port())?;
        let member = self.lossless.membership().map(|it| it.node.as_str());
        Identity::new(address, me.map(|me| me.id.as_str()).or(member))
    }

    /// The source address of the witness connections, unless the node does not listen on it.
    pub(super) fn reachable_ip(&self, source: IpAddr) -> String {
        let bound = self.config.bind.split_whitespace().map(|word| word.trim_start_matches('-'));
        let covers = |word: &str| {
            word.ends_with('*')
                || word.parse().is_ok_and(|ip: IpAddr| ip == source || ip.is_unspecified())
        };
        let is_remote = |word: &&str| !word.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        let other = bound.clone().find(is_remote).or(bound.clone().next());
        other
            .filter(|_| !bound.clone().any(covers))
            .map_or_else(|| source.to_string(), String::from)
    }

    /// What the INFO fields of lossless mode depend on.
    pub(crate) fn lossless_context(&self, now: machine::Instant) -> InfoContext<'_> {
        let is_foreign = |it: &replication::Replica| {
            let is_server = it.stage == ReplicaState::Online && it.handshake.port != 0;
            let has_had_time = !it.holdfast || self.lossless.has_announced_for(COPY_TIMEOUT, now);
            is_server && it.handshake.copy.is_none() && has_had_time
        };
        let has_voters = match &self.clustering {
            Some(clustering) => clustering.topology().is_some_and(|it| it.has_foreign_voters),
            None => self.is_monitored_by_sentinels(),
        };
        InfoContext {
            held: &self.held,
            is_primary: !self.role.is_replica(),
            needs_lease: self.needs_witness_lease() && !self.withholds_data(),
            is_configured: self.config.lossless.on,
            is_saved: !self.rewriting.starts_asynchronous_primary(),
            has_witness_failover: self.has_witness_failover(),
            has_foreign_replica: has_voters
                && self.replica_links.replicas().iter().any(|(_, it)| is_foreign(it)),
            is_disk_stalled: self.files.aof().is_stalled(now),
            min_replicas: self.min_replicas(),
            end: self.stream.end(),
            data_term: self.stream.term(),
            now,
        }
    }
}
