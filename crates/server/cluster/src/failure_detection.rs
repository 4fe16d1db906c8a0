//! Failure detection and the cluster cron: PFAIL after a timeout, FAIL once a majority agrees.

use crate::cluster::Cluster;
use crate::members::{LinkState, Member, MemberKey, NodeAddress};
use alloc::vec::Vec;
use machine::{ConnId, Instant, Level, Now, Out, Span};
use wire::bus::{Body, HeartbeatKind, flag};

/// A failure report is valid for this many node timeouts.
const REPORT_VALIDITY_FACTOR: u64 = 2;
/// How many members one cron run can check in full.
const MEMBERS_PER_CRON: u64 = 20;
/// Node timeouts after which FAIL is cleared on a reachable primary that was not replaced.
const FAIL_UNDO_FACTOR: u64 = 2;

impl Cluster {
    /// The cluster cron; runs ten times a second.
    pub(crate) fn cron(&mut self, now: Now, out: &mut Out) {
        self.clock.iteration += 1;
        self.check_data_plane_stall(now, out);
        self.tick_manual(now, out);
        self.clock.forgotten.retain(|_, until| now.mono < *until);
        self.clock.readmitted.retain(|_, until| now.mono < *until);
        let linked = |member: &Member| {
            matches!(member.link, LinkState::Up(..)) && !member.is(flag::HANDSHAKE)
        };
        let lost = self.members.others().filter(|(_, member)| !linked(member));
        let lost: Vec<MemberKey> = lost.map(|(key, _)| key).collect();
        for key in lost {
            self.reconnect(now, key, out);
        }
        if self.clock.iteration.is_multiple_of(10) {
            self.close_unidentified_links(now, out);
            self.replace_outdated_links(now, out);
            self.ping_at_random(now, out);
            self.config_store.retry_delayed = false;
        }
        // A fiftieth of a timeout more or less does not matter.
        let shortest = self.grants.shortest(self.config.timeout());
        let share = (shortest.as_millis() / 5000).clamp(1, self.round());
        for (key, turn) in self.members.keys().into_iter().zip(self.clock.iteration..) {
            if turn.is_multiple_of(share) {
                self.check_member(now, key, out);
            }
        }
        self.end_outlived_successions();
        self.ask_to_concede(now, out);
        let all = self.clock.iteration.is_multiple_of(self.round());
        if all {
            self.migrate_replica(now, out);
        }
        let target = self.replication_target();
        if target.is_some() && target != self.cluster_view.followed {
            // Its address was not known before.
            self.send_replication_target(out);
        }
        self.election.due = true;
        let is_away = |member: &Member| member.failover.leaving && member.is_voter();
        self.health.dirty |= !self.health.ok || self.members.iter().any(|(_, it)| is_away(it));
        self.cluster_view.is_refresh_due |= all;
    }

    /// The number of cron runs between topology refreshes and orphan checks. These are slow with
    /// hundreds of members, and once a second is enough.
    fn round(&self) -> u64 {
        (self.members.len() as u64 / MEMBERS_PER_CRON).clamp(1, 10)
    }

    fn reconnect(&mut self, now: Now, key: MemberKey, out: &mut Out) {
        let timeout = Span::millis(self.config.node_timeout.max(1000));
        let Some(member) = self.members.get_mut(key).filter(|it| !it.is(flag::MYSELF)) else {
            return;
        };
        if member.is(flag::NO_ADDRESS) {
            // It cannot be pinged, and times out like any other node that does not answer.
            return member.await_pong(now);
        }
        if member.is(flag::HANDSHAKE) && now.mono.since(member.times.created) > timeout {
            if !matches!(member.link, LinkState::Up(..)) {
                let NodeAddress { ip, port, bus_port, .. } = member.address();
                out.log(
                    Level::Warning,
                    format_args!(
                        "Cannot reach the node at {ip}:{port} on its cluster bus, port {bus_port}: \
                         check that it listens on that port and that no firewall blocks it"
                    ),
                );
            }
            self.drop_member(key, out);
            return;
        }
        // The kernel retransmits a lost SYN with exponential backoff; reconnect sooner.
        let give_up = Span(timeout.0 / 2);
        let call = match member.link {
            LinkState::None => true,
            LinkState::Connecting(since) => now.mono.since(since) > give_up,
            LinkState::Up(..) => false,
        };
        if call {
            self.connect(now, key, out);
        }
    }

