//! The failover state machine: leader election, replica selection, promotion, and reconfiguration
//! of the other replicas.
//!
//! ```text
//! wait for votes ─► select ─► promote ─► confirm ─► reconfigure replicas ─► done
//!        └────────────┴──────────┴──────────┴──► aborted
//! ```

use crate::address::Address;
use crate::backoff::Attempt;
use crate::events::{PRIMARY, Subject};
use crate::group::{Group, GroupSettings, Member, PeerState};
use crate::history::Circumstances;
use crate::link::Request;
use crate::manual_failover::ManualFailover;
use crate::pause::Pause;
use crate::periods::Periods;
use crate::sentinel::Sentinel;
use crate::server::{Reconf, Role, Server};
use core::cmp::Reverse;
use machine::{Instant, Level, Out, Span};

/// The state of a failover.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FailoverStage {
    WaitStart,
    SelectReplica,
    Promote,
    WaitPromotion,
    /// The replica is a primary; whether the old one has come back is being checked.
    Verify,
    /// From here on the failover cannot be aborted.
    Reconfigure,
    Over,
}

impl FailoverStage {
    /// The value of `failover-state` in SENTINEL MASTER.
    pub(crate) fn name(self) -> &'static str {
        match self {
            FailoverStage::WaitStart => "wait_start",
            FailoverStage::SelectReplica => "select_slave",
            FailoverStage::Promote => "send_slaveof_noone",
            FailoverStage::WaitPromotion | FailoverStage::Verify => "wait_promotion",
            FailoverStage::Reconfigure => "reconf_slaves",
            FailoverStage::Over => "update_config",
        }
    }
}

/// A failover in progress.
#[derive(Clone, Debug)]
pub(crate) struct Failover {
    pub(crate) epoch: u64,
    pub(crate) stage: FailoverStage,
    /// When the failover started, and when it entered this stage.
    pub(crate) began: Instant,
    pub(crate) since: Instant,
    /// Requested by SENTINEL FAILOVER, so no votes are needed unless it is coordinated.
    pub(crate) forced: bool,
    /// COORDINATED: it needs votes, and a primary that is up must take part.
    pub(crate) coordinated: bool,
    /// The witnesses have elected the replica without this Sentinel.
    pub(crate) is_adopted: bool,
    pub(crate) manual: ManualFailover,
    /// FAILOVER is repeated until the replica is connected, without further events.
    pub(crate) is_repeating: bool,
    pub(crate) pause: Pause,
    /// The primary was unreachable when the replica was told to take over, so it may come back.
    pub(crate) primary_unreachable: bool,
    /// The chosen replica's key in [`Group::replicas`].
    pub(crate) promoted: Option<String>,
    pub(crate) circumstances: Circumstances,
}

impl Failover {
    pub(crate) fn new(epoch: u64, circumstances: Circumstances, now: Instant) -> Self {
        Failover {
            epoch,
            stage: FailoverStage::WaitStart,
            began: now,
            since: now,
            forced: false,
            coordinated: false,
            is_adopted: false,
            manual: ManualFailover::No,
            is_repeating: false,
            pause: Pause::No,
            primary_unreachable: false,
            promoted: None,
            circumstances,
        }
    }

    /// Whether the chosen replica has become the primary.
    pub(crate) fn is_decided(&self) -> bool {
        matches!(self.stage, FailoverStage::Reconfigure | FailoverStage::Over)
    }

    pub(crate) fn enter(&mut self, stage: FailoverStage, now: Instant) {
        (self.stage, self.since) = (stage, now);
    }
}

