//! Handling of replies from servers and peers, and correction of servers with a wrong role or
//! primary.

use crate::events::Subject;
use crate::failover::{FailoverStage, send_replicaof};
use crate::group::{Group, GroupSettings, Member};
use crate::link::Request;
use crate::sentinel::Sentinel;
use crate::server::{Busy, Role, Server};
use crate::server_info;
use machine::{Instant, Level, Out, Span};
use wire::value::Value;

/// Whether a PING reply counts as healthy.
fn is_healthy_reply(reply: &[u8]) -> bool {
    [&b"PONG"[..], b"LOADING", b"MASTERDOWN"].iter().any(|word| reply.starts_with(word))
}

/// The command, SCRIPT or FUNCTION, whose KILL ends this BUSY state.
fn kill_command(reply: &[u8]) -> &'static str {
    if String::from_utf8_lossy(reply).contains("FUNCTION KILL") { "FUNCTION" } else { "SCRIPT" }
}

/// Handles a server's reply to PING.
fn handle_pong(
    settings: &GroupSettings,
    server: &mut Server,
    is_primary: bool,
    text: &[u8],
    now: Instant,
    out: &mut Out,
) {
    let is_busy = text.starts_with(b"BUSY");
    // A primary lives while it runs a script. A replica is down, so that it is neither
    // promoted nor read from.
    server.link.record_pong(is_healthy_reply(text) || is_busy && is_primary, now);
    if text.starts_with(b"PONG") {
        server.rebooted = None;
    }
    server.busy = match server.busy {
        _ if !is_busy => Busy::No,
        Busy::No => Busy::Since(now),
        Busy::Since(since) if now.since(since) > settings.down_after => {
            server.link.send(&[settings.name(kill_command(text)), "KILL"], Request::Ignored, out);
            Busy::KillSent
        }
        busy => busy,
    };
}

impl Sentinel {
    /// Handles a reply from a monitored server.
    pub(crate) fn handle_server_reply(
        &mut self,
        group: &mut Group,
        member: &Member,
        reply: &Value,
        now: Instant,
        out: &mut Out,
    ) {
        let Some((settings, server)) = group.settings_and_server(member) else { return };
        match (server.link.pop_request(), reply) {
            (Some(Request::Ping), Value::Simple(text) | Value::Error(text)) => {
                handle_pong(settings, server, *member == Member::Primary, text, now, out);
            }
            (Some(Request::Info), Value::Bulk(text) | Value::Verbatim { text, .. }) => {
                let text = String::from_utf8_lossy(text).into_owned();
                self.process_info(group, member, text, now, out);
            }
            (Some(Request::Hello(_)), reply) if !matches!(reply, Value::Error(_)) => {
                server.hello_published = Some(now);
            }
            (Some(Request::Auth), Value::Error(why)) => {
                let (address, why) = (server.address.host_port(true), String::from_utf8_lossy(why));
                let text = format_args!(
                    "{address} rejected the password of 'sentinel auth-pass {}': {why}",
                    group.name
                );
                out.log(Level::Warning, text);
            }
            (Some(Request::ReplicaOf), Value::Array(replies)) => {
                let has_no_file = |reply: &Value| {
                    let text = b"ERR The server is running without a config file";
                    matches!(reply, Value::Error(why) if why.starts_with(text))
                };
                if replies.iter().any(has_no_file) {
                    let text = format_args!(
                        "{} has no configuration file to save its role in: a restart restores its \
                         old role, which can lose data. Start it with a configuration file",
                        server.address.host_port(true)
                    );
                    out.log(Level::Warning, text);
                }
            }
            (Some(Request::Expectation), Value::Error(why)) if why.starts_with(b"WRONGGROUP") => {
                group.on_foreign_server(member, out);
            }
            (Some(Request::Pause), Value::Simple(_)) => group.pause_confirmed(member, now),
            (Some(Request::Failover), reply) => self.handle_failover_reply(group, reply, now, out),
            _ => {}
        }
    }

    /// Processes a server's INFO reply.
    fn process_info(
        &mut self,
        group: &mut Group,
        member: &Member,
        text: String,
        now: Instant,
        out: &mut Out,
    ) {
        let mut report = server_info::read(&text);
        if *member != Member::Primary && group.is_emptied(&report) {
            // Never promote it: all other servers would have to discard their data.
            report.link_down = Span(u64::MAX);
        }
        let minds_reboot = group.settings.reboot_down_after > Span(0) && *member == Member::Primary;
        let Some((_, server)) = group.settings_and_server(member) else { return };
        let known = server.info.run_id.is_some() && report.run_id.is_some();
        let rebooted = known && server.info.run_id != report.run_id;
        if rebooted && minds_reboot {
            server.rebooted = Some(now);
        }
        let role = report.role.unwrap_or(server.role);
        let changed = role != server.role;
        if changed {
            (server.role, server.role_since) = (role, now);
            server.demoted_at_start = rebooted && role == Role::Replica;
        }
        let upstream =
            |info: &server_info::ServerInfo| info.primary.as_ref().map(|at| at.host_port(true));
        if role == Role::Replica && (changed || upstream(&report) != upstream(&server.info)) {
            server.follows_since = now;
        }
        (server.info, server.text, server.refreshed) = (report, text, Some(now));
        self.look_up_reported(server, now, out);
        self.locate_upstreams(group);
        self.merge_duplicates(group, out);
        if group.server(member).is_none() {
            return;
        }
        let about = Subject::Server(member);
        if rebooted {
            self.event(Level::Notice, "+reboot", group, about, "", out);
        }
        if *member == Member::Primary {
            self.discover_replicas(group, now, out);
        }
        if changed {
            let role_matches = (role == Role::Primary) == (*member == Member::Primary);
            let event = if role_matches { "+role-change" } else { "-role-change" };
            let more = format!(" new reported role is {}", role.word());
            self.event(Level::Verbose, event, group, about, &more, out);
        }
        group.note_shard(member);
        self.share_group_id(group, member, out);
        // TILT mode doubts this Sentinel's timeouts, on which the witnesses do not depend.
        if matches!(member, Member::Replica(key) if self.adopt_elected(group, key, now, out))
            || self.timer.is_tilted()
        {
            return;
        }
        self.continue_demotion(group, member, now, out);
        if let Member::Replica(word) = member {
            match role {
                Role::Primary => self.correct_primary(group, word, now, out),
                Role::Replica => self.correct_replica(group, word, now, out),
            }
        }
    }

