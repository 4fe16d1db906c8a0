//! The replies of SENTINEL MASTER, REPLICAS, SENTINELS and DEBUG.

use crate::group::{Group, Member, PeerState};
use crate::link::Link;
use crate::periods::Periods;
use crate::sentinel::{Peer, Sentinel};
use crate::server::{Busy, Reconf, Role, Server};
use machine::{Instant, Span};
use wire::reply::Reply;

/// Names and their values.
struct Fields(Vec<(&'static str, String)>);

impl Fields {
    fn add(&mut self, name: &'static str, value: impl ToString) {
        self.0.push((name, value.to_string()));
    }

    fn since(&mut self, name: &'static str, at: Instant, now: Instant) {
        self.add(name, now.since(at).as_millis());
    }

    fn write(self, reply: &mut Reply<'_>) {
        reply.map(self.0.len());
        for (name, value) in self.0 {
            reply.bulk(name.as_bytes());
            reply.bulk(value.as_bytes());
        }
    }

    fn link(&mut self, link: &Link, now: Instant) {
        self.add("last-ping-sent", link.unanswered.map_or(0, |at| now.since(at).as_millis()));
        self.since("last-ok-ping-reply", link.last_ok_reply, now);
        self.since("last-ping-reply", link.last_reply, now);
    }
}

/// Joins the flags that are set with commas.
fn flags(all: &[(bool, &str)]) -> String {
    let set: Vec<&str> = all.iter().filter(|(is, _)| *is).map(|(_, word)| *word).collect();
    set.join(",")
}

impl Sentinel {
    /// Writes the fields of a primary or replica.
    pub(crate) fn write_server(
        &self,
        group: &Group,
        member: &Member,
        now: Instant,
        reply: &mut Reply<'_>,
    ) {
        let Some(server) = group.server(member) else { return reply.null() };
        let is_primary = *member == Member::Primary;
        let names = self.settings.announce_names;
        let mut fields = Fields(Vec::new());
        match member {
            Member::Primary => fields.add("name", &group.name),
            Member::Replica(_) => fields.add("name", server.address.host_port(names)),
        }
        fields.add("ip", server.address.announced_host(names));
        fields.add("port", server.address.port);
        fields.add("runid", server.info.run_id.as_deref().unwrap_or_default());
        fields.add("flags", self.flags_of(group, member, server));
        fields.add("link-pending-commands", server.link.pending());
        fields.add("link-refcount", 1);
        if let Some(failover) = group.failover.as_ref().filter(|_| is_primary) {
            fields.add("failover-state", failover.stage.name());
        }
        fields.link(&server.link, now);
        if let Some(since) = server.sdown.now {
            fields.since("s-down-time", since, now);
        }
        if let Some(since) = group.odown.now.filter(|_| is_primary) {
            fields.since("o-down-time", since, now);
        }
        fields.add("down-after-milliseconds", group.settings.down_after.as_millis());
        let refreshed = server.refreshed.map_or(0, |at| now.since(at).as_millis());
        fields.add("info-refresh", refreshed);
        fields.add("role-reported", server.role.word());
        fields.since("role-reported-time", server.role_since, now);
        if is_primary {
            of_primary(group, &mut fields)
        } else {
            of_replica(server, &mut fields)
        }
        fields.write(reply);
    }

    fn flags_of(&self, group: &Group, member: &Member, server: &Server) -> String {
        let is_primary = *member == Member::Primary;
        let failover = group.failover.as_ref();
        let chosen = failover.and_then(|failover| failover.promoted.as_ref());
        let promoted = matches!(member, Member::Replica(word) if Some(word) == chosen);
        flags(&[
            (server.sdown.now.is_some(), "s_down"),
            (is_primary && group.odown.now.is_some(), "o_down"),
            (is_primary, Role::Primary.word()),
            (!is_primary, Role::Replica.word()),
            (server.link.is_down(), "disconnected"),
            (is_primary && failover.is_some(), "failover_in_progress"),
            (promoted, "promoted"),
            (matches!(server.reconf, Reconf::Sent(_)), "reconf_sent"),
            (server.reconf == Reconf::InProgress, "reconf_inprog"),
            (server.reconf == Reconf::Done, "reconf_done"),
            (is_primary && failover.is_some_and(|failover| failover.forced), "force_failover"),
            (server.busy == Busy::KillSent, "script_kill_sent"),
        ])
    }

    /// Writes the fields of a peer Sentinel.
    pub(crate) fn write_peer(
        &self,
        id: &str,
        peer: &PeerState,
        group: &Group,
        now: Instant,
        reply: &mut Reply<'_>,
    ) {
        let Some(Peer { address, link }) = self.peers.get(id) else { return reply.null() };
        let sharing = self.groups.values().filter(|group| group.peers.contains_key(id)).count();
        let mut fields = Fields(Vec::new());
        fields.add("name", id);
        fields.add("ip", address.announced_host(self.settings.announce_names));
        fields.add("port", address.port);
        fields.add("runid", id);
        let flags = [
            (peer.sdown.now.is_some(), "s_down"),
            (true, "sentinel"),
            (link.is_down(), "disconnected"),
            (peer.primary_down, "master_down"),
        ];
        fields.add("flags", self::flags(&flags));
        fields.add("link-pending-commands", link.pending());
        fields.add("link-refcount", sharing);
        fields.link(link, now);
        if let Some(since) = peer.sdown.now {
            fields.since("s-down-time", since, now);
        }
        fields.add("down-after-milliseconds", group.settings.down_after.as_millis());
        fields.since("last-hello-message", peer.hello_received, now);
        let (leader, epoch) = peer.vote.clone().unwrap_or_else(|| ("?".into(), 0));
        fields.add("voted-leader", leader);
        fields.add("voted-leader-epoch", epoch);
        fields.write(reply);
    }
}

fn of_primary(group: &Group, fields: &mut Fields) {
    fields.add("config-epoch", group.config_epoch);
    fields.add("num-slaves", group.replicas.len());
    fields.add("num-other-sentinels", group.peers.len());
    fields.add("quorum", group.quorum);
    fields.add("failover-timeout", group.settings.failover_timeout.as_millis());
    fields.add("parallel-syncs", group.settings.parallel_syncs);
    for (name, script) in [
        ("notification-script", &group.settings.notification_script),
        ("client-reconfig-script", &group.settings.reconfig_script),
    ] {
        if !script.is_empty() {
            fields.add(name, script);
        }
    }
}

fn of_replica(server: &Server, fields: &mut Fields) {
    let info = &server.info;
    let (host, port) = info.primary.as_ref().map_or(("?", 0), |at| (at.host.as_str(), at.port));
    fields.add("master-link-down-time", info.link_down.as_millis());
    fields.add("master-link-status", if info.link_up { "ok" } else { "err" });
    fields.add("master-host", host);
    fields.add("master-port", port);
    fields.add("slave-priority", info.priority);
    fields.add("slave-repl-offset", info.offset);
    fields.add("replica-announced", u8::from(info.announced));
}

/// SENTINEL DEBUG without arguments.
pub(crate) fn show_periods(periods: &mut Periods, reply: &mut Reply<'_>) {
    let all = periods.all();
    reply.map(all.len());
    for (name, period) in all {
        let period: &Span = period;
        reply.bulk(name.to_ascii_uppercase().as_bytes());
        reply.bulk(period.as_millis().to_string().as_bytes());
    }
}
