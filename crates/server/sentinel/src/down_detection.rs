//! Periodic monitoring: PING, INFO and hello, and the SDOWN and ODOWN decisions.

use crate::events::{PRIMARY, Subject};
use crate::failover::{Failover, FailoverStage};
use crate::group::{Group, Member};
use crate::link::{ConnectParams, MAX_PENDING, Owner, Request};
use crate::sentinel::{Peer, Sentinel};
use crate::server::{Reconf, Role, Server};
use machine::{Instant, Level, Out, Span};
use wire::sentinel::HELLO_CHANNEL;

/// A hello message that is unanswered for so long is taken to be blocked by a write pause.
const HELLO_BLOCKED: Span = Span::millis(100);

impl Sentinel {
    /// Runs a group's periodic work, ten to twenty times a second.
    pub(crate) fn monitor_group(&mut self, group: &mut Group, now: Instant, out: &mut Out) {
        for member in group.members() {
            self.poll_server(group, &member, now, out);
            if !self.timer.is_tilted() {
                self.check_sdown(group, &member, now, out);
            }
        }
        self.send_peer_hellos(group, now, out);
        group.send_heartbeat(now, out);
        if self.timer.is_tilted() {
            if group.failover.as_ref().is_some_and(|failover| failover.is_adopted) {
                self.advance_failover(group, now, out);
                self.switch_if_finished(group, now, out);
            }
            return;
        }
        self.check_peer_sdown(group, now, out);
        self.forget_replaced_peer(group, out);
        self.check_odown(group, out, now);
        self.cancel_if_primary_is_back(group, out);
        group.review_backoff(&self.periods, now);
        if self.start_failover_if_due(group, now, out) {
            self.ask_peers(group, true, now, out);
        }
        self.advance_failover(group, now, out);
        self.ask_peers(group, false, now, out);
        self.switch_if_finished(group, now, out);
    }

    /// Connects to a server, and sends the INFO, PING and hello that are due.
    fn poll_server(&mut self, group: &mut Group, member: &Member, now: Instant, out: &mut Out) {
        let urgent = group.odown.now.is_some() || group.failover.is_some();
        let (name, needed_since) = (group.name.clone(), group.info_needed_since(member, now));
        // Poll fast: a server that has exited may be back at any moment, cancelling the failover.
        let is_urgent = group.is_urgent(now) || group.is_being_demoted(member, now);
        let pace = if is_urgent { Span::millis(50) } else { self.periods.ping };
        let needs_free_link = group.needs_free_link(member, now);
        let Some((settings, server)) = group.settings_and_server(member) else { return };
        let said = Request::Hello(name.clone());
        let is_blocked = now.since(server.link.hello_sent) > HELLO_BLOCKED;
        if needs_free_link && is_blocked && server.link.awaits(&said) {
            server.link.reconnect(&mut self.connections, out);
        }
        if server.link.is_down() {
            let owner = Owner::Server(name, member.clone());
            let Server { address, link, .. } = server;
            let (source, tls) = (self.server_config.source, self.server_config.connects_with_tls());
            let way = ConnectParams { owner, address, source, tls };
            return link.open(&way, pace, now, &mut self.connections, out);
        }
        if server.link.pending() >= MAX_PENDING {
            return;
        }
        let apart = *member != Member::Primary
            && (server.info.link_down > Span(0) || server.role == Role::Primary);
        // A lossless server may change its own role.
        let apart = apart || server.info.lossless.is_some();
        let info = if urgent || apart || server.info.dataset.loading {
            self.periods.info.min(Span::secs(1))
        } else {
            self.periods.info
        };
        let needed_since = needed_since.unwrap_or_default().max(server.link.since());
        let is_old = |at| now.since(at) > info || at < needed_since;
        let is_old = server.refreshed.is_none_or(is_old);
        if is_old && !server.link.awaits(&Request::Info) {
            server.link.send(&[settings.name("INFO")], Request::Info, out);
        }
        let period = self.periods.ping.min(Span(settings.down_after.0 / 16));
        server.link.ping_if_due(settings.name("PING"), period, now, out);
        let greeted =
            server.hello_published.is_some_and(|at| now.since(at) <= self.periods.publish);
        if !greeted && !needs_free_link && !server.link.awaits(&said) {
            let local = server.link.local;
            let hello = self.hello(group, local);
            if let Some((settings, server)) = group.settings_and_server(member) {
                server.link.send(&[settings.name("PUBLISH"), HELLO_CHANNEL, &hello], said, out);
                server.link.hello_sent = now;
            }
        }
    }