/// Sends REPLICAOF (NO ONE for `None`), rewrites the server's configuration file and disconnects
/// its clients, so that they ask for the primary again. Returns whether the commands were sent; the
/// INFO that follows them shows the result.
pub(crate) fn send_replicaof(
    settings: &GroupSettings,
    server: &mut Server,
    target: Option<(&str, u16)>,
    out: &mut Out,
) -> bool {
    let (host, port) = match target {
        Some((host, port)) => (host, port.to_string()),
        None => ("NO", String::from("ONE")),
    };
    let client = settings.name("CLIENT");
    let steps: [&[&str]; 6] = [
        &[settings.name("MULTI")],
        &[settings.name("SLAVEOF"), host, &port],
        &[settings.name("CONFIG"), "REWRITE"],
        &[client, "KILL", "TYPE", "normal"],
        &[client, "KILL", "TYPE", "pubsub"],
        &[settings.name("EXEC")],
    ];
    let [first @ .., last] = &steps;
    first.iter().all(|words| server.link.send(words, Request::Ignored, out))
        && server.link.send(last, Request::ReplicaOf, out)
        && server.link.send(&[settings.name("INFO")], Request::Info, out)
}

/// Selects the replica to promote among the healthy ones with recent data: lowest priority value,
/// then highest replication offset, then lowest run ID.
pub(crate) fn select_replica(group: &Group, periods: &Periods, now: Instant) -> Option<String> {
    let down = group.primary.sdown.now;
    // If this Sentinel never reached the primary, take the outage's length from the replicas.
    let refreshed = group.replicas.values().filter(|server| server.refreshed.is_some());
    let replicas = refreshed.map(|server| server.info.link_down.0).filter(|down| *down != u64::MAX);
    let before =
        if group.primary.link.was_ever_connected() { 0 } else { replicas.min().unwrap_or(0) };
    // A primary that has become a replica has been out since then, long before it counts as down.
    let demoted = (group.primary.role == Role::Replica).then_some(group.primary.role_since);
    let known = down.map_or(0, |since| now.since(demoted.map_or(since, |at| at.min(since))).0);
    let cut_off = Span(known + before + group.settings.down_after.0 * 10);
    let fresh = if down.is_some() { periods.ping.0 * 5 } else { periods.info.0 * 3 };
    let is_good = |server: &Server| {
        server.sdown.now.is_none()
            && !server.link.is_down()
            && now.since(server.link.last_ok_reply) <= Span(periods.ping.0 * 5)
            && server.info.priority != 0
            && server.refreshed.is_some_and(|at| now.since(at) <= Span(fresh))
            && server
                .info
                .lossless
                .map_or(server.info.link_down <= cut_off, |lossless| lossless.is_in_sync)
    };
    // A replica that was disconnected while lossless mode was enabled knows nothing of it.
    let lossless_at = group.primary.refreshed.filter(|_| group.primary.info.lossless.is_some());
    let has_missed_lossless = |server: &Server| {
        let since_lossless = server.refreshed.zip(lossless_at).map(|(at, then)| at.since(then));
        let was_away = |since| server.info.never_synced || server.info.link_down > since;
        server.info.lossless.is_none() && since_lossless.is_some_and(was_away)
    };
    let is_good = |server: &Server| is_good(server) && !has_missed_lossless(server);
    // While the primary is up, only a connected replica qualifies.
    let is_good = |server: &Server| is_good(server) && (down.is_some() || server.info.link_up);
    // A replica that restarted with old or no data must not win over one that has more.
    let most = group.replicas.values().filter(|server| is_good(server));
    let most = most.map(|server| server.info.offset).max();
    let is_good = |server: &Server| {
        let is_doubtful = server.info.never_synced && server.info.lossless.is_none();
        is_good(server) && (!is_doubtful || Some(server.info.offset) == most)
    };
    let good = group.replicas.iter().filter(|(_, server)| is_good(server));
    let best = good.min_by_key(|(_, server)| {
        let info = &server.info;
        // A replica that reports the primary role may have diverged from the others.
        let strayed = server.role == Role::Primary;
        // A running primary's FAILOVER needs a replica of its own that responds.
        let is_silent =
            group.failover.as_ref().is_some_and(|failover| server.refreshed < Some(failover.began));
        let is_detached = is_silent || !server.replicates_from(&group.primary.address);
        // A planned failover loses no write, so it need not accept evictions for a higher offset.
        let is_small =
            down.is_none() && group.primary.info.memory.is_too_much_for(info.memory.limit);
        let last_resort = (down.is_none() && is_detached, info.diverged, strayed, is_small);
        (
            // One that the witnesses have already elected, or at least one that they can elect.
            Reverse(info.lossless.map(|lossless| lossless.is_serving)),
            last_resort,
            info.priority,
            Reverse(info.offset),
            info.run_id.is_none(),
            info.run_id.clone(),
        )
    });
    best.map(|(word, _)| word.clone())
}

