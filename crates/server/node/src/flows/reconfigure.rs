//! Applies configuration changes, either at once or after the I/O that they need has succeeded.

use crate::listeners::{ListenOutcome, RebindResult};
use crate::memory::ScoreResult;
use crate::node::Node;
use crate::statistics::LogType;
use config::{Config, SizeLog};
use machine::{Action, FileError, FileOutput, HostSettings, Level, Out, Span, Ticket};
use session::Awaited;

/// The minimum `repl-backlog-size`. Smaller values are raised to this.
const MIN_BACKLOG: u64 = 16 << 10;

impl Node {
    /// Returns the effective configuration, with `replicaof` set to the current primary.
    pub(crate) fn settings(&self) -> Config {
        let mut config = self.config.clone();
        if self.clustering.is_none() {
            // A Sentinel sends CONFIG REWRITE before the witnesses have elected its replica.
            let is_promoted = self.member.awaits_promotion();
            let target = self.primary_link.target().filter(|_| !is_promoted && !self.is_member());
            config.replicaof =
                target.map_or_else(String::new, |to| format!("{} {}", to.host, to.port));
        }
        config
    }

    /// Switches to a new configuration.
    pub(crate) fn apply_config(&mut self, mut config: Config, out: &mut Out) {
        let bus_port = config::cluster::bus_port(&self.config);
        if self.clustering.is_some() && config::cluster::bus_port(&config) != bus_port {
            // The bus keeps its port, also after CONFIG REWRITE and a restart.
            config.cluster.ports.bus = bus_port.unwrap_or_default();
        }
        for warning in config.warnings(&self.config) {
            out.log(Level::Warning, format_args!("{warning}"));
        }
        config.deployment.is_remembered =
            self.config.deployment.is_remembered || !self.config.is_declared();
        let old = &self.config.clients;
        config.clients.earlier_io_threads = old.earlier_io_threads.max(old.io_threads);
        let limit = config.memory.limit;
        let old_title = &self.config.process.system.title;
        let retitled = config.process.system.set_title && config.process.system.title != *old_title;
        let other_user_limits = config.clients.user_limits != old.user_limits;
        let other_log = config.aof.on != self.config.aof.on;
        let other_score = config.process.system.oom != self.config.process.system.oom;
        let was_tls_optional = self.config.is_tls_optional();
        let other_transport = config.tls.replication != self.config.tls.replication;
        if was_tls_optional && other_transport && self.role.is_replicating() {
            self.primary_link.outdate_transport();
        }
        let changed = limit != std::mem::replace(&mut self.config, config).memory.limit;
        self.config.repl_backlog_size = self.config.repl_backlog_size.max(MIN_BACKLOG);
        if !self.config.clients.standby {
            self.replays.set_mirror(None, out);
        }
        self.listeners.set_tls_modes(&self.config, out);
        if was_tls_optional && self.config.client_ports().count() == 1 {
            self.close_other_transport(out);
        }
        self.set_slow_ticks();
        self.apply_memory_config(changed, out);
        self.set_log_level(out);
        self.configure_driver(retitled.then(|| config::title(&self.config)), out);
        self.stream.set_limit(self.config.repl_backlog_size);
        self.reconfigure_member(out);
        self.send_settings(out);
        if let Some(clustering) = &mut self.clustering {
            clustering.send_proxy_slots(&self.config, out);
        }
        if other_user_limits {
            self.apply_user_limits();
        }
        if other_log {
            self.switch_aof(out);
        }
        if other_score {
            self.adjust_oom(out);
        }
    }

    /// TLS is no longer optional. The other servers and the proxies reconnect, so that none of
    /// their earlier connections goes on carrying data in plaintext.
    fn close_other_transport(&mut self, out: &mut Out) {
        let is_required = self.config.port == 0;
        let others = self.sessions.iter().filter(|session| session.modes.tls != is_required);
        for conn in Vec::from_iter(others.map(|session| session.conn)) {
            match self.sessions.get_mut(conn) {
                Some(session) if matches!(session.peer, machine::Peer::Unix { .. }) => {
                    session.modes.tls = is_required;
                }
                _ => self.retire_client(conn, out),
            }
        }
    }

    /// Applies the directives that the driver implements, and a new process title if there is one.
    pub(crate) fn configure_driver(&self, title: Option<String>, out: &mut Out) {
        let (clients, reserved) = (&self.config.clients, self.reserved_connections());
        out.act(Action::SetIoThreads { count: clients.io_threads });
        out.set_host(HostSettings {
            keepalive: (clients.keepalive > 0).then(|| Span::secs(clients.keepalive)),
            crash_log: self.config.process.crash_log,
            log_format: self.config.process.log_format,
            connections: self.config.admission.max_clients.saturating_add(reserved),
            title,
        });
    }