    /// Pings the member with the oldest PONG among five random ones.
    fn ping_at_random(&mut self, now: Now, out: &mut Out) {
        let keys = self.members.keys();
        let mut oldest = None;
        for _ in 0..5 {
            let key = keys[self.rng.below(keys.len() as u64) as usize];
            let Some(member) = self.members.get(key) else { continue };
            let idle = member.times.ping_sent.is_none();
            if let Some(conn) = member.conn()
                && idle
                && !member.is(flag::MYSELF | flag::HANDSHAKE)
                && oldest.is_none_or(|(pong, _)| member.times.pong < pong)
            {
                oldest = Some((member.times.pong, conn));
            }
        }
        if let Some((_, conn)) = oldest {
            self.send_heartbeat(now, conn, HeartbeatKind::Ping, 0, out);
        }
    }

    /// Pings replaced Redis or Valkey primaries. They announce their new role only when pinged, and
    /// until then the successor's lease is withheld.
    fn ask_to_concede(&mut self, now: Now, out: &mut Out) {
        if !self.grants.successors {
            return;
        }
        let waits =
            |member: &Member| member.failover.withheld_until.is_some_and(|at| now.mono < at);
        let successors = self.members.iter().filter(|(_, member)| waits(member));
        let olds = successors.filter_map(|(_, member)| member.failover.successor_of);
        let silent = |member: &&Member| member.boot.is_none() && member.times.ping_sent.is_none();
        let olds = olds.filter_map(|old| self.members.get(old)).filter(silent);
        let conns: Vec<ConnId> = olds.filter_map(Member::conn).collect();
        for conn in conns {
            self.send_heartbeat(now, conn, HeartbeatKind::Ping, 0, out);
        }
    }

    fn check_member(&mut self, now: Now, key: MemberKey, out: &mut Out) {
        let timeout = self.config.timeout();
        let leasing = self.members.me().is_primary();
        let Some(member) = self.members.get(key) else { return };
        if member.is(flag::MYSELF | flag::HANDSHAKE) {
            return;
        }
        let times = &member.times;
        let asked = times.ping_sent.map(|at| now.mono.since(at));
        let last_received = times.last_received.unwrap_or(times.created);
        let silence = now.mono.since(last_received);
        if let (LinkState::Up(_, since), Some(asked)) = (member.link, asked) {
            let half = Span(timeout.0 / 2);
            let old = now.mono.since(since) > timeout;
            if old && asked > half && (silence > half || asked > timeout) {
                // It may be the link alone that is dead.
                self.unlink(key, out);
            }
        }
        let Some(member) = self.members.get(key) else { return };
        if let (Some(conn), None) = (member.conn(), asked) {
            let voter = leasing && member.is_voter();
            let share = if voter { 4 } else { 2 };
            let quiet = now.mono.since(member.times.pong).0 > timeout.0 / share;
            // A replica may be a voter before long.
            let unheard = leasing && !self.grants.has_acknowledged(key);
            // A reconnected node may have recovered: see `mark_reachable`.
            let returned = member.is(flag::FAIL);
            // Gossip refreshes a voter's PONG time, but renews no lease.
            let renews =
                || self.grants.is_missing(key) || self.grants.is_due(key, timeout, now.mono);
            if quiet || unheard || returned || voter && renews() {
                self.send_heartbeat(now, conn, HeartbeatKind::Ping, 0, out);
            }
            return;
        }
        if member.is(flag::PFAIL) {
            self.mark_if_majority(now, key, out);
            return;
        }
        let Some(asked) = asked else { return };
        // A node that is silent for a whole node timeout was pinged in its first half at the
        // latest, so waiting longer for the PONG adds nothing.
        let half = Span(timeout.0 / 2);
        if silence > timeout && asked > half && !member.is(flag::PFAIL | flag::FAIL) {
            self.suspect(now, key, out);
        }
    }

    pub(crate) fn suspect(&mut self, now: Now, key: MemberKey, out: &mut Out) {
        let Some(member) = self.members.get_mut(key) else { return };
        let id = member.id();
        out.log(Level::Debug, format_args!("*** NODE {id} possibly failing"));
        member.suspect();
        self.health.dirty = true;
        self.cluster_view.dirty = true;
        self.mark_if_majority(now, key, out);
        // Broadcast PFAIL now instead of with the next scheduled PING.
        self.broadcast_pong(now, out);
    }

    /// Adds (`ill`) or removes the failure report of primary `from` about a member.
    pub(crate) fn update_failure_report(
        &mut self,
        now: Now,
        from: MemberKey,
        about: MemberKey,
        ill: bool,
        out: &mut Out,
    ) {
        let name = |key| self.members.get(key).map(Member::id);
        let (Some(from_id), Some(id)) = (name(from), name(about)) else { return };
        let Some(member) = self.members.get_mut(about) else { return };
        if ill {
            if member.reports.insert(from, now.mono).is_none() {
                out.log(
                    Level::Verbose,
                    format_args!("Node {from_id} reported node {id} as not reachable."),
                );
            }
            self.mark_if_majority(now, about, out);
        } else if member.reports.remove(&from).is_some() {
            out.log(
                Level::Verbose,
                format_args!("Node {from_id} reported node {id} is back online."),
            );
        }
    }