impl Sentinel {
    /// Starts a failover in a new epoch. Jitter keeps concurrent candidates from retrying together.
    pub(crate) fn start_failover(
        &mut self,
        group: &mut Group,
        forced: bool,
        now: Instant,
        out: &mut Out,
    ) {
        self.settings.epoch += 1;
        let epoch = self.settings.epoch;
        self.report(Level::Warning, "+new-epoch", group, &epoch.to_string(), out);
        self.event(Level::Warning, "+try-failover", group, PRIMARY, "", out);
        group.attempt = Some(Attempt::new(group, now, self.soon(now)));
        let failover = Failover::new(epoch, Circumstances::of(group, forced), now);
        group.failover = Some(Failover { forced, ..failover });
    }

    /// Starts a failover if the primary is objectively down and the backoff has ended. Returns
    /// whether it did.
    pub(crate) fn start_failover_if_due(
        &mut self,
        group: &mut Group,
        now: Instant,
        out: &mut Out,
    ) -> bool {
        let Some(lost) = group.odown.now.filter(|_| group.failover.is_none()) else { return false };
        if now < lost.max(group.next_attempt(now, out)) + self.start_delay(group, now) {
            return false;
        }
        self.start_failover(group, false, now, out);
        true
    }

    /// The delay that lets peers with smaller IDs go first. All Sentinels see a process exit at the
    /// same moment, and simultaneous requests would split the vote.
    ///
    /// A Sentinel that sees no replica to promote lets all peers go first. It may be partitioned
    /// from the replicas, and its failed attempt would delay everyone who has voted for it.
    fn start_delay(&self, group: &Group, now: Instant) -> Span {
        let is_first = |(id, peer): &(&String, &PeerState)| {
            peer.sdown.now.is_none() && **id < self.settings.id
        };
        let unable = select_replica(group, &self.periods, now).map_or(2 * group.peers.len(), |_| 0);
        Span::millis(200 * (unable + group.peers.iter().filter(is_first).count()) as u64)
    }

    /// Advances the failover in progress.
    pub(crate) fn advance_failover(&mut self, group: &mut Group, now: Instant, out: &mut Out) {
        let Some(Failover { stage, coordinated, .. }) = group.failover else { return };
        match stage {
            FailoverStage::WaitStart => self.wait_for_votes(group, now, out),
            FailoverStage::SelectReplica => self.select(group, now, out),
            FailoverStage::Promote => self.promote(group, now, out),
            FailoverStage::WaitPromotion => {
                self.wait_for_manual_failover(group, now, out);
                self.retry_lossless_promotion(group, now, out);
                self.abort_on_timeout(group, now, out);
            }
            FailoverStage::Verify => self.verify_promotion(group, now, out),
            FailoverStage::Reconfigure => self.reconfigure(group, now, out),
            FailoverStage::Over => {}
        }
        // The clients of the proxy ports are waiting, so the next stage does not wait for a tick.
        let is_next = |failover: &Failover| {
            failover.stage != stage
                && matches!(failover.stage, FailoverStage::SelectReplica | FailoverStage::Promote)
        };
        if coordinated && group.failover.as_ref().is_some_and(is_next) {
            self.advance_failover(group, now, out);
        }
    }

