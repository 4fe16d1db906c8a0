//! The cluster cron: reconnects, pings, and checks for timeouts ten times a second.

use crate::cluster::Cluster;
use crate::detection;
use crate::members::{LinkState, Member, MemberKey, NodeAddress};
use alloc::vec::Vec;
use machine::{Level, Now, Out, Span};
use wire::bus::{HeartbeatKind, flag};

/// How many members one cron run can check in full.
const MEMBERS_PER_CRON: u64 = 20;

impl Cluster {
    /// The cluster cron; runs ten times a second.
    pub(crate) fn cron(&mut self, now: Now, out: &mut Out) {
        self.timers.iteration += 1;
        self.health.check_stall(now.mono.since(self.data.last_report), &self.config, out);
        self.tick_manual(now, out);
        self.forgotten.expire(now.mono);
        let linked = |member: &Member| {
            matches!(member.link, LinkState::Up(..)) && !member.is(flag::HANDSHAKE)
        };
        let lost = self.members.others().filter(|(_, member)| !linked(member));
        let lost: Vec<MemberKey> = lost.map(|(key, _)| key).collect();
        for key in lost {
            self.reconnect(now, key, out);
        }
        if self.timers.iteration.is_multiple_of(10) {
            self.close_unidentified_links(now, out);
            self.replace_outdated_links(now, out);
            self.ping_at_random(now, out);
            self.reports.expire(self.config.timeout(), now.mono);
            self.storage.retry_delayed = false;
        }
        // A fiftieth of a timeout more or less does not matter.
        let shortest = self.lease.shortest(self.config.timeout());
        let share = (shortest.as_millis() / 5000).clamp(1, self.round());
        for (key, turn) in self.members.keys().into_iter().zip(self.timers.iteration..) {
            if turn.is_multiple_of(share) {
                self.check_member(now, key, out);
            }
        }
        self.send_throttled(now, out);
        self.end_outlived_successions();
        self.ask_to_concede(now, out);
        let all = self.timers.iteration.is_multiple_of(self.round());
        if all {
            self.migrate_replica(now, out);
        }
        let followed = self.view.followed.as_ref().map(|followed| (followed.id, &followed.address));
        if self.replication_target().is_some_and(|(id, address)| followed != Some((id, &address))) {
            // Its address was not known before.
            self.send_replication_target(out);
        }
        self.election.wake();
        let is_away = |member: &Member| {
            (member.status.is_leaving || member.is(flag::FAIL)) && member.is_voter()
        };
        if !self.health.is_ok() || self.members.iter().any(|(_, member)| is_away(member)) {
            self.health.invalidate();
        }
        self.view.is_refresh_due |= all;
    }

    /// The number of cron runs between topology refreshes and orphan checks. These are slow with
    /// hundreds of members, and once a second is enough.
    fn round(&self) -> u64 {
        (self.members.len() as u64 / MEMBERS_PER_CRON).clamp(1, 10)
    }

    fn reconnect(&mut self, now: Now, key: MemberKey, out: &mut Out) {
        let timeout = Span::millis(self.config.node_timeout.max(1000));
        let Some(member) = self.members.get(key).filter(|member| !member.is(flag::MYSELF)) else {
            return;
        };
        if member.conn().is_none() {
            self.look_up(now, key, out);
        }
        let member = self.members.known_mut(key);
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

    fn check_member(&mut self, now: Now, key: MemberKey, out: &mut Out) {
        let (timeout, member) = (self.config.timeout(), self.members.known(key));
        if member.is(flag::MYSELF | flag::HANDSHAKE) {
            return;
        }
        if let (Some(conn), None) = (member.conn(), member.times.ping_sent) {
            if self.is_ping_due(now, key, member) {
                self.send_heartbeat(now, conn, HeartbeatKind::Ping, 0, out);
            }
            return;
        }
        if detection::has_dead_link(member, timeout, now.mono) {
            self.unlink(key, out);
        }
        let member = self.members.known(key);
        if member.is(flag::PFAIL) {
            self.mark_if_majority(now, key, out);
        } else if detection::has_timed_out(member, timeout, now.mono) {
            self.suspect(now, key, out);
        }
    }

    fn is_ping_due(&self, now: Now, key: MemberKey, member: &Member) -> bool {
        let (timeout, is_primary) = (self.config.timeout(), self.members.me().is_primary());
        let grants = is_primary && member.is_voter();
        now.mono.since(member.times.pong).0 > timeout.0 / if grants { 4 } else { 2 }
            // A replica may be a voter before long.
            || is_primary && !self.lease.has_acknowledged(key)
            // A reconnected node may have recovered.
            || member.is(flag::FAIL)
            // Gossip refreshes a voter's PONG time, but renews no lease.
            || grants && self.lease.needs_grant(key, timeout, now.mono)
    }
}
