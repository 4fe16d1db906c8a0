//! Server commands: administration, replication, cluster, pub/sub and functions.

mod acl;
mod client;
mod cluster;
mod cluster_scan;
mod command_log;
mod config;
mod debug;
mod function;
mod hot_keys;
mod info;
mod latency;
mod lolwut;
mod memory;
mod migrate;
mod module;
mod persistence;
mod pubsub;
mod replication;
mod secrets;
mod slot_migration;
mod slot_stats;
mod status;
mod wait;

use crate::node::Node;
use crate::request::RequestContext;
use ::config::Extent;
use ::lossless::{is_confirmation_request, is_witness_request};
use authority::discard::Proof;
use machine::{Action, Out};
use secrets::Permissions;
use session::Session;
use store::events::Event;
use wire::command::{self, CommandId};
use wire::reply::Reply;

impl Node {
    /// Runs a server command.
    pub(crate) fn run_server_command(
        &mut self,
        id: CommandId,
        session: &mut Session,
        args: &[&[u8]],
        cx: &mut RequestContext<'_>,
    ) {
        if !secrets::shows_hashes(id) {
            return self.dispatch_server_command(id, session, args, cx);
        }
        let permissions =
            Permissions { user: session.user(), databases: self.databases_of(session) };
        if id == CommandId::DeploymentSettings
            && let Err(denial) = permissions.check_settings_action(&args[2..])
        {
            return Reply::new(cx.buffer, session.protocol).error(&denial);
        }
        let (may_read_hashes, start) = (permissions.may_read_hashes(), cx.buffer.len());
        self.dispatch_server_command(id, session, args, cx);
        if !may_read_hashes {
            secrets::mask_hashes(&mut cx.buffer[start..]);
        }
    }

    fn dispatch_server_command(
        &mut self,
        id: CommandId,
        session: &mut Session,
        args: &[&[u8]],
        cx: &mut RequestContext<'_>,
    ) {
        if self.run_for_deployment(id, args, session, cx)
            || self.run_session_command(id, session, args, cx)
        {
            return;
        }
        let now = cx.now;
        let mut reply = Reply::new(cx.buffer, session.protocol);
        let reply = &mut reply;
        match id {
            CommandId::Lolwut => lolwut::draw(&args[1..], reply),
            CommandId::Time => {
                reply.array(2);
                reply.bulk(now.wall.secs().to_string().as_bytes());
                reply.bulk((now.wall.0 % 1_000_000).to_string().as_bytes());
            }
            CommandId::Info => {
                let text = self.info(&args[1..], Some(session), now, cx.out);
                reply.verbatim(*b"txt", text.as_bytes());
            }
            CommandId::ConfigGet => {
                let databases = self.databases_of(session);
                let permissions = Permissions { user: session.user(), databases };
                let mut settings = self.settings();
                if session.modes.is_relayed {
                    // The clients of a cluster's proxy take it for a single server.
                    settings.databases = settings.cluster_databases;
                }
                config::get(&settings, &args[2..], &permissions, reply);
            }
            CommandId::ConfigResetstat => {
                self.reset_statistics(cx.out);
                reply.ok();
            }
            CommandId::ModuleList => module::list(self.has_search(), reply),
            CommandId::ModuleLoad | CommandId::ModuleLoadex => {
                reply.error("ERR Error loading the extension: Holdfast does not support modules");
            }
            CommandId::ModuleUnload => {
                reply.error("ERR Error unloading module: no such module with that name");
            }
            CommandId::Clusterscan => self.cluster_scan(session.db, args, now, reply),
            CommandId::EventlogGet => self.event_log.get(&args[2..], reply),
            CommandId::Role => self.role(reply),
            CommandId::Bgrewriteaof => self.bgrewriteaof(session, now, reply),
            CommandId::Bgsave => self.bgsave(&args[1..], session, now, cx.out, reply),
            CommandId::Save => self.save(session, now, cx.out, reply),
            CommandId::Lastsave => reply.integer(self.files.last_save() as i64),
            // A replica may still take over, or supply its data, and the keys would be back.
            CommandId::Flushall | CommandId::Flushdb if self.recovery.is_undecided() => {
                reply.error("CLUSTERDOWN The cluster is down");
            }
            CommandId::Flushall => {
                let all = 0..self.data.keyspace.databases();
                if self.flush(all, &args[1..], reply)
                    && !self.await_empty_dump(session, now, cx.out)
                {
                    reply.ok();
                }
            }
            CommandId::Flushdb => {
                if self.flush(session.db..session.db + 1, &args[1..], reply) {
                    reply.ok();
                }
            }
            // A command marked as implemented with no handler is a bug in the server.
            _ => reply.error("ERR this command is not implemented"),
        }
    }