    fn wait_for_votes(&mut self, group: &mut Group, now: Instant, out: &mut Out) {
        let Some(Failover { epoch, forced, coordinated, .. }) = group.failover else { return };
        let leader = self.leader(group, epoch, now, out);
        if leader.as_ref() != Some(&self.settings.id) && (!forced || coordinated) {
            let timeout = self.periods.election.min(group.settings.failover_timeout);
            let is_split = group.is_vote_split(&self.settings.id, epoch);
            let is_late = group.attempt.is_none_or(|attempt| now.since(attempt.jittered) > timeout);
            if is_late || is_split && self.has_all_votes(group, epoch) {
                self.abort_failover(group, "-failover-abort-not-elected", out);
                if let Some(attempt) = group.attempt.as_mut().filter(|_| is_split) {
                    attempt.retry_after(self.soon(now));
                }
            }
            return;
        }
        let votes = (group.votes_for(&self.settings.id, epoch), group.votes_needed());
        if let Some(failover) = group.failover.as_mut().filter(|_| !forced || coordinated) {
            failover.circumstances.votes = Some(votes);
        }
        self.event(Level::Warning, "+elected-leader", group, PRIMARY, "", out);
        if self.settings.simulated.after_election {
            return self.crash(out);
        }
        self.enter(group, FailoverStage::SelectReplica, now);
        self.event(Level::Warning, "+failover-state-select-slave", group, PRIMARY, "", out);
    }

    fn enter(&self, group: &mut Group, stage: FailoverStage, now: Instant) {
        if let Some(failover) = &mut group.failover {
            failover.enter(stage, now);
        }
    }

    fn select(&mut self, group: &mut Group, now: Instant, out: &mut Out) {
        if group.awaits_replica_info(now) {
            return;
        }
        let Some(word) = select_replica(group, &self.periods, now) else {
            if let Some(attempt) = &mut group.attempt {
                attempt.lacked_replica = true;
            }
            group.reinstate_primary(out);
            return self.abort_failover(group, "-failover-abort-no-good-slave", out);
        };
        if let Some(failover) = &mut group.failover {
            failover.promoted = Some(word.clone());
            failover.enter(FailoverStage::Promote, now);
        }
        let chosen = Member::Replica(word);
        let about = Subject::Server(&chosen);
        self.event(Level::Warning, "+selected-slave", group, about, "", out);
        self.event(Level::Notice, "+failover-state-send-slaveof-noone", group, about, "", out);
    }

    pub(crate) fn promote(&mut self, group: &mut Group, now: Instant, out: &mut Out) {
        let Some(word) = group.failover.as_ref().and_then(|f| f.promoted.clone()) else { return };
        let is_sent = if group.needs_failover_command() {
            self.send_failover_command(group, out)
        } else {
            let Some((settings, server)) =
                group.settings_and_server(&Member::Replica(word.clone()))
            else {
                return;
            };
            !server.link.is_down() && send_replicaof(settings, server, None, out)
        };
        if !is_sent {
            let is_drained =
                group.failover.as_ref().is_some_and(|f| f.manual == ManualFailover::Drained);
            // The offsets would be out of date by the time the replica is connected again.
            if is_drained {
                return self.abort_failover(group, "-failover-abort-slave-timeout", out);
            }
            return self.abort_on_timeout(group, now, out);
        }
        if let Some(failover) = &mut group.failover {
            let link = &group.primary.link;
            failover.primary_unreachable =
                link.has_exited() || link.silence(now) > group.settings.down_after;
            failover.enter(FailoverStage::WaitPromotion, now);
            if std::mem::take(&mut failover.is_repeating) {
                return;
            }
        }
        self.event(
            Level::Notice,
            "+failover-state-wait-promotion",
            group,
            Subject::Server(&Member::Replica(word)),
            "",
            out,
        );
    }

    /// Aborts if the chosen replica is not promoted within `failover-timeout`.
    fn abort_on_timeout(&mut self, group: &mut Group, now: Instant, out: &mut Out) {
        let since = group.failover.as_ref().map_or(now, |failover| failover.since);
        if now.since(since) > group.settings.failover_timeout {
            self.abort_failover(group, "-failover-abort-slave-timeout", out);
        }
    }

    pub(crate) fn abort_failover(&mut self, group: &mut Group, why: &str, out: &mut Out) {
        self.event(Level::Warning, why, group, PRIMARY, "", out);
        self.record_abort(group, why);
        group.resume_primary(out);
        if group.failover.take().is_some_and(|failover| failover.forced) {
            // An aborted manual failover does not delay the next attempt.
            group.attempt = None;
        }
    }

