//! SENTINEL and its subcommands.

use crate::clients::RequestContext;
use crate::events::PRIMARY;
use crate::failover::select_replica;
use crate::group::{Group, Member};
use crate::instance_fields::show_periods;
use crate::scripts::State;
use crate::sentinel::Sentinel;
use crate::settings::Simulated;
use crate::vote::EPOCH_LIMIT;
use machine::{Instant, Level, Out};
use session::Session;
use wire::command::CommandId;
use wire::glob;
use wire::number::{parse_i64, parse_u64};
use wire::reply::Reply;

const NO_GROUP: &str = "ERR No such master with that name";

fn word(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// The Redis subcommand for one of Valkey's names.
fn without_alias(id: CommandId) -> CommandId {
    match id {
        CommandId::SentinelGetPrimaryAddrByName => CommandId::SentinelGetMasterAddrByName,
        CommandId::SentinelIsPrimaryDownByAddr => CommandId::SentinelIsMasterDownByAddr,
        CommandId::SentinelPrimaries => CommandId::SentinelMasters,
        CommandId::SentinelPrimary => CommandId::SentinelMaster,
        id => id,
    }
}

impl Sentinel {
    /// Runs a SENTINEL subcommand.
    pub(crate) fn sentinel(
        &mut self,
        id: CommandId,
        args: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        let mut reply = Reply::new(cx.buffer, session.protocol);
        let (now, out) = (cx.now.mono, &mut *cx.out);
        let words = args.get(2..).unwrap_or_default();
        let id = without_alias(id);
        match id {
            CommandId::SentinelMyid => reply.bulk(self.settings.id.as_bytes()),
            CommandId::SentinelMasters => {
                reply.array(self.groups.len());
                for group in self.groups.values() {
                    self.write_server(group, &Member::Primary, now, &mut reply);
                }
            }
            CommandId::SentinelInfoCache => self.info_cache(words, now, &mut reply),
            CommandId::SentinelPendingScripts => self.pending_scripts(now, &mut reply),
            CommandId::SentinelIsMasterDownByAddr => {
                self.is_down_by_address(words, now, &mut reply, out);
            }
            CommandId::SentinelReset => {
                let names: Vec<String> = self.groups.keys().cloned().collect();
                let mut reset = 0;
                for name in names.iter().filter(|name| glob::matches(words[0], name.as_bytes())) {
                    self.with_group(name, |sentinel, group| sentinel.reset(group, now, out));
                    reset += 1;
                }
                reply.integer(reset);
            }
            CommandId::SentinelGetMasterAddrByName => match self.groups.get(&word(words[0])) {
                Some(group) => {
                    let address = group.address();
                    reply.array(2);
                    reply.bulk(address.announced_host(self.settings.announce_names).as_bytes());
                    reply.bulk(address.port.to_string().as_bytes());
                }
                None => reply.null_array(),
            },
            CommandId::SentinelMonitor => self.monitor(words, session, cx),
            CommandId::SentinelFlushconfig => {
                self.state.save();
                reply.ok();
            }
            CommandId::SentinelConfig => self.config(words, &mut reply, out),
            CommandId::SentinelSimulateFailure => self.simulate(words, &mut reply, out),
            CommandId::SentinelDebug if words.is_empty() => {
                show_periods(&mut self.periods, &mut reply);
            }
            CommandId::SentinelDebug => match self.periods.change(words) {
                Ok(()) => reply.ok(),
                Err(text) => reply.error(&text),
            },
            CommandId::SentinelSet => self.set(words, session, cx),
            _ => self.group_subcommand(id, words, now, &mut reply, out),
        }
    }

    /// Runs a subcommand whose first argument is a group name.
    fn group_subcommand(
        &mut self,
        id: CommandId,
        words: &[&[u8]],
        now: Instant,
        reply: &mut Reply<'_>,
        out: &mut Out,
    ) {
        let name = words.first().map(|name| word(name)).unwrap_or_default();
        let Some(group) = self.groups.get(&name) else {
            let text = match id {
                CommandId::SentinelCkquorum
                | CommandId::SentinelFailover
                | CommandId::SentinelMaster
                | CommandId::SentinelRemove
                | CommandId::SentinelReplicas
                | CommandId::SentinelSentinels
                | CommandId::SentinelSlaves => NO_GROUP,
                _ => "ERR This command is not available: a Sentinel holds no data",
            };
            return reply.error(text);
        };
        match id {
            CommandId::SentinelMaster => self.write_server(group, &Member::Primary, now, reply),
            CommandId::SentinelReplicas | CommandId::SentinelSlaves => {
                let shown = group.replicas.iter().filter(|(_, server)| server.info.announced);
                let shown: Vec<&String> = shown.map(|(word, _)| word).collect();
                reply.array(shown.len());
                for word in shown {
                    self.write_server(group, &Member::Replica(word.clone()), now, reply);
                }
            }
            CommandId::SentinelSentinels => {
                reply.array(group.peers.len());
                for (id, peer) in &group.peers {
                    self.write_peer(id, peer, group, now, reply);
                }
            }
            CommandId::SentinelCkquorum => check_quorum(group, reply),
            CommandId::SentinelRemove => {
                self.remove(&name, out);
                reply.ok();
            }
            _ => self.fail_over(&name, &words[1..], now, reply, out),
        }
    }

    fn fail_over(
        &mut self,
        name: &str,
        options: &[&[u8]],
        now: Instant,
        reply: &mut Reply<'_>,
        out: &mut Out,
    ) {
        let coordinated = match options {
            [] => false,
            [option] if option.eq_ignore_ascii_case(b"coordinated") => true,
            [_] => return reply.error("ERR Unknown failover option specified"),
            _ => {
                return reply
                    .error("ERR wrong number of arguments for 'sentinel|failover' command");
            }
        };
        self.with_group(name, |sentinel, group| {
            if coordinated && !group.primary.text.contains("master_failover_state:") {
                return reply.error("NOGOODPRIMARY Primary does not support FAILOVER command");
            }
            if group.failover.is_some() {
                return reply.error("INPROG Failover already in progress");
            }
            if select_replica(group, &sentinel.periods, now).is_none() {
                return reply.error("NOGOODSLAVE No suitable replica to promote");
            }
            let text = format_args!("Executing user requested FAILOVER of '{name}'");
            out.log(Level::Warning, text);
            sentinel.start_failover(group, true, now, out);
            if let Some(failover) = &mut group.failover {
                failover.coordinated = coordinated;
            }
            reply.ok();
        });
    }

    fn remove(&mut self, name: &str, out: &mut Out) {
        let Some(mut group) = self.groups.remove(name) else { return };
        self.event(Level::Warning, "-monitor", &group, PRIMARY, "", out);
        self.leave(&mut group, out);
        self.state.save();
    }

    /// Disconnects from a group's servers, and from peers that share no other group.
    fn leave(&mut self, group: &mut Group, out: &mut Out) {
        self.forget_servers(group, out);
        let peer_ids: Vec<String> = std::mem::take(&mut group.peers).into_keys().collect();
        self.drop_unused_peers(&peer_ids, group, out);
    }

    fn reset(&mut self, group: &mut Group, now: Instant, out: &mut Out) {
        self.leave(group, out);
        group.id = None;
        let address = group.primary.address.clone();
        group.primary = crate::server::Server::new(address, crate::server::Role::Primary, now);
        self.event(Level::Warning, "+reset-master", group, PRIMARY, "", out);
        self.state.save();
    }

    /// SENTINEL IS-MASTER-DOWN-BY-ADDR: replies whether the primary is subjectively down, and votes
    /// if the request names a candidate.
    fn is_down_by_address(
        &mut self,
        words: &[&[u8]],
        now: Instant,
        reply: &mut Reply<'_>,
        out: &mut Out,
    ) {
        let [host, port, epoch, candidate] = words else { return };
        let epoch = parse_u64(epoch).filter(|epoch| *epoch < EPOCH_LIMIT);
        let (Some(port), Some(epoch)) = (parse_i64(port), epoch) else {
            return reply.error("ERR value is not an integer or out of range");
        };
        let (host, candidate) = (word(host), word(candidate));
        if self.settings.resolve_names {
            // The other Sentinel repeats its question, and the name is known by then.
            self.connections.names.refresh(&host, now, out);
        }
        let names = &self.connections.names;
        let is_it = |group: &&Group| {
            u16::try_from(port)
                .is_ok_and(|port| names.refers_to(&host, port, &group.primary.address))
        };
        let group = self.groups.values().find(is_it);
        let is_down = group.is_some_and(|group| group.primary.sdown.now.is_some());
        let is_down = is_down && !self.timer.is_tilted();
        let name = group.filter(|_| candidate != "*").map(|group| group.name.clone());
        let vote = name.and_then(|name| {
            self.with_group(&name, |sentinel, group| {
                sentinel.vote(group, epoch, &candidate, now, out)
            })
        });
        let (leader, epoch) = vote.unwrap_or((None, 0));
        reply.array(3);
        reply.integer(i64::from(is_down));
        reply.bulk(leader.as_deref().unwrap_or("*").as_bytes());
        reply.integer(epoch as i64);
    }

    fn info_cache(&self, words: &[&[u8]], now: Instant, reply: &mut Reply<'_>) {
        let groups: Vec<&Group> = match words {
            [] => self.groups.values().collect(),
            names => names.iter().filter_map(|name| self.groups.get(&word(name))).collect(),
        };
        reply.array(groups.len() * 2);
        for group in groups {
            let members = group.members();
            reply.bulk(group.name.as_bytes());
            reply.array(members.len());
            for server in members.iter().filter_map(|member| group.server(member)) {
                reply.array(2);
                reply.integer(server.refreshed.map_or(0, |at| now.since(at).as_millis() as i64));
                match server.refreshed {
                    Some(_) => reply.bulk(server.text.as_bytes()),
                    None => reply.null(),
                }
            }
        }
    }

    fn pending_scripts(&self, now: Instant, reply: &mut Reply<'_>) {
        reply.array(self.scripts.0.len());
        for script in &self.scripts.0 {
            let (flags, pid, time, span) = match script.state {
                State::Running { pid, since, .. } => ("running", pid, "run-time", now.since(since)),
                State::Scheduled(at) => ("scheduled", 0, "run-delay", at.unwrap_or(now).since(now)),
            };
            reply.map(5);
            reply.bulk(b"argv");
            reply.array(script.words.len());
            script.words.iter().for_each(|word| reply.bulk(word.as_bytes()));
            let fields = [
                ("flags", String::from(flags)),
                ("pid", pid.to_string()),
                (time, span.as_millis().to_string()),
                ("retry-num", script.tries.to_string()),
            ];
            for (name, value) in fields {
                reply.bulk(name.as_bytes());
                reply.bulk(value.as_bytes());
            }
        }
    }

    fn simulate(&mut self, words: &[&[u8]], reply: &mut Reply<'_>, out: &mut Out) {
        self.settings.simulated = Simulated::default();
        for option in words {
            let after = match option.to_ascii_lowercase().as_slice() {
                b"crash-after-election" => {
                    self.settings.simulated.after_election = true;
                    "being successfully elected as failover leader"
                }
                b"crash-after-promotion" => {
                    self.settings.simulated.after_promotion = true;
                    "promoting the selected replica to master"
                }
                b"help" => {
                    reply.array(2);
                    reply.bulk(b"crash-after-election");
                    return reply.bulk(b"crash-after-promotion");
                }
                _ => return reply.error("ERR Unknown failure simulation specified"),
            };
            let text = format_args!("Failure simulation: this Sentinel will crash after {after}");
            out.log(Level::Warning, text);
        }
        reply.ok();
    }
}

/// SENTINEL CKQUORUM: whether enough Sentinels are up for the quorum and for a majority.
fn check_quorum(group: &Group, reply: &mut Reply<'_>) {
    match quorum_verdict(group) {
        Ok(text) => reply.simple(&text),
        Err(text) => reply.error(&text),
    }
}

/// The reply of SENTINEL CKQUORUM.
pub(crate) fn quorum_verdict(group: &Group) -> Result<String, String> {
    let usable = 1 + group.peers.values().filter(|peer| peer.sdown.now.is_none()).count();
    let mut missing = Vec::new();
    if usable < group.quorum {
        missing
            .push("Not enough available Sentinels to reach the specified quorum for this master");
    }
    if usable < group.voters() / 2 + 1 {
        missing
            .push("Not enough available Sentinels to reach the majority and authorize a failover");
    }
    if !missing.is_empty() {
        return Err(format!("NOQUORUM {usable} usable Sentinels. {}", missing.join(". ")));
    }
    Ok(format!("OK {usable} usable Sentinels. Quorum and failover authorization can be reached"))
}