    /// Runs a server command that needs the whole request context. Returns false for any other.
    fn run_session_command(
        &mut self,
        id: CommandId,
        session: &mut Session,
        args: &[&[u8]],
        cx: &mut RequestContext<'_>,
    ) -> bool {
        match id {
            CommandId::Shutdown => self.shutdown(&args[1..], session, cx),
            CommandId::ConfigSet => {
                self.config_set(&args[2..], session, cx);
                cx.stamp = self.config.stamp(cx.now);
            }
            CommandId::ConfigRewrite => self.config_rewrite(Extent::Set, session, cx),
            CommandId::Replconf if is_witness_request(args) => {
                self.witness_request(args, session, cx)
            }
            CommandId::Replconf if is_confirmation_request(args) => {
                self.confirm_reads(args, session, cx)
            }
            CommandId::LosslessCompare => self.lossless_compare(session, cx),
            CommandId::Replconf => self.replconf(args, session, cx),
            CommandId::LosslessTakeover => self.lossless_takeover(args, session, cx),
            CommandId::LosslessRecover => self.lossless_recover(&args[2..], session, cx),
            CommandId::LosslessForget => self.lossless_forget(session, cx),
            CommandId::Replay => self.begin_replay(args[1], session, cx),
            CommandId::Psync => self.psync(args, session, cx),
            CommandId::Sync => self.sync(session, cx),
            CommandId::Failover => self.failover(&args[1..], session, cx),
            CommandId::Replicaof | CommandId::Slaveof => self.replicaof(args, session, cx),
            CommandId::Debug => self.debug(session, args, cx),
            CommandId::Monitor => self.monitor(session, cx),
            CommandId::Wait => self.wait(args, session, cx),
            CommandId::Waitaof => self.waitaof(args, session, cx),
            CommandId::Migrate => self.migrate(args, session, cx),
            CommandId::Eval | CommandId::EvalRo | CommandId::Evalsha | CommandId::EvalshaRo => {
                self.eval(id, session, args, cx);
            }
            CommandId::Fcall | CommandId::FcallRo => self.fcall(id, session, args, cx),
            CommandId::Multi
            | CommandId::Exec
            | CommandId::Discard
            | CommandId::Watch
            | CommandId::Unwatch => self.transact(id, session, args, cx),
            id if self.subscription_command(id, args, session, cx) => {}
            id => match command::get(id).parent {
                Some(CommandId::Acl) => self.acl_command(id, session, args, cx),
                Some(CommandId::Cluster) => self.cluster_command(id, args, session, cx),
                Some(CommandId::Client) => self.client_command(id, session, args, cx),
                Some(CommandId::Deployment) => self.deployment_command(id, &args[2..], session, cx),
                Some(CommandId::Script) => self.script_command(id, session, args, cx),
                Some(CommandId::Function) => self.function_command(id, session, args, cx),
                Some(CommandId::Memory) => self.memory_command(id, session, cx),
                Some(CommandId::Pubsub) => {
                    let mut reply = Reply::new(cx.buffer, session.protocol);
                    self.pubsub(id, &args[2..], &mut reply);
                }
                Some(CommandId::Slowlog | CommandId::Commandlog) => {
                    let mut reply = Reply::new(cx.buffer, session.protocol);
                    command_log::run(&mut self.command_logs, id, &args[2..], &mut reply);
                }
                Some(CommandId::Sentinel) => self.sentinel_command(id, &args[2..], session, cx),
                Some(CommandId::Hotkeys) => {
                    let mut reply = Reply::new(cx.buffer, session.protocol);
                    self.hot_keys_command(id, &args[2..], cx.now, &mut reply);
                }
                Some(CommandId::Latency) => self.latency_command(id, session, args, cx),
                _ => return false,
            },
        }
        true
    }

    /// CONFIG RESETSTAT.
    fn reset_statistics(&mut self, out: &mut Out) {
        self.statistics.reset();
        self.acl.log.reset_counters();
        self.data.counters.reset();
        self.memory.reset();
        self.slot_stats.reset();
        self.replica_links.reset_counts();
        self.scripting.reset_counters();
        self.long_reads.reset_count();
        self.long_writes.reset_count();
        self.user_pacing.reset_count();
        self.count_usage(None, out);
        self.usage.reset();
        self.sessions.unmatched_certificates = 0;
        self.metrics.reset_counters();
        out.act(Action::ResetCounters);
    }

    /// Empties the databases. Returns false, after an error reply, if the arguments are invalid.
    fn flush(
        &mut self,
        databases: std::ops::Range<u32>,
        words: &[&[u8]],
        reply: &mut Reply<'_>,
    ) -> bool {
        let known = match words {
            [] => true,
            [word] => word.eq_ignore_ascii_case(b"async") || word.eq_ignore_ascii_case(b"sync"),
            _ => false,
        };
        if !known {
            reply.error("ERR syntax error");
            return false;
        }
        let mut keys = 0;
        for db in databases {
            keys += self.data.keyspace.len(db) as u64;
            self.data.flush_database(db, &Proof::by_command());
            self.data.effects.notify(Event::FLUSHED, db, b"");
        }
        // Propagate even if there were no keys: replicas may have some.
        self.data.effects.verbatim(keys.max(1));
        true
    }
}