    /// Announces the promotion once the chosen replica reports that it is the primary.
    pub(crate) fn promoted(&mut self, group: &mut Group, now: Instant, out: &mut Out) {
        let Some(failover) = &mut group.failover else { return };
        failover.enter(FailoverStage::Reconfigure, now);
        group.config_epoch = failover.epoch;
        self.state.save();
        let chosen = Member::Replica(failover.promoted.clone().unwrap_or_default());
        self.event(Level::Warning, "+promoted-slave", group, Subject::Server(&chosen), "", out);
        self.record_failover(group);
        if self.settings.simulated.after_promotion {
            return self.crash(out);
        }
        self.event(Level::Warning, "+failover-state-reconf-slaves", group, PRIMARY, "", out);
        let (from, to) = (group.primary.address.clone(), group.address().clone());
        self.run_reconfig_script(group, "leader", &from, &to);
        group.hurry_hello();
        self.timer.wake(now);
        group.persist_promotion(out);
        self.begin_demotion(group, now, out);
    }

    /// Schedules the group's `client-reconfig-script`.
    fn run_reconfig_script(&mut self, group: &Group, role: &str, from: &Address, to: &Address) {
        let script = &group.settings.reconfig_script;
        if script.is_empty() {
            return;
        }
        let names = self.settings.announce_names;
        let host_and_port =
            |address: &Address| [address.announced_host(names).into(), address.port.to_string()];
        let mut words = [script, &group.name, role, "start"].map(String::from).to_vec();
        words.extend(host_and_port(from).into_iter().chain(host_and_port(to)));
        self.scripts.push(words);
    }

    /// Points the other replicas at the new primary, `parallel-syncs` at a time.
    fn reconfigure(&mut self, group: &mut Group, now: Instant, out: &mut Out) {
        let Some(failover) = group.failover.clone() else { return };
        let late = now.since(failover.since) > group.settings.failover_timeout;
        let busy = |server: &&Server| matches!(server.reconf, Reconf::Sent(_) | Reconf::InProgress);
        let mut free = group
            .settings
            .parallel_syncs
            .saturating_sub(group.replicas.values().filter(busy).count());
        let names = self.settings.announce_names;
        let primary = group.address().clone();
        let others = group.replicas.keys().filter(|word| Some(*word) != failover.promoted.as_ref());
        for word in others.cloned().collect::<Vec<String>>() {
            let member = Member::Replica(word);
            let Some((settings, server)) = group.settings_and_server(&member) else { continue };
            if let Reconf::Sent(at) = server.reconf
                && now.since(at) > self.periods.reconf
            {
                // Its wrong primary is detected and corrected later.
                server.reconf = Reconf::Done;
                self.event(
                    Level::Notice,
                    "-slave-reconf-sent-timeout",
                    group,
                    Subject::Server(&member),
                    "",
                    out,
                );
                continue;
            }
            let target = Some((primary.announced_host(names), primary.port));
            // Until its run ID is known, it may be the new primary under another address.
            let is_ready = !server.link.is_down() && server.is_identified();
            let waits = server.reconf == Reconf::No && is_ready;
            // The in-sync replicas have not waited either, and the others may never answer.
            let is_due = free > 0 || late || failover.is_adopted;
            if waits && is_due && send_replicaof(settings, server, target, out) {
                server.reconf = Reconf::Sent(now);
                free = free.saturating_sub(1);
                let event = if late { "+slave-reconf-sent-be" } else { "+slave-reconf-sent" };
                self.event(Level::Notice, event, group, Subject::Server(&member), "", out);
            }
        }
        self.end_failover(group, late, now, out);
    }