    /// Handles a replica that reports the primary role: this Sentinel has promoted it, or it is a
    /// former primary that has come back.
    fn correct_primary(&mut self, group: &mut Group, word: &str, now: Instant, out: &mut Out) {
        let failover = group.failover.as_ref();
        let is_promoted = failover.is_some_and(|f| f.promoted.as_deref() == Some(word));
        if is_promoted {
            if failover.is_some_and(|failover| failover.stage == FailoverStage::WaitPromotion) {
                self.replica_took_over(group, now, out);
            }
            return;
        }
        // Another Sentinel may have promoted it and not announced that yet.
        let since = group.replicas.get(word).map_or(now, |server| server.role_since);
        let is_known = group.config_epoch == self.settings.epoch && group.all_hellos_since(since);
        let wait = if is_known { Span(0) } else { Span(self.periods.publish.0 * 4) };
        self.correct(group, word, (since, wait), "+convert-to-slave", (now, out));
    }

    /// Checks the primary that a replica reports, and tracks its reconfiguration.
    fn correct_replica(&mut self, group: &mut Group, word: &str, now: Instant, out: &mut Out) {
        let Some(server) = group.replicas.get(word) else { return };
        if !server.replicates_from(&group.primary.address) {
            let (since, wait) = (server.follows_since, group.settings.failover_timeout);
            self.correct(group, word, (since, wait), "+fix-slave-config", (now, out));
        }
        let to = group.address().clone();
        let member = Member::Replica(word.into());
        loop {
            let Some((_, server)) = group.settings_and_server(&member) else { return };
            let follows = server.replicates_from(&to);
            let Some(event) = server.advance_reconf(follows) else { return };
            self.event(Level::Notice, event, group, Subject::Server(&member), "", out);
        }
    }

    /// Points a server at the primary, if the primary is healthy and the server has been up and
    /// misconfigured for `wait`.
    fn correct(
        &mut self,
        group: &mut Group,
        word: &str,
        (since, wait): (Instant, Span),
        event: &str,
        (now, out): (Instant, &mut Out),
    ) {
        let is_sane = group.is_sane(self.periods.info, now);
        if group.replicas.get(word).is_some_and(|server| server.is_same_process(&group.primary)) {
            return;
        }
        let primary = group.primary.address.clone();
        let names = self.settings.announce_names;
        let member = Member::Replica(word.into());
        let Some((settings, server)) = group.settings_and_server(&member) else { return };
        // It may reject the command at first, so retry every second.
        let again = server.corrected.is_none_or(|at| now.since(at) >= Span::secs(1));
        let is_due = is_sane && server.sdown.is_past(wait, now) && now.since(since) > wait && again;
        if is_due
            && send_replicaof(
                settings,
                server,
                Some((primary.announced_host(names), primary.port)),
                out,
            )
        {
            server.corrected = Some(now);
            self.event(Level::Notice, event, group, Subject::Server(&member), "", out);
        }
    }

    /// Handles a reply from a peer Sentinel.
    pub(crate) fn handle_peer_reply(
        &mut self,
        id: &str,
        reply: &Value,
        now: Instant,
        out: &mut Out,
    ) {
        let Some(peer) = self.peers.get_mut(id) else { return };
        match (peer.link.pop_request(), reply) {
            (Some(Request::Ping), Value::Simple(text) | Value::Error(text)) => {
                peer.link.record_pong(is_healthy_reply(text), now);
            }
            (Some(Request::Hello(name)), reply) if !matches!(reply, Value::Error(_)) => {
                let group = self.groups.get_mut(&name);
                if let Some(fellow) = group.and_then(|group| group.peers.get_mut(id)) {
                    fellow.hello_sent = Some(now);
                }
            }
            (Some(Request::Down(name)), Value::Array(parts)) => {
                let [Value::Integer(down), Value::Bulk(leader), Value::Integer(epoch)] = &parts[..]
                else {
                    return;
                };
                let group = self.groups.get_mut(&name);
                let Some(fellow) = group.and_then(|group| group.peers.get_mut(id)) else {
                    return;
                };
                (fellow.answered, fellow.primary_down) = (now, *down == 1);
                if leader != b"*" {
                    let leader = String::from_utf8_lossy(leader).into_owned();
                    let vote = Some((leader, *epoch as u64));
                    if fellow.vote != vote
                        && let Some((leader, epoch)) = &vote
                    {
                        out.log(Level::Warning, format_args!("{id} voted for {leader} {epoch}"));
                    }
                    fellow.vote = vote;
                }
            }
            _ => {}
        }
    }
}