    /// Applies `loglevel`.
    pub(crate) fn set_log_level(&self, out: &mut Out) {
        out.set_log_level(match self.config.process.loglevel.as_str() {
            "debug" => Some(Level::Debug),
            "verbose" => Some(Level::Verbose),
            "notice" => Some(Level::Notice),
            "warning" => Some(Level::Warning),
            _ => None,
        });
    }

    /// Applies the thresholds of the command logs and of the latency monitor.
    pub(crate) fn set_slow_ticks(&mut self) {
        let slow = match u64::try_from(self.config.latency.slowlog_threshold) {
            Ok(micros) => self.statistics.ticks(micros),
            Err(_) => u64::MAX,
        };
        let watched = match self.config.latency.monitor_threshold {
            0 => u64::MAX,
            millis => self.statistics.ticks(millis.saturating_mul(1000)),
        };
        self.statistics.thresholds.millisecond = self.statistics.ticks(1000);
        let notable = slow.min(watched);
        let needs_all = self.counts_slots() || self.statistics.thresholds.tracks_keys;
        self.statistics.thresholds.notable = if needs_all { 0 } else { notable };
        let bytes = |log: SizeLog| u64::try_from(log.threshold).unwrap_or(u64::MAX);
        self.command_logs.log(LogType::Slow).threshold = slow;
        self.command_logs.log(LogType::LargeRequest).threshold =
            bytes(self.config.latency.large_request);
        self.command_logs.log(LogType::LargeReply).threshold =
            bytes(self.config.latency.large_reply);
    }

    /// Acts on the outcome of a listener event.
    pub(crate) fn handle_listen_outcome(&mut self, listened: ListenOutcome, out: &mut Out) {
        match listened {
            ListenOutcome::Pending => {}
            ListenOutcome::Listening => self.announce_if_ready(out),
            ListenOutcome::Fatal => out.act(Action::Exit { status: 1 }),
            ListenOutcome::Rebound(RebindResult { conn, result }) => {
                self.announce_if_ready(out);
                let reply = match result {
                    Ok(changes) => {
                        self.apply_config(self.config.with(&changes), out);
                        String::from("+OK\r\n")
                    }
                    Err(why) => format!("-{why}\r\n"),
                };
                self.sessions.reply_deferred(conn, Awaited::Listeners, reply.as_bytes(), out);
            }
        }
    }

    /// Updates `oom_score_adj` for the current configuration and role.
    pub(crate) fn adjust_oom(&mut self, out: &mut Out) {
        self.oom.refresh(&self.config);
        self.advance_oom_updates(out);
    }

    /// Processes the queued `oom_score_adj` updates.
    pub(crate) fn advance_oom_updates(&mut self, out: &mut Out) {
        let replica = self.role.is_replicating();
        while let Some(granted) = self.oom.advance(&self.config, replica, &mut self.file_ids, out) {
            self.finish_oom_update(granted, out);
        }
    }

    /// Handles the completion of a file operation on `oom_score_adj`.
    pub(crate) fn oom_step(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        out: &mut Out,
    ) {
        if let Some(granted) = self.oom.step(ticket, result, out) {
            self.finish_oom_update(granted, out);
        }
        self.advance_oom_updates(out);
    }

    /// Completes a CONFIG SET that waited for an `oom_score_adj` update.
    fn finish_oom_update(&mut self, granted: ScoreResult, out: &mut Out) {
        let ScoreResult { conn: Some(conn), changes, done } = granted else { return };
        let reply = if done {
            let config = self.config.with(&changes);
            // Already applied, so `apply_config` must not see it as a change.
            self.config.process.system.oom = config.process.system.oom.clone();
            self.apply_config(config, out);
            String::from("+OK\r\n")
        } else {
            let mut names = changes.iter().map(|(spec, _)| spec.name);
            let name = names.find(|name| name.starts_with("oom-score")).unwrap_or_default();
            format!(
                "-ERR CONFIG SET failed (possibly related to argument '{name}') - Failed to set \
                 current oom_score_adj. Check server logs.\r\n"
            )
        };
        self.sessions.reply_deferred(conn, Awaited::OomScore, reply.as_bytes(), out);
    }

    /// Handles the completion of a file operation of CONFIG REWRITE.
    pub(crate) fn rewrite_step(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        out: &mut Out,
    ) {
        let mut rewriting = std::mem::take(&mut self.rewriting);
        let answer = rewriting.step(ticket, result, || self.shared.for_files(self.settings()), out);
        self.rewriting = rewriting;
        let Some((conns, reply)) = answer else { return };
        if reply.starts_with('+') {
            self.shared.on_rewritten(self.shared.for_files(self.settings()));
        }
        for conn in conns {
            self.sessions.reply_deferred(conn, Awaited::Rewrite, reply.as_bytes(), out);
        }
    }
}