    /// Ends the failover once all reachable replicas are reconfigured, or on timeout.
    fn end_failover(&mut self, group: &mut Group, late: bool, now: Instant, out: &mut Out) {
        let Some(promoted) = group.promoted() else { return };
        // Ending the failover closes all links, with the commands that are queued on them.
        let is_adopted = group.failover.as_ref().is_some_and(|failover| failover.is_adopted);
        let is_unanswered = |server: &Server| is_adopted && server.link.awaits(&Request::ReplicaOf);
        let is_busy = group.is_releasing_old_primary()
            || promoted.link.awaits(&Request::Rewrite)
            || group.replicas.values().any(is_unanswered);
        let since = group.failover.as_ref().map_or(now, |failover| failover.since);
        if is_busy && now.since(since) < Span::millis(100) {
            return;
        }
        // If the new primary is down by now, it needs a failover of its own.
        let late = late || promoted.sdown.now.is_some();
        let chosen = group.failover.as_ref().and_then(|failover| failover.promoted.as_ref());
        let is_left = |(word, server): (&String, &Server)| {
            Some(word) != chosen && server.reconf != Reconf::Done && server.sdown.now.is_none()
        };
        if !late && !is_adopted && group.replicas.iter().any(is_left) {
            return;
        }
        if late {
            self.event(Level::Warning, "+failover-end-for-timeout", group, PRIMARY, "", out);
        }
        self.event(Level::Warning, "+failover-end", group, PRIMARY, "", out);
        self.enter(group, FailoverStage::Over, now);
    }

    /// Switches the group to the new primary at the end of a failover that this Sentinel led.
    pub(crate) fn switch_if_finished(&mut self, group: &mut Group, now: Instant, out: &mut Out) {
        if group.failover.as_ref().is_some_and(|failover| failover.stage == FailoverStage::Over) {
            let to = group.address().clone();
            self.switch(group, to, now, out);
        }
    }

    /// Adopts the result of another Sentinel's failover and runs the `client-reconfig-script`.
    pub(crate) fn follow_switch(
        &mut self,
        group: &mut Group,
        to: Address,
        now: Instant,
        out: &mut Out,
    ) {
        let from = group.primary.address.clone();
        self.switch(group, to, now, out);
        let to = group.primary.address.clone();
        self.run_reconfig_script(group, "observer", &from, &to);
    }

    /// Switches the group to a new primary. The old one is listed as a replica.
    fn switch(&mut self, group: &mut Group, to: Address, now: Instant, out: &mut Out) {
        let names = self.settings.announce_names;
        let old = group.primary.address.clone();
        // Other Sentinels may announce the IP address of a server whose name is known.
        let mut known = group.replicas.values().map(|server| &server.address);
        let to = known.find(|at| !to.is_hostname() && at.is_same(&to)).cloned().unwrap_or(to);
        let host_and_port =
            |address: &Address| format!("{} {}", address.announced_host(names), address.port);
        let text = format!("{} {} {}", group.name, host_and_port(&old), host_and_port(&to));
        self.report(Level::Warning, "+switch-master", group, &text, out);
        let mut replicas: Vec<Address> =
            group.replicas.values().map(|server| server.address.clone()).collect();
        replicas.push(old);
        replicas.retain(|address| !address.is_same(&to));
        // Remember which servers had keys: they may become unreachable before their next INFO.
        let filled = group.replicas.values().chain([&group.primary]);
        let filled: Vec<Address> = filled
            .filter(|server| server.info.dataset.has_keys)
            .map(|server| server.address.clone())
            .collect();
        self.forget_servers(group, out);
        group.primary = Server::new(to, Role::Primary, now);
        for address in replicas {
            if let Some(word) = group.add_replica(address, now) {
                let member = Member::Replica(word);
                self.event(Level::Notice, "+slave", group, Subject::Server(&member), "", out);
            }
        }
        for server in group.replicas.values_mut().chain([&mut group.primary]) {
            server.info.dataset.has_keys =
                filled.iter().any(|address| address.is_same(&server.address));
        }
        self.state.save();
    }

    /// Closes the links to a group's servers, and clears its replicas and failover state.
    pub(crate) fn forget_servers(&mut self, group: &mut Group, out: &mut Out) {
        group.primary.link.close(&mut self.connections, out);
        for server in group.replicas.values_mut() {
            server.link.close(&mut self.connections, out);
        }
        group.replicas.clear();
        group.failover = None;
        // The next failover need not wait.
        group.attempt = None;
        group.vote.0 = None;
        group.odown.now = None;
    }
}