    /// Decides whether a server is subjectively down.
    fn check_sdown(&mut self, group: &mut Group, member: &Member, now: Instant, out: &mut Out) {
        let is_primary = *member == Member::Primary;
        let is_refused = is_primary && group.is_refused();
        let leads = is_primary || group.is_promoted(member);
        let Some((settings, server)) = group.settings_and_server(member) else { return };
        if server.address.ip.is_empty() && self.connections.names.is_pending(&server.address.host) {
            return;
        }
        let (after, reboot) = (settings.down_after, settings.reboot_down_after);
        let has_ended = leads && settings.down_when_refused && server.link.has_crashed();
        server.link.close_stale(after, &self.periods, now, &mut self.connections, out);
        let timeout =
            if server.demoted_at_start { Span(0) } else { Span(after.0 + self.periods.info.0 * 2) };
        // While it loads, a restarted primary may replicate from its own replica to recover data.
        let is_replica = server.role == Role::Replica && !server.info.dataset.loading;
        let strayed = is_replica && now.since(server.role_since) > timeout;
        let rebooted = server.rebooted.is_some_and(|since| now.since(since) > reboot);
        let is_lost = is_refused || strayed || rebooted || server.has_lost_lossless_role(now);
        let is_down = server.link.silence(now) > after || has_ended || is_primary && is_lost;
        if is_down == server.sdown.now.is_some() {
            return;
        }
        if is_down {
            server.sdown.begin(now);
        } else {
            server.sdown.now = None;
        }
        let event = if is_down { "+sdown" } else { "-sdown" };
        self.event(Level::Warning, event, group, Subject::Server(member), "", out);
    }

    /// Decides whether the primary is objectively down.
    fn check_odown(&mut self, group: &mut Group, out: &mut Out, now: Instant) {
        if group.primary.sdown.now.is_none() {
            // Replies about an earlier outage do not count for the next one.
            group.peers.values_mut().for_each(|peer| peer.primary_down = false);
        }
        let agree = 1 + group.peers.values().filter(|peer| peer.primary_down).count();
        let is_lost = group.primary.sdown.now.is_some() && agree >= group.quorum;
        if is_lost == group.odown.now.is_some() {
            return;
        }
        if is_lost {
            group.odown.begin(now);
            let more = format!(" #quorum {agree}/{}", group.quorum);
            self.event(Level::Warning, "+odown", group, PRIMARY, &more, out);
        } else {
            group.odown.now = None;
            self.event(Level::Warning, "-odown", group, PRIMARY, "", out);
        }
    }
}

/// Monitoring of peer Sentinels.
impl Sentinel {
    /// Connects to all peers and pings them.
    pub(crate) fn poll_peers(&mut self, now: Instant, out: &mut Out) {
        let after = self.groups.values().map(|group| group.settings.down_after).min();
        let after = after.unwrap_or(self.periods.default_down_after);
        for (id, Peer { address, link }) in &mut self.peers {
            if link.is_down() {
                let owner = Owner::Peer(id.clone());
                let (source, tls) =
                    (self.server_config.source, self.server_config.connects_with_tls());
                let way = ConnectParams { owner, address, source, tls };
                link.open(&way, self.periods.ping, now, &mut self.connections, out);
            } else if link.pending() < MAX_PENDING * self.groups.len() {
                link.ping_if_due("PING", self.periods.ping.min(after), now, out);
            }
            if !self.timer.is_tilted() {
                link.close_stale(after, &self.periods, now, &mut self.connections, out);
            }
        }
    }