    /// Drops expired failure reports and counts the rest.
    pub(crate) fn count_reports(&mut self, now: Now, about: MemberKey) -> usize {
        let life = Span(self.config.timeout().0 * REPORT_VALIDITY_FACTOR);
        let Some(member) = self.members.get_mut(about) else { return 0 };
        member.reports.retain(|_, at| now.mono.since(*at) <= life);
        member.reports.len()
    }

    fn mark_if_majority(&mut self, now: Now, key: MemberKey, out: &mut Out) {
        let mine = usize::from(self.members.me().is_primary());
        let enough = self.count_reports(now, key) + mine >= self.quorum();
        let Some(member) = self.members.get_mut(key) else { return };
        if !member.is(flag::PFAIL) || member.is(flag::FAIL) || !enough {
            return;
        }
        if self.postpones_fail(now, key) {
            return;
        }
        let Some(member) = self.members.get(key) else { return };
        let id = member.id();
        out.log(Level::Notice, format_args!("Marking node {id} as failing (quorum reached)."));
        self.mark_failed(now, key);
        let packet = self.packet(Body::Fail(id.0));
        self.broadcast(&packet, out);
    }

    /// Flags a member as FAIL.
    pub(crate) fn mark_failed(&mut self, now: Now, key: MemberKey) {
        if let Some(member) = self.members.get_mut(key) {
            member.set(flag::PFAIL, false);
            member.set(flag::FAIL, true);
            member.times.failed = now.mono;
        }
        self.election.due = true;
    }

    /// Clears FAIL on a member that announces that it has taken over slots. The flag is older than
    /// that, and may come from nodes.conf.
    pub(crate) fn clear_fail_after_takeover(&mut self, key: MemberKey, out: &mut Out) {
        let Some(member) = self.members.get_mut(key) else { return };
        if member.is(flag::FAIL) {
            let id = member.id();
            member.set(flag::FAIL, false);
            out.log(
                Level::Notice,
                format_args!("Clear FAIL state for node {id}: it has taken slots over."),
            );
        }
    }

    /// Whether Holdfast voters alone can block an election against `primary`. They refuse to vote
    /// while they have heard from it recently, as does that primary itself.
    pub(crate) fn can_refuse(&self, primary: MemberKey) -> bool {
        let voters = self.members.iter().filter(|(_, member)| member.is_voter());
        let refusing = voters.filter(|(key, member)| *key == primary || member.boot.is_some());
        refusing.count() + self.quorum() > self.members.voters()
    }

    /// Handles a PONG from a member, which may clear PFAIL or FAIL. `leased` is the time of the
    /// PING if the member says that it holds a lease.
    ///
    /// Redis keeps FAIL on a primary with slots for a while, so that its replicas can take over. If
    /// Holdfast voters would refuse those replicas, the primary would be neither replaced nor
    /// restored, and a cluster that requires full coverage would stay down. Its own replicas may be
    /// the only nodes that reach it, so they clear FAIL only once it holds a lease from a majority.
    pub(crate) fn mark_reachable(
        &mut self,
        now: Now,
        key: MemberKey,
        leased: Option<Instant>,
        out: &mut Out,
    ) {
        let timeout = Span(self.config.timeout().0 * FAIL_UNDO_FACTOR);
        let follows = self.members.my_primary().is_some_and(|(primary, _)| primary == key);
        let failed = self.members.get(key).is_some_and(|member| member.is(flag::FAIL));
        let refused = failed && self.can_refuse(key);
        let Some(member) = self.members.get_mut(key) else { return };
        member.times.ping_sent = None;
        member.times.pong = now.mono;
        member.times.pong_wall = now.wall;
        if member.is(flag::PFAIL) {
            member.set(flag::PFAIL, false);
            return;
        }
        if !failed {
            return;
        }
        let id = member.id();
        let why = if member.is_replica() {
            "replica is reachable again."
        } else if member.slots() == 0 {
            "master without slots is reachable again."
        } else if now.mono.since(member.times.failed) > timeout {
            "is reachable again and nobody is serving its slots after some time."
        } else if refused && (!follows || leased.is_some_and(|asked| asked > member.times.failed)) {
            "is reachable again and no replica has taken over its slots."
        } else {
            return;
        };
        member.set(flag::FAIL, false);
        out.log(Level::Notice, format_args!("Clear FAIL state for node {id}: {why}"));
    }
}