    fn send_peer_hellos(&mut self, group: &mut Group, now: Instant, out: &mut Out) {
        let is_due = |at: Option<Instant>| at.is_none_or(|at| now.since(at) > self.periods.publish);
        let due = group.peers.iter().filter(|(_, fellow)| is_due(fellow.hello_sent));
        for id in due.map(|(id, _)| id.clone()).collect::<Vec<String>>() {
            let said = Request::Hello(group.name.clone());
            let Some(peer) = self.peers.get(&id) else { continue };
            if peer.link.is_down() || peer.link.awaits(&said) {
                continue;
            }
            let hello = self.hello(group, peer.link.local);
            if let Some(peer) = self.peers.get_mut(&id) {
                peer.link.send(&["PUBLISH", HELLO_CHANNEL, &hello], said, out);
            }
        }
    }

    fn check_peer_sdown(&mut self, group: &mut Group, now: Instant, out: &mut Out) {
        let mut changed = Vec::new();
        for (id, fellow) in &mut group.peers {
            let Some(peer) = self.peers.get(id) else { continue };
            let is_down = peer.link.silence(now) > group.settings.down_after;
            if is_down == fellow.sdown.now.is_some() {
                continue;
            }
            if is_down {
                fellow.sdown.begin(now);
            } else {
                fellow.sdown.now = None;
            }
            changed.push((id.clone(), peer.address.clone(), is_down));
        }
        for (id, address, is_down) in changed {
            let event = if is_down { "+sdown" } else { "-sdown" };
            self.event(Level::Warning, event, group, Subject::Peer(&id, &address), "", out);
        }
    }

    /// Sends IS-MASTER-DOWN-BY-ADDR to the peers, with a vote request during a failover. Polls fast
    /// at first, because peers see the outage at about the same time. `at_once` ignores the
    /// interval.
    fn ask_peers(&mut self, group: &mut Group, at_once: bool, now: Instant, out: &mut Out) {
        let names = self.settings.announce_names;
        let primary = &group.primary.address;
        let port = primary.port.to_string();
        // A vote in a later epoch would not count for this failover.
        let epoch = group.failover.as_ref().map_or(self.settings.epoch, |failover| failover.epoch);
        let epoch = epoch.to_string();
        let candidate = if group.failover.is_some() { &self.settings.id } else { "*" };
        let pace = if group.is_urgent(now) { Span::millis(50) } else { self.periods.ask };
        let command = group.settings.name("SENTINEL");
        let question = "is-master-down-by-addr";
        let words = [command, question, primary.announced_host(names), &port, &epoch, candidate];
        let is_electing = |failover: &Failover| {
            failover.coordinated && failover.stage == FailoverStage::WaitStart
        };
        let asks =
            group.primary.sdown.now.is_some() || group.failover.as_ref().is_some_and(is_electing);
        for (id, fellow) in &mut group.peers {
            let silent = now.since(fellow.answered);
            if silent > Span(self.periods.ask.0 * 5) {
                (fellow.primary_down, fellow.vote) = (false, None);
            }
            let Some(peer) = self.peers.get_mut(id) else { continue };
            let asked = Request::Down(group.name.clone());
            let is_due = silent >= pace.min(self.periods.ask) && !peer.link.awaits(&asked);
            if asks && !peer.link.is_down() && (at_once || is_due) {
                peer.link.send(&words, asked, out);
            }
        }
    }
}

impl Server {
    /// Advances a replica's reconfiguration state from its INFO. Returns the event for a change.
    pub(crate) fn advance_reconf(&mut self, follows: bool) -> Option<&'static str> {
        match self.reconf {
            Reconf::Sent(_) if follows => {
                self.reconf = Reconf::InProgress;
                Some("+slave-reconf-inprog")
            }
            Reconf::InProgress if self.info.link_up => {
                self.reconf = Reconf::Done;
                Some("+slave-reconf-done")
            }
            _ => None,
        }
    }
}
